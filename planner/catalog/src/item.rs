//! Items: the objects in a schema.

use super::rules::Deferral;
use super::sink::SinkKind;
use super::{Origin, Sequence, Sink, Source};
use repr::{ClusterId, GlobalId, RoleId, SchemaId, ShardId, SqlType, Timestamp};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::BTreeSet;

/// A named object in a schema. Its id never changes, is never reused, and is also its OID.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Item {
    pub id: GlobalId,
    pub schema: SchemaId,
    pub name: String,
    pub owner: RoleId,
    /// Canonical SQL that creates the object again, with fully qualified names.
    pub create_sql: String,
    /// Items that this one reads or belongs to (an index belongs to its relation). Dropping one of
    /// them requires CASCADE.
    pub depends_on: BTreeSet<GlobalId>,
    /// Raised by each change to the object's definition. Writes name the version that they were
    /// planned with.
    pub version: u64,
    pub kind: ItemKind,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ItemKind {
    Table(Table),
    View(View),
    MaterializedView(MaterializedView),
    Index(Index),
    Source(Source),
    /// From feature level 1 on.
    Sequence(Sequence),
    /// From feature level 1 on.
    Sink(Box<Sink>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Column {
    pub name: String,
    pub ty: SqlType,
    pub nullable: bool,
}

/// The name of dropped columns. No client can write it.
const DROPPED: &str = "\0";
/// The name of hidden columns.
const HIDDEN: &str = "\0key";

impl Column {
    /// The placeholder for a dropped column. It keeps its position, so that rows, plans and
    /// constraints that count columns stay valid.
    pub fn dropped(ty: SqlType) -> Column {
        Column {
            name: DROPPED.to_owned(),
            ty,
            nullable: true,
        }
    }

    /// A generated column that only a UNIQUE index uses: it has the values of an expression, or
    /// says whether the index contains the row.
    pub fn hidden(ty: SqlType) -> Column {
        Column {
            name: HIDDEN.to_owned(),
            ty,
            nullable: true,
        }
    }

    pub fn is_hidden(&self) -> bool {
        self.name == HIDDEN
    }

    /// Whether the column was dropped, or is hidden: to clients that is the same.
    pub fn is_dropped(&self) -> bool {
        is_dropped(&self.name)
    }
}

/// Whether this is the name of a column that clients do not see: a dropped or a hidden one.
pub fn is_dropped(name: &str) -> bool {
    name == DROPPED || name == HIDDEN
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ColumnDefault {
    pub column: usize,
    /// Canonical SQL of the expression, as `pg_get_expr` shows it.
    pub sql: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct KeyConstraint {
    /// Name of the constraint, and of the index that PostgreSQL would show for it. The constraint
    /// has its own OID.
    pub name: String,
    pub id: GlobalId,
    pub kind: KeyConstraintKind,
    pub columns: Vec<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyConstraintKind {
    Primary,
    Unique,
    /// UNIQUE NULLS NOT DISTINCT. This kind and those below are used from feature level 1 on.
    UniqueNulls,
    /// CREATE UNIQUE INDEX: a key that is not a constraint.
    Index,
    /// The same with NULLS NOT DISTINCT.
    IndexNulls,
    /// A PRIMARY KEY or UNIQUE constraint that is DEFERRABLE. A transaction may see duplicates that
    /// it has made itself, so no query may rely on the key.
    Deferrable(DeferrableKey),
    /// A UNIQUE index with NULLS NOT DISTINCT and a WHERE clause. Its last column is NULL in the
    /// rows that it does not contain. From feature level 2 on.
    PartialIndexNulls,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeferrableKey {
    pub is_primary: bool,
    pub nulls_are_equal: bool,
    /// INITIALLY DEFERRED
    pub is_deferred: bool,
}

impl KeyConstraintKind {
    pub fn is_primary(self) -> bool {
        match self {
            KeyConstraintKind::Primary => true,
            KeyConstraintKind::Deferrable(key) => key.is_primary,
            KeyConstraintKind::Unique
            | KeyConstraintKind::UniqueNulls
            | KeyConstraintKind::Index
            | KeyConstraintKind::IndexNulls
            | KeyConstraintKind::PartialIndexNulls => false,
        }
    }

    pub fn deferral(self) -> Deferral {
        match self {
            KeyConstraintKind::Deferrable(key) if key.is_deferred => Deferral::InitiallyDeferred,
            KeyConstraintKind::Deferrable(_) => Deferral::InitiallyImmediate,
            KeyConstraintKind::Primary
            | KeyConstraintKind::Unique
            | KeyConstraintKind::UniqueNulls
            | KeyConstraintKind::Index
            | KeyConstraintKind::IndexNulls
            | KeyConstraintKind::PartialIndexNulls => Deferral::NotDeferrable,
        }
    }

    pub fn is_deferrable(self) -> bool {
        self.deferral() != Deferral::NotDeferrable
    }

    /// The same constraint, checked at this time.
    #[must_use]
    pub fn checked(self, deferral: Deferral) -> KeyConstraintKind {
        match deferral {
            Deferral::NotDeferrable => self,
            Deferral::InitiallyImmediate | Deferral::InitiallyDeferred => {
                KeyConstraintKind::Deferrable(DeferrableKey {
                    is_primary: self.is_primary(),
                    nulls_are_equal: self.nulls_are_equal(),
                    is_deferred: deferral == Deferral::InitiallyDeferred,
                })
            }
        }
    }

    pub fn is_constraint(self) -> bool {
        match self {
            KeyConstraintKind::Primary
            | KeyConstraintKind::Unique
            | KeyConstraintKind::UniqueNulls
            | KeyConstraintKind::Deferrable(_) => true,
            KeyConstraintKind::Index
            | KeyConstraintKind::IndexNulls
            | KeyConstraintKind::PartialIndexNulls => false,
        }
    }

    /// NULLS NOT DISTINCT: a NULL in the key is a value like any other.
    pub fn nulls_are_equal(self) -> bool {
        match self {
            KeyConstraintKind::UniqueNulls
            | KeyConstraintKind::IndexNulls
            | KeyConstraintKind::PartialIndexNulls => true,
            KeyConstraintKind::Deferrable(key) => key.nulls_are_equal,
            KeyConstraintKind::Primary | KeyConstraintKind::Unique | KeyConstraintKind::Index => {
                false
            }
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Table {
    pub shard: ShardId,
    /// The columns of the stored rows. Their positions never change; see [`Column::dropped`].
    pub columns: Vec<Column>,
    pub defaults: Vec<ColumnDefault>,
    /// Key space `i` of the shard is constraint `i`.
    pub keys: Vec<KeyConstraint>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct View {
    pub columns: Vec<Column>,
    /// The defining query as SQL, as `pg_get_viewdef` shows it.
    pub query_sql: String,
}

/// The durable definition of a maintained dataflow. This crate does not interpret the plan's bytes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    pub cluster: ClusterId,
    /// An encoded `plan::Dataflow`.
    pub bytes: Vec<u8>,
    /// Hash of `bytes`, seeded with that of the plan that a statement has replaced by this one. The
    /// object keeps its dataflow for as long as it has the same hash.
    pub hash: u64,
    /// The shards that the dataflow reads, directly or through other objects.
    pub shards: BTreeSet<ShardId>,
    /// The timestamp of the entry that created it, or of its [switch](crate::replacement). 0 in a
    /// request; set by apply.
    pub as_of: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MaterializedView {
    pub columns: Vec<Column>,
    pub query_sql: String,
    pub plan: Plan,
    /// Columns by which the result is arranged, all plain columns.
    pub arranged_by: Vec<usize>,
    /// Column sets that are unique in the result.
    pub unique_keys: Vec<Vec<usize>>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Index {
    pub on: GlobalId,
    /// For each key, its canonical SQL, and its column if it is a plain column.
    pub keys: Vec<IndexKey>,
    pub plan: Plan,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct IndexKey {
    pub sql: String,
    pub column: Option<usize>,
}

impl Item {
    /// The columns of a relation, with dropped ones; `None` for an index.
    pub fn columns(&self) -> Option<&[Column]> {
        match &self.kind {
            ItemKind::Table(t) => Some(&t.columns),
            ItemKind::View(v) => Some(&v.columns),
            ItemKind::MaterializedView(v) => Some(&v.columns),
            ItemKind::Source(s) => Some(&s.columns),
            ItemKind::Sink(_) => Some(crate::progress::columns()),
            ItemKind::Sequence(_) => Some(Sequence::columns()),
            ItemKind::Index(_) => None,
        }
    }

    /// The shard that stores the relation's rows, if it has one of its own.
    pub fn shard(&self) -> Option<ShardId> {
        match &self.kind {
            ItemKind::Table(t) => Some(t.shard),
            ItemKind::Source(s) => Some(s.shard),
            ItemKind::Sink(s) => Some(s.shard),
            ItemKind::View(_)
            | ItemKind::MaterializedView(_)
            | ItemKind::Index(_)
            | ItemKind::Sequence(_) => None,
        }
    }

    /// Where the rows of a source come from.
    pub fn origin(&self) -> Option<&Origin> {
        match &self.kind {
            ItemKind::Source(source) => Some(&source.origin),
            _ => None,
        }
    }

    /// The table that DELETE works on. A webhook counts as one without constraints.
    pub fn as_table(&self) -> Option<Cow<'_, Table>> {
        if let ItemKind::Table(table) = &self.kind {
            return Some(Cow::Borrowed(table));
        }
        let ItemKind::Source(Source {
            shard,
            columns,
            origin: Origin::Webhook(_),
            ..
        }) = &self.kind
        else {
            return None;
        };
        Some(Cow::Owned(Table {
            shard: *shard,
            columns: columns.clone(),
            defaults: vec![],
            keys: vec![],
        }))
    }

    pub fn sink(&self) -> Option<&Sink> {
        match &self.kind {
            ItemKind::Sink(sink) => Some(sink),
            _ => None,
        }
    }

    /// The type in SHOW SOURCES and SHOW SINKS; empty for other items.
    pub fn connector_type(&self) -> &'static str {
        match self.sink().map(Sink::kind) {
            Some(SinkKind::Kafka) => "kafka",
            Some(SinkKind::Postgres(_)) => "postgres",
            Some(SinkKind::Http) => "http",
            None => self.origin().map_or("", Origin::name),
        }
    }

    /// The CLUSTER that does the item's work.
    pub fn cluster(&self) -> Option<ClusterId> {
        match &self.kind {
            ItemKind::MaterializedView(view) => Some(view.plan.cluster),
            ItemKind::Index(index) => Some(index.plan.cluster),
            ItemKind::Source(source) => Some(source.cluster),
            ItemKind::Sink(sink) => Some(sink.cluster),
            ItemKind::Table(_) | ItemKind::View(_) | ItemKind::Sequence(_) => None,
        }
    }

    /// The CLUSTER of a source or a sink that one node has to run. Every node serves a webhook.
    pub fn connector_cluster(&self) -> Option<ClusterId> {
        let is_run = |origin: &Origin| !matches!(origin, Origin::Webhook(_));
        let is_connector = self.sink().is_some() || self.origin().is_some_and(is_run);
        self.cluster().filter(|_| is_connector)
    }

    /// Whether its rows are a `state::progress::Progress`.
    pub fn has_progress(&self) -> bool {
        self.sink().is_some() || self.origin().is_some_and(Origin::has_tables)
    }

    /// The defining query of a view or materialized view.
    pub fn query_sql(&self) -> Option<&str> {
        match &self.kind {
            ItemKind::View(v) => Some(&v.query_sql),
            ItemKind::MaterializedView(v) => Some(&v.query_sql),
            ItemKind::Table(_)
            | ItemKind::Index(_)
            | ItemKind::Source(_)
            | ItemKind::Sink(_)
            | ItemKind::Sequence(_) => None,
        }
    }

    /// The shards that the object's dataflow is computed from; none if it has no dataflow.
    pub fn input_shards(&self) -> impl Iterator<Item = ShardId> {
        let plan = self.plan().into_iter();
        plan.flat_map(|plan| plan.shards.iter().copied())
    }

    /// The dataflow that maintains the object, if there is one.
    pub fn plan(&self) -> Option<&Plan> {
        match &self.kind {
            ItemKind::MaterializedView(v) => Some(&v.plan),
            ItemKind::Index(i) => Some(&i.plan),
            ItemKind::Table(_)
            | ItemKind::View(_)
            | ItemKind::Source(_)
            | ItemKind::Sink(_)
            | ItemKind::Sequence(_) => None,
        }
    }
}

/// The key constraints of a table; none for anything else.
pub fn keys_of(item: &Item) -> &[KeyConstraint] {
    match &item.kind {
        ItemKind::Table(Table { keys, .. }) => keys,
        ItemKind::View(_)
        | ItemKind::MaterializedView(_)
        | ItemKind::Index(_)
        | ItemKind::Source(_)
        | ItemKind::Sink(_)
        | ItemKind::Sequence(_) => &[],
    }
}
