//! The keys that verify tokens. A key has one algorithm, so a token cannot choose a weaker one.

use super::public_values::looks_public;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use connect::tls::der::{self, Der};
use fault_injection::Bug;
use repr::{SqlError, SqlState};
use ring::hmac;
use ring::signature::{
    ECDSA_P256_SHA256_FIXED, ED25519, RSA_PKCS1_2048_8192_SHA256, RsaPublicKeyComponents,
    UnparsedPublicKey,
};
use serde_json::Value;

/// RFC 7518 asks for a secret that is as long as the hash.
const SECRET_BYTES_MIN: usize = 32;
/// A token without a key id is tried with each key.
const KEYS_MAX: usize = 32;

pub(super) const KEY_SECRET_HINT: &str = "Use a public key as PEM (BEGIN PUBLIC KEY) or JWK, or at least 32 random bytes for HS256. \
    \"openssl x509 -pubkey -noout\" prints the key of a certificate. A URL belongs in the option JWKS.";

pub(super) struct Key {
    id: Option<String>,
    material: Material,
}

enum Material {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    /// An uncompressed point.
    P256(Vec<u8>),
    Ed25519(Vec<u8>),
    Hmac(hmac::Key),
}

impl Key {
    /// Whether a token that names this key id may be meant for the key.
    pub fn has_id(&self, id: Option<&str>) -> bool {
        self.id.as_deref().zip(id).is_none_or(|(own, id)| own == id)
    }

    pub fn verifies(&self, algorithm: &str, signed: &[u8], signature: &[u8]) -> bool {
        let verified = match (&self.material, algorithm) {
            (Material::Rsa(key), "RS256") => {
                key.verify(&RSA_PKCS1_2048_8192_SHA256, signed, signature)
            }
            (Material::P256(point), "ES256") => {
                UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, point).verify(signed, signature)
            }
            (Material::Ed25519(key), "EdDSA" | "Ed25519") => {
                UnparsedPublicKey::new(&ED25519, key).verify(signed, signature)
            }
            (Material::Hmac(key), "HS256") => hmac::verify(key, signed, signature),
            (Material::Ed25519(key), "HS256") if Bug::TokenChoosesAlgorithm.is_active() => {
                hmac::verify(&hmac::Key::new(hmac::HMAC_SHA256, key), signed, signature)
            }
            (_, _) => return false,
        };
        verified.is_ok()
    }
}

/// The public keys of a JSON Web Key Set, or a single such key. Keys of other kinds are left out.
pub(super) fn of_json(document: &Value) -> Vec<Key> {
    let listed = document["keys"]
        .as_array()
        .map_or(std::slice::from_ref(document), Vec::as_slice);
    let key = |key: &Value| {
        Some(Key {
            id: key["kid"].as_str().map(str::to_owned),
            material: of_jwk(key)?,
        })
    };
    listed
        .iter()
        .filter(|key| key["use"].as_str().is_none_or(|purpose| purpose == "sig"))
        .filter_map(key)
        .take(KEYS_MAX)
        .collect()
}

/// The keys in the value of a secret. Whatever looks like a public key is never an HMAC secret,
/// even if it cannot be used: everybody may know it.
pub(super) fn of_secret(value: &[u8]) -> Vec<Key> {
    let text = std::str::from_utf8(value).unwrap_or_default();
    if text.contains("\"kty\"") {
        return of_json(&serde_json::from_str(text).unwrap_or_default());
    }
    let body: String = text
        .split("-----")
        .nth(2)
        .unwrap_or(text)
        .split_whitespace()
        .collect();
    let public = STANDARD
        .decode(body)
        .ok()
        .and_then(|der| of_key_info(&der))
        .or_else(|| of_key_info(value));
    let is_secret = || value.len() >= SECRET_BYTES_MIN && !looks_public(value);
    let material = public
        .or_else(|| is_secret().then(|| Material::Hmac(hmac::Key::new(hmac::HMAC_SHA256, value))));
    Vec::from_iter(material.map(|material| Key { id: None, material }))
}

/// Checks the value of a secret that is to be the KEY SECRET of a rule.
///
/// # Errors
/// 22023 if the value looks public, but has no key that can verify tokens.
pub fn check_key_secret(name: &str, value: &[u8]) -> Result<(), SqlError> {
    if !looks_public(value) || !of_secret(value).is_empty() {
        return Ok(());
    }
    let message = format!("secret \"{name}\" is no usable key for an authentication rule");
    Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
        .with_detail(
            "Its value looks like a certificate, a URL, or a key in an unsupported format.",
        )
        .with_hint(KEY_SECRET_HINT))
}

fn of_jwk(key: &Value) -> Option<Material> {
    let bytes = |name: &str| {
        URL_SAFE_NO_PAD
            .decode(key[name].as_str()?.trim_end_matches('='))
            .ok()
    };
    match (key["kty"].as_str()?, key["crv"].as_str()) {
        ("RSA", _)
            if key["alg"]
                .as_str()
                .is_none_or(|algorithm| algorithm == "RS256") =>
        {
            Some(rsa(&bytes("n")?, &bytes("e")?))
        }
        ("EC", Some("P-256")) => Some(Material::P256([vec![4], bytes("x")?, bytes("y")?].concat())),
        ("OKP", Some("Ed25519")) => Some(Material::Ed25519(bytes("x")?)),
        _ => None,
    }
}

/// Reads a SubjectPublicKeyInfo. The length of the key tells the supported kinds apart.
fn of_key_info(bytes: &[u8]) -> Option<Material> {
    let mut fields = Der(Der(bytes).take(der::SEQUENCE)?);
    fields.take(der::SEQUENCE)?;
    let key = fields.take(der::BIT_STRING)?.strip_prefix(&[0])?;
    Some(match (key.len(), key.first()) {
        (32, _) => Material::Ed25519(key.to_vec()),
        (_, Some(&der::SEQUENCE)) => {
            let mut numbers = Der(Der(key).take(der::SEQUENCE)?);
            rsa(numbers.take(der::INTEGER)?, numbers.take(der::INTEGER)?)
        }
        // A point of another curve verifies nothing.
        _ => Material::P256(key.to_vec()),
    })
}

fn rsa(modulus: &[u8], exponent: &[u8]) -> Material {
    let unpadded = |number: &[u8]| {
        number
            .iter()
            .copied()
            .skip_while(|byte| *byte == 0)
            .collect()
    };
    Material::Rsa(RsaPublicKeyComponents {
        n: unpadded(modulus),
        e: unpadded(exponent),
    })
}
