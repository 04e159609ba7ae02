//! The activity of each session, for pg_stat_activity. Every statement is recorded, so this must be
//! cheap: it copies at most 1 KiB of text.

mod progress;

pub use progress::{CopyProgress, Counter};

use super::secrecy;
use host::Clock;
use parking_lot::Mutex;
use pgwire::messages::response::TransactionStatus;
use protocol::monitoring::{LoadReport, Wait};
use repr::PgTimestamp;
use std::sync::{Arc, Weak};

/// How much of a statement's text is kept, in bytes (`track_activity_query_size`).
const QUERY_BYTES_MAX: usize = 1024;
/// As in PostgreSQL.
const APPLICATION_BYTES_MAX: usize = 63;

/// A session's activity at one moment.
#[derive(Clone, Debug)]
pub struct ActivitySnapshot {
    /// The text of the running or last statement; empty before the first.
    pub query: String,
    /// When that statement began.
    pub query_start: Option<PgTimestamp>,
    /// When the first query of the open transaction began.
    pub transaction_start: Option<PgTimestamp>,
    /// Since when the session is in this state. Not recorded if it is idle outside of a
    /// transaction: that would cost every statement another read of the clock.
    pub state_change: Option<PgTimestamp>,
    /// As in `pg_stat_statements`, once the statement is planned.
    pub query_id: Option<i64>,
    pub application: String,
    pub wait: Option<Wait>,
    pub copy: Weak<CopyProgress>,
    pub load: Option<LoadReport>,
    phase: Phase,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    Active,
    Idle(TransactionStatus),
}

impl ActivitySnapshot {
    /// The value of `pg_stat_activity.state`.
    pub fn state(&self) -> &'static str {
        match self.phase {
            Phase::Active => "active",
            Phase::Idle(TransactionStatus::Idle) => "idle",
            Phase::Idle(TransactionStatus::Transaction) => "idle in transaction",
            Phase::Idle(TransactionStatus::Error) => "idle in transaction (aborted)",
        }
    }
}

/// The activity of one session. The session updates it, and the registry makes it available to
/// others.
pub struct Activity {
    clock: Arc<dyn Clock>,
    pub backend_start: PgTimestamp,
    doing: Mutex<ActivitySnapshot>,
}

impl Activity {
    pub fn new(clock: Arc<dyn Clock>) -> Activity {
        let backend_start = now(&*clock);
        let doing = ActivitySnapshot {
            query: String::new(),
            query_start: None,
            transaction_start: None,
            state_change: None,
            query_id: None,
            application: String::new(),
            wait: Some(Wait::Client),
            copy: Weak::new(),
            load: None,
            phase: Phase::Idle(TransactionStatus::Idle),
        };
        Activity {
            clock,
            backend_start,
            doing: Mutex::new(doing),
        }
    }

    /// Records the start of a statement.
    pub fn set_active(&self, query: &str) {
        let shown = secrecy::shown(&query[..query.floor_char_boundary(QUERY_BYTES_MAX)]);
        let now = now(&*self.clock);
        let mut doing = self.doing.lock();
        doing.query.clear();
        doing.query.push_str(shown);
        doing.query_start = Some(now);
        doing.transaction_start.get_or_insert(now);
        doing.state_change = Some(now);
        doing.phase = Phase::Active;
        (doing.query_id, doing.wait, doing.load) = (None, None, None);
    }

    /// Records that the session is waiting for its client.
    pub fn set_idle(&self, status: TransactionStatus) {
        let since = match status {
            TransactionStatus::Idle => None,
            TransactionStatus::Transaction | TransactionStatus::Error => Some(now(&*self.clock)),
        };
        let mut doing = self.doing.lock();
        doing.state_change = since;
        doing.transaction_start = since.and(doing.transaction_start);
        doing.phase = Phase::Idle(status);
        (doing.wait, doing.load) = (Some(Wait::Client), None);
    }

    /// One query may have several statements.
    pub(crate) fn begin_statement(&self, query_id: i64) {
        let mut doing = self.doing.lock();
        (doing.query_id, doing.load) = (Some(query_id), None);
    }

    pub(crate) fn set_application(&self, name: &str) {
        name[..name.floor_char_boundary(APPLICATION_BYTES_MAX)]
            .clone_into(&mut self.doing.lock().application);
    }

    /// Shows what the statement waits for, until the guard is dropped.
    pub fn waiting(&self, wait: Wait) -> WaitGuard<'_> {
        self.doing.lock().wait = Some(wait);
        WaitGuard(self)
    }

    pub fn doing(&self) -> ActivitySnapshot {
        self.doing.lock().clone()
    }
}

#[must_use]
pub struct WaitGuard<'a>(&'a Activity);

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        self.0.doing.lock().wait = None;
    }
}

/// The start of the year 2000 if the clock is outside of the range of SQL timestamps.
pub fn now(clock: &dyn Clock) -> PgTimestamp {
    PgTimestamp::from_unix_micros(clock.wall_us() as i64).unwrap_or(PgTimestamp(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_statement_is_cut_between_characters() {
        let activity = Activity::new(Arc::new(host::RealClock::default()));
        assert_eq!(activity.doing().state(), "idle");
        activity.set_active("alter role r PassWord 'geheim'");
        assert_eq!(activity.doing.lock().query, "alter role r PassWord");
        activity.set_active("/* 1 */ Alter SECRET s as 'geheim'");
        assert_eq!(activity.doing.lock().query, "/* 1 */ Alter SECRET");
        activity.set_active("select secret from t");
        assert_eq!(activity.doing.lock().query, "select secret from t");
        activity.set_active(&"ä".repeat(600));
        assert_eq!(activity.doing().query, "ä".repeat(512));
        activity.set_active(&format!("x{}", "ä".repeat(600)));
        assert_eq!(activity.doing().query, format!("x{}", "ä".repeat(511)));
        assert_eq!(activity.doing().state(), "active");
        activity.set_idle(TransactionStatus::Error);
        let doing = activity.doing();
        assert_eq!(doing.state(), "idle in transaction (aborted)");
        assert!(doing.query_start.is_some() && doing.query_start <= doing.state_change);
    }
}
