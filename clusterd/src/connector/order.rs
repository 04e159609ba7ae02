//! Which node runs a connector: the one that leads its CLUSTER.

use crate::adapter::Adapter;
use crate::upstream::RunnerId;
use host::Clock;
use protocol::compute::Epoch;
use state::State;
use state::catalog::Item;
use state::command::Session;
use std::sync::Arc;
use std::time::Duration;

/// How often a node looks which CLUSTERs it leads.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Lets this node run a connector. Another order starts another runner.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Order {
    epoch: Epoch,
}

/// `None` if this node is not to run the connector.
pub(super) fn order(adapter: &Adapter, item: &Item) -> Option<Order> {
    let epoch = adapter.clusters.led_epoch(item.connector_cluster()?)?;
    Some(Order { epoch })
}

impl Order {
    /// The name of a run by this order.
    pub fn runner(&self, state: &State, session: Session) -> RunnerId {
        RunnerId {
            era: RunnerId::era_of(state),
            epoch: self.epoch,
            session,
        }
    }
}

/// Tells when orders may have changed.
pub(super) struct Changes {
    clock: Arc<dyn Clock>,
}

impl Changes {
    pub fn new(adapter: &Adapter) -> Changes {
        Changes {
            clock: Arc::clone(&adapter.host.clock),
        }
    }

    /// Cancel-safe.
    pub async fn wait(&mut self) {
        self.clock.sleep(LOOK_EVERY).await;
    }
}
