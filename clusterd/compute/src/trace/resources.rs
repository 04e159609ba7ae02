//! An operator's access to the budget of its worker, and to threads that read and write files for it.

use super::TraceBatch;
use super::budget::{Account, PauseGuard};
use super::footprint::Footprint;
use super::job_queue::JobKind;
use super::registry::{CapturedTrace, TraceProgress};
use crate::data::types::ScopeT;
use crate::pace::Stall;
use crate::sync::lock;
use parts::Store;
use repr::SqlError;
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use timely::scheduling::{Activator, SyncActivator};

#[derive(Clone)]
pub struct Resources {
    footprint: Footprint,
    /// `None`: the state stays in memory, and none on disk is read.
    operator: Option<Rc<OperatorHandle>>,
}

struct OperatorHandle {
    dataflow: usize,
    activator: Activator,
    waker: Arc<SyncActivator>,
}

/// The result of work on another thread. If the work fails, there is none, and the dataflow is ended.
pub struct Job<R>(Arc<Mutex<Option<R>>>);

impl Resources {
    /// For the operator at this address.
    pub fn new(footprint: &Footprint, scope: ScopeT<'_>, address: &Rc<[usize]>) -> Resources {
        footprint.add_activator(scope.activator_for(Rc::clone(address)));
        let operator = OperatorHandle {
            dataflow: address[0],
            activator: scope.activator_for(Rc::clone(address)),
            waker: Arc::new(scope.worker().sync_activator_for(address.to_vec())),
        };
        Resources {
            footprint: footprint.clone(),
            operator: Some(Rc::new(operator)),
        }
    }

    pub fn in_memory(footprint: &Footprint) -> Resources {
        Resources {
            footprint: footprint.clone(),
            operator: None,
        }
    }

    /// Whether the dataflow has been dropped, so that its remaining work may be discarded.
    pub fn is_dropped(&self) -> bool {
        self.footprint.dropped().get()
    }

    /// Whether state may still have to move between memory and disk.
    pub fn may_move_state(&self) -> bool {
        self.operator.is_some() && self.footprint.budget().is_some() && !self.is_dropped()
    }

    pub fn new_account(&self) -> Rc<Account> {
        let activator = self.operator.as_ref().map(|of| of.activator.clone());
        self.footprint.new_account(activator)
    }

    /// Makes a trace a part of checkpoints; `batches` returns those that it has at the moment. Also
    /// returns the batches with which it begins.
    pub fn register_trace(
        &self,
        batches: impl Fn() -> Option<Vec<TraceBatch>> + 'static,
    ) -> (TraceProgress, Vec<TraceBatch>) {
        let stays_in_memory = self.operator.is_none();
        // A trace that has been dropped will not be read after a resume either.
        let capture = move || CapturedTrace {
            batches: batches().unwrap_or_default(),
            stays_in_memory,
        };
        let (progress, mut restored) = self.footprint.registry().register(Box::new(capture));
        for batch in &mut restored {
            if let Some((stored, files)) = batch.on_disk().zip(self.footprint.files()) {
                *batch = stored.with_store(files.clone());
            }
        }
        (progress, restored)
    }

    /// Pauses the backlogs of the dataflow.
    pub fn pause(&self) -> Option<PauseGuard> {
        Some(
            self.footprint
                .budget()?
                .pause(self.operator.as_ref()?.dataflow),
        )
    }

    /// Runs work with the dataflow's files, and then activates the operator.
    pub(super) fn spawn<R: Send + 'static>(
        &self,
        kind: JobKind,
        work: impl FnOnce(&Arc<dyn Store>) -> Result<R, SqlError> + Send + 'static,
    ) -> Job<R> {
        let both = self.footprint.files().zip(self.operator.as_ref());
        let (store, operator) = both.expect("only operators with files have state on disk");
        let (files, waker) = (Arc::clone(store), Arc::clone(&operator.waker));
        let job = Job(Arc::default());
        let slot = Arc::clone(&job.0);
        store.storage().spawn(
            kind,
            Box::new(move || {
                let store: Arc<dyn Store> = files.clone();
                match plan::guarded(|| work(&store)) {
                    Ok(result) => *lock(&slot) = Some(result),
                    Err(error) => files.fail(error),
                }
                // The worker may have ended.
                let _ = waker.activate();
            }),
        );
        job
    }
}

impl<R> Job<R> {
    pub fn is_done(&self) -> bool {
        lock(&self.0).is_some()
    }

    pub fn take(&mut self) -> Result<R, Stall> {
        lock(&self.0).take().ok_or(Stall::Disk)
    }
}
