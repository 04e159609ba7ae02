//! Data representation: what a value, a row, a type and a relation are, in memory, on disk, on the
//! mesh and on the Postgres wire.
//!
//! What this is: pure data types and conversions. What this is not: no I/O, no clock, no
//! randomness, and no SQL functions beyond the arithmetic and calendar primitives which those are
//! made of.
//!
//! # The life of a row
//!
//! A client sends text or binary values; [`mod@format`] parses each, by its [`SqlType`], into a
//! [`Datum`]. A [`RowPacker`] packs datums into a [`Row`]: one tag byte per datum, then its bytes in a
//! canonical form, so that equal bytes mean an identical datum and rows compare with `memcmp`. The
//! same bytes travel in the log, over the mesh and through every dataflow operator without being
//! re-encoded. Operators read them with a [`DatumIter`] or, when they need few columns, with
//! [`decode_columns`]. At the end, [`mod@format`] writes text or binary again.
//!
//! Two SQL values may be equal without being identical (numeric `1.0` and `1.00`). Code that uses
//! packed bytes as a key (joins, grouping, uniqueness) first calls [`Datum::key_canonical`].
//!
//! # Caveats
//!
//! * Text compares by bytes (collation "C").
//! * The byte order of [`Row`] is total, stable and fast, but it is not SQL order: compare datums
//!   for that.

pub mod arena;
pub mod array;
pub mod case;
pub mod codec;
pub mod datum;
pub mod effort;
pub mod encoding;
pub mod enumeration;
pub mod error;
pub mod format;
pub mod ids;
pub mod inet;
pub mod json;
pub mod level;
pub mod level_0;
pub mod network;
pub mod numeric;
pub mod order;
pub mod range;
pub mod relation;
pub mod row;
pub mod search;
pub mod short_bytes;
pub mod time;
pub mod types;

pub use arena::RowArena;
pub use array::{ArrayDim, ArrayRef, RecordRef};
pub use datum::{Datum, Uuid};
pub use encoding::Encoding;
pub use enumeration::{EnumKey, EnumRef, EnumValue};
pub use error::{Notice, ReprError, SqlError, SqlState};
pub use format::FormatCtx;
pub use ids::{ClusterId, DatabaseId, GlobalId, NodeId, ReplicaId, RoleId, SchemaId, ShardId};
pub use inet::Inet;
pub use json::JsonbRef;
pub use level::{Feature, Level};
pub use network::Network;
pub use numeric::{Decimal, Numeric, NumericError};
pub use order::{byte_prefix, compare_bytes, order_prefix, prefix_is_exact};
pub use relation::{ColumnOrigin, ColumnType, RelationDesc};
pub use row::{
    BLOCK_ROWS, DatumIter, DatumSink, Row, RowBlock, RowList, RowPacker, RowRef, ScannedBlock,
    Selection, decode_columns,
};
pub use time::{Date, DateField, Interval, PgTimestamp, Time, TimeError, TimeTz, TimeZone};
pub use types::{
    CompositeType, EnumLabel, EnumType, IntervalFields, IntervalTypmod, NumericTypmod, RangeKind,
    SqlType,
};

/// A point in time: microseconds since the Unix epoch.
pub type Timestamp = u64;

/// The numbers that are taken for milliseconds where they become a [`Timestamp`].
const MILLIS: std::ops::Range<u64> = 1_000_000_000_000..10_000_000_000_000;

/// The time that a number stands for: microseconds, but milliseconds if it is between 10^12 and
/// 10^13. That range is the years 2001 to 2286 in milliseconds, which many programs count, and the
/// first months of 1970 in microseconds.
pub fn timestamp_of_number(number: u64) -> Timestamp {
    if MILLIS.contains(&number) {
        number * 1000
    } else {
        number
    }
}

/// How many times a row occurs (or is added or removed).
pub type Diff = i64;
