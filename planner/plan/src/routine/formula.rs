//! Expressions in postfix order, for loops that evaluate them many times.
//!
//! Walking a tree costs a call for each node, and decodes each literal and each number of a variable again. A
//! formula has them decoded, and its functions take their arguments from a stack. It covers the expressions in which
//! every function evaluates all of its arguments.

mod integer;

use super::Value;
use crate::ScalarExpr;
use crate::scalar::EvalCtx;
use crate::scalar::func::{Func, Kind, LazyKind};
use integer::IntegerFormula;
use repr::error::Result;
use repr::{Datum, RowArena, SqlType};

const STACK_MAX: usize = 8;

pub struct Formula {
    steps: Vec<Step>,
    integer: Option<IntegerFormula>,
}

enum Step {
    Variable(usize),
    Literal(Value),
    /// Replaces the values of the stack from this position on.
    Call(Func, usize, SqlType),
}

impl Formula {
    pub fn of(expression: &ScalarExpr) -> Option<Formula> {
        let mut formula = Formula {
            steps: vec![],
            integer: None,
        };
        formula.add(expression, 0)?;
        formula.integer = IntegerFormula::of(&formula.steps);
        Some(formula)
    }

    /// Adds the steps that leave the expression's value at this position of the stack.
    fn add(&mut self, expression: &ScalarExpr, position: usize) -> Option<()> {
        if position == STACK_MAX {
            return None;
        }
        let step = match expression {
            ScalarExpr::Call { func, args, ty } => match func.def().kind {
                Kind::Strict(_) | Kind::NullAware(_) => {
                    for (offset, arg) in args.iter().enumerate() {
                        self.add(arg, position + offset)?;
                    }
                    Step::Call(*func, position, ty.clone())
                }
                Kind::Lazy(LazyKind::Variable) => {
                    let Datum::Oid(number) = args.first()?.as_literal()? else {
                        return None;
                    };
                    Step::Variable(number as usize)
                }
                Kind::Lazy(_) => return None,
            },
            other => Step::Literal(Value::of(other.as_literal()?)),
        };
        self.steps.push(step);
        Some(())
    }

    /// `variable` returns the value of the variable with a number.
    #[inline]
    pub(super) fn evaluate<'a>(
        &'a self,
        variable: impl Fn(usize) -> Datum<'a>,
        ctx: &EvalCtx,
    ) -> Result<Value> {
        match self.integer.as_ref().and_then(|of| of.evaluate(&variable)) {
            Some(datum) => Ok(Value::Plain(datum)),
            None => self.evaluate_steps(variable, ctx),
        }
    }

    #[inline(never)]
    fn evaluate_steps<'a>(
        &'a self,
        variable: impl Fn(usize) -> Datum<'a>,
        ctx: &EvalCtx,
    ) -> Result<Value> {
        let arena = RowArena::new();
        let (mut stack, mut len) = ([Datum::Null; STACK_MAX], 0);
        for step in &self.steps {
            let value = match step {
                Step::Variable(number) => variable(*number),
                Step::Literal(value) => value.datum(),
                Step::Call(func, first, ty) => {
                    let result = func.apply(ctx, ty, &stack[*first..len], &arena)?;
                    len = *first;
                    result
                }
            };
            stack[len] = value;
            len += 1;
        }
        Ok(Value::of(stack[0]))
    }
}
