//! Plans of statements about objects of the catalog.

use crate::plans::SelectPlan;
use crate::statement::SequenceCalls;
use crate::statement::access::role::RolePlan;
use crate::statement::connector::external::ExternalPlan;
use crate::statement::connector::ingest::IngestPlan;
use crate::statement::ddl::function::FunctionPlan;
use crate::statement::ddl::rules::RowRules;
use crate::statement::ddl::sequence::AlterSequencePlan;
use crate::statement::ddl::temporary::TemporaryPlan;
use crate::statement::ddl::types::TypePlan;
use catalog::lock_mode::LockMode;
use catalog::rules::{ForeignKey, Rule};
use catalog::security::RelationSecurity;
use catalog::triggers::Trigger;
use catalog::{Database, Item, Schema, Subject};
use plan::{Finishing, Mir, ScalarExpr};
use repr::{ClusterId, DatabaseId, GlobalId, NodeId, Notice, RelationDesc, RoleId, SchemaId};
use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::ast::clauses::Clauses;
use syntax::ast::{CreateTableAs, CreateView, ObjectKind};

/// A statement about objects of the catalog.
// Shared behind an `Arc` once it is compiled: the size of the largest does not matter.
#[allow(clippy::large_enum_variant)]
#[derive(Clone, Debug, PartialEq)]
pub enum DdlPlan {
    CreateTable(CreateItemPlan),
    CreateTableAs(CreateTableAsPlan),
    /// CREATE TABLE AS EXECUTE: the session knows the query.
    CreateTableFromPrepared {
        create: Arc<CreateTableAs>,
        name: String,
        args: Vec<ScalarExpr>,
    },
    CreateView(CreateItemPlan),
    CreateMaterializedView(CreateDataflowPlan),
    CreateIndex(CreateIndexPlan),
    CreateSource(CreateItemPlan),
    CreateSchema {
        name: String,
        owner: RoleId,
        notices: Vec<Notice>,
    },
    /// CREATE DATABASE with a TEMPLATE that is not empty.
    CopyDatabase {
        name: String,
        owner: RoleId,
        template: repr::DatabaseId,
    },
    CreateDatabase {
        name: String,
        /// `None`: it orders text by bytes.
        collation: Option<String>,
        owner: RoleId,
    },
    CreateCluster(CreateClusterPlan),
    AlterCluster(AlterClusterPlan),
    /// `updates` are the items on the CLUSTER with their new texts.
    RenameCluster {
        id: ClusterId,
        /// Another CLUSTER, which gets the old name.
        swapped: Option<ClusterId>,
        name: String,
        updates: Vec<Item>,
    },
    Drop(DropPlan),
    /// Drops the session's temporary objects.
    DiscardTemp(DropPlan),
    Alter(AlterPlan),
    /// `updates` are items with their new texts.
    AlterSchema {
        schema: Schema,
        /// Another schema, which gets the old name.
        swapped: Option<Schema>,
        updates: Vec<Item>,
    },
    AlterDatabase(Database),
    /// The object's dataflow is to be planned again.
    Replan {
        id: GlobalId,
        kind: ObjectKind,
    },
    /// SET or RESET of RETAIN HISTORY.
    Retain {
        id: GlobalId,
        kind: ObjectKind,
        for_us: Option<u64>,
    },
    /// SET or RESET of a source's TIMESTAMP INTERVAL.
    SetTimestampInterval {
        id: GlobalId,
        us: Option<u64>,
    },
    /// Runs `create`, with RETAIN HISTORY, TIMESTAMP INTERVAL or a TTL on the new object.
    CreateWithOptions {
        create: Arc<DdlPlan>,
        for_us: Option<u64>,
        timestamp_interval_us: Option<u64>,
        ttl: Option<crate::statement::ddl::ttl::TtlOptions>,
    },
    /// CASCADE has added the tables that refer to those that are named.
    Truncate {
        tables: Vec<GlobalId>,
        notices: Vec<Notice>,
        /// RESTART IDENTITY: the sequences that begin again.
        restart: Vec<GlobalId>,
    },
    Comment {
        on: Subject,
        text: Option<String>,
    },
    /// LOCK TABLE.
    Lock {
        tables: Vec<GlobalId>,
        mode: LockMode,
        /// NOWAIT.
        nowait: bool,
    },
    /// A table with what it copies from others beside its columns.
    CreateTableWithIndexes {
        table: CreateItemPlan,
        indexes: Vec<CreateIndexPlan>,
        comments: Vec<(Subject, String)>,
    },
    CreateSequence(CreateItemPlan),
    AlterSequence(Box<AlterSequencePlan>),
    /// CREATE, ALTER or DROP of an enum type or a domain.
    Type(Box<TypePlan>),
    Function(Box<FunctionPlan>),
    Role(Box<RolePlan>),
    /// Creates a collation or a text search configuration, or replaces the one with its id.
    PutTextObject {
        tag: &'static str,
        object: std::sync::Arc<catalog::text_objects::TextObject>,
        notices: Vec<Notice>,
    },
    DropTextObjects {
        tag: &'static str,
        ids: Vec<GlobalId>,
        notices: Vec<Notice>,
    },
    External(Box<ExternalPlan>),
    Ingest(Box<IngestPlan>),
    /// Also for ALTER SINK ... SET FROM, if the item exists.
    CreateSink(Box<Item>),
    ReplaceMaterializedView(Box<ReplacementPlan>),
}

/// CREATE OR REPLACE of a materialized view that exists.
#[derive(Clone, Debug, PartialEq)]
pub struct ReplacementPlan {
    /// The new item keeps the id, the owner and the CLUSTER of the view.
    pub create: CreateDataflowPlan,
    /// Kept so that the view can be planned again when its dataflows are built.
    pub statement: Arc<CreateView>,
    pub clauses: Clauses,
    /// RETAIN HISTORY. Without it the view keeps its setting.
    pub retain_us: Option<u64>,
}

/// The item's ids start at the catalog's `next_id`: it is valid only at the catalog version it was
/// planned at.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateItemPlan {
    pub item: Item,
    /// The item's rules, if it is a table.
    pub rules: Vec<Rule>,
    /// `OR REPLACE`: the item of this id is replaced.
    pub replaces: Option<GlobalId>,
    pub notices: Vec<Notice>,
    /// Items that are created right after this one: the sequences of its columns.
    pub with: Vec<Item>,
    pub temporary: TemporaryPlan,
    /// The security options of a view, if they change.
    pub security: Option<RelationSecurity>,
}

/// A table with the rows of a query.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateTableAsPlan {
    pub create: CreateItemPlan,
    pub rows: Mir,
    /// The columns of the query.
    pub desc: RelationDesc,
    /// False: the table stays empty.
    pub with_data: bool,
    /// The statement's name in messages.
    pub tag: &'static str,
}

impl CreateTableAsPlan {
    /// The query alone.
    pub fn into_select(self) -> SelectPlan {
        SelectPlan {
            finishing: Finishing::trivial(self.rows.arity()),
            mir: self.rows,
            limit: None,
            offset: None,
            desc: self.desc,
            as_of: None,
            effects: vec![],
        }
    }
}

/// A materialized view. `plan.bytes`, `plan.hash`, `plan.shards`, `arranged_by` and `unique_keys`
/// of the item are still empty: they come from optimizing `mir`.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateDataflowPlan {
    pub item: Item,
    pub mir: Mir,
    pub desc: RelationDesc,
    /// A new materialized view begins with row-level security enabled.
    pub has_row_security: bool,
}

/// An index; the item's `plan` is still empty but for the CLUSTER.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateIndexPlan {
    pub item: Item,
    pub on: GlobalId,
    /// Over the columns of `on`.
    pub keys: Vec<ScalarExpr>,
    /// Whether the statement has IN CLUSTER or RETAIN HISTORY.
    pub wants_arrangement: bool,
    /// With a WHERE clause: all rules of the relation from now on.
    pub rules: Option<Vec<Rule>>,
    pub notices: Vec<Notice>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct CreateClusterPlan {
    pub name: String,
    /// Excludes processes, workers and a memory limit.
    pub size: Option<String>,
    pub processes: Option<u32>,
    pub workers: Option<u32>,
    pub memory_limit_bytes: Option<u64>,
    pub replication_factor: Option<u32>,
    /// The nodes that may have its replicas; none: any.
    pub placement: BTreeSet<NodeId>,
}

/// Only the options that are `Some` change.
#[derive(Clone, Debug, PartialEq)]
pub struct AlterClusterPlan {
    pub id: ClusterId,
    /// `Some(None)`: RESET (SIZE).
    pub size: Option<Option<String>>,
    pub processes: Option<u32>,
    pub workers: Option<u32>,
    /// `Some(None)`: from now on there is no limit.
    pub memory_limit_bytes: Option<Option<u64>>,
    pub replication_factor: Option<u32>,
    /// As in [`CreateClusterPlan`].
    pub placement: Option<BTreeSet<NodeId>>,
    pub wait: Option<WaitUntilReady>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct WaitUntilReady {
    pub timeout_us: Option<u64>,
    /// ON TIMEOUT 'ROLLBACK'
    pub rolls_back: bool,
    /// The statement changes nothing, so a timeout is an error.
    pub is_alone: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub struct DropPlan {
    pub kind: ObjectKind,
    /// Closed under dependents, dependents first.
    pub ids: Vec<GlobalId>,
    pub schemas: Vec<SchemaId>,
    /// The schemas of these databases are in `schemas`.
    pub databases: Vec<DatabaseId>,
    /// Sessions that use one of the databases are ended.
    pub force: bool,
    /// The items that run on these CLUSTERs are in `ids`.
    pub clusters: Vec<ClusterId>,
    /// Tables that stay and lose a key or a foreign key.
    pub losses: Vec<TableLoss>,
    pub notices: Vec<Notice>,
    /// Tables that lose defaults: these call dropped sequences.
    pub updates: Vec<Item>,
    /// The types in the dropped schemas. Items that use them are in `ids`.
    pub types: Vec<GlobalId>,
    /// Includes the functions in dropped schemas, and those that depend on dropped objects.
    pub functions: BTreeSet<GlobalId>,
    /// The collations and text search configurations of dropped schemas and owners.
    pub text_objects: Vec<GlobalId>,
    /// Includes the secrets and connections in dropped schemas.
    pub externals: Vec<GlobalId>,
    pub roles: Vec<RoleId>,
    /// The relations that lose policies, with the remaining ones.
    pub security: BTreeMap<GlobalId, RelationSecurity>,
    /// The same for triggers.
    pub triggers: BTreeMap<GlobalId, Vec<Arc<Trigger>>>,
}

/// The remaining definition of a table that loses a key or a foreign key.
#[derive(Clone, Debug, PartialEq)]
pub struct TableLoss {
    pub table: GlobalId,
    /// If it loses a key.
    pub item: Option<Item>,
    pub rules: Vec<Rule>,
}

/// ALTER of a relation, and CREATE UNIQUE INDEX.
#[derive(Clone, Debug, PartialEq)]
pub struct AlterPlan {
    /// As in the statement.
    pub kind: ObjectKind,
    /// The command, if it is not ALTER.
    pub tag: Option<&'static str>,
    pub id: GlobalId,
    /// The relation as it will be, and other items whose texts name it; only those that change.
    pub updates: Vec<Item>,
    /// Columns (of a table) that may have had NULL and must not from now on: no row may have it.
    pub not_null: Vec<usize>,
    /// The rules of the table, if they change.
    pub rules: Option<Vec<Rule>>,
    /// The last columns of the table, which it does not have yet.
    pub added: Vec<AddedColumn>,
    /// The defaults of `added` that call sequences, evaluated once for each existing row.
    pub called: Option<SequenceCalls>,
    /// Columns with new values in all rows, each over the columns that the table has.
    pub retyped: Vec<(usize, ScalarExpr)>,
    /// Rules applied to existing rows: new generated columns, and new CHECK constraints that are
    /// not NOT VALID.
    pub passes: RowRules,
    /// New foreign keys that existing rows are checked for.
    pub references: Vec<ForeignKey>,
    /// The indexes of new EXCLUDE constraints. `rules` has their rules.
    pub indexes: Vec<CreateIndexPlan>,
    /// Objects that the change drops.
    pub drop: Option<DropPlan>,
    pub sequences: SequenceChanges,
    pub notices: Vec<Notice>,
    pub locking: AlterLocking,
    /// The policies and security options of the relation, if they change.
    pub security: Option<RelationSecurity>,
    /// The same for its triggers.
    pub triggers: Option<Vec<Arc<Trigger>>>,
}

/// How an ALTER of a table locks it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlterLocking {
    /// The statement takes this lock before it reads the rows.
    First(LockMode),
    /// CREATE UNIQUE INDEX CONCURRENTLY checks the rows, then those that have changed since, and
    /// locks the table for the last of these passes.
    ForLastPass,
    /// VALIDATE CONSTRAINT excludes only other DDL, because writers already keep the constraint.
    BesideWriters,
}

/// The sequences that belong to columns of a changed table.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SequenceChanges {
    pub created: Vec<Item>,
    /// The sequences in `created` whose first numbers go to existing rows.
    pub used: Vec<GlobalId>,
    pub changed: Vec<AlterSequencePlan>,
    pub dropped: Vec<GlobalId>,
}

/// The values of a new column in rows that exist.
#[derive(Clone, Debug, PartialEq)]
pub struct AddedColumn {
    /// Whether each row gets a value of its own. Otherwise, the value is that of row 0.
    pub differs: bool,
    /// The column of [`AlterPlan::called`] that has its default.
    pub called: Option<usize>,
    /// A default that runs a query. The session puts its result into `value`.
    pub query: Option<plan::Mir>,
    /// Over one column: that default, or else the number of the row (int8).
    pub value: ScalarExpr,
}

/// The properties of a [`DdlPlan`] by which later stages treat statements alike.
#[derive(Clone, Copy)]
pub struct DdlTraits<'a> {
    pub rows: RowUse<'a>,
    /// Whether the statement can run again at COMMIT, if the catalog has changed meanwhile.
    pub is_replayable: bool,
    /// Whether the statement may optimize dataflows, which can take long.
    pub plans_dataflows: bool,
}

/// How a statement uses the rows of existing relations.
#[derive(Clone, Copy)]
pub enum RowUse<'a> {
    Nothing,
    Copies(&'a CreateTableAsPlan),
    Maintains(&'a Mir),
    Indexes(GlobalId),
    Truncates(&'a [GlobalId]),
}

impl DdlPlan {
    pub fn traits(&self) -> DdlTraits<'_> {
        let plain = DdlTraits {
            rows: RowUse::Nothing,
            is_replayable: true,
            plans_dataflows: false,
        };
        let planning = DdlTraits {
            plans_dataflows: true,
            ..plain
        };
        let once = DdlTraits {
            is_replayable: false,
            ..plain
        };
        match self {
            DdlPlan::CreateTable(_)
            | DdlPlan::CreateSource(_)
            | DdlPlan::CreateSchema { .. }
            | DdlPlan::CreateDatabase { .. }
            | DdlPlan::CreateCluster(_)
            | DdlPlan::AlterCluster(_)
            | DdlPlan::RenameCluster { .. }
            | DdlPlan::Alter(_)
            | DdlPlan::AlterDatabase(_)
            | DdlPlan::Replan { .. }
            | DdlPlan::Retain { .. }
            | DdlPlan::SetTimestampInterval { .. }
            | DdlPlan::Comment { .. }
            | DdlPlan::CreateSequence(_)
            | DdlPlan::AlterSequence(_)
            | DdlPlan::Type(_)
            | DdlPlan::PutTextObject { .. }
            | DdlPlan::DropTextObjects { .. }
            | DdlPlan::External(_) => plain,
            DdlPlan::CreateView(_)
            | DdlPlan::CreateTableWithIndexes { .. }
            | DdlPlan::Drop(_)
            | DdlPlan::DiscardTemp(_)
            | DdlPlan::Function(_)
            | DdlPlan::AlterSchema { .. } => planning,
            DdlPlan::CreateTableFromPrepared { .. }
            | DdlPlan::CopyDatabase { .. }
            | DdlPlan::Lock { .. }
            | DdlPlan::Ingest(_)
            | DdlPlan::CreateSink(_) => once,
            // The client has the token of the first run.
            DdlPlan::Role(role) if role.shows_token() => once,
            DdlPlan::Role(_) => plain,
            DdlPlan::CreateTableAs(create) => DdlTraits {
                rows: RowUse::Copies(create),
                ..plain
            },
            DdlPlan::CreateMaterializedView(create) => DdlTraits {
                rows: RowUse::Maintains(&create.mir),
                ..planning
            },
            DdlPlan::ReplaceMaterializedView(replace) => DdlTraits {
                rows: RowUse::Maintains(&replace.create.mir),
                is_replayable: false,
                ..planning
            },
            DdlPlan::CreateIndex(create) => DdlTraits {
                rows: RowUse::Indexes(create.on),
                ..planning
            },
            DdlPlan::Truncate { tables, .. } => DdlTraits {
                rows: RowUse::Truncates(tables),
                ..once
            },
            DdlPlan::CreateWithOptions { create, .. } => DdlTraits {
                is_replayable: false,
                ..create.traits()
            },
        }
    }

    /// The relations whose rows become those of a new table.
    pub fn reads(&self) -> BTreeSet<GlobalId> {
        if let RowUse::Copies(create) = self.traits().rows {
            create.rows.depends_on()
        } else {
            BTreeSet::new()
        }
    }
}
