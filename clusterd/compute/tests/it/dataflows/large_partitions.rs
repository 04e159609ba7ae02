//! Partitions of windows that do not fit in memory.

use super::disk::{TestDisk, replica_on, wait_until};
use super::*;
use std::ops::Range;

fn view() -> (Dataflow, usize) {
    let (node, arity) = windows::by_text_and_number();
    let sources = vec![(1, source(1, Mfp::identity(ARITY)))];
    (dataflow(100, sources, node, arity, &[0]), arity)
}

fn rows(partition: i64, numbers: Range<i64>, diff: Diff) -> Vec<(Row, Diff)> {
    let row = |number: i64| {
        let text = format!("https://example.com/{}", number % 7);
        let [partition, number] = [partition, number].map(Datum::Int64);
        Row::pack_slice(&[partition, number, Datum::Null, Datum::String(&text)])
    };
    numbers.map(|number| (row(number), diff)).collect()
}

#[test]
fn paged_partitions_follow_several_times_of_one_batch() {
    let (dataflow, arity) = view();
    let batches = [
        vec![(0..3_000, 1), (3_000..3_002, 1)],
        vec![(10..20, -1), (15..18, 1), (-1..0, 1)],
        vec![(100..2_900, -1)],
    ];
    let storage = TestDisk::default().storage();
    let mut engine = replica_on(&storage, (1, 1));
    engine.create(dataflow.clone(), 0);
    let mut table = vec![];
    for batch in batches {
        let mut history = vec![];
        engine.hold_commits();
        for (numbers, diff) in batch {
            let changes = rows(1, numbers, diff);
            table.extend(changes.iter().cloned());
            differential_dataflow::consolidation::consolidate(&mut table);
            let tables = Tables::from([(1, table.clone())]);
            history.push((engine.commit(vec![(1, changes)]), tables));
        }
        engine.release_commits();
        for (ts, tables) in history {
            let expected = lir_interpreter::content(&dataflow, &tables, ts);
            assert!(peeked(&mut engine, arity, ts) == expected, "at {ts}");
        }
    }
}

#[test]
fn a_large_partition_is_neither_kept_in_memory_nor_read_whole() {
    const ROWS: i64 = 20_000;
    let (node, arity) = windows::by_text_and_number();
    // A peek of the count reads next to no block.
    let node = reduce(node, arity, &[], vec![count_all()]);
    let sources = vec![(1, source(1, Mfp::identity(ARITY)))];
    let disk = TestDisk::default();
    let storage = disk.storage();
    let mut engine = replica_on(&storage, (1, 1));
    engine.create(dataflow(100, sources, node, 1, &[0]), 0);
    let mut change = |numbers, count| {
        let reads = disk.reads();
        let ts = engine.commit(vec![(1, rows(1, numbers, 1))]);
        let count = Row::pack_slice(&[Datum::Int64(count)]);
        assert_eq!(peeked(&mut engine, 1, ts), Ok(vec![(count, 1)]));
        disk.reads() - reads
    };
    change(0..ROWS, ROWS);
    wait_until("the rows leave memory", || {
        storage.used_bytes() < 3 * ROWS as usize
    });
    let blocks = change(ROWS..ROWS + 1, ROWS + 1);
    // A block has about two rows.
    assert!(blocks < ROWS as u64 / 5, "{blocks} blocks");
}
