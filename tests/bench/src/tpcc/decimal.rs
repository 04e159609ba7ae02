//! Amounts and rates as parameters and results. The driver has no type for `numeric`.

use std::error::Error;
use std::fmt;

use bytes::{Buf, BytesMut};
use tokio_postgres::types::{Format, FromSql, IsNull, ToSql, Type, accepts, to_sql_checked};

type CodecError = Box<dyn Error + Sync + Send>;

/// The base of the digits in the binary format of `numeric`. Four decimal places are one digit.
const BASE: i64 = 10_000;

/// A number that is not negative, in ten-thousandths.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decimal(i64);

impl Decimal {
    pub fn cents(cents: i32) -> Decimal {
        Decimal(i64::from(cents) * 100)
    }

    pub fn ten_thousandths(count: i32) -> Decimal {
        Decimal(count.into())
    }

    pub fn times(self, factor: i32) -> Decimal {
        Decimal(self.0 * i64::from(factor))
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.0 / BASE, self.0 % BASE) {
            (whole, fraction) if fraction % 100 == 0 => write!(f, "{whole}.{:02}", fraction / 100),
            (whole, fraction) => write!(f, "{whole}.{fraction:04}"),
        }
    }
}

impl ToSql for Decimal {
    fn to_sql(&self, _: &Type, out: &mut BytesMut) -> Result<IsNull, CodecError> {
        out.extend_from_slice(self.to_string().as_bytes());
        Ok(IsNull::No)
    }

    fn encode_format(&self, _: &Type) -> Format {
        Format::Text
    }

    accepts!(NUMERIC);
    to_sql_checked!();
}

impl FromSql<'_> for Decimal {
    fn from_sql(_: &Type, mut raw: &[u8]) -> Result<Decimal, CodecError> {
        let digits = raw.try_get_i16()?;
        let weight = i32::from(raw.try_get_i16()?);
        let (sign, _scale) = (raw.try_get_u16()?, raw.try_get_u16()?);
        // Larger numbers would overflow, and no column has them.
        if sign != 0 || weight > 2 {
            return Err("the number is negative or too large".into());
        }
        let mut value = 0;
        for place in 0..i32::from(digits) {
            let exponent = u32::try_from(weight + 1 - place)?;
            value += i64::from(raw.try_get_i16()?) * BASE.pow(exponent);
        }
        Ok(Decimal(value))
    }

    accepts!(NUMERIC);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode(words: &[i16]) -> Option<String> {
        let raw: Vec<u8> = words.iter().flat_map(|word| word.to_be_bytes()).collect();
        Some(Decimal::from_sql(&Type::NUMERIC, &raw).ok()?.to_string())
    }

    #[test]
    fn binary_numerics_are_read_exactly_or_refused() {
        assert_eq!(decode(&[3, 1, 0, 2, 1, 2345, 600]).unwrap(), "12345.06");
        assert_eq!(decode(&[1, 1, 0, 2, 3]).unwrap(), "30000.00");
        assert_eq!(decode(&[1, -1, 0, 4, 15]).unwrap(), "0.0015");
        assert_eq!(decode(&[0, 0, 0, 2]).unwrap(), "0.00");
        assert_eq!(decode(&[1, 0, 0x4000, 2, 10]), None);
        assert_eq!(decode(&[1, -2, 0, 8, 1]), None);
        assert_eq!(decode(&[2, 0, 0, 2, 1]), None);
    }
}
