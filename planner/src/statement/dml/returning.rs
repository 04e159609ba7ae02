//! RETURNING.
//!
//! Usually the clause is a list of expressions over each written row. With subqueries it is a query
//! over these rows: `DELETE FROM t RETURNING (SELECT ...)` runs like
//! `WITH w AS (DELETE FROM t RETURNING *) SELECT (SELECT ...) FROM w`. So the subqueries see the
//! tables as they were before the statement, as in PostgreSQL.

use super::Target;
use super::session_relations::WRITTEN_ROWS;
use crate::hir::{Hir, HirScalar};
use crate::lower::lower_scalar;
use crate::plans::{Plan, QueryPlan, Returning, SelectPlan, WithPlan, WritePlan, WrittenPlan};
use crate::query::with::lower_with_ctes;
use crate::query::{QueryContext, returning_list};
use crate::scope::{Scope, ScopeColumn, Written, ascending};
use crate::types::coerce::Typed;
use plan::{Finishing, ScalarExpr};
use repr::{RelationDesc, SqlError, SqlType};
use syntax::ast::sql::SelectItem;

/// The RETURNING list, and a query over its rows if the clause has subqueries.
pub(super) fn returning(
    planner: &QueryContext<'_>,
    target: &Target<'_>,
    scope: &Scope,
    written: Written,
    items: Option<&[SelectItem]>,
) -> Result<(Option<Returning>, Option<SelectPlan>), SqlError> {
    let Some(items) = items else {
        return Ok((None, None));
    };
    let mut scope = scope.clone();
    let table = scope.tables.first();
    scope.written = table.map(|(table, _)| (table.clone(), written));
    if let Written::Either(_) = written {
        scope
            .columns
            .push(ScopeColumn::nameless(SqlType::Xid.nullable(false)));
    }
    let scope = &scope;
    let list = match &target.shown {
        None => returning_list(planner, scope, items)?,
        Some(view) => {
            let is_joined = scope.columns.len() > target.desc.arity();
            returning_list(planner, scope, &view.returned(items, is_joined)?)?
        }
    };
    let types = scope.types();
    let mut runs_routine =
        |e: &HirScalar| matches!(e, HirScalar::Call { func, .. } if func.calls_routine());
    if (list.iter()).any(|(_, of)| of.expr.has_subquery() || of.expr.any(&mut runs_routine)) {
        let all = Returning {
            exprs: (0..types.len()).map(ScalarExpr::Column).collect(),
            desc: RelationDesc::from_columns(types.into_iter().map(|ty| ("", ty))),
        };
        return Ok((Some(all), Some(query(planner, scope, list)?)));
    }
    let mut exprs = vec![];
    let mut desc = RelationDesc::empty();
    desc.collations = planner
        .collations()
        .of_result(list.iter().map(|(_, of)| &of.collation));
    for (name, typed) in list {
        let expr = lower_scalar(typed.expr, &types)?;
        let nullable = expr.typ(&types).nullable;
        desc.push(name, typed.ty.nullable(nullable));
        desc.origins.push(match &expr {
            ScalarExpr::Column(column) => scope.columns[*column].origin,
            _ => None,
        });
        exprs.push(expr);
    }
    Ok((Some(Returning { exprs, desc }), None))
}

/// The whole statement: the write, and then the query of its RETURNING clause if there is one.
pub(super) fn with_returning(query: Option<SelectPlan>, write: WritePlan) -> Plan {
    let plan = Plan::Write(write);
    let Some(query) = query else { return plan };
    Plan::Write(WritePlan::With(WithPlan {
        before: vec![WrittenPlan {
            name: "written".to_owned(),
            returned: WRITTEN_ROWS,
            plan,
            recursion: None,
        }],
        main: Box::new(Plan::Query(QueryPlan::Select(query))),
        after: vec![],
    }))
}

/// Computes the list for the rows in the order in which they were written.
fn query(
    planner: &QueryContext<'_>,
    scope: &Scope,
    list: Vec<(String, Typed)>,
) -> Result<SelectPlan, SqlError> {
    let (number, count) = (scope.columns.len(), list.len());
    let (mut desc, mut values) = (RelationDesc::empty(), vec![]);
    desc.collations = planner
        .collations()
        .of_result(list.iter().map(|(_, of)| &of.collation));
    for (name, typed) in list {
        desc.push(name, typed.ty.nullable(true));
        desc.origins.push(match &typed.expr {
            HirScalar::Column(column) => scope.columns[column.index].origin,
            _ => None,
        });
        values.push(typed.expr);
    }
    let mut types = scope.types();
    types.push(SqlType::Int64.nullable(false));
    let rows = Hir::Get {
        id: WRITTEN_ROWS,
        types,
        keys: vec![vec![number]],
    };
    let outputs = (number + 1..=number + count).chain([number]).collect();
    Ok(SelectPlan {
        mir: lower_with_ctes(planner, rows.map(values).project(outputs))?,
        finishing: Finishing {
            order_by: vec![ascending(count)],
            ..Finishing::trivial(count)
        },
        limit: None,
        offset: None,
        desc,
        as_of: None,
        effects: vec![],
    })
}
