//! Routines that use only their arguments and values of the statement, such as `now()`. They become
//! expressions, and run wherever those do: see `plan::routine::inline`.
//!
//! The expressions are planned in the order of the text. That finds the right types if no variable
//! ever has two. A body that cannot be planned is left to the session, so that a branch which never
//! runs raises no error.

use super::expression::{CallScope, ExpressionPlan};
use super::{Operation, ResultUse, Routine, Signature, StatementSource, ValueType, compile};
use crate::hir::HirScalar;
use crate::query::QueryContext;
use crate::query::expr::record;
use crate::query::inline::InlineMode;
use crate::query::inline::body::inside;
use catalog::functions::{UserFunction, Volatility};
use plan::routine::{Diagnostic, InlineRoutine, Instruction, Program, RECURSION, Severity};
use plan::scalar::Unmaterializable;
use repr::error::Result;
use repr::{Datum, FormatCtx, SqlError, SqlType};
use std::sync::Arc;

/// A routine as a part of a plan.
pub(crate) struct PureRoutine {
    code: HirScalar,
    expressions: Vec<HirScalar>,
}

impl PureRoutine {
    pub(crate) fn call(self, args: Vec<HirScalar>, ty: SqlType) -> HirScalar {
        let all = [self.code].into_iter().chain(args).chain(self.expressions);
        HirScalar::call("routine", all.collect(), ty)
    }
}

/// The call, if it stands in the body of its own routine, and that is being planned as a pure one.
pub(crate) fn recursion(
    qcx: &QueryContext<'_>,
    signature: &Signature,
    args: &[HirScalar],
    ty: &SqlType,
) -> Option<HirScalar> {
    let is_own = qcx.inlining.pure_routine.as_ref() == Some(signature);
    is_own.then(|| HirScalar::call(RECURSION, args.to_vec(), ty.clone()))
}

/// `None` if the routine needs a session.
pub(crate) fn plan(
    qcx: &QueryContext<'_>,
    function: &UserFunction,
    signature: &Signature,
) -> Option<PureRoutine> {
    let routine = compile(qcx.session.catalog, function, signature).ok()?;
    plan_compiled(qcx, function, signature, &routine)
}

pub(crate) fn plan_compiled(
    qcx: &QueryContext<'_>,
    function: &UserFunction,
    signature: &Signature,
    routine: &Routine,
) -> Option<PureRoutine> {
    let is_definition = qcx.inlining.mode == InlineMode::Definition;
    let needs_session = |(instruction, _): &(Instruction, _)| match instruction {
        Instruction::Raise(raise) => {
            let is_sent =
                [Severity::Info, Severity::Notice, Severity::Warning].contains(&raise.severity);
            is_sent && !is_definition
        }
        // The texts of errors change between releases.
        Instruction::Diagnose { item, .. } => *item != Diagnostic::Sqlstate,
        _ => false,
    };
    let is_row = |operation: &Operation| {
        matches!(
            operation,
            Operation::Run {
                source: StatementSource::Written(_),
                result: ResultUse::Row { .. }
            }
        )
    };
    if !function.options.settings.is_empty()
        || !routine.operations.iter().all(is_row)
        || routine.program.instructions.iter().any(needs_session)
    {
        return None;
    }
    let (program, mut expressions) = inside(qcx, function, false, |inner| {
        inner.inlining.pure_routine = Some(signature.clone());
        let planned = plan_body(inner, routine)?;
        let mut depends_on_role = |part: &HirScalar| match part {
            HirScalar::Unmaterializable(value) => *value != Unmaterializable::Now,
            HirScalar::Call { func, .. } => func.reads_catalog,
            _ => false,
        };
        let has_own_session = function.options.is_definer || function.options.search_path.is_some();
        match has_own_session && planned.1.iter().any(|expr| expr.any(&mut depends_on_role)) {
            true => Err(not_pure()),
            false => Ok(planned),
        }
    })
    .ok()?;
    // Applications declare such functions IMMUTABLE loosely.
    if is_definition && function.options.volatility == Volatility::Immutable {
        expressions.iter_mut().for_each(bind_default_settings);
    }
    let arguments = signature.arguments.len() + routine.trigger_values.len();
    let code = InlineRoutine::encode(program, arguments as u32);
    Some(PureRoutine {
        code: HirScalar::literal(Datum::Bytes(&code), SqlType::Bytea),
        expressions,
    })
}

fn plan_body(qcx: &mut QueryContext<'_>, routine: &Routine) -> Result<(Program, Vec<HirScalar>)> {
    let (mut program, tables) = (Program::clone(&routine.program), Arc::default());
    let (mut types, mut expressions) = (routine.initial_types(), vec![]);
    let needs_statement = |func: plan::Func| func.asks_session || func.calls_routine();
    for (instruction, _) in &mut program.instructions {
        let call = CallScope {
            routine,
            types: &types,
            tables: &tables,
        };
        let number = expressions.len() as u32;
        let planned = match instruction {
            Instruction::Assign { expression, .. } | Instruction::JumpUnless { expression, .. } => {
                let written = &routine.expressions[std::mem::replace(expression, number) as usize];
                call.plan(qcx, written, &needs_statement)?
            }
            Instruction::Operate(operation) => {
                let Operation::Run {
                    source: StatementSource::Written(query),
                    result: ResultUse::Row { to, .. },
                } = &routine.operations[*operation as usize]
                else {
                    return Err(not_pure());
                };
                let (columns, is_direct) = call.columns(qcx, query, &needs_statement)?;
                let (mut values, mut fields) = (vec![], vec![]);
                for (name, value) in columns {
                    let value = qcx.coercer().concrete(value)?;
                    fields.push((name, ValueType::of_value(&value)));
                    values.push(value);
                }
                *instruction = Instruction::AssignRow {
                    to: *to,
                    expression: number,
                };
                ExpressionPlan {
                    value: record(values)?.expr,
                    is_queried: !is_direct,
                    retypes: Some((*to, Arc::new(ValueType::record(fields)))),
                }
            }
            _ => continue,
        };
        // A random value would be the same in each iteration of a loop.
        if planned.is_queried || planned.value.is_drawn() || planned.value.has_subquery() {
            return Err(not_pure());
        }
        if let Some((variable, ty)) = planned.retypes {
            let before = std::mem::replace(&mut types[variable as usize], Arc::clone(&ty));
            if !before.is_unassigned() && before != ty {
                return Err(not_pure());
            }
        }
        expressions.push(planned.value);
    }
    Ok((program, expressions))
}

fn bind_default_settings(expr: &mut HirScalar) {
    if let HirScalar::Call { func, .. } = expr {
        *func = func.bound_to(&FormatCtx::default());
    }
    expr.children_mut()
        .into_iter()
        .for_each(bind_default_settings);
}

fn not_pure() -> SqlError {
    SqlError::internal("the routine needs a session")
}
