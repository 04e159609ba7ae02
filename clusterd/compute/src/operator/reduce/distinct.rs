//! Passes on each value of the aggregates with DISTINCT once per group.
//!
//! Every value is a small group of its own, so the values of a large group are neither loaded together nor
//! on one worker. Equal values may differ, as 1.0 and 1.00 do. The least by its bytes stands for all.
//!
//! ```text
//! input    rows of the value     the aggregate sees
//! +1.00    {1.00: 1}             +1.00
//! +1.00    {1.00: 2}
//! +1.0     {1.0: 1, 1.00: 2}     +1.0 -1.00
//! -1.00    {1.0: 1, 1.00: 1}
//! ```
//!
//! Arguments that differ only in their FILTER form a *set*, which keeps a value once, with a bit for each
//! argument that has it. The trace has:
//!
//! ```text
//! group, set, value      ->  NULL, bits       if equal values are identical
//! group, set, sort key   ->  value, bits      otherwise
//! ```

use super::repeats::RecentUpdates;
use crate::data::types::*;
use crate::operator::channel::KeyedRows;
use crate::operator::groups::{GroupLogic, maintain};
use crate::operator::keying::Keyer;
use crate::operator::outputs::Changes;
use crate::operator::row_mfp::View;
use crate::trace::footprint::Footprint;
use plan::ScalarExpr;
use repr::{Datum, Row, RowRef};
use smallvec::SmallVec;

/// The bits are those of an `int4` that is not negative.
const SET_ARGUMENTS_MAX: usize = 31;

/// Columns of the output after the key: a set, the bits of some of its arguments, and their value.
pub const VALUE_COLUMNS: usize = 3;

/// The input is from [`DistinctKeys`]. Each bit of the output counts on its own: a value need not be
/// retracted with the combination of bits that it was inserted with.
pub fn distinct_values<'s>(
    keyed: KeyedRows<'s>,
    key_arity: usize,
    footprint: &Footprint,
    name: &str,
) -> Rows<'s> {
    let logic = DistinctValues { key_arity };
    maintain(keyed, logic, footprint, name).0
}

/// Turns rows of key and arguments into updates of the trace.
#[derive(Default)]
pub struct DistinctKeys {
    key_arity: usize,
    sets: Vec<Vec<usize>>,
    sorted: Vec<u8>,
    recent: RecentUpdates,
}

impl DistinctKeys {
    pub fn new(key_arity: usize, sets: &[Vec<usize>]) -> DistinctKeys {
        DistinctKeys {
            key_arity,
            sets: sets.to_vec(),
            ..DistinctKeys::default()
        }
    }
}

impl Keyer for DistinctKeys {
    fn add(&mut self, row: &View<'_, '_>, time: T, diff: WideDiff, out: &mut Updates) -> usize {
        let mut bytes = 0;

        let argument = |at: &usize| row.value(self.key_arity + at);
        for (number, set) in (0..).zip(&self.sets) {
            let mut bits = 0i32;
            for at in set.iter().rev() {
                bits = bits << 1 | i32::from(!argument(at).is_null());
            }
            let Some(value) = set.get(bits.trailing_zeros() as usize).map(argument) else {
                continue;
            };
            let (identity, member) = if sort_key::is_decodable(*value) {
                (value, &Datum::Null)
            } else {
                self.sorted.clear();
                sort_key::push(*value, &mut self.sorted);
                (&Datum::Bytes(&self.sorted), value)
            };
            bytes += out.push_with(
                |key| {
                    row.pack(0..self.key_arity, key);
                    key.append_datum(&Datum::Int32(number));
                    key.append_datum(identity);
                },
                |value| {
                    value.append_datum(member);
                    value.append_datum(&Datum::Int32(bits));
                },
                time,
                diff,
            );
            self.recent.combine_last(out);
        }
        bytes
    }
}

/// Divides the positions of the `distinct` arguments into sets.
pub fn sets_of(arguments: &[ScalarExpr], distinct: &[usize]) -> Vec<Vec<usize>> {
    let mut sets: Vec<Vec<usize>> = vec![];
    for at in (0..arguments.len()).filter(|at| distinct.contains(at)) {
        let fits = |set: &[usize]| {
            set.len() < SET_ARGUMENTS_MAX
                && unfiltered(&arguments[set[0]]) == unfiltered(&arguments[at])
        };
        match sets.iter_mut().find(|set| fits(set)) {
            Some(set) => set.push(at),
            None => sets.push(vec![at]),
        }
    }
    sets
}

/// `x` of `case when c then x else null end`, which is how FILTER is planned.
fn unfiltered(mut expr: &ScalarExpr) -> &ScalarExpr {
    while let ScalarExpr::If { then, els, .. } = expr
        && els.as_literal() == Some(Datum::Null)
    {
        expr = then;
    }
    expr
}

struct DistinctValues {
    key_arity: usize,
}

#[derive(Default)]
struct EqualValues {
    /// The rows of the trace, in order.
    rows: SmallVec<(Member, WideDiff), 4>,
    /// The values that were last emitted, each with the arguments that it stood for.
    output: SmallVec<Member, 1>,
}

/// A value, or NULL if the key has it, and the bits.
type Member = (Row, i32);

impl EqualValues {
    /// For each argument, the least value that it has.
    fn representatives(&self) -> SmallVec<Member, 1> {
        let (mut output, mut taken) = (SmallVec::<Member, 1>::new(), 0);
        for ((value, bits), _) in self.rows.iter().filter(|(_, count)| count.is_present()) {
            let first_of = bits & !taken;
            taken |= bits;
            match output.last_mut() {
                Some((last, bits)) if last == value => *bits |= first_of,
                Some(_) | None => output.extend((first_of != 0).then(|| (value.clone(), first_of))),
            }
        }
        output
    }
}

impl DistinctValues {
    fn pack_output(&self, key: &Row, member: RowRef<'_>, bits: i32, out: &mut impl Append) {
        let mut key = key.iter();
        out.append_row(key.take_packed(self.key_arity + 1));
        out.append_datum(&Datum::Int32(bits));
        out.append_row(if member.starts_with_null() {
            key.remainder()
        } else {
            member
        });
    }
}

impl GroupLogic for DistinctValues {
    type State = EqualValues;
    const COUNTS_COPIES: bool = false;

    fn apply_row(&mut self, state: &mut EqualValues, row: RowRef<'_>, diff: WideDiff) {
        let mut row = row.iter();
        let member = (
            row.take_packed(1).to_row(),
            row.next().expect("a row has its bits").unwrap_int32(),
        );
        match state.rows.binary_search_by(|(other, _)| other.cmp(&member)) {
            Ok(at) if state.rows[at].1 == -diff => drop(state.rows.remove(at)),
            Ok(at) => state.rows[at].1 += diff,
            Err(at) => state.rows.insert(at, (member, diff)),
        }
    }

    fn settle(&mut self, _key: &Row, state: &mut EqualValues) -> bool {
        state.output = state.representatives();
        true
    }

    fn emit(&mut self, key: &Row, state: &mut EqualValues, time: T, out: &mut Changes) {
        let output = state.representatives();
        let (old, new) = (&state.output, &output);
        for (members, others, diff) in [(old, new, -WideDiff::ONE), (new, old, WideDiff::ONE)] {
            for (value, bits) in members {
                let same = others.iter().find(|(other, _)| other == value);
                let changed = bits & !same.map_or(0, |(_, bits)| *bits);
                if changed != 0 {
                    out.oks.push_with(
                        |_| {},
                        |row| self.pack_output(key, value.as_ref(), changed, row),
                        time,
                        diff,
                    );
                }
            }
        }
        state.output = output;
    }

    fn heap_bytes(state: &EqualValues) -> usize {
        let members = state
            .rows
            .iter()
            .map(|(member, _)| member)
            .chain(&state.output);
        size_of_val(&state.rows[..]) + members.map(|(value, _)| value.heap_bytes()).sum::<usize>()
    }

    fn is_removable(state: &EqualValues) -> bool {
        state.rows.is_empty()
    }
}
