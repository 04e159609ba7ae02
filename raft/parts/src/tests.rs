//! Compares sorts, searches and merges with a map.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proptest::collection::{btree_set, vec};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

type Update = ((Vec<u8>, Vec<u8>, u64), i64);

fn sorted(store: &Arc<dyn Store>, updates: &[Update]) -> Run {
    let mut sorter = RunBuilder::new(store, 1000);
    for ((key, value, time), diff) in updates {
        sorter
            .push(Entry {
                key,
                value,
                time: *time,
                diff: *diff,
            })
            .unwrap();
    }
    sorter.finish().unwrap()
}

/// The reference to a value is its position.
struct ListedValues(Vec<Update>);

impl ValueSource for ListedValues {
    fn value(&self, reference: &[u8]) -> &[u8] {
        let ((_, value, _), _) = &self.0[usize::from_le_bytes(reference.try_into().unwrap())];
        value
    }
}

fn sorted_by_reference(store: &Arc<dyn Store>, updates: &[Update], buffer_bytes: usize) -> Run {
    let values = Box::new(ListedValues(updates.to_vec()));
    let mut sorter = RunBuilder::of_references(store, buffer_bytes, values);
    for (at, ((key, _, time), diff)) in updates.iter().enumerate() {
        let entry = Entry {
            key,
            value: &at.to_le_bytes(),
            time: *time,
            diff: *diff,
        };
        sorter.push(entry).unwrap();
    }
    sorter.finish().unwrap()
}

fn read(store: &Arc<dyn Store>, runs: &[Run], scan: Scan) -> Result<Vec<Update>> {
    let (mut merge, mut all) = (Merge::new(store, runs, &[], scan), vec![]);
    while let Some(Group {
        key,
        value,
        updates,
    }) = merge.next_group()?
    {
        all.extend(
            updates
                .iter()
                .map(|(time, diff)| ((key.to_vec(), value.to_vec(), *time), *diff)),
        );
    }
    Ok(all)
}

fn model(updates: &[Update], scan: &Scan) -> Vec<Update> {
    let mut sums = BTreeMap::new();
    for ((key, value, time), diff) in updates {
        if *key >= scan.range.start
            && scan.range.end.as_ref().is_none_or(|end| key < end)
            && scan.times.contains(time)
        {
            *sums
                .entry((key.clone(), value.clone(), scan.floor.max(*time)))
                .or_default() += diff;
        }
    }
    let mut all: Vec<Update> = sums.into_iter().filter(|(_, diff)| *diff != 0).collect();
    if scan.backwards {
        all.sort_by(|(a, _), (b, _)| (&b.0, &b.1).cmp(&(&a.0, &a.1)));
    }
    all
}

/// Some differ only after the bytes that a part's bounds have.
fn key() -> impl Strategy<Value = Vec<u8>> {
    (0u8..40, 0u8..4).prop_map(|(first, last)| {
        [
            vec![first; if first % 8 == 0 { 300 } else { 2 }],
            vec![last],
        ]
        .concat()
    })
}

fn ascending(keys: std::ops::Range<u32>) -> Vec<Update> {
    keys.map(|key| ((key.to_be_bytes().to_vec(), b"value".to_vec(), 7), 1))
        .collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn runs_have_what_was_written_after_each_step_of_a_merge(
        inputs in vec(vec(((key(), vec(0u8..2, 0..3), 0u64..6), -1i64..9), 0..150), 1..4),
        (start, end, backwards) in (key(), proptest::option::of(key()), any::<bool>()),
        (from, since) in (0u64..4, 0u64..6),
    ) {
        let store: Arc<dyn Store> = Arc::new(MemoryStore::default());
        let (runs, all): (Vec<_>, _) = (inputs.iter().map(|input| sorted(&store, input)).collect(), inputs.concat());
        let range = KeyRange { start: start.clone(), end };
        let scan = Scan { range: range.clone(), backwards, times: from..=4, floor: since, ..Scan::all() };
        assert_eq!(read(&store, &runs, scan.clone()).unwrap(), model(&all, &scan));
        let within = model(&inputs[0], &Scan { range: range.clone(), ..Scan::all() });
        assert_eq!(count(&*store, &runs[0], &range).unwrap(), within.len() as u64);
        let mut found = 0;
        runs.iter().for_each(|run| find(&*store, run, &start, &mut |entry| found += entry.diff).unwrap());
        assert_eq!(found, all.iter().filter(|(entry, _)| entry.0 == start).map(|(_, diff)| diff).sum::<i64>());
        let (mut path, mut through_path) = (SearchPath::default(), 0);
        let keys = BTreeSet::from_iter(inputs[0].iter().map(|((key, ..), _)| key));
        keys.iter().for_each(|key| path.find(&*store, &runs[0], key, &mut |entry| through_path += entry.diff).unwrap());
        assert_eq!(through_path, inputs[0].iter().map(|(_, diff)| diff).sum::<i64>());
        let mut skipping = Merge::new(&store, &runs, &[], Scan::at(4));
        let content = model(&all, &Scan::at(4)).into_iter();
        let content = BTreeMap::from_iter(content.map(|((key, value, _), diff)| ((key, value), diff)));
        let some = all.iter().step_by(7).map(|((key, value, _), _)| (key.clone(), value.clone()));
        for pair in BTreeSet::from_iter(some.flat_map(|pair| [(pair.0.clone(), vec![9]), pair])) {
            assert_eq!(skipping.count_of((&pair.0, &pair.1)).unwrap(), content.get(&pair).copied().unwrap_or(0));
        }
        let splits = split_keys(&*store, runs.iter(), 5).unwrap();
        assert!(splits.len() < 5 && splits.is_sorted_by(|a, b| a < b));

        let (sums, scan) = (runs.iter().map(Run::sums).sum::<Sums>(), Scan { floor: since, ..Scan::all() });
        let mut compaction = Compaction::new(&store, runs, since);
        while !compaction.is_done() {
            compaction = compaction.step().unwrap();
            assert_eq!(read(&store, &compaction.runs(), scan.clone()).unwrap(), model(&all, &scan));
            assert_eq!(compaction.runs().iter().map(Run::sums).sum::<Sums>(), sums);
        }
    }

    #[test]
    fn references_give_the_run_of_their_values(
        updates in vec(((key(), vec(0u8..2, 0..3), 0u64..3), -1i64..2), 0..400),
        buffer_bytes in prop_oneof![Just(2000), Just(1 << 20)],
    ) {
        let store: Arc<dyn Store> = Arc::new(MemoryStore::default());
        let (run, expected) = (sorted_by_reference(&store, &updates, buffer_bytes), model(&updates, &Scan::all()));
        assert_eq!(run.entries(), expected.len() as u64);
        assert_eq!(read(&store, &[run], Scan::all()).unwrap(), expected);
    }

    #[test]
    fn postings_have_an_entry_for_each_key_of_a_value(
        mut values in vec(
            (vec(0u8..3, 0..4), btree_set(0u32..12, 0..6), 0u64..3, prop_oneof![Just(-1i64), Just(1)]),
            0..300,
        ),
        (are_sorted, buffer_bytes) in (any::<bool>(), prop_oneof![Just(2000), Just(1 << 20)]),
    ) {
        if are_sorted {
            values.sort();
        }
        let store: Arc<dyn Store> = Arc::new(MemoryStore::default());
        let (mut builder, mut all) = (PostingsBuilder::new(&store, buffer_bytes), vec![]);
        for (value, keys, time, diff) in values {
            let keys = Vec::from_iter(keys.into_iter().map(|key| key << (key * 2)));
            builder.push(&keys, &value, time, diff).unwrap();
            all.extend(keys.iter().map(|key| ((key.to_be_bytes().to_vec(), value.clone(), time), diff)));
        }
        assert_eq!(read(&store, &[builder.finish().unwrap()], Scan::all()).unwrap(), model(&all, &Scan::all()));
    }
}

#[test]
fn ascending_keys_are_hardly_rewritten() {
    let memory = MemoryStore::default();
    let store: Arc<dyn Store> = Arc::new(memory.clone());
    let runs: Vec<_> = (0..4)
        .map(|run| sorted(&store, &ascending(run * 500..run * 500 + 500)))
        .collect();
    let parts = runs.iter().flat_map(Run::parts).count();
    assert_eq!(memory.files().len(), parts);
    let merged = Compaction::new(&store, runs_to_merge(&runs, 0), 0)
        .finish()
        .unwrap();
    assert!(memory.files().len() <= parts + 4);
    assert_eq!(
        read(&store, &[merged], Scan::all()).unwrap(),
        ascending(0..2000)
    );
}

#[test]
fn runs_that_overlap_their_neighbours_are_regrouped() {
    let store: Arc<dyn Store> = Arc::new(MemoryStore::default());
    let updates = [200, 0, 300, 100].map(|first| ascending(first..first + 105));
    let runs = updates.each_ref().map(|updates| sorted(&store, updates));
    let fewer = regrouped(&runs, &store.sizes()).unwrap();
    assert_eq!(fewer.len(), 2);
    let ids = |runs: &[Run]| BTreeSet::from_iter(runs.iter().flat_map(Run::parts).map(|of| of.id));
    assert_eq!(ids(&fewer), ids(&runs));
    let expected = model(&updates.concat(), &Scan::all());
    assert_eq!(read(&store, &fewer, Scan::all()).unwrap(), expected);
}

#[test]
fn runs_are_not_regrouped_if_a_merge_would_gain_more() {
    let store: Arc<dyn Store> = Arc::new(MemoryStore::default());
    let (sizes, run) = (store.sizes(), |keys| sorted(&store, &ascending(keys)));
    let apart = [0, 100, 200, 300].map(|first| run(first..first + 100));
    assert_eq!(regrouped(&apart, &sizes).unwrap().len(), 1);

    let crowded = [0..101, 100..200, 100..300, 300..400].map(run);
    assert_eq!(regrouped(&crowded, &sizes), None);
    let many_parts = [0, 1, 2, 3].map(|n| run(n * 5000..(n + 1) * 5000));
    assert_eq!(regrouped(&many_parts, &sizes), None);
    let deletion = sorted(&store, &[((vec![9], vec![], 7), -1)]);
    assert_eq!(regrouped(&[&apart[..], &[deletion]].concat(), &sizes), None);
    let part_bytes = 20 * sizes.part_bytes;
    assert_eq!(
        regrouped(
            &apart,
            &Sizes {
                part_bytes,
                ..sizes
            }
        ),
        None
    );
}

#[test]
fn keys_that_differ_behind_the_bounds_of_their_parts_are_not_regrouped() {
    let store: Arc<dyn Store> = Arc::new(MemoryStore::default());
    let key = |last: u8| Vec::from_iter((0..=255).chain([last]));
    let runs = [2, 1].map(|last| sorted(&store, &[((key(last), vec![], 7), 1)]));
    assert_eq!(regrouped(&runs, &store.sizes()), None);
}

#[test]
fn values_larger_than_the_buffer_are_written_once_by_reference() {
    let memory = MemoryStore::default();
    let store: Arc<dyn Store> = Arc::new(memory.clone());
    let update = |key: u8| ((vec![key], vec![key; 1000], 7), 1);
    let run = sorted_by_reference(&store, &Vec::from_iter((0..100).rev().map(update)), 10_000);
    assert_eq!(memory.files().len(), run.parts().count());
}

#[test]
fn every_flipped_byte_is_an_error() {
    let memory = MemoryStore::default();
    let (store, updates): (Arc<dyn Store>, _) = (Arc::new(memory.clone()), ascending(0..40));
    let run = sorted(&store, &updates);
    let find_all = || {
        updates
            .iter()
            .try_for_each(|((key, ..), _)| find(&*store, &run, key, &mut |_| {}))
    };
    for part in run.parts() {
        for at in 0..part.bytes as usize {
            let flip = || memory.files().get_mut(&part.id).unwrap()[at] ^= 1 << (at % 8);
            flip();
            assert_eq!(find_all(), Err(damaged(part.id)), "byte {at}");
            flip();
        }
    }
    assert_eq!(find_all(), Ok(()));
}

/// A part that moves unread keeps its checksums. No merge may give damaged bytes new ones.
#[test]
fn a_merge_does_not_hide_damage() {
    let (mut moved, mut rewritten) = (0, 0);
    for place in 0.. {
        let memory = MemoryStore::default();
        let store: Arc<dyn Store> = Arc::new(memory.clone());
        let runs = [0..300, 280..320].map(|keys| sorted(&store, &ascending(keys)));
        let mut parts = runs.iter().flat_map(Run::parts);
        let Some(id) = parts.nth(place).map(|part| part.id) else {
            break;
        };
        drop(parts);
        memory.files().get_mut(&id).unwrap()[8] ^= 1;
        let error = match Compaction::new(&store, runs.into(), 0).finish() {
            Ok(merged) => {
                moved += 1;
                read(&store, &[merged], Scan::all()).err()
            }
            Err(error) => {
                rewritten += 1;
                Some(error)
            }
        };
        assert_eq!(error, Some(damaged(id)), "part {place}");
    }
    assert!(moved > 0 && rewritten > 0, "{moved} and {rewritten}");
}

#[test]
fn a_file_is_invalid_under_another_name() {
    let memory = MemoryStore::default();
    let store: Arc<dyn Store> = Arc::new(memory.clone());
    let [first, second] = [(); 2].map(|()| sorted(&store, &ascending(0..3)));
    let bytes = memory.files()[&first.0[0].part.id].clone();
    memory.files().insert(second.0[0].part.id, bytes);
    assert!(read(&store, &[second], Scan::all()).is_err());
}

/// The libraries for compression and filters may write other bytes one day, but must read these.
#[test]
fn the_golden_part_is_readable() {
    let (part, file): (Arc<Part>, Vec<u8>) =
        repr::codec::decode(1..=1, 1 << 20, include_bytes!("../tests/golden.part")).unwrap();
    let memory = MemoryStore::default();
    memory.files().insert(part.id, file);
    let run = Run::from_iter([PartRef { part, at: None }]);
    let mut found = vec![];
    for ((key, ..), _) in ascending(0..20) {
        find(&memory, &run, &key, &mut |e| {
            found.push(((e.key.to_vec(), e.value.to_vec(), e.time), e.diff))
        })
        .unwrap();
    }
    assert_eq!(found, ascending(0..12));
}

#[test]
fn a_value_of_a_large_key_is_found_without_a_scan() {
    let files = MemoryStore::default();
    let store: Arc<dyn Store> = Arc::new(files.clone());
    let of_key =
        |key| (0..10_000u32).map(move |n| ((vec![key], (2 * n).to_be_bytes().to_vec(), 7), 1));
    let run = sorted(&store, &Vec::from_iter((0..3).flat_map(of_key)));
    assert!(run.0.len() > 6);
    let mut merge = Merge::new(&store, &[run], &[], Scan::all());
    for from in (0..20_000u32).step_by(37).chain([19_998, 19_999]) {
        let reads = files.reads();
        merge.restart_at_value(&[1], &from.to_be_bytes()).unwrap();
        for expected in (from.next_multiple_of(2)..).step_by(2).take(3) {
            let found = merge
                .next_group()
                .unwrap()
                .map(|group| group.value.to_vec());
            assert_eq!(
                found,
                (expected < 20_000).then(|| expected.to_be_bytes().to_vec())
            );
        }
        assert!(files.reads() - reads < 60);
    }
}

/// Crate `table_engine` reads the values of such a block without checking them.
#[test]
fn a_block_holds_valid_rows_only_if_each_value_is_one() {
    let store: Arc<dyn Store> = Arc::new(MemoryStore::default());
    let valid = repr::Row::pack([repr::Datum::String("text")])
        .as_bytes()
        .to_vec();
    let truncated = valid[..3].to_vec();
    for (last, is_valid) in [(&valid, true), (&truncated, false)] {
        let updates =
            [(1, &valid), (2, last)].map(|(key, value)| ((vec![key], value.clone(), 0), 1));
        let mut merge = Merge::new(&store, &[sorted(&store, &updates)], &[], Scan::all());
        let mut answers = vec![];
        while merge.next_group().unwrap().is_some() {
            answers.push(merge.block().holds_valid_rows());
        }
        assert_eq!(answers, [is_valid; 2]);
    }
    assert!(!Block::default().holds_valid_rows());
}
