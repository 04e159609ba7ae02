//! Intervals from text: PostgreSQL's verbose form and the SQL standard's; ISO 8601's is in `iso`.
//! The rules are PostgreSQL 15's, with its tolerance for odd spellings.

mod iso;

use super::datetime_in::lexer::{self, Field};
use super::datetime_in::number::{fraction, leading_i32, leading_i64};
use super::datetime_in::{Problem, clock, reader};
use super::{FormatCtx, IntervalStyle};
use crate::SqlError;
use crate::time::{Interval, USECS_PER_DAY, USECS_PER_HOUR, USECS_PER_MINUTE, USECS_PER_SEC};
use crate::types::{IntervalFields, IntervalTypmod};

pub(super) fn parse(
    text: &str,
    typmod: Option<IntervalTypmod>,
    ctx: &FormatCtx,
) -> Result<Interval, SqlError> {
    let fields = typmod.map_or(IntervalFields::All, |typmod| typmod.fields);
    let sum = match read(text, fields, ctx.interval_style) {
        Err(Problem::Syntax) => iso::read(text),
        sum => sum,
    };
    sum.and_then(Sum::finish)
        .map(|interval| typmod.map_or(interval, |typmod| typmod.apply(interval)))
        .map_err(|problem| match problem {
            Problem::FieldRange => Problem::IntervalRange.into_error("interval", text),
            problem => problem.into_error("interval", text),
        })
}

/// Whether the text has another meaning in a type with fields, as `5` has in `interval year`, and `1:30` in
/// `interval minute to second`.
pub fn interval_depends_on_fields(text: &str, ctx: &FormatCtx) -> bool {
    let value = |fields| {
        read(text, fields, ctx.interval_style)
            .and_then(Sum::finish)
            .ok()
    };
    let plain = value(IntervalFields::All);
    value(IntervalFields::Year) != plain || value(IntervalFields::MinuteToSecond) != plain
}

/// A unit of an interval, from small to large.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unit {
    Microsecond,
    Millisecond,
    Second,
    Minute,
    Hour,
    Day,
    Week,
    Month,
    Year,
    Decade,
    Century,
    Millennium,
}

/// The meaning of a word. Units that intervals lack are harmless without a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Word {
    Unit(Unit),
    NoUnit,
    Ago,
}

fn word(text: &str) -> Option<Word> {
    /// Number of significant letters; the rest of a longer word is ignored.
    const LETTERS: usize = 10;
    Some(Word::Unit(match &text[..text.len().min(LETTERS)] {
        "us" | "usec" | "usecs" | "usecond" | "useconds" | "microsecon" => Unit::Microsecond,
        "ms" | "msec" | "msecs" | "msecond" | "mseconds" | "millisecon" => Unit::Millisecond,
        "s" | "sec" | "secs" | "second" | "seconds" => Unit::Second,
        "m" | "min" | "mins" | "minute" | "minutes" => Unit::Minute,
        "h" | "hr" | "hrs" | "hour" | "hours" => Unit::Hour,
        "d" | "day" | "days" => Unit::Day,
        "w" | "week" | "weeks" => Unit::Week,
        "mon" | "mons" | "month" | "months" => Unit::Month,
        "y" | "yr" | "yrs" | "year" | "years" => Unit::Year,
        "dec" | "decs" | "decade" | "decades" => Unit::Decade,
        "c" | "cent" | "century" | "centuries" => Unit::Century,
        "mil" | "mils" | "millennium" | "millennia" => Unit::Millennium,
        "qtr" | "quarter" | "timezone" => return Some(Word::NoUnit),
        "ago" => return Some(Word::Ago),
        _ => return None,
    }))
}

/// The parts so far. A part that overflows makes the interval invalid.
#[derive(Default)]
struct Sum {
    years: i32,
    months: i32,
    days: i32,
    micros: i64,
}

/// A number: what is before and what is after the point, both with its sign.
#[derive(Clone, Copy)]
struct Amount {
    whole: i64,
    fraction: f64,
}

/// Adds a number of units to a part.
fn add(part: &mut i32, number: i64, unit: i32) -> Result<(), Problem> {
    let number = i32::try_from(number).ok();
    let sum = number.and_then(|number| part.checked_add(number.checked_mul(unit)?));
    *part = sum.ok_or(Problem::IntervalRange)?;
    Ok(())
}

impl Sum {
    fn finish(self) -> Result<Interval, Problem> {
        let months = i64::from(self.years) * 12 + i64::from(self.months);
        let months = i32::try_from(months).map_err(|_| Problem::IntervalTotal)?;
        Ok(Interval::new(months, self.days, self.micros))
    }

    fn add(&mut self, amount: Amount, unit: Unit) -> Result<(), Problem> {
        const DAYS_PER_MONTH: i32 = 30;
        let Amount { whole, fraction } = amount;
        match unit {
            Unit::Microsecond => self.add_micros(amount, 1),
            Unit::Millisecond => self.add_micros(amount, 1000),
            Unit::Second => self.add_micros(amount, USECS_PER_SEC),
            Unit::Minute => self.add_micros(amount, USECS_PER_MINUTE),
            Unit::Hour => self.add_micros(amount, USECS_PER_HOUR),
            Unit::Day => {
                add(&mut self.days, whole, 1)?;
                self.add_part_of(fraction, USECS_PER_DAY)
            }
            Unit::Week => {
                add(&mut self.days, whole, 7)?;
                self.add_part_of_days(fraction, 7)
            }
            Unit::Month => {
                add(&mut self.months, whole, 1)?;
                self.add_part_of_days(fraction, DAYS_PER_MONTH)
            }
            Unit::Year => self.add_years(amount, 1),
            Unit::Decade => self.add_years(amount, 10),
            Unit::Century => self.add_years(amount, 100),
            Unit::Millennium => self.add_years(amount, 1000),
        }
    }

    fn add_years(&mut self, amount: Amount, years: i32) -> Result<(), Problem> {
        add(&mut self.years, amount.whole, years)?;
        // A part of a year is whole months.
        let months = (amount.fraction * f64::from(years) * 12.0).round_ties_even();
        add(&mut self.months, months as i64, 1)
    }

    fn add_part_of_days(&mut self, fraction: f64, days: i32) -> Result<(), Problem> {
        let days = fraction * f64::from(days);
        add(&mut self.days, days as i64, 1)?;
        self.add_part_of(days.fract(), USECS_PER_DAY)
    }

    fn add_micros(&mut self, amount: Amount, unit: i64) -> Result<(), Problem> {
        let whole = amount.whole.checked_mul(unit);
        let sum = whole.and_then(|whole| self.micros.checked_add(whole));
        self.micros = sum.ok_or(Problem::IntervalRange)?;
        self.add_part_of(amount.fraction, unit)
    }

    /// Half a microsecond is none.
    fn add_part_of(&mut self, fraction: f64, unit: i64) -> Result<(), Problem> {
        let micros = fraction * unit as f64;
        let rounded = if micros.fract().abs() > 0.5 {
            micros.trunc() + micros.signum()
        } else {
            micros.trunc()
        };
        let sum = self.micros.checked_add(rounded as i64);
        self.micros = sum.ok_or(Problem::IntervalRange)?;
        Ok(())
    }

    fn negate(self) -> Result<Sum, Problem> {
        let parts = || {
            Some(Sum {
                years: self.years.checked_neg()?,
                months: self.months.checked_neg()?,
                days: self.days.checked_neg()?,
                micros: self.micros.checked_neg()?,
            })
        };
        parts().ok_or(Problem::IntervalRange)
    }
}

/// Reads fields from the last to the first, since a unit follows its number.
fn read(text: &str, declared: IntervalFields, style: IntervalStyle) -> Result<Sum, Problem> {
    let fields = lexer::fields(text, reader::is_core_word).ok_or(Problem::Syntax)?;
    // The standard's leading sign is that of all parts, if there is no other.
    let sign = |field: &Field| match field {
        Field::Signed(text) | Field::SignedWord(text) => text.chars().next(),
        Field::Date(_) | Field::Time(_) | Field::Number(_) | Field::Word(_) => None,
    };
    let mut signs = fields.iter().map(sign);
    let only_leading = signs.next() == Some(Some('-')) && signs.all(|sign| sign.is_none());
    let mut reader = Reader {
        sum: Sum::default(),
        seen: 0,
        unit: None,
        default_unit: smallest(declared),
        minute_first: declared == IntervalFields::MinuteToSecond,
        all_negative: style == IntervalStyle::SqlStandard && only_leading,
        ago: false,
    };
    for field in fields.iter().rev() {
        reader.field(field)?;
    }
    match (reader.seen, reader.ago) {
        (0, _) => Err(Problem::Syntax),
        (_, true) => reader.sum.negate(),
        (_, false) => Ok(reader.sum),
    }
}

/// The unit of the smallest of declared fields, which a number without a unit has.
fn smallest(declared: IntervalFields) -> Unit {
    use IntervalFields as F;
    match declared {
        F::Year => Unit::Year,
        F::Month | F::YearToMonth => Unit::Month,
        F::Day => Unit::Day,
        F::Hour | F::DayToHour => Unit::Hour,
        F::Minute | F::DayToMinute | F::HourToMinute => Unit::Minute,
        F::Second | F::DayToSecond | F::HourToSecond | F::MinuteToSecond | F::All => Unit::Second,
    }
}

struct Reader {
    sum: Sum,
    /// The units that were given, as bits. One that comes twice is an error.
    seen: u32,
    /// The unit of the next number to the left.
    unit: Option<Word>,
    default_unit: Unit,
    /// `1:30` is a minute and a half.
    minute_first: bool,
    all_negative: bool,
    ago: bool,
}

impl Reader {
    fn field(&mut self, field: &Field) -> Result<(), Problem> {
        match field {
            Field::Word(text) | Field::SignedWord(text) => {
                let word = word(text).ok_or(Problem::Syntax)?;
                self.ago |= word == Word::Ago;
                self.unit = Some(word);
                Ok(())
            }
            Field::Time(text) => {
                let micros = self.clock(text)?;
                self.set_clock(micros)
            }
            Field::Signed(text) if text.contains(':') => match self.clock(&text[1..]) {
                Ok(micros) if text.starts_with('-') => self.set_clock(-micros),
                Ok(micros) => self.set_clock(micros),
                Err(_) => self.number(text),
            },
            Field::Signed(text) | Field::Date(text) | Field::Number(text) => self.number(text),
        }
    }

    fn add(&mut self, units: &[Unit]) -> Result<(), Problem> {
        let bits = units.iter().fold(0, |bits, unit| bits | 1 << *unit as u32);
        if self.seen & bits != 0 {
            return Err(Problem::Syntax);
        }
        self.seen |= bits;
        Ok(())
    }

    fn clock(&self, text: &str) -> Result<i64, Problem> {
        let clock = clock::read(text, self.minute_first)?;
        let rest = i64::from(clock.minute) * USECS_PER_MINUTE
            + i64::from(clock.second) * USECS_PER_SEC
            + i64::from(clock.micros);
        let hours = clock.hour.checked_mul(USECS_PER_HOUR);
        let micros = hours.and_then(|hours| hours.checked_add(rest));
        micros.ok_or(Problem::FieldRange)
    }

    fn set_clock(&mut self, micros: i64) -> Result<(), Problem> {
        // The clock time overwrites any microseconds from fractional days.
        self.sum.micros = if self.all_negative {
            -micros.abs()
        } else {
            micros
        };
        // A bare number before a time counts days.
        self.unit = Some(Word::Unit(Unit::Day));
        self.add(&[
            Unit::Hour,
            Unit::Minute,
            Unit::Second,
            Unit::Millisecond,
            Unit::Microsecond,
        ])
    }

    fn number(&mut self, text: &str) -> Result<(), Problem> {
        let unit = *self.unit.get_or_insert(Word::Unit(self.default_unit));
        let negative = text.starts_with('-');
        let (whole, rest) = leading_i64(text)?;
        let mut amount = Amount {
            whole,
            fraction: 0.0,
        };
        let mut unit = match unit {
            Word::Unit(unit) => Some(unit),
            Word::NoUnit | Word::Ago => None,
        };
        match rest.as_bytes().first() {
            None => {}
            // `1-2`: years and months.
            Some(b'-') => {
                let (months, rest) = leading_i32(&rest[1..])?;
                if !(0..12).contains(&months) {
                    return Err(Problem::FieldRange);
                }
                if !rest.is_empty() {
                    return Err(Problem::Syntax);
                }
                let months = i64::from(if negative { -months } else { months });
                let total = whole.checked_mul(12).and_then(|y| y.checked_add(months));
                amount.whole = total.ok_or(Problem::FieldRange)?;
                unit = Some(Unit::Month);
                self.unit = Some(Word::Unit(Unit::Month));
            }
            Some(b'.') => {
                let part = fraction(rest)?;
                amount.fraction = if negative { -part } else { part };
            }
            Some(_) => return Err(Problem::Syntax),
        }
        if self.all_negative {
            amount.whole = -amount.whole.saturating_abs();
            amount.fraction = -amount.fraction.abs();
        }
        let unit = unit.ok_or(Problem::Syntax)?;
        self.sum.add(amount, unit)?;
        match unit {
            Unit::Second if amount.fraction != 0.0 => {
                self.add(&[Unit::Second, Unit::Millisecond, Unit::Microsecond])
            }
            Unit::Hour => {
                // As before a time, a bare number counts days.
                self.unit = Some(Word::Unit(Unit::Day));
                self.add(&[Unit::Hour])
            }
            unit => self.add(&[unit]),
        }
    }
}
