//! TLS with an upstream server, and certificates as libpq and PostgreSQL accept them.

mod certificate;
mod chain;
pub mod der;
mod names;
mod verify;

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, InconsistentKeys, version};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

pub use certificate::Certificate;
pub use verify::{Authorities, ServerVerifier, verify_tls12, verify_tls13};

use crate::Error;

/// The algorithms of TLS.
#[expect(
    deprecated,
    reason = "the post-quantum provider, aws-lc-rs, would lengthen every first build"
)]
pub fn crypto_provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// How much TLS has to prove, as `sslmode` of PostgreSQL's clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TlsMode {
    /// No TLS.
    #[default]
    Disable,
    /// Encryption with whoever answers. With root certificates, the same as `VerifyCa`.
    Require,
    /// The server's certificate comes from an authority of the root certificates.
    VerifyCa,
    /// The certificate must also match the host name.
    VerifyFull,
}

/// TLS settings. Certificates and keys are in PEM form.
#[derive(Clone, Default)]
pub struct Tls {
    pub mode: TlsMode,
    pub root_certificates: Option<Vec<u8>>,
    pub client_certificate: Option<Vec<u8>>,
    pub client_key: Option<Vec<u8>>,
}

/// Encrypts a connection on which the server has agreed to TLS.
pub async fn encrypt(
    tls: &Tls,
    host: &str,
    stream: TcpStream,
) -> Result<TlsStream<TcpStream>, Error> {
    let connector = TlsConnector::from(Arc::new(config(tls, host)?));
    let connected = connector.connect(server_name(host), stream).await;
    connected.map_err(Error::Tls)
}

/// The name to ask a server for. A host that is no DNS name is not sent, like an address.
pub fn server_name(host: &str) -> ServerName<'static> {
    let unsent = || IpAddr::from([0; 4]).into();
    ServerName::try_from(host.to_owned()).unwrap_or_else(|_| unsent())
}

/// The settings for a client of `host`. Both `Verify` modes need root certificates.
pub fn config(tls: &Tls, host: &str) -> Result<ClientConfig, Error> {
    let verifier = match (tls.mode, &tls.root_certificates) {
        (TlsMode::Disable, _) | (TlsMode::Require, None) => ServerVerifier::Any,
        (TlsMode::VerifyCa | TlsMode::VerifyFull, None) => {
            return Err(Error::TlsSettings(
                "verifying the server needs a root certificate",
            ));
        }
        (TlsMode::Require | TlsMode::VerifyCa, Some(pem)) => {
            ServerVerifier::Authority(authorities(pem)?)
        }
        (TlsMode::VerifyFull, Some(pem)) => {
            ServerVerifier::Host(authorities(pem)?, host.to_owned())
        }
    };
    let config = ClientConfig::builder_with_provider(Arc::new(crypto_provider()))
        .with_protocol_versions(&[&version::TLS13, &version::TLS12])
        .map_err(failed)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    match (&tls.client_certificate, &tls.client_key) {
        (None, None) => Ok(config.with_no_client_auth()),
        (Some(certificate), Some(key)) => {
            let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| {
                Error::TlsSettings("the client's key is not an unencrypted private key in PEM form")
            })?;
            let own = certified(certificates(certificate)?, key).map_err(failed)?;
            Ok(config.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))))
        }
        (Some(_), None) | (None, Some(_)) => Err(Error::TlsSettings(
            "a client's certificate and its key belong together",
        )),
    }
}

/// A chain, whose first certificate may have any version, with its key.
///
/// # Errors
/// If the key cannot be used, or is another one than the certificate's.
pub fn certified(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<CertifiedKey, rustls::Error> {
    let key = crypto_provider().key_provider.load_private_key(key)?;
    let own = CertifiedKey::new(chain, key);
    let expected = verify::parse(own.end_entity_cert()?)?.key_info;
    if own
        .key
        .public_key()
        .is_some_and(|key| key.as_ref() != expected)
    {
        return Err(InconsistentKeys::KeyMismatch.into());
    }
    Ok(own)
}

fn authorities(pem: &[u8]) -> Result<Authorities, Error> {
    Authorities::new(certificates(pem)?).map_err(failed)
}

fn failed(error: rustls::Error) -> Error {
    Error::Tls(io::Error::other(error))
}

/// All certificates of a text, at least one.
fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Error> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let found = found.ok().filter(|found| !found.is_empty());
    found.ok_or(Error::TlsSettings("a certificate is not in PEM form"))
}
