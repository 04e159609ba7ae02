//! Expressions over settings and `now()` as parameters, so that all sessions share a plan at all times.
//!
//! Each largest expression that reads a setting or `now()`, and neither a column nor a parameter of the
//! client, becomes a parameter:
//!
//! ```text
//! owner = (current_setting('request.jwt.claims')::jsonb ->> 'sub')::uuid     ->     owner = $2
//! at > now() - interval '1 day'                                              ->     at > $3
//! ```
//!
//! These parameters follow the client's and those that [`Params::with`] sets. They are evaluated
//! before each execution. A parameter cannot stand for an error, and the plan might never have
//! evaluated the expression. So if one fails, the statement is compiled again with these values as
//! constants.

use super::cost::is_cheap;
use super::params::Params;
use plan::scalar::{EvalCtx, Unmaterializable};
use plan::{KnownFunc, Mir, ScalarExpr};
use repr::{Datum, FormatCtx, PgTimestamp, Row, RowArena, SqlError, SqlType};
use std::cell::LazyCell;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};

/// The number of plans for which a session keeps the values.
const CACHED_PLANS_MAX: usize = 16;
/// Larger values are not kept, because the cache does not count towards the session's memory.
const CACHED_BYTES_MAX: usize = 1024;

pub const NOW: ScalarExpr = ScalarExpr::Unmaterializable(Unmaterializable::Now);

type Values = Vec<(Row, SqlType)>;

/// The parameters of a plan that come from settings and from `now()`.
#[derive(Debug)]
pub struct SessionParams {
    /// The index of the first one.
    first: usize,
    exprs: Vec<ScalarExpr>,
    /// The time that other parts of the plan have as a constant, if they do.
    fixed_now: Option<PgTimestamp>,
}

/// The values that may become parameters.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Lifted {
    /// For a plan in which `now()` may be the logical time.
    Settings,
    SettingsAndNow,
}

impl SessionParams {
    /// For a statement with this number of parameters.
    pub fn after(client_params: usize) -> SessionParams {
        SessionParams {
            first: client_params + super::compiled::RANDOM_PARAMS,
            exprs: vec![],
            fixed_now: None,
        }
    }

    /// For a plan that has this time as a constant, too.
    pub fn fix_now(&mut self, now: PgTimestamp) {
        self.fixed_now = Some(now);
    }

    pub fn is_empty(&self) -> bool {
        self.exprs.is_empty()
    }

    /// Whether the evaluation cannot block the thread for long.
    pub fn are_cheap(&self) -> bool {
        self.exprs.iter().all(is_cheap)
    }

    /// Replaces the expressions over these values in a plan by parameters.
    pub fn lift(&mut self, mir: &mut Mir, lifted: Lifted) {
        mir.visit_mut_post(&mut |node| {
            planner::mir::visit_scalars_mut(node, &mut |root| {
                visit_closed(root, lifted, &mut |expr| *expr = self.param_for(expr))
            });
        });
    }

    /// The parameter that has the value of an expression.
    pub fn param_for(&mut self, expr: &ScalarExpr) -> ScalarExpr {
        let known = self.exprs.iter().position(|known| known == expr);
        let index = known.unwrap_or_else(|| {
            self.exprs.push(expr.clone());
            self.exprs.len() - 1
        });
        ScalarExpr::Param(self.first + index, expr.typ(&[]).ty)
    }

    /// The values for these settings, with NULL for those that need the time. `None` if an expression
    /// fails.
    pub fn evaluate(&self, settings: &dyn planner::Settings, format: FormatCtx) -> Option<Values> {
        // The values are cached, so a cast of `'now'` must fail here.
        let ctx = EvalCtx::new(FormatCtx {
            now: None,
            ..format
        });
        let value = |expr: &ScalarExpr| {
            let value = match reads_now(expr) {
                true => Row::pack_slice(&[Datum::Null]),
                false => evaluate(expr, settings, &ctx).ok()?,
            };
            Some((value, expr.typ(&[]).ty))
        };
        self.exprs.iter().map(value).collect()
    }

    /// Sets the parameters that need the time. `None` if an expression fails.
    pub fn set_times(
        &self,
        params: &mut Params,
        settings: &dyn planner::Settings,
        format: FormatCtx,
        now: impl FnOnce() -> PgTimestamp,
    ) -> Option<()> {
        let ctx = LazyCell::new(|| {
            let now = Some(self.fixed_now.unwrap_or_else(now));
            EvalCtx::new(FormatCtx { now, ..format })
        });
        let own = params.values[self.first..].iter_mut().zip(&self.exprs);
        for ((value, _), expr) in own.filter(|(_, expr)| reads_now(expr)) {
            *value = evaluate(expr, settings, &ctx).ok()?;
        }
        Some(())
    }

    fn append(&self, client: &Params, values: &Values) -> Params {
        let mut all = Vec::with_capacity(self.first + values.len());
        all.extend(client.iter().take(self.first).cloned());
        all.resize_with(self.first, || {
            (Row::pack_slice(&[Datum::Null]), SqlType::Int64)
        });
        all.extend_from_slice(values);
        Params {
            values: all,
            names: client.names.clone(),
            literals: vec![],
            fetch_rows: client.fetch_rows,
        }
    }
}

/// The values that a session has computed last. Parsing a token's claims for each statement would
/// cost as much as a lookup.
#[derive(Default)]
pub struct SessionParamCache(Mutex<VecDeque<CachedValues>>);

struct CachedValues {
    of: Arc<SessionParams>,
    generation: u64,
    values: Values,
}

impl SessionParamCache {
    /// The client's parameters, followed by those of `of`. Calls `evaluate` unless their values are
    /// known for this generation of the settings.
    pub fn complete(
        &self,
        of: &Arc<SessionParams>,
        generation: u64,
        client: &Params,
        evaluate: impl FnOnce() -> Option<Values>,
    ) -> Option<Params> {
        let mut cache = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if cache
            .front()
            .is_some_and(|last| last.generation != generation)
        {
            cache.clear();
        }
        if let Some(cached) = cache.iter().find(|cached| Arc::ptr_eq(&cached.of, of)) {
            return Some(of.append(client, &cached.values));
        }
        let values = evaluate()?;
        let params = of.append(client, &values);
        if values
            .iter()
            .map(|(value, _)| value.byte_len())
            .sum::<usize>()
            <= CACHED_BYTES_MAX
        {
            cache.truncate(CACHED_PLANS_MAX - 1);
            cache.push_front(CachedValues {
                of: Arc::clone(of),
                generation,
                values,
            });
        }
        Some(params)
    }
}

/// Replaces the expressions over settings in a plan by their values or errors. Returns one of the
/// errors that remain in it.
///
/// A barrier with such an error fails as a whole. Otherwise the error would tell whether a hidden
/// row satisfies the predicates that cross the barrier.
pub(super) fn fold_settings(
    mir: &mut Mir,
    settings: &dyn planner::Settings,
    ctx: &EvalCtx,
) -> Option<SqlError> {
    let mut failure = None;
    for child in mir.children_mut() {
        failure = fold_settings(child, settings, ctx).or(failure);
    }
    planner::mir::visit_scalars_mut(mir, &mut |root| {
        let mut has_failed = false;
        visit_closed(root, Lifted::Settings, &mut |expr| {
            let value = block_in_place_unless_cheap(expr, || evaluate(expr, settings, ctx));
            has_failed |= value.is_err();
            *expr = ScalarExpr::Literal(value, expr.typ(&[]));
        });
        if has_failed {
            // Another constant may decide that the expression is never evaluated.
            root.fold(&EvalCtx::new(ctx.format));
            root.visit(&mut |part| {
                if let ScalarExpr::Literal(Err(error), _) = part {
                    failure = Some(error.clone());
                }
            });
        }
    });
    if let (Mir::Barrier { .. }, Some(error)) = (&*mir, &failure) {
        *mir = Mir::Constant {
            rows: Err(error.clone()),
            types: mir.types(),
        };
    }
    failure
}

/// Whether the plan has an expression that [`fold_settings`] replaces.
pub(super) fn reads_settings(mir: &Mir) -> bool {
    let mut found = false;
    mir.visit(&mut |node| {
        planner::mir::visit_scalars(node, &mut |root| found |= has_value(root, Lifted::Settings))
    });
    found
}

fn block_in_place_unless_cheap<T>(expr: &ScalarExpr, work: impl FnOnce() -> T) -> T {
    if is_cheap(expr) {
        work()
    } else {
        host::block_in_place(work)
    }
}

fn evaluate(
    expr: &ScalarExpr,
    settings: &dyn planner::Settings,
    ctx: &EvalCtx,
) -> Result<Row, SqlError> {
    let (mut bound, arena) = (expr.clone(), RowArena::new());
    bound.visit_mut_post(&mut |part| {
        if let Some(name) = setting_name(part) {
            let value = settings.get(name);
            *part = ScalarExpr::literal(
                value.as_deref().map_or(Datum::Null, Datum::String),
                SqlType::Text,
            );
        } else if let Some(now) = ctx.format.now.filter(|_| *part == NOW) {
            *part = ScalarExpr::literal(Datum::TimestampTz(now), SqlType::TimestampTz(None));
        }
    });
    let datum = plan::guarded(|| bound.eval(ctx, &[], &arena))?;
    Ok(Row::pack_slice(&[datum]))
}

/// Visits the largest parts of an expression that read these values and nothing else.
fn visit_closed(expr: &mut ScalarExpr, lifted: Lifted, f: &mut dyn FnMut(&mut ScalarExpr)) {
    if !has_value(expr, lifted) {
        return;
    }
    if is_closed(expr, lifted, false) {
        return f(expr);
    }
    for child in expr.children_mut() {
        visit_closed(child, lifted, f);
    }
}

fn has_value(expr: &ScalarExpr, lifted: Lifted) -> bool {
    let mut found = false;
    expr.visit(&mut |part| found |= is_value(part, lifted));
    found
}

fn is_value(expr: &ScalarExpr, lifted: Lifted) -> bool {
    setting_name(expr).is_some() || lifted == Lifted::SettingsAndNow && *expr == NOW
}

fn reads_now(expr: &ScalarExpr) -> bool {
    let mut found = false;
    expr.visit(&mut |part| found |= *part == NOW);
    found
}

/// The setting that an expression is. Names such as `pg_listening_channels` stand for functions,
/// whose values change while the settings stay the same.
fn setting_name(expr: &ScalarExpr) -> Option<&str> {
    let ScalarExpr::Unmaterializable(Unmaterializable::Setting(name)) = expr else {
        return None;
    };
    (name.contains('.') || !name.starts_with("pg_")).then_some(name)
}

/// Whether these values alone decide the result. `has_operands`: the expression is in the body of a
/// `with_operands` that is evaluated with it.
fn is_closed(expr: &ScalarExpr, lifted: Lifted, has_operands: bool) -> bool {
    match expr {
        ScalarExpr::Column(_) | ScalarExpr::Param(..) => false,
        ScalarExpr::Literal(..) => true,
        ScalarExpr::Unmaterializable(_) => is_value(expr, lifted),
        ScalarExpr::If { .. } => expr
            .children()
            .into_iter()
            .all(|child| is_closed(child, lifted, has_operands)),
        ScalarExpr::Call { func, .. } if func.is_operand() => has_operands,
        ScalarExpr::Call { func, args, .. } => {
            let is_body = |index| func.is(KnownFunc::WithOperands) && index + 1 == args.len();
            let mut args = args.iter().enumerate();
            !func.def().reads_catalog
                && func.folds()
                && args.all(|(index, arg)| is_closed(arg, lifted, has_operands || is_body(index)))
        }
    }
}
