//! One client grants and revokes, others use the privileges: after a REVOKE was acknowledged, no
//! statement that begins later may succeed on any node.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::client::{Hopper, Shared, think};

pub const SETUP: &str = "
    create role guest login;
    create table entrusted (n bigint)";

/// How long the privileges stay as they are.
const HOLD: Duration = Duration::from_millis(40);

/// What the guest may do now. The remainder by 3 tells it, and the number grows with every change.
#[derive(Default)]
pub struct Rights(AtomicU64);

/// A change was sent, and its outcome is not known yet.
const CHANGING: u64 = 0;
const GRANTED: u64 = 1;
const REVOKED: u64 = 2;

impl Rights {
    fn now(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }

    fn set(&self, next: u64) {
        let now = self.now();
        self.0.store(now - now % 3 + 3 + next, Ordering::SeqCst);
    }
}

/// Grants and revokes until the run is stopped.
pub async fn change(shared: Arc<Shared>, rights: Arc<Rights>) {
    let mut hopper = Hopper::new(&shared, 0);
    let mut grants = true;
    while shared.is_running() {
        let Some(sql) = hopper.hop().await else {
            think().await;
            continue;
        };
        let (statement, then) = if grants {
            ("grant select, insert on entrusted to guest", GRANTED)
        } else {
            ("revoke all on entrusted from guest", REVOKED)
        };
        rights.set(CHANGING);
        let what = if grants { "grant" } else { "revoke" };
        if hopper.attempt(what, sql.run(statement)).await.is_ok() {
            rights.set(then);
            grants = !grants;
            tokio::time::sleep(HOLD).await;
        }
    }
}

/// Uses the privileges until the run is stopped.
pub async fn run(shared: Arc<Shared>, rights: Arc<Rights>, number: usize) {
    let mut hopper = Hopper::of_role(&shared, number, "guest");
    let statements = [
        ("insert of a guest", "insert into entrusted values (1)"),
        ("read of a guest", "select count(*) from entrusted"),
    ];
    for (what, statement) in statements.into_iter().cycle() {
        if !shared.is_running() {
            return;
        }
        let Some(sql) = hopper.hop().await else {
            think().await;
            continue;
        };
        let before = rights.now();
        let end = hopper.attempt_or(what, "42501", sql.run(statement)).await;
        let is_refused = end.as_ref().is_err_and(|failure| failure.state == "42501");
        let wrong = match before % 3 {
            _ if rights.now() != before => None,
            REVOKED if end.is_ok() => Some("succeeded after the REVOKE"),
            GRANTED if is_refused => Some("was refused after the GRANT"),
            _ => None,
        };
        if let Some(wrong) = wrong {
            shared.finding(format!("{what} at place {} {wrong}", hopper.place()));
        }
        think().await;
    }
}
