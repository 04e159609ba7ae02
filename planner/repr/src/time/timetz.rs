//! `time with time zone`.

use super::{PgTimestamp, Time, TimeZone, USECS_PER_DAY, USECS_PER_SEC};
use crate::{SqlError, SqlState};
use std::cmp::Ordering;

/// Offsets are less than 16 hours, as in PostgreSQL.
const OFFSET_SECS_MAX: u32 = 16 * 3600 - 1;

/// A time of day with an offset from UTC. Values are ordered by their time in UTC, but equal only
/// if their offsets are, too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TimeTz {
    time: Time,
    // Invariant: at most `OFFSET_SECS_MAX` in either direction.
    east_secs: i32,
}

impl TimeTz {
    /// A local time in the zone `east_secs` seconds east of UTC.
    ///
    /// # Errors
    /// The offset is too large (22009).
    pub fn new(time: Time, east_secs: i32) -> Result<TimeTz, SqlError> {
        if east_secs.unsigned_abs() > OFFSET_SECS_MAX {
            return Err(SqlError::new(
                SqlState::INVALID_TIME_ZONE_DISPLACEMENT_VALUE,
                "time zone displacement out of range",
            ));
        }
        Ok(TimeTz { time, east_secs })
    }

    /// A local time with the offset that the zone has for it on the day of `now`.
    ///
    /// # Errors
    /// As [`TimeTz::new`] and [`TimeZone::offset_now`].
    pub fn today(
        time: Time,
        zone: &TimeZone,
        now: Option<PgTimestamp>,
    ) -> Result<TimeTz, SqlError> {
        let east_secs = match now {
            Some(now) => zone.offset_at_local(PgTimestamp::from_date_time(
                zone.to_local(now).date(),
                time,
            )?),
            None => zone.offset_now(None)?,
        };
        TimeTz::new(time, east_secs)
    }

    /// The local time.
    pub fn time(self) -> Time {
        self.time
    }

    /// The offset from UTC.
    pub fn east_secs(self) -> i32 {
        self.east_secs
    }

    /// Another local time with the same offset.
    pub fn with_time(self, time: Time) -> TimeTz {
        TimeTz { time, ..self }
    }

    /// The same instant with another offset.
    ///
    /// # Errors
    /// As [`TimeTz::new`].
    pub fn at_offset(self, east_secs: i32) -> Result<TimeTz, SqlError> {
        let local = self.utc_micros() + i64::from(east_secs) * USECS_PER_SEC;
        TimeTz::new(Time(local.rem_euclid(USECS_PER_DAY)), east_secs)
    }

    /// Microseconds since midnight in UTC; may be negative or more than a day.
    pub fn utc_micros(self) -> i64 {
        self.time.0 - i64::from(self.east_secs) * USECS_PER_SEC
    }

    /// Rounded to the digits after the second that a type's modifier allows.
    pub fn fit(self, digits: Option<u8>) -> TimeTz {
        digits.map_or(self, |n| self.with_time(self.time.round_to_digits(n)))
    }

    pub(crate) fn pack(self) -> [u8; 12] {
        let mut bytes = [0; 12];
        bytes[..8].copy_from_slice(&self.time.0.to_le_bytes());
        bytes[8..].copy_from_slice(&self.east_secs.to_le_bytes());
        bytes
    }

    pub(crate) fn unpack(bytes: [u8; 12]) -> Option<TimeTz> {
        let [micros @ .., a, b, c, d] = bytes;
        let time = Time(i64::from_le_bytes(micros));
        let value = TimeTz::new(time, i32::from_le_bytes([a, b, c, d])).ok()?;
        (Time(0)..=Time::MAX).contains(&time).then_some(value)
    }
}

impl Ord for TimeTz {
    fn cmp(&self, other: &TimeTz) -> Ordering {
        let key = |value: &TimeTz| (value.utc_micros(), -value.east_secs);
        key(self).cmp(&key(other))
    }
}

impl PartialOrd for TimeTz {
    fn partial_cmp(&self, other: &TimeTz) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl TimeZone {
    /// The seconds east of UTC for times without a date: those of the present.
    ///
    /// # Errors
    /// The offset varies and the present is not known: 22007, as for the text `now`.
    pub fn offset_now(&self, now: Option<PgTimestamp>) -> Result<i32, SqlError> {
        let at = now.or_else(|| self.has_one_offset().then_some(PgTimestamp(0)));
        at.map(|at| self.offset_at_utc(at)).ok_or_else(|| {
            let message = format!("the current offset of time zone \"{self}\" cannot be used here");
            SqlError::new(SqlState::INVALID_DATETIME_FORMAT, message)
                .with_hint("Write the offset as a number, or use timestamptz.")
        })
    }
}
