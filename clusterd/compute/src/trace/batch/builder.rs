//! Builds a batch from updates that are sorted already.

use super::{Parts, RowBatch, SortedBatch};
use crate::data::key::KeyRef;
use crate::data::types::{T, WideDiff};
use differential_dataflow::trace::Description;
use differential_dataflow::trace::implementations::BatchContainer;
use repr::RowRef;
use timely::progress::Antichain;

#[derive(Default)]
pub struct BatchBuilder {
    /// The end of the last key's values is missing.
    parts: Parts,
    stash: Vec<(T, WideDiff)>,
}

impl BatchBuilder {
    /// Pairs of key and value must ascend.
    pub fn push(&mut self, key: KeyRef<'_>, value: RowRef<'_>, updates: &[(T, WideDiff)]) {
        self.stash.extend_from_slice(updates);
        if !self.parts.updates.push(&mut self.stash) {
            return;
        }
        if self.parts.keys.last() != Some(key) {
            self.end_key();
            self.parts.keys.push_ref(key);
        }
        self.parts.vals.push_ref(value);
    }

    fn end_key(&mut self) {
        if !self.parts.keys.is_empty() {
            self.parts.val_ends.push(self.parts.vals.len());
        }
    }

    pub fn done(mut self, description: Description<T>) -> RowBatch {
        self.end_key();
        RowBatch::new(SortedBatch::new(self.parts, description))
    }
}

/// The description of a batch from a time to a frontier.
pub fn span(lower: T, upper: Option<T>) -> Description<T> {
    let upper = upper.into_iter().collect();
    Description::new(Antichain::from_elem(lower), upper, Antichain::from_elem(0))
}
