//! The environment's time on this node: the time that it proposes as leader, and the wall clock
//! that SQL shows.

use super::Env;
use super::clocks::{Errors, Reading};
use super::steering::STEP_EVERY;
use fault_injection::Bug;
use repr::Timestamp;
use state::Command;
use std::sync::Arc;
use std::time::Duration;

/// If the last timestamp is this far behind, the leader advances it, so that frontiers and temporal
/// filters progress when nothing is written. It is checked every quarter of a second, and steering
/// sometimes slows the time a little, so that happens about once a second.
const CLOSE_FROM: Duration = Duration::from_millis(900);

impl Env {
    /// This node's clock, corrected if the other nodes' clocks disagree: for `now()`, and for
    /// comparison with the clock of a joining node.
    pub fn wall_us(&self) -> u64 {
        let last_ts = self.storage.view().last_ts();
        self.clocks.wall(self.reading(), last_ts)
    }

    /// The time that this node proposes for log entries: see [`super::steering`].
    pub fn time_us(&self) -> Timestamp {
        if Bug::TrustsFastClock.is_active() {
            return self.host.clock.wall_us();
        }
        let last_ts = self.storage.view().last_ts();
        self.clocks.time(self.host.clock.boot_us(), last_ts)
    }

    /// The errors of the last timestamp and of this node's clock.
    pub(super) fn clock_errors(&self) -> Errors {
        let last_ts = self.storage.view().last_ts();
        self.clocks.errors(self.reading(), last_ts)
    }

    fn reading(&self) -> Reading {
        Reading::of(&*self.host.clock)
    }

    /// Steers the environment's time, and advances it while nothing is written. Runs for ever, on
    /// every node.
    pub async fn keep_time(self: Arc<Self>) {
        loop {
            let last_ts = self.storage.view().last_ts();
            // There is no time before the first entry.
            if last_ts > 0 {
                self.steer(last_ts).await;
            }
            self.host.clock.sleep(STEP_EVERY).await;
        }
    }

    async fn steer(&self, last_ts: Timestamp) {
        let leads = self.group.is_leader();
        let members = self.group.status().borrow().members.len();
        let time = self.clocks.step(self.reading(), last_ts, leads, members);
        // Only the leader does this.
        if leads
            && !self.is_stalled_without_quorum()
            && time.saturating_sub(last_ts) >= CLOSE_FROM.as_micros() as u64
            && let Err(error) = self
                .propose_as_leader(&Command::Close {
                    wall_us: self.time_us(),
                })
                .await
        {
            tracing::warn!(%error, "could not advance the environment's time");
        }
    }
}
