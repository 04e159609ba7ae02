//! Evaluates an MFP once per row, and derives the keyed inputs of one or more operators from its result,
//! which is never packed. It runs as an operator, in a `channel`, or where a table enters the dataflow
//! (see `source`).

use super::inbox::Inbox;
use super::pieces::{BYTES_PER_ROW, ROWS_PER_ACTIVATION, ROWS_PER_PIECE};
use super::reduce::compose;
use super::row_mfp::{Block, BlockView, Pushed, RowMask, RowMfp, View};
use crate::data::error_row;
use crate::data::types::*;
use crate::data::updates::UpdateReader;
use crate::operator::channel::{self, Edge, KeyedRows};
use crate::operator::message_time::MessageTime;
use crate::pace::{SchedulerHandle, is_piece_spent};
use crate::trace::footprint::Footprint;
use plan::lir::KeyValPermutation;
use plan::{Mfp, ScalarExpr};
use repr::RowRef;
use std::mem::take;
use std::rc::Rc;
use timely::dataflow::channels::pushers::Output;
use timely::dataflow::operators::InputCapability;
use timely::dataflow::operators::generic::builder_rc::OperatorBuilder;
use timely::progress::operate::FrontierInterest;

/// Bytes produced between two clock checks.
const BYTES_PER_PIECE: usize = ROWS_PER_PIECE * BYTES_PER_ROW;
const BYTES_PER_ACTIVATION: usize = ROWS_PER_ACTIVATION * BYTES_PER_ROW;

/// Rows at one time that are evaluated singly before blocks are filled. A costly row starts
/// the count again, so at most one block of them runs without a pause.
const ROWS_BEFORE_BLOCKS: usize = 16;

/// Turns evaluated rows into the input of one operator.
pub trait Keyer {
    /// Returns the bytes that it has packed, by which its work is paced.
    fn add(&mut self, row: &View<'_, '_>, time: T, diff: WideDiff, out: &mut Updates) -> usize;

    /// As `add`, for all rows of a block.
    fn add_block(&mut self, block: &BlockView<'_>, out: &mut Updates) -> usize {
        add_rows(self, block, out)
    }

    /// Emits the updates that `add` has held back.
    fn flush(&mut self, _out: &mut Updates) {}

    /// Whether it makes at most one update of each row, and holds none back.
    fn is_one_to_one(&self) -> bool {
        false
    }
}

/// Adds the rows of a block one by one.
pub fn add_rows(
    keyer: &mut (impl Keyer + ?Sized),
    block: &BlockView<'_>,
    out: &mut Updates,
) -> usize {
    let mut bytes = 0;
    block.for_each(
        block.arity(),
        #[inline(always)]
        |index, row| {
            bytes += keyer.add(
                row,
                block.time(),
                i64::from(block.diffs()[index]).into(),
                out,
            );
        },
    );
    bytes
}

pub struct Keying {
    mfp: RowMfp,
    /// Each with the updates that have not been sent yet.
    keyers: Vec<(Box<dyn Keyer>, Updates)>,
    /// The same for errors.
    errors: Updates,
    /// If the MFP suits blocks: the time of the last rows, and their number.
    streak: Option<(T, usize)>,
    /// Rows of that time that have not been evaluated.
    block: Option<Box<Block>>,
}

impl Keying {
    pub fn new(mfp: RowMfp, keyers: Vec<Box<dyn Keyer>>) -> Keying {
        let keyers = keyers
            .into_iter()
            .map(|keyer| (keyer, Updates::default()))
            .collect();
        Keying {
            streak: mfp.suits_blocks().then_some((0, 0)),
            block: None,
            mfp,
            keyers,
            errors: Updates::default(),
        }
    }

    /// For an MFP whose output is the columns of a key followed by those of a value.
    pub fn split(mfp: &Mfp, key_arity: usize, skip_null_keys: bool) -> Keying {
        let split = Split {
            key_arity,
            skip_null_keys,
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

    pub fn input_arity(&self) -> usize {
        self.mfp.input_arity()
    }

    /// Adds its outputs to an operator: one for each keyer, and one for the errors if there can be any.
    pub fn new_outputs<'s>(
        &self,
        builder: &mut OperatorBuilder<'s, T>,
    ) -> (Vec<Output<T, Updates>>, Vec<Rows<'s>>, Option<Rows<'s>>) {
        let count = self.keyers.len() + usize::from(self.mfp.can_fail());
        let (outputs, mut streams): (_, Vec<_>) = (0..count).map(|_| builder.new_output()).unzip();
        let errs = streams.pop_if(|_| self.mfp.can_fail());
        (outputs, streams, errs)
    }

    /// Returns the bytes produced. `send` gets full messages, each with the number of its output.
    #[inline(always)]
    pub fn add(
        &mut self,
        (row, time, diff): (RowRef<'_>, T, WideDiff),
        mut send: impl FnMut(usize, Updates),
    ) -> usize {
        let mut bytes = 0;
        match &mut self.streak {
            None => {}
            Some((last, _)) if *last != time => {
                *last = time;
                bytes = self.end_streak(&mut send);
            }
            Some((_, rows @ ..ROWS_BEFORE_BLOCKS)) => *rows += 1,
            Some(_) => match self
                .block
                .get_or_insert_with(|| Box::new(Block::new(time)))
                .push(row, diff.get())
            {
                Pushed::Full => return self.evaluate_block(&mut send),
                Pushed::HasRoom => return 0,
                Pushed::TooLarge => {}
            },
        }
        bytes + self.evaluate_row((row, time, diff), &mut send)
    }

    #[inline(never)]
    fn evaluate_block(&mut self, send: &mut dyn FnMut(usize, Updates)) -> usize {
        let (mut block, mut bytes) = (self.block.take().expect("the block is full"), 0);
        let left_out = self.mfp.view_block(&block, |view| {
            for (output, (keyer, out)) in self.keyers.iter_mut().enumerate() {
                bytes += keyer.add_block(view, out);
                if out.is_full() {
                    send(output, take(out));
                }
            }
        });
        bytes += self.drain_block(&mut block, left_out, send);
        self.block = Some(block);
        bytes
    }

    #[inline(never)]
    fn end_streak(&mut self, send: &mut dyn FnMut(usize, Updates)) -> usize {
        self.streak = self.streak.map(|(time, _)| (time, 0));
        self.block.take().map_or(0, |mut block| {
            self.drain_block(&mut block, RowMask::MAX, send)
        })
    }

    #[inline(never)]
    fn drain_block(
        &mut self,
        block: &mut Block,
        rows: RowMask,
        send: &mut dyn FnMut(usize, Updates),
    ) -> usize {
        let mut bytes = 0;
        block.drain(rows, |(row, time, diff)| {
            bytes += self.evaluate_row((row, time, diff.into()), send)
        });
        bytes
    }

    #[inline(always)]
    fn evaluate_row(
        &mut self,
        (row, time, diff): (RowRef<'_>, T, WideDiff),
        send: &mut dyn FnMut(usize, Updates),
    ) -> usize {
        let mut bytes = 0;
        let evaluated = self.mfp.for_each_change(
            &[row],
            time,
            diff,
            #[inline(always)]
            |row, time, diff| {
                for (output, (keyer, out)) in self.keyers.iter_mut().enumerate() {
                    bytes += keyer.add(row, time, diff, out);
                    if out.is_full() {
                        send(output, take(out));
                    }
                }
            },
        );
        if let Some((_, rows)) = &mut self.streak
            && is_piece_spent()
        {
            *rows = 0;
        }
        if let Err(error) = evaluated {
            self.errors
                .push_row(error_row::to_row(&error).as_ref(), time, diff);
            if self.errors.is_full() {
                send(self.keyers.len(), take(&mut self.errors));
            }
        }
        bytes
    }

    /// Sends all remaining updates.
    pub fn flush(&mut self, mut send: impl FnMut(usize, Updates)) {
        self.end_streak(&mut send);
        let keyed = self.keyers.iter_mut().map(|(keyer, out)| {
            keyer.flush(out);
            out
        });
        for (output, out) in keyed.chain([&mut self.errors]).enumerate() {
            if !out.is_empty() {
                send(output, take(out));
            }
        }
    }

    /// Whether it can run in a channel.
    fn only_rearranges(&self) -> bool {
        self.mfp.is_cheap_projection()
            && matches!(&self.keyers[..], [(keyer, _)] if keyer.is_one_to_one())
    }

    /// A row that the keyer drops leaves an update without a difference.
    fn rearrange(&mut self, updates: &mut Updates) {
        let (keyer, mut out) = (&mut self.keyers[0].0, updates.new_share(1));
        for Update {
            value, time, diff, ..
        } in updates.iter()
        {
            let before = out.len();
            self.mfp
                .for_each_change(
                    &[value],
                    time,
                    diff,
                    #[inline(always)]
                    |row, time, diff| _ = keyer.add(row, time, diff, &mut out),
                )
                .expect("a projection cannot fail");
            if out.len() == before {
                out.push_row(RowRef::default(), time, WideDiff::ZERO);
            }
        }
        *updates = out;
    }
}

struct Split {
    key_arity: usize,
    /// Drop rows with NULL in their key.
    skip_null_keys: bool,
}

impl Keyer for Split {
    fn add(&mut self, row: &View<'_, '_>, time: T, diff: WideDiff, out: &mut Updates) -> usize {
        if self.skip_null_keys && (0..self.key_arity).any(|column| row.is_null(column)) {
            return 0;
        }
        out.push_with(
            |key| row.pack(0..self.key_arity, key),
            |value| row.pack(self.key_arity..row.arity(), value),
            time,
            diff,
        )
    }

    fn is_one_to_one(&self) -> bool {
        true
    }
}

/// One stream for each keyer, and the errors if there can be any. Keyers are flushed only when the activation
/// ends or the time of the messages changes, so that they can combine the rows of several messages.
pub fn key_rows<'s>(
    rows: Rows<'s>,
    mut keying: Keying,
    name: &str,
) -> (Vec<KeyedRows<'s>>, Option<Rows<'s>>) {
    if keying.only_rearranges() {
        let edge = Edge::by_key(rows).transformed(move |updates| keying.rearrange(updates));
        return (vec![vec![edge]], None);
    }
    let scope = rows.scope();
    let dropped = Footprint::building().dropped();
    let mut builder = OperatorBuilder::new(format!("{name} (keys)"), scope);
    let address = builder.operator_info().address;
    let scheduler = SchedulerHandle::new(&address, scope.activator_for(Rc::clone(&address)));
    let mut input = builder.new_input(rows, channel::local());
    builder.set_notify_for(0, FrontierInterest::Never);
    let (mut outputs, streams, errs) = keying.new_outputs(&mut builder);
    builder.build(move |_capabilities| {
        let mut inbox: Inbox<Updates> = Inbox::default();
        // The current message. Its capability also covers the updates that the keyers hold.
        let mut held: Option<InputCapability<T>> = None;
        let mut updates = UpdateReader::default();
        move |_frontiers| {
            inbox.receive(&mut input);
            if dropped.get() {
                (inbox, updates) = Default::default();
            }
            let mut send = |held: &InputCapability<T>, output: usize, mut keyed: Updates| {
                outputs[output].activate().give(held, &mut keyed);
            };
            let (mut slice, mut bytes) = (scheduler.begin(), 0);
            while (!updates.is_done() || !inbox.is_empty())
                && bytes < BYTES_PER_ACTIVATION
                && slice.may_continue()
            {
                if updates.is_done()
                    && let Some((capability, next)) = inbox.next()
                {
                    if let Some(held) = held
                        .as_ref()
                        .filter(|held| held.time() != capability.time())
                    {
                        keying.flush(|output, keyed| send(held, output, keyed));
                    }
                    (held, updates) = (Some(capability), UpdateReader::new(next));
                }
                let (held, piece_end) = (
                    held.as_ref().expect("a message has begun"),
                    bytes + BYTES_PER_PIECE,
                );
                for _ in 0..ROWS_PER_PIECE {
                    let Some(update) = updates.read() else { break };
                    bytes += keying
                        .add((update.value, update.time, update.diff), |output, keyed| {
                            send(held, output, keyed)
                        });
                    if bytes >= piece_end || is_piece_spent() {
                        break;
                    }
                }
            }
            if let Some(held) = &held {
                keying.flush(|output, keyed| send(held, output, keyed));
            }
            if updates.is_done() {
                (held, updates) = Default::default();
            }
            scheduler.end(held.is_some() || !inbox.is_empty());
        }
    });
    (by_key(streams), errs)
}

/// For the outputs of a [`Keying`].
pub fn by_key(streams: Vec<Rows<'_>>) -> Vec<KeyedRows<'_>> {
    streams
        .into_iter()
        .map(|stream| vec![Edge::by_key(stream)])
        .collect()
}
