//! Sources against a real PostgreSQL server, with a model for the database that they write.
//!
//! `CONNECT_SEED=7 tests/servers/run postgres -- random` repeats the choices of a run, but not its
//! timing.

#![allow(
    clippy::disallowed_methods,
    reason = "the server is real, so deadlines are in real time"
)]

mod definitions;
mod faults;
mod postgres_18;
mod privileges;
mod refusals;
mod server;
mod tls;
mod values;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use connect::model::{self, Database, ModelTarget, fast_clock};
use connect::postgres::{Limits, Source, inspect};
use connect::{Ended, Status, StatusSender, run};
use host::{Clock, RealClock};
use server::{Server, rows};
use tokio::task::JoinHandle;
use tokio_postgres::Client;

/// How long a test waits for something that should happen soon.
const PATIENCE: Duration = Duration::from_secs(60);

fn clock() -> Arc<dyn Clock> {
    Arc::new(RealClock::new())
}

/// A source with all tables of publication `p`.
async fn source(server: &Server) -> Source {
    let upstream = server::upstream(server);
    let found = inspect(&upstream, "p", &clock())
        .await
        .expect("a publication");
    let mut tables = BTreeMap::new();
    for (number, table) in (1..).zip(&found.tables) {
        tables.insert(
            repr::GlobalId(number),
            table.select(&[], &[]).expect("a table"),
        );
    }
    Source {
        upstream,
        publication: "p".to_owned(),
        slot: "clusterd_1".to_owned(),
        tables,
        limits: Limits::default(),
    }
}

/// A database with the tables of a source.
fn database_of(source: &Source) -> Arc<Database> {
    let form = |table: &connect::postgres::Table| model::Table {
        types: table
            .columns
            .iter()
            .map(|column| column.ty.clone())
            .collect(),
        key: table.key.clone(),
    };
    let tables = source.tables.iter().map(|(id, table)| (*id, form(table)));
    Database::new(tables.collect())
}

fn position_of(database: &Database) -> Option<connect::Position> {
    database
        .position()
        .map(|text| text.parse().expect("a position"))
}

/// A run that goes on in the background.
struct Runner {
    task: JoinHandle<Ended>,
    status: StatusSender,
}

impl Runner {
    fn start(source: &Source, access: Arc<ModelTarget>, clock: Arc<dyn Clock>) -> Runner {
        let status = StatusSender::new(Status::default());
        let run = run(Arc::new(source.clone()), access, clock, status.clone());
        Runner {
            task: tokio::spawn(run),
            status,
        }
    }

    /// Waits for a status.
    async fn until(&self, what: &str, condition: impl FnMut(&Status) -> bool) -> Status {
        let mut status = self.status.subscribe();
        let status = soon(what, status.wait_for(condition)).await;
        status.expect("the sender lives").clone()
    }

    /// Waits for its end.
    async fn ended(mut self) -> Ended {
        soon("the end of the run", &mut self.task)
            .await
            .expect("no panic")
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    let result = tokio::time::timeout(PATIENCE, future).await;
    result.unwrap_or_else(|_| panic!("this did not happen: {what}"))
}

/// Waits until the database has what the server has, table by table.
async fn until_equal(client: &Client, source: &Source, database: &Database) {
    for (id, table) in &source.tables {
        let columns: Vec<String> = table
            .columns
            .iter()
            .map(|c| format!("\"{}\"", c.name))
            .collect();
        let sql = format!(
            "select {} from \"{}\".\"{}\"",
            columns.join(","),
            table.schema,
            table.name
        );
        let mut expected = rows(client, &sql).await;
        expected.sort();
        let equal = database.until(|| database.text(*id) == expected);
        if tokio::time::timeout(PATIENCE, equal).await.is_err() {
            assert_eq!(database.text(*id), expected, "{}", table.name);
        }
    }
}
