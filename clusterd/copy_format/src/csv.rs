//! Reading and writing records in CSV format.

use super::adjustments::Adjustment;
use super::line_end::{Found, LineEnds, Stray};
use planner::plans::CopyOptions;
use repr::error::Result;
use repr::short_bytes::find_either;
use repr::{SqlError, SqlState};

/// A field of a CSV record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field {
    pub value: String,
    pub quoted: bool,
}

/// State of the search for the end of a record. It is kept between calls, so that no byte is
/// searched twice when data arrives in pieces.
#[derive(Clone, Copy, Debug, Default)]
pub struct RecordScan {
    /// Offset of the first byte that has not been searched.
    at: usize,
    quoted: bool,
    /// With a delimiter, a quote within unquoted text is a character, as in `5" disk`.
    delimiter: Option<u8>,
    /// Whether the field has such text so far.
    has_text: bool,
}

impl RecordScan {
    /// For records that [`split_as`] reads leniently.
    pub fn lenient(delimiter: u8) -> RecordScan {
        RecordScan {
            delimiter: Some(delimiter),
            ..RecordScan::default()
        }
    }

    /// Ends a record, and returns its length.
    fn reset(&mut self) -> usize {
        (self.quoted, self.has_text) = (false, false);
        std::mem::take(&mut self.at)
    }

    /// Finds the end of the record that begins at `bytes[0]`. Returns the length of the record
    /// without its line end, and the length of the line end. Returns `None` if the record is
    /// incomplete: the next call must pass the same bytes, followed by more. After a record was
    /// found, the next call must begin at the next record.
    ///
    /// # Errors
    /// If an unquoted line end differs from the earlier ones.
    pub fn end(
        &mut self,
        ends: &mut LineEnds,
        bytes: &[u8],
        quote: u8,
        escape: u8,
        complete: bool,
    ) -> Result<Option<(usize, usize)>, Stray> {
        loop {
            let rest = bytes.get(self.at..).unwrap_or_default();
            if self.quoted {
                self.at += find_either(quote, escape, rest, 0);
            } else if self.delimiter.is_none() {
                self.at += memchr::memchr3(quote, b'\n', b'\r', rest).unwrap_or(rest.len());
            }
            let Some(&b) = bytes.get(self.at) else {
                break;
            };
            let next = bytes.get(self.at + 1);
            if self.quoted {
                if b == escape && escape != quote {
                    // The escaped byte may not have arrived yet.
                    if next.is_none() && !complete {
                        return Ok(None);
                    }
                    self.at += 1;
                } else if b == quote {
                    self.quoted = false;
                }
            } else if b == quote && !self.has_text {
                self.quoted = true;
            } else if matches!(b, b'\n' | b'\r') {
                return match ends.look(bytes, self.at, complete) {
                    Found::End(length) => Ok(Some((self.reset(), length))),
                    Found::Unknown => Ok(None),
                    Found::Stray(stray) => Err(stray),
                };
            } else if let Some(delimiter) = self.delimiter {
                self.has_text = b != delimiter && (self.has_text || b != b' ');
            }
            self.at += 1;
        }
        if !complete || bytes.is_empty() {
            return Ok(None);
        }
        self.reset();
        Ok(Some((bytes.len(), 0)))
    }
}

/// Splits a record into fields.
pub fn split(record: &str, delimiter: u8, quote: u8, escape: u8) -> Result<Vec<Field>> {
    split_as(record, delimiter, quote, escape, None)
}

/// As [`split`], without copies, for the usual record: each field has no quote, or is quoted as a
/// whole and has no escape. Passes each value and whether it is quoted. Returns `None` at the first
/// field that is not like this.
pub fn split_plain<'a>(
    record: &'a str,
    delimiter: u8,
    quote: u8,
    escape: u8,
    mut field: impl FnMut(&'a str, bool),
) -> Option<()> {
    let bytes = record.as_bytes();
    let mut at = 0;
    loop {
        let quoted = bytes.get(at) == Some(&quote);
        let start = at + usize::from(quoted);
        let stop = if quoted { escape } else { delimiter };
        let end = find_either(quote, stop, bytes, start);
        at = end + usize::from(quoted);
        let is_closed = !quoted || bytes.get(end) == Some(&quote);
        if !is_closed || bytes.get(at).is_some_and(|b| *b != delimiter) {
            return None;
        }
        field(record.get(start..end)?, quoted);
        if at == bytes.len() {
            return Some(());
        }
        at += 1;
    }
}

/// As [`split`]. If somebody takes `note` of that, it is lenient: spaces around a field do not
/// count unless they are quoted, and a quote within unquoted text is a character.
pub(super) fn split_as(
    record: &str,
    delimiter: u8,
    quote: u8,
    escape: u8,
    mut note: Option<&mut dyn FnMut(Adjustment)>,
) -> Result<Vec<Field>> {
    let is_lenient = note.is_some();
    let mut note = |adjustment| note.iter_mut().for_each(|note| note(adjustment));
    let bytes = record.as_bytes();
    let mut fields = vec![];
    let mut value = vec![];
    let (mut was_quoted, mut has_text) = (false, false);
    // The length of `value` up to its last quote.
    let mut kept = 0;
    let mut quoted = false;
    let mut at = 0;
    loop {
        match bytes.get(at).copied() {
            None if quoted => {
                return Err(SqlError::new(
                    SqlState::BAD_COPY_FILE_FORMAT,
                    "unterminated CSV quoted field",
                ));
            }
            Some(b) if quoted => {
                let next = bytes.get(at + 1).copied();
                if b == escape && matches!(next, Some(n) if n == quote || n == escape) {
                    value.extend(next);
                    at += 1;
                } else if b == quote {
                    quoted = false;
                    kept = value.len();
                } else {
                    value.push(b);
                }
            }
            Some(b) if is_lenient && was_quoted && b != delimiter && b != b' ' => {
                let message = "text after the closing quote of a CSV field";
                let hint = "A quote inside a quoted field must be doubled, or follow the ESCAPE \
                            character.";
                return Err(SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, message).with_hint(hint));
            }
            Some(b) if b == quote && !has_text => {
                quoted = true;
                was_quoted = true;
            }
            Some(b' ') if is_lenient && value.is_empty() && delimiter != b' ' => {
                note(Adjustment::Spaces)
            }
            Some(b) if b != delimiter => {
                if b == quote {
                    note(Adjustment::LiteralQuote);
                }
                has_text |= is_lenient && b != b' ';
                value.push(b);
            }
            end => {
                while is_lenient && value.len() > kept && value.pop_if(|b| *b == b' ').is_some() {
                    note(Adjustment::Spaces);
                }
                (kept, has_text) = (0, false);
                let text = String::from_utf8(std::mem::take(&mut value)).map_err(|_| {
                    SqlError::new(
                        SqlState::CHARACTER_NOT_IN_REPERTOIRE,
                        "invalid byte sequence for encoding \"UTF8\"",
                    )
                })?;
                fields.push(Field {
                    value: text,
                    quoted: std::mem::take(&mut was_quoted),
                });
                if end.is_none() {
                    return Ok(fields);
                }
            }
        }
        at += 1;
    }
}

/// Writes a value, quoted if necessary or if `force` is set. `only`: it is the only value of its
/// record.
pub fn write(value: &str, options: &CopyOptions, force: bool, only: bool, out: &mut Vec<u8>) {
    let CopyOptions {
        delimiter,
        quote,
        escape,
        ..
    } = *options;
    let special = |b: u8| b == delimiter || b == quote || b == b'\n' || b == b'\r';
    let needs =
        force || value == options.null || value.bytes().any(special) || only && value == "\\.";
    if !needs {
        out.extend_from_slice(value.as_bytes());
        return;
    }
    out.push(quote);
    for b in value.bytes() {
        if b == quote || b == escape {
            out.push(escape);
        }
        out.push(b);
    }
    out.push(quote);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cut(record: &str) -> Vec<(String, bool)> {
        split(record, b',', b'"', b'"')
            .unwrap()
            .into_iter()
            .map(|f| (f.value, f.quoted))
            .collect()
    }

    #[test]
    fn quotes_delimiters_and_empty_fields() {
        let f = |v: &str, q| (v.to_owned(), q);
        assert_eq!(
            cut(r#"a,"b,""c""",,"""#.trim_end_matches('"')),
            [
                f("a", false),
                f("b,\"c\"", true),
                f("", false),
                f("", false)
            ]
        );
        assert_eq!(cut("\"\""), [f("", true)]);
        assert!(split("\"open", b',', b'"', b'"').is_err());
    }

    #[test]
    fn plain_records_are_split_like_all_others() {
        let mut plain = 0;
        for escape in *b"\"\\," {
            for (length, n) in (0..7).flat_map(|l| (0..1 << (2 * l)).map(move |n| (l, n))) {
                let letter = |i: usize| ['é', ',', '"', '\\'][(n >> (2 * i)) & 3_usize];
                let record: String = (0..length).map(letter).collect();
                let mut fields = vec![];
                let add = |value: &str, quoted| {
                    let value = value.to_owned();
                    fields.push(Field { value, quoted });
                };
                if split_plain(&record, b',', b'"', escape, add).is_some() {
                    assert_eq!(split(&record, b',', b'"', escape), Ok(fields), "{record}");
                    plain += usize::from(record.contains('"'));
                }
            }
        }
        assert!(plain > 100);
    }

    #[test]
    fn a_record_may_span_lines() {
        let data = b"a,\"x\ny\"\r\nb,2\n";
        let end = |data: &[u8], complete| {
            let ends = &mut LineEnds::default();
            RecordScan::default().end(ends, data, b'"', b'"', complete)
        };
        assert_eq!(end(data, false), Ok(Some((7, 2))));
        assert_eq!(end(b"a,\"x\n", false), Ok(None));
        assert_eq!(end(b"last", true), Ok(Some((4, 0))));
    }

    /// The records do not depend on how the data is split into pieces.
    #[test]
    fn a_search_that_goes_on_finds_what_one_search_finds() {
        let data: &[u8] = b"a,\"x\ny\"\r\nb,\"\\\"q\r\n\\\\\"\r\n\r\nlast,\"\"";
        for (escape, count) in [(b'"', 3), (b'\\', 4)] {
            let whole = records(data, &[data.len()], escape);
            assert_eq!(whole.len(), count, "{whole:?}");
            for cut in 0..data.len() {
                assert_eq!(records(data, &[cut, data.len()], escape), whole, "{cut}");
            }
            let bytewise: Vec<_> = (1..=data.len()).collect();
            assert_eq!(records(data, &bytewise, escape), whole);
        }
    }

    /// The records of data that arrives in pieces. `arrived`: the end of each piece.
    fn records(data: &[u8], arrived: &[usize], escape: u8) -> Vec<Vec<u8>> {
        let (mut found, mut start) = (vec![], 0);
        let (mut scan, mut ends) = (RecordScan::default(), LineEnds::default());
        for (i, end) in arrived.iter().enumerate() {
            let complete = i + 1 == arrived.len();
            while let Some((length, line_end)) = scan
                .end(&mut ends, &data[start..*end], b'"', escape, complete)
                .expect("lines end alike")
            {
                found.push(data[start..start + length].to_vec());
                start += length + line_end;
            }
        }
        found
    }

    #[test]
    fn a_huge_record_is_searched_once() {
        let (mut scan, ends) = (RecordScan::default(), &mut LineEnds::default());
        let mut data = vec![b'"'];
        for piece in 1..=64 {
            data.resize(piece * 1024, b'x');
            assert_eq!(scan.end(ends, &data, b'"', b'"', false), Ok(None));
            assert_eq!(scan.at, data.len());
        }
        data.extend(b"\"\n");
        let end = scan.end(ends, &data, b'"', b'"', false);
        assert_eq!(end, Ok(Some((64 * 1024 + 1, 1))));
    }
}
