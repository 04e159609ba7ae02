//! The recent changes of one stream, and the watchers that they concern.
//!
//! A key range begins with parts that have one value, such as `team = 7`. For each list of such
//! parts there is a *route*, which indexes both the ranges and the retained changes by a hash of
//! the values. So a change finds its watchers, and a new range its changes, without looking at any
//! others. Ranges without such parts share one hash, and are tested one by one.
//!
//! A change within a range is a *hit*. A watcher stores only the time of its first hit, and fetches
//! the rows when it runs. So a slow watcher costs no memory, and an idle one needs no history.

use batch_executor::KeyRange;
use fault_injection::Bug;
use plan::ScalarExpr;
use repr::{Datum, Diff, Row, Timestamp};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::Notify;

/// Each route hashes every change. Ranges that would need a further one are tested one by one.
const ROUTES_MAX: usize = 32;
/// The hash of a row whose key cannot be computed. It hits every range of the route.
const ANY_KEY: u64 = 0;
const NO_HIT: Timestamp = Timestamp::MAX;

pub(super) type Update = (Timestamp, Row, Diff);

/// The ranges that one subscriber watches in one stream. Its times change only under the router's
/// lock.
pub(super) struct Watcher {
    id: u64,
    ranges: Arc<[KeyRange]>,
    /// The subscriber has the changes before this time.
    from: AtomicU64,
    first_hit: AtomicU64,
    wake: Arc<Notify>,
}

impl Watcher {
    pub fn ranges(&self) -> &Arc<[KeyRange]> {
        &self.ranges
    }

    pub fn first_hit(&self) -> Option<Timestamp> {
        Some(self.first_hit.load(Ordering::Acquire)).filter(|time| *time != NO_HIT)
    }
}

#[derive(Default)]
pub(super) struct Router {
    log: Log,
    routes: Vec<Route>,
    next_id: u64,
}

/// The retained changes, ordered by time and numbered since the stream began.
#[derive(Default)]
struct Log {
    updates: VecDeque<Update>,
    first_number: u64,
    bytes: usize,
    /// The log has all changes from this time on.
    lower: Timestamp,
}

impl Log {
    fn get(&self, number: u64) -> &Update {
        &self.updates[(number - self.first_number) as usize]
    }

    fn end(&self) -> u64 {
        self.first_number + self.updates.len() as u64
    }

    /// The number of the first change at or after a time.
    fn number_at(&self, time: Timestamp) -> u64 {
        self.first_number + self.updates.partition_point(|update| update.0 < time) as u64
    }
}

struct Route {
    parts: Arc<[ScalarExpr]>,
    /// By hash, watcher, and position among the watcher's ranges.
    ranges: BTreeMap<(u64, u64, usize), Arc<Watcher>>,
    /// The hashes and numbers of the retained changes.
    updates: BTreeSet<(u64, u64)>,
}

impl Route {
    /// A row has several hashes if the route begins with a `tsvector`.
    fn each_hash(parts: &[ScalarExpr], row: &Row, mut f: impl FnMut(u64)) {
        if KeyRange::each_key(parts, row, |key| f(hash(key.iter().copied()))).is_none() {
            f(ANY_KEY);
        }
    }

    fn hash_of_range(&self, range: &KeyRange) -> u64 {
        hash(range.equal_values().take(self.parts.len()))
    }

    /// The `numbers` whose changes have this hash and lie in the range.
    fn hits<'a>(
        &'a self,
        log: &'a Log,
        range: &'a KeyRange,
        hash: u64,
        numbers: Range<u64>,
    ) -> impl Iterator<Item = u64> + 'a {
        let found = self
            .updates
            .range((hash, numbers.start)..(hash, numbers.end));
        found.map(|(_, number)| *number).filter(move |number| {
            match self.parts.is_empty() || hash == ANY_KEY {
                true => range.contains(&log.get(*number).1),
                false => range.contains_candidate(&log.get(*number).1),
            }
        })
    }

    /// Indexes the changes from a number on, and wakes the watchers that they hit.
    fn deliver(&mut self, log: &Log, start: u64) {
        let mut hashes = BTreeSet::new();
        for number in start..log.end() {
            Route::each_hash(&self.parts, &log.get(number).1, |hash| {
                self.updates.insert((hash, number));
                hashes.insert(hash);
            });
        }
        for hash in hashes {
            let last = if hash == ANY_KEY { u64::MAX } else { hash };
            for ((.., position), watcher) in self.ranges.range((hash, 0, 0)..(last, u64::MAX, 0)) {
                let (earliest, from) = (log.get(start).0, watcher.from.load(Ordering::Relaxed));
                if watcher.first_hit().is_some_and(|hit| hit <= earliest) {
                    continue;
                }
                let start = if from > earliest {
                    log.number_at(from)
                } else {
                    start
                };
                if let Some(number) = self
                    .hits(log, &watcher.ranges[*position], hash, start..log.end())
                    .next()
                {
                    watcher
                        .first_hit
                        .fetch_min(log.get(number).0, Ordering::Release);
                    watcher.wake.notify_one();
                }
            }
        }
    }
}

/// Values that SQL takes for equal have the same hash.
fn hash<'a>(values: impl Iterator<Item = Datum<'a>>) -> u64 {
    let mut hasher = DefaultHasher::new();
    if Bug::NumericScalesRoutedApart.is_active() {
        return Row::pack(values).as_ref().hash64();
    }
    values.for_each(|value| value.hash(&mut hasher));
    hasher.finish().max(ANY_KEY + 1)
}

fn bytes_of(row: &Row) -> usize {
    size_of::<Update>() + row.heap_bytes()
}

impl Router {
    /// For a stream that has the changes from `lower` on.
    pub fn new(lower: Timestamp) -> Router {
        Router {
            log: Log {
                lower,
                ..Log::default()
            },
            ..Router::default()
        }
    }

    /// The memory of the retained changes, with their entries in the routes.
    pub fn bytes(&self) -> usize {
        let entries: usize = self.routes.iter().map(|route| route.updates.len()).sum();
        self.log.bytes + entries * size_of::<(u64, u64)>()
    }

    pub fn append(&mut self, updates: impl Iterator<Item = Update>) {
        let start = self.log.end();
        self.log
            .updates
            .extend(updates.inspect(|(_, row, _)| self.log.bytes += bytes_of(row)));
        self.routes
            .iter_mut()
            .for_each(|route| route.deliver(&self.log, start));
    }

    /// Forgets so many of the oldest changes.
    pub fn evict(&mut self, count: usize) {
        let log = &mut self.log;
        for (time, row, _) in log.updates.drain(..count) {
            for route in &mut self.routes {
                Route::each_hash(&route.parts, &row, |hash| {
                    route.updates.remove(&(hash, log.first_number));
                });
            }
            log.first_number += 1;
            log.bytes -= bytes_of(&row);
            log.lower = time.saturating_add(1);
        }
        if log.updates.len() < log.updates.capacity() / 4 {
            log.updates.shrink_to(2 * log.updates.len());
        }
    }

    /// Watches ranges for the changes from a time on, including those that have arrived already.
    pub fn add(
        &mut self,
        mut ranges: Arc<[KeyRange]>,
        from: Timestamp,
        wake: Arc<Notify>,
    ) -> Arc<Watcher> {
        for range in Arc::get_mut(&mut ranges).into_iter().flatten() {
            range.share_key(&self.route_for(range.equal_parts()).parts);
        }
        self.next_id += 1;
        let watcher = Arc::new(Watcher {
            id: self.next_id,
            ranges,
            from: from.into(),
            first_hit: NO_HIT.into(),
            wake,
        });
        for (position, range) in watcher.ranges.iter().enumerate() {
            let route = self.route_for(range.equal_parts());
            route.ranges.insert(
                (route.hash_of_range(range), watcher.id, position),
                Arc::clone(&watcher),
            );
        }
        if !Bug::NewRangesUnchecked.is_active() {
            self.advance(&watcher, from);
        }
        watcher
    }

    /// A watcher of other ranges in place of `old`.
    pub fn replace(
        &mut self,
        old: &Watcher,
        ranges: Arc<[KeyRange]>,
        from: Timestamp,
    ) -> Arc<Watcher> {
        // In this order, a route that both use is not built again.
        let new = self.add(ranges, from, Arc::clone(&old.wake));
        self.remove(old);
        new
    }

    pub fn remove(&mut self, watcher: &Watcher) {
        for (position, range) in watcher.ranges.iter().enumerate() {
            for route in &mut self.routes {
                route
                    .ranges
                    .remove(&(route.hash_of_range(range), watcher.id, position));
            }
        }
        self.routes.retain(|route| !route.ranges.is_empty());
    }

    /// Notes that the subscriber has the changes before `from`, and finds its next hit. Changes
    /// that are no longer known count as one.
    pub fn advance(&mut self, watcher: &Watcher, from: Timestamp) {
        let numbers = self.log.number_at(from)..self.log.end();
        let first_hit = if from < self.log.lower && !watcher.ranges.is_empty() {
            from
        } else if numbers.is_empty() {
            NO_HIT
        } else {
            self.hits(watcher, numbers)
                .filter_map(|mut of_range| of_range.next())
                .min()
                .map_or(NO_HIT, |number| self.log.get(number).0)
        };
        watcher.from.store(from, Ordering::Relaxed);
        watcher.first_hit.store(first_hit, Ordering::Release);
    }

    /// The watcher's hits at these times, in order. `None` if they are no longer known.
    pub fn changes(&self, watcher: &Watcher, times: Range<Timestamp>) -> Option<Vec<Update>> {
        (times.start >= self.log.lower).then(|| {
            let numbers = self.log.number_at(times.start)..self.log.number_at(times.end);
            let mut numbers = Vec::from_iter(self.hits(watcher, numbers).flatten());
            // Ranges may overlap.
            numbers.sort_unstable();
            numbers.dedup();
            numbers
                .into_iter()
                .map(|number| self.log.get(number).clone())
                .collect()
        })
    }

    /// Ascending lists of numbers, which together are the watcher's hits.
    fn hits<'a>(
        &'a self,
        watcher: &'a Watcher,
        numbers: Range<u64>,
    ) -> impl Iterator<Item = impl Iterator<Item = u64>> {
        watcher.ranges.iter().flat_map(move |range| {
            let route = self
                .position(range.equal_parts())
                .or_else(|| self.position(&[]));
            let route = &self.routes[route.expect("a watched range has a route")];
            [route.hash_of_range(range), ANY_KEY]
                .map(|hash| route.hits(&self.log, range, hash, numbers.clone()))
        })
    }

    fn position(&self, parts: &[ScalarExpr]) -> Option<usize> {
        self.routes.iter().position(|route| *route.parts == *parts)
    }

    fn route_for(&mut self, parts: &[ScalarExpr]) -> &mut Route {
        if let Some(position) = self.position(parts) {
            return &mut self.routes[position];
        }
        if self.routes.len() >= ROUTES_MAX && !parts.is_empty() {
            return self.route_for(&[]);
        }
        let mut route = Route {
            parts: parts.into(),
            ranges: BTreeMap::new(),
            updates: BTreeSet::new(),
        };
        route.deliver(&self.log, self.log.first_number);
        self.routes.push(route);
        self.routes.last_mut().expect("it was just added")
    }
}
