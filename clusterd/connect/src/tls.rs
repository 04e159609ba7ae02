//! TLS with an upstream server.

use std::io;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme, version};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::Error;

/// How much TLS has to prove, as `sslmode` of PostgreSQL's clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TlsMode {
    /// No TLS.
    #[default]
    Disable,
    /// Encryption with whoever answers.
    Require,
    /// The server's certificate comes from an authority of the root certificates.
    VerifyCa,
    /// It also has the host's name.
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
pub(crate) async fn encrypt(
    tls: &Tls,
    host: &str,
    stream: TcpStream,
) -> Result<TlsStream<TcpStream>, Error> {
    let config = config(tls)?;
    let name = ServerName::try_from(host.to_owned())
        .map_err(|_| Error::TlsSettings("the host is neither a name nor an address"))?;
    let connector = TlsConnector::from(Arc::new(config));
    connector.connect(name, stream).await.map_err(Error::Tls)
}

/// The settings for a client. Both `Verify` modes need root certificates.
pub fn config(tls: &Tls) -> Result<ClientConfig, Error> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&[&version::TLS13, &version::TLS12])
        .map_err(|error| Error::Tls(io::Error::other(error)))?;
    let any_name = |roots| {
        config
            .clone()
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AnyName { roots, provider }))
    };
    let config = match tls.mode {
        TlsMode::Disable | TlsMode::Require => any_name(None),
        TlsMode::VerifyCa => any_name(Some(roots(tls)?)),
        TlsMode::VerifyFull => config.with_root_certificates(roots(tls)?),
    };
    match (&tls.client_certificate, &tls.client_key) {
        (None, None) => Ok(config.with_no_client_auth()),
        (Some(certificate), Some(key)) => {
            let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| {
                Error::TlsSettings("the client's key is not an unencrypted private key in PEM form")
            })?;
            let chain = certificates(certificate)?;
            config
                .with_client_auth_cert(chain, key)
                .map_err(|error| Error::Tls(io::Error::other(error)))
        }
        (Some(_), None) | (None, Some(_)) => Err(Error::TlsSettings(
            "a client's certificate and its key belong together",
        )),
    }
}

fn roots(tls: &Tls) -> Result<RootCertStore, Error> {
    let pem = tls.root_certificates.as_ref().ok_or(Error::TlsSettings(
        "verifying the server needs a root certificate",
    ))?;
    let mut roots = RootCertStore::empty();
    for root in certificates(pem)? {
        roots
            .add(root)
            .map_err(|error| Error::Tls(io::Error::other(error)))?;
    }
    Ok(roots)
}

/// All certificates of a text, at least one.
fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, Error> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let found = found.ok().filter(|found| !found.is_empty());
    found.ok_or(Error::TlsSettings("a certificate is not in PEM form"))
}

/// Accepts a certificate for any name: from an authority of `roots`, or from anybody without them.
#[derive(Debug)]
pub struct AnyName {
    pub roots: Option<RootCertStore>,
    pub provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for AnyName {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if let Some(roots) = &self.roots {
            let known = self.provider.signature_verification_algorithms.all;
            let certificate = ParsedCertificate::try_from(certificate)?;
            verify_server_cert_signed_by_trust_anchor(
                &certificate,
                roots,
                intermediates,
                now,
                known,
            )?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let known = &self.provider.signature_verification_algorithms;
        verify_tls12_signature(message, certificate, signed, known)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let known = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signed, known)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let known = &self.provider.signature_verification_algorithms;
        known.supported_schemes()
    }
}
