//! Rows in SQL order by some columns or expressions.
//!
//! A batch stores its rows sorted by their bytes. The first query that needs the order of an index
//! sorts the row numbers, which the batch then [keeps](super::index_cache). The order of a computed
//! index has only the rows that pass its filter, and keeps the values of their keys.

use std::cell::Cell;
use std::cmp::Ordering;
use std::ops::Bound;
use std::sync::Arc;

use plan::KeyOutcome;
use repr::{Datum, Diff, RowList, RowPacker, RowRef, Timestamp, order_prefix, prefix_is_exact};

use super::batch::Batch;
use super::tree_key::{ComputedKey, KeyColumn};
use super::{Layout, Shard, TreeKey};

/// Larger batches are sorted in parts, and sorting stops between parts if the query no longer
/// waits.
const SORTED_AT_ONCE: usize = 1 << 17;
/// Number of these parts.
const SORTED_PARTS: usize = 256;
/// Number of rows processed between two calls of a [`KeepRunning`].
pub(super) const CHECK_ROWS: usize = 1 << 14;

/// Returns whether the query still waits for the result.
pub type KeepRunning<'a> = &'a dyn Fn() -> bool;

/// The rows of one batch in the order of some columns.
#[derive(Debug)]
pub(super) struct Order {
    /// The sort prefix of each row's value in the first column, in the same order as `rows`.
    prefixes: Box<[u64]>,
    /// The sorted row numbers.
    rows: Box<[u32]>,
    /// The keys of a computed index, in the same order.
    keys: Option<RowList>,
    /// The numbers of the rows whose keys cannot be computed.
    failed: Box<[u32]>,
    /// Where the values of a key are: in a row of `keys`, or else in one of the batch.
    columns: Box<[KeyColumn]>,
}

impl Order {
    /// Returns `None` if the query no longer waits.
    pub fn new(
        batch: &Batch,
        layout: &Layout,
        key: &TreeKey,
        go_on: KeepRunning<'_>,
    ) -> Option<Order> {
        if let TreeKey::Computed(key) = key {
            return Order::computed(batch, key, go_on);
        }
        let row = |number| batch.row(number as usize);
        Order::sorted(batch.rows(), row, key.key_columns(), layout, go_on)
    }

    fn computed(batch: &Batch, key: &ComputedKey, go_on: KeepRunning<'_>) -> Option<Order> {
        let (mut keys, mut numbers, mut failed) = (RowList::new(), vec![], vec![]);
        let mut values = RowPacker::new();
        for number in 0..batch.rows() {
            go_on().then_some(())?;
            match key.evaluate(batch.row(number), &mut values) {
                KeyOutcome::Key => {
                    keys.push(values.as_row_ref());
                    numbers.push(number as u32);
                }
                KeyOutcome::FilteredOut => {}
                KeyOutcome::Error => failed.push(number as u32),
            }
        }
        let (parts, plain) = (
            Vec::from_iter(0..key.index().key().len()),
            Layout::default(),
        );
        let (parts, row) = (TreeKey::ordered_by(&parts, &plain), |at| {
            keys.get(at as usize)
        });
        let mut order = Order::sorted(keys.len(), row, parts.key_columns(), &plain, go_on)?;
        let sorted_keys = order.keys.insert(RowList::new());
        for at in &mut order.rows {
            sorted_keys.push(row(*at));
            *at = numbers[*at as usize];
        }
        order.failed = failed.into();
        Some(order)
    }

    /// Sorts the numbers below `count` by some columns of their rows.
    fn sorted<'a>(
        count: usize,
        row: impl Fn(u32) -> RowRef<'a>,
        columns: &'a [KeyColumn],
        layout: &Layout,
        go_on: KeepRunning<'_>,
    ) -> Option<Order> {
        let first = |number: u32| columns[0].value(row(number));
        let (mut sorted, mut buffer) = (Vec::with_capacity(count), vec![]);
        for number in 0..count {
            if number.is_multiple_of(CHECK_ROWS) && !go_on() {
                return None;
            }
            sorted.push((
                sort_prefix(first(number as u32), &mut buffer),
                number as u32,
            ));
        }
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
            sort_by_columns(now, &row, columns, layout.has_one_type(), &mut buffer);
            rest = later;
        }
        let (prefixes, rows): (Vec<_>, Vec<_>) = sorted.into_iter().unzip();
        Some(Order {
            prefixes: prefixes.into(),
            rows: rows.into(),
            keys: None,
            failed: Box::default(),
            columns: columns.into(),
        })
    }

    pub fn heap_bytes(&self) -> usize {
        let keys = self.keys.as_ref().map_or(0, RowList::heap_bytes);
        size_of_val(&*self.prefixes) + size_of_val(&*self.rows) + size_of_val(&*self.failed) + keys
    }
}

/// Like [`order_prefix`], which is the same for all values of some scalar types. These get the first
/// bytes of their sort keys.
#[inline]
fn sort_prefix(value: Datum<'_>, buffer: &mut Vec<u8>) -> u64 {
    let needs_encoding = matches!(
        value,
        Datum::Float32(_)
            | Datum::Float64(_)
            | Datum::Numeric(_)
            | Datum::Decimal(_)
            | Datum::Interval(_)
            | Datum::Inet(_)
            | Datum::TsVector(_)
            | Datum::TsQuery(_)
            | Datum::Range(_)
            | Datum::Multirange(_)
            | Datum::TimeTz(_)
            | Datum::Citext(_)
    );
    if !needs_encoding {
        return order_prefix(value);
    }
    buffer.clear();
    sort_key::push(value, buffer);
    order_prefix(Datum::Bytes(buffer))
}

/// Sorts row numbers, each of which comes with the sort prefix of its first column.
///
/// The prefixes decide first. Rows with the same value in that column are then sorted by the prefixes
/// of the next one, and so on. So a column is decoded once per row, and not for each comparison, even
/// if the key begins with a column of few values, such as a tenant.
fn sort_by_columns<'a>(
    entries: &mut [(u64, u32)],
    row: &impl Fn(u32) -> RowRef<'a>,
    columns: &'a [KeyColumn],
    has_one_type: bool,
    buffer: &mut Vec<u8>,
) {
    entries.sort_unstable();
    let value = |column: usize, number: u32| columns[column].value(row(number));
    let ties = entries.chunk_by_mut(|left, right| left.0 == right.0);
    for tied in ties.filter(|tied| tied.len() > 1) {
        let (prefix, first) = (tied[0].0, value(0, tied[0].1));
        let has_one_value = has_one_type && prefix != u64::MAX && prefix_is_exact(first)
            || (tied[1..].iter()).all(|(_, number)| value(0, *number).cmp(&first).is_eq());
        if !has_one_value {
            tied.sort_unstable_by(|(_, l), (_, r)| {
                compare_columns(columns, row(*l), row(*r)).then(l.cmp(r))
            });
        } else if columns.len() > 1 {
            for (next_prefix, number) in &mut *tied {
                *next_prefix = sort_prefix(value(1, *number), buffer);
            }
            sort_by_columns(tied, row, &columns[1..], has_one_type, buffer);
            tied.iter_mut().for_each(|entry| entry.0 = prefix);
        }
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

fn compare_columns(columns: &[KeyColumn], left: RowRef<'_>, right: RowRef<'_>) -> Ordering {
    let columns = columns.iter();
    let mut orders = columns.map(|column| column.value(left).cmp(&column.value(right)));
    orders
        .find(|order| order.is_ne())
        .unwrap_or(Ordering::Equal)
}

/// One batch in the requested order.
struct Run {
    batch: Arc<Batch>,
    order: Arc<Order>,
    /// See [`Layout::has_one_type`].
    has_one_type: bool,
}

impl Run {
    fn row(&self, at: usize) -> usize {
        self.order.rows[at] as usize
    }

    /// The row that has the values of the key at position `at`.
    fn key_row(&self, at: usize) -> RowRef<'_> {
        match &self.order.keys {
            Some(keys) => keys.get(at),
            None => self.batch.row(self.row(at)),
        }
    }

    /// Compares the first columns of the row at position `at` with a key.
    #[inline]
    fn compare(&self, at: usize, key: &Key<'_>) -> Ordering {
        if key.values.is_empty() {
            return Ordering::Equal;
        }
        let by_prefix = self.order.prefixes[at].cmp(&key.prefix);
        let skipped = usize::from(key.is_exact && self.has_one_type);
        // The row is seldom in a cache.
        if by_prefix.is_ne() || skipped == key.values.len() {
            return by_prefix;
        }
        let row = self.key_row(at);
        let columns = self.order.columns.iter().zip(key.values).skip(skipped);
        let mut orders = columns.map(|(column, value)| column.value(row).cmp(value));
        orders
            .find(|order| order.is_ne())
            .unwrap_or(Ordering::Equal)
    }

    /// The first position whose prefix is not less than that of a key. If keys ascend with time, most batches lie
    /// entirely on one side of it.
    fn first_with_prefix(&self, key: &Key<'_>) -> usize {
        match &*self.order.prefixes {
            _ if key.values.is_empty() => 0,
            [first, ..] if *first >= key.prefix => 0,
            all @ [.., last] if *last < key.prefix => all.len(),
            all => all.partition_point(|prefix| *prefix < key.prefix),
        }
    }

    /// The positions between two keys.
    fn between(&self, (from, to): &Bounds<'_>) -> std::ops::Range<usize> {
        let is_before = |at| match from {
            Bound::Included(key) => self.compare(at, key).is_lt(),
            Bound::Excluded(key) => self.compare(at, key).is_le(),
            Bound::Unbounded => false,
        };
        let is_within = |at| match to {
            Bound::Included(key) => self.compare(at, key).is_le(),
            Bound::Excluded(key) => self.compare(at, key).is_lt(),
            Bound::Unbounded => true,
        };
        let len = self.order.rows.len();
        let least = match from {
            Bound::Included(key) | Bound::Excluded(key) => self.first_with_prefix(key),
            Bound::Unbounded => 0,
        };
        let first = gallop(least..len, is_before);
        first..gallop(first..len, is_within)
    }
}

/// As [`partition_point`], in growing steps from the start: most ranges, and most ties of prefixes, are short.
#[inline]
fn gallop(positions: std::ops::Range<usize>, holds: impl Fn(usize) -> bool) -> usize {
    let (first, mut step) = (positions.start, 1);
    while first + step <= positions.end && holds(first + step - 1) {
        step *= 2;
    }
    partition_point(first + step / 2..positions.end.min(first + step - 1), holds)
}

/// The first position for which `holds` is false.
fn partition_point(positions: std::ops::Range<usize>, holds: impl Fn(usize) -> bool) -> usize {
    let (mut low, mut high) = (positions.start, positions.end);
    while low < high {
        let middle = low + (high - low) / 2;
        if holds(middle) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    low
}

type Bounds<'a> = (Bound<Key<'a>>, Bound<Key<'a>>);

fn bounds<'a>((from, to): &Range<'a>) -> Bounds<'a> {
    (from.map(Key::new), to.map(Key::new))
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
        let prefix = sort_prefix(first, &mut vec![]);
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
pub(crate) struct Ordered {
    ts: Timestamp,
    runs: Vec<Run>,
    layout: Layout,
}

impl Shard {
    /// How many rows [`Shard::ordered`] would have to sort first.
    pub(crate) fn unsorted_rows(&self, key: &TreeKey) -> usize {
        let unsorted = self.live().iter().filter(|batch| !batch.orders().has(key));
        unsorted.map(|batch| batch.rows()).sum()
    }

    /// The rows at `ts`, sorted by the key, which must have at least one column. The first use sorts
    /// the rows. Returns `None` if the query no longer waits.
    pub(crate) fn ordered(
        &self,
        key: &TreeKey,
        ts: Timestamp,
        go_on: KeepRunning<'_>,
    ) -> Option<Ordered> {
        assert!(*key != TreeKey::Hashed, "an order has columns");
        let visible = |batch: &&Arc<Batch>| batch.time_min() <= ts && !batch.has_ended(ts);
        let runs = self.batches().iter().filter(visible).map(|batch| {
            let sort = || Order::new(batch, &self.layout, key, go_on);
            Some(Run {
                order: batch.orders().get(key, sort)?,
                batch: Arc::clone(batch),
                has_one_type: self.layout.has_one_type(),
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

/// A scan that passes fewer deleted rows does not count them: they cost less than the shared counter.
const SKIPPED_MIN: usize = 16;

/// Rows of a batch that an estimate looks at.
const SAMPLED_ROWS: usize = 64;

impl Ordered {
    /// Whether a row whose key cannot be computed has been inserted and not deleted.
    pub fn has_failed_rows(&self) -> bool {
        let counts = self.runs.iter().flat_map(|run| {
            let failed = run.order.failed.iter();
            failed.map(|row| run.batch.count_at(*row as usize, self.ts))
        });
        counts.fold(0, Diff::wrapping_add) != 0
    }

    /// About how many rows lie between two keys; 0 only if there is none. It leaves out old versions,
    /// of which a range that is often updated has many.
    pub fn estimate(&self, range: &Range<'_>) -> usize {
        let bounds = bounds(range);
        let of_run = |run: &Run| {
            let places = run.between(&bounds);
            let has_no_old_versions = run.batch.only_adds() && run.batch.time_max() <= self.ts;
            if has_no_old_versions || places.len() <= 2 * SAMPLED_ROWS {
                return places.len();
            }
            let sample = places.clone().step_by(places.len() / SAMPLED_ROWS);
            let visible = sample.clone().filter(|at| self.is_visible(run, *at));
            places.len() * (visible.count() + 1) / (sample.len() + 1)
        };
        self.runs.iter().map(of_run).sum()
    }

    fn is_visible(&self, run: &Run, at: usize) -> bool {
        run.batch.count_at(run.row(at), self.ts) != 0
    }

    /// Calls `see` with the rows between two keys, in ascending or descending order. Rows with
    /// equal values are sorted by their bytes. Stops when `see` returns false or the query no
    /// longer waits.
    pub fn scan(
        &self,
        range: &Range<'_>,
        backwards: bool,
        go_on: KeepRunning<'_>,
        see: impl FnMut(RowRef<'_>, Diff) -> bool,
    ) {
        let skipped = Cell::new(0);
        self.merge_runs(range, backwards, go_on, &skipped, see);
        if skipped.get() >= SKIPPED_MIN {
            self.runs[0].batch.add_skipped(skipped.get());
        }
    }

    fn merge_runs(
        &self,
        range: &Range<'_>,
        backwards: bool,
        go_on: KeepRunning<'_>,
        skipped: &Cell<usize>,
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
            while places.start < places.end && !self.is_visible(run, next(places)) {
                pass(places);
                skipped.update(|rows| rows + 1);
            }
        };
        let bounds = bounds(range);
        let with_rows = self.runs.iter().filter_map(|run| {
            let mut places = run.between(&bounds);
            pass_invisible(run, &mut places);
            (places.start < places.end).then_some((run, places))
        });
        let mut left: Vec<_> = with_rows.collect();
        // The rows of one whole key differ only in their bytes, so their keys are not decoded.
        let is_one_key = matches!((range, &left[..]),
            ((Bound::Included(from), Bound::Included(to)), [(run, _), _, ..])
            if from == to && from.len() == run.order.columns.len());
        let compare = if is_one_key { compare_bytes } else { compare };
        let (mut passed, mut buffer) = (0usize, RowPacker::new());
        while !left.is_empty() {
            passed += 1;
            if passed.is_multiple_of(CHECK_ROWS) && !go_on() {
                return;
            }
            let (mut least, mut has_equals) = (0, false);
            for i in 1..left.len() {
                let order = compare(
                    left[i].0,
                    next(&left[i].1),
                    left[least].0,
                    next(&left[least].1),
                );
                match if backwards { order.reverse() } else { order } {
                    Ordering::Less => (least, has_equals) = (i, false),
                    Ordering::Equal => has_equals = true,
                    Ordering::Greater => {}
                }
            }
            let (run, at) = (left[least].0, next(&left[least].1));
            let row = run.batch.row(run.row(at));
            let mut count: Diff = 0;
            for (other, places) in &mut left {
                if std::ptr::eq(*other, run)
                    || has_equals && compare(other, next(places), run, at).is_eq()
                {
                    let here = other.row(next(places));
                    count = count.wrapping_add(other.batch.count_at(here, self.ts));
                    pass(places);
                    pass_invisible(other, places);
                }
            }
            left.retain(|(_, places)| places.start < places.end);
            if count == 0 {
                skipped.update(|rows| rows + 1);
            } else if !see(self.layout.whole(row, &mut buffer), count) {
                return;
            }
        }
    }
}

/// Compares two rows by the columns of the order, and then by their bytes.
fn compare(left: &Run, l: usize, right: &Run, r: usize) -> Ordering {
    let (first, second) = (left.order.prefixes[l], right.order.prefixes[r]);
    first.cmp(&second).then_with(|| {
        compare_columns(&left.order.columns, left.key_row(l), right.key_row(r))
            .then_with(|| compare_bytes(left, l, right, r))
    })
}

fn compare_bytes(left: &Run, l: usize, right: &Run, r: usize) -> Ordering {
    (left.batch.row(left.row(l))).cmp(&right.batch.row(right.row(r)))
}
