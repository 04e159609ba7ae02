//! The two outputs of an operator that can fail: rows and errors.

use crate::data::error_row;
use crate::data::types::{Rows, T, Updates, WideDiff};
use crate::operator::message_time::MessageTime;
use crate::pace::is_piece_spent;
use repr::SqlError;
use timely::dataflow::channels::pushers::Output;
use timely::dataflow::operators::generic::builder_rc::OperatorBuilder;
use timely::dataflow::operators::{Capability, InputCapability};

/// Rows and errors that an operator has produced.
#[derive(Default)]
pub struct Changes {
    pub oks: Updates,
    pub errs: Updates,
    /// The cost of producing them, for operators that end their pieces by it.
    pub effort: usize,
}

impl Changes {
    #[cold]
    pub fn push_err(&mut self, error: &SqlError, time: T, diff: WideDiff) {
        self.errs
            .push_row(error_row::to_row(error).as_ref(), time, diff);
    }

    pub fn is_empty(&self) -> bool {
        self.oks.is_empty() && self.errs.is_empty()
    }

    /// Whether the operator has to ask its scheduler before the next row.
    #[inline]
    pub fn ends_piece(&self) -> bool {
        self.is_full() || is_piece_spent()
    }

    #[inline]
    pub fn is_full(&self) -> bool {
        self.oks.is_full() || self.errs.is_full()
    }
}

pub struct Outputs([Output<T, Updates>; 2]);

impl Outputs {
    /// Also returns the rows and the errors. The operator must have no other outputs.
    pub fn new<'s>(builder: &mut OperatorBuilder<'s, T>) -> (Outputs, Rows<'s>, Rows<'s>) {
        let ((oks, rows), (errs, errors)) = (builder.new_output(), builder.new_output());
        (Outputs([oks, errs]), rows, errors)
    }

    pub fn send(&mut self, held: &Capabilities, changes: Changes) {
        for (port, mut updates) in [changes.oks, changes.errs].into_iter().enumerate() {
            if !updates.is_empty() {
                self.0[port].activate().give(&held.0[port], &mut updates);
            }
        }
    }
}

/// The capabilities for both [`Outputs`], at one time.
#[derive(Clone)]
pub struct Capabilities([Capability<T>; 2]);

impl Capabilities {
    /// From those that an operator begins with.
    pub fn initial(all: Vec<Capability<T>>) -> Capabilities {
        Capabilities(all.try_into().expect("the operator has two outputs"))
    }

    pub fn retain(message: &InputCapability<T>) -> Capabilities {
        Capabilities([message.retain(0), message.retain(1)])
    }

    pub fn time(&self) -> &T {
        self.0[0].time()
    }

    pub fn downgrade(&mut self, time: &T) {
        if time != self.time() {
            self.0.iter_mut().for_each(|held| held.downgrade(time));
        }
    }
}
