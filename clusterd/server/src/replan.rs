//! Replaces stored plans of materialized views and indexes.
//!
//! Plans are durable. ENV's leader replaces a plan that is known to be wrong
//! ([`optimizer::optimize::known_plan_bugs`]) or that is named by ALTER ... REPLAN. In each CLUSTER
//! it builds one object at a time, in order of creation, so that the inputs of an object come
//! first. The new dataflow is built while the old one still serves, and takes over when it is
//! complete; then objects that read the old one are planned again, too. Each step is a transaction
//! of the catalog ([`catalog::replan`]), so the next leader continues where this one stopped.
//!
//! A new dataflow takes over only when it has the history that may be read: the read window, or
//! what its object retains, which may take days. The next object begins as soon as the dataflow is
//! built, so these waits overlap.

use catalog::replan::{BY_STATEMENT, NextPlan};
use catalog::session::Session;
use catalog::{Catalog, Item, Items, Plan};
use ddl::arrangement::{ArrangementPolicy, drop_unused};
use ddl::{computed_index, planned_now};
use host::Instant;
use node::named;
use optimizer::optimize::mistake_of;
use plan::Dataflow;
use protocol::cluster::ClusterInfo;
use repr::{ClusterId, Feature, GlobalId, Level, NodeId, ReplicaId, Timestamp};
use session::adapter::Adapter;
use state::command::{CatalogOp, Check, Token};
use state::state::READ_WINDOW_US;
use state::{NodeStatus, Outcome, State, Txn};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Interval at which the leader checks for new work and for the progress of new dataflows.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// How long to wait for slower replicas after the first one has built the new dataflow.
const PATIENCE: Duration = Duration::from_secs(60);
/// If a new dataflow takes longer, other objects of its CLUSTER are no longer delayed: memory may
/// not suffice for it, or nodes may be off.
const SLOW: Duration = Duration::from_secs(600);
/// The most new dataflows of a CLUSTER that are being built or wait for the read window. Each holds
/// memory beside the old one. One that takes longer than the window to build does not wait at all.
const OVERLAP_MAX: usize = 8;
/// A dataflow that is further behind the tables than this does not keep up, or is being built
/// itself.
const BEHIND_US: u64 = 10_000_000;
/// Session number of these transactions; client sessions start at 1.
const SESSION: u64 = u64::MAX;

/// Replaces plans while this node leads ENV.
pub async fn run(adapter: Arc<Adapter>) {
    let mut stopping = adapter.stopping().clone();
    let storage = adapter.env().storage();
    let (_, mut catalog) = storage.listen_for(|changes| changes.catalog_changed);
    let mut leader = Leader::new(Arc::clone(&adapter));
    loop {
        if adapter.env().group().is_leader() {
            leader.step().await
        } else {
            leader.forget()
        }
        tokio::select! {
            biased;
            _ = stopping.wait_for(|stop| *stop) => return,
            () = catalog.wait() => drop(catalog.drain()),
            () = adapter.host().clock.sleep(LOOK_EVERY) => {}
        }
    }
}

struct Leader {
    adapter: Arc<Adapter>,
    /// Number of transactions in this process.
    seq: u64,
    seen: ReplanProgress,
}

/// The leader's observations.
#[derive(Default)]
struct ReplanProgress {
    /// The catalog version that was examined last, and its feature level.
    catalog: Option<(u64, Level)>,
    /// The items whose plans have been examined, and the level at which that was done.
    examined: (Items, Level),
    /// New dataflows under construction.
    builds: BTreeMap<GlobalId, Build>,
    /// The catalog version, and the number of replaced dataflows, when all of those were still
    /// being read.
    all_read: Option<(u64, usize)>,
}

/// A new dataflow under construction.
struct Build {
    cluster: ClusterId,
    since: Instant,
    is_slow: bool,
    /// The dataflow has been built, and lacked only the history that its object retains.
    awaits_history: bool,
    /// The last timestamp of the tables at the previous check.
    closed: Option<Timestamp>,
    /// When the first replica had built it.
    complete: Option<Instant>,
    /// All replicas that are waited for have built it, and it lacks only the read window.
    awaits_window: bool,
}

impl Build {
    fn new(cluster: ClusterId, since: Instant) -> Build {
        Build {
            cluster,
            since,
            is_slow: false,
            awaits_history: false,
            closed: None,
            complete: None,
            awaits_window: false,
        }
    }

    /// Whether the new dataflow is expected to take over soon enough for other objects to wait for
    /// it.
    fn is_due(&self) -> bool {
        !self.is_slow && !self.awaits_history
    }
}

impl Leader {
    fn new(adapter: Arc<Adapter>) -> Leader {
        Leader {
            adapter,
            seq: 0,
            seen: ReplanProgress::default(),
        }
    }

    fn forget(&mut self) {
        self.seen = ReplanProgress::default();
    }

    async fn step(&mut self) {
        let state = self.adapter.env().storage().view();
        // Older releases do not support these operations.
        if !state.catalog().level.has(Feature::Replans) {
            return;
        }
        let ops = self.next_ops(&state).await;
        if !ops.is_empty() && !self.commit(&state, ops).await {
            // The next check starts from the changed state.
            self.forget();
        }
    }

    /// The next operations on the catalog.
    async fn next_ops(&mut self, state: &Arc<State>) -> Vec<CatalogOp> {
        let catalog = state.catalog();
        let replans = &catalog.replans;
        let now = (catalog.version, catalog.level);
        if self.seen.catalog.replace(now) != Some(now) {
            let ops = host::block_in_place(|| self.seen.examine(state));
            if !ops.is_empty() {
                return ops;
            }
        }
        let outgrown = ArrangementPolicy::new(&self.adapter, state).drop_outgrown();
        let outgrown = logged_drops(outgrown, "their tables have outgrown memory");
        if !outgrown.is_empty() {
            return outgrown;
        }
        let unread = self.seen.unread(state);
        if !unread.is_empty() {
            return unread.into_iter().map(CatalogOp::ForgetDataflow).collect();
        }
        self.seen.follow(catalog, self.adapter.host().clock.now());
        for (id, next) in &replans.next {
            if self.is_complete(state, *id, next).await {
                return take_over(catalog, *id);
            }
        }
        let busy = self.seen.busy();
        let unsettled = self.seen.unsettled(catalog, &busy);
        let wanted = replans.wanted.iter();
        let wanted =
            wanted.filter(|(id, _)| !replans.next.contains_key(id) && !unsettled.contains(id));
        let mut wanted = wanted.filter_map(|(id, why)| Some((catalog.item(*id)?, why)));
        let is_free = |(item, _): &(&Arc<Item>, _)| {
            item.plan().is_none_or(|plan| !busy.contains(&plan.cluster))
        };
        match wanted.find(is_free) {
            Some((item, why)) => self.begin(state, item, why).await,
            None => vec![],
        }
    }

    /// Plans an object again. If the plan differs, has the new dataflow built. A statement also
    /// replaces a dataflow that a replica has stopped or disabled: replicas count failures by
    /// dataflow, so the new one is built at once.
    async fn begin(&self, state: &Arc<State>, item: &Item, why: &str) -> Vec<CatalogOp> {
        let catalog = state.catalog();
        let object = named::item(catalog, item.id);
        let keeps = vec![CatalogOp::EndReplan {
            item: item.id,
            takes_over: false,
        }];
        let (old, new) = match host::block_in_place(|| planned_now(state, item)) {
            Ok(new) => (item.plan(), new),
            Err(error) => {
                tracing::error!(object, why, %error, "replanning an object failed, so it keeps its old plan: drop it and create it again");
                return keeps;
            }
        };
        let Some((old, next)) = old.zip(NextPlan::of(&new, GlobalId(catalog.next_id))) else {
            return keeps;
        };
        let is_equal = old.bytes == next.plan.bytes && !reads_earlier(catalog, old);
        if is_equal && !(why.ends_with(BY_STATEMENT) && self.is_off(state, item.id, old).await) {
            tracing::info!(object, why, "replanned an object: the plan has not changed");
            return keeps;
        }
        tracing::info!(
            object,
            why,
            "replanned an object: building the new dataflow"
        );
        vec![CatalogOp::BeginReplan {
            item: item.id,
            next: Box::new(next),
        }]
    }

    /// Whether the new dataflow is up to date, covers all history that may still be read, and has
    /// been built on every replica, apart from those that took too long.
    async fn is_complete(&mut self, state: &State, item: GlobalId, next: &NextPlan) -> bool {
        let build = self.seen.builds.get_mut(&next.dataflow);
        let before = build.and_then(|build| build.closed.replace(state.last_ts()));
        let Some(closed) = before else {
            return false;
        };
        let cluster = next.plan.cluster;
        let Some(info) = self.adapter.clusters().info(cluster).await else {
            return false;
        };
        let old = upper_of(&info, state.catalog().dataflow_of(item));
        let needed = match old {
            // The new dataflow need not be more advanced than the dataflow that serves now.
            Some(old) if old.saturating_add(BEHIND_US) > closed => old.min(closed + 1),
            Some(_) | None => closed + 1,
        };
        if upper_of(&info, next.dataflow).is_none_or(|upper| upper < needed) {
            return false;
        }
        // A dataflow that serves, or is being built, stays until the new one has the history that is retained.
        let serves = old.is_some_and(|old| old.saturating_add(BEHIND_US) > closed);
        let lacks_history = state
            .retained_from(item)
            .is_some_and(|from| from < next.plan.as_of);
        if lacks_history && (serves || !self.is_old_stopped(state, item, next).await) {
            if let Some(build) = self.seen.builds.get_mut(&next.dataflow)
                && !std::mem::replace(&mut build.awaits_history, true)
            {
                let object = named::item(state.catalog(), item);
                tracing::info!(
                    object,
                    "replanned an object: the old dataflow serves until the new one has the retained history"
                );
            }
            return false;
        }
        let now = self.adapter.host().clock.now();
        let Some(build) = self.seen.builds.get_mut(&next.dataflow) else {
            return false;
        };
        let waited = now.since(*build.complete.get_or_insert(now)) >= PATIENCE;
        // Replicas are not asked again: they would seem to lag while they build the next object.
        if !(build.awaits_window || waited || self.is_everywhere(state, item, next).await) {
            return false;
        }
        if let Some(build) = self.seen.builds.get_mut(&next.dataflow) {
            build.awaits_window = true;
        }
        state.last_ts() >= next.plan.as_of + READ_WINDOW_US
    }

    /// Whether every reachable replica has built all its dataflows, or at least the new one if it
    /// does not run the old one.
    async fn is_everywhere(&self, state: &State, item: GlobalId, next: &NextPlan) -> bool {
        let Some(lagging) = self.lagging(state, next.plan.cluster).await else {
            return false;
        };
        let old = state.catalog().dataflow_of(item);
        lagging.iter().all(|builds| {
            !builds.contains_key(&old) && builds.get(&next.dataflow).is_some_and(|built| *built)
        })
    }

    /// Whether replicas report that they run the new dataflow, but not the old one.
    async fn is_old_stopped(&self, state: &State, item: GlobalId, next: &NextPlan) -> bool {
        let lagging = self
            .lagging(state, next.plan.cluster)
            .await
            .unwrap_or_default();
        let old = state.catalog().dataflow_of(item);
        !lagging.is_empty()
            && lagging
                .iter()
                .all(|builds| builds.contains_key(&next.dataflow) && !builds.contains_key(&old))
    }

    /// Whether a reachable replica has stopped maintaining an object, for lack of memory for
    /// example.
    async fn is_off(&self, state: &State, item: GlobalId, plan: &Plan) -> bool {
        let lagging = self.lagging(state, plan.cluster).await.unwrap_or_default();
        let dataflow = state.catalog().dataflow_of(item);
        lagging.iter().any(|builds| !builds.contains_key(&dataflow))
    }

    /// The reachable replicas that have not built all their dataflows: which ones they run, and
    /// whether each is built. `None`: the CLUSTER's leader does not answer.
    async fn lagging(
        &self,
        state: &State,
        cluster: ClusterId,
    ) -> Option<Vec<BTreeMap<GlobalId, bool>>> {
        let clusters = self.adapter.clusters();
        let me = self.adapter.env().node();
        let nodes = state.members().nodes().iter();
        let others = nodes.filter(|(id, node)| **id != me && node.status != NodeStatus::Removed);
        let others: Vec<NodeId> = others.map(|(id, _)| *id).collect();
        let led = clusters.progress(others).await;
        let replicas = led.get(&cluster)?.replicas.iter();
        let lagging = replicas.filter(|of| of.ready && of.hydrated < of.dataflows);
        let lagging: Vec<ReplicaId> = lagging.map(|of| of.replica).collect();
        if lagging.is_empty() {
            return Some(vec![]);
        }
        clusters.refresh_build_reports().await;
        let builds = clusters.reported_builds();
        let of_replica = |replica: ReplicaId| {
            let builds = builds.iter().filter(|of| of.replica == replica);
            builds.map(|of| (of.dataflow, of.hydrated)).collect()
        };
        Some(lagging.into_iter().map(of_replica).collect())
    }

    /// Commits a step; returns whether it succeeded.
    async fn commit(&mut self, state: &State, catalog_ops: Vec<CatalogOp>) -> bool {
        let catalog = state.catalog();
        for op in &catalog_ops {
            log_op(catalog, op);
        }
        self.seq += 1;
        let txn = Txn {
            token: Token {
                session: Session {
                    gateway: self.adapter.gateway(),
                    number: SESSION,
                },
                seq: self.seq,
                base: state.applied(),
            },
            schema: vec![],
            catalog_ops,
            checks: vec![Check::CatalogUnchanged {
                version: catalog.version,
            }],
            writes: vec![],
            staged: 0,
        };
        match self.adapter.committer().commit(None, txn).await {
            Ok(Outcome::Committed { .. }) => return true,
            Ok(outcome) => tracing::debug!(?outcome, "replanning: a step was refused"),
            Err(error) => tracing::warn!(%error, "replanning: committing a step failed"),
        }
        false
    }
}

fn logged_drops(ops: repr::error::Result<Vec<CatalogOp>>, reason: &str) -> Vec<CatalogOp> {
    match &ops {
        Ok(ops) if ops.is_empty() => {}
        Ok(_) => tracing::info!(reason, "dropping the arrangements of indexes"),
        Err(error) => tracing::warn!(reason, %error, "cannot drop the arrangements of indexes"),
    }
    ops.unwrap_or_default()
}

impl ReplanProgress {
    /// The operations that a new version of the catalog calls for.
    fn examine(&mut self, state: &Arc<State>) -> Vec<CatalogOp> {
        let catalog = state.catalog();
        let (items, examined) = (self.mistakes(state), catalog.level);
        let is_new_level = catalog.replans.examined < examined;
        if items.is_empty() && !is_new_level {
            return logged_drops(drop_unused(catalog), "no view reads them");
        }
        let mut ops = vec![CatalogOp::WantReplans { items, examined }];
        if is_new_level {
            ops.extend(computed_index::replan_ops(catalog));
        }
        ops
    }

    /// Objects whose plans are known to be wrong, with the reason. Each plan is examined once at
    /// each feature level, which may rise while this node leads.
    fn mistakes(&mut self, state: &Arc<State>) -> BTreeMap<GlobalId, String> {
        let catalog = state.catalog();
        let replans = &catalog.replans;
        let mut found = BTreeMap::new();
        let now = (catalog.items.clone(), catalog.level);
        let (mut before, level) = std::mem::replace(&mut self.examined, now);
        if level != catalog.level {
            before = Items::default();
        }
        let changed = catalog.items.changed_since(&before);
        let changed = changed.filter_map(|id| catalog.item(id));
        for (item, plan) in changed.filter_map(|item| Some((item, item.plan()?))) {
            let old = before.get(&item.id).and_then(|old| old.plan());
            let is_new = old.is_none_or(|old| old.hash != plan.hash);
            if !is_new || replans.wanted.contains_key(&item.id) {
                continue;
            }
            let mistake = match Dataflow::from_bytes(&plan.bytes) {
                Ok(dataflow) => mistake_of(&dataflow, replans.examined, catalog.level),
                Err(error) => Some(format!("it cannot be read: {error}")),
            };
            let mistake = mistake.or_else(|| differs_when_replanned(state, item, plan));
            found.extend(mistake.map(|mistake| (item.id, mistake)));
        }
        found
    }

    /// Tracks new dataflows under construction, and logs once for each that takes long.
    fn follow(&mut self, catalog: &Catalog, now: Instant) {
        let next = &catalog.replans.next;
        let is_built = |id: &GlobalId| next.values().any(|next| next.dataflow == *id);
        self.builds.retain(|id, _| is_built(id));
        for (item, next) in next {
            let build = self.builds.entry(next.dataflow);
            let build = build.or_insert(Build::new(next.plan.cluster, now));
            if build.is_due() && now.since(build.since) >= SLOW {
                build.is_slow = true;
                let object = named::item(catalog, *item);
                tracing::warn!(
                    object,
                    "replanning: the new dataflow takes long to build, and the old one still serves: check that the CLUSTER's replicas are running and have enough memory for both"
                );
            }
        }
    }

    /// CLUSTERs in which no further object may be started. Dataflows read only others of their own
    /// CLUSTER.
    fn busy(&self) -> BTreeSet<ClusterId> {
        let mut busy = BTreeSet::new();
        let mut counts: BTreeMap<ClusterId, usize> = BTreeMap::new();
        for build in self.builds.values().filter(|build| build.is_due()) {
            let count = counts.entry(build.cluster).or_default();
            *count += 1;
            if !build.awaits_window || *count >= OVERLAP_MAX {
                busy.insert(build.cluster);
            }
        }
        busy
    }

    /// Objects that are about to switch to a new dataflow, and those that read them, also
    /// indirectly: what is built for a reader now would be dropped at the switch. CLUSTERs that are
    /// `busy` are left out, because nothing begins there.
    fn unsettled(&self, catalog: &Catalog, busy: &BTreeSet<ClusterId>) -> BTreeSet<GlobalId> {
        let is_due = |next: &NextPlan| {
            let build = self.builds.get(&next.dataflow);
            !busy.contains(&next.plan.cluster) && build.is_some_and(Build::is_due)
        };
        let due = catalog.replans.next.iter().filter(|(_, next)| is_due(next));
        let mut found: BTreeSet<GlobalId> = due.map(|(item, _)| *item).collect();
        if found.is_empty() {
            return found;
        }
        // This decodes every plan.
        host::block_in_place(|| {
            for item in catalog.items.maintained() {
                let mut inputs = item.plan().into_iter().flat_map(imports);
                if inputs.any(|input| found.contains(&input)) {
                    found.insert(item.id);
                }
            }
        });
        found
    }

    /// Replaced dataflows that no statement, sink or dataflow can read any more.
    fn unread(&mut self, state: &State) -> Vec<GlobalId> {
        let catalog = state.catalog();
        let earlier = catalog.replans.earlier.iter();
        let mut over: Vec<GlobalId> = earlier
            .filter(|(_, earlier)| earlier.until <= state.read_floor())
            .map(|(dataflow, _)| *dataflow)
            .filter(|dataflow| state.unsent_from(*dataflow).is_none())
            .collect();
        let now = (catalog.version, over.len());
        if over.is_empty() || self.all_read == Some(now) {
            return vec![];
        }
        let plans = catalog.dataflows().map(|(_, plan)| plan);
        let read: BTreeSet<GlobalId> = plans
            .flat_map(|plan| imports(plan).map(|item| catalog.dataflow_at(item, plan.as_of)))
            .collect();
        over.retain(|dataflow| !read.contains(dataflow));
        self.all_read = over.is_empty().then_some(now);
        over
    }
}

/// Whether this release would plan the object differently; checked once for each new feature level.
/// Constants are evaluated during planning, so an error of an older release in a constant is not
/// visible in the plan itself.
fn differs_when_replanned(state: &Arc<State>, item: &Item, plan: &Plan) -> Option<String> {
    let catalog = state.catalog();
    if catalog.replans.examined >= catalog.level {
        return None;
    }
    let now = planned_now(state, item).ok()?;
    let differs = now.plan()?.bytes != plan.bytes;
    differs.then(|| "this release plans it differently".to_owned())
}

/// The upper of an export; `None` if it is unknown.
fn upper_of(info: &ClusterInfo, dataflow: GlobalId) -> Option<Timestamp> {
    let found = info.exports.iter().find(|(id, _, _)| *id == dataflow)?;
    Some(found.2.unwrap_or(Timestamp::MAX))
}

/// The objects whose arrangements a plan imports.
fn imports(plan: &Plan) -> impl Iterator<Item = GlobalId> + use<> {
    let dataflow = Dataflow::from_bytes(&plan.bytes).ok();
    dataflow
        .into_iter()
        .flat_map(|dataflow| dataflow.indexes.into_keys())
}

/// Whether a dataflow reads another one that has been replaced since.
fn reads_earlier(catalog: &Catalog, plan: &Plan) -> bool {
    imports(plan).any(|item| catalog.dataflow_at(item, plan.as_of) != catalog.dataflow_of(item))
}

/// Switches an object to its new dataflow, and has objects that read the old one planned again.
fn take_over(catalog: &Catalog, item: GlobalId) -> Vec<CatalogOp> {
    let asked = catalog.replans.wanted.get(&item);
    // If a statement requested this, the old plan is not known to be wrong, nor are those that read
    // it.
    let by = if asked.is_some_and(|why| why.ends_with(BY_STATEMENT)) {
        BY_STATEMENT
    } else {
        ""
    };
    let why = format!(
        "it reads {}, which was planned again{by}",
        named::item(catalog, item)
    );
    let plans = catalog.items.maintained();
    let plans = plans.filter_map(|reader| Some((reader.id, reader.plan()?)));
    // A new plan may read the object although the one that it replaces does not.
    let next = catalog.replans.next.iter();
    let plans = plans.chain(next.map(|(reader, next)| (*reader, &next.plan)));
    let readers = plans.filter(|(_, plan)| imports(plan).any(|import| import == item));
    let items: BTreeMap<GlobalId, String> = readers
        .map(|(id, _)| (id, catalog.replans.reason_to_record(id, &why)))
        .collect();
    let mut ops = vec![CatalogOp::EndReplan {
        item,
        takes_over: true,
    }];
    if !items.is_empty() {
        ops.push(CatalogOp::WantReplans {
            items,
            examined: Level::default(),
        });
    }
    ops
}

fn log_op(catalog: &Catalog, op: &CatalogOp) {
    match op {
        CatalogOp::WantReplans { items, .. } => {
            for (id, why) in items {
                let object = named::item(catalog, *id);
                tracing::warn!(
                    object,
                    why,
                    "replanning an object; the old dataflow serves until the new one is complete"
                );
            }
        }
        CatalogOp::EndReplan {
            item,
            takes_over: true,
        } => {
            let object = named::item(catalog, *item);
            tracing::info!(object, "replanned an object: the new dataflow serves now");
        }
        // Intermediate steps.
        CatalogOp::BeginReplan { .. }
        | CatalogOp::EndReplan {
            takes_over: false, ..
        }
        | CatalogOp::ForgetDataflow(_) => {}
        // Operations that are not part of replanning.
        CatalogOp::CreateDatabase(_)
        | CatalogOp::CreateSchema(_)
        | CatalogOp::CreateRole(_)
        | CatalogOp::CreateCluster(_)
        | CatalogOp::CreateItem(_)
        | CatalogOp::SetSequence { .. }
        | CatalogOp::UpdateItem(_)
        | CatalogOp::DropItems(_)
        | CatalogOp::DropSchema(_)
        | CatalogOp::RenameItem { .. }
        | CatalogOp::UpdateCluster(_)
        | CatalogOp::DropCluster(_)
        | CatalogOp::DropRole(_)
        | CatalogOp::DropDatabase(_)
        | CatalogOp::KeepReplicas(_)
        | CatalogOp::SizeByNodes(_)
        | CatalogOp::AllowNodes { .. }
        | CatalogOp::SetProcesses { .. }
        | CatalogOp::SetSize { .. }
        | CatalogOp::ChangeTable { .. }
        | CatalogOp::UpdateSchema(_)
        | CatalogOp::UpdateDatabase(_)
        | CatalogOp::SetRules { .. }
        | CatalogOp::Comment { .. }
        | CatalogOp::Lock(_)
        | CatalogOp::Unlock(_)
        | CatalogOp::Notify(_)
        | CatalogOp::CreateType(_)
        | CatalogOp::ChangeType(_)
        | CatalogOp::DropTypes(_)
        | CatalogOp::PutFunction(_)
        | CatalogOp::DropFunctions(_)
        | CatalogOp::CreateTemporarySchema { .. }
        | CatalogOp::OnCommit { .. }
        | CatalogOp::SetRole { .. }
        | CatalogOp::SetMembership { .. }
        | CatalogOp::SetGrants { .. }
        | CatalogOp::SetSecurity { .. }
        | CatalogOp::SetTriggers { .. }
        | CatalogOp::SetOwner { .. }
        | CatalogOp::SetDefaultGrants { .. }
        | CatalogOp::Audit(_)
        | CatalogOp::SetSettings { .. }
        | CatalogOp::SetLoginRule { .. }
        | CatalogOp::SetAccessToken { .. }
        | CatalogOp::AllowConnections { .. }
        | CatalogOp::SetTemplate { .. }
        | CatalogOp::Retain { .. }
        | CatalogOp::SetTimestampInterval { .. }
        | CatalogOp::BeginReplacement { .. }
        | CatalogOp::EndReplacement { .. }
        | CatalogOp::PutTextObject(_)
        | CatalogOp::DropTextObjects(_)
        | CatalogOp::PutExternal(_)
        | CatalogOp::DropExternals(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_so_many_built_dataflows_give_way() {
        let cluster = catalog::DEFAULT_CLUSTER;
        let mut seen = ReplanProgress::default();
        for id in (0..OVERLAP_MAX as u64).map(GlobalId) {
            assert_eq!(seen.busy(), BTreeSet::new());
            seen.builds
                .insert(id, Build::new(cluster, Instant::default()));
            assert_eq!(seen.busy(), BTreeSet::from([cluster]));
            seen.builds.get_mut(&id).unwrap().awaits_window = true;
        }
        assert_eq!(seen.busy(), BTreeSet::from([cluster]));
        seen.builds.remove(&GlobalId(0));
        assert_eq!(seen.busy(), BTreeSet::new());
    }
}
