//! Checks the sizes that a file claims. The decoder allocates and recurses by them, and neither can be caught like a panic.

use super::thrift::{I32, LIST, STRUCT, Thrift};
use crate::Error;
use crate::error::damaged;

/// Of groups in the schema.
const DEPTH_MAX: usize = 64;
/// Writers make pages of about 1 MB, or of one value.
const PAGE_BYTES_MAX: usize = 256 << 20;
/// The elements of all lists of one column in one row group. At worst they are in one row.
pub(super) const ELEMENTS_MAX: usize = 1 << 26;

/// Checks the depth of the schema in a footer (`FileMetaData` of parquet.thrift).
pub(super) fn check_footer(footer: &[u8]) -> Result<(), Error> {
    const SCHEMA: i64 = 2;
    const NUM_CHILDREN: i64 = 5;
    // How many children each open group still has.
    let mut open: Vec<i64> = vec![];
    Thrift(footer).fields(|thrift, id, kind| {
        if (id, kind) != (SCHEMA, LIST) {
            return thrift.skip(kind, 0);
        }
        for _ in 0..thrift.list()?.0 {
            let [children] = thrift.integers([NUM_CHILDREN])?;
            while open.pop_if(|left| *left == 0).is_some() {}
            if let Some(left) = open.last_mut() {
                *left -= 1;
            }
            open.push(children.max(0));
            if open.len() > DEPTH_MAX {
                return Err(too_large("the depth of the schema", DEPTH_MAX));
            }
        }
        Ok(())
    })
}

/// Checks the headers of a column chunk's pages (`PageHeader`). Returns the number of values, NULLs included.
pub(super) fn check_pages(chunk: &[u8], is_repeated: bool) -> Result<usize, Error> {
    let (mut thrift, mut total) = (Thrift(chunk), 0usize);
    let size = |number: i64| usize::try_from(number).map_err(|_| damaged("a size is negative"));
    while !thrift.0.is_empty() {
        let (mut bytes, mut stored, mut entries) = (0, 0, 0);
        thrift.fields(|thrift, id, kind| {
            match (id, kind) {
                (2, I32) => bytes = size(thrift.integer()?)?,
                (3, I32) => stored = size(thrift.integer()?)?,
                // The headers of data pages, versions 1 and 2.
                (5 | 8, STRUCT) => total = total.saturating_add(size(thrift.integers([1])?[0])?),
                (7, STRUCT) => entries = size(thrift.integers([1])?[0])?,
                (2 | 3 | 5 | 7 | 8, _) => return Err(damaged("a page header has a wrong type")),
                _ => thrift.skip(kind, 0)?,
            }
            Ok(())
        })?;
        if bytes.max(stored) > PAGE_BYTES_MAX {
            return Err(too_large("the size of a page in bytes", PAGE_BYTES_MAX));
        }
        // Two booleans fit a byte.
        if entries > bytes.max(2) {
            return Err(damaged("a dictionary has more entries than bytes"));
        }
        thrift.take(stored)?;
    }
    match is_repeated && total > ELEMENTS_MAX {
        true => Err(too_large(
            "the number of list elements in a row group",
            ELEMENTS_MAX,
        )),
        false => Ok(total),
    }
}

pub(super) fn too_large(what: &'static str, max: usize) -> Error {
    Error::TooLarge { what, max }
}
