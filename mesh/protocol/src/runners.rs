//! The orders of a CLUSTER's leader: which node runs which connector.
//!
//! Orders choose a runner; they do not fence one. A node may go on with an order that it does not
//! know to be stale. So a runner stores its [`Order`] with its position before it writes, and gives
//! way if a later one is there.
//!
//! Encoded by [`crate::cluster::encode`].

use std::collections::BTreeMap;

use repr::{ClusterId, GlobalId, NodeId, Timestamp};
use serde::{Deserialize, Serialize};

use crate::compute::Epoch;

/// Tells two runners of a connector apart: the greater one is the later.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Order {
    /// The epoch of the leader that gave the order.
    pub epoch: Epoch,
    /// Grows with each move within the epoch.
    pub number: u64,
}

/// All orders of a leader at one moment. A connector that is not named runs nowhere.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Orders {
    pub epoch: Epoch,
    /// Grows with each change within the epoch; 0 only if no leader gave these orders.
    pub version: u64,
    /// By connector: its node, and the number of its order.
    pub runners: BTreeMap<GlobalId, (NodeId, u64)>,
}

impl Orders {
    pub fn is_later_than(&self, other: &Orders) -> bool {
        (self.epoch, self.version) > (other.epoch, other.version)
    }

    /// The node that is to run a connector, and its order.
    pub fn of(&self, connector: GlobalId) -> Option<(NodeId, Order)> {
        let (epoch, (node, number)) = (self.epoch, *self.runners.get(&connector)?);
        Some((node, Order { epoch, number }))
    }
}

/// Body of a call of [`Kind::ORDERS`](crate::Kind::ORDERS). The answer is an [`OrdersAnswer`].
///
/// The leader repeats it while the CLUSTER has connectors, so calls may be lost, repeated or
/// overtaken, and the node stores nothing. The node keeps the latest orders that it has got. It
/// runs the connectors for which they name it, while it has a replica of the CLUSTER, and ends all
/// others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrdersCall {
    pub cluster: ClusterId,
    /// `None`: a new leader asks for the orders of earlier ones, which stay in force.
    pub orders: Option<Orders>,
}

/// A node that does not answer, has no replica or is far behind loses its connectors to one that is
/// fit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrdersAnswer {
    pub has_replica: bool,
    /// The last timestamp of ENV that the node has applied.
    pub last_ts: Timestamp,
    /// The latest orders that the node has, if the call had none.
    pub known: Option<Orders>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::{CALL_BYTES_MAX, decode, encode};

    /// Nodes of different versions exchange these.
    #[test]
    fn golden_bytes() {
        let orders = Orders {
            epoch: Epoch {
                incarnation: 1,
                term: 2,
            },
            version: 3,
            runners: BTreeMap::from([(GlobalId(4), (NodeId(5), 6))]),
        };
        let call = OrdersCall {
            cluster: ClusterId(7),
            orders: Some(orders.clone()),
        };
        let bytes = [1, 7, 1, 1, 2, 3, 1, 4, 5, 6];
        assert_eq!(encode(&call), bytes);
        assert_eq!(decode::<OrdersCall>(CALL_BYTES_MAX, &bytes).unwrap(), call);
        let answer = OrdersAnswer {
            has_replica: true,
            last_ts: 9,
            known: Some(orders),
        };
        assert_eq!(encode(&answer), [1, 1, 9, 1, 1, 2, 3, 1, 4, 5, 6]);
    }
}
