//! OWNER TO and SET SCHEMA.

use super::names::with_new_texts;
use crate::names::is_system_schema;
use crate::plans::{AlterPlan, DdlPlan, Plan};
use crate::session::SessionView;
use crate::statement::access::role::{RolePlan, predefined_too_early};
use crate::statement::ddl::comment;
use crate::statement::ddl::taken::taken_names;
use crate::statement::ddl::temporary::{check_move, check_permanent};
use crate::statement::query::item_kind;
use catalog::grants::Privileges;
use catalog::{Catalog, Item, ItemKind, Schema};
use repr::{GlobalId, RoleId, SqlError, SqlState};
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::ast::sql::Ident;
use syntax::ast::{AlterAction, ObjectKind, position};
use syntax::name::Name;
use syntax::parse::fold;

/// The role of this name; CURRENT_USER and the like mean the session's.
pub(crate) fn role_named(session: &SessionView<'_>, ident: &Ident) -> Result<RoleId, SqlError> {
    let name = fold(ident);
    let name = match (ident.quote_style, name.as_str()) {
        (None, "current_user" | "current_role") => session.current_user.to_owned(),
        (None, "session_user") => session.session_user.to_owned(),
        (_, _) => name,
    };
    let role = session.catalog.role_by_name(&name);
    role.map(|role| role.id).ok_or_else(|| {
        let message = format!("role \"{name}\" does not exist");
        SqlError::new(SqlState::UNDEFINED_OBJECT, message).at(position(ident.span))
    })
}

/// The role of this name, which is to own something.
pub(crate) fn owner_named(session: &SessionView<'_>, ident: &Ident) -> Result<RoleId, SqlError> {
    let role = role_named(session, ident)?;
    if session.catalog.can_own(role) {
        Ok(role)
    } else {
        Err(predefined_too_early("own objects").at(position(ident.span)))
    }
}

fn owner_among(
    session: &SessionView<'_>,
    actions: &[AlterAction],
) -> Result<Option<RoleId>, SqlError> {
    let mut owners = actions.iter().filter_map(|action| match action {
        AlterAction::Owner(owner) => Some(owner_named(session, owner)),
        _ => None,
    });
    owners.next_back().transpose()
}

/// `ALTER SCHEMA s OWNER TO role`.
pub(super) fn give_schema(
    session: &SessionView<'_>,
    name: &Name,
    actions: &[AlterAction],
) -> Result<Plan, SqlError> {
    let schema = session.schema_named(name)?;
    check_permanent(schema)?;
    let owner = owner_among(session, actions)?.unwrap_or(schema.owner);
    Ok(Plan::Ddl(DdlPlan::AlterSchema {
        swapped: None,
        schema: Schema {
            owner,
            ..Schema::clone(schema)
        },
        updates: vec![],
    }))
}

/// `ALTER DATABASE d OWNER TO role`, and the same for a CLUSTER.
pub(super) fn give_shared(
    session: &SessionView<'_>,
    kind: ObjectKind,
    name: &Name,
    actions: &[AlterAction],
) -> Result<Plan, SqlError> {
    let owner = owner_among(session, actions)?;
    let on = comment::object(session, kind, name)?;
    let guard = session.guard()?;
    guard.check_owner(on)?;
    let tag = match kind {
        ObjectKind::Cluster => "ALTER CLUSTER",
        _ => "ALTER DATABASE",
    };
    let mut plan = RolePlan::of_members(tag);
    // Dumps of a superuser say who that is.
    if let Some(owner) = owner
        && session.catalog.owner_of(&on) != Some(owner)
    {
        guard.check_member(owner)?;
        if kind == ObjectKind::Database && !guard.may(Privileges::CREATE_DATABASE) {
            let message = "permission denied to change owner of database";
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
        plan.owners.push((on, owner));
    }
    Ok(Plan::Ddl(DdlPlan::Role(Box::new(plan))))
}

/// Moves a relation, its indexes and the sequences of its columns to another schema.
pub(super) fn set_schema(
    session: &SessionView<'_>,
    item: &Arc<Item>,
    kind: ObjectKind,
    to: &Ident,
) -> Result<Plan, SqlError> {
    let name = fold(to);
    if is_system_schema(&name) {
        let message = format!("permission denied for schema {name}");
        return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message).at(position(to.span)));
    }
    if let ItemKind::Index(_) = &item.kind {
        let message = format!("cannot move index \"{}\" to another schema", item.name);
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
            .with_hint("It moves with its table."));
    }
    let schema = session.schema(&name)?;
    check_move(session.catalog, item, schema)?;
    if schema.id == item.schema {
        let done = AlterPlan::of_items(kind, item.id, vec![]);
        return Ok(Plan::Ddl(DdlPlan::Alter(done)));
    }
    let catalog = session.catalog;
    let indexes = catalog.indexes_on(item.id).map(|(index, _)| index);
    let sequences = catalog.sequences_of(item.id);
    let sequences = sequences.map(|(sequence, _, _)| sequence);
    let own = std::iter::once(item);
    let moved: Vec<&Arc<Item>> = own.chain(indexes).chain(sequences).collect();
    let taken = taken_names(session, schema.id);
    let keys = match &item.kind {
        ItemKind::Table(table) => table.keys.as_slice(),
        _ => &[],
    };
    let names = moved.iter().map(|item| &item.name);
    let mut names = names.chain(keys.iter().map(|key| &key.name));
    if let Some(there) = names.find(|name| taken.contains(name)) {
        let message = format!("relation \"{there}\" already exists in schema \"{name}\"");
        return Err(SqlError::new(SqlState::DUPLICATE_TABLE, message));
    }
    let mut after = Catalog::clone(catalog);
    for item in &moved {
        let mut item = Item::clone(item);
        after.names.remove(&(item.schema, item.name.clone()));
        item.schema = schema.id;
        after
            .names
            .insert((item.schema, item.name.clone()), item.id);
        after.items.put(Arc::new(item));
    }
    let changed: BTreeSet<GlobalId> = moved.iter().map(|item| item.id).collect();
    let updates = with_new_texts(catalog, &after, &changed)?;
    let kind = match kind {
        ObjectKind::Table => kind,
        _ => item_kind(item),
    };
    Ok(Plan::Ddl(DdlPlan::Alter(AlterPlan::of_items(
        kind, item.id, updates,
    ))))
}
