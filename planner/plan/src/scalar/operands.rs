//! Operands that an expression reads several times, but has and evaluates only once.
//!
//! `with_operands(a, b, body)` is the value of `body`, in which `operand(0)` stands for `a` and
//! `operand(1)` for `b`:
//!
//! ```text
//! f(x) BETWEEN 1 AND 2    with_operands(f(x), operand(0) >= 1 AND operand(0) <= 2)
//! ```
//!
//! An operand is evaluated when it is first read, and its value or error is kept. So the call means
//! the same as `body` with copies of the operands.
//!
//! `operand` refers to the innermost body around it. A rewrite may move or copy a whole call, and
//! put other whole expressions into its body. It must not take a part that reads an operand out of
//! the body, or evaluate it as a constant.

use super::ScalarExpr;
use super::eval::{Columns, EvalCtx};
use crate::KnownFunc;
use crate::routine::inline::Body;
use repr::{Datum, RowArena, SqlError, SqlState};
use smallvec::SmallVec;
use std::cell::OnceCell;

/// Nodes that [`ScalarExpr::copy_operands`] may add to an expression.
const COPIED_NODES_MAX: usize = 100_000;

impl ScalarExpr {
    /// The number of the operand, if this reads one.
    pub fn as_operand(&self) -> Option<usize> {
        match self {
            ScalarExpr::Call { func, args, .. } if func.is_operand() => {
                match args.first()?.as_literal()? {
                    Datum::Int32(index) => usize::try_from(index).ok(),
                    _ => None,
                }
            }
            _ => None,
        }
    }

    /// Replaces each `with_operands` by its body with copies of the operands, for nodes that do not
    /// know it. Returns false, and leaves an expression that is of no use, if that would be too
    /// large.
    #[must_use]
    pub fn copy_operands(&mut self) -> bool {
        let mut copied = 0;
        self.visit_mut_post(&mut |expr| {
            if let ScalarExpr::Call { func, args, .. } = expr
                && func.is(KnownFunc::WithOperands)
                && let Some(mut body) = args.pop()
            {
                // Calls inside are gone already, so all that is read here are operands of this one.
                body.visit_mut_post(&mut |part| {
                    let operand = part.as_operand().and_then(|index| args.get(index));
                    if let Some(operand) = operand.filter(|_| copied <= COPIED_NODES_MAX) {
                        operand.visit(&mut |_| copied += 1);
                        *part = operand.clone();
                    }
                });
                *expr = body;
            }
        });
        copied <= COPIED_NODES_MAX
    }
}

/// The inputs of a body: the columns around it, and its operands.
struct Scope<'s, 'a, C: ?Sized> {
    operands: &'a [ScalarExpr],
    values: SmallVec<OnceCell<Result<Datum<'a>, SqlError>>, 2>,
    ctx: &'s EvalCtx,
    outer: &'s C,
    arena: &'a RowArena,
}

impl<'a, C: Columns<'a> + ?Sized> Columns<'a> for Scope<'_, 'a, C> {
    fn column(&self, index: usize) -> Result<Datum<'a>, SqlError> {
        self.outer.column(index)
    }

    fn operand(&self, index: usize) -> Result<Datum<'a>, SqlError> {
        let operand = self.operands.get(index).ok_or_else(unbound)?;
        let evaluate = || operand.eval_in(self.ctx, self.outer, self.arena);
        self.values[index].get_or_init(evaluate).clone()
    }

    fn variable(&self, index: usize) -> Result<Datum<'a>, SqlError> {
        self.outer.variable(index)
    }

    fn routine(&self) -> Option<Body<'a>> {
        self.outer.routine()
    }
}

/// The value of `with_operands`.
#[inline(never)]
pub(super) fn eval<'a, C: Columns<'a> + ?Sized>(
    args: &'a [ScalarExpr],
    ctx: &EvalCtx,
    outer: &C,
    arena: &'a RowArena,
) -> Result<Datum<'a>, SqlError> {
    let (body, operands) = args.split_last().ok_or_else(unbound)?;
    let scope = Scope {
        operands,
        values: operands.iter().map(|_| OnceCell::new()).collect(),
        ctx,
        outer,
        arena,
    };
    // Without `dyn`, each level of nesting would need an instance of its own.
    let scope: &dyn Columns<'a> = &scope;
    body.eval_in(ctx, scope, arena)
}

#[cold]
pub(super) fn unbound() -> SqlError {
    SqlError::new(
        SqlState::INTERNAL_ERROR,
        "an operand is read outside of its expression",
    )
}
