//! Line ends of COPY FROM: newline, carriage return, or both. The first line determines which. Any
//! other line end must be escaped or quoted. Accepting it silently could split values or merge rows
//! (PostgreSQL 15, COPY, "File Formats").

use planner::plans::CopyFormat;
use repr::{SqlError, SqlState};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Style {
    Newline,
    Return,
    ReturnNewline,
}

/// The kind of line end in this data, once the first line has ended.
#[derive(Clone, Copy, Debug, Default)]
pub struct LineEnds {
    style: Option<Style>,
    /// Each line may have another kind.
    is_mixed: bool,
}

/// The meaning of a `\n` or `\r` that is neither escaped nor quoted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    /// A line end of this many bytes.
    End(usize),
    /// The result depends on the next byte, which has not arrived yet.
    Unknown,
    Stray(Stray),
}

/// A line end that differs from the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stray {
    Newline,
    Return,
}

impl LineEnds {
    pub fn mixed() -> LineEnds {
        LineEnds {
            style: None,
            is_mixed: true,
        }
    }

    /// `complete`: no data follows after `bytes`.
    pub fn look(&mut self, bytes: &[u8], at: usize, complete: bool) -> Found {
        let (style, length) = match (bytes[at], self.style) {
            (b'\n', None | Some(Style::Newline)) => (Style::Newline, 1),
            (b'\n', Some(Style::Return | Style::ReturnNewline)) => {
                return Found::Stray(Stray::Newline);
            }
            (_, Some(Style::Newline)) => return Found::Stray(Stray::Return),
            (_, Some(Style::Return)) => (Style::Return, 1),
            (_, None | Some(Style::ReturnNewline)) => match bytes.get(at + 1) {
                Some(b'\n') => (Style::ReturnNewline, 2),
                None if !complete => return Found::Unknown,
                _ if self.style.is_some() => return Found::Stray(Stray::Return),
                _ => (Style::Return, 1),
            },
        };
        self.style = (!self.is_mixed).then_some(style);
        Found::End(length)
    }
}

impl Stray {
    /// The error, without a line number.
    pub fn error(self, format: CopyFormat) -> SqlError {
        let (name, escape) = match self {
            Stray::Newline => ("newline", "\\n"),
            Stray::Return => ("carriage return", "\\r"),
        };
        let (how, hint) = match format {
            CopyFormat::Csv => (
                "unquoted",
                format!("Use quoted CSV field to represent {name}."),
            ),
            CopyFormat::Text | CopyFormat::Binary | CopyFormat::Json | CopyFormat::Parquet => {
                ("literal", format!("Use \"{escape}\" to represent {name}."))
            }
        };
        SqlError::new(
            SqlState::BAD_COPY_FILE_FORMAT,
            format!("{how} {name} found in data"),
        )
        .with_hint(hint + " If the lines end in different ways, add the option DETECT.")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The result for each line end of the data, up to the first stray one.
    fn ends(data: &str) -> Vec<Found> {
        let (bytes, mut ends) = (data.as_bytes(), LineEnds::default());
        let (mut found, mut at) = (vec![], 0);
        while let Some(next) = bytes[at..].iter().position(|b| matches!(b, b'\n' | b'\r')) {
            at += next;
            found.push(ends.look(bytes, at, true));
            match found.last() {
                Some(Found::End(length)) => at += length,
                _ => break,
            }
        }
        found
    }

    #[test]
    fn the_first_line_says_how_lines_end() {
        let end = Found::End;
        assert_eq!(ends("a\nb\nc"), [end(1), end(1)]);
        assert_eq!(ends("a\r\nb\r\n"), [end(2), end(2)]);
        assert_eq!(ends("a\rb\r"), [end(1), end(1)]);
        assert_eq!(ends("a\nb\r\n"), [end(1), Found::Stray(Stray::Return)]);
        assert_eq!(ends("a\r\nb\n"), [end(2), Found::Stray(Stray::Newline)]);
        assert_eq!(ends("a\r\nb\rc"), [end(2), Found::Stray(Stray::Return)]);
        assert_eq!(ends("a\rb\n"), [end(1), Found::Stray(Stray::Newline)]);
    }

    #[test]
    fn a_return_at_the_end_of_a_piece_waits_for_the_next() {
        let mut ends = LineEnds::default();
        assert_eq!(ends.look(b"a\r", 1, false), Found::Unknown);
        assert_eq!(ends.look(b"a\r\n", 1, false), Found::End(2));
    }
}
