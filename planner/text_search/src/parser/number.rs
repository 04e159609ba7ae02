//! Recognizes numbers and versions.

use super::{Match, Text, TokenKind};

/// A number whose sign is before `at`.
pub(super) fn signed(text: &Text<'_>, at: usize) -> Option<Match> {
    let end = text.skip_some(at, u8::is_ascii_digit)?;
    match fraction(text, end) {
        // A version has no sign.
        Some((TokenKind::Version, _)) => Some((TokenKind::Blank, at)),
        Some(number) => Some(number),
        None => Some(with_exponent(text, (TokenKind::Integer, end))),
    }
}

/// The rest of a decimal number or of a version, from its first point on.
pub(super) fn fraction(text: &Text<'_>, at: usize) -> Option<Match> {
    let group = |at: &usize| {
        (text.byte(*at) == b'.').then(|| text.skip_some(at + 1, u8::is_ascii_digit))?
    };
    let end = group(&at)?;
    Some(match std::iter::successors(group(&end), group).last() {
        Some(end) => (TokenKind::Version, end),
        None => with_exponent(text, (TokenKind::Decimal, end)),
    })
}

fn with_exponent(text: &Text<'_>, number: Match) -> Match {
    exponent(text, number.1).map_or(number, |end| (TokenKind::Scientific, end))
}

/// `e7`, `E-7`.
pub(super) fn exponent(text: &Text<'_>, at: usize) -> Option<usize> {
    matches!(text.byte(at), b'e' | b'E').then_some(())?;
    let sign = usize::from(matches!(text.byte(at + 1), b'+' | b'-'));
    text.skip_some(at + 1 + sign, u8::is_ascii_digit)
}
