//! The replicas that can answer peeks. Shared with the peek path, which does not go through the
//! controller.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use protocol::compute::Epoch;
use repr::ReplicaId;

/// How to send a peek to a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    pub replica: ReplicaId,
    pub epoch: Epoch,
    /// Number of the last command sent to the replica. The peek is processed after that command, so
    /// that it cannot overtake the creation of its dataflow.
    pub after: u64,
}

/// The replicas that have been sent all desired dataflows of this leader.
#[derive(Debug, Default)]
pub struct Routes {
    routes: Mutex<BTreeMap<ReplicaId, (Epoch, u64)>>,
}

impl Routes {
    pub fn new() -> Arc<Routes> {
        Arc::default()
    }

    #[inline]
    fn lock(&self) -> MutexGuard<'_, BTreeMap<ReplicaId, (Epoch, u64)>> {
        self.routes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// All replicas to which a peek can be sent; empty if this node does not lead or no replica is
    /// ready.
    pub fn all(&self) -> Vec<Route> {
        let route = |(replica, (epoch, after)): (&ReplicaId, &(Epoch, u64))| Route {
            replica: *replica,
            epoch: *epoch,
            after: *after,
        };
        self.lock().iter().map(route).collect()
    }

    /// The route, if there is exactly one.
    #[inline]
    pub fn only(&self) -> Option<Route> {
        let routes = self.lock();
        let mut all = routes.iter();
        let (replica, (epoch, after)) = all.next()?;
        all.next().is_none().then_some(Route {
            replica: *replica,
            epoch: *epoch,
            after: *after,
        })
    }

    pub(crate) fn set(&self, replica: ReplicaId, epoch: Epoch, after: u64) {
        self.lock().insert(replica, (epoch, after));
    }

    pub(crate) fn remove(&self, replica: ReplicaId) {
        self.lock().remove(&replica);
    }

    pub(crate) fn clear(&self) {
        self.lock().clear();
    }
}
