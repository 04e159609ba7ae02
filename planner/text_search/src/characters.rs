//! The classes of characters that words consist of.

use regex_syntax::hir::{Class, ClassUnicode, HirKind};
use std::sync::LazyLock;

static DIGITS: LazyLock<ClassUnicode> = LazyLock::new(|| class(r"\p{Nd}"));
static MARKS: LazyLock<ClassUnicode> = LazyLock::new(|| class(r"\p{M}"));

fn class(pattern: &str) -> ClassUnicode {
    match regex_syntax::parse(pattern).map(|hir| hir.into_kind()) {
        Ok(HirKind::Class(Class::Unicode(class))) => class,
        other => panic!("{pattern} is not a class: {other:?}"),
    }
}

fn contains(class: &ClassUnicode, c: char) -> bool {
    let at = class.ranges().partition_point(|range| range.end() < c);
    class
        .ranges()
        .get(at)
        .is_some_and(|range| range.start() <= c)
}

/// C libraries count the digits of other scripts as letters.
#[inline]
pub(crate) fn is_letter(c: char) -> bool {
    c.is_alphabetic() || !c.is_ascii() && contains(&DIGITS, c)
}

#[inline]
pub(crate) fn is_letter_or_digit(c: char) -> bool {
    c.is_ascii_digit() || is_letter(c)
}

/// A combining mark continues a word, but cannot begin one.
#[inline]
pub(crate) fn is_mark(c: char) -> bool {
    !c.is_ascii() && contains(&MARKS, c)
}
