//! How many changes a request takes.

use crate::messages::ChangeQueue;

/// After this many quick answers in a row, requests that have shrunk double their size.
const GROW_AFTER_REQUESTS: usize = 32;

/// A change that is larger than `bytes` has a request of its own.
#[derive(Clone, Copy)]
pub struct RequestSize {
    pub changes: usize,
    pub bytes: usize,
}

impl RequestSize {
    /// Below the limit of 100 kB that some frameworks have. Positions that count bodies depend on it.
    pub const DEFAULT: RequestSize = RequestSize {
        changes: 1000,
        bytes: 64 << 10,
    };

    /// The number of changes in the next request.
    pub(crate) fn count(self, queue: &ChangeQueue) -> usize {
        let mut bytes = 0;
        let fitting = queue.iter().take(self.changes).take_while(|change| {
            bytes += change.len();
            bytes <= self.bytes
        });
        fitting.count().max(1)
    }
}

/// The size that the receiver is believed to take.
pub(crate) struct AdaptiveSize {
    max: RequestSize,
    current: RequestSize,
    quick_answers: usize,
}

impl AdaptiveSize {
    pub fn new(max: RequestSize) -> AdaptiveSize {
        AdaptiveSize {
            max,
            current: max,
            quick_answers: 0,
        }
    }

    pub fn current(&self) -> RequestSize {
        self.current
    }

    /// A body of this size was too much.
    pub fn shrink(&mut self, bytes: usize) {
        (self.current.bytes, self.quick_answers) = (self.current.bytes.min(bytes / 2), 0);
    }

    /// A body of this size was delivered. A small one says nothing about the receiver's limit.
    pub fn note_success(&mut self, bytes: usize, is_quick: bool) {
        if !is_quick {
            self.quick_answers = 0;
        } else if bytes > self.current.bytes / 2 {
            self.quick_answers += 1;
        }
        if self.quick_answers == GROW_AFTER_REQUESTS {
            (self.current.bytes, self.quick_answers) =
                (self.max.bytes.min(self.current.bytes * 2), 0);
        }
    }
}
