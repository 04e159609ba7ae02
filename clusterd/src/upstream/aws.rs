//! Connections to AWS.

use super::Options;
use crate::error::Result;

/// Checks that the secrets can be read.
pub(super) async fn try_login(options: Options<'_>) -> Result<()> {
    options.text("secret access key").map(drop)
}
