//! Checks that the tests of all kinds of sources share.

use harness::Sql;

use crate::support::node::refusal;

/// Each statement fails with an error that begins like this.
pub async fn refused(sql: &Sql, cases: &[(&str, &str)]) {
    for (statement, expected) in cases {
        let error = refusal(sql, statement).await;
        assert!(error.starts_with(expected), "{statement}: {error}");
    }
}

/// A query for a column of the status of a source or a table.
pub fn status(column: &str, name: &str) -> String {
    format!("select {column} from mz_internal.mz_source_statuses where name = '{name}'")
}
