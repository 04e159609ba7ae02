//! POSIX regular expressions: `~`, `substring`, `regexp_replace` and friends.
//!
//! Patterns are PostgreSQL's advanced regular expressions. [`parse`] reads them, and [`Pattern`]
//! searches: with the linear-time engine of crate `regex` as far as that finds what PostgreSQL
//! does, else with our own automata ([`groups`]).
//!
//! Release 0.1.0 only had the engine, which takes the first of several alternatives, where
//! PostgreSQL takes the longest. Its functions are kept for stored plans ([`Rules::First`]).

use super::check_length;
use crate::effort::{effort, wanted};
use crate::scalar::func::array::check_elements;
use crate::scalar::func::{EvalResult, FuncDef};
use Rules::{First, Preferred};
use pattern::{Found, Pattern, Search};
use regex::RegexBuilder;
use repr::{Datum, Level, Row, RowArena, RowPacker, SqlError, SqlState};
use std::cell::RefCell;
use std::rc::Rc;

mod groups;
mod parse;
mod pattern;
mod program;
mod syntax;

/// Which match is taken where there are several at the same place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rules {
    /// The match of the first alternative, as in release 0.1.0.
    First,
    /// PostgreSQL's: the longest or the shortest one, as the pattern prefers.
    Preferred,
}

pub(crate) static TABLE: &[FuncDef] = &[
    FuncDef::fallible("regex_match", |_, _, a, _| is_match(a, false, Preferred))
        .negated_by("regex_no_match")
        .corrects("textregexeq", Level(1)),
    FuncDef::fallible("regex_no_match", |_, _, a, _| {
        is_no_match(a, false, Preferred)
    })
    .negated_by("regex_match")
    .corrects("textregexne", Level(1)),
    FuncDef::fallible("regex_match_any_case", |_, _, a, _| {
        is_match(a, true, Preferred)
    })
    .negated_by("regex_no_match_any_case")
    .corrects("texticregexeq", Level(1)),
    FuncDef::fallible("regex_no_match_any_case", |_, _, a, _| {
        is_no_match(a, true, Preferred)
    })
    .negated_by("regex_match_any_case")
    .corrects("texticregexne", Level(1)),
    // The last argument, the flags, is optional in all of these.
    FuncDef::fallible("regex_like", |_, _, a, _| regexp_like(a, Preferred))
        .corrects("regexp_like", Level(1)),
    FuncDef::fallible("regex_count", |_, _, a, _| regexp_count(a, Preferred))
        .corrects("regexp_count", Level(1)),
    FuncDef::fallible("regex_instr", |_, _, a, _| regexp_instr(a, Preferred))
        .corrects("regexp_instr", Level(1)),
    FuncDef::fallible("regex_substr", |_, _, a, _| regexp_substr(a, Preferred))
        .nullable()
        .corrects("regexp_substr", Level(1)),
    FuncDef::fallible("regex_replace_from", |_, _, a, arena| {
        replace_from(a, arena, Preferred)
    })
    .corrects("textregexreplace_from", Level(1)),
    FuncDef::fallible("regex_replace", |_, _, a, arena| {
        replace_any(a, arena, Preferred)
    })
    .corrects("textregexreplace", Level(1)),
    FuncDef::fallible("regex_substring", |_, _, a, _| substring(a, Preferred))
        .nullable()
        .corrects("textregexsubstr", Level(1)),
    FuncDef::fallible("regex_groups", |_, _, a, arena| {
        regexp_match(a, arena, Preferred)
    })
    .nullable()
    .corrects("regexp_match", Level(1)),
    FuncDef::fallible("regex_split", |_, _, a, arena| split(a, arena, Preferred))
        .corrects("regexp_split_to_array", Level(1)),
    FuncDef::fallible("textregexeq", |_, _, a, _| is_match(a, false, First))
        .negated_by("textregexne"),
    FuncDef::fallible("textregexne", |_, _, a, _| is_no_match(a, false, First))
        .negated_by("textregexeq"),
    FuncDef::fallible("texticregexeq", |_, _, a, _| is_match(a, true, First))
        .negated_by("texticregexne"),
    FuncDef::fallible("texticregexne", |_, _, a, _| is_no_match(a, true, First))
        .negated_by("texticregexeq"),
    FuncDef::fallible("regexp_like", |_, _, a, _| regexp_like(a, First)),
    FuncDef::fallible("regexp_count", |_, _, a, _| regexp_count(a, First)),
    FuncDef::fallible("regexp_instr", |_, _, a, _| regexp_instr(a, First)),
    FuncDef::fallible("regexp_substr", |_, _, a, _| regexp_substr(a, First)).nullable(),
    FuncDef::fallible("textregexreplace_from", |_, _, a, arena| {
        replace_from(a, arena, First)
    }),
    FuncDef::fallible("textregexreplace", |_, _, a, arena| {
        replace_any(a, arena, First)
    }),
    FuncDef::fallible("textregexsubstr", |_, _, a, _| substring(a, First)).nullable(),
    FuncDef::fallible("regexp_match", |_, _, a, arena| {
        regexp_match(a, arena, First)
    })
    .nullable(),
    FuncDef::fallible("regexp_split_to_array", |_, _, a, arena| {
        split(a, arena, First)
    }),
];

/// Compiled patterns that a thread keeps: most queries use a few constant ones over many rows.
const CACHED_MAX: usize = 32;
/// How many of them may be large.
const LARGE_CACHED_MAX: usize = 4;
/// The cost of a pattern ([`syntax::cost`]) that is still looked at. Reading one takes 160 times
/// its length in memory, and a microsecond for each of its characters; hardly any that is longer
/// fits into [`PROGRAM_BYTES_MAX`].
const COST_MAX: usize = 512 * 1024;
/// The largest program that a pattern may become.
const PROGRAM_BYTES_MAX: usize = 10 * 1024 * 1024;
/// A program that is larger than this is large: a thread keeps few of them.
const SMALL_PROGRAM_BYTES: usize = 1024 * 1024;
/// Bytes that a search may go through between two questions whether it is still wanted: some
/// milliseconds.
const BYTES_PER_LOOK: usize = 16 * 1024 * 1024;

#[derive(Clone, Copy, PartialEq, Eq, Default)]
struct Flags {
    case_insensitive: bool,
    /// `.` and brackets do not match a newline.
    newline_stops: bool,
    /// `^` and `$` match at newlines.
    newline_anchors: bool,
    expanded: bool,
    literal: bool,
    /// All matches, not the first (only `regexp_replace`).
    global: bool,
}

impl Flags {
    fn parse(text: &str) -> Result<Flags, SqlError> {
        let mut flags = Flags::default();
        for c in text.chars() {
            match c {
                'g' => flags.global = true,
                'i' => flags.case_insensitive = true,
                'c' => flags.case_insensitive = false,
                'm' | 'n' => (flags.newline_stops, flags.newline_anchors) = (true, true),
                's' => (flags.newline_stops, flags.newline_anchors) = (false, false),
                'x' => flags.expanded = true,
                't' => flags.expanded = false,
                'q' => flags.literal = true,
                'b' | 'e' | 'p' | 'w' => {
                    let message =
                        format!("the option \"{c}\" of regular expressions is not supported");
                    return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
                }
                other => {
                    let message = format!("invalid regular expression option: \"{other}\"");
                    return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
                }
            }
        }
        Ok(flags)
    }
}

struct Cached {
    pattern: String,
    flags: Flags,
    rules: Rules,
    compiled: Rc<Pattern>,
    large: bool,
}

thread_local! {
    /// Most recently used first. A memo: it never changes a result.
    static CACHE: RefCell<Vec<Cached>> = const { RefCell::new(Vec::new()) };
}

fn compiled(pattern: &str, flags: Flags, rules: Rules) -> Result<Rc<Pattern>, SqlError> {
    CACHE.with_borrow_mut(|cache| {
        if let Some(at) = cache
            .iter()
            .position(|c| c.flags == flags && c.rules == rules && c.pattern == pattern)
        {
            cache[..=at].rotate_right(1);
        } else {
            let (compiled, large) = compile(pattern, flags, rules)?;
            if large {
                let mut room = LARGE_CACHED_MAX - 1;
                cache.retain(|cached| {
                    let kept = !cached.large || room > 0;
                    room -= usize::from(cached.large && kept);
                    kept
                });
            }
            cache.truncate(CACHED_MAX - 1);
            cache.insert(
                0,
                Cached {
                    pattern: pattern.to_owned(),
                    flags,
                    rules,
                    compiled: Rc::new(compiled),
                    large,
                },
            );
        }
        Ok(cache[0].compiled.clone())
    })
}

/// The compiled pattern, and whether it takes much memory.
fn compile(pattern: &str, mut flags: Flags, rules: Rules) -> Result<(Pattern, bool), SqlError> {
    if syntax::cost(pattern) > COST_MAX {
        return Err(syntax::too_complex());
    }
    let mut pattern = pattern;
    if let Some(rest) = pattern.strip_prefix("***=") {
        (pattern, flags.literal) = (rest, true);
    } else if let Some(rest) = pattern.strip_prefix("***:") {
        pattern = rest;
    }
    if let Some((letters, rest)) = syntax::embedded_options(pattern) {
        let embedded = Flags::parse(letters)?;
        flags.case_insensitive =
            embedded.case_insensitive || (flags.case_insensitive && !letters.contains('c'));
        flags.newline_stops |= embedded.newline_stops;
        flags.newline_anchors |= embedded.newline_anchors;
        flags.expanded |= embedded.expanded;
        flags.literal |= embedded.literal;
        pattern = rest;
    }
    let build = |program_bytes_max| match rules {
        Preferred if !flags.literal => Pattern::new(pattern, flags, program_bytes_max),
        First | Preferred => as_written(pattern, flags, program_bytes_max),
    };
    // Try the small limit first, unless the pattern is surely large. If that fails, the program is
    // built again.
    if pattern.len() < SMALL_PROGRAM_BYTES / 32
        && let Ok(compiled) = build(SMALL_PROGRAM_BYTES)
    {
        return Ok((compiled, false));
    }
    Ok((build(PROGRAM_BYTES_MAX)?, true))
}

/// A pattern that crate `regex` alone reads and searches.
fn as_written(pattern: &str, flags: Flags, program_bytes_max: usize) -> Result<Pattern, SqlError> {
    let translated = if flags.literal {
        ::regex::escape(pattern)
    } else {
        syntax::translate(pattern)?
    };
    let regex = RegexBuilder::new(&translated)
        .case_insensitive(flags.case_insensitive)
        .dot_matches_new_line(!flags.newline_stops)
        .multi_line(flags.newline_anchors)
        .ignore_whitespace(flags.expanded)
        .size_limit(program_bytes_max)
        .build();
    match regex {
        Ok(regex) => Ok(Pattern::of(regex)),
        Err(error) => Err(syntax::invalid(syntax::reason(&error.to_string()))),
    }
}

/// Calls `f` with the pattern `a[1]`, compiled with the flags in `a[at]` if there are that many
/// arguments.
fn with_regex<'a>(
    a: &[Datum<'a>],
    at: usize,
    rules: Rules,
    f: impl FnOnce(&Pattern, Flags) -> EvalResult<'a>,
) -> EvalResult<'a> {
    let flags = match a.get(at) {
        Some(text) => Flags::parse(text.unwrap_str())?,
        None => Flags::default(),
    };
    let pattern = Flags {
        global: false,
        ..flags
    };
    let regex = compiled(a[1].unwrap_str(), pattern, rules)?;
    effort(a[0].unwrap_str().len())?;
    f(&regex, flags)
}

fn matches(a: &[Datum<'_>], case_insensitive: bool, rules: Rules) -> Result<bool, SqlError> {
    let flags = Flags {
        case_insensitive,
        ..Flags::default()
    };
    let regex = compiled(a[1].unwrap_str(), flags, rules)?;
    effort(a[0].unwrap_str().len())?;
    regex.is_match(a[0].unwrap_str())
}

/// `like_regex` of a JSON path.
pub(crate) fn like_regex(
    text: &str,
    pattern: &str,
    flags: repr::json::path::RegexFlags,
) -> Result<bool, SqlError> {
    let flags = Flags {
        case_insensitive: flags.ignore_case,
        newline_stops: !flags.dot_all,
        newline_anchors: flags.multi_line,
        expanded: false,
        literal: flags.quoted,
        global: false,
    };
    let regex = compiled(pattern, flags, Preferred)?;
    effort(text.len())?;
    regex.is_match(text)
}

fn is_match<'a>(a: &[Datum<'a>], case_insensitive: bool, rules: Rules) -> EvalResult<'a> {
    Ok(Datum::Bool(matches(a, case_insensitive, rules)?))
}

fn is_no_match<'a>(a: &[Datum<'a>], case_insensitive: bool, rules: Rules) -> EvalResult<'a> {
    Ok(Datum::Bool(!matches(a, case_insensitive, rules)?))
}

fn regexp_like<'a>(a: &[Datum<'a>], rules: Rules) -> EvalResult<'a> {
    with_regex(a, 2, rules, |re, flags| {
        if rules == Preferred {
            not_global(flags, "regexp_like")?;
        }
        Ok(Datum::Bool(re.is_match(a[0].unwrap_str())?))
    })
}

/// Looks whether many searches, of which each may go to the end of the text whatever it finds, are
/// still wanted.
#[derive(Default)]
struct CancelCheckCounter {
    searched: usize,
}

impl CancelCheckCounter {
    /// Call before searching a text of length `bytes`.
    fn search(&mut self, bytes: usize) -> Result<(), SqlError> {
        self.searched += bytes;
        if self.searched > BYTES_PER_LOOK {
            self.searched = 0;
            wanted()?;
        }
        Ok(())
    }
}

/// The matches from a byte of the text on. After an empty match the search goes on one character
/// later.
struct Matches<'r, 't> {
    search: Search<'r, 't>,
    text: &'t str,
    from: Option<usize>,
    looks: CancelCheckCounter,
}

impl<'r, 't> Matches<'r, 't> {
    fn new(regex: &'r Pattern, text: &'t str, from: Option<usize>) -> Self {
        Matches {
            search: regex.search(text),
            text,
            from,
            looks: CancelCheckCounter::default(),
        }
    }

    /// # Errors
    /// The search is not wanted any more.
    fn next(&mut self) -> Result<Option<Found<'t>>, SqlError> {
        let Some(from) = self.from.take() else {
            return Ok(None);
        };
        self.looks.search(self.text.len() - from)?;
        let Some(found) = self.search.find(from)? else {
            return Ok(None);
        };
        let (start, end) = found.whole();
        self.from = if start < end {
            Some(end)
        } else {
            (self.text[end..].chars().next()).map(|c| end + c.len_utf8())
        };
        Ok(Some(found))
    }

    /// The match after `skipped` others.
    fn nth(mut self, skipped: usize) -> Result<Option<Found<'t>>, SqlError> {
        for _ in 0..skipped {
            if self.next()?.is_none() {
                return Ok(None);
            }
        }
        self.next()
    }
}

/// The byte at which the character of this number (from 1) begins; `None` if it is beyond the end.
fn start_byte(text: &str, start: i32) -> Result<Option<usize>, SqlError> {
    let skipped = parameter("start", start, 1)? - 1;
    let mut bytes = text.char_indices().map(|(at, _)| at).chain([text.len()]);
    Ok(bytes.nth(skipped))
}

/// A parameter that is at least so large.
fn parameter(name: &str, value: i32, least: i32) -> Result<usize, SqlError> {
    usize::try_from(value)
        .ok()
        .filter(|_| value >= least)
        .ok_or_else(|| {
            let message = format!("invalid value for parameter \"{name}\": {value}");
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
        })
}

fn not_global(flags: Flags, function: &str) -> Result<(), SqlError> {
    if flags.global {
        Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("{function}() does not support the \"global\" option"),
        ))
    } else {
        Ok(())
    }
}

/// An optional int4 argument.
fn int_argument(a: &[Datum<'_>], at: usize, otherwise: i32) -> i32 {
    a.get(at).map_or(otherwise, |d| d.unwrap_int32())
}

/// `regexp_count(text, pattern [, start [, flags]])`.
fn regexp_count<'a>(a: &[Datum<'a>], rules: Rules) -> EvalResult<'a> {
    let text = a[0].unwrap_str();
    let from = start_byte(text, int_argument(a, 2, 1))?;
    with_regex(a, 3, rules, |re, flags| {
        not_global(flags, "regexp_count")?;
        let mut matches = Matches::new(re, text, from);
        let mut count = 0;
        while matches.next()?.is_some() {
            count += 1;
        }
        Ok(Datum::Int32(count))
    })
}

/// `regexp_instr(text, pattern [, start [, n [, endoption [, flags [, group]]]]])`: where the n-th
/// match begins or ends; 0 if nowhere.
fn regexp_instr<'a>(a: &[Datum<'a>], rules: Rules) -> EvalResult<'a> {
    let text = a[0].unwrap_str();
    let from = start_byte(text, int_argument(a, 2, 1))?;
    let n = parameter("n", int_argument(a, 3, 1), 1)?;
    let end = int_argument(a, 4, 0);
    if !matches!(end, 0 | 1) {
        parameter("endoption", end, i32::MAX)?;
    }
    let group = parameter("subexpr", int_argument(a, 6, 0), 0)?;
    with_regex(a, 5, rules, |re, flags| {
        not_global(flags, "regexp_instr")?;
        let found = Matches::new(re, text, from).nth(n - 1)?;
        let place = found.and_then(|found| found.place(group));
        let at = place.map(|place| if end == 1 { place.1 } else { place.0 });
        Ok(Datum::Int32(
            at.map_or(0, |at| text[..at].chars().count() as i32 + 1),
        ))
    })
}

/// `regexp_substr(text, pattern [, start [, n [, flags [, group]]]])`: the n-th match or a group of
/// it.
fn regexp_substr<'a>(a: &[Datum<'a>], rules: Rules) -> EvalResult<'a> {
    let text = a[0].unwrap_str();
    let from = start_byte(text, int_argument(a, 2, 1))?;
    let n = parameter("n", int_argument(a, 3, 1), 1)?;
    let group = parameter("subexpr", int_argument(a, 5, 0), 0)?;
    with_regex(a, 4, rules, |re, flags| {
        not_global(flags, "regexp_substr")?;
        let found = Matches::new(re, text, from).nth(n - 1)?;
        let found = found.and_then(|found| found.group(group));
        Ok(found.map_or(Datum::Null, Datum::String))
    })
}

/// The rows of `regexp_matches(text, pattern [, flags])`: the groups of each match, or the whole
/// match if there are none.
pub(crate) fn regexp_matches(a: &[Datum<'_>], rules: Rules) -> Result<Vec<Row>, SqlError> {
    let flags = match a.get(2) {
        Some(text) => Flags::parse(text.unwrap_str())?,
        None => Flags::default(),
    };
    let pattern = Flags {
        global: false,
        ..flags
    };
    let regex = compiled(a[1].unwrap_str(), pattern, rules)?;
    let mut matches = Matches::new(&regex, a[0].unwrap_str(), Some(0));
    let mut packer = RowPacker::new();
    let (mut rows, mut bytes) = (vec![], 0);
    while let Some(captures) = matches.next()? {
        packer.push_list(&groups(&captures)?);
        rows.push(packer.finish_row());
        bytes += rows.last().map_or(0, Row::byte_len);
        check_elements(rows.len(), bytes)?;
        if !flags.global {
            break;
        }
    }
    Ok(rows)
}

/// The groups of a match, or the whole match if there are none. They may lie in each other:
/// together they can be much longer than the text.
fn groups<'t>(found: &Found<'t>) -> Result<Vec<Datum<'t>>, SqlError> {
    let first = usize::from(found.len() > 1);
    let groups = (first..found.len()).map(|i| found.group(i));
    let bytes = groups.clone().flatten().map(str::len).sum();
    check_elements(found.len(), bytes)?;
    Ok(groups.map(Datum::from).collect())
}

/// `substring(text from pattern)`: the first group if there is one, else the whole match.
pub(super) fn substring<'a>(a: &[Datum<'a>], rules: Rules) -> EvalResult<'a> {
    with_regex(a, 2, rules, |re, _| {
        let group = usize::from(re.groups() > 0);
        let found = re.search(a[0].unwrap_str()).find(0)?;
        let found = found.and_then(|found| found.group(group));
        Ok(found.map_or(Datum::Null, Datum::String))
    })
}

/// The groups of the first match, or the whole match if the pattern has no groups; NULL without a
/// match.
fn regexp_match<'a>(a: &[Datum<'a>], arena: &'a RowArena, rules: Rules) -> EvalResult<'a> {
    with_regex(a, 2, rules, |re, flags| {
        if flags.global {
            let mut error = SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                "regexp_match() does not support the \"global\" option",
            );
            error.hint = Some("Use the regexp_matches function instead.".to_owned());
            return Err(error);
        }
        let Some(found) = re.search(a[0].unwrap_str()).find(0)? else {
            return Ok(Datum::Null);
        };
        let groups = groups(&found)?;
        Ok(arena.make_datum(|packer| packer.push_list(groups.iter())))
    })
}

/// `regexp_split_to_array(text, pattern [, flags])`
fn split<'a>(a: &[Datum<'a>], arena: &'a RowArena, rules: Rules) -> EvalResult<'a> {
    with_regex(a, 2, rules, |re, flags| {
        if rules == Preferred {
            not_global(flags, "regexp_split_to_array")?;
        }
        let text = a[0].unwrap_str();
        let mut parts = Vec::new();
        let mut from = 0;
        let mut matches = Matches::new(re, text, Some(0));
        while let Some(found) = matches.next()? {
            check_elements(parts.len(), text.len())?;
            let (start, end) = found.whole();
            // An empty match at the end, or right after the previous match, separates nothing.
            if start == end && (start >= text.len() || start == from) {
                continue;
            }
            parts.push(Datum::String(&text[from..start]));
            from = end;
        }
        parts.push(Datum::String(&text[from..]));
        Ok(arena.make_datum(|packer| packer.push_list(parts.iter())))
    })
}

/// `regexp_replace(text, pattern, replacement [, flags])`.
fn replace_any<'a>(a: &[Datum<'a>], arena: &'a RowArena, rules: Rules) -> EvalResult<'a> {
    with_regex(a, 3, rules, |re, flags| {
        let n = if flags.global { 0 } else { 1 };
        replace(re, a[0].unwrap_str(), Some(0), n, a[2].unwrap_str(), arena)
    })
}

/// `regexp_replace(text, pattern, replacement, start [, n [, flags]])`; n = 0 replaces all matches.
fn replace_from<'a>(a: &[Datum<'a>], arena: &'a RowArena, rules: Rules) -> EvalResult<'a> {
    let text = a[0].unwrap_str();
    let from = start_byte(text, int_argument(a, 3, 1))?;
    let n = parameter("n", int_argument(a, 4, 1), 0)?;
    with_regex(a, 5, rules, |re, _| {
        replace(re, text, from, n, a[2].unwrap_str(), arena)
    })
}

/// The text with the n-th match, or all for 0, replaced.
fn replace<'a>(
    regex: &Pattern,
    text: &'a str,
    from: Option<usize>,
    n: usize,
    replacement: &str,
    arena: &'a RowArena,
) -> EvalResult<'a> {
    let (skipped, limit) = match n.checked_sub(1) {
        Some(skipped) => (skipped, 1),
        None => (0, usize::MAX),
    };
    let mut replaced = String::new();
    let mut copied = 0;
    let mut matches = Matches::new(regex, text, from);
    for number in 0..skipped.saturating_add(limit) {
        let Some(found) = matches.next()? else {
            break;
        };
        if number < skipped {
            continue;
        }
        let (start, end) = found.whole();
        replaced.push_str(&text[copied..start]);
        push_replacement(&mut replaced, replacement, &found)?;
        copied = end;
    }
    replaced.push_str(&text[copied..]);
    Ok(Datum::String(arena.push_string(replaced)))
}

/// Appends the replacement: `\1` to `\9` are groups, `\&` the whole match, `\\` a backslash.
fn push_replacement(
    out: &mut String,
    replacement: &str,
    found: &Found<'_>,
) -> Result<(), SqlError> {
    let mut rest = replacement;
    while let Some(at) = rest.find('\\') {
        let (plain, escape) = rest.split_at(at);
        let mut chars = escape.chars();
        chars.next();
        let escaped = chars.next();
        rest = chars.as_str();
        let part = match escaped {
            Some('&') => found.group(0).unwrap_or_default(),
            Some('\\') | None => "\\",
            Some(digit @ '1'..='9') => {
                let group = found.group(digit as usize - '0' as usize);
                group.unwrap_or_default()
            }
            // Any other escaped character stays as it is written.
            Some(other) => &escape[..1 + other.len_utf8()],
        };
        // The escape itself takes time, too.
        effort(plain.len() + part.len() + 8)?;
        check_length(out.len() + plain.len() + part.len())?;
        out.push_str(plain);
        out.push_str(part);
    }
    check_length(out.len() + rest.len())?;
    out.push_str(rest);
    Ok(())
}
