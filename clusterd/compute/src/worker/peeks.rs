//! Peeks that wait for a preceding command, for their arrangement, or for their time to be
//! complete.

use super::ComputeWorker;
use crate::mailbox::Mailbox;
use crate::peek::{MfpCache, PeekTask, Scan, answer};
use crate::published::lookup_key;
use crate::types::T;
use protocol::compute::{Epoch, PeekId, Refusal};
use repr::GlobalId;
use std::collections::{BTreeMap, VecDeque};

/// Pieces of one scan that are read before the next scan gets its turn.
const SCAN_PIECES: usize = 16;

pub struct Peeks {
    arrived: Vec<PeekTask>,
    /// Peeks that wait for the command that must be processed before them.
    early: Vec<PeekTask>,
    /// Peeks that wait until their export is complete at their time, by export.
    waiting: BTreeMap<GlobalId, Vec<PeekTask>>,
    /// Reads of whole arrangements in progress.
    scans: VecDeque<Scan>,
    waiting_max: usize,
    cache: MfpCache,
    /// Number of waiting peeks and scans, as of the last call of `answer_peeks`.
    count: usize,
}

impl Peeks {
    pub fn new(waiting_max: usize) -> Self {
        Peeks {
            arrived: vec![],
            early: vec![],
            waiting: BTreeMap::new(),
            scans: VecDeque::new(),
            waiting_max,
            cache: MfpCache::default(),
            count: 0,
        }
    }

    pub fn collect(&mut self, mailbox: &Mailbox) {
        mailbox.take_peeks(&mut self.arrived);
    }

    pub fn nothing_new(&self) -> bool {
        self.arrived.is_empty()
    }

    pub fn is_scanning(&self) -> bool {
        !self.scans.is_empty()
    }

    /// The earliest time that an accepted peek still needs of this export.
    pub fn owed(&self, id: GlobalId) -> Option<T> {
        self.waiting
            .get(&id)
            .and_then(|tasks| tasks.iter().map(|task| task.peek.ts).min())
    }

    pub fn refuse_all(&mut self, refusal: Refusal) {
        let waiting = std::mem::take(&mut self.waiting).into_values().flatten();
        let scanning = self.scans.drain(..).map(Scan::into_task);
        for task in self
            .arrived
            .drain(..)
            .chain(self.early.drain(..))
            .chain(waiting)
            .chain(scanning)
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
            task.peek.target.id == id && task.peek.ts < frontier
        });
    }

    pub fn cancel(&mut self, id: PeekId, mailbox: &Mailbox) {
        self.collect(mailbox);
        self.refuse_where(Refusal::Cancelled, |task| task.peek.id == id);
    }

    /// Refuses all peeks of an export that no longer exists.
    pub fn forget(&mut self, id: GlobalId) {
        let scans = std::mem::take(&mut self.scans).into_iter();
        let (gone, kept): (VecDeque<Scan>, VecDeque<Scan>) =
            scans.partition(|scan| scan.task().peek.target.id == id);
        self.scans = kept;
        let waiting = self.waiting.remove(&id).unwrap_or_default();
        for task in gone.into_iter().map(Scan::into_task).chain(waiting) {
            task.refuse(Refusal::UnknownId);
        }
        self.cache.forget(id);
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
        for scan in std::mem::take(&mut self.scans) {
            if condition(scan.task()) {
                scan.into_task().refuse(refusal)
            } else {
                self.scans.push_back(scan)
            }
        }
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
        self.peeks.count = self.peeks.early.len() + waiting + self.peeks.scans.len();
    }

    fn accept(&mut self, task: PeekTask) {
        let peek = &task.peek;
        if peek.epoch < self.epoch {
            return task.refuse(Refusal::StaleEpoch);
        }
        let early = peek.epoch > self.epoch || peek.after > self.processed;
        if early && !fault_injection::is("h34") {
            if self.peeks.early.len() >= self.peeks.waiting_max {
                return task.refuse(Refusal::Busy);
            }
            self.peeks.early.push(task);
            return;
        }
        let id = peek.target.id;
        match self.traces.get_mut(id) {
            None => task.refuse(Refusal::UnknownId),
            Some(managed) if peek.ts < managed.since && !fault_injection::is("h7s") => {
                task.refuse(Refusal::HoldLost)
            }
            Some(_) if self.peeks.count >= self.peeks.waiting_max => task.refuse(Refusal::Busy),
            Some(_) => self.peeks.waiting.entry(id).or_default().push(task),
        }
    }

    /// Answers the peeks of one export for whose times it is complete.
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
                upper.is_none_or(|upper| task.peek.ts < upper) || fault_injection::is("h6")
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
            ready.iter().all(|task| since <= task.peek.ts) || fault_injection::is("h7s"),
            "an accepted peek's time is held"
        );
        // An arrangement that is behind the tables would be of no use to the next reader.
        let is_lookup = |task: &PeekTask| lookup_key(&task.peek, task.keys.as_deref()).is_some();
        if ready.iter().any(is_lookup) && upper.is_none_or(|upper| upper >= self.upper.get()) {
            self.publisher
                .publish(id, managed, self.epoch, self.processed);
        }
        let scans = answer(id, &mut managed.trace, ready, &mut self.peeks.cache);
        self.peeks.scans.extend(scans);
    }

    /// Continues reads of whole arrangements in turns, so that long ones do not delay short ones.
    pub(super) fn scan(&mut self) {
        let mut slice = self.pace.small_work_slice();
        while let Some(mut scan) = self.peeks.scans.pop_front() {
            for _ in 0..SCAN_PIECES {
                if !scan.rest().is_over(&self.pace) || !slice.may_continue() {
                    return self.peeks.scans.push_back(scan);
                }
                let has_more = scan.resume_work(&mut self.peeks.cache);
                scan.rest().after_piece(&self.pace);
                if !has_more {
                    break;
                }
            }
            if scan.is_over() {
                scan.answer()
            } else {
                self.peeks.scans.push_back(scan)
            }
        }
    }
}
