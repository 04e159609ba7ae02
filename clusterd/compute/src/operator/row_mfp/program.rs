//! The expressions and predicates of an MFP as a list of steps over numbered slots.
//!
//! The first slots hold the literals, the next ones the decoded columns, and each step that has a
//! value writes one more. Arithmetic and comparisons have steps of their own; the interpreter
//! evaluates whatever else there is.
//!
//! ```text
//! Filter (#1 <= 90), Map (#0 * (1 - #1))
//!
//! slots: s0 = 90, s1 = 1, s2 = #0, s3 = #1
//! steps: keep if s3 <= s0;  s4 = s1 - s3;  s5 = s2 * s4
//! ```
//!
//! Only arguments that are always evaluated become steps: not those of CASE, COALESCE, AND or OR. A
//! program does not say which error a row has; if a step fails, the caller asks the interpreter.

use super::arithmetic::{Arithmetic, Widening};
use super::comparisons::Comparisons;
use plan::scalar::EvalCtx;
use plan::{ScalarExpr, guarded};
use repr::{Datum, RowArena};

pub struct Program {
    steps: Vec<Step>,
    /// The slot of the first step that has a value.
    first: usize,
    /// The number of slots.
    slots: usize,
    /// Whether a step calls the interpreter.
    interprets: bool,
}

/// With a tag of its own, which is quicker to read than one within an expression.
#[repr(u8)]
enum Step {
    Map(ScalarExpr),
    Arithmetic(Arithmetic, usize, usize),
    Widen(Widening, usize),
    /// A CASE whose value is one of two slots.
    Choose {
        when: Comparisons,
        then: usize,
        els: usize,
    },
    /// Has no value.
    Filter(ScalarExpr),
    /// As `Filter`.
    Compare(Comparisons),
}

impl Program {
    /// A program without steps, over this many slots. The column references of the expressions that
    /// are added are slots.
    pub fn new(slots: usize) -> Program {
        Program {
            steps: vec![],
            first: slots,
            slots,
            interprets: false,
        }
    }

    pub fn slots(&self) -> usize {
        self.slots
    }

    pub fn can_fail(&self) -> bool {
        !self
            .steps
            .iter()
            .all(|step| matches!(step, Step::Compare(_) | Step::Choose { .. }))
    }

    /// Adds the steps that compute the expression; returns the slot of its value.
    pub fn map(&mut self, mut expr: ScalarExpr) -> usize {
        if let ScalarExpr::Column(slot) = expr {
            return slot;
        }
        if let ScalarExpr::Call { func, args, .. } = &mut expr {
            // If the argument fails, so does the program, and the interpreter catches the error.
            match (func.name(), &mut args[..]) {
                ("or_null", [value]) => return self.replace_by_slot(value),
                ("error_of", [value]) => {
                    self.replace_by_slot(value);
                }
                _ => {}
            }
        }
        let step = self.direct_step(&mut expr).unwrap_or(Step::Map(expr));
        self.push(step);
        self.slots += 1;
        self.slots - 1
    }

    fn direct_step(&mut self, expr: &mut ScalarExpr) -> Option<Step> {
        match expr {
            ScalarExpr::Call { func, args, .. } => match &mut args[..] {
                [x] => Some(Step::Widen(Widening::of(*func)?, self.replace_by_slot(x))),
                [x, y] => Some(Step::Arithmetic(
                    Arithmetic::of(*func)?,
                    self.replace_by_slot(x),
                    self.replace_by_slot(y),
                )),
                _ => None,
            },
            ScalarExpr::If { cond, then, els } => {
                let (&ScalarExpr::Column(then), &ScalarExpr::Column(els)) = (&**then, &**els)
                else {
                    return None;
                };
                let when = self.comparisons(cond)?;
                Some(Step::Choose { when, then, els })
            }
            ScalarExpr::Column(_)
            | ScalarExpr::Literal(..)
            | ScalarExpr::Param(..)
            | ScalarExpr::Unmaterializable(_) => None,
        }
    }

    /// Adds the steps that drop rows for which the predicate is not true.
    pub fn filter(&mut self, mut predicate: ScalarExpr) {
        let comparisons = self.comparisons(&mut predicate);
        self.push(comparisons.map_or(Step::Filter(predicate), Step::Compare));
    }

    fn comparisons(&mut self, condition: &mut ScalarExpr) -> Option<Comparisons> {
        if let ScalarExpr::Call { func, args, .. } = condition
            && Comparisons::compares(*func)
        {
            for arg in args {
                self.replace_by_slot(arg);
            }
        }
        Comparisons::of(condition)
    }

    fn replace_by_slot(&mut self, expr: &mut ScalarExpr) -> usize {
        let slot = self.map(std::mem::replace(expr, ScalarExpr::Column(0)));
        *expr = ScalarExpr::Column(slot);
        slot
    }

    fn push(&mut self, step: Step) {
        self.interprets |= matches!(step, Step::Map(_) | Step::Filter(_));
        self.steps.push(step);
    }

    /// Runs the steps, each of which reads only slots before its own. Returns whether the row
    /// passes the filters, and `None` if a step failed.
    #[inline(always)]
    pub fn run<'a>(
        &'a self,
        ctx: &EvalCtx,
        slots: &mut [Datum<'a>],
        arena: &'a RowArena,
    ) -> Option<bool> {
        if self.steps.is_empty() {
            Some(true)
        } else if self.interprets {
            self.run_guarded(ctx, slots, arena)
        } else {
            self.run_steps(ctx, slots, arena)
        }
    }

    #[inline(never)]
    fn run_guarded<'a>(
        &'a self,
        ctx: &EvalCtx,
        slots: &mut [Datum<'a>],
        arena: &'a RowArena,
    ) -> Option<bool> {
        guarded(|| Ok(self.run_steps(ctx, slots, arena))).ok()?
    }

    fn run_steps<'a>(
        &'a self,
        ctx: &EvalCtx,
        slots: &mut [Datum<'a>],
        arena: &'a RowArena,
    ) -> Option<bool> {
        let mut next = self.first;
        for step in &self.steps {
            let (known, rest) = slots.split_at_mut(next);
            match step {
                Step::Arithmetic(op, x, y) => op.apply(&known[*x], &known[*y], &mut rest[0])?,
                Step::Widen(op, x) => op.apply(&known[*x], &mut rest[0])?,
                Step::Map(expr) => rest[0] = expr.eval(ctx, known, arena).ok()?,
                Step::Choose { when, then, els } => {
                    rest[0] = known[*if when.are_true(known) { then } else { els }];
                }
                Step::Compare(comparisons) if comparisons.are_true(known) => continue,
                Step::Filter(expr) if expr.eval(ctx, known, arena).ok()?.is_true() => continue,
                Step::Compare(_) | Step::Filter(_) => return Some(false),
            }
            next += 1;
        }
        Some(true)
    }
}
