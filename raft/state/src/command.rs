//! The log entries of ENV, and the outcomes of applying them.

mod codec;
mod part_op;

pub use codec::{COMMAND_BYTES_MAX, COMMAND_VERSION};
pub use part_op::{CopyPolicy, Holders, Load, PartOp, Proof};

use crate::audit::AuditEvent;
use crate::keys::KeyOp;
use crate::lock::{Lock, LockRequest, NotLocked, Notification, Unlock};
use crate::node::{Authority, NodeStatus, Placement, ProcessNodes};
use crate::state::ReservedNumbers;
use catalog::access::{Membership, RoleDetails};
use catalog::external::External;
use catalog::functions::UserFunction;
use catalog::grants::{DefaultsOf, Grant};
use catalog::logins::{AccessToken, LoginRule, TokenHash};
use catalog::predicate::{Predicate, RowSelection};
use catalog::replacement::Replacement;
use catalog::replan::NextPlan;
use catalog::rules::Rule;
use catalog::security::RelationSecurity;
use catalog::session::{Gateway, Session};
use catalog::settings::{SettingsOf, Values};
use catalog::size::{ClusterSize, ServiceId};
use catalog::temporary::OnCommit;
use catalog::types::UserType;
use catalog::{ClusterDefinition, Database, Item, Role, Schema, SequencePosition, Subject};
use repr::{
    ClusterId, DatabaseId, Diff, GlobalId, Level, NodeId, ReplicaId, RoleId, Row, SchemaId,
    ShardId, Timestamp,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use table_engine::table::Violation;

/// One log entry of ENV.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// The first entry of an environment. Creates the ids, the default database, roles and CLUSTER.
    /// Later ones are refused.
    Init {
        environment: u128,
        generation: u64,
        wall_us: u64,
        superusers: Vec<String>,
    },
    /// A group commit.
    Batch(Batch),
    /// Advances time while there are no writes, so that frontiers and temporal filters progress.
    Close {
        wall_us: u64,
    },
    /// Raises input holds: the CLUSTER will read each shard only from its frontier on. Entries with
    /// an old incarnation and frontiers lower than the current ones change nothing.
    Holds {
        cluster: ClusterId,
        incarnation: u64,
        frontiers: BTreeMap<ShardId, Timestamp>,
    },
    /// Sets a gateway's lease: the oldest timestamp that its transactions may still read. `None`
    /// ends the lease.
    Lease {
        gateway: Gateway,
        oldest: Option<Timestamp>,
    },
    /// Ends the lease of a gateway that stopped renewing it.
    ExpireLease {
        gateway: Gateway,
    },
    /// A chunk of a transaction that is larger than one entry; invisible until the transaction
    /// commits.
    Stage {
        token: Token,
        number: u32,
        writes: Vec<Write>,
    },
    /// Ends a session: drops its staged chunks and temporary objects, and refuses its tokens from
    /// now on.
    EndSession {
        session: Session,
    },
    /// A gateway has started with this incarnation. Ends the sessions, leases and staged chunks of
    /// its earlier incarnations, and drops their temporary objects.
    GatewayStarted {
        gateway: Gateway,
    },
    /// Sets the certificate authority, with its private key. Later entries change nothing. From
    /// feature level 1 on, [`KeyOp::Authority`] takes its place.
    Authority(Authority),
    /// Changes the members of the environment. The outcome is `Committed` or `Invalid`.
    Node(NodeOp),
    /// Sets where a CLUSTER runs; proposed by the placement loop of ENV's leader. Changes nothing
    /// if the incarnation is lower than the current one, or if a replica or node in it does not
    /// exist.
    Place {
        cluster: ClusterId,
        placement: Placement,
    },
    /// Like [`Command::EndSession`], for many sessions. Repeating it changes nothing.
    EndSessions {
        sessions: Vec<Session>,
    },
    /// Stops leaving replicas: their successors serve, or the time limit has passed. Proposed by
    /// the placement loop of ENV's leader. Repeating it changes nothing, because replica ids are
    /// never reused.
    Dismiss {
        cluster: ClusterId,
        replicas: Vec<ReplicaId>,
    },
    /// Raises the feature level that is in use. Changes nothing unless the level is higher than the
    /// current one and every member has started a release that supports it
    /// ([`crate::state::Members::level_of_members`]). Proposed only if this is the case, because
    /// older releases cannot read this entry.
    Level(Level),
    /// Like [`Command::Stage`], for deletions of rows that the shard contains at time `at`. The
    /// rows themselves are not sent: starting at row `first`, in row order, `runs` alternates
    /// between the number of rows to delete and the number of rows to keep. All copies of a row are
    /// deleted. Proposed from feature level 1 on.
    StageDeletes {
        token: Token,
        number: u32,
        shard: ShardId,
        at: Timestamp,
        first: Row,
        runs: Vec<u32>,
    },
    /// Reserves numbers of a sequence: `wanted`, or fewer if it ends before. The outcome is
    /// [`Outcome::Reserved`]. Repeating the command reserves other numbers. This command and those
    /// below are proposed from feature level 1 on.
    ReserveNumbers {
        sequence: GlobalId,
        wanted: u64,
    },
    /// Gives back the last numbers of a reservation, which nobody has got. Changes nothing unless
    /// the reservation is the last change of the sequence, so repeating it changes nothing either.
    ReturnNumbers {
        sequence: GlobalId,
        /// [`ReservedNumbers::reserved_at`]
        reserved_at: u64,
        /// The position without these numbers.
        position: SequencePosition,
    },
    /// Ends the locks of a gateway's sessions, because it has not answered for too long.
    EndLocks {
        gateway: Gateway,
    },
    /// Sets the authority of the certificates that nodes show to clients; it cannot be replaced.
    /// Later entries change nothing.
    ServerAuthority(Authority),
    /// Changes the environment's keys. The outcome is `Committed` or `Invalid`.
    Keys(KeyOp),
    /// Like [`Command::Place`], if replicas of several processes get their nodes. Changes nothing
    /// unless each gets as many different nodes as its CLUSTER has processes. Proposed from feature
    /// level 2 on.
    PlaceProcesses {
        cluster: ClusterId,
        placement: Placement,
        /// Only the replicas that had no nodes before.
        processes: ProcessNodes,
    },
    Parts(PartOp),
}

/// A change to the members of the environment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum NodeOp {
    /// Admits a node. With the hash of a token, the token must be known, unused and not expired
    /// ([`crate::State::time_by`]), and is then used up. Without one, nodes are admitted only while
    /// the environment is being formed. An attempt with an unknown outcome can be repeated: the
    /// same key with the same token gets the same answer, whatever `node` says.
    /// [`crate::state::Members::node_by_key`] then returns the node's id.
    Admit {
        /// Must be [`crate::state::Members::next_node_id`].
        node: NodeId,
        public_key: Vec<u8>,
        mesh_addr: String,
        token_hash: Option<TokenHash>,
        /// The proposer's clamped clock.
        wall_us: u64,
    },
    /// A node has started and can be reached at these addresses. Refused if the node was removed,
    /// or has started again since.
    Started {
        node: NodeId,
        incarnation: u64,
        mesh_addr: String,
        sql_addr: String,
        http_addr: String,
        version: String,
    },
    /// `Removed` is permanent, and ends the node's sessions and leases. One active node must
    /// remain.
    SetStatus { node: NodeId, status: NodeStatus },
    /// Adds a one-time join token.
    Token { hash: TokenHash, expires_us: u64 },
    /// From feature level 2 on: removes a node, unless it has the only copy of some rows.
    RemoveIfCopied { node: NodeId },
    /// Replaces the token with which the node of a service joins. Refused if the service has a node, or
    /// its replica is not in the catalog. From feature level 2 on, like the next.
    ServiceToken {
        service: ServiceId,
        hash: TokenHash,
        expires_us: u64,
    },
    /// Records why the node of a service does not run.
    ServiceProblem {
        service: ServiceId,
        problem: Option<String>,
    },
    /// Lets a join token expire now, unless it was used. From feature level 3 on.
    RevokeToken { hash: TokenHash },
    /// Records a node's `--zone` and `--prefer-leader`. Refused like [`NodeOp::Started`]. Needs
    /// [`repr::Feature::Zones`].
    SetLocation {
        gateway: Gateway,
        zone: Option<String>,
        prefers_leader: bool,
    },
}

/// Identifies one attempt to write. A retry after an unknown outcome uses the same token, so that
/// the write is executed at most once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Token {
    pub session: Session,
    pub seq: u64,
    /// Index of the last log entry that the gateway had applied when it first sent the token.
    pub base: u64,
}

/// Transactions that share one entry and one timestamp. Each sees the effects of those before it
/// and has its own outcome.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Batch {
    /// The proposer's clamped clock.
    pub wall_us: u64,
    pub txns: Vec<Txn>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Txn {
    pub token: Token,
    /// The catalog objects and versions that the writes were planned with. If they have changed,
    /// the outcome is `CatalogMoved`.
    pub schema: Vec<(GlobalId, u64)>,
    pub catalog_ops: Vec<CatalogOp>,
    pub checks: Vec<Check>,
    pub writes: Vec<Write>,
    /// Number of staged chunks (0..n) of this transaction. They are applied before `writes`.
    pub staged: u32,
}

/// A condition that must still hold when the transaction commits; otherwise nothing is changed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Check {
    /// No commit after `since` has changed the shard.
    ShardUnchanged { shard: ShardId, since: Timestamp },
    /// No commit after `since` has inserted or deleted a row with this key in key space `space` of
    /// the shard.
    KeyUnchanged {
        shard: ShardId,
        space: u32,
        key: Row,
        since: Timestamp,
    },
    /// The catalog is still at this version.
    CatalogUnchanged { version: u64 },
    /// The sequence was not set to another value since its numbers were reserved. `set_at` is that
    /// of the reservation.
    SequenceUnchanged { sequence: GlobalId, set_at: u64 },
    /// A foreign key of the transaction's rows refers to this key, which the shard has for
    /// `constraint`: no commit after `since` has removed it, as [`Check::KeyRemoved`] tells.
    /// `None`: the rows refer to many keys. This kind and the next are used from feature level 1
    /// on.
    KeyReferenced {
        shard: ShardId,
        constraint: GlobalId,
        key: Option<Row>,
        since: Timestamp,
    },
    /// The transaction removes this key, or with `None` many keys, from a shard to which foreign
    /// keys refer: the rows of no commit after `since` refer to it, as [`Check::KeyReferenced`]
    /// tells.
    KeyRemoved {
        shard: ShardId,
        constraint: GlobalId,
        key: Option<Row>,
        since: Timestamp,
    },
    /// The session has had locks without interruption since this log index
    /// ([`crate::state::Locks::since`]).
    LocksHeld { session: Session, since: u64 },
    /// Privileges were last changed in this version of the catalog
    /// ([`catalog::grants::Grants::changed_at`]).
    RightsUnchanged { version: u64 },
    /// No commit after `since` has inserted or deleted a row that satisfies one of the predicates.
    /// This kind and those below are used from feature level 2 on.
    RowsUnchanged {
        shard: ShardId,
        predicates: Vec<Predicate>,
        since: Timestamp,
    },
    /// A row has this key, whatever its other columns are.
    KeyExists {
        shard: ShardId,
        space: u32,
        key: Row,
    },
    /// ENV's leader takes these locks for the commit, and removes the check before it
    /// proposes the transaction. If it is still there, they were not free: it always fails. The
    /// refusal goes through the log because an earlier attempt with the same token may have
    /// committed.
    Locks(Vec<Lock>),
    /// [`crate::State::prove`] turns [`Check::KeyExists`] into this check: a row had the key at
    /// `since`.
    KeyKept {
        shard: ShardId,
        space: u32,
        key: Row,
        since: Timestamp,
    },
    /// The proof still holds.
    Proven(Box<Proof>),
    /// The parts are durable, and become part of the table. At most one for each shard. It is here
    /// because [`Txn`] cannot get fields.
    Loaded(Box<Load>),
    /// The rows are as many as at `since`, and have the same values in these columns. Used from
    /// feature level 4 on.
    ColumnsUnchanged {
        shard: ShardId,
        rows: RowSelection,
        columns: Vec<usize>,
        since: Timestamp,
    },
    /// The schema still has this name. The versions of its objects do not show a swap. Used from
    /// feature level 4 on.
    SchemaNamed { schema: SchemaId, name: String },
}

/// Changes to one shard. Apply assigns their timestamp.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Write {
    pub shard: ShardId,
    pub updates: Vec<(Row, Diff)>,
    /// Truncates the shard first.
    pub truncate: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum CatalogOp {
    CreateDatabase(Database),
    CreateSchema(Schema),
    CreateRole(Role),
    CreateCluster(ClusterDefinition),
    /// Creates the item, and for a table its shard with one key space per constraint. For an item
    /// with a plan, also takes the CLUSTER's input holds on `plan.shards` at the entry's timestamp
    /// and sets `plan.as_of`. The gateway assigns the ids, from `catalog.next_id` on, on condition
    /// that the catalog has not changed since planning.
    CreateItem(Arc<Item>),
    /// Replaces the item with the same id, for example a view that is planned again because an
    /// index that it used is dropped. Raises the item's version.
    UpdateItem(Arc<Item>),
    /// Drops the items. All items that depend on them must be in the list.
    DropItems(Vec<GlobalId>),
    /// The schema must be empty.
    DropSchema(SchemaId),
    RenameItem {
        id: GlobalId,
        name: String,
    },
    /// Replaces the CLUSTER with the same id: settings, replicas, a higher incarnation.
    UpdateCluster(ClusterDefinition),
    /// No item may use the CLUSTER.
    DropCluster(ClusterId),
    /// The role must not own anything.
    DropRole(RoleId),
    /// The database must not have schemas.
    DropDatabase(DatabaseId),
    /// A user has set the CLUSTER's number of replicas. From now on the placement loop does not
    /// adjust it to the number of nodes.
    KeepReplicas(ClusterId),
    /// The CLUSTER's replicas may be placed only on these nodes. An empty set allows all nodes.
    AllowNodes {
        cluster: ClusterId,
        nodes: BTreeSet<NodeId>,
    },
    /// Requests new plans for these objects, each with the reason. All plans made below the feature
    /// level `examined` have been examined. This operation and those below are proposed from
    /// feature level 1 on.
    WantReplans {
        items: BTreeMap<GlobalId, String>,
        examined: Level,
    },
    /// Starts building the dataflow of a new plan, next to the one that maintains the object. The
    /// new dataflow has its own, new id.
    BeginReplan {
        item: GlobalId,
        next: Box<NextPlan>,
    },
    /// Ends the replacement: the new dataflow maintains the object from now on, or the object keeps
    /// its current plan.
    EndReplan {
        item: GlobalId,
        takes_over: bool,
    },
    /// Removes an earlier dataflow of an object, because nothing reads it any more.
    ForgetDataflow(GlobalId),
    /// Replaces the table with the same id by one with other columns or keys. New constraints have
    /// new ids. The gateway has checked that no two rows have the same key, on condition that the
    /// shard has not changed since.
    ChangeTable {
        item: Arc<Item>,
        /// Columns keep their places, and new ones follow. These are their values in the rows that
        /// exist.
        added: Row,
        /// The transaction gives every row its own values of new columns. At earlier times the
        /// table cannot be read with these columns.
        fills: bool,
    },
    /// Replaces the schema with the same id: its name or its owner.
    UpdateSchema(Schema),
    /// Replaces the database with the same id: its name.
    UpdateDatabase(Database),
    /// Ends all reservations of the sequence's numbers, and sets its position if there is one. Does
    /// not change the catalog.
    SetSequence {
        sequence: GlobalId,
        to: Option<SequencePosition>,
    },
    /// Replaces the rules of a table. The ids of new constraints are assigned like those of items.
    /// The gateway has checked the rows that the table contains, and makes the transaction depend
    /// on them.
    SetRules {
        table: GlobalId,
        rules: Vec<Rule>,
    },
    /// Replaces or removes a comment.
    Comment {
        on: Subject,
        text: Option<String>,
    },
    /// The session of the transaction takes locks. This operation and those below do not change the
    /// catalog.
    Lock(Box<LockRequest>),
    /// The session releases locks.
    Unlock(Unlock),
    /// NOTIFY.
    Notify(Arc<Notification>),
    /// Creates an enum type or a domain. This operation and those below are proposed from feature
    /// level 1 on.
    CreateType(Arc<UserType>),
    /// Replaces the type with the same id, also in the columns that have it: see
    /// [`catalog::Catalog::change_type`]. If labels are renamed, or a domain gets conditions, the
    /// gateway has changed or checked the rows, and makes the transaction depend on them.
    ChangeType(Arc<UserType>),
    /// Nothing may have the types.
    DropTypes(Vec<GlobalId>),
    /// Creates the schema of a session's temporary objects. It is dropped with everything in it
    /// when the session ends.
    CreateTemporarySchema {
        schema: Schema,
        session: Session,
    },
    /// Sets the ON COMMIT action of a temporary table. The gateway runs the action.
    OnCommit {
        table: GlobalId,
        action: OnCommit,
    },
    /// Replaces a role's name and attributes. A new role has been created before.
    SetRole {
        role: Role,
        details: Arc<RoleDetails>,
    },
    /// Lets a role into another one, on new terms if it belongs to it already, or out.
    SetMembership {
        member: RoleId,
        of: RoleId,
        terms: Option<Membership>,
    },
    /// Replaces the privileges on an object.
    SetGrants {
        on: Subject,
        grants: Vec<Grant>,
    },
    /// Gives a database or a CLUSTER to another role.
    SetOwner {
        on: Subject,
        owner: RoleId,
    },
    /// Sets the default privileges of new objects. `None` restores the built-in defaults.
    SetDefaultGrants {
        of: DefaultsOf,
        grants: Option<Vec<Grant>>,
    },
    /// Records audit events.
    Audit(Vec<AuditEvent>),
    /// Replaces the settings that new sessions get.
    SetSettings {
        of: SettingsOf,
        values: Values,
    },
    /// Creates the secret or connection, or replaces the one with the same id.
    PutExternal(Arc<External>),
    DropExternals(Vec<GlobalId>),
    /// Creates an authentication rule, or drops it.
    SetLoginRule {
        number: u32,
        rule: Option<LoginRule>,
    },
    /// Creates an access token, or drops it.
    SetAccessToken {
        hash: TokenHash,
        token: Option<AccessToken>,
    },
    /// Whether a database accepts new sessions.
    AllowConnections {
        database: DatabaseId,
        allowed: bool,
    },
    /// How long an item with a shard or a dataflow keeps its history from now on. `None`: for the
    /// read window.
    Retain {
        item: GlobalId,
        for_us: Option<u64>,
    },
    /// Starts building the dataflows of a new definition, each with its own, new id. Drops those
    /// that the session has begun before. This operation and those below are proposed from feature
    /// level 2 on.
    BeginReplacement {
        session: Session,
        replacement: Box<Replacement>,
    },
    /// Ends the replacement that a statement has begun: its dataflows maintain their objects from
    /// now on, or are dropped. If they take over, [`CatalogOp::UpdateItem`] follows with the new
    /// definitions.
    EndReplacement {
        session: Session,
        statement: u64,
        takes_over: bool,
    },
    /// Creates the function, or replaces the one with the same id. What has its body inlined is
    /// updated in the same transaction.
    PutFunction(Arc<UserFunction>),
    DropFunctions(Vec<GlobalId>),
    /// Sets the number of processes of the CLUSTER's replicas. None of them may be placed, so
    /// [`CatalogOp::UpdateCluster`] replaces them first.
    SetProcesses {
        cluster: ClusterId,
        processes: u32,
    },
    /// Sets or removes the SIZE. Its workers and processes are set by other operations, and so are new
    /// replicas if the old or the new size is pooled.
    SetSize {
        cluster: ClusterId,
        size: Option<ClusterSize>,
    },
    /// Undoes [`CatalogOp::KeepReplicas`]. From feature level 3 on.
    SizeByNodes(ClusterId),
    /// Replaces the policies and the security options of a relation. From feature level 3 on.
    SetSecurity {
        relation: GlobalId,
        security: RelationSecurity,
    },
    /// Sets or resets a source's TIMESTAMP INTERVAL. From feature level 4 on.
    SetTimestampInterval {
        source: GlobalId,
        us: Option<u64>,
    },
    /// Replaces the triggers of a relation. From feature level 4 on.
    SetTriggers {
        relation: GlobalId,
        triggers: Vec<Arc<catalog::triggers::Trigger>>,
    },
    /// Sets IS_TEMPLATE of a database. From feature level 4 on.
    SetTemplate {
        database: DatabaseId,
        is_template: bool,
    },
    /// Creates the collation or text search configuration, or replaces the one with the same id. This operation and
    /// the next are proposed from feature level 4 on.
    PutTextObject(Arc<catalog::text_objects::TextObject>),
    DropTextObjects(Vec<GlobalId>),
}

impl CatalogOp {
    /// Whether the catalog has a new version after it.
    pub fn changes_catalog(&self) -> bool {
        !matches!(
            self,
            CatalogOp::SetSequence { .. }
                | CatalogOp::Lock(_)
                | CatalogOp::Unlock(_)
                | CatalogOp::Notify(_)
                | CatalogOp::Audit(_)
        )
    }

    /// Whether the operation changes privileges on existing objects. The version of an item tells
    /// when its owner changes.
    pub(crate) fn changes_rights(&self) -> bool {
        matches!(
            self,
            CatalogOp::SetRole { .. }
                | CatalogOp::DropRole(_)
                | CatalogOp::SetMembership { .. }
                | CatalogOp::SetGrants { .. }
                | CatalogOp::SetSecurity { .. }
                | CatalogOp::SetOwner { .. }
                | CatalogOp::UpdateSchema(_)
        )
    }
}

/// The result of one transaction. Every variant except `Committed` means that nothing was changed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Outcome {
    Committed {
        ts: Timestamp,
    },
    /// A check failed; a retry at a new read point may succeed.
    Conflict {
        shard: Option<ShardId>,
    },
    /// The key already exists (23505). `space` is the index of the table's constraint.
    UniqueViolation {
        shard: ShardId,
        space: u32,
        key: Row,
    },
    /// An object was changed or dropped since planning: plan again.
    CatalogMoved,
    /// The name already exists (42P07, 42P06 or 42710, depending on the kind of object). Detected
    /// only at commit.
    NameTaken {
        name: String,
    },
    /// The session has ended, or is too old to be remembered: the outcome of an earlier attempt is
    /// unknown.
    TokenExpired,
    /// The command is inconsistent: it deletes a row that does not exist, a staged chunk is
    /// missing, or it is malformed. The cause is a bug or a lost chunk.
    ///
    /// The reason is part of the state's hash, which nodes of different releases compare. So its
    /// text must not change.
    Invalid {
        reason: String,
    },
    /// The limit on stored or staged rows would be exceeded (53100).
    TooLarge {
        limit_bytes: u64,
    },
    /// The leader's disk is nearly full, and the transaction would grow the data (53100). S never
    /// returns this outcome: the transaction was not proposed.
    NoSpace,
    /// The answer to [`Command::ReserveNumbers`].
    Reserved(ReservedNumbers),
    /// A sequence was set to another value after the transaction had got numbers of it: run it
    /// again.
    SequenceMoved {
        sequence: GlobalId,
    },
    /// The session did not get the locks that the transaction asks for, or has lost those that it
    /// had.
    NotLocked(NotLocked),
    /// Apply would have to read parts to decide. The token stays unused: apply the entry `index`,
    /// [prove](crate::State::prove) the transaction, and send it again.
    Stale {
        index: u64,
    },
}

impl Outcome {
    pub(crate) fn missing_row(shard: ShardId) -> Outcome {
        Outcome::Invalid {
            reason: format!("a row that is not in {shard} is deleted"),
        }
    }
}

impl From<Violation> for Outcome {
    fn from(violation: Violation) -> Outcome {
        match violation {
            Violation::MissingRow { shard } => Outcome::missing_row(shard),
            Violation::DuplicateKey { shard, space, key } => {
                Outcome::UniqueViolation { shard, space, key }
            }
        }
    }
}
