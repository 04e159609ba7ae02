//! A timely channel from each worker of a replica to all of them, outside of any dataflow.

use timely::communication::{Pull, Push};
use timely::worker::Worker;
use timely::{Bincode, ExchangeData};

/// A message can be received before any progress that its sender makes afterwards is seen. The
/// sender receives it, too.
pub struct Broadcast<M> {
    sender: Box<dyn Push<Bincode<M>>>,
    receiver: Box<dyn Pull<Bincode<M>>>,
}

impl<M: ExchangeData + Clone> Broadcast<M> {
    /// All workers must call this at the same place in their sequence of dataflows.
    pub fn new(worker: &Worker) -> Self {
        // No dataflow has this address, so a message schedules nothing. Its arrival unparks the worker.
        let (sender, receiver) = worker.broadcast(worker.new_identifier(), [usize::MAX].into());
        Broadcast { sender, receiver }
    }

    pub fn send(&mut self, message: M) {
        self.sender.send(message.into());
    }

    /// Messages of other processes arrive at the start of a step.
    pub fn recv(&mut self) -> Option<M> {
        self.receiver.recv().map(|message| message.payload)
    }
}
