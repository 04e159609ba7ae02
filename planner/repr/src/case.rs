//! Lower case, as the function `lower` makes it and the type `citext` compares by.

use std::cmp::Ordering;

/// The lower case of one character, unless that would be several.
pub fn lower_char(c: char) -> char {
    let mut lower = c.to_lowercase();
    match (lower.next(), lower.next()) {
        (Some(l), None) => l,
        _ => c,
    }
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
