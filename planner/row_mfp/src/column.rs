//! The values of one slot in all rows of a block.

use repr::{BLOCK_ROWS, Date, Datum, Numeric, PgTimestamp, ScannedBlock};
use std::borrow::Cow;

/// Some rows of a block, with a bit for each.
pub type RowMask = u64;

/// The indexes of the rows, ascending.
#[inline(always)]
pub fn rows_in(mut mask: RowMask) -> impl Iterator<Item = usize> {
    std::iter::from_fn(
        #[inline(always)]
        move || {
            let row = std::num::NonZero::new(mask)?.trailing_zeros();
            mask &= mask - 1;
            Some(row as usize)
        },
    )
}

pub enum Column<'a> {
    Vector(Box<Vector>),
    /// The rows for which a condition is true. It is false for the others.
    Test(RowMask),
    /// A literal that no vector can hold.
    Constant(Datum<'a>),
    Datums(Vec<Datum<'a>>),
}

/// Values of one type as integers that are ordered like them.
#[derive(Clone)]
pub struct Vector {
    pub ty: VectorType,
    /// Arbitrary where the value is NULL.
    pub values: [i64; BLOCK_ROWS],
    pub nulls: RowMask,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum VectorType {
    Bool,
    Int32,
    Int64,
    /// The integers are the mantissas.
    Numeric {
        scale: u16,
    },
    Date,
    Timestamp,
    TimestampTz,
}

fn as_integer(datum: Datum<'_>) -> Option<(VectorType, i64)> {
    Some(match datum {
        Datum::Bool(value) => (VectorType::Bool, value.into()),
        Datum::Int32(value) => (VectorType::Int32, value.into()),
        Datum::Int64(value) => (VectorType::Int64, value),
        Datum::Numeric(value) => (
            VectorType::Numeric {
                scale: value.scale(),
            },
            value.small_mantissa()?,
        ),
        Datum::Date(date) => (VectorType::Date, date.0.into()),
        Datum::Timestamp(time) => (VectorType::Timestamp, time.0),
        Datum::TimestampTz(time) => (VectorType::TimestampTz, time.0),
        _ => return None,
    })
}

impl<'a> Column<'a> {
    pub fn constant(datum: Datum<'a>) -> Column<'a> {
        as_integer(datum).map_or(Column::Constant(datum), |(ty, value)| {
            Column::Vector(Vector::filled(ty, value))
        })
    }

    /// A vector if all values fit one.
    pub fn decode(block: &ScannedBlock<'a>, column: usize) -> Column<'a> {
        Vector::decode(block, column).map_or_else(
            || Column::Datums(block.datums(column).collect()),
            Column::Vector,
        )
    }

    #[inline]
    pub fn as_vector(&self) -> Option<&Vector> {
        match self {
            Column::Vector(vector) => Some(vector),
            Column::Test(_) | Column::Constant(_) | Column::Datums(_) => None,
        }
    }

    /// Writes the value of a row to `out`.
    #[inline(always)]
    pub fn read(&self, row: usize, out: &mut Datum<'a>) {
        match self {
            Column::Vector(vector) => vector.read(row, out),
            Column::Test(mask) => *out = Datum::Bool(mask >> row & 1 == 1),
            Column::Constant(datum) => *out = *datum,
            Column::Datums(datums) => *out = datums[row],
        }
    }

    /// `then` in the rows of the mask, and `els` in the others. `None` if no vector can hold that.
    pub fn choose(when: RowMask, then: &Column<'_>, els: &Column<'_>) -> Option<Box<Vector>> {
        let mut chosen = Box::new(then.as_vector()?.clone());
        if let Column::Constant(Datum::Null) = els {
            chosen.nulls |= !when;
        } else {
            let els = els.as_vector().filter(|els| els.ty == chosen.ty)?;
            rows_in(!when).for_each(|row| chosen.values[row] = els.values[row]);
            chosen.nulls = chosen.nulls & when | els.nulls & !when;
        }
        Some(chosen)
    }
}

impl Vector {
    fn filled(ty: VectorType, value: i64) -> Box<Vector> {
        Box::new(Vector {
            ty,
            values: [value; BLOCK_ROWS],
            nulls: 0,
        })
    }

    fn decode(block: &ScannedBlock<'_>, column: usize) -> Option<Box<Vector>> {
        // A NULL must not look like a divisor of zero.
        let mut vector = Vector::filled(VectorType::Int64, 1);
        let (sample, nulls) = block.integers(column, &mut vector.values)?;
        (vector.ty, vector.nulls) = (as_integer(sample)?.0, nulls);
        Some(vector)
    }

    #[inline(always)]
    fn read(&self, row: usize, out: &mut Datum<'_>) {
        let value = self.values[row];
        if self.nulls >> row & 1 == 1 {
            *out = Datum::Null;
            return;
        }
        match self.ty {
            VectorType::Bool => *out = Datum::Bool(value != 0),
            VectorType::Int32 => *out = Datum::Int32(value as i32),
            VectorType::Int64 => *out = Datum::Int64(value),
            VectorType::Numeric { scale } => {
                *out = Datum::Numeric(
                    Numeric::from_small(value, scale).expect("a vector has a valid scale"),
                )
            }
            VectorType::Date => *out = Datum::Date(Date(value as i32)),
            VectorType::Timestamp => *out = Datum::Timestamp(PgTimestamp(value)),
            VectorType::TimestampTz => *out = Datum::TimestampTz(PgTimestamp(value)),
        }
    }

    /// The same values in the type that they have in common with another vector: numerics get the greater
    /// scale. `None` if there is no such type, or if they do not fit it.
    pub fn aligned_with(&self, other: &Vector) -> Option<Cow<'_, Vector>> {
        let (VectorType::Numeric { scale: own }, VectorType::Numeric { scale }) =
            (self.ty, other.ty)
        else {
            return (self.ty == other.ty).then_some(Cow::Borrowed(self));
        };
        if own >= scale {
            return Some(Cow::Borrowed(self));
        }
        let factor = Vector::filled(other.ty, 10i64.checked_pow((scale - own).into())?);
        Some(Cow::Owned(*factor.combined(self, i64::checked_mul)?))
    }

    /// The results of a strict function, in this vector's type. `None` if it fails in any row.
    #[inline(always)]
    pub fn combined(
        &self,
        other: &Vector,
        function: impl Fn(i64, i64) -> Option<i64>,
    ) -> Option<Box<Vector>> {
        let mut result = Box::new(self.clone());
        result.nulls |= other.nulls;
        for (value, other) in result.values.iter_mut().zip(&other.values) {
            *value = function(*value, *other)?;
        }
        Some(result)
    }

    /// The rows in which a strict predicate is true.
    #[inline(always)]
    pub fn rows_where(&self, other: &Vector, predicate: impl Fn(&i64, &i64) -> bool) -> RowMask {
        let mut mask = 0;
        for (value, other) in self.values.iter().zip(&other.values).rev() {
            mask = 2 * mask + RowMask::from(predicate(value, other));
        }
        mask & !(self.nulls | other.nulls)
    }
}
