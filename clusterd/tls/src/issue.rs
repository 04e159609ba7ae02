//! Certificates that nodes make themselves.
//!
//! The environment has one server authority, whose key is in ENV's state, encrypted. So all nodes
//! can issue certificates to themselves, and clients verify them with one file.

use super::TlsError;
use super::files::Pair;
use mesh::EnvironmentId;
use mesh::ca::{common_name, params_of_authority};
use rcgen::{
    CertificateParams, ExtendedKeyUsagePurpose, Issuer, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256, date_time_ymd,
};
use rustls::pki_types::{CertificateDer, DnsName, PrivatePkcs8KeyDer};
use state::Authority;
use std::net::IpAddr;
use std::ops::Range;
use std::time::Duration;

const DAY: u64 = 24 * 3600;
/// How long an issued certificate is valid.
const VALID: u64 = 365 * DAY;
/// Clocks of clients may be behind.
const VALID_BEFORE: u64 = DAY;
/// The first second of the year 9999, the last year that a certificate can name.
const LATEST: u64 = 253_370_764_800;

/// A new server authority. It does not expire.
///
/// # Errors
/// If the system gives no randomness.
pub fn authority(environment: u128) -> Result<Authority, TlsError> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let certificate = authority_params(environment).self_signed(&key)?;
    Ok(Authority {
        certificate: certificate.der().to_vec(),
        key_pem: key.serialize_pem(),
    })
}

/// When a certificate that is issued now is good enough: it is renewed long before it expires, and
/// also if the clock was wrong.
pub(super) fn good_at(now: u64) -> Range<u64> {
    now.saturating_sub(VALID_BEFORE)..now + VALID / 2
}

/// A new key and a certificate for these names.
pub(super) fn issue(
    environment: u128,
    authority: &Authority,
    names: &[String],
    now: u64,
) -> Result<Pair, TlsError> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let authority_key = KeyPair::from_pem(&authority.key_pem)?;
    let issuer = Issuer::new(authority_params(environment), &authority_key);
    let certificate = server_params(names, now)?.signed_by(&key, &issuer)?;
    Ok(pair(certificate.der().clone(), &key))
}

/// A certificate that no authority has signed.
pub(super) fn self_signed(names: &[String], now: u64) -> Result<Pair, TlsError> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let certificate = server_params(names, now)?.self_signed(&key)?;
    Ok(pair(certificate.der().clone(), &key))
}

/// Whether a certificate can be issued for this name: an IP address, a host name, or `*.` and a
/// host name.
pub fn is_name(name: &str) -> bool {
    let host = name.strip_prefix("*.").unwrap_or(name);
    name.parse::<IpAddr>().is_ok() || DnsName::try_from(host).is_ok()
}

fn pair(certificate: CertificateDer<'static>, key: &KeyPair) -> Pair {
    Pair {
        chain: vec![certificate],
        key: PrivatePkcs8KeyDer::from(key.serialize_der()).into(),
    }
}

fn authority_params(environment: u128) -> CertificateParams {
    let environment = EnvironmentId(environment);
    params_of_authority(format!("clusterd servers {environment}"))
}

fn server_params(names: &[String], now: u64) -> Result<CertificateParams, TlsError> {
    let mut params = CertificateParams::new(names)?;
    let date = |seconds: u64| date_time_ymd(1970, 1, 1) + Duration::from_secs(seconds.min(LATEST));
    params.distinguished_name = common_name("clusterd".to_owned());
    params.not_before = date(now.saturating_sub(VALID_BEFORE));
    params.not_after = date(now + VALID);
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}
