//! The text as the recognizers read it.

use std::cell::Cell;

/// A text that counts how many of its bytes were read.
pub(super) struct Text<'a> {
    text: &'a str,
    reads: Cell<usize>,
}

impl<'a> Text<'a> {
    pub fn new(text: &'a str) -> Text<'a> {
        Text {
            text,
            reads: Cell::new(0),
        }
    }

    pub fn len(&self) -> usize {
        self.text.len()
    }

    pub fn reads(&self) -> usize {
        self.reads.get()
    }

    pub fn slice(&self, start: usize, end: usize) -> &'a str {
        &self.text[start..end]
    }

    #[inline]
    fn count(&self, bytes: usize) -> usize {
        self.reads.update(|reads| reads + bytes + 1);
        bytes
    }

    /// Zero at the end, which no text contains.
    #[inline]
    pub fn byte(&self, at: usize) -> u8 {
        self.count(0);
        self.text.as_bytes().get(at).copied().unwrap_or(0)
    }

    #[inline]
    pub fn char(&self, at: usize) -> Option<char> {
        self.count(0);
        self.text.get(at..)?.chars().next()
    }

    pub fn has(&self, at: usize, expected: &str) -> bool {
        self.text[at..].starts_with(expected)
    }

    /// The end of the characters from `at` on that pass the test.
    #[inline]
    pub fn skip(&self, at: usize, mut test: impl FnMut(char) -> bool) -> usize {
        let rest = &self.text[at..];
        at + self.count(rest.find(|c| !test(c)).unwrap_or(rest.len()))
    }

    /// As [`Text::skip`], for a test that only ASCII characters pass.
    #[inline]
    pub fn skip_ascii(&self, at: usize, test: impl Fn(&u8) -> bool) -> usize {
        at + self.count(
            self.text.as_bytes()[at..]
                .iter()
                .take_while(|byte| test(byte))
                .count(),
        )
    }

    /// As [`Text::skip_ascii`]; `None` if the first character does not pass.
    #[inline]
    pub fn skip_some(&self, at: usize, test: impl Fn(&u8) -> bool) -> Option<usize> {
        Some(self.skip_ascii(at, test)).filter(|end| *end > at)
    }

    /// The end of the first occurrence of `needle` from `at` on.
    pub fn skip_past(&self, at: usize, needle: &str) -> Option<usize> {
        let found = self.text[at..].find(needle);
        self.count(found.unwrap_or(self.text.len() - at));
        Some(at + found? + needle.len())
    }
}
