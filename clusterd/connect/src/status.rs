//! What a run tells about itself.

use tokio::sync::watch;

use crate::postgres::Lsn;

/// A server is asked about once a second. After this time without an answer it counts as silent.
const SILENT_AFTER_US: u64 = 3_000_000;

/// Receives the status of a run. Readers see the latest one.
pub type StatusSender = watch::Sender<Status>;

/// What a run does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// It connects and checks the upstream server.
    #[default]
    Starting,
    /// It creates the replication slot. PostgreSQL first waits until all transactions have ended
    /// that were writing when this began.
    CreatingSlot,
    /// It copies the tables.
    Copying,
    /// It follows the changes.
    Streaming,
    /// It cannot go on at the moment, for the reason in `error`, and tries again by itself.
    Stalled,
    /// The same, because the database has no room for more rows.
    Paused,
    /// It has ended: `error` and `hint` say what a person has to do.
    Failed,
    /// It has ended, because the source has no tables.
    Idle,
}

/// A run's state and progress.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    pub state: State,
    /// What interrupts the run or has ended it, with its causes.
    pub error: Option<String>,
    /// What to do about it.
    pub hint: Option<String>,
    /// How often the run was interrupted.
    pub errors: u64,
    /// Rows that were copied, added or removed since the run began.
    pub rows: u64,
    /// Their bytes in this database's form.
    pub bytes: u64,
    /// PostgreSQL only: the tables have everything that was committed upstream before this place.
    pub applied: Lsn,
    /// How much of the upstream server's log came after `applied` when it was last asked. It also
    /// counts changes of tables that the source does not have.
    pub lag_bytes: u64,
    /// Since when the tables may lack changes, in microseconds since the Unix epoch. `None`: they
    /// have what the upstream server had a second ago.
    pub behind_since_us: Option<u64>,
    /// When the upstream server last said where its log ends.
    pub measured_us: Option<u64>,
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
