//! The interfaces of COPY to file stores and to Parquet.

use super::encode::RowEncoder;
use super::json::Value;
use bytes::Bytes;
use host::BoxFuture;
use planner::plans::CopyOptions;
use planner::statement::CopyPlace;
use repr::error::Result;
use repr::{RelationDesc, Row};
use std::ops::Range;

/// The node's directory for files, or a bucket.
pub trait Store: Send + Sync {
    /// The files to read: at least one.
    fn select<'a>(
        &'a self,
        place: &'a CopyPlace,
        options: &'a CopyOptions,
    ) -> BoxFuture<'a, Result<Vec<Box<dyn Input>>>>;

    fn export<'a>(
        &'a self,
        place: &'a CopyPlace,
        options: &'a CopyOptions,
    ) -> BoxFuture<'a, Result<Box<dyn Export>>>;
}

/// One version of a file.
pub trait Input: Send + Sync {
    fn name(&self) -> &str;

    fn size(&self) -> u64;

    /// The whole range, or an error if the file has changed since it was selected.
    fn read(&self, range: Range<u64>) -> BoxFuture<'_, Result<Bytes>>;
}

/// Files that are being written. Readers see none of them before `finish`. Dropped before that, it
/// removes them.
pub trait Export: Send {
    fn write<'a>(&'a mut self, bytes: &'a [u8]) -> BoxFuture<'a, Result<()>>;

    /// Completes a file. Only a bucket takes more than one.
    fn end_file(&mut self) -> BoxFuture<'_, Result<()>>;

    fn finish(&mut self, rows: u64) -> BoxFuture<'_, Result<()>>;

    /// Like dropping it, but waits until the files are removed.
    fn abandon(self: Box<Self>) -> BoxFuture<'static, ()>;
}

/// Encodes the rows of one file.
pub trait FileEncoder: Send {
    fn row(&mut self, row: &Row, rows: &mut RowEncoder, out: &mut Vec<u8>) -> Result<()>;

    /// About the size of what it has taken and not given out.
    fn pending_bytes(&self) -> usize;

    fn finish(self: Box<Self>, rows: &RowEncoder, out: &mut Vec<u8>) -> Result<()>;
}

/// The format that only some builds have.
pub trait Parquet: Sync {
    fn open<'a>(
        &self,
        input: &'a dyn Input,
        desc: &'a RelationDesc,
    ) -> BoxFuture<'a, Result<Box<dyn ParquetFile>>>;

    fn create(&self, desc: &RelationDesc) -> Result<Box<dyn FileEncoder>>;
}

/// The rows of a row group. It must not be used after an error.
pub(super) type GroupRows<'a> = Box<dyn Iterator<Item = Result<Vec<Value<'static>>>> + Send + 'a>;

pub trait ParquetFile: Send + Sync {
    /// The number of row groups.
    fn groups(&self) -> usize;

    /// The byte ranges of the file that a row group needs.
    fn ranges(&self, group: usize) -> Result<Vec<Range<u64>>>;

    fn rows(&self, group: usize, chunks: Vec<Bytes>) -> Result<GroupRows<'_>>;
}
