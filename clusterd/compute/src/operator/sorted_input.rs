//! The input of an operator that works on sorted batches, with the capability for its waiting updates.
//!
//! Each downgrade of a capability moves the frontier of all later operators, and has them run. So a
//! capability keeps the time of its message, unless its updates have to wait.

use super::inbox::Inbox;
use crate::data::types::{T, Updates};
use crate::operator::message_time::MessageTime;
use crate::operator::outputs::Capabilities;
use crate::pace::{Slice, Stall};
use crate::trace::TraceBatch;
use crate::trace::batcher::Batcher;

pub struct SortedInput {
    inbox: Inbox<Updates>,
    batcher: Batcher,
    /// For the waiting updates.
    held: Option<Capabilities>,
    /// For the batch under construction, with the time of its earliest update.
    sealed: Option<(Capabilities, T)>,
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

    pub fn inbox(&mut self) -> &mut Inbox<Updates> {
        &mut self.inbox
    }

    /// Sorts the updates of the inbox, and discards those before `from`.
    pub fn sort(&mut self, from: T, slice: &mut Slice<'_>) -> Result<(), Stall> {
        while !self.inbox.is_empty() {
            slice.next_piece()?;
            if let Some((capability, mut updates)) = self.inbox.next() {
                if self
                    .held
                    .as_ref()
                    .is_none_or(|held| capability.time() < held.time())
                {
                    self.held = Some(Capabilities::retain(&capability));
                }
                if *capability.time() < from {
                    updates = updates
                        .iter()
                        .filter(|update| update.time >= from)
                        .collect();
                }
                self.batcher.append(updates);
            }
        }
        Ok(())
    }

    /// The sorted updates before `upper`, if there are any, with a capability for them and the first of
    /// their times. A batch that has stalled keeps its upper.
    pub fn next_batch(
        &mut self,
        upper: Option<T>,
        slice: &mut Slice<'_>,
    ) -> Result<Option<(Capabilities, T, TraceBatch)>, Stall> {
        if self.sealed.is_none() {
            let is_due = |time: &T| upper.is_none_or(|upper| *time < upper);
            let Some(first) = self.earliest().filter(is_due) else {
                if self.held.as_ref().map(|held| *held.time()) != upper {
                    self.downgrade();
                }
                return self.batcher.tidy(slice).map(|()| None);
            };
            self.sealed = self.held.clone().zip(Some(first));
            self.batcher.seal(upper);
        }
        let batch = self.batcher.resume_work(slice).inspect_err(|_| {
            if let Some((sealed, first)) = &mut self.sealed {
                sealed.downgrade(first);
                // The upper need not be the frontier of the input, so earlier updates may have arrived since.
                let earliest = self
                    .batcher
                    .earliest()
                    .map_or(*first, |time| time.min(*first));
                self.held
                    .iter_mut()
                    .for_each(|held| held.downgrade(&earliest.max(*held.time())));
            }
        })?;
        self.downgrade();
        Ok(self
            .sealed
            .take()
            .map(|(sealed, first)| (sealed, first, batch)))
    }

    fn downgrade(&mut self) {
        match self.batcher.earliest().zip(self.held.as_mut()) {
            Some((time, held)) => held.downgrade(&time.max(*held.time())),
            None => self.held = None,
        }
    }

    /// No update that has left the inbox, and has not been returned in a batch, is earlier.
    pub fn earliest(&self) -> Option<T> {
        match &self.sealed {
            Some((_, first)) => Some(*first.min(self.held.as_ref()?.time())),
            None => Some(self.batcher.earliest()?.max(*self.held.as_ref()?.time())),
        }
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
        self.batcher.account_memory(self.inbox.heap_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::types::WideDiff;
    use crate::operator::channel;
    use crate::operator::outputs::Outputs;
    use crate::trace::footprint::Footprint;
    use crate::trace::resources::Resources;
    use std::cell::RefCell;
    use std::rc::Rc;
    use timely::dataflow::operators::generic::builder_rc::OperatorBuilder;

    /// A half join seals up to the frontier of its arrangement, which its input may lag.
    #[test]
    fn an_early_update_that_arrives_during_a_stalled_batch_keeps_its_capability() {
        timely::execute_directly(|worker| {
            let batcher = Batcher::new(&Resources::in_memory(&Footprint::default()));
            let sorted = Rc::new(RefCell::new(SortedInput::new(batcher)));
            let (shared, mut held) = (Rc::downgrade(&sorted), vec![]);
            let (mut output, activator) = worker.dataflow::<T, _, _>(|scope| {
                let mut source = OperatorBuilder::new("source".to_owned(), scope);
                let (output, stream) = source.new_output::<Updates>();
                let activator = scope.activator_for(source.operator_info().address);
                source.build(|initial| {
                    held = initial;
                    |_| {}
                });
                let mut sink = OperatorBuilder::new("sink".to_owned(), scope);
                let mut input = sink.new_input(stream, channel::local());
                Outputs::new(&mut sink);
                sink.build(|_| {
                    move |_| {
                        shared
                            .upgrade()
                            .unwrap()
                            .borrow_mut()
                            .inbox()
                            .receive(&mut input)
                    }
                });
                (output, activator)
            });
            for time in [10, 5] {
                let mut updates = Updates::default();
                updates.push_row(repr::RowRef::default(), time, WideDiff::ONE);
                output.activate().give(&held[0], &mut updates);
                activator.activate();
                worker.step();
                let mut sorted = sorted.borrow_mut();
                sorted.sort(0, &mut Slice::of_pieces(1)).unwrap();
                assert!(sorted.earliest().unwrap() <= time);
                assert!(
                    sorted
                        .next_batch(Some(20), &mut Slice::of_pieces(0))
                        .is_err()
                );
                assert_eq!(*sorted.held.as_ref().unwrap().time(), time);
            }
            worker.drop_dataflow(0);
        });
    }
}
