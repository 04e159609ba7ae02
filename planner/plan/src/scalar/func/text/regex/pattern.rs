//! A pattern that is ready to search.
//!
//! Crate `regex` finds quickly where a match begins. Where it would take another end or other
//! groups than PostgreSQL, or does not know a part of the pattern, our own automata ([`Parts`]) do
//! the rest.

use super::groups::{Groups, Parts};
use super::parse::{Condition, Node, Parsed, parse};
use super::program::{Places, Set, Shared, Subject};
use super::{Flags, syntax};
use ::regex::{Regex, RegexBuilder};
use repr::SqlError;
use std::cell::OnceCell;

pub(super) struct Pattern {
    /// Not there if the pattern has look-around constraints or back-references.
    quick: Option<Regex>,
    /// Not there if `quick` finds what PostgreSQL does.
    exact: Option<Exact>,
    groups: usize,
}

struct Exact {
    parts: Parts,
    shared: Shared,
}

/// A match: where it is in the text, and after that its groups.
pub(super) struct Found<'t> {
    text: &'t str,
    places: Groups,
}

impl<'t> Found<'t> {
    /// The place of a group, or of the whole match for 0.
    pub(super) fn place(&self, group: usize) -> Option<(usize, usize)> {
        self.places.get(group).copied().flatten()
    }

    pub(super) fn group(&self, group: usize) -> Option<&'t str> {
        self.place(group).map(|(from, to)| &self.text[from..to])
    }

    /// Where the match begins and ends.
    pub(super) fn whole(&self) -> (usize, usize) {
        self.place(0).unwrap_or_default()
    }

    /// The number of groups, the whole match included.
    pub(super) fn len(&self) -> usize {
        self.places.len()
    }
}

impl Pattern {
    /// `program_bytes_max` limits what crate `regex` makes of the pattern.
    pub(super) fn new(
        pattern: &str,
        flags: Flags,
        program_bytes_max: usize,
    ) -> Result<Pattern, SqlError> {
        let parsed = parse(pattern, flags)?;
        let quick = match written(&parsed.node, &parsed) {
            None => None,
            Some(text) => {
                let regex = RegexBuilder::new(&text)
                    .case_insensitive(flags.case_insensitive)
                    .size_limit(program_bytes_max)
                    .build();
                Some(regex.map_err(|e| syntax::invalid(syntax::reason(&e.to_string())))?)
            }
        };
        let groups = parsed.groups.len();
        let set = |text: &String| Set::new(text, flags.case_insensitive);
        let sets = parsed
            .sets
            .iter()
            .map(set)
            .collect::<Result<Vec<Set>, _>>()?;
        let mut exact = None;
        if quick.is_none() || !is_unambiguous(&parsed, &sets) {
            exact = Some(Exact {
                parts: Parts::new(&parsed)?,
                shared: Shared {
                    sets,
                    word: Set::new("\\w", false)?,
                    looks: parsed.looks,
                    groups: parsed.groups,
                },
            });
        }
        Ok(Pattern {
            quick,
            exact,
            groups,
        })
    }

    /// A pattern that crate `regex` alone searches for.
    pub(super) fn of(regex: Regex) -> Pattern {
        Pattern {
            groups: regex.captures_len() - 1,
            quick: Some(regex),
            exact: None,
        }
    }

    /// The number of groups that the pattern has.
    pub(super) fn groups(&self) -> usize {
        self.groups
    }

    pub(super) fn is_match(&self, text: &str) -> Result<bool, SqlError> {
        match &self.quick {
            Some(regex) => Ok(regex.is_match(text)),
            None => Ok(self.search(text).find(0)?.is_some()),
        }
    }

    pub(super) fn search<'r, 't>(&'r self, text: &'t str) -> Search<'r, 't> {
        Search {
            pattern: self,
            text,
            exact: (self.exact.as_ref()).map(|exact| (exact, Subject::new(text, &exact.shared))),
            starts: OnceCell::new(),
        }
    }
}

/// A text in which a pattern is searched for.
pub(super) struct Search<'r, 't> {
    pattern: &'r Pattern,
    text: &'t str,
    exact: Option<(&'r Exact, Subject<'r, 't>)>,
    /// Where matches may begin, if `quick` does not know.
    starts: OnceCell<Places>,
}

impl<'t> Search<'_, 't> {
    /// The first match from a byte of the text on.
    pub(super) fn find(&self, from: usize) -> Result<Option<Found<'t>>, SqlError> {
        let found = |places| {
            Some(Found {
                text: self.text,
                places,
            })
        };
        let (exact, subject) = match (&self.exact, &self.pattern.quick) {
            (Some((exact, subject)), _) => (exact, subject),
            (None, Some(quick)) => {
                let captures = quick.captures_at(self.text, from);
                let places = |captures: ::regex::Captures<'_>| {
                    let groups = captures.iter();
                    groups.map(|m| m.map(|m| (m.start(), m.end()))).collect()
                };
                return Ok(captures.map(places).and_then(found));
            }
            (None, None) => return Ok(None),
        };
        let mut groups = vec![None; self.pattern.groups];
        let mut from = from;
        while let Some(start) = self.start(exact, subject, from)? {
            if let Some(end) = exact.parts.match_at(subject, start, &mut groups)? {
                groups.insert(0, Some((start, end)));
                return Ok(found(groups));
            }
            let Some(skipped) = self.text[start..].chars().next() else {
                return Ok(None);
            };
            from = start + skipped.len_utf8();
        }
        Ok(None)
    }

    /// Where the next match may begin.
    fn start(
        &self,
        exact: &Exact,
        subject: &Subject<'_, '_>,
        from: usize,
    ) -> Result<Option<usize>, SqlError> {
        if let Some(quick) = &self.pattern.quick {
            return Ok(quick.find_at(self.text, from).map(|found| found.start()));
        }
        if self.starts.get().is_none() {
            let _ = self.starts.set(exact.parts.starts(subject)?);
        }
        Ok(self.starts.get().and_then(|starts| starts.next(from)))
    }
}

/// The pattern as crate `regex` reads it, if it can.
fn written(node: &Node, parsed: &Parsed) -> Option<String> {
    Some(match node {
        Node::One(set) => parsed.sets[*set].clone(),
        Node::Always(condition) => match condition {
            Condition::TextStart => "\\A",
            Condition::TextEnd => "\\z",
            Condition::LineStart => "(?m:^)",
            Condition::LineEnd => "(?m:$)",
            Condition::WordStart => "\\b{start}",
            Condition::WordEnd => "\\b{end}",
            Condition::WordEdge => "\\b",
            Condition::NoWordEdge => "\\B",
            Condition::Look(..) => return None,
        }
        .to_owned(),
        Node::Group(number) => format!("({})", written(&parsed.groups[*number], parsed)?),
        Node::Same(_) => return None,
        Node::All(nodes) => {
            let nodes = nodes.iter().map(|node| written(node, parsed));
            format!("(?:{})", nodes.collect::<Option<String>>()?)
        }
        Node::Any(nodes) => {
            let nodes = nodes.iter().map(|node| written(node, parsed));
            format!("(?:{})", nodes.collect::<Option<Vec<String>>>()?.join("|"))
        }
        Node::Repeat {
            node,
            min,
            max,
            longest,
        } => {
            let max = max.map_or_else(String::new, |max| max.to_string());
            let lazy = if *longest == Some(false) { "?" } else { "" };
            format!("(?:{}){{{min},{max}}}{lazy}", written(node, parsed)?)
        }
    })
}

/// Whether the first way to match, which crate `regex` takes, is the one that PostgreSQL takes:
/// either there is only one from each place on, or only single characters are repeated, all of them
/// with the same preference.
fn is_unambiguous(parsed: &Parsed, sets: &[Set]) -> bool {
    let mut preference = None;
    has_one_way(&parsed.node, parsed, sets, &mut preference)
}

fn has_one_way(node: &Node, parsed: &Parsed, sets: &[Set], preference: &mut Option<bool>) -> bool {
    match node {
        Node::One(_) | Node::Always(_) => true,
        Node::Group(number) => has_one_way(&parsed.groups[*number], parsed, sets, preference),
        Node::Same(_) => false,
        Node::All(nodes) => {
            let mut nodes = nodes.iter();
            nodes.all(|node| has_one_way(node, parsed, sets, preference))
        }
        // Behind a part that can match in several ways, the choice would decide how.
        Node::Any(nodes) => {
            let texts = nodes.iter().map(|node| fixed(node, parsed));
            let Some(texts) = texts.collect::<Option<Vec<Vec<usize>>>>() else {
                return false;
            };
            let differ = |a: &[usize], b: &[usize]| {
                (a.iter().zip(b)).any(|(a, b)| sets[*a].has_none_of(&sets[*b]))
            };
            let mut rest = texts.as_slice();
            while let Some((first, others)) = rest.split_first() {
                if !others.iter().all(|other| differ(first, other)) {
                    return false;
                }
                rest = others;
            }
            // Alternatives prefer the longest text.
            preference.replace(true).is_none()
        }
        Node::Repeat {
            node,
            min,
            max,
            longest,
        } => {
            let repeats_one_way = if Some(*min) == *max {
                fixed(node, parsed).is_some()
            } else {
                matches!(**node, Node::One(_))
            };
            let agrees = |longest| *preference.get_or_insert(longest) == longest;
            repeats_one_way && longest.is_none_or(agrees)
        }
    }
}

/// The sets of the characters of a part that always has as many.
fn fixed(node: &Node, parsed: &Parsed) -> Option<Vec<usize>> {
    /// Longer ones are not looked at.
    const LENGTH_MAX: usize = 256;
    match node {
        Node::One(set) => Some(vec![*set]),
        Node::Always(_) => Some(vec![]),
        Node::Group(number) => fixed(&parsed.groups[*number], parsed),
        Node::Same(_) | Node::Any(_) => None,
        Node::All(nodes) => {
            let mut all = vec![];
            for node in nodes {
                all.extend(fixed(node, parsed)?);
                if all.len() > LENGTH_MAX {
                    return None;
                }
            }
            Some(all)
        }
        Node::Repeat {
            node,
            min,
            max,
            longest: None,
        } if Some(*min) == *max => {
            let once = fixed(node, parsed)?;
            let times = *min as usize;
            (once.len() * times <= LENGTH_MAX).then(|| once.repeat(times))
        }
        Node::Repeat { .. } => None,
    }
}
