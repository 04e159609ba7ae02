//! One call of a trigger's function.

use crate::routine::{Callee, invoke};
use crate::transaction::snapshot::known_point;
use catalog::triggers::Trigger;
use catalog::{Catalog, Item};
use planner::routine::trigger::visible_columns;
use planner::routine::{Routine, Signature, TransitionTable, TriggerValue};
use planner::statement::{NEW_ROWS, OLD_ROWS};
use repr::error::Result;
use repr::{Row, RowPacker, SqlError};
use session::Attempt;
use session::transaction::events::RowChange;
use session::transaction::failure::Failure;
use std::sync::Arc;

#[derive(Clone, Copy)]
pub(super) struct TriggerCall<'a> {
    pub table: &'a Item,
    pub trigger: &'a Trigger,
    pub change: &'a RowChange,
    /// The role as which it runs, unless that is the current one.
    pub role: Option<&'a str>,
}

impl TriggerCall<'_> {
    /// The rows of its transition tables are those that the running statement has computed.
    pub async fn run(self, attempt: &mut Attempt<'_>) -> Result<Row, Failure> {
        let keeps_role = attempt.context.is_of_server()
            && fault_injection::Bug::ExpiryFiresAsSuperuser.is_active();
        let Some(role) = self
            .role
            .filter(|role| *role != attempt.context.role() && !keeps_role)
        else {
            return self.invoke(attempt).await;
        };
        let saved = attempt.context.settings.save();
        let caller =
            attempt
                .context
                .settings
                .enter_routine(Some(role), false, std::iter::empty())?;
        attempt.context.derive();
        let result = self.invoke(attempt).await;
        attempt.context.settings.leave_routine(caller);
        // The server's own statements must not run with settings that the table's owner has chosen.
        if attempt.context.is_of_server() {
            attempt.context.settings.restore(saved);
        }
        attempt.context.derive();
        result
    }

    async fn invoke(self, attempt: &mut Attempt<'_>) -> Result<Row, Failure> {
        let TriggerCall {
            table,
            trigger,
            change,
            ..
        } = self;
        let point = known_point(attempt.adapter, attempt.txn);
        let catalog = Arc::clone(attempt.txn.snapshot().view(&point).0.catalog());
        drop(point);
        let signature = Signature::of_trigger(&catalog, trigger.function, table.id);
        let named = [
            (&trigger.old_table, OLD_ROWS),
            (&trigger.new_table, NEW_ROWS),
        ]
        .into_iter();
        let tables = named.filter_map(|(name, relation)| {
            Some(TransitionTable {
                name: name.clone()?,
                relation,
                of: table.id,
                desc: signature.result.columns(),
            })
        });
        let callee = Callee {
            // It is shorter than any signature.
            key: &trigger.id.0.to_le_bytes(),
            signature: &signature,
            tables: &tables.collect(),
        };
        let value = |value: &TriggerValue| match (value, &change.old, &change.new) {
            (TriggerValue::Old, Some(row), _) | (TriggerValue::New, _, Some(row)) => {
                record(table, row)
            }
            (other, _, _) => other.constant(&catalog, table, trigger, change.event),
        };
        attempt.context.settings.count_trigger(true);
        attempt.txn.current_mut().used_mut().push(table.id);
        let result = invoke(attempt, callee, |routine: &Routine| {
            routine.trigger_values.iter().map(value).collect()
        })
        .await;
        attempt.txn.current_mut().used_mut().pop();
        attempt.context.settings.count_trigger(false);
        result
    }
}

/// A stored row without the columns that are dropped or hidden.
pub(super) fn visible(table: &Item, row: &Row) -> Row {
    let columns = row.unpack();
    Row::pack(visible_columns(table).map(|column| columns[column]))
}

fn record(table: &Item, row: &Row) -> Row {
    let (columns, mut packer) = (row.unpack(), RowPacker::new());
    packer.push_record(visible_columns(table).map(|column| columns[column]));
    packer.finish_row()
}

pub(super) fn owner_of(catalog: &Catalog, table: &Item) -> Result<Arc<str>> {
    let owner = catalog
        .role(table.owner)
        .ok_or_else(|| SqlError::internal("a table has no owner"))?;
    Ok(Arc::from(owner.name.as_str()))
}
