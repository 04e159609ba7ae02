//! Rows with a positive multiplicity.

use crate::data::types::*;
use crate::operator::channel::Edge;
use crate::operator::groups::{GroupLogic, maintain};
use crate::operator::outputs::Changes;
use crate::trace::footprint::Footprint;
use repr::{Row, RowRef, SqlError};

/// Keeps each row's multiplicity in the input and in the output.
struct Threshold;

#[derive(Default)]
struct Multiplicity {
    input: WideDiff,
    output: WideDiff,
    /// Whether an error for an excessive multiplicity has been emitted.
    failed: bool,
}

impl GroupLogic for Threshold {
    type State = Multiplicity;

    fn apply_row(&mut self, state: &mut Multiplicity, _: RowRef<'_>, diff: WideDiff) {
        state.input += diff;
    }

    fn emit(&mut self, key: &Row, state: &mut Multiplicity, time: T, out: &mut Changes) {
        let count = state.input.count();
        let output = WideDiff::from(count.as_ref().map_or(0, |count| (*count).max(0)));
        if output != state.output {
            out.oks.push_row(key.as_ref(), time, output + -state.output);
            state.output = output;
        }
        let failed = count.is_err();
        if failed != state.failed {
            let diff = if failed {
                WideDiff::ONE
            } else {
                -WideDiff::ONE
            };
            out.push_err(&SqlError::too_many_rows(), time, diff);
            state.failed = failed;
        }
    }

    fn is_removable(state: &Multiplicity) -> bool {
        state.input == WideDiff::ZERO
    }
}

/// For a loop, which keeps the groups itself.
pub fn logic() -> impl GroupLogic {
    Threshold
}

pub fn threshold<'s>(
    rows: Rows<'s>,
    arity: usize,
    footprint: &Footprint,
    name: &str,
) -> (Rows<'s>, Rows<'s>) {
    let keyed = vec![Edge::by_key(rows).keyed_by_prefix(arity, false)];
    maintain(keyed, Threshold, footprint, name)
}
