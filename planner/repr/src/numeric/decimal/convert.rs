//! Conversions between large numerics and machine numbers.

use super::Decimal;
use crate::datum::Datum;
use crate::numeric::{Numeric, NumericError};

impl Decimal {
    /// Rounded half away from zero to an integer, or the outermost one that fits 38 digits: the
    /// integer types, which are far smaller, refuse it.
    pub fn to_whole(&self) -> Numeric {
        let whole = self.round(0).ok().and_then(|whole| whole.to_compact());
        whole.unwrap_or_else(|| {
            let outermost = Numeric::from_parts(Numeric::MANTISSA_MAX, 0);
            let outermost = outermost.expect("the greatest mantissa fits");
            if self.is_negative() {
                -outermost
            } else {
                outermost
            }
        })
    }

    /// The nearest `double precision`.
    ///
    /// # Errors
    /// Out of range.
    pub fn to_f64(&self) -> Result<f64, NumericError> {
        let value = self.nearest_f64();
        let lost = value.is_infinite() || (value == 0.0 && !self.is_zero());
        if self.is_finite() && lost {
            Err(NumericError::OutOfRange("double precision"))
        } else {
            Ok(value)
        }
    }

    /// The nearest `double precision`: an infinite one for what is too large, and zero for what is
    /// too small.
    pub fn nearest_f64(&self) -> f64 {
        match self.to_compact() {
            Some(compact) => compact.to_f64(),
            None => parsed(&self.to_string()),
        }
    }

    /// The nearest `real`.
    ///
    /// # Errors
    /// Out of range.
    pub fn to_f32(&self) -> Result<f32, NumericError> {
        if let Some(compact) = self.to_compact() {
            return compact.to_f32();
        }
        let value: f32 = parsed(&self.to_string());
        if value.is_infinite() || value == 0.0 {
            Err(NumericError::OutOfRange("real"))
        } else {
            Ok(value)
        }
    }

    /// A `double precision` to 15 significant digits.
    pub fn from_f64(value: f64) -> Decimal {
        match Numeric::from_f64(value) {
            Ok(compact) => compact.into(),
            Err(_) => from_scientific(&format!("{value:.14e}")),
        }
    }

    /// A `real` to 6 significant digits.
    pub fn from_f32(value: f32) -> Decimal {
        match Numeric::from_f32(value) {
            Ok(compact) => compact.into(),
            Err(_) => from_scientific(&format!("{value:.5e}")),
        }
    }
}

fn parsed<F: std::str::FromStr>(text: &str) -> F {
    text.parse()
        .unwrap_or_else(|_| panic!("a numeric's text is a float's"))
}

/// Reads Rust's `-d.ddddde-xx` without the zeros that end its digits.
fn from_scientific(text: &str) -> Decimal {
    let (digits, exponent) = text.split_once('e').expect("scientific format");
    let digits = digits.trim_end_matches('0').trim_end_matches('.');
    Decimal::parse(&format!("{digits}e{exponent}")).expect("a numeric holds every float")
}

impl Datum<'_> {
    /// The numeric, of any size.
    ///
    /// # Panics
    /// If the datum has another type.
    #[track_caller]
    pub fn to_decimal(self) -> Decimal {
        match self {
            Datum::Numeric(compact) => compact.into(),
            Datum::Decimal(packed) => packed.unpack(),
            other => panic!("expected a numeric, got {other:?}"),
        }
    }
}
