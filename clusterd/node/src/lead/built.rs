//! Tracks which indexes have been built.
//!
//! A query that used an index under construction would wait, although its table can answer at once.
//! So queries are planned only with indexes that are complete on some replica, according to the
//! CLUSTER's leader. Maintained views may use any index, because they live longer than its
//! construction. Queries of views do wait for indexes on those views: without the index, each query
//! would compute the whole view.

use super::Clusters;
use catalog::{Catalog, ItemKind};
use host::BoxFuture;
use protocol::cluster::ClusterInfo;
use repr::{ClusterId, GlobalId, NodeId, Timestamp};
use state::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Shortest and longest interval between requests to leaders while an index is being built.
const LOOK_MIN: Duration = Duration::from_millis(5);
const LOOK_MAX: Duration = Duration::from_secs(1);
/// Interval when all are built. A CLUSTER that has lost its replicas has to rebuild its indexes.
const LOOK_AGAIN: Duration = Duration::from_secs(1);
/// How long CREATE INDEX waits for the index to be built.
const SETTLED_WITHIN: Duration = Duration::from_millis(100);

/// The indexes that queries may use.
#[derive(Debug, Default)]
pub struct BuiltIndexes {
    /// Changes whenever the set changes, because plans depend on it.
    pub version: u64,
    pub indexes: BTreeSet<GlobalId>,
}

impl Clusters {
    /// The indexes that can answer now, as far as this node knows.
    pub fn built_indexes(&self) -> Arc<BuiltIndexes> {
        self.built.load_full()
    }

    /// The version of [`Clusters::built_indexes`].
    pub fn indexes_version(&self) -> u64 {
        self.built.load().version
    }

    /// Removes an index that has just failed to answer. Returns whether it was in the set.
    pub fn lose_index(&self, index: GlobalId) -> bool {
        let mut indexes = self.built.load().indexes.clone();
        let counted = indexes.remove(&index);
        if counted {
            self.publish(indexes);
        }
        counted
    }

    /// Waits briefly for new indexes: an index on a small table is then available to the next
    /// statement.
    pub fn settle_indexes<'a>(&'a self, created: &'a [GlobalId]) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let mut published = self.published.subscribe();
            let settled = published.wait_for(|_| {
                let built = self.built.load();
                created.iter().all(|index| built.indexes.contains(index))
            });
            tokio::select! {
                biased;
                _ = settled => {}
                () = self.shared.host.clock.sleep(SETTLED_WITHIN) => {}
            }
        })
    }

    /// Number of views and indexes that replicas on this node have not built yet. Disabled ones
    /// and replaced dataflows do not count.
    pub fn unbuilt_here(&self) -> usize {
        self.missing_here().len()
    }

    /// Number of those that another node has already built.
    pub fn behind_others(&self) -> BoxFuture<'_, usize> {
        Box::pin(async move {
            let mut missing = self.missing_here();
            if !missing.is_empty() {
                self.refresh_build_reports().await;
                let built = self.reported_builds();
                let built = built.iter().filter(|of| of.hydrated);
                let built: BTreeSet<_> = built.map(|of| (of.cluster, of.dataflow)).collect();
                missing.retain(|of| built.contains(of));
            }
            missing.len()
        })
    }

    fn missing_here(&self) -> BTreeSet<(ClusterId, GlobalId)> {
        let state = self.shared.env.storage().view();
        let me = self.shared.node;
        let mut missing: BTreeSet<(ClusterId, GlobalId)> = BTreeSet::new();
        for site in self.all_sites() {
            let wanted = site.wanted().borrow().clone();
            let is_here = wanted.replicas.iter().any(|(replica, first)| {
                match wanted.processes.get(replica) {
                    // A rolling upgrade must not wait for a replica that needs its next node upgraded.
                    Some(nodes) => nodes.contains(&me) && have_one_release(&state, nodes),
                    None => *first == me,
                }
            });
            if is_here {
                let dataflows = state.catalog().dataflows_on(site.cluster);
                missing.extend(dataflows.map(|(id, _)| (site.cluster, id)));
            }
        }
        for of in self.builds_here().builds {
            if of.hydrated {
                missing.remove(&(of.cluster, of.dataflow));
            }
        }
        let is_off = |(cluster, id): &(ClusterId, GlobalId)| {
            let memory = self.shared.memory.as_ref();
            memory.is_some_and(|memory| memory.is_off(*cluster, *id))
        };
        // The inputs of a replaced dataflow may have been dropped: it can never be built then.
        let replaced = &state.catalog().replans.earlier;
        missing.retain(|of| !is_off(of) && !replaced.contains_key(&of.1));
        missing
    }

    /// Asks leaders periodically, until the node stops.
    pub(super) async fn follow_indexes(self: Arc<Self>) {
        let storage = self.shared.env.storage();
        let (_, mut changes) = storage.listen_for(|changes| changes.catalog_changed);
        let clock = &self.shared.host.clock;
        let mut pause = LOOK_MIN;
        loop {
            let wanted = exports_of_indexes(storage.view().catalog());
            let all = wanted.values().map(BTreeMap::len).sum::<usize>();
            let built = self.find_built(&wanted).await;
            let next = if built.len() == all {
                LOOK_AGAIN
            } else {
                pause
            };
            self.publish(built);
            let again = async {
                match all {
                    0 => std::future::pending().await,
                    _ => clock.sleep(next).await,
                }
            };
            tokio::select! {
                biased;
                () = changes.wait() => {
                    drop(changes.drain());
                    pause = LOOK_MIN;
                }
                () = again => pause = (2 * pause).min(LOOK_MAX),
            }
        }
    }

    /// Requests reports from the leaders, and returns the indexes that can answer.
    async fn find_built(
        &self,
        wanted: &BTreeMap<ClusterId, BTreeMap<GlobalId, GlobalId>>,
    ) -> BTreeSet<GlobalId> {
        let before = self.built.load_full();
        let asked = wanted.iter().map(|(cluster, exports)| async {
            let info = self.info(*cluster).await;
            let can_answer = |index: &GlobalId, export: GlobalId| match &info {
                Some(info) => is_built(info, export),
                // The leader cannot be reached at the moment: keep the previous state.
                None => before.indexes.contains(index),
            };
            let built = exports.iter().filter(|(i, export)| can_answer(i, **export));
            built.map(|(index, _)| *index).collect::<Vec<_>>()
        });
        let built = futures::future::join_all(asked).await;
        built.into_iter().flatten().collect()
    }

    fn publish(&self, indexes: BTreeSet<GlobalId>) {
        let before = self.built.load_full();
        if before.indexes == indexes {
            return;
        }
        let version = before.version + 1;
        self.built
            .store(Arc::new(BuiltIndexes { version, indexes }));
        self.published.send_replace(version);
    }
}

fn have_one_release(state: &State, nodes: &[NodeId]) -> bool {
    // A version may end with `+` and the level at which the node is held.
    let release = |node| state.members().nodes().get(node)?.version.split('+').next();
    nodes.iter().map(release).collect::<BTreeSet<_>>().len() == 1
}

/// For each CLUSTER: its indexes, each with the export of the dataflow that maintains it.
fn exports_of_indexes(catalog: &Catalog) -> BTreeMap<ClusterId, BTreeMap<GlobalId, GlobalId>> {
    let mut exports: BTreeMap<ClusterId, BTreeMap<GlobalId, GlobalId>> = BTreeMap::new();
    for item in catalog.items.indexes() {
        if let ItemKind::Index(index) = &item.kind {
            let of_cluster = exports.entry(index.plan.cluster).or_default();
            of_cluster.insert(item.id, catalog.dataflow_of(item.id));
        }
    }
    exports
}

/// Whether some replica's export is complete beyond the time at which it began.
fn is_built(info: &ClusterInfo, export: GlobalId) -> bool {
    let is_beyond = |since: Timestamp, upper: Option<Timestamp>| upper.is_none_or(|u| u > since);
    let found = info.exports.binary_search_by_key(&export, |(id, ..)| *id);
    found
        .map(|at| info.exports[at])
        .is_ok_and(|(_, since, upper)| is_beyond(since, upper))
}
