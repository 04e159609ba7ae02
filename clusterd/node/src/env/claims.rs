//! The runs of parts that this node is merging.
//!
//! Apply refuses a merge whose inputs have changed, so a claim only saves work. Without one, short
//! merges could keep a long one from ever finishing a step.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use parts::Run;

#[derive(Default)]
pub(crate) struct Claims(Mutex<Jobs>);

#[derive(Default)]
struct Jobs {
    next_number: u64,
    /// The fingerprints of the runs of each job.
    runs: BTreeMap<u64, BTreeSet<u64>>,
}

/// Its runs are free again when it is dropped.
pub(crate) struct Claim<'a> {
    claims: &'a Claims,
    number: u64,
}

impl Claims {
    pub(crate) fn is_free(&self, run: &Run) -> bool {
        self.0.lock().is_free(run)
    }

    /// `None` if another job has one of the runs.
    pub(crate) fn try_claim(&self, runs: &[Run]) -> Option<Claim<'_>> {
        let mut jobs = self.0.lock();
        let are_free = runs.iter().all(|run| jobs.is_free(run));
        are_free.then(|| Claim {
            claims: self,
            number: jobs.add(runs),
        })
    }

    /// Keeps further jobs from the runs, even if one is working on them now.
    pub(crate) fn claim(&self, runs: &[Run]) -> Claim<'_> {
        Claim {
            claims: self,
            number: self.0.lock().add(runs),
        }
    }
}

impl Jobs {
    fn is_free(&self, run: &Run) -> bool {
        let mut claimed = self.runs.values();
        claimed.all(|runs| !runs.contains(&run.fingerprint()))
    }

    fn add(&mut self, runs: &[Run]) -> u64 {
        self.next_number += 1;
        let fingerprints = runs.iter().map(Run::fingerprint).collect();
        self.runs.insert(self.next_number, fingerprints);
        self.next_number
    }
}

impl Claim<'_> {
    pub(crate) fn extend(&self, runs: &[Run]) {
        let mut jobs = self.claims.0.lock();
        let claimed = jobs.runs.entry(self.number).or_default();
        claimed.extend(runs.iter().map(Run::fingerprint));
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.claims.0.lock().runs.remove(&self.number);
    }
}
