//! The metric of errors that clients get.

use host::metrics::{IntCounterVec, counter_vec};
use repr::SqlError;
use std::sync::LazyLock;

/// Counts an error that is sent to a client.
pub fn count_error(error: &SqlError) {
    static ERRORS: LazyLock<IntCounterVec> = LazyLock::new(|| {
        counter_vec(
            "clusterd_errors_total",
            "Errors sent to clients, by SQLSTATE.",
            &["sqlstate"],
        )
    });
    ERRORS.with_label_values(&[error.sqlstate.as_str()]).inc();
    session::monitoring::history::count_error();
}
