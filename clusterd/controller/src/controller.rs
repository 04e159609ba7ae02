//! The controller's state, and its one entry point.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fault_injection::Bug;
use plan::lir::Dataflow;
use protocol::compute::{Command, Epoch};
use repr::{GlobalId, ReplicaId, ShardId, Timestamp};

use crate::desired::{Desired, DesiredChanges, DesiredDataflows, shards};
use crate::event::{Action, Event};
use crate::frontiers::FrontierTable;
use crate::grant_table::Grants;
use crate::holds::HoldTable;
use crate::hydration::Goal;
use crate::replica::Replica;
use crate::retry::Due;
use crate::routes::Routes;
use crate::transient::Transient;

#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// Distance between grants and the last timestamp, in microseconds: longer than a failover and
    /// a retry, so that a single statement needs no lease.
    pub read_window_us: u64,
    /// Ticks until a failed dataflow is built again for the first time; doubled by each further
    /// failure.
    pub retry_ticks_min: u64,
    /// Maximum number of ticks between two attempts.
    pub retry_ticks_max: u64,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            read_window_us: state::state::READ_WINDOW_US,
            retry_ticks_min: 5,
            retry_ticks_max: 300,
        }
    }
}

/// The controller of one CLUSTER; see the crate documentation.
pub struct Controller {
    pub(crate) config: Config,
    pub(crate) holds: Arc<HoldTable>,
    pub(crate) routes: Arc<Routes>,
    pub(crate) frontiers: Arc<FrontierTable>,
    /// Dataflows in the catalog.
    pub(crate) desired: DesiredDataflows,
    /// Dataflows of single statements; only while leading.
    pub(crate) transients: BTreeMap<GlobalId, Transient>,
    /// Grants committed in the group's log.
    pub(crate) granted: Grants,
    /// The CLUSTER's input holds, as applied in ENV.
    pub(crate) inputs: BTreeMap<ShardId, Timestamp>,
    /// See [`Event::CheckpointHolds`].
    pub(crate) checkpoint_holds: BTreeMap<ShardId, Timestamp>,
    pub(crate) connected: BTreeSet<ReplicaId>,
    pub(crate) leading: Option<Leading>,
    created: u64,
}

/// State that exists only while this node leads.
pub(crate) struct Leading {
    pub(crate) epoch: Epoch,
    /// Number of ticks so far.
    pub(crate) ticks: u64,
    pub(crate) replicas: BTreeMap<ReplicaId, Replica>,
    /// Number of the last command sent to each replica, connected or not.
    pub(crate) sent: BTreeMap<ReplicaId, u64>,
    pub(crate) goal: Goal,
    /// Whether any replica's progress has changed since `hydration_if_changed` was last called.
    pub(crate) hydration_changed: bool,
}

impl Controller {
    pub fn new(config: Config) -> Controller {
        Controller {
            config,
            holds: HoldTable::new(),
            routes: Routes::new(),
            frontiers: Arc::default(),
            desired: DesiredDataflows::default(),
            transients: BTreeMap::new(),
            granted: Grants::default(),
            inputs: BTreeMap::new(),
            checkpoint_holds: BTreeMap::new(),
            connected: BTreeSet::new(),
            leading: None,
            created: 0,
        }
    }

    /// For the peek path.
    pub fn holds(&self) -> Arc<HoldTable> {
        self.holds.clone()
    }

    /// For the peek path.
    pub fn routes(&self) -> Arc<Routes> {
        self.routes.clone()
    }

    /// For system relations and metrics.
    pub fn frontiers(&self) -> Arc<FrontierTable> {
        self.frontiers.clone()
    }

    /// The dataflows of the catalog that was reported last.
    pub fn desired(&self) -> &DesiredDataflows {
        &self.desired
    }

    pub fn epoch(&self) -> Option<Epoch> {
        self.leading.as_ref().map(|leading| leading.epoch)
    }

    /// How often replicas were told to build a dataflow that they did not have. A failover does not
    /// increase it.
    pub fn dataflows_created(&self) -> u64 {
        self.created
    }

    /// The arrangements of other dataflows that a dataflow reads.
    pub fn imports(&self, id: GlobalId) -> impl Iterator<Item = GlobalId> + '_ {
        let lasting = self.desired.get(&id).map(|desired| &*desired.dataflow);
        let dataflow = lasting.or_else(|| Some(&*self.transients.get(&id)?.dataflow));
        dataflow
            .into_iter()
            .flat_map(|dataflow| dataflow.indexes.keys().copied())
    }

    /// Processes an event and appends the resulting actions in order.
    pub fn step(&mut self, event: Event, actions: &mut Vec<Action>) {
        match event {
            Event::BecameLeader { epoch } => self.lead(epoch, actions),
            Event::LostLeadership => self.step_down(),
            Event::CatalogChanged { changes } => self.catalog_changed(changes, actions),
            Event::ReplicaConnected { replica } => {
                self.connected.insert(replica);
                self.greet(replica, actions);
            }
            Event::ReplicaDisconnected { replica } => self.disconnected(replica),
            Event::Response { replica, response } => self.response(replica, response, actions),
            Event::GrantCommitted { grants } => self.grant_committed(&grants, actions),
            Event::HoldsApplied { holds } => self.inputs = holds,
            Event::CheckpointHolds { holds } => self.checkpoint_holds = holds,
            Event::Tick {
                last_ts,
                oldest_lease,
                retained,
                allows_common_grant,
            } => self.tick(
                last_ts,
                oldest_lease,
                &retained,
                allows_common_grant,
                actions,
            ),
            Event::CreateTransient { id, hash, dataflow } => {
                self.create_transient(id, hash, dataflow, actions)
            }
            Event::LimitChanged => self.hurry_retries(),
            Event::DropTransient { id } => self.drop_transient(id, actions),
            Event::CancelPeek { .. } if Bug::CancelMissesReplicas.is_active() => {}
            Event::CancelPeek { id } => {
                self.broadcast(&Command::CancelPeek { id }, actions);
            }
        }
    }

    fn lead(&mut self, epoch: Epoch, actions: &mut Vec<Action>) {
        self.step_down();
        self.leading = Some(Leading {
            epoch,
            ticks: 0,
            replicas: BTreeMap::new(),
            sent: BTreeMap::new(),
            goal: Goal::default(),
            hydration_changed: true,
        });
        for id in self.desired.ids() {
            let desired = &self.desired[&id];
            let frontier = self.readable_from(id, desired);
            desired
                .exports()
                .for_each(|export| self.holds.open(export, frontier));
        }
        let connected: Vec<ReplicaId> = self.connected.iter().copied().collect();
        connected
            .into_iter()
            .for_each(|replica| self.greet(replica, actions));
    }

    fn step_down(&mut self) {
        self.leading = None;
        self.transients.clear();
        self.holds.close_all();
        self.routes.clear();
        self.frontiers.clear();
    }

    /// The time from which a dataflow's exports can be read: its grant. Without a grant (the
    /// dataflow is new, or the group's log was lost) it is the dataflow's creation time, or the
    /// time from which its inputs can be read if that is later.
    pub(crate) fn readable_from(&self, id: GlobalId, desired: &Desired) -> Timestamp {
        let held = || self.inputs_readable_from(desired);
        // A common grant up to `as_of` may be from a leader that did not know the dataflow.
        let common = Some(self.granted.common()).filter(|common| *common > desired.as_of);
        let granted = self.granted.individual().get(&id).copied().or(common);
        granted.or_else(held).unwrap_or(0).max(desired.as_of)
    }

    /// The latest of the holds on the shards that a dataflow reads, also through imported indexes.
    fn inputs_readable_from(&self, desired: &Desired) -> Option<Timestamp> {
        let (mut pending, mut seen, mut latest) = (vec![desired], BTreeSet::new(), None);
        while let Some(Desired { dataflow, .. }) = pending.pop() {
            latest = latest.max(shards(dataflow).filter_map(|of| self.inputs.get(&of)).max());
            let imports = dataflow.indexes.keys();
            let imports = imports.filter(|id| seen.insert(*id));
            pending.extend(imports.filter_map(|id| self.desired.get(id)));
        }
        latest.copied()
    }

    fn catalog_changed(&mut self, changes: DesiredChanges, actions: &mut Vec<Action>) {
        let changed: Vec<GlobalId> = changes.keys().copied().collect();
        let before: BTreeMap<GlobalId, Desired> = changes
            .into_iter()
            .filter_map(|(id, new)| Some((id, self.desired.set(id, new)?)))
            .collect();
        let gone: Vec<GlobalId> = before
            .keys()
            .filter(|id| !self.desired.contains_key(id))
            .copied()
            .collect();
        let mut granted = gone.clone();
        granted.retain(|id| self.granted.forget(*id));
        if self.leading.is_some() {
            for id in self.desired.in_creation_order(changed) {
                let old = before.get(&id);
                if old.map(|old| old.hash) != Some(self.desired[&id].hash) {
                    self.start(id, old, actions);
                }
            }
            for id in &gone {
                self.close_exports(&before[id]);
                self.broadcast(
                    &Command::AllowCompaction {
                        id: *id,
                        frontier: None,
                    },
                    actions,
                );
            }
            actions.extend((!granted.is_empty()).then_some(Action::ForgetGrants(granted)));
            if !gone.is_empty() {
                // A missing resource, such as memory, may be available now.
                self.forget_failures(&gone);
                self.retry_failed(Due::Now, actions);
            }
        }
        self.forget_lagging(&gone);
    }

    /// Has every ready replica build a dataflow, replacing an older one with the same id.
    fn start(&mut self, id: GlobalId, old: Option<&Desired>, actions: &mut Vec<Action>) {
        let desired = self.desired[&id].clone();
        self.forget_failures(&[id]);
        if let Some(old) = old {
            self.close_exports(old);
            self.broadcast(&Command::AllowCompaction { id, frontier: None }, actions);
        }
        let frontier = self.readable_from(id, &desired);
        desired
            .exports()
            .for_each(|export| self.holds.open(export, frontier));
        let created = self.broadcast(
            &create(id, desired.hash, &desired.dataflow, frontier),
            actions,
        );
        self.created += created.len() as u64;
        created.into_iter().for_each(|replica| {
            self.await_start(replica, id, frontier);
            self.lags(replica, id);
        });
    }

    fn close_exports(&mut self, desired: &Desired) {
        for export in desired.exports() {
            self.holds.close(export);
            self.frontiers.remove(export);
        }
    }

    pub(crate) fn count_created(&mut self) {
        self.created += 1;
    }
}

/// The command that builds a dataflow as of `as_of`.
pub(crate) fn create(
    id: GlobalId,
    hash: u64,
    dataflow: &Arc<Dataflow>,
    as_of: Timestamp,
) -> Command {
    let mut dataflow = Dataflow::clone(dataflow);
    dataflow.as_of = Some(as_of);
    Command::CreateDataflow {
        id,
        hash,
        dataflow: Arc::new(dataflow),
    }
}
