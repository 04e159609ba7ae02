//! Decides what a query may write to a temporary file, and from which size on.

use super::relations::GatewayRelations;
use super::view::TableView;
use super::{Budget, Rows};
use batch_executor::{Answer, OutputSpec};
use plan::{Finishing, Mfp};
use repr::GlobalId;
use repr::error::{ErrorKind, Result};
use session::Attempt;

/// A query spills at the session's memory divided by this. The rest is for the spare capacity of
/// its buffers, for state that cannot spill, and for other queries.
const THRESHOLD_PART: usize = 2;
/// A pool does not count less than this, and the lists of tiny runs would themselves fill the
/// memory.
const THRESHOLD_BYTES_MIN: usize = 1 << 20;

/// What may be written to disk.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SpillScope {
    Nothing,
    Operators,
    /// For callers that take the answer row by row. It spills at `bytes_max` at the latest.
    OperatorsAndAnswer {
        bytes_max: usize,
    },
}

impl Budget {
    pub(super) fn spill(&self, attempt: &Attempt<'_>) -> Option<batch_executor::Spill> {
        let limit = attempt.context.settings.temp_file_kilobytes_max();
        (self.spill_scope != SpillScope::Nothing).then(|| batch_executor::Spill {
            threshold_bytes: self.threshold_bytes(attempt),
            files: attempt.temp_space().files(limit),
        })
    }

    pub(super) fn demand<'a>(&self, rows: Option<u64>, finishing: &'a Finishing) -> OutputSpec<'a> {
        match self.spill_scope {
            SpillScope::OperatorsAndAnswer { bytes_max } => OutputSpec {
                rows,
                finishing: Some(finishing),
                held_bytes_max: Some(bytes_max),
            },
            SpillScope::Nothing | SpillScope::Operators => OutputSpec {
                rows,
                ..OutputSpec::default()
            },
        }
    }

    fn threshold_bytes(&self, attempt: &Attempt<'_>) -> usize {
        let part = attempt.memory.bytes_max() / THRESHOLD_PART;
        part.min(self.bytes_max).max(THRESHOLD_BYTES_MIN)
    }
}

/// Scans a table with `in_memory`. If the rows are too many, starts again and spills them.
pub(super) fn scan_table(
    attempt: &Attempt<'_>,
    view: &TableView,
    table: GlobalId,
    mfp: &Mfp,
    finishing: &Finishing,
    budget: &Budget,
    in_memory: impl FnOnce(&Budget) -> Result<Rows>,
) -> Result<Answer> {
    let SpillScope::OperatorsAndAnswer { bytes_max } = budget.spill_scope else {
        return in_memory(budget).map(Answer::Memory);
    };
    let until_spill = Budget {
        bytes_max: budget.threshold_bytes(attempt).min(bytes_max),
        recorder: None,
        ..*budget
    };
    match in_memory(&until_spill) {
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::LimitExceeded | ErrorKind::OutOfMemory
            ) => {}
        rows => return rows.map(Answer::Memory),
    }
    let spill = budget.spill(attempt);
    let env = batch_executor::Env {
        relations: &GatewayRelations::new(attempt, view, view.state.catalog(), budget),
        ctx: &attempt.context.eval,
        limits: batch_executor::Limits {
            bytes_max: budget.bytes_max,
            pool: Some(attempt.memory),
            spill: spill.as_ref(),
            check: &|| attempt.cancel.check(),
        },
        threads: &batch_executor::Alone,
        time: Some(view.ts),
    };
    let wanted = finishing.wanted().filter(|_| finishing.order_by.is_empty());
    let demand = budget.demand(wanted, finishing);
    host::block_in_place(|| batch_executor::scan(table, mfp.clone(), demand, &env))
}
