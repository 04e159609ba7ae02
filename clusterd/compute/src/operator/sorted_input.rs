//! The input of an operator that works on sorted batches, with the capability for its waiting updates.

use super::inbox::Inbox;
use crate::data::types::{KeyedUpdate, T};
use crate::pace::{Slice, Stall};
use crate::trace::TraceBatch;
use crate::trace::batcher::Batcher;
use timely::dataflow::operators::Capability;

pub struct SortedInput {
    inbox: Inbox<Vec<KeyedUpdate>>,
    batcher: Batcher,
    /// For the earliest waiting update.
    held: Option<Capability<T>>,
    /// For the earliest update of the batch under construction.
    sealed: Option<Capability<T>>,
}

impl SortedInput {
    pub fn new(batcher: Batcher) -> SortedInput {
        SortedInput {
            inbox: Inbox::default(),
            batcher,
            held: None,
            sealed: None,
        }
    }

    pub fn inbox(&mut self) -> &mut Inbox<Vec<KeyedUpdate>> {
        &mut self.inbox
    }

    /// Sorts the updates of the inbox, and discards those before `from`.
    pub fn sort(&mut self, from: T, slice: &mut Slice<'_>) -> Result<(), Stall> {
        while !self.inbox.is_empty() {
            slice.next_piece()?;
            if let Some((capability, updates)) = self.inbox.next() {
                if self
                    .held
                    .as_ref()
                    .is_none_or(|held| capability.time() < held.time())
                {
                    self.held = Some(capability.retain(0));
                }
                self.batcher
                    .push(updates.into_iter().filter(|(_, time, _)| *time >= from));
            }
        }
        Ok(())
    }

    /// The sorted updates before `upper`, if there are any, with a capability for the first of their
    /// times. A batch that has stalled keeps its upper.
    pub fn next_batch(
        &mut self,
        upper: Option<T>,
        slice: &mut Slice<'_>,
    ) -> Result<Option<(Capability<T>, TraceBatch)>, Stall> {
        if self.sealed.is_none() {
            self.downgrade();
            let is_due = |held: &&Capability<T>| upper.is_none_or(|upper| *held.time() < upper);
            self.sealed = self.held.as_ref().filter(is_due).cloned();
            if self.sealed.is_none() {
                return self.batcher.tidy(slice).map(|()| None);
            }
            self.batcher.seal(upper);
        }
        let batch = self.batcher.resume_work(slice)?;
        self.downgrade();
        Ok(self.sealed.take().zip(Some(batch)))
    }

    fn downgrade(&mut self) {
        match self.batcher.earliest().zip(self.held.as_mut()) {
            Some((time, held)) => held.downgrade(&time.max(*held.time())),
            None => self.held = None,
        }
    }

    /// No update that has left the inbox, and has not been returned in a batch, is earlier.
    pub fn earliest(&self) -> Option<T> {
        self.held.as_ref().map(|held| *held.time())
    }

    /// The first large time that is after both the floor and the earliest update.
    pub fn later_large_time(&self, floor: T) -> Option<T> {
        self.batcher
            .large_time_after(floor.max(self.batcher.earliest()?))
    }

    /// Gives up all updates of a dropped dataflow.
    pub fn discard(&mut self) {
        self.inbox.clear();
        (self.held, self.sealed) = (None, None);
        self.account_memory();
    }

    /// See [`Batcher::account_memory`].
    pub fn account_memory(&mut self) {
        self.batcher.account_memory(self.inbox.len());
    }
}
