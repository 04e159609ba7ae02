//! Finds and resolves cycles of waits.
//!
//! A waiter waits for the holders of conflicting modes, and for the conflicting waiters before it.
//! Each new wait starts a search for a path back to the waiter. A cycle is resolved by the first of
//! these that applies, and the search is repeated:
//! 1. A waiter of the cycle returns its provisional locks. Their order was not the client's choice.
//! 2. A session that waits in the log returns the manager's grant of the locks that it waits for.
//!    The manager gave them too early, when another session's lock was on its way into the log.
//! 3. If the cycle needs the order of a queue, the later waiter passes that queue.
//! 4. Otherwise the cycle is a deadlock, and one request is refused.
//!
//! Each step removes waits from the graph, so the search ends. For example, A shares a table, and B
//! waits for it exclusively. C, which holds a row, wants to share the table and queues behind B. If
//! A now waits for the row, C passes B and nobody fails.

use super::LockTable;
use catalog::session::Session;
use fault_injection::Bug;
use protocol::locks::LockAnswer;
use state::lock::{Lock, LockMode, LockObject};
use std::collections::{BTreeMap, BTreeSet};

/// The sessions that wait in the log's own queue.
pub(in crate::env::locks) type WaitsInLog = BTreeMap<Session, WaitInLog>;

/// The locks that a session waits for, and their holders.
pub(in crate::env::locks) struct WaitInLog {
    pub locks: Vec<Lock>,
    pub holders: BTreeSet<Session>,
}

/// Why a session of a cycle waits for the next one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WaitReason {
    Holder,
    EarlierWaiter,
}

impl LockTable {
    /// Resolves the cycles that include waits in the log.
    pub fn break_cycles(&mut self, in_log: &WaitsInLog) {
        self.unchecked.extend(self.sessions());
        self.resolve_cycles(in_log);
    }

    pub(super) fn resolve_cycles(&mut self, in_log: &WaitsInLog) {
        while let Some(session) = self.unchecked.pop() {
            while self.awaited(&session).is_some()
                && (!in_log.is_empty() || self.may_be_awaited(&session))
                && let Some(cycle) = (self.find_cycle(session, in_log, false))
                    .or_else(|| self.find_cycle(session, in_log, true))
            {
                self.resolve(session, &cycle, in_log);
            }
        }
    }

    /// Most waiters are the last in their queue and hold nothing that others want. They need no
    /// search.
    fn may_be_awaited(&self, session: &Session) -> bool {
        let owner = &self.owners[session];
        let mut held = owner.granted.iter().chain(&owner.durable);
        held.any(|object| self.queues[object].has_waiters())
            || self
                .awaited(session)
                .is_some_and(|lock| !self.queues[&lock.object].is_last(session))
    }

    fn resolve(&mut self, start: Session, cycle: &[(Session, WaitReason)], in_log: &WaitsInLog) {
        let mut sessions = cycle.iter().map(|(session, _)| *session);
        let has_provisional = |session: &Session| {
            let request = self
                .owners
                .get(session)
                .and_then(|owner| owner.request.as_ref());
            request.is_some_and(|request| !request.provisional.is_empty())
        };
        // A large write locks its table instead of its rows, and a long statement shares the tables
        // that it reads. Both can go on without these locks.
        let wants_table = |session: &Session| {
            let request = self
                .owners
                .get(session)
                .and_then(|owner| owner.request.as_ref());
            request.is_some_and(|request| !request.is_required)
                && matches!(
                    self.awaited(session),
                    Some(Lock {
                        object: LockObject::Table { .. },
                        mode: LockMode::Exclusive | LockMode::Share
                    })
                )
        };
        let early_grant = |session: Session| {
            let is_contended = |lock: &Lock| {
                cycle
                    .iter()
                    .filter_map(|(waiter, _)| self.awaited(waiter))
                    .any(|awaited| awaited.object == lock.object)
            };
            let mut locks = in_log.get(&session)?.locks.iter();
            let lock = locks.find(|lock| {
                !lock.object.is_relation() && self.holds(&session, lock) && is_contended(lock)
            })?;
            Some((session, *lock))
        };
        let queued = cycle
            .iter()
            .find(|(_, reason)| *reason == WaitReason::EarlierWaiter);
        if let Some(waiter) = sessions.clone().find(has_provisional) {
            self.preempt(waiter);
        } else if let Some((session, lock)) = sessions.clone().find_map(early_grant) {
            self.give_back(session, &[lock]);
        } else if let Some((waiter, _)) = queued.filter(|_| !Bug::LockUpgradeQueues.is_active()) {
            self.let_pass(*waiter);
        } else {
            self.refuse(sessions.find(wants_table).unwrap_or(start));
        }
    }

    /// The sessions through which `start` waits for itself, including it.
    fn find_cycle(
        &self,
        start: Session,
        in_log: &WaitsInLog,
        follows_queues: bool,
    ) -> Option<Vec<(Session, WaitReason)>> {
        let (mut next, mut reached_from) = (vec![start], BTreeMap::new());
        // Waiters for the same lock wait for the same holders, and a waiter waits for all that the
        // earlier ones in its mode wait for. Without these two sets, a long queue would be searched
        // once per waiter.
        let (mut expanded_locks, mut covered) = (BTreeSet::new(), BTreeSet::new());
        while let Some(waiter) = next.pop() {
            let logged = in_log
                .get(&waiter)
                .into_iter()
                .flat_map(|wait| &wait.holders)
                .filter(|holder| **holder != waiter);
            let mut awaited: Vec<_> = logged.map(|holder| (*holder, WaitReason::Holder)).collect();
            if let Some(lock) = self.awaited(&waiter).filter(|_| !covered.contains(&waiter)) {
                let queue = &self.queues[&lock.object];
                if waiter == start || expanded_locks.insert(lock) {
                    awaited.extend(
                        queue
                            .blocking_holders(waiter, lock.mode)
                            .map(|holder| (holder, WaitReason::Holder)),
                    );
                }
                for earlier in follows_queues
                    .then(|| queue.earlier_waiters(waiter))
                    .into_iter()
                    .flatten()
                {
                    if earlier.blocks(lock.mode) {
                        awaited.push((earlier.session, WaitReason::EarlierWaiter));
                    }
                    covered.extend(
                        (earlier.mode == lock.mode && waiter != start).then_some(earlier.session),
                    );
                }
            }
            for (other, reason) in awaited {
                if other == start {
                    let before =
                        |(session, _): &(Session, WaitReason)| reached_from.get(session).copied();
                    return Some(std::iter::successors(Some((waiter, reason)), before).collect());
                }
                reached_from.entry(other).or_insert_with(|| {
                    next.push(other);
                    (waiter, reason)
                });
            }
        }
        None
    }

    fn preempt(&mut self, session: Session) {
        let request = self
            .owners
            .get_mut(&session)
            .and_then(|owner| owner.request.as_mut());
        let request = request.expect("a waiter has a request");
        let returned = std::mem::take(&mut request.provisional);
        request.missing.extend(&returned);
        request.is_preempted = true;
        self.give_back(session, &returned);
    }

    fn let_pass(&mut self, session: Session) {
        let lock = self.awaited(&session).expect("a waiter has a request");
        self.queue(&lock.object).let_pass(&session);
        self.grant(lock.object);
    }

    fn refuse(&mut self, session: Session) {
        let lock = self.awaited(&session).expect("a waiter has a request");
        let id = self.withdraw(session).expect("a waiter has a request");
        self.answers
            .push((session, id, LockAnswer::Deadlock(lock.object)));
    }
}
