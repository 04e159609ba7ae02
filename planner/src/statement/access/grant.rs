//! GRANT and REVOKE of privileges on objects, and ALTER DEFAULT PRIVILEGES.

use super::role::RolePlan;
use crate::builtin::terraform::is_provider;
use crate::names::Relation;
use crate::session::SessionView;
use crate::statement::access::owned::{drop_owned, reassign_owned};
use crate::statement::ddl::alter::owner::{owner_named, role_named};
use crate::statement::ddl::comment;
use crate::statement::ddl::types::named_type;
use crate::statement::rights::name_of;
use catalog::grants::{DefaultsFor, DefaultsOf, Grant, Privileges, add, usual_for_new};
use catalog::{Catalog, Item, Subject};
use repr::{Feature, Notice, RoleId, SqlError, SqlState};
use std::collections::BTreeMap;
use syntax::ast::sql::{Ident, ObjectName};
use syntax::ast::{GrantStatement, GrantTerms, GrantedOn, NamedPrivilege, ObjectKind, TypeKeyword};
use syntax::error::unsupported_feature;
use syntax::name::Name;
use syntax::parse::fold;

/// An object's names for use in messages.
struct Object {
    full: String,
    kind: String,
    name: String,
}

impl Object {
    fn of(full: String) -> Object {
        let (kind, name) = full.rsplit_once(' ').unwrap_or(("", &full));
        Object {
            kind: kind.to_owned(),
            name: format!("\"{name}\""),
            full,
        }
    }

    /// The names of one of this relation's columns.
    fn column(&self, catalog: &Catalog, on: Subject) -> Object {
        let column = match on {
            Subject::Column { of, column } => catalog
                .item(of)
                .and_then(|item| item.columns()?.get(column as usize)),
            _ => None,
        };
        let column = column.map_or("?", |column| &column.name);
        let name = format!("column \"{column}\" of relation {}", self.name);
        Object {
            full: name.clone(),
            kind: "column".to_owned(),
            name,
        }
    }
}

type GranteeAndGrantor = (Option<RoleId>, RoleId);

pub(super) fn grant_statement(
    session: &SessionView<'_>,
    statement: &GrantStatement,
) -> Result<RolePlan, SqlError> {
    match statement {
        GrantStatement::Objects {
            terms,
            on: on @ GrantedOn::Databases(_),
        } if is_provider(session) => grant_on_objects(session, &usage_as_connect(terms), on),
        GrantStatement::Objects { terms, on } => grant_on_objects(session, terms, on),
        GrantStatement::Defaults {
            terms,
            creators,
            schemas,
            kind,
        } => default_privileges(session, terms, creators, schemas, *kind),
        GrantStatement::Reassign { from, to } => reassign_owned(session, from, to),
        GrantStatement::DropOwned { by, cascade } => drop_owned(session, by, *cascade),
    }
}

/// Materialize's Terraform provider knows CONNECT as USAGE on a database.
fn usage_as_connect(terms: &GrantTerms) -> GrantTerms {
    let mut terms = terms.clone();
    let names = terms.privileges.iter_mut().flat_map(|of| &mut of.name);
    for name in names.filter(|name| *name == "USAGE") {
        "CONNECT".clone_into(name);
    }
    terms
}

fn receivers(
    session: &SessionView<'_>,
    terms: &GrantTerms,
) -> Result<Vec<Option<RoleId>>, SqlError> {
    let roles = terms.roles.iter().map(|role| match role {
        Some(role) => role_named(session, role).map(Some),
        None => Ok(None),
    });
    let roles: Vec<Option<RoleId>> = roles.collect::<Result<_, _>>()?;
    if terms.with_option && roles.contains(&None) {
        Err(SqlError::new(
            SqlState::INVALID_GRANT_OPERATION,
            "grant options can only be granted to roles",
        ))
    } else {
        Ok(roles)
    }
}

fn grant_on_objects(
    session: &SessionView<'_>,
    terms: &GrantTerms,
    on: &GrantedOn,
) -> Result<RolePlan, SqlError> {
    let catalog = session.catalog;
    let mut plan = RolePlan::of_members(if terms.revokes { "REVOKE" } else { "GRANT" });
    let roles = receivers(session, terms)?;
    for on in granted_objects(session, on)? {
        let what = Object::of(name_of(catalog, &on));
        let whole = terms.privileges.iter().filter(|of| of.columns.is_empty());
        let whole = wanted(whole, catalog.privileges_on(&on), &what.kind)?;
        if !whole.is_empty() {
            grant_on(session, terms, &roles, (on, &what), whole, &mut plan)?;
        }
        for (column, wanted) in wanted_on_columns(catalog, terms, on, whole)? {
            let what = what.column(catalog, column);
            grant_on(session, terms, &roles, (column, &what), wanted, &mut plan)?;
        }
    }
    Ok(plan)
}

/// The privileges that a statement changes on each column of an object. REVOKE also takes the
/// privileges of the `whole` relation from its columns.
fn wanted_on_columns(
    catalog: &Catalog,
    terms: &GrantTerms,
    on: Subject,
    whole: Privileges,
) -> Result<BTreeMap<Subject, Privileges>, SqlError> {
    let item = match on {
        Subject::Item(id) => catalog.item(id).filter(|item| item.columns().is_some()),
        _ => None,
    };
    let mut found = BTreeMap::new();
    let revoked = whole.both(Privileges::OF_COLUMNS);
    if let Some(item) = item.filter(|_| terms.revokes && !revoked.is_empty()) {
        found.extend(catalog.grants.columns_of(item.id).map(|on| (on, revoked)));
    }
    for named in terms.privileges.iter().filter(|of| !of.columns.is_empty()) {
        let Some(item) = item else {
            let message = "column privileges are only valid for relations";
            return Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, message));
        };
        if !catalog.level.has(Feature::ColumnPrivileges) {
            return Err(SqlError::needs_upgrade("a privilege on columns"));
        }
        let privileges = wanted([named], Privileges::OF_COLUMNS, "column")?;
        for name in named.columns.iter().map(fold) {
            let mut columns = item.columns().unwrap_or_default().iter();
            let Some(column) = columns.position(|of| of.name == name && !of.is_dropped()) else {
                let message = format!(
                    "column \"{name}\" of relation \"{}\" does not exist",
                    item.name
                );
                return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message));
            };
            let on = Subject::Column {
                of: item.id,
                column: column as u32,
            };
            let all = found.entry(on).or_insert(Privileges::NONE);
            *all = all.and(privileges);
        }
    }
    Ok(found)
}

/// Adds the new grants of one object or column to the plan.
fn grant_on(
    session: &SessionView<'_>,
    terms: &GrantTerms,
    roles: &[Option<RoleId>],
    (on, Object { full, name, .. }): (Subject, &Object),
    wanted: Privileges,
    plan: &mut RolePlan,
) -> Result<(), SqlError> {
    let catalog = session.catalog;
    let (all, mut grants) = (catalog.privileges_on(&on), catalog.grants_on(&on));
    let covering = catalog.grants_covering(&on);
    let (by, may) = grantor(session, on, &covering, all)?;
    let given = wanted.both(may);
    let rights = catalog.rights_of(session.role()?.id);
    if given.is_empty() && !catalog.permits_any(&rights, &on, all) {
        let message = format!("permission denied for {full}");
        return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
    }
    let is_all = terms.privileges.iter().all(|of| of.name.is_none());
    if given.is_empty() || given != wanted && !is_all {
        let (code, done) = if terms.revokes {
            (SqlState::PRIVILEGE_NOT_REVOKED, "revoked")
        } else {
            (SqlState::PRIVILEGE_NOT_GRANTED, "granted")
        };
        let some = if given.is_empty() { "no" } else { "not all" };
        let message = format!("{some} privileges were {done} for {name}");
        plan.notices.push(Notice::warning(code, message));
    }
    if given.is_empty() {
        return Ok(());
    }
    let of_relation = &covering[grants.len()..];
    change(&mut grants, terms, roles, by, given);
    if terms.revokes {
        settle(
            &mut grants,
            of_relation,
            catalog.owner_of(&on),
            terms.cascade,
        )?;
    }
    plan.grants.push((on, grants));
    Ok(())
}

/// The grantor, and the privileges that it can grant. Members of the owning role act as the owner.
fn grantor(
    session: &SessionView<'_>,
    on: Subject,
    grants: &[Grant],
    all: Privileges,
) -> Result<(RoleId, Privileges), SqlError> {
    let (catalog, own) = (session.catalog, session.role()?);
    let rights = catalog.rights_of(own.id);
    let owner = catalog.owner_of(&on).unwrap_or(own.id);
    if catalog.owns(&rights, &on) {
        return Ok((owner, all));
    }
    let mut roles = rights
        .roles
        .iter()
        .map(|role| (*role, can_give(grants, *role)));
    let found = roles.find(|(_, may)| !may.is_empty());
    Ok(found.unwrap_or((own.id, Privileges::NONE)))
}

fn granted_objects(session: &SessionView<'_>, on: &GrantedOn) -> Result<Vec<Subject>, SqlError> {
    let catalog = session.catalog;
    let in_schemas = |schemas: &[Ident], sequences: bool| {
        let mut found = vec![];
        for schema in schemas {
            let schema = session.schema(&fold(schema))?.id;
            let items = catalog.items.values().filter(|i| i.schema == schema);
            let items = items.filter(|i| i.columns().is_some() || i.sequence().is_some());
            let items = items.filter(|i| i.sequence().is_some() == sequences);
            found.extend(items.map(|item| Subject::Item(item.id)));
        }
        Ok(found)
    };
    let named = |kind: ObjectKind, names: &[Ident]| {
        let object = |name: &Ident| {
            let name = Name::new(&ObjectName::from(vec![name.clone()]))?;
            comment::object(session, kind, &name)
        };
        names.iter().map(object).collect()
    };
    match on {
        GrantedOn::Relations(names) => {
            let relation = |name| granted(session, name).map(|item| Subject::Item(item.id));
            names.iter().map(relation).collect()
        }
        GrantedOn::Sequences(names) => {
            let sequence = |name| {
                let item = granted(session, name)?;
                match item.sequence() {
                    Some(_) => Ok(Subject::Item(item.id)),
                    None => {
                        let message = format!("\"{}\" is not a sequence", item.name);
                        Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message))
                    }
                }
            };
            names.iter().map(sequence).collect()
        }
        GrantedOn::AllRelationsIn(schemas) => in_schemas(schemas, false),
        GrantedOn::AllSequencesIn(schemas) => in_schemas(schemas, true),
        GrantedOn::Functions(names) => names
            .iter()
            .map(|name| Ok(Subject::Function(session.function(name)?.id)))
            .collect(),
        GrantedOn::AllRoutinesIn(keyword, schemas) => {
            let mut found = vec![];
            for schema in schemas {
                let schema = session.schema(&fold(schema))?.id;
                let functions = catalog.functions.iter();
                let functions = functions.filter(|f| f.schema == schema && keyword.names(&f.kind));
                found.extend(functions.map(|f| Subject::Function(f.id)));
            }
            Ok(found)
        }
        GrantedOn::Schemas(names) => {
            let schema = |name| comment::object(session, ObjectKind::Schema, &Name::new(name)?);
            names.iter().map(schema).collect()
        }
        GrantedOn::Databases(names) => named(ObjectKind::Database, names),
        GrantedOn::Clusters(names) => named(ObjectKind::Cluster, names),
        GrantedOn::Types(names) => {
            let ty = |name| {
                let ty = named_type(session, TypeKeyword::Type, &Name::new(name)?)?;
                Ok(Subject::Type(ty.id))
            };
            names.iter().map(ty).collect()
        }
        GrantedOn::Secrets(names) => {
            let secret = |name| comment::object(session, ObjectKind::Secret, &Name::new(name)?);
            names.iter().map(secret).collect()
        }
        GrantedOn::Connections(names) => {
            let connection =
                |name| comment::object(session, ObjectKind::Connection, &Name::new(name)?);
            names.iter().map(connection).collect()
        }
        GrantedOn::System => Ok(vec![Subject::System]),
    }
}

fn granted<'s>(session: &'s SessionView<'_>, name: &ObjectName) -> Result<&'s Item, SqlError> {
    let name = Name::new(name)?;
    match session.resolve(&name)? {
        Relation::Item(item) if item.columns().is_some() || item.sequence().is_some() => Ok(item),
        Relation::Item(item) => {
            let message = format!("\"{}\" is an index", item.name);
            Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(name.position))
        }
        Relation::Builtin(builtin) => {
            let what = format!("GRANT on {}", builtin.name);
            let hint = "Everybody may read system relations, except those with passwords.";
            Err(unsupported_feature(what).at(name.position).with_hint(hint))
        }
    }
}

/// Plans ALTER DEFAULT PRIVILEGES, which applies to objects that `creators` create later.
fn default_privileges(
    session: &SessionView<'_>,
    terms: &GrantTerms,
    creators: &[Ident],
    schemas: &[ObjectName],
    kind: DefaultsFor,
) -> Result<RolePlan, SqlError> {
    let catalog = session.catalog;
    let own = session.role()?.id;
    let database = session.database()?.id;
    let creators = match creators {
        [] => vec![own],
        names => {
            let ids = names.iter().map(|name| owner_named(session, name));
            ids.collect::<Result<_, _>>()?
        }
    };
    if kind == DefaultsFor::Schemas && !schemas.is_empty() {
        let message = "cannot use IN SCHEMA clause when using GRANT/REVOKE ON SCHEMAS";
        return Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, message));
    }
    if terms.privileges.iter().any(|of| !of.columns.is_empty()) {
        let message = "default privileges cannot be set for columns";
        return Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, message));
    }
    let mut places = vec![];
    for name in schemas {
        let name = Name::new(name)?;
        let schema = session.schema_named(&name);
        places.push(Some(schema.map_err(|e| e.at(name.position))?.id));
    }
    if places.is_empty() {
        places.push(None);
    }
    let roles = receivers(session, terms)?;
    let mut plan = RolePlan::of_members("ALTER DEFAULT PRIVILEGES");
    for creator in creators {
        session.guard()?.check_member(creator)?;
        let usual = usual_for_new(kind, creator);
        let all = usual.first().map_or(Privileges::NONE, |own| own.privileges);
        let wanted = wanted(&terms.privileges, all, kind.name())?;
        for schema in &places {
            let of = DefaultsOf {
                creator,
                database,
                schema: *schema,
                kind,
            };
            // A schema's default privileges add to the global ones, so they start empty.
            let before = match schema {
                None => usual.clone(),
                Some(_) => vec![],
            };
            let known = catalog.grants.defaults_of(&of);
            let mut grants = known.map_or_else(|| before.clone(), <[Grant]>::to_vec);
            change(&mut grants, terms, &roles, creator, wanted);
            grants.retain(|grant| !grant.privileges.is_empty());
            plan.defaults
                .push((of, (grants != before).then_some(grants)));
        }
    }
    Ok(plan)
}

/// The privileges that are named, out of all that there are on such an object.
fn wanted<'t>(
    named: impl IntoIterator<Item = &'t NamedPrivilege>,
    all: Privileges,
    kind: &str,
) -> Result<Privileges, SqlError> {
    let mut wanted = Privileges::NONE;
    for named in named {
        let Some(name) = &named.name else {
            return Ok(all);
        };
        let Some(privilege) = Privileges::named(name) else {
            let message = format!("unrecognized privilege type \"{}\"", name.to_lowercase());
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        };
        if !all.contains(privilege) {
            let message = format!("invalid privilege type {name} for {kind}");
            return Err(SqlError::new(SqlState::INVALID_GRANT_OPERATION, message));
        }
        wanted = wanted.and(privilege);
    }
    Ok(wanted)
}

/// The privileges that a role other than the owner may grant.
fn can_give(grants: &[Grant], role: RoleId) -> Privileges {
    let own = grants.iter().filter(|grant| grant.to == Some(role));
    own.fold(Privileges::NONE, |all, grant| all.and(grant.grantable))
}

fn change(
    grants: &mut Vec<Grant>,
    terms: &GrantTerms,
    roles: &[Option<RoleId>],
    by: RoleId,
    privileges: Privileges,
) {
    for to in roles {
        if terms.revokes {
            revoke(grants, (*to, by), privileges, terms.option_only)
        } else {
            add(
                grants,
                Grant {
                    to: *to,
                    by,
                    privileges,
                    grantable: if terms.with_option {
                        privileges
                    } else {
                        Privileges::NONE
                    },
                },
            )
        }
    }
}

fn revoke(grants: &mut [Grant], (to, by): GranteeAndGrantor, taken: Privileges, option_only: bool) {
    for grant in grants.iter_mut().filter(|g| (g.to, g.by) == (to, by)) {
        grant.grantable = grant.grantable.without(taken);
        if !option_only {
            grant.privileges = grant.privileges.without(taken);
        }
    }
}

/// Takes away what was passed on by roles that may no longer do so. For a column, the grants
/// `of_relation` give that right, too.
///
/// # Errors
/// 2BP01 if there is such a privilege, without CASCADE.
fn settle(
    grants: &mut Vec<Grant>,
    of_relation: &[Grant],
    owner: Option<RoleId>,
    cascade: bool,
) -> Result<(), SqlError> {
    let stale = |grants: &[Grant]| {
        grants.iter().enumerate().find_map(|(at, grant)| {
            let lost = if Some(grant.by) == owner {
                Privileges::NONE
            } else {
                let may = can_give(grants, grant.by).and(can_give(of_relation, grant.by));
                grant.privileges.without(may)
            };
            (!lost.is_empty()).then_some((at, lost))
        })
    };
    while let Some((at, lost)) = stale(grants) {
        if !cascade {
            return Err(SqlError::new(
                SqlState::DEPENDENT_OBJECTS_STILL_EXIST,
                "dependent privileges exist",
            )
            .with_hint("Use CASCADE to revoke them too."));
        }
        let grant = &mut grants[at];
        grant.privileges = grant.privileges.without(lost);
        grant.grantable = grant.grantable.without(lost);
    }
    grants.retain(|grant| !grant.privileges.is_empty());
    Ok(())
}
