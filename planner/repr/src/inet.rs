//! Values of the types `inet` and `cidr`: an IP address with the length of its network's prefix.

mod text;

use crate::{SqlError, SqlState};
use std::cmp::Ordering;

/// The families in PostgreSQL's binary form.
const FAMILY_V4: u8 = 2;
const FAMILY_V6: u8 = 3;

/// The flag of IPv6.
const V6: u8 = 1;
/// The flag of the type `cidr`, whose values have no bit set behind the prefix. A value knows its
/// type because the texts differ, also inside arrays and records.
const CIDR: u8 = 2;

/// An IP address and how many of its first bits name its network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Inet {
    /// Most significant byte first. An IPv4 address takes the last four bytes, and the others
    /// are 0.
    address: [u8; 16],
    /// At most the width of the address.
    prefix_bits: u8,
    /// [`V6`] and [`CIDR`], in one byte, which keeps a `Datum` at 24.
    flags: u8,
}

impl Inet {
    /// The length of the form that rows have.
    pub(crate) const PACKED_BYTES: usize = 18;

    /// A value of type `inet`. `None` if the address or the prefix is too long for the family.
    pub fn new(is_v6: bool, address: u128, prefix_bits: u8) -> Option<Inet> {
        let value = Inet {
            address: address.to_be_bytes(),
            prefix_bits,
            flags: if is_v6 { V6 } else { 0 },
        };
        (address <= value.all_bits() && prefix_bits <= value.width()).then_some(value)
    }

    /// The address as a number.
    pub fn address(self) -> u128 {
        u128::from_be_bytes(self.address)
    }

    pub fn prefix_bits(self) -> u8 {
        self.prefix_bits
    }

    pub fn is_v6(self) -> bool {
        self.flags & V6 != 0
    }

    /// Whether its type is `cidr`.
    pub fn is_cidr(self) -> bool {
        self.flags & CIDR != 0
    }

    /// The number of bits of an address of its family.
    pub fn width(self) -> u8 {
        if self.is_v6() { 128 } else { 32 }
    }

    /// The greatest address of its family.
    pub fn all_bits(self) -> u128 {
        u128::MAX >> (128 - self.width())
    }

    /// The bits behind the prefix.
    pub fn host_mask(self) -> u128 {
        let all = self.all_bits();
        all.checked_shr(self.prefix_bits.into()).unwrap_or(0)
    }

    /// The same value with the type `inet`.
    pub fn as_inet(self) -> Inet {
        Inet {
            flags: self.flags & !CIDR,
            ..self
        }
    }

    /// The address's network, with the type `cidr`.
    pub fn network(self) -> Inet {
        Inet {
            address: (self.address() & !self.host_mask()).to_be_bytes(),
            flags: self.flags | CIDR,
            ..self
        }
    }

    /// The same value with the type `cidr`, unless it has bits set behind its prefix.
    fn as_cidr(self) -> Option<Inet> {
        Some(self.network()).filter(|network| network.address == self.address)
    }

    /// Whether its network is that of `other`, or contains it.
    pub fn covers(self, other: Inet) -> bool {
        self.is_v6() == other.is_v6()
            && self.prefix_bits <= other.prefix_bits
            && (self.address() ^ other.address()) & !self.host_mask() == 0
    }

    /// The flags, the length of the prefix, the address.
    pub(crate) fn pack(self) -> [u8; Inet::PACKED_BYTES] {
        let mut bytes = [0; Inet::PACKED_BYTES];
        bytes[0] = self.flags;
        bytes[1] = self.prefix_bits;
        bytes[2..].copy_from_slice(&self.address);
        bytes
    }

    /// `None` for bytes that [`Inet::pack`] does not make.
    pub(crate) fn unpack(bytes: [u8; Inet::PACKED_BYTES]) -> Option<Inet> {
        let [flags, prefix_bits, address @ ..] = bytes;
        let value = Inet::new(flags & V6 != 0, u128::from_be_bytes(address), prefix_bits)?;
        match flags & !V6 {
            0 => Some(value),
            CIDR => value.as_cidr(),
            _ => None,
        }
    }

    /// PostgreSQL's binary form: family, length of the prefix, whether it is a `cidr`, length of
    /// the address, address.
    pub(crate) fn to_binary(self) -> Vec<u8> {
        let family = if self.is_v6() { FAMILY_V6 } else { FAMILY_V4 };
        let length = self.width() / 8;
        let head = [family, self.prefix_bits, self.is_cidr().into(), length];
        [&head, &self.address[16 - usize::from(length)..]].concat()
    }

    /// Reads the binary form. The type that is wanted counts, not the flag in the bytes.
    pub(crate) fn from_binary(bytes: &[u8], is_cidr: bool) -> Result<Inet, SqlError> {
        let invalid = |what: &str| {
            let message = format!("invalid {what} in external \"{}\" value", name(is_cidr));
            SqlError::new(SqlState::INVALID_BINARY_REPRESENTATION, message)
        };
        let [family, prefix_bits, _, length, address @ ..] = bytes else {
            return Err(invalid("length"));
        };
        let (is_v6, expected) = match *family {
            FAMILY_V4 => (false, 4),
            FAMILY_V6 => (true, 16),
            _ => return Err(invalid("address family")),
        };
        if usize::from(*length) != expected || address.len() != expected {
            return Err(invalid("length"));
        }
        let value = Inet::new(is_v6, number(address), *prefix_bits);
        let value = value.ok_or_else(|| invalid("bits"))?;
        if is_cidr {
            value.as_cidr().ok_or_else(|| {
                SqlError::new(
                    SqlState::INVALID_BINARY_REPRESENTATION,
                    "invalid external \"cidr\" value",
                )
                .with_detail(HAS_HOST)
            })
        } else {
            Ok(value)
        }
    }
}

const HAS_HOST: &str = "Value has bits set to right of mask.";

fn name(is_cidr: bool) -> &'static str {
    if is_cidr { "cidr" } else { "inet" }
}

/// The number that these bytes write, the most significant first.
fn number(bytes: &[u8]) -> u128 {
    let digits = bytes.iter().map(|byte| u128::from(*byte));
    digits.fold(0, |number, digit| number << 8 | digit)
}

/// PostgreSQL's order: IPv4 first, and a network before all that it contains.
impl Ord for Inet {
    fn cmp(&self, other: &Inet) -> Ordering {
        let key = |value: &Inet| {
            let Inet {
                address,
                prefix_bits,
                flags,
            } = *value;
            let network = value.network().address;
            (flags & V6, network, prefix_bits, address, flags)
        };
        key(self).cmp(&key(other))
    }
}

impl PartialOrd for Inet {
    fn partial_cmp(&self, other: &Inet) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
