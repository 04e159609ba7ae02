//! Operators whose output may be much larger than their input. They work in pieces, so that other
//! operators get their turns and downstream operators consume the output.

use crate::data::types::{Rows, T};
use crate::operator::channel;
use crate::operator::inbox::{Inbox, Payload};
use crate::operator::outputs::{Capabilities, Changes, Outputs};
use crate::pace::{SchedulerHandle, Stall};
use crate::trace::footprint::Footprint;
use crate::trace::resources::Resources;
use std::rc::Rc;
use timely::Container;
use timely::dataflow::Stream;
use timely::dataflow::operators::InputCapability;
use timely::dataflow::operators::generic::builder_rc::OperatorBuilder;
use timely::progress::operate::FrontierInterest;

/// Rows produced between two clock checks.
pub const ROWS_PER_PIECE: usize = 1 << 8;
/// Rows produced per activation.
pub const ROWS_PER_ACTIVATION: usize = 1 << 16;
/// Bytes of output that count as one row.
pub const BYTES_PER_ROW: usize = 256;

/// `begin` turns a message into work. `resume_work` does a piece of it and returns its cost in
/// rows, or None if nothing was left. When the dataflow is dropped, all work is discarded.
pub fn in_pieces<'s, C, W, G>(
    stream: Stream<'s, T, C>,
    name: &str,
    begin: impl Fn(C, &Resources) -> W + 'static,
    mut resume_work: G,
) -> (Rows<'s>, Rows<'s>)
where
    C: Container + Payload,
    W: 'static,
    G: FnMut(&mut W, &mut Changes) -> Result<Option<usize>, Stall> + 'static,
{
    let scope = stream.scope();
    let mut builder = OperatorBuilder::new(name.to_owned(), scope);
    let address = builder.operator_info().address;
    let mut input = builder.new_input(stream, channel::local());
    builder.set_notify_for(0, FrontierInterest::Never);
    let (mut outputs, rows, errs) = Outputs::new(&mut builder);
    let scheduler = SchedulerHandle::new(&address, scope.activator_for(Rc::clone(&address)));
    let resources = Resources::new(&Footprint::building(), scope, &address);
    let mut inbox = Inbox::default();
    let mut current: Option<(InputCapability<T>, W)> = None;
    builder.build(move |_| {
        move |_| {
            inbox.receive(&mut input);
            if resources.is_dropped() {
                inbox.clear();
                current = None;
            }
            let mut slice = scheduler.begin();
            let mut out = Changes::default();
            let mut rows = 0;
            let is_behind = loop {
                let next = || {
                    inbox
                        .next()
                        .map(|(held, data)| (held, begin(data, &resources)))
                };
                current = current.take().or_else(next);
                let Some((capability, work)) = &mut current else {
                    break false;
                };
                let has_time = rows < ROWS_PER_ACTIVATION && slice.may_continue();
                let made = if has_time {
                    resume_work(work, &mut out)
                } else {
                    Err(Stall::OutOfTime)
                };
                if (out.is_full() || !matches!(made, Ok(Some(_)))) && !out.is_empty() {
                    outputs.send(&Capabilities::retain(capability), std::mem::take(&mut out));
                }
                match made {
                    Ok(Some(made)) => rows += made,
                    Ok(None) => current = None,
                    Err(stall) => break stall == Stall::OutOfTime,
                }
            };
            scheduler.end(is_behind);
        }
    });
    (rows, errs)
}
