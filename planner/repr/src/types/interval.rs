//! The modifier of `interval`.

use crate::time::{Interval, USECS_PER_HOUR, USECS_PER_MINUTE};
use serde::{Deserialize, Serialize};

/// The type modifier of an interval: `interval(p)`, `interval day to second(p)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct IntervalTypmod {
    pub fields: IntervalFields,
    /// The digits after the second, 0 to 6; `None`: all.
    pub digits: Option<u8>,
}

/// The fields that a declaration names, the largest and the smallest. Serialized: append variants,
/// never reorder them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum IntervalFields {
    /// None named: all are kept.
    All,
    Year,
    Month,
    Day,
    Hour,
    Minute,
    Second,
    YearToMonth,
    DayToHour,
    DayToMinute,
    DayToSecond,
    HourToMinute,
    HourToSecond,
    MinuteToSecond,
}

use IntervalFields as F;

const MONTH: u16 = 1 << 1;
const YEAR: u16 = 1 << 2;
const DAY: u16 = 1 << 3;
const HOUR: u16 = 1 << 10;
const MINUTE: u16 = 1 << 11;
const SECOND: u16 = 1 << 12;

/// The fields, with Postgres's mask and words.
static FIELDS: [(F, u16, &str); 14] = [
    (F::All, 0x7fff, ""),
    (F::Year, YEAR, " year"),
    (F::Month, MONTH, " month"),
    (F::Day, DAY, " day"),
    (F::Hour, HOUR, " hour"),
    (F::Minute, MINUTE, " minute"),
    (F::Second, SECOND, " second"),
    (F::YearToMonth, YEAR | MONTH, " year to month"),
    (F::DayToHour, DAY | HOUR, " day to hour"),
    (F::DayToMinute, DAY | HOUR | MINUTE, " day to minute"),
    (
        F::DayToSecond,
        DAY | HOUR | MINUTE | SECOND,
        " day to second",
    ),
    (F::HourToMinute, HOUR | MINUTE, " hour to minute"),
    (F::HourToSecond, HOUR | MINUTE | SECOND, " hour to second"),
    (F::MinuteToSecond, MINUTE | SECOND, " minute to second"),
];

/// Postgres's precision of those that keep all digits.
const ALL_DIGITS: i32 = 0xffff;

impl IntervalTypmod {
    /// From Postgres's `atttypmod`; `None`: no modifier.
    pub fn from_typmod(typmod: i32) -> Option<IntervalTypmod> {
        let mask = u16::try_from(typmod >> 16).ok()?;
        let (fields, _, _) = FIELDS.iter().find(|(_, m, _)| *m == mask)?;
        let digits = match typmod & ALL_DIGITS {
            ALL_DIGITS => None,
            digits => Some(u8::try_from(digits).ok()?.min(6)),
        };
        Some(IntervalTypmod {
            fields: *fields,
            digits,
        })
    }

    /// Postgres's `atttypmod`.
    pub fn typmod(self) -> i32 {
        let mask = FIELDS.iter().find(|(f, _, _)| *f == self.fields);
        let mask = mask.map_or(0x7fff, |(_, mask, _)| *mask);
        (i32::from(mask) << 16) | self.digits.map_or(ALL_DIGITS, i32::from)
    }

    /// The text after the type's name: ` day to second(3)`.
    pub fn words(self) -> String {
        let words = FIELDS.iter().find(|(f, _, _)| *f == self.fields);
        let words = words.map_or("", |(_, _, words)| words);
        match self.digits {
            Some(digits) => format!("{words}({digits})"),
            None => words.to_owned(),
        }
    }

    /// The interval without what is smaller than the smallest field, its seconds rounded.
    pub fn apply(self, interval: Interval) -> Interval {
        let Interval {
            mut months,
            mut days,
            mut micros,
        } = interval;
        match self.fields {
            F::Year => (months, days, micros) = (months - months % 12, 0, 0),
            F::Month | F::YearToMonth => (days, micros) = (0, 0),
            F::Day => micros = 0,
            F::Hour | F::DayToHour => micros -= micros % USECS_PER_HOUR,
            F::Minute | F::DayToMinute | F::HourToMinute => micros -= micros % USECS_PER_MINUTE,
            F::All | F::Second | F::DayToSecond | F::HourToSecond | F::MinuteToSecond => {}
        }
        if let Some(digits) = self.digits {
            micros = crate::time::round_micros(micros, digits);
        }
        Interval {
            months,
            days,
            micros,
        }
    }
}
