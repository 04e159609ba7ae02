//! The pages of a column chunk. Checks the counts in them by which the decoder allocates.

use std::sync::Arc;

use bytes::{Buf, Bytes};
use parquet::basic::Encoding;
use parquet::column::page::{Page, PageMetadata, PageReader};
use parquet::errors::ParquetError;
use parquet::file::metadata::ColumnChunkMetaData;
use parquet::file::reader::{ChunkReader, Length};
use parquet::file::serialized_reader::SerializedPageReader;

use super::limits::ELEMENTS_MAX;
use super::thrift::Thrift;

pub(super) struct Pages {
    pages: SerializedPageReader<Chunk>,
    /// How many kinds of levels stand before the values of a page.
    levels: usize,
}

impl Pages {
    pub fn new(
        meta: &ColumnChunkMetaData,
        bytes: Bytes,
        rows: usize,
    ) -> Result<Pages, ParquetError> {
        let (start, column) = (meta.byte_range().0, meta.column_descr());
        Ok(Pages {
            pages: SerializedPageReader::new(Arc::new(Chunk { start, bytes }), meta, rows, None)?,
            levels: usize::from(column.max_def_level() > 0)
                + usize::from(column.max_rep_level() > 0),
        })
    }

    /// `None` if the lengths of a page's texts are more than its values.
    fn check(&self, page: &Page) -> Option<()> {
        let runs = match page.encoding() {
            Encoding::DELTA_LENGTH_BYTE_ARRAY => 1,
            Encoding::DELTA_BYTE_ARRAY => 2,
            _ => return Some(()),
        };
        let mut rest = Thrift(page.buffer());
        match page {
            Page::DataPage { .. } => {
                for _ in 0..self.levels {
                    let length = u32::from_le_bytes(rest.take(4).ok()?.try_into().ok()?);
                    rest.take(length as usize).ok()?;
                }
            }
            Page::DataPageV2 {
                def_levels_byte_len,
                rep_levels_byte_len,
                ..
            } => {
                let length = def_levels_byte_len.checked_add(*rep_levels_byte_len)?;
                rest.take(length as usize).ok()?;
            }
            Page::DictionaryPage { .. } => return None,
        }
        let values = u64::from(page.num_values()).min(ELEMENTS_MAX as u64);
        (0..runs).try_for_each(|_| skip_deltas(&mut rest, values))
    }
}

/// Steps over at most `values` integers in the encoding DELTA_BINARY_PACKED.
fn skip_deltas(rest: &mut Thrift<'_>, values: u64) -> Option<()> {
    let mut number = || rest.varint().ok();
    let (block, parts, count, _first) = (number()?, number()?, number()?, number()?);
    let part = block.checked_div(parts).filter(|part| *part > 0)?;
    if count > values || block > ELEMENTS_MAX as u64 {
        return None;
    }
    let mut left = count.saturating_sub(1);
    while left > 0 {
        rest.varint().ok()?;
        for bits in rest.take(parts as usize).ok()? {
            if left > 0 {
                // Some writers do not fill the last part.
                let length = (part * u64::from(*bits) / 8) as usize;
                rest.take(length.min(rest.0.len())).ok()?;
            }
            left = left.saturating_sub(part);
        }
    }
    Some(())
}

impl PageReader for Pages {
    fn get_next_page(&mut self) -> Result<Option<Page>, ParquetError> {
        match self.pages.get_next_page()? {
            Some(page) if self.check(&page).is_none() => Err(ParquetError::General(
                "the lengths in a page do not fit its values".to_owned(),
            )),
            page => Ok(page),
        }
    }

    fn peek_next_page(&mut self) -> Result<Option<PageMetadata>, ParquetError> {
        self.pages.peek_next_page()
    }

    fn skip_next_page(&mut self) -> Result<(), ParquetError> {
        self.pages.skip_next_page()
    }

    fn at_record_boundary(&mut self) -> Result<bool, ParquetError> {
        self.pages.at_record_boundary()
    }
}

impl Iterator for Pages {
    type Item = Result<Page, ParquetError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.get_next_page().transpose()
    }
}

/// The part of the file that has a column chunk.
struct Chunk {
    start: u64,
    bytes: Bytes,
}

impl Chunk {
    fn after(&self, start: u64) -> Result<Bytes, ParquetError> {
        let at = start.checked_sub(self.start);
        let at = at.filter(|at| *at <= self.bytes.len() as u64);
        Ok(self.bytes.slice(at.ok_or_else(outside)? as usize..))
    }
}

fn outside() -> ParquetError {
    ParquetError::EOF("a page is outside of its column".to_owned())
}

impl Length for Chunk {
    fn len(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }
}

impl ChunkReader for Chunk {
    type T = bytes::buf::Reader<Bytes>;

    fn get_read(&self, start: u64) -> Result<Self::T, ParquetError> {
        Ok(self.after(start)?.reader())
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes, ParquetError> {
        let rest = self.after(start)?;
        (length <= rest.len())
            .then(|| rest.slice(..length))
            .ok_or_else(outside)
    }
}
