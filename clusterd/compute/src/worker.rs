//! The loop of one worker thread: takes orders and table changes, steps timely, and answers peeks.
//!
//! The loop runs in rounds of a few milliseconds. Each part of a round does a limited amount of
//! work (see `pace`), so a peek does not wait for a long computation that it does not depend on.
//!
//! ```text
//! 1. take orders: commands and table changes
//! 2. hand out batches for the peeks that are ready
//! 3. raise the floors, choose who has the turn, and feed table changes to the active dataflows
//! 4. step timely once
//! 5. compact traces, end dropped dataflows, account for memory, make finished dataflows idle
//! 6. do the same for peeks that have become ready, and send changes to subscribers
//! 7. report frontiers, and sleep if there is nothing to do
//! ```
//!
//! For example, a peek at time 7 of a view whose upper is 7 is not ready in part 2. If the table
//! changes at 7 pass through the dataflow in part 4, it is answered in part 6; otherwise in a later
//! round.
//!
//! A round visits only the active dataflows (see `active`). Idle ones share one grant and one reported
//! upper (see `report`), and are measured only when their memory changes (see `accounting`).
//!
//! Orders are processed in the order in which they were sent. That matters because all workers must
//! build the same dataflows in the same order. The worker sleeps only if no operator has a backlog,
//! no memory is waiting to be freed, and the mailbox is empty. Nothing in a
//! round may block: that would stop all dataflows and reads of this worker.

mod accounting;
mod active;
mod capture;
mod catch_up;
mod checkpoints;
mod commands;
mod disk;
mod last;
mod peeks;
mod peers;
mod report;
mod routine;
mod spawn;
mod tables;

use crate::account::{DataflowUse, DataflowUses};
use crate::checkpoint::CheckpointMember;
use crate::config::{ProcessConfig, ReplicaConfig, ResponseSink};
use crate::data::types::T;
use crate::mailbox::{DataflowLiveness, Mailbox, Mailboxes, Order};
use crate::network::{Halt, Network};
use crate::operator::activity::{Activity, TablesUpper};
use crate::operator::floor::{Floor, ImporterFloors};
use crate::operator::import::{Gate, ImportPort};
use crate::operator::source::SourcePort;
use crate::operator::subscribe::SubscribeSink;
use crate::pace::{Pace, SchedulerHandle, StepOwner};
use crate::published::Publisher;
use crate::render::DataflowToken;
use crate::render::event_log::EventLog;
use crate::render::meters::Meters;
use crate::render::traces::TraceManager;
use crate::sync::lock;
use crate::trace::budget::{Backpressure, WorkerBudget};
use crate::trace::footprint::Footprint;
use fault_injection::Bug;
use host::metrics::{IntCounter, counter};
use host::{Clock, Instant, Next};
use plan::Dataflow;
use protocol::compute::{Epoch, Response};
use protocol::instance::{DataflowFailure, ProcessOrder};
use repr::GlobalId;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex};
use std::task::Waker;
use std::time::Duration;
use timely::worker::Worker;

pub use last::is_temporary;
pub use spawn::spawn_workers;

/// What a worker shares with the handle and the other workers of its process.
pub struct WorkerShared {
    pub config: ReplicaConfig,
    pub process: ProcessConfig,
    pub network: Arc<Network>,
    pub backpressure: Arc<Backpressure>,
    pub mailboxes: Arc<Mailboxes>,
    pub responses: ResponseSink,
    pub clock: Arc<dyn Clock>,
    /// Bytes of arrangements, per worker.
    pub bytes: Vec<AtomicU64>,
    /// Limit for the sum of `bytes`.
    pub bytes_max: AtomicU64,
    /// Memory of each dataflow on all workers.
    pub uses: Mutex<DataflowUses>,
    /// The dataflows given up for lack of memory, until they are reported.
    pub given_up: Mutex<Vec<(DataflowUse, String)>>,
    /// `None` until the first dataflows have been created, and the resumed ones have caught up.
    pub checkpoint_members: Mutex<Option<Vec<CheckpointMember>>>,
    /// Whether they have been read since they were listed.
    pub wants_members: AtomicBool,
    pub busy_ns: AtomicU64,
}

impl WorkerShared {
    /// Has a dataflow fail on these workers and, from process 0, on all others.
    pub fn order_failure(&self, failure: DataflowFailure) {
        let turn = self.mailboxes.turn();
        (self.process.forward)(&ProcessOrder::Fail(failure.clone()));
        turn.order(&Order::Fail(Arc::new(failure)));
    }

    /// The running dataflows with their bytes on all of these workers, as last measured.
    pub fn dataflows(&self) -> DataflowUses {
        lock(&self.uses).clone()
    }
}

/// Maximum number of orders taken per round, so that timely steps and peeks get their turn.
const ORDERS_PER_ROUND: usize = 4096;
/// Interval between merges and compactions of active dataflows that are not fed.
const UPKEEP_EVERY: Duration = Duration::from_millis(20);

pub struct ComputeWorker {
    event_log: EventLog,
    timely: Worker,
    /// Among the workers of this process; timely has the index among all.
    local_index: usize,
    shared: Arc<WorkerShared>,
    /// None: this is the only process.
    peers: Option<peers::Peers>,
    mailbox: Arc<Mailbox>,
    traces: TraceManager,
    dataflows: BTreeMap<GlobalId, Running>,
    active: active::ActiveSet,
    /// Dropped dataflows that still run: others read their arrangements, or some worker has not
    /// processed the drop.
    retired: Vec<Running>,
    /// Dataflows created or confirmed by the leader since its Hello.
    named: BTreeSet<GlobalId>,
    epoch: Epoch,
    /// Number of the last command processed in this epoch.
    processed: u64,
    /// Tables are complete before this time.
    upper: TablesUpper,
    peeks: peeks::Peeks,
    publisher: Publisher,
    report: report::Report,
    accounting: accounting::Accounting,
    candidates: checkpoints::CheckpointCandidates,
    last_upkeep: Instant,
    negative_groups: IntCounter,
    pace: Pace,
    /// Whether inputs may have changes to feed, or a later time.
    needs_feed: bool,
    captures: capture::Captures,
    /// Whether any leader has created all its dataflows.
    is_initialized: bool,
    is_halted: bool,
}

/// A dataflow on this worker.
struct Running {
    id: GlobalId,
    /// The dataflow's number in timely.
    dataflow: usize,
    inputs: SchedulerHandle,
    /// Whether it has caught up with the tables at least once since it was built.
    keeps_up: bool,
    hash: u64,
    /// Order of creation within the process.
    number: u64,
    is_last: bool,
    /// Closed until all processes have built the dataflow and, if `is_last`, all others are complete.
    gate: Gate,
    as_of: T,
    plan: Arc<Dataflow>,
    sources: Vec<tables::Source>,
    /// Inputs that this process cannot read. They stay at `as_of` until the dataflow has failed.
    _unreadable: Vec<SourcePort>,
    imports: Vec<ImportPort>,
    dependencies: active::Dependencies,
    activity: Activity,
    is_recursive: bool,
    floor: Floor,
    importers: ImporterFloors,
    exports: Vec<GlobalId>,
    subscribes: Vec<SubscribeSink>,
    token: Rc<DataflowToken>,
    footprint: Footprint,
    meters: Meters,
    wanted: DataflowLiveness,
}

impl ComputeWorker {
    pub fn new(
        timely: Worker,
        local_index: usize,
        shared: Arc<WorkerShared>,
        waker: Waker,
    ) -> Self {
        let mailbox = Arc::clone(&shared.mailboxes[local_index]);
        mailbox.attach(waker);
        let pace = Pace::new(Arc::clone(&shared.clock), mailbox.peek_flag());
        let storage = shared.config.storage.as_ref();
        let budget = storage.map(|storage| WorkerBudget::new(storage, &shared.backpressure));
        ComputeWorker {
            event_log: EventLog::new(&timely),
            peers: (shared.process.processes > 1).then(|| peers::Peers::new(&timely)),
            captures: capture::Captures::new(&timely),
            timely,
            local_index,
            peeks: peeks::Peeks::new(shared.config.peeks_max),
            publisher: Publisher::new(Arc::clone(&mailbox.published)),
            mailbox,
            shared,
            traces: TraceManager::new(budget),
            dataflows: BTreeMap::new(),
            active: active::ActiveSet::default(),
            retired: vec![],
            named: BTreeSet::new(),
            epoch: Epoch::default(),
            processed: 0,
            upper: TablesUpper::default(),
            report: report::Report::default(),
            accounting: accounting::Accounting::default(),
            candidates: checkpoints::CheckpointCandidates::default(),
            last_upkeep: Instant::default(),
            negative_groups: counter(
                "clusterd_negative_groups_total",
                "Groups with a negative number of rows in a running dataflow: a bug.",
            ),
            pace,
            needs_feed: false,
            is_initialized: false,
            is_halted: false,
        }
    }

    /// One round: takes orders and peeks, answers what it can, steps timely, and answers again.
    fn work(&mut self) -> Next {
        self.mailbox.unparked();
        self.pace.begin_round();
        let before = self.upper.get();
        let has_orders = self.take_orders();
        if self.is_halted {
            return Next::End;
        }
        self.peeks.collect(&self.mailbox);
        if !self.peeks.nothing_new() {
            // Answer peeks first: most can be answered at once.
            self.answer_peeks();
        }
        if has_orders {
            // Before the commits are fed that came with a grant.
            self.compact();
        }
        self.needs_feed |= has_orders;
        let feed_delay = self.feed_delay();
        let turn = self.begin_step();
        if self.needs_feed && feed_delay.is_none() || turn == Some(StepOwner::Inputs) {
            self.needs_feed = false;
            self.feed();
        }
        if turn == Some(StepOwner::Cleaning) {
            self.pace.clean();
        }
        self.timely.step();
        peers::exchange_messages(self);
        self.log_negative_groups();
        self.upkeep(self.upper.get() != before);
        self.continue_capture();
        self.report_feed_lag();
        self.deactivate_finished();
        self.mailbox.set_has_active(self.has_active());
        self.peeks.collect(&self.mailbox);
        self.answer_peeks();
        self.send_subscribed();
        let is_behind = self.needs_feed && feed_delay.is_none() || self.pace.has_backlog();
        if is_behind || !self.peeks.nothing_new() || !self.mailbox.prepare_to_park() {
            self.report_frontiers(false);
            return Next::Turn;
        }
        self.report_frontiers(true);
        if self.pace.has_garbage() {
            Next::Turn
        } else {
            Next::Wait(feed_delay.or(self.park_max()))
        }
    }

    /// Steps timely or sleeps; returns whether operators had work.
    fn step_or_park(&mut self, at_most: Option<Duration>) -> bool {
        self.pace.begin_round();
        let at_most = match self.begin_step() {
            None => at_most,
            // The turn is not an operator's, but other operators may need the next one.
            Some(_) => Some(Duration::ZERO),
        };
        self.timely.step_or_park(at_most);
        is_active(&self.timely)
    }

    fn begin_step(&self) -> Option<StepOwner> {
        if let Some(peers) = &self.peers {
            self.pace
                .set_paused(self.shared.network.is_congested() || peers.awaits_failure());
        }
        self.pace
            .set_paused_dataflows(self.shared.backpressure.dataflows());
        self.pace.begin_step()
    }

    /// Whether any dataflow runs when the time advances.
    fn has_active(&self) -> bool {
        !self.active.is_empty() || !self.retired.is_empty()
    }

    /// See [`ProcessConfig::advance_every`].
    fn feed_delay(&mut self) -> Option<Duration> {
        let has_active = self.has_active();
        let peers = self.peers.as_mut()?;
        if !self.needs_feed || !has_active {
            return None;
        }
        peers.delay_advance(self.shared.clock.now(), self.shared.process.advance_every)
    }

    /// Without dataflows there is nothing to maintain: only an order, a peek or a commit wakes the
    /// worker.
    fn park_max(&self) -> Option<Duration> {
        let idle =
            self.dataflows.is_empty() && self.retired.is_empty() && self.accounting.is_current();
        (!idle).then_some(self.shared.config.park_max)
    }

    /// Processes waiting orders; returns whether there were any.
    fn take_orders(&mut self) -> bool {
        let pace = self.pace.clone();
        let mut slice = pace.small_work_slice();
        let mut orders = 0;
        while orders < ORDERS_PER_ROUND && !self.is_halted && slice.may_continue() {
            let order = self.mailbox.next_order();
            if order.is_some() {
                self.publisher.withdraw_all();
            }
            match order {
                None => break,
                Some(Order::Command(command)) => self.command(&command),
                Some(Order::Tables(changes)) => {
                    self.take_writes(&changes);
                    self.upper.update(|upper| upper.max(changes.upper));
                }
                Some(Order::GiveUp { id, why }) => self.give_up(id, why),
                Some(Order::Forget(id)) => self.peeks.cancel(id, &self.mailbox),
                Some(Order::Measure(id, measurement)) => self.measure(id, &measurement),
                Some(Order::Fail(failure)) => self.fail_as_ordered(&failure),
                Some(Order::Capture(capture)) => self.begin_capture(capture),
                Some(Order::Jumped) => self.jumped(),
                Some(Order::Shutdown) => self.halt(Halt::Stopped),
            }
            orders += 1;
        }
        orders > 0
    }

    /// Logs groups with a negative number of rows.
    fn log_negative_groups(&self) {
        for running in self.active.of(&self.dataflows) {
            let groups = running.footprint.take_negative_count();
            if groups > 0 {
                let name = &running.plan.name;
                tracing::error!(%name, groups, "groups with a negative number of rows");
                self.negative_groups.inc_by(groups);
            }
        }
    }

    /// Periodic merging, compaction and memory accounting.
    fn upkeep(&mut self, fed: bool) {
        let now = self.now();
        if fed || now.since(self.last_upkeep) >= UPKEEP_EVERY {
            self.last_upkeep = now;
            for running in self.active.of(&self.dataflows) {
                self.traces.allow_merging(&running.exports);
            }
            self.compact();
        }
        self.end_retired();
        self.admit_last();
        self.enforce_budget();
        if self.accounting.is_due(now) {
            self.account_memory();
            self.list_checkpoint_members();
            if let Some(budget) = self.traces.budget() {
                // Published batches may have moved to or from the disk since.
                self.publisher.withdraw_all();
                budget.revisit();
            }
            let is_imported = |running: &Running| Rc::strong_count(&running.token) > 1;
            if self.retired.iter().any(is_imported) {
                // A dropped dataflow is never idle, so its idle importers collect empty batches.
                for running in self.dataflows.values() {
                    self.traces.allow_merging(&running.exports);
                }
            }
        }
    }

    fn now(&self) -> Instant {
        self.shared.clock.now()
    }

    fn respond(&self, response: Response) {
        (self.shared.responses)(response);
    }

    /// Whether this worker speaks for the replica to the CLUSTER's leader.
    fn is_reporter(&self) -> bool {
        self.timely.index() == 0
    }

    /// Ends this worker before its next step, and the others of its process: see `routine`.
    fn halt(&mut self, reason: Halt) {
        if Bug::HaltClosesInputs.is_active() && reason == Halt::LostHistory {
            return self
                .dataflows
                .values_mut()
                .for_each(|running| running.sources.clear());
        }
        self.is_halted = true;
        self.shared.network.halt(reason);
    }
}

/// Whether operators have run in the last step, which stay listed until the next, or wait for that.
fn is_active(timely: &Worker) -> bool {
    timely.activations().borrow().empty_for() == Some(Duration::ZERO)
}
