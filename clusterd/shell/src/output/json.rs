//! Rows as JSON Lines. Numbers, booleans and JSON keep their kind; all other values are strings.

use super::text::is_control;
use crate::connection::{Column, Row};
use std::io::{self, Write};

const BOOL: u32 = 16;
const JSON: u32 = 114;
const JSONB: u32 = 3802;

pub fn write_row(writer: &mut dyn Write, columns: &[Column], row: &Row) -> io::Result<()> {
    writer.write_all(b"{")?;
    for (index, (column, value)) in columns.iter().zip(row).enumerate() {
        if index > 0 {
            writer.write_all(b",")?;
        }
        write_json(writer, &serde_json::to_string(&column.name)?)?;
        writer.write_all(b":")?;
        match (column.type_oid, value.as_deref()) {
            (_, None) => writer.write_all(b"null")?,
            (BOOL, Some(text)) => write!(writer, "{}", text == "t")?,
            (JSON | JSONB, Some(text)) => write_json(writer, text)?,
            // JSON has no NaN and no Infinity.
            (_, Some(text)) if column.is_number() && !text.contains(['N', 'I']) => {
                write_json(writer, text)?;
            }
            (_, Some(text)) => write_json(writer, &serde_json::to_string(text)?)?,
        }
    }
    writer.write_all(b"}\n")
}

/// Writes valid JSON on one line, and without control characters. Line breaks and tabs can only be
/// between its tokens, and the other control characters only in its strings.
fn write_json(writer: &mut dyn Write, json: &str) -> io::Result<()> {
    for piece in json.split_inclusive(is_control) {
        let text = piece.strip_suffix(is_control).unwrap_or(piece);
        writer.write_all(text.as_bytes())?;
        match piece[text.len()..].chars().next() {
            None => {}
            Some('\n' | '\r' | '\t') => writer.write_all(b" ")?,
            Some(char) => write!(writer, "\\u{:04x}", u32::from(char))?,
        }
    }
    Ok(())
}
