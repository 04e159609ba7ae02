//! Signs JSON Web Tokens.

use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::hmac;
use serde_json::{Value, json};

const SECRET: &str = "a secret for tests, of 32 bytes or more";

/// Lets [`token`]s log in as the role `app_user`. `user_id()` is their subject.
pub fn setup() -> [String; 4] {
    [
"create role app_user login".to_owned(),
format!("create secret signing_key as '{SECRET}'"),
"create authentication rule 100 for role app_user method jwt (issuer 'tests', audience 'app', key secret signing_key)".to_owned(),
"create function user_id() returns int stable return (nullif(current_setting('clusterd.claims'), '')::jsonb ->> 'sub')::int".to_owned(),
]
}

/// A token of this user.
pub fn token(user: usize) -> String {
    signed(&claims(user))
}

/// Claims that are valid for a day.
pub fn claims(user: usize) -> Value {
    json!({ "iss": "tests", "aud": "app", "sub": user.to_string(), "exp": now() + 86_400 })
}

/// Seconds since 1970.
pub fn now() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_secs())
}

/// A token that is signed with the secret of [`setup`].
pub fn signed(claims: &Value) -> String {
    signed_with_secret(claims, SECRET.as_bytes())
}

pub fn signed_with_secret(claims: &Value, secret: &[u8]) -> String {
    encode(&json!({ "alg": "HS256" }), claims, |bytes| {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), bytes)
            .as_ref()
            .to_vec()
    })
}

pub fn encode(header: &Value, claims: &Value, sign: impl FnOnce(&[u8]) -> Vec<u8>) -> String {
    let signed = format!(
        "{}.{}",
        base64(header.to_string()),
        base64(claims.to_string())
    );
    format!("{signed}.{}", base64(sign(signed.as_bytes())))
}

pub fn base64(bytes: impl AsRef<[u8]>) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}
