//! Calls of sequence functions, taken out of a plan.
//!
//! `nextval` gives another number each time it is evaluated, but a plan is a function of its input:
//! it may be evaluated in any order, twice, or on several replicas. So the plan has NULL in the
//! columns that call such functions, and passes on what the calls read. The session computes the
//! values when it has the rows, for one after another.
//!
//! This matches PostgreSQL only for columns of the statement's own rows. Calls anywhere else are
//! refused: each planned call has to be found here. Only a query that also calls routines has
//! [stages](super::stages) for them.

use super::stages::has_call;
use crate::hir::{ColumnRef, Hir, HirScalar};
use crate::lower::{lower_scalar, short_circuit_test};
use crate::plans::Effect;
use crate::query::function::sequence_fn::sequence_use;
use crate::query::with::lower_with_ctes;
use crate::query::{QueryContext, QueryParts, SequenceUse};
use plan::scalar::Unmaterializable;
use plan::scalar::sequence_calls::misplaced;
use plan::{Finishing, KnownFunc, Mir, ScalarExpr};
use repr::{ColumnType, Datum, GlobalId, Row, SqlError, SqlState, SqlType};
use std::collections::{BTreeMap, BTreeSet};
use syntax::error::unsupported_feature;

/// Values of rows that call sequence functions.
#[derive(Clone, Debug, PartialEq)]
pub struct SequenceCalls {
    /// How many columns the completed rows have. Any further columns are only inputs of the calls.
    pub arity: usize,
    /// In the order of evaluation.
    pub columns: Vec<CalledColumn>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct CalledColumn {
    pub column: usize,
    /// The column (int4) that tells which of the values it is; where that is NULL, the row has its
    /// value already. `None`: the first one for all rows.
    pub which: Option<usize>,
    pub values: Vec<CalledValue>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum CalledValue {
    /// `nextval` of one sequence, as an integer of this type: the default of nearly every table.
    Next { sequence: GlobalId, ty: SqlType },
    /// Over all columns of the row.
    Expr(ScalarExpr),
}

impl SequenceCalls {
    pub fn exprs(&self) -> impl Iterator<Item = &ScalarExpr> {
        let values = self.columns.iter().flat_map(|column| &column.values);
        values.filter_map(|value| match value {
            CalledValue::Expr(expr) => Some(expr),
            CalledValue::Next { .. } => None,
        })
    }

    pub fn exprs_mut(&mut self) -> impl Iterator<Item = &mut ScalarExpr> {
        let values = self.columns.iter_mut();
        let values = values.flat_map(|column| &mut column.values);
        values.filter_map(|value| match value {
            CalledValue::Expr(expr) => Some(expr),
            CalledValue::Next { .. } => None,
        })
    }

    /// Whether all that they call are functions of advisory locks, whose meaning no catalog
    /// changes.
    pub fn are_advisory_locks(&self) -> bool {
        let mut values = self.columns.iter().flat_map(|column| &column.values);
        values.all(|value| match value {
            CalledValue::Next { .. } => false,
            CalledValue::Expr(expr) => {
                let mut has_others = false;
                expr.visit(&mut |e| {
                    if let ScalarExpr::Call { func, .. } = e {
                        let def = func.def();
                        has_others |= def.reads_catalog
                            || def.asks_session && !def.name.starts_with("advisory_lock");
                    }
                });
                !has_others
            }
        })
    }

    /// The sequences that the text names.
    pub fn sequences(&self) -> BTreeSet<GlobalId> {
        let mut found = BTreeSet::new();
        for value in self.columns.iter().flat_map(|column| &column.values) {
            match value {
                CalledValue::Next { sequence, .. } => {
                    found.insert(*sequence);
                }
                CalledValue::Expr(expr) => expr.visit(&mut |e| {
                    if let ScalarExpr::Call { func, args, .. } = e
                        && func.def().asks_session
                        && let Some(Datum::Oid(oid)) = args.first().and_then(ScalarExpr::as_literal)
                    {
                        found.insert(GlobalId(u64::from(oid)));
                    }
                }),
            }
        }
        found
    }
}

impl CalledColumn {
    /// The value that a row gets; `None` if it has one already.
    pub fn value_for(&self, row: &Row) -> Option<&CalledValue> {
        let which = match self.which.map(|column| row.column(column)) {
            None => 0,
            Some(Datum::Int32(which)) => usize::try_from(which).ok()?,
            Some(_) => return None,
        };
        self.values.get(which)
    }
}

/// The calls of a relation before it is lowered.
pub(crate) struct Draft {
    arity: usize,
    columns: Vec<DraftColumn>,
}

/// As [`CalledColumn`].
struct DraftColumn {
    column: usize,
    which: Option<usize>,
    values: Vec<HirScalar>,
    /// How many calls of the text these are.
    calls: usize,
}

impl DraftColumn {
    /// The same value for all rows.
    fn plain((column, value): (usize, HirScalar)) -> DraftColumn {
        DraftColumn {
            column,
            which: None,
            calls: calls_in(&value),
            values: vec![value],
        }
    }
}

/// By column: its value, over the columns of the same relation.
type ColumnCalls = BTreeMap<usize, HirScalar>;

/// Takes the calls out of the columns of a relation, which may get further columns. `planned` is
/// what was planned for it; without a call that has to be evaluated for each row nothing changes.
pub(crate) fn take_calls(hir: Hir, planned: SequenceUse) -> Result<(Hir, Option<Draft>), SqlError> {
    if !planned.by_row {
        return Ok((hir, None));
    }
    if planned.routines == 0 {
        return take_all(hir, planned);
    }
    if !uses_each_call_once(&hir) {
        return Ok((hir, None));
    }
    Ok(match take_all(hir.clone(), planned) {
        Ok((rest, Some(draft))) if !draft.columns.is_empty() => (rest, Some(draft)),
        Ok(_) | Err(_) => (hir, None),
    })
}

/// Whether each column that calls a routine reaches the rows of a relation exactly once. [`take`]
/// copies a call to where its column is read, which would repeat or drop any other.
fn uses_each_call_once(hir: &Hir) -> bool {
    let mut count = 0;
    let mut used = calls_by_column(hir, &mut count).concat();
    used.sort_unstable();
    used.into_iter().eq(0..count)
}

/// Numbers the columns that call routines from `count` on, and lists those that each column reads.
fn calls_by_column(hir: &Hir, count: &mut usize) -> Vec<Vec<usize>> {
    match hir {
        Hir::Let { body, .. } => calls_by_column(body, count),
        Hir::Project { input, outputs } => {
            let inner = calls_by_column(input, count);
            outputs.iter().map(|c| inner[*c].clone()).collect()
        }
        Hir::Map { input, scalars } => {
            let mut columns = calls_by_column(input, count);
            for scalar in scalars {
                let mut read = vec![];
                scalar.visit_columns(&mut |c| {
                    if c.level == 0 {
                        read.extend(&columns[c.index]);
                    }
                });
                if has_call(scalar) {
                    read.push(*count);
                    *count += 1;
                }
                columns.push(read);
            }
            columns
        }
        other => vec![vec![]; other.arity()],
    }
}

fn take_all(hir: Hir, planned: SequenceUse) -> Result<(Hir, Option<Draft>), SqlError> {
    let arity = hir.arity();
    let (hir, columns) = match hir {
        Hir::Union { inputs } => rows(inputs)?,
        hir if planned.once && !is_single(&hir) => return Err(refused()),
        hir => {
            let (hir, called) = take(hir)?;
            (hir, called.into_iter().map(DraftColumn::plain).collect())
        }
    };
    let found: usize = columns.iter().map(|column| column.calls).sum();
    if found == planned.calls {
        Ok((hir, Some(Draft { arity, columns })))
    } else {
        Err(refused())
    }
}

/// Whether a relation has one row at most.
fn is_single(hir: &Hir) -> bool {
    match hir {
        Hir::Let { body: input, .. }
        | Hir::Project { input, .. }
        | Hir::Map { input, .. }
        | Hir::Filter { input, .. } => is_single(input),
        hir => hir.is_unit(),
    }
}

pub(super) fn refused() -> SqlError {
    let functions = "nextval(), setval(), pg_notify() or pg_advisory_lock";
    misplaced(functions)
}

impl Draft {
    /// Over rows of these types.
    pub fn lower(self, types: &[ColumnType]) -> Result<SequenceCalls, SqlError> {
        let mut columns = vec![];
        for draft in self.columns {
            let values = draft.values.into_iter();
            let values = values.map(|value| called_value(value, types));
            columns.push(CalledColumn {
                column: draft.column,
                which: draft.which,
                values: values.collect::<Result<_, _>>()?,
            });
        }
        Ok(SequenceCalls {
            arity: self.arity,
            columns,
        })
    }

    /// The same for rows that are finished first. Makes the finishing keep what the calls read.
    pub fn finish(
        self,
        types: &[ColumnType],
        finishing: &mut Finishing,
    ) -> Result<SequenceCalls, SqlError> {
        let arity = finishing.project.len();
        let is_called = |c: usize| self.columns.iter().any(|called| called.column == c);
        let is_sorted = finishing
            .order_by
            .iter()
            .any(|order| is_called(order.column));
        // PostgreSQL evaluates the select list of rows that OFFSET skips, too.
        if is_sorted || finishing.offset > 0 || !finishing.project.iter().copied().eq(0..arity) {
            return Err(refused());
        }
        finishing.project = (0..types.len()).collect();
        Ok(SequenceCalls {
            arity,
            ..self.lower(types)?
        })
    }
}

/// Lowers a query that answers a client. Its calls are an effect of the statement.
pub(crate) fn lower_parts(
    planner: &QueryContext<'_>,
    parts: &mut QueryParts,
) -> Result<(Mir, Option<Effect>), SqlError> {
    let hir = std::mem::replace(&mut parts.hir, Hir::unit());
    let (hir, draft) = take_calls(hir, sequence_use(planner))?;
    let mir = lower_with_ctes(planner, hir)?;
    let Some(draft) = draft else {
        return Ok((mir, None));
    };
    if parts.offset.is_some() {
        return Err(refused());
    }
    let calls = draft.finish(&mir.types(), &mut parts.finishing)?;
    Ok((mir, Some(Effect::Sequences(calls))))
}

/// Lowers the rows of an INSERT: the first `arity` columns are those of the table. Others may
/// follow.
pub(crate) fn lower_rows(
    planner: &QueryContext<'_>,
    hir: Hir,
    arity: usize,
) -> Result<(Mir, Option<SequenceCalls>), SqlError> {
    let (hir, draft) = take_calls(hir, sequence_use(planner))?;
    let mir = lower_with_ctes(planner, hir)?;
    let calls = match draft {
        None => None,
        Some(draft) => Some(SequenceCalls {
            arity,
            ..draft.lower(&mir.types())?
        }),
    };
    Ok((mir, calls))
}

/// Defaults of a table's columns as calls, for rows that have all columns.
pub(crate) fn of_defaults(
    defaults: Vec<(usize, HirScalar)>,
    types: &[ColumnType],
) -> Result<Option<SequenceCalls>, SqlError> {
    if defaults.is_empty() {
        return Ok(None);
    }
    let draft = Draft {
        arity: types.len(),
        columns: defaults.into_iter().map(DraftColumn::plain).collect(),
    };
    draft.lower(types).map(Some)
}

/// The defaults of new columns as calls, for rows that have one column for each of them.
pub(crate) fn of_new_columns(defaults: Vec<HirScalar>) -> Result<Option<SequenceCalls>, SqlError> {
    let types = defaults
        .iter()
        .map(|value| type_of(value).unwrap_or(SqlType::Int64).nullable(true));
    let types: Vec<ColumnType> = types.collect();
    of_defaults(defaults.into_iter().enumerate().collect(), &types)
}

fn called_value(value: HirScalar, types: &[ColumnType]) -> Result<CalledValue, SqlError> {
    if value.is_drawn() {
        let message = "random() and nextval() cannot be used in one expression";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    let ty = match &value {
        HirScalar::Call { func, args, ty } if func.name().starts_with("cast_int8_to_int") => {
            args.first().and_then(next_of).map(|id| (id, ty.clone()))
        }
        value => next_of(value).map(|id| (id, SqlType::Int64)),
    };
    Ok(match ty {
        Some((sequence, ty)) => CalledValue::Next { sequence, ty },
        None => CalledValue::Expr(lower_scalar(value, types)?),
    })
}

/// The sequence of a plain `nextval`.
fn next_of(value: &HirScalar) -> Option<GlobalId> {
    match value {
        HirScalar::Call { func, args, .. } if func.is(KnownFunc::NextvalOid) => {
            match args.first()?.as_literal()? {
                Datum::Oid(oid) => Some(GlobalId(u64::from(oid))),
                _ => None,
            }
        }
        _ => None,
    }
}

/// Whether the session is asked, subqueries not searched.
pub(crate) fn asks(scalar: &HirScalar) -> bool {
    scalar.any(&mut |s| matches!(s, HirScalar::Call { func, .. } if func.asks_session))
}

/// The number of calls that [`SequenceUse::calls`] counts.
fn calls_in(scalar: &HirScalar) -> usize {
    let own = matches!(scalar, HirScalar::Call { func, .. } if func.asks_session && !func.calls_routine());
    let mut below = 0;
    scalar.visit_children(&mut |s| below += calls_in(s), &mut |_| {});
    usize::from(own) + below
}

fn take(hir: Hir) -> Result<(Hir, ColumnCalls), SqlError> {
    match hir {
        Hir::Let { id, value, body } => {
            let (body, called) = take(*body)?;
            let body = Box::new(body);
            Ok((Hir::Let { id, value, body }, called))
        }
        Hir::Project { input, outputs } => {
            let (input, inner) = take(*input)?;
            Ok(project(input, &inner, outputs))
        }
        Hir::Map { input, scalars } => {
            let arity = input.arity();
            let (input, inner) = take(*input)?;
            map(input, arity, inner, scalars)
        }
        other => Ok((other, ColumnCalls::new())),
    }
}

fn project(input: Hir, inner: &ColumnCalls, mut outputs: Vec<usize>) -> (Hir, ColumnCalls) {
    let mut called = ColumnCalls::new();
    for place in 0..outputs.len() {
        let Some(value) = inner.get(&outputs[place]) else {
            continue;
        };
        let mut value = value.clone();
        value.map_columns(&mut |c| {
            let known = outputs.iter().position(|output| *output == c.index);
            let index = known.unwrap_or_else(|| {
                outputs.push(c.index);
                outputs.len() - 1
            });
            ColumnRef { index, ..c }
        });
        called.insert(place, value);
    }
    (input.project(outputs), called)
}

/// `arity` is that of the input before calls were taken out of it.
fn map(
    input: Hir,
    arity: usize,
    inner: ColumnCalls,
    scalars: Vec<HirScalar>,
) -> Result<(Hir, ColumnCalls), SqlError> {
    let (width, count) = (input.arity(), scalars.len());
    let (mut kept, mut subqueries) = (vec![], vec![]);
    let mut called = inner.clone();
    for (i, mut scalar) in scalars.into_iter().enumerate() {
        substitute(&mut scalar, &inner);
        // After substitution, only subqueries can still read the columns that have calls.
        let mut reads_called = false;
        scalar.visit_columns(&mut |c| reads_called |= c.level == 0 && inner.contains_key(&c.index));
        if reads_called {
            return Err(refused());
        }
        if !asks(&scalar) {
            kept.push(scalar);
            continue;
        }
        kept.push(HirScalar::null(type_of(&scalar).unwrap_or(SqlType::Int64)));
        take_subqueries(&mut scalar, width + count, &mut subqueries)?;
        called.insert(arity + i, scalar);
    }
    let all = width + count + subqueries.len();
    kept.extend(subqueries);
    let hir = input.map(kept);
    if width == arity {
        return Ok((hir, called));
    }
    // The columns keep their places, the input's further ones come after them.
    let moved = |c: usize| match c {
        c if c < arity || c >= width + count => c,
        c if c < width => c + count,
        c => c - width + arity,
    };
    let mut outputs = vec![0; all];
    (0..all).for_each(|c| outputs[moved(c)] = c);
    for value in called.values_mut() {
        value.map_columns(&mut |c| ColumnRef {
            index: moved(c.index),
            ..c
        });
    }
    Ok((hir.project(outputs), called))
}

/// Puts the values of called columns in their place.
fn substitute(scalar: &mut HirScalar, inner: &ColumnCalls) {
    if let HirScalar::Column(ColumnRef { level: 0, index }) = scalar
        && let Some(value) = inner.get(index)
    {
        *scalar = value.clone();
        return;
    }
    for child in scalar.children_mut() {
        substitute(child, inner);
    }
}

/// Subqueries become columns from `first` on. So do random values, which follow from whole rows.
///
/// # Errors
/// If a subquery that calls routines would lose its condition.
pub(super) fn take_subqueries(
    scalar: &mut HirScalar,
    first: usize,
    taken: &mut Vec<HirScalar>,
) -> Result<(), SqlError> {
    let is_lazy = match scalar {
        HirScalar::If { .. } => true,
        HirScalar::Call { func, .. } => short_circuit_test(*func).is_some(),
        _ => false,
    };
    let mut calls = |part: &HirScalar| {
        matches!(part, HirScalar::Exists(_) | HirScalar::Subquery(..)) && has_call(part)
    };
    if is_lazy
        && scalar
            .children_mut()
            .iter()
            .skip(1)
            .any(|later| later.any(&mut calls))
    {
        return Err(refused());
    }
    if matches!(
        scalar,
        HirScalar::Exists(_)
            | HirScalar::Subquery(..)
            | HirScalar::Unmaterializable(Unmaterializable::Random { .. })
    ) {
        let column = HirScalar::column(first + taken.len());
        taken.push(std::mem::replace(scalar, column));
        return Ok(());
    }
    scalar
        .children_mut()
        .into_iter()
        .try_for_each(|child| take_subqueries(child, first, taken))
}

fn type_of(scalar: &HirScalar) -> Option<SqlType> {
    match scalar {
        HirScalar::Call { ty, .. }
        | HirScalar::Param(_, ty)
        | HirScalar::Subquery(_, ty)
        | HirScalar::TableFunc { ty, .. } => Some(ty.clone()),
        HirScalar::Literal(_, ty) => Some(ty.ty.clone()),
        HirScalar::Unmaterializable(value) => Some(value.typ().ty),
        HirScalar::If { then, els, .. } => type_of(then).or_else(|| type_of(els)),
        HirScalar::Exists(_) => Some(SqlType::Bool),
        HirScalar::Aggregate(aggregate) => Some(aggregate.ty.ty.clone()),
        HirScalar::Grouping(_) => Some(SqlType::Int32),
        HirScalar::Window(window) => Some(window.ty.ty.clone()),
        HirScalar::Column(_) => None,
    }
}

/// Equal values are found among so many that come before. Usually there are one or two.
const NEAR: usize = 8;

/// A list of VALUES: each row may have calls of its own. A further column for each column with
/// several says which one a row has.
fn rows(inputs: Vec<Hir>) -> Result<(Hir, Vec<DraftColumn>), SqlError> {
    let mut taken = vec![];
    for input in inputs {
        let Hir::Map { input, scalars } = input else {
            return Err(refused());
        };
        let arity = scalars.len();
        if !input.is_unit() {
            return Err(refused());
        }
        let (row, called) = map(*input, 0, ColumnCalls::new(), scalars)?;
        if row.arity() > arity {
            let message = "a subquery beside nextval() in a list of VALUES";
            return Err(unsupported_feature(message)
                .with_hint("Insert the rows one by one, or with INSERT ... SELECT."));
        }
        taken.push((row, called));
    }
    let arity = taken.first().map_or(0, |(row, _)| row.arity());
    let mut columns = vec![];
    let mut further: Vec<Vec<HirScalar>> = vec![vec![]; taken.len()];
    for column in 0..arity {
        let of_row = |(_, called): &(Hir, ColumnCalls)| called.get(&column).cloned();
        let given: Vec<Option<HirScalar>> = taken.iter().map(of_row).collect();
        let calls = given.iter().flatten().map(calls_in).sum();
        if given.iter().all(Option::is_none) {
            continue;
        }
        let (mut values, mut choices): (Vec<HirScalar>, Vec<Option<usize>>) = (vec![], vec![]);
        for value in given {
            choices.push(value.map(|value| {
                let first = values.len().saturating_sub(NEAR);
                let known = values[first..].iter().position(|known| *known == value);
                known.map_or_else(
                    || {
                        values.push(value);
                        values.len() - 1
                    },
                    |near| first + near,
                )
            }));
        }
        let all_equal = choices.iter().all(|choice| *choice == Some(0));
        let which = (!all_equal).then(|| arity + further[0].len());
        if which.is_some() {
            for (row, choice) in further.iter_mut().zip(choices) {
                let choice = choice.and_then(|choice| i32::try_from(choice).ok());
                let choice = choice.map_or(Datum::Null, Datum::Int32);
                row.push(HirScalar::literal(choice, SqlType::Int32));
            }
        }
        columns.push(DraftColumn {
            column,
            which,
            values,
            calls,
        });
    }
    let inputs = taken.into_iter().zip(further);
    let inputs = inputs.map(|((row, _), further)| row.map(further)).collect();
    Ok((Hir::Union { inputs }, columns))
}
