//! The lock table: who holds which write locks, and who waits. It does no I/O.
//!
//! Each lock has its holders and a queue in the order of arrival. A holder that needs a stronger
//! mode goes to the front, because the others wait for it anyway. A session takes its locks one by
//! one, so it is in one queue at most.
//!
//! Whoever is in a queue waits for all holders, directly or through those before it. So deadlocks
//! are the cycles of the graph from waiters to holders, whose size does not depend on the length of
//! the queues. The request that would close a cycle is refused.

use catalog::session::Session;
use protocol::write_locks::{AcquireRequest, Acquisition, LockAnswer, LockReport, LockWait};
use state::lock::{LockObject, WriteLock, WriteMode};
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

#[derive(Default)]
pub(super) struct LockTable {
    /// Never iterated: the order would differ between the runs of a simulation.
    locks: HashMap<LockObject, Lock>,
    owners: BTreeMap<Session, Owner>,
    /// Answers to requests that have waited, with their ids.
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
    /// `None`: the session waits, and its answer will be in [`LockTable::answers`].
    pub fn acquire(&mut self, session: Session, request: AcquireRequest) -> Option<LockAnswer> {
        self.withdraw(session);
        let owner = self.owners.entry(session).or_default();
        (owner.pid, owner.token_seq) = (Some(request.pid), request.token_seq);
        match request.wanted {
            Acquisition::Wait(locks) => {
                (owner.request, owner.missing) = (request.id, locks.into());
                self.proceed(session)
            }
            Acquisition::Try { choices, count } => {
                let got = (0..choices.len()).filter(|at| self.try_all(session, &choices[*at]));
                Some(LockAnswer::Chosen(got.take(count).collect()))
            }
        }
    }

    /// Takes all locks or none.
    pub fn try_all(&mut self, session: Session, locks: &[WriteLock]) -> bool {
        let are_free = locks.iter().all(|lock| self.is_free(&session, lock));
        if are_free {
            locks.iter().for_each(|lock| self.take(session, *lock));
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
    }

    pub fn release_all(&mut self, session: Session) {
        self.withdraw(session);
        if let Some(owner) = self.owners.remove(&session) {
            self.give_back(session, owner.held);
        }
    }

    pub fn sessions(&self) -> impl Iterator<Item = Session> {
        self.owners.keys().copied()
    }

    /// Refuses requests that are part of a cycle together with `others`: pairs of sessions of which
    /// the first waits for a lock of the second in ENV's state.
    pub fn break_cycles(&mut self, others: &BTreeMap<Session, BTreeSet<Session>>) {
        for session in self.sessions().collect::<Vec<_>>() {
            let owner = &self.owners[&session];
            if let Some(lock) = owner.missing.front()
                && self.is_in_cycle(session, others)
            {
                let refusal = LockAnswer::Deadlock(lock.object);
                self.answers.push((session, owner.request, refusal));
                self.withdraw(session);
            }
        }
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

    fn take(&mut self, session: Session, WriteLock { object, mode }: WriteLock) {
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
        if lock.holders.insert(session) {
            self.owners.entry(session).or_default().held.push(object);
        }
    }

    fn missing(&mut self, session: Session) -> &mut VecDeque<WriteLock> {
        &mut self.owners.entry(session).or_default().missing
    }

    /// Takes the session's missing locks up to the first that is not free, and queues for that.
    fn proceed(&mut self, session: Session) -> Option<LockAnswer> {
        while let Some(next) = self.awaited(&session) {
            if self.is_free(&session, &next) {
                self.take(session, next);
                self.missing(session).pop_front();
                continue;
            }
            if self.is_in_cycle(session, &BTreeMap::new()) {
                self.missing(session).clear();
                return Some(LockAnswer::Deadlock(next.object));
            }
            let lock = self.locks.get_mut(&next.object).expect("it is not free");
            if lock.holders.contains(&session) {
                lock.queue.push_front(session);
            } else {
                lock.queue.push_back(session);
            }
            return None;
        }
        Some(LockAnswer::Granted)
    }

    fn is_in_cycle(&self, start: Session, others: &BTreeMap<Session, BTreeSet<Session>>) -> bool {
        let (mut next, mut seen) = (vec![start], BTreeSet::new());
        while let Some(waiter) = next.pop() {
            let lock = self.awaited(&waiter).map(|lock| &self.locks[&lock.object]);
            let holders = lock
                .map(|lock| &lock.holders)
                .into_iter()
                .chain(others.get(&waiter));
            for holder in holders.flatten().filter(|holder| **holder != waiter) {
                if *holder == start {
                    return true;
                }
                if seen.insert(*holder) {
                    next.push(*holder);
                }
            }
        }
        false
    }

    fn withdraw(&mut self, session: Session) {
        let Some(WriteLock { object, .. }) = self.awaited(&session) else {
            return;
        };
        self.missing(session).clear();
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
        while let Some(lock) = self.locks.get_mut(&object)
            && let Some(&first) = lock.queue.front()
        {
            let owner = self.owners.get_mut(&first).expect("it waits");
            let (wanted, request) = (owner.missing[0], owner.request);
            if !lock.admits(&first, wanted.mode) {
                return;
            }
            lock.queue.pop_front();
            owner.missing.pop_front();
            self.take(first, wanted);
            if let Some(answer) = self.proceed(first) {
                self.answers.push((first, request, answer));
            }
        }
    }
}

#[cfg(test)]
mod tests;
