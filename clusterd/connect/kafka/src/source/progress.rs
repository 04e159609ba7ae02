//! Keeps the status of a source true.

use connect::{Run, State};

use super::{BatchCollector, Position};

/// Stands in for the mean size of messages until one was read.
const MESSAGE_BYTES_GUESS: u64 = 100;

pub(super) struct Progress<'a> {
    run: Run<'a>,
    /// Where the partitions ended when the source last asked, and when that was.
    ends: Vec<i64>,
    asked_us: u64,
    is_streaming: bool,
}

impl<'a> Progress<'a> {
    pub(super) fn new(run: Run<'a>, position: &Position, ends: Vec<i64>) -> Progress<'a> {
        let asked_us = run.clock.wall_us();
        let behind = behind(position, &ends);
        run.status.send_modify(|status| {
            status.lag_bytes = behind.saturating_mul(MESSAGE_BYTES_GUESS);
            status.measured_us = Some(asked_us);
            if behind > 0 {
                status.behind_since_us.get_or_insert(asked_us);
            }
        });
        Progress {
            run,
            ends,
            asked_us,
            is_streaming: false,
        }
    }

    /// An error stays in the status until reading works: brokers may answer questions and refuse
    /// fetches.
    pub(super) fn note_reading(&mut self, gather: &BatchCollector<'_>) {
        if !self.is_streaming && gather.works() {
            self.is_streaming = true;
            let status = self.run.status;
            status.send_modify(|status| status.enter(State::Streaming));
        }
    }

    pub(super) fn note_commit(
        &mut self,
        position: &Position,
        ends: Option<Vec<i64>>,
        (rows, bytes): (u64, u64),
        message_bytes_mean: Option<u64>,
    ) {
        // On a busy topic the newest ends are always ahead. The tables are behind if they have not
        // reached the ones before.
        let has_caught_up = behind(position, &self.ends) == 0;
        let mut behind_since_us = None;
        if let Some(ends) = ends {
            behind_since_us = Some(self.asked_us);
            (self.ends, self.asked_us) = (ends, self.run.clock.wall_us());
        }
        let mean = message_bytes_mean.unwrap_or(MESSAGE_BYTES_GUESS).max(1);
        let lag_bytes = behind(position, &self.ends).saturating_mul(mean);
        self.run.status.send_modify(|status| {
            status.rows += rows;
            status.bytes += bytes;
            status.lag_bytes = lag_bytes;
            status.measured_us = Some(self.asked_us);
            status.behind_since_us = if has_caught_up {
                None
            } else {
                status.behind_since_us.or(behind_since_us)
            };
        });
    }
}

/// How many offsets some table has not seen.
pub(super) fn behind(position: &Position, ends: &[i64]) -> u64 {
    let next = position.least().into_iter().chain(std::iter::repeat(0));
    let gap = |(end, next): (&i64, i64)| u64::try_from(end - next).unwrap_or(0);
    ends.iter().zip(next).map(gap).fold(0, u64::saturating_add)
}
