//! Verifies the certificates of peers as libpq and PostgreSQL do.
//!
//! The TLS library decides first. It follows the rules of the web, so what it refuses gets a second
//! look (`chain.rs`).

use std::sync::Arc;

use crate::tls::crypto_provider;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use super::Certificate;
use super::chain::{CLIENT, ChainSearch, SERVER};
use super::names;

/// The certificates that a user trusts.
#[derive(Clone, Debug)]
pub struct Authorities {
    certificates: Vec<CertificateDer<'static>>,
    roots: Arc<RootCertStore>,
}

impl Authorities {
    /// # Errors
    /// If one is not a certificate.
    pub fn new(certificates: Vec<CertificateDer<'static>>) -> Result<Authorities, Error> {
        let mut roots = RootCertStore::empty();
        for certificate in &certificates {
            roots.add(certificate.clone())?;
        }
        Ok(Authorities {
            certificates,
            roots: Arc::new(roots),
        })
    }

    /// For the TLS library.
    pub fn roots(&self) -> Arc<RootCertStore> {
        Arc::clone(&self.roots)
    }

    /// Verifies the certificate of a client that the TLS library has refused.
    ///
    /// # Errors
    /// If PostgreSQL would refuse it, too.
    pub fn verify_client(
        &self,
        peer: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        self.search(peer, intermediates, CLIENT, now)
    }

    fn search(
        &self,
        peer: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        purpose: &[u8],
        now: UnixTime,
    ) -> Result<(), Error> {
        let search = ChainSearch {
            trusted: &readable(&self.certificates),
            intermediates: &readable(intermediates),
            algorithms: algorithms().all,
            purpose,
            now: i64::try_from(now.as_secs()).unwrap_or(i64::MAX),
        };
        Ok(search.verify(&parse(peer)?)?)
    }
}

fn readable<'a>(all: &'a [CertificateDer<'_>]) -> Vec<Certificate<'a>> {
    all.iter()
        .filter_map(|der| Certificate::parse(der))
        .collect()
}

pub(super) fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<Certificate<'a>, Error> {
    Ok(Certificate::parse(der).ok_or(CertificateError::BadEncoding)?)
}

fn algorithms() -> WebPkiSupportedAlgorithms {
    crypto_provider().signature_verification_algorithms
}

/// Verifies the signature of a handshake of TLS 1.2, with a certificate of any version.
///
/// # Errors
/// If the certificate's key has not made it.
pub fn verify_tls12(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let certificate = parse(certificate)?;
    let schemes = algorithms().mapping.iter();
    let is_signed = schemes
        .filter(|(scheme, _)| *scheme == signed.scheme)
        .flat_map(|(_, algorithms)| algorithms.iter())
        .any(|algorithm| certificate.has_signed(*algorithm, message, signed.signature()));
    if is_signed {
        Ok(HandshakeSignatureValid::assertion())
    } else {
        Err(CertificateError::BadSignature.into())
    }
}

/// The same for TLS 1.3.
///
/// # Errors
/// If the certificate's key has not made it.
pub fn verify_tls13(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let key = parse(certificate)?.key_info.into();
    verify_tls13_signature_with_raw_key(message, &key, signed, &algorithms())
}

/// A client's requirements for a server's certificate.
#[derive(Debug)]
pub enum ServerVerifier {
    /// Nothing.
    Any,
    /// The certificate must chain to one of these certificate authorities.
    Authority(Authorities),
    /// The certificate must also be valid for this host.
    Host(Authorities, String),
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        peer: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let (authorities, has_host) = match self {
            ServerVerifier::Any => return Ok(ServerCertVerified::assertion()),
            ServerVerifier::Authority(authorities) => (authorities, false),
            ServerVerifier::Host(authorities, host) => match names::has(&parse(peer)?, host) {
                Some(true) => (authorities, true),
                Some(false) => return Err(CertificateError::NotValidForName.into()),
                None => return Err(CertificateError::BadEncoding.into()),
            },
        };
        let by_library = || {
            let (peer, roots) = (ParsedCertificate::try_from(peer)?, &authorities.roots);
            verify_server_cert_signed_by_trust_anchor(
                &peer,
                roots,
                intermediates,
                now,
                algorithms().all,
            )?;
            // webpki applies name constraints only to the names that it would accept itself.
            if has_host {
                verify_server_name(&peer, name)
            } else {
                Ok(())
            }
        };
        by_library().or_else(|_: Error| authorities.search(peer, intermediates, SERVER, now))?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        algorithms().supported_schemes()
    }
}
