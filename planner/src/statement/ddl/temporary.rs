//! Temporary tables, views and sequences.
//!
//! Temporary objects live in their session's own schema. The statement that creates a session's
//! first temporary object also creates that schema.

use crate::params::ParamTypes;
use crate::plans::{DdlPlan, Plan};
use crate::session::SessionView;
use crate::statement::StatementContext;
use crate::statement::ddl::sequence::text::relations_in;
use catalog::temporary::OnCommit;
use catalog::{Catalog, Item, ItemKind, Schema};
use repr::{Feature, GlobalId, SchemaId, SqlError, SqlState};
use std::sync::Arc;
use syntax::ast::sql::{ObjectName, OnCommit as Clause};
use syntax::error::unsupported_feature;
use syntax::name::Name;

/// The extra steps of creating a temporary object.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TemporaryPlan {
    /// The schema of the session, if it has none yet. It is made before the object.
    pub schema: Option<Schema>,
    pub on_commit: Option<OnCommit>,
}

/// Plans a statement that makes an object of this name. `make` is told whether it is a temporary
/// one.
pub(crate) fn creating(
    scx: &StatementContext<'_>,
    name: &ObjectName,
    temporary: bool,
    params: &mut ParamTypes,
    make: impl FnOnce(&StatementContext<'_>, bool, &mut ParamTypes) -> Result<Plan, SqlError>,
) -> Result<Plan, SqlError> {
    let temporary = temporary || scx.session.creates_temporary(&Name::new(name)?);
    if !temporary || scx.session.temporary.is_some() {
        return make(scx, temporary, params);
    }
    if !scx.session.catalog.level.has(Feature::TemporaryObjects) {
        let message = "temporary objects cannot be used until all nodes run this release";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
            .with_hint("SHOW NODES lists the version that each node runs."));
    }
    // Planned as if the schema was there.
    let mut catalog = Catalog::clone(scx.session.catalog);
    let id = SchemaId(catalog.next_id);
    catalog.next_id += 1;
    let schema = Arc::new(Schema {
        id,
        database: scx.session.database()?.id,
        name: Schema::temporary_name(id),
        owner: scx.session.role()?.id,
    });
    catalog.schemas.insert(id, Arc::clone(&schema));
    let session = SessionView {
        catalog: &catalog,
        temporary: Some(&schema),
        ..*scx.session
    };
    let planner = StatementContext {
        clauses: scx.clauses,
        session: &session,
        needs: scx.needs,
        overriding: scx.overriding,
        ctes: scx.ctes,
        apart: scx.apart,
    };
    let mut plan = make(&planner, true, params)?;
    let create = match &mut plan {
        Plan::Ddl(
            DdlPlan::CreateTable(create)
            | DdlPlan::CreateView(create)
            | DdlPlan::CreateSequence(create),
        ) => Some(create),
        Plan::Ddl(DdlPlan::CreateTableAs(create)) => Some(&mut create.create),
        Plan::Ddl(DdlPlan::CreateTableWithIndexes { table, .. }) => Some(table),
        _ => None,
    };
    if let Some(create) = create {
        create.temporary.schema = Some(Schema::clone(&schema));
    }
    Ok(plan)
}

/// The schema for an object to be created.
pub(super) fn schema_of_new<'s>(
    session: &'s SessionView<'_>,
    name: &Name,
    temporary: bool,
) -> Result<&'s Arc<Schema>, SqlError> {
    if temporary {
        session.temporary_schema_for(name)
    } else {
        session.schema_for(name)
    }
}

/// Whether one of the items is a temporary one.
pub(super) fn are_temporary<'i>(
    session: &SessionView<'_>,
    ids: impl IntoIterator<Item = &'i GlobalId>,
) -> bool {
    let catalog = session.catalog;
    let items = ids.into_iter().filter_map(|id| catalog.item(*id));
    let mut schemas = items.map(|item| catalog.temporary_schema_of(item));
    schemas.any(|schema| schema.is_some())
}

/// Refuses a default that would outlive the sequence that it calls.
pub(super) fn check_defaults_last(session: &SessionView<'_>, item: &Item) -> Result<(), SqlError> {
    let ItemKind::Table(table) = &item.kind else {
        return Ok(());
    };
    if session.catalog.temporary_schema_of(item).is_some() {
        return Ok(());
    }
    let defaults = table.defaults.iter();
    let called: Vec<GlobalId> = defaults.flat_map(|d| relations_in(&d.sql)).collect();
    if are_temporary(session, &called) {
        Err(unsupported_feature(
            "a temporary sequence in the default of a permanent table",
        ))
    } else {
        Ok(())
    }
}

/// The ON COMMIT clause of a table.
pub(super) fn on_commit(
    clause: Option<&Clause>,
    temporary: bool,
) -> Result<Option<OnCommit>, SqlError> {
    match clause {
        Some(_) if !temporary => Err(SqlError::new(
            SqlState::INVALID_TABLE_DEFINITION,
            "ON COMMIT can only be used on temporary tables",
        )),
        None | Some(Clause::PreserveRows) => Ok(None),
        Some(Clause::DeleteRows) => Ok(Some(OnCommit::DeleteRows)),
        Some(Clause::Drop) => Ok(Some(OnCommit::Drop)),
    }
}

/// Refuses to change a schema that ends with its session.
pub(crate) fn check_permanent(schema: &Schema) -> Result<(), SqlError> {
    if schema.is_temporary() {
        Err(
            unsupported_feature("changing or dropping the schema of temporary objects")
                .with_hint("DISCARD TEMP drops the temporary objects of the session."),
        )
    } else {
        Ok(())
    }
}

/// Refuses to move an item between a session's own schema and one that lasts.
pub(super) fn check_move(catalog: &Catalog, item: &Item, to: &Schema) -> Result<(), SqlError> {
    if to.id == item.schema || !to.is_temporary() && catalog.temporary_schema_of(item).is_none() {
        return Ok(());
    }
    let message = "cannot move objects into or out of temporary schemas";
    Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
}
