//! Reads certificate fields that the TLS library does not expose. An unreadable field counts as
//! missing.

use connect::tls::Certificate;
use connect::tls::der::{Der, FIELD_0, OBJECT, SEQUENCE};
use ring::digest::{Algorithm, SHA256, SHA384, SHA512, digest};

/// 1.2.840.113549.1.1: RSA signatures.
const RSA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1];
const RSA_PSS: u8 = 10;
/// 1.2.840.10045.4: ECDSA signatures.
const ECDSA: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 4];
/// 2.16.840.1.101.3.4.2: hash functions.
const HASHES: &[u8] = &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2];

/// The channel binding `tls-server-end-point` (RFC 5929): the certificate's hash by the function
/// with which it was signed, but SHA-256 instead of MD5 and SHA-1. `None` if the signature has no
/// such function, as with Ed25519.
pub(super) fn end_point(certificate: &[u8]) -> Option<Vec<u8>> {
    let mut parts = Der(Der(certificate).take(SEQUENCE)?);
    parts.take(SEQUENCE)?;
    let algorithm = signature_hash(Der(parts.take(SEQUENCE)?))?;
    Some(digest(algorithm, certificate).as_ref().to_vec())
}

fn signature_hash(mut algorithm: Der<'_>) -> Option<&'static Algorithm> {
    let id = algorithm.take(OBJECT)?;
    match (id.strip_prefix(RSA), id.strip_prefix(ECDSA)) {
        (Some([RSA_PSS]), _) => {
            let mut parameters = Der(algorithm.take(SEQUENCE)?);
            // Without this field it is SHA-1.
            let Some(hash) = parameters.take(FIELD_0) else {
                return Some(&SHA256);
            };
            match Der(Der(hash).take(SEQUENCE)?)
                .take(OBJECT)?
                .strip_prefix(HASHES)?
            {
                [1] => Some(&SHA256),
                [2] => Some(&SHA384),
                [3] => Some(&SHA512),
                _ => None,
            }
        }
        // MD5 and SHA-1; SHA-256.
        (Some([4 | 5 | 11]), _) | (_, Some([1] | [3, 2])) => Some(&SHA256),
        (Some([12]), _) | (_, Some([3, 3])) => Some(&SHA384),
        (Some([13]), _) | (_, Some([3, 4])) => Some(&SHA512),
        _ => None,
    }
}

/// When a certificate expires, in seconds since the Unix epoch.
pub(super) fn expires(certificate: &[u8]) -> Option<i64> {
    Some(*Certificate::parse(certificate)?.validity.end())
}

/// The first common name of the certificate's subject.
pub(super) fn common_name(certificate: &[u8]) -> Option<String> {
    Some(Certificate::parse(certificate)?.common_name()?.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, date_time_ymd};

    fn certificate(change: impl FnOnce(&mut CertificateParams)) -> Vec<u8> {
        signed_by(&rcgen::PKCS_ECDSA_P256_SHA256, change)
    }

    fn signed_by(
        algorithm: &'static rcgen::SignatureAlgorithm,
        change: impl FnOnce(&mut CertificateParams),
    ) -> Vec<u8> {
        let key = KeyPair::generate_for(algorithm).unwrap();
        let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        change(&mut params);
        params.self_signed(&key).unwrap().der().to_vec()
    }

    #[test]
    fn the_hash_is_that_of_the_signature() {
        for (algorithm, hash) in [
            (&rcgen::PKCS_ECDSA_P256_SHA256, Some(&SHA256)),
            (&rcgen::PKCS_ECDSA_P384_SHA384, Some(&SHA384)),
            (&rcgen::PKCS_ED25519, None),
        ] {
            let der = signed_by(algorithm, |_| {});
            let expected = hash.map(|hash| digest(hash, &der).as_ref().to_vec());
            assert_eq!(end_point(&der), expected);
        }
        let algorithm = |id: &[u8]| {
            let der = [&[OBJECT, id.len() as u8], id].concat();
            signature_hash(Der(&der)).map(|hash| hash.output_len())
        };
        for (last, bytes) in [
            (4, Some(32)),
            (5, Some(32)),
            (11, Some(32)),
            (12, Some(48)),
            (13, Some(64)),
        ] {
            assert_eq!(algorithm(&[RSA, &[last]].concat()), bytes);
        }
        assert_eq!(algorithm(&[ECDSA, &[1]].concat()), Some(32));
        assert_eq!(algorithm(&[ECDSA, &[3, 4]].concat()), Some(64));
    }

    #[test]
    fn expiry_is_read_in_both_forms() {
        for (year, month, day, at) in [
            (2049, 12, 31, 2_524_521_600),
            (2050, 1, 1, 2_524_608_000),
            (2096, 2, 29, 3_981_312_000),
            (1999, 3, 1, 920_246_400),
        ] {
            let der = certificate(|params| params.not_after = date_time_ymd(year, month, day));
            assert_eq!(expires(&der), Some(at), "{year}-{month}-{day}");
        }
    }

    #[test]
    fn a_client_is_named_by_its_first_common_name() {
        let named = |names: &[(DnType, &str)]| {
            let der = certificate(|params| {
                params.distinguished_name = DistinguishedName::new();
                for (kind, name) in names {
                    params.distinguished_name.push(kind.clone(), *name);
                }
            });
            common_name(&der)
        };
        let organization = (DnType::OrganizationName, "o");
        assert_eq!(
            named(&[organization.clone(), (DnType::CommonName, "änn")]),
            Some("änn".to_owned())
        );
        assert_eq!(named(&[organization]), None);
        assert_eq!(named(&[(DnType::CommonName, "ann\0x")]), None);
    }

    #[test]
    fn incomplete_certificates_are_no_reason_to_panic() {
        let der = certificate(|_| {});
        for end in 0..der.len() {
            let part = &der[..end];
            assert_eq!((end_point(part), expires(part)), (None, None));
            assert_eq!(common_name(part), None);
        }
        for at in 0..der.len() {
            let mut changed = der.clone();
            changed[at] ^= 0xff;
            let _ = (
                end_point(&changed),
                expires(&changed),
                common_name(&changed),
            );
        }
    }
}
