//! Access tokens: what HTTP clients show in place of a role's password.
//!
//! A token has 256 random bits, so a plain hash is enough to store it, and a check takes a
//! microsecond where that of a password takes milliseconds.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use catalog::logins::TokenHash;
use host::Rng;
use repr::{SqlError, SqlState};
use sha2::{Digest, Sha256};
use syntax::ast::Password;

/// Tells tokens from those of other systems, which a proxy may pass on.
const PREFIX: &str = "clusterd_";

/// A new token, and what is stored of it.
pub fn generate(rng: &dyn Rng) -> (String, TokenHash) {
    let mut bytes = [0; 32];
    rng.fill(&mut bytes);
    let token = format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(bytes));
    let hash = Sha256::digest(&token).into();
    (token, hash)
}

/// A token that a client has shown.
#[derive(Clone, Debug)]
pub enum Bearer {
    /// The hash of an access token.
    Access(TokenHash),
    Jwt(Password),
}

impl Bearer {
    /// `None` if the text has the form of neither kind.
    pub fn of(text: &str) -> Option<Bearer> {
        if text.starts_with(PREFIX) {
            return Some(Bearer::Access(Sha256::digest(text).into()));
        }
        (text.matches('.').count() == 2).then(|| Bearer::Jwt(Password(text.to_owned())))
    }
}

pub fn invalid_token() -> SqlError {
    SqlError::fatal(SqlState::INVALID_PASSWORD, "invalid access token")
}
