//! The keys that verify tokens. The kind of a key limits the algorithms, so a token cannot make a
//! public key pass for a secret.

use super::public_values::looks_public;
use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use connect::tls::der::{self, Der};
use fault_injection::Bug;
use repr::{Feature, Level, SqlError, SqlState};
use ring::hmac;
use ring::signature::{
    self, ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, ED25519, RsaParameters,
    RsaPublicKeyComponents, UnparsedPublicKey,
};
use serde_json::Value;

/// RFC 7518 asks for a secret that is as long as the hash.
const SECRET_BYTES_MIN: usize = 32;
/// A token without a key id is tried with each key.
const KEYS_MAX: usize = 32;

const UNCOMPRESSED_POINT: u8 = 4;
const P256_POINT_BYTES: usize = 65;
const P384_POINT_BYTES: usize = 97;

pub(super) const KEY_SECRET_HINT: &str = "Use a public key or a certificate as PEM, a JWK, or at least 32 random bytes for HS256. \
    A URL belongs in the option JWKS.";

pub(super) struct Key {
    id: Option<String>,
    /// The only algorithm for which the issuer has published an RSA key.
    algorithm: Option<String>,
    material: Material,
}

enum Material {
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
    /// An uncompressed point.
    P256(Vec<u8>),
    P384(Vec<u8>),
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
            (Material::Rsa(key), _) if let Some(parameters) = self.rsa_parameters(algorithm) => {
                key.verify(parameters, signed, signature)
            }
            (Material::P384(point), "ES384") => {
                UnparsedPublicKey::new(&ECDSA_P384_SHA384_FIXED, point).verify(signed, signature)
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

    fn rsa_parameters(&self, algorithm: &str) -> Option<&'static RsaParameters> {
        if self.algorithm.as_ref().is_some_and(|own| own != algorithm) {
            return None;
        }
        Some(match algorithm {
            "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
            "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
            "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
            "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
            "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
            "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
            _ => return None,
        })
    }

    fn new(id: Option<&str>, material: Material) -> Key {
        Key {
            id: id.map(str::to_owned),
            algorithm: None,
            material,
        }
    }
}

/// The public keys of a JSON Web Key Set, or a single such key. Keys of other kinds are left out.
pub(super) fn of_json(document: &Value) -> Vec<Key> {
    let listed = document["keys"]
        .as_array()
        .map_or(std::slice::from_ref(document), Vec::as_slice);
    let key = |key: &Value| {
        Some(Key {
            algorithm: key["alg"].as_str().map(str::to_owned),
            ..Key::new(
                key["kid"].as_str(),
                of_jwk(key).or_else(|| of_certificate(&decoded(key["x5c"][0].as_str()?)?))?,
            )
        })
    };
    listed
        .iter()
        .filter(|key| key["use"].as_str().is_none_or(|purpose| purpose == "sig"))
        .filter_map(key)
        .take(KEYS_MAX)
        .collect()
}

/// The keys of an object that has a certificate for each key id, as Firebase publishes them.
pub(super) fn of_certificates(document: &Value) -> Option<Vec<Key>> {
    let key = |(id, text): (&String, &Value)| {
        Some(Key::new(
            Some(id),
            of_certificate(&decoded(text.as_str()?)?)?,
        ))
    };
    let listed = document.as_object().filter(|listed| !listed.is_empty())?;
    listed.iter().take(KEYS_MAX).map(key).collect()
}

/// The bytes of the first block of a PEM text, or of bare base64.
fn decoded(text: &str) -> Option<Vec<u8>> {
    let body = text.split("-----").nth(2).unwrap_or(text);
    STANDARD
        .decode(String::from_iter(body.split_whitespace()))
        .ok()
}

/// The keys in the value of a secret. Whatever looks like a public key is never an HMAC secret,
/// even if it cannot be used: everybody may know it.
pub(super) fn of_secret(value: &[u8]) -> Vec<Key> {
    let text = std::str::from_utf8(value).unwrap_or_default();
    if text.contains("\"kty\"") {
        return of_json(&serde_json::from_str(text).unwrap_or_default());
    }
    let der = decoded(text);
    let public = (der.as_deref().into_iter().chain([value]))
        .find_map(|der| of_certificate(der).or_else(|| of_key_info(der)));
    let is_secret = || value.len() >= SECRET_BYTES_MIN && !looks_public(value);
    let material = public
        .or_else(|| is_secret().then(|| Material::Hmac(hmac::Key::new(hmac::HMAC_SHA256, value))));
    Vec::from_iter(material.map(|material| Key::new(None, material)))
}

/// Checks the value of a secret that is to be the KEY SECRET of a rule.
///
/// # Errors
/// 22023 if the value looks public, but has no key that can verify tokens.
pub fn check_key_secret(name: &str, value: &[u8], level: Level) -> Result<(), SqlError> {
    // A node of release 0.4.0 would take a certificate for an HS256 secret.
    let der = std::str::from_utf8(value).ok().and_then(decoded);
    if !level.has(Feature::JwtRuleOptions)
        && of_certificate(der.as_deref().unwrap_or(value)).is_some()
    {
        return Err(SqlError::needs_upgrade(
            "a certificate as the key of an authentication rule",
        ));
    }
    if !looks_public(value) || !of_secret(value).is_empty() {
        return Ok(());
    }
    let message = format!("secret \"{name}\" is no usable key for an authentication rule");
    Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
        .with_detail("Its value looks like a URL, or like a key in an unsupported format.")
        .with_hint(KEY_SECRET_HINT))
}

fn of_jwk(key: &Value) -> Option<Material> {
    let bytes = |name: &str| {
        URL_SAFE_NO_PAD
            .decode(key[name].as_str()?.trim_end_matches('='))
            .ok()
    };
    match (key["kty"].as_str()?, key["crv"].as_str()) {
        ("RSA", _) => Some(rsa(&bytes("n")?, &bytes("e")?)),
        ("EC", Some("P-384")) => Some(Material::P384(
            [vec![UNCOMPRESSED_POINT], bytes("x")?, bytes("y")?].concat(),
        )),
        ("EC", Some("P-256")) => Some(Material::P256(
            [vec![UNCOMPRESSED_POINT], bytes("x")?, bytes("y")?].concat(),
        )),
        ("OKP", Some("Ed25519")) => Some(Material::Ed25519(bytes("x")?)),
        _ => None,
    }
}

/// The key of an X.509 certificate, which is only its container: neither dates nor signer are checked.
fn of_certificate(bytes: &[u8]) -> Option<Material> {
    let mut fields = Der(Der(Der(bytes).take(der::SEQUENCE)?).take(der::SEQUENCE)?);
    // Version, serial number, signature algorithm, issuer, validity and subject precede the key.
    fields.take(der::FIELD_0);
    fields.take(der::INTEGER)?;
    for _ in 0..4 {
        fields.take(der::SEQUENCE)?;
    }
    of_key_info(fields.take_whole(der::SEQUENCE)?)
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
        (P384_POINT_BYTES, _) => Material::P384(key.to_vec()),
        (P256_POINT_BYTES, Some(&UNCOMPRESSED_POINT)) => Material::P256(key.to_vec()),
        (_, _) => return None,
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
