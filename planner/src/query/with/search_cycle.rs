//! SEARCH and CYCLE of recursive WITH queries: the query itself carries the columns that they add.

use crate::query::QueryContext;
use crate::query::select::output_name;
use repr::{SqlError, SqlState};
use syntax::ast::clauses::{Cycle, Search, SearchAndCycle, without_search_and_cycle};
use syntax::ast::sql::{
    self, Cte, Expr, Ident, ObjectName, Query, Select, SelectItem,
    SelectItemQualifiedWildcardKind as Star, SetExpr, TableFactor,
};
use syntax::error::unsupported_feature;
use syntax::name::quote;
use syntax::parse::{fold, parse_expr, parse_generated_query};

/// The relation of the rows to which columns are added.
const ROWS: &str = "\"walked rows\"";

fn not_recursive() -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, "WITH query is not recursive")
}

/// Only recursive queries have the clauses.
pub(crate) fn refuse_clauses(qcx: &QueryContext<'_>, cte: &Cte) -> Result<(), SqlError> {
    match qcx.clauses.search_and_cycle(cte) {
        Some(_) => Err(not_recursive()),
        None => Ok(()),
    }
}

/// The WITH query without the clauses, but with their columns.
pub(super) fn with_columns(qcx: &QueryContext<'_>, cte: &Cte) -> Result<Cte, SqlError> {
    let Some(SearchAndCycle { search, cycle }) = qcx.clauses.search_and_cycle(cte) else {
        return Ok(cte.clone());
    };
    let mut cte = without_search_and_cycle(cte);
    let table = fold(&cte.alias.name);
    let columns = columns(&cte)?;
    let SetExpr::SetOperation { left, right, .. } = cte.query.body.as_mut() else {
        return Err(not_recursive());
    };
    let SetExpr::Select(step) = right.as_mut() else {
        let message = "with a SEARCH or CYCLE clause, the right side of the UNION must be a SELECT";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    };
    let read = name_in_from(step, &table).ok_or_else(not_recursive)?;
    write_out_stars(step, &read, &columns)?;
    let mut added = vec![];
    if let Some(search) = &search {
        check(&search.columns, &columns, "search")?;
        added.push(ordered(search));
    }
    if let Some(cycle) = &cycle {
        check(&cycle.columns, &columns, "cycle")?;
        added.extend(marked(cycle));
        let condition = format!("{read}.{} <> {}", quote(&cycle.mark), cycle.value);
        let condition = parse_expr(&condition)?;
        step.selection = Some(match step.selection.take() {
            None => condition,
            Some(before) => Expr::BinaryOp {
                left: Box::new(Expr::Nested(Box::new(before))),
                op: sql::BinaryOperator::And,
                right: Box::new(condition),
            },
        });
    }
    let names: Vec<&str> = added.iter().map(|column| column.name.as_str()).collect();
    if let Some(taken) = names.iter().find(|name| columns.iter().any(|c| c == *name)) {
        let message = format!("column name \"{taken}\" already used in WITH query column list");
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
    }
    // Carry the previous step's columns under internal names that the query does not use.
    for name in &names {
        step.projection.push(SelectItem::ExprWithAlias {
            expr: parse_expr(&format!("{read}.{}", quote(name)))?,
            alias: Ident::with_quote('"', carried(name)),
        });
    }
    let begin: Vec<String> = added.iter().map(|column| column.begin.clone()).collect();
    let next: Vec<String> = added.iter().map(|column| column.next.clone()).collect();
    let all: Vec<String> = columns.iter().map(|name| name.to_owned()).collect();
    let further: Vec<String> = all
        .iter()
        .cloned()
        .chain(names.iter().map(|n| carried(n)))
        .collect();
    **left = around(left.as_ref().clone(), &all, &columns, &begin)?;
    let step = right.as_ref().clone();
    **right = around(step, &further, &columns, &next)?;
    let names = columns.iter().map(String::as_str).chain(names);
    cte.alias.columns = names
        .map(|name| sql::TableAliasColumnDef {
            name: Ident::with_quote('"', name),
            data_type: None,
        })
        .collect();
    Ok(cte)
}

/// A star over the query's own rows does not stand for the columns that are added to them.
fn write_out_stars(step: &mut Select, read: &str, columns: &[String]) -> Result<(), SqlError> {
    let is_alone = matches!(step.from.as_slice(), [only] if only.joins.is_empty());
    let is_read = |name: &ObjectName| matches!(name.0.as_slice(), [part] if part.as_ident().is_some_and(|name| quote(&fold(name)) == read));
    for item in std::mem::take(&mut step.projection) {
        match &item {
            SelectItem::Wildcard(_) if !is_alone => {
                let error = unsupported_feature("SELECT * over a join with SEARCH or CYCLE");
                return Err(error.with_hint("Write t.* for each relation."));
            }
            SelectItem::Wildcard(_) => {}
            SelectItem::QualifiedWildcard(Star::ObjectName(name), _) if is_read(name) => {}
            _ => {
                step.projection.push(item);
                continue;
            }
        }
        for name in columns {
            let column = parse_expr(&format!("{read}.{}", quote(name)))?;
            step.projection.push(SelectItem::UnnamedExpr(column));
        }
    }
    Ok(())
}

/// A column that a clause adds: its value in the first rows, and in those of a step.
struct AddedColumn {
    name: String,
    begin: String,
    next: String,
}

fn carried(name: &str) -> String {
    format!("last {name}")
}

fn row(first: &str, columns: &[String]) -> String {
    let columns = columns.iter().map(|name| format!("{ROWS}.{}", quote(name)));
    let mut fields: Vec<String> = columns.collect();
    if !first.is_empty() {
        fields.insert(0, first.to_owned());
    }
    format!("ROW({})", fields.join(", "))
}

fn ordered(search: &Search) -> AddedColumn {
    let Search {
        breadth_first,
        columns,
        set,
    } = search;
    let last = format!("{ROWS}.{}", quote(&carried(set)));
    let (begin, next) = if *breadth_first {
        (
            row("0::pg_catalog.int8", columns),
            row(&format!("({last}).f1 + 1"), columns),
        )
    } else {
        let key = row("", columns);
        (format!("ARRAY[{key}]"), format!("{last} || {key}"))
    };
    AddedColumn {
        name: set.clone(),
        begin,
        next,
    }
}

fn marked(cycle: &Cycle) -> [AddedColumn; 2] {
    let Cycle {
        columns,
        mark,
        value,
        default,
        path,
    } = cycle;
    let (key, last) = (
        row("", columns),
        format!("{ROWS}.{}", quote(&carried(path))),
    );
    [
        AddedColumn {
            name: mark.clone(),
            begin: default.clone(),
            next: format!("CASE WHEN {key} = ANY ({last}) THEN {value} ELSE {default} END"),
        },
        AddedColumn {
            name: path.clone(),
            begin: format!("ARRAY[{key}]"),
            next: format!("{last} || {key}"),
        },
    ]
}

fn check(wanted: &[String], columns: &[String], clause: &str) -> Result<(), SqlError> {
    match wanted.iter().find(|name| !columns.contains(name)) {
        None => Ok(()),
        Some(name) => {
            let message = format!("{clause} column \"{name}\" not in WITH query column list");
            Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
        }
    }
}

/// The names of the query's columns.
fn columns(cte: &Cte) -> Result<Vec<String>, SqlError> {
    let given = &cte.alias.columns;
    if !given.is_empty() {
        return Ok(given.iter().map(|column| fold(&column.name)).collect());
    }
    let mut first = cte.query.body.as_ref();
    while let SetExpr::SetOperation { left, .. } = first {
        first = left.as_ref();
    }
    let unknown = || {
        let what = "SEARCH or CYCLE for a WITH query whose columns have no names";
        unsupported_feature(what).with_hint("Write the names after that of the query: t (a, b).")
    };
    let SetExpr::Select(select) = first else {
        return Err(unknown());
    };
    let name = |item: &SelectItem| match item {
        SelectItem::UnnamedExpr(expr) => output_name(expr).ok_or_else(unknown),
        SelectItem::ExprWithAlias { alias, .. } => Ok(fold(alias)),
        _ => Err(unknown()),
    };
    select.projection.iter().map(name).collect()
}

/// The name or alias of the WITH query `table` in the FROM clause.
fn name_in_from(select: &Select, table: &str) -> Option<String> {
    let relations = select.from.iter().flat_map(|tree| {
        let joined = tree.joins.iter().map(|join| &join.relation);
        std::iter::once(&tree.relation).chain(joined)
    });
    relations.into_iter().find_map(|relation| match relation {
        TableFactor::Table { name, alias, .. } => {
            let [part] = name.0.as_slice() else {
                return None;
            };
            let is_it = part.as_ident().is_some_and(|ident| fold(ident) == table);
            let name = alias
                .as_ref()
                .map_or_else(|| table.to_owned(), |a| fold(&a.name));
            is_it.then(|| quote(&name))
        }
        _ => None,
    })
}

/// `SELECT columns, added FROM (body) AS rows (names)`
fn around(
    body: SetExpr,
    names: &[String],
    columns: &[String],
    added: &[String],
) -> Result<SetExpr, SqlError> {
    let names: Vec<String> = names.iter().map(|name| quote(name)).collect();
    let items = columns.iter().map(|name| format!("{ROWS}.{}", quote(name)));
    let items: Vec<String> = items.chain(added.iter().cloned()).collect();
    let text = format!(
        "SELECT {} FROM (SELECT 1) AS {ROWS} ({})",
        items.join(", "),
        names.join(", ")
    );
    let mut query: Query = *parse_generated_query(&text)?;
    if let SetExpr::Select(select) = query.body.as_mut()
        && let Some(tree) = select.from.first_mut()
        && let TableFactor::Derived { subquery, .. } = &mut tree.relation
    {
        *subquery.body = body;
    }
    Ok(*query.body)
}
