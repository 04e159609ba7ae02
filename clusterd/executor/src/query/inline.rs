//! Runs short queries without handing the thread's other tasks over, which takes longer than to
//! read a hundred rows. Whether an index makes a query short shows only when it runs. So it is
//! tried with a budget, and starts again in `block_in_place` if that is not enough.

use plan::Mir;
use plan::mir::Id;
use repr::SqlError;
use repr::error::Result;
use session::statement::cost::is_cheap;
use std::sync::atomic::{AtomicU64, Ordering};

/// Rows that may be read or sorted: about a millisecond of work.
const ROWS_MAX: u64 = 10_000;
/// A union of bindings can double the rows with every few operators.
const OPERATORS_MAX: usize = 20;

#[derive(Default)]
pub(super) struct InlineBudget(AtomicU64);

impl InlineBudget {
    /// `None` unless the time of the plan follows from the rows of tables that it reads.
    pub fn of(mir: &Mir) -> Option<InlineBudget> {
        let (mut operators, mut is_bounded) = (0, true);
        mir.visit(&mut |node| {
            operators += 1;
            planner::mir::visit_scalars(node, &mut |scalar| is_bounded &= is_cheap(scalar));
            is_bounded &= match node {
                Mir::Get {
                    id: Id::Global(id), ..
                } => !id.is_system(),
                Mir::Constant { rows, .. } => rows.as_ref().is_ok_and(|rows| rows.len() <= 1),
                Mir::FlatMap { .. }
                | Mir::Join { .. }
                | Mir::Recursive { .. }
                | Mir::Window { .. } => false,
                Mir::Get { .. }
                | Mir::Let { .. }
                | Mir::Project { .. }
                | Mir::Map { .. }
                | Mir::Filter { .. }
                | Mir::Reduce { .. }
                | Mir::TopK { .. }
                | Mir::Negate { .. }
                | Mir::Threshold { .. }
                | Mir::Union { .. }
                | Mir::ArrangeBy { .. } => true,
            };
        });
        (is_bounded && operators <= OPERATORS_MAX).then(InlineBudget::default)
    }

    /// # Errors
    /// If the budget is exhausted. No client sees the error.
    pub fn spend(&self, rows: u64) -> Result<()> {
        self.0.fetch_add(rows, Ordering::Relaxed);
        if self.is_exhausted() {
            Err(SqlError::internal("the query is not short"))
        } else {
            Ok(())
        }
    }

    pub fn is_exhausted(&self) -> bool {
        self.0.load(Ordering::Relaxed) > ROWS_MAX
    }
}
