//! Reading a date and time field by field, from left to right. The meaning of a field depends on
//! the fields before it.
//!
//! The rules are those of PostgreSQL 15, with its tolerance for odd spellings. A time alone has
//! rules of its own, in `time_of_day`.

use super::lexer::{self, Field};
use super::number::{digits, leading_i32, offset, subsecond};
use super::parts::Parts;
use super::word::{Label, Special, Word, word};
use super::{Moment, Problem, Reading};
use crate::format::{DateOrder, FormatCtx};
use crate::time::calendar::{PG_EPOCH_JULIAN, days_from_civil, days_in_month};
use crate::time::{
    Abbreviation, PgTimestamp, TimeZone, USECS_PER_DAY, USECS_PER_HOUR, USECS_PER_MINUTE,
    USECS_PER_SEC,
};

/// Where the zone in the text is.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Zone {
    /// Seconds east of UTC.
    Offset(i32),
    /// A region, or an abbreviation whose offset depends on the date.
    Name(String),
}

pub(super) struct Reader<'c> {
    pub(super) ctx: &'c FormatCtx,
    pub(super) fields: Vec<Field>,
    pub(super) seen: Parts,
    /// The field of the next number, given by the letter before it.
    pub(super) label: Option<Label>,
    text_month: bool,
    year: i32,
    /// The year was given with two digits or fewer.
    short_year: bool,
    before_christ: bool,
    month: i32,
    day: i32,
    day_of_year: i32,
    /// From a Julian day; then year, month and day are final.
    julian: Option<i32>,
    pub(super) hour: i64,
    pub(super) minute: i32,
    pub(super) second: i32,
    pub(super) micros: i32,
    afternoon: Option<bool>,
    zone: Zone,
    special: Option<Special>,
}

/// Whether digits may follow the word directly. Names of zones may have digits in them.
pub(in crate::format) fn is_core_word(text: &str) -> bool {
    word(text).is_some()
}

impl<'c> Reader<'c> {
    pub(super) fn new(text: &str, ctx: &'c FormatCtx) -> Result<Reader<'c>, Problem> {
        let mut fields = lexer::fields(text, is_core_word).ok_or(Problem::Syntax)?;
        for field in &mut fields {
            // `7.` is a day with a separator after it.
            if let Field::Number(text) = field
                && text.len() > 1
                && text.ends_with('.')
            {
                *field = Field::Date(std::mem::take(text));
            }
        }
        Ok(Reader {
            ctx,
            fields,
            seen: Parts::NONE,
            label: None,
            text_month: false,
            year: 0,
            short_year: false,
            before_christ: false,
            month: 0,
            day: 0,
            day_of_year: 0,
            julian: None,
            hour: 0,
            minute: 0,
            second: 0,
            micros: 0,
            afternoon: None,
            zone: Zone::Offset(0),
            special: None,
        })
    }

    /// The text as a date, perhaps with a time and a zone.
    pub(super) fn moment(mut self) -> Result<Reading, Problem> {
        for index in 0..self.fields.len() {
            let found = match self.fields[index].clone() {
                Field::Date(text) => self.date_field(&text)?,
                Field::Time(text) => {
                    self.end_label_of_time()?;
                    self.clock(&text)?;
                    self.time_of_day()?;
                    Parts::TIME
                }
                Field::Signed(text) => self.offset(&text)?,
                Field::Number(text) => match self.label.take() {
                    Some(label) => {
                        self.special = None;
                        self.labelled(label, &text)?
                    }
                    None => self.number_field(&text)?,
                },
                Field::Word(text) | Field::SignedWord(text) => self.word_field(index, &text)?,
            };
            self.add(found)?;
        }
        let days = self.finish_date()?;
        self.finish_half_day()?;
        match self.special {
            Some(Special::Epoch) => return Ok(Reading::Epoch),
            Some(Special::Infinity) => return Ok(Reading::Infinity),
            Some(Special::NegInfinity) => return Ok(Reading::NegInfinity),
            Some(Special::Now | Special::Day(_)) | None => {}
        }
        let days = days.ok_or(Problem::Syntax)?;
        let micros = self.hour * USECS_PER_HOUR + self.micros_of_hour();
        let local = i128::from(days) * i128::from(USECS_PER_DAY) + i128::from(micros);
        let zone = self.finish_zone(local)?;
        Ok(Reading::Moment(Moment { days, local, zone }))
    }

    pub(super) fn add(&mut self, found: Parts) -> Result<(), Problem> {
        if self.seen.meets(found) {
            return Err(Problem::Syntax);
        }
        self.seen = self.seen.and(found);
        Ok(())
    }

    fn micros_of_hour(&self) -> i64 {
        i64::from(self.minute) * USECS_PER_MINUTE
            + i64::from(self.second) * USECS_PER_SEC
            + i64::from(self.micros)
    }

    /// A letter before what is no plain number can only be the `T` of a time.
    fn end_label_of_time(&mut self) -> Result<(), Problem> {
        match self.label.take() {
            None | Some(Label::Time) => Ok(()),
            Some(_) => Err(Problem::Syntax),
        }
    }

    /// A field with separators: a date; a zone's name or a time with an offset after it.
    fn date_field(&mut self, text: &str) -> Result<Parts, Problem> {
        if self.label == Some(Label::Julian) {
            self.label = None;
            let (day, zone) = leading_i32(text)?;
            self.set_julian(day)?;
            return Ok(Parts::DATE.and(Parts::TIME).and(self.offset(zone)?));
        }
        if self.label.is_none() && !self.seen.has(Parts::MONTH.and(Parts::DAY)) {
            return self.separated_date(text);
        }
        if self.label.is_none() && !starts_with_digit(text) {
            return self.region(text);
        }
        self.end_label_of_time()?;
        if self.seen.has(Parts::TIME) {
            return Err(Problem::Syntax);
        }
        self.run_with_offset(text, self.seen)
    }

    /// `150405-08`
    pub(super) fn run_with_offset(&mut self, text: &str, seen: Parts) -> Result<Parts, Problem> {
        let (run, zone) = text.split_at(text.find('-').ok_or(Problem::Syntax)?);
        let zone = self.offset(zone)?;
        Ok(self.run(run, seen)?.and(zone))
    }

    pub(super) fn offset(&mut self, text: &str) -> Result<Parts, Problem> {
        self.zone = Zone::Offset(offset(text)?);
        Ok(Parts::ZONE)
    }

    /// A zone's name.
    pub(super) fn region(&mut self, text: &str) -> Result<Parts, Problem> {
        TimeZone::parse_region(text).map_err(Problem::Zone)?;
        self.zone = Zone::Name(text.to_owned());
        Ok(Parts::ZONE)
    }

    fn set_julian(&mut self, day: i32) -> Result<(), Problem> {
        if day < 0 {
            return Err(Problem::FieldRange);
        }
        self.julian = Some(day);
        Ok(())
    }

    /// A number after a letter that says what it is.
    pub(super) fn labelled(&mut self, label: Label, text: &str) -> Result<Parts, Problem> {
        let (value, rest) = leading_i32(text)?;
        let may_have_point = matches!(label, Label::Julian | Label::Time | Label::Second);
        if !rest.is_empty() && !may_have_point {
            return Err(Problem::Syntax);
        }
        match label {
            Label::Year => {
                self.year = value;
                Ok(Parts::YEAR)
            }
            Label::Month if self.seen.has(Parts::MONTH.and(Parts::HOUR)) => {
                self.labelled(Label::Minute, text)
            }
            Label::Month => {
                self.month = value;
                Ok(Parts::MONTH)
            }
            Label::Day => {
                self.day = value;
                Ok(Parts::DAY)
            }
            Label::Hour => {
                self.hour = value.into();
                Ok(Parts::HOUR)
            }
            Label::Minute => {
                self.minute = value;
                Ok(Parts::MINUTE)
            }
            Label::Second => {
                self.second = value;
                if rest.is_empty() {
                    return Ok(Parts::SECOND);
                }
                self.micros = subsecond(rest)?;
                Ok(Parts::SECONDS)
            }
            Label::Julian => {
                self.set_julian(value)?;
                if rest.is_empty() {
                    return Ok(Parts::DATE);
                }
                let part = super::number::fraction(rest)?;
                self.set_time((part * USECS_PER_DAY as f64) as i64);
                Ok(Parts::DATE.and(Parts::TIME))
            }
            Label::Time => match self.run(text, self.seen.and(Parts::DATE))? {
                Parts::TIME => Ok(Parts::TIME),
                _ => Err(Problem::Syntax),
            },
            Label::Idle => Err(Problem::Syntax),
        }
    }

    fn number_field(&mut self, text: &str) -> Result<Parts, Problem> {
        let whole = text.find('.');
        if whole.is_some() && !self.seen.meets(Parts::DATE) {
            return self.separated_date(text);
        }
        let lacks_one = !self.seen.meets(Parts::DATE) || !self.seen.meets(Parts::TIME);
        if whole.is_some_and(|digits| digits > 2) || (text.len() >= 6 && lacks_one) {
            return self.run(text, self.seen);
        }
        self.number(text, self.text_month, self.seen)
    }

    /// `YYYYMMDD` or `YYMMDD` where there is no date yet, else `HHMMSS[.fraction]` or `HHMM`.
    pub(super) fn run(&mut self, text: &str, seen: Parts) -> Result<Parts, Problem> {
        let (run, fraction) = text.split_at(text.find('.').unwrap_or(text.len()));
        if !fraction.is_empty() {
            self.micros = subsecond(fraction)?;
        } else if !seen.has(Parts::DATE) && run.len() >= 6 {
            let (rest, day) = run.split_at(run.len() - 2);
            let (year, month) = rest.split_at(rest.len() - 2);
            (self.year, self.month, self.day) = (digits(year)?, digits(month)?, digits(day)?);
            self.short_year |= year.len() == 2;
            return Ok(Parts::DATE);
        }
        if seen.has(Parts::TIME) || !matches!(run.len(), 4 | 6) {
            return Err(Problem::Syntax);
        }
        self.hour = digits(&run[..2])?.into();
        self.minute = digits(&run[2..4])?;
        self.second = match &run[4..] {
            "" => 0,
            second => digits(second)?,
        };
        Ok(Parts::TIME)
    }

    /// Year, month and day with something between them.
    pub(super) fn separated_date(&mut self, text: &str) -> Result<Parts, Problem> {
        let mut numbers = Vec::new();
        let mut found = Parts::NONE;
        let mut text_month = false;
        let mut rest = text;
        // Names first: they tell what the numbers are.
        while !rest.is_empty() {
            rest = rest.trim_start_matches(|c: char| !c.is_ascii_alphanumeric());
            let is_digit = starts_with_digit(rest);
            let same_kind = |b: &u8| b.is_ascii_alphanumeric() && b.is_ascii_digit() == is_digit;
            let length = rest.bytes().take_while(same_kind).count();
            let (part, after) = rest.split_at(length);
            match (is_digit, word(part)) {
                (true, _) => numbers.push(part),
                (false, Some(Word::Month(month))) if !self.seen.and(found).has(Parts::MONTH) => {
                    self.month = month;
                    text_month = true;
                    found = found.and(Parts::MONTH);
                }
                (false, _) => return Err(Problem::Syntax),
            }
            // One character is skipped as a separator, whichever it is.
            rest = after.get(1..).unwrap_or("");
        }
        for number in numbers {
            let part = self.number(number, text_month, self.seen.and(found))?;
            if self.seen.and(found).meets(part) {
                return Err(Problem::Syntax);
            }
            found = found.and(part);
        }
        let all = self.seen.and(found);
        match all.without(Parts::DAY_OF_YEAR.and(Parts::ZONE)) {
            Parts::DATE => Ok(found),
            _ => Err(Problem::Syntax),
        }
    }

    /// A number that is the year, the month or the day, by what is known already and the order.
    pub(super) fn number(
        &mut self,
        text: &str,
        text_month: bool,
        seen: Parts,
    ) -> Result<Parts, Problem> {
        let (value, rest) = leading_i32(text)?;
        if rest == text {
            return Err(Problem::Syntax);
        }
        if !rest.is_empty() {
            if text.len() - rest.len() > 2 {
                return self.run(text, seen.and(Parts::DATE));
            }
            self.micros = subsecond(rest)?;
        }
        let long = text.len() >= 3;
        let order = self.ctx.date_order;
        let known = [Parts::YEAR, Parts::MONTH, Parts::DAY].map(|part| seen.has(part));
        if text.len() == 3 && known == [true, false, false] && (1..=366).contains(&value) {
            self.day_of_year = value;
            return Ok(Parts::DAY_OF_YEAR.and(Parts::MONTH).and(Parts::DAY));
        }
        let part = match known {
            [false, false, false] if long || order == DateOrder::Ymd => Parts::YEAR,
            [false, false, false] if order == DateOrder::Dmy => Parts::DAY,
            [false, true, false] if text_month && (long || order == DateOrder::Ymd) => Parts::YEAR,
            [true, true, false] if text_month && long && self.short_year => {
                // The first number, taken for a short year, was the day.
                self.day = self.year;
                self.year = value;
                self.short_year = false;
                return Ok(Parts::DAY);
            }
            [false, false, false] | [true, false, false] | [false, false, true] => Parts::MONTH,
            [false, true, false] | [true, true, false] => Parts::DAY,
            [false, true, true] => Parts::YEAR,
            [true, true, true] => return self.run(text, seen),
            [true, false, true] => return Err(Problem::Syntax),
        };
        match part {
            Parts::YEAR => {
                self.year = value;
                self.short_year = text.len() <= 2;
            }
            Parts::MONTH => self.month = value,
            _ => self.day = value,
        }
        Ok(part)
    }

    /// `hh:mm[:ss[.fraction]]`, or `mm:ss.fraction`.
    pub(super) fn clock(&mut self, text: &str) -> Result<(), Problem> {
        let clock = super::clock::read(text, false)?;
        (self.hour, self.minute) = (clock.hour, clock.minute);
        (self.second, self.micros) = (clock.second, clock.micros);
        Ok(())
    }

    fn word_field(&mut self, index: usize, text: &str) -> Result<Parts, Problem> {
        if let Some(found) = self.abbreviation(text) {
            return Ok(found);
        }
        match word(text) {
            Some(Word::Special(special)) => self.special(special),
            Some(Word::Month(month)) => {
                // A number taken for the month before was the day.
                let was_day = self.seen.has(Parts::MONTH)
                    && !self.text_month
                    && !self.seen.has(Parts::DAY)
                    && (1..=31).contains(&self.month);
                if was_day {
                    self.day = self.month;
                }
                self.text_month = true;
                self.month = month;
                Ok(if was_day { Parts::DAY } else { Parts::MONTH })
            }
            Some(Word::Weekday) => Ok(Parts::WEEKDAY),
            Some(Word::Label(Label::Time)) if !self.seen.has(Parts::DATE) => Err(Problem::Syntax),
            word => self.common_word(index, text, word),
        }
    }

    /// The words that mean the same with and without a date.
    pub(super) fn common_word(
        &mut self,
        index: usize,
        text: &str,
        word: Option<Word>,
    ) -> Result<Parts, Problem> {
        match word {
            Some(Word::Midnight) => {
                (self.hour, self.minute, self.second) = (0, 0, 0);
                self.special = None;
                self.zone = Zone::Offset(0);
                Ok(Parts::TIME.and(Parts::ZONE))
            }
            Some(Word::Noise) => Ok(Parts::NONE),
            Some(Word::Afternoon(afternoon)) => {
                self.afternoon = Some(afternoon);
                Ok(Parts::HALF_DAY)
            }
            Some(Word::Era { before_christ }) => {
                self.before_christ = before_christ;
                Ok(Parts::ERA)
            }
            Some(Word::DaylightSaving) => {
                if let Zone::Offset(east) = &mut self.zone {
                    *east += 3600;
                }
                Ok(Parts::DAYLIGHT_WORD.and(Parts::DAYLIGHT))
            }
            Some(Word::Label(Label::Time)) => {
                let time_follows = matches!(
                    self.fields.get(index + 1),
                    Some(Field::Number(_) | Field::Time(_) | Field::Date(_))
                );
                if !time_follows {
                    return Err(Problem::Syntax);
                }
                self.label = Some(Label::Time);
                Ok(Parts::NONE)
            }
            Some(Word::Label(label)) => {
                self.label = Some(label);
                Ok(Parts::NONE)
            }
            // A region whose name is one word, such as `japan`.
            None => self.region(text).map_err(|_| Problem::Syntax),
            Some(Word::Month(_) | Word::Weekday | Word::Special(_)) => Err(Problem::Syntax),
        }
    }

    /// The zone that an abbreviation means, if the word is one.
    pub(super) fn abbreviation(&mut self, text: &str) -> Option<Parts> {
        let offset = |minutes: i16| Zone::Offset(i32::from(minutes) * 60);
        let (zone, found) = match Abbreviation::named(text)? {
            Abbreviation::Standard(minutes) => (offset(minutes), Parts::ZONE),
            Abbreviation::Daylight(minutes) => (offset(minutes), Parts::ZONE.and(Parts::DAYLIGHT)),
            Abbreviation::Region(_) | Abbreviation::Named(_) => (
                Zone::Name(text.to_owned()),
                Parts::ZONE.and(Parts::CHANGING_ZONE),
            ),
        };
        self.zone = zone;
        Some(found)
    }

    fn special(&mut self, special: Special) -> Result<Parts, Problem> {
        self.special = Some(special);
        let days = match special {
            Special::Epoch | Special::Infinity | Special::NegInfinity => return Ok(Parts::SPECIAL),
            Special::Now => 0,
            Special::Day(days) => days,
        };
        let (now, east) = self.now()?;
        self.julian = Some(now.date().0 + PG_EPOCH_JULIAN + days);
        if special != Special::Now {
            return Ok(Parts::DATE);
        }
        self.set_time(now.time().0);
        self.zone = Zone::Offset(east);
        Ok(Parts::DATE.and(Parts::TIME).and(Parts::ZONE))
    }

    /// The present in local time, and the seconds by which that is east of UTC.
    pub(super) fn now(&self) -> Result<(PgTimestamp, i32), Problem> {
        let now = self.ctx.now.ok_or(Problem::Syntax)?;
        let east = self.ctx.timezone.offset_at_utc(now);
        Ok((self.ctx.timezone.to_local(now), east))
    }

    pub(super) fn set_time(&mut self, micros: i64) {
        self.hour = micros / USECS_PER_HOUR;
        self.minute = (micros / USECS_PER_MINUTE % 60) as i32;
        self.second = (micros / USECS_PER_SEC % 60) as i32;
        self.micros = (micros % USECS_PER_SEC) as i32;
    }

    /// Microseconds since midnight.
    ///
    /// # Errors
    /// Later than 24:00.
    pub(super) fn time_of_day(&self) -> Result<i64, Problem> {
        let micros = match self.hour {
            0..=24 => self.hour * USECS_PER_HOUR + self.micros_of_hour(),
            _ => return Err(Problem::FieldRange),
        };
        if micros <= USECS_PER_DAY {
            Ok(micros)
        } else {
            Err(Problem::FieldRange)
        }
    }

    /// Checks what there is of a date. A whole one is returned in days since 2000-01-01.
    pub(super) fn finish_date(&mut self) -> Result<Option<i64>, Problem> {
        if let Some(julian) = self.julian {
            return Ok(Some(i64::from(julian) - i64::from(PG_EPOCH_JULIAN)));
        }
        let seen = self.seen;
        if seen.has(Parts::YEAR) {
            self.year = match self.year {
                1.. if self.before_christ => 1 - self.year,
                0..70 if self.short_year && !self.before_christ => self.year + 2000,
                70..100 if self.short_year => self.year + 1900,
                1.. => self.year,
                _ => return Err(Problem::FieldRange),
            };
        }
        let (year, month, day) = (self.year, self.month, self.day);
        if seen.has(Parts::DAY_OF_YEAR) {
            // Day 366 of a short year is the first of the next.
            let first = days_from_civil(year.into(), 1, 1);
            return Ok(Some(first + i64::from(self.day_of_year) - 1));
        }
        let wrong_month = seen.has(Parts::MONTH) && !(1..=12).contains(&month);
        let wrong_day = seen.has(Parts::DAY) && !(1..=31).contains(&day);
        if wrong_month || wrong_day {
            return Err(Problem::DateOrder);
        }
        if !seen.has(Parts::DATE) {
            return Ok(None);
        }
        if day > days_in_month(year, month as u8).into() {
            return Err(Problem::FieldRange);
        }
        Ok(Some(days_from_civil(year.into(), month.into(), day.into())))
    }

    /// Applies AM or PM.
    pub(super) fn finish_half_day(&mut self) -> Result<(), Problem> {
        match self.afternoon {
            None => {}
            Some(_) if self.hour > 12 => return Err(Problem::FieldRange),
            Some(false) if self.hour == 12 => self.hour = 0,
            Some(true) if self.hour != 12 => self.hour += 12,
            Some(_) => {}
        }
        Ok(())
    }

    /// The zone in the text, as it is at a local time (microseconds since 2000-01-01).
    pub(super) fn finish_zone(&self, local: i128) -> Result<Option<TimeZone>, Problem> {
        let name = match self.zone_name()? {
            None if self.seen.has(Parts::ZONE) => match self.zone {
                Zone::Offset(east) => return Ok(Some(TimeZone::Fixed(east))),
                Zone::Name(_) => return Ok(None),
            },
            None => return Ok(None),
            Some(name) => name,
        };
        let local = PgTimestamp(i64::try_from(local).unwrap_or(0));
        let zone = TimeZone::parse_at_local(name, local);
        zone.map(Some).map_err(Problem::Zone)
    }

    /// The zone's name, if it has one; `DST` only goes with an offset.
    pub(super) fn zone_name(&self) -> Result<Option<&str>, Problem> {
        let name = match &self.zone {
            Zone::Name(name) => Some(name.as_str()),
            Zone::Offset(_) => None,
        };
        let has_offset = self.seen.has(Parts::ZONE) && name.is_none();
        if self.seen.has(Parts::DAYLIGHT_WORD) && !has_offset {
            Err(Problem::Syntax)
        } else {
            Ok(name)
        }
    }
}

pub(super) fn starts_with_digit(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_digit())
}
