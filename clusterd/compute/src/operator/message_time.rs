//! The time of a message. Timely allows several, but the operators here send each message at one.

use timely::dataflow::operators::{Capability, InputCapability};
use timely::progress::Timestamp;

pub trait MessageTime<T: Timestamp> {
    fn time(&self) -> &T;

    /// A capability for an output at that time.
    fn retain(&self, output: usize) -> Capability<T>;
}

impl<T: Timestamp> MessageTime<T> for InputCapability<T> {
    #[inline]
    fn time(&self) -> &T {
        self.stamp().expect_singleton()
    }

    fn retain(&self, output: usize) -> Capability<T> {
        self.delayed(self.time(), output)
    }
}
