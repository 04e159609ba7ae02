//! The locks that this node's sessions have been granted, kept so that the next leader can be told
//! of them.
//!
//! Without that, a new leader would give a row to a waiter while its holder's transaction is still
//! open, and one of the two would fail with 40001. That would happen in every rolling upgrade.

use protocol::locks::{AcquireRequest, Acquisition, LockCommand};
use state::lock::Lock;
use std::collections::{BTreeMap, BTreeSet};

/// The id of requests that restore locks. Sessions number theirs from 1.
pub(super) const RESTORE_ID: u64 = 0;

/// The locks by session number.
#[derive(Default)]
pub(super) struct GrantedLocks(BTreeMap<u64, SessionLocks>);

#[derive(Default)]
struct SessionLocks {
    pid: i32,
    token_seq: u64,
    locks: Vec<Lock>,
}

impl GrantedLocks {
    pub fn add<'a>(
        &mut self,
        session: u64,
        pid: i32,
        token_seq: u64,
        locks: impl IntoIterator<Item = &'a Lock>,
    ) {
        let own = self.0.entry(session).or_default();
        (own.pid, own.token_seq) = (pid, token_seq);
        own.locks.extend(locks);
    }

    /// Forgets the locks that a command releases.
    pub fn release(&mut self, session: u64, command: &LockCommand) {
        let Some(own) = self.0.get_mut(&session) else {
            return;
        };
        match command {
            LockCommand::ReleaseAll => _ = self.0.remove(&session),
            LockCommand::Release(objects) => {
                let objects = BTreeSet::from_iter(objects);
                own.locks.retain(|lock| !objects.contains(&lock.object));
            }
            LockCommand::ReleaseModes(locks) => {
                let locks = BTreeSet::from_iter(locks);
                own.locks.retain(|lock| !locks.contains(lock));
            }
            LockCommand::Acquire(_) | LockCommand::Delegate(_) | LockCommand::Surrender(..) => {}
        }
    }

    /// For each session, a request for those of its locks that are free.
    pub fn restoring(&self) -> impl Iterator<Item = (u64, LockCommand)> {
        self.0.iter().map(
            |(
                session,
                SessionLocks {
                    pid,
                    token_seq,
                    locks,
                },
            )| {
                let wanted = Acquisition::Try {
                    choices: locks.iter().map(|lock| vec![*lock]).collect(),
                    count: locks.len(),
                };
                (
                    *session,
                    LockCommand::Acquire(AcquireRequest {
                        id: RESTORE_ID,
                        pid: *pid,
                        token_seq: *token_seq,
                        wanted,
                    }),
                )
            },
        )
    }
}
