//! Lanes and kinds: the classes and types of messages between nodes.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A class of traffic between two nodes. Lanes do not wait for each other: a full or slow lane
/// delays only what is sent on it, and no order holds between lanes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Lane {
    /// Votes, entries and heartbeats of all Raft groups. Nothing else may be sent here: elections
    /// depend on it.
    Raft,
    /// Small requests with a waiting caller: proposals, read points, cancels, commands to replicas.
    Control,
    /// Reads of one collection at one timestamp, and their rows.
    Peek,
    /// Large or long transfers: snapshots, subscriptions.
    Bulk,
    /// Streams between the processes of a replica. Losing one costs a rebuild, so they outlast
    /// pauses that end those of other lanes. It connects only on demand, and must not be used below
    /// feature level 2: older releases refuse it.
    Exchange,
}

impl Lane {
    /// All lanes, the most urgent first.
    pub const ALL: [Lane; 5] = [
        Lane::Raft,
        Lane::Control,
        Lane::Peek,
        Lane::Bulk,
        Lane::Exchange,
    ];

    /// The lanes that all nodes keep connected, and may ping.
    pub const PERMANENT: [Lane; 4] = [Lane::Raft, Lane::Control, Lane::Peek, Lane::Bulk];

    /// The lane's number on the wire, which never changes. Also its index in [`Lane::ALL`].
    pub fn code(self) -> u8 {
        match self {
            Lane::Raft => 0,
            Lane::Control => 1,
            Lane::Peek => 2,
            Lane::Bulk => 3,
            Lane::Exchange => 4,
        }
    }

    /// The lane with that number.
    pub fn from_code(code: u8) -> Option<Lane> {
        Lane::ALL.get(usize::from(code)).copied()
    }

    /// The lane's name in metrics, system relations and commands of the fault injector.
    pub fn name(self) -> &'static str {
        match self {
            Lane::Raft => "raft",
            Lane::Control => "control",
            Lane::Peek => "peek",
            Lane::Bulk => "bulk",
            Lane::Exchange => "exchange",
        }
    }

    /// The lane of that name.
    pub fn from_name(name: &str) -> Option<Lane> {
        Lane::ALL.into_iter().find(|lane| lane.name() == name)
    }
}

impl fmt::Display for Lane {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The type of a message. It decides how the body is decoded and which handler gets it. Numbers
/// never change and are never used again. A node refuses a kind that it does not know, and tells
/// the sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Kind(pub u16);

impl Kind {
    /// Echo: the answer is the request's body. Every node answers it on every lane.
    pub const PING: Kind = Kind(0);
    /// A [`RaftFrame`](crate::raft::RaftFrame). Pieces of snapshots go on [`Lane::Bulk`],
    /// everything else on [`Lane::Raft`]. The answer is a frame, too.
    pub const RAFT: Kind = Kind(1);
    /// To ENV's leader: transactions with their tokens. After an unknown outcome, the sender may
    /// retry only with the same token.
    pub const PROPOSE: Kind = Kind(2);
    /// To ENV's leader, a [`ReadPointCall`](crate::ReadPointCall): one ReadIndex for a batch of
    /// readers. It must be *made* after the last reader of the batch arrived.
    pub const READ_POINT: Kind = Kind(3);
    /// To the node of a session: cancel its current statement. Carries the session's secret; a
    /// wrong secret is ignored, as in Postgres.
    pub const CANCEL: Kind = Kind(4);
    /// Status of a node: addresses, version, groups, wall clock.
    pub const NODE_INFO: Kind = Kind(5);
    /// A stream from a CLUSTER's leader to a replica, opened with a
    /// [`ComputeCall`](crate::cluster::ComputeCall): it carries [`Numbered`](crate::Numbered)
    /// commands to the replica and [`Response`](crate::Response)s back, both in order. A new
    /// session begins with Hello; one with a lower epoch than the replica has seen is refused.
    pub const COMPUTE: Kind = Kind(6);
    /// On [`Lane::Peek`] a call, to a CLUSTER's leader or to the node of a replica: a
    /// [`PeekCall`](crate::cluster::PeekCall). On [`Lane::Bulk`] a stream: the rows of an answer
    /// that was too large for a message.
    pub const PEEK: Kind = Kind(7);
    /// A stream, from a gateway to a CLUSTER's leader: batches of a subscription until either side
    /// ends it.
    pub const SUBSCRIBE: Kind = Kind(8);
    /// To a CLUSTER's leader: the oldest timestamp that a gateway may still read.
    pub const LEASE: Kind = Kind(9);
    /// Administration of nodes: drain, remove, join.
    pub const NODE_ADMIN: Kind = Kind(10);
    /// To a CLUSTER's leader: what it knows of replicas and frontiers.
    pub const CLUSTER_INFO: Kind = Kind(16);
    /// From ENV's leader to any node, on [`Lane::Control`]: which CLUSTERs does it lead? The answer
    /// is a [`ClustersLed`](crate::cluster::ClustersLed).
    pub const CLUSTERS_LED: Kind = Kind(17);
    /// From a CLUSTER's leader that has lost contact with ENV's leader, to a node that could take
    /// over, on
    /// [`Lane::Control`]: does that node have contact? The answer is a `bool`.
    pub const SEES_ENV: Kind = Kind(18);
    /// To any node, on [`Lane::Control`]: the progress of the replicas of the CLUSTERs that it
    /// leads, and the members of their groups. The answer is a
    /// [`LedClusters`](crate::cluster::LedClusters).
    pub const LED_CLUSTERS: Kind = Kind(19);
    /// To any node, on [`Lane::Control`]: the progress of the dataflows of its replicas. The answer
    /// is a [`Builds`](crate::cluster::Builds).
    pub const BUILDS: Kind = Kind(21);
    /// On any lane, a call, a message or a stream: a [`Detour`](crate::Detour). It is to be relayed
    /// to the node that it names, or handled by that node as if its sender had connected directly.
    pub const DETOUR: Kind = Kind(20);
    /// To ENV's leader, on [`Lane::Control`], a stream that is opened with a
    /// [`TurnCall`](crate::TurnCall): a statement waits for its turn among those of all nodes that
    /// want to change the same. An empty frame starts its turn, which ends with the stream.
    pub const TURN: Kind = Kind(24);
    /// To any node, on [`Lane::Control`], a [`SecretsKeysCall`](crate::SecretsKeysCall): the
    /// environment's keys for secrets. The answer is a [`SecretsKeys`](crate::SecretsKeys) with
    /// those that the node has.
    pub const SECRETS_KEYS: Kind = Kind(25);
    /// From a CLUSTER's leader to any node, on [`Lane::Control`], an
    /// [`OrdersCall`](crate::runners::OrdersCall): which node runs which connector. Sent from
    /// feature level 1 on.
    pub const ORDERS: Kind = Kind(26);
    /// To the node of a replica, on [`Lane::Peek`], a
    /// [`MeasureCall`](crate::operators::MeasureCall): what the operators of dataflows have done.
    /// Sent from feature level 2 on.
    pub const MEASURE: Kind = Kind(30);
    /// To a CLUSTER's leader, on [`Lane::Peek`], an [`AnalyzeCall`](crate::operators::AnalyzeCall):
    /// a query whose operators are measured. Sent from feature level 2 on.
    pub const ANALYZE: Kind = Kind(31);
    /// From process 0 of a replica to each other one, a stream that is opened with an
    /// [`Invitation`](crate::instance::Invitation).
    pub const INSTANCE: Kind = Kind(34);
    /// Between two processes of a replica, a stream that is opened with an
    /// [`ExchangeCall`](crate::instance::ExchangeCall).
    pub const EXCHANGE: Kind = Kind(35);
    /// From a gateway to ENV's leader, on [`Lane::Control`], a stream: frames of
    /// [`LockCommands`](crate::locks::LockCommands) one way and of
    /// [`LockReplies`](crate::locks::LockReplies) the other. The locks end with the stream.
    /// Sent from feature level 2 on.
    pub const WRITE_LOCKS: Kind = Kind(32);
    /// To ENV's leader, on [`Lane::Control`]: who holds write locks, and who waits. The answer is a
    /// [`LockReport`](crate::locks::LockReport). Sent from feature level 2 on.
    pub const LOCK_REPORT: Kind = Kind(33);
    /// To any node, on [`Lane::Control`]: the state of its processes of replicas. The answer is a
    /// [`NodeProcesses`](crate::cluster::NodeProcesses). Sent from feature level 2 on.
    pub const PROCESSES: Kind = Kind(36);
    /// To any node, on [`Lane::Peek`], a [`MonitorCall`](crate::monitoring::MonitorCall): its
    /// sessions and statistics. Sent from feature level 2 on.
    pub const MONITOR: Kind = Kind(37);
    /// To any node, a [`PartCall`](crate::part_files::PartCall): on [`Lane::Bulk`] for whole files,
    /// otherwise on [`Lane::Peek`].
    pub const PARTS: Kind = Kind(38);
    /// To ENV's leader, on [`Lane::Control`], a [`DrawCall`](crate::sequences::DrawCall): numbers
    /// of sequences for a batch of statements. Sent from feature level 3 on.
    pub const DRAW_NUMBERS: Kind = Kind(42);
    /// To ENV's leader, on [`Lane::Control`], a [`RangesCall`](crate::sequences::RangesCall): how
    /// far it has used its ranges of numbers. Sent from feature level 3 on.
    pub const NUMBER_RANGES: Kind = Kind(43);
    /// To any node, on [`Lane::Control`], [`NewKeys`](state::NewKeys): the empty answer says that
    /// the node has indexed its rows in memory for these keys. Sent from feature level 3 on.
    pub const NEW_KEYS: Kind = Kind(44);
    /// From a new replica to a node of another one, on [`Lane::Bulk`], a stream that is opened with a
    /// [`CopyCall`](crate::checkpoints::CopyCall). Sent from feature level 3 on.
    pub const COPY_CHECKPOINT: Kind = Kind(45);
    /// To the node of a source's runner, on [`Lane::Peek`]: the runner's session and a time limit. The
    /// answer is a `bool`: whether it has committed all that its server had when the call arrived.
    /// Sent from feature level 3 on.
    pub const RECENCY: Kind = Kind(46);
    /// From a leader to another voter, on [`Lane::Control`]: how well could it lead? The answer is a
    /// [`LeaderFitness`](crate::LeaderFitness). Sent from feature level 4 on.
    pub const LEADER_FITNESS: Kind = Kind(47);
    /// To ENV's leader, on [`Lane::Control`], with an empty body: as [`Kind::READ_POINT`], but the
    /// answer is a [`ClaimAnswer`](crate::ClaimAnswer), which the sender has the voters confirm. Sent
    /// from feature level 4 on.
    pub const LEAD_CLAIM: Kind = Kind(48);
    /// As [`Kind::DRAW_NUMBERS`], but the answer is a
    /// [`ClaimedDraw`](crate::sequences::ClaimedDraw). Sent from feature level 4 on.
    pub const CLAIMED_DRAW: Kind = Kind(49);
    /// As [`Kind::PROPOSE`], but the command is followed by the id of the CLUSTER that writes, see
    /// [`with_cluster`](crate::with_cluster). Sent from feature level 4 on.
    pub const PROPOSE_FOR_CLUSTER: Kind = Kind(50);
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "kind {}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes of different versions exchange these.
    #[test]
    fn codes_and_names_stay() {
        let all: Vec<_> = Lane::ALL.iter().map(|l| (l.code(), l.name())).collect();
        assert_eq!(
            all,
            [
                (0, "raft"),
                (1, "control"),
                (2, "peek"),
                (3, "bulk"),
                (4, "exchange")
            ]
        );
        for lane in Lane::ALL {
            assert_eq!(Lane::from_code(lane.code()), Some(lane));
            assert_eq!(Lane::from_name(lane.name()), Some(lane));
        }
        assert_eq!((Lane::from_code(5), Lane::from_name("x")), (None, None));
    }
}
