//! An arrangement's trace: batches in order of time, merged in the background.
//!
//! Differential's own spine merges while a batch is inserted, in proportion to the size of the
//! batch, so a large commit would block the worker. This one merges only when told to, and in
//! pieces.
//!
//! Neighbouring batches are merged until each is much larger than all newer ones together: see
//! [`Exertion`]. If one merge would make the next one due, both are done in one pass.
//! Merges of the newest batches come first, because they are small and an old large
//! merge can wait. Batches that end after the physical compaction frontier are not merged, because
//! readers may still need to distinguish them.
//!
//! Deleted rows stay until their retractions meet them in a merge, and readers have to pass over them:
//! each read of the first row of a queue would. Once that has cost as much as a merge, one is made.
//!
//! When the worker's budget asks for it, all batches that may be merged move to disk: see `disk`.

mod disk;

use crate::data::key::KeyRef;
use crate::data::types::T;
use crate::pace;
use crate::trace::budget::{Account, Usage};
use crate::trace::exert::{Exertion, Urgency};
use crate::trace::footprint::Footprint;
use crate::trace::form::Merging;
use crate::trace::resources::Resources;
use crate::trace::{BatchReader, BatchSpan, RowBatch, TraceBatch};
use differential_dataflow::logging::Logger;
use differential_dataflow::trace::implementations::BatchContainer;
use differential_dataflow::trace::{ExertionLogic, Trace, TraceReader};
use disk::DiskLayers;
use std::rc::Rc;
use timely::PartialOrder;
use timely::dataflow::operators::generic::OperatorInfo;
use timely::progress::Timestamp;
use timely::progress::frontier::{Antichain, AntichainRef};
use timely::scheduling::Activator;

/// A merge that can wait needs at least this fraction of retractions among the newer updates.
const RETRACTED_PART: usize = 16;

/// The further layers that a merge takes on each side. Readers search them all until it ends.
const NEIGHBOURS_MAX: usize = 8;
/// See [`Layer::weight`].
const TIERED_UPDATES_MIN: usize = 1 << 10;
const WIDE_KEY_BYTES: usize = 96;
/// A merge of fewer bytes spends its time on allocations, so it waits for this many layers.
const SMALL_MERGE_BYTES: usize = 32 << 10;
const SMALL_MERGE_LAYERS: usize = 4;

pub struct RowSpine {
    disk: DiskLayers,
    account: Rc<Account>,
    /// The batches after those of `disk`, ordered from oldest to newest.
    layers: Vec<Layer>,
    /// The result of `next_job`, which every activation of the operator asks for.
    job: Option<Job>,
    exertion: Exertion,
    /// The logical compaction frontier: earlier times need not be distinguished.
    logical: Antichain<T>,
    /// The physical compaction frontier: batches that end at or before it may be merged.
    physical: Antichain<T>,
    upper: Antichain<T>,
    /// For the operator that drives the merges.
    activator: Option<Activator>,
}

enum Layer {
    Whole(TraceBatch),
    Merging(Box<Merging>),
}

/// A merge to start or to continue.
#[derive(Clone, Copy)]
struct Job {
    layer: usize,
    /// The layer to merge it with. None: a merge is in progress at `layer`.
    with: Option<usize>,
    urgency: Urgency,
}

/// The layers that follow the one whose merge is being considered.
#[derive(Default)]
struct NewerLayers<'a> {
    updates: usize,
    retractions: usize,
    /// The least key of their batches in memory.
    first_key: Option<KeyRef<'a>>,
}

impl<'a> NewerLayers<'a> {
    fn add(&mut self, layer: &'a Layer) {
        self.updates += layer.len();
        self.retractions += layer.retractions();
        let first_keys = layer.in_memory().filter_map(|batch| batch.keys.get(0));
        self.first_key = first_keys.chain(self.first_key).min();
    }

    fn only_add(&self) -> bool {
        only_adds(self.updates, self.retractions)
    }
}

/// Whether a merge of these updates with older ones would free hardly any space.
fn only_adds(updates: usize, retractions: usize) -> bool {
    retractions * RETRACTED_PART < updates
}

impl Layer {
    fn len(&self) -> usize {
        match self {
            Layer::Whole(batch) => batch.len(),
            Layer::Merging(merging) => merging.inputs().iter().map(TraceBatch::len).sum(),
        }
    }

    fn batches(&self) -> std::slice::Iter<'_, TraceBatch> {
        match self {
            Layer::Whole(batch) => std::slice::from_ref(batch).iter(),
            Layer::Merging(merging) => merging.inputs().iter(),
        }
    }

    /// The newer updates that make a merge due. If they only add rows, it saves searches but no memory.
    /// A key with many bytes of rows costs more to copy than to search, so four such batches of a similar
    /// size may pile up. If the newer keys begin near the end of this layer, a merge hardly saves searches
    /// either, so eight may.
    fn weight(&self, newer: &NewerLayers<'_>) -> usize {
        let updates = self.len();
        if !newer.only_add() || updates < TIERED_UPDATES_MIN {
            return updates;
        }
        let keys: usize = self.in_memory().map(|batch| batch.keys.len()).sum();
        let precedes = |key| self.in_memory().all(|batch| batch.mostly_precedes(key));
        if newer.first_key.is_some_and(precedes) {
            updates * 13 / 2
        } else if self.heap_bytes() >= keys * WIDE_KEY_BYTES {
            updates * 5 / 2
        } else {
            updates
        }
    }

    fn in_memory(&self) -> impl Iterator<Item = &RowBatch> {
        self.batches().filter_map(TraceBatch::in_memory)
    }

    fn retractions(&self) -> usize {
        self.batches().map(TraceBatch::retractions).sum()
    }

    /// Including the batch under construction.
    fn heap_bytes(&self) -> usize {
        match self {
            Layer::Whole(batch) => batch.heap_bytes(),
            Layer::Merging(merging) => merging.heap_bytes(),
        }
    }

    fn is_empty(&self) -> bool {
        matches!(self, Layer::Whole(batch) if batch.is_empty())
    }

    fn upper(&self) -> &Antichain<T> {
        self.batches()
            .next_back()
            .expect("a layer has a batch")
            .upper()
    }
}

impl RowSpine {
    pub fn with_exertion(
        exertion: Exertion,
        activator: Option<Activator>,
        resources: &Resources,
    ) -> RowSpine {
        let minimum = Antichain::from_elem(T::minimum());
        RowSpine {
            disk: DiskLayers::new(resources),
            account: resources.new_account(),
            layers: vec![],
            job: None,
            exertion,
            logical: minimum.clone(),
            physical: minimum.clone(),
            upper: minimum,
            activator,
        }
    }

    /// The lower bound of the next batch.
    pub fn upper(&self) -> Option<T> {
        self.upper.first().copied()
    }

    /// Must follow each change of the layers that have updates, or of which of them are settled.
    fn note_change(&mut self) {
        self.job = self.next_job();
        let bytes = |layers: &[Layer]| layers.iter().map(Layer::heap_bytes).sum::<usize>();
        let (settled, unsettled) = self.layers.split_at(self.settled());
        let (evictable_bytes, writing_bytes) =
            (bytes(settled), self.disk.sum(TraceBatch::heap_bytes));
        self.account.set(Usage {
            memory_bytes: evictable_bytes
                + bytes(unsettled)
                + writing_bytes
                + self.disk.loading_bytes(),
            evictable_bytes,
            writing_bytes,
            disk_bytes: self.disk.disk_bytes(),
            updates: self.disk.sum(TraceBatch::len)
                + self.layers.iter().map(Layer::len).sum::<usize>(),
        });
    }

    /// The number of layers that have to move to `disk`, if any. A batch that was on disk when it was
    /// inserted takes the older ones along.
    fn layers_to_move(&self) -> Option<usize> {
        let settled = &self.layers[..self.settled()];
        let frees_disk = || {
            self.disk
                .is_mostly_cancelled_by(settled.iter().flat_map(Layer::batches))
        };
        if self.account.must_evict() || self.disk.disk_bytes() > 0 && frees_disk() {
            return Some(settled.len());
        }
        let last = settled
            .iter()
            .rposition(|layer| matches!(layer, Layer::Whole(TraceBatch::Disk(_))));
        last.map(|last| last + 1)
    }

    fn move_to_disk(&mut self, layers: usize) {
        self.account.take_eviction();
        let layers: Vec<Layer> = self.layers.drain(..layers).collect();
        let batches: Vec<_> = layers.iter().flat_map(Layer::batches).cloned().collect();
        self.disk.extend(&batches, &self.logical);
        pace::discard(layers);
    }

    /// Number of layers that may be merged.
    fn settled(&self) -> usize {
        let Some(physical) = self.physical.first() else {
            return self.layers.len();
        };
        let settled = |layer: &Layer| layer.upper().first().is_some_and(|upper| upper <= physical);
        self.layers
            .iter()
            .rposition(settled)
            .map_or(0, |last| last + 1)
    }

    /// The next merge: the newest urgent one, otherwise the newest one that can wait.
    fn next_job(&self) -> Option<Job> {
        let layers = &self.layers[..self.settled()];
        let mut older = layers.iter().filter(|layer| !layer.is_empty()).count();
        let mut all_newer = NewerLayers::default();
        let (mut count, mut bytes) = (0, 0);
        let mut newer = None;
        let mut idle = None;
        for (at, layer) in layers.iter().enumerate().rev() {
            if layer.is_empty() {
                continue;
            }
            older -= 1;
            (count, bytes) = (count + 1, bytes + layer.heap_bytes());
            let weight = layer.weight(&all_newer);
            let urgency = match self.exertion.urgency(older, weight, all_newer.updates) {
                Urgency::WhenIdle if all_newer.only_add() => Urgency::Never,
                _ if count < SMALL_MERGE_LAYERS && bytes < SMALL_MERGE_BYTES => Urgency::Never,
                urgency => urgency,
            };
            let is_whole = matches!(layer, Layer::Whole(_));
            let job = match newer {
                // A merge that has begun is always finished.
                _ if !is_whole => Some((at, None, urgency.max(Urgency::WhenIdle))),
                Some((newer, true)) => Some((at, Some(newer), urgency)),
                // The merge in the newer layer has to finish first.
                Some((newer, false)) => Some((newer, None, urgency)),
                None => None,
            };
            let job = job.map(|(layer, with, urgency)| Job {
                layer,
                with,
                urgency,
            });
            match job {
                Some(job) if job.urgency == Urgency::Now => return Some(job),
                Some(job) if job.urgency == Urgency::WhenIdle => idle = idle.or(Some(job)),
                Some(_) | None => {}
            }
            all_newer.add(layer);
            newer = Some((at, is_whole));
        }
        idle
    }

    /// The urgency of the next merge, or of the next step on disk.
    pub fn urgency(&self) -> Urgency {
        if self.layers_to_move().is_some()
            || self.disk.next_step(&self.logical, &self.account).is_some()
        {
            return Urgency::Now;
        }
        self.job.map_or(Urgency::Never, |job| job.urgency)
    }

    /// Merges approximately this many updates.
    fn work(&mut self, updates: usize) {
        let Some(Job { layer, with, .. }) = self.job else {
            return;
        };
        let layer = with.map_or(layer, |newer| self.begin_merge(layer, newer));
        let Layer::Merging(merging) = &mut self.layers[layer] else {
            unreachable!("a merge is under way here")
        };
        if merging.resume_work(updates) {
            self.end_merge(layer);
        }
        self.note_change();
    }

    /// The merge also takes the newer neighbours, and the older ones that would be due right after it.
    /// Returns its layer.
    fn begin_merge(&mut self, mut oldest: usize, second: usize) -> usize {
        let newer =
            (second..self.settled()).take_while(|at| matches!(self.layers[*at], Layer::Whole(_)));
        let newest = newer
            .filter(|at| !self.layers[*at].is_empty())
            .take(1 + NEIGHBOURS_MAX)
            .last()
            .unwrap_or(second);
        let mut merged = NewerLayers::default();
        self.layers[oldest..=newest]
            .iter()
            .for_each(|layer| merged.add(layer));
        let older = self.layers[..oldest]
            .iter()
            .enumerate()
            .rev()
            .filter(|(_, layer)| !layer.is_empty());
        for (at, layer) in older.take(NEIGHBOURS_MAX) {
            if layer.weight(&merged) > merged.updates || matches!(layer, Layer::Merging(_)) {
                break;
            }
            oldest = at;
            merged.add(layer);
        }
        self.merge_layers(oldest, newest)
    }

    /// The newest of the layers whose merge would free their readers from enough deleted rows.
    fn layers_to_purge(&self) -> Option<usize> {
        let batches = self.layers.iter().flat_map(Layer::batches);
        let batches = batches.filter_map(TraceBatch::in_memory);
        let skipped: usize = batches.map(|batch| batch.skipped()).sum();
        if skipped == 0 {
            return None;
        }
        // Later updates would not cancel yet.
        let is_past = |layer: &&Layer| PartialOrder::less_equal(layer.upper(), &self.logical);
        let past = self.layers[..self.settled()].iter().take_while(is_past);
        let layers = &self.layers[..past.count()];
        let newest = layers.iter().rposition(|layer| layer.retractions() > 0)?;
        let layers = &layers[..=newest];
        let is_in_memory = |layer: &Layer| matches!(layer, Layer::Whole(TraceBatch::Memory(_)));
        let pays = skipped >= layers.iter().map(Layer::len).sum();
        (pays && layers.iter().all(is_in_memory) && self.disk.batches().next().is_none())
            .then_some(newest)
    }

    /// Begins to merge these layers, of which the last has updates. Returns the layer of the merge.
    fn merge_layers(&mut self, oldest: usize, newest: usize) -> usize {
        let empty = self.layers[oldest..].iter().take_while(|of| of.is_empty());
        let oldest = oldest + empty.count();
        let inputs = self.layers[oldest..=newest]
            .iter()
            .flat_map(Layer::batches)
            .filter(|batch| !batch.is_empty())
            .cloned()
            .collect();
        let merging = Layer::Merging(Box::new(Merging::new(inputs, self.logical.borrow())));
        self.layers.splice(oldest..=newest, [merging]);
        oldest
    }

    fn end_merge(&mut self, at: usize) {
        if let Layer::Merging(merging) = self.layers.remove(at) {
            self.layers.insert(at, Layer::Whole(merging.done()));
        }
        self.join_empty();
    }

    /// Joins neighbouring empty batches.
    fn join_empty(&mut self) {
        let mut settled = self.settled();
        let mut at = 1;
        while at < settled {
            let (before, layer) = (&self.layers[at - 1], &self.layers[at]);
            if let (Layer::Whole(first), Layer::Whole(second)) = (before, layer)
                && first.is_empty()
                && second.is_empty()
            {
                let both = TraceBatch::empty(first.lower().clone(), second.upper().clone());
                self.layers.splice(at - 1..=at, [Layer::Whole(both)]);
                settled -= 1;
            } else {
                at += 1;
            }
        }
    }

    /// Follows the insertion or the settling of the last layers. Most have no updates.
    fn tidy(&mut self, has_updates: bool) {
        self.join_empty();
        if has_updates || self.job.is_some() {
            self.note_change();
        }
        if self.urgency() > Urgency::Never
            && let Some(activator) = &self.activator
        {
            activator.activate();
        }
    }
}

impl RowSpine {
    /// All batches, the oldest first.
    pub fn batches(&self) -> impl Iterator<Item = &TraceBatch> {
        self.disk
            .batches()
            .chain(self.layers.iter().flat_map(Layer::batches))
    }

    pub fn batches_with_updates(&self) -> Vec<TraceBatch> {
        self.batches()
            .filter(|batch| !batch.is_empty())
            .cloned()
            .collect()
    }
}

impl TraceReader for RowSpine {
    type Time = T;
    type Batch = TraceBatch;

    fn spans_through(&mut self, upper: AntichainRef<'_, T>) -> Option<Vec<BatchSpan>> {
        if upper.less_equal(&T::minimum()) {
            return Some(vec![]);
        }
        assert!(
            PartialOrder::less_equal(&self.physical.borrow(), &upper),
            "batches before the physical frontier may have been merged"
        );
        let mut through = vec![];
        for batch in self.batches().filter(|batch| !batch.is_empty()) {
            if PartialOrder::less_equal(&batch.upper().borrow(), &upper) {
                through.push(batch.clone().into());
            } else {
                assert!(
                    PartialOrder::less_equal(&upper, &batch.lower().borrow()),
                    "a batch lies on both sides of the frontier"
                );
            }
        }
        Some(through)
    }

    fn set_logical_compaction(&mut self, frontier: AntichainRef<'_, T>) {
        self.logical = frontier.to_owned();
        if self.job.is_none()
            && let Some(newest) = self.layers_to_purge()
        {
            self.merge_layers(0, newest);
            self.tidy(true);
        }
    }

    fn get_logical_compaction(&mut self) -> AntichainRef<'_, T> {
        self.logical.borrow()
    }

    fn set_physical_compaction(&mut self, frontier: AntichainRef<'_, T>) {
        if self.physical.borrow() != frontier {
            let before = self.settled();
            self.physical = frontier.to_owned();
            let has_updates = !self.layers[before..self.settled().max(before)]
                .iter()
                .all(Layer::is_empty);
            self.tidy(has_updates);
        }
    }

    fn get_physical_compaction(&mut self) -> AntichainRef<'_, T> {
        self.physical.borrow()
    }

    fn map_spans<F: FnMut(&BatchSpan)>(&self, mut f: F) {
        self.batches().for_each(|batch| f(&batch.clone().into()));
    }
}

impl Trace for RowSpine {
    fn new(_: OperatorInfo, _: Option<Logger>, activator: Option<Activator>) -> Self {
        RowSpine::with_exertion(
            Exertion::default(),
            activator,
            &Resources::in_memory(&Footprint::building()),
        )
    }

    /// Takes the next step on disk, or continues the next merge by one piece.
    fn exert(&mut self) {
        if let Some(layers) = self.layers_to_move() {
            self.move_to_disk(layers);
        } else if let Some(step) = self.disk.next_step(&self.logical, &self.account) {
            let loaded = self.disk.take_step(step, &self.logical);
            self.layers.splice(..0, loaded.map(Layer::Whole));
        } else {
            return self.work(self.exertion.effort);
        }
        self.note_change();
    }

    fn set_exert_logic(&mut self, _: ExertionLogic) {}

    fn insert(&mut self, span: BatchSpan) {
        let batch = TraceBatch::from(span);
        assert!(batch.lower() != batch.upper(), "a batch covers some time");
        assert_eq!(
            batch.lower(),
            &self.upper,
            "batches come without gap or overlap"
        );
        self.upper.clone_from(batch.upper());
        let has_updates = !batch.is_empty();
        self.layers.push(Layer::Whole(batch));
        self.tidy(has_updates);
    }

    fn close(&mut self) {
        if !self.upper.borrow().is_empty() {
            self.insert(BatchSpan::empty(self.upper.clone(), Antichain::new()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::types::{KeyedUpdate, WideDiff};
    use crate::random::Random;
    use crate::trace::batch::batch_of;
    use differential_dataflow::consolidation::consolidate_updates;
    use differential_dataflow::trace::cursor::{Cursor, cursor_list};
    use repr::{Datum, Row};

    /// All updates before `upper`, with times advanced to `since`.
    fn contents(spine: &mut RowSpine, upper: AntichainRef<'_, T>, since: T) -> Vec<KeyedUpdate> {
        let batches = spine.batches_through(upper).unwrap().into_iter();
        let (mut cursor, storage) =
            cursor_list(batches.filter_map(TraceBatch::into_memory).collect());
        let mut found = vec![];
        while let Some(key) = cursor.get_key(&storage) {
            while let Some(value) = cursor.get_val(&storage) {
                cursor.map_times(&storage, |time, diff| {
                    found.push(((key.to_row(), value.to_row()), (*time).max(since), *diff));
                });
                cursor.step_val(&storage);
            }
            cursor.step_key(&storage);
        }
        consolidate_updates(&mut found);
        found
    }

    #[test]
    fn deleted_rows_are_merged_away_once_readers_have_skipped_enough_of_them() {
        let mut spine = RowSpine::with_exertion(
            Exertion::default(),
            None,
            &Resources::in_memory(&Footprint::default()),
        );
        let mut batches = vec![];
        for (time, rows, diff) in [(0, 10_000, 1i64), (1, 500, -1)] {
            let update = |key| {
                (
                    (Row::pack([Datum::Int64(key)]), Row::empty()),
                    time,
                    WideDiff::from(diff),
                )
            };
            let batch = batch_of(&Vec::from_iter((0..rows).map(update)), time, time + 1);
            batches.push(batch.clone());
            spine.insert(TraceBatch::Memory(batch).into());
        }
        spine.set_physical_compaction(AntichainRef::new(&[2]));
        let mut updates_after = |skipped, since| {
            batches[0].note_skipped(skipped);
            spine.set_logical_compaction(AntichainRef::new(&[since]));
            while spine.job.is_some() {
                spine.work(1_000);
            }
            spine.layers.iter().map(Layer::len).sum::<usize>()
        };
        assert_eq!(updates_after(10_000, 2), 10_500);
        assert_eq!(updates_after(500, 3), 9_500);
    }

    #[test]
    fn batches_whose_keys_hardly_overlap_are_merged_eight_at_a_time() {
        const ROWS: i64 = TIERED_UPDATES_MIN as i64;
        let ascending = [1, 2, 3, 4, 5, 6, 7, 1, 2, 3];
        let interleaved = [1, 1, 2, 1, 2, 2, 3, 1, 2, 2];
        // Each batch has every 16th of the keys from its first one on.
        for (distance, expected) in [(15 * ROWS + 1, ascending), (1, interleaved)] {
            let resources = Resources::in_memory(&Footprint::default());
            let mut spine = RowSpine::with_exertion(Exertion::default(), None, &resources);
            let layers = std::array::from_fn(|time| {
                let key = |n| Row::pack([Datum::Int64(time as i64 * distance + 16 * n)]);
                let time = time as T;
                let update = |n| {
                    (
                        (key(n), Row::pack([Datum::Bytes(&[0; 32])])),
                        time,
                        WideDiff::ONE,
                    )
                };
                let batch = batch_of(&Vec::from_iter((0..ROWS).map(update)), time, time + 1);
                spine.insert(TraceBatch::Memory(batch).into());
                spine.set_physical_compaction(AntichainRef::new(&[time + 1]));
                while spine.job.is_some() {
                    spine.work(1_000);
                }
                spine.layers.len()
            });
            assert_eq!(layers, expected);
        }
    }

    #[test]
    fn merging_changes_nothing_that_can_still_be_told_apart() {
        let mut numbers = Random(5);
        let mut next = |n: u64| numbers.below(n as usize) as u64;
        let expected = |all: &[KeyedUpdate], upper: T, since: T| {
            let before = all.iter().filter(|(_, time, _)| *time < upper);
            let advanced = before.map(|(row, time, diff)| (row.clone(), (*time).max(since), *diff));
            let mut advanced: Vec<KeyedUpdate> = advanced.collect();
            consolidate_updates(&mut advanced);
            advanced
        };
        const END: T = 200;
        for round in 0..12 {
            let mut spine = RowSpine::with_exertion(
                Exertion::default(),
                None,
                &Resources::in_memory(&Footprint::default()),
            );
            let (mut all, mut since, mut through): (Vec<KeyedUpdate>, _, _) = (vec![], 0, 0);
            for time in 0..END {
                let count = [0, 0, 1, 3, 100][next(5) as usize];
                let one = |n: u64| Row::pack_slice(&[Datum::Int64(n as i64)]);
                let updates = (0..count).map(|_| {
                    let diff: WideDiff = (next(3) as i64 - 1).into();
                    ((one(next(50)), one(next(3))), time, diff)
                });
                let updates: Vec<KeyedUpdate> = updates.collect();
                all.extend(updates.iter().cloned());
                spine.insert(TraceBatch::Memory(batch_of(&updates, time, time + 1)).into());
                if next(4) == 0 {
                    since = time.saturating_sub(next(9)).max(since);
                    through = (time + 1 - next(2)).max(through);
                    spine.set_logical_compaction(AntichainRef::new(&[since]));
                    spine.set_physical_compaction(AntichainRef::new(&[through]));
                }
                (0..next(4)).for_each(|_| spine.work(20));
                if next(20) == 0 {
                    let upper = through + next(time + 2 - through);
                    let found = contents(&mut spine, AntichainRef::new(&[upper]), since);
                    let expected = expected(&all, upper, since);
                    assert!(found == expected, "round {round}, before {upper} at {time}");
                }
            }
            let expected = expected(&all, END, since);
            assert!(contents(&mut spine, AntichainRef::new(&[]), since) == expected);
            spine.set_physical_compaction(AntichainRef::new(&[END]));
            while spine.urgency() > Urgency::Never {
                spine.work(20);
            }
            assert!(contents(&mut spine, AntichainRef::new(&[]), since) == expected);
            assert!(spine.layers.len() < 16, "{} layers", spine.layers.len());
            let mut upper = Antichain::new();
            spine.read_upper(&mut upper);
            assert_eq!(upper, Antichain::from_elem(END));
        }
    }
}
