//! The recorded verdicts of the privilege matrix are those of PostgreSQL 15.
//!
//! `RECORD=1 tests/servers/run postgres -- privileges` writes them anew.

use harness::Target;
use harness::postgres::Postgres;
use harness::privileges::{Matrix, differences};

/// Later versions have other rules for LOCK TABLE and CREATEROLE.
const VERSION: &str = "select current_setting('server_version_num')::int / 10000";

async fn confirm(name: &str) {
    let server = Postgres::start("");
    let target = format!("postgres@127.0.0.1:{}/postgres", server.port);
    let target = Target::parse(&target).expect("an address");
    let sql = target.connect().await.expect("a session");
    let version = sql.one(VERSION).await.expect("a version");
    assert_eq!(version, "15", "the verdicts are those of one version");
    let matrix = Matrix::read(name);
    let found = matrix.run(&target, |_| true).await;
    if std::env::var_os("RECORD").is_some() {
        matrix.record("postgres", &found);
    }
    let wrong = differences(&matrix.recorded("postgres"), &found);
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[tokio::test]
async fn relations() {
    confirm("relations").await;
}

#[tokio::test]
async fn objects() {
    confirm("objects").await;
}

#[tokio::test]
async fn functions() {
    confirm("functions").await;
}
