//! The PEM files that the configuration names.

use super::TlsError;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::path::{Path, PathBuf};

/// Where the certificates are.
#[derive(Clone, Debug, Default)]
pub struct Files {
    /// The certificate of this node, followed by those of intermediate authorities.
    pub certificate: Option<PathBuf>,
    /// The certificate's private key. Set if the certificate is.
    pub key: Option<PathBuf>,
    /// The authorities of clients' certificates.
    pub client_authorities: Option<PathBuf>,
}

/// A snapshot of the files' contents.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Content {
    certificate: Vec<u8>,
    key: Vec<u8>,
    client_authorities: Vec<u8>,
}

/// A certificate chain and the key of its first certificate.
pub(super) struct Pair {
    pub chain: Vec<CertificateDer<'static>>,
    pub key: PrivateKeyDer<'static>,
}

impl Files {
    pub(super) fn have_certificate(&self) -> bool {
        self.certificate.is_some()
    }

    pub(super) fn read(&self) -> Result<Content, TlsError> {
        Ok(Content {
            certificate: read(self.certificate.as_deref())?,
            key: read(self.key.as_deref())?,
            client_authorities: read(self.client_authorities.as_deref())?,
        })
    }

    /// The certificate and its key, if there are files for them.
    pub(super) fn pair(&self, content: &Content) -> Result<Option<Pair>, TlsError> {
        let (Some(certificate), Some(key)) = (&self.certificate, &self.key) else {
            return Ok(None);
        };
        let found = PrivateKeyDer::from_pem_slice(&content.key);
        Ok(Some(Pair {
            chain: certificates(certificate, &content.certificate)?,
            key: found.map_err(|_| TlsError::Pem {
                path: key.clone(),
                what: "unencrypted private key",
            })?,
        }))
    }

    /// The authorities of clients and their file, if there is one.
    pub(super) fn client_authorities(
        &self,
        content: &Content,
    ) -> Result<Option<(&Path, Vec<CertificateDer<'static>>)>, TlsError> {
        let Some(path) = &self.client_authorities else {
            return Ok(None);
        };
        let authorities = certificates(path, &content.client_authorities)?;
        Ok(Some((path, authorities)))
    }
}

pub(super) fn read(path: Option<&Path>) -> Result<Vec<u8>, TlsError> {
    let Some(path) = path else {
        return Ok(vec![]);
    };
    std::fs::read(path).map_err(|source| TlsError::Read {
        path: path.to_owned(),
        source,
    })
}

/// All certificates in a file, at least one.
pub(super) fn certificates(
    path: &Path,
    pem: &[u8],
) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let found = found.ok().filter(|found| !found.is_empty());
    found.ok_or_else(|| TlsError::Pem {
        path: path.to_owned(),
        what: "certificate",
    })
}
