//! The name of one run of a connector.

use protocol::compute::Epoch;
use repr::NodeId;
use state::State;
use state::command::{Gateway, Session};
use std::fmt;

/// One run of a source or a sink, as its row names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RunnerId {
    /// Environment and generation. Epochs of different ones cannot be compared.
    pub era: (u128, u64),
    /// That of the CLUSTER's leader that has started it.
    pub epoch: Epoch,
    /// The session of its commits. The next number is that of its copies.
    pub session: Session,
}

impl RunnerId {
    pub fn parse(text: &str) -> Option<RunnerId> {
        let (environment, rest) = text.split_once('.')?;
        let numbers: Option<Vec<u64>> = rest.split('.').map(|n| n.parse().ok()).collect();
        let [generation, incarnation, term, node, start, number] = numbers?[..] else {
            return None;
        };
        let gateway = Gateway {
            node: NodeId(node),
            incarnation: start,
        };
        Some(RunnerId {
            era: (u128::from_str_radix(environment, 16).ok()?, generation),
            epoch: Epoch { incarnation, term },
            session: Session { gateway, number },
        })
    }

    pub fn era_of(state: &State) -> (u128, u64) {
        (state.environment(), state.generation())
    }

    /// Whether it was started by a later order than another run. Such a run keeps its claim.
    pub fn is_later_than(&self, other: &RunnerId) -> bool {
        self.era == other.era && self.epoch > other.epoch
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
            epoch: Epoch { incarnation, term },
            session: Session { gateway, number },
        } = self;
        let (node, start) = (gateway.node.0, gateway.incarnation);
        write!(
            f,
            "{environment:x}.{generation}.{incarnation}.{term}.{node}.{start}.{number}"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_runner_keeps_its_text() {
        let text = "ff00.1.2.3.4.5.6";
        let runner = RunnerId::parse(text).expect("a runner");
        let Epoch { incarnation, term } = runner.epoch;
        assert_eq!((runner.era, incarnation, term), ((0xff00, 1), 2, 3));
        assert_eq!(runner.session.gateway.node, NodeId(4));
        assert_eq!(runner.to_string(), text);
        assert_eq!(RunnerId::parse("ff00.1.2"), None);
    }
}
