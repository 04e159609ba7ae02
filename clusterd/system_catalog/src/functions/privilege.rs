//! `has_table_privilege` and its like.

use super::CatalogFunctions;
use crate::environment::database_oid;
use catalog::access::DATABASE_OWNER;
use catalog::grants::{Grant, Privileges, Rights};
use catalog::{Catalog, Subject};
use plan::scalar::catalog_fns::{CatalogFns, PrivilegeOf, RegKind};
use planner::builtin::{BuiltinRelation, by_id};
use repr::{Datum, GlobalId, RoleId, SchemaId, SqlError, SqlState};

/// One privilege of the text, and whether it must be one that can be passed on.
type PrivilegeRequest = (Privileges, bool);

/// As [`CatalogFns::has_privilege`].
pub(super) fn held(
    functions: &CatalogFunctions,
    of: PrivilegeOf<'_>,
    role: Option<Datum<'_>>,
    object: Datum<'_>,
    wanted: &str,
) -> Result<Option<bool>, SqlError> {
    let catalog = &functions.catalog;
    let role = match role {
        None => functions.lookup(RegKind::Role, &syntax::name::quote(&functions.user))?,
        Some(Datum::Oid(role)) => role,
        // Everybody.
        Some(Datum::String("public")) => 0,
        Some(name) => functions.lookup(RegKind::Role, &syntax::name::quote(name.unwrap_str()))?,
    };
    let role = RoleId(role.into());
    if of == PrivilegeOf::Role {
        return membership(functions, role, object, wanted);
    }
    if of == PrivilegeOf::Parameter {
        check_parameter_privileges(wanted)?;
        // Privileges on parameters cannot be granted.
        return Ok(Some(catalog.rights_of(role).is_superuser));
    }
    let on = match (of, object) {
        (PrivilegeOf::Column(column), object) => {
            let relation = GlobalId(id(functions, RegKind::Class, object)?.into());
            match column_of(catalog, relation, column)? {
                Some(on) => on,
                None => return Ok(None),
            }
        }
        (PrivilegeOf::Relation | PrivilegeOf::AnyColumn | PrivilegeOf::Sequence, object) => {
            Subject::Item(GlobalId(id(functions, RegKind::Class, object)?.into()))
        }
        (PrivilegeOf::Schema, object) => {
            Subject::Schema(SchemaId(id(functions, RegKind::Namespace, object)?.into()))
        }
        (PrivilegeOf::Function, object) => {
            Subject::Function(GlobalId(id(functions, RegKind::Procedure, object)?.into()))
        }
        (PrivilegeOf::Type, object) => {
            Subject::Type(GlobalId(id(functions, RegKind::Type, object)?.into()))
        }
        (PrivilegeOf::Database, Datum::Oid(oid)) => {
            let mut ids = catalog.databases.keys();
            match ids.find(|id| database_oid(**id) == oid) {
                Some(id) => Subject::Database(*id),
                None => return Ok(None),
            }
        }
        (PrivilegeOf::Database, name) => {
            let name = name.unwrap_str();
            let found = catalog.database_by_name(name);
            Subject::Database(
                found
                    .ok_or_else(|| missing(SqlState::INVALID_CATALOG_NAME, "database", name))?
                    .id,
            )
        }
        (PrivilegeOf::Cluster, name) => {
            let name = name.unwrap_str();
            let found = catalog.cluster_by_name(name);
            Subject::Cluster(
                found
                    .ok_or_else(|| missing(SqlState::UNDEFINED_OBJECT, "cluster", name))?
                    .id,
            )
        }
        (PrivilegeOf::System | PrivilegeOf::Role | PrivilegeOf::Parameter, _) => Subject::System,
    };
    let all = match of {
        PrivilegeOf::Relation => Privileges::OF_RELATIONS,
        PrivilegeOf::Column(_) | PrivilegeOf::AnyColumn => Privileges::OF_COLUMNS,
        PrivilegeOf::Sequence => Privileges::OF_SEQUENCES,
        PrivilegeOf::Schema | PrivilegeOf::Cluster => Privileges::OF_SCHEMAS,
        PrivilegeOf::Type => Privileges::USAGE,
        PrivilegeOf::Function => Privileges::EXECUTE,
        PrivilegeOf::Database => Privileges::OF_DATABASES,
        PrivilegeOf::System | PrivilegeOf::Role | PrivilegeOf::Parameter => Privileges::OF_SYSTEM,
    };
    let wanted = parse(wanted, all)?;
    let rights = catalog.rights_of(role);
    if !catalog.has(&on) {
        return Ok(of_system(&on).map(|given| {
            let mut wanted = wanted.iter();
            rights.is_superuser || wanted.any(|(one, option)| !option && given.contains(*one))
        }));
    }
    let is_held = |on: Subject| {
        let passes_on = |one: Privileges| {
            let grants = catalog.grants_covering(&on);
            let own = |grant: &&Grant| grant.to.is_some_and(|to| rights.roles.contains(&to));
            catalog.owns(&rights, &on)
                || grants.iter().filter(own).any(|g| g.grantable.contains(one))
        };
        wanted.iter().any(|(one, option)| {
            if *option {
                passes_on(*one)
            } else {
                catalog.permits(&rights, &on, *one)
            }
        })
    };
    Ok(Some(
        is_held(on)
            || match (of, on) {
                (PrivilegeOf::AnyColumn, Subject::Item(id)) => {
                    catalog.grants.columns_of(id).any(is_held)
                }
                (_, _) => false,
            },
    ))
}

/// A column by its name or number; `None` if no column has the number. System columns, and the
/// columns of system relations, have the privileges of their relation.
fn column_of(
    catalog: &Catalog,
    of: GlobalId,
    column: Datum<'_>,
) -> Result<Option<Subject>, SqlError> {
    let Some((item, columns)) = catalog
        .item(of)
        .and_then(|item| Some((item, item.columns()?)))
    else {
        return Ok(Some(Subject::Item(of)));
    };
    let column = match column {
        Datum::Int16(..0)
        | Datum::String("ctid" | "xmin" | "xmax" | "cmin" | "cmax" | "tableoid") => {
            return Ok(Some(Subject::Item(of)));
        }
        Datum::Int16(number) => (number as u32).wrapping_sub(1),
        name => {
            let name = name.unwrap_str();
            let found = columns.iter().position(|column| column.name == name);
            found.ok_or_else(|| {
                let message = format!(
                    "column \"{name}\" of relation \"{}\" does not exist",
                    item.name
                );
                SqlError::new(SqlState::UNDEFINED_COLUMN, message)
            })? as u32
        }
    };
    Ok(Some(Subject::Column { of, column }).filter(|on| catalog.has(on)))
}

/// The privileges of PUBLIC on a built-in object; `None` if there is no such object.
fn of_system(on: &Subject) -> Option<Privileges> {
    match on {
        Subject::Item(id) => by_id(*id).map(BuiltinRelation::public_privileges),
        Subject::Function(id) => crate::proc::by_oid(id.oid()).map(|_| Privileges::EXECUTE),
        // Schemas and types that are not in the catalog are built in.
        Subject::Schema(_) | Subject::Type(_) => Some(Privileges::USAGE),
        _ => None,
    }
}

fn id(functions: &CatalogFunctions, kind: RegKind, object: Datum<'_>) -> Result<u32, SqlError> {
    match object {
        Datum::Oid(oid) => Ok(oid),
        name => functions.lookup(kind, name.unwrap_str()),
    }
}

fn missing(sqlstate: SqlState, kind: &str, name: &str) -> SqlError {
    SqlError::new(sqlstate, format!("{kind} \"{name}\" does not exist"))
}

fn unknown(privilege: &str) -> SqlError {
    let message = format!("unrecognized privilege type: \"{privilege}\"");
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// `SELECT, UPDATE WITH GRANT OPTION`
fn parse(text: &str, all: Privileges) -> Result<Vec<PrivilegeRequest>, SqlError> {
    let parts = text.split(',').map(str::trim);
    parts
        .map(|part| {
            let upper = part.to_uppercase();
            let name = upper.strip_suffix(" WITH GRANT OPTION");
            let found = Privileges::named(name.unwrap_or(&upper));
            let found = found.filter(|one| all.contains(*one));
            Ok((found.ok_or_else(|| unknown(part))?, name.is_some()))
        })
        .collect()
}

fn check_parameter_privileges(text: &str) -> Result<(), SqlError> {
    text.split(',').map(str::trim).try_for_each(|part| {
        let upper = part.to_uppercase();
        match upper.strip_suffix(" WITH GRANT OPTION").unwrap_or(&upper) {
            "SET" | "ALTER SYSTEM" => Ok(()),
            _ => Err(unknown(part)),
        }
    })
}

/// `pg_has_role`. MEMBER: it could become the other role with SET ROLE. USAGE: it has the
/// privileges of that.
fn membership(
    functions: &CatalogFunctions,
    role: RoleId,
    other: Datum<'_>,
    wanted: &str,
) -> Result<Option<bool>, SqlError> {
    let catalog = &functions.catalog;
    let other = match other {
        Datum::Oid(oid) => oid,
        name => functions.lookup(RegKind::Role, &syntax::name::quote(name.unwrap_str()))?,
    };
    let other = RoleId(other.into());
    let rights: Rights = catalog.rights_of(role);
    let all = catalog.access.roles_of(role);
    let mut held = false;
    for part in wanted.split(',').map(str::trim) {
        held |= match part.to_uppercase().as_str() {
            "MEMBER" => rights.is_superuser || catalog.is_member(role, other, &functions.database),
            "USAGE" if other == DATABASE_OWNER && role != other => {
                let owner = catalog.owner_of_database(&functions.database);
                owner.is_some_and(|owner| rights.have(owner))
            }
            "USAGE" => rights.have(other),
            "MEMBER WITH ADMIN OPTION"
            | "MEMBER WITH GRANT OPTION"
            | "USAGE WITH ADMIN OPTION"
            | "USAGE WITH GRANT OPTION" => {
                let mut members = all.iter();
                rights.is_superuser
                    || members.any(|member| {
                        let terms = catalog.access.membership(*member, other);
                        terms.is_some_and(|terms| terms.admin)
                    })
            }
            _ => return Err(unknown(part)),
        };
    }
    Ok(Some(held))
}
