//! Splits the rows of a side into key and value. The value is the side, the operands as
//! [`Item::operands`](super::Item::operands) has them, and the payload.

use super::payload_columns;
use crate::data::types::{Append, T, Updates, WideDiff};
use crate::operator::keying::{Keyer, Keying};
use crate::operator::reduce::compose;
use crate::operator::row_mfp::{RowMfp, View};
use crate::trace::footprint::Footprint;
use plan::lir::RangeJoin;
use plan::scalar::Func;
use plan::{Mfp, ScalarExpr};
use repr::{Datum, RowRef, SqlType};

/// Derives one side's input of the join from the output of an MFP.
pub fn keying(input: &Mfp, plan: &RangeJoin, side: usize) -> Keying {
    let comparisons = [plan.first.as_ref(), plan.second.as_ref()];
    let operands = comparisons.map(|of| value_and_error(of.map(|of| &of.operands[side])));
    let mut columns = plan.keys[side].clone();
    columns.extend(operands.iter().map(|(value, _)| value.clone()));
    let errors = columns.len();
    columns.extend(operands.map(|(_, error)| error));
    // The errors of the input are raised, even if only an operand reads their column.
    let computed =
        (0..plan.arities[side]).filter(|column| input.projection[*column] >= input.input_arity);
    columns.extend(computed.map(ScalarExpr::Column));
    let payload = columns.len();
    columns.extend(
        payload_columns(plan, side)
            .into_iter()
            .map(ScalarExpr::Column),
    );
    let keyer = SideKeys {
        side,
        key_arity: plan.keys[side].len(),
        payload,
        null_passes: comparisons.map(|of| of.is_none_or(|of| of.null_passes[side])),
        footprint: Footprint::building(),
    };
    Keying::new(
        RowMfp::with_values(&compose(input, &columns), errors..payload),
        vec![Box::new(keyer)],
    )
}

/// The error of an operand is deferred, because it counts only if the row has a partner.
fn value_and_error(operand: Option<&ScalarExpr>) -> (ScalarExpr, ScalarExpr) {
    let null = ScalarExpr::null(SqlType::Bytea);
    let call = |name, operand: &ScalarExpr, ty| {
        ScalarExpr::call(Func::get(name), vec![operand.clone()], ty)
    };
    match operand {
        None => (null.clone(), null),
        Some(column @ ScalarExpr::Column(_)) => (column.clone(), null),
        Some(operand) => (
            call("or_null", operand, SqlType::Unknown),
            call("error_of", operand, SqlType::Bytea),
        ),
    }
}

/// The side of a value, and its other columns.
#[inline]
pub(super) fn side_and_item(value: RowRef<'_>) -> (usize, RowRef<'_>) {
    let mut columns = value.iter();
    (
        usize::from(!columns.take_packed(1).starts_with_null()),
        columns.remainder(),
    )
}

/// Reads the key, the two operands, their errors, and the payload.
struct SideKeys {
    side: usize,
    key_arity: usize,
    /// The first column of the payload.
    payload: usize,
    null_passes: [bool; 2],
    footprint: Footprint,
}

impl Keyer for SideKeys {
    fn add(&mut self, row: &View<'_, '_>, time: T, diff: WideDiff, out: &mut Updates) -> usize {
        let keys = self.key_arity;
        let errors = [row.value(keys + 2), row.value(keys + 3)];
        let passes_for_none =
            |n: usize| row.is_null(keys + n) && errors[n].is_null() && !self.null_passes[n];
        if (0..keys).any(|column| row.is_null(column)) || passes_for_none(0) || passes_for_none(1) {
            return 0;
        }
        let failure = errors[usize::from(errors[0].is_null())];
        if !failure.is_null() {
            self.footprint.registry().note_failed_operand();
        }
        out.push_with(
            |key| row.pack(0..keys, key),
            |value| {
                value.append_datum(&if self.side == 0 {
                    Datum::Null
                } else {
                    Datum::Int32(0)
                });
                row.pack(keys..keys + 2, value);
                value.append_datum(failure);
                row.pack(self.payload..row.arity(), value);
            },
            time,
            diff,
        )
    }

    fn is_one_to_one(&self) -> bool {
        true
    }
}
