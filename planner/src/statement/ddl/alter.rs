//! ALTER of relations, schemas and databases.
//!
//! ALTER TABLE makes several changes at once: each is a function over a `Draft`, in a file of this
//! folder. They run in PostgreSQL's order, not in that of the text, so that a constraint can name a
//! column that the same statement adds. The plan lists the constraints to check on existing rows
//! when it runs.

mod column;
pub mod constraint;
mod default;
mod identity;
pub(super) mod index;
pub(super) mod names;
pub(crate) mod owner;
mod recheck;
pub(crate) mod rename;
mod retype;
pub mod upstream;

use self::names::with_new_texts;
use super::policy::options::altered_security;
use super::trigger::set_enabled;
use super::ttl::{alter_ttl, check_column_stays, is_ttl_option};
use crate::hir::HirScalar;
use crate::names::Relation;
use crate::plans::AlterLocking;
use crate::plans::{
    AddedColumn, AlterPlan, CreateIndexPlan, DdlPlan, DropPlan, Plan, SequenceChanges,
};
use crate::session::SessionView;
use crate::statement::connector::ingest::alter::add_columns;
use crate::statement::connector::sink::{alter_sink, check_key_stays, check_view_keys_stay};
use crate::statement::ddl::drop::drop_cascade;
use crate::statement::ddl::rules::{check_rules_known, dependents};
use crate::statement::ddl::temporary::check_defaults_last;
use crate::statement::definition::declared::change_parameters;
use crate::statement::query::{item_kind, item_of_kind};
use crate::statement::rights::name_of;
use crate::statement::volatile_calls::of_new_columns;
use crate::statement::{RowRules, StatementContext};
use catalog::lock_mode::LockMode;
use catalog::rules::{ForeignKey, Rule};
use catalog::security::RelationSecurity;
use catalog::triggers::{Enabled, Trigger};
use catalog::{Catalog, Item, ItemKind, Table};
use plan::ScalarExpr;
use repr::{GlobalId, Notice, SqlError, SqlState};
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::ast::NamedTriggers;
use syntax::ast::sql::{Ident, TableConstraint};
use syntax::ast::{Alter, AlterAction, Change, ConstraintNotes, ObjectKind, position};
use syntax::error::unsupported_feature;
use syntax::name::Name;
use syntax::parse::fold;

/// A table while it is being changed.
struct Draft {
    item: Item,
    table: Table,
    /// The next free id.
    next_id: u64,
    /// As in [`AlterPlan`].
    not_null: BTreeSet<usize>,
    rules: Vec<Rule>,
    /// The new entries of `rules`, which existing rows must satisfy.
    checked: Vec<Rule>,
    /// The same for foreign keys.
    references: Vec<ForeignKey>,
    /// The indexes of new EXCLUDE constraints.
    indexes: Vec<CreateIndexPlan>,
    /// Foreign keys of other tables that refer to a key which the table loses, with their names.
    unlinked: Vec<(GlobalId, String)>,
    added: Vec<AddedColumn>,
    /// The defaults of new columns that call sequences.
    called: Vec<HirScalar>,
    retyped: Vec<(usize, ScalarExpr)>,
    /// Columns that were given a type.
    typed: BTreeSet<usize>,
    /// A column was dropped.
    has_other_columns: bool,
    /// Views, policies and triggers that cannot exist without what was dropped, each with the reason.
    broken: Vec<(GlobalId, String)>,
    sequences: SequenceChanges,
    notices: Vec<Notice>,
    locking: AlterLocking,
    security: Option<RelationSecurity>,
    triggers: Vec<Arc<Trigger>>,
}

impl Draft {
    /// The stored default of a column.
    fn default_of(&self, column: usize) -> Option<&str> {
        let mut defaults = self.table.defaults.iter();
        let found = defaults.find(|default| default.column == column);
        found.map(|default| default.sql.as_str())
    }

    /// The position of a column.
    fn column(&self, ident: &Ident) -> Result<usize, SqlError> {
        let name = fold(ident);
        let found = self.table.columns.iter().position(|c| c.name == name);
        found.ok_or_else(|| {
            let message = format!(
                "column \"{name}\" of relation \"{}\" does not exist",
                self.item.name
            );
            SqlError::new(SqlState::UNDEFINED_COLUMN, message).at(position(ident.span))
        })
    }

    /// The catalog with the table as it is now.
    fn catalog(&self, before: &Catalog) -> Catalog {
        let mut item = self.item.clone();
        item.kind = ItemKind::Table(self.table.clone());
        let mut after = Catalog::clone(before);
        after.items.put(Arc::new(item));
        after
    }

    fn id(&mut self) -> GlobalId {
        self.next_id += 1;
        GlobalId(self.next_id - 1)
    }
}

/// When PostgreSQL makes a change that is written beside others.
fn pass(action: &AlterAction) -> u8 {
    match action {
        AlterAction::DropConstraint { .. }
        | AlterAction::DropColumn { .. }
        | AlterAction::DropIdentity { .. }
        | AlterAction::DropExpression { .. }
        | AlterAction::SetDefault { value: None, .. }
        | AlterAction::SetNotNull {
            not_null: false, ..
        } => 0,
        AlterAction::SetType { .. } => 1,
        AlterAction::AddColumn { .. } => 2,
        AlterAction::SetNotNull { not_null: true, .. } => 3,
        AlterAction::AddConstraint { constraint, .. } => match **constraint {
            // A foreign key may refer to a key that the same statement adds.
            TableConstraint::ForeignKey(_) => 5,
            _ => 4,
        },
        AlterAction::SetDefault { value: Some(_), .. }
        | AlterAction::AddIdentity { .. }
        | AlterAction::SetIdentity { .. } => 5,
        AlterAction::ValidateConstraint(_)
        | AlterAction::Owner(_)
        | AlterAction::EnableRowSecurity(_)
        | AlterAction::ForceRowSecurity(_)
        | AlterAction::Storage
        | AlterAction::Parameters { .. }
        | AlterAction::Triggers { .. }
        | AlterAction::Unsupported(_) => 6,
    }
}

pub(crate) fn alter(scx: &StatementContext<'_>, alter: &Alter) -> Result<Plan, SqlError> {
    let name = Name::new(&alter.name)?;
    match (alter.kind, &alter.change) {
        (ObjectKind::Schema, Change::Actions(actions)) => {
            owner::give_schema(scx.session, &name, actions)
        }
        (ObjectKind::Database | ObjectKind::Cluster, Change::Actions(actions)) => {
            owner::give_shared(scx.session, alter.kind, &name, actions)
        }
        (_, _) => {
            let Some(item) = altered(scx.session, &name, alter.kind, alter.if_exists)? else {
                return Ok(skipped(alter.kind, &name));
            };
            match &alter.change {
                Change::RenameColumn { from, to } => {
                    rename::rename_column(scx.session, item, alter.kind, from, to)
                }
                Change::RenameConstraint { from, to } => {
                    rename::rename_constraint(scx.session, item, alter.kind, from, to)
                }
                Change::Sink(change) => alter_sink(scx.session, item, change),
                Change::SetSchema(schema) => {
                    owner::set_schema(scx.session, item, alter.kind, schema)
                }
                Change::Actions(actions) => {
                    alter_actions(scx, item, alter.kind, actions, &alter.notes)
                }
            }
        }
    }
}

/// The relation that a name means. ALTER TABLE takes any kind, as in PostgreSQL. `None`: there
/// is none, and that is no error.
pub(super) fn altered<'a>(
    session: &'a SessionView<'_>,
    name: &Name,
    kind: ObjectKind,
    if_exists: bool,
) -> Result<Option<&'a Arc<Item>>, SqlError> {
    let found = match session.find(name) {
        Err(error) if if_exists && error.sqlstate == SqlState::INVALID_SCHEMA_NAME => None,
        found => found?,
    };
    match found {
        None if if_exists => Ok(None),
        None => Err(SqlError::relation_not_found(&name.to_string()).at(name.position)),
        Some(Relation::Item(item)) if kind == ObjectKind::Table || item_kind(item) == kind => {
            // Also if it turns out that there is nothing to do.
            (session.guard()?).check_owner(catalog::Subject::Item(item.id))?;
            Ok(Some(item))
        }
        Some(_) => item_of_kind(session, name, kind).map(Some),
    }
}

pub(super) fn alter_actions(
    scx: &StatementContext<'_>,
    item: &Arc<Item>,
    kind: ObjectKind,
    actions: &[AlterAction],
    notes: &ConstraintNotes,
) -> Result<Plan, SqlError> {
    let ItemKind::Table(table) = &item.kind else {
        return alter_other(scx.session, item, kind, actions);
    };
    if let Some(plan) = add_columns(scx.session, item, actions)? {
        return Ok(plan);
    }
    if !actions.iter().all(|a| {
        matches!(
            a,
            AlterAction::Owner(_)
                | AlterAction::EnableRowSecurity(_)
                | AlterAction::ForceRowSecurity(_)
        ) || is_of_ttl(a)
    }) {
        crate::statement::connector::ingest::check_not_upstream(scx.session.catalog, item)?;
    }
    let mut draft = draft(scx.session, item, table);
    draft.locking = locking_of(actions);
    draft.security = altered_security(scx.session, item, actions, &mut draft.notices)?;
    let mut ordered: Vec<&AlterAction> = actions.iter().collect();
    ordered.sort_by_key(|action| pass(action));
    for action in ordered {
        alter_action(scx, &mut draft, action, notes)?;
    }
    finish_draft(scx.session, draft, kind, None)
}

fn is_of_ttl(action: &AlterAction) -> bool {
    matches!(action, AlterAction::Parameters { options, .. } if options.iter().all(is_ttl_option))
}

/// The lock for these actions. `Exclusive` stands for PostgreSQL's weaker modes: every change of a
/// table gives it a new version, which would fail the transactions that have locked its rows.
fn locking_of(actions: &[AlterAction]) -> AlterLocking {
    let validates = |action: &AlterAction| matches!(action, AlterAction::ValidateConstraint(_));
    let adds_foreign_key = |action: &AlterAction| {
        matches!(action, AlterAction::AddConstraint { constraint, .. }
            if matches!(**constraint, TableConstraint::ForeignKey(_)))
    };
    if actions.iter().all(validates) {
        AlterLocking::BesideWriters
    } else if actions
        .iter()
        .all(|action| validates(action) || adds_foreign_key(action))
    {
        AlterLocking::First(LockMode::Exclusive)
    } else {
        AlterLocking::First(LockMode::AccessExclusive)
    }
}

fn draft(session: &SessionView<'_>, item: &Item, table: &Table) -> Draft {
    Draft {
        item: item.clone(),
        table: table.clone(),
        next_id: session.catalog.next_id,
        not_null: BTreeSet::new(),
        rules: session.catalog.rules.of(item.id).to_vec(),
        checked: vec![],
        references: vec![],
        indexes: vec![],
        unlinked: vec![],
        added: vec![],
        called: vec![],
        retyped: vec![],
        typed: BTreeSet::new(),
        has_other_columns: false,
        locking: AlterLocking::First(LockMode::AccessExclusive),
        broken: vec![],
        security: None,
        triggers: session.catalog.triggers_of(item.id).to_vec(),
        sequences: SequenceChanges::default(),
        notices: vec![],
    }
}

fn alter_action(
    scx: &StatementContext<'_>,
    draft: &mut Draft,
    action: &AlterAction,
    notes: &ConstraintNotes,
) -> Result<(), SqlError> {
    match action {
        AlterAction::AddConstraint {
            constraint,
            is_valid,
        } => constraint::add_constraint(scx.session, draft, constraint, *is_valid, notes),
        AlterAction::ValidateConstraint(name) => constraint::validate_constraint(draft, name),
        AlterAction::DropConstraint {
            name,
            if_exists,
            cascade,
        } => constraint::drop_constraint(scx.session, draft, name, *if_exists, *cascade),
        AlterAction::SetDefault { column, value } => {
            default::set_default(scx.session, draft, column, value.as_deref())
        }
        AlterAction::SetNotNull { column, not_null } => {
            default::set_not_null(scx.session, draft, column, *not_null)
        }
        AlterAction::Owner(owner) => {
            draft.item.owner = owner::owner_named(scx.session, owner)?;
            Ok(())
        }
        AlterAction::Storage => Ok(()),
        // The draft has them already.
        AlterAction::EnableRowSecurity(_) | AlterAction::ForceRowSecurity(_) => Ok(()),
        AlterAction::Parameters { options, resets } => {
            check_rules_known(scx.session, "a storage parameter")?;
            let item = Item {
                kind: ItemKind::Table(draft.table.clone()),
                ..draft.item.clone()
            };
            alter_ttl(
                scx.session,
                &item,
                &mut draft.rules,
                options,
                *resets,
                &mut draft.notices,
            )?;
            let others = Vec::from_iter(
                options
                    .iter()
                    .filter(|option| !is_ttl_option(option))
                    .cloned(),
            );
            change_parameters(&mut draft.rules, &others, *resets)
        }
        AlterAction::Triggers { named, enabled } => {
            if *named == NamedTriggers::All && *enabled != Enabled::OnOrigin {
                check_has_no_foreign_keys(scx.session, draft)?;
            }
            set_enabled(&mut draft.triggers, &draft.item.name, named, *enabled)
        }
        AlterAction::AddColumn {
            column,
            if_not_exists,
            end,
        } => {
            let equal_nulls = notes.equal_nulls.iter();
            let own = position(column.name.span)..*end;
            let equal_nulls = equal_nulls.filter(|place| own.contains(place)).count() > 0;
            column::add_column(
                scx.session,
                draft,
                column,
                *if_not_exists,
                equal_nulls,
                notes,
            )
        }
        AlterAction::DropColumn {
            name,
            if_exists,
            cascade,
        } => column::drop_column(scx.session, draft, name, *if_exists, *cascade),
        AlterAction::SetType {
            column,
            ty,
            collation,
            using,
        } => {
            retype::set_type(scx, draft, column, ty, using.as_deref())?;
            draft.set_collation(scx.session, column, collation.as_ref())
        }
        AlterAction::AddIdentity {
            column,
            identity,
            options,
        } => identity::add_identity(scx.session, draft, column, *identity, options),
        AlterAction::SetIdentity {
            column,
            identity,
            options,
        } => identity::set_identity(scx.session, draft, column, *identity, options),
        AlterAction::DropIdentity { column, if_exists } => {
            identity::drop_identity(scx.session, draft, column, *if_exists)
        }
        AlterAction::DropExpression { column, if_exists } => {
            default::drop_expression(draft, column, *if_exists)
        }
        AlterAction::Unsupported(what) => Err(unsupported_feature(what)),
    }
}

/// PostgreSQL checks foreign keys by triggers, which ALL includes.
fn check_has_no_foreign_keys(session: &SessionView<'_>, draft: &Draft) -> Result<(), SqlError> {
    let rules = &session.catalog.rules;
    let mut referrers = rules.references_to(draft.item.id);
    let is_linked = draft
        .rules
        .iter()
        .any(|rule| rule.as_foreign_key().is_some())
        || referrers.next().is_some();
    if is_linked {
        Err(
            unsupported_feature("DISABLE TRIGGER ALL for a table with foreign keys")
                .with_hint("Use DISABLE TRIGGER USER, or drop the foreign keys and add them again when the data is there."),
        )
    } else {
        Ok(())
    }
}

fn finish_draft(
    session: &SessionView<'_>,
    mut draft: Draft,
    kind: ObjectKind,
    tag: Option<&'static str>,
) -> Result<Plan, SqlError> {
    let before = session.catalog;
    check_column_stays(&draft.rules, &draft.table.columns)?;
    recheck::recheck(session, &mut draft)?;
    let mut after = draft.catalog(before);
    if let Some(item) = after.item(draft.item.id) {
        check_defaults_last(session, item)?;
        let mut staying = before
            .dependents_of(item.id)
            .filter(|reader| draft.broken.iter().all(|(id, _)| *id != reader.id));
        staying.try_for_each(|reader| check_key_stays(before, reader, item))?;
        let is_dropped = |id| draft.broken.iter().any(|(broken, _)| *broken == id);
        check_view_keys_stay(before, item.id, &draft.table, is_dropped)?;
    }
    let passes = match after.item(draft.item.id) {
        Some(item) => {
            let mut with_rules = after.clone();
            Arc::make_mut(&mut with_rules.rules).set(item.id, draft.rules.clone());
            RowRules::planned(&with_rules, item, &draft.checked, |_| false)?
        }
        None => RowRules::default(),
    };
    let Draft {
        item,
        table: _,
        next_id: _,
        not_null,
        called,
        added,
        retyped,
        typed: _,
        has_other_columns,
        rules,
        checked: _,
        references,
        indexes,
        unlinked,
        broken,
        sequences,
        mut notices,
        locking,
        mut security,
        mut triggers,
    } = draft;
    let drop = drop_broken(session, item.id, broken, unlinked)?;
    if let Some(security) = &mut security
        && let Some(left) = drop.as_ref().and_then(|drop| drop.security.get(&item.id))
    {
        security.policies.clone_from(&left.policies);
    }
    if let Some(left) = drop.as_ref().and_then(|drop| drop.triggers.get(&item.id)) {
        triggers.retain(|trigger| left.iter().any(|other| other.id == trigger.id));
    }
    notices.extend(drop.iter().flat_map(|drop| drop.notices.clone()));
    for id in drop.iter().flat_map(|drop| &drop.ids) {
        after.items.remove(id);
    }
    // The texts of other items name the table's columns, and its own those that it refers to.
    if !has_other_columns && added.is_empty() {
        let referenced = before.rules.foreign_keys(item.id);
        let referenced = referenced.map(|key| key.references);
        after.items = after.items.only(referenced.chain([item.id]));
    }
    let mut updates = with_new_texts(before, &after, &BTreeSet::from([item.id]))?;
    // Objects that belong to the table get its new owner.
    if before
        .item(item.id)
        .is_some_and(|old| old.owner != item.owner)
    {
        let sequences = before.sequences_of(item.id).map(|(sequence, ..)| sequence);
        let indexes = before.indexes_on(item.id).map(|(index, _)| index);
        for own in sequences.chain(indexes) {
            match updates.iter_mut().find(|update| update.id == own.id) {
                Some(update) => update.owner = item.owner,
                None => updates.push(Item {
                    owner: item.owner,
                    ..Item::clone(own)
                }),
            }
        }
    }
    // The table's rows may change even if its definition does not.
    if !retyped.is_empty() && updates.iter().all(|update| update.id != item.id) {
        updates.extend(before.item(item.id).map(|item| Item::clone(item)));
    }
    Ok(Plan::Ddl(DdlPlan::Alter(AlterPlan {
        tag,
        passes,
        references,
        indexes,
        not_null: not_null.into_iter().collect(),
        rules: (rules != before.rules.of(item.id)).then_some(rules),
        called: of_new_columns(called)?,
        added,
        retyped,
        drop,
        sequences,
        notices,
        locking,
        security,
        triggers: (triggers != before.triggers_of(item.id)).then_some(triggers),
        ..AlterPlan::of_items(kind, item.id, updates)
    })))
}

/// CASCADE: drops what cannot exist any more, and what depends on that.
fn drop_broken(
    session: &SessionView<'_>,
    table: GlobalId,
    broken: Vec<(GlobalId, String)>,
    unlinked: Vec<(GlobalId, String)>,
) -> Result<Option<DropPlan>, SqlError> {
    if broken.is_empty() && unlinked.is_empty() {
        return Ok(None);
    }
    let mut ids: Vec<GlobalId> = broken.iter().map(|(id, _)| *id).collect();
    ids.sort_unstable();
    ids.dedup();
    let (policies, ids): (Vec<GlobalId>, Vec<GlobalId>) = ids
        .into_iter()
        .partition(|id| session.catalog.policy(*id).is_some());
    let (triggers, ids): (Vec<GlobalId>, Vec<GlobalId>) = ids
        .into_iter()
        .partition(|id| session.catalog.trigger(*id).is_some());
    let items = ids.iter().filter_map(|id| session.catalog.item(*id));
    let items = items.filter(|item| !matches!(item.kind, ItemKind::Index(_)));
    let names = items.map(|item| format!("{} {}", item_kind(item).name(), item.name));
    let (foreign, constraints): (Vec<GlobalId>, Vec<String>) = unlinked.into_iter().unzip();
    let of_policies = policies
        .iter()
        .map(|id| name_of(session.catalog, &catalog::Subject::Policy(*id)));
    let of_triggers = triggers
        .iter()
        .map(|id| name_of(session.catalog, &catalog::Subject::Trigger(*id)));
    let names = names
        .chain(constraints)
        .chain(of_policies)
        .chain(of_triggers)
        .collect();
    let mut plan = drop_cascade(session, &ids, names)?;
    for trigger in triggers {
        plan.drop_trigger(session.catalog, trigger);
    }
    for policy in policies {
        plan.drop_policy(session.catalog, policy);
    }
    plan.losses = dependents::losses(session, &[], &foreign);
    // The draft has the rules of the table itself.
    plan.losses.retain(|loss| loss.table != table);
    Ok(Some(plan))
}

/// Changes that every kind of relation knows.
fn alter_other(
    session: &SessionView<'_>,
    item: &Arc<Item>,
    kind: ObjectKind,
    actions: &[AlterAction],
) -> Result<Plan, SqlError> {
    let (mut changed, mut rules) = (
        Item::clone(item),
        session.catalog.rules.of(item.id).to_vec(),
    );
    let mut notices = vec![];
    let security = altered_security(session, item, actions, &mut notices)?;
    for action in actions {
        match action {
            AlterAction::Owner(owner) => changed.owner = owner::owner_named(session, owner)?,
            AlterAction::Storage
            | AlterAction::EnableRowSecurity(_)
            | AlterAction::ForceRowSecurity(_) => {}
            AlterAction::Parameters { .. } if matches!(item.kind, ItemKind::View(_)) => {}
            AlterAction::Parameters { options, resets } if is_of_ttl(action) => {
                alter_ttl(session, item, &mut rules, options, *resets, &mut notices)?
            }
            AlterAction::Parameters { .. } => {
                let kind = kind.name().to_uppercase();
                let what = format!("a storage parameter in ALTER {kind}");
                return Err(unsupported_feature(what)
                    .with_hint("Make the object again with the parameter."));
            }
            AlterAction::SetDefault { .. } if kind == ObjectKind::View => {
                return Err(unsupported_feature("a default of a view's column")
                    .with_hint("Give the column of the table a default."));
            }
            AlterAction::AddConstraint { .. }
            | AlterAction::ValidateConstraint(_)
            | AlterAction::DropConstraint { .. }
            | AlterAction::AddColumn { .. }
            | AlterAction::DropColumn { .. }
            | AlterAction::SetType { .. }
            | AlterAction::SetDefault { .. }
            | AlterAction::SetNotNull { .. }
            | AlterAction::AddIdentity { .. }
            | AlterAction::SetIdentity { .. }
            | AlterAction::DropIdentity { .. }
            | AlterAction::DropExpression { .. }
            | AlterAction::Triggers { .. }
            | AlterAction::Unsupported(_) => {
                let message = format!("\"{}\" is not a table", item.name);
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
        }
    }
    Ok(Plan::Ddl(DdlPlan::Alter(AlterPlan {
        rules: (rules != session.catalog.rules.of(item.id)).then_some(rules),
        security,
        notices,
        ..AlterPlan::of_items(kind, item.id, vec![changed])
    })))
}

impl AlterPlan {
    /// New definitions of items whose rows stay as they are.
    pub(crate) fn of_items(kind: ObjectKind, id: GlobalId, updates: Vec<Item>) -> AlterPlan {
        AlterPlan {
            kind,
            tag: None,
            id,
            updates,
            not_null: vec![],
            rules: None,
            called: None,
            added: vec![],
            retyped: vec![],
            passes: RowRules::default(),
            references: vec![],
            indexes: vec![],
            drop: None,
            triggers: None,
            security: None,
            sequences: SequenceChanges::default(),
            notices: vec![],
            locking: AlterLocking::First(LockMode::AccessExclusive),
        }
    }
}

/// The plan for IF EXISTS where there is nothing.
pub(super) fn skipped(kind: ObjectKind, name: &Name) -> Plan {
    let message = format!("relation \"{name}\" does not exist, skipping");
    Plan::NoOp {
        tag: format!("ALTER {}", kind.name().to_uppercase()),
        notices: vec![Notice::plain(message)],
    }
}
