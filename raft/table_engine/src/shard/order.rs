//! Rows in SQL order by some columns.
//!
//! A batch stores its rows sorted by their bytes. The first query that needs the order of an index
//! sorts the row numbers. The result is stored with the batch, and a merge creates it for its
//! output as well. Nodes may have different ones, because they do not affect the contents.

use std::cmp::Ordering;
use std::ops::Bound;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use repr::{Datum, Diff, RowPacker, RowRef, Timestamp, order_prefix, prefix_is_exact};

use super::Layout;
use super::Shard;
use super::batch::Batch;

/// Larger batches are sorted in parts, and sorting stops between parts if the query no longer
/// waits.
const SORTED_AT_ONCE: usize = 1 << 17;
/// Number of these parts.
const SORTED_PARTS: usize = 256;
/// Number of rows processed between two calls of a [`KeepRunning`].
const CHECK_ROWS: usize = 1 << 14;

/// Returns whether the query still waits for the result.
pub type KeepRunning<'a> = &'a dyn Fn() -> bool;

/// The orders of a batch that queries have requested.
#[derive(Debug, Default)]
pub(super) struct SortOrderCache(Mutex<Vec<Arc<LazyOrder>>>);

#[derive(Debug)]
struct LazyOrder {
    columns: Vec<usize>,
    order: OnceLock<Order>,
    /// Held while the rows are being sorted.
    making: Mutex<()>,
    /// Whether a query has used it.
    used: AtomicBool,
}

/// The rows of one batch in the order of some columns.
#[derive(Debug)]
struct Order {
    /// The sort prefix of each row's value in the first column, in the same order as `rows`.
    prefixes: Box<[u64]>,
    /// The sorted row numbers.
    rows: Box<[u32]>,
}

impl SortOrderCache {
    fn get(&self, columns: &[usize]) -> Arc<LazyOrder> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(found) = all.iter().find(|lazy| lazy.columns == columns) {
            return Arc::clone(found);
        }
        let lazy = Arc::new(LazyOrder {
            columns: columns.to_vec(),
            order: OnceLock::new(),
            making: Mutex::new(()),
            used: AtomicBool::new(false),
        });
        all.push(Arc::clone(&lazy));
        lazy
    }

    pub(super) fn is_empty(&self) -> bool {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.is_empty()
    }

    /// The columns of the orders that queries have used.
    fn used(&self) -> Vec<Vec<usize>> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let used = all.iter().filter(|lazy| lazy.used.load(Relaxed));
        used.map(|lazy| lazy.columns.clone()).collect()
    }

    pub fn heap_bytes(&self) -> usize {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let made = all.iter().filter_map(|lazy| lazy.order.get());
        made.map(|order| size_of_val(&*order.prefixes) + size_of_val(&*order.rows))
            .sum()
    }
}

impl LazyOrder {
    /// Sorts the rows unless that was already done. Returns false if the query no longer waits.
    fn make(&self, batch: &Batch, layout: &Layout, go_on: KeepRunning<'_>) -> bool {
        if self.order.get().is_some() {
            return true;
        }
        let _making = self.making.lock().unwrap_or_else(PoisonError::into_inner);
        if self.order.get().is_some() {
            return true;
        }
        let order = Order::new(batch, layout, &self.columns, go_on);
        order.is_some_and(|order| self.order.set(order).is_ok())
    }
}

impl Order {
    fn new(
        batch: &Batch,
        layout: &Layout,
        columns: &[usize],
        go_on: KeepRunning<'_>,
    ) -> Option<Order> {
        let first = |row: u32| layout.column(batch.row(row as usize), columns[0]);
        let mut sorted: Vec<(u64, u32)> = Vec::with_capacity(batch.rows());
        for row in 0..batch.rows() {
            if row.is_multiple_of(CHECK_ROWS) && !go_on() {
                return None;
            }
            sorted.push((order_prefix(first(row as u32)), row as u32));
        }
        let is_exact =
            |row: u32| columns.len() == 1 && layout.has_one_type() && prefix_is_exact(first(row));
        let compare = |(left, l): &(u64, u32), (right, r): &(u64, u32)| {
            left.cmp(right).then_with(|| {
                let order = if *left != u64::MAX && is_exact(*l) {
                    Ordering::Equal
                } else {
                    let (l, r) = (batch.row(*l as usize), batch.row(*r as usize));
                    compare_columns(layout, columns, l, r)
                };
                order.then(l.cmp(r))
            })
        };
        let parts = if sorted.len() > SORTED_AT_ONCE {
            divide(&mut sorted)
        } else {
            vec![sorted.len()]
        };
        let mut rest = &mut sorted[..];
        for part in parts {
            if !go_on() {
                return None;
            }
            let (now, later) = rest.split_at_mut(part);
            now.sort_unstable_by(compare);
            rest = later;
        }
        let (prefixes, rows): (Vec<_>, Vec<_>) = sorted.into_iter().unzip();
        Some(Order {
            prefixes: prefixes.into(),
            rows: rows.into(),
        })
    }
}

/// Divides the entries into parts, the smallest prefixes first. Each part still has to be sorted.
/// Returns the lengths of the parts.
fn divide(entries: &mut Vec<(u64, u32)>) -> Vec<usize> {
    let every = entries.len() / (4 * SORTED_PARTS);
    let mut sample: Vec<u64> = entries.iter().step_by(every).map(|(p, _)| *p).collect();
    sample.sort_unstable();
    let bounds: Vec<u64> = sample.into_iter().skip(4).step_by(4).collect();
    let part = |prefix: u64| bounds.partition_point(|bound| *bound <= prefix);
    let mut lengths = vec![0; bounds.len() + 1];
    for (prefix, _) in &*entries {
        lengths[part(*prefix)] += 1;
    }
    let starts = lengths.iter().scan(0, |next, length| {
        *next += length;
        Some(*next - length)
    });
    let mut next: Vec<usize> = starts.collect();
    let mut divided = vec![(0, 0); entries.len()];
    for entry in &*entries {
        let next = &mut next[part(entry.0)];
        divided[*next] = *entry;
        *next += 1;
    }
    *entries = divided;
    lengths
}

fn compare_columns(
    layout: &Layout,
    columns: &[usize],
    left: RowRef<'_>,
    right: RowRef<'_>,
) -> Ordering {
    let value = |row, column: &usize| layout.column(row, *column);
    let columns = columns.iter();
    let mut orders = columns.map(|column| value(left, column).cmp(&value(right, column)));
    orders
        .find(|order| order.is_ne())
        .unwrap_or(Ordering::Equal)
}

/// One batch in the requested order.
struct Run {
    batch: Arc<Batch>,
    lazy: Arc<LazyOrder>,
    layout: Layout,
}

impl Run {
    fn order(&self) -> &Order {
        let order = self.lazy.order.get();
        order.expect("the batch was sorted before it was read")
    }

    fn row(&self, at: usize) -> usize {
        self.order().rows[at] as usize
    }

    /// Compares the first columns of the row at position `at` with a key.
    fn compare(&self, at: usize, key: &Key<'_>) -> Ordering {
        let prefix = self.order().prefixes[at];
        prefix.cmp(&key.prefix).then_with(|| {
            let skipped = usize::from(key.is_exact && self.layout.has_one_type());
            let row = self.batch.row(self.row(at));
            let columns = self.lazy.columns.iter().zip(key.values).skip(skipped);
            let value_of = |column: &usize| self.layout.column(row, *column);
            let mut orders = columns.map(|(column, value)| value_of(column).cmp(value));
            orders
                .find(|order| order.is_ne())
                .unwrap_or(Ordering::Equal)
        })
    }

    /// The first position whose row is not less than the key or, with `greater`, is greater.
    fn first(&self, key: &Key<'_>, greater: bool) -> usize {
        let (mut low, mut high) = (0, self.order().rows.len());
        while low < high {
            let middle = low + (high - low) / 2;
            match self.compare(middle, key) {
                Ordering::Less => low = middle + 1,
                Ordering::Equal if greater => low = middle + 1,
                Ordering::Equal | Ordering::Greater => high = middle,
            }
        }
        low
    }

    /// The positions between two keys.
    fn between(&self, (from, to): &Range<'_>) -> std::ops::Range<usize> {
        let first = match from {
            Bound::Included(key) => self.first(&Key::new(key), false),
            Bound::Excluded(key) => self.first(&Key::new(key), true),
            Bound::Unbounded => 0,
        };
        let last = match to {
            Bound::Included(key) => self.first(&Key::new(key), true),
            Bound::Excluded(key) => self.first(&Key::new(key), false),
            Bound::Unbounded => self.order().rows.len(),
        };
        first..last.max(first)
    }
}

/// Values for the first columns.
struct Key<'a> {
    values: &'a [Datum<'a>],
    prefix: u64,
    /// Whether an equal prefix means that the first value is equal.
    is_exact: bool,
}

impl<'a> Key<'a> {
    fn new(values: &'a [Datum<'a>]) -> Key<'a> {
        let first = values.first().copied().unwrap_or(Datum::Null);
        let prefix = order_prefix(first);
        Key {
            values,
            prefix,
            is_exact: prefix != u64::MAX && prefix_is_exact(first),
        }
    }
}

/// Bounds on the values of the first columns.
pub type Range<'a> = (Bound<&'a [Datum<'a>]>, Bound<&'a [Datum<'a>]>);

/// The rows of a shard at one time, in SQL order by some columns, with NULLs last. It owns the data
/// that it reads.
pub struct Ordered {
    ts: Timestamp,
    runs: Vec<Run>,
    layout: Layout,
}

impl Shard {
    /// How many rows [`Shard::ordered`] would have to sort first.
    pub(crate) fn unsorted_rows(&self, columns: &[usize]) -> usize {
        let unsorted = self
            .live()
            .iter()
            .filter(|batch| batch.orders().get(columns).order.get().is_none());
        unsorted.map(|batch| batch.rows()).sum()
    }

    /// The rows at `ts`, sorted by these columns, of which there must be at least one. The first
    /// use sorts the rows. Returns `None` if the query no longer waits.
    pub fn ordered(
        &self,
        columns: &[usize],
        ts: Timestamp,
        go_on: KeepRunning<'_>,
    ) -> Option<Ordered> {
        assert!(!columns.is_empty(), "an order has columns");
        let visible = |batch: &&Arc<Batch>| batch.time_min() <= ts && !batch.has_ended(ts);
        let runs = self.batches().iter().filter(visible).map(|batch| {
            let lazy = batch.orders().get(columns);
            lazy.used.store(true, Relaxed);
            lazy.make(batch, &self.layout, go_on).then(|| Run {
                lazy,
                batch: Arc::clone(batch),
                layout: self.layout.clone(),
            })
        });
        let runs = runs.collect::<Option<_>>()?;
        Some(Ordered {
            ts,
            runs,
            layout: self.layout.clone(),
        })
    }
}

/// Rows of a batch that an estimate looks at.
const SAMPLED_ROWS: usize = 64;

impl Ordered {
    /// About how many rows lie between two keys; 0 only if there is none. It leaves out old versions,
    /// of which a range that is often updated has many.
    pub fn estimate(&self, range: &Range<'_>) -> usize {
        let of_run = |run: &Run| {
            let places = run.between(range);
            if places.len() <= 2 * SAMPLED_ROWS {
                return places.len();
            }
            let sample = places.clone().step_by(places.len() / SAMPLED_ROWS);
            let visible = sample.clone().filter(|at| self.visible(run, *at).is_some());
            places.len() * (visible.count() + 1) / (sample.len() + 1)
        };
        self.runs.iter().map(of_run).sum()
    }

    /// Calls `see` with the rows that have these values in the first columns, until it returns
    /// false.
    pub fn find(&self, values: &[Datum<'_>], mut see: impl FnMut(RowRef<'_>, Diff) -> bool) {
        let key = Key::new(values);
        let mut found: Vec<(RowRef<'_>, Diff)> = vec![];
        let mut runs = 0;
        for run in &self.runs {
            let first = run.first(&key, false);
            let places = first..run.order().rows.len();
            let equal = places.take_while(|at| run.compare(*at, &key).is_eq());
            let before = found.len();
            found.extend(equal.filter_map(|at| self.visible(run, at)));
            runs += usize::from(found.len() > before);
        }
        if runs > 1 {
            parts::consolidate(&mut found);
        }
        let mut buffer = RowPacker::new();
        for (row, diff) in found {
            if !see(self.layout.whole(row, &mut buffer), diff) {
                return;
            }
        }
    }

    fn visible<'a>(&'a self, run: &'a Run, at: usize) -> Option<(RowRef<'a>, Diff)> {
        let row = run.row(at);
        let diff = run.batch.count_at(row, self.ts);
        (diff != 0).then(|| (run.batch.row(row), diff))
    }

    /// Calls `see` with the rows between two keys, in ascending or descending order. Rows with
    /// equal values are sorted by their bytes. Stops when `see` returns false or the query no
    /// longer waits.
    pub fn scan(
        &self,
        range: &Range<'_>,
        backwards: bool,
        go_on: KeepRunning<'_>,
        mut see: impl FnMut(RowRef<'_>, Diff) -> bool,
    ) {
        let next = |places: &std::ops::Range<usize>| {
            if backwards {
                places.end - 1
            } else {
                places.start
            }
        };
        let pass = |places: &mut std::ops::Range<usize>| {
            if backwards {
                places.end -= 1
            } else {
                places.start += 1
            }
        };
        // Old versions are passed without comparing them with the other runs.
        let pass_invisible = |run: &Run, places: &mut std::ops::Range<usize>| {
            while places.start < places.end
                && run.batch.count_at(run.row(next(places)), self.ts) == 0
            {
                pass(places);
            }
        };
        let mut left: Vec<_> = self
            .runs
            .iter()
            .map(|run| (run, run.between(range)))
            .collect();
        left.retain_mut(|(run, places)| {
            pass_invisible(run, places);
            places.start < places.end
        });
        let (mut passed, mut buffer) = (0usize, RowPacker::new());
        while !left.is_empty() {
            passed += 1;
            if passed.is_multiple_of(CHECK_ROWS) && !go_on() {
                return;
            }
            let mut least = 0;
            for i in 1..left.len() {
                let order = compare(
                    left[i].0,
                    next(&left[i].1),
                    left[least].0,
                    next(&left[least].1),
                );
                if (if backwards { order.reverse() } else { order }).is_lt() {
                    least = i;
                }
            }
            let (run, at) = (left[least].0, next(&left[least].1));
            let row = run.batch.row(run.row(at));
            let mut count: Diff = 0;
            for (other, places) in &mut left {
                if std::ptr::eq(*other, run) || compare(other, next(places), run, at).is_eq() {
                    let here = other.row(next(places));
                    count = count.wrapping_add(other.batch.count_at(here, self.ts));
                    pass(places);
                    pass_invisible(other, places);
                }
            }
            left.retain(|(_, places)| places.start < places.end);
            if count != 0 && !see(self.layout.whole(row, &mut buffer), count) {
                return;
            }
        }
    }
}

/// Compares two rows by the columns of the order, and then by their bytes.
fn compare(left: &Run, l: usize, right: &Run, r: usize) -> Ordering {
    let (first, second) = (left.order().prefixes[l], right.order().prefixes[r]);
    first.cmp(&second).then_with(|| {
        let (l, r) = (left.batch.row(left.row(l)), right.batch.row(right.row(r)));
        compare_columns(&left.layout, &left.lazy.columns, l, r).then_with(|| l.cmp(&r))
    })
}

impl Batch {
    /// Sorts the rows in every order that queries have used on the merged batches, because they are
    /// likely to use it again.
    pub(super) fn order_like<'a>(&self, layout: &Layout, merged: impl Iterator<Item = &'a Batch>) {
        let used = merged.flat_map(|batch| batch.orders().used());
        let wanted: std::collections::BTreeSet<Vec<usize>> = used.collect();
        for columns in wanted {
            self.orders().get(&columns).make(self, layout, &|| true);
        }
    }
}
