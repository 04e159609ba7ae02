//! Accepts clients whose TLS server name is no DNS name, such as `db:5432` or `127.1`.
//!
//! PostgreSQL ignores the name, and so does a node. But rustls 0.23 ends the handshake for an
//! invalid one, and has no setting for that. So `mask` gives that extension of the ClientHello a
//! number for private use, which rustls skips. Both sides sign a hash of the handshake, so the hash
//! functions of `provider` put the number back: what is authenticated is what the client has sent.
//!
//! Only the first record is looked at. Such a client is still refused if its ClientHello has
//! several records, or if it is asked for a second one because it has offered no usable key share.

use super::HANDSHAKE;
use super::pre_auth_stream::PreAuthStream;
use rustls::crypto::hash::{Context, Hash, HashAlgorithm, Output};
use rustls::crypto::{CipherSuiteCommon, CryptoProvider};
use rustls::pki_types::ServerName;
use rustls::{SupportedCipherSuite, Tls12CipherSuite, Tls13CipherSuite};
use std::borrow::Cow;
use std::io;
use std::sync::{Arc, LazyLock};
use tokio::io::AsyncReadExt;

const RECORD_HEADER_BYTES: usize = 5;
const RECORD_BYTES_MAX: usize = 1 << 14;
const CLIENT_HELLO: u8 = 1;
/// Numbers of extensions.
const SERVER_NAME: [u8; 2] = [0, 0];
const MASKED: [u8; 2] = [0xff, 0x5e];

/// Reads the client's first record, and puts it back with an invalid server name masked.
pub(super) async fn mask(stream: &mut PreAuthStream) -> io::Result<()> {
    let mut record = vec![0; RECORD_HEADER_BYTES];
    stream.read_exact(&mut record).await?;
    let length = usize::from(u16::from_be_bytes([record[3], record[4]]));
    if record[0] == HANDSHAKE && length <= RECORD_BYTES_MAX {
        record.resize(RECORD_HEADER_BYTES + length, 0);
        let hello = &mut record[RECORD_HEADER_BYTES..];
        stream.read_exact(hello).await?;
        if let Some((at, names)) = extension(hello, SERVER_NAME)
            // The length of the list, and the type and length of its only name.
            && ServerName::try_from(names.get(5..).unwrap_or_default()).is_err()
        {
            hello[at..at + 2].copy_from_slice(&MASKED);
        }
    }
    stream.unread(record.into());
    Ok(())
}

/// Messages of a handshake as the client has sent them.
pub(super) fn unmasked(messages: &[u8]) -> Cow<'_, [u8]> {
    let mut sent = Cow::Borrowed(messages);
    if let Some((at, _)) = extension(messages, MASKED) {
        sent.to_mut()[at..at + 2].copy_from_slice(&SERVER_NAME);
    }
    sent
}

/// The place and the content of an extension, if `messages` begin with a whole ClientHello that has
/// it.
fn extension(messages: &[u8], number: [u8; 2]) -> Option<(usize, &[u8])> {
    let hello = vector(&mut messages.strip_prefix(&[CLIENT_HELLO])?, 3)?;
    // After the version and the random bytes: session, cipher suites, compression methods.
    let mut rest = hello.get(34..)?;
    for length_bytes in [1, 2, 1] {
        vector(&mut rest, length_bytes)?;
    }
    let mut extensions = vector(&mut rest, 2)?;
    let end = 4 + hello.len() - rest.len();
    loop {
        let at = end - extensions.len();
        let (found, after) = extensions.split_first_chunk::<2>()?;
        extensions = after;
        let content = vector(&mut extensions, 2)?;
        if *found == number {
            return Some((at, content));
        }
    }
}

/// Takes bytes that come after their length.
fn vector<'a>(input: &mut &'a [u8], length_bytes: usize) -> Option<&'a [u8]> {
    let (length, rest) = input.split_at_checked(length_bytes)?;
    let length = length.iter().fold(0, |sum, b| sum << 8 | usize::from(*b));
    let (content, rest) = rest.split_at_checked(length)?;
    *input = rest;
    Some(content)
}

/// The cryptography for connections that have passed `mask`.
pub(super) fn provider() -> Arc<CryptoProvider> {
    static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
        let mut provider = connect::tls::crypto_provider();
        for suite in &mut provider.cipher_suites {
            *suite = unmasking(*suite);
        }
        Arc::new(provider)
    });
    Arc::clone(&PROVIDER)
}

fn unmasking(suite: SupportedCipherSuite) -> SupportedCipherSuite {
    let common = |common: &CipherSuiteCommon| CipherSuiteCommon {
        hash_provider: Box::leak(Box::new(Unmasking(common.hash_provider))),
        ..*common
    };
    match suite {
        SupportedCipherSuite::Tls12(suite) => {
            let common = common(&suite.common);
            SupportedCipherSuite::Tls12(Box::leak(Box::new(Tls12CipherSuite { common, ..*suite })))
        }
        SupportedCipherSuite::Tls13(suite) => {
            let common = common(&suite.common);
            SupportedCipherSuite::Tls13(Box::leak(Box::new(Tls13CipherSuite { common, ..*suite })))
        }
    }
}

struct Unmasking(&'static dyn Hash);

impl Hash for Unmasking {
    fn start(&self) -> Box<dyn Context> {
        Box::new(Transcript(self.0.start()))
    }

    fn hash(&self, data: &[u8]) -> Output {
        self.0.hash(data)
    }

    fn output_len(&self) -> usize {
        self.0.output_len()
    }

    fn algorithm(&self) -> HashAlgorithm {
        self.0.algorithm()
    }
}

/// The hash of a handshake, which is given whole messages.
struct Transcript(Box<dyn Context>);

impl Context for Transcript {
    fn fork_finish(&self) -> Output {
        self.0.fork_finish()
    }

    fn fork(&self) -> Box<dyn Context> {
        Box::new(Transcript(self.0.fork()))
    }

    fn finish(self: Box<Self>) -> Output {
        self.0.finish()
    }

    fn update(&mut self, messages: &[u8]) {
        self.0.update(&unmasked(messages));
    }
}
