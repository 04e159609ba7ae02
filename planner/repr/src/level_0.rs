//! The parsing of texts and names before [`Level`](crate::Level) 1, where it differed from
//! PostgreSQL's.
//!
//! Only functions of stored plans use this: a plan means the same for as long as it exists, and on
//! nodes of both releases. It can go when no plan of level 0 can be left.

mod datetime_in;
mod interval_in;
mod zone;

pub use zone::parse_zone;

use crate::format::TimeForms;

/// How dates, times and intervals are read.
pub(crate) static TIME_FORMS: TimeForms = TimeForms {
    date: datetime_in::parse_date,
    time: datetime_in::parse_time,
    timestamp: datetime_in::parse_timestamp,
    timestamptz: datetime_in::parse_timestamptz,
    interval: interval_in::parse,
};
