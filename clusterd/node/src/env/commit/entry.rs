//! The transactions of one log entry, and the way of their outcomes back to the writers.

use super::queues::FlightEnd;
use crate::env::locks::CommitLocks;
use crate::env::{Applied, Env, disk_full};
use crate::outcome::unknown_outcome;
use fault_injection::Bug;
use repr::error::Result;
use repr::{ClusterId, SqlError};
use state::{Batch, Command, Outcome, Txn};
use tokio::sync::oneshot;

pub(super) enum Work {
    /// A transaction of a local session.
    One(Txn, oneshot::Sender<Result<Outcome>>),
    /// Transactions of another gateway, for which this node is the leader.
    Many(Vec<Txn>, oneshot::Sender<Result<Applied>>),
}

/// Receives some of an entry's outcomes. The replies of an entry take them in order.
enum Reply {
    /// A session that has changed the catalog. Its next statements rely on the change, so it is
    /// answered after this node has applied it.
    Catalog(oneshot::Sender<Result<Outcome>>),
    /// A session that has changed only rows. It will see them at its next read point.
    One(oneshot::Sender<Result<Outcome>>),
    /// Another gateway, with a flag for each of its transactions: whether it is in the entry or was
    /// refused.
    Many(Vec<bool>, oneshot::Sender<Result<Applied>>),
}

impl Work {
    pub fn len(&self) -> usize {
        match self {
            Work::One(..) => 1,
            Work::Many(txns, _) => txns.len(),
        }
    }

    fn fail(self, error: SqlError) {
        // A session or gateway that has disconnected does not need its outcome.
        match self {
            Work::One(_, reply) => drop(reply.send(Err(error))),
            Work::Many(_, reply) => drop(reply.send(Err(error))),
        }
    }
}

impl Reply {
    /// Takes this reply's outcomes from the iterator and sends them. Returns false if some are
    /// missing.
    fn send(self, index: u64, outcomes: &mut impl Iterator<Item = Outcome>) -> bool {
        match self {
            Reply::One(reply) | Reply::Catalog(reply) => match outcomes.next() {
                Some(outcome) => {
                    let _ = reply.send(Ok(outcome));
                    true
                }
                None => {
                    let _ = reply.send(Err(unknown_outcome()));
                    false
                }
            },
            Reply::Many(admitted, reply) => {
                let count = admitted.len();
                let outcome = |admitted| {
                    if admitted {
                        outcomes.next()
                    } else {
                        Some(Outcome::NoSpace)
                    }
                };
                let outcomes: Vec<Outcome> = admitted.into_iter().map_while(outcome).collect();
                let complete = outcomes.len() == count;
                let answer = if complete {
                    Ok(Applied {
                        index,
                        outcomes,
                        apply_time: None,
                    })
                } else {
                    Err(unknown_outcome())
                };
                let _ = reply.send(answer);
                complete
            }
        }
    }

    fn fail(self, error: SqlError) {
        match self {
            Reply::One(reply) | Reply::Catalog(reply) => drop(reply.send(Err(error))),
            Reply::Many(_, reply) => drop(reply.send(Err(error))),
        }
    }
}

/// The transactions of one log entry, and the receivers of their outcomes.
pub(super) struct Entry {
    txns: Vec<Txn>,
    replies: Vec<Reply>,
}

impl Entry {
    pub fn with_capacity(txns: usize, replies: usize) -> Entry {
        Entry {
            txns: Vec::with_capacity(txns),
            replies: Vec::with_capacity(replies),
        }
    }

    /// Adds a request to the entry. If the disk is nearly full, transactions that would add data
    /// are refused individually: a DELETE must not fail because of an INSERT in the same entry.
    pub fn add(&mut self, admits: impl Fn(&Txn) -> Result<()>, work: Work) {
        match work {
            Work::One(txn, reply) => {
                if let Err(error) = admits(&txn) {
                    return Work::One(txn, reply).fail(error);
                }
                self.replies.push(if txn.catalog_ops.is_empty() {
                    Reply::One(reply)
                } else {
                    Reply::Catalog(reply)
                });
                self.txns.push(txn);
            }
            Work::Many(txns, reply) => {
                let admitted: Vec<bool> = txns.iter().map(|txn| admits(txn).is_ok()).collect();
                if !admitted.contains(&true) {
                    return Work::Many(txns, reply).fail(disk_full());
                }
                let admitted_txns = txns.into_iter().zip(&admitted).filter(|(_, is)| **is);
                self.txns.extend(admitted_txns.map(|(txn, _)| txn));
                self.replies.push(Reply::Many(admitted, reply));
            }
        }
    }
}

/// The planted bug `h5`: sessions are told that they have committed before anything was sent.
fn early(replies: Vec<Reply>, ts: repr::Timestamp) -> Vec<Reply> {
    let acknowledge = |reply| match reply {
        Reply::One(reply) => {
            let _ = reply.send(Ok(Outcome::Committed { ts }));
            Reply::One(oneshot::channel().0)
        }
        Reply::Catalog(_) | Reply::Many(..) => reply,
    };
    replies.into_iter().map(acknowledge).collect()
}

/// Proposes an entry and sends the outcomes.
///
/// `cluster`: the queue in which the entry waits at another leader.
pub(super) async fn commit(env: &Env, cluster: Option<ClusterId>, entry: Entry) -> FlightEnd {
    let Entry { mut txns, replies } = entry;
    if txns.is_empty() {
        return FlightEnd::NotApplied;
    }
    let locks = CommitLocks::take(env, &mut txns);
    let replies = if Bug::AckBeforeApply.is_active() {
        early(replies, env.storage().view().last_ts() + 1)
    } else {
        replies
    };
    let count = txns.len();
    let command = Command::Batch(Batch {
        wall_us: env.time_us(),
        txns,
    });
    match env.propose_for(cluster, &command).await {
        Ok(Applied {
            index,
            outcomes,
            apply_time,
        }) => {
            locks.finish(&outcomes);
            let of_catalog = |reply: &Reply| matches!(reply, Reply::Catalog(_));
            if replies.iter().any(of_catalog) && env.applied_in_time(index).await.is_none() {
                tracing::warn!(index, "a committed catalog change is not applied here yet");
            }
            let got = outcomes.len();
            let mut outcomes = outcomes.into_iter();
            let mut complete = got == count;
            for reply in replies {
                complete &= reply.send(index, &mut outcomes);
            }
            if !complete {
                tracing::error!(got, sent = count, "wrong number of outcomes for an entry");
            }
            FlightEnd::applied(apply_time)
        }
        Err(error) => {
            for reply in replies {
                reply.fail(error.clone());
            }
            FlightEnd::NotApplied
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::session::{Gateway, Session};
    use repr::{NodeId, SqlState};
    use state::command::Token;

    fn txn(number: u64) -> Txn {
        let gateway = Gateway {
            node: NodeId(2),
            incarnation: 1,
        };
        let token = Token {
            session: Session { gateway, number },
            seq: 1,
            base: 0,
        };
        Txn {
            token,
            schema: vec![],
            catalog_ops: vec![],
            checks: vec![],
            writes: vec![],
            staged: 0,
        }
    }

    /// Refuses transactions with even numbers, as if they added data.
    fn admits(txn: &Txn) -> Result<()> {
        match txn.token.session.number % 2 {
            0 => Err(disk_full()),
            _ => Ok(()),
        }
    }

    #[test]
    fn on_a_full_disk_only_growth_is_refused_among_another_gateways_transactions() {
        let mut entry = Entry {
            txns: Vec::new(),
            replies: Vec::new(),
        };
        let (mixed, mut of_mixed) = oneshot::channel();
        let (growing, mut of_growing) = oneshot::channel();
        let (own, mut of_own) = oneshot::channel();
        entry.add(admits, Work::Many((1..=4).map(txn).collect(), mixed));
        entry.add(admits, Work::Many(vec![txn(6), txn(8)], growing));
        entry.add(admits, Work::One(txn(9), own));
        let sent = entry.txns.iter().map(|txn| txn.token.session.number);
        assert_eq!(sent.collect::<Vec<_>>(), [1, 3, 9]);
        let committed = |ts| Outcome::Committed { ts };
        let mut outcomes = [committed(5), Outcome::CatalogMoved, committed(6)].into_iter();
        for reply in entry.replies {
            assert!(reply.send(7, &mut outcomes));
        }
        let Applied {
            index, outcomes, ..
        } = of_mixed.try_recv().unwrap().unwrap();
        assert_eq!(index, 7);
        let no = Outcome::NoSpace;
        assert_eq!(
            outcomes,
            [committed(5), no.clone(), Outcome::CatalogMoved, no]
        );
        let refused = of_growing.try_recv().unwrap().unwrap_err();
        assert_eq!(refused.sqlstate, SqlState::DISK_FULL);
        assert_eq!(of_own.try_recv().unwrap().unwrap(), committed(6));
    }

    #[test]
    fn outcomes_that_are_missing_are_unknown() {
        let (reply, mut answer) = oneshot::channel();
        let reply = Reply::Many(vec![true, false, true], reply);
        assert!(!reply.send(1, &mut [Outcome::CatalogMoved].into_iter()));
        let unknown = unknown_outcome().sqlstate;
        assert_eq!(answer.try_recv().unwrap().unwrap_err().sqlstate, unknown);
    }
}
