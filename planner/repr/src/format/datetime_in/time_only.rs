//! Times without a date. Some texts with a date are accepted for its zone's sake, as PostgreSQL
//! does.

use super::Problem;
use super::lexer::Field;
use super::parts::Parts;
use super::reader::{Reader, starts_with_digit};
use super::word::{Special, Word, word};
use crate::time::{PgTimestamp, TimeZone, USECS_PER_DAY};

impl Reader<'_> {
    /// The text as a time, in microseconds since midnight.
    pub(super) fn time(mut self) -> Result<i64, Problem> {
        self.time_and_date().map(|(micros, _)| micros)
    }

    /// The same with the seconds east of UTC, if the text has a zone or a date.
    pub(super) fn time_with_offset(mut self) -> Result<(i64, Option<i32>), Problem> {
        let (micros, days) = self.time_and_date()?;
        let local = match days {
            Some(days) => {
                let local = days.saturating_mul(USECS_PER_DAY).saturating_add(micros);
                PgTimestamp::from_micros(local).map_err(|_| Problem::FieldRange)?
            }
            None => self.ctx.now.unwrap_or(PgTimestamp(0)),
        };
        let zone = self.finish_zone(local.0.into())?;
        let zone = zone.or(days.map(|_| self.ctx.timezone));
        Ok((micros, zone.map(|zone| zone.offset_at_local(local))))
    }

    /// Microseconds since midnight, and days since 2000-01-01.
    fn time_and_date(&mut self) -> Result<(i64, Option<i64>), Problem> {
        for index in 0..self.fields.len() {
            let found = match self.fields[index].clone() {
                Field::Date(text) => {
                    let before_time = matches!(self.fields.get(1), Some(Field::Time(_)));
                    if index == 0 && (before_time || self.ends_with_date()) {
                        self.separated_date(&text)?
                    } else if starts_with_digit(&text) {
                        if self.seen.has(Parts::TIME) {
                            return Err(Problem::Syntax);
                        }
                        self.run_with_offset(&text, self.seen.and(Parts::DATE))?
                    } else {
                        self.region(&text)?
                    }
                }
                Field::Time(text) => {
                    self.clock(&text)?;
                    Parts::TIME
                }
                Field::Signed(text) => self.offset(&text)?,
                Field::Number(text) => match self.label.take() {
                    Some(label) => self.labelled(label, &text)?,
                    None => self.number_of_time(index, &text)?,
                },
                Field::Word(text) | Field::SignedWord(text) => self.word_of_time(index, &text)?,
            };
            self.add(found)?;
        }
        let days = self.finish_date()?;
        let has_date = days.is_some();
        self.finish_half_day()?;
        let micros = self.time_of_day()?;
        if self.minute >= 60 || self.second > 60 {
            return Err(Problem::FieldRange);
        }
        // Part of a date tells no zone, and there is none in the text.
        let vague = self.seen.meets(Parts::DATE) && !has_date && !self.seen.has(Parts::ZONE);
        if !self.seen.has(Parts::TIME) || vague {
            return Err(Problem::Syntax);
        }
        match self.zone_name()?.map(TimeZone::parse_region) {
            // Without a date nobody knows the offset.
            Some(Ok(zone)) if !has_date && !zone.has_one_offset() => Err(Problem::Syntax),
            _ => Ok((micros, days)),
        }
    }

    /// Whether the last of several fields may be a zone's name that needs a date.
    fn ends_with_date(&self) -> bool {
        self.fields.len() > 1 && matches!(self.fields.last(), Some(Field::Date(_)))
    }

    fn number_of_time(&mut self, index: usize, text: &str) -> Result<Parts, Problem> {
        let dated = self.seen.and(Parts::DATE);
        match text.find('.') {
            Some(_) if index == 0 && self.ends_with_date() => self.separated_date(text),
            Some(digits) if digits > 2 => self.run(text, dated),
            Some(_) => Err(Problem::Syntax),
            None => self.run(text, dated),
        }
    }

    fn word_of_time(&mut self, index: usize, text: &str) -> Result<Parts, Problem> {
        if let Some(found) = self.abbreviation(text) {
            return Ok(found);
        }
        match word(text) {
            Some(Word::Special(Special::Now)) => {
                let (now, _) = self.now()?;
                self.set_time(now.time().0);
                Ok(Parts::TIME)
            }
            word => self.common_word(index, text, word),
        }
    }
}
