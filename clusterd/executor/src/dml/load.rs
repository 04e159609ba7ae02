//! INSERT, UPDATE, DELETE and MERGE of more rows than fit into memory: chunk by chunk into a load.

use session::Attempt;
use std::sync::Arc;
use table_engine::shard::Shard;

use optimizer::optimize::SelectPath;
use parts::{Group, Merge, RunWriter, Scan, SpillingCounts};
use repr::error::Result;
use repr::{Row, ShardId, SqlError};
use session::adapter::read_point::ReadPoint;
use session::statement::compiled::{CompiledDml, DmlKind, UpdatedRows};
use session::statement::output::{Output, RowSet};
use session::transaction::failure::Failure;

use super::{ReturningRows, TableWrite, changes_of, in_written_order, output};
use crate::query::written::RowStream;
use crate::transaction::claims::{WriteKind, claim};
use crate::transaction::load;

/// Even if these only insert, they rely on the absence of more keys than can be locked.
fn locks_table(dml: &CompiledDml) -> bool {
    dml.conflict.is_some() || dml.kind == DmlKind::Merge
}

/// The size from which on the statement's rows are a load.
pub(super) fn threshold(
    attempt: &Attempt<'_>,
    dml: &CompiledDml,
    point: &ReadPoint,
    shard: ShardId,
) -> Option<usize> {
    let bytes = load::threshold(attempt, point, shard)?;
    // The log needs less free space than parts, and takes the deletions from a table in memory by
    // position.
    let (files, table) = (
        attempt.adapter.env().files(),
        attempt.txn.snapshot().view(point).0.shard(shard),
    );
    let is_in_memory = |table: &&Arc<Shard>| !table.has_parts() && table.bytes() > bytes as u64 / 4;
    // Asking for the free space is a system call, which a change by key need not pay for.
    let is_by_key = matches!(&dml.exec.path, SelectPath::Lookup { .. });
    if matches!(dml.kind, DmlKind::Delete | DmlKind::Update)
        && !is_by_key
        && table
            .filter(is_in_memory)
            .is_some_and(|table| !files.has_room_for(2 * table.bytes()))
    {
        return None;
    }
    Some(if locks_table(dml) {
        attempt.adapter.env().files().config().tail_bytes
    } else {
        bytes
    })
}

fn chunk_bytes(attempt: &Attempt<'_>, dml: &CompiledDml) -> usize {
    let tail_bytes = attempt.adapter.env().files().config().tail_bytes;
    match dml.conflict.as_ref().and_then(|on| on.update.as_ref()) {
        // The subqueries of DO UPDATE run again for each chunk.
        Some(UpdatedRows::Query(_)) => load::CHUNK_BYTES
            .max(tail_bytes / 2)
            .min(attempt.memory.bytes_max() / 8),
        Some(UpdatedRows::Block(_)) | None => load::CHUNK_BYTES.min(tail_bytes),
    }
}

pub(super) async fn write_stream(
    attempt: &mut Attempt<'_>,
    write: TableWrite<'_>,
    shard: ShardId,
    mut rows: RowStream,
) -> std::result::Result<Output, Failure> {
    let TableWrite {
        dml,
        item,
        params,
        point,
        ..
    } = write;
    let mut writer = load::begin(attempt, point, shard, false)?;
    let catalog = Arc::clone(attempt.txn.snapshot().view(point).0.catalog());
    let returning = dml
        .returning
        .as_ref()
        .map(|clause| ReturningRows::new(attempt.context, clause, params, point.ts, &catalog));
    // The rows of RETURNING wait in parts that no table gets, with their numbers as keys.
    let store = attempt.adapter.env().files().store();
    let (mut returned, mut numbers, mut count) = (RunWriter::new(&store), 0u64.., 0);
    let mut touched = Some(SpillingCounts::new(&store));
    if locks_table(dml) {
        claim(attempt, point, item, &[], WriteKind::Replace);
    }
    while let Some(chunk) = load::next_chunk(&mut rows, chunk_bytes(attempt, dml))? {
        let chunk = in_written_order(attempt, write, chunk)?;
        let mut changed = changes_of(attempt, write, chunk, touched).await?;
        touched = changed.touched.take();
        count += changed.count;
        load::push(attempt, point, item, &mut writer, &changed.updates)?;
        if let Some(returning) = &returning {
            let copies = changed
                .returned
                .iter()
                .flat_map(|(row, copies)| (0..*copies).map(move |_| row));
            host::block_in_place(|| {
                copies.zip(&mut numbers).try_for_each(|(row, number)| {
                    returned.push(Group {
                        key: &number.to_be_bytes(),
                        value: returning.evaluate(row)?.as_bytes(),
                        updates: &[(0, 1)],
                    })
                })
            })?;
        }
        tokio::task::yield_now().await;
    }
    drop((rows, touched));
    let mut returned = Merge::new(
        &store,
        &[host::block_in_place(|| returned.finish())?],
        &[],
        Scan::all(),
    );
    load::finish(attempt, point, item, writer)?;
    let rows = std::iter::from_fn(move || next_row(&mut returned).transpose());
    let rows = dml.returning.as_ref().map(|clause| {
        RowSet::scanned(Arc::new(clause.desc.clone()), rows, dml.kind.name()).returned()
    });
    Ok(output(dml.kind, count, rows))
}

fn next_row(rows: &mut Merge) -> Result<Option<Row>> {
    let row = rows.next_group()?.map(|group| Row::from_bytes(group.value));
    row.transpose()
        .map_err(|error| SqlError::internal(error.to_string()))
}
