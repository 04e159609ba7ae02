//! Verifies the certificates of clients as PostgreSQL does. A client need not have one.

use super::server_name::unmasked;
use super::{TlsError, provider};
use connect::tls::{Authorities, verify_tls12, verify_tls13};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct ClientVerifier {
    authorities: Authorities,
    library: Arc<dyn ClientCertVerifier>,
}

impl ClientVerifier {
    pub fn new(authorities: Authorities) -> Result<ClientVerifier, TlsError> {
        let library = WebPkiClientVerifier::builder_with_provider(authorities.roots(), provider());
        Ok(ClientVerifier {
            library: library.build()?,
            authorities,
        })
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.library.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        peer: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.library.verify_client_cert(peer, intermediates, now);
        verified.or_else(|_| {
            self.authorities.verify_client(peer, intermediates, now)?;
            Ok(ClientCertVerified::assertion())
        })
    }

    fn verify_tls12_signature(
        &self,
        transcript: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12(&unmasked(transcript), certificate, signed)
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
        self.library.supported_verify_schemes()
    }
}
