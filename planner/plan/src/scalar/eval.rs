//! Evaluation of scalar expressions.
//!
//! Errors and NULL follow three rules that make the result independent of the order in which an
//! optimizer arranges things: a function evaluates all of its arguments, from left to right, before
//! it looks for NULL; AND and OR are decided by a FALSE or a TRUE argument whatever the other
//! arguments are, errors included, and else raise the least error of their arguments; CASE and
//! COALESCE evaluate only what they need.

mod context;
mod fold;
mod typing;

pub use context::EvalCtx;

use super::func::{EvalFn, Func, Kind, LazyKind, deferred};
use super::{ScalarExpr, Unmaterializable, operands};
use crate::effort::{hold_row, unlimited_effort};
use crate::guard::blaming;
use crate::routine::inline::{self, Body};
use repr::{Datum, RowArena, SqlError, SqlState, SqlType};
use smallvec::SmallVec;

/// Where column references find their values.
pub(crate) trait Columns<'a> {
    fn column(&self, index: usize) -> Result<Datum<'a>, SqlError>;

    /// See [`operands`].
    fn operand(&self, _index: usize) -> Result<Datum<'a>, SqlError> {
        Err(operands::unbound())
    }

    /// See [`crate::routine`].
    fn variable(&self, _index: usize) -> Result<Datum<'a>, SqlError> {
        Err(operands::unbound())
    }

    /// The routine in whose body the expression stands.
    fn routine(&self) -> Option<Body<'a>> {
        None
    }
}

impl<'a> Columns<'a> for [Datum<'a>] {
    #[inline]
    fn column(&self, index: usize) -> Result<Datum<'a>, SqlError> {
        Ok(self[index])
    }
}

/// Columns that are themselves results of evaluation: an error is raised where the column is read.
impl<'a> Columns<'a> for [Result<Datum<'a>, SqlError>] {
    fn column(&self, index: usize) -> Result<Datum<'a>, SqlError> {
        self[index].clone()
    }
}

impl ScalarExpr {
    /// The value over a row of these columns.
    ///
    /// # Errors
    /// What the functions raise; parameters and statement values that were never replaced are
    /// internal errors.
    ///
    /// A function with a bug panics: callers evaluate within [`crate::guarded`], once for as much
    /// work as can be given up together.
    #[inline]
    pub fn eval<'a>(
        &'a self,
        ctx: &EvalCtx,
        columns: &[Datum<'a>],
        arena: &'a RowArena,
    ) -> Result<Datum<'a>, SqlError> {
        self.eval_in(ctx, columns, arena)
    }

    pub(crate) fn eval_in<'a, C: Columns<'a> + ?Sized>(
        &'a self,
        ctx: &EvalCtx,
        columns: &C,
        arena: &'a RowArena,
    ) -> Result<Datum<'a>, SqlError> {
        match self {
            ScalarExpr::Column(index) => columns.column(*index),
            ScalarExpr::Literal(Ok(row), _) => Ok(row.iter().next().unwrap_or(Datum::Null)),
            ScalarExpr::Literal(Err(error), _) => Err(error.clone()),
            ScalarExpr::Call { func, args, ty } => match func.def().kind {
                Kind::Strict(f) => call(func, f, true, args, ty, ctx, columns, arena),
                Kind::NullAware(f) => call(func, f, false, args, ty, ctx, columns, arena),
                Kind::Lazy(LazyKind::And) => connective(args, false, ctx, columns, arena),
                Kind::Lazy(LazyKind::Or) => connective(args, true, ctx, columns, arena),
                Kind::Lazy(LazyKind::Coalesce) => coalesce(args, ctx, columns, arena),
                Kind::Lazy(LazyKind::WithOperands) => operands::eval(args, ctx, columns, arena),
                Kind::Lazy(LazyKind::OrNull) => {
                    deferred::or_null(args[0].eval_in(ctx, columns, arena))
                }
                Kind::Lazy(LazyKind::ErrorOf) => {
                    deferred::error_of(args[0].eval_in(ctx, columns, arena), arena)
                }
                Kind::Lazy(LazyKind::Routine) => inline::call(args, ctx, columns, arena),
                Kind::Lazy(LazyKind::Recursion) => {
                    let body = columns.routine().ok_or_else(operands::unbound)?;
                    body.call(args, ctx, columns, arena)
                }
                Kind::Lazy(LazyKind::Variable) => {
                    let number = args.first().map(|of| argument(of, ctx, columns, arena));
                    match number {
                        Some(Ok(Datum::Oid(number))) => columns.variable(number as usize),
                        _ => Err(operands::unbound()),
                    }
                }
                Kind::Lazy(LazyKind::Operand) => {
                    columns.operand(self.as_operand().ok_or_else(operands::unbound)?)
                }
            },
            ScalarExpr::If { cond, then, els } => {
                let chosen = if cond.eval_in(ctx, columns, arena)?.is_true() {
                    then
                } else {
                    els
                };
                chosen.eval_in(ctx, columns, arena)
            }
            ScalarExpr::Param(..) | ScalarExpr::Unmaterializable(_) => Err(self.unbound()),
        }
    }

    /// The error of evaluating what should have been replaced before.
    #[cold]
    fn unbound(&self) -> SqlError {
        match self {
            ScalarExpr::Param(n, _) => SqlError::new(
                SqlState::PROTOCOL_VIOLATION,
                format!("there is no parameter ${}", n + 1),
            ),
            ScalarExpr::Unmaterializable(Unmaterializable::MzNow) => SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "mz_now() cannot be used in this position",
            ),
            other => SqlError::new(
                SqlState::INTERNAL_ERROR,
                format!("{other:?} was not replaced before evaluation"),
            ),
        }
    }
}

impl Func {
    /// The result, of type `ty`, for arguments that have been evaluated. See [`ScalarExpr::eval`].
    ///
    /// # Errors
    /// The errors of the function.
    ///
    /// # Panics
    /// If the function is lazy.
    #[inline(always)]
    pub fn apply<'a>(
        &self,
        ctx: &EvalCtx,
        ty: &SqlType,
        values: &[Datum<'a>],
        arena: &'a RowArena,
    ) -> Result<Datum<'a>, SqlError> {
        match self.def().kind {
            Kind::Strict(_) if values.iter().any(|value| matches!(value, Datum::Null)) => {
                Ok(Datum::Null)
            }
            Kind::Strict(f) | Kind::NullAware(f) => run(self, f, ctx, ty, values, arena),
            Kind::Lazy(_) => panic!("a lazy function evaluates its own arguments"),
        }
    }
}

#[inline]
#[expect(clippy::too_many_arguments, reason = "inlined into its one caller")]
fn call<'a, C: Columns<'a> + ?Sized>(
    func: &Func,
    f: EvalFn,
    strict: bool,
    args: &'a [ScalarExpr],
    ty: &SqlType,
    ctx: &EvalCtx,
    columns: &C,
    arena: &'a RowArena,
) -> Result<Datum<'a>, SqlError> {
    match args {
        [x] => {
            let x = argument(x, ctx, columns, arena)?;
            if strict && x.is_null() {
                return Ok(Datum::Null);
            }
            run(func, f, ctx, ty, &[x], arena)
        }
        [x, y] => {
            let values = [
                argument(x, ctx, columns, arena)?,
                argument(y, ctx, columns, arena)?,
            ];
            if strict && (values[0].is_null() || values[1].is_null()) {
                return Ok(Datum::Null);
            }
            run(func, f, ctx, ty, &values, arena)
        }
        [x, y, z] => {
            let values = [
                argument(x, ctx, columns, arena)?,
                argument(y, ctx, columns, arena)?,
                argument(z, ctx, columns, arena)?,
            ];
            if strict && values.iter().any(|v| v.is_null()) {
                return Ok(Datum::Null);
            }
            run(func, f, ctx, ty, &values, arena)
        }
        _ => {
            let mut values: SmallVec<Datum<'a>, 4> = SmallVec::with_capacity(args.len());
            for arg in args {
                values.push(arg.eval_in(ctx, columns, arena)?);
            }
            if strict && values.iter().any(|v| v.is_null()) {
                return Ok(Datum::Null);
            }
            run(func, f, ctx, ty, &values, arena)
        }
    }
}

/// Calls the implementation, with the settings that the function is bound to if it is.
#[inline(always)]
fn run<'a>(
    func: &Func,
    f: EvalFn,
    ctx: &EvalCtx,
    ty: &SqlType,
    values: &[Datum<'a>],
    arena: &'a RowArena,
) -> Result<Datum<'a>, SqlError> {
    // Most functions take time in proportion to their arguments, and do not report it themselves.
    for argument in values {
        let may_be_long = match argument {
            Datum::String(text) => text.len() > LONG_BYTES,
            other => matches!(
                other,
                Datum::Bytes(_)
                    | Datum::Citext(_)
                    | Datum::TsVector(_)
                    | Datum::TsQuery(_)
                    | Datum::Range(_)
                    | Datum::Multirange(_)
                    | Datum::Array(_)
                    | Datum::Jsonb(_)
            ),
        };
        if may_be_long && argument.packed_bytes_max() > LONG_BYTES {
            unlimited_effort(argument.packed_bytes_max())?;
        }
    }
    let value = match func.settings() {
        None => blaming(func.name(), || f(ctx, ty, values, arena)),
        Some(settings) => {
            let ctx = EvalCtx::new(*settings);
            blaming(func.name(), || f(&ctx, ty, values, arena))
        }
    }?;
    match value {
        Datum::String(text) if text.len() > LONG_BYTES => check_memory(text.len(), arena)?,
        Datum::Bytes(bytes) if bytes.len() > LONG_BYTES => check_memory(bytes.len(), arena)?,
        Datum::Array(_) | Datum::Record(_) | Datum::Jsonb(_) | Datum::Decimal(_)
            if value.packed_bytes_max() > LONG_BYTES =>
        {
            unlimited_effort(value.packed_bytes_max())?;
            hold_row(arena.bytes())?;
        }
        _ => {}
    }
    Ok(value)
}

/// The longest text that a function makes, in bytes: one row has to fit into a message and into
/// memory.
pub(crate) const TEXT_BYTES_MAX: usize = 256 * 1024 * 1024;
/// A value that is longer is worth a look at how much there is.
const LONG_BYTES: usize = 4096;

/// Calls within calls may each double a text, and a statement may have thousands of them side by
/// side.
#[cold]
fn check_memory(bytes: usize, arena: &RowArena) -> Result<(), SqlError> {
    if bytes > TEXT_BYTES_MAX {
        return Err(SqlError::new(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            "requested length too large",
        ));
    }
    unlimited_effort(bytes)?;
    hold_row(arena.bytes())
}

/// Most arguments are columns: those cost no call.
#[inline(always)]
fn argument<'a, C: Columns<'a> + ?Sized>(
    expr: &'a ScalarExpr,
    ctx: &EvalCtx,
    columns: &C,
    arena: &'a RowArena,
) -> Result<Datum<'a>, SqlError> {
    match expr {
        ScalarExpr::Column(index) => columns.column(*index),
        other => other.eval_in(ctx, columns, arena),
    }
}

/// AND (`decides` is FALSE) or OR (TRUE).
fn connective<'a, C: Columns<'a> + ?Sized>(
    args: &'a [ScalarExpr],
    decides: bool,
    ctx: &EvalCtx,
    columns: &C,
    arena: &'a RowArena,
) -> Result<Datum<'a>, SqlError> {
    let mut result = Datum::Bool(!decides);
    let mut least_error: Option<SqlError> = None;
    for arg in args {
        match arg.eval_in(ctx, columns, arena) {
            Ok(Datum::Bool(value)) if value == decides => return Ok(Datum::Bool(decides)),
            Ok(Datum::Null) => result = Datum::Null,
            Ok(_) => {}
            Err(error) if error.sqlstate == SqlState::OUT_OF_MEMORY => return Err(error),
            Err(error) => keep_least(&mut least_error, error),
        }
    }
    least_error.map_or(Ok(result), Err)
}

/// Of several errors the least one is raised, so that it does not matter which is met first.
pub(crate) fn keep_least(least: &mut Option<SqlError>, error: SqlError) {
    if least.as_ref().is_none_or(|kept| error < *kept) {
        *least = Some(error);
    }
}

fn coalesce<'a, C: Columns<'a> + ?Sized>(
    args: &'a [ScalarExpr],
    ctx: &EvalCtx,
    columns: &C,
    arena: &'a RowArena,
) -> Result<Datum<'a>, SqlError> {
    for arg in args {
        let value = arg.eval_in(ctx, columns, arena)?;
        if !value.is_null() {
            return Ok(value);
        }
    }
    Ok(Datum::Null)
}
