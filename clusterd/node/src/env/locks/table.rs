//! The lock table: which sessions hold which locks, and which wait. It does no I/O.
//!
//! A request takes its locks one by one, so a session waits in one [queue](LockQueue) at most. It
//! keeps the locks that it has got so far, so that a request for several busy rows does not starve.
//! Each new wait is checked for [deadlocks](deadlock).

mod deadlock;

use super::queue::LockQueue;
use catalog::lock_mode::LockModes;
use catalog::session::Session;
use fault_injection::Bug;
use hashbrown::HashMap;
use protocol::locks::{AcquireRequest, Acquisition, LockAnswer, LockReport, LockWait};
use state::lock::{Lock, LockMode, LockObject};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

pub(super) use deadlock::{WaitInLog, WaitsInLog};

/// A report names at most this many holders for each waiter.
const BLOCKERS_MAX: usize = 100;

#[derive(Default)]
pub(super) struct LockTable {
    /// Never iterated: the order would differ between the runs of a simulation.
    queues: HashMap<LockObject, LockQueue>,
    /// Iterated only through [`LockTable::sessions`] where the order matters.
    owners: HashMap<Session, Owner>,
    /// Waiters that may be part of a cycle.
    unchecked: Vec<Session>,
    /// Answers that have not been sent, with the ids of their requests.
    answers: Vec<(Session, u64, LockAnswer)>,
}

#[derive(Default)]
struct Owner {
    pid: Option<i32>,
    token_seq: u64,
    /// The objects on which the manager has granted locks.
    granted: Vec<LockObject>,
    /// The objects on which the session has locks in the log.
    durable: Vec<LockObject>,
    request: Option<OpenRequest>,
}

/// A request that waits.
struct OpenRequest {
    id: u64,
    /// The locks that are still missing. The session waits for the first.
    missing: VecDeque<Lock>,
    /// The locks that the request has got so far. The session has not used them yet.
    provisional: Vec<Lock>,
    /// The request had to return its provisional locks, and now takes all locks at once.
    is_preempted: bool,
    /// See [`Acquisition::Require`].
    is_required: bool,
    /// See [`Acquisition::Yield`].
    yields: bool,
}

impl LockTable {
    /// The answer is among [`LockTable::take_answers`], now or later.
    pub fn acquire(&mut self, session: Session, request: AcquireRequest) {
        self.withdraw(session);
        self.identify(session, request.pid, request.token_seq);
        let is_required = !matches!(
            request.wanted,
            Acquisition::Wait(_) | Acquisition::Expiring { .. }
        );
        let yields = matches!(request.wanted, Acquisition::Yield(_));
        match request.wanted {
            Acquisition::Wait(locks)
            | Acquisition::Require(locks)
            | Acquisition::Yield(locks)
            | Acquisition::Expiring { locks, .. } => {
                let open = OpenRequest {
                    id: request.id,
                    missing: locks.into(),
                    provisional: vec![],
                    is_preempted: false,
                    is_required,
                    yields,
                };
                self.proceed(session, open, false);
            }
            Acquisition::Try { choices, count } => {
                let got = (0..choices.len()).filter(|at| self.try_all(session, &choices[*at]));
                let answer = LockAnswer::Chosen(got.take(count).collect());
                self.answers.push((session, request.id, answer));
            }
        }
        self.resolve_cycles(&WaitsInLog::new());
    }

    /// Takes all locks or none.
    fn try_all(&mut self, session: Session, locks: &[Lock]) -> bool {
        let are_free = self.are_free(&session, locks);
        if are_free {
            for lock in locks {
                self.take(session, *lock);
            }
        }
        are_free
    }

    fn are_free(&self, session: &Session, locks: &[Lock]) -> bool {
        locks.iter().all(|lock| {
            self.admits(session, lock)
                || Bug::CommitPassesWaiters.is_active() && !self.is_held_against(session, lock)
        })
    }

    /// Enters a lock that a gateway has granted on the manager's behalf.
    pub fn adopt(&mut self, session: Session, pid: i32, token_seq: u64, lock: Lock) {
        self.identify(session, pid, token_seq);
        self.take(session, lock);
        self.unchecked.push(session);
        self.resolve_cycles(&WaitsInLog::new());
    }

    /// Replaces the locks that a session has in the log.
    pub fn set_durable(&mut self, session: Session, pid: Option<i32>, locks: &[Lock]) {
        let mut modes: BTreeMap<LockObject, LockModes> = BTreeMap::new();
        for lock in locks {
            modes.entry(lock.object).or_default().insert(lock.mode);
        }
        let owner = self.owners.entry(session).or_default();
        owner.pid = owner.pid.or(pid);
        let before = std::mem::replace(&mut owner.durable, modes.keys().copied().collect());
        for object in &before {
            modes.entry(*object).or_default();
        }
        for (object, modes) in modes {
            let queue = self.queues.entry(object).or_default();
            queue.change(session, |holding| holding.durable = modes);
        }
        // An advisory lock was granted only until the log has it, and ends when the log ends it.
        let advisory = locks
            .iter()
            .filter(|lock| matches!(lock.object, LockObject::Advisory { .. }));
        self.give_back(session, &Vec::from_iter(advisory.copied()));
        before.into_iter().for_each(|object| self.grant(object));
        self.unchecked.push(session);
        self.resolve_cycles(&WaitsInLog::new());
    }

    /// Takes all locks that a commit names, or none.
    pub fn begin_commit(&mut self, session: Session, locks: &[Lock]) -> bool {
        let are_free = self.are_free(&session, locks);
        if are_free {
            for lock in locks {
                let queue = self.queues.entry(lock.object).or_default();
                queue.change(session, |holding| holding.committing.insert(lock.mode));
            }
        }
        are_free
    }

    /// The commit with this token has its outcome, and returns the `locks` that it has taken.
    /// Unless that `ends` the transaction, a session keeps the locks that it has asked for: it runs
    /// its statement again.
    pub fn finish_commit(&mut self, session: Session, token_seq: u64, locks: &[Lock], ends: bool) {
        for lock in locks {
            if let Some(queue) = self.queues.get_mut(&lock.object) {
                queue.change(session, |holding| holding.committing.remove(lock.mode));
            }
        }
        match self.owners.get(&session) {
            // A repeated proposal may arrive during the session's next transaction.
            Some(owner) if ends && owner.token_seq < token_seq => self.release_all(session),
            Some(owner) if !ends => {
                // Two refused commits that kept their shares in a gate would deadlock when both try
                // to close it.
                let gates = owner
                    .granted
                    .iter()
                    .filter(|object| matches!(object, LockObject::CommitGate { .. }));
                let shares = Vec::from_iter(gates.map(|object| Lock {
                    object: *object,
                    mode: LockMode::RowExclusive,
                }));
                self.give_back(session, &shares);
            }
            Some(_) | None => {}
        }
        locks.iter().for_each(|lock| self.grant(lock.object));
        self.resolve_cycles(&WaitsInLog::new());
    }

    /// Withdraws the session's request, and releases these locks.
    pub fn release(&mut self, session: Session, locks: &[Lock]) {
        self.withdraw(session);
        self.give_back(session, locks);
        self.resolve_cycles(&WaitsInLog::new());
    }

    /// Withdraws the session's request, and releases its locks, except for those in the log or of a
    /// commit in flight.
    pub fn release_all(&mut self, session: Session) {
        self.withdraw(session);
        let Some(owner) = self.owners.get_mut(&session) else {
            return;
        };
        let objects = std::mem::take(&mut owner.granted);
        self.forget_if_idle(session);
        // All objects are free before the first is granted, whose next holder may want the others,
        // too.
        for object in &objects {
            self.queue(object)
                .change(session, |holding| holding.granted = LockModes::default());
        }
        objects.into_iter().for_each(|object| self.grant(object));
        self.resolve_cycles(&WaitsInLog::new());
    }

    /// Takes a lock from its holder without notice. A request of the holder goes on waiting.
    pub fn revoke(&mut self, session: Session, lock: Lock) {
        self.give_back(session, &[lock]);
        self.resolve_cycles(&WaitsInLog::new());
    }

    /// The sessions that hold or want locks, in order.
    pub fn sessions(&self) -> impl Iterator<Item = Session> + use<> {
        BTreeSet::from_iter(self.owners.keys().copied()).into_iter()
    }

    /// The locks that the manager has granted to the session.
    pub fn granted(&self, session: &Session) -> impl Iterator<Item = Lock> {
        let objects = self
            .owners
            .get(session)
            .into_iter()
            .flat_map(|owner| &owner.granted);
        objects.flat_map(move |&object| {
            let modes = self.queues[&object].holding(session).granted.iter();
            modes.map(move |mode| Lock { object, mode })
        })
    }

    pub fn is_awaited(&self, object: &LockObject) -> bool {
        self.queues.get(object).is_some_and(LockQueue::has_waiters)
    }

    /// Whether the manager has granted this lock to the session.
    pub fn holds(&self, session: &Session, lock: &Lock) -> bool {
        let queue = self.queues.get(&lock.object);
        queue.is_some_and(|queue| queue.holding(session).granted.contains(lock.mode))
    }

    /// Whether a request for this lock would be granted at once.
    pub fn admits(&self, session: &Session, lock: &Lock) -> bool {
        let queue = self.queues.get(&lock.object);
        queue.is_none_or(|queue| queue.admits(session, lock.mode))
    }

    /// The lock that the session waits for.
    pub fn awaited(&self, session: &Session) -> Option<Lock> {
        self.owners
            .get(session)?
            .request
            .as_ref()?
            .missing
            .front()
            .copied()
    }

    pub fn has_waiters(&self) -> bool {
        self.owners.values().any(|owner| owner.request.is_some())
    }

    pub fn take_answers(&mut self) -> Vec<(Session, u64, LockAnswer)> {
        std::mem::take(&mut self.answers)
    }

    /// The locks on tables, and the waits. Turns are internal, and left out.
    pub fn report(&self) -> LockReport {
        let mut report = LockReport::default();
        let pid_of = |session: Session| self.owners.get(&session)?.pid;
        for session in self.sessions() {
            let (session, owner) = (&session, &self.owners[&session]);
            let Some(pid) = owner.pid else { continue };
            for object in &owner.granted {
                if let LockObject::Table { shard } = object {
                    let modes = self.queues[object].holding(session).granted.iter();
                    report.held.extend(modes.map(|mode| (pid, *shard, mode)));
                }
            }
            let awaited = self.awaited(session);
            let Some(lock) = awaited.filter(|lock| !matches!(lock.object, LockObject::Turn { .. }))
            else {
                continue;
            };
            let queue = &self.queues[&lock.object];
            let holders = queue
                .blocking_holders(*session, lock.mode)
                .take(BLOCKERS_MAX);
            let nearest = queue
                .earlier_waiters(*session)
                .rfind(|waiter| waiter.blocks(lock.mode));
            let blockers: BTreeSet<Session> = holders
                .chain(nearest.map(|waiter| waiter.session))
                .collect();
            let blocked_by = blockers.into_iter().filter_map(pid_of).collect();
            report.waits.push(LockWait {
                pid,
                lock,
                blocked_by,
            });
        }
        report
    }

    fn identify(&mut self, session: Session, pid: i32, token_seq: u64) {
        let owner = self.owners.entry(session).or_default();
        (owner.pid, owner.token_seq) = (Some(pid), token_seq.max(owner.token_seq));
    }

    fn forget_if_idle(&mut self, session: Session) {
        let is_idle = |owner: &Owner| {
            owner.granted.is_empty() && owner.durable.is_empty() && owner.request.is_none()
        };
        if self.owners.get(&session).is_some_and(is_idle) {
            self.owners.remove(&session);
        }
    }

    fn queue(&mut self, object: &LockObject) -> &mut LockQueue {
        self.queues
            .get_mut(object)
            .expect("an object that is held or awaited has a queue")
    }

    fn is_held_against(&self, session: &Session, lock: &Lock) -> bool {
        let queue = self.queues.get(&lock.object);
        queue.is_some_and(|queue| queue.is_held_against(session, lock.mode))
    }

    /// Returns whether the session did not hold the lock before.
    fn take(&mut self, session: Session, Lock { object, mode }: Lock) -> bool {
        let queue = self.queues.entry(object).or_default();
        let before = queue
            .change(session, |holding| holding.granted.insert(mode))
            .granted;
        if before.is_empty() {
            self.owners.entry(session).or_default().granted.push(object);
        }
        !before.contains(mode)
    }

    /// Takes the missing locks of a request up to the first that is not free, and queues for that
    /// one. `is_admitted`: the queue of the first missing lock has just admitted the session.
    fn proceed(&mut self, session: Session, mut request: OpenRequest, is_admitted: bool) {
        // Two requests that take all locks at once could give way to each other for ever, so they
        // wait only for holders.
        let is_blocked = |lock: &Lock| match request.is_preempted {
            true => self.is_held_against(&session, lock),
            false => !self.admits(&session, lock),
        };
        let blocked = (usize::from(is_admitted)..request.missing.len())
            .find(|at| is_blocked(&request.missing[*at]));
        match blocked {
            Some(at) if request.is_preempted => request.missing.rotate_left(at),
            _ => {
                for lock in request
                    .missing
                    .drain(..blocked.unwrap_or(request.missing.len()))
                {
                    if self.take(session, lock) && blocked.is_some() {
                        request.provisional.push(lock);
                    }
                }
            }
        }
        let Some(&next) = request.missing.front() else {
            return self
                .answers
                .push((session, request.id, LockAnswer::Granted));
        };
        self.queue(&next.object)
            .enqueue(session, next.mode, request.yields);
        self.owners.entry(session).or_default().request = Some(request);
        self.unchecked.push(session);
    }

    /// Ends the session's wait. It keeps its provisional locks until it releases them.
    fn withdraw(&mut self, session: Session) -> Option<u64> {
        let request = self.owners.get_mut(&session)?.request.take()?;
        let object = request.missing[0].object;
        self.queue(&object).withdraw(&session);
        self.grant(object);
        Some(request.id)
    }

    fn give_back(&mut self, session: Session, locks: &[Lock]) {
        let mut unheld = BTreeSet::new();
        for lock in locks {
            if let Some(queue) = self.queues.get_mut(&lock.object) {
                queue.change(session, |holding| holding.granted.remove(lock.mode));
                unheld.extend(
                    queue
                        .holding(&session)
                        .granted
                        .is_empty()
                        .then_some(lock.object),
                );
            }
        }
        if let Some(owner) = self.owners.get_mut(&session) {
            owner.granted.retain(|object| !unheld.contains(object));
        }
        self.forget_if_idle(session);
        locks.iter().for_each(|lock| self.grant(lock.object));
    }

    /// Lets the waiters for an object proceed, as far as its holders admit them.
    fn grant(&mut self, object: LockObject) {
        while let Some(queue) = self.queues.get_mut(&object) {
            let Some(session) = queue.next_admitted() else {
                if queue.is_unused() {
                    self.queues.remove(&object);
                }
                return;
            };
            let request = self
                .owners
                .get_mut(&session)
                .and_then(|owner| owner.request.take());
            self.proceed(session, request.expect("a waiter has a request"), true);
        }
    }
}

#[cfg(test)]
mod tests;
