//! Reads updates from parts for a worker, which must not wait for a disk.
//!
//! Another thread reads a chunk, and hands it over together with the reader. The worker sends the
//! reader off again before it goes through the chunk. So there are two chunks at most, and no thread
//! waits for a worker.

use std::collections::VecDeque;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use parts::{KeyRange, Result};
use repr::{Diff, Row, RowPacker, RowRef, SqlError, Timestamp};
use table_engine::shard::Layout;
use table_engine::table::{Segment, SegmentCursor};

use crate::WorkerShare;

const CHUNK_ROWS: usize = 8192;
const CHUNK_BYTES: usize = 2 << 20;
/// Without any wait the worker would spin, and take the processor from the reader.
const WAIT_MAX: Duration = Duration::from_millis(1);

type Chunk = Vec<(Row, Timestamp, Diff)>;

pub struct ReadAhead {
    chunk: std::vec::IntoIter<(Row, Timestamp, Diff)>,
    /// Until the first chunk is wanted.
    idle: Option<Box<Reader>>,
    next: Option<mpsc::Receiver<(Box<Reader>, Result<Chunk>)>>,
}

/// Which rows of a segment are this worker's.
enum Selection {
    Range(KeyRange),
    /// By the share's splits, although this node has the rows in another order.
    Splits,
    Hash,
}

struct Reader {
    left: VecDeque<(Segment, Selection)>,
    cursor: Option<SegmentCursor>,
    layout: Layout,
    arity: usize,
    share: WorkerShare,
}

impl ReadAhead {
    /// `content` is divided by the share's splits if it has any, and `changes` by hash. The rows have
    /// the first `arity` columns.
    pub fn new(
        content: Option<Segment>,
        changes: &[Segment],
        layout: &Layout,
        arity: usize,
        share: &WorkerShare,
    ) -> ReadAhead {
        let mut left = VecDeque::new();
        match content {
            None => {}
            Some(content) if share.splits.bounds.is_empty() => {
                left.push_back((content, Selection::Hash))
            }
            Some(content)
                if share.splits.key.is_some() && share.splits.key.as_ref() == content.row_key() =>
            {
                left.extend(
                    share
                        .ranges()
                        .map(|range| (content.clone(), Selection::Range(range))),
                );
            }
            Some(content) => left.push_back((content, Selection::Splits)),
        }
        left.extend(
            changes
                .iter()
                .map(|segment| (segment.clone(), Selection::Hash)),
        );
        let reader = Reader {
            left,
            cursor: None,
            layout: layout.clone(),
            arity,
            share: share.clone(),
        };
        ReadAhead {
            chunk: vec![].into_iter(),
            idle: Some(Box::new(reader)),
            next: None,
        }
    }

    /// Visits up to `rows_max` updates, or none if they are not there yet. Returns false at the end.
    pub fn next_chunk(
        &mut self,
        rows_max: usize,
        mut visit: impl FnMut(RowRef<'_>, Timestamp, Diff),
    ) -> Result<bool> {
        if let Some(reader) = self.idle.take() {
            self.start(reader);
        }
        if let Some(next) = self.next.as_ref().filter(|_| self.chunk.len() == 0) {
            match next.recv_timeout(WAIT_MAX) {
                Ok((reader, chunk)) => {
                    self.chunk = chunk?.into_iter();
                    self.start(reader);
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => {
                    return Err(SqlError::internal("the reader of a table has stopped"));
                }
            }
        }
        self.chunk
            .by_ref()
            .take(rows_max)
            .for_each(|(row, time, diff)| visit(row.as_ref(), time, diff));
        Ok(self.chunk.len() > 0 || self.next.is_some())
    }

    fn start(&mut self, mut reader: Box<Reader>) {
        self.next = reader
            .left
            .front()
            .map(|(segment, _)| segment.store().cloned())
            .map(|store| {
                let (sender, receiver) = mpsc::sync_channel(1);
                let read = move || {
                    let chunk = reader.read();
                    // The dataflow may have been dropped.
                    let _ = sender.send((reader, chunk));
                };
                match store {
                    Some(store) => store.spawn(Box::new(read)),
                    None => read(),
                }
                receiver
            });
    }
}

impl Reader {
    fn read(&mut self) -> Result<Chunk> {
        let (segment, selection) = &self.left[0];
        let cursor = match (&mut self.cursor, selection) {
            (Some(cursor), _) => cursor,
            (none, Selection::Range(range)) => none.insert(segment.cursor(range.clone())?),
            (none, Selection::Splits | Selection::Hash) => {
                none.insert(segment.cursor(KeyRange::default())?)
            }
        };
        let (mut chunk, mut bytes, mut buffer, mut key) = (vec![], 0, RowPacker::new(), vec![]);
        for _ in 0..CHUNK_ROWS {
            let Some((stored, updates)) = cursor.next_updates()? else {
                self.cursor = None;
                self.left.pop_front();
                break;
            };
            let row = self.layout.first(stored, self.arity, &mut buffer);
            let is_own = match selection {
                Selection::Range(_) => true,
                Selection::Splits => {
                    self.share.splits.range_of(stored, &mut key) % self.share.peers
                        == self.share.index
                }
                Selection::Hash => self.share.takes(row),
            };
            if is_own {
                chunk.extend(
                    updates
                        .iter()
                        .map(|(time, diff)| (row.to_row(), *time, *diff)),
                );
            }
            bytes += row.byte_len() * updates.len();
            if bytes >= CHUNK_BYTES {
                break;
            }
        }
        Ok(chunk)
    }
}
