//! The locks that the leader takes for a log entry, so that its gateway need not ask for them first.

use super::manager::LockManager;
use super::with_manager;
use crate::env::Env;
use catalog::session::Session;
use state::command::{CatalogOp, Check, Token};
use state::lock::{IfLocked, Lock, LockRequest, LockTarget, Unlock};
use state::{Outcome, State, Txn};

/// The locks of the transactions of one log entry, while it is in flight. When it is dropped, the
/// next writers get them, without waiting for a message from the gateways.
pub(in crate::env) struct CommitLocks<'a> {
    env: &'a Env,
    commits: Vec<CommitInFlight>,
}

struct CommitInFlight {
    token: Token,
    /// The locks that were taken for the commit.
    locks: Vec<Lock>,
    /// Whether the session's other locks end with the commit.
    ends: bool,
}

impl<'a> CommitLocks<'a> {
    /// If this node leads, takes the locks that the transactions name: see [`Check::Locks`].
    pub fn take(env: &'a Env, txns: &mut [Txn]) -> CommitLocks<'a> {
        let commits = with_manager(env, |manager| {
            let admit = |txn: &mut Txn| {
                let mut locks = vec![];
                if let Some(Check::Locks(named)) = txn.checks.first_mut()
                    && manager.begin_commit(txn.token.session, named)
                {
                    locks = std::mem::take(named);
                    txn.checks.remove(0);
                    if let [CatalogOp::Lock(request)] = &mut txn.catalog_ops[..] {
                        let (session, state) = (txn.token.session, env.storage.view());
                        locks.extend(choose_rows(manager, session, request, &state));
                    }
                }
                let ends = |op: &CatalogOp| {
                    op.changes_catalog() || matches!(op, CatalogOp::Unlock(Unlock::Transaction))
                };
                CommitInFlight {
                    token: txn.token,
                    locks,
                    ends: !txn.writes.is_empty()
                        || txn.staged > 0
                        || txn.loads().next().is_some()
                        || txn.catalog_ops.iter().any(ends),
                }
            };
            txns.iter_mut().map(admit).collect()
        });
        CommitLocks {
            env,
            commits: commits.unwrap_or_default(),
        }
    }

    pub fn finish(mut self, outcomes: &[Outcome]) {
        for (commit, outcome) in self.commits.iter_mut().zip(outcomes) {
            commit.ends &= matches!(outcome, Outcome::Committed { .. });
        }
    }
}

impl Drop for CommitLocks<'_> {
    fn drop(&mut self) {
        if let Some(manager) = &mut *self.env.locks.manager.lock() {
            manager.follow_log();
            for CommitInFlight { token, locks, ends } in &self.commits {
                manager.finish_commit(token.session, token.seq, locks, *ends);
            }
        }
    }
}

/// Narrows a request with SKIP LOCKED to the first rows that are unchanged and that no writer has, and
/// returns their locks. The log knows nothing of writers, or of the requests that are in flight.
fn choose_rows(
    manager: &mut LockManager,
    session: Session,
    request: &mut LockRequest,
    state: &State,
) -> Vec<Lock> {
    let IfLocked::Skip { mut wanted, .. } = request.otherwise else {
        return vec![];
    };
    let mut taken = vec![];
    request.choices.retain(|choice| {
        let of_target = |target: &LockTarget| Lock::of_durable(target.object, target.mode);
        let locks = Vec::from_iter(choice.iter().flat_map(of_target));
        let is_chosen = wanted > 0
            && choice.iter().all(|target| state.is_as_read(target))
            && manager.begin_commit(session, &locks);
        if is_chosen {
            wanted -= 1;
            taken.extend(locks);
        }
        is_chosen
    });
    taken
}
