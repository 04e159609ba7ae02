//! Statements as parsed.
//!
//! Queries, expressions, table definitions and DML are sqlparser's types; the statements around
//! them are our own, because sqlparser's statement type is closed. Every token's span has been
//! rewritten so that `span.start.column` is the character position in the whole SQL text (the first
//! character being 1); see [`position`].

pub mod clauses;
mod connector;
mod external;
mod function;
mod grant;
pub mod literal_rows;
mod login;
pub mod plpgsql;
mod policy;
mod role;
mod sequence;
mod subscription;
mod text_object;
mod trigger;
mod types;

use catalog::Identity;
pub use connector::*;
pub use external::{ExternalChange, ExternalStatement};
pub use function::{
    CreateAggregate, CreateFunction, FunctionChange, FunctionName, FunctionOption,
    FunctionParameter, FunctionStatement, FunctionType, RoutineKeyword, SettingSource,
};
pub use grant::{GrantStatement, GrantTerms, GrantedOn, NamedPrivilege};
pub use login::{LoginStatement, RuleMethod, ValidFor};
pub use policy::{PolicyAction, PolicyClauses, PolicyStatement};
use repr::Timestamp;
pub use role::{Password, RoleOption, RoleSetting, RoleStatement};
pub use sequence::{AlterSequence, CreateSequence, SequenceChange, SequenceOption};
pub use sqlparser::ast as sql;
use sqlparser::ast::{DataType, Expr, Ident, ObjectName, Query};
pub use sqlparser::tokenizer::Span;
use std::sync::Arc;
pub use text_object::{MappingChange, TextObjectChange, TextObjectStatement};
pub use trigger::{CreateTrigger, NamedTriggers, TriggerAction, TriggerStatement};
pub use types::{
    Attribute, AttributeChange, DomainOption, LabelPlace, TypeChange, TypeKeyword, TypeStatement,
};

/// The character position of a span that [`crate::parse::parse`] made; 0 if it has none.
pub fn position(span: sqlparser::tokenizer::Span) -> usize {
    if span.start.line == 0 {
        0
    } else {
        span.start.column as usize
    }
}

/// The array of an argument that is written `VARIADIC array`.
pub fn variadic_array(arg: &sql::FunctionArg) -> Option<&Expr> {
    let sql::FunctionArg::Unnamed(sql::FunctionArgExpr::Expr(Expr::Prefixed { prefix, value })) =
        arg
    else {
        return None;
    };
    prefix
        .value
        .eq_ignore_ascii_case("variadic")
        .then_some(value)
}

/// Whether the join was written with ASOF, the only word that may stand before its kind.
pub fn is_asof(join: &sql::Join) -> bool {
    join.global || matches!(join.join_operator, sql::JoinOperator::AsOf { .. })
}

// Parsed once per statement: the size of the largest does not matter.
#[allow(clippy::large_enum_variant)]
#[derive(Clone, Debug, PartialEq)]
pub enum Statement {
    Query(QueryStatement),
    Insert(Box<sql::Insert>),
    Update(Box<sql::Update>),
    Delete(Box<sql::Delete>),
    With(Box<With>),
    Merge(Box<Merge>),
    CreateTable(Box<sql::CreateTable>, ConstraintNotes),
    /// CREATE TABLE AS and SELECT INTO.
    CreateTableAs(Box<CreateTableAs>),
    CreateView(CreateView),
    CreateIndex(CreateIndex),
    CreateCluster(CreateCluster),
    AlterCluster {
        name: Ident,
        if_exists: bool,
        change: ClusterChange,
    },
    /// ALTER NODE and DROP NODE.
    ChangeNode(ChangeNode),
    CreateJoinToken(CreateJoinToken),
    RotateKeys(RotateKeys),
    CreateSource(CreateSource),
    CreateSchema(CreateSchema),
    CreateDatabase {
        /// The name of its default collation.
        collation: Option<String>,
        name: Ident,
        template: Option<String>,
        owner: Option<Ident>,
        if_not_exists: bool,
    },
    Drop(Drop),
    Rename(Rename),
    Alter(Alter),
    Replan(Replan),
    Retain(Box<Retain>),
    SetTimestampInterval(Box<SetTimestampInterval>),
    /// `REFRESH MATERIALIZED VIEW name`.
    Refresh(ObjectName),
    Truncate(Truncate),
    Comment(Comment),
    Policy(PolicyStatement),
    Trigger(TriggerStatement),
    Lock(Lock),
    /// `VACUUM` of these tables, or of all.
    Vacuum {
        tables: Vec<ObjectName>,
        is_full: bool,
    },
    /// `REINDEX` of an index, a table, a schema or the database.
    Reindex(ObjectKind, ObjectName),
    CreateTableLike(Box<CreateTableLike>),
    Copy(Copy),
    /// `BACKUP TO STDOUT`.
    Backup,
    Subscribe(Subscribe),
    Explain(Explain),
    Show(Show),
    Declare(Declare),
    Fetch(Fetch),
    /// `CLOSE name`; `None` closes all cursors.
    Close {
        name: Option<Ident>,
    },
    Prepare(Prepare),
    Execute {
        name: Ident,
        args: Vec<Expr>,
    },
    /// `DEALLOCATE name`; `None` means all.
    Deallocate {
        name: Option<Ident>,
    },
    Discard(Discard),
    Set(SetVariable),
    /// `RESET name`; `None` means all.
    Reset {
        name: Option<String>,
    },
    SetTransaction {
        modes: Vec<TransactionMode>,
        scope: TransactionScope,
    },
    /// `SET CONSTRAINTS names DEFERRED`; `None` means all.
    SetConstraints {
        names: Option<Vec<ObjectName>>,
        deferred: bool,
    },
    Begin {
        modes: Vec<TransactionMode>,
        /// The keywords as written: BEGIN or START TRANSACTION.
        tag: &'static str,
    },
    Commit {
        chain: bool,
    },
    Rollback {
        chain: bool,
    },
    Savepoint {
        name: Ident,
    },
    ReleaseSavepoint {
        name: Ident,
    },
    RollbackTo {
        name: Ident,
    },
    /// A statement that PostgreSQL has and which changes nothing here: `ANALYZE`, `CHECKPOINT`.
    NoOp(NoOp),
    /// Parsed as far as needed to know what it is; planning answers 0A000.
    Unsupported {
        what: String,
        hint: Option<String>,
    },
    CreateSequence(CreateSequence),
    AlterSequence(AlterSequence),
    /// `PREPARE TRANSACTION 'name'`.
    PrepareTransaction,
    Do(Box<plpgsql::Body>),
    /// `CALL procedure(arguments)`.
    Call(Box<sql::Function>),
    Listen {
        channel: String,
    },
    /// `None` ends listening to all channels.
    Unlisten {
        channel: Option<String>,
    },
    Notify {
        channel: String,
        payload: String,
    },
    Type(Box<TypeStatement>),
    TextObject(Box<TextObjectStatement>),
    Function(Box<FunctionStatement>),
    Role(Box<RoleStatement>),
    /// About secrets and connections.
    External(Box<ExternalStatement>),
    Ingest(Box<IngestStatement>),
    CreateSink(Box<CreateSink>),
}

impl Statement {
    /// Whether it streams data over the client's connection, instead of giving one response.
    pub fn streams(&self) -> bool {
        matches!(self, Statement::Backup | Statement::Subscribe(_))
            || matches!(self, Statement::Copy(copy) if copy.streams())
    }

    /// Other crates hold statements only behind an `Arc`: each one that owned or cloned a statement
    /// would compile the destructors and `clone` of sqlparser's whole tree again.
    pub fn into_shared(self) -> Arc<Statement> {
        Arc::new(self)
    }

    /// The memory that it takes.
    pub fn bytes(&self) -> usize {
        plan::budget::bytes_of(self)
    }
}

/// A statement with RETAIN HISTORY.
// `Statement` boxes the whole enum.
#[allow(clippy::large_enum_variant)]
#[derive(Clone, Debug, PartialEq)]
pub enum Retain {
    /// `create` is the statement without RETAIN HISTORY, TIMESTAMP INTERVAL and the options of a TTL.
    Create {
        create: Statement,
        interval: Option<String>,
        timestamp_interval: Option<String>,
        ttl: Vec<WithOption>,
    },
    Alter {
        kind: ObjectKind,
        name: ObjectName,
        if_exists: bool,
        /// `None`: RESET.
        interval: Option<String>,
    },
}

/// `ALTER SOURCE ... SET (TIMESTAMP INTERVAL ...)`
#[derive(Clone, Debug, PartialEq)]
pub struct SetTimestampInterval {
    pub source: ObjectName,
    pub if_exists: bool,
    /// `None`: RESET.
    pub interval: Option<String>,
}

/// The hint for statements of two-phase commit.
pub const ONE_PHASE: &str = "Transactions commit in one phase: use COMMIT.";

/// A SELECT, VALUES or TABLE statement with the clause that says when it reads.
#[derive(Clone, Debug, PartialEq)]
pub struct QueryStatement {
    pub query: Box<Query>,
    pub as_of: Option<AsOf>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Merge {
    pub target: ObjectName,
    pub alias: Option<Ident>,
    pub source: sql::TableWithJoins,
    pub on: Expr,
    pub clauses: Vec<MergeClause>,
}

/// `WHEN [NOT] MATCHED [AND condition] THEN action`.
#[derive(Clone, Debug, PartialEq)]
pub struct MergeClause {
    pub matched: bool,
    pub condition: Option<Expr>,
    pub action: MergeAction,
}

#[derive(Clone, Debug, PartialEq)]
pub enum MergeAction {
    DoNothing,
    Delete,
    Update(Vec<sql::Assignment>),
    /// Without values: DEFAULT VALUES.
    Insert {
        columns: Vec<Ident>,
        values: Option<Vec<Expr>>,
    },
}

/// WITH before a statement that changes rows, or with queries that do, or that lock some.
#[derive(Clone, Debug, PartialEq)]
pub struct With {
    pub clause: sql::With,
    /// A query, INSERT, UPDATE, DELETE or MERGE.
    pub statement: Statement,
}

/// `AS OF [AT LEAST] time`.
#[derive(Clone, Debug, PartialEq)]
pub struct AsOf {
    pub at_least: bool,
    pub expr: Expr,
}

#[derive(Clone, Debug, PartialEq)]
pub struct CreateTableAs {
    pub name: ObjectName,
    /// Names for the first columns.
    pub columns: Vec<Ident>,
    pub if_not_exists: bool,
    pub temporary: bool,
    pub on_commit: Option<sql::OnCommit>,
    pub source: TableSource,
    /// False for `WITH NO DATA`.
    pub with_data: bool,
    /// The statement's name in messages.
    pub tag: &'static str,
}

#[derive(Clone, Debug, PartialEq)]
pub enum TableSource {
    Query(Box<Query>),
    /// `EXECUTE name (args)`.
    Prepared {
        name: Ident,
        args: Vec<Expr>,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub struct CreateView {
    pub name: ObjectName,
    pub columns: Vec<Ident>,
    pub query: Box<Query>,
    /// The query's text, and the position of its first character.
    pub query_text: String,
    pub query_start: usize,
    pub or_replace: bool,
    pub if_not_exists: bool,
    pub temporary: bool,
    /// `MATERIALIZED`: maintained by a dataflow.
    pub materialized: bool,
    /// `IN CLUSTER name`, of a materialized view.
    pub cluster: Option<Ident>,
    pub options: Vec<WithOption>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct CreateIndex {
    /// Without a name, one is made from the relation's and the columns' names.
    pub name: Option<Ident>,
    pub if_not_exists: bool,
    pub unique: bool,
    pub concurrently: bool,
    pub cluster: Option<Ident>,
    pub on: ObjectName,
    pub method: Option<Ident>,
    /// `None`: the key of `CREATE DEFAULT INDEX`, the relation's unique key or all its columns.
    pub keys: Option<Vec<Expr>>,
    /// `INCLUDE`. Queries find these columns in the rows.
    pub included: Vec<Ident>,
    /// For each key the bits of PostgreSQL's `indoption` (1: DESC, 2: NULLS FIRST).
    pub options: Vec<u8>,
    /// For each key its operator class, if one is given.
    pub classes: Vec<Option<String>>,
    /// `WITH (fillfactor = 70)`
    pub parameters: Vec<WithOption>,
    /// False for `NULLS NOT DISTINCT`.
    pub nulls_distinct: bool,
    /// `WHERE`.
    pub predicate: Option<Expr>,
}

/// `name = value` or `name value` in a list of options.
#[derive(Clone, Debug, PartialEq)]
pub struct WithOption {
    /// Lower case, words joined by one space.
    pub name: String,
    pub value: Option<OptionValue>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum OptionValue {
    /// A word as written, case folded.
    Word(String),
    String(String),
    Number(String),
    List(Vec<OptionValue>),
    Interval(String),
    /// `SECRET name`
    Secret(ObjectName),
    /// The name of an object.
    Name(ObjectName),
}

#[derive(Clone, Debug, PartialEq)]
pub enum ClusterChange {
    /// `SET (option value, ...) [WITH (WAIT UNTIL READY [(option, ...)])]`.
    Set {
        options: Vec<WithOption>,
        wait: Option<Vec<WithOption>>,
    },
    /// `RESET (option, ...)`.
    Reset(Vec<WithOption>),
}

#[derive(Clone, Debug, PartialEq)]
pub struct CreateCluster {
    pub name: Ident,
    pub if_not_exists: bool,
    pub options: Vec<WithOption>,
}

/// `ALTER NODE n DRAIN`, `ALTER NODE n UNDRAIN`, `DROP NODE n`.
#[derive(Clone, Debug, PartialEq)]
pub struct ChangeNode {
    pub node: u64,
    pub change: NodeChange,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeChange {
    Drain,
    Undrain,
    Drop { if_exists: bool },
}

/// The keys that `ALTER SYSTEM ROTATE` replaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RotateKeys {
    /// `SECRETS KEY`
    Secrets,
    /// `SERVER AUTHORITY`
    ServerAuthority,
    /// `MESH AUTHORITY`
    Authority,
}

/// `CREATE JOIN TOKEN [VALID FOR 'interval']`.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateJoinToken {
    pub valid_for: Option<ValidFor>,
}

/// `CREATE SOURCE ... FROM LOAD GENERATOR COUNTER`
#[derive(Clone, Debug, PartialEq)]
pub struct CreateSource {
    pub name: ObjectName,
    pub if_not_exists: bool,
    pub cluster: Option<Ident>,
    pub options: Vec<WithOption>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct CreateSchema {
    /// `None`: that of the owner.
    pub name: Option<ObjectName>,
    /// `AUTHORIZATION`
    pub owner: Option<Ident>,
    pub if_not_exists: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectKind {
    Table,
    View,
    MaterializedView,
    Index,
    Source,
    Sink,
    Schema,
    Database,
    Cluster,
    Role,
    Sequence,
    Secret,
    Connection,
}

impl ObjectKind {
    /// As in messages and command tags, lower case.
    pub fn name(self) -> &'static str {
        match self {
            ObjectKind::Table => "table",
            ObjectKind::View => "view",
            ObjectKind::MaterializedView => "materialized view",
            ObjectKind::Index => "index",
            ObjectKind::Source => "source",
            ObjectKind::Sink => "sink",
            ObjectKind::Schema => "schema",
            ObjectKind::Database => "database",
            ObjectKind::Cluster => "cluster",
            ObjectKind::Role => "role",
            ObjectKind::Sequence => "sequence",
            ObjectKind::Secret => "secret",
            ObjectKind::Connection => "connection",
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Drop {
    pub kind: ObjectKind,
    pub if_exists: bool,
    pub names: Vec<ObjectName>,
    /// Also drop dependent objects. This is the default for DROP DATABASE, where PostgreSQL has
    /// neither CASCADE nor RESTRICT.
    pub cascade: bool,
    /// DROP DATABASE ... WITH (FORCE)
    pub force: bool,
}

/// `ALTER kind name RENAME TO new`.
#[derive(Clone, Debug, PartialEq)]
pub struct Rename {
    /// SWAP WITH: the object with the name `to` gets the old name.
    pub swaps: bool,
    pub kind: ObjectKind,
    pub if_exists: bool,
    pub name: ObjectName,
    pub to: Ident,
}

/// Any other change to an object.
#[derive(Clone, Debug, PartialEq)]
pub struct Alter {
    pub kind: ObjectKind,
    pub if_exists: bool,
    pub name: ObjectName,
    pub change: Change,
    pub notes: ConstraintNotes,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    /// `RENAME [COLUMN] from TO to`.
    RenameColumn { from: Ident, to: Ident },
    /// `RENAME CONSTRAINT from TO to`.
    RenameConstraint { from: Ident, to: Ident },
    /// `SET SCHEMA name`.
    SetSchema(Ident),
    /// A change that only sinks have.
    Sink(SinkChange),
    /// The changes that ALTER TABLE makes together, in the order of the text. Other kinds of
    /// objects have [`AlterAction::Owner`] only.
    Actions(Vec<AlterAction>),
}

/// One of the comma-separated parts of ALTER TABLE.
#[derive(Clone, Debug, PartialEq)]
pub enum AlterAction {
    AddConstraint {
        constraint: Box<sql::TableConstraint>,
        /// False for NOT VALID.
        is_valid: bool,
    },
    ValidateConstraint(Ident),
    /// ENABLE or DISABLE ROW LEVEL SECURITY.
    EnableRowSecurity(bool),
    /// FORCE or NO FORCE ROW LEVEL SECURITY.
    ForceRowSecurity(bool),
    DropConstraint {
        name: Ident,
        if_exists: bool,
        cascade: bool,
    },
    AddColumn {
        column: Box<sql::ColumnDef>,
        if_not_exists: bool,
        /// The position of the definition's last word.
        end: usize,
    },
    DropColumn {
        name: Ident,
        if_exists: bool,
        cascade: bool,
    },
    SetType {
        column: Ident,
        ty: Box<DataType>,
        collation: Option<ObjectName>,
        using: Option<Box<Expr>>,
    },
    /// `None`: DROP DEFAULT.
    SetDefault {
        column: Ident,
        value: Option<Box<Expr>>,
    },
    /// ADD GENERATED ... AS IDENTITY.
    AddIdentity {
        column: Ident,
        identity: Identity,
        options: Vec<SequenceOption>,
    },
    /// SET GENERATED, SET with options of the sequence, and RESTART.
    SetIdentity {
        column: Ident,
        identity: Option<Identity>,
        options: Vec<SequenceOption>,
    },
    DropIdentity {
        column: Ident,
        if_exists: bool,
    },
    /// DROP EXPRESSION.
    DropExpression {
        column: Ident,
        if_exists: bool,
    },
    /// SET or DROP NOT NULL.
    SetNotNull {
        column: Ident,
        not_null: bool,
    },
    Owner(Ident),
    /// How PostgreSQL stores the rows, which means nothing here: `CLUSTER ON i`.
    Storage,
    /// `SET (fillfactor = 70)`, or RESET
    Parameters {
        options: Vec<WithOption>,
        resets: bool,
    },
    /// ENABLE and DISABLE TRIGGER.
    Triggers {
        named: NamedTriggers,
        enabled: catalog::triggers::Enabled,
    },
    /// An action that PostgreSQL supports and this server does not.
    Unsupported(String),
}

/// `ALTER kind name REPLAN`.
#[derive(Clone, Debug, PartialEq)]
pub struct Replan {
    pub kind: ObjectKind,
    pub if_exists: bool,
    pub name: ObjectName,
}

/// COMMENT ON; no text removes the comment.
#[derive(Clone, Debug, PartialEq)]
pub struct Comment {
    pub on: CommentOn,
    pub text: Option<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum CommentOn {
    Object(ObjectKind, ObjectName),
    /// The last part of the name is the column's.
    Column(ObjectName),
    Constraint {
        name: Ident,
        table: ObjectName,
    },
    Type(TypeKeyword, ObjectName),
    Trigger {
        name: Ident,
        relation: ObjectName,
    },
    Policy {
        name: Ident,
        relation: ObjectName,
    },
    Function(FunctionName),
    TextObject(catalog::text_objects::TextObjectKind, ObjectName),
    DomainConstraint {
        name: Ident,
        domain: ObjectName,
    },
}

/// LOCK TABLE.
#[derive(Clone, Debug, PartialEq)]
pub struct Lock {
    pub names: Vec<ObjectName>,
    pub mode: catalog::lock_mode::LockMode,
    /// NOWAIT.
    pub nowait: bool,
}

/// CREATE TABLE with LIKE among its columns.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateTableLike {
    /// Without the LIKE clauses.
    pub create: sql::CreateTable,
    pub likes: Vec<Like>,
    pub notes: ConstraintNotes,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Like {
    pub relation: ObjectName,
    /// The number of columns of `create` that come before.
    pub at: usize,
    /// INCLUDING (true) or EXCLUDING, with the folded word after it.
    pub options: Vec<(bool, String)>,
}

/// Constraint clauses that sqlparser lacks. Each is matched to its constraint by position.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ConstraintNotes {
    /// `ON DELETE SET NULL (a, b)`: where the list begins, and the columns.
    pub set_columns: Vec<(usize, Vec<Ident>)>,
    /// Where a column is `UNIQUE NULLS NOT DISTINCT`.
    pub equal_nulls: Vec<usize>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Truncate {
    pub names: Vec<ObjectName>,
    pub cascade: bool,
    /// Sequences that the tables own start again.
    pub restart_identity: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Copy {
    pub source: CopySource,
    pub direction: CopyDirection,
    pub options: Vec<WithOption>,
    /// `COPY ... FROM ... WHERE condition`.
    pub selection: Option<Expr>,
}

// Parsed once per statement: the size of the largest does not matter.
#[allow(clippy::large_enum_variant)]
#[derive(Clone, Debug, PartialEq)]
pub enum CopySource {
    Table {
        name: ObjectName,
        columns: Vec<Ident>,
    },
    Query(QueryStatement),
    Subscribe(Subscribe),
    /// A DML statement with RETURNING.
    Statement(Box<Statement>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyDirection {
    FromStdin,
    ToStdout,
    /// A file of the server, or an address in S3.
    From(String),
    To(String),
    /// A program of the server: refused.
    Program,
}

impl Copy {
    /// Whether the data goes through the client's connection.
    pub fn streams(&self) -> bool {
        match self.direction {
            CopyDirection::FromStdin | CopyDirection::ToStdout => true,
            CopyDirection::From(_) | CopyDirection::To(_) | CopyDirection::Program => false,
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Subscribe {
    pub relation: SubscribeRelation,
    pub envelope: Option<SubscribeEnvelope>,
    pub options: Vec<WithOption>,
    pub as_of: Option<AsOf>,
    pub up_to: Option<Expr>,
}

/// How the changes of one timestamp are returned.
#[derive(Clone, Debug, PartialEq)]
pub enum SubscribeEnvelope {
    /// `ENVELOPE UPSERT (KEY (..))`
    Upsert(Vec<Ident>),
    /// `WITHIN TIMESTAMP ORDER BY ..`
    Ordered(Vec<OrderedColumn>),
}

#[derive(Clone, Debug, PartialEq)]
pub struct OrderedColumn {
    pub name: Ident,
    pub desc: bool,
    pub nulls_last: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub enum SubscribeRelation {
    Name(ObjectName),
    Query(Box<Query>),
}

#[derive(Clone, Debug, PartialEq)]
pub struct Explain {
    pub stage: ExplainStage,
    pub format: ExplainFormat,
    pub target: ExplainTarget,
}

// Parsed once per statement: the size of the largest does not matter.
#[allow(clippy::large_enum_variant)]
#[derive(Clone, Debug, PartialEq)]
pub enum ExplainTarget {
    Statement(Box<Statement>),
    View(ObjectName),
    MaterializedView(ObjectName),
    Index(ObjectName),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExplainStage {
    /// The plan before any rewrite: subqueries still nested.
    Raw,
    /// The plan without subqueries, before any rewrite.
    Decorrelated,
    Optimized,
    Physical,
    Timestamp,
    /// The materialized views that would serve the query.
    Advice,
    /// The physical plan, with measurements.
    Analyze(AnalyzeOptions),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AnalyzeOptions {
    /// Whether the time of each operator is shown.
    pub timing: bool,
    /// Whether the totals follow the plan.
    pub summary: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExplainFormat {
    Text,
    Json,
}

// Parsed once per statement: the size of the largest does not matter.
#[allow(clippy::large_enum_variant)]
#[derive(Clone, Debug, PartialEq)]
pub enum Show {
    /// A session setting.
    Variable(String),
    All,
    /// `SHOW CREATE kind name`.
    Create {
        kind: ObjectKind,
        name: ObjectName,
    },
    Objects(ShowObjects),
}

#[derive(Clone, Debug, PartialEq)]
pub struct ShowObjects {
    pub kind: ShowKind,
    /// `FROM schema`, or `ON relation` / `FROM relation` for indexes and columns.
    pub from: Option<ObjectName>,
    pub in_cluster: Option<Ident>,
    pub filter: Option<ShowFilter>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShowKind {
    Tables,
    Views,
    MaterializedViews,
    Indexes,
    Columns,
    Schemas,
    Databases,
    Clusters,
    ClusterReplicas,
    Nodes,
    Sources,
    Sinks,
    Objects,
    Roles,
    Secrets,
    Connections,
}

// Parsed once per statement: the size of the largest does not matter.
#[allow(clippy::large_enum_variant)]
#[derive(Clone, Debug, PartialEq)]
pub enum ShowFilter {
    Like(String),
    Where(Expr),
}

#[derive(Clone, Debug, PartialEq)]
pub struct Declare {
    pub name: Ident,
    pub hold: bool,
    pub binary: bool,
    /// `Some(true)` for SCROLL, `Some(false)` for NO SCROLL.
    pub scroll: Option<bool>,
    pub source: CursorSource,
}

// Parsed once per statement: the size of the largest does not matter.
#[allow(clippy::large_enum_variant)]
#[derive(Clone, Debug, PartialEq)]
pub enum CursorSource {
    Query(QueryStatement),
    Subscribe(Subscribe),
}

#[derive(Clone, Debug, PartialEq)]
pub struct Fetch {
    pub name: Ident,
    pub direction: FetchDirection,
    /// `MOVE`: the rows are skipped, not returned.
    pub is_move: bool,
    /// `WITH (TIMEOUT = '2s')`, as written.
    pub timeout: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchDirection {
    /// At most this many rows onward.
    Forward(u64),
    All,
    /// Going back needs a SCROLL cursor.
    Backward(u64),
    BackwardAll,
    /// The row with this number; a negative one counts from the last row, which is -1.
    Absolute(i64),
    /// The row so many places further on; a negative number goes back.
    Relative(i64),
}

#[derive(Clone, Debug, PartialEq)]
pub struct Prepare {
    pub name: Ident,
    pub types: Vec<DataType>,
    pub statement: Box<Statement>,
    /// The SQL text of `statement`.
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Discard {
    All,
    Plans,
    Sequences,
    Temp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionScope {
    /// SET TRANSACTION.
    Current,
    /// SET SESSION CHARACTERISTICS AS TRANSACTION.
    Session,
}

#[derive(Clone, Debug, PartialEq)]
pub struct SetVariable {
    pub name: String,
    /// Only until the end of the transaction.
    pub local: bool,
    pub value: SetValue,
}

#[derive(Clone, Debug, PartialEq)]
pub enum SetValue {
    Default,
    /// The list of values as written, quotes removed, words case-folded unless quoted.
    Values(Vec<String>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionMode {
    ReadOnly,
    ReadWrite,
    Isolation(IsolationLevel),
    Deferrable(bool),
    /// SET TRANSACTION SNAPSHOT
    Snapshot(SnapshotId),
}

/// A snapshot's name, as `pg_export_snapshot()` returns it: `0020000A-1700000000000000`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SnapshotId {
    /// The session that has exported it.
    pub pid: i32,
    pub ts: Timestamp,
}

impl SnapshotId {
    pub fn parse(text: &str) -> Option<SnapshotId> {
        let (pid, ts) = text.split_once('-')?;
        let pid = u32::from_str_radix(pid, 16).ok()?.cast_signed();
        let ts = ts.parse().ok()?;
        Some(SnapshotId { pid, ts })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IsolationLevel {
    ReadUncommitted,
    ReadCommitted,
    RepeatableRead,
    Serializable,
    StrictSerializable,
}

impl IsolationLevel {
    /// The value of `transaction_isolation`.
    pub fn name(self) -> &'static str {
        match self {
            IsolationLevel::ReadUncommitted => "read uncommitted",
            IsolationLevel::ReadCommitted => "read committed",
            IsolationLevel::RepeatableRead => "repeatable read",
            IsolationLevel::Serializable => "serializable",
            IsolationLevel::StrictSerializable => "strict serializable",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoOp {
    /// The command tag to answer with.
    pub tag: &'static str,
    pub warning: Option<String>,
}
