//! Encryption with a key that all nodes of an environment have, and nobody else.

use std::fmt;

use host::Rng;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};

use crate::join::sha256;

const KEY_BYTES: usize = 32;

/// A key for AES-256-GCM.
#[derive(Clone, PartialEq, Eq)]
pub struct SecretsKey([u8; KEY_BYTES]);

impl fmt::Debug for SecretsKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretsKey(..)")
    }
}

/// Something was encrypted with another key or for another purpose, or has been changed since.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it cannot be decrypted with the key that it names")]
pub struct Unreadable;

impl SecretsKey {
    pub fn random(rng: &dyn Rng) -> SecretsKey {
        let mut bytes = [0; KEY_BYTES];
        rng.fill(&mut bytes);
        SecretsKey(bytes)
    }

    pub fn from_bytes(bytes: [u8; KEY_BYTES]) -> SecretsKey {
        SecretsKey(bytes)
    }

    /// The key itself, for the file in the data directory and for other nodes.
    pub fn bytes(&self) -> &[u8; KEY_BYTES] {
        &self.0
    }

    /// Tells apart keys. The key does not follow from it.
    pub fn hash(&self) -> [u8; 32] {
        sha256(&[b"clusterd secrets key", &self.0[..]].concat())
    }

    /// Encrypts `plain`. `purpose` has to be the same when it is decrypted, so that one secret
    /// cannot take the place of another. The same input gives other bytes each time.
    ///
    /// # Errors
    /// If `plain` is longer than the cipher allows.
    pub fn seal(&self, rng: &dyn Rng, purpose: &str, plain: &[u8]) -> Result<Vec<u8>, Unreadable> {
        let mut nonce = [0; NONCE_LEN];
        rng.fill(&mut nonce);
        let mut sealed = plain.to_vec();
        let aad = Aad::from(purpose.as_bytes());
        let key = self.cipher()?;
        key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), aad, &mut sealed)
            .map_err(|_| Unreadable)?;
        Ok([&nonce[..], &sealed].concat())
    }

    /// Decrypts what [`SecretsKey::seal`] returned.
    ///
    /// # Errors
    /// If this is not the key or the purpose, or if the bytes have changed.
    pub fn open(&self, purpose: &str, sealed: &[u8]) -> Result<Vec<u8>, Unreadable> {
        let (nonce, sealed) = sealed.split_first_chunk::<NONCE_LEN>().ok_or(Unreadable)?;
        let mut plain = sealed.to_vec();
        let aad = Aad::from(purpose.as_bytes());
        let key = self.cipher()?;
        let opened = key.open_in_place(Nonce::assume_unique_for_key(*nonce), aad, &mut plain);
        let length = opened.map_err(|_| Unreadable)?.len();
        plain.truncate(length);
        Ok(plain)
    }

    fn cipher(&self) -> Result<LessSafeKey, Unreadable> {
        let key = UnboundKey::new(&AES_256_GCM, &self.0);
        Ok(LessSafeKey::new(key.map_err(|_| Unreadable)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use host::RealRng;

    #[test]
    fn only_the_same_key_purpose_and_bytes_open_a_secret() {
        let key = SecretsKey::random(&RealRng);
        let sealed = key.seal(&RealRng, "one", b"planted").unwrap();
        assert_eq!(key.open("one", &sealed).unwrap(), b"planted");
        assert!(!sealed.windows(7).any(|bytes| bytes == b"planted"));
        assert_ne!(sealed, key.seal(&RealRng, "one", b"planted").unwrap());
        assert_eq!(key.open("two", &sealed), Err(Unreadable));
        let other = SecretsKey::random(&RealRng);
        assert_eq!(other.open("one", &sealed), Err(Unreadable));
        assert_ne!(other.hash(), key.hash());
        for at in 0..sealed.len() {
            let mut changed = sealed.clone();
            changed[at] ^= 1;
            assert_eq!(key.open("one", &changed), Err(Unreadable));
            assert_eq!(key.open("one", &sealed[..at]), Err(Unreadable));
        }
        assert_eq!(format!("{key:?}"), "SecretsKey(..)");
    }
}
