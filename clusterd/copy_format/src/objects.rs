//! S3 and Parquet, from the crate `objects`.

use super::encode::RowEncoder;
use super::json::Value;
use super::store::{Export, FileEncoder, GroupRows, Input, Parquet, ParquetFile, Store};
use bytes::Bytes;
use connector_config::{Options, aws};
use futures::{FutureExt, TryFutureExt};
use host::block_in_place;
use host::{BoxFuture, Host};
use objects::parquet::{Cell, Reader, TAIL_BYTES, Writer};
use objects::s3::{self, Bucket, Layout, Login, Object, Selection};
use planner::plans::{CopyHeader, CopyOptions};
use planner::statement::CopyPlace;
use repr::error::Result;
use repr::{Datum, RelationDesc, Row, SqlError, SqlType};
use std::ops::Range;
use std::sync::Arc;

pub fn s3(connection: Options<'_>, host: &Host) -> Result<Box<dyn Store>> {
    Ok(Box::new(S3 {
        login: aws::login(connection)?,
        host: host.clone(),
    }))
}

pub fn parquet() -> Result<&'static dyn Parquet> {
    Ok(&Format)
}

struct S3 {
    login: Login,
    host: Host,
}

fn layout(options: &CopyOptions) -> Layout {
    Layout {
        format: options.format.name().to_owned(),
        header: options.header != CopyHeader::Absent,
    }
}

impl Store for S3 {
    fn select<'a>(
        &'a self,
        place: &'a CopyPlace,
        options: &'a CopyOptions,
    ) -> BoxFuture<'a, Result<Vec<Box<dyn Input>>>> {
        Box::pin(async move {
            let bucket = Arc::new(Bucket::open(&self.login, &place.address).await?);
            let matches = |name: &str| place.pattern.iter().all(|pattern| pattern.matches(name));
            let selection = Selection {
                files: &place.files,
                pattern: place.pattern.is_some().then_some(&matches),
                layout: &layout(options),
            };
            let mut inputs: Vec<Box<dyn Input>> = vec![];
            for object in bucket.select(&selection).await? {
                inputs.push(Box::new(InBucket(Arc::clone(&bucket), object)));
            }
            Ok(inputs)
        })
    }

    fn export<'a>(
        &'a self,
        place: &'a CopyPlace,
        options: &'a CopyOptions,
    ) -> BoxFuture<'a, Result<Box<dyn Export>>> {
        Box::pin(async move {
            let bucket = Bucket::open(&self.login, &place.address).await?;
            let export = s3::Export::begin(bucket, layout(options), &self.host).await?;
            Ok(Box::new(export) as Box<dyn Export>)
        })
    }
}

struct InBucket(Arc<Bucket>, Object);

impl Input for InBucket {
    fn name(&self) -> &str {
        &self.1.url
    }

    fn size(&self) -> u64 {
        self.1.size
    }

    fn read(&self, range: Range<u64>) -> BoxFuture<'_, Result<Bytes>> {
        self.0.read(&self.1, range).err_into().boxed()
    }
}

impl Export for s3::Export {
    fn write<'a>(&'a mut self, bytes: &'a [u8]) -> BoxFuture<'a, Result<()>> {
        s3::Export::write(self, bytes).err_into().boxed()
    }

    fn end_file(&mut self) -> BoxFuture<'_, Result<()>> {
        s3::Export::end_file(self).err_into().boxed()
    }

    fn finish(&mut self, rows: u64) -> BoxFuture<'_, Result<()>> {
        s3::Export::finish(self, rows).err_into().boxed()
    }

    fn abandon(mut self: Box<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move { s3::Export::abandon(&mut self).await })
    }
}

struct Format;

impl Parquet for Format {
    fn open<'a>(
        &self,
        input: &'a dyn Input,
        desc: &'a RelationDesc,
    ) -> BoxFuture<'a, Result<Box<dyn ParquetFile>>> {
        Box::pin(async move {
            let size = input.size();
            let tail = input.read(size.saturating_sub(TAIL_BYTES)..size).await?;
            let footer = input.read(Reader::footer(&tail, size)?).await?;
            let reader = block_in_place(|| Reader::new(&footer, size, desc))?;
            Ok(Box::new(reader) as Box<dyn ParquetFile>)
        })
    }

    fn create(&self, desc: &RelationDesc) -> Result<Box<dyn FileEncoder>> {
        Ok(Box::new(Writer::new(desc)?))
    }
}

impl ParquetFile for Reader {
    fn groups(&self) -> usize {
        Reader::groups(self)
    }

    fn ranges(&self, group: usize) -> Result<Vec<Range<u64>>> {
        Ok(Reader::ranges(self, group)?)
    }

    fn rows(&self, group: usize, chunks: Vec<Bytes>) -> Result<GroupRows<'_>> {
        let value = |cell| match cell {
            Cell::Null => Value::Null,
            Cell::Text(text) => Value::Text(text.into()),
            Cell::Json(json) => Value::Json(json.into()),
        };
        let mut rows = Reader::rows(self, group, chunks)?;
        Ok(Box::new(std::iter::from_fn(move || {
            let cells = rows.next_row().transpose()?.map_err(SqlError::from);
            Some(cells.map(|cells| cells.into_iter().map(value).collect()))
        })))
    }
}

impl FileEncoder for Writer {
    fn row(&mut self, row: &Row, rows: &mut RowEncoder, out: &mut Vec<u8>) -> Result<()> {
        let text = |ty: &SqlType, datum: Datum<'_>| {
            let mut text = String::new();
            rows.text(ty, datum, &mut text);
            text
        };
        Ok(Writer::row(self, row, &text, out)?)
    }

    fn pending_bytes(&self) -> usize {
        Writer::pending_bytes(self)
    }

    fn finish(self: Box<Self>, _: &RowEncoder, out: &mut Vec<u8>) -> Result<()> {
        Ok(Writer::finish(*self, out)?)
    }
}
