//! Errors of parsing and planning.

mod instead;

use repr::{SqlError, SqlState};
use std::panic::{AssertUnwindSafe, catch_unwind};

/// 0A000: the feature exists in PostgreSQL but not here. Has a hint, which a more precise one may replace.
pub fn unsupported_feature(feature: impl std::fmt::Display) -> SqlError {
    let feature = feature.to_string();
    SqlError::unsupported(&feature, instead::instead_of(&feature))
}

/// Parses or plans. A bug that some statement shows is an error of that statement: its session goes on.
pub(crate) fn without_panic<T>(plan: impl FnOnce() -> Result<T, SqlError>) -> Result<T, SqlError> {
    catch_unwind(AssertUnwindSafe(plan)).unwrap_or_else(|payload| {
        let text = payload.downcast_ref::<&str>().map(|s| (*s).to_owned());
        let text = text.or_else(|| payload.downcast_ref::<String>().cloned());
        let message = "internal error while the statement was planned";
        Err(SqlError::new(SqlState::INTERNAL_ERROR, message).with_detail(text.unwrap_or_default()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_is_an_error_of_the_statement() {
        let error = without_panic::<()>(|| panic!("column {}", 3)).unwrap_err();
        assert_eq!(error.sqlstate, SqlState::INTERNAL_ERROR);
        assert_eq!(error.detail.as_deref(), Some("column 3"));
        assert_eq!(without_panic(|| Ok(1)), Ok(1));
    }
}
