//! The operator behind reductions, top-k, distinct and threshold: it keeps one state per key and
//! processes one time after another.
//!
//! It relies on the total order of time. Updates wait until no earlier ones can arrive. From then
//! on, updates for the earliest time are applied to the states directly, so that loading a large
//! input does not store it twice. When the frontier has passed that time, the output changes of all
//! touched groups are emitted. A time before the dataflow's floor is not emitted: it becomes a part
//! of the floor's time (see `floor`).
//!
//! A group of a few rows has a state only while it is emitted: see `small`.

mod small;

use super::exchange::{Exchange, Exchangeable};
use crate::data::chunked_vec::{ChunkedVec, Items};
use crate::data::packed::Entry;
use crate::data::shape::key_hash;
use crate::data::types::*;
use crate::operator::floor::Floor;
use crate::operator::inbox::Inbox;
use crate::operator::ok_err::{Changes, demux};
use crate::pace::is_piece_spent;
use crate::pace::{self, SchedulerHandle};
use crate::trace::footprint::Footprint;
use hashbrown::HashTable;
use repr::{Row, RowRef};
use small::{Pushed, SmallGroup, SmallGroups};
use std::collections::BTreeMap;
use std::rc::Rc;
use timely::container::NoopBuilder;
use timely::dataflow::Stream;
use timely::dataflow::operators::Capability;
use timely::dataflow::operators::generic::Operator;

/// The state of a group and how it changes.
pub trait GroupLogic: 'static {
    /// A change of one group at one time.
    type Update: Exchangeable;
    type State: Default;

    fn key(update: &Self::Update) -> &Row;
    fn time(update: &Self::Update) -> T;
    fn apply(&mut self, state: &mut Self::State, update: Self::Update);
    /// Emits the difference between the group's output at `time` and the output emitted before.
    fn emit(&mut self, key: &Row, state: &mut Self::State, time: T, out: &mut Changes);
    /// As `emit`, for groups that take long: emits a part of it and takes what that cost off
    /// `steps`. Returns whether that was all. Until then the state is not changed otherwise.
    fn emit_part(
        &mut self,
        key: &Row,
        state: &mut Self::State,
        time: T,
        out: &mut Changes,
        steps: &mut usize,
    ) -> bool {
        *steps = steps.saturating_sub(1);
        self.emit(key, state, time, out);
        true
    }

    /// The update as a row and a change of its multiplicity, if small groups are to be kept as such
    /// rows. The output must then follow from the rows alone, and be short for a few rows.
    fn as_row<'a>(&self, _update: &'a Self::Update) -> Option<(RowRef<'a>, WideDiff)> {
        None
    }
    /// As `apply`, for what `as_row` has returned or a sum of that.
    fn apply_row(&mut self, _state: &mut Self::State, _row: RowRef<'_>, _diff: WideDiff) {
        unreachable!("no update is a row")
    }

    /// Bytes of a state beyond the size of its type. It is asked around every change.
    fn heap_bytes(_state: &Self::State) -> usize {
        0
    }
    /// Bytes that `heap_bytes` does not cover. They must not include states if there is `as_row`,
    /// because those of small groups are dropped without notice.
    fn kept_bytes(&self) -> usize {
        0
    }

    /// Whether an emitted state equals that of a group that does not exist, so that it can be
    /// removed.
    fn is_removable(state: &Self::State) -> bool;
}

/// Overhead of a row in an ordered map: its multiplicity and its share of the map.
const ENTRY_BYTES: usize = 64;

/// Bytes counted for a row in an ordered map.
pub fn kept_row_bytes(row: &Row) -> usize {
    ENTRY_BYTES + row.byte_len()
}

/// A hash table of groups.
///
/// A single large table takes long to rehash when it grows. So there are many small ones, and a
/// full one is split in two (extendible hashing).
struct Table<S> {
    shards: Vec<Shard<S>>,
    /// Maps the lowest bits of a hash to a shard. The number of entries is a power of two.
    directory: Vec<u32>,
    /// Total capacity of all shards.
    slots: usize,
}

struct Shard<S> {
    groups: HashTable<(Row, Group<S>)>,
    /// Number of low bits that all hashes in the shard have in common.
    depth: u32,
}

/// The number of groups that fills a table of 1024 slots.
const SHARD_GROUPS: usize = 896;
/// Maximum number of directory entries per shard. It limits the directory if someone chooses keys
/// with equal hashes; their shard then grows large instead.
const ENTRIES_MAX: usize = 1 << 10;

#[derive(Default)]
struct Group<S> {
    state: S,
    touched: bool,
}

fn hash_of<S>((key, _): &(Row, Group<S>)) -> u64 {
    key_hash(key.as_ref())
}

/// The bits used by the directory: neither those that select the worker, nor those that the shard's
/// own table uses.
fn bits_of(hash: u64) -> usize {
    (hash >> 24) as u32 as usize
}

impl<S> Table<S> {
    fn new() -> Self {
        let groups = HashTable::new();
        Table {
            slots: groups.num_buckets(),
            shards: vec![Shard { groups, depth: 0 }],
            directory: vec![0],
        }
    }

    fn shard(&self, hash: u64) -> usize {
        self.directory[bits_of(hash) & (self.directory.len() - 1)] as usize
    }

    /// Inserts a new group; returns whether that took long.
    fn insert(&mut self, hash: u64, key: Row, group: Group<S>) -> bool {
        let mut at = self.shard(hash);
        let shard = &self.shards[at];
        let may_be_divided = 1 << shard.depth < ENTRIES_MAX * self.shards.len();
        let is_full = shard.groups.len() >= SHARD_GROUPS && may_be_divided;
        if is_full {
            self.divide(at);
            at = self.shard(hash);
        }
        self.change(at, |groups| {
            groups.insert_unique(hash, (key, group), hash_of);
        });
        is_full
    }

    /// Changes a shard's table and updates `slots`.
    fn change<R>(
        &mut self,
        shard: usize,
        change: impl FnOnce(&mut HashTable<(Row, Group<S>)>) -> R,
    ) -> R {
        let groups = &mut self.shards[shard].groups;
        let before = groups.num_buckets();
        let result = change(groups);
        self.slots = self.slots - before + groups.num_buckets();
        result
    }

    /// Splits a shard in two by one more bit of the hashes.
    fn divide(&mut self, at: usize) {
        let depth = self.shards[at].depth;
        if 1 << depth == self.directory.len() {
            self.directory.extend_from_within(..);
        }
        let bit = 1 << depth;
        let new = self.shards.len() as u32;
        let with_bit = self.directory.iter_mut().enumerate();
        for (_, shard) in with_bit.filter(|(index, _)| index & bit != 0) {
            if *shard as usize == at {
                *shard = new;
            }
        }
        let old = &mut self.shards[at];
        old.depth += 1;
        let mut groups = HashTable::with_capacity(SHARD_GROUPS);
        let moves = |group: &mut (Row, Group<S>)| bits_of(hash_of(group)) & bit != 0;
        for group in old.groups.extract_if(moves) {
            groups.insert_unique(hash_of(&group), group, hash_of);
        }
        self.slots += groups.num_buckets();
        self.shards.push(Shard {
            groups,
            depth: depth + 1,
        });
    }

    fn get_mut(&mut self, hash: u64, key: &Row) -> Option<&mut (Row, Group<S>)> {
        let at = self.shard(hash);
        self.shards[at].groups.find_mut(hash, |(k, _)| k == key)
    }

    fn remove(&mut self, hash: u64, key: &Row) {
        let at = self.shard(hash);
        self.change(at, |groups| {
            if let Ok(entry) = groups.find_entry(hash, |(k, _)| k == key) {
                entry.remove();
                if groups.len() < groups.capacity() / 8 {
                    groups.shrink_to_fit(hash_of);
                }
            }
        });
    }

    fn bytes(&self) -> usize {
        self.slots * (size_of::<(Row, Group<S>)>() + 1)
    }
}

struct Groups<L: GroupLogic> {
    logic: L,
    /// A key is either here or in `small`.
    groups: Table<L::State>,
    /// Heap bytes of the keys and states in `groups`.
    heap_bytes: usize,
    small: SmallGroups,
    /// Keys with changes at the open time. One that has outgrown `small` meanwhile is listed twice.
    touched: ChunkedVec<Row>,
    /// Bytes of the touched keys that have not been emitted.
    touched_bytes: usize,
}

/// By its length, because clones of a key need not have the same capacity.
fn key_heap_bytes(key: &Row) -> usize {
    if key.byte_len() < size_of::<Row>() {
        0
    } else {
        key.byte_len()
    }
}

fn listed_bytes(key: &Row) -> usize {
    size_of::<Row>() + key_heap_bytes(key)
}

/// The state that a small group would have: its settled rows are emitted, its pending changes are
/// only applied.
fn restore<L: GroupLogic>(logic: &mut L, key: &Row, group: SmallGroup<'_>, time: T) -> L::State {
    let mut state = L::State::default();
    if !group.settled.is_empty() {
        for entry in group.settled {
            logic.apply_row(&mut state, entry.row, entry.count);
        }
        logic.emit(key, &mut state, time, &mut Changes::default());
    }
    for entry in group.pending {
        logic.apply_row(&mut state, entry.row, entry.count);
    }
    state
}

impl<L: GroupLogic> Groups<L> {
    /// Applies up to `PIECE` updates; returns whether there may be more.
    fn apply(&mut self, updates: &mut impl Iterator<Item = L::Update>) -> bool {
        for _ in 0..PIECE {
            let Some(update) = updates.next() else {
                return false;
            };
            if self.apply_one(update) {
                break;
            }
        }
        true
    }

    /// Applies one update; returns whether that took long.
    fn apply_one(&mut self, update: L::Update) -> bool {
        let key = L::key(&update);
        let hash = key_hash(key.as_ref());
        if let Some((_, group)) = self.groups.get_mut(hash, key) {
            if !std::mem::replace(&mut group.touched, true) {
                self.touched_bytes += listed_bytes(key);
                self.touched.push(key.clone());
            }
            self.heap_bytes -= L::heap_bytes(&group.state);
            self.logic.apply(&mut group.state, update);
            self.heap_bytes += L::heap_bytes(&group.state);
            return false;
        }
        let pushed = match self.logic.as_row(&update) {
            Some((row, diff)) => self.small.push(hash, key.as_ref(), Entry::new(row, diff)),
            None => Pushed::Refused,
        };
        match pushed {
            Pushed::First => self.touch(key),
            Pushed::Further => {}
            Pushed::Refused => return self.insert(hash, update),
        }
        false
    }

    fn touch(&mut self, key: &Row) {
        self.touched_bytes += listed_bytes(key);
        self.touched.push(key.clone());
    }

    /// Gives a state to the update's group, and applies the update; returns whether that took long.
    fn insert(&mut self, hash: u64, update: L::Update) -> bool {
        let key = L::key(&update).clone();
        self.touch(&key);
        let small = self.small.get(hash, key.as_ref()).unwrap_or_default();
        let mut state = restore(&mut self.logic, &key, small, L::time(&update));
        self.small.remove(hash, key.as_ref());
        self.logic.apply(&mut state, update);
        self.heap_bytes += key_heap_bytes(&key) + L::heap_bytes(&state);
        let touched = true;
        self.groups.insert(hash, key, Group { state, touched })
    }

    fn bytes(&self) -> usize {
        let states = self.groups.bytes() + self.heap_bytes + self.logic.kept_bytes();
        states + self.small.heap_bytes() + self.touched_bytes
    }

    /// Emits changes of a touched group at `time`; returns whether all are emitted.
    fn emit(&mut self, key: &Row, time: T, out: &mut Changes, steps: &mut usize) -> bool {
        let hash = key_hash(key.as_ref());
        match self.groups.get_mut(hash, key) {
            Some((_, group)) if group.touched => {
                self.heap_bytes -= L::heap_bytes(&group.state);
                group.touched = !(self.logic).emit_part(key, &mut group.state, time, out, steps);
                self.heap_bytes += L::heap_bytes(&group.state);
                if group.touched {
                    return false;
                }
                if L::is_removable(&group.state) {
                    self.heap_bytes -= key_heap_bytes(key) + L::heap_bytes(&group.state);
                    self.groups.remove(hash, key);
                }
            }
            Some(_) => *steps = steps.saturating_sub(1),
            None => {
                let group = self.small.get(hash, key.as_ref()).unwrap_or_default();
                let rows = group.settled.count() + group.pending.count();
                *steps = steps.saturating_sub(rows.max(1));
                if !group.pending.is_empty() {
                    let mut state = restore(&mut self.logic, key, group, time);
                    self.logic.emit(key, &mut state, time, out);
                    self.small.settle(hash, key.as_ref());
                }
            }
        }
        self.touched_bytes -= listed_bytes(key);
        true
    }
}

impl<L: GroupLogic> Drop for Groups<L> {
    fn drop(&mut self) {
        let shards = std::mem::take(&mut self.groups.shards).into_iter();
        pace::discard(shards.flat_map(|shard| shard.groups));
    }
}

/// The time in progress, and updates for later times.
struct Schedule<U> {
    /// The time whose updates are being applied, with all earlier ones that have not been emitted.
    open: Option<T>,
    /// Updates that arrived before their time was opened.
    due: Option<Items<U>>,
    /// Set when all updates of the open time have been applied: the groups whose changes are still
    /// to be emitted.
    closing: Option<Items<Row>>,
    /// The group of which only a part has been emitted.
    unfinished: Option<Row>,
    waiting: BTreeMap<T, ChunkedVec<U>>,
}

/// Updates or groups processed between two clock checks.
const PIECE: usize = 128;

impl<U> Default for Schedule<U> {
    fn default() -> Self {
        Schedule {
            open: None,
            due: None,
            closing: None,
            unfinished: None,
            waiting: BTreeMap::new(),
        }
    }
}

impl<U> Schedule<U> {
    /// Opens the earliest time with updates if no earlier ones can arrive; or closes the open time
    /// if no more updates can arrive for it.
    fn move_on(&mut self, lower: Option<T>, floor: T, touched: &mut ChunkedVec<Row>) -> bool {
        let has_passed = |time: T| lower.is_none_or(|lower| time < lower);
        match self.open {
            Some(time) if time < floor => self.open = Some(floor),
            Some(time) => {
                // Updates that arrived before the time was opened belong to it, too: without them,
                // the emitted output would be wrong.
                if let Some(more) = self
                    .waiting
                    .first_entry()
                    .filter(|more| *more.key() <= time)
                {
                    self.due = Some(more.remove().into_iter());
                } else if has_passed(time) {
                    self.closing = Some(std::mem::take(touched).into_iter());
                } else {
                    return false;
                }
            }
            None => {
                let first = self.waiting.first_key_value().map(|(time, _)| *time);
                // No update before the frontier can arrive any more, so the time at the frontier
                // may be opened.
                let Some(time) = first.filter(|time| lower.is_none_or(|lower| *time <= lower))
                else {
                    return false;
                };
                self.open = Some(time);
            }
        }
        true
    }

    fn earliest(&self) -> Option<T> {
        self.open
            .or_else(|| self.waiting.first_key_value().map(|(time, _)| *time))
    }

    /// Number of updates for times that are not open.
    fn waiting(&self) -> usize {
        self.waiting.values().map(ChunkedVec::len).sum()
    }
}

/// Maintains the output of `logic` for all groups of the stream.
pub fn maintain<'s, L: GroupLogic>(
    stream: Stream<'s, T, Vec<L::Update>>,
    logic: L,
    footprint: &Footprint,
    name: &str,
) -> (Rows<'s>, Rows<'s>) {
    let gauge = footprint.new_gauge();
    let dropped = footprint.dropped();
    let floor = Floor::building();
    let scope = stream.scope();
    let exchange = Exchange(|update: &L::Update| key_hash(L::key(update).as_ref()));
    let changes = stream.unary_frontier::<NoopBuilder<Changes>, _, _, _>(
        exchange,
        name,
        move |capability, info| {
            drop(capability);
            let scheduler =
                SchedulerHandle::new(&info.address, scope.activator_for(Rc::clone(&info.address)));
            let mut groups = Groups {
                logic,
                groups: Table::new(),
                heap_bytes: 0,
                small: SmallGroups::new(),
                touched: ChunkedVec::default(),
                touched_bytes: 0,
            };
            let mut inbox = Inbox::default();
            let mut current: Option<std::vec::IntoIter<L::Update>> = None;
            let mut schedule: Schedule<L::Update> = Schedule::default();
            let mut held: Option<Capability<T>> = None;
            move |(input, frontier), output| {
                inbox.receive(input);
                if dropped.get() {
                    inbox.clear();
                    current = None;
                    let forgotten = std::mem::take(&mut schedule);
                    pace::discard(forgotten.waiting.into_values().flatten());
                }
                let lower = frontier.frontier().first().copied();
                let mut ship = |out: &mut Changes, held: &Option<Capability<T>>| {
                    if !out.is_empty() {
                        let capability = held.as_ref().expect("held while a time is open");
                        output.session_with_builder(capability).give_container(out);
                        *out = Changes::default();
                    }
                };
                let mut out = Changes::default();
                let mut slice = scheduler.begin();
                let is_behind = loop {
                    if !slice.may_continue() {
                        break true;
                    }
                    if let (Some(closing), Some(time)) = (&mut schedule.closing, schedule.open) {
                        let mut steps = PIECE;
                        let is_closed = loop {
                            if steps == 0 || is_piece_spent() {
                                break false;
                            }
                            let next = schedule.unfinished.take().or_else(|| closing.next());
                            let Some(key) = next else {
                                break true;
                            };
                            if !groups.emit(&key, time, &mut out, &mut steps) {
                                schedule.unfinished = Some(key);
                            }
                            if out.is_full() {
                                ship(&mut out, &held);
                            }
                        };
                        if is_closed {
                            ship(&mut out, &held);
                            (schedule.closing, schedule.open) = (None, None);
                        }
                    } else if let Some(due) = &mut schedule.due {
                        if !groups.apply(due) {
                            schedule.due = None;
                        }
                    } else if let Some(updates) = &mut current {
                        // Apply updates of the open time directly, so that loading a large input
                        // does not store it twice.
                        let mut of_open_time = std::iter::from_fn(|| {
                            loop {
                                let update = updates.next()?;
                                let time = L::time(&update);
                                if schedule.open.is_some_and(|open| time <= open) {
                                    return Some(update);
                                }
                                schedule.waiting.entry(time).or_default().push(update);
                            }
                        });
                        if !groups.apply(&mut of_open_time) {
                            current = None;
                        }
                    } else if let Some((capability, updates)) = inbox.next() {
                        if held.as_ref().is_none_or(|h| capability.time() < h.time()) {
                            held = Some(capability.retain(0));
                        }
                        current = Some(updates.into_iter());
                    } else if !schedule.move_on(lower, floor.get(), &mut groups.touched) {
                        break false;
                    }
                };
                ship(&mut out, &held);
                scheduler.end(is_behind);
                let waiting = schedule.waiting() + inbox.len();
                gauge.set(groups.bytes() + waiting * size_of::<L::Update>());
                let next = current
                    .as_ref()
                    .and_then(|updates| updates.as_slice().iter().map(L::time).min());
                match (schedule.earliest().into_iter().chain(next).min(), &mut held) {
                    (Some(time), Some(capability)) => {
                        let time = time.max(*capability.time());
                        capability.downgrade(&time);
                    }
                    (Some(_), None) => unreachable!("held while updates wait"),
                    (None, _) => held = None,
                }
            }
        },
    );
    demux(changes, name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;
    use std::rc::Rc;
    use timely::dataflow::operators::{Input, Probe};

    /// Records the sum of a group whenever output is requested.
    struct Sum(Rc<RefCell<Vec<(T, i64)>>>);

    impl GroupLogic for Sum {
        type Update = (Row, T, i64);
        type State = i64;

        fn key(update: &Self::Update) -> &Row {
            &update.0
        }

        fn time(update: &Self::Update) -> T {
            update.1
        }

        fn apply(&mut self, state: &mut i64, update: Self::Update) {
            *state += update.2;
        }

        fn emit(&mut self, _: &Row, state: &mut i64, time: T, _: &mut Changes) {
            self.0.borrow_mut().push((time, *state));
        }

        fn is_removable(state: &i64) -> bool {
            *state == 0
        }
    }

    #[test]
    fn groups_are_found_however_many_there_are() {
        let mut table: Table<i64> = Table::new();
        let row = |n: i64| Row::pack_slice(&[repr::Datum::Int64(n)]);
        let hash = |key: &Row| key_hash(key.as_ref());
        const GROUPS: i64 = 20_000;
        for n in 0..GROUPS {
            let group = Group {
                state: n,
                touched: false,
            };
            assert!(table.get_mut(hash(&row(n)), &row(n)).is_none());
            table.insert(hash(&row(n)), row(n), group);
        }
        for n in (0..GROUPS).filter(|n| n % 10 > 0) {
            table.remove(hash(&row(n)), &row(n));
        }
        for n in 0..GROUPS {
            let found = table.get_mut(hash(&row(n)), &row(n));
            let state = found.map(|(_, group)| group.state);
            assert_eq!(state, (n % 10 == 0).then_some(n));
        }
        assert!(table.shards.len() > 20);
        let slots = table.shards.iter().map(|shard| shard.groups.num_buckets());
        assert_eq!(table.slots, slots.sum::<usize>());
    }

    #[test]
    fn updates_at_the_frontier_are_not_emitted_at_an_earlier_time() {
        let emitted = timely::execute_directly(|worker| {
            let emitted = Rc::new(RefCell::new(vec![]));
            let logic = Sum(Rc::clone(&emitted));
            let (mut input, probe) = worker.dataflow::<T, _, _>(|scope| {
                let (input, stream) = scope.new_input::<Vec<(Row, T, i64)>>();
                let (rows, _) = maintain(stream, logic, &Footprint::default(), "sums");
                (input, rows.probe().0)
            });
            // The first update waits for the frontier; by then the second one has arrived, too.
            input.send((Row::default(), 5, 1));
            input.flush();
            worker.step();
            input.advance_to(6);
            input.send((Row::default(), 6, 1));
            input.flush();
            worker.step();
            input.advance_to(7);
            worker.step_while(|| probe.less_than(&7));
            emitted.take()
        });
        assert_eq!(emitted, [(5, 1), (6, 2)]);
    }

    #[test]
    fn each_time_is_emitted_once_with_all_its_updates() {
        let emitted = timely::execute_directly(|worker| {
            let emitted = Rc::new(RefCell::new(vec![]));
            let logic = Sum(Rc::clone(&emitted));
            let (mut input, probe) = worker.dataflow::<T, _, _>(|scope| {
                let (input, stream) = scope.new_input::<Vec<(Row, T, i64)>>();
                let (rows, _) = maintain(stream, logic, &Footprint::default(), "sums");
                (input, rows.probe().0)
            });
            // The first update arrives while the frontier is below its time, the second when the
            // frontier has reached it.
            input.send((Row::default(), 5, 1));
            input.flush();
            worker.step();
            input.advance_to(5);
            worker.step();
            input.send((Row::default(), 5, -1));
            input.send((Row::default(), 6, 1));
            input.advance_to(7);
            worker.step_while(|| probe.less_than(&7));
            emitted.take()
        });
        assert_eq!(emitted, [(5, 0), (6, 1)]);
    }
}
