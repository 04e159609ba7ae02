//! Large changes inside a transaction block.

use crate::transaction::bulk::chunks::Chunks;
use crate::transaction::scratch::{self, apply_to_scratch, empty_txn};
use catalog::Item;
use host::block_in_place;
use repr::error::Result;
use session::Session;
use session::adapter::read_point::ReadPoint;
use session::transaction::bulk::Bulk;
use session::transaction::consolidate;
use state::Txn;
use std::sync::Arc;

/// Size of the chunks that are applied to the block's own state. Nobody merges them there, so they
/// are larger than those for the log.
const CHUNK_BYTES: usize = 16 << 20;

/// Shows the changes to later statements of the block, and keeps what COMMIT has to send.
pub(super) fn change_in_block(
    session: &mut Session,
    point: &ReadPoint,
    item: &Item,
    mut bulk: Bulk,
) -> Result<()> {
    let id = bulk.shard.id();
    if bulk.deletes_all() {
        return scratch::write(session, point, item, id, vec![], true);
    }
    // Deleting all rows takes no memory.
    let replaced = if bulk.is_all() {
        usize::try_from(bulk.shard.bytes()).unwrap_or_default()
    } else {
        0
    };
    let bytes = bulk.bytes.saturating_sub(replaced);
    session.memory.hold(&mut bulk.reservation, bytes)?;
    // Deletions first: a key may move from one row to another.
    for mut chunks in [
        Chunks::of_old_rows(&bulk, CHUNK_BYTES),
        Chunks::of_new_rows(&bulk, CHUNK_BYTES),
    ] {
        while let Some(mut write) = chunks.next()? {
            session.cancel.check()?;
            block_in_place(|| {
                write.updates = consolidate(write.updates);
                let step = Txn {
                    writes: vec![write],
                    ..empty_txn(&session.context)
                };
                apply_to_scratch(&session.context, &mut session.txn, point, step)
            })?;
        }
    }
    session.txn.rely_on(point, item.id);
    session.txn.writes.entry(id).or_default().bulk = Some(Arc::new(bulk));
    Ok(())
}
