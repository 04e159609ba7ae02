//! Messages that an operator has received but not processed.

use crate::data::types::{T, Update};
use std::collections::VecDeque;
use timely::Accountable;
use timely::communication::Pull;
use timely::dataflow::channels::Message;
use timely::dataflow::operators::InputCapability;
use timely::dataflow::operators::generic::InputHandleCore;

/// Queues an operator's messages, because timely delivers all of them at once. A queued message
/// counts as not consumed, so it holds back the operator's output frontier.
pub struct Inbox<C> {
    messages: VecDeque<(InputCapability<T>, C)>,
    /// Number of updates in the messages.
    len: usize,
}

impl<C> Default for Inbox<C> {
    fn default() -> Self {
        Inbox {
            messages: VecDeque::new(),
            len: 0,
        }
    }
}

impl<C: Accountable + Default> Inbox<C> {
    pub fn receive<P: Pull<Message<T, C>>>(&mut self, input: &mut InputHandleCore<T, C, P>) {
        input.for_each(|capability, data| {
            self.len += data.record_count() as usize;
            self.messages.push_back((capability, std::mem::take(data)));
        });
    }

    pub fn next(&mut self) -> Option<(InputCapability<T>, C)> {
        let message = self.messages.pop_front()?;
        self.len -= message.1.record_count() as usize;
        Some(message)
    }

    /// Discards all messages.
    pub fn clear(&mut self) {
        *self = Inbox::default();
    }

    pub fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// Number of updates in all messages.
    pub fn len(&self) -> usize {
        self.len
    }
}

impl Inbox<Vec<Update>> {
    /// The next message, as an iterator over its updates.
    pub fn next_updates(&mut self) -> Option<(InputCapability<T>, std::vec::IntoIter<Update>)> {
        let (capability, updates) = self.next()?;
        Some((capability, updates.into_iter()))
    }
}
