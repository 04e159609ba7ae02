//! Drops rows of a long scan before they enter its pipeline, 64 at a time.
//!
//! The simple comparisons of the first MFP are evaluated by column, which takes a fraction of the time for each
//! row. The rows that are left go through the whole MFP as usual, in their order. An MFP drops a row for which any
//! predicate is not true, whatever the others would raise, so this changes no result and no error.
//!
//! ```text
//! Filter (#0 >= 10) and (#1 like '%a%')      prefilter: #0 >= 10
//! ```
//!
//! A row that passes is tested twice. So the prefilter pauses for a while whenever many rows pass.

use super::evaluator::{INTERPRETED_ROWS, may_compile};
use super::expressions::conditions;
use super::{Next, RowSink};
use plan::mfp::Mfp;
use plan::scalar::eval::EvalCtx;
use repr::{Diff, RowRef, SqlError};
use row_mfp::{Block, Pushed, RowMask, RowMfp};

/// If more rows of a block pass, testing them twice costs more than the others save.
const PASSING_ROWS_MAX: u32 = 28;
/// The rows that bypass the prefilter after such a block.
const PAUSED_ROWS: u64 = 2048;
/// The same after a row that no block can take. The rows before it have been copied in vain.
const PAUSED_ROWS_AFTER_LONG_ROW: u64 = 256;

pub(super) struct Prefilter<'r> {
    /// The first MFP of the pipeline, until the prefilter has been compiled.
    uncompiled: Option<(&'r Mfp, &'r EvalCtx)>,
    compiled: Option<Box<(RowMfp, Block)>>,
    /// The number of rows that are still to bypass it.
    bypassing_rows: u64,
}

impl<'r> Prefilter<'r> {
    pub fn new(mfp: Option<&'r Mfp>, ctx: &'r EvalCtx) -> Prefilter<'r> {
        Prefilter {
            uncompiled: mfp.map(|mfp| (mfp, ctx)),
            compiled: None,
            bypassing_rows: 2 * INTERPRETED_ROWS,
        }
    }

    /// Passes the row on, drops it, or keeps it until its block is full.
    #[inline(always)]
    pub fn push(
        &mut self,
        row: RowRef<'_>,
        diff: Diff,
        mut next: impl FnMut(RowRef<'_>, Diff) -> Result<Next, SqlError>,
    ) -> Result<Next, SqlError> {
        if self.bypassing_rows > 0 {
            self.bypassing_rows -= 1;
            return next(row, diff);
        }
        let pushed = (self.compiled.as_mut()).map(|compiled| compiled.1.push(row, diff.into()));
        match pushed {
            Some(Pushed::HasRoom) => Ok(Next::More),
            Some(Pushed::Full) => self.filter_block(&mut next),
            Some(Pushed::TooLarge) => {
                self.bypassing_rows = PAUSED_ROWS_AFTER_LONG_ROW;
                match self.flush(&mut next)? {
                    Next::More => next(row, diff),
                    Next::Enough => Ok(Next::Enough),
                }
            }
            None => {
                self.compile();
                next(row, diff)
            }
        }
    }

    /// Passes on the rows that it has kept. This must follow the last row.
    pub fn flush(&mut self, next: RowSink<'_>) -> Result<Next, SqlError> {
        self.drain(RowMask::MAX, next)
    }

    #[cold]
    fn compile(&mut self) {
        self.compiled = self.uncompiled.take().and_then(|(mfp, ctx)| {
            let filter = |predicates| {
                Mfp::identity(mfp.input_arity)
                    .filter(predicates)
                    .project([])
            };
            let compile = |filter: &Mfp| RowMfp::new(filter, &[mfp.input_arity]);
            let mut simple = conditions(mfp);
            simple.retain(|predicate| compile(&filter(vec![predicate.clone()])).suits_blocks());
            let filter = filter(simple);
            let compiled =
                may_compile(&filter, ctx).then(|| compile(&filter).with_ctx(ctx.clone()));
            let compiled = compiled.filter(RowMfp::suits_blocks)?;
            Some(Box::new((compiled, Block::new(0))))
        });
        if self.compiled.is_none() {
            self.bypassing_rows = u64::MAX;
        }
    }

    #[inline(never)]
    fn filter_block(&mut self, next: RowSink<'_>) -> Result<Next, SqlError> {
        let (filter, block) = &mut **self.compiled.as_mut().expect("a block is full");
        let mut passing = 0;
        let failed = filter.view_block(block, |rows| passing = rows.passing());
        if passing.count_ones() > PASSING_ROWS_MAX {
            self.bypassing_rows = PAUSED_ROWS;
        }
        self.drain(passing | failed, next)
    }

    fn drain(&mut self, rows: RowMask, next: RowSink<'_>) -> Result<Next, SqlError> {
        let mut result = Ok(Next::More);
        if let Some(compiled) = &mut self.compiled {
            compiled.1.drain(rows, |(row, _, diff)| {
                if matches!(result, Ok(Next::More)) {
                    result = next(row, diff);
                }
            });
        }
        result
    }
}
