//! The state of one running call, and the steps that need nothing else.

use super::inline::Body;
use super::{
    Address, Condition, FOUND, Formula, Instruction, Place, Program, RESULT, ROW_COUNT, Value,
    Variable,
};
use crate::ScalarExpr;
use crate::scalar::EvalCtx;
use crate::scalar::eval::Columns;
use repr::error::Result;
use repr::{ArrayDim, Datum, Notice, Row, RowArena, RowPacker, SqlError, SqlState};
use std::cell::Cell;
use std::sync::Arc;

/// Lines of CONTEXT beyond this many bytes are left out, as those of an endless recursion.
const CONTEXT_BYTES_MAX: usize = 16 * 1024;

/// The values of a loop. Each is a row with one column.
pub type Rows = Box<dyn Iterator<Item = Result<Row>> + Send + Sync>;

/// Runs a [`Program`] up to each point at which it needs its caller.
pub struct Interpreter {
    program: Arc<Program>,
    /// The instruction that is running, and the one after it.
    current: usize,
    next: usize,
    variables: Vec<Value>,
    loops: Vec<Loop>,
    tries: Vec<Try>,
    /// The errors whose handlers are running.
    caught: Vec<SqlError>,
    /// The rows of a set, each as a record.
    emitted: RowPacker,
    variable_bytes: usize,
}

/// The reason for which [`Interpreter::resume`] has returned.
#[derive(Debug)]
pub enum Request {
    /// The caller [gives](Interpreter::give) the value of this expression.
    Evaluate(u32),
    /// The caller carries out this operation.
    Operate(u32),
    Notice(Notice),
    /// A block with handlers has ended without an error, so its effects stay.
    Release,
    /// A loop has begun another iteration. The caller may check its limits.
    Iterate,
    Return,
}

/// The outcome of an error.
pub enum Unwinding {
    /// A handler runs next. The caller undoes the effects of all blocks with handlers but the
    /// [`Interpreter::open_tries`].
    Caught,
    /// The call fails with this error.
    Uncaught(SqlError),
}

struct Loop {
    values: Values,
    has_run: bool,
}

enum Values {
    Range { next: i64, last: i64, step: i64 },
    Held { rows: Arc<[Row]>, next: usize },
    Streamed(Rows),
}

/// An open block with handlers, and the lengths of the other stacks at its beginning.
#[derive(Clone, Copy)]
struct Try {
    handlers: usize,
    loops: usize,
    caught: usize,
}

/// The inputs of a routine's expressions.
struct Variables<'a> {
    values: &'a [Value],
    /// The routine that is running, if it is part of a plan.
    body: Option<Body<'a>>,
    /// Counts the bytes of the variables that are read.
    read: &'a Cell<usize>,
}

impl<'a> Columns<'a> for Variables<'a> {
    fn column(&self, index: usize) -> Result<Datum<'a>> {
        self.body.ok_or_else(malformed)?.column(index)
    }

    #[inline]
    fn variable(&self, index: usize) -> Result<Datum<'a>> {
        Ok(counted_value_of(self.values, index, self.read))
    }

    fn routine(&self) -> Option<Body<'a>> {
        self.body
    }
}

#[inline]
fn value_of(variables: &[Value], index: usize) -> Datum<'_> {
    variables.get(index).map_or(Datum::Null, Value::datum)
}

#[inline]
fn counted_value_of<'a>(variables: &'a [Value], index: usize, read: &Cell<usize>) -> Datum<'a> {
    read.set(read.get() + variables.get(index).map_or(0, Value::byte_len));
    value_of(variables, index)
}

impl Interpreter {
    pub fn new(program: Arc<Program>) -> Interpreter {
        let mut interpreter = Interpreter {
            variables: vec![Value::NULL; program.variables as usize],
            program,
            current: 0,
            next: 0,
            loops: vec![],
            tries: vec![],
            caught: vec![],
            emitted: RowPacker::new(),
            variable_bytes: 0,
        };
        interpreter.set_found(false);
        interpreter.set_row_count(0);
        interpreter
    }

    /// Runs instructions until one needs the caller.
    ///
    /// # Errors
    /// The caller passes them to [`Interpreter::fail`], like its own.
    #[inline]
    pub fn resume(&mut self) -> Result<Request> {
        loop {
            self.current = self.next;
            self.next += 1;
            let (instruction, _) = self
                .program
                .instructions
                .get(self.current)
                .ok_or_else(malformed)?;
            match *instruction {
                Instruction::Assign { expression, .. }
                | Instruction::AssignRow { expression, .. }
                | Instruction::JumpUnless { expression, .. } => {
                    return Ok(Request::Evaluate(expression));
                }
                Instruction::Jump(to) if to as usize <= self.current => {
                    self.jump(to);
                    return Ok(Request::Iterate);
                }
                Instruction::Jump(to) => self.jump(to),
                Instruction::BeginRange { bounds, is_reverse } => {
                    let values = self.range(bounds, is_reverse)?;
                    self.begin_loop(values);
                }
                Instruction::BeginArray { array, slice } => {
                    let rows = elements(self.get(array), slice as usize)?;
                    self.begin_loop(Values::Held { rows, next: 0 });
                }
                Instruction::Next { to, otherwise } => {
                    match self.loops.last_mut().ok_or_else(malformed)?.next()? {
                        Some(value) => self.set(to, value),
                        None => self.jump(otherwise),
                    }
                }
                Instruction::EndLoop => {
                    let ended = self.loops.pop().ok_or_else(malformed)?;
                    self.set_found(ended.has_run);
                }
                Instruction::Try(handlers) => self.tries.push(Try {
                    handlers: handlers as usize,
                    loops: self.loops.len(),
                    caught: self.caught.len(),
                }),
                Instruction::EndTry => {
                    self.tries.pop();
                    return Ok(Request::Release);
                }
                Instruction::EndHandler => drop(self.caught.pop()),
                Instruction::Diagnose { to, item } => {
                    let error = self.handled("GET STACKED DIAGNOSTICS")?;
                    self.set(to, Value::of(Datum::String(item.of(error))));
                }
                Instruction::Raise(raise) => {
                    if let Some(notice) = raise.run(|variable| self.get(variable))? {
                        return Ok(Request::Notice(notice));
                    }
                }
                Instruction::RaiseAgain => {
                    return Err(self.handled("RAISE without parameters")?.clone());
                }
                Instruction::Operate(operation) => return Ok(Request::Operate(operation)),
                Instruction::Emit => {
                    let value = value_of(&self.variables, RESULT as usize);
                    self.emitted.push_record([value]);
                }
                Instruction::Return => return Ok(Request::Return),
            }
        }
    }

    /// The value of an expression over the variables. Callers evaluate within [`crate::guarded`].
    #[inline]
    pub fn evaluate(&self, expression: &ScalarExpr, ctx: &EvalCtx) -> Result<Value> {
        self.evaluate_in(expression, ctx, None, &Cell::new(0))
    }

    #[inline]
    pub(super) fn evaluate_in(
        &self,
        expression: &ScalarExpr,
        ctx: &EvalCtx,
        body: Option<Body<'_>>,
        read: &Cell<usize>,
    ) -> Result<Value> {
        let (values, arena) = (&self.variables[..], RowArena::new());
        let variables = Variables { values, body, read };
        // Without `dyn`, the evaluator would be compiled once more.
        let variables: &dyn Columns<'_> = &variables;
        expression.eval_in(ctx, variables, &arena).map(Value::of)
    }

    /// The same as [`Interpreter::evaluate`] of the formula's expression.
    #[inline]
    pub fn calculate(&self, formula: &Formula, ctx: &EvalCtx) -> Result<Value> {
        formula.evaluate(|index| value_of(&self.variables, index), ctx)
    }

    #[inline]
    pub(super) fn calculate_counted(
        &self,
        formula: &Formula,
        ctx: &EvalCtx,
        read: &Cell<usize>,
    ) -> Result<Value> {
        formula.evaluate(|index| counted_value_of(&self.variables, index, read), ctx)
    }

    /// Answers [`Request::Evaluate`].
    #[inline]
    pub fn give(&mut self, value: Value) {
        match self.program.instructions[self.current].0 {
            Instruction::Assign { to, .. } => self.set(to, value),
            Instruction::AssignRow { to, .. } => {
                self.set(to, value);
                self.set_found(true);
                self.set_row_count(1);
            }
            Instruction::JumpUnless { to, .. } if !value.datum().is_true() => self.jump(to),
            _ => {}
        }
    }

    /// Looks for the handler of an error of the current instruction. `may_catch` says whether a
    /// condition that matches may catch it.
    pub fn fail(
        &mut self,
        error: SqlError,
        may_catch: impl Fn(&SqlError, Condition) -> bool,
    ) -> Unwinding {
        let is_long = (error.context.as_ref()).is_some_and(|lines| lines.len() > CONTEXT_BYTES_MAX);
        let error = match self.program.instructions.get(self.current) {
            Some((Instruction::RaiseAgain, _)) if !self.caught.is_empty() => error,
            Some(_) if !is_long => error
                .without_position()
                .within(self.place().describe(&self.program.name)),
            Some(_) | None => error,
        };
        let catches = |of: &Condition| of.catches(error.sqlstate) && may_catch(&error, *of);
        while let Some(block) = self.tries.pop() {
            let mut handlers = self
                .program
                .handlers
                .get(block.handlers)
                .into_iter()
                .flatten();
            if let Some(handler) = handlers.find(|of| of.conditions.iter().any(catches)) {
                self.next = handler.address as usize;
                self.loops.truncate(block.loops);
                self.caught.truncate(block.caught);
                self.caught.push(error);
                return Unwinding::Caught;
            }
        }
        Unwinding::Uncaught(error)
    }

    /// Where in the routine's text the current instruction comes from.
    pub fn place(&self) -> Place {
        self.program.instructions[self.current].1
    }

    /// The number of blocks with handlers around the current instruction.
    pub fn open_tries(&self) -> usize {
        self.tries.len()
    }

    /// The value of the call, after [`Request::Return`]. A set is an array of records with one field.
    pub fn result(&self) -> Result<Row> {
        if !self.program.returns_set {
            return Ok(self.packed(RESULT));
        }
        let (rows, mut packer) = (self.emitted.as_row_ref(), RowPacker::new());
        packer.push_list(rows.unpack());
        Ok(packer.finish_row())
    }

    pub fn get(&self, variable: Variable) -> Datum<'_> {
        value_of(&self.variables, variable as usize)
    }

    /// A copy of a variable, as a row with one column.
    pub fn packed(&self, variable: Variable) -> Row {
        Row::pack_slice(&[self.get(variable)])
    }

    /// Variables beyond those of the program hold values of the session, such as `now()`.
    #[inline]
    pub fn set(&mut self, variable: Variable, value: impl Into<Value>) {
        let (index, value) = (variable as usize, value.into());
        if index >= self.variables.len() {
            self.variables.resize(index + 1, Value::NULL);
        }
        self.variable_bytes += value.heap_bytes();
        self.variable_bytes -= std::mem::replace(&mut self.variables[index], value).heap_bytes();
    }

    pub fn set_found(&mut self, is_found: bool) {
        self.set(FOUND, Value::of(Datum::Bool(is_found)));
    }

    pub fn set_row_count(&mut self, count: i64) {
        self.set(ROW_COUNT, Value::of(Datum::Int64(count)));
    }

    /// Begins a loop over the result of a statement.
    pub fn begin_rows(&mut self, rows: Rows) {
        self.begin_loop(Values::Streamed(rows));
    }

    /// The memory of the variables, of the set so far, and of the errors that are being handled.
    pub fn bytes(&self) -> usize {
        let texts = |error: &SqlError| {
            let optional = [&error.detail, &error.hint].into_iter().flatten();
            error.message.len() + optional.map(String::len).sum::<usize>()
        };
        self.variable_bytes + self.emitted.byte_len() + self.caught.iter().map(texts).sum::<usize>()
    }

    /// A copy from which the call can go on again. `hold` reads the remaining rows of a loop into
    /// memory.
    pub fn copy(&mut self, mut hold: impl FnMut(&mut Rows) -> Result<Vec<Row>>) -> Result<Self> {
        let mut loops = vec![];
        for Loop { values, has_run } in &mut self.loops {
            let values = match values {
                &mut Values::Range { next, last, step } => Values::Range { next, last, step },
                Values::Held { rows, next } => Values::Held {
                    rows: Arc::clone(rows),
                    next: *next,
                },
                Values::Streamed(rest) => {
                    let rows = Arc::from(hold(rest)?);
                    *values = Values::Held {
                        rows: Arc::clone(&rows),
                        next: 0,
                    };
                    Values::Held { rows, next: 0 }
                }
            };
            let has_run = *has_run;
            loops.push(Loop { values, has_run });
        }
        let mut emitted = RowPacker::new();
        emitted.extend_row(self.emitted.as_row_ref());
        Ok(Interpreter {
            program: Arc::clone(&self.program),
            variables: self.variables.clone(),
            loops,
            tries: self.tries.clone(),
            caught: self.caught.clone(),
            emitted,
            ..*self
        })
    }

    fn jump(&mut self, to: Address) {
        self.next = to as usize;
    }

    fn begin_loop(&mut self, values: Values) {
        let has_run = false;
        self.loops.push(Loop { values, has_run });
    }

    fn range(&self, bounds: Variable, is_reverse: bool) -> Result<Values> {
        let bound = |offset, name| match self.get(bounds.saturating_add(offset)) {
            Datum::Int32(value) => Ok(i64::from(value)),
            _ => Err(SqlError::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                format!("{name} of FOR loop cannot be null"),
            )),
        };
        let (next, last) = (bound(0, "lower bound")?, bound(1, "upper bound")?);
        let step = bound(2, "BY value")?;
        if step <= 0 {
            let message = "BY value of FOR loop must be greater than zero";
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
        let step = if is_reverse { -step } else { step };
        Ok(Values::Range { next, last, step })
    }

    fn handled(&self, statement: &str) -> Result<&SqlError> {
        self.caught.last().ok_or_else(|| {
            SqlError::new(
                SqlState::STACKED_DIAGNOSTICS_ACCESSED_WITHOUT_ACTIVE_HANDLER,
                format!("{statement} cannot be used outside an exception handler"),
            )
        })
    }
}

impl Loop {
    fn next(&mut self) -> Result<Option<Value>> {
        let value = match &mut self.values {
            Values::Range { next, last, step } => {
                let is_inside = if *step > 0 {
                    next <= last
                } else {
                    next >= last
                };
                let value = i32::try_from(*next).ok().filter(|_| is_inside);
                *next += *step;
                value.map(|value| Value::of(Datum::Int32(value)))
            }
            Values::Held { rows, next } => {
                *next += 1;
                rows.get(*next - 1).cloned().map(Value::from)
            }
            Values::Streamed(rows) => rows.next().transpose()?.map(Value::from),
        };
        self.has_run |= value.is_some();
        Ok(value)
    }
}

/// The values of FOREACH.
fn elements(array: Datum<'_>, slice: usize) -> Result<Arc<[Row]>> {
    let Datum::Array(array) = array else {
        let message = "FOREACH expression must not be null";
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
    };
    if slice == 0 {
        return Ok(array.iter().map(|of| Row::pack_slice(&[of])).collect());
    }
    let Some(outer) = array.ndims().checked_sub(slice) else {
        let count = array.ndims();
        let message = format!("slice dimension ({slice}) is out of the valid range 0..{count}");
        return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
    };
    let dims: Vec<ArrayDim> = array.dims().skip(outer).collect();
    let length = dims.iter().map(|dim| dim.length as usize).product();
    let (all, mut packer) = (Vec::from_iter(array.iter()), RowPacker::new());
    let slices = all.chunks(length).map(|slice| {
        packer.push_array(&dims, slice);
        packer.finish_row()
    });
    Ok(slices.collect())
}

#[cold]
pub(super) fn malformed() -> SqlError {
    SqlError::internal("the instructions of a routine are malformed")
}
