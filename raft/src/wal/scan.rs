//! Reads the log at start-up: checks it, finds its end, and passes on its records.
//!
//! The last batch may be *torn*, because the process or the machine died while writing it: any part
//! of it may be missing, and reads as zeros. It was never acknowledged and is cut off; the log
//! continues in a new segment, see `tail`. Anything else that is not as it was written is *damage*,
//! and refused: a batch whose sectors are all there but whose CRC is wrong, a bad batch with a
//! valid one after it, a missing segment. Data after the last batch of a segment does not matter if
//! the next segment continues from that batch.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use fault_injection::Bug;
use host::{Disk, OpenMode};

use super::WalError;
use super::format::{self, BatchHeader, Body, HEADER_BYTES, Header, SegmentHeader};
use super::record::{self, Record};
use super::segment::{self, Segment, read_data, written_end};
use super::tail::{LastBatch, Tail};
use crate::GroupId;

/// Where a record is on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RecordLocation {
    pub segment: u64,
    /// Offset in the segment's stream.
    pub at: u32,
    /// Bytes of the record.
    pub bytes: u32,
}

/// A batch that was written only in part.
struct Torn {
    path: PathBuf,
    file_at: usize,
    /// From its start to the last byte that was written.
    bytes: usize,
}

/// Called with every record in order, and with the size of the body that it was read from.
pub(super) type Visit<'a> = dyn FnMut(GroupId, Record, RecordLocation, usize) + 'a;

/// Reads the whole log in `dir`, once, one segment at a time, and passes every record to `visit`.
/// `None`: there is no log, which is damage if `expected`.
///
/// Segment files after the end, made in advance and never used, are removed.
pub(super) fn scan(
    disk: &dyn Disk,
    dir: &Path,
    expected: bool,
    visit: &mut Visit<'_>,
) -> Result<Option<Tail>, WalError> {
    let numbers = segment_numbers(disk, dir)?;
    let mut scanner = Scanner {
        disk,
        dir,
        tail: None,
        doubt: None,
        torn: None,
        visit,
    };
    let mut unused = Vec::new();
    for number in numbers {
        if scanner.segment(number)? {
            if let Some(earlier) = unused.first() {
                return Err(scanner.damaged(
                    *earlier,
                    0,
                    "its header is gone, but a later segment is written",
                ));
            }
        } else {
            unused.push(number);
        }
    }
    if let Some(damage) = scanner.doubt.take() {
        return Err(damage);
    }
    unused.splice(0..0, scanner.take_back_segments());
    if expected && scanner.tail.is_none() {
        // Before anything is removed: the files may help to find out what happened.
        return Err(match unused.first() {
            Some(number) => scanner.damaged(*number, 0, "its first batch is gone"),
            None => WalError::WrongFile {
                path: dir.to_owned(),
                reason: "it has no log, but did have one",
            },
        });
    }
    let Scanner { tail, torn, .. } = scanner;
    // The highest first, so that a crash in between leaves no gap.
    for number in unused.iter().rev() {
        let path = segment::path(dir, *number);
        disk.remove(&path)
            .map_err(|e| WalError::io("remove", path, e))?;
    }
    // Makes the removals durable: a segment that reappeared after a power loss would not continue
    // the log any more.
    disk.sync_dir(dir)
        .map_err(|e| WalError::io("sync the directory of the", dir, e))?;
    if let Some(Torn {
        path,
        file_at,
        bytes,
    }) = torn
    {
        let path = path.display();
        tracing::info!(%path, offset = file_at, bytes, "cut off the end of the log: its last batch was written only in part and never acknowledged");
    }
    Ok(tail)
}

fn segment_numbers(disk: &dyn Disk, dir: &Path) -> Result<Vec<u64>, WalError> {
    let names = disk.list(dir).map_err(|e| WalError::io("list", dir, e))?;
    let numbers: Vec<u64> = names
        .iter()
        .filter_map(|name| segment::number(name))
        .collect();
    Ok(numbers)
}

struct Scanner<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    tail: Option<Tail>,
    /// Damage after the last valid batch. It does not matter if the next segment continues from
    /// that batch.
    doubt: Option<WalError>,
    /// The torn data after the last batch of the newest segment.
    torn: Option<Torn>,
    visit: &'a mut Visit<'a>,
}

/// How the batches of one segment end.
enum End {
    /// The next batch was never written, or only in part. `reason`: the damage that this is if a
    /// later batch follows.
    Open {
        at: usize,
        torn: bool,
        reason: &'static str,
    },
    /// No room for another batch.
    Full,
}

impl Scanner<'_> {
    fn path(&self, number: u64) -> PathBuf {
        segment::path(self.dir, number)
    }

    fn damaged(&self, number: u64, offset: usize, reason: &'static str) -> WalError {
        WalError::Damaged {
            path: self.path(number),
            offset: offset as u64,
            reason,
        }
    }

    /// Reads one segment; false when it was never used.
    fn segment(&mut self, number: u64) -> Result<bool, WalError> {
        let path = self.path(number);
        let (bytes, file_bytes) =
            read_data(self.disk, &path).map_err(|e| WalError::io("read", &path, e))?;
        let mut head = [0; HEADER_BYTES];
        let header = if format::unframe(&bytes, 0, 0, &mut head) {
            SegmentHeader::decode(&head)
        } else {
            Header::Unwritten
        };
        match header {
            Header::Damaged => {
                Err(self.damaged(number, 0, "the segment header's checksum is wrong"))
            }
            Header::Unwritten => self.unused(number, &bytes),
            Header::Written(header) => {
                self.enter(number, &header)?;
                let damage = self.batches(number, &header, bytes.into()).err();
                // The file may be shorter if the log continues in another segment: then its unused
                // end was cut.
                let short = (file_bytes as u64) < header.file_bytes;
                let short = short.then_some("the file is shorter than it was made");
                let short = short.map(|reason| self.damaged(number, file_bytes, reason));
                self.doubt = damage.or(short);
                Ok(true)
            }
        }
    }

    /// A segment without a header was never used. If it holds a batch, it is damaged.
    fn unused(&self, number: u64, bytes: &[u8]) -> Result<bool, WalError> {
        let Some(tail) = &self.tail else {
            return Ok(false);
        };
        let capacity = format::stream_capacity(bytes.len() as u64);
        match format::find_batch(bytes, capacity, 0, tail.wal_id, tail.next_batch) {
            Some(_) => Err(self.damaged(number, 0, "the segment header is gone")),
            None => Ok(false),
        }
    }

    /// Checks that the segment continues the log, and makes it the tail.
    fn enter(&mut self, number: u64, header: &SegmentHeader) -> Result<(), WalError> {
        let path = self.path(number);
        let wrong = |reason| WalError::WrongFile {
            path: path.clone(),
            reason,
        };
        let before = self.tail.as_ref().and_then(|tail| tail.segments.last());
        if let Some(before) = before.filter(|before| before.number + 1 != number) {
            let path = self.path(before.number + 1);
            return Err(WalError::WrongFile {
                path,
                reason: "the file is missing",
            });
        }
        if header.segment != number {
            return Err(wrong("the file holds another segment than its name says"));
        }
        let disk_file = self
            .disk
            .open(&path, OpenMode::Write)
            .map_err(|e| WalError::io("open", &path, e))?;
        let segment = Segment {
            number,
            file: Arc::from(disk_file),
            file_bytes: header.file_bytes,
            // Only a start writes to it, to cut it.
            is_reserved: true,
        };
        let Some(tail) = &mut self.tail else {
            self.tail = Some(Tail {
                at: HEADER_BYTES,
                next_batch: header.first_batch,
                ..Tail::empty(header.wal_id, segment)
            });
            return Ok(());
        };
        if tail.wal_id != header.wal_id {
            return Err(wrong("the file belongs to another log"));
        }
        if let Some(LastBatch { header: last, .. }) = &tail.last
            && last.number == header.first_batch
        {
            // A start has written the last batch again here, and died before cutting it off the
            // previous segment.
            (tail.next_batch, tail.chain) = (last.number, last.chain);
        }
        if tail.next_batch != header.first_batch {
            // The previous segment has ended too early for this one to follow.
            let (before, at) = (number - 1, format::file_offset(tail.at));
            let gone = "a batch is gone, but later ones are there";
            let doubt = self.doubt.take();
            return Err(doubt.unwrap_or_else(|| self.damaged(before, at, gone)));
        }
        tail.segments.push(segment);
        tail.at = HEADER_BYTES;
        Ok(())
    }

    /// Reads the batches of the segment just entered. Errors: damage, which does not matter if a
    /// later segment continues the log from before it.
    fn batches(
        &mut self,
        number: u64,
        header: &SegmentHeader,
        file: Bytes,
    ) -> Result<(), WalError> {
        let capacity = format::stream_capacity(header.file_bytes);
        self.torn = None;
        let End::Open { at, torn, reason } = self.read_batches(number, capacity, &file)? else {
            return Ok(());
        };
        let tail = self.tail.as_ref().expect("entered");
        // The header of a torn batch is valid itself, so look for one after it.
        let (after, from) = if torn {
            (at + 1, tail.next_batch + 1)
        } else {
            (at, tail.next_batch)
        };
        if format::find_batch(&file, capacity, after, tail.wal_id, from).is_some() {
            return Err(self.damaged(number, format::file_offset(at), reason));
        }
        let file_at = format::file_offset(at);
        let bytes = written_end(&file).saturating_sub(file_at);
        self.torn = (bytes > 0).then(|| Torn {
            path: self.path(number),
            file_at,
            bytes,
        });
        Ok(())
    }

    fn read_batches(
        &mut self,
        number: u64,
        capacity: usize,
        file: &Bytes,
    ) -> Result<End, WalError> {
        loop {
            let tail = self.tail.as_ref().expect("entered");
            let at = format::batch_start(tail.at);
            if at + format::BATCH_OVERHEAD > capacity {
                return Ok(End::Full);
            }
            // Bytes beyond the end of `file` are zeros.
            let mut head = [0; HEADER_BYTES];
            format::unframe(file, 0, at, &mut head);
            let header = match BatchHeader::decode(&head, tail.wal_id) {
                Header::Unwritten => {
                    return Ok(End::Open {
                        at,
                        torn: false,
                        reason: "a batch header is gone",
                    });
                }
                Header::Damaged => {
                    let offset = format::file_offset(at);
                    return Err(self.damaged(number, offset, "a batch header's checksum is wrong"));
                }
                Header::Written(header) => header,
            };
            self.check_header(number, at, capacity, &header)?;
            let stream_at = at + HEADER_BYTES;
            let mut stream = vec![0; header.batch_bytes() - HEADER_BYTES];
            format::unframe(file, 0, stream_at, &mut stream);
            match format::check_body(file, at, &header, &stream) {
                Body::Damaged(offset) if !Bug::CutsCompleteBatch.is_active() => {
                    return Err(self.damaged(number, offset, "a batch's checksum is wrong"));
                }
                Body::Torn | Body::Damaged(_) => {
                    return Ok(End::Open {
                        at,
                        torn: true,
                        reason: "a batch was written only in part",
                    });
                }
                Body::Sound => {}
            }
            stream.truncate(header.body_bytes as usize);
            let body = Bytes::from(stream);
            self.records(number, stream_at, body.clone())?;
            let tail = self.tail.as_mut().expect("entered");
            tail.at = at + header.batch_bytes();
            tail.next_batch = header.number + 1;
            tail.chain = header.body_crc;
            tail.last = Some(LastBatch {
                segment: number,
                header,
                body,
            });
        }
    }

    /// Checks that a valid header is the one that belongs here.
    fn check_header(
        &self,
        number: u64,
        at: usize,
        cap: usize,
        header: &BatchHeader,
    ) -> Result<(), WalError> {
        let tail = self.tail.as_ref().expect("entered");
        // The segment before the first one was deleted, so the chain of the first batch is not
        // known.
        let first = tail.segments.len() == 1 && tail.at == HEADER_BYTES;
        let belongs = header.segment == number
            && header.number == tail.next_batch
            && header.synced == at as u64
            && (first || header.chain == tail.chain)
            && at + header.batch_bytes() <= cap;
        if belongs {
            return Ok(());
        }
        Err(self.damaged(
            number,
            format::file_offset(at),
            "a batch that does not belong here",
        ))
    }

    /// Drops the newest segments that have no complete batch: nothing in them was acknowledged.
    /// Returns their numbers.
    fn take_back_segments(&mut self) -> Vec<u64> {
        let mut taken = Vec::new();
        let Some(tail) = &mut self.tail else {
            return taken;
        };
        let Some(last) = &tail.last else {
            taken.extend(tail.segments.iter().map(|segment| segment.number));
            self.tail = None;
            return taken;
        };
        while let Some(segment) = tail.segments.pop_if(|s| s.number != last.segment) {
            taken.insert(0, segment.number);
            // The segment may have begun with a repetition of the last batch.
            (tail.next_batch, tail.chain) = (last.header.number + 1, last.header.body_crc);
            tail.at = tail.segments.last().map_or(0, Segment::capacity);
        }
        taken
    }

    fn records(&mut self, number: u64, stream_at: usize, mut body: Bytes) -> Result<(), WalError> {
        let (mut at, body_bytes) = (stream_at, body.len());
        while !body.is_empty() {
            let Some((group, record, bytes)) = record::decode(&body) else {
                return Err(self.damaged(
                    number,
                    format::file_offset(at),
                    "a record's checksum is wrong",
                ));
            };
            let place = RecordLocation {
                segment: number,
                at: at as u32,
                bytes: bytes as u32,
            };
            (self.visit)(group, record, place, body_bytes);
            body = body.slice(bytes..);
            at += bytes;
        }
        Ok(())
    }
}
