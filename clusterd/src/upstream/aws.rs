//! Connections to AWS.

use super::Options;
use crate::error::Result;

#[cfg(feature = "objects")]
pub(crate) fn login(options: Options<'_>) -> Result<objects::s3::Login> {
    Ok(objects::s3::Login {
        access_key_id: options.text("access key id")?,
        secret_access_key: options.text("secret access key")?,
        session_token: options.text("session token")?,
        region: options.text("region")?,
        endpoint: options.text("endpoint")?,
        guard: options.guard(),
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

#[cfg(feature = "objects")]
impl From<objects::Error> for crate::error::SqlError {
    fn from(error: objects::Error) -> Self {
        match error {
            objects::Error::Address(error) => super::refused(*error),
            error => Self {
                hint: error.hint(),
                ..Self::new(error.sqlstate(), error.to_string())
            },
        }
    }
}
