//! Evaluates the block of one step on one thread.
//!
//! Most steps get only a few rows, so a block is interpreted at first. It is compiled once it has had enough rows
//! to pay for that.

use super::expressions::as_call;
use plan::mfp::{Mfp, MfpPlan, MfpScratch};
use plan::scalar::eval::EvalCtx;
use repr::{Datum, RowPacker, RowRef, SqlError};
use row_mfp::RowMfp;
use std::collections::BTreeSet;

/// Compiling a block takes about as long as interpreting it for this many rows. Debug builds compile early, so that
/// tests with small tables meet both tiers.
pub(super) const INTERPRETED_ROWS: u32 = if cfg!(debug_assertions) { 2 } else { 128 };
/// The interpreter hashes lists of `= ANY` that have this many elements, and a compiled block does not.
const HASHED_ELEMENTS_MIN: usize = 8;

#[derive(Default)]
pub(super) struct Evaluator {
    rows: u32,
    compiled: Option<Box<RowMfp>>,
    scratch: MfpScratch,
}

/// The way in which a block is evaluated for the next row.
pub(super) enum Tier<'e> {
    Compiled(&'e mut RowMfp),
    Interpreted(&'e mut MfpScratch),
}

impl Evaluator {
    /// Counts a row. `compile` is called once at most.
    #[inline(always)]
    pub fn tier(&mut self, compile: impl FnOnce() -> Option<RowMfp>) -> Tier<'_> {
        if self.rows <= INTERPRETED_ROWS {
            self.rows += 1;
            if self.rows > INTERPRETED_ROWS {
                self.compiled = compile().map(Box::new);
            }
        }
        match &mut self.compiled {
            Some(compiled) => Tier::Compiled(compiled),
            None => Tier::Interpreted(&mut self.scratch),
        }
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
        match (self.tier(|| compile(block.mfp(), ctx, parts)), parts) {
            (Tier::Compiled(compiled), _) => {
                let packed = compiled.view(parts, |row| row.pack(0..row.arity(), out))?;
                Ok(packed.is_some())
            }
            (Tier::Interpreted(scratch), [left, right]) => {
                block.evaluate_pair_into([*left, *right], scratch, out)
            }
            (Tier::Interpreted(scratch), _) => block.evaluate_into(parts[0], scratch, out),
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
        expression.visit(&mut |e| {
            if let Some(("any_eq" | "all_ne", [_, list])) = as_call(e)
                && let Some(Datum::Array(list)) = list.as_literal()
            {
                has_long_list |= list.iter().nth(HASHED_ELEMENTS_MIN - 1).is_some();
            }
        });
    }
    // The session answers such calls by their order, and may ask for a row to be skipped.
    let asks_session = ctx.sequences.is_some() || ctx.call_results.is_some();
    !has_long_list && !asks_session
}
