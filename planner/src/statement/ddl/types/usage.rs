//! The objects that use a type and so prevent dropping it.

use crate::session::SessionView;
use crate::statement::ddl::function::Affected;
use crate::statement::ddl::function::callers::callers;
use crate::statement::query::item_kind;
use crate::types::declared::full_name;
use catalog::rules::{CheckRule, GeneratedColumn, Rule};
use catalog::types::UserType;
use catalog::{Catalog, Column, Item, ItemKind, Schema};
use repr::{GlobalId, SqlError, SqlState};
use std::sync::Arc;
use syntax::error::unsupported_feature;
use syntax::name::quote;
use syntax::parse::token_places;

/// The texts of an item's definition.
pub(crate) fn texts_of(item: &Item) -> Vec<&str> {
    match &item.kind {
        ItemKind::Table(table) => table.defaults.iter().map(|d| d.sql.as_str()).collect(),
        ItemKind::View(view) => vec![&view.query_sql],
        ItemKind::MaterializedView(view) => vec![&view.query_sql],
        ItemKind::Index(index) => index.keys.iter().map(|key| key.sql.as_str()).collect(),
        ItemKind::Source(_) | ItemKind::Sink(_) | ItemKind::Sequence(_) => vec![],
    }
}

/// The text of a table's rule.
pub(crate) fn text_of_rule(rule: &Rule) -> Option<&str> {
    match rule {
        Rule::Check(CheckRule { sql, .. })
        | Rule::Generated(GeneratedColumn { sql, .. })
        | Rule::IndexPredicate { sql, .. } => Some(sql),
        Rule::ForeignKey(_) | Rule::Domain { .. } | Rule::IndexOrder { .. } | Rule::Declared(_) => {
            None
        }
    }
}

/// The texts of a type's definition.
pub(crate) fn texts_of_type(ty: &UserType) -> Vec<&str> {
    let Some(domain) = ty.as_domain() else {
        return vec![];
    };
    let checks = domain.checks.iter().map(|check| check.sql.as_str());
    checks.chain(domain.default.as_deref()).collect()
}

/// Whether a full name stands in a text, and not in a string or comment, or as a part of a longer
/// one.
pub(crate) fn has_name(text: &str, name: &str) -> bool {
    let goes_on = |c: char| c.is_alphanumeric() || matches!(c, '_' | '$' | '.');
    if !text.contains(name) {
        return false;
    }
    // A text that cannot be read may well use the name.
    let tokens = token_places(text).ok();
    let begins_token = |at: usize| {
        let place = text[..at].chars().count() + 1;
        tokens
            .as_ref()
            .is_none_or(|tokens| tokens.contains_key(&place))
    };
    let is_whole = |at: usize| {
        let before = text[..at].chars().next_back();
        let after = text[at + name.len()..].chars().next();
        begins_token(at) && !before.is_some_and(goes_on) && !after.is_some_and(goes_on)
    };
    text.match_indices(name).any(|(at, _)| is_whole(at))
}

/// Whether a column of a table with these rules has the type, or one that is made of it.
pub(super) fn is_of_type(ty: &UserType, at: usize, column: &Column, rules: &[Rule]) -> bool {
    let has_domain = |rule: &Rule| rule.domain() == Some((at, ty.id));
    !column.is_dropped() && (column.ty.mentions(ty.id.oid()) || rules.iter().any(has_domain))
}

/// The objects that use a type, described in PostgreSQL's words.
pub(super) fn users(catalog: &Catalog, ty: &UserType) -> Vec<(GlobalId, String)> {
    let name = full_name(catalog, ty);
    // Another database may have a type with the same full name.
    let database = |schema| {
        catalog
            .schemas
            .get(&schema)
            .map(|s: &Arc<Schema>| s.database)
    };
    let is_near = |schema| database(schema) == database(ty.schema);
    let mut found = vec![];
    for item in catalog.items.values().filter(|i| is_near(i.schema)) {
        let what = format!("{} {}", item_kind(item).name(), quote(&item.name));
        let rules = catalog.rules.of(item.id);
        let columns = item.columns().unwrap_or_default().iter().enumerate();
        let is_table = matches!(item.kind, ItemKind::Table(_));
        let own = columns.filter(|(at, column)| is_of_type(ty, *at, column, rules));
        let own: Vec<_> = own.collect();
        if is_table {
            let own = own.iter().map(|(_, column)| {
                let column = quote(&column.name);
                (item.id, format!("column {column} of {what}"))
            });
            found.extend(own);
        }
        let names_it = |text: &str| has_name(text, &name);
        let in_text = texts_of(item).into_iter().any(names_it)
            || rules.iter().filter_map(text_of_rule).any(names_it);
        // A default of such a column is not another reason.
        if in_text && own.is_empty() || !is_table && !own.is_empty() {
            found.push((item.id, what));
        }
    }
    let callers = callers(catalog, &Affected::by(catalog, [ty.id]))
        .into_iter()
        .filter(|(_, of)| of.objects.contains(&ty.id));
    found.extend(callers.map(|(caller, _)| (caller.object(), caller.name(catalog))));
    let others = catalog.types.iter().filter(|other| other.id != ty.id);
    for other in others.filter(|other| is_near(other.schema)) {
        if other.is_made_of(ty.id)
            || texts_of_type(other)
                .iter()
                .any(|text| has_name(text, &name))
        {
            found.push((other.id, format!("type {}", quote(&other.name))));
        }
    }
    found
}

/// Refuses to drop types that something else than `dropped` uses.
pub(crate) fn check_types_unused(
    session: &SessionView<'_>,
    types: &[GlobalId],
    dropped: &[GlobalId],
    cascade: bool,
) -> Result<(), SqlError> {
    let catalog = session.catalog;
    for ty in types.iter().filter_map(|id| catalog.types.get(*id)) {
        let users = users(catalog, ty);
        let users = users
            .into_iter()
            .filter(|(id, _)| !dropped.contains(id) && !types.contains(id));
        let what = format!("type {}", quote(&ty.name));
        let reasons = users.map(|(_, user)| format!("{user} depends on {what}"));
        let reasons: Vec<String> = reasons.collect();
        if reasons.is_empty() {
            continue;
        }
        let error = if cascade {
            unsupported_feature("dropping a type together with these objects")
                .with_hint("Drop what uses it, and then the type.")
        } else {
            let message = format!("cannot drop {what} because other objects depend on it");
            SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                .with_hint("Use DROP ... CASCADE to drop the dependent objects too.")
        };
        return Err(error.with_detail(reasons.join("\n")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_not_found_in_longer_ones() {
        assert!(has_name("'a'::public.status", "public.status"));
        assert!(has_name(
            "a -- it's\n, \"it's\", E'\\'', b::public.status",
            "public.status"
        ));
        assert!(has_name(
            "x = ANY ('{a}'::public.status[])",
            "public.status"
        ));
        for other in [
            "public.status_log",
            "my_public.status",
            "a.public.status",
            "'see public.status there'",
            "",
        ] {
            assert!(!has_name(other, "public.status"), "{other}");
        }
    }
}
