//! Evaluates an MFP once per row, and derives the keyed inputs of one or more operators from its result,
//! which is never packed. It runs as an operator, or where a table enters the dataflow (see `source`).

use super::inbox::Inbox;
use super::ok_err::{
    BYTES_PER_ACTIVATION, BYTES_PER_PIECE, CONTAINER_LEN, Changes, ROWS_PER_PIECE,
};
use super::reduce::compose;
use super::row_mfp::{RowMfp, View};
use crate::data::types::*;
use crate::pace::{SchedulerHandle, is_piece_spent};
use crate::trace::footprint::Footprint;
use plan::lir::KeyValPermutation;
use plan::{Mfp, ScalarExpr};
use repr::{RowPacker, RowRef};
use std::rc::Rc;
use timely::container::NoopBuilder;
use timely::dataflow::channels::pact::Pipeline;
use timely::dataflow::operators::InputCapability;
use timely::dataflow::operators::generic::OutputBuilder;
use timely::dataflow::operators::generic::builder_rc::OperatorBuilder;
use timely::progress::operate::FrontierInterest;

/// A row may become several updates, which should not make a full message grow.
const SPARE_UPDATES: usize = 8;

/// Turns evaluated rows into the input of one operator.
pub trait Keyer {
    /// Returns the bytes that it has packed, by which its work is paced.
    fn add(
        &mut self,
        row: &View<'_, '_>,
        time: T,
        diff: WideDiff,
        out: &mut Vec<KeyedUpdate>,
    ) -> usize;

    /// Emits the updates that `add` has held back.
    fn flush(&mut self, _out: &mut Vec<KeyedUpdate>) {}
}

pub struct Keying {
    mfp: RowMfp,
    /// Each with the updates that have not been sent yet.
    keyers: Vec<(Box<dyn Keyer>, Vec<KeyedUpdate>)>,
}

impl Keying {
    pub fn new(mfp: RowMfp, keyers: Vec<Box<dyn Keyer>>) -> Keying {
        let keyers = keyers.into_iter().map(|keyer| (keyer, vec![])).collect();
        Keying { mfp, keyers }
    }

    /// For an MFP whose output is the columns of a key followed by those of a value.
    pub fn split(mfp: &Mfp, key_arity: usize, skip_null_keys: bool) -> Keying {
        let split = Split {
            key_arity,
            skip_null_keys,
            packer: RowPacker::new(),
        };
        Keying::new(
            RowMfp::with_values(mfp, key_arity..key_arity),
            vec![Box::new(split)],
        )
    }

    /// Splits the output of an MFP into the key and the value of an arrangement.
    pub fn arranged(mfp: &Mfp, split: &KeyValPermutation, skip_null_keys: bool) -> Keying {
        let value = split.value.iter().copied().map(ScalarExpr::Column);
        let columns = Vec::from_iter(split.key.iter().cloned().chain(value));
        Keying::split(&compose(mfp, &columns), split.key.len(), skip_null_keys)
    }

    pub fn can_fail(&self) -> bool {
        self.mfp.can_fail()
    }

    pub fn input_arity(&self) -> usize {
        self.mfp.input_arity()
    }

    pub fn outputs(&self) -> usize {
        self.keyers.len()
    }

    /// Returns the bytes produced. `send` gets full messages, each with the number of its output.
    #[inline]
    pub fn add(
        &mut self,
        (row, time, diff): (RowRef<'_>, T, WideDiff),
        errors: &mut Changes,
        mut send: impl FnMut(usize, &mut Vec<KeyedUpdate>),
    ) -> usize {
        let mut bytes = 0;
        let evaluated = self.mfp.view(&[row], |row| {
            for (output, (keyer, out)) in self.keyers.iter_mut().enumerate() {
                bytes += keyer.add(&row, time, diff, out);
                if out.len() >= CONTAINER_LEN {
                    send(output, out);
                    out.clear();
                    out.reserve(CONTAINER_LEN + SPARE_UPDATES);
                }
            }
        });
        if let Err(error) = evaluated {
            errors.push_err(&error, time, diff);
        }
        bytes
    }

    /// Sends all remaining updates.
    pub fn flush(&mut self, mut send: impl FnMut(usize, &mut Vec<KeyedUpdate>)) {
        for (output, (keyer, out)) in self.keyers.iter_mut().enumerate() {
            keyer.flush(out);
            if !out.is_empty() {
                send(output, out);
            }
            *out = vec![];
        }
    }
}

struct Split {
    key_arity: usize,
    /// Drop rows with NULL in their key.
    skip_null_keys: bool,
    packer: RowPacker,
}

impl Keyer for Split {
    fn add(
        &mut self,
        row: &View<'_, '_>,
        time: T,
        diff: WideDiff,
        out: &mut Vec<KeyedUpdate>,
    ) -> usize {
        if self.skip_null_keys && (0..self.key_arity).any(|column| row.is_null(column)) {
            return 0;
        }
        row.pack(0..self.key_arity, &mut self.packer);
        let key = self.packer.finish_row();
        row.pack(self.key_arity..row.arity(), &mut self.packer);
        let bytes = key.byte_len() + self.packer.byte_len();
        out.push(((key, self.packer.finish_row()), time, diff));
        bytes
    }
}

/// One stream for each keyer, and the errors if there can be any. Keyers are flushed only when the activation
/// ends or the time of the messages changes, so that they can combine the rows of several messages.
pub fn key_rows<'s>(
    rows: Rows<'s>,
    mut keying: Keying,
    name: &str,
) -> (Vec<KeyedRows<'s>>, Option<Rows<'s>>) {
    let scope = rows.scope();
    let dropped = Footprint::building().dropped();
    let mut builder = OperatorBuilder::new(format!("{name} (keys)"), scope);
    let address = builder.operator_info().address;
    let scheduler = SchedulerHandle::new(&address, scope.activator_for(Rc::clone(&address)));
    let mut input = builder.new_input(rows, Pipeline);
    builder.set_notify_for(0, FrontierInterest::Never);
    let (mut outputs, streams): (Vec<_>, _) = (0..keying.outputs())
        .map(|_| builder.new_output())
        .map(|(output, stream)| {
            (
                OutputBuilder::<T, NoopBuilder<Vec<KeyedUpdate>>>::from(output),
                stream,
            )
        })
        .unzip();
    let (errs, err_stream) = keying.can_fail().then(|| builder.new_output()).unzip();
    let mut errs = errs.map(OutputBuilder::<T, NoopBuilder<Vec<Update>>>::from);
    builder.build(move |_capabilities| {
        let mut inbox: Inbox<Vec<Update>> = Inbox::default();
        // The current message. Its capability also covers the updates that the keyers hold.
        let mut held: Option<InputCapability<T>> = None;
        let mut updates = std::vec::IntoIter::default();
        move |_frontiers| {
            inbox.receive(&mut input);
            if dropped.get() {
                (inbox, updates) = Default::default();
            }
            let mut send =
                |held: &InputCapability<T>, output: usize, keyed: &mut Vec<KeyedUpdate>| {
                    outputs[output]
                        .activate()
                        .session_with_builder(held)
                        .give_container(keyed);
                };
            let (mut slice, mut errors, mut bytes) = (scheduler.begin(), Changes::default(), 0);
            while (updates.len() > 0 || !inbox.is_empty())
                && bytes < BYTES_PER_ACTIVATION
                && slice.may_continue()
            {
                if updates.len() == 0
                    && let Some((capability, next)) = inbox.next_updates()
                {
                    if let Some(held) = held
                        .as_ref()
                        .filter(|held| held.time() != capability.time())
                    {
                        keying.flush(|output, keyed| send(held, output, keyed));
                    }
                    (held, updates) = (Some(capability), next);
                }
                let (held, piece_end) = (
                    held.as_ref().expect("a message has begun"),
                    bytes + BYTES_PER_PIECE,
                );
                for (row, time, diff) in updates.by_ref().take(ROWS_PER_PIECE) {
                    bytes +=
                        keying.add((row.as_ref(), time, diff), &mut errors, |output, keyed| {
                            send(held, output, keyed)
                        });
                    if bytes >= piece_end || is_piece_spent() {
                        break;
                    }
                }
                if !errors.is_empty() {
                    errs.as_mut()
                        .expect("the MFP can fail")
                        .activate()
                        .session_with_builder(held)
                        .give_container(&mut std::mem::take(&mut errors.errs));
                }
            }
            if let Some(held) = &held {
                keying.flush(|output, keyed| send(held, output, keyed));
            }
            if updates.len() == 0 {
                (held, updates) = Default::default();
            }
            scheduler.end(held.is_some() || !inbox.is_empty());
        }
    });
    (streams, err_stream)
}
