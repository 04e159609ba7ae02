//! Peeks on their way through the workers: each worker checks that the export can be read, and
//! contributes its batches to the reader's snapshot.

use crate::data::shape::Shape;
use crate::data::types::T;
use crate::snapshot::{Snapshot, WorkerBatches};
use crate::sync::lock;
use protocol::compute::{Epoch, Peek, PeekId, PeekResponse, Refusal};
use repr::{GlobalId, SqlError};
use smallvec::SmallVec;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

/// Receives the snapshot on a worker's thread or the caller's, so it must not block or read it.
pub type Reply = Box<dyn FnOnce(Result<Snapshot, SnapshotError>) + Send>;

/// Why a replica gives no snapshot.
#[derive(Clone, Debug, PartialEq)]
pub enum SnapshotError {
    /// The collection holds this error at the timestamp.
    Error(SqlError),
    Refused(Refusal),
}

impl From<SnapshotError> for PeekResponse {
    fn from(failure: SnapshotError) -> PeekResponse {
        match failure {
            SnapshotError::Error(error) => PeekResponse::Error(error),
            SnapshotError::Refused(refusal) => PeekResponse::Refused(refusal),
        }
    }
}

/// What a worker checks of a [`Peek`].
#[derive(Clone, Copy)]
pub struct PeekHeader {
    pub id: PeekId,
    pub epoch: Epoch,
    pub after: u64,
    pub export: GlobalId,
    pub ts: T,
}

/// One worker's share of a peek. Dropping it unanswered refuses the peek, so that no client waits
/// for ever.
pub struct PeekTask {
    pub peek: PeekHeader,
    /// `None` once the task has been answered.
    gather: Option<Arc<Mutex<Gather>>>,
}

/// The batches of some workers.
pub type GatheredBatches = SmallVec<Arc<WorkerBatches>, 4>;

/// Combines the workers' answers.
struct Gather {
    left: usize,
    shape: Shape,
    batches: GatheredBatches,
    failure: Option<SnapshotError>,
    reply: Option<(Reply, PendingPeek)>,
}

/// Counts peeks that have not been answered.
#[derive(Clone, Default)]
pub struct PendingPeeks(Arc<AtomicUsize>);

/// Counts as one pending peek while it lives.
pub struct PendingPeek(PendingPeeks);

impl PendingPeeks {
    pub fn count(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    pub fn add(&self) -> PendingPeek {
        self.0.fetch_add(1, Ordering::Relaxed);
        PendingPeek(self.clone())
    }
}

impl Drop for PendingPeek {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl PeekTask {
    /// The tasks for this many workers. `published` has the batches of those that are not asked.
    pub fn split(
        peek: &Peek,
        shape: Shape,
        workers: usize,
        published: GatheredBatches,
        reply: (Reply, PendingPeek),
    ) -> impl Iterator<Item = PeekTask> {
        let peek = PeekHeader {
            id: peek.id,
            epoch: peek.epoch,
            after: peek.after,
            export: peek.target.id,
            ts: peek.ts,
        };
        let gather = Arc::new(Mutex::new(Gather {
            left: workers,
            shape,
            batches: published,
            failure: None,
            reply: Some(reply),
        }));
        let gathers = std::iter::repeat_n(Some(gather), workers);
        gathers.map(move |gather| PeekTask { peek, gather })
    }

    pub fn answer(mut self, answer: Result<Arc<WorkerBatches>, SqlError>) {
        self.give(answer.map_err(SnapshotError::Error));
    }

    pub fn refuse(mut self, refusal: Refusal) {
        self.give(Err(SnapshotError::Refused(refusal)));
    }

    fn give(&mut self, answer: Result<Arc<WorkerBatches>, SnapshotError>) {
        let Some(gather) = self.gather.take() else {
            return;
        };
        let mut gather = lock(&gather);
        gather.add(answer);
        if gather.left == 0
            && let Some((reply, pending)) = gather.reply.take()
        {
            let snapshot = gather.finish(self.peek.ts);
            drop((gather, pending));
            reply(snapshot);
        }
    }
}

impl Drop for PeekTask {
    fn drop(&mut self) {
        self.give(Err(SnapshotError::Refused(Refusal::Stopping)));
    }
}

impl Gather {
    /// A refusal counts before any error, and the least error before the others.
    fn add(&mut self, answer: Result<Arc<WorkerBatches>, SnapshotError>) {
        self.left -= 1;
        match (answer, &self.failure) {
            (Ok(batches), _) => self.batches.push(batches),
            (Err(SnapshotError::Error(_)), Some(SnapshotError::Refused(_))) => {}
            (Err(SnapshotError::Error(error)), Some(SnapshotError::Error(least)))
                if *least <= error => {}
            (Err(failure), _) => self.failure = Some(failure),
        }
    }

    fn finish(&mut self, ts: T) -> Result<Snapshot, SnapshotError> {
        match self.failure.take() {
            Some(failure) => Err(failure),
            None => Ok(Snapshot::new(ts, self.shape, &mut self.batches)),
        }
    }
}
