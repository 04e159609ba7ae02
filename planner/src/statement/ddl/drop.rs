//! DROP, REPLAN, TRUNCATE.

use super::function::callers::object_name;
use super::function::cascade::Cascade;
use super::policy::dependencies::using_objects;
use super::temporary::check_permanent;
use super::trigger;
use crate::names::{Relation, schema_in_other_database};
use crate::plans::{DdlPlan, DropPlan, Plan};
use crate::session::SessionView;
use crate::statement::access::jwt::check_not_a_key;
use crate::statement::access::login::{check_rules_of_database, check_rules_of_members};
use crate::statement::access::role::check_manages;
use crate::statement::connector::external::external_named;
use crate::statement::ddl::rules::dependents::{self, dropped_key, truncated_with};
use crate::statement::ddl::sequence::{check_not_identity, owned_sequences};
use crate::statement::ddl::types::usage::check_types_unused;
use crate::statement::dml;
use crate::statement::query::with_article;
use crate::statement::query::{item_kind, item_of_kind};
use crate::statement::rights::name_of;
use catalog::grants::Grant;
use catalog::item::keys_of;
use catalog::types::UserType;
use catalog::{DEFAULT_ROLE, Item, ItemKind, Role, Schema, Subject};
use repr::{ClusterId, DatabaseId, GlobalId, Notice, SchemaId, SqlError, SqlState};
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::ast::sql::ObjectName;
use syntax::ast::{Drop, ObjectKind, Replan, Truncate};
use syntax::name::Name;

impl DropPlan {
    pub(crate) fn new(kind: ObjectKind) -> DropPlan {
        DropPlan {
            kind,
            ids: vec![],
            schemas: vec![],
            databases: vec![],
            force: false,
            clusters: vec![],
            losses: vec![],
            notices: vec![],
            updates: vec![],
            types: vec![],
            functions: BTreeSet::new(),
            text_objects: vec![],
            externals: vec![],
            roles: vec![],
            security: Default::default(),
            triggers: Default::default(),
        }
    }
}

pub(crate) fn plan_drop(session: &SessionView<'_>, drop: &Drop) -> Result<Plan, SqlError> {
    let mut plan = DropPlan {
        force: drop.force,
        ..DropPlan::new(drop.kind)
    };
    let guard = session.guard()?;
    let mut wanted: Vec<GlobalId> = vec![];
    let mut keys: Vec<GlobalId> = vec![];
    for name in &drop.names {
        let name = Name::new(name)?;
        if let Some(key) = dropped_key(session, drop, &name)? {
            keys.push(key);
            continue;
        }
        match drop.kind {
            ObjectKind::Table
            | ObjectKind::View
            | ObjectKind::MaterializedView
            | ObjectKind::Index
            | ObjectKind::Source
            | ObjectKind::Sink
            | ObjectKind::Sequence => match item_of_kind(session, &name, drop.kind) {
                Ok(item) => {
                    guard.check_drops(item.id)?;
                    check_not_identity(session, item)?;
                    super::exclusion::check_not_exclusion(session.catalog, item)?;
                    wanted.push(item.id);
                }
                Err(e) if drop.if_exists && e.is_missing_object() => {
                    plan.notices.push(skipping(drop.kind, &name.to_string()));
                }
                Err(mut e) => {
                    // PostgreSQL names no position here.
                    e.position = None;
                    if let Ok(Some(Relation::Item(item))) = session.find(&name) {
                        let found = item_kind(item);
                        e.hint = Some(format!(
                            "Use DROP {} to remove {}.",
                            found.name().to_uppercase(),
                            with_article(found)
                        ));
                    }
                    return Err(e);
                }
            },
            ObjectKind::Secret | ObjectKind::Connection => {
                session.check_database(&name)?;
                match external_named(session, drop.kind, &name) {
                    Ok(external) => {
                        let schema = Subject::Schema(external.schema);
                        if guard.check_owner(schema).is_err() {
                            guard.check_owner(Subject::External(external.id))?;
                        }
                        plan.externals.push(external.id);
                    }
                    Err(_) if drop.if_exists => {
                        plan.notices.push(skipping(drop.kind, &name.to_string()));
                    }
                    Err(e) => return Err(e),
                }
            }
            ObjectKind::Schema => match dropped_schema(session, &name)? {
                Some(schema) => {
                    guard.check_owner(Subject::Schema(schema.id))?;
                    check_permanent(schema)?;
                    plan.schemas.push(schema.id);
                }
                None if drop.if_exists => plan.notices.push(skipping(drop.kind, &name.name)),
                None => {
                    return Err(match &name.schema {
                        Some(database) if session.catalog.database_by_name(database).is_none() => {
                            missing(ObjectKind::Database, database)
                        }
                        Some(_) | None => SqlError::schema_not_found(&name.name),
                    });
                }
            },
            ObjectKind::Database => {
                let found = session.catalog.database_by_name(&name.name);
                if let Some(database) = found_or_skipped(found, drop, &name, &mut plan)? {
                    guard.check_owner(Subject::Database(database.id))?;
                    if session.catalog.logins.templates.contains(&database.id) {
                        let message = "cannot drop a template database";
                        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
                    }
                    if name.name == session.database {
                        return Err(SqlError::new(
                            SqlState::OBJECT_IN_USE,
                            "cannot drop the currently open database",
                        ));
                    }
                    plan.databases.push(database.id);
                }
            }
            ObjectKind::Cluster => {
                let found = session.catalog.cluster_by_name(&name.name);
                let cluster = found_or_skipped(found, drop, &name, &mut plan)?;
                if let Some(cluster) = cluster {
                    guard.check_owner(Subject::Cluster(cluster.id))?;
                    plan.clusters.push(cluster.id);
                }
            }
            ObjectKind::Role => {
                let found = session.catalog.role_by_name(&name.name);
                if let Some(role) = found_or_skipped(found, drop, &name, &mut plan)? {
                    check_role_droppable(session, role)?;
                    plan.roles.push(role.id);
                }
            }
        }
    }
    drop_all(session, drop, plan, wanted, &keys).map(|drop| Plan::Ddl(DdlPlan::Drop(drop)))
}

/// The schema that DROP SCHEMA names, if it exists. The owner of another database may drop an empty
/// schema there: Materialize's Terraform provider drops `public` of each database that it creates.
fn dropped_schema<'a>(
    session: &SessionView<'a>,
    name: &Name,
) -> Result<Option<&'a Arc<Schema>>, SqlError> {
    let Some(other) = session.other_database_of_schema(name)? else {
        return Ok(session.schema(&name.name).ok());
    };
    let Some(database) = session.catalog.database_by_name(other) else {
        return Ok(None);
    };
    session
        .guard()?
        .check_owner(Subject::Database(database.id))?;
    let schema = session.catalog.schema_by_name(database.id, &name.name);
    if schema.is_some_and(|schema| !contents_of(session, schema.id, &[]).is_empty()) {
        return Err(schema_in_other_database(name));
    }
    Ok(schema)
}

/// Drops what is named, with what depends on it.
pub(crate) fn drop_all(
    session: &SessionView<'_>,
    drop: &Drop,
    mut plan: DropPlan,
    mut wanted: Vec<GlobalId>,
    keys: &[GlobalId],
) -> Result<DropPlan, SqlError> {
    // Somebody may name one thing twice.
    plan.clusters.sort_unstable();
    plan.clusters.dedup();
    plan.databases.sort_unstable();
    plan.databases.dedup();
    plan.roles.sort_unstable();
    plan.roles.dedup();
    let named = [&wanted, &plan.types, &plan.text_objects, &plan.externals]
        .into_iter()
        .flatten();
    let named: Vec<GlobalId> = named.chain(&plan.functions).copied().collect();
    check_schemas(session, drop, &plan.schemas, &named)?;
    check_databases(session, drop, &plan.databases)?;
    let in_databases = session.catalog.schemas.values();
    let in_databases = in_databases.filter(|s| plan.databases.contains(&s.database));
    plan.schemas.extend(in_databases.map(|s| s.id));
    for schema in &plan.schemas {
        wanted.extend(items_of(session, *schema).map(|i| i.id));
    }
    plan.schemas.sort_unstable();
    plan.schemas.dedup();
    check_clusters(session, drop, &plan.clusters)?;
    let mut cascaded = vec![];
    for cluster in &plan.clusters {
        for item in items_on(session, *cluster) {
            cascaded.push(format!("{} {}", item_kind(item).name(), item.name));
            wanted.push(item.id);
        }
    }
    let types = types_of(session, &plan.schemas).map(|ty| ty.id);
    plan.types.extend(types);
    plan.types.sort_unstable();
    plan.types.dedup();
    let functions = session.catalog.functions.iter();
    plan.functions.extend(
        functions
            .filter(|f| plan.schemas.contains(&f.schema))
            .map(|f| f.id),
    );
    let externals = session.catalog.externals.iter();
    let externals = externals.filter(|external| plan.schemas.contains(&external.schema));
    plan.externals.extend(externals.map(|external| external.id));
    plan.externals.sort_unstable();
    plan.externals.dedup();
    add_users_of_externals(
        session,
        drop,
        &mut plan.externals,
        &mut wanted,
        &mut cascaded,
    )?;
    close_under_dependents(session, drop, &wanted, keys, cascaded, &mut plan)?;
    // Types are dropped with their schema only, so what uses them elsewhere is in the way.
    let dropped: Vec<GlobalId> = plan.ids.iter().chain(&plan.functions).copied().collect();
    check_types_unused(session, &plan.types, &dropped, true)?;
    let objects = session.catalog.text_objects.iter();
    let objects = objects
        .filter(|of| plan.schemas.contains(&of.schema) || plan.text_objects.contains(&of.id));
    plan.text_objects = objects.map(|of| of.id).collect();
    let dropped = [dropped, plan.types.clone()].concat();
    super::text_object::usage::check_unused(
        session.catalog,
        &plan.text_objects,
        &dropped,
        drop.cascade,
    )?;
    Ok(plan)
}

/// Adds the connections that use a secret, and the sources that use a connection. They need
/// CASCADE.
fn add_users_of_externals(
    session: &SessionView<'_>,
    drop: &Drop,
    externals: &mut Vec<GlobalId>,
    wanted: &mut Vec<GlobalId>,
    cascaded: &mut Vec<String>,
) -> Result<(), SqlError> {
    let catalog = session.catalog;
    let named = |id: GlobalId| name_of(catalog, &Subject::External(id));
    let first = externals.first().copied();
    let (mut blocked, mut next) = (vec![], 0);
    while let Some(id) = externals.get(next).copied() {
        next += 1;
        check_not_a_key(catalog, id)?;
        for user in catalog.externals.users_of(id) {
            if !externals.contains(&user.id) {
                externals.push(user.id);
                blocked.push(format!("{} depends on {}", named(user.id), named(id)));
                cascaded.push(named(user.id));
            }
        }
        for item in catalog.dependents_of(id) {
            if !wanted.contains(&item.id) {
                wanted.push(item.id);
                let user = format!("{} {}", item_kind(item).name(), item.name);
                blocked.push(format!("{user} depends on {}", named(id)));
                cascaded.push(user);
            }
        }
    }
    match first.filter(|_| !blocked.is_empty() && !drop.cascade) {
        None => Ok(()),
        Some(first) => {
            let what = named(first);
            let message = format!("cannot drop {what} because other objects depend on it");
            Err(
                SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                    .with_detail(blocked.join("\n"))
                    .with_hint("Use DROP ... CASCADE to drop the dependent objects too."),
            )
        }
    }
}

fn items_on<'s>(
    session: &'s SessionView<'_>,
    cluster: ClusterId,
) -> impl Iterator<Item = &'s Arc<Item>> {
    let items = session.catalog.items.values();
    items.filter(move |item| item.cluster() == Some(cluster))
}

/// RESTRICT: a database that still has objects stays.
fn check_databases(
    session: &SessionView<'_>,
    drop: &Drop,
    databases: &[DatabaseId],
) -> Result<(), SqlError> {
    let catalog = session.catalog;
    for database in databases {
        check_rules_of_database(session, *database)?;
    }
    for database in databases.iter().filter(|_| !drop.cascade) {
        let name = catalog.databases.get(database).map_or("", |d| &d.name);
        let schemas = catalog.schemas.values();
        let inside: Vec<String> = schemas
            .filter(|schema| schema.database == *database)
            .flat_map(|schema| contents_of(session, schema.id, &[]))
            .collect();
        still_used("database", name, &inside)?;
    }
    Ok(())
}

fn check_role_droppable(session: &SessionView<'_>, role: &Role) -> Result<(), SqlError> {
    check_manages(session, role, "drop")?;
    let mut memberships = session.catalog.access.memberships();
    let mut rules = session.catalog.logins.rules.values();
    if memberships.any(|(_, of, _)| of == role.id) || rules.any(|rule| rule.role == Some(role.id)) {
        check_rules_of_members(session, role.id)?;
    }
    if role.name == session.session_user || role.name == session.current_user {
        return Err(SqlError::new(
            SqlState::OBJECT_IN_USE,
            "current user cannot be dropped",
        ));
    }
    if role.id == DEFAULT_ROLE || !session.catalog.roles.contains_key(&role.id) {
        let message = format!(
            "cannot drop role {} because it is required by the database system",
            role.name
        );
        return Err(SqlError::new(
            SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
            message,
        ));
    }
    let catalog = session.catalog;
    let items = catalog.items.values().filter(|i| i.owner == role.id);
    let items = items.map(|i| Subject::Item(i.id));
    let schemas = catalog.schemas.values().filter(|s| s.owner == role.id);
    let schemas = schemas.map(|s| Subject::Schema(s.id));
    let types = catalog.types.iter().filter(|t| t.owner == role.id);
    let types = types.map(|t| Subject::Type(t.id));
    let shared = catalog.grants.owned_by(role.id).copied();
    let externals = catalog.externals.iter().filter(|e| e.owner == role.id);
    let externals = externals.map(|e| Subject::External(e.id));
    let owned = schemas.chain(items).chain(types).chain(externals);
    let functions = catalog.functions.iter().filter(|f| f.owner == role.id);
    let text_objects = catalog.text_objects.iter().filter(|of| of.owner == role.id);
    let owned = owned
        .chain(text_objects.map(|of| Subject::TextObject(of.id)))
        .chain(functions.map(|f| Subject::Function(f.id)))
        .chain(shared);
    let owned: BTreeSet<Subject> = owned.collect();
    let mut needed: Vec<String> = owned
        .iter()
        .map(|on| format!("owner of {}", name_of(catalog, on)))
        .collect();
    let granted = catalog.grants.naming(role.id);
    let granted = granted.filter(|on| !owned.contains(on));
    needed.extend(granted.map(|on| format!("privileges for {}", name_of(catalog, on))));
    let policies = catalog
        .policies()
        .filter(|(_, policy)| policy.roles.contains(&role.id));
    needed.extend(policies.map(|(_, policy)| {
        format!(
            "target of {}",
            name_of(catalog, &Subject::Policy(policy.id))
        )
    }));
    let mut defaults = catalog.grants.defaults();
    if defaults.any(|(of, grants)| {
        let names = |grant: &Grant| grant.to == Some(role.id) || grant.by == role.id;
        of.creator == role.id || grants.iter().any(names)
    }) {
        needed.push("default privileges".to_owned());
    }
    if needed.is_empty() {
        return Ok(());
    }
    let message = format!(
        "role \"{}\" cannot be dropped because some objects depend on it",
        role.name
    );
    Err(
        SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
            .with_detail(needed.join("\n"))
            .with_hint("Use REASSIGN OWNED, then DROP OWNED, in each database."),
    )
}

/// A CLUSTER that still does something needs CASCADE.
fn check_clusters(
    session: &SessionView<'_>,
    drop: &Drop,
    clusters: &[ClusterId],
) -> Result<(), SqlError> {
    // The table would stay, and silently lose its constraint.
    let mut items = clusters
        .iter()
        .flat_map(|cluster| items_on(session, *cluster));
    items.try_for_each(|item| super::exclusion::check_not_exclusion(session.catalog, item))?;
    for cluster in clusters.iter().filter(|_| !drop.cascade) {
        let found = session.catalog.clusters.get(cluster);
        let name = found.map_or("", |c| &c.name);
        let inside: Vec<String> = items_on(session, *cluster)
            .map(|item| format!("{} {}", item_kind(item).name(), item.name))
            .collect();
        still_used("cluster", name, &inside)?;
    }
    Ok(())
}

fn items_of<'s>(
    session: &'s SessionView<'_>,
    schema: SchemaId,
) -> impl Iterator<Item = &'s Arc<Item>> {
    session
        .catalog
        .items
        .values()
        .filter(move |i| i.schema == schema)
}

fn types_of<'s>(
    session: &'s SessionView<'_>,
    schemas: &[SchemaId],
) -> impl Iterator<Item = &'s Arc<UserType>> {
    let types = session.catalog.types.iter();
    types.filter(|ty| schemas.contains(&ty.schema))
}

/// The objects in a schema with their kinds, except those that are dropped anyway.
fn contents_of(session: &SessionView<'_>, schema: SchemaId, dropped: &[GlobalId]) -> Vec<String> {
    let items = items_of(session, schema);
    let follows =
        |item: &Item| goes_along(item) && item.depends_on.iter().any(|id| dropped.contains(id));
    let items = items.filter(|item| !dropped.contains(&item.id) && !follows(item));
    let items = items.map(|item| format!("{} {}", item_kind(item).name(), item.name));
    let schemas = [schema];
    let types = types_of(session, &schemas);
    let types = types.filter(|ty| !dropped.contains(&ty.id));
    let catalog = session.catalog;
    let externals = catalog.externals.iter();
    let externals =
        externals.filter(|external| external.schema == schema && !dropped.contains(&external.id));
    let functions = catalog
        .functions
        .iter()
        .filter(|f| f.schema == schema && !dropped.contains(&f.id));
    let text_objects = catalog
        .text_objects
        .iter()
        .filter(|of| of.schema == schema && !dropped.contains(&of.id));
    items
        .chain(text_objects.map(|of| name_of(catalog, &Subject::TextObject(of.id))))
        .chain(types.map(|ty| format!("type {}", ty.name)))
        .chain(functions.map(|f| object_name(catalog, f.id)))
        .chain(externals.map(|external| name_of(catalog, &Subject::External(external.id))))
        .collect()
}

/// A schema that still has objects needs CASCADE.
fn check_schemas(
    session: &SessionView<'_>,
    drop: &Drop,
    schemas: &[SchemaId],
    wanted: &[GlobalId],
) -> Result<(), SqlError> {
    for schema in schemas {
        let inside = contents_of(session, *schema, wanted);
        if inside.is_empty() || drop.cascade {
            continue;
        }
        let name = session
            .catalog
            .schemas
            .get(schema)
            .map_or("", |s| s.name.as_str());
        still_used("schema", name, &inside)?;
    }
    Ok(())
}

/// Adds what depends on the items, dependents first. An index goes with its relation; other
/// dependents need CASCADE. `cascaded` are items that nobody has named.
fn close_under_dependents(
    session: &SessionView<'_>,
    drop: &Drop,
    wanted: &[GlobalId],
    keys: &[GlobalId],
    mut cascaded: Vec<String>,
    plan: &mut DropPlan,
) -> Result<(), SqlError> {
    let mut seen = BTreeSet::new();
    let mut found: Vec<GlobalId> = wanted
        .iter()
        .copied()
        .filter(|id| seen.insert(*id))
        .collect();
    let mut blocked = vec![];
    let (callers, mut keys) = (Cascade::of(session.catalog, wanted, plan), keys.to_vec());
    callers.add_ids(&mut found, &mut keys);
    callers.describe(session.catalog, &mut blocked, &mut cascaded);
    let keys = &keys[..];
    let mut next = 0;
    while next < found.len() {
        let id = found[next];
        next += 1;
        for dependent in session.catalog.dependents_of(id) {
            if found.contains(&dependent.id) {
                continue;
            }
            found.push(dependent.id);
            if !goes_along(dependent) {
                let (kind, name) = (item_kind(dependent).name(), &dependent.name);
                cascaded.push(format!("{kind} {name}"));
                if let Some(on) = session.catalog.item(id) {
                    blocked.push(format!(
                        "{kind} {name} depends on {} {}",
                        item_kind(on).name(),
                        on.name
                    ));
                }
            }
        }
    }
    drop_defaults(session, &found, &mut blocked, &mut cascaded, plan);
    let dropped = found
        .iter()
        .chain(&plan.functions)
        .chain(&plan.types)
        .copied()
        .chain(callers.functions());
    let dropped = dropped.collect();
    for (trigger, used) in trigger::dependencies::using_objects(session.catalog, &dropped) {
        let name = name_of(session.catalog, &Subject::Trigger(trigger));
        blocked.push(format!(
            "{name} depends on {}",
            object_name(session.catalog, used)
        ));
        cascaded.push(name);
        plan.drop_trigger(session.catalog, trigger);
    }
    for (policy, used) in using_objects(session.catalog, &dropped) {
        let name = name_of(session.catalog, &Subject::Policy(policy));
        blocked.push(format!(
            "{name} depends on {}",
            object_name(session.catalog, used)
        ));
        cascaded.push(name);
        plan.drop_policy(session.catalog, policy);
    }
    // Referencing tables lose only their foreign keys.
    let referring = dependents::referring(session, &found, keys);
    for (table, key) in &referring {
        let constraint = format!("constraint {} on table {}", key.name, table.name);
        let on = target_name(
            session,
            &[key.references],
            &[key.key],
            !keys.contains(&key.key),
        );
        blocked.push(format!("{constraint} depends on {on}"));
        cascaded.push(constraint);
    }
    let foreign: Vec<GlobalId> = referring.iter().map(|(_, key)| key.id).collect();
    plan.losses = dependents::losses(session, keys, &foreign);
    if !blocked.is_empty() && !drop.cascade {
        let target = match plan.functions.first() {
            Some(function) => object_name(session.catalog, *function),
            None => target_name(session, wanted, keys, !wanted.is_empty()),
        };
        return Err(SqlError::new(
            SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
            format!("cannot drop {target} because other objects depend on it"),
        )
        .with_detail(blocked.join("\n"))
        .with_hint("Use DROP ... CASCADE to drop the dependent objects too."));
    }
    callers.complete(session.catalog, plan)?;
    if let [only] = cascaded.as_slice() {
        plan.notices
            .push(Notice::plain(format!("drop cascades to {only}")));
    } else if !cascaded.is_empty() {
        let mut notice =
            Notice::plain(format!("drop cascades to {} other objects", cascaded.len()));
        let lines: Vec<String> = cascaded
            .iter()
            .map(|c| format!("drop cascades to {c}"))
            .collect();
        notice.detail = Some(lines.join("\n"));
        plan.notices.push(notice);
    }
    found.reverse();
    plan.ids = dependents_first(session, found);
    Ok(())
}

/// Defaults that call a sequence that is dropped: they need CASCADE, and go then.
fn drop_defaults(
    session: &SessionView<'_>,
    found: &[GlobalId],
    blocked: &mut Vec<String>,
    cascaded: &mut Vec<String>,
    plan: &mut DropPlan,
) {
    let catalog = session.catalog;
    for (item, columns) in super::sequence::users(catalog, found) {
        let mut updated = Item::clone(&item);
        let ItemKind::Table(table) = &mut updated.kind else {
            continue;
        };
        for default in table
            .defaults
            .iter()
            .filter(|d| columns.contains(&d.column))
        {
            let column = &table.columns[default.column].name;
            let what = format!("default value for column {column} of table {}", item.name);
            let mut calls = super::sequence::text::relations_in(&default.sql);
            let sequence = calls.find(|id| found.contains(id));
            if let Some(sequence) = sequence.and_then(|id| catalog.item(id)) {
                blocked.push(format!("{what} depends on sequence {}", sequence.name));
            }
            cascaded.push(what);
        }
        table.defaults.retain(|d| !columns.contains(&d.column));
        updated.create_sql = crate::statement::create_sql(catalog, &updated);
        plan.updates.push(updated);
    }
}

/// `table t` or, unless `is_item`, `index i` of the first of them.
fn target_name(
    session: &SessionView<'_>,
    items: &[GlobalId],
    keys: &[GlobalId],
    is_item: bool,
) -> String {
    let catalog = session.catalog;
    let item = items.first().filter(|_| is_item);
    if let Some(item) = item.and_then(|id| catalog.item(*id)) {
        return format!("{} {}", item_kind(item).name(), item.name);
    }
    let mut all = catalog.items.values().flat_map(|item| keys_of(item));
    let key = all.find(|key| keys.first() == Some(&key.id));
    key.map_or_else(String::new, |key| format!("index {}", key.name))
}

fn dependents_first(session: &SessionView<'_>, ids: Vec<GlobalId>) -> Vec<GlobalId> {
    let mut ordered: Vec<GlobalId> = vec![];
    let mut rest = ids;
    while !rest.is_empty() {
        let is_free = |id: &GlobalId| {
            let mut dependents = session.catalog.dependents_of(*id);
            dependents.all(|d| !rest.contains(&d.id))
        };
        let (free, waiting): (Vec<GlobalId>, Vec<GlobalId>) =
            rest.iter().copied().partition(is_free);
        if free.is_empty() {
            ordered.extend(waiting);
            break;
        }
        ordered.extend(free);
        rest = waiting;
    }
    ordered
}

/// Drops items that nobody has named, and what depends on them. `names` are theirs, with their
/// kinds.
pub(super) fn drop_cascade(
    session: &SessionView<'_>,
    ids: &[GlobalId],
    names: Vec<String>,
) -> Result<DropPlan, SqlError> {
    let drop = Drop {
        kind: ObjectKind::View,
        if_exists: false,
        names: vec![],
        cascade: true,
        force: false,
    };
    let mut plan = DropPlan::new(drop.kind);
    close_under_dependents(session, &drop, ids, &[], names, &mut plan)?;
    Ok(plan)
}

/// DISCARD TEMP.
pub(crate) fn discard_temporary(session: &SessionView<'_>) -> Result<Plan, SqlError> {
    let own = session.temporary.iter();
    let own = own.flat_map(|schema| items_of(session, schema.id));
    let own: Vec<GlobalId> = own.map(|item| item.id).collect();
    if own.is_empty() {
        return Ok(Plan::NoOp {
            tag: "DISCARD TEMP".to_owned(),
            notices: vec![],
        });
    }
    Ok(Plan::Ddl(DdlPlan::DiscardTemp(drop_cascade(
        session,
        &own,
        vec![],
    )?)))
}

/// A materialized view always has the current rows.
pub(crate) fn refresh(session: &SessionView<'_>, name: &ObjectName) -> Result<Plan, SqlError> {
    let name = Name::new(name)?;
    let relation = session.resolve(&name)?;
    match &relation {
        Relation::Item(item) if matches!(item.kind, ItemKind::MaterializedView(_)) => {
            session.guard()?.check_owner(Subject::Item(item.id))?;
        }
        Relation::Item(_) | Relation::Builtin(_) => {
            let message = format!("\"{}\" is not a materialized view", relation.name());
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
    }
    Ok(Plan::NoOp {
        tag: "REFRESH MATERIALIZED VIEW".to_owned(),
        notices: vec![],
    })
}

pub(crate) fn replan(session: &SessionView<'_>, replan: &Replan) -> Result<Plan, SqlError> {
    let Replan {
        kind,
        if_exists,
        name,
    } = replan;
    let name = Name::new(name)?;
    if !matches!(kind, ObjectKind::MaterializedView | ObjectKind::Index) {
        let message = format!(
            "a {} has no dataflow that could be planned again",
            kind.name()
        );
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
            .with_hint("REPLAN is for materialized views and indexes."));
    }
    match item_of_kind(session, &name, *kind) {
        Ok(item) => Ok(Plan::Ddl(DdlPlan::Replan {
            id: item.id,
            kind: *kind,
        })),
        Err(e) if *if_exists && e.is_missing_object() => Ok(Plan::NoOp {
            tag: format!("ALTER {}", kind.name().to_uppercase()),
            notices: vec![skipping(*kind, &name.to_string())],
        }),
        Err(e) => Err(e),
    }
}

pub(crate) fn truncate(session: &SessionView<'_>, truncate: &Truncate) -> Result<Plan, SqlError> {
    let mut tables = vec![];
    for name in &truncate.names {
        let target = dml::target(session, name, "truncate")?;
        if !tables.contains(&target.item.id) {
            tables.push(target.item.id);
        }
    }
    let notices = truncated_with(session, &mut tables, truncate.cascade)?;
    let restart = if truncate.restart_identity {
        owned_sequences(session, &tables)
    } else {
        vec![]
    };
    Ok(Plan::Ddl(DdlPlan::Truncate {
        tables,
        notices,
        restart,
    }))
}

/// Whether an item is dropped with what it depends on, without CASCADE: an index, and the sequence
/// of a column.
fn goes_along(item: &Item) -> bool {
    matches!(item.kind, ItemKind::Index(_) | ItemKind::Sequence(_))
}

/// The object that DROP names; `None` if it is missing and the statement has IF EXISTS.
fn found_or_skipped<'a, T>(
    found: Option<&'a Arc<T>>,
    drop: &Drop,
    name: &Name,
    plan: &mut DropPlan,
) -> Result<Option<&'a Arc<T>>, SqlError> {
    if name.schema.is_some() {
        return Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            format!("a {} name cannot be qualified", drop.kind.name()),
        )
        .at(name.position));
    }
    if found.is_none() && !drop.if_exists {
        return Err(missing(drop.kind, &name.name));
    }
    if found.is_none() {
        plan.notices.push(skipping(drop.kind, &name.name));
    }
    Ok(found)
}

fn missing(kind: ObjectKind, name: &str) -> SqlError {
    let sqlstate = if kind == ObjectKind::Database {
        SqlState::INVALID_CATALOG_NAME
    } else {
        SqlState::UNDEFINED_OBJECT
    };
    SqlError::new(
        sqlstate,
        format!("{} \"{name}\" does not exist", kind.name()),
    )
}

/// 2BP01 if there are objects in it or on it.
fn still_used(kind: &str, name: &str, objects: &[String]) -> Result<(), SqlError> {
    if objects.is_empty() {
        return Ok(());
    }
    let detail: Vec<String> = objects
        .iter()
        .map(|object| format!("{object} depends on {kind} {name}"))
        .collect();
    Err(SqlError::new(
        SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
        format!("cannot drop {kind} {name} because other objects depend on it"),
    )
    .with_detail(detail.join("\n"))
    .with_hint("Use DROP ... CASCADE to drop the dependent objects too."))
}

pub(crate) fn skipping(kind: ObjectKind, name: &str) -> Notice {
    let message = format!("{} \"{name}\" does not exist, skipping", kind.name());
    Notice::plain(message)
}
