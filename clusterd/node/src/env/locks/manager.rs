//! The lock manager of ENV's leader: the lock table, its copy of the locks in the log, the
//! delegations to gateways, and the way of answers back to their sessions.

use super::TICK;
use super::granted::RESTORE_ID;
use super::metrics::LockMetrics;
use super::table::{LockTable, WaitInLog, WaitsInLog};
use catalog::session::{Gateway, Session};
use fault_injection::Bug;
use protocol::locks::{
    AcquireRequest, Acquisition, DelegatedLock, GATEWAY_SESSION, LockAnswer, LockCommand,
    LockReport,
};
use repr::NodeId;
use state::lock::{Lock, LockMode, LockObject};
use state::state::Locks;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use storage::Storage;
use tokio::sync::{Notify, mpsc, oneshot};

/// An exclusive commit gate ends after this many ticks, unless its request names a time. So writers
/// pause for at most a second.
const GATE_TICKS_MAX: u32 = 4;
/// A turn ends after this many ticks, so that a gateway that hangs does not block the others.
const TURN_TICKS_MAX: u32 = 40;
/// Locks that exclude the writers of a table outlast their gateway's stream by this many ticks. A
/// pause of under a second can break the stream, and a migration is costly to repeat. Writes are
/// cheap to repeat, so their locks end at once.
const GRACE_TICKS: u32 = 20;

/// A new leader waits this many ticks for the gateways to restore their locks.
const RESTORE_TICKS_MAX: u32 = 2;

/// Takes the answers for the sessions of another gateway: at most one for each.
pub(super) type ReplyQueue = mpsc::UnboundedSender<(u64, u64, LockAnswer)>;

/// A manager lives for one term. Dropping it ends all its locks, waits and streams.
pub(super) struct LockManager {
    term: u64,
    ticks: u32,
    /// The nodes that have not restored their locks yet. Until they have, no other lock is granted.
    restoring: BTreeSet<NodeId>,
    /// The time between two ticks, which grows with the round trip.
    tick_pause: Duration,
    table: LockTable,
    /// The locks in the log, as the table has them.
    durable: Arc<Locks>,
    /// The sessions of this node that wait.
    local: BTreeMap<Session, oneshot::Sender<LockAnswer>>,
    remote: BTreeMap<Gateway, ReplyQueue>,
    /// The gateways that may grant writers' locks on a relation themselves.
    delegations: BTreeMap<LockObject, BTreeSet<Gateway>>,
    /// Requests that enter the table when the gateways have reported the locks that they have
    /// granted.
    deferred: Vec<(Session, AcquireRequest)>,
    /// Locks that expire, with the ticks for which each may still be held: exclusive gates, turns,
    /// those of [`Acquisition::Expiring`], and locks that have outlasted their stream.
    timed: BTreeMap<(Session, Lock), u32>,
    /// Notified when a session begins to wait while there are locks in the log.
    waits_for_log: Arc<Notify>,
    storage: Storage,
    metrics: LockMetrics,
}

impl LockManager {
    pub fn new(
        term: u64,
        restoring: BTreeSet<NodeId>,
        storage: Storage,
        metrics: LockMetrics,
        waits_for_log: Arc<Notify>,
    ) -> LockManager {
        LockManager {
            term,
            ticks: 0,
            tick_pause: TICK,
            restoring,
            table: LockTable::default(),
            durable: Arc::default(),
            local: BTreeMap::new(),
            remote: BTreeMap::new(),
            delegations: BTreeMap::new(),
            deferred: vec![],
            timed: BTreeMap::new(),
            waits_for_log,
            storage,
            metrics,
        }
    }

    pub fn term(&self) -> u64 {
        self.term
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
        self.deferred.retain(|(waiting, _)| *waiting != session);
        match command {
            LockCommand::Acquire(request) => self.acquire(session, request),
            LockCommand::Release(objects) => {
                let in_all_modes = |object| LockMode::ALL.map(|mode| Lock { object, mode });
                self.table.release(
                    session,
                    &Vec::from_iter(objects.into_iter().flat_map(in_all_modes)),
                );
            }
            LockCommand::ReleaseModes(locks) => self.table.release(session, &locks),
            LockCommand::ReleaseAll if session.number == GATEWAY_SESSION => {
                self.end_grace(session.gateway.node);
                self.has_restored(session.gateway.node)
            }
            LockCommand::ReleaseAll => self.table.release_all(session),
            LockCommand::Delegate(relation) => self.delegate(session.gateway, relation),
            LockCommand::Surrender(relation, locks) => {
                self.take_back(session.gateway, relation, locks)
            }
        }
        self.send_answers();
    }

    pub fn is_restoring(&self) -> bool {
        !self.restoring.is_empty()
    }

    pub fn has_restored(&mut self, node: NodeId) {
        if self.restoring.remove(&node) {
            self.resume_deferred();
            self.send_answers();
        }
    }

    /// Takes the locks for a commit if all are free.
    pub fn begin_commit(&mut self, session: Session, locks: &[Lock]) -> bool {
        !self.is_restoring()
            && !locks.iter().any(|lock| self.is_delegated(lock))
            && self.table.begin_commit(session, locks)
    }

    pub fn finish_commit(&mut self, session: Session, token_seq: u64, locks: &[Lock], ends: bool) {
        self.table.finish_commit(session, token_seq, locks, ends);
        self.send_answers();
    }

    /// A gateway has opened a stream. Commands on its earlier one may be lost, so it has to restore
    /// its locks.
    pub fn connect(&mut self, gateway: Gateway, replies: ReplyQueue) {
        self.disconnect(gateway);
        self.remote.insert(gateway, replies);
    }

    pub fn disconnect(&mut self, gateway: Gateway) {
        if self.remote.remove(&gateway).is_none() {
            return;
        }
        self.deferred
            .retain(|(session, _)| session.gateway != gateway);
        let sessions = self.table.sessions().filter(|s| s.gateway == gateway);
        let sessions = Vec::from_iter(sessions);
        // All requests are withdrawn first, so that no session gets the locks of another one of
        // this gateway.
        for session in &sessions {
            self.table.release(*session, &[]);
        }
        for session in sessions {
            let (kept, ended): (Vec<Lock>, Vec<Lock>) =
                self.table.granted(&session).partition(Lock::needs_recall);
            self.table.release(session, &ended);
            for lock in kept {
                self.timed.entry((session, lock)).or_insert(GRACE_TICKS);
            }
        }
        for relation in Vec::from_iter(self.delegations.keys().copied()) {
            self.take_back(gateway, relation, vec![]);
        }
        self.send_answers();
    }

    /// Ends the locks that have outlasted a stream of this node, and that its new stream has not
    /// restored.
    fn end_grace(&mut self, node: NodeId) {
        let left = self.timed.extract_if(.., |(session, lock), _| {
            session.gateway.node == node && lock.object.is_relation()
        });
        for ((session, lock), _) in left {
            self.table.revoke(session, lock);
        }
    }

    /// Brings the table's copy of the locks in the log up to date. So a new leader knows them
    /// before it grants anything, and they end when the log ends them, not when a stream breaks.
    pub fn follow_log(&mut self) {
        let state = self.storage.view();
        if Arc::ptr_eq(state.locks(), &self.durable) || Bug::ManagerIgnoresLoggedLocks.is_active() {
            return;
        }
        let earlier = std::mem::replace(&mut self.durable, Arc::clone(state.locks()));
        for session in self.durable.changed_since(&earlier) {
            let pid = self.durable.held_by(session).next().map(|entry| entry.pid);
            let locks = self
                .durable
                .held_by(session)
                .flat_map(|entry| Lock::of_durable(entry.object, entry.mode));
            self.table.set_durable(session, pid, &Vec::from_iter(locks));
        }
        if earlier.is_empty() && self.table.has_waiters() {
            self.watch_log();
        }
        self.send_answers();
    }

    /// Whether a change of the log may end a wait.
    pub fn waits_for_log(&self) -> bool {
        !self.durable.is_empty() && self.table.has_waiters()
    }

    /// Called four times a second on a fast network.
    pub fn tick(&mut self, pause: Duration) {
        self.tick_pause = pause;
        self.ticks = self.ticks.saturating_add(1);
        if self.ticks == RESTORE_TICKS_MAX {
            self.restoring.clear();
            self.resume_deferred();
        }
        let in_log = self.waits_in_log();
        if !in_log.is_empty() {
            self.table.break_cycles(&in_log);
        }
        for ((session, lock), ticks) in std::mem::take(&mut self.timed) {
            let is_held = self.table.holds(&session, &lock);
            let ticks = ticks - u32::from(is_held);
            if ticks == 0 {
                self.table.revoke(session, lock);
            } else if is_held || self.table.awaited(&session).is_some() {
                self.timed.insert((session, lock), ticks);
            }
        }
        self.send_answers();
    }

    pub fn report(&self) -> LockReport {
        self.table.report()
    }

    fn acquire(&mut self, session: Session, request: AcquireRequest) {
        let delegated = request
            .wanted
            .locks()
            .filter(|lock| self.is_delegated(lock));
        let delegated: BTreeSet<LockObject> = delegated.map(|lock| lock.object).collect();
        if !delegated.is_empty() || self.is_restoring() && request.id != RESTORE_ID {
            for relation in delegated {
                for gateway in &self.delegations[&relation] {
                    self.tell(*gateway, LockAnswer::Recalled(relation));
                }
            }
            // Like any command, this one withdraws the session's earlier request.
            self.table.release(session, &[]);
            return self.deferred.push((session, request));
        }
        if Bug::LosesLocks.is_active() && (request.id + session.number).is_multiple_of(3) {
            let running = self
                .table
                .sessions()
                .filter(|other| self.table.awaited(other).is_none());
            Vec::from_iter(running)
                .into_iter()
                .for_each(|other| self.table.release_all(other));
        }
        for lock in request.wanted.locks() {
            match ticks_max(lock, &request.wanted, self.tick_pause) {
                Some(ticks) => self.timed.insert((session, *lock), ticks),
                None => self.timed.remove(&(session, *lock)),
            };
        }
        self.table.acquire(session, request);
        if let Some(lock) = self.table.awaited(&session) {
            self.metrics.count_wait(&self.storage.view(), lock.object);
            self.watch_log();
        }
    }

    /// Whether a gateway may have granted a lock that conflicts with this one.
    fn is_delegated(&self, lock: &Lock) -> bool {
        lock.needs_recall()
            && self.delegations.contains_key(&lock.object)
            && !Bug::TableLocksNotRecalled.is_active()
    }

    /// Delegates a relation unless a session holds or wants it against writers.
    fn delegate(&mut self, gateway: Gateway, object: LockObject) {
        let lock = Lock {
            object,
            mode: LockMode::RowExclusive,
        };
        let nobody = Session {
            gateway,
            number: GATEWAY_SESSION,
        };
        let mut wanted = self
            .deferred
            .iter()
            .flat_map(|(_, request)| request.wanted.locks());
        let is_free = !self.is_restoring()
            && self.table.admits(&nobody, &lock)
            && !self.table.is_awaited(&object)
            && !wanted.any(|other| other.object == object);
        if is_free && self.delegations.entry(object).or_default().insert(gateway) {
            self.tell(gateway, LockAnswer::Delegated(object));
        }
    }

    fn take_back(&mut self, gateway: Gateway, object: LockObject, locks: Vec<DelegatedLock>) {
        let Some(gateways) = self.delegations.get_mut(&object) else {
            return;
        };
        if !gateways.remove(&gateway) {
            return;
        }
        if gateways.is_empty() {
            self.delegations.remove(&object);
        }
        for DelegatedLock {
            session: number,
            pid,
            token_seq,
            mode,
        } in locks
        {
            self.table.adopt(
                Session { gateway, number },
                pid,
                token_seq,
                Lock { object, mode },
            );
        }
        self.resume_deferred();
    }

    /// Enters the deferred requests for which all locks of the gateways are known.
    fn resume_deferred(&mut self) {
        if self.is_restoring() {
            return;
        }
        for (session, request) in std::mem::take(&mut self.deferred) {
            // Each of its delegations was recalled, because none is made while the request waits.
            if request.wanted.locks().any(|lock| self.is_delegated(lock)) {
                self.deferred.push((session, request));
            } else {
                self.acquire(session, request);
            }
        }
    }

    fn waits_in_log(&self) -> WaitsInLog {
        let wait = |(session, holders)| {
            let targets = self.durable.awaited_by(&session).iter();
            let locks = targets
                .flat_map(|&(object, mode)| Lock::of_durable(object, mode))
                .collect();
            (session, WaitInLog { locks, holders })
        };
        self.durable
            .awaited_holders()
            .into_iter()
            .map(wait)
            .collect()
    }

    fn watch_log(&self) {
        if !self.durable.is_empty() {
            self.waits_for_log.notify_one();
        }
    }

    fn tell(&self, gateway: Gateway, answer: LockAnswer) {
        if let Some(replies) = self.remote.get(&gateway) {
            let _ = replies.send((GATEWAY_SESSION, 0, answer));
        }
    }

    fn send_answers(&mut self) {
        for (session, id, answer) in self.table.take_answers() {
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

/// For how many ticks a lock may be held; `None` if it has no limit.
fn ticks_max(lock: &Lock, wanted: &Acquisition, tick_pause: Duration) -> Option<u32> {
    if let Acquisition::Expiring { hold_ms, .. } = wanted {
        let ticks = u128::from(*hold_ms) / tick_pause.as_millis();
        return Some(u32::try_from(ticks).unwrap_or(u32::MAX).max(1));
    }
    match lock.object {
        LockObject::CommitGate { .. } => {
            (lock.mode == LockMode::Exclusive).then_some(GATE_TICKS_MAX)
        }
        LockObject::Turn { .. } => Some(TURN_TICKS_MAX),
        LockObject::Advisory { .. }
        | LockObject::Row { .. }
        | LockObject::Table { .. }
        | LockObject::Sequence { .. } => None,
    }
}
