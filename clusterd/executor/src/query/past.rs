//! Plans for reading the history that RETAIN HISTORY keeps.

use crate::prepare;
use catalog::Catalog;
use optimizer::optimize::SelectPath;
use repr::error::Result;
use repr::{GlobalId, SqlError, Timestamp};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::statement::calls::select_calls_routines;
use session::statement::compiled::{Compiled, CompiledSelect};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Another plan for a query at `ts`, if its own reads an index that has less history than the
/// tables.
pub(crate) fn plan_for_past(
    attempt: &Attempt<'_>,
    select: &CompiledSelect,
    ts: Timestamp,
    point: &ReadPoint,
) -> Result<Option<Arc<CompiledSelect>>> {
    let mut read = Vec::from_iter(select.exec.arrangements().into_iter().map(|(id, _)| id));
    if let SelectPath::Dataflow { dataflow, .. } = &select.exec.path {
        read.extend(dataflow.indexes.keys());
    }
    if read.is_empty() {
        return Ok(None);
    }
    let skipped = indexes_to_skip(point, ts);
    match &select.unoptimized {
        Some(plan) if read.iter().any(|id| skipped.contains(id)) => {
            match prepare::preparer(attempt).compile_without(plan, &skipped, point)? {
                Compiled::Select(select) => Ok(Some(select)),
                Compiled::Dml(_) | Compiled::With(_) | Compiled::Plan(_) => {
                    Err(SqlError::internal("a query was not compiled"))
                }
            }
        }
        Some(_) | None => Ok(None),
    }
}

/// The statements of a routine read the present, so their results do not fit the rows of another time.
pub(crate) fn check_calls_no_routines(select: &CompiledSelect) -> Result<()> {
    if select_calls_routines(select) {
        return Err(SqlError::unsupported(
            "AS OF with a function that runs statements",
            "Put the call into a materialized view WITH (RETAIN HISTORY), or write the function's query as a subquery.",
        ));
    }
    Ok(())
}

/// The indexes that a read at `ts` leaves out. All of them have the read point.
pub fn indexes_to_skip(point: &ReadPoint, ts: Timestamp) -> BTreeSet<GlobalId> {
    if ts < point.ts {
        point.state.indexes_without(ts)
    } else {
        BTreeSet::new()
    }
}

/// Refuses to read objects at a time before their last [switch](catalog::replacement). The catalog
/// has the new definitions, whose dataflows and tables may well have rows at that time.
pub(crate) fn check_not_replaced(
    catalog: &Catalog,
    read: impl IntoIterator<Item = GlobalId>,
    ts: Timestamp,
) -> Result<()> {
    let last_switch = |id| {
        let at = *catalog.replacements.switches.get(&id)?.times.last()?;
        Some((at, &catalog.item(id)?.name))
    };
    match read.into_iter().filter_map(last_switch).max() {
        Some((at, name)) if at > ts => Err(SqlError::compacted(format!(
            "timestamp {ts} is not valid: \"{name}\" has another definition since {at}"
        ))
        .with_hint("Read AS OF a later time, or AS OF AT LEAST this one.")),
        Some(_) | None => Ok(()),
    }
}
