//! `ts_headline`: an excerpt of a document in which the words of a query are marked.
//!
//! A *cover* begins at a word of the query, and ends at the first word with which the query matches. Without
//! `MaxFragments`, each cover is stretched or cut to the wanted length, and the one with the most words of the
//! query is shown. With it, covers are cut into fragments, and the best ones that do not overlap are shown. An
//! excerpt avoids ending with a short word, a number or punctuation.

mod options;

pub use options::HeadlineOptions;

use crate::matching::{Occurrences, Positions, evaluate};
use crate::parser::{Token, TokenKind};
use crate::{Configuration, spend};
use repr::SqlError;
use repr::search::{Operand, Position, TsQueryRef, Weight};
use std::cmp::Reverse;

/// A token. One that several operands match is repeated for each further one, and then counts as several words.
#[derive(Clone, Copy)]
struct Entry<'a> {
    token: Token<'a>,
    position: u16,
    /// The number of the operand that matches.
    operand: Option<usize>,
    is_repetition: bool,
    is_shown: bool,
}

impl Entry<'_> {
    /// Whether the token's text is written by its parts, which follow.
    fn has_parts(&self) -> bool {
        self.token.kind == TokenKind::Url || self.token.kind.is_hyphenated()
    }

    fn is_word(&self) -> bool {
        !self.has_parts() && !matches!(self.token.kind, TokenKind::Blank | TokenKind::Tag)
    }

    fn is_hit(&self) -> bool {
        self.operand.is_some() && !self.is_repetition
    }
}

/// The entries from `first` to `last`, with the numbers of words and of hits among them.
#[derive(Clone, Copy, Debug)]
struct Excerpt {
    first: usize,
    last: usize,
    words: i64,
    hits: i64,
}

impl Excerpt {
    fn at(first: usize) -> Excerpt {
        Excerpt {
            first,
            last: first,
            words: 0,
            hits: 0,
        }
    }

    /// Adds an entry to the counts, or with a sign of -1 takes it away.
    fn count(&mut self, entry: &Entry<'_>, sign: i64) {
        self.words += sign * i64::from(entry.is_word());
        self.hits += sign * i64::from(entry.is_hit());
    }
}

/// # Errors
/// The statement is cancelled, or has too little memory.
pub fn headline(
    configuration: Configuration,
    text: &str,
    query: TsQueryRef<'_>,
    options: &HeadlineOptions,
) -> Result<String, SqlError> {
    let mut headline = Headline {
        entries: entries(configuration, text, query)?,
        options,
    };
    let is_chosen = match options.fragments_max {
        0 if options.shows_all => {
            headline.show(0..headline.entries.len());
            true
        }
        0 => headline.show_best_cover(query)?,
        _ => headline.show_fragments(query)?,
    };
    if !is_chosen && !headline.entries.is_empty() && options.words_min > 0 {
        let start = headline.take_words(0, headline.entries.len() - 1, options.words_min);
        headline.show(0..start.last + 1);
    }
    headline.write()
}

fn entries<'a>(
    configuration: Configuration,
    text: &'a str,
    query: TsQueryRef<'_>,
) -> Result<Vec<Entry<'a>>, SqlError> {
    let (operands, mut entries) = (Vec::from_iter(query.operands()), vec![]);
    configuration.analyze(text, |word| {
        let is_match = |number: &usize| {
            (word.lexeme.as_ref()).is_some_and(|of| operands[*number].matches(of.as_bytes()))
        };
        let mut matches = (0..operands.len()).rev().filter(is_match);
        let entry = Entry {
            token: word.token,
            position: Position::new(word.position, Weight::D).number(),
            operand: matches.next(),
            is_repetition: false,
            is_shown: false,
        };
        entries.push(entry);
        entries.extend(matches.map(|number| Entry {
            operand: Some(number),
            is_repetition: true,
            ..entry
        }));
        repr::effort::report(4 * operands.len(), size_of_val(&*entries))
    })?;
    Ok(entries)
}

/// Entries that match operands.
struct Passage<'p, 'a>(&'p [(usize, &'p Entry<'a>)]);

impl Occurrences for Passage<'_, '_> {
    fn has(&self, number: usize, _: Operand<'_>) -> Result<bool, SqlError> {
        spend(self.0.len())?;
        Ok(self
            .0
            .iter()
            .any(|(_, entry)| entry.operand == Some(number)))
    }

    fn positions(&self, number: usize, _: Operand<'_>) -> Result<Option<Positions>, SqlError> {
        spend(self.0.len())?;
        let own = self
            .0
            .iter()
            .filter(|(_, entry)| entry.operand == Some(number));
        let mut positions = Positions::from_iter(own.map(|(_, entry)| u32::from(entry.position)));
        positions.dedup();
        Ok(Some(positions))
    }
}

struct Headline<'a> {
    entries: Vec<Entry<'a>>,
    options: &'a HeadlineOptions,
}

impl Headline<'_> {
    fn is_bad_end(&self, at: usize) -> bool {
        use TokenKind::{Decimal, Entity, Integer, Protocol, Scientific, UnsignedInteger, Version};
        let entry = &self.entries[at];
        let is_number = matches!(
            entry.token.kind,
            Scientific | Version | Decimal | Integer | UnsignedInteger
        );
        let is_short = entry.token.text.len() as i64 <= self.options.short_word_bytes;
        !entry.is_hit()
            && (!entry.is_word()
                || is_number
                || is_short
                || matches!(entry.token.kind, Protocol | Entity))
    }

    /// The first and the last entry of each cover.
    fn covers(&self, query: TsQueryRef<'_>) -> Result<Vec<(usize, usize)>, SqlError> {
        let length_max = (10 * self.options.words_max)
            .max(100)
            .saturating_mul(self.options.fragments_max.max(1));
        let matches = self
            .entries
            .iter()
            .enumerate()
            .filter(|(_, entry)| entry.operand.is_some());
        let (matches, mut covers) = (Vec::from_iter(matches), vec![]);
        for (start, &(first, _)) in matches.iter().enumerate() {
            for end in (start..matches.len())
                .take_while(|end| ((matches[*end].0 - first) as i64) < length_max)
            {
                if evaluate(query, &Passage(&matches[start..=end]), spend)? {
                    covers.push((first, matches[end].0));
                    break;
                }
            }
        }
        Ok(covers)
    }

    /// The entries from `first` to `last`, or up to the one with which they have so many words.
    fn take_words(&self, first: usize, last: usize, words: i64) -> Excerpt {
        let mut excerpt = Excerpt::at(first);
        for (at, entry) in (first..=last).zip(&self.entries[first..]) {
            if excerpt.words >= words {
                break;
            }
            excerpt.count(entry, 1);
            excerpt.last = at;
        }
        excerpt
    }

    fn show(&mut self, range: std::ops::Range<usize>) {
        self.entries[range]
            .iter_mut()
            .for_each(|entry| entry.is_shown = !entry.is_repetition);
    }

    /// Returns false if there is no cover.
    fn show_best_cover(&mut self, query: TsQueryRef<'_>) -> Result<bool, SqlError> {
        let mut best = None;
        for (first, last) in self.covers(query)? {
            let mut excerpt = self.take_words(first, last, self.options.words_max);
            match excerpt.words < self.options.words_max {
                true => self.stretch_cover(&mut excerpt),
                false => self.trim_cover(&mut excerpt, last),
            }
            spend(8 * (excerpt.last + 1 - excerpt.first))?;
            let merit = (
                excerpt.last >= last,
                excerpt.hits,
                !self.is_bad_end(excerpt.last),
            );
            if best.is_none_or(|(best, _)| merit > best) {
                best = Some((merit, excerpt));
            }
        }
        Ok(best
            .inspect(|(_, best)| self.show(best.first..best.last + 1))
            .is_some())
    }

    /// Adds later words, and then earlier ones, until the excerpt is long enough and ends well.
    fn stretch_cover(&self, excerpt: &mut Excerpt) {
        let HeadlineOptions {
            words_min,
            words_max,
            ..
        } = *self.options;
        let is_done =
            |words, end| words >= words_max || words >= words_min && !self.is_bad_end(end);
        while !is_done(excerpt.words, excerpt.last) && excerpt.last + 1 < self.entries.len() {
            excerpt.last += 1;
            excerpt.count(&self.entries[excerpt.last], 1);
        }
        if excerpt.words < words_min {
            while !is_done(excerpt.words, excerpt.first) && excerpt.first > 0 {
                excerpt.first -= 1;
                excerpt.count(&self.entries[excerpt.first], 1);
            }
        }
    }

    /// Drops entries from an excerpt of the greatest length until it ends well. As in PostgreSQL, the first
    /// entry to be examined is the one after the excerpt, if the cover has it.
    fn trim_cover(&self, excerpt: &mut Excerpt, cover_last: usize) {
        let mut at = cover_last.min(excerpt.last + 1);
        while excerpt.words > self.options.words_min && self.is_bad_end(at) {
            excerpt.count(&self.entries[at], -1);
            at -= 1;
            excerpt.last = at;
        }
    }

    /// Returns false if there is no cover.
    fn show_fragments(&mut self, query: TsQueryRef<'_>) -> Result<bool, SqlError> {
        let mut candidates = vec![];
        for (mut first, last) in self.covers(query)? {
            while first <= last {
                let fragment = self.next_fragment(first, last);
                candidates.push(fragment);
                repr::effort::report(8 * (fragment.last + 1 - first), size_of_val(&*candidates))?;
                first = fragment.last + 1;
            }
        }
        candidates.sort_by_key(|fragment| (Reverse(fragment.hits), fragment.words));
        let mut shown: Vec<Excerpt> = vec![];
        for mut fragment in candidates {
            spend(shown.len())?;
            if shown.len() as i64 >= self.options.fragments_max {
                break;
            }
            if shown
                .iter()
                .all(|other| fragment.last < other.first || other.last < fragment.first)
            {
                self.stretch_fragment(&mut fragment);
                self.show(fragment.first..fragment.last + 1);
                shown.push(fragment);
            }
        }
        Ok(!shown.is_empty())
    }

    /// The longest start of the rest of a cover that begins and ends with hits and has few enough words.
    fn next_fragment(&self, from: usize, last: usize) -> Excerpt {
        let first = (from..last)
            .find(|at| self.entries[*at].is_hit())
            .unwrap_or(last);
        let mut fragment = self.take_words(first, last, self.options.words_max);
        fragment.last = last.min(fragment.last + usize::from(self.options.words_max > 0));
        if fragment.last < last {
            while !self.entries[fragment.last].is_hit() {
                fragment.count(&self.entries[fragment.last], -1);
                fragment.last -= 1;
            }
        }
        fragment
    }

    /// Adds half of the missing words before the fragment and the others after it, up to shown entries.
    fn stretch_fragment(&self, fragment: &mut Excerpt) {
        let Excerpt {
            first, last, words, ..
        } = *fragment;
        let is_free = |at: Option<usize>| {
            at.and_then(|at| self.entries.get(at))
                .is_some_and(|entry| !entry.is_shown)
        };
        while fragment.words < words + (self.options.words_max - words) / 2
            && is_free(fragment.first.checked_sub(1))
        {
            fragment.first -= 1;
            fragment.count(&self.entries[fragment.first], 1);
        }
        while fragment.first < first && self.is_bad_end(fragment.first) {
            fragment.count(&self.entries[fragment.first], -1);
            fragment.first += 1;
        }
        while fragment.words < self.options.words_max && is_free(Some(fragment.last + 1)) {
            fragment.last += 1;
            fragment.count(&self.entries[fragment.last], 1);
        }
        while fragment.last > last && self.is_bad_end(fragment.last) {
            fragment.last -= 1;
        }
    }

    fn write(&self) -> Result<String, SqlError> {
        let HeadlineOptions {
            start_mark,
            end_mark,
            delimiter,
            shows_all,
            ..
        } = self.options;
        let (mut text, mut has_fragment, mut is_in_fragment) = (String::new(), false, false);
        for entry in self.entries.iter().filter(|entry| !entry.is_repetition) {
            if entry.is_shown && !is_in_fragment && std::mem::replace(&mut has_fragment, true) {
                text.push_str(delimiter);
            }
            is_in_fragment = entry.is_shown;
            match entry.token.kind {
                _ if !entry.is_shown || entry.has_parts() => {}
                TokenKind::Tag if !shows_all => text.push(' '),
                _ if entry.is_hit() => {
                    text.extend([start_mark.as_str(), entry.token.text, end_mark.as_str()])
                }
                _ => text.push_str(entry.token.text),
            }
            repr::effort::report(8, text.len())?;
        }
        Ok(text)
    }
}
