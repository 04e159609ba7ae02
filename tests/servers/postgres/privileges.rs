//! The recorded verdicts of the privilege matrix are those of PostgreSQL 15.
//!
//! `RECORD=1 tests/servers/run postgres -- privileges` writes them anew.

use harness::Target;
use harness::postgres::Postgres;
use harness::privileges::{Matrix, differences};

/// Later versions have other rules for LOCK TABLE and CREATEROLE.
const VERSION: &str = "select current_setting('server_version_num')::int / 10000";

/// Before 15.20, an upsert may not evaluate the condition of its view.
const CHECKS_UPSERTS: &str = "select current_setting('server_version_num')::int >= 150020";
const HIDDEN_UPSERT: &str =
    "m.with_secret_subquery: insert into {r} values (1, 1) on conflict (a) do update";

async fn confirm(name: &str) {
    let server = Postgres::start("");
    let target = format!("postgres@127.0.0.1:{}/postgres", server.port);
    let target = Target::parse(&target).expect("an address");
    let sql = target.connect().await.expect("a session");
    let version = sql.one(VERSION).await.expect("a version");
    assert_eq!(version, "15", "the verdicts are those of one version");
    let matrix = Matrix::read(name);
    let checks_upserts = sql.one(CHECKS_UPSERTS).await.expect("a version") == "t";
    let is_compared = |key: &str| checks_upserts || !key.starts_with(HIDDEN_UPSERT);
    let found = matrix.run(&target, is_compared).await;
    if std::env::var_os("RECORD").is_some() {
        assert!(checks_upserts, "recording needs PostgreSQL 15.20 or later");
        matrix.record("postgres", &found);
    }
    let mut recorded = matrix.recorded("postgres");
    recorded.retain(|key, _| is_compared(key));
    let wrong = differences(&recorded, &found);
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
async fn columns() {
    confirm("columns").await;
}

#[tokio::test]
async fn routines() {
    confirm("routines").await;
}

#[tokio::test]
async fn functions() {
    confirm("functions").await;
}

#[tokio::test]
async fn policies() {
    confirm("policies").await;
}
