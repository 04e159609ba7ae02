//! Fits text to a terminal, and keeps it from controlling that.

use std::borrow::Cow;
use std::fmt::Write;
use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

/// Which control characters stay as they are.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Visible {
    /// None.
    Line,
    /// Line breaks and tabs.
    Lines,
}

/// Whether a terminal would obey the character, or reorder the text around it.
pub fn is_control(char: char) -> bool {
    char.is_control() || matches!(char, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// `text` with escapes such as `\x1B` in place of control characters.
pub fn visible(text: &str, kept: Visible) -> Cow<'_, str> {
    let is_escaped =
        |char| is_control(char) && (kept == Visible::Line || !matches!(char, '\n' | '\t'));
    if !text.contains(is_escaped) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len());
    for char in text.chars() {
        let written = match u32::from(char) {
            _ if !is_escaped(char) => shown.write_char(char),
            code @ ..0x100 => write!(shown, "\\x{code:02X}"),
            code => write!(shown, "\\u{code:04X}"),
        };
        written.expect("a string grows");
    }
    Cow::Owned(shown)
}

/// A line of at most this width, which ends with an ellipsis if it was cut.
pub fn cropped(line: &str, width: usize) -> String {
    if line.width() <= width {
        return line.to_owned();
    }
    let mut used = 1;
    let fitting = line.chars().take_while(|char| {
        used += char.width().unwrap_or(0);
        used <= width
    });
    fitting.chain(['…']).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_cut_line_shows_that_it_was_cut() {
        let lines = ["123456", "1234567", "12日本語"].map(|line| super::cropped(line, 6));
        assert_eq!(lines, ["123456", "12345…", "12日…"]);
    }
}
