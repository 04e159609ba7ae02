//! How the text of a definition keeps its meaning when what it reads gets more columns: stars,
//! NATURAL and names without a relation are written out, as in PostgreSQL's `pg_get_viewdef`.

use crate::query::{Ctx, NameScope, NameUse, NaturalUse, QueryContext};
use crate::scope::Scope;
use syntax::ast::position;
use syntax::ast::sql::{Ident, Spanned, TableFactor, WildcardAdditionalOptions};
use syntax::name::quote;

/// The columns that a star stands for. One that no text means leaves the star as it is.
pub(crate) fn keep_columns(
    qcx: &QueryContext<'_>,
    scope: &Scope,
    columns: &[usize],
    start: usize,
    star: &WildcardAdditionalOptions,
) {
    if qcx.rewritten.is_none() || start == 0 || columns.is_empty() {
        return;
    }
    let texts: Option<Vec<String>> = columns.iter().map(|c| scope.text_of(*c, false)).collect();
    if let Some(texts) = texts {
        let span = star.wildcard_token.0.span;
        let columns = texts.join(", ");
        let (end, full_name) = match span.end.column.saturating_sub(span.start.column) {
            0 | 1 => (position(span) + 1, columns),
            // The word TABLE stands there.
            _ => (span.end.column as usize, format!("SELECT {columns} FROM")),
        };
        qcx.uses.borrow_mut().push(NameUse {
            start,
            end,
            full_name,
        });
    }
}

/// The column that a name without a relation means, where another relation could get one of that
/// name.
pub(crate) fn keep_column(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    place: NameScope<'_>,
    column: usize,
    ident: &Ident,
) {
    let start = position(ident.span);
    let scope = place.ctx.scope;
    let alone = place.level == 0 && !scope.has_several_relations();
    if qcx.rewritten.is_none() || start == 0 || alone {
        return;
    }
    // A nearer relation of the same name hides the one that is meant, unless the schema tells them
    // apart.
    let mut is_hidden = false;
    if let Some(relation) = &scope.columns[column].relation {
        let nearer = || ctx.places().take_while(|p| p.level < place.level);
        let hides = |schema: Option<&str>| {
            nearer().any(|p| !p.ctx.scope.of_relation(schema, &relation.name).is_empty())
        };
        is_hidden = hides(None);
        let schema = relation.schema.as_deref();
        if is_hidden && schema.is_none_or(|schema| hides(Some(schema))) {
            return;
        }
    }
    if let Some(full_name) = scope.text_of(column, is_hidden) {
        qcx.uses.borrow_mut().push(NameUse {
            start,
            end: ident.span.end.column as usize,
            full_name,
        });
    }
}

/// The columns that a NATURAL join compares.
pub(crate) fn keep_natural(
    qcx: &QueryContext<'_>,
    joined: &TableFactor,
    names: &[(String, usize)],
) {
    if qcx.rewritten.is_none() {
        return;
    }
    let Some((start, end)) = place_of(joined) else {
        return;
    };
    let names: Vec<String> = names.iter().map(|(name, _)| quote(name)).collect();
    let condition = if names.is_empty() {
        "ON true".to_owned()
    } else {
        format!("USING ({})", names.join(", "))
    };
    qcx.naturals.borrow_mut().push(NaturalUse {
        start,
        end,
        condition,
    });
}

/// The first character of a FROM item's name or query and the one after the item; none where the
/// library does not tell.
fn place_of(item: &TableFactor) -> Option<(usize, usize)> {
    let (start, alias, end) = match item {
        TableFactor::Table {
            name,
            alias,
            args: None,
            ..
        } => {
            let span = name.span();
            (span, alias, Some(span.end.column as usize))
        }
        TableFactor::Table { name, alias, .. } | TableFactor::Function { name, alias, .. } => {
            (name.span(), alias, None)
        }
        TableFactor::Derived {
            subquery, alias, ..
        } => (subquery.span(), alias, None),
        _ => return None,
    };
    let end = match alias {
        Some(alias) if alias.columns.is_empty() => alias.name.span.end.column as usize,
        Some(_) => return None,
        None => end?,
    };
    Some((position(start), end)).filter(|(start, _)| *start > 0)
}
