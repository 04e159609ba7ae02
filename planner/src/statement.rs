//! Statements as planned: names resolved, types checked, ready for the session to carry out.
//!
//! [`plan_statement`] is the only entry. A plan holds everything that the catalog decides; what depends on stored rows, on the
//! transaction or on the connection is left to the caller.

mod access;
pub mod connector;
mod copy;
pub mod ddl;
pub mod definition;
pub mod dml;
mod node;
mod query;
pub mod rights;
mod show;

pub use access::login::LoginChange;
pub use access::role::{RoleChange, RolePlan};
pub use connector::external::{ExternalPlan, SecretValue};
pub use connector::ingest::{
    IngestPlan, NewTable, WantedTable, WantedTables, WantedTopic, name_taken, plan_webhook_check,
};
pub use copy::place::{CopyPattern, CopyPlace};
pub use ddl::cluster::bytes_of;
pub use ddl::retain::can_retain;
pub use ddl::rules::{Broken, KeyPart, RowRules, default_value, key_parts};
pub use ddl::sequence::{
    AlterSequencePlan, CalledColumn, CalledValue, RowRange, RowStep, RowSteps, SequenceCalls,
    check_restart,
};
pub use ddl::temporary::TemporaryPlan;
pub use ddl::types::{AlterTypePlan, DomainRule, DomainScan, TypePlan, TypeStep, broken_rule};
pub use definition::stored::{
    lasting_query, plan_ordered_query, plan_stored_expr, plan_stored_query,
};
pub use dml::drawn::{DrawnDefault, with_drawn};
pub use dml::given::{PAIRS, is_given};
pub use dml::locked::{LockWait, LockedKey, LockedRows, LockedTable};
pub use show::create_sql;

use crate::query::function::lock_fn::check_locks_are_known;
use crate::query::{QueryPlanner, StatementCtes};
use crate::session::SessionView;
use catalog::rules::{ForeignKey, Rule};
use catalog::{Database, Item, Schema, Subject};
use plan::guard::without_panic;
use plan::{Finishing, Mir, ScalarExpr};
use repr::{
    ClusterId, DatabaseId, Datum, Encoding, GlobalId, NodeId, Notice, RelationDesc, RoleId,
    SchemaId, SqlError, SqlState, SqlType,
};
use rights::Needs;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::ast::{
    ChangeNode, CreateTableAs, Discard, ExplainFormat, ExplainStage, FetchDirection, ObjectKind,
    Overriding, RenewKeys, SetValue, Statement, TransactionMode, TransactionScope, sql,
};
use syntax::error::unsupported_feature;
use syntax::parse::fold;

/// What is known about the types of `$1`, `$2`, ...
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ParamTypes {
    types: Vec<Option<SqlType>>,
    /// Parameters are not allowed here: in view definitions and the like.
    forbidden: bool,
    /// The first parameters are these variables.
    variables: Arc<[Variable]>,
}

/// A variable of a PL/pgSQL block, or a field of one that is a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Variable {
    pub name: String,
    pub field: Option<String>,
}

impl ParamTypes {
    /// The types that the client declared; `None` leaves one to be inferred.
    pub fn new(declared: Vec<Option<SqlType>>) -> ParamTypes {
        ParamTypes {
            types: declared,
            ..ParamTypes::default()
        }
    }

    /// For text that may not contain parameters.
    pub fn forbidden() -> ParamTypes {
        ParamTypes {
            forbidden: true,
            ..ParamTypes::default()
        }
    }

    /// The first parameters are these variables, the innermost last.
    #[must_use]
    pub fn with_variables(self, variables: Arc<[Variable]>) -> ParamTypes {
        ParamTypes { variables, ..self }
    }

    pub(crate) fn variables(&self) -> &[Variable] {
        &self.variables
    }

    /// The type of a parameter (0-based), if it is known by now.
    pub fn get(&self, index: usize) -> Option<&SqlType> {
        self.types.get(index).and_then(Option::as_ref)
    }

    pub fn len(&self) -> usize {
        self.types.len()
    }

    pub fn is_empty(&self) -> bool {
        self.types.is_empty()
    }

    /// Notes that the statement uses the parameter.
    pub(crate) fn mention(&mut self, index: usize) -> Result<(), SqlError> {
        const PARAMS_MAX: usize = 65_535;
        if self.forbidden || index >= PARAMS_MAX {
            let n = index + 1;
            return Err(SqlError::new(
                SqlState::UNDEFINED_PARAMETER,
                format!("there is no parameter ${n}"),
            ));
        }
        if self.types.len() <= index {
            self.types.resize(index + 1, None);
        }
        Ok(())
    }

    pub(crate) fn infer(&mut self, index: usize, ty: SqlType) {
        self.types[index].get_or_insert(ty);
    }

    /// All types, once planning has ended: a parameter that nothing constrains is an error (42P18).
    pub fn finish(&self) -> Result<Vec<SqlType>, SqlError> {
        let undetermined = |n: usize| {
            SqlError::new(
                SqlState::INDETERMINATE_DATATYPE,
                format!("could not determine data type of parameter ${n}"),
            )
        };
        self.types
            .iter()
            .enumerate()
            .map(|(i, ty)| ty.clone().ok_or_else(|| undetermined(i + 1)))
            .collect()
    }
}

/// A planned statement.
// Shared behind an `Arc` once it is compiled: the size of the largest does not matter.
#[allow(clippy::large_enum_variant)]
#[derive(Clone, Debug, PartialEq)]
pub enum Plan {
    Select(SelectPlan),
    Insert(InsertPlan),
    Update(UpdatePlan),
    Delete(DeletePlan),
    With(WithPlan),
    Merge(MergePlan),
    CreateTable(CreateItemPlan),
    CreateTableAs(CreateTableAsPlan),
    /// CREATE TABLE AS EXECUTE: the session knows the query.
    CreateTableFromPrepared {
        create: Box<CreateTableAs>,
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
    CreateDatabase {
        name: String,
        owner: RoleId,
    },
    CreateCluster(CreateClusterPlan),
    AlterCluster(AlterClusterPlan),
    /// `updates` are the items on the CLUSTER with their new texts.
    RenameCluster {
        id: ClusterId,
        name: String,
        updates: Vec<Item>,
    },
    /// DRAIN, UNDRAIN or DROP of a node.
    ChangeNode(ChangeNode),
    RenewKeys(RenewKeys),
    /// The answer is one row: the token.
    CreateJoinToken {
        valid_for_us: u64,
    },
    Drop(DropPlan),
    /// Drops the session's temporary objects.
    DiscardTemp(DropPlan),
    Alter(AlterPlan),
    /// `updates` are items with their new texts.
    AlterSchema {
        schema: Schema,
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
    /// What `create` makes retains history.
    CreateRetaining {
        create: Arc<Plan>,
        for_us: u64,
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
    /// Until the end of the block, nobody else is to write to these tables if the mode says so.
    Lock {
        tables: Vec<GlobalId>,
        excludes_writers: bool,
    },
    /// A table with what it copies from others beside its columns.
    CreateTableLike {
        table: CreateItemPlan,
        indexes: Vec<CreateIndexPlan>,
        comments: Vec<(Subject, String)>,
    },
    /// The answer is the file of a backup.
    Backup,
    CopyFrom(CopyFromPlan),
    CopyTo(CopyToPlan),
    Subscribe(SubscribePlan),
    Explain(ExplainPlan),
    /// SHOW of one setting; the session knows the value.
    ShowVariable {
        name: String,
    },
    /// SHOW ALL.
    ShowAll,
    SetVariable {
        name: String,
        value: SetValue,
        local: bool,
    },
    /// `None` resets all.
    ResetVariable {
        name: Option<String>,
    },
    SetTransaction {
        modes: Vec<TransactionMode>,
        scope: TransactionScope,
    },
    /// When foreign keys are checked in the current transaction. `None`: all that are deferrable.
    SetConstraints {
        keys: Option<Vec<GlobalId>>,
        deferred: bool,
    },
    Begin {
        modes: Vec<TransactionMode>,
        tag: &'static str,
    },
    Commit {
        chain: bool,
    },
    Rollback {
        chain: bool,
    },
    Prepare(PreparePlan),
    Execute {
        name: String,
        args: Vec<ScalarExpr>,
    },
    Deallocate {
        name: Option<String>,
    },
    Declare(DeclarePlan),
    Fetch(FetchPlan),
    /// `None` closes all cursors.
    Close {
        name: Option<String>,
    },
    Discard(Discard),
    /// Nothing to do but to answer with the tag and the notices.
    NoOp {
        tag: String,
        notices: Vec<Notice>,
    },
    Savepoint {
        name: String,
    },
    ReleaseSavepoint {
        name: String,
    },
    RollbackTo {
        name: String,
    },
    CreateSequence(CreateItemPlan),
    AlterSequence(Box<AlterSequencePlan>),
    /// It is not supported, but ends the transaction.
    PrepareTransaction,
    Listen {
        channel: String,
    },
    /// `None`: all channels.
    Unlisten {
        channel: Option<String>,
    },
    Notify {
        channel: String,
        payload: String,
    },
    /// CREATE, ALTER or DROP of an enum type or a domain.
    Type(Box<TypePlan>),
    Role(Box<RolePlan>),
    External(Box<ExternalPlan>),
    Ingest(Box<IngestPlan>),
    CreateSink(Box<Item>),
    /// VALIDATE CONNECTION
    Validate(GlobalId),
}

/// A query whose answer is sent to the client or copied out.
#[derive(Clone, Debug, PartialEq)]
pub struct SelectPlan {
    pub mir: Mir,
    /// Over the columns of `mir`.
    pub finishing: Finishing,
    /// `LIMIT` and `OFFSET` that are not constants at planning time (they hold parameters); int8. Once evaluated they replace
    /// those of `finishing`.
    pub limit: Option<ScalarExpr>,
    pub offset: Option<ScalarExpr>,
    /// The columns of the answer.
    pub desc: RelationDesc,
    pub as_of: Option<AsOfPlan>,
    /// What the statement asks of the session beside its rows, in order.
    pub effects: Vec<Effect>,
}

impl SelectPlan {
    /// How many rows of the answer's order are wanted, those that OFFSET skips included; `None`: all.
    pub fn rows_max(&self) -> Option<ScalarExpr> {
        let constant = |count: u64| {
            let count = i64::try_from(count).ok()?;
            Some(ScalarExpr::literal(Datum::Int64(count), SqlType::Int64))
        };
        let limit = match &self.limit {
            Some(limit) => Some(limit.clone()),
            None => self.finishing.limit.and_then(constant),
        };
        let offset = match &self.offset {
            Some(offset) => offset.clone(),
            None => constant(self.finishing.offset)?,
        };
        let wanted = crate::lower::rows_up_to(limit?, offset);
        Some(match self.effects.iter().find_map(Effect::locked_rows) {
            Some(locked) => locked.with_spare(wanted),
            None => wanted,
        })
    }
}

/// A side effect requested by calling a function in the select list of a query without FROM.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// `pg_sleep(seconds)`; float8.
    Sleep(ScalarExpr),
    /// `set_config(name, value, is_local)`.
    SetConfig {
        name: String,
        value: String,
        local: bool,
    },
    /// `pg_export_snapshot()`
    ExportSnapshot,
    /// `nextval` and the like in the select list: for the rows when they are there.
    Sequences(SequenceCalls),
    /// FOR UPDATE and its like.
    Lock(LockedRows),
    /// The upper part of a query that calls functions of locks in other places.
    Steps(RowSteps),
}

impl Effect {
    pub fn locked_rows(&self) -> Option<&LockedRows> {
        match self {
            Effect::Lock(locked) => Some(locked),
            Effect::Sleep(_)
            | Effect::SetConfig { .. }
            | Effect::ExportSnapshot
            | Effect::Sequences(_)
            | Effect::Steps(_) => None,
        }
    }

    pub fn row_steps(&self) -> Option<&RowSteps> {
        match self {
            Effect::Steps(steps) => Some(steps),
            Effect::Sleep(_)
            | Effect::SetConfig { .. }
            | Effect::ExportSnapshot
            | Effect::Sequences(_)
            | Effect::Lock(_) => None,
        }
    }
}

/// When to read. The expression has no columns and is of type mz_timestamp.
#[derive(Clone, Debug, PartialEq)]
pub struct AsOfPlan {
    pub at_least: bool,
    pub time: ScalarExpr,
}

/// Rows of RETURNING: expressions over one row of the table.
#[derive(Clone, Debug, PartialEq)]
pub struct Returning {
    pub exprs: Vec<ScalarExpr>,
    pub desc: RelationDesc,
}

#[derive(Clone, Debug, PartialEq)]
pub struct InsertPlan {
    pub table: GlobalId,
    /// The views through which it is written.
    pub views: Vec<GlobalId>,
    /// The rows to insert: all columns of the table, cast, defaults filled in but for `drawn`.
    pub rows: Mir,
    /// The order in which the rows are written, where that can be seen. Its columns follow those of the table.
    pub order_by: Vec<plan::mir::ColumnOrder>,
    /// What [`with_drawn`] fills in.
    pub drawn: Vec<DrawnDefault>,
    /// What the session fills in after that.
    pub sequences: Option<SequenceCalls>,
    /// What the rows pass before they are stored. It computes generated columns, which `rows` leaves NULL.
    pub rules: RowRules,
    pub on_conflict: Option<ConflictPlan>,
    pub returning: Option<Returning>,
}

/// What an INSERT does with rows whose key is taken.
#[derive(Clone, Debug, PartialEq)]
pub struct ConflictPlan {
    /// The constraints that decide whether a key is taken, by their positions in the table.
    pub arbiters: Vec<usize>,
    /// `None`: DO NOTHING.
    pub update: Option<ConflictUpdate>,
}

/// DO UPDATE.
#[derive(Clone, Debug, PartialEq)]
pub struct ConflictUpdate {
    /// Reads [`PAIRS`]. Returns the new version of the stored row and the number of the pair; nothing for pairs that WHERE refuses.
    pub rows: Mir,
}

#[derive(Clone, Debug, PartialEq)]
pub struct UpdatePlan {
    pub table: GlobalId,
    /// As in [`InsertPlan`].
    pub views: Vec<GlobalId>,
    /// Each row is the old row, the new one, and what RETURNING sees of other tables.
    pub rows: Mir,
    /// What the session fills in.
    pub sequences: Option<SequenceCalls>,
    /// As in [`InsertPlan`], for the new rows.
    pub rules: RowRules,
    /// Columns (of the table) that are assigned.
    pub assigned: Vec<usize>,
    /// It finds the rows by keys of rows that a WITH query has locked.
    pub finds_locked: bool,
    /// Over the new row and what follows it.
    pub returning: Option<Returning>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct DeletePlan {
    pub table: GlobalId,
    /// As in [`InsertPlan`].
    pub views: Vec<GlobalId>,
    /// The rows to delete, each followed by what RETURNING sees of other tables.
    pub rows: Mir,
    /// As in [`UpdatePlan`].
    pub finds_locked: bool,
    /// Over the old row and what follows it.
    pub returning: Option<Returning>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct MergePlan {
    pub table: GlobalId,
    /// Each row is the number of a clause, a row of the table (NULLs if there is none), and the new row (NULLs if there is none).
    pub rows: Mir,
    /// As in [`InsertPlan`].
    pub sequences: Option<SequenceCalls>,
    pub clauses: Vec<MergeClausePlan>,
    /// As in [`InsertPlan`].
    pub rules: RowRules,
}

#[derive(Clone, Debug, PartialEq)]
pub struct MergeClausePlan {
    pub kind: MergeKind,
    /// As in [`InsertPlan`].
    pub drawn: Vec<DrawnDefault>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MergeKind {
    Insert,
    Update,
    Delete,
    /// DO NOTHING: there are no rows with its number.
    Nothing,
}

/// A statement with data-modifying WITH queries. All of its queries see the state before it.
#[derive(Clone, Debug, PartialEq)]
pub struct WithPlan {
    /// Those whose rows the main query reads, in an order in which each can be run.
    pub before: Vec<WrittenPlan>,
    pub main: Box<Plan>,
    /// The others.
    pub after: Vec<WrittenPlan>,
}

/// A data-modifying WITH query, or one that locks rows.
#[derive(Clone, Debug, PartialEq)]
pub struct WrittenPlan {
    pub name: String,
    /// The relation as which the other queries read what it returns; see [`is_given`].
    pub returned: GlobalId,
    pub plan: Plan,
    pub recursion: Option<RecursionPlan>,
}

impl WrittenPlan {
    pub fn plans(&self) -> impl Iterator<Item = &Plan> {
        let step = self.recursion.iter().map(|recursion| &recursion.step);
        std::iter::once(&self.plan).chain(step)
    }
}

/// A WITH query that names itself and calls functions of locks. `plan` gives the rows that it begins with.
#[derive(Clone, Debug, PartialEq)]
pub struct RecursionPlan {
    /// Reads the rows found last, and finds the next ones.
    pub step: Plan,
    /// The main query takes the rows as they come, and ends the recursion when it has as many as it wants.
    pub is_cut: bool,
}

/// The item's ids start at the catalog's `next_id`: it is valid only at the catalog version it was planned at.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateItemPlan {
    pub item: Item,
    /// Of a table.
    pub rules: Vec<Rule>,
    /// `OR REPLACE`: the item of this id is replaced.
    pub replaces: Option<GlobalId>,
    pub notices: Vec<Notice>,
    /// What is made together with it, after it: the sequences of its columns.
    pub with: Vec<Item>,
    pub temporary: TemporaryPlan,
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
    /// What the statement is called in messages.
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

/// A materialized view. `plan.bytes`, `plan.hash`, `plan.shards`, `arranged_by` and `unique_keys` of the item are still empty: they
/// come from optimizing `mir`.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateDataflowPlan {
    pub item: Item,
    pub mir: Mir,
    pub desc: RelationDesc,
}

/// An index; the item's `plan` is still empty but for the CLUSTER.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateIndexPlan {
    pub item: Item,
    pub on: GlobalId,
    /// Over the columns of `on`.
    pub keys: Vec<ScalarExpr>,
    /// With a WHERE clause: all rules of the relation from now on.
    pub rules: Option<Vec<Rule>>,
    pub notices: Vec<Notice>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct CreateClusterPlan {
    pub name: String,
    pub workers: Option<u32>,
    pub memory_limit_bytes: Option<u64>,
    pub replication_factor: Option<u32>,
    /// The nodes that may have its replicas; none: any.
    pub placement: BTreeSet<NodeId>,
}

/// What is `Some` is to be changed.
#[derive(Clone, Debug, PartialEq)]
pub struct AlterClusterPlan {
    pub id: ClusterId,
    pub workers: Option<u32>,
    /// `Some(None)`: from now on there is no limit.
    pub memory_limit_bytes: Option<Option<u64>>,
    pub replication_factor: Option<u32>,
    /// As in [`CreateClusterPlan`].
    pub placement: Option<BTreeSet<NodeId>>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct DropPlan {
    pub kind: ObjectKind,
    /// Closed under dependents, dependents first.
    pub ids: Vec<GlobalId>,
    pub schemas: Vec<SchemaId>,
    /// Their schemas are among `schemas`.
    pub databases: Vec<DatabaseId>,
    /// Sessions that use one of the databases are ended.
    pub force: bool,
    /// What runs on them is among `ids`.
    pub clusters: Vec<ClusterId>,
    /// Tables that stay and lose a key or a foreign key.
    pub losses: Vec<TableLoss>,
    pub notices: Vec<Notice>,
    /// Tables that lose defaults: these call dropped sequences.
    pub updates: Vec<Item>,
    /// Those of the schemas. What uses them is among `ids`.
    pub types: Vec<GlobalId>,
    /// With those of the schemas.
    pub externals: Vec<GlobalId>,
    pub roles: Vec<RoleId>,
}

/// What is left of a table when something is dropped.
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
    /// Columns with new values in all rows, each over the columns that the table has.
    pub retyped: Vec<(usize, ScalarExpr)>,
    /// What existing rows pass: new generated columns, and new CHECK constraints that are not NOT VALID.
    pub passes: RowRules,
    /// New foreign keys that existing rows are checked for.
    pub references: Vec<ForeignKey>,
    /// What cannot exist any more.
    pub drop: Option<DropPlan>,
    pub sequences: SequenceChanges,
    pub notices: Vec<Notice>,
}

/// The sequences that belong to columns of a changed table.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SequenceChanges {
    pub created: Vec<Item>,
    /// Those of `created` whose first numbers existing rows have.
    pub used: Vec<GlobalId>,
    pub changed: Vec<AlterSequencePlan>,
    pub dropped: Vec<GlobalId>,
}

/// The values of a new column in rows that exist.
#[derive(Clone, Debug, PartialEq)]
pub struct AddedColumn {
    /// Whether each row gets a value of its own. Otherwise, the value is that of row 0.
    pub differs: bool,
    /// Over one column, the number of the row (int8).
    pub value: ScalarExpr,
}

/// The format of COPY.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyOptions {
    pub format: CopyFormat,
    /// The character set of the data; `None`: the client's.
    pub encoding: Option<Encoding>,
    pub header: CopyHeader,
    pub delimiter: u8,
    pub null: String,
    pub quote: u8,
    pub escape: u8,
    /// Column positions (of the copied columns) by FORCE_QUOTE, FORCE_NOT_NULL, FORCE_NULL.
    pub force_quote: Vec<usize>,
    pub force_not_null: Vec<usize>,
    pub force_null: Vec<usize>,
    /// Allowed only if the table was created or truncated in the same transaction. Means nothing else
    /// here.
    pub freeze: bool,
    /// DETECT, with the delimiters among which it chooses.
    pub detect: Option<Vec<u8>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyFormat {
    Text,
    Csv,
    Binary,
    /// One object on each line.
    Json,
    Parquet,
}

impl CopyOptions {
    /// What people separate fields with.
    pub const DELIMITERS: [u8; 4] = *b",;\t|";
}

impl CopyFormat {
    /// As in the option FORMAT.
    pub fn name(self) -> &'static str {
        match self {
            CopyFormat::Text => "text",
            CopyFormat::Csv => "csv",
            CopyFormat::Binary => "binary",
            CopyFormat::Json => "json",
            CopyFormat::Parquet => "parquet",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyHeader {
    Absent,
    Present,
    /// The names in the header must be those of the columns.
    Match,
}

#[derive(Clone, Debug, PartialEq)]
pub struct CopyFromPlan {
    pub table: GlobalId,
    /// Names and types of the columns that the data has, in its order.
    pub desc: RelationDesc,
    /// For each column of the table, an expression over the columns of the data and, after them, the number of the line (int8): the column itself or its default.
    pub row: Vec<ScalarExpr>,
    /// What the session fills in when all rows are there.
    pub sequences: Option<SequenceCalls>,
    /// As in [`InsertPlan`].
    pub rules: RowRules,
    /// `WHERE`, over the table's row.
    pub selection: Option<ScalarExpr>,
    pub options: CopyOptions,
    /// `None`: STDIN.
    pub place: Option<Box<CopyPlace>>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct CopyToPlan {
    pub source: CopyToSource,
    pub options: CopyOptions,
    /// `None`: STDOUT.
    pub place: Option<Box<CopyPlace>>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum CopyToSource {
    Select(Box<SelectPlan>),
    Subscribe(Box<SubscribePlan>),
    /// A DML statement with RETURNING.
    Statement(Box<Plan>),
}

#[derive(Clone, Debug, PartialEq)]
pub struct SubscribePlan {
    /// What is subscribed to; a plain `Get` if a relation was named.
    pub mir: Mir,
    /// The columns of the relation. Those of the answer come from [`SubscribePlan::output_desc`].
    pub desc: RelationDesc,
    pub snapshot: bool,
    pub progress: bool,
    pub as_of: Option<AsOfPlan>,
    /// Of type mz_timestamp, without columns.
    pub up_to: Option<ScalarExpr>,
}

impl SubscribePlan {
    /// `mz_timestamp`, `mz_progressed` (with PROGRESS), `mz_diff`, then the relation's columns, nullable in progress rows.
    pub fn output_desc(&self) -> RelationDesc {
        let mut desc = RelationDesc::empty();
        desc.push("mz_timestamp", SqlType::MzTimestamp.nullable(false));
        if self.progress {
            desc.push("mz_progressed", SqlType::Bool.nullable(false));
        }
        desc.push("mz_diff", SqlType::Int64.nullable(self.progress));
        for (name, ty) in self.desc.columns() {
            desc.push(name, ty.ty.clone().nullable(ty.nullable || self.progress));
        }
        desc
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct ExplainPlan {
    pub stage: ExplainStage,
    pub format: ExplainFormat,
    pub target: Box<Plan>,
    /// The query for [`ExplainStage::Raw`], before its lowering.
    pub raw: Option<Box<crate::hir::Hir>>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct PreparePlan {
    pub name: String,
    pub statement: Statement,
    /// The SQL text of the statement.
    pub text: String,
    pub declared: Vec<Option<SqlType>>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct DeclarePlan {
    pub name: String,
    pub hold: bool,
    /// Values are sent in binary format.
    pub binary: bool,
    /// FETCH may go backward.
    /// SCROLL or NO SCROLL, if either is written.
    pub scroll: Option<bool>,
    pub source: DeclareSource,
}

#[derive(Clone, Debug, PartialEq)]
pub enum DeclareSource {
    Select(Box<SelectPlan>),
    Subscribe(Box<SubscribePlan>),
}

#[derive(Clone, Debug, PartialEq)]
pub struct FetchPlan {
    pub name: String,
    pub direction: FetchDirection,
    pub is_move: bool,
    /// Microseconds to wait for rows of a SUBSCRIBE; `None`: as many as are there.
    pub timeout_us: Option<u64>,
}

impl Plan {
    /// The relations that a query or a statement that changes rows reads; none for other statements.
    pub fn reads(&self) -> BTreeSet<GlobalId> {
        match self {
            Plan::Select(select) => select.mir.depends_on(),
            Plan::Insert(insert) => {
                let mut read = insert.rows.depends_on();
                let conflict = insert.on_conflict.as_ref();
                if let Some(update) = conflict.and_then(|conflict| conflict.update.as_ref()) {
                    read.extend(update.rows.depends_on());
                }
                read
            }
            Plan::Update(update) => update.rows.depends_on(),
            Plan::Delete(delete) => delete.rows.depends_on(),
            Plan::Merge(merge) => merge.rows.depends_on(),
            Plan::CreateTableAs(create) => create.rows.depends_on(),
            Plan::CreateRetaining { create, .. } => create.reads(),
            Plan::With(with) => {
                let written = with.before.iter().chain(&with.after);
                let mut read = with.main.reads();
                read.extend(written.flat_map(WrittenPlan::plans).flat_map(Plan::reads));
                read
            }
            _ => BTreeSet::new(),
        }
    }

    /// The columns of the answer, if the statement returns rows. Rows of FETCH and EXECUTE are known to the session only.
    pub fn desc(&self) -> Option<RelationDesc> {
        let text = |name: &str| {
            RelationDesc::from_columns([(name.to_owned(), SqlType::Text.nullable(false))])
        };
        match self {
            Plan::Select(select) => Some(select.desc.clone()),
            Plan::Insert(InsertPlan { returning, .. })
            | Plan::Update(UpdatePlan { returning, .. })
            | Plan::Delete(DeletePlan { returning, .. }) => {
                returning.as_ref().map(|r| r.desc.clone())
            }
            Plan::With(with) => with.main.desc(),
            Plan::Subscribe(subscribe) => Some(subscribe.output_desc()),
            Plan::Explain(explain) => {
                let ty = match explain.format {
                    ExplainFormat::Text => SqlType::Text,
                    ExplainFormat::Json => SqlType::Json,
                };
                let columns = [("QUERY PLAN".to_owned(), ty.nullable(false))];
                Some(RelationDesc::from_columns(columns))
            }
            Plan::CreateJoinToken { .. } => Some(text("join_token")),
            Plan::Role(plan) => plan.shows_token().then(|| text("access_token")),
            Plan::ShowVariable { name } => Some(text(crate::session::display_name(name))),
            Plan::ShowAll => Some(RelationDesc::from_columns(
                ["name", "setting", "description"].map(|n| (n, SqlType::Text.nullable(true))),
            )),
            Plan::Merge(_)
            | Plan::CreateTable(_)
            | Plan::CreateTableAs(_)
            | Plan::CreateTableFromPrepared { .. }
            | Plan::CreateView(_)
            | Plan::CreateMaterializedView(_)
            | Plan::CreateIndex(_)
            | Plan::CreateSource(_)
            | Plan::CreateSchema { .. }
            | Plan::CreateDatabase { .. }
            | Plan::CreateCluster(_)
            | Plan::AlterCluster(_)
            | Plan::RenameCluster { .. }
            | Plan::ChangeNode(_)
            | Plan::RenewKeys(_)
            | Plan::Drop(_)
            | Plan::DiscardTemp(_)
            | Plan::Alter(_)
            | Plan::AlterSchema { .. }
            | Plan::AlterDatabase(_)
            | Plan::Replan { .. }
            | Plan::Retain { .. }
            | Plan::CreateRetaining { .. }
            | Plan::Truncate { .. }
            | Plan::Comment { .. }
            | Plan::Lock { .. }
            | Plan::CreateTableLike { .. }
            | Plan::Backup
            | Plan::CopyFrom(_)
            | Plan::CopyTo(_)
            | Plan::SetVariable { .. }
            | Plan::ResetVariable { .. }
            | Plan::SetTransaction { .. }
            | Plan::SetConstraints { .. }
            | Plan::Begin { .. }
            | Plan::Commit { .. }
            | Plan::Rollback { .. }
            | Plan::Prepare(_)
            | Plan::Execute { .. }
            | Plan::Deallocate { .. }
            | Plan::Declare(_)
            | Plan::Fetch(_)
            | Plan::Close { .. }
            | Plan::Discard(_)
            | Plan::NoOp { .. }
            | Plan::Savepoint { .. }
            | Plan::ReleaseSavepoint { .. }
            | Plan::RollbackTo { .. }
            | Plan::PrepareTransaction
            | Plan::Listen { .. }
            | Plan::Unlisten { .. }
            | Plan::Notify { .. }
            | Plan::CreateSequence(_)
            | Plan::AlterSequence(_)
            | Plan::Type(_)
            | Plan::External(_)
            | Plan::Ingest(_)
            | Plan::CreateSink(_)
            | Plan::Validate(_) => None,
        }
    }
}

/// Plans a statement against the session's catalog, and finds the types of its parameters.
pub fn plan_statement(
    session: &SessionView<'_>,
    statement: &Statement,
    params: &mut ParamTypes,
) -> Result<Plan, SqlError> {
    plan_with_needs(session, statement, params).map(|(plan, _)| plan)
}

/// The same, with the privileges on relations that the statement needs, and that its role has.
pub fn plan_with_needs(
    session: &SessionView<'_>,
    statement: &Statement,
    params: &mut ParamTypes,
) -> Result<(Plan, Needs), SqlError> {
    let needs = RefCell::default();
    let planner = StatementPlanner {
        session,
        needs: &needs,
        overriding: None,
        ctes: None,
        apart: false,
    };
    let mut plan = without_panic(|| {
        let plan = planner.plan(statement, params)?;
        planner.check_rights(&plan)?;
        Ok(plan)
    })?;
    plan.number_spares(params);
    Ok((plan, needs.take()))
}

/// Plans statements of one session.
#[derive(Clone, Copy)]
struct StatementPlanner<'a> {
    session: &'a SessionView<'a>,
    /// The privileges on relations that all parts of the statement need.
    needs: &'a RefCell<Needs>,
    /// OVERRIDING ... VALUE of the INSERT that is planned.
    overriding: Option<Overriding>,
    /// The WITH queries of the statement that this one is a part of.
    ctes: Option<&'a StatementCtes>,
    /// WITH queries that call functions of locks run before the statement, each as a query of its own.
    apart: bool,
}

impl<'a> StatementPlanner<'a> {
    fn plan(&self, statement: &Statement, params: &mut ParamTypes) -> Result<Plan, SqlError> {
        match self.plan_whole(statement, params) {
            Err(refused)
                if refused.sqlstate == SqlState::FEATURE_NOT_SUPPORTED && self.ctes.is_none() =>
            {
                self.in_parts(statement, params, refused)
            }
            planned => planned,
        }
    }

    fn plan_whole(&self, statement: &Statement, params: &mut ParamTypes) -> Result<Plan, SqlError> {
        match statement {
            Statement::Query(query) => Ok(Plan::Select(self.locking_select(query, params)?)),
            Statement::Insert(insert) => self.insert(insert, params),
            Statement::InsertOverriding { insert, overriding } => {
                let planner = StatementPlanner {
                    overriding: Some(*overriding),
                    ..*self
                };
                planner.insert(insert, params)
            }
            Statement::CreateSequence(create) => {
                self.creating(&create.name, create.temporary, params, |p, temporary, _| {
                    p.create_sequence(create, temporary)
                })
            }
            Statement::AlterSequence(alter) => self.alter_sequence(alter),
            Statement::Type(statement) => self.type_statement(statement),
            Statement::Role(statement) => self.role_statement(statement),
            Statement::Ingest(statement) => self.ingest_statement(statement),
            Statement::CreateSink(create) => self.create_sink(create),
            Statement::External(statement) => self.external_statement(statement),
            Statement::Update(update) => self.update(update, params),
            Statement::Delete(delete) => self.delete(delete, params),
            Statement::With(with) => self.with(with, params),
            Statement::Merge(merge) => self.merge(merge, params),
            Statement::CreateTable(create, notes) => {
                self.creating(&create.name, create.temporary, params, |p, temporary, _| {
                    p.create_table(create, notes, temporary)
                })
            }
            Statement::CreateTableLike(like) => {
                let sql::CreateTable {
                    name, temporary, ..
                } = &like.create;
                self.creating(name, *temporary, params, |p, temporary, _| {
                    p.create_table_like(like, temporary)
                })
            }
            Statement::CreateTableAs(create) => self.creating(
                &create.name,
                create.temporary,
                params,
                |p, temporary, params| p.create_table_as(create, temporary, params),
            ),
            Statement::CreateView(create) => {
                self.creating(&create.name, create.temporary, params, |p, temporary, _| {
                    p.create_view(create, temporary)
                })
            }
            Statement::SetConstraints { names, deferred } => Ok(Plan::SetConstraints {
                keys: match names {
                    Some(names) => Some(self.deferrable_keys(names)?),
                    None => None,
                },
                deferred: *deferred,
            }),
            Statement::CreateIndex(create) => self.create_index(create),
            Statement::CreateCluster(create) => self.create_cluster(create),
            Statement::AlterCluster {
                name,
                if_exists,
                change,
            } => self.alter_cluster(name, *if_exists, change),
            Statement::ChangeNode(change) => self.change_node(change),
            Statement::RenewKeys(renew) => self.renew_keys(*renew),
            Statement::CreateJoinToken(create) => self.create_join_token(create),
            Statement::CreateSource(create) => self.create_source(create),
            Statement::CreateSchema(create) => self.create_schema(create),
            Statement::CreateDatabase {
                name,
                owner,
                if_not_exists,
            } => self.create_database(name, owner.as_ref(), *if_not_exists),
            Statement::Drop(drop) => self.drop(drop),
            Statement::Rename(rename) => self.rename(rename),
            Statement::Alter(alter) => self.alter(alter),
            Statement::Replan(replan) => self.replan(replan),
            Statement::Retain(retain) => self.retain(retain, params),
            Statement::Refresh(name) => self.refresh(name),
            Statement::Truncate(truncate) => self.truncate(truncate),
            Statement::Comment(comment) => self.comment(comment),
            Statement::Lock(lock) => self.lock(lock),
            Statement::Copy(copy) => self.copy(copy, params),
            Statement::Backup => {
                self.check_superuser("back the environment up")?;
                Ok(Plan::Backup)
            }
            Statement::Subscribe(subscribe) => {
                Ok(Plan::Subscribe(self.subscribe(subscribe, params)?))
            }
            Statement::Explain(explain) => self.explain(explain, params),
            Statement::Show(show) => self.show(show, params),
            Statement::Declare(declare) => self.declare(declare, params),
            Statement::Fetch(fetch) => self.fetch(fetch),
            Statement::Close { name } => Ok(Plan::Close {
                name: name.as_ref().map(fold),
            }),
            Statement::Prepare(prepare) => self.prepare(prepare),
            Statement::Execute { name, args } => self.execute(name, args, params),
            Statement::Deallocate { name } => Ok(Plan::Deallocate {
                name: name.as_ref().map(fold),
            }),
            Statement::Discard(Discard::Temp) => self.discard_temporary(),
            Statement::Discard(what) => Ok(Plan::Discard(*what)),
            Statement::Set(set) => Ok(Plan::SetVariable {
                name: set.name.clone(),
                value: set.value.clone(),
                local: set.local,
            }),
            Statement::Reset { name } => Ok(Plan::ResetVariable { name: name.clone() }),
            Statement::SetTransaction { modes, scope } => Ok(Plan::SetTransaction {
                modes: modes.clone(),
                scope: *scope,
            }),
            Statement::Begin { modes, tag } => Ok(Plan::Begin {
                modes: modes.clone(),
                tag,
            }),
            Statement::Commit { chain } => Ok(Plan::Commit { chain: *chain }),
            Statement::Rollback { chain } => Ok(Plan::Rollback { chain: *chain }),
            Statement::Savepoint { name } => Ok(Plan::Savepoint { name: fold(name) }),
            Statement::ReleaseSavepoint { name } => Ok(Plan::ReleaseSavepoint { name: fold(name) }),
            Statement::RollbackTo { name } => Ok(Plan::RollbackTo { name: fold(name) }),
            Statement::PrepareTransaction => Ok(Plan::PrepareTransaction),
            // Its statements are planned when they run, each after the ones before it.
            Statement::Do(_) => Ok(Plan::NoOp {
                tag: "DO".to_owned(),
                notices: vec![],
            }),
            Statement::Listen { channel } => {
                check_locks_are_known(self.session.catalog.level, "LISTEN")?;
                Ok(Plan::Listen {
                    channel: channel.clone(),
                })
            }
            Statement::Unlisten { channel } => Ok(Plan::Unlisten {
                channel: channel.clone(),
            }),
            Statement::Notify { channel, payload } => {
                check_locks_are_known(self.session.catalog.level, "NOTIFY")?;
                Ok(Plan::Notify {
                    channel: channel.clone(),
                    payload: payload.clone(),
                })
            }
            Statement::NoOp(noop) => Ok(Plan::NoOp {
                tag: noop.tag.to_owned(),
                notices: noop
                    .warning
                    .iter()
                    .map(|w| Notice::plain(w.clone()))
                    .collect(),
            }),
            Statement::Unsupported { what, hint } => {
                let error = unsupported_feature(what);
                Err(match hint {
                    Some(hint) => error.with_hint(hint),
                    None => error,
                })
            }
        }
    }

    /// Runs a piece of query planning that may find out parameter types.
    fn with_queries<T>(
        &self,
        params: &mut ParamTypes,
        f: impl FnOnce(&QueryPlanner<'a>) -> Result<T, SqlError>,
    ) -> Result<T, SqlError> {
        let mut planner = QueryPlanner::new(self.session, std::mem::take(params));
        if let Some(ctes) = self.ctes {
            planner = planner.for_statement(ctes);
        }
        let result = f(&planner);
        planner.leave();
        self.needs.borrow_mut().extend(&planner.take_needs());
        *params = planner.into_params();
        result
    }
}
