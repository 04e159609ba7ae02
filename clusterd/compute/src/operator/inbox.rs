//! Messages that an operator has received but not processed.

use crate::data::types::{T, Updates};
use crate::trace::BatchSpan;
use std::collections::VecDeque;
use timely::Accountable;
use timely::communication::Pull;
use timely::dataflow::channels::Message;
use timely::dataflow::operators::InputCapability;
use timely::dataflow::operators::generic::InputHandleCore;

/// The content of a message.
pub trait Payload: Accountable + Default {
    /// The memory that nothing else accounts for.
    fn own_bytes(&self) -> usize;
}

impl Payload for Updates {
    fn own_bytes(&self) -> usize {
        self.heap_bytes()
    }
}

/// Batches belong to their trace.
impl Payload for Vec<BatchSpan> {
    fn own_bytes(&self) -> usize {
        0
    }
}

/// Queues an operator's messages, because timely delivers all of them at once. A queued message
/// counts as not consumed, so it holds back the operator's output frontier.
pub struct Inbox<C> {
    messages: VecDeque<(InputCapability<T>, C)>,
    heap_bytes: usize,
}

impl<C> Default for Inbox<C> {
    fn default() -> Self {
        Inbox {
            messages: VecDeque::new(),
            heap_bytes: 0,
        }
    }
}

impl<C: Payload> Inbox<C> {
    pub fn receive<P: Pull<Message<T, C>>>(&mut self, input: &mut InputHandleCore<T, C, P>) {
        input.for_each(|capability, data| {
            self.heap_bytes += data.own_bytes();
            self.messages.push_back((capability, std::mem::take(data)));
        });
    }

    pub fn next(&mut self) -> Option<(InputCapability<T>, C)> {
        self.messages
            .pop_front()
            .inspect(|(_, data)| self.heap_bytes -= data.own_bytes())
    }

    /// Discards all messages.
    pub fn clear(&mut self) {
        *self = Inbox::default();
    }

    pub fn heap_bytes(&self) -> usize {
        self.heap_bytes
    }

    pub fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }
}
