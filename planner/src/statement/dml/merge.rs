//! MERGE.
//!
//! Each row of the source is joined with the rows of the table that match it, or with none. For
//! each pair the query computes which clause applies, and the row that this clause makes.

use super::policies::TargetPolicies;
use super::{INSERTED, Target, check_count, is_default};
use crate::hir::{Hir, HirScalar, JoinKind};
use crate::names::Relation;
use crate::params::ParamTypes;
use crate::plans::{MergeClausePlan, MergeKind, MergePlan, Plan, WritePlan};
use crate::query::needs::watch_target;
use crate::query::{self, QueryContext, from_clause, scalar_for};
use crate::scope::{Scope, ScopeColumn};
use crate::session::SessionView;
use crate::statement::dml::{self, assigned_row, row_rules, table_hir, target_scope};
use crate::statement::volatile_calls::lower_rows;
use crate::statement::{RandomDefault, StatementContext};
use catalog::ItemKind;
use catalog::grants::Privileges;
use repr::error::Cause;
use repr::{Datum, SqlError, SqlState, SqlType};
use std::slice::from_ref;
use syntax::ast::sql::{Expr, Ident, ObjectName, Spanned};
use syntax::ast::{Merge, MergeAction, MergeClause, position};
use syntax::name::Name;
use syntax::parse::fold;

/// The scopes in which the clauses are planned. All have the columns of the join: those of the
/// table, a marker that is NULL without a match, and those of the source.
struct Scopes {
    matched: Scope,
    /// Without a match, the table's columns have no names.
    unmatched: Scope,
}

pub(crate) fn merge(
    scx: &StatementContext<'_>,
    merge: &Merge,
    params: &mut ParamTypes,
) -> Result<Plan, SqlError> {
    let target = merge_target(scx.session, &merge.target)?;
    if merge.clauses.len() > syntax::parse::lex::depth::CHAIN_MAX {
        return Err(SqlError::too_complex());
    }
    check_reachable(&merge.clauses)?;
    let own = target_scope(scx.session, &target, merge.alias.as_ref().map(fold));
    let arity = target.desc.arity();
    scx.with_queries(params, |planner| {
        watch_target(planner, &own, target.written());
        let (source, source_scope) = from_clause(planner, from_ref(&merge.source), &own)
            .map_err(|error| named_twice(error, merge))?;
        let scopes = scopes(own.clone(), source_scope);
        let on = query::condition(planner, &merge.on, &scopes.matched, "JOIN/ON")?;
        let joined = Hir::Join {
            left: Box::new(table_hir(scx, &target)?.map(vec![HirScalar::bool(true)])),
            right: Box::new(source),
            on: on.into_conjuncts(),
            kind: JoinKind::Right,
            lateral: false,
        };
        let clause = scopes.matched.columns.len();
        let chosen = chosen_clause(planner, merge, &scopes, arity)?;
        let applies = HirScalar::call(
            "is_not_null",
            vec![HirScalar::column(clause)],
            SqlType::Bool,
        );
        let pairs = joined.map(vec![chosen]).filter(vec![applies]);
        let (mut clauses, mut rows) = (vec![], vec![]);
        for of in &merge.clauses {
            let (plan, row) = merged_row(scx, planner, &target, &scopes, of)?;
            clauses.push(plan);
            rows.push(row);
        }
        let columns = (0..arity).map(|column| {
            let values = rows
                .iter()
                .map(|row| row.as_ref().map(|row| row[column].clone()));
            let ty = &target.desc.types[column].ty;
            by_clause(values.collect(), HirScalar::null(ty.clone()), clause)
        });
        let new = clause + 1..clause + 1 + arity;
        let outputs = std::iter::once(clause).chain(0..arity).chain(new);
        let rows = pairs.map(columns.collect()).project(outputs.collect());
        let policies = TargetPolicies::new(planner, &target)?;
        let rows = policies.search(rows, None)?;
        let (rows, sequences) = lower_rows(planner, rows, 1 + 2 * arity)?;
        Ok(Plan::Write(WritePlan::Merge(MergePlan {
            table: target.item.id,
            rows,
            sequences,
            checks: policies.of_merge(&clauses)?,
            clauses,
            rules: row_rules(scx.session, &target, |_| true)?,
        })))
    })
}

fn merge_target<'a>(
    session: &'a SessionView<'_>,
    name: &ObjectName,
) -> Result<Target<'a>, SqlError> {
    if let Relation::Item(item) = session.resolve(&Name::new(name)?)?
        && !matches!(item.kind, ItemKind::Table(_))
    {
        let message = format!("cannot execute MERGE on relation \"{}\"", item.name);
        let kind = crate::statement::query::item_kind(item).name();
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
            .with_detail(format!("This operation is not supported for {kind}s.")));
    }
    dml::target(session, name, "merge into")
}

/// The number of the clause that applies to a pair; NULL if none does.
fn chosen_clause(
    planner: &QueryContext<'_>,
    merge: &Merge,
    scopes: &Scopes,
    marker: usize,
) -> Result<HirScalar, SqlError> {
    let none = || HirScalar::null(SqlType::Int32);
    let (mut matched, mut unmatched) = (none(), none());
    for (number, clause) in merge.clauses.iter().enumerate().rev() {
        let (scope, chosen) = if clause.matched {
            (&scopes.matched, &mut matched)
        } else {
            (&scopes.unmatched, &mut unmatched)
        };
        let then = match clause.action {
            MergeAction::DoNothing => none(),
            _ => number_of(number),
        };
        *chosen = match &clause.condition {
            None => then,
            Some(condition) => HirScalar::If {
                cond: Box::new(query::condition(planner, condition, scope, "WHEN")?),
                then: Box::new(then),
                els: Box::new(std::mem::replace(chosen, none())),
            },
        };
    }
    let is_matched = vec![HirScalar::column(marker)];
    Ok(HirScalar::If {
        cond: Box::new(HirScalar::call("is_not_null", is_matched, SqlType::Bool)),
        then: Box::new(matched),
        els: Box::new(unmatched),
    })
}

/// The row that a clause makes; `None` if it makes none.
#[allow(clippy::type_complexity)]
fn merged_row(
    scx: &StatementContext<'_>,
    planner: &QueryContext<'_>,
    target: &Target<'_>,
    scopes: &Scopes,
    clause: &MergeClause,
) -> Result<(MergeClausePlan, Option<Vec<HirScalar>>), SqlError> {
    let plan = |kind| MergeClausePlan {
        kind,
        drawn: vec![],
        assigned: vec![],
    };
    match &clause.action {
        MergeAction::DoNothing => {
            target.note_write(planner, Privileges::SELECT, &[]);
            Ok((plan(MergeKind::Nothing), None))
        }
        MergeAction::Delete => Ok((plan(MergeKind::Delete), None)),
        MergeAction::Update(assignments) => {
            let (row, assigned) =
                assigned_row(scx.session, planner, target, &scopes.matched, assignments)?;
            Ok((
                MergeClausePlan {
                    assigned,
                    ..plan(MergeKind::Update)
                },
                Some(row),
            ))
        }
        MergeAction::Insert { columns, values } => {
            let values = values.as_deref();
            let scope = &scopes.unmatched;
            let (row, drawn) = proposed_row(scx, planner, target, scope, columns, values)?;
            Ok((
                MergeClausePlan {
                    drawn,
                    ..plan(MergeKind::Insert)
                },
                Some(row),
            ))
        }
    }
}

/// The row of INSERT, and the defaults that are not in it yet.
fn proposed_row(
    scx: &StatementContext<'_>,
    planner: &QueryContext<'_>,
    target: &Target<'_>,
    scope: &Scope,
    named: &[Ident],
    values: Option<&[Expr]>,
) -> Result<(Vec<HirScalar>, Vec<RandomDefault>), SqlError> {
    let columns = target.columns(named)?;
    let values = values.unwrap_or_default();
    if !values.is_empty() {
        let extra = values.get(columns.len()).map_or(0, |e| position(e.span()));
        check_count(values.len(), columns.len(), named, extra)?;
    }
    target.note_write(planner, Privileges::INSERT, &columns[..values.len()]);
    let mut given: Vec<Option<HirScalar>> = vec![None; target.desc.arity()];
    for (column, expr) in columns.iter().zip(values) {
        if !is_default(expr) && !dml::ignores(scx, target, *column)? {
            target.check_given(*column, INSERTED)?;
            let ty = &target.desc.types[*column].ty;
            let typed = scalar_for(planner, expr, scope, "VALUES", ty)?;
            given[*column] = Some(dml::assign(planner, target, *column, typed)?);
        }
    }
    let (mut row, mut drawn) = (vec![], vec![]);
    for (column, value) in given.into_iter().enumerate() {
        row.push(match value {
            Some(value) => value,
            None => match dml::default(scx.session, planner, target, column)? {
                default if default.is_drawn() => {
                    drawn.push(RandomDefault::new(column, default)?);
                    HirScalar::null(target.desc.types[column].ty.clone())
                }
                default => default,
            },
        });
    }
    Ok((row, drawn))
}

fn scopes(mut own: Scope, source: Scope) -> Scopes {
    // Without a match they are NULL.
    own.columns.iter_mut().for_each(|c| c.ty.nullable = true);
    own.columns.push(ScopeColumn {
        relation: None,
        name: String::new(),
        ty: SqlType::Bool.nullable(true),
        scale: None,
        origin: None,
        hidden: true,
        is_function_result: false,
        collation: Default::default(),
    });
    let mut nameless = own.clone();
    for column in &mut nameless.columns {
        column.relation = None;
        column.name = String::new();
        column.hidden = true;
    }
    Scopes {
        matched: own.concat(source.clone()),
        unmatched: nameless.concat(source),
    }
}

fn number_of(clause: usize) -> HirScalar {
    HirScalar::literal(Datum::Int32(clause as i32), SqlType::Int32)
}

/// The value that the chosen clause gives a column. `chosen` is the column with its number.
fn by_clause(values: Vec<Option<HirScalar>>, none: HirScalar, chosen: usize) -> HirScalar {
    let mut result = none;
    for (number, value) in values.into_iter().enumerate().rev() {
        let Some(value) = value else { continue };
        let is_chosen = vec![HirScalar::column(chosen), number_of(number)];
        result = HirScalar::If {
            cond: Box::new(HirScalar::call("eq", is_chosen, SqlType::Bool)),
            then: Box::new(value),
            els: Box::new(result),
        };
    }
    result
}

fn check_reachable(clauses: &[MergeClause]) -> Result<(), SqlError> {
    for matched in [true, false] {
        let mut conditions = clauses.iter().filter(|c| c.matched == matched);
        // All but the last one need a condition.
        if conditions.by_ref().any(|c| c.condition.is_none()) && conditions.next().is_some() {
            let message = "unreachable WHEN clause specified after unconditional WHEN clause";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
    }
    Ok(())
}

/// The error for a source that has the name of the table.
fn named_twice(error: SqlError, merge: &Merge) -> SqlError {
    match &error.cause {
        Some(Cause::DuplicateFromItem(name)) if merge.source.joins.is_empty() => SqlError::new(
            SqlState::DUPLICATE_ALIAS,
            format!("name \"{name}\" specified more than once"),
        )
        .with_detail("The name is used both as MERGE target table and data source."),
        _ => error,
    }
}
