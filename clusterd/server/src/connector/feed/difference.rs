//! The difference between the rows that a sink's relation has at two times.
//!
//! Both sets of rows go through an external sort by key, the old ones with negative counts. So memory
//! does not limit their size, and every node gets the changes in the same order: the one that
//! `formats::Encoder` gives to a whole timestamp.

use super::reading::read_rows;
use super::{BATCH_BYTES, SinkFeed, Updates};
use batch_executor::{ConsolidatedRows, Consolidator, Spill};
use catalog::topic::Envelope;
use repr::error::Result;
use repr::{Datum, Diff, Row, RowArena, RowPacker, Timestamp};
use session::adapter::temp_files::TempSpace;

/// The memory of one sort. It counts towards the node's memory for queries.
const SORT_BYTES: usize = 16 << 20;

pub(super) struct Difference {
    time: Timestamp,
    /// Each row follows the `prefix` columns by which it is sorted.
    rows: ConsolidatedRows,
    prefix: usize,
    next: Option<(Row, Diff)>,
    /// Whether the encoder has to see all rows of a key together.
    keeps_keys_whole: bool,
}

impl Difference {
    /// The rows at `time` minus those at `old`, if given.
    pub async fn read(
        feed: &SinkFeed,
        old: Option<Timestamp>,
        time: Timestamp,
    ) -> Result<Difference> {
        let (key, columns) = (&feed.sink.encoding.key, &feed.sink.sent);
        let (mut sorted, mut packer) = (consolidator(feed), RowPacker::new());
        for (as_of, sign) in [(Some(time), 1), (old, -1)] {
            let Some(as_of) = as_of else { continue };
            let add = |row: Row, count: Diff| {
                let arena = RowArena::new();
                for at in key {
                    packer.push(row.column(*at).key_canonical(&columns[*at].ty, &arena));
                }
                packer.extend_row(row.as_ref());
                sorted.push(packer.finish_row(), sign * count)
            };
            read_rows(feed, as_of, add).await?;
        }
        host::block_in_place(|| {
            let (mut rows, mut prefix) = (sorted.finish()?, key.len());
            if key.is_empty() && old.is_some() {
                (rows, prefix) = (removals_first(feed, rows)?, 1);
            }
            let is_upsert = feed.sink.encoding.envelope == Envelope::Upsert;
            let keeps_keys_whole = is_upsert || !key.is_empty() && old.is_some();
            Ok(Difference {
                time,
                next: rows.next_row()?,
                rows,
                prefix,
                keeps_keys_whole,
            })
        })
    }

    /// The next changes, and whether they are the last.
    pub fn next_piece(&mut self) -> Result<(Updates, bool)> {
        host::block_in_place(|| {
            let (mut updates, mut bytes) = (vec![], 0);
            while let Some((row, count)) = self.next.take() {
                self.next = self.rows.next_row()?;
                let mut datums = row.iter();
                let key = datums.take_packed(self.prefix).as_bytes();
                updates.push((self.time, datums.remainder().to_row(), count));
                bytes += size_of::<Row>() + row.byte_len();
                let has_same_key = |(next, _): &(Row, Diff)| next.as_bytes().starts_with(key);
                if bytes >= BATCH_BYTES
                    && !(self.keeps_keys_whole && self.next.as_ref().is_some_and(has_same_key))
                {
                    break;
                }
            }
            Ok((updates, self.next.is_none()))
        })
    }
}

/// Without a key an update is a removal and an insertion, which have to arrive in this order.
fn removals_first(feed: &SinkFeed, mut rows: ConsolidatedRows) -> Result<ConsolidatedRows> {
    let (mut sorted, mut packer) = (consolidator(feed), RowPacker::new());
    while let Some((row, count)) = rows.next_row()? {
        packer.push(Datum::Bool(count > 0));
        packer.extend_row(row.as_ref());
        sorted.push(packer.finish_row(), count)?;
    }
    sorted.finish()
}

fn consolidator(feed: &SinkFeed) -> Consolidator {
    let spill = Spill {
        threshold_bytes: SORT_BYTES,
        files: TempSpace::new(feed.adapter.temp_dir()).files(None),
    };
    Consolidator::new(feed.adapter.memory(), &spill)
}
