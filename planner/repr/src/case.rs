//! Lower and upper case, as the functions `lower` and `upper` make them and the type `citext` compares by.
//!
//! The mapping is that of Unicode 17, whatever the toolchain knows. Stored keys are ordered by it, and nodes
//! of different releases must agree on whether a commit violates a unique constraint.

use std::cmp::Ordering;

/// Whether the character has had another case only since Unicode 18.
fn has_newer_case(c: char) -> bool {
    matches!(
        c,
        '\u{277}'
            | '\u{27c}'
            | '\u{a7dd}'
            | '\u{a7e2}'
            | '\u{ab4b}'
            | '\u{ab4c}'
            | '\u{ab6c}'
            | '\u{ab6d}'
            | '\u{1df40}'..='\u{1df7f}'
    )
}

/// The character that `c` is mapped to, or `c` itself if that would be several.
#[inline]
fn single(c: char, mut mapped: impl Iterator<Item = char>) -> char {
    match (mapped.next(), mapped.next()) {
        (Some(other), None) if !has_newer_case(c) => other,
        _ => c,
    }
}

/// The lower case of one character, unless that would be several.
pub fn lower_char(c: char) -> char {
    single(c, c.to_lowercase())
}

/// The upper case of one character, unless that would be several.
pub fn upper_char(c: char) -> char {
    single(c, c.to_uppercase())
}

/// The text in lower case.
pub fn lower(s: &str) -> String {
    if s.is_ascii() {
        s.to_ascii_lowercase()
    } else {
        s.chars().map(lower_char).collect()
    }
}

/// Compares the lower cases of two texts.
#[inline(never)]
pub(crate) fn cmp_lower(a: &str, b: &str) -> Ordering {
    a.chars().map(lower_char).cmp(b.chars().map(lower_char))
}
