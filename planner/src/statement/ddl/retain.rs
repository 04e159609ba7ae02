//! RETAIN HISTORY: how long an object can be read in the past.

use super::alter::skipped;
use super::rules::predicate_of;
use super::timestamp_interval::{cannot_gather, interval_us};
use super::ttl::{TtlOptions, cannot_expire, ttl_options};
use crate::params::ParamTypes;
use crate::plans::{DdlPlan, Plan};
use crate::session::SessionView;
use crate::statement::connector::external::literal;
use crate::statement::ddl::alter;
use crate::statement::ddl::create::duration_us;
use crate::statement::ddl::rules::check_rules_known;
use crate::statement::{self, StatementContext};
use catalog::{Catalog, Item, ItemKind, RETAINED_US_MAX};
use repr::{SqlError, SqlState};
use std::sync::Arc;
use syntax::ast::{ObjectKind, Retain, Statement};
use syntax::error::unsupported_feature;
use syntax::name::Name;

pub(super) const DAY_US: u64 = 86_400_000_000;
const KINDS_HINT: &str =
    "Tables, materialized views, indexes and sources with rows of their own can retain history.";

pub(crate) fn retain(
    scx: &StatementContext<'_>,
    retain: &Retain,
    params: &mut ParamTypes,
) -> Result<Plan, SqlError> {
    if !matches!(retain, Retain::Create { interval: None, .. }) {
        check_rules_known(scx.session, "RETAIN HISTORY")?;
    }
    match retain {
        Retain::Create {
            create,
            interval,
            timestamp_interval,
            ttl,
        } => {
            let timestamp_interval_us = timestamp_interval
                .as_deref()
                .map(|text| interval_us(scx.session, text))
                .transpose()?;
            let for_us = interval
                .as_deref()
                .map(|text| retained_us(scx.session, text))
                .transpose()?;
            create_retaining(
                scx,
                create,
                for_us,
                timestamp_interval_us,
                TtlOptions::among(scx.session, ttl)?,
                params,
            )
        }
        Retain::Alter {
            kind,
            name,
            if_exists,
            interval,
        } => {
            let for_us = interval
                .as_deref()
                .map(|text| retained_us(scx.session, text));
            alter_retain(
                scx.session,
                *kind,
                &Name::new(name)?,
                *if_exists,
                for_us.transpose()?,
            )
        }
    }
}

fn create_retaining(
    scx: &StatementContext<'_>,
    create: &Statement,
    for_us: Option<u64>,
    timestamp_interval_us: Option<u64>,
    ttl: Option<TtlOptions>,
    params: &mut ParamTypes,
) -> Result<Plan, SqlError> {
    let mut plan = statement::plan(scx, create, params)?;
    if let Plan::Ddl(DdlPlan::CreateIndex(index)) = &mut plan {
        index.wants_arrangement = true;
    }
    match plan {
        // IF NOT EXISTS
        exists @ Plan::NoOp { .. } => Ok(exists),
        plan if timestamp_interval_us.is_some()
            && !matches!(plan, Plan::Ddl(DdlPlan::Ingest(_))) =>
        {
            Err(cannot_gather())
        }
        Plan::Ddl(
            create @ (DdlPlan::CreateTable(_)
            | DdlPlan::CreateTableAs(_)
            | DdlPlan::CreateTableWithIndexes { .. }
            | DdlPlan::CreateTableFromPrepared { .. }
            | DdlPlan::CreateMaterializedView(_)
            | DdlPlan::CreateIndex(_)
            | DdlPlan::CreateSource(_)
            | DdlPlan::Ingest(_)),
        ) => Ok(Plan::Ddl(DdlPlan::CreateWithOptions {
            create: Arc::new(create),
            for_us,
            timestamp_interval_us,
            ttl,
        })),
        _ if ttl.is_some() => Err(cannot_expire()),
        Plan::Ddl(DdlPlan::ReplaceMaterializedView(mut replace)) => {
            replace.retain_us = for_us;
            Ok(Plan::Ddl(DdlPlan::ReplaceMaterializedView(replace)))
        }
        Plan::Ddl(DdlPlan::Alter(_)) => {
            Err(unsupported_feature("RETAIN HISTORY of a UNIQUE index")
                .with_hint("It is a part of its table: set RETAIN HISTORY there."))
        }
        _ => Err(SqlError::new(
            SqlState::WRONG_OBJECT_TYPE,
            "this kind of object has no history",
        )
        .with_hint(KINDS_HINT)),
    }
}

fn alter_retain(
    session: &SessionView<'_>,
    kind: ObjectKind,
    name: &Name,
    if_exists: bool,
    for_us: Option<u64>,
) -> Result<Plan, SqlError> {
    let Some(item) = alter::altered(session, name, kind, if_exists)? else {
        return Ok(skipped(kind, name));
    };
    if !can_retain(item) {
        let message = format!("\"{}\" has no history of its own", item.name);
        let error = SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).at(name.position);
        return Err(error.with_hint(KINDS_HINT));
    }
    let id = item.id;
    Ok(Plan::Ddl(DdlPlan::Retain { id, kind, for_us }))
}

fn retained_us(session: &SessionView<'_>, interval: &str) -> Result<u64, SqlError> {
    let for_us = duration_us(session, "RETAIN HISTORY", interval)?;
    if for_us > RETAINED_US_MAX {
        let days = RETAINED_US_MAX / DAY_US;
        let message = format!("RETAIN HISTORY can be at most {days} days");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
            .with_hint("History is kept in memory. Keep older versions as rows of a table."));
    }
    Ok(for_us)
}

/// Whether RETAIN HISTORY applies to the item. The rows of sinks and some sources are their
/// progress.
pub fn can_retain(item: &Item) -> bool {
    item.plan().is_some() || item.shard().is_some() && !item.has_progress()
}

/// Adds the item's RETAIN HISTORY, TIMESTAMP INTERVAL, TTL and security options to the statement that
/// creates it. The stored text does not have them.
pub(crate) fn with_options(catalog: &Catalog, item: &Item, sql: String) -> String {
    let retention = catalog
        .properties
        .of(item.id)
        .retention
        .map(|retention| format!("RETAIN HISTORY = FOR '{}'", interval_text(retention.for_us)));
    let ttl = Vec::from_iter(
        ttl_options(catalog, item)
            .iter()
            .map(|(name, value)| format!("{} = {}", name.to_uppercase(), literal(value))),
    );
    let gathering = (catalog.properties.of(item.id).timestamp_interval_us).map(|us| {
        let text = if us == 0 {
            "0".to_owned()
        } else {
            interval_text(us)
        };
        format!("TIMESTAMP INTERVAL = '{text}'")
    });
    let options = retention.iter().chain(&gathering).chain(&ttl);
    let mut options = Vec::from_iter(options.map(String::as_str));
    if item.query_sql().is_some() {
        options.extend(catalog.security_of(item.id).view_options());
    }
    if options.is_empty() {
        return sql;
    }
    let last = if let ItemKind::Index(index) = &item.kind {
        let predicate = predicate_of(catalog.rules.of(index.on), item.id);
        predicate.map(|predicate| format!(" WHERE ({predicate})"))
    } else {
        item.query_sql().map(|query| format!(" AS {query}"))
    };
    let first = last.and_then(|last| sql.strip_suffix(&last));
    let (first, last) = sql.split_at(first.map_or(sql.len(), str::len));
    format!("{first} WITH ({}){last}", options.join(", "))
}

/// In the largest unit that gives a whole number.
pub(crate) fn interval_text(us: u64) -> String {
    let units = [
        (DAY_US, "day"),
        (3_600_000_000, "hour"),
        (60_000_000, "minute"),
        (1_000_000, "second"),
        (1000, "millisecond"),
    ];
    let whole = units.into_iter().find(|(unit, _)| us.is_multiple_of(*unit));
    let (unit, name) = whole.unwrap_or((1, "microsecond"));
    match us / unit {
        1 => format!("1 {name}"),
        count => format!("{count} {name}s"),
    }
}
