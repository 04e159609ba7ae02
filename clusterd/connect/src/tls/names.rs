//! Whether a certificate is one for a host, by the rules of libpq (PostgreSQL, "Client Verification
//! of Server Certificates").

use std::net::IpAddr;

use super::Certificate;
use super::der::{Der, SEQUENCE};

pub(super) const ALTERNATIVE_NAMES: &[u8] = &[0x55, 29, 17];
const DNS_NAME: u8 = 0x82;
const IP_ADDRESS: u8 = 0x87;

/// The common name counts only if the certificate has no alternative name of the host's kind.
/// `None` if these cannot be read.
pub(super) fn has(certificate: &Certificate<'_>, host: &str) -> Option<bool> {
    let (own_kind, address) = match host.parse() {
        Ok(IpAddr::V4(address)) => (IP_ADDRESS, Some(address.octets().to_vec())),
        Ok(IpAddr::V6(address)) => (IP_ADDRESS, Some(address.octets().to_vec())),
        Err(_) => (DNS_NAME, None),
    };
    let mut names = match certificate.extension(ALTERNATIVE_NAMES) {
        Some(mut value) => Der(value.take(SEQUENCE)?),
        None => Der(&[]),
    };
    let mut has_own_kind = false;
    while !names.0.is_empty() {
        let (kind, name) = names.element()?;
        has_own_kind |= kind == own_kind;
        let is_it = match kind {
            DNS_NAME => std::str::from_utf8(name).is_ok_and(|name| matches(name, host)),
            IP_ADDRESS => address.as_deref() == Some(name),
            _ => false,
        };
        if is_it {
            return Some(true);
        }
    }
    Some(
        !has_own_kind
            && certificate
                .common_name()
                .is_some_and(|name| matches(name, host)),
    )
}

/// `*.` at the start stands for one label.
fn matches(name: &str, host: &str) -> bool {
    let host = host.strip_suffix('.').unwrap_or(host);
    let name = name.strip_suffix('.').unwrap_or(name);
    match (name.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((label, rest))) => {
            !label.is_empty() && !domain.is_empty() && domain.eq_ignore_ascii_case(rest)
        }
        _ => name.eq_ignore_ascii_case(host),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_is_one_label() {
        assert!(matches("*.Example.com", "db.example.com"));
        assert!(matches("db.example.com", "DB.example.com."));
        for host in ["example.com", ".example.com", "a.db.example.com"] {
            assert!(!matches("*.example.com", host), "{host}");
        }
        assert!(!matches("d*.example.com", "db.example.com"));
        assert!(!matches("*", "db"));
    }
}
