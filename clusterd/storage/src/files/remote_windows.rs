//! Reads ahead in the parts of other nodes, so that a scan does not wait a round trip for each block.
//!
//! The bytes of each request are kept for a while as a *window*. A block that lies just beyond a window
//! belongs to a scan, and its request is eight times as long as that window. So a lookup transfers only
//! its blocks, and a scan in either direction reaches the longest request after three round trips.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Mutex;

use parts::{Caching, Extent, PartId, Result};
use repr::NodeId;

use super::PIECE_BYTES;
use crate::listen::lock;

const GROWTH: u32 = 8;
/// The first request of a scan that bypasses the cache. A part of up to this size is read whole, which
/// takes less time than the round trips for its index.
const SCAN_BYTES_MIN: u32 = 256 << 10;
/// Enough for the scan of a tree with the most runs.
const BYTES_MAX: usize = 32 * PIECE_BYTES as usize;
const WINDOWS_MAX: usize = 128;

/// The file of a part on one node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct RemoteFile {
    pub node: NodeId,
    pub id: PartId,
    pub bytes: u32,
}

struct Window {
    file: RemoteFile,
    range: Range<u32>,
    bytes: Vec<u8>,
    /// Whether the window has been used since the last [`RemoteWindows::evict_unused`].
    is_used: bool,
}

/// The most recently used window is the last one.
#[derive(Default)]
pub(super) struct RemoteWindows(Mutex<VecDeque<Window>>);

impl RemoteWindows {
    /// Returns the bytes of a block. `request` reads up to [`PIECE_BYTES`] of the file.
    pub fn read(
        &self,
        file: RemoteFile,
        extent: Extent,
        caching: Caching,
        request: impl Fn(Extent) -> Result<Vec<u8>>,
    ) -> Result<Vec<u8>> {
        let block = extent.offset..extent.offset.saturating_add(extent.len);
        if extent.len > PIECE_BYTES || block.end > file.bytes {
            let pieces = extent.split(PIECE_BYTES).map(request);
            return Ok(pieces.collect::<Result<Vec<_>>>()?.concat());
        }
        if let Some(bytes) = self.find(file, &block) {
            return Ok(bytes);
        }
        let range = self.next_range(file, &block, caching);
        let (offset, len) = (range.start, range.end - range.start);
        let bytes = request(Extent { offset, len })?;
        if bytes.len() != len as usize {
            return Err(parts::damaged(file.id));
        }
        let window = Window {
            file,
            range,
            bytes,
            is_used: true,
        };
        let found = window.copy(&block);
        let mut windows = lock(&self.0);
        windows.push_back(window);
        let mut bytes: usize = windows.iter().map(|window| window.bytes.len()).sum();
        while bytes > BYTES_MAX || windows.len() > WINDOWS_MAX {
            bytes -= windows.pop_front().map_or(0, |window| window.bytes.len());
        }
        Ok(found)
    }

    /// Frees the windows that have not been used since the last call.
    pub fn evict_unused(&self) {
        lock(&self.0).retain_mut(|window| std::mem::take(&mut window.is_used));
    }

    /// Called when a read of the file has failed.
    pub fn forget(&self, file: RemoteFile) {
        lock(&self.0).retain(|window| window.file != file);
    }

    fn find(&self, file: RemoteFile, block: &Range<u32>) -> Option<Vec<u8>> {
        let mut windows = lock(&self.0);
        let at = windows.iter().rposition(|window| {
            window.range.start <= block.start
                && block.end <= window.range.end
                && window.file == file
        })?;
        let mut window = windows.remove(at)?;
        window.is_used = true;
        let bytes = window.copy(block);
        windows.push_back(window);
        Some(bytes)
    }

    /// The range to request for a block. A window that the scan has passed is dropped.
    fn next_range(&self, file: RemoteFile, block: &Range<u32>, caching: Caching) -> Range<u32> {
        if file.bytes <= SCAN_BYTES_MIN {
            return 0..file.bytes;
        }
        let mut windows = lock(&self.0);
        let passed = (windows.iter()).rposition(|of| of.file == file && of.adjoins(block));
        let passed = passed.and_then(|at| windows.remove(at));
        let len = match (&passed, caching) {
            (Some(passed), _) => GROWTH * passed.bytes.len() as u32,
            (None, Caching::Bypass) => SCAN_BYTES_MIN,
            (None, Caching::Keep) => 0,
        };
        let len = len.clamp(block.end - block.start, PIECE_BYTES);
        if passed.is_some_and(|passed| block.start < passed.range.start) {
            block.end.saturating_sub(len)..block.end
        } else {
            block.start..block.start.saturating_add(len).min(file.bytes)
        }
    }
}

impl Window {
    fn copy(&self, block: &Range<u32>) -> Vec<u8> {
        self.bytes[(block.start - self.range.start) as usize..][..block.len()].to_vec()
    }

    /// Allows for a gap, because a scan skips the filters and indexes between the blocks of rows.
    fn adjoins(&self, block: &Range<u32>) -> bool {
        let gap = self.bytes.len() as u32 / GROWTH;
        block.start <= self.range.end.saturating_add(gap)
            && self.range.start <= block.end.saturating_add(gap)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    const BLOCK_BYTES: u32 = 10_000;

    /// Reads these blocks of each of some files in turn, and returns the requests and their bytes.
    fn cost(files: u64, blocks: u32, order: impl Iterator<Item = u32>) -> (usize, usize) {
        let content = Vec::from_iter((0..blocks * BLOCK_BYTES).map(|at| (at % 251) as u8));
        let bytes_of = |extent: Extent| &content[extent.offset as usize..][..extent.len as usize];
        let (windows, requests, bytes) = (RemoteWindows::default(), Cell::new(0), Cell::new(0));
        let request = |extent: Extent| {
            assert!(extent.len <= PIECE_BYTES);
            requests.set(requests.get() + 1);
            bytes.set(bytes.get() + extent.len as usize);
            Ok(bytes_of(extent).to_vec())
        };
        for (block, number) in order.flat_map(|block| (0..files).map(move |file| (block, file))) {
            let (node, offset, len) = (NodeId(1), block * BLOCK_BYTES, BLOCK_BYTES);
            let id = PartId {
                era: 0,
                node,
                incarnation: 1,
                number,
            };
            let (bytes, extent) = (content.len() as u32, Extent { offset, len });
            let read = windows.read(
                RemoteFile { node, id, bytes },
                extent,
                Caching::Keep,
                request,
            );
            assert_eq!(read.unwrap(), bytes_of(extent));
        }
        (requests.get(), bytes.get())
    }

    #[test]
    fn a_scan_of_a_thousand_blocks_takes_a_dozen_requests() {
        assert_eq!(cost(1, 1000, 0..1000).0, 12);
        assert_eq!(cost(1, 1000, (0..1000).rev()).0, 12);
        assert_eq!(cost(32, 1000, 0..1000).0, 32 * 12);
        assert_eq!(cost(1, 20, [19, 18, 0, 7].into_iter()).0, 1);
    }

    #[test]
    fn scattered_lookups_transfer_only_their_blocks() {
        let scattered = (0..100).map(|n| n * 370 % 1000);
        assert_eq!(cost(1, 1000, scattered), (100, 100 * BLOCK_BYTES as usize));
    }
}
