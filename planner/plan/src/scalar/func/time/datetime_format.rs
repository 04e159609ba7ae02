//! Templates of dates and times, as `to_char` and `to_date` read them: `YYYY-MM-DD HH24:MI:SS`.

use repr::time::{USECS_PER_DAY, USECS_PER_HOUR, USECS_PER_MINUTE, USECS_PER_SEC};
use repr::{PgTimestamp, RowArena, SqlError, SqlState};
use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;

/// How the letters of a name or mark are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Case {
    Upper,
    Capital,
    Lower,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Field {
    /// AM or PM; with dots.
    Meridiem(Case, bool),
    /// AD or BC; with dots.
    Era(Case, bool),
    Century,
    DayName(Case),
    DayAbbreviation(Case),
    DayOfYear,
    Day,
    DayOfWeek,
    /// Digits after the second.
    Fraction(u8),
    Hour24,
    Hour12,
    IsoDayOfYear,
    IsoDayOfWeek,
    IsoWeek,
    /// The last digits of the year of the ISO week.
    IsoYear(u8),
    Julian,
    Minute,
    Month,
    MonthName(Case),
    MonthAbbreviation(Case),
    Millisecond,
    Offset,
    Quarter,
    RomanMonth(Case),
    /// With the length of its keyword.
    SecondOfDay(u8),
    Second,
    ZoneHour,
    ZoneMinute,
    Zone(Case),
    Microsecond,
    WeekOfYear,
    WeekOfMonth,
    /// The last digits of the year.
    Year(u8),
    /// With a comma before the last three digits.
    YearWithComma,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Item {
    Field {
        field: Field,
        /// Without padding (`FM`).
        compact: bool,
        /// An ordinal ending (`TH`).
        ordinal: Option<Case>,
    },
    /// A character that stands for itself. `quoted` if it was written in quotes or escaped.
    Char { c: char, quoted: bool },
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Template {
    pub items: Vec<Item>,
    /// `FX`: from this item on, input has to match exactly.
    pub exact_from: Option<usize>,
    /// The last result of `to_char`, and the local times that have it, too.
    last_text: RefCell<(Range<i64>, String)>,
}

impl Template {
    /// The text for a local time, which `write` computes unless it is known. Neighbouring rows mostly
    /// fall into the same day or minute.
    #[inline]
    pub fn text_of<'a>(
        &self,
        local: PgTimestamp,
        arena: &'a RowArena,
        write: impl FnOnce() -> Result<String, SqlError>,
    ) -> Result<&'a str, SqlError> {
        let (times, text) = &mut *self.last_text.borrow_mut();
        if !times.contains(&local.0) {
            let written = write()?;
            let Some(unit) = self.items.iter().map(Item::unit_micros).min().flatten() else {
                return Ok(arena.push_string(written));
            };
            let start = local.0 - local.0.rem_euclid(unit);
            (*times, *text) = (start..start.saturating_add(unit), written);
        }
        Ok(arena.push_str(text))
    }
}

impl Item {
    /// The item's text is constant within such a unit of local time. `None` for fractions and time zones.
    fn unit_micros(&self) -> Option<i64> {
        use Field::*;
        let Item::Field { field, .. } = self else {
            return Some(USECS_PER_DAY);
        };
        match field {
            Era(..) | Century | DayName(_) | DayAbbreviation(_) | DayOfYear | Day | DayOfWeek
            | IsoDayOfYear | IsoDayOfWeek | IsoWeek | IsoYear(_) | Julian | Month
            | MonthName(_) | MonthAbbreviation(_) | Quarter | RomanMonth(_) | WeekOfYear
            | WeekOfMonth | Year(_) | YearWithComma => Some(USECS_PER_DAY),
            Meridiem(..) | Hour24 | Hour12 => Some(USECS_PER_HOUR),
            Minute => Some(USECS_PER_MINUTE),
            SecondOfDay(_) | Second => Some(USECS_PER_SEC),
            Fraction(_) | Millisecond | Microsecond | Offset | ZoneHour | ZoneMinute | Zone(_) => {
                None
            }
        }
    }
}

/// The upper-case keywords; where one is a prefix of another, the longer comes first.
static KEYWORDS: &[(&str, Field)] = &[
    ("A.D.", Field::Era(Case::Upper, true)),
    ("A.M.", Field::Meridiem(Case::Upper, true)),
    ("AD", Field::Era(Case::Upper, false)),
    ("AM", Field::Meridiem(Case::Upper, false)),
    ("B.C.", Field::Era(Case::Upper, true)),
    ("BC", Field::Era(Case::Upper, false)),
    ("CC", Field::Century),
    ("DAY", Field::DayName(Case::Upper)),
    ("DDD", Field::DayOfYear),
    ("DD", Field::Day),
    ("DY", Field::DayAbbreviation(Case::Upper)),
    ("D", Field::DayOfWeek),
    ("FF1", Field::Fraction(1)),
    ("FF2", Field::Fraction(2)),
    ("FF3", Field::Fraction(3)),
    ("FF4", Field::Fraction(4)),
    ("FF5", Field::Fraction(5)),
    ("FF6", Field::Fraction(6)),
    ("HH24", Field::Hour24),
    ("HH12", Field::Hour12),
    ("HH", Field::Hour12),
    ("IDDD", Field::IsoDayOfYear),
    ("ID", Field::IsoDayOfWeek),
    ("IW", Field::IsoWeek),
    ("IYYY", Field::IsoYear(4)),
    ("IYY", Field::IsoYear(3)),
    ("IY", Field::IsoYear(2)),
    ("I", Field::IsoYear(1)),
    ("J", Field::Julian),
    ("MI", Field::Minute),
    ("MM", Field::Month),
    ("MONTH", Field::MonthName(Case::Upper)),
    ("MON", Field::MonthAbbreviation(Case::Upper)),
    ("MS", Field::Millisecond),
    ("OF", Field::Offset),
    ("P.M.", Field::Meridiem(Case::Upper, true)),
    ("PM", Field::Meridiem(Case::Upper, false)),
    ("Q", Field::Quarter),
    ("RM", Field::RomanMonth(Case::Upper)),
    ("SSSSS", Field::SecondOfDay(5)),
    ("SSSS", Field::SecondOfDay(4)),
    ("SS", Field::Second),
    ("TZH", Field::ZoneHour),
    ("TZM", Field::ZoneMinute),
    ("TZ", Field::Zone(Case::Upper)),
    ("US", Field::Microsecond),
    ("WW", Field::WeekOfYear),
    ("W", Field::WeekOfMonth),
    ("Y,YYY", Field::YearWithComma),
    ("YYYY", Field::Year(4)),
    ("YYY", Field::Year(3)),
    ("YY", Field::Year(2)),
    ("Y", Field::Year(1)),
];

/// The keywords that differ when only their first letter is a capital.
static CAPITALS: &[(&str, Field)] = &[
    ("Day", Field::DayName(Case::Capital)),
    ("Dy", Field::DayAbbreviation(Case::Capital)),
    ("Month", Field::MonthName(Case::Capital)),
    ("Mon", Field::MonthAbbreviation(Case::Capital)),
];

impl Field {
    fn lowered(self) -> Field {
        match self {
            Field::Era(_, dots) => Field::Era(Case::Lower, dots),
            Field::Meridiem(_, dots) => Field::Meridiem(Case::Lower, dots),
            Field::DayName(_) => Field::DayName(Case::Lower),
            Field::DayAbbreviation(_) => Field::DayAbbreviation(Case::Lower),
            Field::MonthName(_) => Field::MonthName(Case::Lower),
            Field::MonthAbbreviation(_) => Field::MonthAbbreviation(Case::Lower),
            Field::RomanMonth(_) => Field::RomanMonth(Case::Lower),
            Field::Zone(_) => Field::Zone(Case::Lower),
            other => other,
        }
    }
}

/// The keyword at the start of the text, and its length.
fn keyword(text: &str) -> Option<(Field, usize)> {
    for (name, field) in CAPITALS {
        if text.starts_with(name) {
            return Some((*field, name.len()));
        }
    }
    for (name, field) in KEYWORDS {
        let Some(head) = text.get(..name.len()) else {
            continue;
        };
        if head == *name {
            return Some((*field, name.len()));
        }
        if head.eq_ignore_ascii_case(name) && head == name.to_ascii_lowercase() {
            return Some((field.lowered(), name.len()));
        }
    }
    None
}

/// The prefixes `FM`, `FX` and `TM` at the start of the text, in either case.
fn prefix<'t>(text: &'t str, name: &str) -> Option<&'t str> {
    let head = text.get(..2)?;
    (head == name || head == name.to_ascii_lowercase()).then(|| &text[2..])
}

/// The longest template of `to_char` and its relatives: each of its characters takes some bytes,
/// and time, when it is read.
const TEMPLATE_BYTES_MAX: usize = 1024 * 1024;

/// Fails if a template is too long to be read.
pub(crate) fn check_template(text: &str) -> Result<(), SqlError> {
    if text.len() <= TEMPLATE_BYTES_MAX {
        Ok(())
    } else {
        Err(SqlError::new(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            "format string is too long",
        ))
    }
}

/// Parsed templates that a thread keeps: most queries use a few constant ones over many rows.
const CACHED_MAX: usize = 16;
/// A longer template is not kept.
const CACHED_BYTES_MAX: usize = 256;

thread_local! {
    /// Newest first. A memo: it never changes a result.
    static CACHE: RefCell<Vec<(String, Rc<Template>)>> = const { RefCell::new(Vec::new()) };
}

pub(super) fn parse(text: &str) -> Result<Rc<Template>, SqlError> {
    check_template(text)?;
    Ok(CACHE.with_borrow_mut(|cache| {
        if let Some((_, template)) = cache.iter().find(|(cached, _)| cached == text) {
            return Rc::clone(template);
        }
        let template = Rc::new(parse_anew(text));
        if text.len() <= CACHED_BYTES_MAX {
            cache.truncate(CACHED_MAX - 1);
            cache.insert(0, (text.to_owned(), Rc::clone(&template)));
        }
        template
    }))
}

fn parse_anew(text: &str) -> Template {
    let mut template = Template::default();
    let mut rest = text;
    while let Some(c) = rest.chars().next() {
        let mut compact = false;
        let mut start = rest;
        loop {
            if let Some(after) = prefix(start, "FM") {
                (compact, start) = (true, after);
            } else if let Some(after) = prefix(start, "FX") {
                template.exact_from.get_or_insert(template.items.len());
                start = after;
            } else if let Some(after) = prefix(start, "TM") {
                // Names are English in every locale here.
                (compact, start) = (true, after);
            } else {
                break;
            }
        }
        if let Some((field, length)) = keyword(start) {
            rest = &start[length..];
            let ordinal = match rest.get(..2) {
                Some("TH") => Some(Case::Upper),
                Some("th") => Some(Case::Lower),
                _ => None,
            };
            if ordinal.is_some() {
                rest = &rest[2..];
            }
            template.items.push(Item::Field {
                field,
                compact,
                ordinal,
            });
            continue;
        }
        if start.len() < rest.len() {
            // Prefixes without a field mean nothing by themselves.
            rest = start;
            continue;
        }
        rest = &rest[c.len_utf8()..];
        match c {
            '"' => {
                rest = quoted(rest, &mut |c| {
                    template.items.push(Item::Char { c, quoted: true })
                })
            }
            '\\' if rest.starts_with('"') => {
                template.items.push(Item::Char {
                    c: '"',
                    quoted: true,
                });
                rest = &rest[1..];
            }
            c => template.items.push(Item::Char { c, quoted: false }),
        }
    }
    template
}

/// Takes text up to the closing quote; a backslash escapes the next character.
pub(crate) fn quoted<'t>(text: &'t str, push: &mut dyn FnMut(char)) -> &'t str {
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        match c {
            '"' => return &text[at + 1..],
            '\\' => {
                if let Some((_, c)) = chars.next() {
                    push(c);
                }
            }
            c => push(c),
        }
    }
    ""
}

pub(super) const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];

pub(super) const DAYS: [&str; 7] = [
    "Sunday",
    "Monday",
    "Tuesday",
    "Wednesday",
    "Thursday",
    "Friday",
    "Saturday",
];

pub(super) const ROMAN_MONTHS: [&str; 12] = [
    "I", "II", "III", "IV", "V", "VI", "VII", "VIII", "IX", "X", "XI", "XII",
];
