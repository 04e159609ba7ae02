//! The interface between ENV's leader and the system that runs nodes.
//!
//! A *service* is a pool node with its volume: it runs one process of one replica. A *slot* is the
//! place of a core node, which the system starts by itself, such as a pod of a StatefulSet.
//!
//! The life of a service: the leader calls [`Orchestrator::list`], compares the result with its
//! state, and applies the service with a join token. When the replica has ended and its node is
//! removed, the leader deletes the service.
//!
//! What this is not: it decides nothing (crate `provisioner`). The implementations are [`process`]
//! and crate `kubernetes`.
//!
//! Caveats: any call may fail after it has taken effect, be repeated, or come from a deposed leader.
//! So all calls are idempotent, and the ids of services are never reused.

#![forbid(unsafe_code)]

pub mod process;

pub use catalog::size::ServiceId;

use repr::ClusterId;
use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;

/// The result of a call. The caller limits its time, and may drop it.
pub type Call<'a, T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send + 'a>>;

/// Runs the nodes of one environment. It neither lists nor changes objects of any other.
pub trait Orchestrator: Send + Sync {
    /// Lists the current services. Never answered from a cache.
    fn list(&self) -> Call<'_, Listing>;

    /// Creates what is missing of the service, and stores its token. A running node is not restarted.
    fn apply<'a>(&'a self, service: &'a Service) -> Call<'a, ()>;

    /// Deletes what exists of the service, with its volume.
    fn delete(&self, id: ServiceId) -> Call<'_, ()>;

    /// Called only if [`Listing::core`] is set.
    fn change_core<'a>(&'a self, change: &'a CoreChange) -> Call<'a, ()>;
}

/// Why a call failed. SHOW CLUSTER REPLICAS shows it, so it contains no secret.
#[derive(Debug, thiserror::Error)]
#[error("cannot {action}: {source}")]
pub struct Error {
    /// Such as "list pods".
    pub action: String,
    pub source: Box<dyn std::error::Error + Send + Sync>,
}

/// A join or bootstrap token, as in `--join-token-file`.
#[derive(Clone, PartialEq, Eq)]
pub struct TokenText(pub String);

impl fmt::Debug for TokenText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenText")
    }
}

/// A pool node that should run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Service {
    pub id: ServiceId,
    pub cluster: ClusterId,
    /// The number of services of the replica.
    pub processes: u32,
    pub cpu_millis: u32,
    pub memory_bytes: u64,
    pub disk_bytes: u64,
    /// The zone in which the node should run, if there is room. It never changes.
    pub zone: Option<String>,
    /// Flags that follow from the size. The orchestrator adds those for files and addresses.
    pub args: Vec<String>,
    /// The mesh addresses of the core nodes, for an orchestrator that has no name for them.
    pub peers: Vec<String>,
    /// `None` leaves the stored token as it is.
    pub token: Option<TokenText>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    /// Every service of which anything exists, if only its volume.
    pub services: BTreeMap<ServiceId, ServiceStatus>,
    /// `None` if the orchestrator does not run the core nodes.
    pub core: Option<Core>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceStatus {
    /// [`Orchestrator::apply`] without a token would have nothing to do.
    pub is_complete: bool,
    /// A new service would run another image or template. False while core nodes are being upgraded.
    pub is_outdated: bool,
    /// The [`Service::zone`] with which it was applied.
    pub zone: Option<String>,
    pub token: Option<TokenText>,
    /// Why its node does not run: no room, no image, out of memory.
    pub problem: Option<String>,
}

/// The core nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Core {
    /// Every slot that should run, or has a volume or a token, by its name.
    pub slots: BTreeMap<String, Slot>,
    /// The last [`CoreChange::Publish`].
    pub published: Option<CoreStatus>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Slot {
    /// The forms in which a node in this slot may advertise its mesh address.
    pub addresses: Vec<String>,
    pub target: SlotTarget,
    pub token: Option<TokenText>,
    pub volume: Option<Volume>,
}

/// The desired state of a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlotTarget {
    Run,
    /// The slot runs until its node has been drained and removed.
    Decommission,
    /// The system no longer runs it.
    Stopped,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Volume {
    /// Differs from that of every earlier and later volume of the slot.
    pub uid: String,
    /// The last [`CoreChange::SetVolumeOwner`].
    pub owner: Option<String>,
}

/// The status that the leader reports to programs that have no login.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CoreStatus {
    /// The slots whose nodes are members of the environment.
    pub members: Vec<String>,
    /// Why the last removal of a node failed.
    pub problem: Option<String>,
    /// The authority of the certificates that nodes issue for clients.
    pub authority_pem: String,
}

/// Changes of a volume have no effect on one with another `uid`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CoreChange {
    /// Writes or deletes the slot's `--join-token-file`.
    SetToken {
        slot: String,
        token: Option<TokenText>,
    },
    /// Records which node has its data on the volume.
    SetVolumeOwner {
        slot: String,
        uid: String,
        owner: String,
    },
    /// A slot that should run starts again with an empty volume.
    DeleteVolume {
        slot: String,
        uid: String,
    },
    Publish(CoreStatus),
}
