//! Postgres's binary numeric, of any length.

use bytes::{BufMut, BytesMut};
use num_bigint::BigInt;

use super::{Decimal, big_ten_to};
use crate::numeric::binary::{Header, NumericBinaryError, SIGN_NEGATIVE, SIGN_POSITIVE};
use crate::numeric::{Kind, Numeric};

/// Decimal digits in a base-10000 digit.
const GROUP: usize = 4;

impl Decimal {
    /// Appends Postgres's binary form.
    pub fn write_binary(&self, out: &mut BytesMut) {
        if let Some(compact) = self.to_compact() {
            return compact.write_binary(out);
        }
        let scale = usize::from(self.scale);
        let mut digits = self.mantissa.magnitude().to_str_radix(10);
        // Groups start at the point, in both directions.
        digits.push_str(&"0".repeat(scale.next_multiple_of(GROUP) - scale));
        let missing = digits.len().next_multiple_of(GROUP) - digits.len();
        let digits = "0".repeat(missing) + &digits;
        let groups: Vec<u16> = digits.as_bytes().chunks(GROUP).map(group).collect();
        let weight = groups.len() as i32 - 1 - scale.div_ceil(GROUP) as i32;
        let used = groups.iter().rposition(|g| *g != 0).map_or(0, |i| i + 1);
        out.put_u16(used as u16);
        out.put_u16(weight as u16);
        out.put_u16(if self.is_negative() {
            SIGN_NEGATIVE
        } else {
            SIGN_POSITIVE
        });
        out.put_u16(self.scale);
        groups[..used].iter().for_each(|g| out.put_u16(*g));
    }

    /// Reads Postgres's binary form.
    ///
    /// # Errors
    /// If the bytes are no numeric, or one that is too large.
    pub fn parse_binary(bytes: &[u8]) -> Result<Decimal, NumericBinaryError> {
        match Numeric::parse_binary(bytes) {
            Ok(compact) => return Ok(compact.into()),
            Err(NumericBinaryError::Overflow) => {}
            Err(other) => return Err(other),
        }
        let Header {
            weight,
            kind,
            negative,
            scale,
            groups,
        } = Header::read(bytes)?;
        assert_eq!(kind, Kind::Finite, "what is not finite does not overflow");
        let mut digits = String::with_capacity(GROUP * groups.len());
        for group in groups {
            digits.push_str(&format!("{:04}", group?));
        }
        let mantissa = BigInt::parse_bytes(digits.as_bytes(), 10).unwrap_or_default();
        // In units of 10^-scale; digits beyond the scale are cut off.
        let up = (i32::from(weight) + 1) * GROUP as i32 - digits.len() as i32 + i32::from(scale);
        let power = big_ten_to(up.unsigned_abs());
        let mantissa = match up {
            0.. => mantissa * power,
            _ => mantissa / power,
        };
        let mantissa = if negative { -mantissa } else { mantissa };
        Ok(Decimal::new(mantissa, scale.into())?)
    }
}

fn group(digits: &[u8]) -> u16 {
    digits
        .iter()
        .fold(0, |value, digit| value * 10 + u16::from(digit - b'0'))
}
