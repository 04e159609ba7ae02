//! Columns that are computed for a temporal filter, and constructors of expressions.

use crate::transform::scalars::{case, place};
use plan::{Func, Mir, ScalarExpr};
use planner::mir::boxed;
use repr::SqlType;

/// Columns to be appended to a relation.
pub(super) struct Columns {
    arity: usize,
    scalars: Vec<ScalarExpr>,
    /// A boolean column. Where it is not true, new columns are NULL and not evaluated.
    guard: Option<usize>,
}

impl Columns {
    pub fn after(arity: usize) -> Columns {
        Columns {
            arity,
            scalars: vec![],
            guard: None,
        }
    }

    /// Appends a column unless it exists, and returns its position.
    pub fn add(&mut self, value: ScalarExpr, ty: SqlType) -> usize {
        let value = match self.guard {
            Some(guard) => case(ScalarExpr::Column(guard), value, ScalarExpr::null(ty)),
            None => value,
        };
        self.arity + place(&mut self.scalars, value)
    }

    /// Evaluates the columns that are added from now on only where the condition is true as well.
    /// Returns the argument for [`Columns::restore`], which ends that.
    pub fn restrict(&mut self, condition: ScalarExpr) -> Option<usize> {
        let guard = self.add(condition, SqlType::Bool);
        self.guard.replace(guard)
    }

    pub fn restore(&mut self, guard: Option<usize>) {
        self.guard = guard;
    }

    pub fn onto(self, input: Mir) -> Mir {
        Mir::Map {
            input: boxed(input),
            scalars: self.scalars,
        }
    }
}

pub(super) fn call(
    name: &str,
    args: impl IntoIterator<Item = ScalarExpr>,
    ty: SqlType,
) -> ScalarExpr {
    ScalarExpr::call(Func::get(name), args.into_iter().collect(), ty)
}

pub(super) fn compare(name: &str, left: ScalarExpr, right: ScalarExpr) -> ScalarExpr {
    call(name, [left, right], SqlType::Bool)
}
