//! The compact form of a JSON Web Token (RFC 7519), and its registered claims.

use super::keys::Key;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use catalog::logins::JwtOptions;
use serde_json::Value;

/// Microsoft Entra lists up to 200 groups in a token.
pub(in crate::login) const TOKEN_BYTES_MAX: usize = 32 << 10;
/// The issuer's clock may be ahead by so much.
const SKEW_SECONDS: f64 = 60.0;
const LOGOUT_EVENT: &str = "http://schemas.openid.net/event/backchannel-logout";

/// Why a token is refused. Its holder is told.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(super) enum Defect {
    #[error("The token has more than {TOKEN_BYTES_MAX} bytes.")]
    TooLong,
    #[error("The token is not a signed JSON Web Token.")]
    Malformed,
    #[error(
        "No authentication rule has the token's issuer and audience, and accepts its other claims."
    )]
    NoRule,
    #[error("No key of the issuer verifies the token's signature.")]
    Signature,
    #[error("The token has no exp claim.")]
    NoExpiry,
    #[error("The token has expired.")]
    Expired,
    #[error("The token is not valid yet.")]
    NotYetValid,
    #[error("The token announces a logout.")]
    Logout,
    #[error("The authentication rule does not allow the token's role.")]
    Role,
    #[error("The token is for another role or rule than the session.")]
    OtherSession,
}

/// A token whose signature has not been checked.
pub(super) struct Token<'a> {
    signed: &'a str,
    signature: Vec<u8>,
    header: Value,
    claims: Value,
}

impl<'a> Token<'a> {
    pub fn parse(text: &'a str) -> Result<Token<'a>, Defect> {
        if text.len() > TOKEN_BYTES_MAX {
            return Err(Defect::TooLong);
        }
        let object = |part| {
            serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?)
                .ok()
                .filter(Value::is_object)
        };
        let token = text.rsplit_once('.').and_then(|(signed, signature)| {
            let (header, claims) = signed.split_once('.')?;
            Some(Token {
                signed,
                signature: URL_SAFE_NO_PAD.decode(signature).ok()?,
                header: object(header)?,
                claims: object(claims)?,
            })
        });
        // `crit` lists extensions that a verifier must understand.
        token
            .filter(|token| !token.signature.is_empty() && token.header["crit"].is_null())
            .ok_or(Defect::Malformed)
    }

    pub fn key_id(&self) -> Option<&str> {
        self.header["kid"].as_str()
    }

    pub fn is_for(&self, options: &JwtOptions) -> bool {
        // RFC 7519: a token that names an audience is for nobody else.
        let has_audience = options
            .audience
            .as_ref()
            .map_or(self.claims["aud"].is_null(), |audience| {
                self.has("aud", audience)
            });
        let mut required = options.required_claims.iter();
        self.claims["iss"] == options.issuer
            && has_audience
            && required.all(|(claim, values)| values.iter().any(|value| self.has(claim, value)))
    }

    /// Whether a claim is this value, or a list with it.
    fn has(&self, claim: &str, wanted: &str) -> bool {
        let claim = &self.claims[claim];
        let values = claim
            .as_array()
            .map_or(std::slice::from_ref(claim), Vec::as_slice);
        values.iter().any(|value| match value {
            Value::String(text) => text == wanted,
            Value::Bool(is) => wanted.parse() == Ok(*is),
            Value::Null | Value::Number(_) | Value::Array(_) | Value::Object(_) => false,
        })
    }

    /// A logout token of OpenID Connect has the issuer, the audience and the subject of a login.
    fn is_logout(&self) -> bool {
        let kind = self.header["typ"].as_str().unwrap_or_default();
        kind.to_ascii_lowercase().ends_with("logout+jwt")
            || self.claims["events"].get(LOGOUT_EVENT).is_some()
    }

    /// The claims and the time of expiry, if the token is genuine and valid now. Times are
    /// microseconds since 1970.
    pub fn verify(&self, keys: &[Key], now_us: u64) -> Result<(&Value, u64), Defect> {
        let algorithm = self.header["alg"].as_str().ok_or(Defect::Malformed)?;
        if !keys.iter().any(|key| {
            key.has_id(self.key_id())
                && key.verifies(algorithm, self.signed.as_bytes(), &self.signature)
        }) {
            return Err(Defect::Signature);
        }
        if self.is_logout() {
            return Err(Defect::Logout);
        }
        let (now, expires) = (
            now_us as f64 / 1e6,
            self.claims["exp"].as_f64().ok_or(Defect::NoExpiry)?,
        );
        let begins = self
            .claims
            .get("nbf")
            .map_or(Some(0.0), Value::as_f64)
            .ok_or(Defect::Malformed)?;
        if expires <= now {
            Err(Defect::Expired)
        } else if begins > now + SKEW_SECONDS {
            Err(Defect::NotYetValid)
        } else {
            Ok((&self.claims, (expires * 1e6) as u64))
        }
    }
}
