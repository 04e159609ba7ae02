//! A server of the binary under test with a data directory of its own.

use std::future::Future;
use std::path::PathBuf;
use std::pin::{Pin, pin};
use std::sync::{PoisonError, RwLock, RwLockWriteGuard};
use std::time::Duration;

use harness::{Launch, Server, Sql, Watchdog};
use tempfile::TempDir;

/// No case may take longer; a server that hangs fails its test instead of stopping the run. The
/// largest cases take two minutes of a slow processor in a debug build, and share it with others.
const CASE_LIMIT: Duration = Duration::from_secs(600);
/// Nor may it keep its thread for so much longer.
const HANG_LIMIT: Duration = Duration::from_secs(60);

/// Held by each running case. A case must not run another one.
static MACHINE: RwLock<()> = RwLock::new(());

/// The binary under test: that in `CLUSTERD_TEST_BINARY`, or else the one that cargo built for this
/// test run.
pub fn binary() -> PathBuf {
    std::env::var_os("CLUSTERD_TEST_BINARY").map_or_else(|| crate::BINARY.into(), PathBuf::from)
}

/// For nodes of a mesh whose elections are not what a test is about: machines that run tests stall
/// for longer than a leader may be silent by default, and a change of leaders may end any statement
/// with 57P03 or 08007.
pub fn patient(launch: Launch) -> Launch {
    launch.args(&["--election", "dev"])
}

/// For tests of views that run out of memory.
pub fn views_in_memory(launch: Launch) -> Launch {
    launch.args(&["--view-disk-bytes", "0"])
}

/// A running server and its temporary data directory; both go when this is dropped.
pub struct Node {
    pub server: Server,
    dir: TempDir,
}

impl Node {
    /// A node at feature level 2, where DDL takes no locks. Only the checks of commits keep it
    /// apart from writers, as they must when locks are lost.
    pub fn without_table_locks() -> Node {
        Node::start_with(|launch| launch.args(&["--hold-level", "2"]))
    }

    /// A server on an empty directory.
    pub fn start() -> Node {
        Node::start_with(|launch| launch)
    }

    /// A server on an empty directory whose recipe is changed first.
    pub fn start_with(change: impl FnOnce(Launch) -> Launch) -> Node {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let launch = change(Launch::new(binary(), dir.path().join("data")));
        let server = launch.start().unwrap_or_else(|error| panic!("{error}"));
        Node { server, dir }
    }

    /// A fresh session.
    pub async fn sql(&self) -> Sql {
        self.server.target().connect().await.expect("a session")
    }

    /// A session after these statements, each a transaction of its own. No literal in them holds a
    /// semicolon.
    pub async fn sql_after(&self, setup: &str) -> Sql {
        let sql = self.sql().await;
        for statement in setup.split(';') {
            let text = harness::sql::error_text;
            sql.run(statement)
                .await
                .unwrap_or_else(|error| panic!("{statement}: {}", text(&error)));
        }
        sql
    }

    /// A place for files beside the data directory.
    pub fn beside(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// SIGKILL and start again over the same directory.
    pub fn crash(&mut self) {
        self.server
            .restart()
            .unwrap_or_else(|error| panic!("restart after SIGKILL: {error}"));
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!(
                "--- the server printed (end):\n{}",
                self.server.output_end()
            );
        }
    }
}

/// Runs one asynchronous case with a deadline.
pub fn run(case: impl Future<Output = ()>) {
    run_within(CASE_LIMIT, case);
}

/// The same for one that has much to do.
pub fn run_within(limit: Duration, case: impl Future<Output = ()>) {
    let _shared = MACHINE.read().unwrap_or_else(PoisonError::into_inner);
    run_now(limit, pin!(case));
}

/// Waits until no asynchronous case runs, and keeps others from beginning; tests without one go on.
/// For a test that measures seconds or resident memory.
pub fn alone() -> RwLockWriteGuard<'static, ()> {
    MACHINE.write().unwrap_or_else(PoisonError::into_inner)
}

/// Runs an asynchronous case [`alone`].
pub fn run_alone(case: impl Future<Output = ()>) {
    let _alone = alone();
    run_now(CASE_LIMIT, pin!(case));
}

/// Not generic, or the runtime would be compiled again for each test.
fn run_now(limit: Duration, case: Pin<&mut dyn Future<Output = ()>>) {
    let _watchdog = Watchdog::new(limit + HANG_LIMIT);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .expect("a runtime");
    runtime.block_on(async {
        tokio::time::timeout(limit, case)
            .await
            .expect("the case took too long")
    });
}

/// Runs statements that must succeed, each as a transaction of its own.
pub async fn all(sql: &Sql, statements: &[&str]) {
    for statement in statements {
        let done = sql.run(statement).await;
        done.unwrap_or_else(|e| panic!("{statement}: {}", harness::sql::error_text(&e)));
    }
}

/// The SQLSTATE and the text of the error that a statement must end with.
pub async fn refusal(sql: &Sql, statement: &str) -> String {
    let error = sql.run(statement).await.expect_err(statement);
    harness::sql::error_text(&error)
}

/// The text of one cell for each row, NULL as `NULL`, rows joined by a space: short to compare.
pub async fn column(sql: &Sql, query: &str) -> String {
    let answer = sql
        .rows(query)
        .await
        .unwrap_or_else(|error| panic!("{query}: {}", harness::sql::error_text(&error)));
    answer.line()
}
