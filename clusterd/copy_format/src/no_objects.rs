//! Stands for `objects.rs` in a build without the feature `objects`.

use super::store::{Parquet, Store};
use connector_config::{Options, not_built};
use host::Host;
use repr::error::Result;

pub fn s3(_: Options<'_>, _: &Host) -> Result<Box<dyn Store>> {
    Err(not_built("S3"))
}

pub fn parquet() -> Result<&'static dyn Parquet> {
    Err(not_built("Parquet"))
}
