//! Queries that read few rows, although their recorded reads cover many.
//!
//! The predicates of a commit cannot describe the keys of a GIN index or of an index on expressions,
//! nor the rows behind one group of a view over a join. A block keeps such a query with its answer. If
//! its checks fail, [`super::advance`] repeats it, so a block that meets no writer pays little.

use super::read_set::checks_reads;
use optimizer::optimize::{SelectExec, SelectPath};
use plan::Finishing;
use repr::Row;
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::statement::params::Params;
use session::statement::prepared::Prepared;
use session::transaction::Transaction;
use session::transaction::reads::{ReadScope, RepeatableQuery, Repetition};
use std::sync::Arc;

/// The reads of further queries of a block count as they are.
pub(super) const REPEATABLE_MAX: usize = 100;
/// The size of the largest answer that is kept.
const ANSWER_BYTES_MAX: usize = 256 * 1024;

/// A query that is running in a read scope of its own.
pub(crate) struct CoarseQuery<'a> {
    scope: ReadScope,
    exec: &'a SelectExec,
    repetition: Repetition,
}

impl<'a> CoarseQuery<'a> {
    /// `None` if the query's reads are exact, or if it could not be repeated. `statement` is given if
    /// the query is all of it.
    pub fn begin(
        txn: &mut Transaction,
        exec: &'a SelectExec,
        statement: Option<&Arc<Prepared>>,
        point: &ReadPoint,
    ) -> Option<CoarseQuery<'a>> {
        if !CoarseQuery::is_possible(txn, exec) || txn.has_own(&exec.shards, point) {
            return None;
        }
        let repetition = if exec.arrangements().is_empty() {
            Repetition::Bounded
        } else {
            // The conditions on a view of one table already pass to that table.
            let statement = statement.filter(|statement| {
                exec.shards.len() > 1 && statement.compiled.session_params().is_none()
            });
            Repetition::OnTables(Arc::clone(statement?))
        };
        Some(CoarseQuery {
            scope: txn.reads_mut().open_scope(),
            exec,
            repetition,
        })
    }

    /// Whether the transaction could repeat the query.
    pub fn is_possible(txn: &Transaction, exec: &SelectExec) -> bool {
        txn.status().is_block()
            && matches!(
                exec.path,
                SelectPath::Batch { .. } | SelectPath::Peek { .. }
            )
            && !exec.shards.is_empty()
            && !exec.calls_routines()
            && checks_reads(txn)
            && !txn.status().is_read_committed()
            && txn.current().pending().is_none()
            && txn.catalog_changes().ops().is_empty()
            && txn.reads().separate_count() < REPEATABLE_MAX
    }

    /// For a table plan that has not run, because views have given its answer. `None` if that cannot
    /// be kept.
    pub fn answered_by_views(
        txn: &mut Transaction,
        exec: &'a SelectExec,
        answer: &[Row],
        point: &ReadPoint,
    ) -> Option<CoarseQuery<'a>> {
        (is_stable(exec) && is_small(answer.iter())).then(|| CoarseQuery {
            scope: txn.reads_mut().open_scope(),
            exec,
            repetition: match txn.has_own(&exec.shards, point) {
                true => Repetition::AtSnapshot(txn.keep_snapshot(point)),
                false => Repetition::Complete,
            },
        })
    }

    /// Adds the query's reads to the transaction. `answer` is `None` if its rows are not in memory.
    pub fn end<'r>(
        self,
        attempt: &mut Attempt<'_>,
        (finishing, params): (&Finishing, &Params),
        answer: Option<impl Iterator<Item = &'r Row> + Clone>,
        point: &ReadPoint,
    ) {
        let CoarseQuery {
            scope,
            exec,
            repetition,
        } = self;
        let reads = attempt.txn.reads_mut().close_scope(scope);
        let is_coarse = reads.are_coarse() || !matches!(repetition, Repetition::Bounded);
        let answer = answer.filter(|rows| is_coarse && is_stable(exec) && is_small(rows.clone()));
        let Some(answer) = answer.map(|rows| rows.cloned().collect()) else {
            return attempt.txn.reads_mut().add(reads);
        };
        let query = RepeatableQuery {
            exec: exec.clone(),
            finishing: finishing.clone(),
            params: params.clone(),
            settings_hash: attempt.context.hash,
            format: attempt.context.eval.format,
            answer,
            repetition,
        };
        (attempt.txn.reads_mut()).add_separate(Some(query), vec![], reads, point.ts);
    }
}

/// Whether only the rows of its tables decide the answer of a query.
pub(super) fn is_stable(exec: &SelectExec) -> bool {
    !exec.reads_time()
        && !exec.looks_into_catalog()
        && exec.depends_on.iter().all(|id| !id.is_system())
}

fn is_small<'r>(mut rows: impl Iterator<Item = &'r Row>) -> bool {
    let mut bytes = 0;
    rows.all(|row| {
        bytes += size_of::<Row>() + row.byte_len();
        bytes <= ANSWER_BYTES_MAX
    })
}
