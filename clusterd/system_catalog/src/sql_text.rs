//! SQL that creates an object again, as PostgreSQL prints it.

use super::object::{IndexInfo, Object};
use catalog::Item;
use plan::scalar::pretty::pretty;
use planner::statement::ddl::rules::foreign_key::deferral_words;
use planner::statement::ddl::table::key_words;
use planner::statement::definition::declared::IndexForm;
use syntax::name::quote;

/// `CREATE INDEX`. Indexes here are arrangements; to clients they are what orders and finds by
/// equality: btrees.
///
/// `pretty`: without parentheses that only a parser needs.
pub(super) fn index_definition(
    index: &IndexInfo<'_>,
    is_pretty: bool,
    with_schema: bool,
) -> String {
    let unique = if index.is_unique() { "UNIQUE " } else { "" };
    let schema = if with_schema {
        format!("{}.", quote(index.object.schema_name))
    } else {
        String::new()
    };
    let predicate =
        shown_predicate(index, is_pretty).map_or_else(String::new, |sql| format!(" WHERE {sql}"));
    format!(
        "CREATE {unique}INDEX {} ON {schema}{} {}{predicate}",
        quote(index.object.name),
        quote(&index.table.name),
        method_and_keys(index, is_pretty, &[])
    )
}

fn shown_predicate(index: &IndexInfo<'_>, is_pretty: bool) -> Option<String> {
    let sql = index.predicate.as_ref()?;
    Some(if is_pretty { pretty(sql) } else { sql.clone() })
}

/// `USING gist (a WITH =)`, with the included columns and the parameters.
fn method_and_keys(
    index: &IndexInfo<'_>,
    is_pretty: bool,
    operators: &[catalog::exclusion::ExclusionOperator],
) -> String {
    let IndexForm {
        method,
        classes,
        included,
        parameters,
        is_unique: _,
        exclusion: _,
    } = &index.form;
    let equal_nulls = index.key.is_some_and(|key| key.kind.nulls_are_equal());
    let mut rest = String::new();
    let columns = index.table.columns().unwrap_or_default();
    let names = included.iter().filter_map(|column| columns.get(*column));
    let names: Vec<String> = names.map(|column| quote(&column.name)).collect();
    if !names.is_empty() {
        rest.push_str(&format!(" INCLUDE ({})", names.join(", ")));
    }
    if equal_nulls {
        rest.push_str(" NULLS NOT DISTINCT");
    }
    if !parameters.is_empty() {
        let each = parameters
            .iter()
            .map(|parameter| match parameter.split_once('=') {
                Some((name, value)) if value.starts_with(|c: char| c.is_ascii_digit()) => {
                    format!("{name}='{value}'")
                }
                _ => parameter.clone(),
            });
        let each: Vec<String> = each.collect();
        rest.push_str(&format!(" WITH ({})", each.join(", ")));
    }
    let keys = index.keys.iter().enumerate();
    let keys = keys.map(|(i, (_, sql))| {
        let order = match index.order.get(i) {
            None | Some(0) => "",
            Some(1) => " DESC NULLS LAST",
            Some(2) => " NULLS FIRST",
            Some(_) => " DESC",
        };
        let class = classes.get(i).filter(|class| !class.is_empty());
        let class = class.map_or_else(String::new, |class| format!(" {class}"));
        let operator = operators
            .get(i)
            .map_or_else(String::new, |of| format!(" WITH {}", of.symbol()));
        format!("{}{class}{order}{operator}", shown_key(sql, is_pretty))
    });
    let keys: Vec<String> = keys.collect();
    format!("USING {method} ({}){rest}", keys.join(", "))
}

/// A key of an index; the parentheses around an operator stay.
pub(super) fn shown_key(sql: &str, is_pretty: bool) -> String {
    match sql.strip_prefix('(').and_then(|s| s.strip_suffix(')')) {
        _ if !is_pretty => sql.to_owned(),
        Some(inside) => format!("({})", pretty(inside)),
        None => pretty(sql),
    }
}

/// `PRIMARY KEY (a, b)`.
pub(super) fn constraint_definition(index: &IndexInfo<'_>, is_pretty: bool) -> Option<String> {
    if let Some(exclusion) = index.form.exclusion {
        let keys = method_and_keys(index, is_pretty, &exclusion.operators);
        let predicate = shown_predicate(index, is_pretty)
            .map_or_else(String::new, |sql| format!(" WHERE ({sql})"));
        return Some(format!(
            "EXCLUDE {keys}{predicate}{}",
            deferral_words(exclusion.deferral)
        ));
    }
    let kind = index.constraint()?.kind;
    let (words, deferral) = (key_words(kind), deferral_words(kind.deferral()));
    let keys: Vec<&str> = index.keys.iter().map(|(_, sql)| sql.as_str()).collect();
    Some(format!("{words} ({}){deferral}", keys.join(", ")))
}

/// The query of a view or materialized view.
pub(super) fn view_definition(item: &Item) -> Option<String> {
    item.query_sql().map(|sql| format!("{sql};"))
}

/// The rule that PostgreSQL says a view is.
pub(super) fn rule_definition(object: &Object<'_>, item: &Item) -> Option<String> {
    let (schema, name) = (quote(object.schema_name), quote(object.name));
    Some(format!(
        "CREATE RULE \"_RETURN\" AS\n    ON SELECT TO {schema}.{name} DO INSTEAD {}",
        view_definition(item)?
    ))
}
