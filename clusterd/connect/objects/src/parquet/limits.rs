//! Checks the sizes that a file claims. The decoder allocates and recurses by them, and neither can
//! be caught like a panic.

use std::io::{self, Read};

use flate2::read::MultiGzDecoder;
use parquet::basic::Compression;

use super::thrift::{I32, LIST, STRUCT, Thrift};
use crate::Error;
use crate::error::damaged;

/// The maximum nesting of groups in the schema.
pub(super) const DEPTH_MAX: usize = 64;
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

/// The sizes that the page headers of a column chunk declare.
#[derive(Clone, Copy, Default)]
pub(super) struct Sizes {
    /// NULLs included.
    pub values: usize,
    /// Unpacked.
    pub page_bytes_max: usize,
    /// On average in the page where that is most. A value keeps its whole page in memory.
    pub value_bytes_max: usize,
}

/// Checks the headers of a column chunk's pages (`PageHeader`).
pub(super) fn check_pages(
    chunk: &[u8],
    is_repeated: bool,
    compression: Compression,
) -> Result<Sizes, Error> {
    let (mut thrift, mut sizes) = (Thrift(chunk), Sizes::default());
    let size = |number: i64| usize::try_from(number).map_err(|_| damaged("a size is negative"));
    while !thrift.0.is_empty() {
        let (mut bytes, mut stored, mut entries, mut values, mut levels) = (0, 0, 0, 0, 0);
        thrift.fields(|thrift, id, kind| {
            match (id, kind) {
                (2, I32) => bytes = size(thrift.integer()?)?,
                (3, I32) => stored = size(thrift.integer()?)?,
                // The headers of data pages, versions 1 and 2. The levels of the second are not
                // compressed.
                (5, STRUCT) => values = values.max(size(thrift.integers([1])?[0])?),
                (8, STRUCT) => {
                    let [count, definitions, repetitions] = thrift.integers([1, 5, 6])?;
                    values = values.max(size(count)?);
                    levels = size(definitions)?.saturating_add(size(repetitions)?);
                }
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
        let packed = thrift.take(stored)?.get(levels..).unwrap_or_default();
        check_unpacked(packed, bytes, compression)?;
        sizes.values = sizes.values.saturating_add(values);
        sizes.page_bytes_max = sizes.page_bytes_max.max(bytes);
        sizes.value_bytes_max = sizes
            .value_bytes_max
            .max(bytes.checked_div(values).unwrap_or(0));
    }
    if is_repeated && sizes.values > ELEMENTS_MAX {
        Err(too_large(
            "the number of list elements in a row group",
            ELEMENTS_MAX,
        ))
    } else {
        Ok(sizes)
    }
}

/// The decoder unpacks gzip and LZ4 frames without a limit, and compares the size only afterwards.
fn check_unpacked(packed: &[u8], bytes: usize, compression: Compression) -> Result<(), Error> {
    const LZ4_FRAME: [u8; 4] = [0x04, 0x22, 0x4d, 0x18];
    match compression {
        Compression::GZIP(_) => {
            let mut unpacked = MultiGzDecoder::new(packed).take(bytes as u64 + 1);
            // Other errors are for the decoder to report: a page may also be stored as it is.
            match io::copy(&mut unpacked, &mut io::sink()) {
                Ok(length) if length > bytes as u64 => {
                    Err(damaged("a page is larger than it says"))
                }
                Ok(_) | Err(_) => Ok(()),
            }
        }
        Compression::LZ4 if packed.starts_with(&LZ4_FRAME) => {
            Err(Error::Unsupported("Parquet with LZ4 frames".to_owned()))
        }
        _ => Ok(()),
    }
}

pub(super) fn too_large(what: &'static str, max: usize) -> Error {
    Error::TooLarge { what, max }
}
