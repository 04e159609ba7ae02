//! The locks that a gateway grants on the manager's behalf.
//!
//! Every writer locks its table, but only DDL and LOCK TABLE conflict with that lock. So the
//! manager delegates a relation to a gateway, which then grants writers' locks on it without a
//! round trip. Before a conflicting request is queued, the manager recalls the delegation, and the
//! gateway reports the holders.

use protocol::locks::{DelegatedLock, LockCommand, LockReport};
use state::lock::{Lock, LockObject};
use std::collections::BTreeMap;

/// The relations that the manager has delegated to this gateway. They end with the stream.
#[derive(Default)]
pub(super) struct Delegations(BTreeMap<LockObject, Delegation>);

struct Delegation {
    /// Earlier exclusive holders have committed up to this log index.
    index: u64,
    /// Whether a lock was granted since the last call of [`Delegations::surrender_idle`].
    is_used: bool,
    /// The granted locks, by session number.
    holders: BTreeMap<u64, Vec<DelegatedLock>>,
}

impl Delegations {
    pub fn begin(&mut self, relation: LockObject, index: u64) {
        self.0.insert(
            relation,
            Delegation {
                index,
                is_used: true,
                holders: BTreeMap::new(),
            },
        );
    }

    pub fn includes(&self, relation: &LockObject) -> bool {
        self.0.contains_key(relation)
    }

    /// Grants all locks or none. `applied` is the last log index that this node has applied.
    pub fn grant(
        &mut self,
        locks: &[Lock],
        applied: u64,
        holder: impl Fn(&Lock) -> DelegatedLock,
    ) -> bool {
        let may_grant = |lock: &Lock| {
            lock.is_delegable()
                && self
                    .0
                    .get(&lock.object)
                    .is_some_and(|of| of.index <= applied)
        };
        if !locks.iter().all(may_grant) {
            return false;
        }
        for lock in locks {
            let (delegation, granted) = (
                self.0
                    .get_mut(&lock.object)
                    .expect("the relation is delegated"),
                holder(lock),
            );
            delegation.is_used = true;
            delegation
                .holders
                .entry(granted.session)
                .or_default()
                .push(granted);
        }
        true
    }

    /// Ends the locks of a session that a command releases.
    pub fn release(&mut self, session: u64, command: &LockCommand) {
        for (object, delegation) in &mut self.0 {
            let Some(held) = delegation.holders.get_mut(&session) else {
                continue;
            };
            match command {
                LockCommand::ReleaseAll => held.clear(),
                LockCommand::ReleaseModes(locks) => held.retain(|own| {
                    !locks.contains(&Lock {
                        object: *object,
                        mode: own.mode,
                    })
                }),
                LockCommand::Release(objects) => held.retain(|_| !objects.contains(object)),
                LockCommand::Acquire(_) | LockCommand::Delegate(_) | LockCommand::Surrender(..) => {
                }
            }
            if held.is_empty() {
                delegation.holders.remove(&session);
            }
        }
    }

    /// The granted locks on tables.
    pub fn report(&self) -> LockReport {
        let tables = self
            .0
            .iter()
            .filter_map(|(object, of)| Some((object.shard()?, of)));
        let held = tables.flat_map(|(shard, of)| {
            of.holders
                .values()
                .flatten()
                .map(move |lock| (lock.pid, shard, lock.mode))
        });
        LockReport {
            held: held.collect(),
            waits: vec![],
        }
    }

    /// Ends a delegation, and returns the command that tells the manager.
    pub fn surrender(&mut self, relation: LockObject) -> Option<LockCommand> {
        let holders = self.0.remove(&relation)?.holders.into_values();
        Some(LockCommand::Surrender(
            relation,
            holders.flatten().collect(),
        ))
    }

    /// Ends the delegations that were not used since the last call. Otherwise DDL on a table that
    /// nobody writes to would have to wait for a gateway that has failed.
    pub fn surrender_idle(&mut self) -> Vec<LockCommand> {
        let idle = self
            .0
            .iter_mut()
            .filter_map(|(relation, of)| (!std::mem::take(&mut of.is_used)).then_some(*relation));
        Vec::from_iter(idle)
            .into_iter()
            .filter_map(|relation| self.surrender(relation))
            .collect()
    }
}
