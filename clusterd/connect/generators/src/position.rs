//! How far a generator has come, and when its ticks are due.

use std::fmt;

use connect::{Failure, FailureKind};
use repr::PgTimestamp;

/// Stored as `TICKS@START`.
#[derive(Clone, Copy)]
pub(crate) struct Position {
    /// How many ticks the tables have.
    pub ticks: u64,
    /// When the first tick began, in microseconds since the Unix epoch. The times in rows count
    /// from here, so every run needs the same.
    pub start_us: u64,
}

impl Position {
    pub fn parse(text: &str) -> Result<Position, Failure> {
        let position = text.split_once('@').and_then(|(ticks, start_us)| {
            Some(Position {
                ticks: ticks.parse().ok()?,
                start_us: start_us.parse().ok()?,
            })
        });
        position.ok_or_else(|| {
            let message = format!("\"{text}\" is not the position of a load generator");
            Failure::new(FailureKind::Final, message)
                .with_hint("Drop the source and create it again.")
        })
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Position { ticks, start_us } = self;
        write!(f, "{ticks}@{start_us}")
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Schedule {
    pub start_us: u64,
    /// Not zero.
    pub interval_us: u64,
}

impl Schedule {
    /// A tick is due at the end of its interval.
    pub fn due_us(self, tick: u64) -> u64 {
        let elapsed_us = tick.saturating_add(1).saturating_mul(self.interval_us);
        self.start_us.saturating_add(elapsed_us)
    }

    /// How many ticks are due by this time.
    pub fn ticks_by(self, now_us: u64) -> u64 {
        now_us.saturating_sub(self.start_us) / self.interval_us
    }

    /// The time in the rows of a tick that has been due.
    pub fn time(self, tick: u64) -> PgTimestamp {
        let micros = i64::try_from(self.due_us(tick)).ok();
        let time = micros.and_then(|micros| PgTimestamp::from_unix_micros(micros).ok());
        time.expect("a clock has shown this time")
    }
}
