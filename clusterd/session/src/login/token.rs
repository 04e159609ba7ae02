//! Access tokens: what HTTP clients show in place of a role's password.
//!
//! A token has 256 random bits, so a plain hash is enough to store it, and a check takes a
//! microsecond where that of a password takes milliseconds.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use catalog::logins::TokenHash;
use host::Rng;
use sha2::{Digest, Sha256};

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

/// The stored hash of a token. `None` if the token lacks clusterd's prefix.
pub fn hash_of(token: &str) -> Option<TokenHash> {
    let is_ours = token.starts_with(PREFIX);
    is_ours.then(|| Sha256::digest(token).into())
}
