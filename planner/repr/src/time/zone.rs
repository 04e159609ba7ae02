//! Time zones: IANA names, Postgres's abbreviations and fixed offsets.

use std::fmt;

use chrono::{NaiveDateTime, Offset, TimeZone as _};
use chrono_tz::{OffsetName, TZ_VARIANTS, Tz};

use super::abbreviation::Abbreviation;
use super::calendar::{days_from_civil, is_leap_year};
use super::error::TimeError;
use super::{PgTimestamp, UNIX_TO_PG_EPOCH_USECS, USECS_PER_DAY, USECS_PER_SEC};

/// The largest offset from UTC in a date and in settings, in seconds (exclusive).
const OFFSET_SECS_END: i32 = 16 * 3600;
/// The most hours in a POSIX specification: a week less one.
const POSIX_HOURS_MAX: i32 = 167;

/// Where local time comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeZone {
    /// A region of the IANA database.
    Region(Tz),
    /// A constant number of seconds east of UTC.
    Fixed(i32),
}

impl TimeZone {
    /// Coordinated universal time.
    pub const UTC: TimeZone = TimeZone::Region(Tz::UTC);

    /// A constant offset, in seconds east of UTC.
    pub fn from_offset_secs(east: i32) -> Option<TimeZone> {
        (-OFFSET_SECS_END < east && east < OFFSET_SECS_END).then_some(TimeZone::Fixed(east))
    }

    /// Parses a zone name for `AT TIME ZONE`, `date_trunc` and the like: an abbreviation, which is
    /// one offset all year, else what [`TimeZone::parse_region`] accepts. So `CET` never has
    /// daylight saving, although there is a region of that name.
    ///
    /// # Errors
    /// No such zone.
    pub fn parse(name: &str) -> Result<TimeZone, TimeError> {
        match Abbreviation::named(name) {
            Some(Abbreviation::Standard(minutes) | Abbreviation::Daylight(minutes)) => {
                Ok(TimeZone::Fixed(i32::from(minutes) * 60))
            }
            Some(Abbreviation::Region(tz) | Abbreviation::Named(tz)) => Ok(TimeZone::Region(tz)),
            None => TimeZone::parse_region(name),
        }
    }

    /// As [`TimeZone::parse`], but an abbreviation whose offset has changed is the offset that it
    /// had at this moment (in UTC).
    ///
    /// # Errors
    /// No such zone.
    pub fn parse_at_utc(name: &str, utc: PgTimestamp) -> Result<TimeZone, TimeError> {
        match Abbreviation::named(name) {
            Some(Abbreviation::Named(tz)) => {
                Ok(TimeZone::Fixed(offset_of_abbreviation(tz, name, utc)))
            }
            _ => TimeZone::parse(name),
        }
    }

    /// As [`TimeZone::parse_at_utc`], for a moment that is given in the zone's own time.
    ///
    /// # Errors
    /// No such zone.
    pub fn parse_at_local(name: &str, local: PgTimestamp) -> Result<TimeZone, TimeError> {
        let zone = TimeZone::parse(name)?;
        let offset = i64::from(zone.offset_at_local(local)) * USECS_PER_SEC;
        match Abbreviation::named(name) {
            Some(Abbreviation::Named(_)) => {
                TimeZone::parse_at_utc(name, PgTimestamp(local.0.saturating_sub(offset)))
            }
            _ => Ok(zone),
        }
    }

    /// Parses the `TimeZone` setting, or a zone name in a date: a region in any case, or a POSIX
    /// specification such as `UTC-3` or `+05:30`, whose positive offsets are *west* of Greenwich.
    /// Abbreviations are not accepted.
    ///
    /// # Errors
    /// No such zone.
    pub fn parse_region(name: &str) -> Result<TimeZone, TimeError> {
        match region(name) {
            Some(tz) => Ok(TimeZone::Region(tz)),
            None => posix(name).map(TimeZone::Fixed),
        }
    }

    /// Parses the argument of `SET TIME ZONE`: a number of hours east, what
    /// [`TimeZone::parse_region`] accepts, or an abbreviation that is no region.
    ///
    /// # Errors
    /// No such zone.
    pub fn parse_setting(name: &str) -> Result<TimeZone, TimeError> {
        let east = match hours(name) {
            Some(hours) => (hours * 3600.0) as i32,
            // PostgreSQL refuses abbreviations here; programs written for release 0.1.0 may use
            // them.
            None => match TimeZone::parse_region(name).or_else(|_| TimeZone::parse(name))? {
                region @ TimeZone::Region(_) => return Ok(region),
                TimeZone::Fixed(east) => east,
            },
        };
        TimeZone::from_offset_secs(east).ok_or_else(|| TimeError::UnknownZone(name.to_owned()))
    }

    /// How `SHOW TimeZone` prints what `SET TIME ZONE` was given: a region as it is spelled, a
    /// POSIX specification in upper case.
    ///
    /// # Errors
    /// No such zone.
    pub fn shown_setting(name: &str) -> Result<String, TimeError> {
        Ok(match TimeZone::parse_setting(name)? {
            TimeZone::Fixed(_) if hours(name).is_none() => name.to_ascii_uppercase(),
            zone => zone.to_string(),
        })
    }

    /// The zone as a word that [`TimeZone::decode`] reads: a region's name, or seconds east of UTC.
    pub fn encode(&self) -> String {
        match self {
            TimeZone::Region(tz) => tz.name().to_owned(),
            TimeZone::Fixed(east) => east.to_string(),
        }
    }

    /// The zone of an encoded word; `None` if there is none.
    pub fn decode(word: &str) -> Option<TimeZone> {
        match word.parse() {
            Ok(east) => TimeZone::from_offset_secs(east),
            Err(_) => word.parse().ok().map(TimeZone::Region),
        }
    }

    /// Seconds east of UTC at a moment given in UTC.
    pub fn offset_at_utc(&self, utc: PgTimestamp) -> i32 {
        match self {
            TimeZone::Fixed(east) => *east,
            TimeZone::Region(Tz::UTC) => 0,
            TimeZone::Region(tz) => tz
                .offset_from_utc_datetime(&naive(utc))
                .fix()
                .local_minus_utc(),
        }
    }

    /// Seconds east of UTC at a local time. In the hour that is skipped the offset before it is
    /// taken, in the hour that comes twice the second one.
    pub fn offset_at_local(&self, local: PgTimestamp) -> i32 {
        if let TimeZone::Fixed(east) = self {
            return *east;
        }
        let shifted = |micros: i64| PgTimestamp(local.0.saturating_add(micros));
        let before = self.offset_at_utc(shifted(-USECS_PER_DAY));
        let after = self.offset_at_utc(shifted(USECS_PER_DAY));
        if before == after {
            return before;
        }
        let holds =
            |offset: i32| self.offset_at_utc(shifted(-i64::from(offset) * USECS_PER_SEC)) == offset;
        if holds(after) { after } else { before }
    }

    /// Whether the zone never had another offset, so that a time of day has one without a date.
    pub(crate) fn has_one_offset(&self) -> bool {
        const HALF_YEAR: i64 = 182 * USECS_PER_DAY;
        let offset = |halves: i64| self.offset_at_utc(PgTimestamp(halves * HALF_YEAR));
        *self == TimeZone::UTC
            || matches!(self, TimeZone::Fixed(_))
            || (-240..100).all(|halves| offset(halves) == offset(0))
    }

    /// The abbreviation in use at a moment, such as `PST`; a fixed offset has none.
    pub fn abbreviation_at_utc(&self, utc: PgTimestamp) -> Option<String> {
        match self {
            TimeZone::Region(tz) => abbreviation(*tz, utc),
            TimeZone::Fixed(_) => None,
        }
    }

    /// A moment (in UTC) as local time; keeps infinities.
    pub fn to_local(&self, utc: PgTimestamp) -> PgTimestamp {
        if !utc.is_finite() {
            return utc;
        }
        let offset = i64::from(self.offset_at_utc(utc)) * USECS_PER_SEC;
        PgTimestamp(utc.0.saturating_add(offset))
    }

    /// A local time as a moment (in UTC); keeps infinities.
    ///
    /// # Errors
    /// Out of range.
    pub fn to_utc(&self, local: PgTimestamp) -> Result<PgTimestamp, TimeError> {
        if !local.is_finite() {
            return Ok(local);
        }
        let offset = i128::from(self.offset_at_local(local)) * i128::from(USECS_PER_SEC);
        PgTimestamp::from_wide_micros(i128::from(local.0) - offset)
    }
}

impl Default for TimeZone {
    fn default() -> TimeZone {
        TimeZone::UTC
    }
}

impl fmt::Display for TimeZone {
    /// As `SHOW TimeZone` prints it: fixed offsets in POSIX form.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TimeZone::Region(tz) => f.write_str(tz.name()),
            TimeZone::Fixed(east) => {
                f.write_str("<")?;
                write_offset(f, *east)?;
                f.write_str(">")?;
                write_offset(f, -*east)
            }
        }
    }
}

/// Writes an offset as `+05`, `-05:30` or `-04:56:02`.
pub(crate) fn write_offset(out: &mut dyn fmt::Write, secs: i32) -> fmt::Result {
    let sign = if secs < 0 { '-' } else { '+' };
    let secs = secs.unsigned_abs();
    write!(out, "{sign}{:02}", secs / 3600)?;
    let (minute, second) = (secs / 60 % 60, secs % 60);
    if minute != 0 || second != 0 {
        write!(out, ":{minute:02}")?;
    }
    if second != 0 {
        write!(out, ":{second:02}")?;
    }
    Ok(())
}

/// The database lists changes of offsets up to (and without) this year.
const TABLE_YEAR_END: i32 = 2100;
/// 2100-01-01 00:00:00 UTC.
const TABLE_END: PgTimestamp = PgTimestamp(36_525 * USECS_PER_DAY);

/// The moment as the database can look it up. After its end, the rules of its last years go on: the
/// moment moves to a listed year that has the same calendar.
pub(super) fn naive(utc: PgTimestamp) -> NaiveDateTime {
    let listed = if utc < TABLE_END {
        utc.0
    } else {
        let year = utc.date().civil().year;
        utc.0 - i64::from(first_day(year) - first_day(year_like(year))) * USECS_PER_DAY
    };
    let micros = listed.saturating_add(UNIX_TO_PG_EPOCH_USECS);
    chrono::DateTime::from_timestamp_micros(micros)
        .map_or(NaiveDateTime::MIN, |moment| moment.naive_utc())
}

fn first_day(year: i32) -> i32 {
    days_from_civil(year.into(), 1, 1) as i32
}

/// One of the last 28 listed years, with the same first weekday and length.
fn year_like(year: i32) -> i32 {
    let calendar = |year: i32| (first_day(year).rem_euclid(7), is_leap_year(year));
    (TABLE_YEAR_END - 28..TABLE_YEAR_END)
        .find(|listed| calendar(*listed) == calendar(year))
        .expect("28 years in a row have every calendar")
}

/// The abbreviation of a region's time at a moment, such as `PST`.
pub(crate) fn abbreviation(tz: Tz, utc: PgTimestamp) -> Option<String> {
    let offset = tz.offset_from_utc_datetime(&naive(utc));
    offset.abbreviation().map(str::to_owned)
}

/// A number of hours alone.
fn hours(name: &str) -> Option<f64> {
    let hours = name.trim_start().parse::<f64>().ok();
    hours.filter(|hours| hours.is_finite())
}

pub(crate) fn region(name: &str) -> Option<Tz> {
    if let Ok(tz) = name.parse::<Tz>() {
        return Some(tz);
    }
    TZ_VARIANTS
        .iter()
        .copied()
        .find(|tz| tz.name().eq_ignore_ascii_case(name))
}

/// `[name]offset`, whose positive offsets are to the west: `UTC-3`, `<-03>+03`, `+05:30`. In
/// seconds east of UTC.
fn posix(text: &str) -> Result<i32, TimeError> {
    let unknown = || TimeError::UnknownZone(text.to_owned());
    let name_end = match text.strip_prefix('<') {
        Some(quoted) => quoted.find('>').map(|end| end + 2),
        None => text.find(|c: char| c.is_ascii_digit() || matches!(c, ',' | '+' | '-')),
    };
    let offset = &text[name_end.ok_or_else(unknown)?..];
    let (west, digits) = match offset.as_bytes().first() {
        Some(b'-') => (-1, &offset[1..]),
        Some(b'+') => (1, &offset[1..]),
        _ => (1, offset),
    };
    let end = digits.find(|c: char| !c.is_ascii_digit() && c != ':');
    let (digits, rules) = digits.split_at(end.unwrap_or(digits.len()));
    let mut secs = 0;
    let mut parts = digits.split(':');
    for (unit, most) in [(3600, POSIX_HOURS_MAX), (60, 59), (1, 60)] {
        let Some(part) = parts.next() else { break };
        let value = part.parse::<i32>().ok().filter(|value| *value <= most);
        secs += value.ok_or_else(unknown)? * unit;
    }
    if parts.next().is_some() {
        return Err(unknown());
    }
    let letters = rules.bytes().take_while(u8::is_ascii_alphabetic).count();
    match rules {
        "" => Ok(-west * secs),
        _ if letters >= 3 || rules.starts_with('<') => Err(TimeError::ZoneRules(text.to_owned())),
        _ => Err(unknown()),
    }
}

/// The offset that a region's abbreviation last had as of `utc`. Moscow's `MSK` was not in use in
/// the summers that had `MSD`.
fn offset_of_abbreviation(tz: Tz, name: &str, utc: PgTimestamp) -> i32 {
    TimeZone::Region(tz).offset_at_utc(last_use(tz, name, utc))
}

/// When a region used an abbreviation last, up to a moment; the moment itself if it did not within
/// a year.
pub(super) fn last_use(tz: Tz, name: &str, utc: PgTimestamp) -> PgTimestamp {
    const STEP: i64 = 28 * USECS_PER_DAY;
    const STEPS_MAX: i64 = 13;
    let in_use = |utc: &PgTimestamp| {
        abbreviation(tz, *utc).is_some_and(|used| used.eq_ignore_ascii_case(name))
    };
    (0..=STEPS_MAX)
        .map(|steps| PgTimestamp(utc.0.saturating_sub(steps * STEP)))
        .find(in_use)
        .unwrap_or(utc)
}
