//! The state of view matching on one node: the descriptions of views, and how each view has served.
//!
//! The locks are taken while a query is planned. A plan keeps the [`ViewUsage`] of its views, so its
//! executions only touch atomics.

use catalog::Catalog;
use host::Instant;
use optimizer::matching::{Description, Mismatch};
use parking_lot::Mutex;
use protocol::monitoring::ViewUsageReport;
use repr::GlobalId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

type Described = Result<Arc<Description>, Mismatch>;

#[derive(Default)]
pub struct MatchedViews(Mutex<Known>);

#[derive(Default)]
struct Known {
    /// The version of the catalog for which `descriptions` hold.
    catalog_version: u64,
    descriptions: BTreeMap<GlobalId, Described>,
    usage: BTreeMap<GlobalId, Arc<ViewUsage>>,
}

impl MatchedViews {
    /// Calls `describe` unless the description is known. The catalog must be a committed one.
    pub fn description(
        &self,
        catalog: &Catalog,
        view: GlobalId,
        describe: impl FnOnce() -> repr::error::Result<Described>,
    ) -> repr::error::Result<Described> {
        {
            let mut known = self.0.lock();
            if known.catalog_version < catalog.version {
                known.catalog_version = catalog.version;
                known.descriptions.clear();
                known.usage.retain(|id, _| catalog.item(*id).is_some());
            }
            let is_current = known.catalog_version == catalog.version;
            if let Some(described) = known.descriptions.get(&view).filter(|_| is_current) {
                return Ok(described.clone());
            }
        }
        let described = describe()?;
        let mut known = self.0.lock();
        if known.catalog_version == catalog.version {
            known.descriptions.insert(view, described.clone());
        }
        Ok(described)
    }

    pub fn usage(&self, view: GlobalId) -> Arc<ViewUsage> {
        Arc::clone(self.0.lock().usage.entry(view).or_default())
    }

    pub fn report(&self) -> Vec<ViewUsageReport> {
        let report = |(view, usage): (&GlobalId, &Arc<ViewUsage>)| ViewUsageReport {
            view: *view,
            answers: usage.answers.load(Relaxed),
            failures: usage.failures.load(Relaxed),
        };
        self.0.lock().usage.iter().map(report).collect()
    }
}

/// How one view has served the queries that do not name it.
#[derive(Debug, Default)]
pub struct ViewUsage {
    answers: AtomicU64,
    failures: AtomicU64,
    /// In nanoseconds of the node's clock.
    skipped_until: AtomicU64,
}

impl ViewUsage {
    pub fn note_answer(&self) {
        self.answers.fetch_add(1, Relaxed);
    }

    /// The tables have answered a query that the view could not. Other queries are spared the attempt
    /// for a while.
    pub fn note_failure(&self, skipped_until: Instant) {
        self.failures.fetch_add(1, Relaxed);
        self.skipped_until.store(skipped_until.as_nanos(), Relaxed);
    }

    pub fn is_skipped(&self, now: Instant) -> bool {
        now.as_nanos() < self.skipped_until.load(Relaxed)
    }
}
