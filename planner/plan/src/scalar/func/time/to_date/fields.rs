//! The fields that were read, and the date and time that they make.
//!
//! As in PostgreSQL, a field that is 0 counts as not given: `2020-00-00` is the first of January.

use repr::time::calendar::{PG_EPOCH_JULIAN, days_in_month};
use repr::time::{TimeZone, USECS_PER_SEC};
use repr::{Date, SqlError, SqlState, Time};

/// The largest offset from UTC, in hours.
const ZONE_HOURS_MAX: i64 = 15;

/// How the days of a year are counted. One template cannot use both ways.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Calendar {
    Gregorian,
    IsoWeeks,
}

/// The fields parsed from the input.
#[derive(Default)]
pub(super) struct Fields {
    pub calendar: Option<Calendar>,
    pub year: i64,
    /// How many digits of the year were asked for.
    pub year_digits: u8,
    pub century: i64,
    /// 1 for BC.
    pub era: i64,
    pub month: i64,
    pub day: i64,
    /// 1 is Sunday.
    pub day_of_week: i64,
    pub day_of_year: i64,
    pub week_of_year: i64,
    pub week_of_month: i64,
    pub julian: i64,
    pub hour: i64,
    pub clock_12: bool,
    /// 1 for PM.
    pub meridiem: i64,
    pub minute: i64,
    pub second: i64,
    pub second_of_day: i64,
    pub millis: i64,
    pub micros: i64,
    /// The digits of `FF1` to `FF6`, to which the result is rounded.
    pub fraction_digits: Option<u8>,
    /// 0 if the text has no zone.
    pub zone_sign: i64,
    pub zone_hour: i64,
    pub zone_minute: i64,
}

/// A local time, with its zone if the text has one.
pub(super) struct Moment {
    pub date: Date,
    pub time: Time,
    pub zone: Option<TimeZone>,
}

impl Fields {
    /// All fields are checked, whichever part of the result is wanted. `text` is for messages.
    pub fn moment(&self, text: &str) -> Result<Moment, SqlError> {
        let out_of_range = || {
            let message = format!("date/time field value out of range: \"{text}\"");
            SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, message)
        };
        let time = self.time()?;
        self.check_year_of_day()?;
        Ok(Moment {
            date: self.date().ok_or_else(out_of_range)?,
            time: time.ok_or_else(out_of_range)?,
            zone: self.zone(text)?,
        })
    }

    /// The astronomical year: 0 is 1 BC.
    fn year(&self) -> Option<i64> {
        let sign = if self.era == 1 { -1 } else { 1 };
        let century = sign * self.century;
        Some(match (self.year, century) {
            (0, 0) => return None,
            (0, 1..) => (century - 1) * 100 + 1,
            (0, _) => century * 100 + 1,
            (year, _) if century == 0 || self.year_digits > 2 => {
                sign * year + i64::from(sign * year < 0)
            }
            // The year 00 ends its century.
            (year, _) if year % 100 == 0 => century * 100 + i64::from(century < 0),
            (year, 1..) => (century - 1) * 100 + year % 100,
            (year, _) => (century + 1) * 100 - year % 100 + 1,
        })
    }

    fn counts_iso_weeks(&self) -> bool {
        self.calendar == Some(Calendar::IsoWeeks)
    }

    /// The day of the year, also if it is given as a week.
    fn day_of_year(&self) -> i64 {
        if self.week_of_year != 0 && !self.counts_iso_weeks() {
            first_day_of(self.week_of_year)
        } else {
            self.day_of_year
        }
    }

    fn check_year_of_day(&self) -> Result<(), SqlError> {
        let has_year = self.year().is_some() || self.era == 1 || self.julian != 0;
        let has_day = self.month > 1 && self.day > 1;
        if self.day_of_year() == 0 || has_year || has_day {
            return Ok(());
        }
        let message = "cannot calculate day of year without year information";
        Err(SqlError::new(SqlState::INVALID_DATETIME_FORMAT, message))
    }

    /// Later steps take precedence: Julian day, ISO week, day and month. A day of the year fills in
    /// what is still open.
    fn date(&self) -> Option<Date> {
        let parts = |date: Date| {
            let civil = date.civil();
            (civil.year, i64::from(civil.month), i64::from(civil.day))
        };
        let mut has_year = self.year().is_some();
        let (mut year, mut month, mut day) = (i32::try_from(self.year().unwrap_or(0)).ok()?, 1, 1);
        if self.julian != 0 {
            let days = self.julian - i64::from(PG_EPOCH_JULIAN);
            (year, month, day) = parts(Date::from_days(days).ok()?);
            has_year = true;
        }
        if self.week_of_year != 0 && self.counts_iso_weeks() {
            let after_monday = match self.day_of_week {
                0 => 0,
                ..=1 => 6,
                day => day - 2,
            };
            let day_of_year = first_day_of(self.week_of_year) + after_monday;
            (year, month, day) = parts(iso_date(year, day_of_year)?);
        }
        if self.week_of_month != 0 {
            day = first_day_of(self.week_of_month);
        } else if self.day != 0 {
            day = self.day;
        }
        if self.month != 0 {
            month = self.month;
        }
        let day_of_year = self.day_of_year();
        if day_of_year != 0 && (month <= 1 || day <= 1) {
            if self.counts_iso_weeks() {
                (year, month, day) = parts(iso_date(year, day_of_year)?);
            } else {
                let (own_month, own_day) = month_and_day(year, day_of_year);
                month = if month <= 1 { own_month } else { month };
                day = if day <= 1 { own_day } else { day };
            }
        }
        let month = i32::try_from(month).ok()?;
        if has_year || !(1..=31).contains(&day) {
            return Date::from_civil(year, month, i32::try_from(day).ok()?).ok();
        }
        // Without a year the length of the month is not checked.
        let first = Date::from_civil(year, month, 1).ok()?;
        Date::from_days(i64::from(first.0) + day - 1).ok()
    }

    /// `None` if a field is out of its range.
    fn time(&self) -> Result<Option<Time>, SqlError> {
        let given = |field: i64, otherwise: i64| if field != 0 { field } else { otherwise };
        let mut hour = given(self.hour, self.second_of_day / 3600);
        let minute = given(self.minute, self.second_of_day / 60 % 60);
        let second = given(self.second, self.second_of_day % 60);
        let micros = self.millis * 1000 + self.micros;
        if self.clock_12 {
            if !(1..=12).contains(&hour) {
                let message = format!("hour \"{hour}\" is invalid for the 12-hour clock");
                let hint = "Use the 24-hour clock, or give an hour between 1 and 12.";
                return Err(
                    SqlError::new(SqlState::INVALID_DATETIME_FORMAT, message).with_hint(hint)
                );
            }
            hour = hour % 12 + 12 * self.meridiem;
        }
        let in_range = (0..24).contains(&hour)
            && (0..60).contains(&minute)
            && (0..60).contains(&second)
            && (0..USECS_PER_SEC).contains(&micros);
        Ok(in_range.then(|| Time(((hour * 60 + minute) * 60 + second) * USECS_PER_SEC + micros)))
    }

    fn zone(&self, text: &str) -> Result<Option<TimeZone>, SqlError> {
        if self.zone_sign == 0 {
            return Ok(None);
        }
        if !(0..=ZONE_HOURS_MAX).contains(&self.zone_hour) || !(0..60).contains(&self.zone_minute) {
            let message = format!("time zone displacement out of range: \"{text}\"");
            return Err(SqlError::new(
                SqlState::INVALID_TIME_ZONE_DISPLACEMENT_VALUE,
                message,
            ));
        }
        let east = self.zone_sign * (self.zone_hour * 60 + self.zone_minute) * 60;
        Ok(Some(TimeZone::Fixed(east as i32)))
    }
}

/// The number of a week's first day, if both count from 1.
fn first_day_of(week: i64) -> i64 {
    (week - 1) * 7 + 1
}

/// A day of the year of ISO weeks, whose first week has the 4th of January.
fn iso_date(year: i32, day_of_year: i64) -> Option<Date> {
    let fourth = Date::from_civil(year, 1, 4).ok()?;
    let monday = i64::from(fourth.0) - (i64::from(fourth.day_of_week()) + 6) % 7;
    Date::from_days(monday + day_of_year - 1).ok()
}

/// The month is 13 for a day beyond the year.
fn month_and_day(year: i32, day_of_year: i64) -> (i64, i64) {
    let mut day = day_of_year;
    for month in 1..=12 {
        let length = i64::from(days_in_month(year, month));
        if day <= length {
            return (month.into(), day);
        }
        day -= length;
    }
    (13, day)
}
