//! Connections to AWS.

use super::Options;
use repr::error::Result;

#[cfg(feature = "objects")]
pub fn login(options: Options<'_>) -> Result<objects::s3::Login> {
    Ok(objects::s3::Login {
        access_key_id: options.text("access key id")?,
        secret_access_key: options.text("secret access key")?,
        session_token: options.text("session token")?,
        region: options.text("region")?,
        endpoint: options.text("endpoint")?,
        guard: options.guard(),
        ..Default::default()
    })
}

/// Checks that the endpoint knows the keys.
#[cfg(feature = "objects")]
pub(super) async fn try_login(options: Options<'_>) -> Result<()> {
    Ok(login(options)?.check().await?)
}

#[cfg(not(feature = "objects"))]
pub(super) async fn try_login(_: Options<'_>) -> Result<()> {
    Err(super::not_built("S3"))
}
