//! Decides what a query may write to a temporary file, and from which size on.

use super::Budget;
use batch_executor::OutputSpec;
use plan::Finishing;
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
