//! Variances and standard deviations.

use super::Spread;
use super::eval::{count, overflow};
use repr::numeric::{Moments, Precision};
use repr::{Datum, Decimal, Diff, Numeric, RowArena, SqlError};

impl Spread {
    /// The measure of numbers of which these many are not finite, which makes it NaN.
    ///
    /// # Errors
    /// Overflow.
    pub fn of<'a>(
        self,
        moments: &Moments,
        count: i128,
        infinite: i128,
        precision: Precision,
        arena: &'a RowArena,
    ) -> Result<Datum<'a>, SqlError> {
        if count <= i128::from(self.sample) {
            return Ok(Datum::Null);
        }
        if infinite > 0 {
            return Ok(Datum::Numeric(Numeric::NAN));
        }
        let measured = if self.root {
            moments.deviation(self.sample)?
        } else {
            moments.variance(self.sample)?
        };
        Ok(match measured {
            None => Datum::Null,
            Some(measured) => precision.check(measured)?.to_datum(arena),
        })
    }
}

/// Variance or standard deviation of numerics, which are brought to the largest of their scales.
pub(super) fn numeric<'a>(
    values: impl Iterator<Item = (Datum<'a>, Diff)>,
    measure: Spread,
    precision: Precision,
    arena: &'a RowArena,
) -> Result<Datum<'a>, SqlError> {
    let values: Vec<(Decimal, Diff)> = values.map(|(v, diff)| (v.to_decimal(), diff)).collect();
    let finite = || values.iter().filter(|(v, _)| v.is_finite());
    let mut moments = Moments::new(finite().map(|(v, _)| v.scale()).max().unwrap_or(0));
    finite().for_each(|(value, diff)| moments.add(value, *diff));
    let total = values.iter().map(|(_, diff)| i128::from(*diff)).sum();
    let infinite = values.iter().filter(|(v, _)| !v.is_finite());
    let infinite = infinite.map(|(_, diff)| i128::from(*diff)).sum();
    measure.of(&moments, total, infinite, precision, arena)
}

/// Variance or standard deviation of float8, by the updating formulas of Youngs and Cramer, which
/// lose little to rounding.
pub(super) fn float<'a>(
    values: impl Iterator<Item = (Datum<'a>, Diff)>,
    measure: Spread,
) -> Result<Datum<'a>, SqlError> {
    let mut state = Float::default();
    for (value, diff) in values {
        state.add(value.unwrap_float64(), count(diff)? as f64)?;
    }
    Ok(state.measure(measure))
}

/// The running state of a variance of floats.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Float {
    count: f64,
    sum: f64,
    /// The sum of squared differences from the mean.
    squares: f64,
}

impl Float {
    pub(crate) fn measure(&self, measure: Spread) -> Datum<'static> {
        let divisor = self.count - f64::from(u8::from(measure.sample));
        if divisor <= 0.0 {
            return Datum::Null;
        }
        let variance = self.squares / divisor;
        Datum::Float64(if measure.root {
            variance.sqrt()
        } else {
            variance
        })
    }

    /// Adds copies of a value, which have no spread of their own.
    pub fn add(&mut self, value: f64, copies: f64) -> Result<(), SqlError> {
        if copies == 0.0 {
            return Ok(());
        }
        let (before, sum) = (self.count, self.sum);
        self.count += copies;
        self.sum += value * copies;
        if before == 0.0 {
            if !value.is_finite() {
                self.squares = f64::NAN;
            }
            return Ok(());
        }
        self.squares += if copies == 1.0 {
            let step = value * self.count - self.sum;
            step * step / (self.count * before)
        } else {
            let step = sum / before - value;
            before * copies * step * step / self.count
        };
        if self.sum.is_infinite() || self.squares.is_infinite() {
            if sum.is_finite() && value.is_finite() {
                return Err(overflow());
            }
            self.squares = f64::NAN;
        }
        Ok(())
    }
}
