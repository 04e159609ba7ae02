//! CREATE and ALTER of secrets and connections.

pub mod options;

use crate::lower::lower_scalar;
use crate::names::{PathEntry, is_system_schema};
use crate::params::ParamTypes;
use crate::plans::{AdminPlan, DdlPlan, Plan};
use crate::query;
use crate::scope::Scope;
use crate::session::SessionView;
use crate::statement::StatementContext;
use crate::statement::ddl::alter::owner::owner_named;
use crate::types::cast::CastContext;
use catalog::Catalog;
use catalog::external::{Connection, ConnectionValue, External, ExternalKind, Sealed, System};
use options::{check_complete, checked_value, known_option, system, system_words};
use plan::ScalarExpr;
use repr::{Feature, GlobalId, Notice, SchemaId, SqlError, SqlState, SqlType};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use syntax::ast::sql::{Expr, Ident, ObjectName};
use syntax::ast::{ExternalChange, ExternalStatement, ObjectKind, OptionValue, WithOption};
use syntax::name::{Name, quote};
use syntax::parse::fold;

#[derive(Clone, Debug, PartialEq)]
pub struct ExternalPlan {
    pub tag: &'static str,
    /// As it will be. A new value of a secret is not in it yet: only the session can encrypt it.
    pub external: External,
    pub value: Option<SecretValue>,
    /// Whether the other system must answer before the connection is stored.
    pub is_tried: bool,
}

/// An expression of type bytea whose value nobody may see.
#[derive(Clone, PartialEq)]
pub struct SecretValue(pub ScalarExpr);

impl fmt::Debug for SecretValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretValue(..)")
    }
}

pub(crate) fn external_statement(
    scx: &StatementContext<'_>,
    statement: &ExternalStatement,
) -> Result<Plan, SqlError> {
    if !scx.session.catalog.level.has(Feature::Connectors) {
        let message = "secrets and connections cannot be used until all nodes run this release";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
            .with_hint("SHOW NODES lists the version that each node runs."));
    }
    match statement {
        ExternalStatement::CreateSecret {
            name,
            if_not_exists,
            value,
        } => create_external(scx.session, "CREATE SECRET", name, *if_not_exists, || {
            let empty = Sealed {
                key: 0,
                bytes: vec![],
            };
            let value = secret_value(scx, value)?;
            Ok((ExternalKind::Secret(empty), Some(value), false))
        }),
        ExternalStatement::CreateConnection {
            name,
            if_not_exists,
            to,
            options,
            with,
        } => create_external(
            scx.session,
            "CREATE CONNECTION",
            name,
            *if_not_exists,
            || {
                let mut connection = Connection {
                    to: system(to)?,
                    options: BTreeMap::new(),
                };
                if connection.to == System::Http
                    && !scx.session.catalog.level.has(Feature::HttpConnections)
                {
                    return Err(SqlError::needs_upgrade("a connection to HTTP"));
                }
                set_options(scx.session, &mut connection, options)?;
                let kind = ExternalKind::Connection(connection);
                Ok((kind, None, is_validated(with)?))
            },
        ),
        ExternalStatement::Alter {
            kind,
            name,
            if_exists,
            change,
        } => alter_external(scx, *kind, name, *if_exists, change),
        ExternalStatement::Validate(name) => {
            let connection =
                external_named(scx.session, ObjectKind::Connection, &Name::new(name)?)?;
            Ok(Plan::Admin(AdminPlan::Validate(connection.id)))
        }
    }
}

fn create_external(
    session: &SessionView<'_>,
    tag: &'static str,
    name: &ObjectName,
    if_not_exists: bool,
    kind: impl FnOnce() -> Result<(ExternalKind, Option<SecretValue>, bool), SqlError>,
) -> Result<Plan, SqlError> {
    let name = Name::new(name)?;
    let schema = session.schema_for(&name)?;
    crate::statement::ddl::temporary::check_permanent(schema)?;
    match check_external_free(session, schema.id, &name.name) {
        Err(taken) if if_not_exists => return Ok(skipping(tag, &taken)),
        free => free?,
    }
    let (kind, value, is_tried) = kind()?;
    Ok(Plan::Ddl(DdlPlan::External(Box::new(ExternalPlan {
        tag,
        external: External {
            id: GlobalId(session.catalog.next_id),
            schema: schema.id,
            name: name.name,
            owner: session.role()?.id,
            kind,
        },
        value,
        is_tried,
    }))))
}

fn alter_external(
    scx: &StatementContext<'_>,
    kind: ObjectKind,
    name: &ObjectName,
    if_exists: bool,
    change: &ExternalChange,
) -> Result<Plan, SqlError> {
    let tag = match kind {
        ObjectKind::Connection => "ALTER CONNECTION",
        _ => "ALTER SECRET",
    };
    let name = Name::new(name)?;
    scx.session.check_database(&name)?;
    let old = match external_named(scx.session, kind, &name) {
        Ok(external) => external,
        Err(missing) if if_exists => return Ok(skipping(tag, &missing)),
        Err(missing) => return Err(missing),
    };
    let (mut external, mut value) = (External::clone(old), None);
    let mut is_tried = false;
    match (change, &mut external.kind) {
        (ExternalChange::Value(new), _) => value = Some(secret_value(scx, new)?),
        (ExternalChange::Name(to), _) => external.name = fold(to),
        (ExternalChange::Owner(to), _) => external.owner = owner_named(scx.session, to)?,
        (ExternalChange::Schema(to), _) => external.schema = schema_of_external(scx.session, to)?,
        (ExternalChange::Options { set, reset, with }, ExternalKind::Connection(connection)) => {
            for option in reset {
                known_option(connection.to, &option.name)?;
                connection.options.remove(&option.name);
            }
            set_options(scx.session, connection, set)?;
            is_tried = is_validated(with)?;
        }
        (ExternalChange::Options { .. }, ExternalKind::Secret(_)) => {
            return Err(SqlError::syntax(None));
        }
    }
    if (external.schema, &external.name) != (old.schema, &old.name) {
        check_external_free(scx.session, external.schema, &external.name)?;
    }
    Ok(Plan::Ddl(DdlPlan::External(Box::new(ExternalPlan {
        tag,
        external,
        value,
        is_tried,
    }))))
}

fn set_options(
    session: &SessionView<'_>,
    connection: &mut Connection,
    options: &[WithOption],
) -> Result<(), SqlError> {
    for option in options {
        let allowed = known_option(connection.to, &option.name)?;
        let name = option.name.to_uppercase();
        let value = match &option.value {
            Some(OptionValue::Secret(secret)) => {
                let secret = external_named(session, ObjectKind::Secret, &Name::new(secret)?)?;
                ConnectionValue::Secret(secret.id)
            }
            Some(OptionValue::List(values)) => {
                let texts: Vec<&str> = values
                    .iter()
                    .map(|value| value.as_str().unwrap_or_default())
                    .collect();
                ConnectionValue::Text(texts.join(","))
            }
            Some(value) => ConnectionValue::Text(value.as_str().unwrap_or_default().to_owned()),
            None => {
                let message = format!("{name} option requires a value");
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
            }
        };
        let value = checked_value(&name, allowed, value)?;
        connection.options.insert(option.name.clone(), value);
    }
    check_complete(connection)
}

fn schema_of_external(session: &SessionView<'_>, to: &Ident) -> Result<SchemaId, SqlError> {
    let schema = session.schema(&fold(to))?;
    crate::statement::ddl::temporary::check_permanent(schema)?;
    Ok(schema.id)
}

fn check_external_free(
    session: &SessionView<'_>,
    schema: SchemaId,
    name: &str,
) -> Result<(), SqlError> {
    match session.catalog.externals.by_name(schema, name) {
        None => Ok(()),
        Some(taken) => {
            let message = format!("{} \"{name}\" already exists", kind_of(taken).name());
            Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message))
        }
    }
}

/// Parameters cannot be used, as in PostgreSQL's statements of this kind.
fn secret_value(scx: &StatementContext<'_>, value: &Expr) -> Result<SecretValue, SqlError> {
    scx.with_queries(&mut ParamTypes::forbidden(), |planner| {
        let typed = query::scalar(planner, value, &Scope::default(), "CREATE SECRET")?;
        let coercer = planner.coercer();
        let value = coercer.coerce(typed, &SqlType::Bytea, CastContext::Implicit)?;
        Ok(SecretValue(lower_scalar(value, &[])?))
    })
}

/// # Errors
/// 42809 if the connection leads to another kind of system.
pub(crate) fn connection_to<'a>(
    session: &'a SessionView<'_>,
    to: System,
    name: &ObjectName,
) -> Result<&'a Arc<External>, SqlError> {
    let name = Name::new(name)?;
    let external = external_named(session, ObjectKind::Connection, &name)?;
    if external.as_connection().is_some_and(|found| found.to == to) {
        return Ok(external);
    }
    let message = format!(
        "\"{}\" is not a connection TO {}",
        name.name,
        system_words(to)
    );
    Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(name.position))
}

/// # Errors
/// 42704 if there is no such secret or connection.
pub(crate) fn external_named<'a>(
    session: &'a SessionView<'_>,
    kind: ObjectKind,
    name: &Name,
) -> Result<&'a Arc<External>, SqlError> {
    session.check_database(name)?;
    let externals = &session.catalog.externals;
    let found = match &name.schema {
        Some(schema) if is_system_schema(schema) => None,
        Some(schema) => {
            let schema = session.usable_schema(schema)?;
            externals.by_name(schema.id, &name.name)
        }
        None => {
            let path = session.effective_path();
            path.into_iter().find_map(|entry| match entry {
                PathEntry::User(schema) => externals.by_name(schema.id, &name.name),
                PathEntry::System(_) | PathEntry::Temporary(_) => None,
            })
        }
    };
    let found = found.filter(|external| kind_of(external) == kind);
    found.ok_or_else(|| {
        let message = format!("{} \"{name}\" does not exist", kind.name());
        SqlError::new(SqlState::UNDEFINED_OBJECT, message)
    })
}

pub fn kind_of(external: &External) -> ObjectKind {
    match &external.kind {
        ExternalKind::Secret(_) => ObjectKind::Secret,
        ExternalKind::Connection(_) => ObjectKind::Connection,
    }
}

/// The name of a secret or a connection, with its schema.
pub(super) fn external_sql(catalog: &Catalog, id: GlobalId) -> String {
    let external = catalog.externals.get(id);
    external.map_or_else(String::new, |external| {
        qualified(catalog, external.schema, &external.name)
    })
}

pub(super) fn qualified(catalog: &Catalog, schema: SchemaId, name: &str) -> String {
    let schema = catalog.schemas.get(&schema);
    let schema = schema.map_or("", |schema| schema.name.as_str());
    format!("{}.{}", quote(schema), quote(name))
}

pub(crate) fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// The statement that creates a connection; empty for a secret. Secrets are named, not shown.
pub fn connection_sql(catalog: &Catalog, external: &External) -> String {
    let Some(connection) = external.as_connection() else {
        return String::new();
    };
    let option = |(name, value): (&String, &ConnectionValue)| {
        let value = match value {
            ConnectionValue::Text(text) => literal(text),
            ConnectionValue::Secret(id) => format!("SECRET {}", external_sql(catalog, *id)),
        };
        format!("{} {value}", name.to_uppercase())
    };
    let options: Vec<String> = connection.options.iter().map(option).collect();
    let to = system_words(connection.to);
    format!(
        "CREATE CONNECTION {} TO {to} ({})",
        external_sql(catalog, external.id),
        options.join(", ")
    )
}

/// `WITH (VALIDATE = false)`
fn is_validated(with: &[WithOption]) -> Result<bool, SqlError> {
    let mut validated = true;
    for option in with {
        match (option.name.as_str(), option.as_bool()) {
            ("validate", Some(value)) => validated = value,
            ("validate", None) => {
                return Err(SqlError::new(
                    SqlState::SYNTAX_ERROR,
                    "VALIDATE requires a Boolean value",
                ));
            }
            (other, _) => {
                let message = format!("unrecognized option \"{other}\"");
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
            }
        }
    }
    Ok(validated)
}

fn skipping(tag: &str, why: &SqlError) -> Plan {
    let message = format!("{}, skipping", why.message);
    Plan::NoOp {
        tag: tag.to_owned(),
        notices: vec![Notice::plain(message)],
    }
}
