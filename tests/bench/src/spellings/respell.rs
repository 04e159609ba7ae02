//! Rewrites a query as equivalent ones. The rules hold for the queries and data of `bench views`.

use std::mem::take;

use anyhow::Result;
use sqlparser::ast::BinaryOperator::{self, And, Eq, Gt, GtEq, Lt, LtEq, Minus, Or, Plus};
use sqlparser::ast::{
    Expr, GroupByExpr, Ident, InTarget, JoinConstraint, JoinOperator, Query, Select, SelectItem,
    SetExpr, TableFactor, TableWithJoins,
};
use sqlparser::dialect::GenericDialect;
use sqlparser::parser::Parser;

use crate::views::tables;

/// Syntax that only the server's parser knows. Such queries are only wrapped.
const EXTENSIONS: [&str; 2] = ["asof join", "mutually recursive"];

/// Changes one SELECT.
type Rule = fn(&mut Select);

const RULES: [(&str, Rule); 7] = [
    ("columns reversed", reverse_columns),
    ("WHERE for ON", where_for_on),
    ("joins reversed", reverse_joins),
    ("views for tables", views_for_tables),
    ("comparisons mirrored", |select| {
        comparisons(select, mirrored)
    }),
    ("terms moved", |select| comparisons(select, term_moved)),
    ("differences", |select| comparisons(select, as_difference)),
];

/// The spellings that differ from the query, each with its kind.
pub fn spellings(text: &str) -> Result<Vec<(&'static str, String)>> {
    let mut all = vec![
        ("subquery", format!("select * from ({text}) wrapped")),
        (
            "WITH",
            format!("with wrapped as ({text}) select * from wrapped"),
        ),
    ];
    if EXTENSIONS.iter().any(|words| text.contains(words)) {
        return Ok(all);
    }
    let original = Parser::new(&GenericDialect)
        .try_with_sql(text)?
        .parse_query()?;
    for (kind, rule) in RULES {
        let mut query = original.clone();
        each_select(&mut query, rule);
        all.extend((query != original).then(|| (kind, query.to_string())));
    }
    all.extend(with_for_subquery(*original).map(|query| ("WITH for a subquery", query)));
    Ok(all)
}

/// Leaves out the branches of a UNION, whose columns are matched by position.
fn each_select(query: &mut Query, rule: Rule) {
    for cte in query.with.iter_mut().flat_map(|with| &mut with.cte_tables) {
        each_select(&mut cte.query, rule);
    }
    let SetExpr::Select(select) = &mut *query.body else {
        return;
    };
    for relation in relations(select) {
        if let TableFactor::Derived { subquery, .. } = relation {
            each_select(subquery, rule);
        }
    }
    for item in &mut select.projection {
        if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item {
            each_subquery(expr, rule);
        }
    }
    conditions(select).for_each(|expr| each_subquery(expr, rule));
    rule(select);
}

fn each_subquery(expr: &mut Expr, rule: Rule) {
    match expr {
        Expr::Subquery(subquery)
        | Expr::Exists { subquery, .. }
        | Expr::In {
            target: InTarget::Subquery(subquery),
            ..
        } => each_select(subquery, rule),
        Expr::BinaryOp { left, right, .. } => {
            each_subquery(left, rule);
            each_subquery(right, rule);
        }
        _ => {}
    }
}

fn relations(select: &mut Select) -> impl Iterator<Item = &mut TableFactor> {
    select.from.iter_mut().flat_map(|item| {
        std::iter::once(&mut item.relation)
            .chain(item.joins.iter_mut().map(|join| &mut join.relation))
    })
}

fn conditions(select: &mut Select) -> impl Iterator<Item = &mut Expr> {
    let joins = select.from.iter_mut().flat_map(|item| &mut item.joins);
    let on = joins.filter_map(|join| match &mut join.join_operator {
        JoinOperator::Join(JoinConstraint::On(on)) | JoinOperator::Left(JoinConstraint::On(on)) => {
            Some(on)
        }
        _ => None,
    });
    on.chain(&mut select.selection).chain(&mut select.qualify)
}

fn parser(text: &str) -> Parser<'static> {
    Parser::new(&GenericDialect)
        .try_with_sql(text)
        .expect("the rules make valid tokens")
}

fn expression(text: &str) -> Expr {
    parser(text)
        .parse_expr()
        .expect("the rules make valid expressions")
}

fn reverse_columns(select: &mut Select) {
    select.projection.reverse();
    let GroupByExpr::Expressions(keys, _) = &mut select.group_by else {
        return;
    };
    let keys = keys.iter_mut().flat_map(|key| match key {
        Expr::Cube(sets) | Expr::Rollup(sets) => sets.iter_mut().flatten().collect(),
        key => vec![key],
    });
    for key in keys {
        if let Ok(position) = key.to_string().parse::<usize>() {
            *key = expression(&(select.projection.len() + 1 - position).to_string());
        }
    }
}

fn where_for_on(select: &mut Select) {
    let mut joins = select.from.iter().flat_map(|item| &item.joins);
    if !joins.all(|join| {
        matches!(
            join.join_operator,
            JoinOperator::Join(JoinConstraint::On(_))
        )
    }) || select.from.iter().all(|item| item.joins.is_empty())
    {
        return;
    }
    let qualify = take(&mut select.qualify);
    let all = Vec::from_iter(conditions(select).map(|condition| format!("({condition})")));
    let items = relations(select).map(|relation| TableWithJoins {
        relation: relation.clone(),
        joins: vec![],
    });
    select.from = items.collect();
    (select.selection, select.qualify) = (Some(expression(&all.join(" and "))), qualify);
}

fn reverse_joins(select: &mut Select) {
    if relations(select)
        .any(|relation| matches!(relation, TableFactor::Derived { lateral: true, .. }))
    {
        return;
    }
    where_for_on(select);
    select.from.reverse();
    if let [item] = &mut select.from[..]
        && let [join] = &mut item.joins[..]
    {
        std::mem::swap(&mut item.relation, &mut join.relation);
        if let JoinOperator::Left(on) = &join.join_operator {
            join.join_operator = JoinOperator::Right(on.clone());
        }
    }
}

fn views_for_tables(select: &mut Select) {
    for relation in relations(select) {
        if let TableFactor::Table { name, .. } = relation
            && tables::names().any(|table| name.to_string() == table)
        {
            *name = vec![Ident::new(format!("{name}_view"))].into();
        }
    }
}

fn with_for_subquery(mut query: Query) -> Option<String> {
    let (None, SetExpr::Select(select)) = (&query.with, &mut *query.body) else {
        return None;
    };
    let definition = relations(select).find_map(|relation| {
        let TableFactor::Derived {
            lateral: false,
            subquery,
            alias: Some(alias),
            ..
        } = relation
        else {
            return None;
        };
        let definition = format!("{} as ({subquery})", alias.name);
        *relation = parser(&alias.name.value).parse_table_factor().ok()?;
        Some(definition)
    })?;
    Some(format!("with {definition} {query}"))
}

/// Returns the text of an equivalent comparison.
type ComparisonRule = fn(&Expr, &BinaryOperator, &Expr) -> Option<String>;

fn comparisons(select: &mut Select, rule: ComparisonRule) {
    conditions(select).for_each(|condition| each_comparison(condition, rule));
}

fn each_comparison(condition: &mut Expr, rule: ComparisonRule) {
    match condition {
        Expr::Between {
            expr,
            negated: false,
            low,
            high,
        } => {
            *condition = expression(&format!("{expr} >= {low} and {expr} <= {high}"));
            each_comparison(condition, rule);
        }
        Expr::BinaryOp {
            left,
            op: And | Or,
            right,
        } => {
            each_comparison(left, rule);
            each_comparison(right, rule);
        }
        Expr::BinaryOp {
            left,
            op: op @ (Lt | LtEq | Eq | GtEq | Gt),
            right,
        } => {
            if let Some(text) = rule(left, op, right) {
                *condition = expression(&text);
            }
        }
        _ => {}
    }
}

fn mirrored(left: &Expr, op: &BinaryOperator, right: &Expr) -> Option<String> {
    let pairs = [(Lt, Gt), (LtEq, GtEq), (Eq, Eq), (GtEq, LtEq), (Gt, Lt)];
    let (_, op) = pairs.into_iter().find(|(from, _)| from == op)?;
    Some(format!("{right} {op} {left}"))
}

fn term_moved(left: &Expr, op: &BinaryOperator, right: &Expr) -> Option<String> {
    let (value, sign, amount) = as_sum(right)?;
    Some(format!(
        "{left} {} {amount} {op} {value}",
        if *sign == Plus { Minus } else { Plus }
    ))
}

fn as_difference(left: &Expr, op: &BinaryOperator, right: &Expr) -> Option<String> {
    let (value, sign, amount) = as_sum(right)?;
    // An mz_timestamp has no differences, and that of two integers may overflow.
    let text = format!(
        "{left} - {value} {op} {}{amount}",
        if *sign == Plus { "" } else { "-" }
    );
    (!text.contains("mz_now") && matches!(amount, Expr::Interval(_))).then_some(text)
}

/// A value plus or minus an integer, or an interval without months.
fn as_sum(expr: &Expr) -> Option<(&Expr, &BinaryOperator, &Expr)> {
    let Expr::BinaryOp {
        left,
        op: op @ (Plus | Minus),
        right,
    } = expr
    else {
        return None;
    };
    let amount = right.to_string();
    let is_exact = amount.parse::<i32>().is_ok()
        || matches!(**right, Expr::Interval(_))
            && !amount.contains("year")
            && !amount.contains("mon");
    is_exact.then_some((left, op, right))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_rule_respells_several_views() {
        let views = crate::views::queries::all();
        let all = Vec::from_iter(
            views
                .iter()
                .flat_map(|view| spellings(view.query).expect(view.name)),
        );
        for (kind, _) in RULES {
            assert!(
                all.iter().filter(|(of, _)| *of == kind).count() >= 5,
                "{kind}"
            );
        }
    }
}
