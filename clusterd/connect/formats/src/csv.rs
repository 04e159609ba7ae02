//! One record of CSV, with the quoting of RFC 4180.

use repr::{Datum, RowArena};

use crate::Error;

pub(crate) fn check_delimiter(delimiter: u8) -> Result<(), Error> {
    if delimiter.is_ascii() && !matches!(delimiter, 0 | b'"' | b'\r' | b'\n') {
        Ok(())
    } else {
        Err(Error::new(
            "the CSV delimiter must be an ASCII character other than a quote or a line break",
        ))
    }
}

/// The `count` fields of a record. An empty field is an empty string.
pub(crate) fn read<'a>(
    text: &'a str,
    delimiter: u8,
    count: usize,
    arena: &'a RowArena,
) -> Result<Vec<Datum<'a>>, Error> {
    let delimiter = char::from(delimiter);
    let mut fields = Vec::with_capacity(count);
    let mut rest = text;
    loop {
        let (field, behind) = match rest.strip_prefix('"') {
            Some(inside) => quoted(inside, arena)?,
            None => rest.split_at(rest.find([delimiter, '\r', '\n']).unwrap_or(rest.len())),
        };
        fields.push(Datum::String(field));
        rest = match behind.strip_prefix(delimiter) {
            Some(_) if fields.len() == count => {
                return Err(Error::new(format!(
                    "the CSV record has more than {count} fields"
                )));
            }
            Some(next) => next,
            None if matches!(behind, "" | "\n" | "\r\n" | "\r") => break,
            None if behind.starts_with(['\r', '\n']) => {
                return Err(Error::new("the message has more than one CSV record"));
            }
            None => return Err(Error::new("a CSV field goes on after its closing quote")),
        };
    }
    match fields.len() {
        found if found == count => Ok(fields),
        found => Err(Error::new(format!(
            "the CSV record has {found} of {count} fields"
        ))),
    }
}

/// A field from behind its opening quote, and what follows its closing quote.
fn quoted<'a>(text: &'a str, arena: &'a RowArena) -> Result<(&'a str, &'a str), Error> {
    let mut from = 0;
    loop {
        let quote = text[from..].find('"');
        let end = from + quote.ok_or_else(|| Error::new("a CSV field has no closing quote"))?;
        let (field, behind) = (&text[..end], &text[end + 1..]);
        match (behind.starts_with('"'), from) {
            (true, _) => from = end + 2,
            (false, 0) => return Ok((field, behind)),
            (false, _) => return Ok((arena.push_string(field.replace("\"\"", "\"")), behind)),
        }
    }
}
