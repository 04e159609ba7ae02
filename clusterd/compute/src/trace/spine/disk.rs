//! The oldest batches of a trace, which are on disk or on their way there.
//!
//! Other threads write, merge and load them. Until such a job is done, readers get its inputs. A batch
//! is merged with all newer ones when these together have become several times as large, or when much of
//! the trace would cancel out. Batches whose keys hardly overlap wait longer: their merge would spare
//! readers no search.

use super::only_adds;
use crate::data::types::T;
use crate::pace;
use crate::trace::BatchReader;
use crate::trace::TraceBatch;
use crate::trace::budget::Account;
use crate::trace::job_queue::JobKind;
use crate::trace::resources::{Job, Resources};
use crate::trace::stored::{self, StoredBatch};
use differential_dataflow::trace::Description;
use fault_injection::Bug;
use timely::progress::Antichain;

/// All batches are merged when this fraction of their updates can cancel others.
const CANCELLING_PART: usize = 5;
/// A batch is merged when the newer ones have this many times its updates. A greater factor writes less,
/// and leaves more batches to search, though their filters spare most reads.
const NEWER_FACTOR: usize = 3;
/// The same for batches whose keys hardly overlap.
const APART_FACTOR: usize = 15;
/// Batches below this fraction of a part on average do not wait that long, to limit the number of files.
const SMALL_BATCH_PART: usize = 16;

pub struct DiskLayers {
    /// Ordered from oldest to newest.
    layers: Vec<Layer>,
    /// Reads all layers back into memory.
    loading: Option<Job<TraceBatch>>,
    bytes: u64,
    /// The result of `due_tier`, which every activation of the operator asks for.
    tier: Option<usize>,
    resources: Resources,
}

struct Layer {
    /// One batch on disk, or the inputs of the job.
    batches: Vec<TraceBatch>,
    job: Option<Job<TraceBatch>>,
}

#[derive(Clone, Copy)]
pub enum DiskStep {
    /// Takes the results of jobs.
    Finish,
    /// Merges the layers from this one on.
    Merge(usize),
    Load,
}

impl DiskLayers {
    pub fn new(resources: &Resources) -> DiskLayers {
        DiskLayers {
            layers: vec![],
            loading: None,
            bytes: 0,
            tier: None,
            resources: resources.clone(),
        }
    }

    pub fn batches(&self) -> impl Iterator<Item = &TraceBatch> {
        self.layers.iter().flat_map(|layer| &layer.batches)
    }

    pub fn disk_bytes(&self) -> u64 {
        self.bytes
    }

    /// The memory that a load in progress will have taken at its end.
    pub fn loading_bytes(&self) -> usize {
        self.loading
            .as_ref()
            .map_or(0, |_| self.sum(TraceBatch::loaded_bytes))
    }

    pub fn sum(&self, figure: fn(&TraceBatch) -> usize) -> usize {
        self.batches().map(figure).sum()
    }

    /// Whether these newer batches cancel enough to be worth a merge of all layers.
    pub fn is_mostly_cancelled_by<'a>(&self, newer: impl Iterator<Item = &'a TraceBatch>) -> bool {
        self.is_worth_merging(cancelling_pairs(self.batches(), newer))
    }

    fn is_worth_merging(&self, pairs: usize) -> bool {
        (1..=pairs * CANCELLING_PART).contains(&self.sum(TraceBatch::len))
    }

    /// Appends consecutive batches, and writes those that are in memory.
    pub fn extend(&mut self, batches: &[TraceBatch], since: &Antichain<T>) {
        self.loading = None;
        for batches in batches.chunk_by(|a, b| !a.is_on_disk() && !b.is_on_disk()) {
            if batches[0].is_on_disk() {
                self.layers.push(Layer {
                    batches: batches.to_vec(),
                    job: None,
                });
            } else {
                self.write(batches.to_vec(), since);
            }
        }
        self.note_change();
    }

    pub fn next_step(&self, since: &Antichain<T>, account: &Account) -> Option<DiskStep> {
        let jobs = self.layers.iter().flat_map(|layer| &layer.job);
        if jobs.chain(&self.loading).any(Job::is_done) {
            return Some(DiskStep::Finish);
        }
        if self.layers.is_empty() || self.loading.is_some() {
            return None;
        }
        let is_idle = self.layers.iter().all(|layer| layer.job.is_none());
        if is_idle && account.may_load(self.sum(TraceBatch::loaded_bytes)) {
            return Some(DiskStep::Load);
        }
        if is_idle && self.is_worth_merging(self.cancellable(since)) {
            return Some(DiskStep::Merge(0));
        }
        self.tier.map(DiskStep::Merge)
    }

    /// The first of the newest layers that should be merged because of their sizes.
    fn due_tier(&self) -> Option<usize> {
        let busy = self.layers.iter().rposition(|layer| layer.job.is_some());
        let updates = |at: usize| self.layers[at].batches[0].len();
        let idle = busy.map_or(0, |busy| busy + 1)..self.layers.len();
        let mut newer_updates: usize = idle.clone().map(updates).sum();
        (idle.start..idle.end.saturating_sub(1)).find(|at| {
            newer_updates -= updates(*at);
            updates(*at) * APART_FACTOR <= newer_updates
                || updates(*at) * NEWER_FACTOR <= newer_updates && !are_apart(&self.layers[*at..])
        })
    }

    /// The pairs of updates that a merge at `since` could cancel, and that no merge has tried to.
    fn cancellable(&self, since: &Antichain<T>) -> usize {
        let mut batches = self
            .batches()
            .filter(|batch| is_before(batch, since))
            .peekable();
        let compacted = batches.next_if(|batch| is_before(batch, batch.description().since()));
        cancelling_pairs(compacted.into_iter(), batches)
    }

    /// Returns the content of all layers if it has moved back into memory.
    pub fn take_step(&mut self, step: DiskStep, since: &Antichain<T>) -> Option<TraceBatch> {
        match step {
            DiskStep::Finish => return self.finish(),
            DiskStep::Merge(first) => {
                let batches = self
                    .layers
                    .drain(first..)
                    .flat_map(|layer| layer.batches)
                    .collect();
                self.write(batches, since);
                self.note_change();
            }
            DiskStep::Load => {
                let batches: Vec<_> = self.batches().cloned().collect();
                let description = describe(&batches, since);
                self.loading = Some(
                    self.resources
                        .spawn(JobKind::rewriting(&batches), move |_| {
                            stored::load(&batches, description)
                        }),
                );
            }
        }
        None
    }

    fn write(&mut self, batches: Vec<TraceBatch>, since: &Antichain<T>) {
        let (inputs, description) = (batches.clone(), describe(&batches, since));
        let job = Some(self.resources.spawn(JobKind::rewriting(&batches), |store| {
            stored::write(store, inputs, description)
        }));
        self.layers.push(Layer { batches, job });
    }

    fn finish(&mut self) -> Option<TraceBatch> {
        let result_of = |job: &mut Option<Job<_>>| job.take_if(|job| job.is_done())?.take().ok();
        for layer in &mut self.layers {
            if let Some(batch) = result_of(&mut layer.job) {
                pace::discard(std::mem::replace(&mut layer.batches, vec![batch]));
            }
        }
        let loaded = result_of(&mut self.loading).inspect(|_| self.layers.clear());
        self.note_change();
        loaded
    }

    /// Must follow each change of the layers.
    fn note_change(&mut self) {
        let on_disk = self.batches().filter_map(TraceBatch::on_disk);
        self.bytes = on_disk.map(|batch| batch.run().bytes()).sum();
        self.tier = self.due_tier();
    }
}

/// Whether these layers on disk only add rows, and a search meets few of their parts.
fn are_apart(layers: &[Layer]) -> bool {
    let batches = || layers.iter().filter_map(|layer| layer.batches[0].on_disk());
    let sum = |figure: fn(&StoredBatch) -> usize| batches().map(figure).sum::<usize>();
    only_adds(sum(StoredBatch::len), sum(StoredBatch::retractions))
        && sum(|batch| batch.run().bytes() as usize) * SMALL_BATCH_PART
            >= sum(|batch| batch.store().sizes().part_bytes)
        && parts::overlap(batches().map(StoredBatch::run)) <= NEWER_FACTOR.min(layers.len() / 2)
}

/// An estimate of the pairs of opposite updates of which one is among the newer batches. Either sign
/// may come first: a temporal filter keeps retractions, which insertions cancel.
fn cancelling_pairs<'a, 'b>(
    older: impl Iterator<Item = &'a TraceBatch>,
    newer: impl Iterator<Item = &'b TraceBatch>,
) -> usize {
    let by_sign = |(positive, negative): (usize, usize), batch: &TraceBatch| {
        (
            positive + batch.len() - batch.retractions(),
            negative + batch.retractions(),
        )
    };
    let (old_positive, old_negative) = older.fold((0, 0), by_sign);
    let (positive, negative) = newer.fold((0, 0), by_sign);
    usize::max(
        negative.min(old_positive + positive),
        positive.min(old_negative),
    )
}

/// Whether compaction to `since` gives all updates of the batch the same time.
fn is_before(batch: &TraceBatch, since: &Antichain<T>) -> bool {
    let last = batch.upper().first().map_or(T::MAX, |upper| upper - 1);
    since.first().is_none_or(|since| last <= *since)
}

fn describe(batches: &[TraceBatch], since: &Antichain<T>) -> Description<T> {
    let (first, last) = (&batches[0], &batches[batches.len() - 1]);
    let since = if Bug::SpillLosesHistory.is_active() {
        last.upper()
    } else {
        since
    };
    Description::new(first.lower().clone(), last.upper().clone(), since.clone())
}
