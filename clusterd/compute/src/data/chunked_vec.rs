//! A list that grows without copying its content.

use std::collections::VecDeque;

/// Items per chunk.
const CHUNK: usize = 1 << 10;

/// A list in chunks. A vector copies all its items when it grows, which would block the worker if
/// there are millions.
pub struct ChunkedVec<I> {
    chunks: VecDeque<Vec<I>>,
}

impl<I> Default for ChunkedVec<I> {
    fn default() -> Self {
        ChunkedVec {
            chunks: VecDeque::new(),
        }
    }
}

impl<I> ChunkedVec<I> {
    pub fn push(&mut self, item: I) {
        match self.chunks.back_mut() {
            Some(chunk) if chunk.len() < CHUNK => chunk.push(item),
            Some(_) | None => self.chunks.push_back(vec![item]),
        }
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
