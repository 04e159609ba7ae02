//! Reads the rows of a plan by its path: a lookup, a peek, the batch executor or a temporary dataflow.

use super::arranged::PeekContext;
use super::arranged::{ArrangementError, peek_request};
use super::index_reads::IndexReads;
use super::past::check_not_replaced;
use super::run::{QueryRun, RunError};
use super::view::TableView;
use super::{
    Budget, advice, answer_bytes_max, bind, bind_reads, chosen_view, lookup, may_fit_a_cluster,
    own_view, peek_failure, read_failure, read_set, with_current_imports,
};
use crate::prepare::compile::compile_dataflow;
use crate::transaction::speculation;
use batch_executor::Answer;
use introspection::{request_reports, shows_advice};
use node::lead::{PeekRequest, TransientQuery};
use optimizer::optimize::{BoundPath, QueryInputs, SelectExec, SelectPath};
use plan::routine::answers::CallResults;
use plan::{Dataflow, Finishing, Mfp, Mir};
use protocol::monitoring::Wait;
use repr::error::ErrorKind;
use repr::{ClusterId, GlobalId, Row, SqlError, Timestamp};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::monitoring::reports::Reports;
use session::statement::params::Params;
use session::statement::values::with_values;
use session::transaction::failure::Failure;
use std::sync::Arc;

#[derive(Clone, Copy)]
pub(super) struct PlanRead<'a> {
    pub exec: &'a SelectExec,
    pub finishing: &'a Finishing,
    pub point: &'a ReadPoint,
    /// By default, rows are read as the transaction sees them.
    pub as_of: Option<Timestamp>,
    pub budget: &'a Budget,
}

impl PlanRead<'_> {
    /// Returns at least those rows that `finishing` needs. Slow paths are boxed, because each caller
    /// copies the future.
    pub async fn rows(
        &self,
        attempt: &mut Attempt<'_>,
        params: &Params,
    ) -> Result<Answer, Failure> {
        if self.exec.calls_routines() {
            return self.rows_with_calls(attempt, params).await;
        }
        self.rows_of_path(attempt, params, None).await
    }

    /// `results` are those of the routines that the path calls.
    pub(super) async fn rows_of_path(
        &self,
        attempt: &mut Attempt<'_>,
        params: &Params,
        results: Option<&Arc<CallResults>>,
    ) -> Result<Answer, Failure> {
        let PlanRead {
            exec, point, as_of, ..
        } = *self;
        if results.is_none()
            && let Some(rows) = self.look_up_in_index(attempt, params)
        {
            return Ok(Answer::Memory(rows));
        }
        let watched = read_set::watch_indexes(attempt.txn, exec, point)
            .filter(|_| as_of.is_none() && self.budget.records_reads)
            .map(|visits| (attempt.txn.reads_mut().open_scope(), visits));
        let bound = match self.budget.records_reads {
            true => bind_reads(attempt, exec, params, point, as_of)?,
            false => bind(attempt, exec, params, point.ts)?,
        };
        let view = match as_of {
            Some(ts) => {
                check_not_replaced(point.state.catalog(), exec.depends_on.iter().copied(), ts)?;
                chosen_view(attempt.adapter, attempt.txn, &exec.shards, ts, point)?
            }
            None => own_view(attempt.txn, point),
        };
        match bound.path {
            BoundPath::Constant { rows } => Ok(Answer::Memory(rows?)),
            BoundPath::Lookup {
                shard,
                space,
                keys,
                mfp,
            } => {
                let bytes_max = self.budget.bytes_max as u64;
                let rows = lookup::look_up(attempt, &view, (shard, space), &keys, &mfp, bytes_max);
                Ok(Answer::Memory(rows?))
            }
            BoundPath::Batch { mir, inputs } => {
                let visits = watched.as_ref().map(|(_, visits)| visits);
                let rows =
                    Box::pin(self.interpret(attempt, &mir, &inputs, &view, visits, results)).await;
                if let Some((scope, visits)) = watched {
                    read_set::narrow(attempt.txn, scope, visits);
                }
                rows
            }
            BoundPath::Peek { keys, .. } if keys.is_empty() => Ok(Answer::Memory(vec![])),
            BoundPath::Peek {
                export,
                cluster,
                keys,
                mfp,
            } => Box::pin(self.peek(attempt, export, cluster, keys, mfp)).await,
            BoundPath::Dataflow {
                dataflow,
                arity,
                cluster,
                ..
            } => Box::pin(self.run_dataflow(attempt, dataflow, arity, cluster)).await,
        }
    }

    fn look_up_in_index(&self, attempt: &mut Attempt<'_>, params: &Params) -> Option<super::Rows> {
        if self.as_of.is_some()
            || self.budget.recorder.is_some()
            || read_set::checks_reads(attempt.txn)
        {
            return None;
        }
        let rows = lookup::look_up_in_index(attempt, self.exec, params, self.point)?;
        // The executor may choose another index, and the pages of a query must have one order.
        let is_page = self.finishing.limit.is_some() || self.finishing.offset > 0;
        (rows.len() <= 1 || !self.finishing.order_by.is_empty() || !is_page).then_some(rows)
    }

    async fn interpret(
        &self,
        attempt: &mut Attempt<'_>,
        mir: &Mir,
        inputs: &QueryInputs,
        view: &TableView,
        visits: Option<&IndexReads>,
        results: Option<&Arc<CallResults>>,
    ) -> Result<Answer, Failure> {
        let PlanRead {
            exec,
            finishing,
            point,
            as_of,
            budget,
        } = *self;
        if exec.depends_on.iter().any(|id| id.is_system()) {
            // Advice runs queries of its own, so it precedes the other reports.
            let view_advice = match exec.depends_on.iter().any(|id| shows_advice(*id)) {
                true => advice::for_costly_queries(attempt, point).await?,
                false => vec![],
            };
            *attempt.reports_mut() = Reports {
                view_advice,
                ..Box::pin(request_reports(attempt, &exec.depends_on, point)).await
            };
        }
        let unordered = finishing.order_by.is_empty();
        // With an OFFSET, rows are read in a fixed order: clients that fetch page after page expect
        // the same order for each page.
        let skips = (finishing.offset > 0).then_some(u64::MAX);
        let wanted = finishing.wanted().or(skips).filter(|_| unordered);
        let mut run = QueryRun {
            exec,
            mir,
            inputs,
            view,
            budget,
            demand: budget.demand(wanted, finishing),
            visits,
            results,
            work_rows_max: budget.work_rows_max,
            stops_at: speculation::locks_due_at(attempt),
        };
        let mut rows = run.rows(attempt, point, as_of).await;
        if rows.is_err() && run.has_to_stop(attempt) {
            // Others could otherwise take these locks during a long query, and all of it would be lost.
            Box::pin(speculation::take_deferred_locks(attempt)).await?;
            run.stops_at = None;
            rows = Box::pin(run.rows(attempt, point, as_of)).await;
        }
        if let (Err(_), Some(visits)) = (&rows, visits) {
            visits.note_unfinished();
        }
        *attempt.reports_mut() = Reports::default();
        // The query has outgrown this node, or its reads the network.
        let too_large = match rows {
            Ok(rows) => return Ok(rows),
            Err(RunError::Here(error)) if error.kind() == ErrorKind::OutOfMemory => error,
            Err(RunError::Here(error)) => return Err(error.into()),
            Err(RunError::Network(error)) => error,
            Err(RunError::InCluster(failure)) if mir.is_recursive() => failure.error,
            Err(RunError::InCluster(ArrangementError { arrangement, error })) => {
                let read = (arrangement.export, arrangement.cluster);
                return Err(read_failure(attempt, read, error, exec, point, as_of).await);
            }
        };
        let may_retry = budget.has_clusters && as_of.is_none() && !exec.calls_routines();
        if !(may_retry && may_fit_a_cluster(attempt.context, attempt.txn, exec, point)) {
            return Err(too_large.into());
        }
        Box::pin(self.retry_in_cluster(attempt, mir, too_large)).await
    }

    /// Computes the query in a temporary dataflow. A recursion gets none, and computes its views from
    /// their tables instead.
    async fn retry_in_cluster(
        &self,
        attempt: &mut Attempt<'_>,
        mir: &Mir,
        too_large: SqlError,
    ) -> Result<Answer, Failure> {
        let transient = attempt.adapter.transient_id();
        let catalog = Arc::clone(self.point.state.catalog());
        let (planned, _) = with_values(attempt, &catalog, |values| {
            compile_dataflow(mir.clone(), values, transient)
        });
        let is_alternative = |exec: &SelectExec| {
            matches!(&exec.path, SelectPath::Dataflow { .. })
                || exec.arrangements().is_empty() && !self.exec.arrangements().is_empty()
        };
        let Some(exec) = &planned.ok().filter(is_alternative) else {
            return Err(too_large.into());
        };
        let read = PlanRead { exec, ..*self };
        match read.rows(attempt, &Params::default()).await {
            // The attempt on this node has outlasted the read window, and a retry would, too.
            Err(Failure::SnapshotTooOld(_)) => Err(too_large.into()),
            rows => rows,
        }
    }

    async fn peek(
        &self,
        attempt: &mut Attempt<'_>,
        export: GlobalId,
        cluster: ClusterId,
        keys: Vec<Row>,
        mfp: Arc<Mfp>,
    ) -> Result<Answer, Failure> {
        let PlanRead {
            exec,
            finishing,
            point,
            as_of,
            ..
        } = *self;
        let ts = as_of.unwrap_or(point.ts);
        let request = PeekRequest {
            keys: Some(keys),
            limit: finishing.wanted().filter(|_| finishing.order_by.is_empty()),
            ..peek_request(
                PeekContext::of(attempt),
                point.state.catalog(),
                export,
                ts,
                mfp,
            )
        };
        let _waiting = attempt.activity().waiting(Wait::Peek(export));
        match attempt.adapter.clusters().peek(cluster, request).await {
            Ok(rows) => Ok(Answer::Memory(rows)),
            Err(error) => {
                let failure = read_failure(attempt, (export, cluster), error, exec, point, as_of);
                Err(Box::pin(failure).await)
            }
        }
    }

    async fn run_dataflow(
        &self,
        attempt: &mut Attempt<'_>,
        dataflow: Arc<Dataflow>,
        arity: usize,
        cluster: ClusterId,
    ) -> Result<Answer, Failure> {
        let PlanRead {
            exec, point, as_of, ..
        } = *self;
        let imports = dataflow.indexes.keys().copied().collect();
        let _waiting = attempt
            .activity()
            .waiting(Wait::Dataflow { cluster, imports });
        let query = TransientQuery {
            dataflow: with_current_imports(dataflow, point.state.catalog()),
            ts: as_of.unwrap_or(point.ts),
            arity,
            bytes_max: answer_bytes_max(attempt.memory),
            catalog_version: point.state.catalog().version,
            relaxed: attempt.context.settings.relaxed_reads(),
        };
        let clusters = attempt.adapter.clusters();
        let rows = match &self.budget.recorder {
            Some(recorder) => recorder.query(clusters, cluster, query, exec).await,
            None => clusters.query(cluster, query).await,
        };
        match rows {
            Ok(rows) => Ok(Answer::Memory(rows)),
            Err(error) => {
                Err(peek_failure(attempt.adapter, attempt.context, error, exec, point, as_of).await)
            }
        }
    }
}
