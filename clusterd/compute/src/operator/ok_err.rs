//! Operators with two outputs: rows and errors.

use crate::data::error_row;
use crate::data::types::{Rows, ScopeT, T, Update, WideDiff};
use crate::operator::inbox::Inbox;
use crate::pace::SchedulerHandle;
use crate::pace::is_piece_spent;
use crate::trace::footprint::Footprint;
use repr::SqlError;
use std::rc::Rc;
use timely::container::{Accountable, NoopBuilder};
use timely::dataflow::Stream;
use timely::dataflow::channels::pact::Pipeline;
use timely::dataflow::operators::generic::builder_rc::OperatorBuilder;
use timely::dataflow::operators::generic::{Operator, OutputBuilder};
use timely::dataflow::operators::{Concatenate, InputCapability};
use timely::progress::operate::FrontierInterest;

/// Entries after which a container is sent: small enough for the cache, large enough to amortize
/// the cost of a message.
pub const CONTAINER_LEN: usize = 1024;

/// Rows and errors produced by an operator, sent as one container to [`demux`].
pub struct OkErr<D> {
    pub oks: Vec<D>,
    pub errs: Vec<Update>,
    /// The cost of producing the entries, for operators that end their pieces by it.
    pub effort: usize,
}

pub type Changes = OkErr<Update>;

impl<D> Default for OkErr<D> {
    fn default() -> Self {
        OkErr {
            oks: vec![],
            errs: vec![],
            effort: 0,
        }
    }
}

impl<D> OkErr<D> {
    pub fn push_err(&mut self, error: &SqlError, time: T, diff: WideDiff) {
        self.errs.push((error_row::to_row(error), time, diff));
    }

    pub fn is_empty(&self) -> bool {
        self.oks.is_empty() && self.errs.is_empty()
    }

    /// Whether the operator has to ask its scheduler before the next row.
    pub fn ends_piece(&self) -> bool {
        self.is_full() || is_piece_spent()
    }

    pub fn is_full(&self) -> bool {
        self.oks.len() >= CONTAINER_LEN || self.errs.len() >= CONTAINER_LEN
    }
}

impl<D> Accountable for OkErr<D> {
    fn record_count(&self) -> i64 {
        (self.oks.len() + self.errs.len()) as i64
    }
}

/// Splits containers into rows and errors.
pub fn demux<'s, D: 'static>(
    stream: Stream<'s, T, OkErr<D>>,
    name: &str,
) -> (Stream<'s, T, Vec<D>>, Rows<'s>) {
    let mut builder = OperatorBuilder::new(format!("{name} (split errors)"), stream.scope());
    let mut input = builder.new_input(stream, Pipeline);
    builder.set_notify_for(0, FrontierInterest::Never);
    let (oks, ok_stream) = builder.new_output();
    let (errs, err_stream) = builder.new_output();
    let mut oks = OutputBuilder::<T, NoopBuilder<Vec<D>>>::from(oks);
    let mut errs = OutputBuilder::<T, NoopBuilder<Vec<Update>>>::from(errs);
    builder.build(move |_capabilities| {
        move |_frontiers| {
            let mut oks = oks.activate();
            let mut errs = errs.activate();
            input.for_each(|capability, changes| {
                if !changes.oks.is_empty() {
                    oks.session_with_builder(&capability)
                        .give_container(&mut changes.oks);
                }
                if !changes.errs.is_empty() {
                    errs.session_with_builder(&capability)
                        .give_container(&mut changes.errs);
                }
            });
        }
    });
    (ok_stream, err_stream)
}

/// Rows produced between two clock checks.
pub const ROWS_PER_PIECE: usize = 128;
/// Bytes produced between two clock checks.
pub const BYTES_PER_PIECE: usize = 64 << 10;
/// Bytes that an operator produces per activation, so that downstream operators can consume them
/// before there are more.
pub const BYTES_PER_ACTIVATION: usize = 16 << 20;

/// A stateless operator: `logic` turns each row into rows or errors, and returns the number of
/// bytes produced. When the operator's time is up, the remaining input waits; it is discarded when
/// the dataflow under construction is dropped.
pub fn row_by_row<'s, D, L>(
    rows: Rows<'s>,
    name: &str,
    mut logic: L,
) -> (Stream<'s, T, Vec<D>>, Rows<'s>)
where
    D: 'static,
    L: FnMut(Update, &mut OkErr<D>) -> usize + 'static,
{
    let scope = rows.scope();
    let dropped = Footprint::building().dropped();
    let mut builder = OperatorBuilder::new(name.to_owned(), scope);
    let address = builder.operator_info().address;
    let scheduler = SchedulerHandle::new(&address, scope.activator_for(Rc::clone(&address)));
    let mut input = builder.new_input(rows, Pipeline);
    builder.set_notify_for(0, FrontierInterest::Never);
    let (oks, ok_stream) = builder.new_output();
    let (errs, err_stream) = builder.new_output();
    let mut oks = OutputBuilder::<T, NoopBuilder<Vec<D>>>::from(oks);
    let mut errs = OutputBuilder::<T, NoopBuilder<Vec<Update>>>::from(errs);
    builder.build(move |_capabilities| {
        let mut out = OkErr::default();
        let mut inbox: Inbox<Vec<Update>> = Inbox::default();
        let mut current: Option<(InputCapability<T>, std::vec::IntoIter<Update>)> = None;
        move |_frontiers| {
            inbox.receive(&mut input);
            if dropped.get() {
                inbox.clear();
                current = None;
            }
            let mut oks = oks.activate();
            let mut errs = errs.activate();
            let mut slice = scheduler.begin();
            let mut made = 0;
            let is_behind = loop {
                current = current.take().or_else(|| inbox.next_updates());
                let Some((capability, updates)) = &mut current else {
                    break false;
                };
                let has_time = made < BYTES_PER_ACTIVATION && slice.may_continue();
                if has_time {
                    let mut made_now = 0;
                    for update in updates.by_ref().take(ROWS_PER_PIECE) {
                        made_now += logic(update, &mut out);
                        if made_now >= BYTES_PER_PIECE || is_piece_spent() {
                            break;
                        }
                    }
                    made += made_now;
                }
                let is_over = updates.len() == 0;
                if out.is_full() || is_over || !has_time {
                    if !out.oks.is_empty() {
                        oks.session_with_builder(&*capability)
                            .give_container(&mut out.oks);
                        out.oks.clear();
                    }
                    if !out.errs.is_empty() {
                        errs.session_with_builder(&*capability)
                            .give_container(&mut out.errs);
                        out.errs.clear();
                    }
                }
                if is_over {
                    current = None;
                }
                if !has_time {
                    break true;
                }
            };
            scheduler.end(is_behind);
        }
    });
    (ok_stream, err_stream)
}

/// Concatenates collections.
pub fn union<'s>(scope: ScopeT<'s>, mut streams: Vec<Rows<'s>>) -> Rows<'s> {
    match streams.len() {
        1 => streams.remove(0),
        _ => scope.concatenate(streams),
    }
}

/// The collection with every multiplicity negated.
pub fn negate<'s>(rows: Rows<'s>) -> Rows<'s> {
    rows.unary::<NoopBuilder<Vec<Update>>, _, _, _>(Pipeline, "Negate", |_, _| {
        move |input, output| {
            input.for_each(|capability, data| {
                for (_, _, diff) in data.iter_mut() {
                    *diff = -*diff;
                }
                output
                    .session_with_builder(&capability)
                    .give_container(data);
            });
        }
    })
}
