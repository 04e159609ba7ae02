//! Dates, times and intervals.

pub(super) mod date;
pub(super) mod datetime_format;
pub(super) mod extract;
pub(super) mod interval;
pub(super) mod overlaps;
pub(super) mod timestamp;
pub(super) mod timetz;
pub(super) mod to_char;
pub(super) mod to_date;
pub(super) mod zone;
