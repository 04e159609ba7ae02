//! Runs a query for EXPLAIN ANALYZE: as any other, but with a recorder that each path reports to.

use super::paths::ReadPath;
use super::relations::GatewayRelations;
use super::{Budget, Rows, budgeted_answer, sent_row_by_row};
use batch_executor::{Answer, OutputSpec};
use host::{Clock, Instant};
use node::lead::{Clusters, TransientQuery};
use optimizer::optimize::{SelectExec, SelectPath};
use plan::{Finishing, Mir};
use protocol::operators::OperatorFigures;
use repr::error::Result;
use repr::{ClusterId, ReplicaId};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::statement::compiled::CompiledSelect;
use session::statement::params::Params;
use session::transaction::failure::Failure;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// What a query has done.
#[derive(Clone)]
pub struct Analysis {
    /// The plan that has run. AS OF or a lack of memory may make it another than the compiled one.
    pub exec: SelectExec,
    /// Until the path had its rows, which are not sorted or limited yet.
    pub path: OperatorFigures,
    /// For each worker, the operators within the path.
    pub workers: Vec<Vec<OperatorFigures>>,
    /// The replica that these workers belong to.
    pub replica: Option<ReplicaId>,
    /// Of the answer.
    pub rows: u64,
    pub time: Duration,
    /// Bytes written to the temporary file, including those of the answer.
    pub spilled_bytes: u64,
    pub spilled_by_operator: BTreeMap<usize, u64>,
    pub reads: Vec<ReadPath>,
}

/// Runs the query and discards its rows. Without `timing`, operators on this node are not timed.
pub async fn analyze(
    attempt: &mut Attempt<'_>,
    select: &CompiledSelect,
    params: &Params,
    point: &ReadPoint,
    timing: bool,
) -> Result<Analysis, Failure> {
    let clock = Arc::clone(&attempt.adapter.host().clock);
    let recorder = Arc::new(Recorder {
        began: clock.now(),
        clock,
        timing,
        analysis: Mutex::new(Analysis {
            exec: select.exec.clone(),
            path: OperatorFigures::default(),
            workers: vec![],
            replica: None,
            rows: 0,
            time: Duration::ZERO,
            spilled_bytes: 0,
            spilled_by_operator: BTreeMap::new(),
            reads: vec![],
        }),
        dataflow: Mutex::new(None),
    });
    let budget = Budget {
        recorder: Some(Arc::clone(&recorder)),
        ..sent_row_by_row(select)
    };
    let written_before = attempt.temp_space().written_bytes();
    let rows = match budgeted_answer(attempt, select, params, point, &budget).await? {
        Answer::Memory(rows) => rows.len() as u64,
        Answer::Streamed(mut rows) => host::block_in_place(|| {
            rows.try_fold(0, |count, row| {
                attempt.cancel.check().and(row).map(|_| count + 1)
            })
        })?,
    };
    let analysis = lock(&recorder.analysis).clone();
    Ok(Analysis {
        rows,
        spilled_bytes: attempt.temp_space().written_bytes() - written_before,
        time: recorder.elapsed(),
        ..analysis
    })
}

pub(crate) struct Recorder {
    clock: Arc<dyn Clock>,
    began: Instant,
    timing: bool,
    analysis: Mutex<Analysis>,
    /// The temporary dataflow that has run, if any.
    dataflow: Mutex<Option<SelectPath>>,
}

impl Recorder {
    /// Stands in for [`batch_executor::run`].
    pub(super) fn run_once(
        &self,
        mir: &Mir,
        demand: OutputSpec<'_>,
        env: &batch_executor::Env<'_>,
        relations: &GatewayRelations<'_>,
    ) -> Result<Answer> {
        let clock = || match self.timing {
            true => self.clock.now().as_nanos(),
            false => 0,
        };
        let batch_executor::ProfiledRows {
            rows,
            operators,
            reads,
        } = batch_executor::analyze(mir, demand, env, &clock)?;
        let reads = reads.into_iter();
        let reads =
            reads.filter_map(|(path, of)| relations.describe(path, of.estimate, Some(of.rows)));
        lock(&self.analysis).reads = reads.collect();
        let spilled = operators.iter().map(|(at, of)| (*at, of.spilled_bytes));
        lock(&self.analysis).spilled_by_operator = spilled.collect();
        let operators = operators.into_iter().map(|(operator, of)| OperatorFigures {
            operator: operator as u32,
            rows: of.rows,
            arranged_rows: 0,
            busy_ns: of.busy_ns,
            bytes: of.bytes,
        });
        lock(&self.analysis).workers = vec![operators.collect()];
        Ok(rows)
    }

    /// Stands in for [`Clusters::query`].
    pub(super) async fn query(
        &self,
        clusters: &Clusters,
        cluster: ClusterId,
        query: TransientQuery,
        exec: &SelectExec,
    ) -> Result<Rows> {
        let (rows, report) = clusters.analyze(cluster, query).await?;
        *lock(&self.dataflow) = Some(exec.path.clone());
        if let Some((replica, report)) = report {
            let mut analysis = lock(&self.analysis);
            (analysis.replica, analysis.workers) = (Some(replica), report.workers);
        }
        Ok(rows)
    }

    /// Called with the rows of the path, before they are finished.
    pub(super) fn path_ended(&self, exec: &SelectExec, finishing: &Finishing, answer: &Answer) {
        let mut analysis = lock(&self.analysis);
        let dataflow = lock(&self.dataflow).take();
        analysis.exec = SelectExec {
            path: dataflow.unwrap_or_else(|| exec.path.clone()),
            finishing: Arc::new(finishing.clone()),
            ..exec.clone()
        };
        let (rows, bytes) = match answer {
            Answer::Memory(rows) => {
                let copies = rows.iter().map(|(_, diff)| diff.unsigned_abs());
                let bytes = rows.iter().map(|(row, _)| row.byte_len() as u64);
                (copies.fold(0, u64::saturating_add), bytes.sum())
            }
            Answer::Streamed(rows) => (rows.plan_rows(), 0),
        };
        analysis.path = OperatorFigures {
            rows: Some(rows),
            busy_ns: self.elapsed().as_nanos() as u64,
            bytes,
            ..OperatorFigures::default()
        };
    }

    fn elapsed(&self) -> Duration {
        self.clock.now().since(self.began)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
