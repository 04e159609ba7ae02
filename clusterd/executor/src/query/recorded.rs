//! Runs the query of a subscription outside of any statement, and records the key ranges that it
//! reads.

use super::ANY_ANSWER;
use super::arranged::{ArrangedInputs, PeekContext};
use super::relations::{GatewayRelations, ReadingSession};
use super::run::{FETCHES_MAX, INLINE_ROWS};
use super::view::TableView;
use batch_executor::{
    Alone, OutputSpec, PathChoice, ReadRecorder, ReadSet, Relations, TimeWindow, is_out_of_work,
    out_of_work,
};
use catalog::Catalog;
use optimizer::optimize::QueryInputs;
use plan::Mir;
use plan::eval::{self, Collections};
use plan::memory::Pool;
use plan::scalar::EvalCtx;
use planner::mir::time::reads_time;
use repr::error::Result;
use repr::{Diff, Row, Timestamp};
use session::adapter::Adapter;
use session::registry::CancelHandle;
use session::subject::Subject;
use std::sync::Arc;
use std::time::Duration;

/// See [`WorkLimit::Linear`].
const LINEAR_BASE_ROWS: u64 = 1_000_000;
const LINEAR_FACTOR: u64 = 20;
/// [`QueryRunner::interpret`] runs on the thread of its task.
const INTERPRETED_BYTES_MAX: usize = 1 << 20;

/// Runs the queries of one connection, within its limits.
pub(crate) struct QueryRunner {
    pub adapter: Arc<Adapter>,
    pub cancel: Arc<CancelHandle>,
    pub memory: Arc<Pool>,
    pub timeout: Option<Duration>,
    /// Held during a long run, so that a connection, or all those of a subject, have one place in that queue.
    pub long_run: Arc<tokio::sync::Mutex<()>>,
    pub subject: Option<Arc<Subject>>,
}

/// The rows that a run may read or join, before it fails with [`out_of_work`].
#[derive(Clone, Copy)]
pub(crate) enum WorkLimit {
    Rows(u64),
    /// A multiple of the size of the inputs, which a cross join exceeds.
    Linear,
}

#[derive(Clone, Copy)]
pub(crate) struct RecordedQuery<'a> {
    pub mir: &'a Mir,
    pub inputs: &'a QueryInputs,
    pub view: &'a TableView,
    /// Names the dataflows of the arrangements.
    pub catalog: &'a Catalog,
    pub ctx: &'a EvalCtx,
    pub work: WorkLimit,
    pub bytes_max: usize,
}

pub(crate) struct RecordedRows {
    /// Not consolidated.
    pub rows: Vec<(Row, Diff)>,
    pub reads: ReadSet,
    pub rows_read: u64,
    /// The time at which the result may change although no row does.
    pub valid_until: Option<Timestamp>,
}

impl QueryRunner {
    /// Like a statement, a run is first tried with little work on the thread of its task.
    pub async fn run(&self, query: RecordedQuery<'_>) -> Result<RecordedRows> {
        let (catalog, ts) = (query.catalog, query.view.ts);
        let context = PeekContext {
            adapter: &self.adapter,
            memory: &self.memory,
            format: &query.ctx.format,
            is_relaxed: false,
            activity: None,
        };
        let mut arranged = ArrangedInputs::open(context, query.inputs, catalog, ts)
            .await
            .map_err(|failure| failure.error)?;
        let mut is_inline = true;
        for _ in 0..FETCHES_MAX {
            let rows = if is_inline {
                self.evaluate(query, &arranged, true)
            } else {
                let _place = self.long_run.lock().await;
                if let Some(subject) = &self.subject {
                    subject.turn().await;
                }
                let _turn = self
                    .adapter
                    .subscriptions()
                    .long_run_turn(self.adapter.host())
                    .await;
                host::block_in_place(|| self.evaluate(query, &arranged, false))
            };
            if arranged.has_pending() {
                Box::pin(arranged.fetch(context, catalog, ts))
                    .await
                    .map_err(|failure| failure.error)?;
            } else if is_inline && rows.as_ref().is_err_and(is_out_of_work) {
                is_inline = false;
            } else {
                return rows;
            }
        }
        Err(out_of_work())
    }

    /// Computes a plan over a few given rows, without choosing how. It fails if an operator has more
    /// than `rows_max` rows.
    pub fn interpret(
        &self,
        mir: &Mir,
        collections: &dyn Collections,
        ctx: &EvalCtx,
        rows_max: usize,
    ) -> Result<Vec<(Row, Diff)>> {
        let _running = self.cancel.running(self.timeout);
        let limits = eval::Limits {
            rows_max,
            bytes_max: INTERPRETED_BYTES_MAX,
            pool: Some(&self.memory),
            check: &|| self.cancel.check(),
        };
        plan::interruptible(Arc::clone(&self.cancel) as _, || {
            eval::eval(
                mir,
                &eval::Env {
                    collections,
                    ctx,
                    limits,
                    time: None,
                },
            )
        })
    }

    fn evaluate(
        &self,
        query: RecordedQuery<'_>,
        arranged: &ArrangedInputs,
        is_inline: bool,
    ) -> Result<RecordedRows> {
        let RecordedQuery {
            mir,
            inputs,
            view,
            catalog: _,
            ctx,
            work,
            bytes_max,
        } = query;
        let timed = reads_time(mir)
            .then(|| TimeWindow::open(mir, view.ts, ctx))
            .flatten();
        let (window, mir) = timed
            .as_ref()
            .map_or((None, mir), |(window, widened)| (Some(window), widened));
        let _running = self.cancel.running(self.timeout);
        let (check, budget) = (|| self.cancel.check(), ANY_ANSWER);
        let session = ReadingSession {
            adapter: &self.adapter,
            cancel: &self.cancel,
            attempt: None,
        };
        let relations = GatewayRelations::new(session, view, inputs, arranged, &budget, &check)
            .watched(None, is_inline);
        let work_rows_max = match work {
            _ if is_inline => INLINE_ROWS,
            WorkLimit::Rows(rows) => rows,
            WorkLimit::Linear => {
                LINEAR_BASE_ROWS
                    + LINEAR_FACTOR
                        * inputs
                            .keys()
                            .map(|id| relations.size(*id))
                            .sum::<Result<u64>>()?
            }
        };
        let recorder = ReadRecorder::new(&relations, ctx, window);
        let env = batch_executor::Env {
            relations: &recorder,
            ctx,
            limits: batch_executor::Limits {
                spill: None,
                bytes_max,
                pool: Some(&self.memory),
                work_rows_max,
                check: &check,
            },
            threads: &Alone,
            time: Some(view.ts),
            paths: PathChoice::Narrowest,
        };
        let rows = plan::interruptible(Arc::clone(&self.cancel) as _, || {
            batch_executor::run(mir, OutputSpec::default(), &env)
        });
        Ok(RecordedRows {
            rows: rows?.in_memory()?,
            rows_read: recorder.rows(),
            reads: recorder.finish(mir),
            valid_until: window.map(TimeWindow::valid_until),
        })
    }
}
