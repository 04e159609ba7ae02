//! The broker's side of a login by SCRAM (RFC 5802). The hashes are those of OpenSSL, which
//! librdkafka brings along.

use std::ffi::{c_int, c_uint, c_void};
use std::ptr;

const SALT: &[u8] = b"salt";
const ITERATIONS: usize = 4096;
/// `EVP_MAX_MD_SIZE`.
const HASH_BYTES_MAX: usize = 64;

/// A login whose first message was answered.
pub struct Scram {
    hash: Hash,
    /// Of both sides.
    nonce: String,
    /// Both first messages, which the signatures cover.
    transcript: String,
}

impl Scram {
    /// Also returns the answer. `None`: the message is not one of this user.
    pub fn begin(mechanism: &str, user: &str, message: &str) -> Option<(Scram, String)> {
        let hash = match mechanism {
            "SCRAM-SHA-256" => Hash(EVP_sha256),
            "SCRAM-SHA-512" => Hash(EVP_sha512),
            _ => return None,
        };
        let bare = message.strip_prefix("n,,")?;
        let nonce = format!("{}broker", bare.strip_prefix(&format!("n={user},r="))?);
        let answer = format!("r={nonce},s={},i={ITERATIONS}", base64(SALT));
        let transcript = format!("{bare},{answer}");
        Some((
            Scram {
                hash,
                nonce,
                transcript,
            },
            answer,
        ))
    }

    /// The answer to the second message, if that proves the password.
    pub fn finish(self, password: &str, message: &str) -> Option<String> {
        let Scram {
            hash,
            nonce,
            transcript,
        } = self;
        let unproved = format!("c={},r={nonce}", base64(b"n,,"));
        let signed = format!("{transcript},{unproved}").into_bytes();
        let salted = hash.salted(password.as_bytes());
        let key = hash.hmac(&salted, b"Client Key");
        let proof = xor(&key, &hash.hmac(&hash.of(&key), &signed));
        let signature = hash.hmac(&hash.hmac(&salted, b"Server Key"), &signed);
        let is_right = message == format!("{unproved},p={}", base64(&proof));
        is_right.then(|| format!("v={}", base64(&signature)))
    }
}

struct Hash(extern "C" fn() -> *const c_void);

impl Hash {
    fn salted(&self, password: &[u8]) -> Vec<u8> {
        let first = self.hmac(password, &[SALT, &[0, 0, 0, 1]].concat());
        let rounds = std::iter::successors(Some(first), |last| Some(self.hmac(password, last)));
        let sum = rounds.take(ITERATIONS).reduce(|sum, next| xor(&sum, &next));
        sum.expect("a round")
    }

    fn of(&self, bytes: &[u8]) -> Vec<u8> {
        let (mut out, mut len) = ([0; HASH_BYTES_MAX], 0);
        let (from, to) = (bytes.as_ptr(), out.as_mut_ptr());
        // SAFETY: the input has that length, and there is room for any hash.
        unsafe { EVP_Digest(from, bytes.len(), to, &mut len, self.0(), ptr::null()) };
        out[..len as usize].to_vec()
    }

    fn hmac(&self, key: &[u8], bytes: &[u8]) -> Vec<u8> {
        let (mut out, mut len) = ([0; HASH_BYTES_MAX], 0);
        let (key, key_len) = (key.as_ptr(), key.len() as c_int);
        let (from, to) = (bytes.as_ptr(), out.as_mut_ptr());
        // SAFETY: the inputs have those lengths, and there is room for any hash.
        unsafe { HMAC(self.0(), key, key_len, from, bytes.len(), to, &mut len) };
        out[..len as usize].to_vec()
    }
}

fn xor(one: &[u8], other: &[u8]) -> Vec<u8> {
    one.iter().zip(other).map(|(a, b)| a ^ b).collect()
}

fn base64(bytes: &[u8]) -> String {
    let mut out = vec![0; bytes.len().div_ceil(3) * 4 + 1];
    // SAFETY: the input has that length, and there is room for the text and a zero byte.
    let len = unsafe { EVP_EncodeBlock(out.as_mut_ptr(), bytes.as_ptr(), bytes.len() as c_int) };
    String::from_utf8_lossy(&out[..len as usize]).into_owned()
}

unsafe extern "C" {
    safe fn EVP_sha256() -> *const c_void;
    safe fn EVP_sha512() -> *const c_void;
    fn EVP_EncodeBlock(to: *mut u8, from: *const u8, len: c_int) -> c_int;
    fn EVP_Digest(
        from: *const u8,
        len: usize,
        to: *mut u8,
        to_len: *mut c_uint,
        hash: *const c_void,
        engine: *const c_void,
    ) -> c_int;
    fn HMAC(
        hash: *const c_void,
        key: *const u8,
        key_len: c_int,
        from: *const u8,
        len: usize,
        to: *mut u8,
        to_len: *mut c_uint,
    ) -> *mut u8;
}
