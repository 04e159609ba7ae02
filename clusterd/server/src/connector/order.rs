//! Which node runs a connector: the one that the leader of its CLUSTER has ordered to.

use catalog::Item;
use catalog::session::Session;
use connector_config::runner::RunnerId;
use host::Clock;
use session::adapter::Adapter;
use state::State;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// How often a node looks whether runners have ended, if no order comes.
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Lets this node run a connector. Another order starts another runner.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Order(protocol::runners::Order);

/// `None` if this node is not to run the connector.
pub(super) fn order(adapter: &Adapter, item: &Item) -> Option<Order> {
    let order = adapter.clusters().order(item.connector_cluster()?, item.id);
    order.map(Order)
}

impl Order {
    /// The name of a run by this order.
    pub fn runner(&self, state: &State, session: Session) -> RunnerId {
        RunnerId {
            era: RunnerId::era_of(state),
            order: self.0,
            session,
        }
    }
}

/// Tells when orders may have changed.
pub(super) struct Changes {
    clock: Arc<dyn Clock>,
    orders: watch::Receiver<()>,
}

impl Changes {
    pub fn new(adapter: &Adapter) -> Changes {
        Changes {
            clock: Arc::clone(&adapter.host().clock),
            orders: adapter.clusters().watch_orders(),
        }
    }

    /// Cancel-safe.
    pub async fn wait(&mut self) {
        tokio::select! {
            biased;
            Ok(()) = self.orders.changed() => {}
            () = self.clock.sleep(LOOK_EVERY) => {}
        }
    }
}
