//! A list that grows without copying its content.

use std::collections::VecDeque;

/// Items per chunk.
const CHUNK: usize = 1 << 10;

/// A list in chunks. A vector copies all its items when it grows, which would block the worker if
/// there are millions.
pub struct ChunkedVec<I> {
    chunks: VecDeque<Vec<I>>,
    len: usize,
}

impl<I> Default for ChunkedVec<I> {
    fn default() -> Self {
        ChunkedVec {
            chunks: VecDeque::new(),
            len: 0,
        }
    }
}

impl<I> ChunkedVec<I> {
    pub fn push(&mut self, item: I) {
        self.len += 1;
        match self.chunks.back_mut() {
            Some(chunk) if chunk.len() < CHUNK => chunk.push(item),
            Some(_) | None => self.chunks.push_back(vec![item]),
        }
    }

    /// Removes the oldest chunk: 1024 items, or fewer if it is the only one.
    pub fn take_chunk(&mut self) -> Option<Vec<I>> {
        let chunk = self.chunks.pop_front()?;
        self.len -= chunk.len();
        Some(chunk)
    }

    pub fn len(&self) -> usize {
        self.len
    }
}

/// Iterates over all items.
pub type Items<I> = std::iter::Flatten<std::collections::vec_deque::IntoIter<Vec<I>>>;

impl<I> IntoIterator for ChunkedVec<I> {
    type Item = I;
    type IntoIter = Items<I>;

    fn into_iter(self) -> Items<I> {
        self.chunks.into_iter().flatten()
    }
}
