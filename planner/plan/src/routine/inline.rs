//! Routines that need no session, as expressions.
//!
//! `routine(code, a, b, e0, e1, ...)` runs the [`InlineRoutine`] in `code` on the arguments `a` and
//! `b`. The other arguments are the expressions of its body, in which `variable(n)` reads a variable.
//! So whatever visits the expressions of a plan also visits those of its routines: values of the
//! statement are put in, and functions are bound to settings or corrected.
//!
//! As with [operands](crate::scalar::operands), a rewrite must not take a part that reads a variable
//! out of its body.
//!
//! **A retraction has to compute what its insertion did.** So where no statement can be cancelled,
//! each outermost call has the same fuel, and no handler catches an error that a limit has caused.

use super::interpreter::malformed;
use super::{
    FIRST_ARGUMENT, Formula, Interpreter, Program, Request, Unwinding, Value, check_depth,
};
use crate::ScalarExpr;
use crate::effort::{self, hold_row};
use crate::scalar::EvalCtx;
use crate::scalar::eval::Columns;
use repr::error::Result;
use repr::{Datum, Row, RowArena, SqlError, SqlState, codec};
use serde::{Deserialize, Serialize};
use std::cell::{Cell, RefCell};
use std::marker::PhantomData;
use std::sync::Arc;

/// The function by which a body calls its own routine.
pub const RECURSION: &str = "routine_again";

/// The fuel of new plans, in instructions.
const FUEL: u32 = 1_000_000;

/// An instruction costs one more for so many bytes of variables that its expression reads or of its value.
const BYTES_PER_INSTRUCTION: usize = 1024;

/// The cost of an instruction in the steps of [`effort`].
const STEPS_PER_INSTRUCTION: usize = 64;

/// After so many iterations of its loops, a call turns its expressions into formulas.
const ITERATIONS_BEFORE_FORMULAS: u64 = 32;

const CODE_VERSION: u8 = 1;
const CODE_BYTES_MAX: usize = 16 << 20;

/// Bounds the variables that a plan from another node can make a call allocate.
const VARIABLES_MAX: u32 = 1 << 20;

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InlineRoutine {
    program: Arc<Program>,
    arguments: u32,
    /// The instructions that one call may run, together with its callees.
    fuel: u32,
}

thread_local! {
    /// The number of calls that are running, and the fuel that they have left.
    static RUNNING: Cell<(usize, u64)> = const { Cell::new((0, u64::MAX)) };
    /// The code that has run last. Most plans call one routine for row after row.
    static LAST: RefCell<Option<(Vec<u8>, Arc<InlineRoutine>)>> = const { RefCell::new(None) };
}

impl InlineRoutine {
    /// The first argument of `routine`.
    pub fn encode(program: Program, arguments: u32) -> Vec<u8> {
        let routine = InlineRoutine {
            program: Arc::new(program),
            arguments,
            fuel: FUEL,
        };
        codec::encode(CODE_VERSION, &routine)
    }

    /// # Errors
    /// If the bytes are no such code.
    pub fn decode(code: Datum<'_>) -> Result<Arc<InlineRoutine>> {
        let Datum::Bytes(code) = code else {
            return Err(malformed());
        };
        LAST.with_borrow_mut(|last| {
            if let Some((_, routine)) = last.as_ref().filter(|(known, _)| known == code) {
                return Ok(Arc::clone(routine));
            }
            let routine = codec::decode(CODE_VERSION..=CODE_VERSION, CODE_BYTES_MAX, code).ok();
            let routine = routine.filter(InlineRoutine::is_well_formed);
            let routine = Arc::new(routine.ok_or_else(malformed)?);
            *last = Some((code.to_vec(), Arc::clone(&routine)));
            Ok(routine)
        })
    }

    pub fn name(&self) -> &str {
        &self.program.name
    }

    /// Whether one of its instructions raises an error.
    pub fn raises(&self) -> bool {
        let mut instructions = self.program.instructions.iter();
        instructions.any(|(of, _)| matches!(of, super::Instruction::Raise(raise) if raise.severity == super::Severity::Exception))
    }

    pub fn arguments(&self) -> usize {
        self.arguments as usize
    }

    /// Only a jump may go backward without spending fuel for an expression: the interpreter reports it.
    fn is_well_formed(&self) -> bool {
        use super::Instruction::{Assign, AssignRow, Diagnose, Next};
        let count = self.program.variables;
        let mut instructions = self.program.instructions.iter().enumerate();
        count <= VARIABLES_MAX
            && instructions.all(|(at, (instruction, _))| match *instruction {
                Next { otherwise, .. } if otherwise as usize <= at => false,
                Assign { to, .. }
                | AssignRow { to, .. }
                | Next { to, .. }
                | Diagnose { to, .. } => to < count,
                _ => true,
            })
    }
}

/// A routine with the expressions of its body.
#[derive(Clone, Copy)]
pub(crate) struct Body<'b> {
    routine: &'b InlineRoutine,
    expressions: &'b [ScalarExpr],
    /// Rewrites may replace constants and parameters of the body by columns.
    around: &'b dyn OuterColumns,
}

/// The columns around a call, for less than their lifetime.
trait OuterColumns {
    fn get(&self, index: usize) -> Result<Datum<'_>>;
}

struct Around<'s, 'a, C: ?Sized>(&'s C, PhantomData<Datum<'a>>);

impl<'a, C: Columns<'a> + ?Sized> OuterColumns for Around<'_, 'a, C> {
    fn get(&self, index: usize) -> Result<Datum<'_>> {
        self.0.column(index)
    }
}

/// Counts a call as running until it is dropped, also by a panic.
struct RunningCall;

impl RunningCall {
    fn begin(fuel: u32) -> Result<RunningCall> {
        let (depth, left) = RUNNING.get();
        check_depth(depth)?;
        let left = match depth {
            0 if effort::current().is_some() => u64::MAX,
            0 if fault_injection::Bug::FuelSharedByCalls.is_active() => left.min(fuel.into()),
            0 => fuel.into(),
            _ => left,
        };
        RUNNING.set((depth + 1, left));
        Ok(RunningCall)
    }

    #[inline]
    fn spend(&self, instructions: usize) -> Result<()> {
        let (depth, left) = RUNNING.get();
        RUNNING.set((
            depth,
            left.checked_sub(instructions as u64)
                .ok_or_else(out_of_fuel)?,
        ));
        effort::unlimited_effort(instructions * STEPS_PER_INSTRUCTION)
    }
}

impl Drop for RunningCall {
    fn drop(&mut self) {
        let (depth, left) = RUNNING.get();
        RUNNING.set((depth - 1, left));
    }
}

/// The value of `routine`.
#[inline(never)]
pub(crate) fn call<'a, C: Columns<'a> + ?Sized>(
    args: &'a [ScalarExpr],
    ctx: &EvalCtx,
    columns: &C,
    arena: &'a RowArena,
) -> Result<Datum<'a>> {
    let (code, rest) = args.split_first().ok_or_else(malformed)?;
    let routine = &*InlineRoutine::decode(code.eval_in(ctx, columns, arena)?)?;
    let (args, expressions) = rest
        .split_at_checked(routine.arguments())
        .ok_or_else(malformed)?;
    let body = Body {
        routine,
        expressions,
        around: &Around(columns, PhantomData),
    };
    body.call(args, ctx, columns, arena)
}

impl<'b> Body<'b> {
    pub(super) fn column(self, index: usize) -> Result<Datum<'b>> {
        self.around.get(index)
    }

    pub(crate) fn call<'a, C: Columns<'a> + ?Sized>(
        self,
        args: &'a [ScalarExpr],
        ctx: &EvalCtx,
        columns: &C,
        arena: &'a RowArena,
    ) -> Result<Datum<'a>> {
        let mut interpreter = Interpreter::new(Arc::clone(&self.routine.program));
        for (variable, arg) in (FIRST_ARGUMENT..).zip(args) {
            let value = arg.eval_in(ctx, columns, arena)?;
            interpreter.set(variable, Value::of(value));
        }
        let result = self.run(interpreter, ctx)?;
        Ok(arena.make_datum(|packer| packer.extend_row(result.as_ref())))
    }

    fn run(self, mut interpreter: Interpreter, ctx: &EvalCtx) -> Result<Row> {
        let running = RunningCall::begin(self.routine.fuel)?;
        let (mut iterations, mut formulas) = (0, vec![]);
        loop {
            match self.step(&mut interpreter, &running, &formulas, ctx) {
                Ok(Request::Return) => return interpreter.result(),
                Ok(Request::Iterate) => {
                    iterations += 1;
                    if iterations == ITERATIONS_BEFORE_FORMULAS {
                        formulas.extend(self.expressions.iter().map(Formula::of));
                    }
                }
                Ok(_) => {}
                Err(error) => match interpreter.fail(error, |error, _| is_of_data(error)) {
                    Unwinding::Caught => {}
                    Unwinding::Uncaught(error) => return Err(error),
                },
            }
        }
    }

    /// Answers the next request, and returns it.
    #[inline]
    fn step(
        self,
        interpreter: &mut Interpreter,
        call: &RunningCall,
        formulas: &[Option<Formula>],
        ctx: &EvalCtx,
    ) -> Result<Request> {
        call.spend(1)?;
        hold_row(interpreter.bytes())?;
        let request = interpreter.resume()?;
        match request {
            Request::Evaluate(number) => {
                let expression = self
                    .expressions
                    .get(number as usize)
                    .ok_or_else(malformed)?;
                let read = Cell::new(0);
                let value = match formulas.get(number as usize) {
                    Some(Some(formula)) => interpreter.calculate_counted(formula, ctx, &read),
                    _ => interpreter.evaluate_in(expression, ctx, Some(self), &read),
                };
                let bytes = read.get() + value.as_ref().map_or(0, Value::byte_len);
                if bytes >= BYTES_PER_INSTRUCTION {
                    call.spend(bytes / BYTES_PER_INSTRUCTION)?;
                }
                let value = value?;
                interpreter.give(value);
            }
            Request::Notice(_) | Request::Release | Request::Iterate | Request::Return => {}
            Request::Operate(_) => return Err(malformed()),
        }
        Ok(request)
    }
}

/// Whether the error follows from the arguments alone, wherever and whenever the call runs.
fn is_of_data(error: &SqlError) -> bool {
    let limits = [
        SqlState::INSUFFICIENT_RESOURCES,
        SqlState::PROGRAM_LIMIT_EXCEEDED,
        SqlState::OPERATOR_INTERVENTION,
        SqlState::INTERNAL_ERROR,
    ];
    error.is_raised() || !limits.contains(&error.sqlstate.class())
}

#[cold]
fn out_of_fuel() -> SqlError {
    SqlError::new(
        SqlState::STATEMENT_TOO_COMPLEX,
        "a call of a function runs too many instructions",
    )
    .with_hint("A maintained view or an index allows a million for each call.")
}
