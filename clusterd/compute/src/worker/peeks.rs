//! Peeks that wait for a preceding command, for their arrangement, or for their time to be
//! complete.

use super::ComputeWorker;
use crate::data::types::T;
use crate::mailbox::Mailbox;
use crate::pace;
use crate::peek::PeekTask;
use crate::published::PublishedTrace;
use crate::snapshot::WorkerBatches;
use crate::trace::batches_of;
use fault_injection::Bug;
use protocol::compute::{Epoch, PeekId, Refusal};
use repr::GlobalId;
use std::collections::BTreeMap;
use std::sync::Arc;

pub struct Peeks {
    arrived: Vec<PeekTask>,
    /// Peeks that wait for the command that must be processed before them.
    early: Vec<PeekTask>,
    /// Peeks that wait until their export is complete at their time, by export.
    waiting: BTreeMap<GlobalId, Vec<PeekTask>>,
    waiting_max: usize,
    /// Number of waiting peeks, as of the last call of `answer_peeks`.
    count: usize,
}

impl Peeks {
    pub fn new(waiting_max: usize) -> Self {
        Peeks {
            arrived: vec![],
            early: vec![],
            waiting: BTreeMap::new(),
            waiting_max,
            count: 0,
        }
    }

    pub fn collect(&mut self, mailbox: &Mailbox) {
        let returned = mailbox.take_peeks(&mut self.arrived);
        if !returned.is_empty() {
            pace::discard(returned);
        }
    }

    pub fn nothing_new(&self) -> bool {
        self.arrived.is_empty()
    }

    /// The earliest time that an accepted peek still needs of this export.
    pub fn owed(&self, id: GlobalId) -> Option<T> {
        self.waiting
            .get(&id)
            .and_then(|tasks| tasks.iter().map(|task| task.peek.ts).min())
    }

    /// The exports for which accepted peeks wait.
    pub fn awaited(&self) -> impl Iterator<Item = GlobalId> {
        self.waiting.keys().copied()
    }

    pub fn refuse_all(&mut self, refusal: Refusal) {
        let waiting = std::mem::take(&mut self.waiting).into_values().flatten();
        for task in self
            .arrived
            .drain(..)
            .chain(self.early.drain(..))
            .chain(waiting)
        {
            task.refuse(refusal);
        }
    }

    pub fn refuse_older(&mut self, epoch: Epoch) {
        self.refuse_where(Refusal::StaleEpoch, |task| task.peek.epoch < epoch);
    }

    /// Refuses peeks that wait for a command before `seq`: that command was lost with a connection.
    pub fn refuse_unfollowed(&mut self, seq: u64) {
        for task in self.early.extract_if(.., |task| task.peek.after < seq) {
            task.refuse(Refusal::StaleEpoch);
        }
    }

    pub fn refuse_before(&mut self, id: GlobalId, frontier: T) {
        self.refuse_where(Refusal::HoldLost, |task| {
            task.peek.export == id && task.peek.ts < frontier
        });
    }

    pub fn cancel(&mut self, id: PeekId, mailbox: &Mailbox) {
        self.collect(mailbox);
        self.refuse_where(Refusal::Cancelled, |task| task.peek.id == id);
    }

    /// Refuses all peeks of an export that no longer exists.
    pub fn forget(&mut self, id: GlobalId) {
        for task in self.waiting.remove(&id).unwrap_or_default() {
            task.refuse(Refusal::UnknownId);
        }
    }

    fn refuse_where(&mut self, refusal: Refusal, condition: impl Fn(&PeekTask) -> bool) {
        let lists = [&mut self.arrived, &mut self.early]
            .into_iter()
            .chain(self.waiting.values_mut());
        for list in lists {
            for task in list.extract_if(.., |task| condition(task)) {
                task.refuse(refusal);
            }
        }
        self.waiting.retain(|_, tasks| !tasks.is_empty());
    }
}

impl ComputeWorker {
    /// Accepts or refuses new peeks, and answers those whose time is complete.
    pub(super) fn answer_peeks(&mut self) {
        let mut early = std::mem::take(&mut self.peeks.early);
        let arrived = std::mem::take(&mut self.peeks.arrived);
        if !arrived.is_empty() {
            self.pace.reads_arrived();
        }
        for task in early.drain(..).chain(arrived) {
            self.accept(task);
        }
        let ids: Vec<GlobalId> = self.peeks.waiting.keys().copied().collect();
        for id in ids {
            self.answer_ready(id);
        }
        let waiting: usize = self.peeks.waiting.values().map(Vec::len).sum();
        if self.peeks.early.len() + waiting == 0 {
            self.pace.reads_answered();
        }
        self.peeks.count = self.peeks.early.len() + waiting;
    }

    fn accept(&mut self, task: PeekTask) {
        let peek = &task.peek;
        if peek.epoch < self.epoch {
            return task.refuse(Refusal::StaleEpoch);
        }
        let early = peek.epoch > self.epoch || peek.after > self.processed;
        if early && !Bug::PeekOvertakesCommand.is_active() {
            if self.peeks.early.len() >= self.peeks.waiting_max {
                return task.refuse(Refusal::Busy);
            }
            self.peeks.early.push(task);
            return;
        }
        let id = peek.export;
        match self.traces.get_mut(id) {
            None => task.refuse(Refusal::UnknownId),
            Some(managed) if peek.ts < managed.since && !Bug::PeekIgnoresSince.is_active() => {
                task.refuse(Refusal::HoldLost)
            }
            Some(_) if self.peeks.count >= self.peeks.waiting_max => task.refuse(Refusal::Busy),
            Some(_) => self.peeks.waiting.entry(id).or_default().push(task),
        }
    }

    /// Hands out the batches of one export to the peeks for whose times it is complete.
    fn answer_ready(&mut self, id: GlobalId) {
        let Some(tasks) = self.peeks.waiting.get_mut(&id) else {
            return;
        };
        let Some(managed) = self.traces.get_mut(id) else {
            return self.peeks.forget(id);
        };
        let upper = managed.trace.upper();
        let since = managed.since;
        let ready: Vec<PeekTask> = tasks
            .extract_if(.., |task| {
                upper.is_none_or(|upper| task.peek.ts < upper) || Bug::PeekBeforeUpper.is_active()
            })
            .collect();
        if tasks.is_empty() {
            self.peeks.waiting.remove(&id);
        }
        if ready.is_empty() {
            return;
        }
        // The time of an accepted peek is protected from compaction.
        assert!(
            ready.iter().all(|task| since <= task.peek.ts) || Bug::PeekIgnoresSince.is_active(),
            "an accepted peek's time is held"
        );
        let trace = &mut managed.trace;
        let batches = Arc::new(WorkerBatches::new(
            self.timely.index() % self.shared.mailboxes.len(),
            Arc::clone(&trace.layout),
            batches_of(&trace.oks),
            Arc::<Mailbox>::downgrade(&self.mailbox),
        ));
        let may_fail = trace.holds_errors();
        // An arrangement that is behind the tables would be of no use to the next reader.
        if !may_fail && upper.is_none_or(|upper| upper >= self.upper.get()) {
            let published = PublishedTrace {
                epoch: self.epoch,
                processed: self.processed,
                readable: managed.granted..upper.unwrap_or(T::MAX),
                batches: Arc::clone(&batches),
            };
            self.publisher.publish(id, published);
        }
        for task in ready {
            let error = may_fail.then(|| trace.error_at(task.peek.ts)).flatten();
            task.answer(error.map_or_else(|| Ok(Arc::clone(&batches)), Err));
        }
    }
}
