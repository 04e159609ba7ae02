//! Evaluates a peek, or the query that it carries, over its snapshot, on the node that has the replica.
//!
//! Most peeks take microseconds, less than a switch to another thread. Nobody knows in advance which
//! do, because a filter decides how many rows a limit needs. So every peek begins on the caller's
//! task. One that has not ended within [`INLINE_MAX`] starts over on a thread that may block, where
//! it ends early if the caller has gone.

use super::Shared;
use super::snapshot_relation::SnapshotRelation;
use batch_executor::{Alone, Env, Limits, OutputSpec, PathChoice};
use compute::{ReplicaHandle, Snapshot};
use host::{Clock, Instant};
use plan::Mir;
use plan::effort::{Interrupt, interruptible};
use plan::memory::Pool;
use plan::mir::Id;
use plan::scalar::EvalCtx;
use protocol::{Peek, PeekResponse, PeekRows, Refusal};
use repr::{SqlError, SqlState};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::oneshot;

/// How long a peek may delay the other tasks of its thread.
const INLINE_MAX: Duration = Duration::from_micros(250);

/// A peek with the rows that it reads.
struct Evaluation {
    snapshot: Snapshot,
    peek: Peek,
    /// With the pool for its memory.
    query: Option<(Arc<Mir>, Arc<Pool>)>,
}

/// Tells an evaluation when to end.
#[derive(Default)]
struct StopSignal {
    is_set: AtomicBool,
    /// When the signal sets itself.
    deadline: Option<(Arc<dyn Clock>, Instant)>,
}

/// Sets the signal when it is dropped.
struct StopOnDrop(Arc<StopSignal>);

/// Answers a peek from its snapshot. Dropping the future cancels the evaluation.
pub(super) async fn evaluate(
    shared: &Shared,
    handle: &ReplicaHandle,
    snapshot: Snapshot,
    peek: Peek,
    query: Option<Arc<Mir>>,
) -> PeekResponse {
    let evaluation = Evaluation {
        snapshot,
        peek,
        query: query.map(|query| (query, Arc::clone(&shared.query_pool))),
    };
    let clock = &shared.host.clock;
    let inline = Arc::new(StopSignal {
        is_set: AtomicBool::new(false),
        deadline: Some((Arc::clone(clock), clock.now() + INLINE_MAX)),
    });
    if let Some(response) = evaluation.run(&inline) {
        return response;
    }
    let signal = Arc::new(StopSignal::default());
    let _stop = StopOnDrop(Arc::clone(&signal));
    let (sender, receiver) = oneshot::channel();
    let pending = handle.count_peek();
    let work = move || {
        let response = evaluation.run(&signal);
        drop(pending);
        drop(sender.send(response));
    };
    drop(shared.host.spawn.spawn_blocking("peek", Box::new(work)));
    let response = receiver.await.ok().flatten();
    response.unwrap_or(PeekResponse::Refused(Refusal::Stopping))
}

impl Evaluation {
    /// `None`: the signal has ended the evaluation.
    fn run(&self, signal: &Arc<StopSignal>) -> Option<PeekResponse> {
        let answer = || match &self.query {
            Some((query, pool)) => self.run_query(query, pool, signal),
            None => Ok(self.snapshot.answer(&self.peek, &|| signal.check().is_ok())),
        };
        // A peer may have sent a plan that refers to columns which do not exist. The guard turns the
        // panic into an error.
        let interrupt: Arc<StopSignal> = Arc::clone(signal);
        let response = interruptible(interrupt, || plan::guarded(answer));
        let is_whole = !signal.is_set.load(Ordering::Relaxed);
        is_whole.then(|| response.unwrap_or_else(PeekResponse::Error))
    }

    fn run_query(
        &self,
        query: &Mir,
        pool: &Arc<Pool>,
        signal: &StopSignal,
    ) -> Result<PeekResponse, SqlError> {
        check_arity(query, self.snapshot.arity())?;
        let check = || signal.check();
        let env = Env {
            relations: &SnapshotRelation::new(&self.snapshot, &check),
            ctx: &EvalCtx::default(),
            limits: Limits {
                bytes_max: usize::try_from(self.peek.bytes_max).unwrap_or(usize::MAX),
                pool: Some(pool),
                spill: None,
                work_rows_max: u64::MAX,
                check: &check,
            },
            threads: &Alone,
            paths: PathChoice::Cheapest,
            time: Some(self.peek.ts),
        };
        let output = OutputSpec {
            rows: self.peek.limit,
            ..OutputSpec::default()
        };
        let rows = batch_executor::run(query, output, &env)?.in_memory()?;
        Ok(PeekResponse::Rows(PeekRows { rows }))
    }
}

/// Fails unless every global relation of the query has this many columns.
fn check_arity(query: &Mir, arity: usize) -> Result<(), SqlError> {
    let mut fits = true;
    query.visit(&mut |node| {
        fits &= !matches!(node, Mir::Get { id: Id::Global(_), types, .. } if types.len() != arity);
    });
    if fits {
        Ok(())
    } else {
        Err(SqlError::internal(
            "a query does not fit the columns of its relation",
        ))
    }
}

impl Interrupt for StopSignal {
    fn check(&self) -> Result<(), SqlError> {
        if let Some((clock, deadline)) = &self.deadline
            && clock.now() >= *deadline
        {
            self.is_set.store(true, Ordering::Relaxed);
        }
        if self.is_set.load(Ordering::Relaxed) {
            return Err(SqlError::new(
                SqlState::QUERY_CANCELED,
                "the read was stopped",
            ));
        }
        Ok(())
    }
}

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.is_set.store(true, Ordering::Relaxed);
    }
}
