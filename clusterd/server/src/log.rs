//! How values are written to the log.
//!
//! Many come from others: names of tables, addresses of clients, errors of other nodes. Each stays
//! in its line and is cut if it is long, so that nobody can forge a line, send commands to a
//! terminal that shows the log, or fill the disk with one message.

mod filter;

pub use filter::filter;

use std::fmt::{self, Debug, Write};
use tracing::field::{Field, Visit};
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::Writer;

/// Longest value in characters.
const VALUE_CHARS_MAX: usize = 2_000;

/// Writes `message name=value name=value`.
pub struct Fields;

impl<'w> FormatFields<'w> for Fields {
    fn format_fields<R: RecordFields>(&self, writer: Writer<'w>, fields: R) -> fmt::Result {
        let mut line = Line {
            writer,
            is_empty: true,
            written: Ok(()),
        };
        fields.record(&mut line);
        line.written
    }
}

struct Line<'w> {
    writer: Writer<'w>,
    is_empty: bool,
    written: fmt::Result,
}

impl Line<'_> {
    fn write(&mut self, name: &str, value: &dyn Debug) -> fmt::Result {
        if !std::mem::take(&mut self.is_empty) {
            self.writer.write_char(' ')?;
        }
        match (name, self.writer.has_ansi_escapes()) {
            ("message", _) => {}
            // The name in italics.
            (name, true) => write!(self.writer, "\x1b[3m{name}\x1b[0m=")?,
            (name, false) => write!(self.writer, "{name}=")?,
        }
        in_one_line(&mut self.writer, value)
    }
}

impl Visit for Line<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        if self.written.is_ok() {
            self.written = self.write(field.name(), value);
        }
    }
}

/// Text from others, as it may be printed.
pub fn printable(text: &str) -> String {
    let mut printable = String::new();
    // Writing to a string does not fail.
    let _ = in_one_line(&mut printable, &format_args!("{text}"));
    printable
}

fn in_one_line(to: &mut dyn Write, value: &dyn Debug) -> fmt::Result {
    let mut value_writer = Escaped {
        to,
        left: VALUE_CHARS_MAX,
        written: Ok(()),
    };
    // An error ends the value early.
    let _ = write!(value_writer, "{value:?}");
    value_writer.written
}

/// Passes text on until there is too much, without characters that control how it is shown.
struct Escaped<'a> {
    to: &'a mut dyn Write,
    left: usize,
    written: fmt::Result,
}

impl Escaped<'_> {
    fn write(&mut self, char: char) -> fmt::Result {
        if is_control(char) {
            write!(self.to, "{}", char.escape_default())
        } else {
            self.to.write_char(char)
        }
    }
}

impl Write for Escaped<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for char in text.chars() {
            if self.left == 0 {
                self.written = self.to.write_str("...");
                return Err(fmt::Error);
            }
            self.left -= 1;
            self.written = self.write(char);
            self.written?;
        }
        Ok(())
    }
}

/// Control characters, ends of lines, and those that reverse the direction of text.
fn is_control(char: char) -> bool {
    char.is_control()
        || matches!(char, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{200e}' | '\u{200f}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_from_others_stay_in_their_line() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let log = tracing_subscriber::fmt()
            .with_ansi(false)
            .fmt_fields(Fields)
            .with_writer(std::fs::File::create(&path).unwrap())
            .finish();
        tracing::subscriber::with_default(log, || {
            let forged = "x\n2026-01-01 ERROR all is lost \x1b[2J\u{202e}ä";
            tracing::warn!(address = %forged, count = 7, text = "a\nb", "refused {forged}");
            tracing::warn!(name = %"y".repeat(10_000_000), "long");
        });
        let log = std::fs::read_to_string(path).unwrap();
        let lines: Vec<&str> = log.lines().collect();
        assert_eq!(lines.len(), 2, "{log}");
        let escaped = r"x\n2026-01-01 ERROR all is lost \u{1b}[2J\u{202e}ä";
        let wanted = format!(r#"refused {escaped} address={escaped} count=7 text="a\nb""#);
        assert!(lines[0].ends_with(&wanted), "{}", lines[0]);
        assert!(lines[1].ends_with("yyy..."), "{}", lines[1].len());
        assert!(lines[1].len() < VALUE_CHARS_MAX + 200);
    }
}
