//! RETAIN HISTORY: statements that set it, and reads of the history that it keeps.

use crate::adapter::prepare::compile::{Compiled, CompiledSelect};
use crate::adapter::run::ddl::has_other_dataflow;
use crate::adapter::session::Session;
use crate::adapter::transaction::read_point::ReadPoint;
use crate::error::{Result, SqlError};
use planner::optimize::SelectPath;
use planner::statement::can_retain;
use repr::{GlobalId, Timestamp};
use state::catalog::Item;
use state::command::CatalogOp;
use state::{Catalog, State};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Session {
    /// Lets what the transaction's operations from `first` on have created retain history.
    pub(crate) fn retain_created(
        &mut self,
        first: usize,
        for_us: u64,
        point: &ReadPoint,
    ) -> Result<()> {
        let retain = |op: &CatalogOp| match op {
            CatalogOp::CreateItem(item) if can_retain(item) => Some(CatalogOp::Retain {
                item: item.id,
                for_us: Some(for_us),
            }),
            _ => None,
        };
        let ops = self.txn.catalog_ops.iter().skip(first);
        let ops = ops.filter_map(retain).collect();
        // COMMIT could plan only the CREATE again.
        self.txn.history.complete = false;
        self.add_ops(ops, point, |_| false)
    }

    /// Another plan for a query at `ts`, if its own reads an index that has less history than the
    /// tables.
    pub(crate) fn plan_for_past(
        &self,
        select: &CompiledSelect,
        ts: Timestamp,
        point: &ReadPoint,
    ) -> Result<Option<Arc<CompiledSelect>>> {
        let read: Vec<GlobalId> = match &select.exec.path {
            SelectPath::Peek { export, .. } => vec![*export],
            SelectPath::Dataflow { dataflow, .. } => dataflow.indexes.keys().copied().collect(),
            SelectPath::Constant { .. }
            | SelectPath::Table { .. }
            | SelectPath::Interpret { .. } => {
                return Ok(None);
            }
        };
        let skipped = indexes_to_skip(point, ts);
        match &select.unoptimized {
            Some(plan) if read.iter().any(|id| skipped.contains(id)) => {
                match self.planner().compile_without(plan, &skipped, point)? {
                    Compiled::Select(select) => Ok(Some(select)),
                    Compiled::Dml(_) | Compiled::With(_) | Compiled::Plan(_) => {
                        Err(SqlError::internal("a query was not compiled"))
                    }
                }
            }
            Some(_) | None => Ok(None),
        }
    }
}

/// The indexes that a read at `ts` leaves out. All of them have the read point.
pub(crate) fn indexes_to_skip(point: &ReadPoint, ts: Timestamp) -> BTreeSet<GlobalId> {
    match ts < point.ts {
        true => point.state.indexes_without(ts),
        false => BTreeSet::new(),
    }
}

/// Refuses to drop an index that an object with retained history reads: the object would get a new
/// dataflow, which begins without history.
pub(super) fn check_keeps_history(state: &State, ops: &[CatalogOp]) -> Result<()> {
    for op in ops {
        if let CatalogOp::UpdateItem(item) = op
            && state.retained_from(item.id).is_some()
            && has_other_dataflow(state.catalog(), item)
        {
            let name = &item.name;
            let message =
                format!("cannot drop an index that \"{name}\" reads: its history would be lost");
            let hint = format!("First RESET (RETAIN HISTORY) of \"{name}\", and drop its sinks.");
            return Err(SqlError::new("2BP01", message).hint(hint));
        }
    }
    Ok(())
}

/// Refuses what would make a sink lose changes: a new dataflow of its view, which begins without the
/// old one's rows, and a rewrite of a table below it, which ends that table's history.
pub(super) fn check_keeps_sinks(catalog: &Catalog, ops: &[CatalogOp]) -> Result<()> {
    let disturbs = |op: &CatalogOp, read: &Item| match op {
        CatalogOp::UpdateItem(item) => item.id == read.id && has_other_dataflow(catalog, item),
        CatalogOp::ChangeTable {
            item, fills: true, ..
        } => item.id == read.id || read.input_shards().any(|shard| item.shard() == Some(shard)),
        _ => false,
    };
    let is_dropped = |sink: &Item| {
        ops.iter()
            .any(|op| matches!(op, CatalogOp::DropItems(ids) if ids.contains(&sink.id)))
    };
    for sink in catalog.items.sources() {
        if let Some(read) = sink.sink().and_then(|sink| catalog.item(sink.from))
            && ops.iter().any(|op| disturbs(op, read))
            && !is_dropped(sink)
        {
            let message = format!(
                "cannot change \"{}\" like this: sink {} would lose changes",
                read.name, sink.name
            );
            return Err(SqlError::new("2BP01", message)
                .hint("Drop the sink first, and create it again with a new topic."));
        }
    }
    Ok(())
}
