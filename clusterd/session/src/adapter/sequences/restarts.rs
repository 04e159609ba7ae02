//! Tells RESTART from `setval` in an environment of one node.
//!
//! ENV's state rejects a transaction that has written numbers of a sequence which was set since,
//! in whatever way. A single node needs that only after RESTART: it never gives out numbers that a
//! returned `setval` has ended. All commits pass through this node, so it notes those that restart
//! a sequence. If there was none since a transaction drew its numbers, the transaction is checked
//! against the sequence's current state instead, which still rejects it after a later RESTART.

use super::Sequences;
use crate::transaction::sequences::OwnSequences;
use fault_injection::Bug;
use repr::GlobalId;
use std::sync::Arc;

#[derive(Default)]
pub(super) struct Restarts {
    /// Number of commits in progress that restart the sequence.
    committing: u32,
    /// No finished restart has a later log index.
    last_at: u64,
}

/// A commit in progress. It must not be dropped before the outcome is known.
#[must_use]
pub struct RestartGuard(Option<(Arc<Sequences>, Vec<GlobalId>)>);

impl Sequences {
    /// Called before the checks of a commit are collected.
    pub fn begin_commit(self: &Arc<Self>, own: &mut OwnSequences) -> RestartGuard {
        self.overlook_setval(own);
        let started: Vec<GlobalId> = own.started().collect();
        if started.is_empty() || Bug::RestartAsSetval.is_active() {
            return RestartGuard(None);
        }
        let mut restarts = self.restarts.lock();
        for id in &started {
            restarts.entry(*id).or_default().committing += 1;
        }
        RestartGuard(Some((Arc::clone(self), started)))
    }

    /// Keeps the transaction's numbers valid for the sequences that were set but not restarted.
    pub fn overlook_setval(&self, own: &mut OwnSequences) {
        own.renew_checks(|id, set_at| {
            // The state is read first: each restart in it has been noted by then.
            let view = self.env.storage().view();
            let now = view.sequence(id)?.set_at;
            // Removed nodes stay in the list, and may have restarted the sequence.
            if now == set_at || view.members().nodes().len() > 1 {
                return None;
            }
            let restarts = self.restarts.lock();
            let is_later = |of: &Restarts| of.committing > 0 || of.last_at > set_at;
            (!restarts.get(&id).is_some_and(is_later)).then_some(now)
        });
    }
}

impl Drop for RestartGuard {
    fn drop(&mut self) {
        let Some((sequences, started)) = &self.0 else {
            return;
        };
        let mut restarts = sequences.restarts.lock();
        let view = sequences.env.storage().view();
        for id in started {
            if let Some(of) = restarts.get_mut(id) {
                of.committing -= 1;
                of.last_at = view.sequence(*id).map_or(0, |value| value.set_at);
            }
        }
        restarts.retain(|id, of| of.committing > 0 || view.sequence(*id).is_some());
    }
}
