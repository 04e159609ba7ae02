//! VACUUM and REINDEX.
//!
//! VACUUM FULL is a transaction that truncates a table and inserts its rows again. Readers of
//! earlier times keep the old files, and views see no change.

use crate::table_locks::{lock_and_advance, locks_of};
use catalog::{Column, Item};
use executor::transaction::claims::WriteKind;
use executor::transaction::load;
use executor::transaction::scratch::write_unlinked;
use host::block_in_place;
use node::maintenance::{self, rebuild_tree};
use repr::error::Result;
use repr::{Datum, GlobalId, Notice, Row, ShardId, SqlState};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::statement::output::Output;
use session::transaction::failure::Failure;
use session::transaction::row_access::{CoveredBy, RowAccess};
use state::lock::LockMode;
use table_engine::shard::Shard;

pub(super) async fn reindex(attempt: &mut Attempt<'_>, shards: &[ShardId]) -> Result<Output> {
    let env = attempt.adapter.env();
    for id in shards {
        let keys = env
            .storage()
            .view()
            .shard(*id)
            .map(|shard| shard.forest().keys());
        for key in keys.unwrap_or_default() {
            tokio::select! {
            biased;
            rebuilt = rebuild_tree(env, *id, &key) => rebuilt?,
            error = attempt.cancel.ended_early() => return Err(error),
            }
        }
        tokio::select! {
        biased;
        built = maintenance::build_trees(env, *id) => built?,
        error = attempt.cancel.ended_early() => return Err(error),
        }
    }
    Ok(Output::Complete("REINDEX".to_owned()))
}

pub(super) async fn vacuum(
    attempt: &mut Attempt<'_>,
    tables: &[GlobalId],
    is_full: bool,
    point: &ReadPoint,
) -> Result<Output, Failure> {
    let done = Output::Complete("VACUUM".to_owned());
    if !attempt.txn.status().is_single() || attempt.txn.status().is_read_only() {
        let message = "VACUUM has no effect in a transaction block or a read-only transaction";
        attempt
            .messages
            .notice(Notice::warning(SqlState::ACTIVE_SQL_TRANSACTION, message));
        return Ok(done);
    }
    if !is_full {
        let shard = |id: &GlobalId| point.state.catalog().item(*id)?.shard();
        let shards = Vec::from_iter(tables.iter().filter_map(shard));
        tokio::select! {
        biased;
        purged = maintenance::vacuum(attempt.adapter.env(), &shards) => purged?,
        error = attempt.cancel.ended_early() => return Err(error.into()),
        }
        return Ok(done);
    }
    let wasteful = Vec::from_iter(tables.iter().filter_map(|id| {
        let item = point.state.catalog().item(*id)?;
        let shard = point.state.shard(item.shard()?)?;
        // Deleted rows leave memory by themselves.
        (shard.has_parts() || item.columns()?.iter().any(is_unused)).then_some((item, shard))
    }));
    let locks = locks_of(
        point,
        wasteful
            .iter()
            .map(|(item, _)| (item.id, LockMode::AccessExclusive)),
    );
    lock_and_advance(attempt, locks, point).await?;
    for (item, shard) in wasteful {
        attempt.txn.current_mut().begin_writing();
        attempt.txn.read_tables([shard.id()]);
        block_in_place(|| rewrite(attempt, item, shard, point))?;
    }
    Ok(done)
}

fn is_unused(column: &Column) -> bool {
    column.is_dropped() && !column.is_hidden()
}

fn rewrite(attempt: &mut Attempt<'_>, item: &Item, shard: &Shard, point: &ReadPoint) -> Result<()> {
    let unused = Vec::from_iter(item.columns().into_iter().flatten().map(is_unused));
    let is_load = load::exceeds_memory(
        attempt,
        point,
        shard.id(),
        attempt.txn.writes().bytes() + shard.bytes() as usize,
    );
    let mut writer = is_load
        .then(|| load::begin(attempt, point, shard.id(), true))
        .transpose()?;
    let (mut cursor, mut rows) = (shard.read(CoveredBy::TableRead).cursor(point.ts)?, vec![]);
    while let Some((row, count)) = cursor.next_row()? {
        attempt.cancel.check()?;
        let values = row
            .iter()
            .zip(&unused)
            .map(|(value, is_unused)| if *is_unused { Datum::Null } else { value });
        let update = (Row::pack(values), count);
        match &mut writer {
            Some(writer) => writer.push(&[update])?,
            None => rows.push(update),
        }
    }
    match writer {
        Some(writer) => load::finish(attempt, point, item, writer),
        None => write_unlinked(attempt, point, item, shard.id(), rows, WriteKind::Replace),
    }
}
