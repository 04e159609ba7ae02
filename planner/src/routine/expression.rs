//! Plans one expression of a routine, for the types that its variables have.
//!
//! The plan reads the variables directly, and includes the conversion for the value's destination.
//! If the expression has to run as a query, the plan only converts the result, which it finds in the
//! variable [`QUERIED`].

use super::convert::convert;
use super::{
    Binding, DeclaredAs, Expression, Purpose, Query, Routine, RoutineScope, Source, Target,
    TransitionTable, Typing, ValueType, VariableAccess,
};
use crate::hir::HirScalar;
use crate::lower::lower_scalar;
use crate::params::ParamTypes;
use crate::query::expr::json::assign_value_to_part;
use crate::query::expr::variable::{field_of, read_variable};
use crate::query::function::catalog_fn::text_form;
use crate::query::inline::InlineMode;
use crate::query::inline::body::select_list;
use crate::query::inline::result::{fields, is_null};
use crate::query::mentions::mention_object;
use crate::query::select::locking::allow_locks;
use crate::query::{QueryContext, numbered_field, root_untyped};
use crate::session::SessionView;
use crate::types::cast::{self, CastContext, cast_context};
use crate::types::coerce::Typed;
use crate::types::collation::Collation;
use plan::guard::without_panic;
use plan::routine::{QUERIED, RESULT, Variable};
use plan::{KnownFunc, ScalarExpr};
use repr::error::Result;
use repr::{Datum, SqlError, SqlState, SqlType};
use std::sync::Arc;
use syntax::ast::FunctionType;
use syntax::ast::Statement;
use syntax::ast::plpgsql::VariableType;
use syntax::ast::sql::{AccessExpr, Subscript};
use syntax::name::Name;

pub struct ExpressionPlan<E = ScalarExpr> {
    pub value: E,
    /// Whether the [query](Expression::query) has to run first.
    pub is_queried: bool,
    /// The variable that changes its type with this value, and the new type.
    pub retypes: Option<(Variable, Arc<ValueType>)>,
}

/// The variables of a running call.
#[derive(Clone, Copy)]
pub struct CallScope<'a> {
    pub routine: &'a Routine,
    pub types: &'a [Arc<ValueType>],
    pub tables: &'a Arc<[TransitionTable]>,
}

/// Plans an expression for a session. Apart from calls of routines, the plan does not ask the session.
pub fn plan(
    session: &SessionView<'_>,
    call: CallScope<'_>,
    expression: &Expression,
) -> Result<ExpressionPlan> {
    without_panic(|| {
        let mut qcx = QueryContext::new(session, ParamTypes::default());
        qcx.inlining.mode = InlineMode::Statement;
        let needs_statement =
            |func: plan::Func| (func.asks_session || func.reads_catalog) && !func.calls_routine();
        let planned = call.plan(&mut qcx, expression, &needs_statement)?;
        let mut needs = qcx.take_needs();
        needs.add_inputs(session.catalog)?;
        session.guard()?.check_needs(&needs)?;
        Ok(ExpressionPlan {
            value: lower_scalar(planned.value, &[])?,
            is_queried: planned.is_queried,
            retypes: planned.retypes,
        })
    })
}

impl CallScope<'_> {
    /// An expression that calls a function which `needs_statement` runs as a query.
    pub(super) fn plan(
        self,
        qcx: &mut QueryContext<'_>,
        expression: &Expression,
        needs_statement: &dyn Fn(plan::Func) -> bool,
    ) -> Result<ExpressionPlan<HirScalar>> {
        let Expression {
            source, purpose, ..
        } = expression;
        let (value, is_queried) = match source {
            Source::Query(query) => {
                let (columns, is_direct) = self.columns(qcx, query, needs_statement)?;
                let only = only_column(columns, purpose)?;
                (only, !is_direct)
            }
            other => (self.value(other, purpose)?, false),
        };
        let (value, retypes) = self.converted(qcx, value, purpose)?;
        Ok(ExpressionPlan {
            value,
            is_queried,
            retypes: retypes.map(|(variable, ty)| (variable, Arc::new(ty))),
        })
    }

    /// The columns of a query with their names, and whether they need no statement. Otherwise each
    /// reads [`QUERIED`].
    pub(super) fn columns(
        self,
        qcx: &mut QueryContext<'_>,
        query: &Query,
        needs_statement: &dyn Fn(plan::Func) -> bool,
    ) -> Result<(Vec<(String, Typed)>, bool)> {
        let Statement::Query(statement) = &*query.parsed.statement else {
            return Err(SqlError::unsupported(
                "an expression that changes or locks rows",
                "Write it as a statement with INTO.",
            ));
        };
        self.enter(qcx, &query.bindings, VariableAccess::Direct);
        qcx.set_clauses(query.parsed.clauses.clone());
        allow_locks(qcx);
        let planned = root_untyped(qcx, &statement.query)?;
        let is_plain = |expr: &HirScalar| {
            let mut asks = |part: &HirScalar| matches!(part, HirScalar::Call { func, .. } if needs_statement(*func));
            !expr.has_subquery() && !expr.any(&mut asks)
        };
        let is_one_row = planned.limit.is_none() && planned.offset.is_none();
        let has_effects = !qcx.take_effects().is_empty() || statement.as_of.is_some();
        // The conversion of a row reads it once for each field, which would repeat its calls.
        let repeats_calls = |expr: &HirScalar| {
            let mut is_row_call = |part: &HirScalar| matches!(part, HirScalar::Call { func, ty, .. } if func.is(KnownFunc::CallRoutine) && ty.fields().is_some());
            expr.any(&mut is_row_call)
        };
        let direct = select_list(&planned.hir).filter(|exprs| {
            is_one_row && !has_effects && exprs.iter().all(|of| is_plain(of) && !repeats_calls(of))
        });
        let columns = planned.scope.columns[..planned.arity].iter().enumerate();
        let columns = columns.map(|(at, column)| {
            let value = match (&direct, &column.ty.ty) {
                (Some(exprs), ty) => Typed::new(exprs[at].clone(), ty.clone()),
                (None, SqlType::Unknown) => read_variable(QUERIED, &SqlType::Text.into()),
                (None, ty) => read_variable(QUERIED, &ty.clone().into()),
            };
            (
                column.name.clone(),
                value
                    .named(planned.scope.names_of(at))
                    .collated(column.collation.clone()),
            )
        });
        Ok((columns.collect(), direct.is_some()))
    }

    pub(super) fn enter(
        self,
        qcx: &QueryContext<'_>,
        bindings: &[Binding],
        access: VariableAccess,
    ) {
        let scope = RoutineScope {
            access,
            ..self.routine.scope(bindings, self.types, self.tables)
        };
        qcx.set_params(ParamTypes::default().in_scope(Some(Arc::new(scope))));
    }

    pub(super) fn read(self, variable: Variable) -> Typed {
        read_variable(variable, &self.types[variable as usize])
    }

    fn value(self, source: &Source, purpose: &Purpose) -> Result<Typed> {
        let literal = |datum, ty: SqlType| Typed::new(HirScalar::literal(datum, ty.clone()), ty);
        let null = || literal(Datum::Null, SqlType::Unknown);
        let field =
            |row: &Variable, at| Ok::<_, SqlError>(fields(&self.read(*row))?.into_iter().nth(at));
        let target = match purpose {
            Purpose::Assignment(target) => Some(target),
            _ => None,
        };
        Ok(match source {
            Source::Query(_) | Source::Null => null(),
            Source::Void => literal(Datum::String(""), SqlType::Void),
            Source::Integer(number) => literal(Datum::Int32(*number), SqlType::Int32),
            Source::Variable(variable) => self.read(*variable),
            Source::RowOrField(row) if target.is_some_and(|of| self.takes_row(of)) => {
                self.read(*row)
            }
            Source::RowOrField(row) => field(row, 0).map(|of| of.unwrap_or_else(null))?,
            Source::Field(row, at) => field(row, *at).map(|of| of.unwrap_or_else(null))?,
            Source::Output(row, at) => {
                let output = self.types[*row as usize].field_named(&at.to_string());
                match (output, target) {
                    (Some((at, _)), _) => numbered_field(&self.read(*row), at)?,
                    (None, Some(target)) => self.part(target)?.0,
                    (None, None) => null(),
                }
            }
            Source::Row(variables) => {
                let values = variables.iter().map(|variable| self.read(*variable));
                crate::query::expr::record(values.collect())?
            }
            Source::Format(pieces, values, if_null) => {
                let text = |text: &str| HirScalar::literal(Datum::String(text), SqlType::Text);
                let mut parts = vec![text(&pieces[0])];
                for (value, piece) in values.iter().zip(&pieces[1..]) {
                    let both = vec![self.read(*value).expr, text(if_null)];
                    parts.extend([
                        HirScalar::call("coalesce", both, SqlType::Text),
                        text(piece),
                    ]);
                }
                Typed::new(
                    HirScalar::call("text_concat", parts, SqlType::Text),
                    SqlType::Text,
                )
            }
            Source::ElementOf { array, is_slice } => {
                let array = &self.types[*array as usize];
                let element = array.ty.element().ok_or_else(|| {
                    let ty = array.ty.base_name();
                    mismatch(format!(
                        "FOREACH expression must yield an array, not type {ty}"
                    ))
                })?;
                let ty = if *is_slice {
                    array.ty.clone()
                } else {
                    element.clone()
                };
                literal(Datum::Null, ty).named(array.names.clone())
            }
            Source::AnyNull(variables) => {
                let tests = variables.iter().map(|of| is_null(self.read(*of).expr));
                Typed::bool(HirScalar::call("or", tests.collect(), SqlType::Bool))
            }
        })
    }

    /// Whether the only target of INTO takes the whole row.
    fn takes_row(self, target: &Target) -> bool {
        let variable = target.variable as usize;
        let is_record = self.routine.variables[variable].typing == Typing::Record;
        target.fields.is_empty() && (is_record || self.types[variable].ty.fields().is_some())
    }

    /// The current value and the type of a variable or of one of its fields.
    fn part(self, target: &Target) -> Result<(Typed, ValueType)> {
        let mut part = (
            self.read(target.variable),
            ValueType::clone(&self.types[target.variable as usize]),
        );
        for field in &target.fields {
            let (at, ty) = field_of(self.routine.variable_name(target.variable), &part.1, field)?;
            part = (numbered_field(&part.0, at)?, ty);
        }
        Ok(part)
    }

    fn converted(
        self,
        qcx: &QueryContext<'_>,
        value: Typed,
        purpose: &Purpose,
    ) -> Result<(HirScalar, Option<(Variable, ValueType)>)> {
        let unchanged = |expr| Ok((expr, None));
        match purpose {
            Purpose::Condition => unchanged(convert(qcx, value, &SqlType::Bool.into())?),
            Purpose::Text => unchanged(text_form(qcx, value)?),
            Purpose::ReturnedRow => unchanged(self.returned_row(qcx, value)?),
            Purpose::Declaration(variable, declared, collation) => {
                let mut ty = match declared {
                    DeclaredAs::Written(written) => {
                        let (ty, named) = ValueType::declared(qcx.session, written)?;
                        named.into_iter().for_each(|id| mention_object(qcx, id));
                        match written {
                            VariableType::Named(FunctionType::Named(_)) => {
                                ty.in_call(&self.routine.collation)
                            }
                            VariableType::Named(_)
                            | VariableType::RowOf(_)
                            | VariableType::TypeOf(_) => ty,
                        }
                    }
                    DeclaredAs::Like(like) => self.part(like)?.1,
                };
                if let Some(name) = collation {
                    let collation = qcx.session.collation(&Name::from_folded(name)?)?;
                    collation
                        .object
                        .into_iter()
                        .for_each(|id| mention_object(qcx, id));
                    ty = ty.collated(&Collation::declared(Some(&collation)));
                }
                let (expr, own) = self.whole(qcx, value, *variable, &ty)?;
                Ok((expr, Some((*variable, own.unwrap_or(ty)))))
            }
            Purpose::Assignment(target)
                if target.fields.is_empty() && target.subscripts.is_empty() =>
            {
                let (variable, ty) = (target.variable, &self.types[target.variable as usize]);
                if variable == RESULT {
                    check_result(&value, ty)?;
                }
                let (expr, own) = self.whole(qcx, value, variable, ty)?;
                Ok((expr, own.map(|ty| (variable, ty))))
            }
            Purpose::Assignment(target) => {
                self.enter(qcx, &target.bindings, VariableAccess::Direct);
                let (before, ty) = (
                    self.read(target.variable),
                    &self.types[target.variable as usize],
                );
                unchanged(self.with_part(qcx, (before, ty), target, &target.fields, value)?)
            }
        }
    }

    /// The new value of a variable of type `to`, and its own type if the variable takes that.
    fn whole(
        self,
        qcx: &QueryContext<'_>,
        value: Typed,
        variable: Variable,
        to: &ValueType,
    ) -> Result<(HirScalar, Option<ValueType>)> {
        let info = &self.routine.variables[variable as usize];
        let is_null = value.expr.as_literal().is_some_and(|datum| datum.is_null());
        let (mut expr, own) = match info.typing {
            Typing::Fixed => (convert(qcx, value, to)?, None),
            Typing::Record if is_null && value.ty.fields().is_none() => {
                let ty = ValueType::unassigned();
                (HirScalar::null(ty.ty.clone()), Some(ty))
            }
            Typing::Record if value.ty.fields().is_none() => {
                return Err(mismatch(
                    "cannot assign non-composite value to a record variable",
                ));
            }
            Typing::Record | Typing::Any => {
                let value = qcx.coercer().concrete(value)?;
                let ty = ValueType::of_value(qcx.collations(), &value);
                (value.expr, Some(ty))
            }
        };
        if info.not_null {
            let (name, ty) = (&info.name, own.as_ref().unwrap_or(to).ty.clone());
            let message =
                format!("null value cannot be assigned to variable \"{name}\" declared NOT NULL");
            let error = Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
            let error = HirScalar::Literal(error, ty.clone().nullable(false));
            expr = HirScalar::call("coalesce", vec![expr, error], ty);
        }
        Ok((expr, own))
    }

    /// `before` with a new value in the field at this path, or in the elements of that field.
    fn with_part(
        self,
        qcx: &QueryContext<'_>,
        (before, ty): (Typed, &ValueType),
        target: &Target,
        path: &[String],
        value: Typed,
    ) -> Result<HirScalar> {
        let name = self.routine.variable_name(target.variable);
        let Some((field, rest)) = path.split_first() else {
            if target.subscripts.is_empty() {
                return convert(qcx, value, ty);
            }
            let is_slice = (target.subscripts.iter())
                .any(|step| matches!(step, AccessExpr::Subscript(Subscript::Slice { .. })));
            let value = match ty.ty.element().filter(|_| !is_slice) {
                Some(element) => {
                    let element = ValueType::from(element.clone());
                    element.value(convert(qcx, value, &element)?)
                }
                None => value,
            };
            let changed = assign_value_to_part(qcx, before, name, &target.subscripts, value)?;
            return convert(qcx, ty.value(changed), ty);
        };
        let (at, field_type) = field_of(name, ty, field)?;
        let mut all = fields(&before)?;
        all[at].expr = self.with_part(qcx, (all[at].clone(), &field_type), target, rest, value)?;
        cast::call(
            "make_record",
            all.into_iter().map(|of| of.expr).collect(),
            ty.ty.clone(),
        )
    }

    /// A row of RETURN QUERY, or of an SQL function's last statement, as the routine's result.
    pub(super) fn returned_row(self, qcx: &QueryContext<'_>, row: Typed) -> Result<HirScalar> {
        let (to, columns) = (&self.types[RESULT as usize], fields(&row)?);
        let wanted = Vec::from_iter(to.fields());
        let is_record = |column: &Typed| column.ty.fields().is_some();
        let (value, pairs) = match (&columns[..], &wanted[..]) {
            // Any record is returned as its text.
            (_, []) if self.routine.returns_any_record => return convert(qcx, row, to),
            ([only], []) => (only.clone(), vec![(only, &**to)]),
            ([only], [first, rest @ ..])
                if is_record(only) && (!rest.is_empty() || first.ty != only.ty) =>
            {
                check_result(only, to)?;
                (only.clone(), vec![])
            }
            (_, _) if columns.len() == wanted.len() => (row, columns.iter().zip(&wanted).collect()),
            (_, _) => {
                let (given, wanted) = (columns.len(), wanted.len().max(1));
                return Err(structure_mismatch(format!(
                    "Number of returned columns ({given}) does not match expected column count ({wanted})."
                )));
            }
        };
        for ((column, to), number) in pairs.into_iter().zip(1..) {
            let context = cast_context(&column.ty, &to.ty);
            if !is_record(column) && context.is_none_or(|needed| needed > CastContext::Assignment) {
                let (from, to) = (column.ty.base_name(), to.ty.base_name());
                return Err(structure_mismatch(format!(
                    "Returned type {from} does not match expected type {to} in column {number}."
                )));
            }
        }
        convert(qcx, value, to)
    }
}

fn only_column(mut columns: Vec<(String, Typed)>, purpose: &Purpose) -> Result<Typed> {
    if columns.len() == 1 {
        return Ok(columns.remove(0).1);
    }
    let source = match purpose {
        Purpose::Assignment(target) if target.variable != RESULT => "assignment source",
        _ => "query",
    };
    let message = format!("{source} returned {} columns", columns.len());
    Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
}

/// Unlike an assignment, RETURN needs a row with the right number of fields.
fn check_result(value: &Typed, to: &ValueType) -> Result<()> {
    match (value.ty.fields(), to.ty.fields()) {
        (Some([]), _) | (_, None) => Ok(()),
        (None, Some(_)) if value.expr.as_literal().is_some_and(|datum| datum.is_null()) => Ok(()),
        (None, Some(_)) => Err(mismatch(
            "cannot return non-composite value from function returning composite type",
        )),
        (Some(given), Some(wanted)) if given.len() == wanted.len() => Ok(()),
        (Some(given), Some(wanted)) => {
            let (given, wanted) = (given.len(), wanted.len());
            Err(mismatch("returned record type does not match expected record type").with_detail(format!(
                "Number of returned columns ({given}) does not match expected column count ({wanted})."
            )))
        }
    }
}

fn structure_mismatch(detail: String) -> SqlError {
    mismatch("structure of query does not match function result type").with_detail(detail)
}

fn mismatch(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::DATATYPE_MISMATCH, message)
}
