//! The text of `inet` and `cidr` values.

use super::{HAS_HOST, Inet, name, number};
use crate::format::invalid_syntax;
use crate::{SqlError, SqlState};
use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};

impl Inet {
    /// Reads `address` or `address/bits`.
    ///
    /// # Errors
    /// 22P02, also for a `cidr` with bits set behind its prefix.
    pub fn parse(text: &str, is_cidr: bool) -> Result<Inet, SqlError> {
        let value = read(text, is_cidr);
        let value = value.ok_or_else(|| {
            invalid_syntax(SqlState::INVALID_TEXT_REPRESENTATION, name(is_cidr), text)
        })?;
        if is_cidr {
            value.as_cidr().ok_or_else(|| {
                SqlError::new(
                    SqlState::INVALID_TEXT_REPRESENTATION,
                    format!("invalid cidr value: \"{text}\""),
                )
                .with_detail(HAS_HOST)
            })
        } else {
            Ok(value)
        }
    }

    /// The address without its prefix.
    pub fn host(self) -> String {
        let address = self.address();
        match (
            self.is_v6(),
            u32::try_from(address).map(Ipv4Addr::from_bits),
        ) {
            (false, Ok(short)) => short.to_string(),
            // Six groups of zeros, which PostgreSQL takes for an IPv4 address inside.
            (true, Ok(short)) if address > u128::from(u16::MAX) => format!("::{short}"),
            (_, _) => Ipv6Addr::from_bits(address).to_string(),
        }
    }
}

/// An `inet` that is one host has no prefix in its text.
impl fmt::Display for Inet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.host())?;
        if self.is_cidr() || self.prefix_bits < self.width() {
            write!(f, "/{}", self.prefix_bits)
        } else {
            Ok(())
        }
    }
}

fn read(text: &str, is_cidr: bool) -> Option<Inet> {
    let (address, prefix_bits) = match text.split_once('/') {
        Some((address, bits)) => (address, Some(decimal(bits)?)),
        None => (text, None),
    };
    if address.contains(':') {
        let address: Ipv6Addr = address.parse().ok()?;
        return Inet::new(true, address.to_bits(), prefix_bits.unwrap_or(128));
    }
    let octets: Option<Vec<u8>> = address.split('.').take(5).map(decimal).collect();
    let mut octets = octets.filter(|octets| octets.len() <= 4)?;
    let written_bits = 8 * octets.len() as u8;
    let prefix_bits = match (prefix_bits, is_cidr) {
        (Some(bits), true) => bits,
        (None, true) => prefix_of_class(octets[0], written_bits),
        // An address may leave out only octets that its prefix does not fill.
        (Some(bits), false) if bits < written_bits + 8 => bits,
        (None, false) if written_bits == 32 => 32,
        (_, false) => return None,
    };
    octets.resize(4, 0);
    Inet::new(false, number(&octets), prefix_bits)
}

fn decimal(text: &str) -> Option<u8> {
    let has_only_digits = text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| has_only_digits)
}

/// A `cidr` without a prefix has that of its class, A to E, or as much as is written of it.
fn prefix_of_class(first_octet: u8, written_bits: u8) -> u8 {
    match first_octet {
        224 if written_bits == 8 => 4,
        ..128 | 224..240 => written_bits,
        128..192 => written_bits.max(16),
        192..224 => written_bits.max(24),
        240.. => 32,
    }
}
