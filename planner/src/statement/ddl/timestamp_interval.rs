//! TIMESTAMP INTERVAL: for how long a fast source gathers rows for one commit.

use super::alter::{altered, skipped};
use super::create::nonnegative_us;
use crate::plans::{DdlPlan, Plan};
use crate::session::SessionView;
use catalog::{Item, Origin};
use repr::{Feature, SqlError, SqlState};
use syntax::ast::{ObjectKind, SetTimestampInterval};
use syntax::name::Name;

/// Beyond this, a source would count as stalled while it gathers.
const INTERVAL_US_MAX: u64 = 5_000_000;

pub(crate) fn set_timestamp_interval(
    session: &SessionView<'_>,
    set: &SetTimestampInterval,
) -> Result<Plan, SqlError> {
    check_level(session)?;
    let interval = set.interval.as_deref();
    let us = interval
        .map(|text| interval_us(session, text))
        .transpose()?;
    let name = Name::new(&set.source)?;
    let Some(source) = altered(session, &name, ObjectKind::Source, set.if_exists)? else {
        return Ok(skipped(ObjectKind::Source, &name));
    };
    if !can_gather(source) {
        return Err(cannot_gather().at(name.position));
    }
    Ok(Plan::Ddl(DdlPlan::SetTimestampInterval {
        id: source.id,
        us,
    }))
}

pub(super) fn interval_us(session: &SessionView<'_>, text: &str) -> Result<u64, SqlError> {
    check_level(session)?;
    let us = nonnegative_us(session, text)?.filter(|us| *us <= INTERVAL_US_MAX);
    us.ok_or_else(|| {
        let seconds = INTERVAL_US_MAX / 1_000_000;
        let message = format!("TIMESTAMP INTERVAL must be between 0 and {seconds} seconds");
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
    })
}

fn check_level(session: &SessionView<'_>) -> Result<(), SqlError> {
    if session.catalog.level.has(Feature::TimestampIntervals) {
        Ok(())
    } else {
        Err(SqlError::needs_upgrade("TIMESTAMP INTERVAL"))
    }
}

/// Whether TIMESTAMP INTERVAL applies to the item.
pub fn can_gather(item: &Item) -> bool {
    item.origin().is_some_and(Origin::has_tables)
}

pub fn cannot_gather() -> SqlError {
    SqlError::new(
        SqlState::WRONG_OBJECT_TYPE,
        "this kind of object has no TIMESTAMP INTERVAL",
    )
    .with_hint("Sources from PostgreSQL, MySQL and Kafka have it, and load generators with tables.")
}
