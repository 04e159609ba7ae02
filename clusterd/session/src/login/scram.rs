//! The server's side of SCRAM-SHA-256 (RFC 5802, RFC 7677) as PostgreSQL speaks it.
//!
//! The client proves that it knows the password without sending it, and learns that the server has
//! the verifier. With channel binding it also learns that nobody has decrypted the connection.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use catalog::access::Verifier;
use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256};

pub const PLAIN: &str = "SCRAM-SHA-256";
/// With channel binding.
pub const PLUS: &str = "SCRAM-SHA-256-PLUS";
const ITERATIONS: u32 = 4096;
/// Drivers refuse more.
const ITERATIONS_MAX: u32 = 100_000;
/// How PostgreSQL marks a stored verifier.
const STORED: &str = "SCRAM-SHA-256$";
const KEY_BYTES: usize = 32;
const SALT_BYTES: usize = 16;

type Key = [u8; KEY_BYTES];

/// Why an exchange ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScramError {
    /// The proof is wrong: the client does not know the password, or there is none.
    Password,
    /// The client does not keep to the protocol. The text says how.
    Protocol(&'static str),
    /// Somebody between client and server has hidden that the server can do channel binding, or the
    /// client has another server's certificate.
    Binding,
}

/// The parts of a verifier, `SCRAM-SHA-256$iterations:salt$stored key:server key`.
#[derive(Clone)]
pub struct Keys {
    iterations: u32,
    salt: Vec<u8>,
    stored: Key,
    server: Key,
    /// False for a role that cannot log in by password. Its exchange looks like any other, and
    /// fails.
    is_real: bool,
}

impl Keys {
    pub fn parse(verifier: &str) -> Option<Keys> {
        let mut parts = verifier.strip_prefix(STORED)?.split('$');
        let (iterations, salt) = parts.next()?.split_once(':')?;
        let (stored, server) = parts.next()?.split_once(':')?;
        let key = |text: &str| Key::try_from(STANDARD.decode(text).ok()?).ok();
        Some(Keys {
            iterations: iterations
                .parse()
                .ok()
                .filter(|n| (1..=ITERATIONS_MAX).contains(n))?,
            salt: STANDARD.decode(salt).ok().filter(|salt| !salt.is_empty())?,
            stored: key(stored)?,
            server: key(server)?,
            is_real: parts.next().is_none(),
        })
        .filter(|keys| keys.is_real)
    }

    /// For a name without a password. Every node gives it the same salt at every attempt, as if
    /// there was a password.
    pub fn made_up(secret: &[u8], name: &str) -> Keys {
        let salt = mac(secret, &[name.as_bytes()]);
        Keys {
            iterations: ITERATIONS,
            salt: salt[..SALT_BYTES].to_vec(),
            stored: salt,
            server: salt,
            is_real: false,
        }
    }
}

/// Whether this is what PostgreSQL stores of a password, or something like it.
pub fn is_stored(password: &str) -> bool {
    password.starts_with(STORED)
}

/// The verifier to store for a password. Clients may also send a verifier that they have made.
pub fn verifier_of(password: &str) -> Verifier {
    Verifier(match Keys::parse(password) {
        Some(_) => password.to_owned(),
        None => postgres_protocol::password::scram_sha_256(password.as_bytes()),
    })
}

/// An exchange after the client's first message.
pub struct Exchange {
    keys: Keys,
    /// The bytes that the client's last message has to repeat: its choice of channel binding, and
    /// the binding.
    binding: Vec<u8>,
    nonce: String,
    /// The messages that both sides sign.
    signed: String,
}

impl Exchange {
    /// Answers the client's first message. `binding`: that of the connection, if it has one.
    pub fn begin(
        keys: Keys,
        mechanism: &str,
        first: &[u8],
        binding: Option<&[u8]>,
        nonce: &str,
    ) -> Result<(Exchange, String), ScramError> {
        let first =
            std::str::from_utf8(first).map_err(|_| ScramError::Protocol("it is not UTF-8"))?;
        let (choice, rest) = first
            .split_once(',')
            .ok_or(ScramError::Protocol("it has no header"))?;
        let (authorization, bare) = rest
            .split_once(',')
            .ok_or(ScramError::Protocol("it has no header"))?;
        if !authorization.is_empty() {
            return Err(ScramError::Protocol("it asks to act for another role"));
        }
        let mut expected = format!("{choice},,").into_bytes();
        match (choice, mechanism, binding) {
            ("n", PLAIN, _) | ("y", PLAIN, None) => {}
            ("y", PLAIN, Some(_)) => return Err(ScramError::Binding),
            ("p=tls-server-end-point", PLUS, Some(binding)) => expected.extend_from_slice(binding),
            _ => return Err(ScramError::Protocol("its channel binding is not supported")),
        }
        // The name in `n=` is ignored: that of the startup packet counts.
        let client = bare.split(',').find_map(|part| part.strip_prefix("r="));
        let client = client
            .filter(|nonce| !nonce.is_empty())
            .ok_or(ScramError::Protocol("it has no nonce"))?;
        let nonce = format!("{client}{nonce}");
        let salt = STANDARD.encode(&keys.salt);
        let answer = format!("r={nonce},s={salt},i={}", keys.iterations);
        let exchange = Exchange {
            keys,
            binding: expected,
            nonce,
            signed: format!("{bare},{answer}"),
        };
        Ok((exchange, answer))
    }

    /// Checks the client's last message, and returns the server's.
    pub fn finish(self, last: &[u8]) -> Result<String, ScramError> {
        let last =
            std::str::from_utf8(last).map_err(|_| ScramError::Protocol("it is not UTF-8"))?;
        let (unsigned, proof) = last
            .rsplit_once(",p=")
            .ok_or(ScramError::Protocol("it has no proof"))?;
        let mut parts = unsigned.split(',');
        let binding = parts.next().and_then(|part| part.strip_prefix("c="));
        let binding = binding.and_then(|text| STANDARD.decode(text).ok());
        let nonce = parts.next().and_then(|part| part.strip_prefix("r="));
        if nonce != Some(&self.nonce) {
            return Err(ScramError::Protocol("it has another nonce"));
        }
        if binding.as_ref() != Some(&self.binding) {
            return Err(ScramError::Binding);
        }
        let proof = STANDARD
            .decode(proof)
            .ok()
            .and_then(|p| Key::try_from(p).ok());
        let proof = proof.ok_or(ScramError::Protocol("its proof has another length"))?;
        let signed = format!("{},{unsigned}", self.signed);
        let mut key = mac(&self.keys.stored, &[signed.as_bytes()]);
        key.iter_mut().zip(proof).for_each(|(k, p)| *k ^= p);
        let found: Key = Sha256::digest(key).into();
        // Takes the same time wherever the keys differ.
        let differs = found.iter().zip(self.keys.stored);
        let differs = differs.fold(0, |all, (a, b)| all | (a ^ b));
        if differs != 0 || !self.keys.is_real {
            return Err(ScramError::Password);
        }
        let signature = mac(&self.keys.server, &[signed.as_bytes()]);
        Ok(format!("v={}", STANDARD.encode(signature)))
    }
}

pub fn mac(key: &[u8], parts: &[&[u8]]) -> Key {
    let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes keys of any length");
    parts.iter().for_each(|part| mac.update(part));
    mac.finalize().into_bytes().into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use postgres_protocol::authentication::sasl::{ChannelBinding, ScramSha256};

    fn run(
        keys: Keys,
        password: &str,
        (mechanism, client): (&str, ChannelBinding),
        server: Option<&[u8]>,
    ) -> Result<(), ScramError> {
        let mut client = ScramSha256::new(password.as_bytes(), client);
        let (exchange, answer) =
            Exchange::begin(keys, mechanism, client.message(), server, "nonce")?;
        client.update(answer.as_bytes()).expect("an answer");
        let last = exchange.finish(client.message())?;
        client.finish(last.as_bytes()).expect("the server's proof");
        Ok(())
    }

    fn keys(password: &str) -> Keys {
        Keys::parse(&verifier_of(password).0).expect("a verifier")
    }

    #[test]
    fn the_right_password_gets_in_and_no_other() {
        let plain = || (PLAIN, ChannelBinding::unsupported());
        assert_eq!(run(keys("geheim ü"), "geheim ü", plain(), None), Ok(()));
        assert_eq!(
            run(keys("a"), "b", plain(), None),
            Err(ScramError::Password)
        );
        let made_up = Keys::made_up(b"secret", "nobody");
        assert_eq!(run(made_up, "", plain(), None), Err(ScramError::Password));
        assert_eq!(
            Keys::made_up(b"secret", "x").salt,
            Keys::made_up(b"secret", "x").salt
        );
    }

    #[test]
    fn the_binding_is_that_of_the_connection() {
        let bound = |binding: &[u8]| (PLUS, ChannelBinding::tls_server_end_point(binding.to_vec()));
        let here = Some(&b"certificate"[..]);
        assert_eq!(run(keys("a"), "a", bound(b"certificate"), here), Ok(()));
        let other = run(keys("a"), "a", bound(b"another"), here);
        assert_eq!(other, Err(ScramError::Binding));
        // The client could do channel binding, but was told that the server cannot.
        let hidden = run(keys("a"), "a", (PLAIN, ChannelBinding::unrequested()), here);
        assert_eq!(hidden, Err(ScramError::Binding));
    }

    #[test]
    fn a_verifier_that_postgresql_has_made_is_kept() {
        let made = "SCRAM-SHA-256$4096:FpSVMVoU1qFUKrXWOkNxPQ==$A9uBxlmcTf34EWvB4DPzyrb8CuJOGG7AWLbqVCDVXfs=:XGGbMHLNP5DX1b3mpYDXtyIcIGFHVXJHeOSPE4UzFBU=";
        assert_eq!(verifier_of(made).0, made);
        for wrong in ["", "SCRAM-SHA-256$4096", "SCRAM-SHA-256$0:YQ==$YQ==:YQ=="] {
            assert!(Keys::parse(wrong).is_none(), "{wrong}");
        }
    }

    #[test]
    fn messages_out_of_order_are_refused() {
        for first in [
            &b""[..],
            b"n",
            b"n,,",
            b"n,a=x,n=,r=1",
            b"p=x,,n=,r=1",
            b"\xff,,r=1",
        ] {
            let begun = Exchange::begin(keys("a"), PLAIN, first, None, "n");
            assert!(matches!(begun, Err(ScramError::Protocol(_))), "{first:?}");
        }
        for last in [&b""[..], b"c=biws,r=other,p=YQ==", b"c=biws,r=1n,p=YQ=="] {
            let (exchange, _) =
                Exchange::begin(keys("a"), PLAIN, b"n,,n=,r=1", None, "n").expect("begun");
            assert!(exchange.finish(last).is_err(), "{last:?}");
        }
    }
}
