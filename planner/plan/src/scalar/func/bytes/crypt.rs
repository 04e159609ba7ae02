//! Password hashes of the extension pgcrypto: `crypt` and `gen_salt`, with bcrypt and md5-crypt.
//!
//! A salt names its algorithm and cost, and a hash begins with its salt. So `crypt(password, hash)`
//! is `hash` for the right password. The rounds are written out here because libraries run them in
//! one call, which a statement's cancellation could not end.

use crate::effort::effort;
use crate::scalar::func::FuncDef;
use base64::Engine;
use base64::alphabet::{BCRYPT, CRYPT};
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD};
use blowfish::Blowfish;
use md5::{Digest, Md5};
use repr::{Datum, Level, Row, SqlError, SqlState};

pub(crate) static TABLE: &[FuncDef] = &[
    FuncDef::fallible("pg_crypt", |_, _, a, arena| {
        let hash = crypt(a[0].unwrap_str().as_bytes(), a[1].unwrap_str())?;
        Ok(Datum::String(arena.push_string(hash)))
    })
    .since(Level(2)),
    // salt_of_random(random(), random(), algorithm [, cost])
    FuncDef::fallible("salt_of_random", |_, _, a, arena| {
        let random = Md5::digest(Row::pack_slice(&a[..2]).as_bytes());
        let cost = a.get(3).map_or(0, |cost| cost.unwrap_int32());
        let salt = gen_salt(a[2].unwrap_str(), cost, &random)?;
        Ok(Datum::String(arena.push_string(salt)))
    })
    .since(Level(2)),
];

/// bcrypt has 2^cost rounds: about a minute at this cost, and more than a day at PostgreSQL's 31.
const BCRYPT_COST_MAX: i32 = 20;
const BCRYPT_COST_DEFAULT: i32 = 6;
const BCRYPT_ROUND_STEPS: usize = 60_000;
/// The rest of a password does not count.
const BCRYPT_KEY_BYTES_MAX: usize = 72;
const BCRYPT_BASE64: GeneralPurpose =
    GeneralPurpose::new(&BCRYPT, NO_PAD.with_decode_allow_trailing_bits(true));

const MD5_PREFIX: &str = "$1$";
const MD5_ROUNDS: i32 = 1000;

/// A cost of 0 is the algorithm's default. `random` has 16 bytes.
fn gen_salt(algorithm: &str, cost: i32, random: &[u8]) -> Result<String, SqlError> {
    match (algorithm.to_ascii_lowercase().as_str(), cost) {
        ("bf", 0) => gen_salt(algorithm, BCRYPT_COST_DEFAULT, random),
        ("bf", 4..=31) => Ok(format!("$2a${cost:02}${}", BCRYPT_BASE64.encode(random))),
        ("md5", 0 | MD5_ROUNDS) => Ok(format!("{MD5_PREFIX}{}", md5_base64(&random[..6]))),
        ("bf" | "md5", _) => Err(invalid("gen_salt: Incorrect number of rounds")),
        ("des" | "xdes", _) => Err(unsupported_algorithm()),
        _ => Err(invalid("gen_salt: Unknown salt algorithm")),
    }
}

fn crypt(password: &[u8], salt: &str) -> Result<String, SqlError> {
    match salt.as_bytes() {
        // These variants differ only for passwords that are not UTF-8.
        [b'$', b'2', b'a' | b'b' | b'y', b'$', ..] => bcrypt(password, salt),
        [b'$', b'1', b'$', ..] => md5_crypt(password, &salt[MD5_PREFIX.len()..]),
        [] | [_] => Err(invalid("invalid salt")),
        _ => Err(unsupported_algorithm()),
    }
}

/// Splits `$2a$06$` and 22 digits into the text before the digits, the cost, and the salt's bytes.
fn parse_bcrypt(setting: &str) -> Option<(&str, i32, Vec<u8>)> {
    let (head, rest) = setting.split_at_checked(7)?;
    let [.., tens @ b'0'..=b'3', ones @ b'0'..=b'9', b'$'] = *head.as_bytes() else {
        return None;
    };
    let cost = i32::from((tens - b'0') * 10 + (ones - b'0'));
    let salt = BCRYPT_BASE64.decode(rest.get(..22)?).ok()?;
    (4..=31).contains(&cost).then_some((head, cost, salt))
}

/// Repeats Blowfish's key schedule with password and salt in turn, then encrypts a fixed text.
fn bcrypt(password: &[u8], setting: &str) -> Result<String, SqlError> {
    let (head, cost, salt) = parse_bcrypt(setting).ok_or_else(|| invalid("invalid salt"))?;
    if cost > BCRYPT_COST_MAX {
        let message = format!("bcrypt cost {cost} exceeds the maximum of {BCRYPT_COST_MAX}");
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    let terminated = password.iter().copied().chain([0]);
    let key: Vec<u8> = terminated.take(BCRYPT_KEY_BYTES_MAX).collect();
    let mut cipher = Blowfish::bc_init_state();
    cipher.salted_expand_key(&salt, &key);
    for _ in 0..1u32 << cost {
        effort(BCRYPT_ROUND_STEPS)?;
        cipher.bc_expand_key(&key);
        cipher.bc_expand_key(&salt);
    }
    let mut hash = vec![];
    for block in [[b"Orph", b"eanB"], [b"ehol", b"derS"], [b"cryD", b"oubt"]] {
        let block = block.map(|word| u32::from_be_bytes(*word));
        let block = (0..64).fold(block, |block, _| cipher.bc_encrypt(block));
        hash.extend(block.into_iter().flat_map(u32::to_be_bytes));
    }
    // The format leaves the last byte out.
    hash.pop();
    let [salt, hash] = [salt, hash].map(|bytes| BCRYPT_BASE64.encode(bytes));
    Ok(format!("{head}{salt}{hash}"))
}

/// Hashes password, salt and the last digest again and again, in an order that varies by round.
fn md5_crypt(password: &[u8], setting: &str) -> Result<String, SqlError> {
    let end = setting.find('$').unwrap_or(setting.len()).min(8);
    let salt = setting.get(..end).ok_or_else(|| invalid("invalid salt"))?;
    let start = Md5::new_with_prefix(password);
    let filler = start
        .clone()
        .chain_update(salt)
        .chain_update(password)
        .finalize();
    let mut first = start.chain_update(MD5_PREFIX).chain_update(salt);
    for chunk in password.chunks(filler.len()) {
        first.update(&filler[..chunk.len()]);
    }
    let mut length = password.len();
    while length > 0 {
        first.update([if length & 1 == 1 { 0 } else { password[0] }]);
        length >>= 1;
    }
    let mut digest = first.finalize();
    for round in 0..MD5_ROUNDS {
        effort(200 + 4 * password.len())?;
        let (before, after) = if round % 2 == 1 {
            (password, &digest[..])
        } else {
            (&digest[..], password)
        };
        let mut next = Md5::new_with_prefix(before);
        if round % 3 != 0 {
            next.update(salt);
        }
        if round % 7 != 0 {
            next.update(password);
        }
        digest = next.chain_update(after).finalize();
    }
    let order: [usize; 16] = [0, 6, 12, 1, 7, 13, 2, 8, 14, 3, 9, 15, 4, 10, 5, 11];
    let hash = md5_base64(&order.map(|at| digest[at]));
    Ok(format!("{MD5_PREFIX}{salt}${hash}"))
}

/// Unlike base64, each group of three bytes begins with its least significant digit.
fn md5_base64(bytes: &[u8]) -> String {
    let digits = bytes.chunks(3).flat_map(|group| {
        let value = group
            .iter()
            .fold(0, |n, byte| (n << 8) | usize::from(*byte));
        (0..=group.len()).map(move |at| (value >> (6 * at)) & 63)
    });
    digits
        .map(|digit| char::from(CRYPT.as_str().as_bytes()[digit]))
        .collect()
}

fn invalid(message: &'static str) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn unsupported_algorithm() -> SqlError {
    let message = "password hashes other than bf and md5 are not supported";
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_hint("Use gen_salt('bf').")
}
