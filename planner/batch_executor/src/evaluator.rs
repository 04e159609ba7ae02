//! Evaluates the block of one step on one thread.
//!
//! Most steps get only a few rows, so a block is interpreted at first. It is compiled once it has had enough rows
//! to pay for that. A compiled block gives up on errors and on rare values, and the interpreter takes those rows.

use plan::mfp::{Mfp, MfpPlan, MfpScratch, is_hashed_list_test};
use plan::scalar::eval::EvalCtx;
use repr::{RowPacker, RowRef, SqlError};
use row_mfp::{RowMfp, View};
use std::collections::BTreeSet;

/// Compiling a block takes about as long as interpreting it for this many rows. Debug builds compile early, so that
/// tests with small tables meet both tiers.
pub(super) const INTERPRETED_ROWS: u64 = if cfg!(debug_assertions) { 2 } else { 128 };

/// A compiled block is dropped when it has given up on more than one in this many rows.
const GIVEN_UP_PART: u64 = 4;

#[derive(Default)]
pub(super) struct Evaluator {
    rows: u64,
    given_up_rows: u64,
    compiled: Option<Box<RowMfp>>,
    scratch: MfpScratch,
}

impl Evaluator {
    /// Shows the output for a row, unless the row is dropped. `None` if the caller must interpret the block for it.
    /// `compile` is called once at most.
    #[inline(always)]
    pub fn try_view<R>(
        &mut self,
        compile: impl FnOnce() -> Option<RowMfp>,
        parts: &[RowRef<'_>],
        show: impl FnOnce(View<'_, '_>) -> R,
    ) -> Option<Option<R>> {
        if self.rows == INTERPRETED_ROWS {
            self.compiled = compile().map(Box::new);
        }
        self.rows += 1;
        let shown = self.compiled.as_mut()?.try_view(parts, show);
        if shown.is_none() {
            self.given_up_rows += 1;
            (self.compiled).take_if(|_| self.given_up_rows * GIVEN_UP_PART > self.rows);
        }
        shown
    }

    /// For the interpreter.
    pub fn scratch(&mut self) -> &mut MfpScratch {
        &mut self.scratch
    }

    /// Appends the output for the columns of one or two parts, unless the row is dropped. Returns whether it is kept.
    /// The block must be the same for all rows.
    #[inline(never)]
    pub fn evaluate(
        &mut self,
        block: &MfpPlan,
        ctx: &EvalCtx,
        parts: &[RowRef<'_>],
        out: &mut RowPacker,
    ) -> Result<bool, SqlError> {
        let compile = || compile(block.mfp(), ctx, parts);
        match (
            self.try_view(compile, parts, |row| row.pack(0..row.arity(), out)),
            parts,
        ) {
            (Some(packed), _) => Ok(packed.is_some()),
            (None, [left, right]) => {
                block.evaluate_pair_into([*left, *right], &mut self.scratch, out)
            }
            (None, _) => block.evaluate_into(parts[0], &mut self.scratch, out),
        }
    }
}

#[cold]
fn compile(block: &Mfp, ctx: &EvalCtx, parts: &[RowRef<'_>]) -> Option<RowMfp> {
    // Only the interpreter accounts for a row that repeats large values.
    let repeats = BTreeSet::from_iter(&block.projection).len() < block.projection.len();
    let arities = Vec::from_iter(parts.iter().map(|part| part.arity()));
    (!repeats && arities.iter().sum::<usize>() == block.input_arity && may_compile(block, ctx))
        .then(|| RowMfp::new(block, &arities).with_ctx(ctx.clone()))
}

/// Whether a compiled block does all that the interpreter does for it.
pub(super) fn may_compile(block: &Mfp, ctx: &EvalCtx) -> bool {
    let mut has_long_list = false;
    let predicates = block.predicates.iter().map(|(_, predicate)| predicate);
    for expression in block.expressions.iter().chain(predicates) {
        // A compiled block would compare each element.
        expression.visit(&mut |e| has_long_list |= is_hashed_list_test(e));
    }
    // A call that the session answers fails until it has its answer, and must not be made twice for a row.
    let asks_session = ctx.sequences.is_some() || ctx.call_results.is_some();
    !has_long_list && !asks_session
}
