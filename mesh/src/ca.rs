//! The environment's own certificate authority, and the keys and certificates of nodes.
//!
//! The founder of the environment creates an [`Authority`]. Each node creates a [`NodeKey`], and
//! the authority issues a certificate for its public half. Private keys of nodes are never sent.
//! Certificates do not expire: a node leaves by being removed, and no clock decides which node is
//! accepted.

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType,
    SignatureAlgorithm,
};
use ring::agreement::{self, ECDH_P256, EphemeralPrivateKey, UnparsedPublicKey};
use ring::rand::SystemRandom;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use webpki::EndEntityCert;

use crate::{EnvironmentId, NodeName};

/// Size of an uncompressed point of P-256.
const PUBLIC_KEY_BYTES: usize = 65;

/// Why a key or certificate could not be made or read.
#[derive(Debug, thiserror::Error)]
pub enum CaError {
    #[error("cannot make or read a key or certificate")]
    Certificate(#[from] rcgen::Error),
    #[error("cannot read a certificate or key in PEM form")]
    Pem(#[from] rustls::pki_types::pem::Error),
    #[error(transparent)]
    Tls(#[from] crate::TlsError),
    #[error("a node's public key is a P-256 point of {PUBLIC_KEY_BYTES} bytes, this is none")]
    PublicKey,
}

/// Signs the certificates of an environment's nodes.
pub struct Authority {
    environment: EnvironmentId,
    key: KeyPair,
    certificate: CertificateDer<'static>,
}

impl Authority {
    /// A new authority with a new key.
    ///
    /// # Errors
    /// If the system gives no randomness.
    pub fn create(environment: EnvironmentId) -> Result<Authority, CaError> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let certificate = authority_params(environment).self_signed(&key)?;
        Ok(Authority {
            environment,
            certificate: certificate.der().clone(),
            key,
        })
    }

    /// The authority that [`Authority::key_pem`] and [`Authority::certificate`] were taken from.
    ///
    /// # Errors
    /// If the key cannot be read.
    pub fn restore(
        environment: EnvironmentId,
        key_pem: &str,
        certificate: &[u8],
    ) -> Result<Authority, CaError> {
        Ok(Authority {
            environment,
            key: KeyPair::from_pem(key_pem)?,
            certificate: CertificateDer::from(certificate.to_vec()),
        })
    }

    /// The private key. With it, certificates for any node can be issued.
    pub fn key_pem(&self) -> String {
        self.key.serialize_pem()
    }

    /// The certificate that nodes trust (DER).
    pub fn certificate(&self) -> &[u8] {
        &self.certificate
    }

    /// Issues a certificate (DER) of `name` for the holder of `public_key`. The caller has checked
    /// that the holder may have it.
    ///
    /// # Errors
    /// If `public_key` is not a valid key.
    pub fn issue(&self, name: NodeName, public_key: &[u8]) -> Result<Vec<u8>, CaError> {
        let key = NodePublicKey::new(public_key)?;
        let issuer = Issuer::new(authority_params(self.environment), &self.key);
        let certificate = node_params(name)?.signed_by(&key, &issuer)?;
        Ok(certificate.der().to_vec())
    }
}

/// A node's key pair. It is created on the node and stays there.
pub struct NodeKey(KeyPair);

impl NodeKey {
    /// # Errors
    /// If the system gives no randomness.
    pub fn generate() -> Result<NodeKey, CaError> {
        Ok(NodeKey(KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?))
    }

    /// # Errors
    /// If it is not a private key in PEM form.
    pub fn from_pem(pem: &str) -> Result<NodeKey, CaError> {
        Ok(NodeKey(KeyPair::from_pem(pem)?))
    }

    /// The private key in PEM form, for the data directory.
    pub fn to_pem(&self) -> String {
        self.0.serialize_pem()
    }

    /// The public key, for [`Authority::issue`].
    pub fn public_key(&self) -> &[u8] {
        self.0.public_key_raw()
    }
}

/// A node's own certificate and key, and the authorities that it trusts.
pub struct Credentials {
    pub(crate) authorities: Vec<CertificateDer<'static>>,
    pub(crate) certificate: CertificateDer<'static>,
    pub(crate) key: PrivateKeyDer<'static>,
}

impl Credentials {
    /// `authority` and `certificate` are DER. There are several authorities while one replaces
    /// another: their certificates follow each other.
    pub fn new(authority: &[u8], certificate: &[u8], key: &NodeKey) -> Credentials {
        let authorities = split_certificates(authority);
        let key = PrivatePkcs8KeyDer::from(key.0.serialize_der());
        Credentials {
            authorities: authorities.into_iter().map(CertificateDer::from).collect(),
            certificate: CertificateDer::from(certificate.to_vec()),
            key: key.into(),
        }
    }
}

impl Credentials {
    /// The certificates of the trusted authorities, one after the other.
    pub(crate) fn trusted(&self) -> Vec<u8> {
        let all: Vec<&[u8]> = self.authorities.iter().map(AsRef::as_ref).collect();
        all.concat()
    }
}

impl Clone for Credentials {
    fn clone(&self) -> Credentials {
        Credentials {
            authorities: self.authorities.clone(),
            certificate: self.certificate.clone(),
            key: self.key.clone_key(),
        }
    }
}

/// A self-signed certificate, for a node that has no other: it only proves possession of the key.
pub(crate) struct SelfSigned {
    pub(crate) certificate: CertificateDer<'static>,
    pub(crate) key: PrivateKeyDer<'static>,
}

pub(crate) fn self_signed(key: &NodeKey) -> Result<SelfSigned, CaError> {
    let mut params = CertificateParams::default();
    params.distinguished_name = common_name("clusterd, not yet a node".to_owned());
    let certificate = params.self_signed(&key.0)?.der().clone();
    let key = PrivatePkcs8KeyDer::from(key.0.serialize_der()).into();
    Ok(SelfSigned { certificate, key })
}

/// The content of a node's certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certified {
    pub name: NodeName,
    pub public_key: Vec<u8>,
}

/// Certificates (DER) that follow each other. Bytes that are none become the last one.
pub fn split_certificates(mut der: &[u8]) -> Vec<Vec<u8>> {
    let mut certificates = Vec::new();
    while !der.is_empty() {
        // A sequence whose length takes two bytes, as that of every certificate does.
        let length = match der {
            [0x30, 0x82, high, low, ..] => 4 + usize::from(u16::from_be_bytes([*high, *low])),
            _ => der.len(),
        };
        let (certificate, rest) = der.split_at(length.min(der.len()));
        certificates.push(certificate.to_vec());
        der = rest;
    }
    certificates
}

/// Reads a certificate that `authority`, or one of several, has signed (all DER).
///
/// # Errors
/// If another authority signed it, or it is not a node's.
pub fn verify(certificate: &[u8], authority: &[u8]) -> Result<Certified, CaError> {
    crate::quic::tls::verified_name(certificate, authority)?;
    read_verified(&CertificateDer::from(certificate))
}

/// Reads a node's certificate whose signature has been checked.
pub(crate) fn read_verified(certificate: &CertificateDer<'_>) -> Result<Certified, CaError> {
    let name = crate::quic::tls::name_of(certificate)?;
    let end = EndEntityCert::try_from(certificate).map_err(crate::TlsError::from)?;
    let info = end.subject_public_key_info();
    // The point is the last thing in the structure.
    let (_, public_key) = info
        .split_last_chunk::<PUBLIC_KEY_BYTES>()
        .ok_or(CaError::PublicKey)?;
    Ok(Certified {
        name,
        public_key: public_key.to_vec(),
    })
}

/// Checks that this is a node's public key: a point on the curve, so that a certificate for it can
/// be used.
///
/// # Errors
/// If it is not.
pub fn check_public_key(public_key: &[u8]) -> Result<(), CaError> {
    NodePublicKey::new(public_key)?;
    // Key agreement checks the point; its result is not used.
    let own = EphemeralPrivateKey::generate(&ECDH_P256, &SystemRandom::new());
    let theirs = UnparsedPublicKey::new(&ECDH_P256, public_key);
    let agreed = own.and_then(|own| agreement::agree_ephemeral(own, &theirs, |_secret| ()));
    agreed.map_err(|_| CaError::PublicKey)
}

/// Encodes a certificate (DER), or several, in PEM form.
pub fn certificate_to_pem(der: &[u8]) -> String {
    const LINE: usize = 64;
    let mut pem = String::new();
    for certificate in split_certificates(der) {
        pem.push_str("-----BEGIN CERTIFICATE-----\n");
        for line in base64(&certificate).as_bytes().chunks(LINE) {
            pem.extend(line.iter().map(|b| char::from(*b)));
            pem.push('\n');
        }
        pem.push_str("-----END CERTIFICATE-----\n");
    }
    pem
}

/// Decodes a certificate in PEM form, or several, to DER.
///
/// # Errors
/// If the text has no certificate.
pub fn certificate_from_pem(pem: &str) -> Result<Vec<u8>, CaError> {
    let mut der = CertificateDer::from_pem_slice(pem.as_bytes())?.to_vec();
    for further in CertificateDer::pem_slice_iter(pem.as_bytes()).skip(1) {
        der.extend_from_slice(&further?);
    }
    Ok(der)
}

fn base64(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut text = String::with_capacity(bytes.len().div_ceil(3) * 4);
    for group in bytes.chunks(3) {
        let padded = [
            group[0],
            group.get(1).copied().unwrap_or(0),
            group.get(2).copied().unwrap_or(0),
        ];
        let bits = u32::from_be_bytes([0, padded[0], padded[1], padded[2]]);
        for digit in 0..4 {
            let used = digit <= group.len();
            let index = (bits >> (18 - 6 * digit)) & 63;
            text.push(if used {
                char::from(DIGITS[index as usize])
            } else {
                '='
            });
        }
    }
    text
}

fn authority_params(environment: EnvironmentId) -> CertificateParams {
    params_of_authority(format!("clusterd {environment}"))
}

/// Must not change: the subject is also the issuer in certificates of existing authorities.
pub fn params_of_authority(name: String) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = common_name(name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params
}

fn node_params(name: NodeName) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::default();
    params.distinguished_name = common_name(format!("clusterd node {}", name.node));
    params.subject_alt_names = vec![SanType::URI(name.to_string().try_into()?)];
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![
        ExtendedKeyUsagePurpose::ServerAuth,
        ExtendedKeyUsagePurpose::ClientAuth,
    ];
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

/// The subject of a certificate.
pub fn common_name(name: String) -> DistinguishedName {
    let mut distinguished = DistinguishedName::new();
    distinguished.push(DnType::CommonName, name);
    distinguished
}

/// A public key that came from another node.
struct NodePublicKey([u8; PUBLIC_KEY_BYTES]);

impl NodePublicKey {
    fn new(bytes: &[u8]) -> Result<NodePublicKey, CaError> {
        let bytes: [u8; PUBLIC_KEY_BYTES] = bytes.try_into().map_err(|_| CaError::PublicKey)?;
        // The tag of an uncompressed point. [`check_public_key`] checks that the point is on the
        // curve.
        match bytes[0] {
            4 => Ok(NodePublicKey(bytes)),
            _ => Err(CaError::PublicKey),
        }
    }
}

impl PublicKeyData for NodePublicKey {
    fn der_bytes(&self) -> &[u8] {
        &self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use repr::NodeId;

    fn name(node: u64) -> NodeName {
        NodeName {
            environment: EnvironmentId(5),
            node: NodeId(node),
        }
    }

    #[test]
    fn a_key_that_is_no_point_of_the_curve_is_none() {
        let good = NodeKey::generate().unwrap().public_key().to_vec();
        assert!(check_public_key(&good).is_ok());
        let mut off = good.clone();
        off[40] ^= 1;
        for bad in [&off[..], &good[1..], &[], &[4; PUBLIC_KEY_BYTES]] {
            assert!(matches!(check_public_key(bad), Err(CaError::PublicKey)));
        }
    }

    #[test]
    fn a_restored_authority_issues_what_the_first_one_would_have() {
        let authority = Authority::create(EnvironmentId(5)).unwrap();
        let again = Authority::restore(
            EnvironmentId(5),
            &authority.key_pem(),
            authority.certificate(),
        )
        .unwrap();
        let key = NodeKey::generate().unwrap();
        let certificate = again.issue(name(3), key.public_key()).unwrap();
        let read = verify(&certificate, authority.certificate()).unwrap();
        assert_eq!(read.name, name(3));
        assert_eq!(read.public_key, key.public_key());
        let foreign = Authority::create(EnvironmentId(5)).unwrap();
        assert!(verify(&certificate, foreign.certificate()).is_err());
        // While one authority replaces another, both are trusted.
        let both = [foreign.certificate(), authority.certificate()].concat();
        assert_eq!(split_certificates(&both).concat(), both);
        assert_eq!(verify(&certificate, &both).unwrap(), read);
        let pem = certificate_to_pem(&both);
        assert_eq!(certificate_from_pem(&pem).unwrap(), both);
    }

    #[test]
    fn keys_and_certificates_survive_as_text() {
        let key = NodeKey::generate().unwrap();
        let again = NodeKey::from_pem(&key.to_pem()).unwrap();
        assert_eq!(key.public_key(), again.public_key());
        for length in 1..70 {
            let der: Vec<u8> = (0..length).collect();
            let pem = certificate_to_pem(&der);
            assert_eq!(certificate_from_pem(&pem).unwrap(), der, "{pem}");
        }
        assert!(certificate_from_pem("nothing").is_err());
    }

    #[test]
    fn only_public_keys_are_certified() {
        let authority = Authority::create(EnvironmentId(5)).unwrap();
        for bytes in [&[][..], &[4; 64], &[5; 65], &[4; 66]] {
            let issued = authority.issue(name(1), bytes);
            assert!(matches!(issued, Err(CaError::PublicKey)));
        }
    }
}
