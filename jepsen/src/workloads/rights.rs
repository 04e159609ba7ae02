//! One client grants and revokes, others use the privileges: after a REVOKE was acknowledged, no
//! statement that begins later may succeed on any node.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::client::{MultiNodeClient, Shared, think};

pub const SETUP: &str = "create table entrusted_0 (n bigint)";

/// How long the privileges stay as they are.
const HOLD: Duration = Duration::from_millis(40);

pub struct Rights {
    guest: String,
    /// The number of the table in use.
    table: AtomicU64,
    /// A counter that grows with every change. Its value modulo 3 encodes the guest's current
    /// rights.
    state: AtomicU64,
}

/// A change was sent, and its outcome is not known yet.
const CHANGING: u64 = 0;
const GRANTED: u64 = 1;
const REVOKED: u64 = 2;

impl Rights {
    pub fn new(guest: &str) -> Rights {
        Rights {
            guest: guest.to_owned(),
            table: AtomicU64::new(0),
            state: AtomicU64::new(CHANGING),
        }
    }

    fn now(&self) -> u64 {
        self.state.load(Ordering::SeqCst)
    }

    fn set(&self, next: u64) {
        let now = self.now();
        self.state.store(now - now % 3 + 3 + next, Ordering::SeqCst);
    }
}

/// Grants and revokes until the run is stopped.
pub async fn change(shared: Arc<Shared>, rights: Arc<Rights>) {
    let mut hopper = MultiNodeClient::new(&shared, 0);
    let (mut grants, mut table) = (true, 0);
    while shared.is_running() {
        let Some(sql) = hopper.hop().await else {
            think().await;
            continue;
        };
        rights.set(CHANGING);
        if rights.table.load(Ordering::SeqCst) != table {
            let create = format!("create table entrusted_{table} (n bigint)");
            match hopper.attempt("ddl", sql.run(&create)).await {
                Ok(()) => rights.table.store(table, Ordering::SeqCst),
                Err(_) => table += 1,
            }
            continue;
        }
        let (what, privileges, preposition, then) = if grants {
            ("grant", "select, insert", "to", GRANTED)
        } else {
            ("revoke", "all", "from", REVOKED)
        };
        let statement = format!(
            "{what} {privileges} on entrusted_{table} {preposition} {}",
            rights.guest
        );
        match hopper.attempt(what, sql.run(&statement)).await {
            Ok(()) => {
                rights.set(then);
                grants = !grants;
                tokio::time::sleep(HOLD).await;
            }
            // The change may take effect at any later time, so nothing is known about this table
            // any more.
            Err(failure) if failure.is_unknown() => table += 1,
            Err(_) => {}
        }
    }
}

/// Uses the privileges until the run is stopped.
pub async fn run(shared: Arc<Shared>, rights: Arc<Rights>, number: usize) {
    let mut hopper = MultiNodeClient::of_role(&shared, number, &rights.guest);
    while shared.is_running() {
        let Some(sql) = hopper.hop().await else {
            think().await;
            continue;
        };
        let before = rights.now();
        let table = rights.table.load(Ordering::SeqCst);
        let (what, statement) = if rand::random() {
            (
                "insert of a guest",
                format!("insert into entrusted_{table} values (1)"),
            )
        } else {
            (
                "read of a guest",
                format!("select count(*) from entrusted_{table}"),
            )
        };
        let end = hopper.attempt_or(what, "42501", sql.run(&statement)).await;
        let is_refused = end.as_ref().is_err_and(|failure| failure.state == "42501");
        let wrong = match before % 3 {
            _ if rights.now() != before => None,
            REVOKED if end.is_ok() => Some("succeeded after the REVOKE"),
            GRANTED if is_refused => Some("was refused after the GRANT"),
            _ => None,
        };
        if let Some(wrong) = wrong {
            shared.finding(format!("{what} at {} {wrong}", hopper.node()));
        }
        think().await;
    }
}
