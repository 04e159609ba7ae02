//! The expressions and predicates of an MFP as a list of steps over numbered slots.
//!
//! The first slots hold the literals, the next ones the decoded columns, and each step that has a
//! value writes one more. Arithmetic, comparisons and most calls have steps of their own; the
//! interpreter evaluates whatever else there is.
//!
//! ```text
//! Filter (#1 <= 90), Map (#0 * (1 - #1))
//!
//! slots: s0 = 90, s1 = 1, s2 = #0, s3 = #1
//! steps: keep if s3 <= s0;  s4 = s1 - s3;  s5 = s2 * s4
//! ```
//!
//! The arms of CASE, and of an OR in a condition, are *branches*: lists of steps that run only if their value is
//! needed. A branch uses the slots from that of its CASE or OR on, and later steps overwrite them.
//!
//! A program does not say which error a row has; if a step fails, the caller asks the interpreter.

mod by_column;

use super::arithmetic::{Arithmetic, Widening};
use super::comparisons::Comparisons;
use plan::scalar::EvalCtx;
use plan::scalar::func::{Func, Kind};
use plan::{KnownFunc, ScalarExpr, guarded};
use repr::{Datum, RowArena, SqlType};
use std::collections::HashMap;
use std::hint::select_unpredictable;

pub struct Program {
    steps: Vec<Step>,
    /// The slot of the first step that has a value.
    first: usize,
    /// The slot of the next step that is added.
    next: usize,
    /// The number of slots, with those of the branches.
    slots: usize,
    /// Whether a step calls a function.
    calls: bool,
    /// The slots of the `Test` steps.
    tests: HashMap<Comparisons, usize>,
}

/// With a tag of its own, which is quicker to read than one within an expression.
#[repr(u8)]
enum Step {
    Map(ScalarExpr),
    Arithmetic(Arithmetic, usize, usize),
    Widen(Widening, usize),
    Call(Box<Call>),
    /// Whether a condition is true; never NULL.
    Test(Comparisons),
    /// A CASE whose value is one of two slots, by the slot of a `Test`.
    Choose {
        when: usize,
        then: usize,
        els: usize,
    },
    /// Any other CASE: the slot of its condition, THEN and ELSE.
    Case(usize, Box<[Branch; 2]>),
    /// Whether one of the conditions is true; never NULL.
    Any(Vec<Branch>),
    /// Drops the row unless the slot is true. Has no value.
    Filter(usize),
    /// As `Filter`.
    Compare(Comparisons),
}

struct Branch {
    steps: Vec<Step>,
    /// The slot of its value.
    result: usize,
}

/// A function that is not lazy, with the slots of its arguments.
struct Call {
    func: Func,
    ty: SqlType,
    args: Vec<usize>,
}

const CALL_ARGUMENTS_MAX: usize = 3;

impl Call {
    /// Writes the result to `out`; `None` if it fails.
    #[inline(never)]
    fn apply<'a>(
        &self,
        ctx: &EvalCtx,
        slots: &[Datum<'a>],
        arena: &'a RowArena,
        out: &mut Datum<'a>,
    ) -> Option<()> {
        let result = match self.args[..] {
            // `Func::apply` would find the NULL only after the arguments are copied.
            [.., last]
                if slots[last].is_null() && matches!(self.func.def().kind, Kind::Strict(_)) =>
            {
                *out = Datum::Null;
                return Some(());
            }

            [x] => self
                .func
                .apply(ctx, &self.ty, std::slice::from_ref(&slots[x]), arena),
            [x, y] => self.func.apply(ctx, &self.ty, &[slots[x], slots[y]], arena),
            [x, y, z] => self
                .func
                .apply(ctx, &self.ty, &[slots[x], slots[y], slots[z]], arena),
            _ => unreachable!("other calls are interpreted"),
        };
        *out = result.ok()?;
        Some(())
    }
}

impl Program {
    /// A program without steps, over this many slots. The column references of the expressions that
    /// are added are slots.
    pub fn new(slots: usize) -> Program {
        Program {
            steps: vec![],
            first: slots,
            next: slots,
            slots,
            calls: false,
            tests: HashMap::new(),
        }
    }

    pub fn slots(&self) -> usize {
        self.slots
    }

    pub fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    pub fn can_fail(&self) -> bool {
        !self
            .steps
            .iter()
            .all(|step| matches!(step, Step::Compare(_) | Step::Test(_) | Step::Choose { .. }))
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
        let step = self.direct_step(&mut expr).or_else(|| self.call(&mut expr));
        self.push_value(step.unwrap_or(Step::Map(expr)))
    }

    fn call(&mut self, expr: &mut ScalarExpr) -> Option<Step> {
        let ScalarExpr::Call { func, args, ty } = expr else {
            return None;
        };
        if matches!(func.def().kind, Kind::Lazy(_))
            || !(1..=CALL_ARGUMENTS_MAX).contains(&args.len())
        {
            return None;
        }
        let args = args
            .iter_mut()
            .map(|arg| self.replace_by_slot(arg))
            .collect();
        Some(Step::Call(Box::new(Call {
            func: *func,
            ty: ty.clone(),
            args,
        })))
    }

    /// Returns the slot of the step.
    fn push_value(&mut self, step: Step) -> usize {
        self.push(step);
        self.next += 1;
        self.slots = self.slots.max(self.next);
        self.next - 1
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
            ScalarExpr::If { cond, then, els } => Some(self.case(cond, then, els)),
            ScalarExpr::Column(_)
            | ScalarExpr::Literal(..)
            | ScalarExpr::Param(..)
            | ScalarExpr::Unmaterializable(_) => None,
        }
    }

    fn case(&mut self, cond: &mut ScalarExpr, then: &mut ScalarExpr, els: &mut ScalarExpr) -> Step {
        let when = self.condition(cond);
        match (then.as_column(), els.as_column()) {
            (Some(then), Some(els)) if Comparisons::of(cond).is_some() => {
                Step::Choose { when, then, els }
            }
            (_, _) => Step::Case(
                when,
                Box::new([then, els].map(|arm| self.branch(arm, Self::replace_by_slot))),
            ),
        }
    }

    /// Returns a slot that is true if the condition is. It does not tell NULL from false.
    fn condition(&mut self, condition: &mut ScalarExpr) -> usize {
        if let Some(test) = self.comparisons(condition) {
            let slot = match self.tests.get(&test) {
                Some(slot) => *slot,
                None => self.push_value(Step::Test(test.clone())),
            };
            self.tests.insert(test, slot);
            return slot;
        }
        if let ScalarExpr::Call { func, args, .. } = condition
            && func.is(KnownFunc::Or)
        {
            let arms = args
                .iter_mut()
                .map(|arm| self.branch(arm, Self::condition))
                .collect();
            return self.push_value(Step::Any(arms));
        }
        self.replace_by_slot(condition)
    }

    fn branch(
        &mut self,
        expr: &mut ScalarExpr,
        add: fn(&mut Program, &mut ScalarExpr) -> usize,
    ) -> Branch {
        let mut inner = Program::new(self.next);
        let result = add(&mut inner, expr);
        self.slots = self.slots.max(inner.slots);
        self.calls |= inner.calls;
        Branch {
            steps: inner.steps,
            result,
        }
    }

    /// Adds the steps that drop rows for which the predicate is not true.
    pub fn filter(&mut self, mut predicate: ScalarExpr) {
        let step = match self.comparisons(&mut predicate) {
            Some(comparisons) => Step::Compare(comparisons),
            None => Step::Filter(self.condition(&mut predicate)),
        };
        self.push(step);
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
        self.calls |= matches!(step, Step::Call(_) | Step::Map(_));
        self.steps.push(step);
    }

    /// Returns whether the row passes the filters, and `None` if a step failed.
    #[inline(always)]
    pub fn run<'a>(
        &'a self,
        ctx: &EvalCtx,
        slots: &mut [Datum<'a>],
        arena: &'a RowArena,
    ) -> Option<bool> {
        if self.steps.is_empty() {
            Some(true)
        } else if self.calls {
            self.run_guarded(ctx, slots, arena)
        } else {
            run_steps(&self.steps, self.first, ctx, slots, arena)
        }
    }

    #[inline(never)]
    fn run_guarded<'a>(
        &'a self,
        ctx: &EvalCtx,
        slots: &mut [Datum<'a>],
        arena: &'a RowArena,
    ) -> Option<bool> {
        guarded(|| Ok(run_steps(&self.steps, self.first, ctx, slots, arena))).ok()?
    }
}

/// As [`Program::run`]. `next` is the slot of the first step that has a value.
fn run_steps<'a>(
    steps: &'a [Step],
    mut next: usize,
    ctx: &EvalCtx,
    slots: &mut [Datum<'a>],
    arena: &'a RowArena,
) -> Option<bool> {
    for step in steps {
        match step.run(next, ctx, slots, arena)? {
            StepOutcome::Value => next += 1,
            StepOutcome::Passed => {}
            StepOutcome::Dropped => return Some(false),
        }
    }
    Some(true)
}

impl Branch {
    /// Returns the slot of its value; `None` if it fails.
    #[inline(always)]
    fn run<'a>(
        &'a self,
        first: usize,
        ctx: &EvalCtx,
        slots: &mut [Datum<'a>],
        arena: &'a RowArena,
    ) -> Option<usize> {
        if !self.steps.is_empty() {
            run_steps(&self.steps, first, ctx, slots, arena)?;
        }
        Some(self.result)
    }
}

enum StepOutcome {
    Value,
    Passed,
    Dropped,
}

impl Step {
    /// Writes its value, if any, to the slot `own`. `None` if it fails.
    #[inline(always)]
    fn run<'a>(
        &'a self,
        own: usize,
        ctx: &EvalCtx,
        slots: &mut [Datum<'a>],
        arena: &'a RowArena,
    ) -> Option<StepOutcome> {
        let (known, rest) = slots.split_at_mut(own);
        match self {
            Step::Arithmetic(op, x, y) => op.apply(&known[*x], &known[*y], &mut rest[0])?,
            Step::Widen(op, x) => op.apply(&known[*x], &mut rest[0])?,
            Step::Map(expr) => rest[0] = expr.eval(ctx, known, arena).ok()?,
            Step::Choose { when, then, els } => {
                rest[0] = known[select_unpredictable(known[*when].is_true(), *then, *els)];
            }
            Step::Case(when, arms) => {
                let result =
                    arms[usize::from(!known[*when].is_true())].run(own, ctx, slots, arena)?;
                if result != own {
                    slots[own] = slots[result];
                }
            }
            Step::Any(arms) => {
                let (mut arms, mut is_true) = (arms.iter(), false);
                while !is_true && let Some(arm) = arms.next() {
                    let result = arm.run(own, ctx, slots, arena)?;
                    is_true = slots[result].is_true();
                }
                slots[own] = Datum::Bool(is_true);
            }
            Step::Test(test) => rest[0] = Datum::Bool(test.are_true(known)),
            Step::Call(call) => call.apply(ctx, known, arena, &mut rest[0])?,
            Step::Compare(comparisons) if comparisons.are_true(known) => {
                return Some(StepOutcome::Passed);
            }
            Step::Filter(slot) if known[*slot].is_true() => {
                return Some(StepOutcome::Passed);
            }
            Step::Compare(_) | Step::Filter(_) => return Some(StepOutcome::Dropped),
        }
        Some(StepOutcome::Value)
    }
}
