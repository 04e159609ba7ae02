//! Ranges and multiranges as text: `[1,5)`, `empty`, `{[1,2),[4,)}`.

use super::record::{is_blank, take_field, write_field};
use super::{FormatCtx, Rules, parse_datum_by, to_text};
use crate::range::{Cut, Extent, MultirangeRef, RangeRef, extents, make_multirange};
use crate::{Datum, RangeKind, RowArena, SqlError, SqlState, SqlType};
use std::fmt;

const EMPTY: &str = "empty";
const END_OF_INPUT: &str = "Unexpected end of input.";

fn malformed(what: &str, text: &str, detail: &str) -> SqlError {
    let message = format!("malformed {what} literal: \"{text}\"");
    SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message).with_detail(detail)
}

fn after_empty(text: &str) -> Option<&str> {
    let (word, rest) = text.split_at_checked(EMPTY.len())?;
    word.eq_ignore_ascii_case(EMPTY).then_some(rest)
}

/// The text of a bound, if there is one, and the text after it. `None` if it does not end.
fn take_bound(text: &str) -> Option<(Option<String>, &str)> {
    let (bound, rest) = take_field(text, &[',', ')', ']'])?;
    Some(((rest.len() < text.len()).then_some(bound), rest))
}

/// Reads a range. `None`: it is empty.
pub(super) fn parse<'a>(
    kind: RangeKind,
    text: &str,
    ctx: &FormatCtx,
    arena: &'a RowArena,
) -> Result<Option<Extent<'a>>, SqlError> {
    let malformed = |detail| malformed("range", text, detail);
    let start = text.trim_start_matches(is_blank);
    if let Some(rest) = after_empty(start) {
        return match rest.chars().all(is_blank) {
            true => Ok(None),
            false => Err(malformed("Junk after \"empty\" key word.")),
        };
    }
    let rest = start.strip_prefix(['[', '(']);
    let rest = rest.ok_or_else(|| malformed("Missing left parenthesis or bracket."))?;
    let (lower, rest) = take_bound(rest).ok_or_else(|| malformed(END_OF_INPUT))?;
    let rest = rest.strip_prefix(',');
    let rest = rest.ok_or_else(|| malformed("Missing comma after lower bound."))?;
    let (upper, end) = take_bound(rest).ok_or_else(|| malformed(END_OF_INPUT))?;
    let rest = end.strip_prefix([']', ')']);
    if !rest
        .ok_or_else(|| malformed("Too many commas."))?
        .chars()
        .all(is_blank)
    {
        return Err(malformed("Junk after right parenthesis or bracket."));
    }
    let value = |bound: Option<String>| {
        bound.map_or(Ok(Datum::Null), |bound| {
            parse_datum_by(
                Rules::Current,
                &kind.subtype(),
                arena.push_string(bound),
                ctx,
                arena,
            )
        })
    };
    Extent::of_bounds(
        Cut::lower(value(lower)?, start.starts_with('[')),
        Cut::upper(value(upper)?, end.starts_with(']')),
    )
}

pub(super) fn parse_multirange<'a>(
    kind: RangeKind,
    text: &str,
    ctx: &FormatCtx,
    arena: &'a RowArena,
) -> Result<Datum<'a>, SqlError> {
    let malformed = |detail| malformed("multirange", text, detail);
    let expected = |rest: &str, detail| {
        malformed(if rest.is_empty() {
            END_OF_INPUT
        } else {
            detail
        })
    };
    let rest = text.trim_start_matches(is_blank).strip_prefix('{');
    let mut rest = rest
        .ok_or_else(|| malformed("Missing left brace."))?
        .trim_start_matches(is_blank);
    let (mut all, mut has_next) = (vec![], !rest.starts_with('}'));
    while has_next {
        if let Some(after) = after_empty(rest) {
            rest = after;
        } else if rest.starts_with(['[', '(']) {
            let (_, end) = take_field(rest, &[')', ']']).ok_or_else(|| malformed(END_OF_INPUT))?;
            let range;
            (range, rest) = rest.split_at(rest.len() - end.len() + 1);
            all.extend(parse(kind, range, ctx, arena)?);
        } else {
            return Err(expected(rest, "Expected range start."));
        }
        rest = rest.trim_start_matches(is_blank);
        has_next = rest.starts_with(',');
        rest = rest[usize::from(has_next)..].trim_start_matches(is_blank);
    }
    match rest.strip_prefix('}') {
        Some(rest) if rest.chars().all(is_blank) => Ok(make_multirange(all, arena)),
        Some(_) => Err(malformed("Junk after closing right brace.")),
        None => Err(expected(rest, "Expected comma or end of multirange.")),
    }
}

pub(super) fn write(range: RangeRef<'_>, ctx: &FormatCtx, out: &mut dyn fmt::Write) -> fmt::Result {
    match range.extent() {
        Some(extent) => write_extent(extent, ctx, out),
        None => out.write_str(EMPTY),
    }
}

pub(super) fn write_multirange(
    multirange: MultirangeRef<'_>,
    ctx: &FormatCtx,
    out: &mut dyn fmt::Write,
) -> fmt::Result {
    out.write_str("{")?;
    for (index, extent) in extents(Datum::Multirange(multirange)).enumerate() {
        if index > 0 {
            out.write_str(",")?;
        }
        write_extent(extent, ctx, out)?;
    }
    out.write_str("}")
}

fn write_extent(extent: Extent<'_>, ctx: &FormatCtx, out: &mut dyn fmt::Write) -> fmt::Result {
    let write_bound = |cut: Cut<'_>, out: &mut dyn fmt::Write| match cut.value() {
        Datum::Null => Ok(()),
        // The text of a number, a date or a timestamp depends only on the datum.
        value => write_field(&to_text(&SqlType::Unknown, value, ctx), out),
    };
    out.write_str(if extent.includes_lower() { "[" } else { "(" })?;
    write_bound(extent.lower(), out)?;
    out.write_str(",")?;
    write_bound(extent.upper(), out)?;
    out.write_str(if extent.includes_upper() { "]" } else { ")" })
}
