//! Takes the fields of a template from a text.

use super::fields::{Calendar, Fields};
use crate::scalar::func::time::datetime_format::{DAYS, Field, Item, MONTHS, ROMAN_MONTHS, parse};
use crate::scalar::func::time::to_char::cased;
use repr::{SqlError, SqlState};

/// Reads until the text or the template ends.
pub(super) fn read(text: &str, template: &str) -> Result<Fields, SqlError> {
    let template = parse(template)?;
    let mut fields = Fields::default();
    let mut reader = Reader {
        text,
        rest: text,
        skipped: 0,
        is_free: false,
    };
    for (i, item) in template.items.iter().enumerate() {
        if reader.rest.is_empty() {
            break;
        }
        let exact = template.exact_from.is_some_and(|from| from <= i);
        if !exact && (i == 0 || matches!(item, Item::Field { .. })) {
            reader.skip_spaces();
        }
        match item {
            Item::Char { .. } if exact => reader.skip(1),
            Item::Char { c, quoted: false } if is_separator(*c) => {
                if reader.rest.starts_with(is_separator) {
                    reader.skip(1)
                } else {
                    reader.skipped -= 1
                }
            }
            Item::Char { .. } if reader.skipped > 0 => reader.skipped -= 1,
            Item::Char { .. } => reader.skip(1),
            Item::Field {
                field,
                compact,
                ordinal,
            } => {
                let next = template.items.get(i + 1);
                reader.is_free = *compact || ordinal.is_some() || !next.is_some_and(is_numeric);
                set_calendar(&mut fields, *field)?;
                reader.field(*field, &mut fields)?;
                if ordinal.is_some() && is_numeric(item) {
                    reader.skip(2);
                }
                if !exact {
                    reader.skipped = 0;
                    reader.skip_spaces();
                }
            }
        }
    }
    Ok(fields)
}

fn is_space(c: char) -> bool {
    c.is_ascii_whitespace() || c == '\x0b'
}

/// Any of these in the template stands for any of them in the text.
fn is_separator(c: char) -> bool {
    is_space(c) || c.is_ascii_punctuation()
}

/// Whether the text of an item begins with a digit.
fn is_numeric(item: &Item) -> bool {
    match item {
        Item::Char { c, .. } => c.is_ascii_digit(),
        Item::Field { field, .. } => !matches!(
            field,
            Field::Meridiem(..)
                | Field::Era(..)
                | Field::DayName(_)
                | Field::DayAbbreviation(_)
                | Field::MonthName(_)
                | Field::MonthAbbreviation(_)
                | Field::RomanMonth(_)
                | Field::Offset
                | Field::Zone(_)
                | Field::ZoneHour
        ),
    }
}

fn set_calendar(fields: &mut Fields, field: Field) -> Result<(), SqlError> {
    let calendar = match field {
        Field::IsoDayOfYear | Field::IsoDayOfWeek | Field::IsoWeek | Field::IsoYear(_) => {
            Calendar::IsoWeeks
        }
        Field::DayOfYear
        | Field::Day
        | Field::DayOfWeek
        | Field::Month
        | Field::MonthName(_)
        | Field::MonthAbbreviation(_)
        | Field::RomanMonth(_)
        | Field::WeekOfYear
        | Field::WeekOfMonth
        | Field::Year(_)
        | Field::YearWithComma => Calendar::Gregorian,
        Field::Meridiem(..)
        | Field::Era(..)
        | Field::Century
        | Field::DayName(_)
        | Field::DayAbbreviation(_)
        | Field::Fraction(_)
        | Field::Hour24
        | Field::Hour12
        | Field::Julian
        | Field::Minute
        | Field::Millisecond
        | Field::Offset
        | Field::Quarter
        | Field::SecondOfDay(_)
        | Field::Second
        | Field::ZoneHour
        | Field::ZoneMinute
        | Field::Zone(_)
        | Field::Microsecond => return Ok(()),
    };
    if *fields.calendar.get_or_insert(calendar) == calendar {
        return Ok(());
    }
    let hint = "Do not mix Gregorian and ISO week date conventions in a formatting template.";
    Err(SqlError::new(
        SqlState::INVALID_DATETIME_FORMAT,
        "invalid combination of date conventions",
    )
    .with_hint(hint))
}

/// A field may be given twice, but not with two values.
fn set(field: &mut i64, value: i64, name: &str) -> Result<(), SqlError> {
    if *field != 0 && *field != value {
        return Err(invalid(
            format!("conflicting values for \"{name}\" field in formatting string"),
            "This value contradicts a previous setting for the same field type.",
        ));
    }
    *field = value;
    Ok(())
}

/// The input, and where in it reading has come to.
struct Reader<'t> {
    text: &'t str,
    rest: &'t str,
    /// Characters that were skipped since the last field, less those of the template. They may
    /// stand for further ones.
    skipped: i64,
    /// No digit follows the current field, so that its number may have any length.
    is_free: bool,
}

impl Reader<'_> {
    fn skip(&mut self, characters: usize) {
        let next = self.rest.char_indices().nth(characters);
        self.rest = &self.rest[next.map_or(self.rest.len(), |(at, _)| at)..];
    }

    fn skip_spaces(&mut self) {
        let trimmed = self.rest.trim_start_matches(is_space);
        self.skipped += (self.rest.len() - trimmed.len()) as i64;
        self.rest = trimmed;
    }

    fn field(&mut self, field: Field, f: &mut Fields) -> Result<(), SqlError> {
        match field {
            Field::Meridiem(case, dots) => {
                let words = if dots { ["a.m.", "p.m."] } else { ["am", "pm"] };
                f.clock_12 = true;
                let name = cased(words[0], case);
                set(&mut f.meridiem, self.word(&name, &words)?, &name)
            }
            Field::Era(case, dots) => {
                let words = if dots { ["a.d.", "b.c."] } else { ["ad", "bc"] };
                let name = cased(words[0], case);
                set(&mut f.era, self.word(&name, &words)?, &name)
            }
            Field::DayName(case) => self.day_name(&cased("Day", case), DAYS, f),
            Field::DayAbbreviation(case) => {
                self.day_name(&cased("Dy", case), DAYS.map(|day| &day[..3]), f)
            }
            Field::MonthName(case) => {
                let name = cased("Month", case);
                set(&mut f.month, self.word(&name, &MONTHS)? + 1, &name)
            }
            Field::MonthAbbreviation(case) => {
                let (name, words) = (cased("Mon", case), MONTHS.map(|month| &month[..3]));
                set(&mut f.month, self.word(&name, &words)? + 1, &name)
            }
            Field::RomanMonth(case) => {
                // From the last on, because XII begins with XI and X.
                let (name, mut words) = (cased("RM", case), ROMAN_MONTHS);
                words.reverse();
                set(&mut f.month, 12 - self.word(&name, &words)?, &name)
            }
            Field::Century => self.plain(&mut f.century, "CC"),
            Field::DayOfYear => self.plain(&mut f.day_of_year, "DDD"),
            Field::IsoDayOfYear => self.number(&mut f.day_of_year, "IDDD", 3).map(drop),
            Field::Day => self.plain(&mut f.day, "DD"),
            Field::DayOfWeek => self.plain(&mut f.day_of_week, "D"),
            Field::IsoDayOfWeek => {
                self.number(&mut f.day_of_week, "ID", 1)?;
                f.day_of_week = if f.day_of_week < 7 {
                    f.day_of_week + 1
                } else {
                    1
                };
                Ok(())
            }
            Field::Fraction(digits) => {
                f.fraction_digits = Some(digits);
                self.fraction(&mut f.micros, &format!("FF{digits}"), digits.into(), 6)
            }
            Field::Millisecond => self.fraction(&mut f.millis, "MS", 3, 3),
            Field::Microsecond => self.fraction(&mut f.micros, "US", 6, 6),
            Field::Hour24 => self.number(&mut f.hour, "HH24", 2).map(drop),
            Field::Hour12 => {
                f.clock_12 = true;
                self.number(&mut f.hour, "HH12", 2).map(drop)
            }
            Field::Minute => self.plain(&mut f.minute, "MI"),
            Field::Second => self.plain(&mut f.second, "SS"),
            Field::SecondOfDay(width) => {
                self.plain(&mut f.second_of_day, &"SSSSS"[..usize::from(width)])
            }
            Field::Julian => self.plain(&mut f.julian, "J"),
            Field::Month => self.plain(&mut f.month, "MM"),
            // A quarter says too little to be of use.
            Field::Quarter => self.plain(&mut 0, "Q"),
            Field::IsoWeek => self.plain(&mut f.week_of_year, "IW"),
            Field::WeekOfYear => self.plain(&mut f.week_of_year, "WW"),
            Field::WeekOfMonth => self.plain(&mut f.week_of_month, "W"),
            Field::Year(digits) => self.year(&"YYYY"[..usize::from(digits)], f),
            Field::IsoYear(digits) => self.year(&"IYYY"[..usize::from(digits)], f),
            Field::YearWithComma => self.year_with_comma(f),
            Field::ZoneHour => {
                // A minus sign that was taken for a separator still counts.
                let before = &self.text[..self.text.len() - self.rest.len()];
                let mut is_west = self.skipped > 0 && before.ends_with('-');
                if self.rest.starts_with(['+', '-', ' ']) {
                    is_west = self.rest.starts_with('-');
                    self.skip(1);
                }
                f.zone_sign = if is_west { -1 } else { 1 };
                self.number(&mut f.zone_hour, "TZH", 2).map(drop)
            }
            Field::ZoneMinute => {
                if f.zone_sign == 0 {
                    f.zone_sign = 1;
                }
                self.number(&mut f.zone_minute, "TZM", 2).map(drop)
            }
            Field::Offset | Field::Zone(_) => {
                let name = if field == Field::Offset { "OF" } else { "TZ" };
                let message = format!("formatting field \"{name}\" is only supported in to_char");
                Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
            }
        }
    }

    /// A number that is as wide as its keyword.
    fn plain(&mut self, field: &mut i64, name: &str) -> Result<(), SqlError> {
        self.number(field, name, name.len()).map(drop)
    }

    /// A number of `width` characters, or of any length if no digit follows. Returns how many
    /// characters it took.
    fn number(&mut self, field: &mut i64, name: &str, width: usize) -> Result<usize, SqlError> {
        let rest = self.rest.trim_start_matches(is_space);
        let available = signed_digits(rest);
        let shown = || rest.chars().take(width).collect::<String>();
        let no_value = || format!("invalid value \"{}\" for \"{name}\"", shown());
        let too_short = |message: String, count: usize, what: &str| {
            let detail = format!("Field requires {width} characters, but only {count} {what}.");
            let hint = "If your source string is not fixed-width, try using the \"FM\" modifier.";
            invalid(message, &detail).with_hint(hint)
        };
        let taken = match self.is_free {
            true => available,
            false if rest.len() < width => {
                let message = format!("source string too short for \"{name}\" formatting field");
                return Err(too_short(message, rest.len(), "remain"));
            }
            false if (1..width).contains(&available) => {
                return Err(too_short(no_value(), available, "could be parsed"));
            }
            false => signed_digits(&rest[..available.min(width)]),
        };
        if taken == 0 {
            return Err(invalid(no_value(), "Value must be an integer."));
        }
        set(field, integer(&rest[..taken], name)?, name)?;
        let length = self.rest.len() - rest.len() + taken;
        self.rest = &rest[taken..];
        Ok(length)
    }

    /// Digits after a point, in units of which a second has `digits` digits: `5` of milliseconds
    /// is 500.
    fn fraction(
        &mut self,
        field: &mut i64,
        name: &str,
        width: usize,
        digits: usize,
    ) -> Result<(), SqlError> {
        let length = self.number(field, name, width)?;
        *field *= 10i64.pow(digits.saturating_sub(length) as u32);
        Ok(())
    }

    fn year(&mut self, name: &str, f: &mut Fields) -> Result<(), SqlError> {
        let length = self.number(&mut f.year, name, name.len())?;
        if name.len() < 4 && length < 4 {
            f.year = nearest_year(f.year);
        }
        f.year_digits = name.len() as u8;
        Ok(())
    }

    fn year_with_comma(&mut self, f: &mut Fields) -> Result<(), SqlError> {
        const NAME: &str = "Y,YYY";
        let rest = self.rest.trim_start_matches(is_space);
        let (thousands, rest) = rest.split_at(signed_digits(rest));
        let rest = rest.strip_prefix(',').unwrap_or_default();
        let rest = rest.trim_start_matches(is_space);
        let (years, rest) = rest.split_at(signed_digits(rest).min(3));
        if thousands.is_empty() || years.is_empty() {
            let message = format!("invalid input string for \"{NAME}\"");
            return Err(SqlError::new(SqlState::INVALID_DATETIME_FORMAT, message));
        }
        let year = integer(thousands, NAME)? * 1000 + integer(years, NAME)?;
        self.rest = rest;
        f.year_digits = 4;
        set(&mut f.year, year, NAME)
    }

    fn day_name(&mut self, name: &str, days: [&str; 7], f: &mut Fields) -> Result<(), SqlError> {
        set(&mut f.day_of_week, self.word(name, &days)?, name)?;
        f.day_of_week += 1;
        Ok(())
    }

    /// The index of the first of these words that comes next, in any case.
    fn word(&mut self, name: &str, words: &[&str]) -> Result<i64, SqlError> {
        for (i, word) in (0..).zip(words) {
            let head = self.rest.get(..word.len());
            if head.is_some_and(|head| head.eq_ignore_ascii_case(word)) {
                self.rest = &self.rest[word.len()..];
                return Ok(i);
            }
        }
        let shown = self.rest.split(is_space).next().unwrap_or_default();
        Err(invalid(
            format!("invalid value \"{shown}\" for \"{name}\""),
            "The given value did not match any of the allowed values for this field.",
        ))
    }
}

/// The length of the integer that a text begins with; 0 if there is none.
fn signed_digits(text: &str) -> usize {
    let sign = usize::from(text.starts_with(['-', '+']));
    match text[sign..].bytes().take_while(u8::is_ascii_digit).count() {
        0 => 0,
        digits => sign + digits,
    }
}

fn integer(digits: &str, name: &str) -> Result<i64, SqlError> {
    let number = digits.parse::<i32>().map_err(|_| {
        let message = format!("value for \"{name}\" in source string is out of range");
        SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, message)
            .with_detail("Value must be in the range -2147483648 to 2147483647.")
    });
    number.map(i64::from)
}

/// A year of fewer than four digits: the one nearest to 2020.
fn nearest_year(year: i64) -> i64 {
    match year {
        ..70 | 100..520 => year + 2000,
        70..100 => year + 1900,
        520..1000 => year + 1000,
        _ => year,
    }
}

fn invalid(message: String, detail: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_DATETIME_FORMAT, message).with_detail(detail)
}
