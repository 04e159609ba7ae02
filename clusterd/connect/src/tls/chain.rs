//! Verifies chains of certificates that OpenSSL accepts and the TLS library does not: with version
//! 1, or with an authority's certificate at their start. The commands in PostgreSQL's manual make
//! both.
//!
//! The search goes depth first from the peer's certificate to a trusted one (RFC 5280, 6.1).
//! Certificates with unsupported features, such as name constraints, are refused.

use std::time::Duration;

use rustls::CertificateError;
use rustls::pki_types::{SignatureVerificationAlgorithm, UnixTime};

use super::Certificate;
use super::der::{BIT_STRING, BOOLEAN, Der, INTEGER, OBJECT, SEQUENCE};
use super::names::ALTERNATIVE_NAMES;

const KEY_USAGE: &[u8] = &[0x55, 29, 15];
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 29, 19];
const NAME_CONSTRAINTS: &[u8] = &[0x55, 29, 30];
const EXTENDED_KEY_USAGE: &[u8] = &[0x55, 29, 37];
const UNDERSTOOD: [&[u8]; 4] = [
    KEY_USAGE,
    BASIC_CONSTRAINTS,
    EXTENDED_KEY_USAGE,
    ALTERNATIVE_NAMES,
];
/// In the first byte of a key usage.
const SIGNS: u8 = 0x80;
const ENCIPHERS_KEYS: u8 = 0x20;
const AGREES_ON_KEYS: u8 = 0x08;
const SIGNS_CERTIFICATES: u8 = 0x04;
/// OIDs of extended key usages.
pub(super) const SERVER: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 1];
pub(super) const CLIENT: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 2];
/// The peer chooses the intermediate certificates, and with them how many paths there are.
const SIGNATURES_MAX: usize = 32;

/// One search for a chain.
pub(super) struct ChainSearch<'a> {
    pub trusted: &'a [Certificate<'a>],
    pub intermediates: &'a [Certificate<'a>],
    pub algorithms: &'a [&'a dyn SignatureVerificationAlgorithm],
    /// [`SERVER`] or [`CLIENT`].
    pub purpose: &'a [u8],
    /// In seconds since the Unix epoch.
    pub now: i64,
}

impl ChainSearch<'_> {
    pub(super) fn verify(&self, peer: &Certificate<'_>) -> Result<(), CertificateError> {
        self.check(peer)?;
        let usages = match self.purpose {
            SERVER => SIGNS | AGREES_ON_KEYS | ENCIPHERS_KEYS,
            _ => SIGNS | AGREES_ON_KEYS,
        };
        if !allows_any(peer, usages) {
            return Err(CertificateError::InvalidPurpose);
        }
        let is_it = |trusted: &Certificate<'_>| trusted.signed == peer.signed;
        if peer.issuer == peer.subject && self.trusted.iter().any(is_it) {
            return Ok(());
        }
        if peer.issuer == peer.subject && self.check_signature(peer, peer).is_ok() {
            return Err(CertificateError::UnknownIssuer);
        }
        self.find_issuer(peer, 0, &mut 0)
    }

    /// `below`: how many intermediate certificates the chain has so far.
    fn find_issuer(
        &self,
        certificate: &Certificate<'_>,
        below: usize,
        signatures: &mut usize,
    ) -> Result<(), CertificateError> {
        let trusted = self.trusted.iter().map(|issuer| (issuer, true));
        let others = self.intermediates.iter();
        let others = others.filter(|issuer| issuer.issuer != issuer.subject);
        let candidates = trusted.chain(others.map(|issuer| (issuer, false)));
        let mut error = CertificateError::UnknownIssuer;
        for (issuer, is_trusted) in candidates {
            if issuer.subject != certificate.issuer || !may_issue(issuer, is_trusted, below) {
                continue;
            }
            *signatures += 1;
            if *signatures > SIGNATURES_MAX {
                break;
            }
            let verified = self.check(issuer).and_then(|()| {
                self.check_signature(certificate, issuer)?;
                if is_trusted {
                    Ok(())
                } else {
                    self.find_issuer(issuer, below + 1, signatures)
                }
            });
            match verified {
                Ok(()) => return Ok(()),
                Err(why) => error = why,
            }
        }
        Err(error)
    }

    /// The checks that apply to every certificate of a chain.
    fn check(&self, certificate: &Certificate<'_>) -> Result<(), CertificateError> {
        if self.now < *certificate.validity.start() {
            return Err(CertificateError::NotValidYet);
        }
        if self.now > *certificate.validity.end() {
            let time = |seconds: i64| {
                UnixTime::since_unix_epoch(Duration::from_secs(seconds.try_into().unwrap_or(0)))
            };
            return Err(CertificateError::ExpiredContext {
                time: time(self.now),
                not_after: time(*certificate.validity.end()),
            });
        }
        if certificate.extensions.iter().any(|extension| {
            extension.id == NAME_CONSTRAINTS
                || (extension.is_critical && !UNDERSTOOD.contains(&extension.id))
        }) {
            return Err(CertificateError::UnhandledCriticalExtension);
        }
        let Some(mut usages) = certificate.extension(EXTENDED_KEY_USAGE) else {
            return Ok(());
        };
        let mut usages = Der(usages.take(SEQUENCE).unwrap_or_default());
        if std::iter::from_fn(|| usages.take(OBJECT)).any(|usage| usage == self.purpose) {
            Ok(())
        } else {
            Err(CertificateError::InvalidPurpose)
        }
    }

    fn check_signature(
        &self,
        certificate: &Certificate<'_>,
        issuer: &Certificate<'_>,
    ) -> Result<(), CertificateError> {
        let is_signed = self.algorithms.iter().any(|algorithm| {
            algorithm.signature_alg_id().as_ref() == certificate.algorithm
                && issuer.has_signed(*algorithm, certificate.signed, certificate.signature)
        });
        is_signed
            .then_some(())
            .ok_or(CertificateError::BadSignature)
    }
}

/// Whether the key may be used in one of these ways. Without the extension it may.
fn allows_any(certificate: &Certificate<'_>, usages: u8) -> bool {
    certificate.extension(KEY_USAGE).is_none_or(
        |mut usage| matches!(usage.take(BIT_STRING), Some([_, bits, ..]) if bits & usages != 0),
    )
}

/// Whether a certificate is that of an authority which may have `below` others under it.
fn may_issue(issuer: &Certificate<'_>, is_trusted: bool, below: usize) -> bool {
    if !allows_any(issuer, SIGNS_CERTIFICATES) {
        return false;
    }
    let Some(mut constraints) = issuer.extension(BASIC_CONSTRAINTS) else {
        // Version 1 cannot say so. Only a root is believed.
        return is_trusted && issuer.is_version_1 && issuer.issuer == issuer.subject;
    };
    let mut constraints = Der(constraints.take(SEQUENCE).unwrap_or_default());
    let is_authority = constraints.take(BOOLEAN) == Some(&[0xff][..]);
    match constraints.take(INTEGER) {
        None => is_authority,
        Some(&[length_max @ 0..0x80]) => is_authority && below <= usize::from(length_max),
        Some(_) => false,
    }
}
