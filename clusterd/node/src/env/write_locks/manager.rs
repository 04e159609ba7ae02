//! The lock manager of ENV's leader: the lock table, and the ways of answers to their sessions.

use super::metrics::LockMetrics;
use super::table::LockTable;
use catalog::session::{Gateway, Session};
use protocol::write_locks::{AcquireRequest, Acquisition, LockAnswer, LockCommand, LockReport};
use state::State;
use state::lock::WriteLock;
use std::collections::{BTreeMap, BTreeSet};
use storage::Storage;
use tokio::sync::{mpsc, oneshot};

/// Takes the answers for the sessions of another gateway: at most one for each.
pub(super) type ReplyQueue = mpsc::UnboundedSender<(u64, u64, LockAnswer)>;

/// It lives for one term. Dropping it ends all locks, waits and streams.
pub(super) struct LockManager {
    pub term: u64,
    table: LockTable,
    /// The sessions of this node that wait.
    local: BTreeMap<Session, oneshot::Sender<LockAnswer>>,
    remote: BTreeMap<Gateway, ReplyQueue>,
    /// Sessions that had locked rows in ENV's state when the term began. Their gateways may never
    /// contact this leader.
    adopted: BTreeSet<Session>,
    storage: Storage,
    metrics: LockMetrics,
}

impl LockManager {
    /// Whoever has locked rows with FOR UPDATE keeps them through a failover, and so gets their
    /// write locks again.
    pub fn new(term: u64, storage: Storage, metrics: LockMetrics) -> LockManager {
        let mut table = LockTable::default();
        let state = storage.view();
        let held = state.locks().entries().filter(|entry| entry.granted);
        for entry in held.filter(|entry| entry.object.shard().is_some()) {
            let choices = vec![WriteLock::of_row_lock(entry.object, entry.mode)];
            let wanted = Acquisition::Try { choices, count: 1 };
            table.acquire(
                entry.session,
                AcquireRequest {
                    id: 0,
                    pid: entry.pid,
                    token_seq: 0,
                    wanted,
                },
            );
        }
        table.answers.clear();
        LockManager {
            term,
            adopted: table.sessions().collect(),
            table,
            local: BTreeMap::new(),
            remote: BTreeMap::new(),
            storage,
            metrics,
        }
    }

    /// Executes a command. The answer to a request goes to `reply`, or without one to the stream of
    /// the session's gateway.
    pub fn execute(
        &mut self,
        session: Session,
        command: LockCommand,
        reply: Option<oneshot::Sender<LockAnswer>>,
    ) {
        match reply {
            Some(reply) => self.local.insert(session, reply),
            None => self.local.remove(&session),
        };
        match command {
            LockCommand::Acquire(request) => {
                self.adopted.remove(&session);
                self.table.acquire(session, request);
                if let Some(lock) = self.table.awaited(&session) {
                    self.metrics.count_wait(&self.storage.view(), lock.object);
                }
            }
            LockCommand::Release(objects) => self.table.release(session, &objects),
            LockCommand::ReleaseAll => self.table.release_all(session),
        }
        self.send_answers();
    }

    pub fn begin_commit(&mut self, session: Session, locks: &[WriteLock]) -> bool {
        self.table.try_all(session, locks)
    }

    pub fn finish_commit(&mut self, session: Session, token_seq: u64, ends: bool) {
        self.table.finish_commit(session, token_seq, ends);
        self.send_answers();
    }

    /// A gateway has opened a stream. Commands on its earlier one may be lost, so those locks end.
    pub fn connect(&mut self, gateway: Gateway, replies: ReplyQueue) {
        self.disconnect(gateway);
        self.remote.insert(gateway, replies);
    }

    pub fn disconnect(&mut self, gateway: Gateway) {
        if self.remote.remove(&gateway).is_none() {
            return;
        }
        let sessions = self.table.sessions().filter(|s| s.gateway == gateway);
        for session in sessions.collect::<Vec<_>>() {
            self.table.release_all(session);
        }
        self.send_answers();
    }

    /// Follows the locks in ENV's state: a deadlock may include them, and adopted ones end there.
    pub fn follow(&mut self, state: &State) {
        let has_ended = |session: &Session| !state.locks().holds_for_transaction(session);
        for session in self.adopted.extract_if(.., has_ended) {
            self.table.release_all(session);
        }
        let waits = state.locks().awaited_holders();
        if !waits.is_empty() {
            self.table.break_cycles(&waits);
        }
        self.send_answers();
    }

    pub fn report(&self) -> LockReport {
        self.table.report()
    }

    fn send_answers(&mut self) {
        for (session, id, answer) in self.table.answers.drain(..) {
            if let LockAnswer::Deadlock(object) = answer {
                self.metrics.count_deadlock(&self.storage.view(), object);
            }
            // A session or a gateway that no longer listens is about to release its locks.
            if let Some(reply) = self.local.remove(&session) {
                let _ = reply.send(answer);
            } else if let Some(replies) = self.remote.get(&session.gateway) {
                let _ = replies.send((session.number, id, answer));
            }
        }
    }
}
