//! Casts to a wider type, which keep order and equality.

use super::Func;
use repr::SqlType::{self, Date, Int16, Int32, Int64};

/// A cast that keeps order and equality.
#[derive(Debug)]
pub struct Widening {
    name: &'static str,
    inverse: &'static str,
    /// The type of its argument.
    pub from: SqlType,
}

static BETWEEN_INTEGERS: [Widening; 3] = [
    Widening::new("cast_int2_to_int4", "cast_int4_to_int2", Int16),
    Widening::new("cast_int2_to_int8", "cast_int8_to_int2", Int16),
    Widening::new("cast_int4_to_int8", "cast_int8_to_int4", Int32),
];

static WITH_ROUNDING_INVERSE: [Widening; 5] = [
    Widening::new("cast_int2_to_numeric", "cast_numeric_to_int2", Int16),
    Widening::new("cast_int4_to_numeric", "cast_numeric_to_int4", Int32),
    Widening::new("cast_int8_to_numeric", "cast_numeric_to_int8", Int64),
    Widening::new("cast_date_to_timestamp", "cast_timestamp_to_date", Date),
    Widening::new("date_among_timestamps", "cast_timestamp_to_date", Date),
];

impl Widening {
    const fn new(name: &'static str, inverse: &'static str, from: SqlType) -> Widening {
        Widening {
            name,
            inverse,
            from,
        }
    }

    /// The widening that a function is. Its inverse may round.
    pub fn of(func: Func) -> Option<&'static Widening> {
        let mut all = BETWEEN_INTEGERS.iter().chain(&WITH_ROUNDING_INVERSE);
        all.find(|widening| func.name() == widening.name)
    }

    /// The same between integer types only. The inverse gives an equal value, or fails.
    pub fn of_integers(func: Func) -> Option<&'static Widening> {
        BETWEEN_INTEGERS
            .iter()
            .find(|widening| func.name() == widening.name)
    }

    /// The cast back to the narrower type.
    pub fn inverse(&self) -> Func {
        Func::get(self.inverse)
    }
}
