//! The frontiers that the replicas have reported. The controller writes them; system relations and
//! metrics read them without going through it.
//!
//! The upper of an idle export moves with every commit. A replica therefore reports once that the
//! export is idle, and from then on only the upper of its tables, which stands for all idle exports.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use repr::{GlobalId, ReplicaId, Timestamp};

/// The times at which an export can be read: `since <= t < upper`; if `upper` is `None`, it is
/// complete for ever.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExportFrontier {
    pub since: Timestamp,
    pub upper: Option<Timestamp>,
}

/// The exports of a CLUSTER that some replica has reported to this leader.
#[derive(Debug, Default)]
pub struct FrontierTable(Mutex<Inner>);

#[derive(Debug, Default)]
struct Inner {
    /// The frontiers of the last report that named each export. They outlast the replica's connection.
    published: BTreeMap<GlobalId, ExportFrontier>,
    replicas: BTreeMap<ReplicaId, ReplicaUppers>,
}

#[derive(Debug, Default)]
struct ReplicaUppers {
    exports: BTreeMap<GlobalId, Upper>,
    tables: Timestamp,
}

#[derive(Clone, Copy, Debug)]
enum Upper {
    At(Option<Timestamp>),
    /// The export has the upper of the replica's tables.
    Idle,
}

/// One export in a replica's report.
pub(crate) struct ExportReport {
    pub(crate) id: GlobalId,
    /// The since is the leader's, because the leader decides which reads are accepted.
    pub(crate) frontier: ExportFrontier,
    pub(crate) is_idle: bool,
}

impl ReplicaUppers {
    fn of(&self, export: GlobalId) -> Option<Option<Timestamp>> {
        Some(match self.exports.get(&export)? {
            Upper::At(upper) => *upper,
            Upper::Idle => Some(self.tables),
        })
    }
}

/// No upper means complete for ever.
fn latest(uppers: impl IntoIterator<Item = Option<Timestamp>>) -> Option<Timestamp> {
    let uppers = uppers.into_iter();
    uppers
        .max_by_key(|upper| upper.unwrap_or(Timestamp::MAX))
        .flatten()
}

impl Inner {
    fn uppers_of(&self, export: GlobalId) -> impl Iterator<Item = Option<Timestamp>> {
        let replicas = self.replicas.values();
        replicas.filter_map(move |replica| replica.of(export))
    }

    /// Keeps the upper that an idle export has reached, before the replica's report is removed.
    fn keep_upper(&mut self, export: GlobalId, upper: Upper, tables: Timestamp) {
        if let (Upper::Idle, Some(published)) = (upper, self.published.get_mut(&export)) {
            published.upper = latest([published.upper, Some(tables)]);
        }
    }
}

impl FrontierTable {
    /// The frontiers are hints, so they are used even if a holder of the lock has panicked.
    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// All exports in id order. The most advanced replica counts, because it can answer first.
    pub fn all(&self) -> Vec<(GlobalId, ExportFrontier)> {
        let inner = self.lock();
        let current = |(id, published): (&GlobalId, &ExportFrontier)| {
            let (since, upper) = (published.since, published.upper);
            let upper = latest(inner.uppers_of(*id).chain([upper]));
            (*id, ExportFrontier { since, upper })
        };
        inner.published.iter().map(current).collect()
    }

    /// The upper of an export on one replica, if that has reported it.
    pub(crate) fn upper_on(
        &self,
        replica: ReplicaId,
        export: GlobalId,
    ) -> Option<Option<Timestamp>> {
        self.lock().replicas.get(&replica)?.of(export)
    }

    /// Records a report, and returns those of its exports whose frontiers have changed.
    pub(crate) fn report(
        &self,
        replica: ReplicaId,
        exports: &[ExportReport],
        tables_upper: Timestamp,
    ) -> BTreeMap<GlobalId, ExportFrontier> {
        let mut inner = self.lock();
        let uppers = inner.replicas.entry(replica).or_default();
        uppers.tables = uppers.tables.max(tables_upper);
        uppers.exports.extend(exports.iter().map(|export| {
            let upper = if export.is_idle {
                Upper::Idle
            } else {
                Upper::At(export.frontier.upper)
            };
            (export.id, upper)
        }));
        let mut moved = BTreeMap::new();
        for ExportReport { id, frontier, .. } in exports {
            let (since, upper) = (frontier.since, latest(inner.uppers_of(*id)));
            let frontier = ExportFrontier { since, upper };
            if inner.published.insert(*id, frontier) != Some(frontier) {
                moved.insert(*id, frontier);
            }
        }
        moved
    }

    /// The export has failed on the replica.
    pub(crate) fn remove_on(&self, replica: ReplicaId, export: GlobalId) {
        let mut inner = self.lock();
        if let Some(uppers) = inner.replicas.get_mut(&replica)
            && let Some(upper) = uppers.exports.remove(&export)
        {
            let tables = uppers.tables;
            inner.keep_upper(export, upper, tables);
        }
    }

    /// The connection to the replica has ended.
    pub(crate) fn remove_replica(&self, replica: ReplicaId) {
        let mut inner = self.lock();
        let uppers = inner.replicas.remove(&replica).unwrap_or_default();
        for (export, upper) in uppers.exports {
            inner.keep_upper(export, upper, uppers.tables);
        }
    }

    /// The export has been dropped.
    pub(crate) fn remove(&self, export: GlobalId) {
        let mut inner = self.lock();
        inner.published.remove(&export);
        for uppers in inner.replicas.values_mut() {
            uppers.exports.remove(&export);
        }
    }

    pub(crate) fn clear(&self) {
        *self.lock() = Inner::default();
    }
}
