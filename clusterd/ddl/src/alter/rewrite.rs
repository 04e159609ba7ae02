//! ALTER TABLE that writes all rows of a table anew.
//!
//! The new rows replace the old ones in the transaction that changes the table. For a large table
//! they are written as a load.

use super::checks::{RowChecks, has_nulls, violates};
use super::references::{ChangedReferences, ReferenceCheck};
use crate::alter::checks;
use catalog::rules::Rule;
use catalog::{Catalog, Item, ItemKind, Table};
use session::Attempt;

use executor::transaction::load;
use executor::transaction::scratch::check_level;

use node::env::commit::{TRANSACTION_BYTES_MAX, transaction_too_large};
use plan::ScalarExpr;
use plan::memory::Reservation;
use plan::scalar::EvalCtx;
use planner::plans::AlterPlan;
use repr::error::Result;
use repr::format::{read_datum, to_text};
use repr::{Datum, Diff, Row, RowArena, ShardId, SqlError, SqlType, Timestamp};
use session::adapter::read_point::ReadPoint;
use session::statement::new_rows::{NewRows, new_rows_by};
use session::transaction::row_access::{CoveredBy, RowAccess};

use session::transaction::ROW_BYTES;
use state::State;

use std::collections::HashSet;
use std::sync::Arc;
use table_engine::shard::{KeySpace, Shard};
use table_engine::table::RowCursor;
use xxhash_rust::xxh3::xxh3_128;

/// Rows processed before other tasks may use the thread and cancellation is checked.
const PIECE_ROWS: usize = 1 << 12;
/// Estimated memory for remembering a key.
const KEY_BYTES: usize = 40;

/// The way from the old rows to the new ones.
pub(super) struct Rewrite {
    /// The table as it was, and as it will be.
    old: Arc<Item>,
    new: Item,
    shard: Arc<Shard>,
    ts: Timestamp,
    columns: Vec<Value>,
    ctx: EvalCtx,
    /// Whether equal rows get different values.
    differs: bool,
    not_null: Vec<usize>,
    /// See [`Rewrite::converting`].
    required: Vec<usize>,
    /// Numbers of the keys to check.
    keys: Vec<usize>,
    /// New generated columns and CHECK constraints.
    new_rows: NewRows,
    /// The rules of the table as they will be.
    rules: Vec<Rule>,
    point: ReadPoint,
    references: ChangedReferences,
    /// The tables as the statement finds them.
    state: Arc<State>,
    /// For each row, the values of [`AlterPlan::called`].
    pub called: Vec<(Row, Diff)>,
}

/// The new value of a column.
enum Value {
    Old,
    /// The value of a dropped column.
    Nothing,
    /// Over the old row.
    Computed(ScalarExpr),
    /// The old value as the second type reads its text, or else NULL.
    Converted(SqlType, SqlType),
    Same(Row),
    /// Over the number of the row.
    Each(ScalarExpr),
    /// Over this column of [`Rewrite::called`].
    Called(usize, ScalarExpr),
}

/// A pass over the old rows.
struct RewriteScan<'a> {
    rewrite: &'a Rewrite,
    table: &'a Table,
    cursor: RowCursor,
    number: i64,
    keys: Vec<Keys>,
    references: Vec<ReferenceCheck<'a>>,
    memory: Option<Reservation>,
}

/// The keys of the new rows so far, as hashes.
struct Keys {
    number: usize,
    space: KeySpace,
    seen: HashSet<u128>,
}

impl Rewrite {
    pub fn new(
        attempt: &Attempt<'_>,
        plan: &AlterPlan,
        added: &Row,
        checks: Option<RowChecks>,
        references: ChangedReferences,
        point: &ReadPoint,
        catalog: &Arc<Catalog>,
    ) -> Result<Rewrite> {
        let (state, ts) = attempt.txn.snapshot().view(point);
        let old = catalog.item(plan.id).ok_or_else(SqlError::conflict)?;
        let new = plan.updates.iter().find(|item| item.id == plan.id);
        let new = new.ok_or_else(|| SqlError::internal("new values for a table that stays"))?;
        let (ItemKind::Table(before), ItemKind::Table(after)) = (&old.kind, &new.kind) else {
            return Err(SqlError::internal(
                "new values for something else than a table",
            ));
        };
        let shard = state.shard(before.shard).ok_or_else(SqlError::conflict)?;
        let value = |(column, now): (usize, &catalog::Column)| {
            let mut retyped = plan.retyped.iter();
            match column.checked_sub(before.columns.len()) {
                Some(at) if plan.added[at].differs => {
                    let value = plan.added[at].value.clone();
                    match plan.added[at].called {
                        Some(called) => Value::Called(called, value),
                        None => Value::Each(value),
                    }
                }
                Some(at) => Value::Same(Row::pack_slice(&[added.column(at)])),
                None if now.is_dropped() && !now.is_hidden() => Value::Nothing,
                None => match retyped.find(|(retyped, _)| *retyped == column) {
                    Some((_, value)) => Value::Computed(value.clone()),
                    None => Value::Old,
                },
            }
        };
        let (not_null, keys) = match checks {
            Some(checks) => (checks.not_null, checks.keys),
            None => (vec![], vec![]),
        };
        Ok(Rewrite {
            old: Arc::clone(old),
            new: new.clone(),
            shard: Arc::clone(shard),
            ts,
            columns: after.columns.iter().enumerate().map(value).collect(),
            ctx: attempt.context.eval_context(catalog),
            differs: plan.added.iter().any(|column| column.differs),
            not_null,
            required: vec![],
            keys,
            new_rows: new_rows_by(
                attempt,
                plan.passes.clone(),
                &Arc::new(new.clone()),
                catalog,
            ),
            rules: match &plan.rules {
                Some(rules) => rules.clone(),
                None => catalog.rules.of(plan.id).to_vec(),
            },
            point: point.clone(),
            references,
            state: Arc::clone(state),
            called: vec![],
        })
    }

    /// Converts the old values of retyped columns instead of computing them, so no row fails. A row
    /// is left out if its value in a `required` column cannot be converted.
    pub fn converting(mut self, required: &[usize]) -> Rewrite {
        self.required = required.to_vec();
        let types = self
            .old
            .columns()
            .unwrap_or_default()
            .iter()
            .zip(self.new.columns().unwrap_or_default());
        for (value, (old, new)) in self.columns.iter_mut().zip(types) {
            if matches!(value, Value::Computed(_)) {
                *value = Value::Converted(old.ty.clone(), new.ty.clone());
            }
        }
        self
    }

    pub fn item(&self) -> &Item {
        &self.old
    }

    pub fn shard(&self) -> ShardId {
        self.shard.id()
    }

    pub fn row_count(&self) -> u64 {
        self.shard.rows()
    }

    pub fn is_load(&self, attempt: &Attempt<'_>) -> bool {
        load::exceeds_memory(
            attempt,
            &self.point,
            self.shard(),
            self.shard.bytes() as usize,
        )
    }

    /// Replaces the rows. The transaction has changed the table's definition.
    pub fn load(&self, attempt: &mut Attempt<'_>) -> Result<()> {
        let mut writer = load::begin(attempt, &self.point, self.shard(), true)?;
        // The load checks the keys, without holding them in memory.
        let mut walk = RewriteScan {
            keys: vec![],
            ..self.walk()?
        };
        let mut has_more = true;
        while has_more {
            attempt.cancel.check()?;
            let mut rows = vec![];
            has_more = walk.go_on(attempt, load::CHUNK_BYTES, &mut rows, &mut 0)?;
            writer.push(&rows)?;
            attempt.activity().count_loaded(self.new.id, rows.len());
        }

        load::finish(attempt, &self.point, &self.new, writer)
    }

    /// All new rows.
    pub fn rows(&self, attempt: &Attempt<'_>) -> Result<Vec<(Row, Diff)>> {
        let (mut rows, mut bytes, mut reservation) = (vec![], 0, None);
        let mut walk = self.walk()?;
        while walk.go_on(attempt, usize::MAX, &mut rows, &mut bytes)? {
            if bytes > TRANSACTION_BYTES_MAX {
                return Err(transaction_too_large());
            }
            attempt.memory.hold(&mut reservation, bytes)?;
            attempt.cancel.check()?;
        }
        Ok(rows)
    }

    fn walk(&self) -> Result<RewriteScan<'_>> {
        let ItemKind::Table(table) = &self.new.kind else {
            return Err(SqlError::internal(
                "new values for something else than a table",
            ));
        };
        let spaces = KeySpace::of_table(table)
            .ok_or_else(|| SqlError::internal("a key names a column that is not there"))?;
        let keys = self.keys.iter().map(|number| Keys {
            number: *number,
            space: spaces[*number].clone(),
            seen: HashSet::new(),
        });
        Ok(RewriteScan {
            rewrite: self,
            table,
            cursor: self.shard.read(CoveredBy::TableRead).cursor(self.ts)?,
            number: 0,
            keys: keys.collect(),
            references: self.references.checks(&self.state, self.ts)?,
            memory: None,
        })
    }

    fn row(&self, old: &[Datum<'_>], number: i64) -> Result<Row> {
        let called = self.called.get(number as usize);
        let (number, arena) = ([Datum::Int64(number)], RowArena::new());
        let evaluate = || {
            let mut values = Vec::with_capacity(self.columns.len());
            for (column, value) in self.columns.iter().enumerate() {
                values.push(match value {
                    Value::Old => old[column],
                    Value::Nothing => Datum::Null,
                    Value::Computed(value) => value.eval(&self.ctx, old, &arena)?,
                    Value::Converted(..) if old[column].is_null() => Datum::Null,
                    Value::Converted(from, to) => {
                        let text = arena.push_string(to_text(from, old[column], &self.ctx.format));
                        read_datum(to, text, &self.ctx.format, &arena).unwrap_or(Datum::Null)
                    }
                    Value::Same(value) => value.column(0),
                    Value::Each(value) => value.eval(&self.ctx, &number, &arena)?,
                    Value::Called(at, value) => {
                        let (called, _) =
                            called.ok_or_else(|| SqlError::internal("a row has no number"))?;
                        value.eval(&self.ctx, &[called.column(*at)], &arena)?
                    }
                });
            }
            Ok(values)
        };
        let values = plan::guarded(evaluate)?;
        self.new_rows.complete(Row::pack_slice(&values))
    }
}

impl RewriteScan<'_> {
    /// Computes the next rows, until about `bytes_max` bytes are there. Returns false after the
    /// last one.
    fn go_on(
        &mut self,
        attempt: &Attempt<'_>,
        bytes_max: usize,
        rows: &mut Vec<(Row, Diff)>,
        bytes: &mut usize,
    ) -> Result<bool> {
        for _ in 0..PIECE_ROWS {
            let Some((old, count)) = self.cursor.next_row()? else {
                self.references
                    .iter()
                    .try_for_each(|check| check.finish(attempt))?;
                return Ok(false);
            };
            let old = old.unpack();
            let (times, count) = if self.rewrite.differs {
                (count, 1)
            } else {
                (1, count)
            };
            for _ in 0..times {
                let row = self.rewrite.row(&old, self.number)?;
                self.number += 1;
                let is_lost = |at: &usize| row.column(*at).is_null() && !old[*at].is_null();
                if self.rewrite.required.iter().any(is_lost) {
                    continue;
                }
                check_row(
                    self.rewrite,
                    self.table,
                    attempt,
                    &mut self.keys,
                    &row,
                    count,
                )?;
                for check in &mut self.references {
                    check.push(attempt, &row)?;
                }
                *bytes += row.byte_len() + ROW_BYTES;
                rows.push((row, count));
            }
            if *bytes >= bytes_max {
                break;
            }
        }
        let keys = self.keys.iter().map(|keys| keys.seen.len()).sum::<usize>();
        let referenced: usize = self.references.iter().map(|check| check.bytes).sum();
        let memory = attempt.memory;
        memory.hold(&mut self.memory, keys * KEY_BYTES + referenced)?;
        Ok(true)
    }
}

fn check_row(
    rewrite: &Rewrite,
    table: &Table,
    attempt: &Attempt<'_>,
    keys: &mut [Keys],
    row: &Row,
    count: Diff,
) -> Result<()> {
    let catalog = rewrite.point.state.catalog();
    check_level(&rewrite.point, [row])?;
    let is_null = |column: &&usize| row.column(**column).is_null();
    if let Some(column) = rewrite.not_null.iter().find(is_null) {
        return Err(has_nulls(catalog, &rewrite.new, table, *column));
    }
    if let Some(name) = rewrite.new_rows.violated_check(row)? {
        return Err(violates(catalog, &rewrite.new, name));
    }
    for keys in keys {
        let Some(key) = keys.space.key(row.as_ref()) else {
            continue;
        };
        if count > 1 || !keys.seen.insert(xxh3_128(key.as_bytes())) {
            let constraint = &table.keys[keys.number];
            let table = (&rewrite.new, &rewrite.rules[..]);
            return Err(checks::duplicated(
                attempt.context,
                catalog,
                table,
                constraint,
                &key,
            ));
        }
    }
    Ok(())
}
