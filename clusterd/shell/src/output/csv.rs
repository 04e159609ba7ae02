//! Rows as COPY writes them in CSV: NULL is nothing, and empty text is `""`.

use super::text::{Visible, visible};
use crate::connection::Row;
use std::io::{self, Write};

pub fn write_row(writer: &mut dyn Write, row: &Row, is_terminal: bool) -> io::Result<()> {
    for (index, value) in row.iter().enumerate() {
        if index > 0 {
            writer.write_all(b",")?;
        }
        let text = match value {
            None => continue,
            Some(text) if is_terminal => visible(text, Visible::Lines),
            Some(text) => text.into(),
        };
        // Without quotes, `\.` would end the data of a COPY.
        if matches!(&*text, "" | "\\.") || text.contains([',', '"', '\n', '\r']) {
            write!(writer, "\"{}\"", text.replace('"', "\"\""))?;
        } else {
            writer.write_all(text.as_bytes())?;
        }
    }
    writer.write_all(b"\n")
}
