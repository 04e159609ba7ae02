//! Sources against a real MariaDB server, with a model for the database that they write.
//!
//! `tests/servers/run --against mysql-8.4 mysql` runs them against MySQL. `CONNECT_SEED=7` repeats
//! the choices of a run, but not its timing.

#![allow(
    clippy::disallowed_methods,
    reason = "the server is real, so deadlines are in real time"
)]

mod cascades;
mod changes;
mod faults;
mod logs;
mod network;
mod refusals;
mod tls;
mod values;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use connect::model::{self, Database, ModelTarget, fast_clock};
use connect::{Ended, Failure, State, Status, StatusSender, TableId, run};
use harness::mariadb::MariaDb;
use host::{Clock, RealClock};
use mysql::{FoundTable, Position, Server, Source, Table, inspect};
use tokio::task::JoinHandle;

/// How long a test waits for something that should happen soon.
const PATIENCE: Duration = Duration::from_secs(90);

fn clock() -> Arc<dyn Clock> {
    Arc::new(RealClock::new())
}

/// A server with user `cdc`, who has only the privileges that the manual names.
fn own_server(options: &[&str]) -> MariaDb {
    with_user(MariaDb::start_with(options))
}

fn with_user(server: MariaDb) -> MariaDb {
    server.execute(
        "create user cdc@'127.0.0.1' identified by 'correct horse';
         grant replication slave, replication client on *.* to cdc@'127.0.0.1'",
    );
    if server.is_mysql() {
        server.execute("grant reload on *.* to cdc@'127.0.0.1'");
    }
    server
}

/// One for all tests that run at the same time and leave its settings and its log intact.
fn shared_server() -> Arc<MariaDb> {
    static SHARED: Mutex<Weak<MariaDb>> = Mutex::new(Weak::new());
    let mut shared = SHARED.lock().expect("a server that starts");
    shared.upgrade().unwrap_or_else(|| {
        // Neither may show in values.
        let server = Arc::new(own_server(&["--default-time-zone=+05:30"]));
        server.execute("set global sql_mode = 'ANSI_QUOTES,PAD_CHAR_TO_FULL_LENGTH'");
        if server.is_mysql() && server.rows("select @@gtid_mode") == [[Some("ON".to_owned())]] {
            // With GTIDs it refuses transactions that also write a MyISAM table. The other servers
            // keep them.
            server.execute("set global gtid_mode = on_permissive; set global gtid_mode = off_permissive; set global gtid_mode = off; set global enforce_gtid_consistency = off");
        }
        *shared = Arc::downgrade(&server);
        server
    })
}

fn login(server: &MariaDb) -> Server {
    Server {
        host: "127.0.0.1".to_owned(),
        port: server.port,
        user: "cdc".to_owned(),
        password: Some("correct horse".to_owned()),
        tls: connect::Tls::default(),
        guard: connect::AddressFilter::default(),
    }
}

/// A database of an upstream server.
#[derive(Clone, Copy)]
struct Schema<'a> {
    server: &'a MariaDb,
    name: &'a str,
}

impl<'a> Schema<'a> {
    fn create(server: &'a MariaDb, name: &'a str, sql: &str) -> Schema<'a> {
        server.execute(&format!(
            "create database {name}; grant select on {name}.* to cdc@'127.0.0.1'"
        ));
        let schema = Schema { server, name };
        schema.execute(sql);
        schema
    }

    fn execute(self, sql: &str) {
        self.rows(sql);
    }

    fn rows(self, sql: &str) -> Vec<Vec<Option<String>>> {
        self.server.rows(&format!(
            "set sql_mode = '', time_zone = '+00:00'; use {};\n{sql}",
            self.name
        ))
    }

    async fn found(self) -> Vec<FoundTable> {
        let mut found = inspect(&login(self.server), &clock())
            .await
            .expect("a server")
            .tables;
        found.retain(|table| table.schema == self.name);
        found
    }

    /// A source with all tables, numbered by name from 1.
    async fn source(self) -> Source {
        let found = self.found().await;
        self.source_of(
            found
                .iter()
                .map(|table| table.select(&[], &[]).expect("a table")),
        )
    }

    fn source_of(self, tables: impl IntoIterator<Item = Table>) -> Source {
        Source {
            server: login(self.server),
            server_id: self.name.bytes().fold(2, |id: u32, byte| {
                id.wrapping_mul(31).wrapping_add(byte.into())
            }),
            tables: (1..).map(repr::GlobalId).zip(tables).collect(),
            copy_bytes_max: 1 << 30,
            transaction_bytes_max: 1 << 30,
        }
    }

    /// Waits until a table of numbers and short texts has what the upstream one has.
    async fn until_equal(self, source: &Source, database: &Database, name: &str) {
        let id = id_of(source, name);
        let columns = source.tables[&id].columns.iter();
        let columns: Vec<String> = columns.map(|column| format!("`{}`", column.name)).collect();
        let mut expected = self.rows(&format!("select {} from `{name}`", columns.join(", ")));
        expected.sort();
        let is_equal = || database.is_copied(id) && database.text(id) == expected;
        let equal = database.until(|| is_equal() || database.failure(id).is_some());
        let _ = tokio::time::timeout(PATIENCE, equal).await;
        assert_eq!(database.failure(id), None, "{name}");
        assert!(database.is_copied(id), "{name}");
        assert_eq!(database.text(id), expected, "{name}");
    }
}

fn id_of(source: &Source, name: &str) -> TableId {
    let mut tables = source.tables.iter();
    *tables
        .find(|(_, table)| table.name == name)
        .expect("a table")
        .0
}

/// A database with the tables of a source.
fn database_of(source: &Source) -> Arc<Database> {
    let form = |table: &Table| model::Table {
        types: table
            .columns
            .iter()
            .map(|column| column.ty.clone())
            .collect(),
        key: table.key.clone(),
    };
    let tables = source.tables.iter().map(|(id, table)| (*id, form(table)));
    Database::new(tables.collect::<BTreeMap<_, _>>())
}

fn position_of(database: &Database) -> Position {
    database
        .position()
        .expect("a commit")
        .parse()
        .expect("a position")
}

/// Waits until a table is given up, and returns why.
async fn failure_of(source: &Source, database: &Database, name: &str) -> String {
    let id = id_of(source, name);
    soon(name, database.until(|| database.failure(id).is_some())).await;
    database.failure(id).expect("a failure")
}

/// A run that goes on in the background.
struct Runner {
    task: JoinHandle<Ended>,
    status: StatusSender,
}

impl Runner {
    fn start(source: &Source, access: Arc<ModelTarget>) -> Runner {
        let status = StatusSender::new(Status::default());
        let clock = fast_clock();
        let run = run(Arc::new(source.clone()), access, clock, status.clone());
        Runner {
            task: tokio::spawn(run),
            status,
        }
    }

    /// A run into a new database, once it has copied the tables.
    async fn streaming(source: &Source) -> (Runner, Arc<Database>) {
        let database = database_of(source);
        let runner = Runner::start(source, database.access());
        runner
            .until("streaming", |status| status.state == State::Streaming)
            .await;
        (runner, database)
    }

    /// Waits for a status.
    async fn until(&self, what: &str, mut condition: impl FnMut(&Status) -> bool) -> Status {
        let mut status = self.status.subscribe();
        let reached = status.wait_for(|status| condition(status) || status.state == State::Failed);
        let _ = tokio::time::timeout(PATIENCE, reached).await;
        let status = self.status.borrow().clone();
        assert!(
            condition(&status),
            "this did not happen: {what}: {status:?}"
        );
        status
    }

    async fn ended(mut self) -> Ended {
        let ended = tokio::time::timeout(PATIENCE, &mut self.task).await;
        let ended =
            ended.unwrap_or_else(|_| panic!("the run goes on: {:?}", *self.status.borrow()));
        ended.expect("no panic")
    }

    async fn failure(self) -> Failure {
        match self.ended().await {
            Ended::Failed(failure) => failure,
            other => panic!("the run has not failed: {other:?}"),
        }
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

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in {text:?}");
}

#[track_caller]
fn assert_failure(failure: &Failure, kind: connect::FailureKind, message: &str, hint: &str) {
    assert_has(&failure.message, message);
    assert_has(failure.hint.as_deref().unwrap_or_default(), hint);
    assert_eq!(failure.kind, kind, "{failure:?}");
}
