//! Stands for `objects.rs` in a build without the feature `objects`.

use super::store::{Parquet, Store};
use crate::upstream::{Options, not_built};
use host::Host;
use repr::error::Result;

pub(super) fn s3(_: Options<'_>, _: &Host) -> Result<Box<dyn Store>> {
    Err(not_built("S3"))
}

pub(super) fn parquet() -> Result<&'static dyn Parquet> {
    Err(not_built("Parquet"))
}
