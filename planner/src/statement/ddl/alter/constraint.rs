//! ADD, VALIDATE and DROP CONSTRAINT.

use super::Draft;
use crate::session::SessionView;
use crate::statement::ddl::alter::default::forbid_null;
use crate::statement::ddl::rules::foreign_key::deferral;
use crate::statement::ddl::rules::key::remove_key;
use crate::statement::ddl::rules::{RuleDrafts, check_rules_known, dependents, more_rules};
use crate::statement::ddl::table::{KeyDraft, table_constraint};
use crate::statement::ddl::taken::taken_names;
use crate::statement::plan_stored_query;
use crate::statement::query::item_kind;
use crate::types::equality::check_index;
use catalog::item::keys_of;
use catalog::rules::{Deferral, Rule};
use catalog::{Catalog, Item, ItemKind, KeyConstraint, KeyConstraintKind};
use repr::{GlobalId, Notice, SqlError, SqlState};
use std::sync::Arc;
use syntax::ast::sql::ExcludeConstraint;
use syntax::ast::sql::{ConstraintUsingIndex, Ident, TableConstraint};
use syntax::ast::{ConstraintNotes, position};
use syntax::parse::fold;

pub(super) fn add_constraint(
    session: &SessionView<'_>,
    draft: &mut Draft,
    constraint: &TableConstraint,
    is_valid: bool,
    notes: &ConstraintNotes,
) -> Result<(), SqlError> {
    match constraint {
        TableConstraint::PrimaryKeyUsingIndex(using) => {
            return use_index(session, draft, using, true);
        }
        TableConstraint::UniqueUsingIndex(using) => return use_index(session, draft, using, false),
        TableConstraint::Exclude(_) if !is_valid => {
            let message = "EXCLUDE constraints cannot be marked NOT VALID";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        TableConstraint::Exclude(exclude) => return add_exclusion(session, draft, exclude),
        _ => {}
    }
    let mut rules = RuleDrafts::default();
    if rules.take_constraint(constraint) {
        rules.take_notes(notes);
        if !is_valid {
            rules.set_not_valid();
        }
        return add_rules(session, draft, &rules);
    }
    let key = table_constraint(constraint, &draft.table.columns)?;
    if !is_valid {
        let what = if key.kind.is_primary() {
            "PRIMARY KEY"
        } else {
            "UNIQUE"
        };
        let message = format!("{what} constraints cannot be marked NOT VALID");
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    add_key(session, draft, key)
}

fn add_exclusion(
    session: &SessionView<'_>,
    draft: &mut Draft,
    constraint: &ExcludeConstraint,
) -> Result<(), SqlError> {
    let (mut after, table) = (draft.catalog(session.catalog), draft.item.id);
    for (id, _) in &draft.broken {
        after.items.remove(id);
    }
    after.items.extend(
        draft
            .indexes
            .iter()
            .map(|index| Arc::new(index.item.clone())),
    );
    Arc::make_mut(&mut after.rules).set(table, std::mem::take(&mut draft.rules));
    after.next_id = draft.id().0;
    let index =
        crate::statement::ddl::exclusion::add_exclusion(session, &mut after, table, constraint)?;
    draft.indexes.push(index);
    draft.rules = after.rules.of(table).to_vec();
    Ok(())
}

/// Adds CHECK constraints, foreign keys and generated columns.
pub(super) fn add_rules(
    session: &SessionView<'_>,
    draft: &mut Draft,
    rules: &RuleDrafts<'_>,
) -> Result<(), SqlError> {
    if rules.is_empty() {
        return Ok(());
    }
    let mut catalog = draft.catalog(session.catalog);
    Arc::make_mut(&mut catalog.rules).set(draft.item.id, draft.rules.clone());
    let Some(item) = catalog.item(draft.item.id) else {
        return Ok(());
    };
    let rules = more_rules(session, &catalog, rules, item, draft.next_id)?;
    for rule in rules {
        if let Some((id, _)) = rule.constraint() {
            draft.next_id = draft.next_id.max(id.0 + 1);
        }
        draft.check_later(&rule);
        draft.rules.push(rule);
    }
    Ok(())
}

pub(super) fn validate_constraint(draft: &mut Draft, name: &Ident) -> Result<(), SqlError> {
    let wanted = fold(name);
    let table = &draft.item.name;
    let has_name = |rule: &&mut Rule| rule.constraint().is_some_and(|(_, name)| name == wanted);
    let Some(rule) = draft.rules.iter_mut().find(has_name) else {
        let mut keys = draft.table.keys.iter();
        let is_key = keys.any(|key| key.kind.is_constraint() && key.name == wanted);
        let error = if is_key {
            let message = format!(
                "constraint \"{wanted}\" of relation \"{table}\" is not a foreign key or check constraint"
            );
            SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
        } else {
            let message = format!("constraint \"{wanted}\" of relation \"{table}\" does not exist");
            SqlError::new(SqlState::UNDEFINED_OBJECT, message)
        };
        return Err(error.at(position(name.span)));
    };
    let validated = rule.validated();
    if std::mem::replace(rule, validated.clone()) != validated {
        draft.check_later(&validated);
    }
    Ok(())
}

/// Adds a PRIMARY KEY or UNIQUE constraint.
pub(super) fn add_key(
    session: &SessionView<'_>,
    draft: &mut Draft,
    key: KeyDraft,
) -> Result<(), SqlError> {
    let is_primary = key.kind.is_primary();
    if key.kind.is_deferrable() {
        check_rules_known(session, "DEFERRABLE")?;
    }
    let mut keys = draft.table.keys.iter();
    if is_primary && keys.any(|k| k.kind.is_primary()) {
        return Err(second_primary_key(draft));
    }
    for column in &key.columns {
        check_index(&draft.table.columns[*column].ty)?;
    }
    let mut taken = taken_names(session, draft.item.schema);
    // The names of keys that this statement has dropped are free again.
    let before = session.catalog.item(draft.item.id);
    let before = before.map(|item| keys_of(item)).unwrap_or_default();
    before.iter().for_each(|key| taken.release(&key.name));
    taken.extend(draft.table.keys.iter().map(|k| k.name.clone()));
    let name = match &key.name {
        Some(name) if taken.contains(name) => {
            let message = format!("relation \"{name}\" already exists");
            return Err(SqlError::new(SqlState::DUPLICATE_TABLE, message));
        }
        Some(name)
            if draft
                .rules
                .iter()
                .filter_map(Rule::constraint)
                .any(|(_, own)| own == name) =>
        {
            let table = &draft.item.name;
            let message = format!("constraint \"{name}\" for relation \"{table}\" already exists");
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
        }
        Some(name) => name.clone(),
        None => key.default_name(&draft.item.name, &draft.table.columns, &taken),
    };
    for column in key.columns.iter().filter(|_| is_primary) {
        forbid_null(draft, *column);
    }
    let id = draft.id();
    draft.table.keys.push(KeyConstraint {
        name,
        id,
        kind: key.kind,
        columns: key.columns,
    });
    Ok(())
}

/// USING INDEX: a UNIQUE index becomes a constraint, and gets its name.
fn use_index(
    session: &SessionView<'_>,
    draft: &mut Draft,
    using: &ConstraintUsingIndex,
    is_primary: bool,
) -> Result<(), SqlError> {
    let deferral = deferral(using.characteristics)?;
    if deferral != Deferral::NotDeferrable {
        check_rules_known(session, "DEFERRABLE")?;
    }
    let index = fold(&using.index_name);
    let refused = |sqlstate, message| {
        Err(SqlError::new(sqlstate, message).at(position(using.index_name.span)))
    };
    let Some(at) = draft.table.keys.iter().position(|key| key.name == index) else {
        let mut others = session.catalog.indexes_on(draft.item.id);
        return if others.any(|(item, _)| item.name == index) {
            refused(
                SqlState::WRONG_OBJECT_TYPE,
                format!("\"{index}\" is not a unique index"),
            )
        } else {
            refused(
                SqlState::UNDEFINED_OBJECT,
                format!("index \"{index}\" does not exist"),
            )
        };
    };
    let KeyConstraint { kind, columns, .. } = draft.table.keys[at].clone();
    if kind.is_constraint() {
        let message = format!("index \"{index}\" is already associated with a constraint");
        return refused(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message);
    }
    if columns.iter().any(|c| draft.table.columns[*c].is_hidden()) {
        let message = format!("index \"{index}\" contains expressions or a WHERE clause");
        let detail = "Cannot create a primary key or unique constraint using such an index.";
        return refused(SqlState::WRONG_OBJECT_TYPE, message)
            .map_err(|error| error.with_detail(detail));
    }
    let kind = match (kind, is_primary) {
        (KeyConstraintKind::IndexNulls, false) => KeyConstraintKind::UniqueNulls,
        (_, false) => KeyConstraintKind::Unique,
        (_, true) => KeyConstraintKind::Primary,
    };
    let mut keys = draft.table.keys.iter();
    if is_primary && keys.any(|key| key.kind.is_primary()) {
        return Err(second_primary_key(draft));
    }
    if let Some(name) = using.name.as_ref().map(fold).filter(|name| *name != index) {
        if taken_names(session, draft.item.schema).contains(&name) {
            return refused(
                SqlState::DUPLICATE_TABLE,
                format!("relation \"{name}\" already exists"),
            );
        }
        let message = format!(
            "ALTER TABLE / ADD CONSTRAINT USING INDEX will rename index \"{index}\" to \"{name}\""
        );
        draft.notices.push(Notice::plain(message));
        draft.table.keys[at].name = name;
    }
    draft.table.keys[at].kind = kind.checked(deferral);
    for column in columns.into_iter().filter(|_| is_primary) {
        forbid_null(draft, column);
    }
    Ok(())
}

pub(super) fn drop_constraint(
    session: &SessionView<'_>,
    draft: &mut Draft,
    name: &Ident,
    if_exists: bool,
    cascade: bool,
) -> Result<(), SqlError> {
    let wanted = fold(name);
    let has_name = |rule: &Rule| rule.constraint().is_some_and(|(_, name)| name == wanted);
    if let Some(at) = draft.rules.iter().position(has_name) {
        draft.rules.remove(at);
        return Ok(());
    }
    if let Some((index, _)) = session.catalog.exclusion_named(draft.item.id, &wanted) {
        draft.rules.retain(|rule| rule.index() != Some(index.id));
        draft.broken.push((index.id, wanted));
        return Ok(());
    }
    let mut keys = draft.table.keys.iter();
    let key = keys.find(|key| key.kind.is_constraint() && key.name == wanted);
    let Some(key) = key.map(|key| key.id) else {
        let message = format!(
            "constraint \"{wanted}\" of relation \"{}\" does not exist",
            draft.item.name
        );
        if !if_exists {
            return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message).at(position(name.span)));
        }
        let notice = Notice::plain(format!("{message}, skipping"));
        draft.notices.push(notice);
        return Ok(());
    };
    let needed = remove_keys(session, draft, &[key], None);
    check_dependents(
        session,
        draft,
        &format!("constraint {wanted}"),
        cascade,
        needed,
    )
}

/// Takes keys from the table, and the foreign keys that refer to them. Returns these as reasons not
/// to do it without CASCADE. `on`: what they depend on; otherwise, it is the index.
pub(super) fn remove_keys(
    session: &SessionView<'_>,
    draft: &mut Draft,
    keys: &[GlobalId],
    on: Option<&str>,
) -> Vec<String> {
    let mut needed = vec![];
    for id in keys {
        let name = draft.table.keys.iter().find(|key| key.id == *id);
        let name = name.map_or_else(String::new, |key| key.name.clone());
        remove_key(&mut draft.table, &mut draft.rules, *id);
        for (table, foreign) in dependents::referring(session, &[], &[*id]) {
            let is_this = |rule: &Rule| rule.constraint().is_some_and(|(id, _)| id == foreign.id);
            if table.id == draft.item.id && !draft.rules.iter().any(is_this) {
                // The statement has dropped it already.
                continue;
            }
            draft.rules.retain(|rule| !is_this(rule));
            let constraint = format!("constraint {} on table {}", foreign.name, table.name);
            needed.push(match on {
                Some(on) => format!("{constraint} depends on {on}"),
                None => format!("{constraint} depends on index {name}"),
            });
            draft.unlinked.push((foreign.id, constraint));
        }
    }
    needed
}

/// Finds the views that mean nothing without what was dropped: columns that only a key
/// determines may not stand beside a GROUP BY without it.
fn check_dependents(
    session: &SessionView<'_>,
    draft: &mut Draft,
    dropped: &str,
    cascade: bool,
    mut needed: Vec<String>,
) -> Result<(), SqlError> {
    let before = session.catalog;
    let after = draft.catalog(before);
    let broken: Vec<&Arc<Item>> = before
        .dependents_of(draft.item.id)
        .filter(|view| !is_planned(&after, view) && is_planned(before, view))
        .collect();
    let found = broken
        .into_iter()
        .map(|view| (view.id, depends(view, dropped, &draft.item)));
    let found: Vec<(GlobalId, String)> = found.collect();
    needed.extend(found.iter().map(|(_, reason)| reason.clone()));
    if !cascade && !needed.is_empty() {
        return Err(still_needed(dropped, &draft.item, &needed));
    }
    draft.broken.extend(found);
    Ok(())
}

impl Draft {
    /// Notes a new rule that existing rows have to satisfy, if they do.
    pub(super) fn check_later(&mut self, rule: &Rule) {
        match rule {
            Rule::Check(check) if !check.is_valid => {}
            Rule::ForeignKey(key) if !key.is_valid => {}
            Rule::ForeignKey(key) => self.references.push(key.clone()),
            Rule::Check(_) | Rule::Generated(_) => self.checked.push(rule.clone()),
            Rule::IndexPredicate { .. }
            | Rule::IndexOrder { .. }
            | Rule::Declared(_)
            | Rule::Domain { .. } => {}
        }
    }
}

/// The primary keys that a view needs: those that determine columns beside its GROUP BY.
pub fn keys_of_view(catalog: &Catalog, view: &Item) -> Vec<GlobalId> {
    let groups = |sql: &str| sql.to_uppercase().contains("GROUP");
    if !view.query_sql().is_some_and(groups) {
        return vec![];
    }
    let read = view.depends_on.iter().filter_map(|id| catalog.item(*id));
    let needed = read.filter_map(|item| {
        let ItemKind::Table(table) = &item.kind else {
            return None;
        };
        let primary = table.keys.iter().find(|key| key.kind.is_primary())?;
        let mut without = table.clone();
        without.keys.retain(|key| key.id != primary.id);
        let mut after = catalog.clone();
        after.items.put(Arc::new(Item {
            kind: ItemKind::Table(without),
            ..Item::clone(item)
        }));
        (!is_planned(&after, view)).then_some(primary.id)
    });
    needed.collect()
}

/// Whether the definition of a view can be planned.
pub(super) fn is_planned(catalog: &Catalog, item: &Item) -> bool {
    let is_planned = |sql| plan_stored_query(catalog, item.id, sql).is_ok();
    item.query_sql().is_none_or(is_planned)
}

/// `view v depends on column a of table t`.
pub(super) fn depends(view: &Item, part: &str, table: &Item) -> String {
    let (kind, name) = (item_kind(view).name(), &view.name);
    format!("{kind} {name} depends on {part} of table {}", table.name)
}

fn second_primary_key(draft: &Draft) -> SqlError {
    let table = &draft.item.name;
    let message = format!("multiple primary keys for table \"{table}\" are not allowed");
    SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message)
}

/// 2BP01: a part of a table cannot be dropped.
pub(super) fn still_needed(part: &str, table: &Item, details: &[String]) -> SqlError {
    let message = format!(
        "cannot drop {part} of table {} because other objects depend on it",
        table.name
    );
    SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
        .with_detail(details.join("\n"))
        .with_hint("Use DROP ... CASCADE to drop the dependent objects too.")
}
