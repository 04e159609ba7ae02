//! Stands for `objects.rs` in a build without the feature `objects`.

use super::store::{Parquet, Store};
use host::Host;
use repr::error::Result;
use upstream::{Options, not_built};

pub fn s3(_: Options<'_>, _: &Host) -> Result<Box<dyn Store>> {
    Err(not_built("S3"))
}

pub fn parquet() -> Result<&'static dyn Parquet> {
    Err(not_built("Parquet"))
}
