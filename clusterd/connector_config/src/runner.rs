//! The name of one run of a connector.

use catalog::session::{Gateway, Session};
use protocol::compute::Epoch;
use protocol::runners::Order;
use repr::NodeId;
use state::State;
use std::fmt;

/// One run of a source or a sink, as its row names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RunnerId {
    /// Environment and generation. Epochs of different ones cannot be compared.
    pub era: (u128, u64),
    /// By which the CLUSTER's leader has started it.
    pub order: Order,
    /// The session of its commits. The next number is that of its copies.
    pub session: Session,
}

impl RunnerId {
    pub fn parse(text: &str) -> Option<RunnerId> {
        let (environment, rest) = text.split_once('.')?;
        let numbers: Option<Vec<u64>> = rest.split('.').map(|n| n.parse().ok()).collect();
        let numbers = numbers?;
        // Texts from before orders had numbers end with the session.
        let (&[generation, incarnation, term, node, start, number], last) =
            numbers.split_first_chunk()?;
        let order = Order {
            epoch: Epoch { incarnation, term },
            number: last.first().copied().unwrap_or(0),
        };
        let gateway = Gateway {
            node: NodeId(node),
            incarnation: start,
        };
        Some(RunnerId {
            era: (u128::from_str_radix(environment, 16).ok()?, generation),
            order,
            session: Session { gateway, number },
        })
    }

    pub fn era_of(state: &State) -> (u128, u64) {
        (state.environment(), state.generation())
    }

    /// Whether this run was started by a later order than `other`. Such a run keeps its claim.
    pub fn is_later_than(&self, other: &RunnerId) -> bool {
        self.era == other.era && self.order > other.order
    }

    /// Copies have a session of their own, so that other commits do not drop their chunks.
    pub fn copy_session(&self) -> Session {
        Session {
            number: self.session.number + 1,
            ..self.session
        }
    }
}

impl fmt::Display for RunnerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RunnerId {
            era: (environment, generation),
            order,
            session: Session { gateway, number },
        } = self;
        let (Epoch { incarnation, term }, moves) = (order.epoch, order.number);
        let (node, start) = (gateway.node.0, gateway.incarnation);
        write!(
            f,
            "{environment:x}.{generation}.{incarnation}.{term}.{node}.{start}.{number}.{moves}"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_runner_keeps_its_text() {
        let text = "ff00.1.2.3.4.5.6.7";
        let runner = RunnerId::parse(text).expect("a runner");
        let Epoch { incarnation, term } = runner.order.epoch;
        assert_eq!((runner.era, incarnation, term), ((0xff00, 1), 2, 3));
        assert_eq!(runner.session.gateway.node, NodeId(4));
        assert_eq!(runner.to_string(), text);
        assert_eq!(RunnerId::parse("ff00.1.2"), None);
    }

    #[test]
    fn a_later_order_has_a_higher_epoch_or_number_in_the_same_era() {
        let runner = |text| RunnerId::parse(text).expect("a runner");
        let rising = ["f.1.2.3.9.9.9", "f.1.2.3.1.1.1.7", "f.1.2.4.1.1.1.1"].map(runner);
        for pair in rising.windows(2) {
            assert!(pair[1].is_later_than(&pair[0]) && !pair[0].is_later_than(&pair[1]));
        }
        assert!(!rising[2].is_later_than(&runner("f.2.1.1.1.1.1.1")));
    }
}
