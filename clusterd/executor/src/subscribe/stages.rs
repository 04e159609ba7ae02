//! The dataflows of a subscription before and after a
//! [switch](session::statement::subscription::switch).
//!
//! The catalog has only the newest definition of a materialized view. So a query can be planned
//! only from the last switch on. For a subscription to the view itself, as a sink has one, no
//! definition is needed: it reads the arrangement that the view had at that time, in the view's
//! CLUSTER.

use super::definition::{Definition, Interval};
use super::query::forget_constraints;
use crate::prepare::compile::{ViewDefinitions, plan_check};
use catalog::{Catalog, Item, ItemKind, Plan};
use optimizer::optimize::CatalogOracle;
use optimizer::transform::inline_views::{KeepViews, inline_views};
use plan::lir::{Export, ExportKind, IndexImport, Node};
use plan::mir::Id;
use plan::{Dataflow, Mfp, Mir, ScalarExpr};
use repr::error::Result;
use repr::format::FormatCtx;
use repr::{ClusterId, ColumnType, GlobalId, SqlError, Timestamp};
use session::adapter::Adapter;
use session::statement::subscription::dependencies::{
    SubscriptionDependencies, definition_changed, has_other_fields,
};
use session::statement::subscription::difference::Difference;
use session::statement::subscription::switch::{Stage, SubscriptionReplanner};
use session::statement::values::StatementValues;
use state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The parts of its statement that a subscription keeps in order to plan again.
pub(super) struct Stages {
    pub adapter: Arc<Adapter>,
    /// An error if it cannot be planned without the constraints of its materialized views.
    pub query: Result<KeptQuery>,
    /// The materialized view, if the query is only its name.
    pub view: Option<GlobalId>,
    /// Whether the view's arrangement may have other rows than the subscription has computed.
    pub has_outdated_plan: bool,
    pub cluster: ClusterId,
    pub types: Vec<ColumnType>,
    pub format: FormatCtx,
    pub up_to: Option<Timestamp>,
}

/// A query with the definitions that plain views have when it begins, and the statement's values in
/// them.
pub(super) struct KeptQuery {
    /// Over tables, materialized views, and plain views with an index in its CLUSTER.
    indexed: Mir,
    /// The plain views that `indexed` reads, the views below them, and their indexes.
    views: Vec<Arc<Item>>,
    /// Over tables and materialized views only, for when one of `views` has changed.
    inlined: Result<Mir>,
}

impl KeptQuery {
    pub fn new(query: Mir, cluster: ClusterId, values: &StatementValues<'_>) -> Result<KeptQuery> {
        let catalog: &Catalog = values.view.catalog;
        let inline = |query: Mir, skipped: BTreeSet<GlobalId>| -> Result<Mir> {
            let definitions = ViewDefinitions::for_role(values.view.current_user, true);
            let check = plan_check(values.cancel);
            let mut oracle = CatalogOracle::new(catalog, &definitions);
            oracle.check = &check;
            oracle.skipped = skipped;
            let (mut query, _) = inline_views(query, &oracle, KeepViews::Everything { cluster })?;
            values.put_into_subscription(&mut query);
            Ok(query)
        };
        let indexed = inline(query.clone(), BTreeSet::new())?;
        let mut views = catalog.with_inputs(indexed.depends_on());
        views.retain(|item| matches!(item.kind, ItemKind::View(_)));
        let indexes = views.iter().flat_map(|view| catalog.indexes_on(view.id));
        let indexes: Vec<&Arc<Item>> = indexes.map(|(index, _)| index).collect();
        let inlined = if indexes.is_empty() {
            Ok(indexed.clone())
        } else {
            inline(query, indexes.iter().map(|index| index.id).collect())
        };
        Ok(KeptQuery {
            indexed,
            views: views.into_iter().chain(indexes).cloned().collect(),
            inlined,
        })
    }

    /// The form that has the kept meaning in this catalog.
    fn for_catalog(&self, catalog: &Catalog) -> Result<Mir> {
        let is_same = |old: &Arc<Item>| {
            let now = catalog.item(old.id);
            now.is_some_and(|now| now.query_sql() == old.query_sql())
        };
        if self.views.iter().all(is_same) {
            Ok(self.indexed.clone())
        } else {
            self.inlined.clone()
        }
    }
}

/// The materialized view, if the query is only its name.
pub(super) fn named_view(query: &Mir, catalog: &Catalog) -> Option<GlobalId> {
    let Mir::Get {
        id: Id::Global(id), ..
    } = query
    else {
        return None;
    };
    matches!(catalog.item(*id)?.kind, ItemKind::MaterializedView(_)).then_some(*id)
}

impl SubscriptionReplanner for Stages {
    fn plan(&self, state: &State, at: Timestamp) -> Result<Stage> {
        let catalog = state.catalog();
        let query = self.query.as_ref().map_err(SqlError::clone)?;
        let named = query.for_catalog(catalog)?.depends_on();
        let is_newer = |item: &Item| item.plan().is_some_and(|plan| plan.as_of > at);
        let inputs = catalog.with_inputs(named);
        if let Some(changed) = inputs.into_iter().find(|item| is_newer(item)) {
            let stage = self.of_arrangement(catalog, at, true)?;
            return stage.ok_or_else(|| definition_changed(changed));
        }
        let newer = catalog.items.maintained().filter(|item| is_newer(item));
        let skipped = newer
            .map(|item| item.id)
            .chain(state.indexes_without(at))
            .collect();
        let interval = Interval {
            as_of: at,
            with_snapshot: true,
            up_to: self.up_to,
        };
        self.definition(catalog)?
            .stage(&self.adapter, interval, skipped)
    }

    fn difference(
        &self,
        catalog: &Catalog,
        as_of: Timestamp,
        with_snapshot: bool,
        at: Timestamp,
    ) -> Result<Option<Difference>> {
        let switches =
            |view: &GlobalId| catalog.replacements.switch_after(*view, as_of) == Some(at);
        let Some(view) = self
            .view
            .filter(switches)
            .filter(|_| !self.has_outdated_plan)
        else {
            return Ok(None);
        };
        // Within one dataflow, the two arrangements need different names.
        let old = self.read(catalog, view, as_of, self.adapter.transient_id())?;
        let Some((old, new)) = old.zip(self.read(catalog, view, at, view)?) else {
            return Ok(None);
        };
        let cluster = catalog.clusters.get(&old.plan.cluster);
        if cluster.is_none_or(|cluster| cluster.replicas.is_empty()) {
            return Ok(None);
        }
        let mut old_changes = self.dataflow(&[&old], old.node.clone(), as_of, with_snapshot);
        let input = Box::new(old.node.clone());
        let inputs = vec![new.node.clone(), Node::Negate { input }];
        let mut subtraction = self.dataflow(&[&old, &new], Node::Union { inputs }, at, true);
        (old_changes.until, subtraction.until) = (Some(at + 1), Some(at + 1));
        Ok(Some(Difference {
            cluster: old.plan.cluster,
            catalog_version: catalog.version,
            old_changes,
            subtraction,
        }))
    }
}

/// How a dataflow reads one of the arrangements that a materialized view has had.
struct ArrangementRead<'a> {
    /// The dataflow that exports it, and its plan.
    exporter: GlobalId,
    plan: &'a Plan,
    import: IndexImport,
    /// The arrangement's rows with the columns of the subscription. Columns that were added later
    /// are NULL.
    node: Node,
}

impl Stages {
    /// The query over the relations as they are in a later catalog.
    pub fn definition(&self, catalog: &Arc<Catalog>) -> Result<Definition> {
        let mut query = self
            .query
            .as_ref()
            .map_err(SqlError::clone)?
            .for_catalog(catalog)?;
        check_types(&query, catalog)?;
        add_new_columns(&mut query, catalog);
        forget_constraints(&mut query);
        Ok(Definition {
            named: query.depends_on(),
            query: Arc::new(query),
            catalog: Arc::clone(catalog),
            is_plain: self.view.is_some(),
            any_time: true,
            failed_views: BTreeSet::new(),
            types: self.nullable_types(),
            cluster: self.cluster,
            format: self.format,
        })
    }

    /// The stage that reads the arrangement which the view had at `as_of`. `None` for any other
    /// query, or if it cannot be read.
    pub fn of_arrangement(
        &self,
        catalog: &Arc<Catalog>,
        as_of: Timestamp,
        with_snapshot: bool,
    ) -> Result<Option<Stage>> {
        let Some(view) = self.view else {
            return Ok(None);
        };
        let Some(read) = self.read(catalog, view, as_of, view)? else {
            return Ok(None);
        };
        let dataflow = self.dataflow(&[&read], read.node.clone(), as_of, with_snapshot);
        let named = BTreeSet::from([view]);
        let dependencies = SubscriptionDependencies::new(named, true, &dataflow, as_of, catalog);
        Ok(Some(Stage {
            cluster: read.plan.cluster,
            dataflow,
            catalog_version: catalog.version,
            dependencies,
            is_constant: read.plan.shards.is_empty(),
        }))
    }

    /// Reads the arrangement which the view had at `as_of`, bound to `name`. `None` if its dataflow
    /// has ended, or a column has another type than the client was told.
    fn read<'a>(
        &self,
        catalog: &'a Catalog,
        view: GlobalId,
        as_of: Timestamp,
        name: GlobalId,
    ) -> Result<Option<ArrangementRead<'a>>> {
        let Some((exporter, plan)) = catalog.dataflow_from(view, as_of) else {
            return Ok(None);
        };
        let stored = Dataflow::from_bytes(&plan.bytes);
        let stored = stored.map_err(|error| SqlError::internal(error.to_string()))?;
        let Some(ExportKind::Index { key, types }) =
            stored.exports.into_iter().next().map(|of| of.kind)
        else {
            return Err(SqlError::internal("a stored plan without an arrangement"));
        };
        let mut columns = self.types.iter().zip(&types);
        if columns.any(|(told, stored)| has_other_fields(&told.ty, &stored.ty)) {
            return Ok(None);
        }
        let added = self.types.iter().skip(types.len());
        let node = Node::GetArrangement {
            id: Id::Global(name),
            key: key.clone(),
            lookup: None,
            mfp: Mfp {
                expressions: added.map(|of| ScalarExpr::null(of.ty.clone())).collect(),
                projection: (0..self.types.len()).collect(),
                ..Mfp::identity(types.len())
            },
        };
        let import = IndexImport {
            on: name,
            key,
            types,
        };
        Ok(Some(ArrangementRead {
            exporter,
            plan,
            import,
            node,
        }))
    }

    /// The subscription to `node`, which reads these arrangements.
    fn dataflow(
        &self,
        reads: &[&ArrangementRead<'_>],
        node: Node,
        as_of: Timestamp,
        with_snapshot: bool,
    ) -> Dataflow {
        let id = self.adapter.transient_id();
        let imports = reads
            .iter()
            .map(|read| (read.exporter, read.import.clone()));
        Dataflow {
            name: format!("subscribe {id}"),
            sources: BTreeMap::new(),
            indexes: imports.collect(),
            objects: vec![(Id::Global(id), node)],
            exports: vec![Export {
                id,
                from: Id::Global(id),
                kind: ExportKind::Subscribe {
                    types: self.nullable_types(),
                    with_snapshot,
                },
            }],
            as_of: Some(as_of),
            until: self.up_to,
        }
    }

    fn nullable_types(&self) -> Vec<ColumnType> {
        let types = self.types.iter();
        types
            .map(|of| ColumnType::new(of.ty.clone(), true))
            .collect()
    }
}

/// Refuses relations in which a column has another type than the query was planned with.
fn check_types(query: &Mir, catalog: &Catalog) -> Result<()> {
    let mut changed = None;
    query.visit(&mut |node| {
        if let Mir::Get {
            id: Id::Global(id),
            types,
            ..
        } = node
            && let Some(item) = catalog.item(*id)
        {
            let mut columns = types.iter().zip(item.columns().unwrap_or_default());
            if columns.any(|(old, new)| has_other_fields(&old.ty, &new.ty)) {
                changed = Some(item);
            }
        }
    });
    changed.map_or(Ok(()), |item| Err(definition_changed(item)))
}

/// Lets the query read relations that have got more columns, and leave those out.
fn add_new_columns(query: &mut Mir, catalog: &Catalog) {
    query.visit_mut_post(&mut |node| {
        if let Mir::Get {
            id: Id::Global(id),
            types,
            ..
        } = node
            && let Some(columns) = catalog.item(*id).and_then(|item| item.columns())
            && columns.len() > types.len()
        {
            let outputs = (0..types.len()).collect();
            let added = columns[types.len()..].iter();
            types.extend(added.map(|column| ColumnType::new(column.ty.clone(), true)));
            let input = Box::new(node.take());
            *node = Mir::Project { input, outputs };
        }
    });
}
