//! The optimizer's interface to the objects that a plan reads.

use catalog::Index;
use catalog::{Catalog, Column, ItemKind, KeyConstraint};
use plan::Dataflow;
use plan::lir::ExportKind;
use plan::{Mir, ScalarExpr};
use planner::mir::level::scalar_at_level;
use planner::mir::time::logical_now;
use planner::statement::ddl::rules::for_indexed_rows;
use planner::statement::ddl::rules::predicate_of;
use planner::statement::key_parts;
use repr::{ClusterId, ColumnType, Feature, GlobalId, Level, ShardId, SqlError};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// An arrangement that a CLUSTER keeps: an index, or a materialized view's own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Arrangement {
    /// The index or the materialized view: what a peek names.
    pub export: GlobalId,
    /// Over the columns of the arranged relation.
    pub key: Vec<ScalarExpr>,
    pub cluster: ClusterId,
}

/// A durable collection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredRelation {
    pub shard: ShardId,
    pub types: Vec<ColumnType>,
    /// The PRIMARY KEY and UNIQUE constraints and UNIQUE indexes; the position is the key space of
    /// the shard.
    pub keys: Vec<StoredKey>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredKey {
    /// Over the columns of the relation.
    pub parts: Vec<ScalarExpr>,
    /// The conditions of a UNIQUE index with a WHERE clause. The keys of the rows that satisfy all
    /// of them end with TRUE.
    pub conditions: Option<Vec<ScalarExpr>>,
}

impl StoredKey {
    pub fn of_columns(columns: &[usize]) -> StoredKey {
        StoredKey {
            parts: columns.iter().map(|c| ScalarExpr::Column(*c)).collect(),
            conditions: None,
        }
    }
}

/// An index on a table, which the table's own storage may serve.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableIndexDef {
    pub id: GlobalId,
    /// The columns that its key reads.
    pub columns: Vec<usize>,
    /// Whether the table's storage has the expressions of its key, too.
    pub is_computed: bool,
    /// The parts of its key that the table's storage has.
    pub key: Vec<ScalarExpr>,
}

/// The optimizer's view of one version of the catalog. Equal answers give equal plans.
pub trait OptimizerCatalog {
    /// The query that defines a view or a materialized view, over other catalog objects; `None` for
    /// anything else. The columns of a plain view may be followed by its sort keys.
    fn definition(&self, id: GlobalId) -> Option<Result<Arc<Mir>, SqlError>>;

    /// The same as a part of a materialized view: see [`Definitions::maintained_query`].
    fn maintained_definition(&self, id: GlobalId) -> Option<Result<Arc<Mir>, SqlError>> {
        self.definition(id)
    }

    /// How many columns of its own a plain view has; `None` for anything else.
    fn view_arity(&self, _id: GlobalId) -> Option<usize> {
        None
    }

    /// The CLUSTER that maintains this materialized view; `None` for anything else.
    fn maintained_by(&self, id: GlobalId) -> Option<ClusterId>;

    /// The indexes on a relation, and a materialized view's own arrangement (`arranged_by`), in id
    /// order.
    fn arrangements(&self, id: GlobalId) -> Vec<Arrangement>;

    /// Whether the rows of a view are kept for everybody, in a materialized view or under an index,
    /// wherever that is. They are computed with the default settings then, not with those of who
    /// reads them, and their `now()` is the logical time.
    fn has_kept_rows(&self, id: GlobalId) -> bool {
        self.maintained_by(id).is_some() || !self.arrangements(id).is_empty()
    }

    /// Whether the query's expressions must not see the rows that the definition of this view drops.
    fn is_shielded(&self, _: GlobalId) -> bool {
        false
    }

    /// The value of `now()` outside of views with kept rows; `None` if the plan is not to be run.
    fn now(&self) -> Option<ScalarExpr> {
        None
    }

    /// The shard of a table or a source; `None` for anything else.
    fn stored(&self, id: GlobalId) -> Option<StoredRelation>;

    /// The indexes on a table, in whatever CLUSTER; none for anything else.
    fn table_indexes(&self, _id: GlobalId) -> Vec<TableIndexDef> {
        vec![]
    }

    /// Whether a query that reads this arrangement need not wait for it to be built.
    fn is_built(&self, _export: GlobalId) -> bool {
        true
    }

    /// The base shards that the relation is computed from, transitively.
    fn shards(&self, id: GlobalId) -> BTreeSet<ShardId>;

    /// The rows of the largest table that the relation is computed from, or 0 if that is unknown.
    fn rows(&self, _id: GlobalId) -> u64 {
        0
    }

    /// Whether this is a relation of the system, which only the interpreter can read.
    fn is_builtin(&self, id: GlobalId) -> bool;

    /// The object's name, for EXPLAIN.
    fn name(&self, id: GlobalId) -> String;

    /// The feature level: plans name no newer functions.
    fn level(&self) -> Level;

    /// Whether whoever wants the plan still waits for it: asked now and then while it is made. An
    /// error ends the work and is its outcome.
    fn check(&self) -> Result<(), SqlError> {
        Ok(())
    }
}

/// Says whether a plan is still waited for.
pub type Check<'a> = &'a dyn Fn() -> Result<(), SqlError>;

/// Gives meaning to the SQL that the catalog keeps: planning of names and expressions is not the
/// optimizer's.
pub trait Definitions {
    /// The planned query of a view or a materialized view. Its `now()` is not replaced: the value
    /// depends on the views through which it is read.
    fn query(&self, catalog: &Catalog, id: GlobalId, sql: &str) -> Result<Arc<Mir>, SqlError>;

    /// The same without the policies of the view's inputs. A materialized view has the same rows
    /// for all readers, also where it is computed from its definition.
    fn maintained_query(
        &self,
        catalog: &Catalog,
        id: GlobalId,
        sql: &str,
    ) -> Result<Arc<Mir>, SqlError> {
        self.query(catalog, id, sql)
    }

    /// Whether policies apply below a plain view. Its indexes then have rows that the reader must
    /// not see.
    fn is_restricted(&self, _catalog: &Catalog, _view: GlobalId) -> bool {
        false
    }

    /// The `now()` of the statement that reads the views, if there is one.
    fn now(&self) -> Option<ScalarExpr> {
        None
    }

    /// A key expression of an index over the columns of `on`.
    fn index_key(&self, catalog: &Catalog, on: GlobalId, sql: &str)
    -> Result<ScalarExpr, SqlError>;
}

/// [`OptimizerCatalog`] over the replicated catalog.
pub struct CatalogOracle<'a> {
    pub catalog: &'a Catalog,
    pub definitions: &'a dyn Definitions,
    /// Arrangements that do not count, such as indexes about to be dropped.
    pub hidden: BTreeSet<GlobalId>,
    /// The only indexes on tables and materialized views that count, for a query that would have to
    /// wait for the others. None: all of them.
    pub built: Option<&'a BTreeSet<GlobalId>>,
    /// Indexes that lack the time which is read. Unlike hidden ones they exist, so their views keep
    /// the default settings.
    pub skipped: BTreeSet<GlobalId>,
    /// Materialized views that are computed again for a reader who may not read their inputs.
    pub shielded: BTreeSet<GlobalId>,
    /// Whether indexes count that may hold what an older release computed, and differently: for
    /// whoever plans stored plans again. A query would get an old answer.
    pub with_outdated: bool,
    /// Whether arrangements count that exist only while a stored plan imports them. A query or a
    /// subscription could lose one at any time.
    pub is_for_stored_plan: bool,
    /// Indexes that do not exist but count, each with its relation: to see what they would change.
    pub assumed: Vec<(GlobalId, Arrangement)>,
    pub check: Check<'a>,
    /// The current number of rows in a shard, or 0 if it is unknown.
    pub shard_rows: &'a dyn Fn(ShardId) -> u64,
    /// The queries that were planned so far: one statement may read a view many times.
    queries: PlannedQueries,
    maintained_queries: PlannedQueries,
}

#[derive(Default)]
struct PlannedQueries(RefCell<BTreeMap<GlobalId, Result<Arc<Mir>, SqlError>>>);

impl PlannedQueries {
    fn get_or_plan(
        &self,
        id: GlobalId,
        plan: impl FnOnce() -> Result<Arc<Mir>, SqlError>,
    ) -> Result<Arc<Mir>, SqlError> {
        self.0.borrow_mut().entry(id).or_insert_with(plan).clone()
    }
}

impl<'a> CatalogOracle<'a> {
    pub fn new(catalog: &'a Catalog, definitions: &'a dyn Definitions) -> Self {
        CatalogOracle {
            catalog,
            definitions,
            hidden: BTreeSet::new(),
            built: None,
            skipped: BTreeSet::new(),
            shielded: BTreeSet::new(),
            with_outdated: false,
            is_for_stored_plan: false,
            assumed: vec![],
            check: &|| Ok(()),
            shard_rows: &|_| 0,
            queries: PlannedQueries::default(),
            maintained_queries: PlannedQueries::default(),
        }
    }

    fn kind(&self, id: GlobalId) -> Option<&'a ItemKind> {
        self.catalog.item(id).map(|item| &item.kind)
    }

    fn stored_key(&self, id: GlobalId, key: &KeyConstraint) -> StoredKey {
        let by_columns = StoredKey::of_columns(&key.columns);
        let Some(item) = self.catalog.item(id) else {
            return by_columns;
        };
        let columns = item.columns().unwrap_or_default();
        if !key.columns.iter().any(|c| columns[*c].is_hidden()) {
            return by_columns;
        }
        let rules = self.catalog.rules.of(id);
        let plan = |sql: &str| {
            let mut expr = self.definitions.index_key(self.catalog, id, sql)?;
            scalar_at_level(&mut expr, self.catalog.level)?;
            Ok::<_, SqlError>(expr)
        };
        let planned = || {
            let parts = key_parts(rules, item, key).into_iter();
            let parts = parts.map(|part| {
                if part.is_plain {
                    Ok(ScalarExpr::Column(part.column))
                } else {
                    plan(&part.sql)
                }
            });
            let predicate = predicate_of(rules, key.id).map(plan).transpose()?;
            Ok::<_, SqlError>(StoredKey {
                parts: parts.collect::<Result<_, _>>()?,
                conditions: predicate.map(ScalarExpr::into_conjuncts),
            })
        };
        // As with indexes: nothing finds rows by a key that cannot be planned any more.
        planned().unwrap_or(by_columns)
    }

    /// The key of an index's arrangement.
    pub fn index_key(&self, id: GlobalId, index: &Index) -> Result<Vec<ScalarExpr>, SqlError> {
        let catalog = self.catalog;
        let plan = |sql: &str| self.definitions.index_key(catalog, index.on, sql);
        // Older releases look rows up in a partial index without regard to its condition.
        let predicate = predicate_of(catalog.rules.of(index.on), id)
            .filter(|_| catalog.level.has(Feature::PartialIndexConditions));
        let columns = catalog
            .item(index.on)
            .and_then(|on| on.columns())
            .unwrap_or_default();
        let parts = index.keys.iter().enumerate().map(|(at, key)| {
            if let Some(column) = key.column {
                return Ok(ScalarExpr::Column(column));
            }
            let mut part = plan(&key.sql)?;
            if let Some(predicate) = predicate
                && may_be_guarded(index, at, &part)
            {
                part = for_indexed_rows(part, plan(predicate)?, &column_types(columns));
            }
            scalar_at_level(&mut part, catalog.level)?;
            Ok(part)
        });
        parts.collect()
    }

    /// [`OptimizerCatalog::arrangements`], with those that are outdated, not built or without some
    /// columns.
    pub fn all_arrangements(&self, id: GlobalId) -> Vec<Arrangement> {
        let mut found = vec![];
        if let Some(ItemKind::MaterializedView(view)) = self.kind(id)
            && !self.hidden.contains(&id)
        {
            let key = view
                .arranged_by
                .iter()
                .map(|c| ScalarExpr::Column(*c))
                .collect();
            found.push(Arrangement {
                export: id,
                key,
                cluster: view.plan.cluster,
            });
        }
        for (item, index) in self.catalog.indexes_on(id) {
            // An index whose key cannot be planned any more is of no use to a query; it must not
            // make the query fail.
            if let Ok(key) = self.index_key(item.id, index)
                && !self.hidden.contains(&item.id)
            {
                found.push(Arrangement {
                    export: item.id,
                    key,
                    cluster: index.plan.cluster,
                });
            }
        }
        found
    }

    /// Whether the arrangement has computed keys or rows that this release may compute differently,
    /// and is yet to be planned again.
    fn is_outdated(&self, on: GlobalId, arrangement: &Arrangement) -> bool {
        let is_column = |key: &ScalarExpr| matches!(key, ScalarExpr::Column(_));
        let computes = matches!(self.kind(on), Some(ItemKind::View(_)))
            || !arrangement.key.iter().all(is_column);
        let replans = &self.catalog.replans;
        computes && replans.may_be_wrong(arrangement.export, self.catalog.level)
    }
}

/// Whether this is an index on a table whose stored plan does not read the table.
pub fn is_unarranged(catalog: &Catalog, item: &catalog::Item) -> bool {
    matches!(&item.kind, ItemKind::Index(index) if index.plan.shards.is_empty() && !index.plan.bytes.is_empty()
    && catalog.item(index.on).is_some_and(|on| on.shard().is_some()))
}

/// An index that was created below feature level 3 computes its key for all rows. It stays so,
/// because the stored plans of other dataflows name that key.
fn may_be_guarded(index: &Index, at: usize, unguarded: &ScalarExpr) -> bool {
    let conditions = |expr: &ScalarExpr| {
        let mut count = 0;
        expr.visit(&mut |e| count += usize::from(matches!(e, ScalarExpr::If { .. })));
        count
    };
    // A new index has no plan yet.
    let stored = Dataflow::from_bytes(&index.plan.bytes).ok();
    stored.iter().flat_map(|plan| &plan.exports).all(|export| {
        let ExportKind::Index { key, .. } = &export.kind else {
            return false;
        };
        key.get(at).map(conditions) > Some(conditions(unguarded))
    })
}

fn column_types(columns: &[Column]) -> Vec<ColumnType> {
    columns
        .iter()
        .map(|c| ColumnType::new(c.ty.clone(), c.nullable))
        .collect()
}

impl OptimizerCatalog for CatalogOracle<'_> {
    fn definition(&self, id: GlobalId) -> Option<Result<Arc<Mir>, SqlError>> {
        let sql = self.catalog.item(id)?.query_sql()?;
        Some(
            self.queries
                .get_or_plan(id, || self.definitions.query(self.catalog, id, sql)),
        )
    }

    fn maintained_definition(&self, id: GlobalId) -> Option<Result<Arc<Mir>, SqlError>> {
        let sql = self.catalog.item(id)?.query_sql()?;
        let plan = || self.definitions.maintained_query(self.catalog, id, sql);
        Some(self.maintained_queries.get_or_plan(id, plan))
    }

    fn view_arity(&self, id: GlobalId) -> Option<usize> {
        let ItemKind::View(view) = self.kind(id)? else {
            return None;
        };
        Some(view.columns.len())
    }

    fn maintained_by(&self, id: GlobalId) -> Option<ClusterId> {
        match self.kind(id)? {
            ItemKind::MaterializedView(view) => Some(view.plan.cluster),
            ItemKind::View(_)
            | ItemKind::Table(_)
            | ItemKind::Source(_)
            | ItemKind::Sink(_)
            | ItemKind::Index(_)
            | ItemKind::Sequence(_) => None,
        }
    }

    fn arrangements(&self, id: GlobalId) -> Vec<Arrangement> {
        let mut found = self.all_arrangements(id);
        // A stored relation can be read without an index that is not built yet. A plain view would
        // have to be computed in full.
        let is_stored = !matches!(self.kind(id), Some(ItemKind::View(_)));
        if !is_stored && !found.is_empty() && self.definitions.is_restricted(self.catalog, id) {
            return vec![];
        }
        let is_built = |a: &Arrangement| self.is_built(a.export) || !is_stored || a.export == id;
        found.retain(|a| is_built(a) && (self.with_outdated || !self.is_outdated(id, a)));
        found.retain(|a| !self.skipped.contains(&a.export));
        found.retain(|a| !self.catalog.properties.of(a.export).is_narrow);
        found.retain(|a| {
            !self
                .catalog
                .item(a.export)
                .is_some_and(|item| is_unarranged(self.catalog, item))
        });
        let rules = &self.catalog.rules;
        found.retain(|a| self.is_for_stored_plan || !rules.is_arranged_on_demand(id, a.export));
        let assumed = self.assumed.iter().filter(|(on, _)| *on == id);
        found.extend(assumed.map(|(_, index)| index.clone()));
        found
    }

    fn has_kept_rows(&self, id: GlobalId) -> bool {
        self.maintained_by(id).is_some() || !self.all_arrangements(id).is_empty()
    }

    fn is_shielded(&self, id: GlobalId) -> bool {
        self.shielded.contains(&id)
    }

    fn now(&self) -> Option<ScalarExpr> {
        self.definitions.now()
    }

    fn stored(&self, id: GlobalId) -> Option<StoredRelation> {
        match self.kind(id)? {
            ItemKind::Table(table) => Some(StoredRelation {
                shard: table.shard,
                types: column_types(&table.columns),
                keys: table.keys.iter().map(|k| self.stored_key(id, k)).collect(),
            }),
            ItemKind::Source(source) => Some(StoredRelation {
                shard: source.shard,
                types: column_types(&source.columns),
                keys: vec![],
            }),
            ItemKind::View(_)
            | ItemKind::MaterializedView(_)
            | ItemKind::Index(_)
            | ItemKind::Sink(_)
            | ItemKind::Sequence(_) => None,
        }
    }

    fn table_indexes(&self, id: GlobalId) -> Vec<TableIndexDef> {
        let of_ttl = self
            .catalog
            .rules
            .ttl_of(id)
            .zip(self.catalog.item(id))
            .map(|(ttl, item)| {
                let columns = ttl.order(item).into_iter();
                TableIndexDef {
                    id,
                    key: columns.clone().map(ScalarExpr::Column).collect(),
                    columns: columns.collect(),
                    is_computed: false,
                }
            });
        let Some(ItemKind::Table(_)) = self.kind(id) else {
            return Vec::from_iter(of_ttl);
        };
        let indexes = self.catalog.indexes_on(id).map(|(item, index)| {
            let computed = || {
                self.catalog
                    .rules
                    .computed_of(id, item.id)
                    .filter(|_| !self.catalog.is_plain_index(item.id, index))
            };
            let read = computed()
                .flat_map(|of| of.key())
                .flat_map(ScalarExpr::support);
            let plain = index.keys.iter().map_while(|key| key.column);
            TableIndexDef {
                id: item.id,
                key: match computed().next() {
                    Some(computed) => computed.key().to_vec(),
                    None => plain.map(ScalarExpr::Column).collect(),
                },
                columns: index
                    .keys
                    .iter()
                    .filter_map(|key| key.column)
                    .chain(read)
                    .collect(),
                is_computed: computed().next().is_some(),
            }
        });
        indexes.chain(of_ttl).collect()
    }

    fn is_built(&self, export: GlobalId) -> bool {
        self.built.is_none_or(|built| built.contains(&export))
    }

    fn shards(&self, id: GlobalId) -> BTreeSet<ShardId> {
        let Some(item) = self.catalog.item(id) else {
            return BTreeSet::new();
        };
        match &item.kind {
            ItemKind::Table(table) => BTreeSet::from([table.shard]),
            ItemKind::Source(source) => BTreeSet::from([source.shard]),
            ItemKind::MaterializedView(view) => view.plan.shards.clone(),
            ItemKind::Index(index) => index.plan.shards.clone(),
            ItemKind::Sink(_) | ItemKind::Sequence(_) => BTreeSet::new(),
            ItemKind::View(_) => item
                .depends_on
                .iter()
                .flat_map(|id| self.shards(*id))
                .collect(),
        }
    }

    fn rows(&self, id: GlobalId) -> u64 {
        self.shards(id)
            .into_iter()
            .map(self.shard_rows)
            .max()
            .unwrap_or(0)
    }

    fn is_builtin(&self, id: GlobalId) -> bool {
        id.is_system()
    }

    fn name(&self, id: GlobalId) -> String {
        self.catalog
            .item(id)
            .map_or_else(|| id.to_string(), |item| item.name.clone())
    }

    fn level(&self) -> Level {
        self.catalog.level
    }

    fn check(&self) -> Result<(), SqlError> {
        (self.check)()
    }
}

/// The catalog as an older object may see it: a maintained object reads no arrangement that was
/// created after it, so that planning one anew never makes two dataflows wait for each other.
pub(crate) struct CreatedBefore<'a> {
    pub catalog: &'a dyn OptimizerCatalog,
    pub id: GlobalId,
}

impl OptimizerCatalog for CreatedBefore<'_> {
    fn definition(&self, id: GlobalId) -> Option<Result<Arc<Mir>, SqlError>> {
        self.catalog.definition(id)
    }

    fn maintained_definition(&self, id: GlobalId) -> Option<Result<Arc<Mir>, SqlError>> {
        self.catalog.maintained_definition(id)
    }

    fn view_arity(&self, id: GlobalId) -> Option<usize> {
        self.catalog.view_arity(id)
    }

    fn maintained_by(&self, id: GlobalId) -> Option<ClusterId> {
        self.catalog.maintained_by(id)
    }

    fn arrangements(&self, id: GlobalId) -> Vec<Arrangement> {
        let mut found = self.catalog.arrangements(id);
        found.retain(|a| a.export < self.id);
        found
    }

    /// The whole plan is evaluated with the default settings: no part of it needs to be bound to
    /// them.
    fn has_kept_rows(&self, _: GlobalId) -> bool {
        false
    }

    fn now(&self) -> Option<ScalarExpr> {
        Some(logical_now())
    }

    fn stored(&self, id: GlobalId) -> Option<StoredRelation> {
        self.catalog.stored(id)
    }

    fn shards(&self, id: GlobalId) -> BTreeSet<ShardId> {
        self.catalog.shards(id)
    }

    fn rows(&self, id: GlobalId) -> u64 {
        self.catalog.rows(id)
    }

    fn is_builtin(&self, id: GlobalId) -> bool {
        self.catalog.is_builtin(id)
    }

    fn name(&self, id: GlobalId) -> String {
        self.catalog.name(id)
    }

    fn level(&self) -> Level {
        self.catalog.level()
    }

    fn check(&self) -> Result<(), SqlError> {
        self.catalog.check()
    }
}
