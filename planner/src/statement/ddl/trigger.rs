//! CREATE, ALTER and DROP TRIGGER.

pub mod condition;
pub mod dependencies;

use crate::names::{Relation, item_desc};
use crate::plans::{AlterPlan, DdlPlan, Plan};
use crate::routine::vector_trigger;
use crate::session::PG_CATALOG;
use crate::session::SessionView;
use crate::statement::connector::ingest::check_not_upstream;
use crate::statement::query::item_kind;
use catalog::functions::TypeRef;
use catalog::grants::Privileges;
use catalog::triggers::{BuiltinTrigger, Enabled, Event, Timing, Trigger};
use catalog::{Item, ItemKind, Subject};
use repr::error::Result;
use repr::{Feature, GlobalId, Notice, SqlError, SqlState};
use std::sync::Arc;
use syntax::ast::sql::{Ident, ObjectName};
use syntax::ast::{
    CreateTrigger, FunctionName, NamedTriggers, RoutineKeyword, TriggerAction, TriggerStatement,
};
use syntax::name::Name;
use syntax::parse::fold;

/// The only change of a table that needs a privilege instead of its ownership.
pub(crate) const CREATE_TRIGGER: &str = "CREATE TRIGGER";
/// The triggers of a relation are one entry of the log, and one frame of a snapshot.
const TRIGGERS_MAX: usize = 250;
const TEXT_BYTES_MAX: usize = 256 * 1024;

pub(crate) fn trigger_statement(
    session: &SessionView<'_>,
    statement: &TriggerStatement,
) -> Result<Plan> {
    let TriggerStatement {
        name,
        relation,
        action,
    } = statement;
    if *action == (TriggerAction::Drop { if_exists: true })
        && let Err(missing) = trigger_named(session, name, relation)
        && missing.sqlstate != SqlState::INSUFFICIENT_PRIVILEGE
    {
        let message = missing.message.replace("for table", "for relation");
        return Ok(Plan::NoOp {
            tag: "DROP TRIGGER".to_owned(),
            notices: vec![Notice::plain(format!("{message}, skipping"))],
        });
    }
    let item = users_relation(session, relation)?;
    let mut triggers = session.catalog.triggers_of(item.id).to_vec();
    let owned = || {
        let trigger = trigger_named(session, name, relation)?;
        session
            .guard()?
            .check_owner(Subject::Item(item.id))
            .map(|()| trigger)
    };
    let tag = match action {
        TriggerAction::Create(create) => {
            let new = new_trigger(session, item, fold(name), create)?;
            put(&mut triggers, new);
            check_size(&triggers)?;
            CREATE_TRIGGER
        }
        TriggerAction::Rename(to) => {
            let (old, name) = (owned()?, fold(to));
            if triggers
                .iter()
                .any(|other| other.name == name && other.id != old.id)
            {
                return Err(duplicate(item, &name, ""));
            }
            put(
                &mut triggers,
                Trigger {
                    name,
                    ..Trigger::clone(old)
                },
            );
            "ALTER TRIGGER"
        }
        TriggerAction::Drop { .. } => {
            let old = owned()?;
            triggers.retain(|other| other.id != old.id);
            "DROP TRIGGER"
        }
    };
    Ok(Plan::Ddl(DdlPlan::Alter(AlterPlan {
        tag: Some(tag),
        triggers: Some(triggers),
        ..AlterPlan::of_items(item_kind(item), item.id, vec![])
    })))
}

pub(super) fn trigger_named<'a>(
    session: &SessionView<'a>,
    name: &Ident,
    relation: &ObjectName,
) -> Result<&'a Arc<Trigger>> {
    let (name, relation) = (fold(name), session.resolve(&Name::new(relation)?)?);
    let mut triggers = session.catalog.triggers_of(relation.id()).iter();
    triggers
        .find(|trigger| trigger.name == name)
        .ok_or_else(|| missing(&name, relation.name()))
}

/// ENABLE and DISABLE TRIGGER.
pub(super) fn set_enabled(
    triggers: &mut [Arc<Trigger>],
    table: &str,
    named: &NamedTriggers,
    enabled: Enabled,
) -> Result<()> {
    let name = match named {
        NamedTriggers::One(name) => Some(fold(name)),
        NamedTriggers::All | NamedTriggers::User => None,
    };
    if let Some(name) = name
        .as_ref()
        .filter(|name| triggers.iter().all(|of| of.name != **name))
    {
        return Err(missing(name, table));
    }
    for trigger in triggers
        .iter_mut()
        .filter(|of| name.as_ref().is_none_or(|name| of.name == *name))
    {
        Arc::make_mut(trigger).enabled = enabled;
    }
    Ok(())
}

/// Adds a trigger, or replaces the one with its id.
fn put(triggers: &mut Vec<Arc<Trigger>>, new: Trigger) {
    triggers.retain(|other| other.id != new.id);
    triggers.insert(
        triggers.partition_point(|other| other.name < new.name),
        Arc::new(new),
    );
}

fn check_size(triggers: &[Arc<Trigger>]) -> Result<()> {
    let texts = triggers
        .iter()
        .flat_map(|trigger| trigger.arguments.iter().chain(&trigger.condition));
    if triggers.len() > TRIGGERS_MAX
        || texts.map(|text| text.len() + 1).sum::<usize>() > TEXT_BYTES_MAX
    {
        let message = format!(
            "a relation can have at most {TRIGGERS_MAX} triggers of {TEXT_BYTES_MAX} bytes"
        );
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(())
}

fn users_relation<'a>(session: &'a SessionView<'_>, name: &ObjectName) -> Result<&'a Arc<Item>> {
    match session.resolve(&Name::new(name)?)? {
        Relation::Item(item) => Ok(item),
        Relation::Builtin(builtin) => {
            let message = format!(
                "permission denied: \"{}\" is a system catalog",
                builtin.name
            );
            Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message))
        }
    }
}

fn new_trigger(
    session: &SessionView<'_>,
    item: &Item,
    name: String,
    create: &CreateTrigger,
) -> Result<Trigger> {
    let catalog = session.catalog;
    if !catalog.level.has(Feature::Routines) {
        return Err(SqlError::needs_upgrade("CREATE TRIGGER"));
    }
    check_relation(session, item, create)?;
    session
        .guard()?
        .check(Subject::Item(item.id), Privileges::TRIGGER)?;
    check_transition_tables(create)?;
    let old = catalog
        .triggers_of(item.id)
        .iter()
        .find(|other| other.name == name);
    match (old, create.or_replace) {
        (_, true) if create.deferral.is_some() => {
            let hint = "Drop the trigger first.";
            return Err(SqlError::unsupported(
                "CREATE OR REPLACE CONSTRAINT TRIGGER",
                hint,
            ));
        }
        (Some(old), true) if old.deferral.is_some() => {
            return Err(duplicate(item, &name, " and is a constraint trigger"));
        }
        (Some(_), false) => return Err(duplicate(item, &name, "")),
        (Some(_), true) | (None, _) => {}
    }
    let mut trigger = Trigger {
        id: old.map_or(GlobalId(catalog.next_id), |old| old.id),
        name,
        function: trigger_function(session, &create.function)?,
        arguments: create.arguments.clone(),
        timing: create.timing,
        is_for_rows: create.is_for_rows,
        events: create.events.clone(),
        columns: positions(item, &create.columns)?,
        condition: None,
        old_table: create.old_table.as_ref().map(fold),
        new_table: create.new_table.as_ref().map(fold),
        deferral: create.deferral,
        enabled: Enabled::OnOrigin,
    };
    if let Some(builtin) = trigger.builtin() {
        // PostgreSQL reports wrong arguments only when the trigger fires.
        for event in &trigger.events {
            vector_trigger::body(session.catalog, builtin, &trigger, item, *event, &[])?;
        }
    }
    if let Some(sql) = &create.condition {
        // Positions would be those in the condition, not in the statement.
        let stored = condition::stored_text(session, item, &trigger, sql);
        trigger.condition = Some(stored.map_err(SqlError::without_position)?);
    }
    Ok(trigger)
}

fn check_relation(session: &SessionView<'_>, item: &Item, create: &CreateTrigger) -> Result<()> {
    let wrong = |what: &str, detail: &str| {
        let message = format!("\"{}\" is a {what}", item.name);
        Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).with_detail(detail))
    };
    let truncates = create.events.contains(&Event::Truncate);
    match (&item.kind, create.timing) {
        (ItemKind::Table(_), Timing::InsteadOf) => {
            wrong("table", "Tables cannot have INSTEAD OF triggers.")
        }
        (ItemKind::Table(_), _) if check_not_upstream(session.catalog, item).is_err() => wrong(
            "table of a source",
            "Only its source writes to it, which fires no triggers.",
        ),
        (ItemKind::Table(_), _) if truncates && create.is_for_rows => Err(SqlError::unsupported(
            "TRUNCATE FOR EACH ROW",
            "Use FOR EACH STATEMENT.",
        )),
        (ItemKind::Table(_), _) => Ok(()),
        (ItemKind::View(_), Timing::Before | Timing::After) if create.is_for_rows => wrong(
            "view",
            "Views cannot have row-level BEFORE or AFTER triggers.",
        ),
        (ItemKind::View(_), _) if truncates => {
            wrong("view", "Views cannot have TRUNCATE triggers.")
        }
        (ItemKind::View(_), _) if create.old_table.is_some() || create.new_table.is_some() => {
            wrong("view", "Triggers on views cannot have transition tables.")
        }
        (ItemKind::View(_), Timing::InsteadOf) => {
            let message = match create {
                _ if !create.is_for_rows => "INSTEAD OF triggers must be FOR EACH ROW",
                _ if create.condition.is_some() => {
                    "INSTEAD OF triggers cannot have WHEN conditions"
                }
                _ if !create.columns.is_empty() => "INSTEAD OF triggers cannot have column lists",
                _ => return Ok(()),
            };
            Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
        }
        (ItemKind::View(_), _) => Ok(()),
        (_, _) => {
            let message = format!("relation \"{}\" cannot have triggers", item.name);
            Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message))
        }
    }
}

fn check_transition_tables(create: &CreateTrigger) -> Result<()> {
    let [old, new] = [&create.old_table, &create.new_table].map(|name| name.as_ref().map(fold));
    let (invalid, unsupported) = (
        SqlState::INVALID_OBJECT_DEFINITION,
        SqlState::FEATURE_NOT_SUPPORTED,
    );
    let (sqlstate, message) = match create.events[..] {
        _ if old.is_none() && new.is_none() => return Ok(()),
        _ if create.timing != Timing::After => (
            invalid,
            "transition table name can only be specified for an AFTER trigger",
        ),
        [.., Event::Truncate] => (
            unsupported,
            "TRUNCATE triggers with transition tables are not supported",
        ),
        [_, _, ..] => (
            unsupported,
            "transition tables cannot be specified for triggers with more than one event",
        ),
        _ if !create.columns.is_empty() => (
            unsupported,
            "transition tables cannot be specified for triggers with column lists",
        ),
        [Event::Delete] if new.is_some() => (
            invalid,
            "NEW TABLE can only be specified for an INSERT or UPDATE trigger",
        ),
        [Event::Insert] if old.is_some() => (
            invalid,
            "OLD TABLE can only be specified for a DELETE or UPDATE trigger",
        ),
        _ if old == new => (
            invalid,
            "OLD TABLE name and NEW TABLE name cannot be the same",
        ),
        _ => return Ok(()),
    };
    Err(SqlError::new(sqlstate, message))
}

fn trigger_function(session: &SessionView<'_>, name: &ObjectName) -> Result<GlobalId> {
    let written = Name::new(name)?;
    let is_named = |of: &BuiltinTrigger| {
        written.name == of.name()
            && written
                .schema
                .as_deref()
                .is_none_or(|schema| schema == PG_CATALOG)
    };
    if let Some(builtin) = BuiltinTrigger::ALL.into_iter().find(is_named) {
        return Ok(builtin.id());
    }

    let function = session.function(&FunctionName {
        keyword: RoutineKeyword::Function,
        name: name.clone(),
        parameters: Some(vec![]),
    })?;
    session
        .guard()?
        .check(Subject::Function(function.id), Privileges::EXECUTE)?;
    if function.returns != TypeRef::Trigger {
        let message = format!("function {name} must return type trigger");
        return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    }
    Ok(function.id)
}

fn positions(item: &Item, names: &[Ident]) -> Result<Vec<usize>> {
    let (desc, mut positions) = (item_desc(item).unwrap_or_default(), vec![]);
    for name in names.iter().map(fold) {
        let Some(position) = desc.names.iter().position(|column| *column == name) else {
            let message = format!(
                "column \"{name}\" of relation \"{}\" does not exist",
                item.name
            );
            return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message));
        };
        if positions.contains(&position) {
            let message = format!("column \"{name}\" specified more than once");
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        }
        positions.push(position);
    }
    Ok(positions)
}

fn missing(name: &str, table: &str) -> SqlError {
    let message = format!("trigger \"{name}\" for table \"{table}\" does not exist");
    SqlError::new(SqlState::UNDEFINED_OBJECT, message)
}

fn duplicate(item: &Item, name: &str, more: &str) -> SqlError {
    let message = format!(
        "trigger \"{name}\" for relation \"{}\" already exists{more}",
        item.name
    );
    SqlError::new(SqlState::DUPLICATE_OBJECT, message)
}
