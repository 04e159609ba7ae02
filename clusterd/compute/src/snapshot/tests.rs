//! Compares snapshots of random updates with a sorted list of their rows.

use super::*;
use crate::data::types::KeyedUpdate;
use crate::mailbox::Mailbox;
use crate::random::Random;
use crate::trace::batch::batch_of;
use crate::trace::stored;
use plan::lir::KeyValPermutation;
use repr::{Numeric, SqlState};
use std::collections::BTreeMap;
use std::ops::RangeBounds;

const ARITY: usize = 3;
const KEYS: [&[usize]; 7] = [&[], &[0], &[1], &[2, 0], &[0, 1], &[1, 2, 0], &[0, 0]];

type Rows = Vec<(Row, Diff)>;

fn random_datum(column: usize, random: &mut Random) -> Datum<'static> {
    let numeric = |(mantissa, scale)| Datum::Numeric(Numeric::from_parts(mantissa, scale).unwrap());
    match column {
        _ if random.below(8) == 0 => Datum::Null,
        0 => Datum::Int64(random.pick(&[i64::MIN, -257, -1, 0, 1, 255, 256, i64::MAX])),
        1 => numeric(random.pick(&[(1, 0), (10, 1), (100, 2), (-5, 1), (0, 3), (99, 1)])),
        _ => Datum::String(random.pick(&["", "\0", "a", "ab", "long text a", "long text b"])),
    }
}

fn snapshot_of(key: &[usize], workers: usize, updates: &[Rows], ts: T) -> Snapshot {
    partly_on_disk(key, workers, updates, ts, 0)
}

/// `updates` has those of each time. The batches before `memory_from` are on disk.
fn partly_on_disk(
    key: &[usize],
    workers: usize,
    updates: &[Rows],
    ts: T,
    memory_from: T,
) -> Snapshot {
    let store: Arc<dyn parts::Store> = Arc::new(parts::MemoryStore::default());
    let key: Vec<_> = key.iter().copied().map(ScalarExpr::Column).collect();
    let split = KeyValPermutation::new(&key, ARITY);
    let shape = Shape {
        processes: 1,
        workers,
    };
    let of_worker = |worker| {
        let key = Vec::from_iter(split.key.iter().filter_map(ScalarExpr::as_column));
        let batch = |(updates, time): (&Rows, T)| {
            let keyed = updates.iter().map(|(row, diff)| -> KeyedUpdate {
                let pair = [&key, &split.value]
                    .map(|columns| Row::pack(columns.iter().map(|c| row.column(*c))))
                    .into();
                (pair, time, (*diff).into())
            });
            let own = keyed.filter(|((key, _), ..)| shape.local_worker_of(key.as_ref()) == worker);
            let batch = TraceBatch::Memory(batch_of(&own.collect::<Vec<_>>(), time, time + 1));
            if time >= memory_from {
                return batch;
            }
            stored::write(&store, vec![batch.clone()], batch.description().clone()).unwrap()
        };
        let batches = updates.iter().zip(0..).map(batch).collect();
        let layout = Arc::new(RowLayout::new(&split));
        Arc::new(WorkerBatches::new(
            worker,
            layout,
            batches,
            Weak::<Mailbox>::new(),
        ))
    };
    Snapshot::new(
        ts,
        shape,
        &mut (0..workers).map(of_worker).collect::<Vec<_>>(),
    )
}

fn key_of<'a>(row: &'a Row, key: &[usize]) -> Vec<Datum<'a>> {
    key.iter().map(|column| row.column(*column)).collect()
}

/// Calls `check` with snapshots, their keys, and their rows in the order of a scan.
fn for_random_snapshots(check: impl Fn(&Snapshot, &[usize], &Rows, &mut Random)) {
    for seed in 0..140 {
        println!("seed {seed}; replay with: cargo test -p compute --lib snapshot");
        let random = &mut Random(seed);
        let key = KEYS[seed as usize % KEYS.len()];
        let times = 1 + random.below(6);
        let ts = random.below(times);
        let mut counts: BTreeMap<Row, Diff> = BTreeMap::new();
        let (mut updates, mut rows) = (vec![], vec![]);
        for time in 0..times {
            let count = random.pick(&[0, 3, 30, 300]);
            let update = |_| {
                let row = Row::pack((0..ARITY).map(|column| random_datum(column, random)));
                let count = counts.entry(row.clone()).or_default();
                let diff = random.pick(&[1, 2, -*count]);
                *count += diff;
                (row, diff)
            };
            updates.push((0..count).map(update).collect());
            if time == ts {
                rows = counts.clone().into_iter().filter(|(_, n)| *n > 0).collect();
            }
        }
        // Keys that are equal but not identical are in the order of their packed bytes.
        rows.sort_by(|(a, _), (b, _)| {
            let (a, b) = (key_of(a, key), key_of(b, key));
            a.cmp(&b).then_with(|| Row::pack(a).cmp(&Row::pack(b)))
        });
        for memory_from in [0, 1 + random.below(times) as T] {
            let snapshot = partly_on_disk(key, 1 + random.below(3), &updates, ts as T, memory_from);
            check(&snapshot, key, &rows, random);
        }
    }
}

fn collect(rows: &mut Rows) -> impl FnMut(RowRef<'_>, Diff) -> bool {
    |row, count| {
        rows.push((row.to_row(), count));
        true
    }
}

fn random_prefix(key: &[usize], random: &mut Random) -> Vec<Datum<'static>> {
    let columns = &key[..random.below(key.len() + 1)];
    columns.iter().map(|c| random_datum(*c, random)).collect()
}

#[test]
fn scans_show_their_range_in_both_directions() {
    for_random_snapshots(|snapshot, key, rows, random| {
        for _ in 0..12 {
            let values = [(); 2].map(|()| random_prefix(key, random));
            let [lower, upper] = [&values[0][..], &values[1][..]].map(|values| {
                random.pick(&[
                    Bound::Included(values),
                    Bound::Excluded(values),
                    Bound::Unbounded,
                ])
            });
            let is_within = |(row, _): &&(Row, Diff)| {
                let key = key_of(row, key);
                let contains = |range: (Bound<&[Datum<'_>]>, Bound<&[Datum<'_>]>),
                                length: usize| {
                    RangeBounds::<[Datum<'_>]>::contains(&range, &key[..length])
                };
                contains((lower, Bound::Unbounded), values[0].len())
                    && contains((Bound::Unbounded, upper), values[1].len())
            };
            let mut expected: Rows = rows.iter().filter(is_within).cloned().collect();
            assert!(expected.is_empty() || snapshot.estimate(&(lower, upper)).unwrap() > 0);
            for backwards in [false, true] {
                let mut found = vec![];
                (snapshot.scan(&(lower, upper), backwards, &|| true, collect(&mut found))).unwrap();
                assert_eq!(found, expected, "{lower:?} to {upper:?}");
                expected.reverse();
            }
        }
    });
}

#[test]
fn equal_values_are_found_on_all_workers() {
    for_random_snapshots(|snapshot, key, rows, random| {
        for _ in 0..12 {
            let prefix = random_prefix(key, random);
            let mut expected = rows.clone();
            expected.retain(|(row, _)| key_of(row, key).starts_with(&prefix));
            let mut found = vec![];
            snapshot.find(&prefix, collect(&mut found)).unwrap();
            assert_eq!(found, expected, "{prefix:?}");
        }
    });
}

#[test]
fn pieces_show_every_row_once_and_none_has_more_than_its_share() {
    for_random_snapshots(|snapshot, _, rows, random| {
        if snapshot.is_on_disk() {
            return;
        }
        let (mut found, mut start) = (vec![], 0);
        while start < snapshot.piece_count() {
            let (before, len) = (found.len(), random.pick(&[1, 7, 200]));
            (snapshot.scan_pieces(start..start + len, collect(&mut found))).unwrap();
            assert!(found.len() - before <= len);
            start += len;
        }
        let mut expected = rows.clone();
        expected.sort();
        found.sort();
        assert_eq!(found, expected);
    });
}

#[test]
fn samples_are_distinct_rows_of_the_snapshot() {
    for_random_snapshots(|snapshot, _, rows, _| {
        for wanted in [0, 20, usize::MAX] {
            let mut found = BTreeMap::new();
            snapshot.sample(wanted, |row, count| {
                assert!(rows.contains(&(row.to_row(), count)));
                assert!(found.insert(row.to_row(), count).is_none());
            });
            assert!(found.len() <= wanted.saturating_mul(4));
            assert!(found.len() >= wanted.min(rows.len()) / 4);
            assert!(wanted < usize::MAX || found.len() == rows.len());
        }
    });
}

fn numbered(numbers: std::ops::Range<i64>, diff: Diff) -> Rows {
    let row = |n| (Row::pack([Datum::Int64(n); ARITY]), diff);
    numbers.map(row).collect()
}

const ALL: Range<'static> = (Bound::Unbounded, Bound::Unbounded);

#[test]
fn estimates_subtract_deleted_rows() {
    let snapshot = snapshot_of(&[0], 2, &[numbered(0..1000, 1), numbered(0..200, -1)], 1);
    assert_eq!(
        (snapshot.rows(), snapshot.estimate(&ALL).unwrap()),
        (800, 800)
    );
    let beyond = (Bound::Included(&[Datum::Int64(1000)][..]), Bound::Unbounded);
    assert_eq!(snapshot.estimate(&beyond).unwrap(), 0);
}

#[test]
fn a_scan_can_be_stopped_among_deleted_rows() {
    let snapshot = snapshot_of(&[0], 1, &[numbered(0..1000, 1), numbered(0..999, -1)], 1);
    let mut found = vec![];
    (snapshot.scan(&ALL, false, &|| false, collect(&mut found))).unwrap();
    assert_eq!(found, []);
}

#[test]
fn impossible_multiplicities_are_errors() {
    let too_many = SqlError::too_many_rows().sqlstate;
    for (diff, sqlstate) in [(-1, SqlState::INTERNAL_ERROR), (Diff::MAX, too_many)] {
        let snapshot = snapshot_of(&[0], 1, &[numbered(0..1, diff), numbered(0..1, diff)], 1);
        let error = snapshot.find(&[], |_, _| true).unwrap_err();
        assert_eq!(error.sqlstate, sqlstate);
    }
}

#[test]
fn the_last_reader_returns_large_batches_to_the_worker() {
    let mailbox: Arc<Mailbox> = Arc::default();
    let large = Row::pack([Datum::Bytes(&vec![7; LARGE_BATCH_BYTES])]);
    let batch = batch_of(&[((Row::empty(), large), 0, 1.into())], 0, 1);
    let layout = Arc::new(RowLayout::new(&KeyValPermutation::new(&[], 1)));
    let read = |batch| {
        WorkerBatches::new(
            0,
            Arc::clone(&layout),
            vec![TraceBatch::Memory(batch)],
            Arc::<Mailbox>::downgrade(&mailbox),
        )
    };
    drop(read(batch.clone()));
    assert!(mailbox.take_peeks(&mut vec![]).is_empty());
    drop(read(batch));
    assert_eq!(mailbox.take_peeks(&mut vec![]).len(), 1);
}
