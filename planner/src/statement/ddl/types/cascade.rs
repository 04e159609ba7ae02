//! DROP ... CASCADE of types: the columns and the types that are made of them go, too, and the
//! defaults that name them.

use super::usage::{has_name, is_of_type, text_of_rule, texts_of};
use crate::plans::{AlterPlan, DdlPlan, Plan};
use crate::statement::StatementContext;
use crate::statement::ddl::alter::alter_actions;
use crate::types::declared::full_name;
use catalog::types::UserType;
use catalog::{ItemKind, Schema};
use repr::{GlobalId, Notice, SqlError};
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::ast::sql::Ident;
use syntax::ast::{AlterAction, ConstraintNotes, ObjectKind};
use syntax::error::unsupported_feature;
use syntax::name::quote;

/// The changes to make before the types are dropped.
#[derive(Default)]
pub(super) struct Cascade {
    /// Tables that lose columns or defaults.
    pub tables: Vec<AlterPlan>,
    /// Objects that no longer use the types after these changes.
    pub freed: Vec<GlobalId>,
}

/// Adds the types that are made of these, and plans to drop the columns of all of them.
pub(super) fn cascade(
    scx: &StatementContext<'_>,
    types: &mut Vec<GlobalId>,
    notices: &mut Vec<Notice>,
) -> Result<Cascade, SqlError> {
    let catalog = scx.session.catalog;
    let mut tell = |what: String| {
        let message = format!("drop cascades to {what}");
        notices.push(Notice::plain(message));
    };
    let is_made_of =
        |ty: &UserType, types: &[GlobalId]| types.iter().any(|below| ty.is_made_of(*below));
    let next = |types: &[GlobalId]| {
        let mut others = catalog.types.iter().filter(|ty| !types.contains(&ty.id));
        others.find(|ty| is_made_of(ty, types))
    };
    while let Some(ty) = next(types) {
        // PostgreSQL would take the attribute away.
        if ty.as_composite().is_some() {
            let name = quote(&ty.name);
            return Err(unsupported_feature(format!(
                "dropping a type together with the attributes of composite type {name}"
            ))
            .with_hint("Use ALTER TYPE ... DROP ATTRIBUTE, or drop the composite type first."));
        }
        tell(format!("type {}", quote(&ty.name)));
        types.push(ty.id);
    }
    let dropped = types.iter().filter_map(|id| catalog.types.get(*id));
    let dropped: Vec<_> = dropped.collect();
    let names: Vec<String> = dropped.iter().map(|ty| full_name(catalog, ty)).collect();
    let names_one = |text: &str| names.iter().any(|name| has_name(text, name));
    // Another database may have a type with the same full name.
    let database = |schema| {
        catalog
            .schemas
            .get(&schema)
            .map(|schema: &Arc<Schema>| schema.database)
    };
    let is_near = |schema| {
        dropped
            .iter()
            .any(|ty| database(ty.schema) == database(schema))
    };
    let (mut cascade, mut touched) = (Cascade::default(), BTreeSet::new());
    for item in catalog.items.values().filter(|item| is_near(item.schema)) {
        let ItemKind::Table(table) = &item.kind else {
            continue;
        };
        let rules = catalog.rules.of(item.id);
        let mut actions = vec![];
        for (at, column) in table.columns.iter().enumerate() {
            if dropped.iter().any(|ty| is_of_type(ty, at, column, rules)) {
                let (name, table) = (quote(&column.name), quote(&item.name));
                tell(format!("column {name} of table {table}"));
                actions.push(AlterAction::DropColumn {
                    name: Ident::with_quote('"', &column.name),
                    if_exists: false,
                    cascade: true,
                });
            } else if table
                .defaults
                .iter()
                .any(|d| d.column == at && names_one(&d.sql))
            {
                let (name, table) = (quote(&column.name), quote(&item.name));
                tell(format!("default value for column {name} of table {table}"));
                actions.push(AlterAction::SetDefault {
                    column: Ident::with_quote('"', &column.name),
                    value: None,
                });
            }
        }
        if actions.is_empty() {
            continue;
        }
        let notes = ConstraintNotes::default();
        let Plan::Ddl(DdlPlan::Alter(alter)) =
            alter_actions(scx, item, ObjectKind::Table, &actions, &notes)?
        else {
            continue;
        };
        let views = alter.drop.iter().flat_map(|drop| &drop.ids).copied();
        let views: Vec<GlobalId> = views.collect();
        let changed = alter.updates.iter().map(|item| item.id);
        // Each change is planned without the others, so they must not meet.
        let mut all = changed.chain(views.iter().copied());
        if !all.all(|id| touched.insert(id)) {
            return Err(
                unsupported_feature("dropping columns of tables that a view joins")
                    .with_hint("Drop the view first."),
            );
        }
        let rules = alter.rules.as_deref().unwrap_or(rules);
        let texts = alter.updates.iter().flat_map(texts_of);
        let mut texts = texts.chain(rules.iter().filter_map(text_of_rule));
        if !texts.any(names_one) {
            cascade.freed.push(item.id);
        }
        cascade.freed.extend(views);
        cascade.tables.push(alter);
    }
    Ok(cascade)
}
