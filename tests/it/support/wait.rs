//! Waiting for a condition to become true.

use std::time::{Duration, Instant};

use harness::{Server, Sql};

/// Nothing takes so long when all is well.
pub const PATIENCE: Duration = Duration::from_secs(60);
/// How often a condition is looked at.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// Until a condition holds.
pub async fn until(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let started = Instant::now();
    while !condition().await {
        assert!(started.elapsed() < PATIENCE, "in vain: {what}");
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// Until a query, asked again and again, gives this; meanwhile it may fail.
pub async fn soon(sql: &Sql, query: &str, expected: &str) {
    let found = sql.wait_for(query, PATIENCE, |found| found == expected);
    if let Err(error) = found.await {
        panic!("{error}, not {expected}");
    }
}

/// The same at a node that may not let anybody in yet.
pub async fn soon_at(node: &Server, query: &str, expected: &str) {
    let mut found = String::new();
    until(&format!("{query} at a node gives {expected}"), async || {
        let asked = async {
            let sql = node.target().connect().await?;
            Ok::<_, tokio_postgres::Error>(sql.rows(query).await?.line())
        };
        found = asked
            .await
            .unwrap_or_else(|error| harness::sql::error_text(&error));
        found == expected
    })
    .await;
}

/// Until a process has printed this.
pub fn said(server: &Server, words: &str) {
    assert!(
        server.wait_output(words, PATIENCE),
        "no {words:?} in\n{}",
        server.output()
    );
}
