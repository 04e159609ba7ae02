//! The status that a run reports.

use tokio::sync::watch;

use crate::postgres::{Lsn, StandbyStatus};

/// A server is asked about once a second. After this time without an answer it counts as silent.
const SILENT_AFTER_US: u64 = 3_000_000;

/// Receives the status of a run. Readers see the latest one.
pub type StatusSender = watch::Sender<Status>;

/// The phase of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// Connecting to the upstream server and checking it.
    #[default]
    Starting,
    /// Creating the replication slot. PostgreSQL first waits until all transactions have ended that
    /// were writing when this began.
    CreatingSlot,
    /// Copying the tables.
    Copying,
    /// Following the changes.
    Streaming,
    /// Interrupted for the reason in `error`; retries automatically.
    Stalled,
    /// The same, because the database has no room for more rows.
    Paused,
    /// Stopped: `error` and `hint` say what the user has to do.
    Failed,
    /// Stopped, because the source has no tables.
    Idle,
}

/// A run's state and progress.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    pub state: State,
    /// The error that interrupts the run or has ended it, with its causes.
    pub error: Option<String>,
    /// Advice for the user about `error`.
    pub hint: Option<String>,
    /// How often the run was interrupted.
    pub errors: u64,
    /// Rows that were copied, added or removed since the run began.
    pub rows: u64,
    /// The size of these rows in this database's encoding.
    pub bytes: u64,
    /// PostgreSQL only: the tables have everything that was committed upstream before this place.
    pub applied: Lsn,
    /// PostgreSQL only.
    pub standby: StandbyStatus,
    /// How much of the upstream server's log came after `applied` when it was last asked. It also
    /// counts changes of tables that the source does not have.
    pub lag_bytes: u64,
    /// Since when the tables may lack changes, in microseconds since the Unix epoch. `None`: they
    /// have what the upstream server had a second ago.
    pub behind_since_us: Option<u64>,
    /// When the upstream server last said where its log ends.
    pub measured_us: Option<u64>,
    pub recency: crate::recency::RecencyRequests,
}

impl Status {
    /// Since when the tables may lack changes, also those of a server that has stopped answering.
    pub fn behind_since(&self, now_us: u64) -> Option<u64> {
        self.behind_since_us.or(self.silent_since(now_us))
    }

    pub(crate) fn silent_since(&self, now_us: u64) -> Option<u64> {
        self.measured_us
            .filter(|at| now_us.saturating_sub(*at) > SILENT_AFTER_US)
    }

    /// The run works again.
    pub fn enter(&mut self, state: State) {
        self.state = state;
        self.error = None;
        self.hint = None;
    }
}
