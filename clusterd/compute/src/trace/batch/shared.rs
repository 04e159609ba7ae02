//! A batch that traces, operators and readers on other threads share.

use super::{SortedBatch, SortedCursor};
use crate::data::types::T;
use crate::trace::BatchReader;
use differential_dataflow::trace::{Description, Navigable};
use std::ops::Deref;
use std::sync::{Arc, Weak};

/// A type of its own, because differential implements its traits for `Rc` but not for `Arc`.
#[derive(Clone)]
pub struct RowBatch(Arc<SortedBatch>);

impl RowBatch {
    pub fn new(batch: SortedBatch) -> RowBatch {
        RowBatch(Arc::new(batch))
    }

    /// Identifies the batch without keeping its updates.
    pub fn downgrade(&self) -> Weak<SortedBatch> {
        Arc::downgrade(&self.0)
    }

    /// The batch, if this was the last reference to it.
    pub fn into_inner(self) -> Option<SortedBatch> {
        Arc::into_inner(self.0)
    }
}

impl Deref for RowBatch {
    type Target = SortedBatch;

    #[inline(always)]
    fn deref(&self) -> &SortedBatch {
        &self.0
    }
}

impl BatchReader for RowBatch {
    fn len(&self) -> usize {
        self.0.len()
    }

    fn description(&self) -> &Description<T> {
        self.0.description()
    }
}

impl Navigable for RowBatch {
    type Cursor = SortedCursor;

    fn cursor(&self) -> SortedCursor {
        SortedCursor { key: 0, val: 0 }
    }
}
