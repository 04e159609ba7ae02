//! Small operators without state.

use super::pieces::{BYTES_PER_ROW, ROWS_PER_PIECE, in_pieces};
use super::row_mfp::{ApplyToUpdate, RowMfp};
use super::subexpressions::shared;
use crate::data::types::{Rows, ScopeT, T, Updates};
use crate::data::updates::UpdateReader;
use plan::Mfp;
use timely::Container;
use timely::container::NoopBuilder;
use timely::dataflow::Stream;
use timely::dataflow::channels::pact::Pipeline;
use timely::dataflow::operators::generic::source;
use timely::dataflow::operators::{Concatenate, Operator};

/// Applies an MFP to rows. Also returns the errors, if there can be any.
pub fn map_rows<'s>(rows: Rows<'s>, mfp: &Mfp, name: &str) -> (Rows<'s>, Option<Rows<'s>>) {
    let mut mfp = RowMfp::new(&shared(mfp), &[mfp.input_arity]);
    let can_fail = mfp.can_fail();
    let (rows, errs) = in_pieces(
        rows,
        name,
        |updates, _| UpdateReader::new(updates),
        move |reader, out| {
            let mut cost = 0;
            while cost < ROWS_PER_PIECE
                && let Some(update) = reader.read()
            {
                cost +=
                    1 + mfp.apply(&[update.value], update.time, update.diff, out) / BYTES_PER_ROW;
                if out.ends_piece() {
                    break;
                }
            }
            Ok((cost > 0).then_some(cost))
        },
    );
    (rows, can_fail.then_some(errs))
}

/// Concatenates collections.
pub fn union<'s>(scope: ScopeT<'s>, mut streams: Vec<Rows<'s>>) -> Rows<'s> {
    match streams.len() {
        1 => streams.remove(0),
        _ => scope.concatenate(streams),
    }
}

/// The collection with every multiplicity negated.
pub fn negate(rows: Rows<'_>) -> Rows<'_> {
    map_messages(rows, "Negate", |mut updates| {
        updates.negate();
        updates
    })
}

/// Replaces each message, which must be quick. The stream may come from a loop.
pub fn map_messages<'s, C: Container, D: Container>(
    stream: Stream<'s, T, C>,
    name: &str,
    map: fn(C) -> D,
) -> Stream<'s, T, D> {
    stream.unary::<NoopBuilder<D>, _, _, _>(Pipeline, name, |_, _| {
        move |input, output| {
            input.for_each(|capability, data| {
                output
                    .session_with_builder(&capability)
                    .give_container(&mut map(std::mem::take(data)));
            });
        }
    })
}

/// A stream of these messages.
pub fn constant(scope: ScopeT<'_>, messages: Vec<Updates>) -> Rows<'_> {
    source::<_, NoopBuilder<Updates>, _, _>(scope, "Constant", |capability, _| {
        let mut unsent = Some((capability, messages));
        move |output| {
            if let Some((capability, mut messages)) = unsent.take() {
                output
                    .session_with_builder(&capability)
                    .give_containers(messages.iter_mut());
            }
        }
    })
}
