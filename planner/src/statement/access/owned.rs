//! REASSIGN OWNED and DROP OWNED, which act on all objects of a role.

use super::role::RolePlan;
use crate::plans::DropPlan;
use crate::session::SessionView;
use crate::statement::ddl::alter::owner::{owner_named, role_named};
use crate::statement::ddl::drop::drop_all;
use crate::statement::ddl::sequence::check_not_identity;
use catalog::Subject;
use catalog::grants::Grant;
use repr::Notice;
use repr::{GlobalId, RoleId, SchemaId, SqlError, SqlState};
use std::collections::BTreeSet;
use syntax::ast::sql::Ident;
use syntax::ast::{Drop, ObjectKind};

fn owners(
    session: &SessionView<'_>,
    names: &[Ident],
    action: &str,
) -> Result<BTreeSet<RoleId>, SqlError> {
    let guard = session.guard()?;
    let mut owners = BTreeSet::new();
    for name in names {
        let role = role_named(session, name)?;
        if !guard.has(role) {
            let message = format!("permission denied to {action} objects");
            return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
        }
        owners.insert(role);
    }
    Ok(owners)
}

/// The schemas of the session's database. Objects of other databases stay as they are.
fn schemas_here(session: &SessionView<'_>) -> Result<BTreeSet<SchemaId>, SqlError> {
    let database = session.database()?.id;
    let schemas = session.catalog.schemas.values();
    let here = schemas.filter(|schema| schema.database == database && !schema.is_temporary());
    Ok(here.map(|schema| schema.id).collect())
}

pub(super) fn reassign_owned(
    session: &SessionView<'_>,
    from: &[Ident],
    to: &Ident,
) -> Result<RolePlan, SqlError> {
    let (from, to) = (
        owners(session, from, "reassign")?,
        owner_named(session, to)?,
    );
    session.guard()?.check_member(to)?;
    let (catalog, here) = (session.catalog, schemas_here(session)?);
    let items = catalog.items.values();
    let items = items.filter(|i| from.contains(&i.owner) && here.contains(&i.schema));
    let schemas = here.iter().filter_map(|id| catalog.schemas.get(id));
    let schemas = schemas.filter(|schema| from.contains(&schema.owner));
    let types = catalog.types.iter();
    let types = types.filter(|ty| from.contains(&ty.owner) && here.contains(&ty.schema));
    let externals = catalog.externals.iter();
    let externals = externals.filter(|e| from.contains(&e.owner) && here.contains(&e.schema));
    let shared = from.iter().flat_map(|role| catalog.grants.owned_by(*role));
    let functions = catalog
        .functions
        .iter()
        .filter(|f| from.contains(&f.owner) && here.contains(&f.schema));
    let text_objects = catalog
        .text_objects
        .iter()
        .filter(|of| from.contains(&of.owner) && here.contains(&of.schema));
    let all = items
        .map(|item| Subject::Item(item.id))
        .chain(schemas.map(|schema| Subject::Schema(schema.id)))
        .chain(types.map(|ty| Subject::Type(ty.id)))
        .chain(text_objects.map(|of| Subject::TextObject(of.id)))
        .chain(externals.map(|e| Subject::External(e.id)))
        .chain(functions.map(|f| Subject::Function(f.id)))
        .chain(shared.copied());
    let mut plan = RolePlan::of_members("REASSIGN OWNED");
    plan.owners = all.map(|on| (on, to)).collect();
    Ok(plan)
}

/// Drops the objects of the roles in this database, and takes their privileges away.
pub(super) fn drop_owned(
    session: &SessionView<'_>,
    by: &[Ident],
    cascade: bool,
) -> Result<RolePlan, SqlError> {
    let (by, here) = (owners(session, by, "drop")?, schemas_here(session)?);
    let catalog = session.catalog;
    let mut dropped = DropPlan::new(ObjectKind::Table);
    let schemas = here.iter().filter_map(|id| catalog.schemas.get(id));
    let schemas = schemas.filter(|schema| by.contains(&schema.owner));
    dropped.schemas = schemas.map(|schema| schema.id).collect();
    let types = catalog.types.iter();
    let types = types.filter(|ty| by.contains(&ty.owner) && here.contains(&ty.schema));
    dropped.types = types.map(|ty| ty.id).collect();
    let functions = catalog
        .functions
        .iter()
        .filter(|f| by.contains(&f.owner) && here.contains(&f.schema));
    dropped.functions = functions.map(|f| f.id).collect();
    let externals = catalog.externals.iter();
    let externals = externals.filter(|e| by.contains(&e.owner) && here.contains(&e.schema));
    let text_objects = catalog
        .text_objects
        .iter()
        .filter(|of| by.contains(&of.owner) && here.contains(&of.schema));
    dropped.text_objects = text_objects.map(|of| of.id).collect();
    dropped.externals = externals.map(|e| e.id).collect();
    let items = catalog.items.values();
    let items = items.filter(|i| by.contains(&i.owner) && here.contains(&i.schema));
    // Sequences of identity columns go with their tables.
    let items = items.filter(|i| check_not_identity(session, i).is_ok());
    let wanted: Vec<GlobalId> = items.map(|item| item.id).collect();
    let drop = Drop {
        kind: ObjectKind::Table,
        if_exists: false,
        names: vec![],
        cascade,
        force: false,
    };
    let mut dropped = drop_all(session, &drop, dropped, wanted, &[])?;
    let protected = catalog
        .properties
        .secured()
        .filter_map(|(id, _)| catalog.item(id));
    for relation in protected.filter(|item| here.contains(&item.schema)) {
        let mut policies = catalog.security_of(relation.id).policies.iter();
        // Otherwise a role could free itself from a restrictive policy.
        if session
            .guard()?
            .check_owner(Subject::Item(relation.id))
            .is_ok()
        {
            dropped.drop_from_policies(catalog, relation.id, &by);
        } else if policies.any(|policy| !policy.roles.is_disjoint(&by)) {
            let message = format!(
                "only the owner of \"{}\" can change its policies",
                relation.name
            );
            dropped
                .notices
                .push(Notice::warning(SqlState::WARNING, message));
        }
    }
    let mut plan = RolePlan::of_members("DROP OWNED");
    let is_gone = |on: &Subject| match on {
        Subject::Item(id) => dropped.ids.contains(id),
        Subject::Schema(id) => dropped.schemas.contains(id),
        Subject::Function(id) => dropped.functions.contains(id),
        Subject::Type(id) => dropped.types.contains(id),
        Subject::External(id) => dropped.externals.contains(id),
        _ => false,
    };
    let without = |grants: &[Grant], owner: Option<RoleId>| {
        let is_kept = |role: RoleId| Some(role) == owner || !by.contains(&role);
        let grants = grants.iter().copied();
        let kept = grants.filter(|g| is_kept(g.by) && g.to.is_none_or(is_kept));
        kept.collect::<Vec<Grant>>()
    };
    let named: BTreeSet<&Subject> = by
        .iter()
        .flat_map(|role| catalog.grants.naming(*role))
        .collect();
    for on in named.into_iter().filter(|on| !is_gone(on)) {
        let grants = without(&catalog.grants_on(on), catalog.owner_of(on));
        plan.grants.push((*on, grants));
    }
    let database = session.database()?.id;
    let defaults = catalog.grants.defaults();
    for (of, grants) in defaults.filter(|(of, _)| of.database == database) {
        let left = without(grants, Some(of.creator));
        if by.contains(&of.creator) {
            plan.defaults.push((*of, None));
        } else if left.len() < grants.len() {
            plan.defaults.push((*of, Some(left)));
        }
    }
    plan.dropped = Some(dropped);
    Ok(plan)
}
