//! The durable locks of sessions: advisory locks, and those of locking clauses.
//!
//! From feature level 3 on, sessions wait in the lock manager, and ask here for the locks that the
//! manager has granted. The queue here serves lower levels, and a request that a new leader has
//! granted too early.
//!
//! Requests wait in the order of their arrival. A session that already holds a lock on an object
//! does not queue behind other requests for that object, because those wait for this session.
//! Released locks are granted at the end of the log entry that released them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use repr::{Diff, Feature, Level, NodeId, RowRef, ShardId};
use serde::{Deserialize, Serialize};
use table_engine::shard::Shard;

use super::Signal;
use crate::command::Outcome;
use crate::lock::{
    AdvisoryKey, IfLocked, LockObject, LockRequest, LockScope, LockTarget, NotLocked, Unlock,
};
use catalog::lock_mode::RowLockMode;
use catalog::session::{Gateway, Session};

/// Maximum number of locks of one session.
pub const LOCKS_MAX: usize = 10_000;
/// Objects are spread over this many sets, so that a change copies only a small part of them.
const BUCKETS: u64 = 64;
/// Below feature level 4: if a transaction changes more rows of a table than this, each locked row
/// of the table counts as changed.
const COMPARED_ROWS_MAX: usize = 10_000;

/// Sorts before every session.
const FIRST: Session = Session {
    gateway: Gateway {
        node: NodeId(0),
        incarnation: 0,
    },
    number: 0,
};

/// Which sessions have locks, and which wait for some.
#[derive(Clone, Debug, Default)]
pub struct Locks {
    owners: BTreeMap<Session, Arc<Owner>>,
    /// The sessions that hold a lock on each object. Empty, or [`BUCKETS`] sets.
    holders: Vec<Arc<BTreeSet<(LockObject, Session)>>>,
    /// In the order of arrival.
    waiting: BTreeMap<u64, Arc<Waiting>>,
    /// The place of each session in `waiting`.
    places: BTreeMap<Session, u64>,
    next_place: u64,
    /// How many locks on rows there are, by table and key space.
    rows: BTreeMap<(ShardId, Option<u32>), usize>,
    /// Whether a lock or request has ended, so that waiting requests may be granted.
    released: bool,
}

/// A session with locks.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Owner {
    pid: i32,
    /// Log index of the entry since which the session has had locks without interruption.
    since: u64,
    held: BTreeMap<LockObject, HeldModes>,
}

/// The modes in which a session holds an object, as sets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct HeldModes {
    session: u8,
    transaction: u8,
}

impl HeldModes {
    fn of(&mut self, scope: LockScope) -> &mut u8 {
        match scope {
            LockScope::Session => &mut self.session,
            LockScope::Transaction => &mut self.transaction,
        }
    }

    fn all(self) -> u8 {
        self.session | self.transaction
    }

    fn within(self, scope: LockScope) -> u8 {
        match scope {
            LockScope::Session => self.session,
            LockScope::Transaction => self.transaction,
        }
    }
}

/// A request that waits.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Waiting {
    session: Session,
    pid: i32,
    scope: LockScope,
    targets: Vec<(LockObject, RowLockMode)>,
}

/// A held or requested lock, for `pg_locks`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LockEntry {
    pub session: Session,
    pub pid: i32,
    pub object: LockObject,
    pub mode: RowLockMode,
    pub granted: bool,
}

/// The locks that a request gets, and whether the session has to wait for them.
pub(super) struct ChosenLocks {
    targets: Vec<(LockObject, RowLockMode)>,
    waits: bool,
}

/// A transaction's changes of one table.
pub(super) struct TableChanges<I> {
    /// Rows are deleted that `updates` does not list.
    pub deletes_many: bool,
    pub count: usize,
    pub updates: I,
}

/// The modes in which requests want objects, as sets.
type Wanted = BTreeMap<LockObject, u8>;

impl LockObject {
    fn bucket(&self) -> usize {
        let number = match self {
            LockObject::Advisory {
                key: AdvisoryKey::One(key),
                ..
            } => *key as u64,
            LockObject::Advisory {
                key: AdvisoryKey::Two(one, two),
                ..
            } => u64::from((*one ^ *two) as u32),
            LockObject::Row { key, .. } => *key,
            LockObject::Table { shard } | LockObject::CommitGate { shard } => shard.0,
            LockObject::Sequence { id } => id.0,
            LockObject::Turn { hash } => *hash,
        };
        (number % BUCKETS) as usize
    }

    /// The table and the key space of a row.
    fn table(&self) -> Option<(ShardId, Option<u32>)> {
        match self {
            LockObject::Advisory { .. }
            | LockObject::Sequence { .. }
            | LockObject::CommitGate { .. }
            | LockObject::Turn { .. } => None,
            LockObject::Row { shard, space, .. } => Some((*shard, Some(*space))),
            LockObject::Table { shard } => Some((*shard, None)),
        }
    }
}

impl Locks {
    /// Since which log index the session has had locks without interruption; `None` if it has none.
    pub fn since(&self, session: &Session) -> Option<u64> {
        self.owners.get(session).map(|owner| owner.since)
    }

    /// Whether the session has this lock in this scope.
    pub fn holds(
        &self,
        session: &Session,
        object: &LockObject,
        mode: RowLockMode,
        scope: LockScope,
    ) -> bool {
        let held = self.owners.get(session).and_then(|o| o.held.get(object));
        held.is_some_and(|held| held.within(scope) & mode.bit() != 0)
    }

    /// The sessions whose locks are not the same as in `earlier`.
    pub fn changed_since(&self, earlier: &Locks) -> Vec<Session> {
        let is_same = |(session, owner): &(&Session, &Arc<Owner>)| {
            earlier
                .owners
                .get(session)
                .is_some_and(|then| Arc::ptr_eq(then, owner))
        };
        let changed = self
            .owners
            .iter()
            .filter(|entry| !is_same(entry))
            .map(|(session, _)| session);
        let ended = earlier
            .owners
            .keys()
            .filter(|session| !self.owners.contains_key(session));
        changed.chain(ended).copied().collect()
    }

    /// The locks that a session holds.
    pub fn held_by(&self, session: Session) -> impl Iterator<Item = LockEntry> + '_ {
        self.owners
            .get(&session)
            .into_iter()
            .flat_map(move |owner| {
                owner.held.iter().flat_map(move |(object, held)| {
                    let modes = RowLockMode::ALL
                        .into_iter()
                        .filter(|mode| held.all() & mode.bit() != 0);
                    modes.map(move |mode| LockEntry {
                        session,
                        pid: owner.pid,
                        object: *object,
                        mode,
                        granted: true,
                    })
                })
            })
    }

    /// Whether the session has any lock that ends with its transaction.
    pub fn holds_for_transaction(&self, session: &Session) -> bool {
        let owner = self.owners.get(session);
        owner.is_some_and(|owner| owner.held.values().any(|held| held.transaction != 0))
    }

    pub fn is_waiting(&self, session: &Session) -> bool {
        self.places.contains_key(session)
    }

    /// Whether a row of any table is locked.
    pub fn have_rows(&self) -> bool {
        !self.rows.is_empty()
    }

    /// The number of locks on rows of a table.
    pub fn rows_of(&self, shard: ShardId) -> usize {
        self.spaces_of(shard).map(|(_, count)| count).sum()
    }

    /// The gateways whose sessions have locks or wait for some.
    pub fn gateways(&self) -> BTreeSet<Gateway> {
        let sessions = self.owners.keys().chain(self.places.keys());
        sessions.map(|session| session.gateway).collect()
    }

    /// All held and requested locks.
    pub fn entries(&self) -> impl Iterator<Item = LockEntry> + '_ {
        let held = self
            .owners
            .keys()
            .flat_map(|session| self.held_by(*session));
        let wanted = self.waiting.values().flat_map(|waiting| {
            waiting.targets.iter().map(|(object, mode)| LockEntry {
                session: waiting.session,
                pid: waiting.pid,
                object: *object,
                mode: *mode,
                granted: false,
            })
        });
        held.chain(wanted)
    }

    /// The pids of each waiting session and its blockers. A blocker holds a requested object in a
    /// conflicting mode, or made a conflicting request earlier.
    pub fn waits(&self) -> BTreeSet<(i32, i32)> {
        let mut waits = BTreeSet::new();
        for (place, waiting) in &self.waiting {
            let is_other = |session: &Session| *session != waiting.session;
            for (object, mode) in &waiting.targets {
                let holders = self.holders_of(object).filter(|holder| is_other(holder));
                let holders =
                    holders.filter(|holder| self.modes(holder, object) & mode.excludes() != 0);
                let pids = holders.filter_map(|holder| Some(self.owners.get(holder)?.pid));
                waits.extend(pids.map(|pid| (waiting.pid, pid)));
                let earlier = self.waiting.range(..place).map(|(_, earlier)| earlier);
                let earlier = earlier.filter(|earlier| is_other(&earlier.session));
                let earlier = earlier.filter(|earlier| {
                    let mut targets = earlier.targets.iter();
                    targets.any(|(wanted, by)| wanted == object && by.bit() & mode.excludes() != 0)
                });
                if self.modes(&waiting.session, object) == 0 {
                    waits.extend(earlier.map(|earlier| (waiting.pid, earlier.pid)));
                }
            }
        }
        waits
    }

    /// For each waiting session, the sessions that hold the requested objects.
    pub fn awaited_holders(&self) -> BTreeMap<Session, BTreeSet<Session>> {
        let holders = |waiting: &Arc<Waiting>| {
            let holders = waiting
                .targets
                .iter()
                .flat_map(|(object, _)| self.holders_of(object));
            (waiting.session, holders.copied().collect())
        };
        self.waiting.values().map(holders).collect()
    }

    /// The locks that a session waits for.
    pub fn awaited_by(&self, session: &Session) -> &[(LockObject, RowLockMode)] {
        self.places
            .get(session)
            .map_or(&[], |place| &self.waiting[place].targets)
    }

    /// Tells which locks a session could have at once.
    pub fn free_for<'a>(&'a self, session: &'a Session) -> impl Fn(&LockTarget) -> bool + 'a {
        let wanted = self.wanted_before(u64::MAX, session);
        move |target| !self.is_taken(session, &target.object, target.mode, &wanted)
    }

    /// The locks that other sessions have requested before this place in the queue.
    fn wanted_before(&self, place: u64, session: &Session) -> Wanted {
        let mut wanted = Wanted::new();
        for waiting in self.waiting.range(..place).map(|(_, waiting)| waiting) {
            if waiting.session != *session {
                add(&mut wanted, waiting);
            }
        }
        wanted
    }

    fn holders_of(&self, object: &LockObject) -> impl Iterator<Item = &Session> {
        let object = *object;
        let bucket = self.holders.get(object.bucket()).into_iter();
        bucket.flat_map(move |bucket| {
            let from = bucket.range((object, FIRST)..);
            let same = from.take_while(move |(held, _)| *held == object);
            same.map(|(_, session)| session)
        })
    }

    fn modes(&self, session: &Session, object: &LockObject) -> u8 {
        let held = self.owners.get(session).and_then(|o| o.held.get(object));
        held.map_or(0, |held| held.all())
    }

    fn is_taken(
        &self,
        session: &Session,
        object: &LockObject,
        mode: RowLockMode,
        wanted: &Wanted,
    ) -> bool {
        let others = self.holders_of(object).filter(|holder| *holder != session);
        let held = others.fold(0, |modes, holder| modes | self.modes(holder, object));
        let wanted = wanted.get(object).copied().unwrap_or_default();
        held & mode.excludes() != 0
            || wanted & mode.excludes() != 0 && self.modes(session, object) == 0
    }

    /// Whether other sessions hold the object, in any mode.
    fn is_held_by_others(&self, session: &Session, object: &LockObject) -> bool {
        self.holders_of(object).any(|holder| holder != session)
    }

    fn spaces_of(&self, shard: ShardId) -> impl Iterator<Item = (Option<u32>, usize)> + '_ {
        let spaces = self.rows.range((shard, None)..=(shard, Some(u32::MAX)));
        spaces.map(|((_, space), count)| (*space, *count))
    }

    /// The locks of other sessions that forbid these changes of a table's rows. With
    /// `passes_key_share`, a row that is locked only FOR KEY SHARE may change if its key remains.
    /// Each object comes with the mode in which the writer has to wait for it.
    pub(super) fn in_the_way<'r>(
        &self,
        session: &Session,
        shard: &Shard,
        changes: TableChanges<impl Iterator<Item = (RowRef<'r>, Diff)> + Clone>,
        level: Level,
    ) -> BTreeMap<LockObject, RowLockMode> {
        let for_update = |object| (object, RowLockMode::Update);
        let others = |object: &LockObject| self.is_held_by_others(session, object);
        let all = LockObject::Table { shard: shard.id() };
        let mut found = BTreeMap::from_iter(others(&all).then_some(for_update(all)));
        let is_compared =
            changes.count <= COMPARED_ROWS_MAX || level.has(Feature::LargeWritesBesideLocks);
        if changes.deletes_many || !is_compared {
            let held = self.entries().filter(|entry| entry.granted);
            let held = held.map(|entry| entry.object);
            let of_table = held.filter(|o| o.table().is_some_and(|(id, _)| id == shard.id()));
            found.extend(of_table.filter(others).map(for_update));
            return found;
        }
        let spaces: Vec<u32> = self
            .spaces_of(shard.id())
            .filter_map(|(space, _)| space)
            .collect();
        if spaces.is_empty() {
            return found;
        }
        let keys_of = |row: RowRef<'r>| {
            spaces.iter().filter_map(move |&space| {
                let key = shard.key_spaces().get(space as usize)?.key(row)?.hash64();
                let shard = shard.id();
                Some(LockObject::Row { shard, space, key })
            })
        };
        // For each locked key of which a row is deleted, how its number of rows changes. New rows
        // matter only for these keys, so those of a large INSERT are not looked at.
        let mut deleted: BTreeMap<LockObject, Diff> = BTreeMap::new();
        for (row, diff) in changes.updates.clone().filter(|(_, diff)| *diff < 0) {
            for object in keys_of(row).filter(others) {
                let sum = deleted.entry(object).or_default();
                *sum = sum.saturating_add(diff);
            }
        }
        if deleted.is_empty() {
            return found;
        }
        for (row, diff) in changes.updates.filter(|(_, diff)| *diff > 0) {
            for object in keys_of(row) {
                let add = |sum: &mut Diff| *sum = sum.saturating_add(diff);
                deleted.entry(object).and_modify(add);
            }
        }
        for (object, sum) in deleted {
            let keeps_key = level.has(Feature::TableLocks) && sum >= 0;
            let mode = if keeps_key {
                RowLockMode::NoKeyUpdate
            } else {
                RowLockMode::Update
            };
            if !keeps_key || self.is_taken(session, &object, mode, &Wanted::new()) {
                found.insert(object, mode);
            }
        }
        found
    }

    fn count_rows(&mut self, object: &LockObject, more: bool) {
        let Some(table) = object.table() else { return };
        let count = self.rows.entry(table).or_default();
        if more {
            *count += 1
        } else {
            *count -= 1
        }
        if *count == 0 {
            self.rows.remove(&table);
        }
    }

    fn add_holder(&mut self, object: LockObject, session: Session) {
        self.holders.resize_with(BUCKETS as usize, Arc::default);
        Arc::make_mut(&mut self.holders[object.bucket()]).insert((object, session));
        self.count_rows(&object, true);
    }

    fn take(
        &mut self,
        session: Session,
        pid: i32,
        scope: LockScope,
        targets: &[(LockObject, RowLockMode)],
        index: u64,
    ) {
        if targets.is_empty() {
            return;
        }
        let owner = self.owners.entry(session).or_insert_with(|| {
            Arc::new(Owner {
                pid,
                since: index,
                held: BTreeMap::new(),
            })
        });
        let owner = Arc::make_mut(owner);
        let mut new = vec![];
        for (object, mode) in targets {
            let held = owner.held.entry(*object).or_default();
            if held.all() == 0 {
                new.push(*object);
            }
            *held.of(scope) |= mode.bit();
        }
        for object in new {
            self.add_holder(object, session);
        }
    }

    /// Applies `change` to each lock of the session, and removes the locks that have no mode left.
    fn release(&mut self, session: &Session, change: impl Fn(&LockObject, &mut HeldModes)) {
        let Some(owner) = self.owners.get_mut(session) else {
            return;
        };
        let owner = Arc::make_mut(owner);
        let mut gone = vec![];
        owner.held.retain(|object, held| {
            change(object, held);
            if held.all() == 0 {
                gone.push(*object);
            }
            held.all() != 0
        });
        if owner.held.is_empty() {
            self.owners.remove(session);
        }
        for object in gone {
            Arc::make_mut(&mut self.holders[object.bucket()]).remove(&(object, *session));
            self.count_rows(&object, false);
        }
        self.released = true;
    }

    fn wait(&mut self, waiting: Waiting) {
        self.withdraw(&waiting.session, |_| true);
        self.places.insert(waiting.session, self.next_place);
        self.waiting.insert(self.next_place, Arc::new(waiting));
        self.next_place += 1;
    }

    /// Removes the session's request if `which` accepts it.
    fn withdraw(&mut self, session: &Session, which: impl Fn(&Waiting) -> bool) {
        let place = self.places.get(session).copied();
        let waiting = place.and_then(|place| self.waiting.get(&place));
        if let Some(place) = place
            && waiting.is_some_and(|waiting| which(waiting))
        {
            self.places.remove(session);
            self.waiting.remove(&place);
            self.released = true;
        }
    }

    /// Ends all locks of the session, and its waiting request.
    fn end(&mut self, session: &Session) {
        self.withdraw(session, |_| true);
        self.release(session, |_, held| *held = HeldModes::default());
    }

    fn knows(&self, session: &Session) -> bool {
        self.owners.contains_key(session) || self.places.contains_key(session)
    }

    /// The sessions that block a request at this place in the queue.
    fn obstacles(&self, request: &Waiting, place: u64) -> BTreeSet<Session> {
        let mut found = BTreeSet::new();
        let session = &request.session;
        let wanted: BTreeMap<_, _> = request.targets.iter().copied().collect();
        for (object, mode) in &wanted {
            let holders = self.holders_of(object).filter(|holder| *holder != session);
            let excluding =
                holders.filter(|holder| self.modes(holder, object) & mode.excludes() != 0);
            found.extend(excluding);
        }
        for (_, other) in self.waiting.range(..place) {
            let excludes = |(object, mode): &(LockObject, RowLockMode)| {
                wanted
                    .get(object)
                    .is_some_and(|wanted| wanted.excludes() & mode.bit() != 0)
                    && self.modes(session, object) == 0
            };
            if other.session != *session && other.targets.iter().any(excludes) {
                found.insert(other.session);
            }
        }
        found
    }

    /// Whether the session would wait for itself, through other sessions.
    fn closes_circle(&self, request: &Waiting) -> bool {
        // Nobody waits for a session without locks.
        if !self.owners.contains_key(&request.session) {
            return false;
        }
        let mut next = Vec::from_iter(self.obstacles(request, u64::MAX));
        let mut seen = BTreeSet::new();
        while let Some(session) = next.pop() {
            if session == request.session {
                return true;
            }
            let place = self.places.get(&session).filter(|_| seen.insert(session));
            if let Some(place) = place
                && let Some(waiting) = self.waiting.get(place)
            {
                next.extend(self.obstacles(waiting, *place));
            }
        }
        false
    }

    pub fn is_empty(&self) -> bool {
        self.owners.is_empty() && self.waiting.is_empty()
    }

    pub(super) fn owners(&self) -> impl Iterator<Item = (Session, Arc<Owner>)> + '_ {
        self.owners.iter().map(|(id, owner)| (*id, owner.clone()))
    }

    pub(super) fn requests(&self) -> impl Iterator<Item = Arc<Waiting>> + '_ {
        self.waiting.values().cloned()
    }

    /// Restores a session's locks from a snapshot.
    pub(super) fn restore_owner(&mut self, session: Session, owner: Arc<Owner>) {
        for object in owner.held.keys() {
            self.add_holder(*object, session);
        }
        self.owners.insert(session, owner);
    }

    pub(super) fn restore_request(&mut self, waiting: &Waiting) {
        self.wait(waiting.clone());
        self.released = false;
    }
}

fn add(wanted: &mut Wanted, waiting: &Waiting) {
    for (object, mode) in &waiting.targets {
        *wanted.entry(*object).or_default() |= mode.bit();
    }
}

/// Commands. The lock manager detects changes by comparing pointers, so these methods take the
/// `Arc` and call `Arc::make_mut` only when they are about to write.
impl Locks {
    /// Chooses the locks that a request gets. `is_unchanged` tells whether a row is still as the
    /// session read it.
    pub(super) fn choose(
        &self,
        session: &Session,
        request: &LockRequest,
        is_unchanged: impl Fn(&LockTarget) -> bool,
    ) -> Result<ChosenLocks, Outcome> {
        let refused = |why| Err(Outcome::NotLocked(why));
        let is_free = self.free_for(session);
        let is_free = |choice: &Vec<LockTarget>| choice.iter().all(&is_free);

        let is_as_read = |choice: &Vec<LockTarget>| choice.iter().all(&is_unchanged);
        let choices = request.choices.iter();
        let (chosen, waits): (Vec<_>, bool) = match request.otherwise {
            IfLocked::Skip { wanted, enough } => {
                let wanted = usize::try_from(wanted).unwrap_or(usize::MAX);
                let free = choices.filter(|choice| is_free(choice) && is_as_read(choice));
                let chosen: Vec<_> = free.take(wanted).collect();
                if (chosen.len() as u64) < enough {
                    return refused(NotLocked::Taken);
                }
                (chosen, false)
            }
            IfLocked::Wait | IfLocked::Refuse => {
                if !choices.clone().all(is_as_read) {
                    return refused(NotLocked::Changed);
                }
                let waits = !choices.clone().all(is_free);
                if waits && request.otherwise == IfLocked::Refuse {
                    return refused(NotLocked::Taken);
                }
                (choices.collect(), waits)
            }
        };
        let targets = chosen.into_iter().flatten();
        let targets: Vec<_> = targets.map(|target| (target.object, target.mode)).collect();
        let held = self.owners.get(session).map_or(0, |o| o.held.len());
        if held + targets.len() > LOCKS_MAX {
            refused(NotLocked::TooMany)
        } else {
            Ok(ChosenLocks { targets, waits })
        }
    }

    /// Takes the chosen locks, or queues the request. `index` is the index of the log entry.
    pub(super) fn lock(
        self: &mut Arc<Self>,
        session: Session,
        request: &LockRequest,
        chosen: ChosenLocks,
        index: u64,
    ) -> Result<(), Outcome> {
        let ChosenLocks { targets, waits } = chosen;
        let LockRequest { pid, scope, .. } = *request;
        if !waits {
            Arc::make_mut(self).take(session, pid, scope, &targets, index);
            return Ok(());
        }
        let waiting = Waiting {
            session,
            pid,
            scope,
            targets,
        };
        if self.closes_circle(&waiting) {
            return Err(Outcome::NotLocked(NotLocked::Deadlock));
        }
        Arc::make_mut(self).wait(waiting);
        Ok(())
    }

    pub(super) fn unlock(self: &mut Arc<Self>, session: &Session, what: &Unlock) {
        if !self.knows(session) {
            return;
        }
        let locks = Arc::make_mut(self);
        match what {
            Unlock::Transaction => {
                locks.withdraw(session, |request| request.scope == LockScope::Transaction);
                locks.release(session, |_, held| held.transaction = 0);
            }
            Unlock::Some(objects) => {
                let objects: BTreeSet<_> = objects.iter().collect();
                locks.release(session, |object, held| {
                    if objects.contains(object) {
                        held.transaction = 0;
                    }
                });
            }
            Unlock::One(one, mode) => {
                locks.withdraw(session, |request| request.targets == [(*one, *mode)]);
                locks.release(session, |object, held| {
                    if object == one {
                        held.session &= !mode.bit();
                    }
                });
            }
            Unlock::Session => locks.release(session, |_, held| held.session = 0),
            Unlock::Request => locks.withdraw(session, |_| true),
        }
    }

    /// Releases the locks and the request of a session that has ended.
    pub(super) fn end_session(self: &mut Arc<Self>, session: &Session) {
        if self.knows(session) {
            Arc::make_mut(self).end(session);
        }
    }

    /// Ends the locks of all sessions with such a gateway, and returns these sessions.
    pub(super) fn end_gateways(
        self: &mut Arc<Self>,
        which: impl Fn(&Gateway) -> bool,
    ) -> Vec<Session> {
        let sessions = self.owners.keys().chain(self.places.keys());
        let sessions: BTreeSet<Session> = sessions
            .filter(|session| which(&session.gateway))
            .copied()
            .collect();
        sessions
            .iter()
            .for_each(|session| self.end_session(session));
        sessions.into_iter().collect()
    }

    /// Grants released locks to waiting requests, in the order of their arrival.
    pub(super) fn grant(self: &mut Arc<Self>, index: u64, signals: &mut Vec<Signal>) {
        if !self.released {
            return;
        }

        let locks = Arc::make_mut(self);
        locks.released = false;
        let mut wanted = Wanted::new();
        for (place, waiting) in locks.waiting.clone() {
            let Waiting {
                session,
                pid,
                scope,
                targets,
            } = &*waiting;
            let mut all = targets.iter();
            if all.any(|(object, mode)| locks.is_taken(session, object, *mode, &wanted)) {
                add(&mut wanted, &waiting);
                continue;
            }
            locks.waiting.remove(&place);
            locks.places.remove(session);
            locks.take(*session, *pid, *scope, targets, index);
            signals.push(Signal::Locked(*session));
        }
    }
}
