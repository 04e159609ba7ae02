//! Digests, and the functions of the extension pgcrypto that are made of them.

use crate::scalar::func::{EvalResult, FuncDef};
use hmac::{Hmac, KeyInit, Mac};
use md5::{Digest, Md5};
use repr::{Datum, Level, RowArena, SqlError, SqlState};
use sha1::Sha1;
use sha2::{Sha224, Sha256, Sha384, Sha512};

pub(crate) static TABLE: &[FuncDef] = &[
    FuncDef::fallible("pg_digest", |_, _, a, arena| {
        digest(a[1].unwrap_str(), bytes(a[0]), arena)
    })
    .since(Level(1)),
    FuncDef::fallible("pg_hmac", |_, _, a, arena| {
        hmac(a[2].unwrap_str(), bytes(a[1]), bytes(a[0]), arena)
    })
    .since(Level(1)),
    FuncDef::fallible("constant_time_eq", |_, _, a, _| {
        let (left, right) = (bytes(a[0]), bytes(a[1]));
        let differences = left
            .iter()
            .zip(right)
            .fold(0, |all, (l, r)| std::hint::black_box(all | l ^ r));
        Ok(Datum::Bool(left.len() == right.len() && differences == 0))
    })
    .since(Level(1)),
    FuncDef::fallible("sha224_bytea", |_, _, a, arena| {
        digest("sha224", bytes(a[0]), arena)
    })
    .since(Level(1)),
    FuncDef::fallible("sha256_bytea", |_, _, a, arena| {
        digest("sha256", bytes(a[0]), arena)
    })
    .since(Level(1)),
    FuncDef::fallible("sha384_bytea", |_, _, a, arena| {
        digest("sha384", bytes(a[0]), arena)
    })
    .since(Level(1)),
    FuncDef::fallible("sha512_bytea", |_, _, a, arena| {
        digest("sha512", bytes(a[0]), arena)
    })
    .since(Level(1)),
];

/// The bytes of a text or of a bytea.
fn bytes(value: Datum<'_>) -> &[u8] {
    match value {
        Datum::String(text) => text.as_bytes(),
        other => other.unwrap_bytes(),
    }
}

fn digest<'a>(name: &str, of: &[u8], arena: &'a RowArena) -> EvalResult<'a> {
    let digest = match name.to_lowercase().as_str() {
        "md5" => Md5::digest(of).to_vec(),
        "sha1" => Sha1::digest(of).to_vec(),
        "sha224" => Sha224::digest(of).to_vec(),
        "sha256" => Sha256::digest(of).to_vec(),
        "sha384" => Sha384::digest(of).to_vec(),
        "sha512" => Sha512::digest(of).to_vec(),
        _ => return Err(no_algorithm(name)),
    };
    Ok(Datum::Bytes(arena.push_bytes(&digest)))
}

fn hmac<'a>(name: &str, key: &[u8], of: &[u8], arena: &'a RowArena) -> EvalResult<'a> {
    fn with<M: Mac + KeyInit>(key: &[u8], of: &[u8]) -> Vec<u8> {
        let mac = <M as KeyInit>::new_from_slice(key).expect("keys may have any length");
        mac.chain_update(of).finalize().into_bytes().to_vec()
    }
    let code = match name.to_lowercase().as_str() {
        "md5" => with::<Hmac<Md5>>(key, of),
        "sha1" => with::<Hmac<Sha1>>(key, of),
        "sha224" => with::<Hmac<Sha224>>(key, of),
        "sha256" => with::<Hmac<Sha256>>(key, of),
        "sha384" => with::<Hmac<Sha384>>(key, of),
        "sha512" => with::<Hmac<Sha512>>(key, of),
        _ => return Err(no_algorithm(name)),
    };
    Ok(Datum::Bytes(arena.push_bytes(&code)))
}

fn no_algorithm(name: &str) -> SqlError {
    let message = format!("Cannot use \"{name}\": No such hash algorithm");
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// MD5 in lower-case hexadecimal.
pub(crate) fn md5_hex(bytes: &[u8]) -> String {
    hex(&Md5::digest(bytes))
}

/// Lower-case hexadecimal.
pub(super) fn hex(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let mut text = String::with_capacity(bytes.len() * 2);
    for byte in bytes {
        text.push(char::from(DIGITS[usize::from(byte >> 4)]));
        text.push(char::from(DIGITS[usize::from(byte & 15)]));
    }
    text
}
