//! Recognizes values that an issuer publishes. As an HMAC secret, such a value would let everybody
//! sign tokens.
//!
//! Each test needs so much structure that a random secret practically never passes it. For that
//! reason a bare key, such as the 32 bytes of Ed25519, cannot be recognized.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use connect::tls::der::{self, Der};
use serde::de::IgnoredAny;

/// How many layers of base64 or hexadecimal digits are removed.
const LAYERS_MAX: usize = 2;
/// No key is shorter than this in any encoding.
const ENCODED_BYTES_MIN: usize = 32;
/// A random secret could begin like a shorter host name.
const HOST_BYTES_MIN: usize = 8;
/// Parts of PEM, SSH's key files, JWKs, XML signatures and URLs, in lower case.
const MARKERS: [&str; 11] = [
    "-----",
    "---- begin",
    "\"kty\"",
    "'kty'",
    "\\\"kty\\\"",
    "modulus>",
    "http://",
    "https://",
    "file://",
    "/.well-known/",
    "jwks.json",
];
/// Extensions of files with keys or certificates.
const EXTENSIONS: [&str; 8] = ["cer", "crt", "der", "json", "jwk", "jwks", "pem", "pub"];

/// Whether the value is or contains a certificate, a public key, a JSON object, a URL or the name of
/// a key file.
pub(super) fn looks_public(value: &[u8]) -> bool {
    is_public_within(value, LAYERS_MAX)
}

fn is_public_within(value: &[u8], layers: usize) -> bool {
    // Without its zero bytes, UTF-16 reads as ASCII.
    let text = String::from_utf8_lossy(value).replace('\0', "");
    is_der(value)
        || is_ssh_key(value)
        || is_public_text(&text)
        || layers > 0
            && decodings(&text)
                .iter()
                .any(|inner| is_public_within(inner, layers - 1))
}

fn is_public_text(text: &str) -> bool {
    let lower = text.to_ascii_lowercase();
    MARKERS.iter().any(|marker| lower.contains(marker))
        || is_location(text.trim())
        || text.trim_start().starts_with('{') && serde_json::from_str::<IgnoredAny>(text).is_ok()
}

/// Whether a text is `scheme://..`, `host.domain/..` or the name of a key file.
fn is_location(text: &str) -> bool {
    let is_made_of = |text: &str, others: &str| {
        !text.is_empty()
            && text
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || others.contains(c))
    };
    let is_host = |authority: &str| {
        let host = authority.split(':').next().unwrap_or_default();
        // Some generators of secrets use dots and slashes, but together with capital letters.
        !host.contains(char::is_uppercase)
            && host.len() >= HOST_BYTES_MIN
            && host.contains('.')
            && host.split('.').all(|label| is_made_of(label, "-"))
    };
    let has_scheme = text
        .split_once("://")
        .is_some_and(|(scheme, _)| is_made_of(scheme, "+"));
    let has_host = text
        .split_once('/')
        .is_some_and(|(host, path)| is_host(host) && is_made_of(path, "/.-_?=&%@~:"));
    let has_extension = text
        .rsplit_once('.')
        .is_some_and(|(_, end)| EXTENSIONS.contains(&end));
    // A passphrase may end with this word.
    let is_key_path = text.contains('/') && text.ends_with(".key");
    has_scheme || has_host || has_extension || is_key_path
}

/// Certificates, their chains and requests, and keys are all a SEQUENCE of a few known types.
fn is_der(value: &[u8]) -> bool {
    // The start of a certificate or an RSA key, whose end may have been lost in copying.
    if let [
        der::SEQUENCE,
        0x82,
        0..=0x1f,
        _,
        der::SEQUENCE | der::INTEGER,
        0x0d | 0x81 | 0x82,
        ..,
    ] = value
    {
        return true;
    }
    let mut fields = Der(Der(value).take(der::SEQUENCE).unwrap_or_default());
    let mut count = 0;
    while !fields.0.is_empty() {
        match fields.element() {
            Some((
                der::SEQUENCE | der::INTEGER | der::BIT_STRING | der::OBJECT | der::FIELD_0,
                _,
            )) => count += 1,
            Some(_) | None => return false,
        }
    }
    count >= 2
}

/// A key of SSH begins with the length and the name of its type.
fn is_ssh_key(value: &[u8]) -> bool {
    let [0, 0, 0, _, name @ ..] = value else {
        return false;
    };
    ["ssh-", "ecdsa-", "sk-"]
        .iter()
        .any(|prefix| name.starts_with(prefix.as_bytes()))
}

/// The bytes that the words of the text may encode. White space and colons either separate words,
/// or only break a long one.
fn decodings(text: &str) -> Vec<Vec<u8>> {
    let unescaped = [("\\n", " "), ("\\r", " "), ("\\x", " "), ("\\/", "/")]
        .iter()
        .fold(text.to_owned(), |text, (from, to)| text.replace(from, to));
    let joined = unescaped.replace(|c: char| c.is_whitespace() || c == ':', "");
    [&unescaped, &joined]
        .into_iter()
        .flat_map(|text| text.split(|c: char| !c.is_ascii_alphanumeric() && !"+/-_".contains(c)))
        .filter(|word| word.len() >= ENCODED_BYTES_MIN)
        .filter_map(|word| from_hex(word).or_else(|| from_base64(word)))
        .collect()
}

fn from_hex(word: &str) -> Option<Vec<u8>> {
    let digits = word.strip_prefix("0x").unwrap_or(word);
    (0..digits.len() / 2)
        .map(|at| u8::from_str_radix(&digits[2 * at..2 * at + 2], 16).ok())
        .collect()
}

/// Reads both alphabets, and ignores an end that was cut off within a byte.
fn from_base64(word: &str) -> Option<Vec<u8>> {
    let word = word.replace('-', "+").replace('_', "/");
    STANDARD_NO_PAD
        .decode(&word)
        .or_else(|_| STANDARD_NO_PAD.decode(&word[..word.len() / 4 * 4]))
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
    use ring::digest::{SHA512, digest};

    const CERTIFICATE: &str = include_str!("../../../../../tests/data/certificates/root.crt");

    fn encodings(bytes: &[u8]) -> [Vec<u8>; 7] {
        let hex = Vec::from_iter(bytes.iter().map(|byte| format!("{byte:02x}")));
        [
            bytes.to_vec(),
            STANDARD.encode(bytes).into(),
            URL_SAFE_NO_PAD.encode(bytes).into(),
            format!("[\"{}\"]", STANDARD.encode(bytes)).into(),
            format!("name {} comment", STANDARD.encode(bytes)).into(),
            format!("0x{}", hex.concat()).into(),
            hex.join(":").into(),
        ]
    }

    #[test]
    fn public_values_are_recognized_in_every_encoding() {
        let lines = Vec::from_iter(CERTIFICATE.lines().filter(|line| !line.starts_with('-')));
        let certificate = STANDARD.decode(lines.concat()).unwrap();
        let values: [Vec<u8>; 12] = [
            CERTIFICATE.into(),
            CERTIFICATE
                .encode_utf16()
                .flat_map(u16::to_le_bytes)
                .collect(),
            lines.join("\r\n").into(),
            lines.join("\\n").into(),
            certificate[..100].to_vec(),
            certificate.repeat(2),
            // PKCS #1, and the SubjectPublicKeyInfo of Ed25519.
            [
                &b"\x30\x81\x88\x02\x81\x80"[..],
                &[7; 128],
                b"\x02\x03\x01\0\x01",
            ]
            .concat(),
            [
                &b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\0"[..],
                &[7; 32],
            ]
            .concat(),
            [&b"\0\0\0\x0bssh-ed25519\0\0\0\x20"[..], &[7; 32]].concat(),
            "{'kty': 'OKP', 'crv': 'Ed25519', 'x': 'AAAA'}".into(),
            r#"{"n": "AAAAAAAAAAAAAAAA", "e": "AQAB"}"#.into(),
            " HTTPS://id.example.com/oauth2/certs".into(),
        ];
        for value in values.iter().flat_map(|value| encodings(value)) {
            assert!(looks_public(&value), "{}", value.escape_ascii());
        }
    }

    #[test]
    fn locations_of_keys_are_public_in_any_spelling() {
        for (value, is_public) in [
            (
                "id.example.com/realms/Main/protocol/openid-connect/certs",
                true,
            ),
            (
                "192.0.2.7:8443/realms/main/protocol/openid-connect/certs",
                true,
            ),
            ("login.example.com/x509/tokens@example.com?appid=7", true),
            ("/var/www/app/storage/oauth-public.key", true),
            ("s3://company-public-keys/auth/signing", true),
            ("/etc/ssl/certs/identity-provider-public.pem\n", true),
            ("correct.horse.battery.staple.and.more.words", false),
            ("N9qo8uLO.ickgx2ZMRZo/MyeIjZAgcfl7p92ldGxad68", false),
        ] {
            assert_eq!(looks_public(value.as_bytes()), is_public, "{value}");
        }
    }

    #[test]
    fn random_secrets_are_not_taken_for_public() {
        for seed in 0..500_usize {
            let mut secret = digest(&SHA512, seed.to_string().as_bytes())
                .as_ref()
                .to_vec();
            secret.truncate(32 + seed % 33);
            // The first byte alone must not decide.
            secret[0] = [der::SEQUENCE, b'{', secret[0]][seed % 3];
            for value in encodings(&secret) {
                assert!(!looks_public(&value), "{}", value.escape_ascii());
            }
        }
    }
}
