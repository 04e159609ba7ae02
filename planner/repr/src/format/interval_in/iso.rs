//! ISO 8601 durations: `P1Y2M3DT4H5M6S`, `P0001-02-03T04:05:06`, `P00010203T040506`.

use super::{Amount, Problem, Sum, Unit};

/// The unread rest of a text.
struct Cursor<'a> {
    rest: &'a str,
}

impl<'a> Cursor<'a> {
    /// Takes a number as C writes floating-point numbers, and returns it with its text.
    fn number(&mut self) -> Result<(Amount, &'a str), Problem> {
        /// Below this a double has its fraction.
        const LARGEST: f64 = 1e15;
        let text = self.rest;
        let digits = |text: &str| text.bytes().take_while(u8::is_ascii_digit).count();
        let mut end = usize::from(text.starts_with('-'));
        end += digits(&text[end..]);
        if text[end..].starts_with('.') {
            end += 1 + digits(&text[end + 1..]);
        }
        if text[end..].starts_with(['e', 'E']) {
            let sign = usize::from(text[end + 1..].starts_with(['+', '-']));
            match digits(&text[end + 1 + sign..]) {
                0 => {}
                exponent => end += 1 + sign + exponent,
            }
        }
        let value: f64 = text[..end].parse().map_err(|_| Problem::Syntax)?;
        if value.abs() > LARGEST {
            return Err(Problem::FieldRange);
        }
        self.rest = &text[end..];
        let amount = Amount {
            whole: value as i64,
            fraction: value.fract(),
        };
        Ok((amount, &text[..end]))
    }

    fn take(&mut self) -> Option<char> {
        let next = self.rest.chars().next();
        self.rest = next.map_or("", |next| &self.rest[next.len_utf8()..]);
        next
    }
}

/// The digits before the point: they tell `20070102` from a number of years.
fn width(number: &str) -> usize {
    let number = number.trim_start_matches('-');
    number.bytes().take_while(u8::is_ascii_digit).count()
}

fn whole(whole: i64) -> Amount {
    Amount {
        whole,
        fraction: 0.0,
    }
}

pub(super) fn read(text: &str) -> Result<Sum, Problem> {
    let rest = text.strip_prefix('P').filter(|rest| !rest.is_empty());
    let mut cursor = Cursor {
        rest: rest.ok_or(Problem::Syntax)?,
    };
    let mut sum = Sum::default();
    let mut in_time = false;
    // Whether the date, or the time, has a part with a designator.
    let mut designated = false;
    while !cursor.rest.is_empty() {
        if cursor.rest.starts_with('T') {
            cursor.take();
            (in_time, designated) = (true, false);
            continue;
        }
        let (amount, number) = cursor.number()?;
        let designator = cursor.take();
        let unit = match (designator, in_time) {
            (Some('Y'), false) => Unit::Year,
            (Some('M'), false) => Unit::Month,
            (Some('W'), false) => Unit::Week,
            (Some('D'), false) => Unit::Day,
            (Some('H'), true) => Unit::Hour,
            (Some('M'), true) => Unit::Minute,
            (Some('S'), true) => Unit::Second,
            (Some('T' | '-') | None, false) if !designated => {
                date(&mut sum, &mut cursor, amount, number, designator)?;
                in_time = true;
                continue;
            }
            (Some(':') | None, true) if !designated => {
                time(&mut sum, &mut cursor, amount, number, designator)?;
                continue;
            }
            (_, _) => return Err(Problem::Syntax),
        };
        sum.add(amount, unit)?;
        designated = true;
    }
    Ok(sum)
}

/// `YYYYMMDD` or `YYYY-MM-DD`, after its first number and up to the `T` of a time.
fn date(
    sum: &mut Sum,
    cursor: &mut Cursor<'_>,
    first: Amount,
    number: &str,
    separator: Option<char>,
) -> Result<(), Problem> {
    if width(number) == "YYYYMMDD".len() && separator != Some('-') {
        sum.add(whole(first.whole / 10_000), Unit::Year)?;
        sum.add(whole(first.whole / 100 % 100), Unit::Month)?;
        let day = Amount {
            whole: first.whole % 100,
            ..first
        };
        return sum.add(day, Unit::Day);
    }
    sum.add(first, Unit::Year)?;
    let mut separator = separator;
    for unit in [Unit::Month, Unit::Day] {
        match separator {
            None | Some('T') => return Ok(()),
            Some('-') => sum.add(cursor.number()?.0, unit)?,
            Some(_) => return Err(Problem::Syntax),
        }
        separator = cursor.take();
    }
    match separator {
        None | Some('T') => Ok(()),
        Some(_) => Err(Problem::Syntax),
    }
}

/// `HHMMSS` or `HH:MM:SS`, after its first number.
fn time(
    sum: &mut Sum,
    cursor: &mut Cursor<'_>,
    first: Amount,
    number: &str,
    separator: Option<char>,
) -> Result<(), Problem> {
    if width(number) == "HHMMSS".len() && separator.is_none() {
        sum.add(whole(first.whole / 10_000), Unit::Hour)?;
        sum.add(whole(first.whole / 100 % 100), Unit::Minute)?;
        sum.add(whole(first.whole % 100), Unit::Second)?;
        // PostgreSQL takes the fraction for one of a microsecond.
        let fraction = Amount { whole: 0, ..first };
        return sum.add(fraction, Unit::Microsecond);
    }
    sum.add(first, Unit::Hour)?;
    let mut separator = separator;
    for unit in [Unit::Minute, Unit::Second] {
        match separator {
            None => return Ok(()),
            Some(':') => sum.add(cursor.number()?.0, unit)?,
            Some(_) => return Err(Problem::Syntax),
        }
        separator = cursor.take();
    }
    match separator {
        None => Ok(()),
        Some(_) => Err(Problem::Syntax),
    }
}
