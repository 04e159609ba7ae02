//! CREATE SCHEMA, DATABASE, SOURCE.

use super::temporary::TemporaryPlan;
use crate::hir::HirScalar;
use crate::names::is_system_schema;
use crate::params::ParamTypes;
use crate::plans::{CreateItemPlan, DdlPlan, Plan};
use crate::query::QueryContext;
use crate::session::SessionView;
use crate::statement::ddl::alter::owner::owner_named;
use crate::statement::ddl::table::check_free;
use crate::types::cast::CastContext;
use crate::types::coerce::Typed;
use catalog::grants::Privileges;
use catalog::{Column, Item, ItemKind, Origin, Source, Subject};
use repr::{DatabaseId, Datum, Feature, GlobalId, Notice, ShardId, SqlError, SqlState, SqlType};
use std::collections::BTreeSet;
use syntax::ast::sql::{Ident, ObjectName};
use syntax::ast::{CreateSchema, CreateSource, OptionValue, WithOption};
use syntax::name::Name;
use syntax::parse::fold;

pub(crate) fn create_schema(
    session: &SessionView<'_>,
    create: &CreateSchema,
) -> Result<Plan, SqlError> {
    let owner = match &create.owner {
        Some(owner) => owner_named(session, owner)?,
        None => session.role()?.id,
    };
    let name = match &create.name {
        Some(name) => Name::new(name)?,
        None => {
            let owner = session.catalog.role(owner);
            let owner = owner.map_or("", |owner| owner.name.as_str());
            Name::new(&ObjectName::from(vec![Ident::with_quote('"', owner)]))?
        }
    };
    session.check_schema_name(&name)?;
    if is_system_schema(&name.name) || name.name.starts_with("pg_") {
        let message = format!("unacceptable schema name \"{}\"", name.name);
        return Err(SqlError::new(SqlState::RESERVED_NAME, message)
            .at(name.position)
            .with_detail("The prefix \"pg_\" is reserved for system schemas."));
    }
    let database = session.database()?;
    let guard = session.guard()?;
    guard.check(Subject::Database(database.id), Privileges::CREATE)?;
    if session
        .catalog
        .schema_by_name(database.id, &name.name)
        .is_some()
    {
        return taken(
            "schema",
            &name.name,
            SqlState::DUPLICATE_SCHEMA,
            create.if_not_exists,
            "CREATE SCHEMA",
        );
    }
    Ok(Plan::Ddl(DdlPlan::CreateSchema {
        name: name.name,
        owner,
        notices: vec![],
    }))
}

pub(crate) fn create_database(
    session: &SessionView<'_>,
    name: &Ident,
    owner: Option<&Ident>,
    template: Option<&str>,
    collation: Option<&str>,
    if_not_exists: bool,
) -> Result<Plan, SqlError> {
    let name = fold(name);
    if session.catalog.database_by_name(&name).is_some() {
        return taken(
            "database",
            &name,
            SqlState::DUPLICATE_DATABASE,
            if_not_exists,
            "CREATE DATABASE",
        );
    }
    let owner = match owner {
        Some(owner) => {
            let owner = owner_named(session, owner)?;
            session.guard()?.check_member(owner)?;
            owner
        }
        None => session.role()?.id,
    };
    // PostgreSQL's own templates are empty.
    let template = template.filter(|name| !["template0", "template1"].contains(name));
    let collation = collation
        .map(|name| crate::types::collation::collation_named(session.catalog, name))
        .transpose()?;
    if let Some(name) = &collation
        && let Some(template) = template.and_then(|name| session.catalog.database_by_name(name))
        && session
            .catalog
            .default_collation(template.id)
            .unwrap_or("C")
            != name
    {
        let message = format!(
            "new collation ({name}) is incompatible with the collation of the template database"
        );
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
            .with_hint("Use template0 as template."));
    }
    let collation = collation.filter(|name| !crate::types::collation::is_by_bytes(name));
    Ok(Plan::Ddl(match template {
        None => DdlPlan::CreateDatabase {
            name,
            owner,
            collation,
        },
        Some(template) => DdlPlan::CopyDatabase {
            name,
            owner,
            template: template_named(session, template)?,
        },
    }))
}

fn template_named(session: &SessionView<'_>, name: &str) -> Result<DatabaseId, SqlError> {
    if !session.catalog.level.has(Feature::Routines) {
        return Err(SqlError::needs_upgrade("CREATE DATABASE with a template"));
    }
    let Some(template) = session.catalog.database_by_name(name) else {
        let message = format!("template database \"{name}\" does not exist");
        return Err(SqlError::new(SqlState::INVALID_CATALOG_NAME, message));
    };
    let is_owner = session
        .guard()?
        .check_owner(Subject::Database(template.id))
        .is_ok();
    if !is_owner && !session.catalog.logins.templates.contains(&template.id) {
        let message = format!("permission denied to copy database \"{name}\"");
        return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
    }
    Ok(template.id)
}

pub(crate) fn create_source(
    session: &SessionView<'_>,
    create: &CreateSource,
) -> Result<Plan, SqlError> {
    let name = Name::new(&create.name)?;
    let schema = session.schema_for(&name)?;
    if let Some(plan) = check_free(
        session,
        schema.id,
        &name,
        create.if_not_exists,
        "CREATE SOURCE",
    )? {
        return Ok(plan);
    }
    let mut tick_interval_us = 1_000_000;
    let mut max_cardinality = None;
    for option in &create.options {
        match option.name.as_str() {
            "tick interval" => tick_interval_us = interval_us(session, option)?,
            "max cardinality" => max_cardinality = Some(u64::from(count(option)?)),
            other => {
                return Err(SqlError::new(
                    SqlState::SYNTAX_ERROR,
                    format!("unrecognized COUNTER option \"{other}\""),
                ));
            }
        }
    }
    let cluster = create.cluster.as_ref().map(fold);
    let id = session.catalog.next_id;
    let mut item = Item {
        id: GlobalId(id),
        schema: schema.id,
        name: name.name,
        owner: session.role()?.id,
        create_sql: String::new(),
        depends_on: BTreeSet::new(),
        version: 1,
        kind: ItemKind::Source(Source {
            shard: ShardId(id),
            columns: vec![Column {
                name: "counter".to_owned(),
                ty: SqlType::Int64,
                nullable: false,
            }],
            cluster: session.cluster(cluster.as_deref())?.id,
            origin: Origin::Counter {
                tick_interval_us,
                max_cardinality,
            },
        }),
    };
    item.create_sql = crate::statement::create_sql(session.catalog, &item);
    Ok(Plan::Ddl(DdlPlan::CreateSource(CreateItemPlan {
        item,
        rules: vec![],
        replaces: None,
        security: None,
        notices: vec![],
        with: vec![],
        temporary: TemporaryPlan::default(),
    })))
}

/// An interval of at least a millisecond, in microseconds.
pub(crate) fn interval_us(session: &SessionView<'_>, option: &WithOption) -> Result<u64, SqlError> {
    let text = option.value.as_ref().and_then(OptionValue::as_str);
    duration_us(
        session,
        &option.name.to_uppercase(),
        text.unwrap_or_default(),
    )
}

/// An interval of at least a millisecond, in microseconds. `what` is to be given so.
pub(crate) fn duration_us(
    session: &SessionView<'_>,
    what: &str,
    text: &str,
) -> Result<u64, SqlError> {
    let us = nonnegative_us(session, text)?.filter(|us| *us >= 1000);
    us.ok_or_else(|| {
        SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("{what} must be an interval of at least 1 millisecond"),
        )
    })
}

/// An interval in microseconds, unless it is negative.
pub(super) fn nonnegative_us(
    session: &SessionView<'_>,
    text: &str,
) -> Result<Option<u64>, SqlError> {
    let planner = QueryContext::new(session, ParamTypes::forbidden());
    let literal = HirScalar::literal(Datum::String(text), SqlType::Unknown);
    let interval = planner.coercer().coerce(
        Typed::new(literal, SqlType::Unknown),
        &SqlType::Interval,
        CastContext::Explicit,
    )?;
    Ok(match interval.as_literal() {
        Some(Datum::Interval(interval)) => u64::try_from(interval.justified_usecs()).ok(),
        _ => None,
    })
}

/// The name exists: an error, or nothing to do.
pub(super) fn taken(
    kind: &str,
    name: &str,
    sqlstate: SqlState,
    if_not_exists: bool,
    tag: &str,
) -> Result<Plan, SqlError> {
    let message = format!("{kind} \"{name}\" already exists");
    if if_not_exists {
        Ok(Plan::NoOp {
            tag: tag.to_owned(),
            notices: vec![Notice::info(sqlstate, format!("{message}, skipping"))],
        })
    } else {
        Err(SqlError::new(sqlstate, message))
    }
}

pub(super) fn count(option: &WithOption) -> Result<u32, SqlError> {
    let value = option.value.as_ref().and_then(OptionValue::as_str);
    value.and_then(|v| v.parse().ok()).ok_or_else(|| {
        SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("{} must be a whole number", option.name.to_uppercase()),
        )
    })
}
