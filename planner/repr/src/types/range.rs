//! The kinds of ranges.

use super::SqlType;
use serde::{Deserialize, Serialize};

/// The type of the bounds of a range or a multirange. Serialized: append variants, never reorder them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum RangeKind {
    /// `int4range`
    Int32,
    /// `int8range`
    Int64,
    /// `numrange`
    Numeric,
    /// `daterange`
    Date,
    /// `tsrange`
    Timestamp,
    /// `tstzrange`
    TimestampTz,
}

impl RangeKind {
    /// All kinds.
    pub const ALL: [RangeKind; 6] = [
        RangeKind::Int32,
        RangeKind::Int64,
        RangeKind::Numeric,
        RangeKind::Date,
        RangeKind::Timestamp,
        RangeKind::TimestampTz,
    ];

    /// The type of the bounds.
    pub fn subtype(self) -> SqlType {
        match self {
            RangeKind::Int32 => SqlType::Int32,
            RangeKind::Int64 => SqlType::Int64,
            RangeKind::Numeric => SqlType::Numeric(None),
            RangeKind::Date => SqlType::Date,
            RangeKind::Timestamp => SqlType::Timestamp(None),
            RangeKind::TimestampTz => SqlType::TimestampTz(None),
        }
    }
}

impl SqlType {
    /// The kind of a range or a multirange.
    pub fn range_kind(&self) -> Option<RangeKind> {
        match self {
            SqlType::Range(kind) | SqlType::Multirange(kind) => Some(*kind),
            _ => None,
        }
    }
}
