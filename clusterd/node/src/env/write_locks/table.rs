//! The lock table: who holds which write locks, and who waits. It does no I/O.
//!
//! Each lock has its holders and a queue in the order of arrival. A holder that needs a stronger
//! mode goes to the front, because the others wait for it anyway. A session takes its locks one by
//! one, so it is in one queue at most.
//!
//! Whoever is in a queue waits for all holders, directly or through those before it. So deadlocks
//! are the cycles of the graph from waiters to holders, whose size does not depend on the length of
//! the queues.
//!
//! A waiter keeps what its request has got so far, so that one which needs several busy rows does
//! not starve. But it has not used these locks yet, and their order is not the client's. So if there
//! is a cycle, such waiters first give them back, and from then on take all at once. Only a cycle
//! that remains is a deadlock.

use catalog::session::Session;
use protocol::write_locks::{AcquireRequest, Acquisition, LockAnswer, LockReport, LockWait};
use state::lock::{LockObject, WriteLock, WriteMode};
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::iter::successors;

#[derive(Default)]
pub(super) struct LockTable {
    /// Never iterated: the order would differ between the runs of a simulation.
    locks: HashMap<LockObject, Lock>,
    owners: BTreeMap<Session, Owner>,
    /// Sessions that have begun to wait, and may have closed a cycle.
    unchecked: Vec<Session>,
    /// Answers to requests, with their ids.
    pub answers: Vec<(Session, u64, LockAnswer)>,
}

struct Lock {
    mode: WriteMode,
    holders: BTreeSet<Session>,
    queue: VecDeque<Session>,
}

#[derive(Default)]
struct Owner {
    /// `None` if it has locks only for a commit in flight.
    pid: Option<i32>,
    token_seq: u64,
    held: Vec<LockObject>,
    request: u64,
    /// What the request still needs. It waits for the first.
    missing: VecDeque<WriteLock>,
    /// The new locks that it has got so far: the last ones of `held`.
    provisional: Vec<WriteLock>,
    /// It had to give them back, and takes all or none.
    is_preempted: bool,
}

impl Lock {
    fn admits(&self, session: &Session, mode: WriteMode) -> bool {
        if self.holders.contains(session) {
            self.mode.includes(mode) || self.holders.len() == 1
        } else {
            self.holders.is_empty() || self.mode.is_compatible(mode)
        }
    }
}

impl LockTable {
    /// The answer is added to [`LockTable::answers`], now or later.
    pub fn acquire(&mut self, session: Session, request: AcquireRequest) {
        self.withdraw(session);
        let owner = self.owners.entry(session).or_default();
        (owner.pid, owner.token_seq) = (Some(request.pid), request.token_seq);
        match request.wanted {
            Acquisition::Wait(locks) => {
                (owner.request, owner.missing) = (request.id, locks.into());
                owner.is_preempted = false;
                self.proceed(session, false);
            }
            Acquisition::Try { choices, count } => {
                let got = (0..choices.len()).filter(|at| self.try_all(session, &choices[*at]));
                let answer = LockAnswer::Chosen(got.take(count).collect());
                self.answers.push((session, request.id, answer));
            }
        }
        self.resolve_cycles(&BTreeMap::new());
    }

    /// Takes all locks or none.
    pub fn try_all(&mut self, session: Session, locks: &[WriteLock]) -> bool {
        let are_free = locks.iter().all(|lock| self.is_free(&session, lock));
        if are_free {
            for lock in locks {
                self.take(session, *lock);
            }
        }
        are_free
    }

    /// The commit with this token has its outcome. Unless that `ends` the transaction, a session
    /// keeps the locks that it has asked for: it runs its statement again.
    pub fn finish_commit(&mut self, session: Session, token_seq: u64, ends: bool) {
        // A repeated proposal may arrive during the session's next transaction.
        let is_over = |owner: &Owner| owner.pid.is_none() || ends && owner.token_seq < token_seq;
        if self.owners.get(&session).is_some_and(is_over) {
            self.release_all(session);
        }
    }

    pub fn release(&mut self, session: Session, objects: &[LockObject]) {
        self.withdraw(session);
        let Some(owner) = self.owners.get_mut(&session) else {
            return;
        };
        let objects: BTreeSet<_> = objects.iter().collect();
        let gone: Vec<_> = owner.held.extract_if(.., |o| objects.contains(o)).collect();
        self.give_back(session, gone);
        self.resolve_cycles(&BTreeMap::new());
    }

    pub fn release_all(&mut self, session: Session) {
        self.withdraw(session);
        if let Some(owner) = self.owners.remove(&session) {
            self.give_back(session, owner.held);
        }
        self.resolve_cycles(&BTreeMap::new());
    }

    pub fn sessions(&self) -> impl Iterator<Item = Session> {
        self.owners.keys().copied()
    }

    /// Refuses requests that are part of a cycle together with `others`: pairs of sessions of which
    /// the first waits for a lock of the second in ENV's state.
    pub fn break_cycles(&mut self, others: &BTreeMap<Session, BTreeSet<Session>>) {
        self.unchecked.extend(self.owners.keys());
        self.resolve_cycles(others);
    }

    pub fn report(&self) -> LockReport {
        let mut report = LockReport::default();
        let pid_of = |session: &Session| self.owners[session].pid;
        for (session, owner) in &self.owners {
            let Some(pid) = owner.pid else { continue };
            for object in &owner.held {
                if let LockObject::Rows { shard } = object {
                    report.held.push((pid, *shard, self.locks[object].mode));
                }
            }
            let Some(&lock) = owner.missing.front() else {
                continue;
            };
            let Lock { holders, queue, .. } = &self.locks[&lock.object];
            let blocked_by = match queue.iter().take_while(|other| *other != session).last() {
                Some(before) => Vec::from_iter(pid_of(before)),
                None => holders
                    .iter()
                    .filter_map(pid_of)
                    .filter(|other| *other != pid)
                    .collect(),
            };
            report.waits.push(LockWait {
                pid,
                lock,
                blocked_by,
            });
        }
        report
    }

    /// What the session waits for.
    pub fn awaited(&self, session: &Session) -> Option<WriteLock> {
        self.owners.get(session)?.missing.front().copied()
    }

    fn is_free(&self, session: &Session, wanted: &WriteLock) -> bool {
        self.locks.get(&wanted.object).is_none_or(|lock| {
            lock.admits(session, wanted.mode)
                && (lock.queue.is_empty() || lock.holders.contains(session))
        })
    }

    /// Returns whether the session did not hold the lock before.
    fn take(&mut self, session: Session, WriteLock { object, mode }: WriteLock) -> bool {
        let lock = self.locks.entry(object).or_insert_with(|| Lock {
            mode,
            holders: BTreeSet::new(),
            queue: VecDeque::new(),
        });
        lock.mode = if lock.holders.is_empty() {
            mode
        } else {
            lock.mode.join(mode)
        };
        let is_new = lock.holders.insert(session);
        if is_new {
            self.owner(session).held.push(object);
        }
        is_new
    }

    fn owner(&mut self, session: Session) -> &mut Owner {
        self.owners.entry(session).or_default()
    }

    /// Takes the session's missing locks up to the first that is not free, and queues for that.
    /// `is_admitted`: it has reached the front of the queue for the first one.
    fn proceed(&mut self, session: Session, is_admitted: bool) {
        let mut missing = std::mem::take(&mut self.owner(session).missing);
        // Without holders it was just released. If the session queued for it, two that take all or
        // none could pass each other's queues for ever.
        let can_take = |lock: &WriteLock| {
            self.is_free(&session, lock) || self.locks[&lock.object].holders.is_empty()
        };
        let blocked = (usize::from(is_admitted)..missing.len()).find(|at| !can_take(&missing[*at]));
        match blocked {
            Some(at) if self.owner(session).is_preempted => missing.rotate_left(at),
            _ => {
                for lock in missing.drain(..blocked.unwrap_or(missing.len())) {
                    if self.take(session, lock) {
                        self.owner(session).provisional.push(lock);
                    }
                }
            }
        }
        let Some(next) = missing.front() else {
            let owner = self.owner(session);
            owner.provisional.clear();
            let answer = (session, owner.request, LockAnswer::Granted);
            return self.answers.push(answer);
        };
        let lock = self.locks.get_mut(&next.object).expect("it is not free");
        if lock.holders.contains(&session) {
            lock.queue.push_front(session);
        } else {
            lock.queue.push_back(session);
        }
        self.owner(session).missing = missing;
        self.unchecked.push(session);
    }

    fn resolve_cycles(&mut self, others: &BTreeMap<Session, BTreeSet<Session>>) {
        while let Some(session) = self.unchecked.pop() {
            while self.awaited(&session).is_some()
                && let Some(cycle) = self.find_cycle(session, others)
            {
                let can_yield = |s: &&Session| {
                    self.owners
                        .get(s)
                        .is_some_and(|owner| !owner.provisional.is_empty())
                };
                // A whole table mostly stands for some of its rows, and its waiter can do without.
                let wants_table = |s: &&Session| {
                    matches!(
                        self.awaited(s),
                        Some(WriteLock {
                            object: LockObject::Rows { .. },
                            mode: WriteMode::Exclusive
                        })
                    )
                };
                match cycle.iter().find(can_yield) {
                    Some(waiter) => self.preempt(*waiter),
                    None => self.refuse(*cycle.iter().find(wants_table).unwrap_or(&session)),
                }
            }
        }
    }

    /// The sessions through which `start` waits for itself, including it.
    fn find_cycle(
        &self,
        start: Session,
        others: &BTreeMap<Session, BTreeSet<Session>>,
    ) -> Option<Vec<Session>> {
        let (mut next, mut awaited_by) = (vec![start], BTreeMap::new());
        while let Some(waiter) = next.pop() {
            let lock = self.awaited(&waiter).map(|lock| &self.locks[&lock.object]);
            let holders = lock
                .map(|lock| &lock.holders)
                .into_iter()
                .chain(others.get(&waiter));
            for holder in holders.flatten().filter(|holder| **holder != waiter) {
                if *holder == start {
                    return Some(
                        successors(Some(waiter), |s| awaited_by.get(s).copied()).collect(),
                    );
                }
                awaited_by.entry(*holder).or_insert_with(|| {
                    next.push(*holder);
                    waiter
                });
            }
        }
        None
    }

    fn preempt(&mut self, session: Session) {
        let owner = self.owner(session);
        let objects = owner
            .held
            .split_off(owner.held.len() - owner.provisional.len());
        owner.missing.extend(owner.provisional.drain(..));
        owner.is_preempted = true;
        self.give_back(session, objects);
    }

    fn refuse(&mut self, session: Session) {
        let owner = &self.owners[&session];
        let refusal = LockAnswer::Deadlock(owner.missing[0].object);
        self.answers.push((session, owner.request, refusal));
        self.withdraw(session);
    }

    fn withdraw(&mut self, session: Session) {
        let Some(WriteLock { object, .. }) = self.awaited(&session) else {
            return;
        };
        let owner = self.owner(session);
        owner.missing.clear();
        owner.provisional.clear();
        let lock = self.locks.get_mut(&object).expect("it has a queue");
        lock.queue.retain(|waiter| *waiter != session);
        self.grant(object);
    }

    fn give_back(&mut self, session: Session, mut objects: Vec<LockObject>) {
        // All are free before the first is granted, whose next holder may want the others, too.
        objects.retain(|object| {
            let lock = self.locks.get_mut(object).expect("it is held");
            lock.holders.remove(&session);
            let is_awaited = !lock.queue.is_empty();
            if !is_awaited && lock.holders.is_empty() {
                self.locks.remove(object);
            }
            is_awaited
        });
        objects.into_iter().for_each(|object| self.grant(object));
    }

    /// Gives a lock to the first in its queue, as far as its holders admit them.
    fn grant(&mut self, object: LockObject) {
        while let Some(lock) = self.locks.get_mut(&object) {
            let Some(&first) = lock.queue.front() else {
                if lock.holders.is_empty() {
                    self.locks.remove(&object);
                }
                return;
            };
            if !lock.admits(&first, self.owners[&first].missing[0].mode) {
                return;
            }
            lock.queue.pop_front();
            self.proceed(first, true);
        }
    }
}

#[cfg(test)]
mod tests;
