//! The driver of a controller while this node leads: passes events to it and carries out its
//! actions.

use super::error::LeaderError;
use super::group::ClusterGroup;
use super::leadership::{ControllerProgress, Failures, Lead};
use super::link::{Commands, Link, Target};
use super::local_cluster::{DesiredPlacement, LocalCluster, cluster_dropped};
use super::member::GrantSubscriber;
use super::queue::SubscribeQueue;
use super::{Shared, orders};
use crate::named;
use catalog::Catalog;
use controller::log::Entry;
use controller::{Action, Config, Controller, DesiredChanges, Event, Grants, Hydration, ReadHold};
use fault_injection::Bug;
use host::TaskHandle;
use host::metrics::BusyMeter;
use plan::Dataflow;
use protocol::{Epoch, PeekId, Response};
use raft::GroupStatus;
use repr::{ClusterId, Feature, GlobalId, ReplicaId, ShardId, SqlError, Timestamp};
use state::State;
use state::command::Command;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};

/// Interval at which grants and holds are advanced.
const TICK: Duration = Duration::from_secs(1);
/// Events handled before yielding to the runtime.
const EVENTS_PER_TURN: usize = 256;
/// Time limit for a change of the group's members, which is then retried.
const MEMBERS_WITHIN: Duration = Duration::from_secs(30);

/// The statement to notify when a temporary dataflow fails or changes.
pub enum Owner {
    Query(oneshot::Sender<LeaderError>),
    Subscribe(SubscribeQueue),
}

pub enum LeadEvent {
    /// A replica has been connected. The number distinguishes successive connections.
    Connected {
        replica: ReplicaId,
        connection: u64,
        orders: Commands,
        target: Target,
    },
    Disconnected {
        replica: ReplicaId,
        connection: u64,
    },
    Response {
        replica: ReplicaId,
        connection: u64,
        response: Response,
    },
    /// A replica follows a leader with a higher epoch, which the group has elected without this
    /// node knowing yet.
    Superseded {
        by: Epoch,
    },
    /// The leader of `term` has committed grants.
    Granted {
        term: u64,
        grants: Grants,
    },
    /// The catalog version to act on has been committed; `None`: that has failed.
    Intended {
        catalog_version: Option<u64>,
    },
    /// `done` is notified when the command has been sent to the replicas.
    Create {
        id: GlobalId,
        dataflow: Arc<Dataflow>,
        owner: Owner,
        done: oneshot::Sender<()>,
    },
    Drop {
        id: GlobalId,
    },
    /// The client no longer waits for the peek. The hold is released when the replicas have been
    /// told.
    CancelPeek {
        id: PeekId,
        hold: ReadHold,
    },
}

/// Sends events to a driver. After the driver has ended, they are discarded.
#[derive(Clone)]
pub struct LeadEvents(mpsc::UnboundedSender<LeadEvent>);

impl LeadEvents {
    /// Returns false if the leadership has ended.
    pub fn send(&self, event: LeadEvent) -> bool {
        self.0.send(event).is_ok()
    }

    pub fn granted(&self, term: u64, grants: Grants) {
        self.send(LeadEvent::Granted { term, grants });
    }
}

/// Runs the controller until the term ends, another leader is known, or `stop` is set. The catalog
/// version of `state` must already be committed in the group's log.
pub(super) async fn lead(
    site: &Arc<LocalCluster>,
    group: &ClusterGroup,
    term: u64,
    state: Arc<State>,
    tap: &GrantSubscriber,
    stop: &mut watch::Receiver<bool>,
) {
    let (events, receiver) = mpsc::unbounded_channel();
    let events = LeadEvents(events);
    *tap.lock() = Some(events.clone());
    let controller = Controller::new(Config::default());
    let (seen, watched) = watch::channel(ControllerProgress::default());
    let epoch = Epoch {
        incarnation: group.incarnation().number,
        term,
    };
    let lead = Arc::new(Lead::new(site, epoch, &controller, events.clone(), watched));
    let driver = Driver {
        site: Arc::clone(site),
        shared: Arc::clone(&site.shared),
        epoch,
        controller,
        lead: Arc::clone(&lead),
        links: BTreeMap::new(),
        connected: BTreeMap::new(),
        events,
        group: group.clone(),
        failures: Arc::clone(&lead.failures),
        seen,
        owners: BTreeMap::new(),
        catalog: Arc::default(),
        catalog_ts: 0,
        intended: None,
        holds: BTreeMap::new(),
        moving: None,
        granting: None,
        holding: None,
        checkpointing: None,
        created_before: 0,
        memory_limit: memory_limit(&state, site.cluster),
        over: false,
        meter: BusyMeter::named("controller"),
    };
    site.shared.takeovers.inc();
    tracing::info!(cluster = %site, term, "became leader of a cluster");
    site.lead.send_replace(Some(lead));
    let ordering = Arc::clone(site);
    let give = async move { orders::run(&ordering, epoch).await };
    let giving = site
        .shared
        .host
        .spawn
        .spawn("cluster-orders", Box::pin(give));
    let driver = driver.run(state, receiver, stop).await;
    giving.abort();
    site.lead.send_replace(None);
    *tap.lock() = None;
    driver.end();
    tracing::info!(cluster = %site, term, "no longer leader of a cluster");
}

struct Driver {
    site: Arc<LocalCluster>,
    shared: Arc<Shared>,
    epoch: Epoch,
    controller: Controller,
    lead: Arc<Lead>,
    links: BTreeMap<ReplicaId, Link>,
    connected: BTreeMap<ReplicaId, (u64, Commands)>,
    events: LeadEvents,
    group: ClusterGroup,
    failures: Failures,
    seen: watch::Sender<ControllerProgress>,
    owners: BTreeMap<GlobalId, Owner>,
    /// The catalog whose dataflows the controller has.
    catalog: Arc<Catalog>,
    /// The last timestamp at which `catalog` is known to have been current. Dataflows that the controller
    /// does not have yet begin after it.
    catalog_ts: Timestamp,
    /// The next catalog for the controller, until its version is committed.
    intended: Option<CatalogUpdate>,
    holds: BTreeMap<ShardId, Timestamp>,
    /// The task that changes the members of the group.
    moving: Option<TaskHandle>,
    /// The task that proposes grants.
    granting: Option<TaskHandle>,
    /// The task that proposes input holds to ENV.
    holding: Option<TaskHandle>,
    checkpointing: Option<TaskHandle>,
    created_before: u64,
    /// MEMORY LIMIT of the CLUSTER at the last tick.
    memory_limit: Option<u64>,
    /// Set when another leader is known.
    over: bool,
    meter: BusyMeter,
}

fn memory_limit(state: &State, cluster: ClusterId) -> Option<u64> {
    let cluster = state.catalog().clusters.get(&cluster);
    cluster.and_then(|cluster| cluster.memory_limit_bytes)
}

fn is_busy(task: &Option<TaskHandle>) -> bool {
    task.as_ref().is_some_and(|task| !task.is_finished())
}

/// A newer catalog, and how its dataflows differ from the controller's.
struct CatalogUpdate {
    catalog: Arc<Catalog>,
    /// The last timestamp of the state that had the catalog.
    last_ts: Timestamp,
    changes: DesiredChanges,
    /// Proposed, but neither committed nor refused yet.
    proposed: bool,
}

impl Driver {
    async fn run(
        mut self,
        state: Arc<State>,
        mut events: mpsc::UnboundedReceiver<LeadEvent>,
        stop: &mut watch::Receiver<bool>,
    ) -> Driver {
        let storage = self.shared.env.storage();
        let (_, mut listener) = storage.listen_for(|changes| changes.catalog_changed);
        let mut wanted = self.site.wanted();
        let mut status = self.group.status();
        self.follow_holds(&state);
        self.instruct(self.update_to(&state));
        // Holding the state would pin its rows in memory, and its parts on all disks, for the whole
        // term.
        drop(state);
        self.step(Event::GrantCommitted {
            grants: self.group.grants(),
        });
        self.step(Event::BecameLeader { epoch: self.epoch });
        self.keep_links(&wanted.borrow_and_update().clone());
        self.follow_state();
        let clock = Arc::clone(&self.shared.host.clock);
        let mut tick = clock.sleep(Duration::ZERO);
        let mut settled = false;
        let mut batch = Vec::with_capacity(EVENTS_PER_TURN);
        while !self.over {
            tokio::select! {
                biased;
                _ = stop.wait_for(|stop| *stop) => return self,
                changed = status.changed() => {
                    let in_office = changed.is_ok() && self.is_in_office(&status.borrow_and_update());
                    if !in_office {
                        return self;
                    }
                }
                changed = wanted.changed() => {
                    if changed.is_err() {
                        return self;
                    }
                    let wanted = wanted.borrow_and_update().clone();
                    self.keep_links(&wanted);
                    self.keep_members(&wanted);
                }
                () = listener.wait() => {
                    drop(listener.drain());
                    self.follow_state();
                }
                _ = events.recv_many(&mut batch, EVENTS_PER_TURN) => {
                    for event in batch.drain(..) {
                        if !self.over {
                            self.handle(event);
                        }
                    }
                }
                () = &mut tick => {
                    tick = clock.sleep(TICK);
                    let view = self.shared.env.storage().view();
                    self.follow_holds(&view);
                    if view.catalog().version == self.catalog.version {
                        self.catalog_ts = view.last_ts();
                    }
                    let allows_common_grant = view.catalog().level.has(Feature::CommonFrontiers);
                    let limit = memory_limit(&view, self.site.cluster);
                    let retained = controller::desired::retained(&view, self.controller.desired());
                    self.hold_for_checkpoints(&view);
                    drop(view);
                    let oldest_lease = self.oldest_lease();
                    let last_ts = self.catalog_ts;
                    self.step(Event::Tick { last_ts, oldest_lease, retained, allows_common_grant });
                    if std::mem::replace(&mut self.memory_limit, limit) != limit {
                        self.step(Event::LimitChanged);
                    }
                    if self.intended.as_ref().is_some_and(|intent| !intent.proposed) {
                        self.follow_state();
                    }
                    // Not immediately: members that the previous leader made learners must first
                    // learn of that.
                    if std::mem::replace(&mut settled, true) {
                        self.keep_members(&wanted.borrow().clone());
                    }
                }
            }
            self.publish();
            let waiting = events.len();
            self.lead.waiting_events.store(waiting, Ordering::Relaxed);
        }
        self
    }

    fn is_in_office(&self, status: &GroupStatus) -> bool {
        status.is_leader && status.term == self.epoch.term
    }

    /// The oldest timestamp that any gateway may still read, according to the leases in ENV and in
    /// this group.
    fn oldest_lease(&self) -> Option<Timestamp> {
        let state = self.shared.env.storage().view();
        let env = state.holds().leases().values().copied().min();
        env.into_iter().chain(self.group.oldest_lease()).min()
    }

    /// Passes on the holds of the replicas that are placed, and ends those of the others.
    fn hold_for_checkpoints(&mut self, state: &State) {
        let mut all = vec![];
        for (replica, times) in self.group.checkpoints() {
            if self.links.contains_key(&replica) {
                all.extend(
                    times
                        .into_iter()
                        .filter(|_| !Bug::ForgetsCheckpointHolds.is_active()),
                );
            } else {
                self.propose_checkpoints(replica, vec![]);
            }
        }
        let holds = controller::checkpoints::holds(state, self.controller.desired(), &all);
        self.step(Event::CheckpointHolds { holds });
    }

    /// Replicas repeat their reports, so one is dropped while an earlier one is being committed.
    fn propose_checkpoints(&mut self, replica: ReplicaId, times: Vec<(GlobalId, Timestamp)>) {
        if !is_busy(&self.checkpointing)
            && self
                .group
                .checkpoints()
                .remove(&replica)
                .unwrap_or_default()
                != times
        {
            self.checkpointing = Some(self.propose(Entry::Checkpoints { replica, times }));
        }
    }

    /// Keeps a connection to each replica on the node where it is placed.
    fn keep_links(&mut self, wanted: &DesiredPlacement) {
        let stays =
            |replica: &ReplicaId, link: &Link| wanted.replicas.get(replica) == Some(&link.node);
        let gone: Vec<ReplicaId> = self
            .links
            .extract_if(.., |replica, link| !stays(replica, link))
            .map(|(replica, _)| replica)
            .collect();
        for replica in gone {
            self.disconnected(replica);
        }
        for (replica, node) in &wanted.replicas {
            if !self.links.contains_key(replica) {
                let link = Link::open(&self.site, *replica, *node, self.epoch, &self.events);
                self.links.insert(*replica, link);
            }
        }
        let nodes = wanted.replicas.clone();
        *self.lead.placed.lock() = nodes;
    }

    /// Changes the group's members to the wanted ones, one change at a time.
    fn keep_members(&mut self, wanted: &DesiredPlacement) {
        let busy = is_busy(&self.moving);
        let Some(wanted) = wanted.group.as_ref().filter(|_| !busy) else {
            return;
        };
        let incarnation = self.group.incarnation();
        if wanted.incarnation != incarnation || self.group.consists_of(&wanted.voters) {
            return;
        }
        let (group, voters) = (self.group.clone(), wanted.voters.clone());
        let (site, clock) = (Arc::clone(&self.site), Arc::clone(&self.shared.host.clock));
        let me = self.shared.node;
        let change = async move {
            // The successor continues the change: if the leader removed itself, the others would
            // have no leader until an election.
            if let Some(successor) = group.successor_among(&voters, me) {
                site.hand_over_to(successor).await;
            }
            tokio::select! {
                biased;
                moved = group.move_voters(&voters) => if let Err(error) = moved {
                    tracing::warn!(cluster = %site, %error, "changing the members of a cluster's group failed");
                },
                () = clock.sleep(MEMBERS_WITHIN) => {
                    tracing::warn!(cluster = %site, "changing the members of a cluster's group timed out");
                }
            }
        };
        let spawn = &self.shared.host.spawn;
        self.moving = Some(spawn.spawn("cluster-members", Box::pin(change)));
    }

    /// Adopts the current holds and catalog of ENV's state.
    fn follow_state(&mut self) {
        let state = self.shared.env.storage().view();
        self.follow_holds(&state);
        // Do not replace a proposed version: if the catalog kept changing, the replicas would never
        // be updated.
        let waits = self.intended.as_ref().is_some_and(|intent| intent.proposed);
        if waits || self.catalog.version == state.catalog().version {
            return;
        }
        let update = self.update_to(&state);
        // Most changes of the catalog concern other CLUSTERs, or no dataflow.
        if self.intended.is_none() && self.controller.desired().keeps_plans(&update.changes) {
            self.instruct(update);
        } else {
            self.intend(update);
        }
    }

    fn follow_holds(&mut self, state: &State) {
        if let Some(hold) = state.holds().inputs().get(&self.site.cluster)
            && hold.frontiers != self.holds
        {
            self.holds.clone_from(&hold.frontiers);
            self.step(Event::HoldsApplied {
                holds: self.holds.clone(),
            });
        }
    }

    fn update_to(&self, state: &State) -> CatalogUpdate {
        let (cluster, known) = (self.site.cluster, self.controller.desired());
        let (changes, unreadable) =
            controller::desired::changes(&self.catalog, state.catalog(), cluster, known);
        for (id, error) in unreadable {
            let item = named::item(state.catalog(), id);
            tracing::error!(item, %error, "a stored plan cannot be read by this binary");
        }
        CatalogUpdate {
            catalog: Arc::clone(state.catalog()),
            last_ts: state.last_ts(),
            changes,
            proposed: false,
        }
    }

    /// Commits the catalog version before its dataflows are sent to replicas: a later leader with
    /// an older catalog must not send them any.
    fn intend(&mut self, intent: CatalogUpdate) {
        let catalog_version = intent.catalog.version;
        self.intended = Some(CatalogUpdate {
            proposed: true,
            ..intent
        });
        let (group, site) = (self.group.clone(), Arc::clone(&self.site));
        let events = self.events.clone();
        let propose = async move {
            let committed = group.propose(&Entry::Acts { catalog_version }).await;
            if let Err(error) = &committed {
                tracing::warn!(cluster = %site, %error, "committing the catalog version to act on failed");
            }
            let catalog_version = committed.is_ok().then_some(catalog_version);
            events.send(LeadEvent::Intended { catalog_version });
        };
        let spawn = &self.shared.host.spawn;
        drop(spawn.spawn("cluster-intend", Box::pin(propose)));
    }

    fn intended(&mut self, committed: Option<u64>) {
        match self.intended.take() {
            Some(intent) if committed == Some(intent.catalog.version) => {
                self.instruct(intent);
                self.follow_state();
            }
            // The next tick retries, if this node still leads.
            Some(intent) => {
                self.intended = Some(CatalogUpdate {
                    proposed: false,
                    ..intent
                })
            }
            None => {}
        }
    }

    /// Sends the replicas the desired dataflows of a committed catalog version.
    fn instruct(&mut self, update: CatalogUpdate) {
        let catalog_version = update.catalog.version;
        (self.catalog, self.catalog_ts) = (update.catalog, update.last_ts);
        self.step(Event::CatalogChanged {
            changes: update.changes,
        });
        let desired = self.controller.desired();
        self.failures
            .lock()
            .retain(|id, _| desired.contains_key(id));
        self.seen
            .send_modify(|seen| seen.catalog_version = catalog_version);
    }

    fn publish(&mut self) {
        {
            let (version, hydration) = &mut *self.lead.hydration.lock();
            *version = self.seen.borrow().catalog_version;
            if let Some(changed) = self.controller.hydration_if_changed() {
                let built = changed.values().all(Hydration::is_complete);
                self.lead.built.store(built, Ordering::Release);
                *hydration = changed;
            }
        }
        let ready = !self.controller.routes().all().is_empty();
        self.seen
            .send_if_modified(|seen| std::mem::replace(&mut seen.ready, ready) != ready);
        let created = self.controller.dataflows_created();
        self.shared.created.inc_by(created - self.created_before);
        self.created_before = created;
    }

    fn handle(&mut self, event: LeadEvent) {
        match event {
            LeadEvent::Connected {
                replica,
                connection,
                orders,
                target,
            } => self.connected(replica, connection, orders, target),
            LeadEvent::Disconnected {
                replica,
                connection,
            } => {
                if self.is_current(replica, connection) {
                    self.disconnected(replica);
                }
            }
            LeadEvent::Response {
                replica,
                connection,
                response,
            } => {
                if self.is_current(replica, connection) {
                    self.step(Event::Response { replica, response });
                }
            }
            LeadEvent::Superseded { by } => {
                tracing::info!(cluster = %self.site, ?by, "a replica follows a newer leader");
                self.over = true;
            }
            LeadEvent::Granted { term, grants } => {
                // A later leader's grants do not consider the replicas that this leader waits for.
                self.over |= term > self.epoch.term;
                if !self.over {
                    self.step(Event::GrantCommitted { grants });
                }
            }
            LeadEvent::Intended { catalog_version } => self.intended(catalog_version),
            LeadEvent::Create {
                id,
                dataflow,
                owner,
                done,
            } => {
                self.owners.insert(id, owner);
                self.step(Event::CreateTransient {
                    id,
                    hash: id.0,
                    dataflow,
                });
                // If the statement has been cancelled, it will drop the dataflow.
                let _ = done.send(());
            }
            LeadEvent::Drop { id } => {
                self.owners.remove(&id);
                self.step(Event::DropTransient { id });
            }
            LeadEvent::CancelPeek { id, hold } => {
                self.step(Event::CancelPeek { id });
                drop(hold);
            }
        }
    }

    fn is_current(&self, replica: ReplicaId, connection: u64) -> bool {
        let current = self.connected.get(&replica);
        current.is_some_and(|(current, _)| *current == connection)
    }

    fn connected(&mut self, replica: ReplicaId, connection: u64, orders: Commands, target: Target) {
        // The event may come from a link that has been closed since.
        if self
            .links
            .get(&replica)
            .is_none_or(|link| link.node != target.node(&self.shared))
        {
            return;
        }
        // Must be done before the controller opens a route to the replica.
        self.lead.targets.write().insert(replica, target);
        self.connected.insert(replica, (connection, orders));
        self.step(Event::ReplicaConnected { replica });
    }

    fn disconnected(&mut self, replica: ReplicaId) {
        self.connected.remove(&replica);
        self.step(Event::ReplicaDisconnected { replica });
        self.lead.targets.write().remove(&replica);
    }

    fn step(&mut self, event: Event) {
        let mut actions = vec![];
        {
            let _busy = self.meter.start();
            self.controller.step(event, &mut actions);
        }
        for action in actions {
            self.act(action);
        }
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::Send { replica, command } => {
                if let Some((_, orders)) = self.connected.get(&replica) {
                    orders.send(command);
                }
            }
            Action::ProposeGrants(grants) => {
                // The next tick proposes these grants again. Without a quorum, proposals would pile
                // up.
                if !is_busy(&self.granting) {
                    self.granting = Some(self.propose(Entry::granting(&grants)));
                }
            }
            Action::ProposeCheckpoints { replica, times } => {
                self.propose_checkpoints(replica, times)
            }
            Action::ForgetGrants(ids) => drop(self.propose(Entry::Forget(ids))),
            Action::ProposeHolds {
                incarnation,
                frontiers,
            } => {
                if !is_busy(&self.holding) {
                    self.holding = Some(self.propose_holds(incarnation, frontiers));
                }
            }
            Action::Frontiers(moved) => {
                self.failures.lock().retain(|id, _| !moved.contains_key(id));
            }
            Action::Subscribe { id, batch } => {
                if let Some(Owner::Subscribe(queue)) = self.owners.get(&id) {
                    queue.push(batch);
                }
            }
            Action::Failed {
                id,
                replica,
                error,
                last,
            } => self.failed(id, replica, error, last),
        }
    }

    fn propose(&self, entry: Entry) -> TaskHandle {
        let (group, site) = (self.group.clone(), Arc::clone(&self.site));
        let propose = async move {
            if let Err(error) = group.propose(&entry).await {
                tracing::warn!(cluster = %site, %error, "committing an entry of the cluster's group failed");
            }
        };
        let spawn = &self.shared.host.spawn;
        spawn.spawn("cluster-propose", Box::pin(propose))
    }

    fn propose_holds(
        &self,
        incarnation: u64,
        frontiers: BTreeMap<ShardId, Timestamp>,
    ) -> TaskHandle {
        let (env, site) = (Arc::clone(&self.shared.env), Arc::clone(&self.site));
        let propose = async move {
            if let Err(error) = env
                .propose(&Command::Holds {
                    cluster: site.cluster,
                    incarnation,
                    frontiers,
                })
                .await
            {
                tracing::warn!(cluster = %site, %error, "raising input holds failed");
            }
        };
        let spawn = &self.shared.host.spawn;
        spawn.spawn("hold-propose", Box::pin(propose))
    }

    /// Notifies all waiting statements: they should ask the next leader, or fail if the CLUSTER was
    /// dropped.
    fn end(mut self) {
        self.step(Event::LostLeadership);
        self.lead.end();
        let error = || {
            if self.site.is_dropped() {
                LeaderError::Sql(cluster_dropped(&self.site.name))
            } else {
                LeaderError::NotLeader(None)
            }
        };
        for owner in std::mem::take(&mut self.owners).into_values() {
            match owner {
                // A cancelled statement no longer listens.
                Owner::Query(failed) => drop(failed.send(error())),
                Owner::Subscribe(queue) => queue.fail(error()),
            }
        }
        // If this node is re-elected, grants of this term must not be committed in the next one,
        // which may hold earlier timestamps.
        for task in [&self.moving, &self.granting].into_iter().flatten() {
            task.abort();
        }
    }

    fn failed(&mut self, id: GlobalId, replica: ReplicaId, error: SqlError, last: bool) {
        let state = self.shared.env.storage().view();
        let (item, replica) = (
            named::item(state.catalog(), id),
            named::replica(state.catalog(), replica),
        );
        // A replaced dataflow serves only older read points, and its inputs may have been dropped.
        let is_retired =
            state.catalog().replans.earlier.contains_key(&id) && state.unsent_from(id).is_none();
        // The client of a temporary dataflow gets the error.
        let is_desired = self.controller.desired().contains_key(&id);
        if is_desired && !is_retired {
            tracing::warn!(cluster = %self.site, replica, item, error = %error.message, "a dataflow failed on a replica");
        }
        if !last {
            return;
        }
        let of_import = {
            let failures = self.failures.lock();
            let mut imports = self.controller.imports(id);
            imports.find_map(|import| failures.get(&import).cloned())
        };
        // The dataflow failed because an import had failed before, so report that error.
        let error = of_import.unwrap_or(error);
        if is_desired {
            self.failures.lock().insert(id, error.clone());
        }
        let error = LeaderError::Sql(error);
        match self.owners.remove(&id) {
            Some(Owner::Query(failed)) => drop(failed.send(error)),
            Some(Owner::Subscribe(queue)) => queue.fail(error),
            None => {}
        }
    }
}
