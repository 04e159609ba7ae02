//! The holders and the waiters of one object.

use catalog::lock_mode::LockModes;
use catalog::session::Session;
use fault_injection::Bug;
use state::lock::LockMode;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

/// A request is granted if it conflicts neither with a holder nor with an earlier waiter.
#[derive(Default)]
pub(super) struct LockQueue {
    holders: BTreeMap<Session, SessionLockModes>,
    /// The number of holders in each mode, so that a request need not look at all holders.
    counts: [u32; LockMode::ALL.len()],
    waiters: VecDeque<Waiter>,
}

/// The modes in which one session holds an object.
#[derive(Clone, Copy, Default)]
pub(super) struct SessionLockModes {
    /// Modes that the manager has granted.
    pub granted: LockModes,
    /// Modes that the session has in the log. Only the log ends them.
    pub durable: LockModes,
    /// Modes that a commit in flight has named. Only its outcome ends them: the release of the
    /// session's previous transaction travels on another stream, and may arrive after the commit.
    pub committing: LockModes,
}

#[derive(Clone, Copy)]
pub(super) struct Waiter {
    pub session: Session,
    pub mode: LockMode,
    /// The waiter waits only for holders, because its place in the queue was part of a cycle.
    passes_queue: bool,
    /// Later requests pass this waiter.
    yields: bool,
}

impl Waiter {
    /// Whether a later request in this mode has to wait behind this one.
    pub fn blocks(&self, mode: LockMode) -> bool {
        !self.yields && self.mode.conflicts_with(mode)
    }
}

impl SessionLockModes {
    fn modes(self) -> LockModes {
        self.granted.union(self.durable).union(self.committing)
    }
}

impl LockQueue {
    pub fn is_unused(&self) -> bool {
        self.holders.is_empty() && self.waiters.is_empty()
    }

    pub fn has_waiters(&self) -> bool {
        !self.waiters.is_empty()
    }

    pub fn is_last(&self, session: &Session) -> bool {
        self.waiters
            .back()
            .is_some_and(|waiter| waiter.session == *session)
    }

    pub fn holding(&self, session: &Session) -> SessionLockModes {
        self.holders.get(session).copied().unwrap_or_default()
    }

    /// Changes the modes that a session holds, and returns them as they were before.
    pub fn change(
        &mut self,
        session: Session,
        change: impl FnOnce(&mut SessionLockModes),
    ) -> SessionLockModes {
        let mut entry = match self.holders.entry(session) {
            Entry::Occupied(entry) => entry,
            Entry::Vacant(entry) => entry.insert_entry(SessionLockModes::default()),
        };
        let holding = entry.get_mut();
        let before = *holding;
        change(holding);
        let after = holding.modes();
        before
            .modes()
            .iter()
            .for_each(|mode| self.counts[mode as usize] -= 1);
        after
            .iter()
            .for_each(|mode| self.counts[mode as usize] += 1);
        if after.is_empty() {
            entry.remove();
        }
        before
    }

    /// Whether another session holds a mode that conflicts with this one.
    pub fn is_held_against(&self, session: &Session, mode: LockMode) -> bool {
        let has_other_holder = |held: LockMode| match self.counts[held as usize] {
            0 => false,
            1 => !self.holding(session).modes().contains(held),
            _ => true,
        };
        mode.conflicts().iter().any(has_other_holder)
    }

    /// Whether a new request can be granted at once.
    pub fn admits(&self, session: &Session, mode: LockMode) -> bool {
        let has_earlier_waiter = || {
            let mut earlier = self.waiters.range(..self.place_for(session));
            earlier.any(|waiter| waiter.blocks(mode))
        };
        !(self.is_held_against(session, mode) || self.has_waiters() && has_earlier_waiter())
    }

    /// A holder goes before the first waiter that waits for it. Other sessions go to the end.
    fn place_for(&self, session: &Session) -> usize {
        let held = self.holding(session).modes();
        if held.is_empty() || Bug::LockUpgradeQueues.is_active() {
            return self.waiters.len();
        }
        let first = self
            .waiters
            .iter()
            .position(|waiter| held.blocks(waiter.mode));
        first.unwrap_or(self.waiters.len())
    }

    pub fn enqueue(&mut self, session: Session, mode: LockMode, yields: bool) {
        let waiter = Waiter {
            session,
            mode,
            passes_queue: false,
            yields,
        };
        self.waiters.insert(self.place_for(&session), waiter);
    }

    pub fn withdraw(&mut self, session: &Session) {
        self.waiters.retain(|waiter| waiter.session != *session);
    }

    pub fn let_pass(&mut self, session: &Session) {
        let own = self
            .waiters
            .iter_mut()
            .filter(|waiter| waiter.session == *session);
        own.for_each(|waiter| waiter.passes_queue = true);
    }

    /// Removes and returns the first waiter that can be granted its mode.
    pub fn next_admitted(&mut self) -> Option<Session> {
        let mut wanted = LockModes::default();
        let place = self.waiters.iter().position(|waiter| {
            let is_next = waiter.passes_queue || !wanted.blocks(waiter.mode);
            if !waiter.yields {
                wanted.insert(waiter.mode);
            }
            is_next && !self.is_held_against(&waiter.session, waiter.mode)
        })?;
        self.waiters.remove(place).map(|waiter| waiter.session)
    }

    /// The other holders that a request in this mode waits for.
    pub fn blocking_holders(
        &self,
        session: Session,
        mode: LockMode,
    ) -> impl Iterator<Item = Session> {
        let blocking = self
            .holders
            .iter()
            .filter(move |(holder, holding)| **holder != session && holding.modes().blocks(mode));
        blocking.map(|(holder, _)| *holder)
    }

    /// The waiters before this session, in their order; none if it passes the queue.
    pub fn earlier_waiters(&self, session: Session) -> impl DoubleEndedIterator<Item = &Waiter> {
        let place = self
            .waiters
            .iter()
            .position(|waiter| waiter.session == session && !waiter.passes_queue);
        self.waiters.range(..place.unwrap_or(0))
    }
}
