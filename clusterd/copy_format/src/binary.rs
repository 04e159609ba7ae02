//! Finds rows and fields in the binary format (PostgreSQL 15, COPY, "Binary Format").

use repr::{SqlError, SqlState};

const SIGNATURE: [u8; 11] = *b"PGCOPY\n\xff\r\n\0";
/// The signature, no flags, and no extension.
pub const HEADER: [u8; 19] = *b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";
/// Comes instead of the number of fields after the last row.
pub const TRAILER: [u8; 2] = (-1i16).to_be_bytes();
/// Flags from this bit on change how the file must be read.
const CRITICAL_FLAGS: u32 = 16;

fn bad(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, message)
}

/// The length of the header. `None` if it is incomplete; `complete` says that no data follows.
pub fn header(bytes: &[u8], complete: bool) -> Result<Option<usize>, SqlError> {
    let missing = |what: &str| {
        if complete {
            Err(bad(format!("invalid COPY file header ({what})")))
        } else {
            Ok(None)
        }
    };
    let known = bytes.len().min(SIGNATURE.len());
    if bytes[..known] != SIGNATURE[..known] || complete && known < SIGNATURE.len() {
        return Err(bad("COPY file signature not recognized"));
    }
    let Some((flags, rest)) = bytes[known..].split_first_chunk::<4>() else {
        return missing("missing flags");
    };
    let critical = u32::from_be_bytes(*flags) >> CRITICAL_FLAGS;
    if critical & 1 != 0 {
        return Err(bad("invalid COPY file header (WITH OIDS)"));
    }
    if critical != 0 {
        return Err(bad("unrecognized critical flags in COPY file header"));
    }
    let Some((length, rest)) = rest.split_first_chunk::<4>() else {
        return missing("missing length");
    };
    match usize::try_from(i32::from_be_bytes(*length)) {
        Err(_) => Err(bad("invalid COPY file header (missing length)")),
        Ok(length) if length > rest.len() => missing("wrong length"),
        Ok(length) => Ok(Some(HEADER.len() + length)),
    }
}

/// The next element in the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// A row of this many bytes.
    Row(usize),
    /// The end: two bytes, or what is left if they are missing.
    End,
}

/// Data without a sense, and the column in which it was found.
pub type Malformed = (Option<usize>, SqlError);

/// State of the search for the end of a row. It is kept between calls, so that no field is searched
/// twice when data arrives in pieces.
#[derive(Clone, Copy, Debug, Default)]
pub struct RowScan {
    /// Offset of the next field's length.
    at: usize,
    /// Number of fields that are there.
    fields: usize,
}

impl RowScan {
    /// Finds the end of the row that begins at `bytes[0]`. Returns `None` if it is incomplete: the
    /// next call must pass the same bytes, followed by more.
    pub fn next(
        &mut self,
        bytes: &[u8],
        columns: usize,
        complete: bool,
    ) -> Result<Option<Next>, Malformed> {
        let Some(count) = bytes.first_chunk::<2>() else {
            return Ok(complete.then_some(Next::End));
        };
        let count = i16::from_be_bytes(*count);
        if count == -1 {
            return Ok(Some(Next::End));
        }
        if usize::try_from(count) != Ok(columns) {
            let message = format!("row field count is {count}, expected {columns}");
            return Err((None, bad(message)));
        }
        self.at = self.at.max(2);
        while self.fields < columns {
            let column = Some(self.fields);
            let incomplete = || {
                if complete {
                    Err((column, bad("unexpected EOF in COPY data")))
                } else {
                    Ok(None)
                }
            };
            let Some((length, rest)) = bytes[self.at..].split_first_chunk::<4>() else {
                return incomplete();
            };
            let length = match i32::from_be_bytes(*length) {
                -1 => 0,
                length => {
                    usize::try_from(length).map_err(|_| (column, bad("invalid field size")))?
                }
            };
            if length > rest.len() {
                return incomplete();
            }
            self.at += 4 + length;
            self.fields += 1;
        }
        let length = std::mem::take(self).at;
        Ok(Some(Next::Row(length)))
    }
}

/// The fields of a complete row; `None` is NULL.
pub fn fields(row: &[u8]) -> Vec<Option<&[u8]>> {
    let mut fields = vec![];
    let mut rest = row.get(2..).unwrap_or_default();
    while let Some((length, after)) = rest.split_first_chunk::<4>() {
        let length = usize::try_from(i32::from_be_bytes(*length)).ok();
        let (value, next) = after.split_at(length.unwrap_or(0).min(after.len()));
        fields.push(length.map(|_| value));
        rest = next;
    }
    fields
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROW: [u8; 13] = *b"\0\x02\0\0\0\x03abc\xff\xff\xff\xff";

    #[test]
    fn rows_are_found_however_the_data_is_cut() {
        let mut scan = RowScan::default();
        for cut in 0..ROW.len() {
            let found = scan.next(&ROW[..cut], 2, false).unwrap();
            assert_eq!(found, None, "{cut}");
        }
        assert_eq!(scan.next(&ROW, 2, false).unwrap(), Some(Next::Row(13)));
        assert_eq!(fields(&ROW), [Some(&b"abc"[..]), None]);
        assert_eq!(scan.next(&TRAILER, 2, false).unwrap(), Some(Next::End));
        // PostgreSQL accepts data without the trailer, and with half of it.
        assert_eq!(scan.next(&[], 2, true).unwrap(), Some(Next::End));
        assert_eq!(scan.next(&[0], 2, true).unwrap(), Some(Next::End));
    }

    #[test]
    fn broken_rows_name_their_column() {
        let told = |bytes: &[u8]| {
            let (column, error) = RowScan::default().next(bytes, 2, true).unwrap_err();
            (column, error.to_string())
        };
        let eof = "unexpected EOF in COPY data".to_owned();
        assert_eq!(told(&ROW[..8]), (Some(0), eof.clone()));
        assert_eq!(told(&ROW[..12]), (Some(1), eof));
        let size = "invalid field size".to_owned();
        assert_eq!(told(b"\0\x02\xff\xff\xff\xfe"), (Some(0), size));
        let count = "row field count is 3, expected 2".to_owned();
        assert_eq!(told(b"\0\x03"), (None, count));
    }

    #[test]
    fn headers_may_have_an_extension() {
        assert_eq!(header(&HEADER, false).unwrap(), Some(19));
        for cut in 0..HEADER.len() {
            assert_eq!(header(&HEADER[..cut], false).unwrap(), None);
            header(&HEADER[..cut], true).unwrap_err();
        }
        let mut extended = HEADER.to_vec();
        extended[18] = 2;
        assert_eq!(header(&extended, false).unwrap(), None);
        extended.extend([1, 2, 3]);
        assert_eq!(header(&extended, false).unwrap(), Some(21));
        assert!(header(b"PGCOPX", false).is_err());
    }
}
