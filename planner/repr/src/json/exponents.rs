//! A limit on what the exponents of a JSON text stand for.
//!
//! `jsonb` keeps all digits of a number, so `1e131000` is stored like a number of 131,001 digits.
//! Without a limit, a short text would cost as much as one that is ten thousand times as long.

use crate::numeric::WHOLE_DIGITS_MAX;
use crate::{SqlError, SqlState};
use std::cell::Cell;

/// Exponents up to this one are not counted. They include those of all floating-point numbers.
const FREE_MAX: u64 = 400;

/// The sum of large exponents in one value: 64 of the largest.
const SUM_MAX: u64 = 64 * WHOLE_DIGITS_MAX as u64;

thread_local! {
    /// The budget that all texts of [`limit_exponents`] share.
    static SHARED: Cell<Option<ExponentBudget>> = const { Cell::new(None) };
}

/// Runs `work` on input of a sender who is not trusted. All JSON that it reads may have any one
/// number, and one more digit for each byte.
pub fn limit_exponents<T>(input_bytes: usize, work: impl FnOnce() -> T) -> T {
    struct RestoreBudget(Option<ExponentBudget>);
    impl Drop for RestoreBudget {
        fn drop(&mut self) {
            SHARED.set(self.0);
        }
    }
    let sum_max = u64::from(WHOLE_DIGITS_MAX) + input_bytes as u64;
    let _outer = RestoreBudget(SHARED.replace(Some(ExponentBudget { sum: 0, sum_max })));
    work()
}

/// Adds up the large exponents of the numbers in one text.
#[derive(Clone, Copy)]
pub(super) struct ExponentBudget {
    sum: u64,
    sum_max: u64,
}

impl ExponentBudget {
    pub(super) fn new() -> ExponentBudget {
        SHARED.get().unwrap_or(ExponentBudget {
            sum: 0,
            sum_max: SUM_MAX,
        })
    }

    /// Counts a number in JSON's syntax.
    pub(super) fn add(&mut self, number: &str) -> Result<(), SqlError> {
        let exponent = number.split_once(['e', 'E']);
        let exponent = exponent.and_then(|(_, exponent)| exponent.parse::<u64>().ok());
        let Some(exponent) = exponent.filter(|exponent| *exponent > FREE_MAX) else {
            return Ok(());
        };
        // A larger one is valid behind a fraction, as in `0.01e131073`. No numeric has more digits.
        self.sum += exponent.min(u64::from(WHOLE_DIGITS_MAX));
        SHARED.set(SHARED.get().and(Some(*self)));
        if self.sum <= self.sum_max {
            return Ok(());
        }
        let message = "the exponents of the numbers in a JSON text are too large together";
        Err(
            SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message).with_detail(format!(
                "Exponents above {FREE_MAX} may add up to {}.",
                self.sum_max
            )),
        )
    }
}
