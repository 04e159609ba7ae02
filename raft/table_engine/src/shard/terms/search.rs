//! Chooses the terms that a search reads. Where a matching row has all of several terms, the rarest is enough,
//! and the next ones serve as filters: a row that lacks one of them is not fetched.

use super::{
    Keys, OVERSIZED, ROOT, Term, TermRange, Terms, lexeme_term, prefix_terms, trigram_term,
};
use fault_injection::Bug;
use repr::Datum;
use repr::search::{Operand, Operator, QueryNode, TsQueryRef};
use std::collections::BTreeSet;
use text_search::query::required_operands;
use text_search::trigram::{self, Trigram};

/// Number of terms among which a search looks for the rarest, because counting one reads blocks.
const COUNTED_TERMS_MAX: usize = 32;
/// The assumed number of rows of a term that was not counted.
const UNCOUNTED: u64 = 1 << 40;

/// Further filters would drop few rows.
const FILTERS_MAX: usize = 3;
/// Fetching and testing a row takes about as long as passing this many entries of a filter.
const ENTRIES_PER_FETCH: u64 = 32;

/// The entries that a search reads.
pub(crate) struct SearchTerms {
    /// Ascending, disjoint ranges of terms of which every matching row has one.
    ranges: Vec<TermRange>,
    /// Other terms that every matching row has, unless it is oversized, with the numbers of their entries.
    filters: Vec<(u64, Term)>,
}

impl SearchTerms {
    /// All rows that have the term.
    pub fn only(term: Term) -> SearchTerms {
        SearchTerms {
            ranges: vec![single(term)],
            filters: vec![],
        }
    }

    pub fn ranges(&self) -> &[TermRange] {
        &self.ranges
    }

    /// The filters that are worth reading beside so many entries of a term.
    pub fn filters(&self, term: Term, entries: u64) -> impl Iterator<Item = Term> {
        self.counted_filters(term, entries)
            .map(|(_, filter)| filter)
    }

    /// The work for a range with so many entries, as a number of rows to fetch from a table with `rows`.
    pub fn fetches(&self, range: &TermRange, entries: u64, rows: u64) -> u64 {
        let (mut fetches, mut passed) = (entries as f64, 0);
        for (own, _) in self
            .counted_filters(*range.start(), entries)
            .filter(|_| range.start() == range.end())
        {
            // Terms of one search tend to occur together, so a filter drops less than its share.
            fetches *= (own as f64 / rows.max(1) as f64).min(1.0).sqrt();
            passed += own;
        }
        fetches.ceil() as u64 + passed / ENTRIES_PER_FETCH
    }

    fn counted_filters(&self, term: Term, entries: u64) -> impl Iterator<Item = (u64, Term)> {
        let pays =
            move |own: u64| term != OVERSIZED && own <= entries.saturating_mul(ENTRIES_PER_FETCH);
        self.filters
            .iter()
            .copied()
            .filter(move |(own, _)| pays(*own))
    }
}

/// A condition that an inverted index serves.
#[derive(Clone, Copy, Debug)]
pub enum Search<'a> {
    /// `column @> value`. On a `jsonb` column, an array of text stands for `?&`.
    Contains(Datum<'a>),
    /// `column && value`. On a `jsonb` column, an array of text stands for `?|`.
    Overlaps(Datum<'a>),
    /// `column ? key`.
    HasKey(&'a str),
    /// `column @@ query`.
    Matches(TsQueryRef<'a>),
    /// `column LIKE pattern`, or ILIKE.
    Like(&'a str),
    /// The column has at least this share of the trigrams of a text.
    Similar(&'a str, f64),
}

/// Counts the rows of the first terms that it is asked about.
struct Counter<F> {
    count: F,
    counted: Vec<(TermRange, u64)>,
    /// Terms that every matching row has.
    required: Vec<Term>,
}

impl<E, F: FnMut(&TermRange) -> Result<u64, E>> Counter<F> {
    fn rows(&mut self, terms: &TermRange) -> Result<u64, E> {
        if self.counted.len() == COUNTED_TERMS_MAX {
            return Ok(UNCOUNTED);
        }
        let rows = (self.count)(terms)?;
        self.counted.push((terms.clone(), rows));
        Ok(rows)
    }

    /// The rarest required terms that are not read anyway.
    fn filters(&self, read: &[TermRange]) -> Vec<(u64, Term)> {
        let is_filter = |terms: &TermRange| {
            terms.start() == terms.end()
                && self.required.contains(terms.start())
                && !read.contains(terms)
        };
        let counted = self.counted.iter().filter(|(terms, _)| is_filter(terms));
        let sorted = BTreeSet::from_iter(counted.map(|(terms, rows)| (*rows, *terms.start())));
        sorted.into_iter().take(FILTERS_MAX).collect()
    }

    /// The fewest and rarest terms among which a row has one if it has `least` of all these.
    fn of_at_least(&mut self, least: usize, terms: Vec<Term>) -> Result<Option<Vec<TermRange>>, E> {
        let Some(spared) = least.checked_sub(1) else {
            return Ok(None);
        };
        if least == terms.len() {
            self.required.clone_from(&terms);
        }
        let mut terms = Vec::from_iter(terms.into_iter().map(|term| (UNCOUNTED, term)));
        let needed = terms.len().saturating_sub(spared);
        for (rows, term) in terms.iter_mut().filter(|_| spared > 0) {
            *rows = self.rows(&(*term..=*term))?;
            if *rows <= 1 && needed == 1 {
                break;
            }
        }
        terms.sort_by_key(|(rows, _)| *rows);
        Ok(Some(Vec::from_iter(
            terms[..needed].iter().map(|&(_, term)| term..=term),
        )))
    }

    fn of_query(&mut self, query: TsQueryRef<'_>) -> Result<Option<Vec<TermRange>>, E> {
        self.required = terms_of_all_matches(query);
        let required = required_operands(query, |operand| self.rows(&operand_terms(operand)))?;
        Ok(required.map(|operands| operands.into_iter().map(operand_terms).collect()))
    }
}

/// The terms of the lexemes that have only AND and phrase operators above them.
fn terms_of_all_matches(query: TsQueryRef<'_>) -> Vec<Term> {
    // For each subtree, where its terms begin.
    let (mut terms, mut starts) = (vec![], vec![]);
    for node in query.nodes() {
        match node {
            QueryNode::Operand(operand) => {
                starts.push(terms.len());
                terms.extend((!operand.is_prefix).then(|| lexeme_term(operand.text())));
            }
            QueryNode::Operator(operator) => {
                if operator != Operator::Not {
                    starts.pop();
                }
                if matches!(operator, Operator::Not | Operator::Or) {
                    terms.truncate(*starts.last().expect("an operator has operands"));
                }
            }
        }
    }
    terms
}

fn operand_terms(operand: Operand<'_>) -> TermRange {
    match operand.is_prefix {
        true => prefix_terms(operand.text()),
        false => single(lexeme_term(operand.text())),
    }
}

fn single(term: Term) -> TermRange {
    term..=term
}

fn terms_of(trigrams: Vec<Trigram>) -> Vec<Term> {
    trigrams.into_iter().map(trigram_term).collect()
}

impl Search<'_> {
    /// `None` if a row without terms can match. `count` says how many entries a range has.
    pub(crate) fn terms<E>(
        &self,
        count: impl FnMut(&TermRange) -> Result<u64, E>,
    ) -> Result<Option<SearchTerms>, E> {
        let (mut counter, mut found) = (
            Counter {
                count,
                counted: vec![],
                required: vec![],
            },
            Terms::default(),
        );
        let ranges = match *self {
            Search::Contains(Datum::Null) | Search::Overlaps(Datum::Null) => {
                return Ok(Some(SearchTerms {
                    ranges: vec![],
                    filters: vec![],
                }));
            }
            Search::HasKey(key) => {
                found.push_text(ROOT, key);
                counter.of_at_least(1, found.terms)?
            }
            Search::Overlaps(Datum::Array(array)) => {
                array.iter().for_each(|value| found.push_value(ROOT, value));
                counter.of_at_least(1, found.terms)?
            }
            Search::Overlaps(_) => None,
            Search::Contains(value) => {
                // A matching row has all terms, so those of a part of a large value are enough.
                _ = match value {
                    Datum::Array(array) => found.push_array(array),
                    Datum::Jsonb(json) => found.push_document(json, Keys::WithoutScalars),
                    Datum::String(text) => found.push_trigrams(text),
                    _ => None,
                };
                let least = found
                    .terms
                    .len()
                    .max(Bug::GinMissesEmptyObject.is_active().into());
                counter.of_at_least(least, found.terms)?
            }
            Search::Matches(query) => counter.of_query(query)?,
            Search::Like(pattern) => {
                let terms = terms_of(trigram::of_pattern(pattern));
                counter.of_at_least(terms.len(), terms)?
            }
            Search::Similar(text, share) => {
                let terms = terms_of(trigram::of_text(text));
                counter.of_at_least(trigram::shared_min(terms.len(), share), terms)?
            }
        };
        Ok(ranges.map(|mut ranges| {
            ranges.push(single(OVERSIZED));
            // Two ranges are disjoint, or one contains the other.
            ranges.sort_unstable_by_key(|range| (*range.start(), std::cmp::Reverse(*range.end())));
            ranges.dedup_by(|next, kept| next.start() <= kept.end());
            SearchTerms {
                filters: counter.filters(&ranges),
                ranges,
            }
        }))
    }
}
