//! The planned expressions of an index that a table keeps beside its rows.
//!
//! The deletion of a row must produce the same entry as its insertion, on any node and in any later
//! release. So the expressions are stored in planned form, in which a corrected function has another
//! name, and their evaluation depends on nothing but the row.

use crate::memory::PIECE;
use crate::scalar::EvalCtx;
use crate::{ScalarExpr, effort, guarded};
use repr::{ColumnType, Datum, RowArena, RowPacker, SqlError, SqlType};
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use std::collections::BTreeSet;

/// A key may be larger than the values that it is computed from by this factor, plus
/// [`KEY_EXTRA_BYTES_MAX`]. That keeps the size of an index in proportion to its table.
const KEY_GROWTH_MAX: usize = 8;
const KEY_EXTRA_BYTES_MAX: usize = 4096;
/// Flushes evaluate rows and cannot be cancelled. So a row may take only this many steps for each
/// byte that its key may have: about a millisecond for a small row.
const STEPS_PER_BYTE: usize = 256;

/// An index with expressions in its key, or with a WHERE clause. Its encoding is part of the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ComputedIndex {
    key: Vec<ScalarExpr>,
    filter: Vec<ScalarExpr>,
    is_inverted: bool,
    /// The columns that the expressions read, ascending, with the types that they were planned for.
    inputs: Vec<(usize, SqlType)>,
}

/// The result of evaluating an index for one row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyOutcome {
    Key,
    /// The row does not satisfy the WHERE clause.
    FilteredOut,
    Error,
}

impl ComputedIndex {
    /// The rows that satisfy all conditions of `filter`, in the order of the key. `types` are those
    /// of the table's columns.
    pub fn ordered(key: Vec<ScalarExpr>, filter: Vec<ScalarExpr>, types: &[ColumnType]) -> Self {
        let columns = key.iter().chain(&filter).flat_map(ScalarExpr::support);
        let columns = BTreeSet::from_iter(columns).into_iter();
        ComputedIndex {
            inputs: columns
                .map(|at| (at, types[at].ty.without_typmod()))
                .collect(),
            key,
            filter,
            is_inverted: false,
        }
    }

    /// The same rows by the parts of a value, such as the elements of an array.
    pub fn inverted(value: ScalarExpr, filter: Vec<ScalarExpr>, types: &[ColumnType]) -> Self {
        ComputedIndex {
            is_inverted: true,
            ..ComputedIndex::ordered(vec![value], filter, types)
        }
    }

    pub fn key(&self) -> &[ScalarExpr] {
        &self.key
    }

    pub fn filter(&self) -> &[ScalarExpr] {
        &self.filter
    }

    pub fn is_inverted(&self) -> bool {
        self.is_inverted
    }

    /// The parts of the key before its first computed one.
    pub fn leading_columns(&self) -> Vec<usize> {
        self.key.iter().map_while(ScalarExpr::as_column).collect()
    }

    /// The columns that the key and the filter read, ascending.
    pub fn input_columns(&self) -> impl Iterator<Item = usize> {
        self.inputs.iter().map(|(column, _)| *column)
    }

    /// Replaces `key` by the key of the row that has these values in the
    /// [input columns](ComputedIndex::input_columns).
    pub fn evaluate<'a>(
        &self,
        values: impl Iterator<Item = Datum<'a>>,
        key: &mut RowPacker,
    ) -> KeyOutcome {
        let arity = self.inputs.last().map_or(0, |(column, _)| column + 1);
        let mut row: SmallVec<Datum<'_>, 16> = smallvec::from_elem(Datum::Null, arity);
        let mut bytes_max = KEY_EXTRA_BYTES_MAX;
        for ((column, ty), value) in self.inputs.iter().zip(values) {
            // ALTER COLUMN TYPE leaves deleted rows with values of the old type.
            match row.get_mut(*column) {
                Some(place) if is_of_type(value, ty) => *place = value,
                Some(_) | None => return KeyOutcome::Error,
            }
            bytes_max += KEY_GROWTH_MAX * value.packed_bytes_max();
        }
        key.clear();
        let (steps_max, memory_max) = (bytes_max * STEPS_PER_BYTE, bytes_max + PIECE);
        match guarded(|| effort::detached(steps_max, memory_max, || self.push_key(&row, key))) {
            Ok(outcome) if key.byte_len() <= bytes_max => outcome,
            Ok(_) | Err(_) => KeyOutcome::Error,
        }
    }

    fn push_key(&self, row: &[Datum<'_>], key: &mut RowPacker) -> Result<KeyOutcome, SqlError> {
        let (ctx, arena, mut passed) = (EvalCtx::default(), RowArena::new(), Ok(()));
        // As in a query, a condition that drops the row hides the errors of the others.
        for condition in &self.filter {
            match condition.eval(&ctx, row, &arena) {
                Ok(value) if value.is_true() => {}
                Ok(_) => return Ok(KeyOutcome::FilteredOut),
                Err(error) => passed = Err(error),
            }
        }
        passed?;
        for part in &self.key {
            key.push(part.eval(&ctx, row, &arena)?);
        }
        Ok(KeyOutcome::Key)
    }
}

/// False if the functions of a common type would panic on the value. For the other types that panic
/// is caught, with the same outcome.
fn is_of_type(value: Datum<'_>, ty: &SqlType) -> bool {
    match (ty, value) {
        (_, Datum::Null) => true,
        (SqlType::Bool, _) => matches!(value, Datum::Bool(_)),
        (SqlType::Int16, _) => matches!(value, Datum::Int16(_)),
        (SqlType::Int32, _) => matches!(value, Datum::Int32(_)),
        (SqlType::Int64, _) => matches!(value, Datum::Int64(_)),
        (SqlType::Float32, _) => matches!(value, Datum::Float32(_)),
        (SqlType::Float64, _) => matches!(value, Datum::Float64(_)),
        (SqlType::Numeric(_), _) => matches!(value, Datum::Numeric(_) | Datum::Decimal(_)),
        (SqlType::Text | SqlType::Varchar(_) | SqlType::Char(_) | SqlType::Json, _) => {
            matches!(value, Datum::String(_))
        }
        (SqlType::Date, _) => matches!(value, Datum::Date(_)),
        (SqlType::Timestamp(_), _) => matches!(value, Datum::Timestamp(_)),
        (SqlType::TimestampTz(_), _) => matches!(value, Datum::TimestampTz(_)),
        (SqlType::Uuid, _) => matches!(value, Datum::Uuid(_)),
        (SqlType::Jsonb, _) => matches!(value, Datum::Jsonb(_)),
        (SqlType::TsVector, _) => matches!(value, Datum::TsVector(_)),
        (SqlType::Range(_), _) => matches!(value, Datum::Range(_)),
        (SqlType::Enum(_), _) => matches!(value, Datum::Enum(_)),
        (SqlType::Array(_), _) => matches!(value, Datum::Array(_)),
        (_, _) => true,
    }
}
