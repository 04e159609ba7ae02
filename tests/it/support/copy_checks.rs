//! Checks that the tests of COPY with files and with S3 share.

use harness::Sql;
use harness::sql::error_text;

use crate::support::node::refusal;

/// The count of the command tag.
pub async fn copied(sql: &Sql, statement: &str) -> u64 {
    let count = sql.count(statement).await;
    count.unwrap_or_else(|error| panic!("{statement}: {}", error_text(&error)))
}

/// The error must contain each part of `expected` between two dots and two dots.
pub async fn refused(sql: &Sql, statement: &str, expected: &str) {
    let error = refusal(sql, statement).await;
    assert!(
        expected.split(" .. ").all(|part| error.contains(part)),
        "{statement}: {error}"
    );
}
