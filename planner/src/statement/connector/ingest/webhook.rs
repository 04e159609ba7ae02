//! CREATE SOURCE FROM WEBHOOK.

use super::Connector;
use crate::lower::lower_scalar;
use crate::plans::{CreateItemPlan, DdlPlan, Plan};
use crate::query::{self, desc_scope};
use crate::session::SessionView;
use crate::statement::connector::external::{external_named, external_sql, literal};
use crate::statement::connector::ingest::connector_item;
use crate::statement::ddl::temporary::TemporaryPlan;
use crate::statement::definition::stored::stored_session;
use crate::types::cast::CastContext;
use catalog::webhook::{BodyFormat, Check, Variable, VariableValue, Webhook, timestamp_column};
use catalog::{Catalog, Column, ItemKind, Origin, Source};
use plan::ScalarExpr;
use plan::scalar::Unmaterializable;
use repr::{ColumnType, Feature, Notice, RelationDesc, ShardId, SqlError, SqlState, SqlType};
use std::collections::BTreeSet;
use syntax::ast::{CheckValue, CheckVariable, ObjectKind, WebhookClauses};
use syntax::name::{Name, quote};
use syntax::parse::stored::has_subquery;

pub(super) fn webhook(
    session: &SessionView<'_>,
    new: Connector,
    clauses: &WebhookClauses,
) -> Result<Plan, SqlError> {
    check_header_names(clauses)?;
    if clauses.timestamp.is_some() && !session.catalog.level.has(Feature::WebhookTimestamps) {
        return Err(SqlError::needs_upgrade("INCLUDE TIMESTAMP of a webhook"));
    }
    let check = clauses.check.as_ref();
    let check = check
        .map(|(variables, sql)| webhook_check(session, variables, sql))
        .transpose()?;
    let variables = check.iter().flat_map(|check| &check.variables);
    let secrets = variables.filter_map(|variable| match variable.value {
        VariableValue::Secret(id) => Some(id),
        VariableValue::Body | VariableValue::Headers => None,
    });
    let secrets = secrets.collect();
    let open = "the webhook has no CHECK: everybody who can reach the HTTP port can add rows";
    let notices = check.is_none().then(|| Notice::plain(open.to_owned()));
    let webhook = Webhook {
        body: clauses.body,
        headers: clauses.headers.clone(),
        header_columns: clauses
            .header_columns
            .iter()
            .map(|(header, ..)| header.clone())
            .collect(),
        deduplicate_by: clauses.deduplicate_by.clone(),
        check,
    };
    let source = Source {
        shard: ShardId(new.id.0),
        columns: columns(clauses)?,
        cluster: new.cluster,
        origin: Origin::Webhook(Box::new(webhook)),
    };
    Ok(Plan::Ddl(DdlPlan::CreateSource(CreateItemPlan {
        item: connector_item(session, new, ItemKind::Source(source), secrets)?,
        rules: vec![],
        replaces: None,
        security: None,
        notices: notices.into_iter().collect(),
        with: vec![],
        temporary: TemporaryPlan::default(),
    })))
}

fn webhook_check(
    session: &SessionView<'_>,
    variables: &[CheckVariable],
    sql: &str,
) -> Result<Check, SqlError> {
    check_distinct(variables.iter().map(|variable| variable.name.as_str()))?;
    let variable = |CheckVariable {
                        name,
                        value,
                        is_bytes,
                    }: &CheckVariable| {
        let value = match value {
            CheckValue::Body => VariableValue::Body,
            CheckValue::Headers => VariableValue::Headers,
            CheckValue::Secret(secret) => VariableValue::Secret(
                external_named(session, ObjectKind::Secret, &Name::new(secret)?)?.id,
            ),
        };
        Ok(Variable {
            name: name.clone(),
            value,
            is_bytes: *is_bytes,
        })
    };
    let check = Check {
        variables: variables
            .iter()
            .map(variable)
            .collect::<Result<_, SqlError>>()?,
        sql: sql.to_owned(),
    };
    plan_webhook_check(session.catalog, &check)?;
    Ok(check)
}

/// No request could have a header with another name.
fn check_header_names(clauses: &WebhookClauses) -> Result<(), SqlError> {
    let filtered = clauses
        .headers
        .iter()
        .flat_map(|filter| filter.only.iter().chain(&filter.except));
    let columns = clauses.header_columns.iter().map(|(header, ..)| header);
    let mut names = filtered.chain(columns).chain(&clauses.deduplicate_by);
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte);
    match names.find(|name| name.is_empty() || !name.bytes().all(is_allowed)) {
        None => Ok(()),
        Some(name) => Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("invalid name of a header: \"{name}\""),
        )),
    }
}

fn text_or_bytes(is_bytes: bool) -> SqlType {
    if is_bytes {
        SqlType::Bytea
    } else {
        SqlType::Text
    }
}

fn columns(clauses: &WebhookClauses) -> Result<Vec<Column>, SqlError> {
    let column = |name: &str, ty, nullable| Column {
        name: name.to_owned(),
        ty,
        nullable,
    };
    let body = match clauses.body {
        BodyFormat::Bytes => SqlType::Bytea,
        BodyFormat::Text => SqlType::Text,
        BodyFormat::Json | BodyFormat::JsonArray => SqlType::Jsonb,
    };
    let mut columns = vec![column("body", body, false)];
    if clauses.headers.is_some() {
        columns.push(column("headers", SqlType::Jsonb, false));
    }
    for (_, name, is_bytes) in &clauses.header_columns {
        columns.push(column(name, text_or_bytes(*is_bytes), true));
    }
    columns.extend(
        clauses
            .timestamp
            .iter()
            .map(|name| column(name, SqlType::TimestampTz(None), false)),
    );
    if clauses.deduplicate_by.is_some() {
        columns.push(column("delivery_id", SqlType::Text, false));
        columns.push(column("delivery_row", SqlType::Int32, false));
    }
    check_distinct(columns.iter().map(|column| column.name.as_str()))?;
    Ok(columns)
}

fn check_distinct<'a>(mut names: impl Iterator<Item = &'a str>) -> Result<(), SqlError> {
    let mut seen = BTreeSet::new();
    match names.find(|name| !seen.insert(*name)) {
        None => Ok(()),
        Some(name) => Err(SqlError::new(
            SqlState::DUPLICATE_COLUMN,
            format!("column \"{name}\" specified more than once"),
        )),
    }
}

/// The condition of a webhook. Its columns are the variables, and then the time of the request.
pub fn plan_webhook_check(catalog: &Catalog, check: &Check) -> Result<ScalarExpr, SqlError> {
    let refused = |what: &str| {
        SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("cannot use {what} in the CHECK of a webhook"),
        )
    };
    if has_subquery(&check.sql)? {
        return Err(refused("subquery"));
    }
    let desc = RelationDesc::from_columns(check.variables.iter().map(|variable| {
        let ty = match variable.value {
            VariableValue::Headers => SqlType::Jsonb,
            VariableValue::Body | VariableValue::Secret(_) => text_or_bytes(variable.is_bytes),
        };
        (variable.name.clone(), ColumnType::new(ty, false))
    }));
    let expr = syntax::parse::parse_expr(&check.sql)?;
    // Without a database it can name nothing that could be dropped.
    let mut condition = stored_session(catalog, "", |session| {
        let planner = crate::query::QueryContext::of_stored(session);
        let typed = query::scalar(
            &planner,
            &expr,
            &desc_scope(&desc, None, "request"),
            "check constraints",
        )?;
        let condition = planner
            .coercer()
            .coerce(typed, &SqlType::Bool, CastContext::Implicit)?;
        lower_scalar(condition, &desc.types)
    })?;
    let mut needs_session = false;
    condition.visit_mut_post(&mut |expr| match expr {
        ScalarExpr::Unmaterializable(Unmaterializable::Now) => {
            *expr = ScalarExpr::Column(desc.arity())
        }
        ScalarExpr::Unmaterializable(_) => needs_session = true,
        ScalarExpr::Call { func, .. } => needs_session |= func.def().reads_catalog,
        ScalarExpr::Column(_)
        | ScalarExpr::Literal(..)
        | ScalarExpr::Param(..)
        | ScalarExpr::If { .. } => {}
    });
    if needs_session {
        Err(refused("functions that need a session"))
    } else {
        Ok(condition)
    }
}

/// As SHOW CREATE SOURCE has it.
pub(super) fn webhook_sql(catalog: &Catalog, webhook: &Webhook, columns: &[Column]) -> String {
    let Webhook {
        body,
        headers,
        header_columns,
        deduplicate_by,
        check,
    } = webhook;
    let bytes = |is_bytes: bool| if is_bytes { " BYTES" } else { "" };
    let mut sql = "WEBHOOK BODY FORMAT ".to_owned();
    sql += match body {
        BodyFormat::Bytes => "BYTES",
        BodyFormat::Text => "TEXT",
        BodyFormat::Json => "JSON",
        BodyFormat::JsonArray => "JSON ARRAY",
    };
    let own = columns.iter().skip(1 + usize::from(headers.is_some()));
    for (header, column) in header_columns.iter().zip(own) {
        let bytes = bytes(column.ty == SqlType::Bytea);
        sql += &format!(
            " INCLUDE HEADER {} AS {}{bytes}",
            literal(header),
            quote(&column.name)
        );
    }
    if let Some(filter) = headers {
        let except = filter
            .except
            .iter()
            .map(|name| format!("NOT {}", literal(name)));
        let names: Vec<String> = filter
            .only
            .iter()
            .map(|name| literal(name))
            .chain(except)
            .collect();
        sql += " INCLUDE HEADERS";
        if !names.is_empty() {
            sql += &format!(" ({})", names.join(", "));
        }
    }
    if let Some(column) = timestamp_column(columns) {
        sql += &format!(" INCLUDE TIMESTAMP AS {}", quote(&column.name));
    }
    if let Some(header) = deduplicate_by {
        sql += &format!(" DEDUPLICATE BY HEADER {}", literal(header));
    }
    let Some(check) = check else {
        return sql;
    };
    let variable = |Variable {
                        name,
                        value,
                        is_bytes,
                    }: &Variable| {
        let value = match value {
            VariableValue::Body => "BODY".to_owned(),
            VariableValue::Headers => "HEADERS".to_owned(),
            VariableValue::Secret(id) => format!("SECRET {}", external_sql(catalog, *id)),
        };
        format!("{value} AS {}{}", quote(name), bytes(*is_bytes))
    };
    let variables: Vec<String> = check.variables.iter().map(variable).collect();
    if variables.is_empty() {
        format!("{sql} CHECK ({})", check.sql)
    } else {
        format!(
            "{sql} CHECK (WITH ({}) {})",
            variables.join(", "),
            check.sql
        )
    }
}
