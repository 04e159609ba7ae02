//! Clocks that are set wrong, or that run fast or slow: the environment's time must go on as if
//! they were right.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use harness::sql::error_text;
use rand::RngExt;

use super::{Field, TRY_WITHIN};

/// How far a clock is set wrong, in milliseconds.
const WRONG_MS: std::ops::Range<i64> = 10_000..10_800_000;
/// How fast or slow an oscillator runs.
const DRIFT_PPM: i64 = 10_000;
/// How far time may be from what has passed. At rest it moves on once a second.
const WRONG_MAX: Duration = Duration::from_secs(2);

/// The environment's time, and when it was asked for.
struct Seen {
    micros: i64,
    at: Instant,
}

impl Field<'_> {
    /// Makes the clock of one node wrong for some seconds: it is set, for good or for one second,
    /// or drifts.
    pub(super) async fn wrong_clock(&mut self, place: usize) -> Result<String> {
        let others = self.others(&[place]);
        let through = others[self.rng.random_range(0..others.len())];
        let before = self.time_at(through).await?;
        let sign = [-1, 1][self.rng.random_range(0..2)];
        let ahead_ms = sign * self.rng.random_range(WRONG_MS);
        let order = match self.rng.random_range(0..4) {
            0 => format!("clock drift_ppm={}", sign * DRIFT_PPM),
            _ => format!("clock ahead_ms={ahead_ms}"),
        };
        self.mesh.order(place, &order)?;
        let wrong = Instant::now();
        let briefly = self.rng.random_bool(0.3);
        if briefly {
            tokio::time::sleep(Duration::from_secs(1)).await;
            self.mesh.order(place, "clear")?;
        }
        let went_on = self.go_on(&self.all(), wrong).await?;
        self.hold(wrong).await;
        for place in [place, through] {
            self.compare_time(place, &before, &order).await?;
        }
        self.mesh.order(place, "clear")?;
        let how_long = if briefly { " for a second" } else { "" };
        Ok(format!(
            "{} had {order}{how_long}; all went on after {went_on}, and time as before",
            self.names(&[place])
        ))
    }

    async fn time_at(&self, place: usize) -> Result<Seen> {
        let asked = async {
            let sql = self.mesh.sql(place).await?;
            let text = sql.one("select mz_now()").await;
            let text = text.map_err(|error| anyhow::anyhow!("{}", error_text(&error)))?;
            anyhow::Ok(text.parse::<i64>()?)
        };
        let micros = tokio::time::timeout(TRY_WITHIN, asked).await;
        Ok(Seen {
            micros: micros.context("mz_now() was not answered")??,
            at: Instant::now(),
        })
    }

    /// A finding if timestamps have not moved as far as time has.
    async fn compare_time(&self, place: usize, before: &Seen, order: &str) -> Result<()> {
        let now = self.time_at(place).await?;
        let moved = now.micros - before.micros;
        let passed = (now.at - before.at).as_micros() as i64;
        let wrong = Duration::from_micros(moved.abs_diff(passed));
        self.shared
            .count("comparison of time under a wrong clock", "ok");
        if wrong > WRONG_MAX {
            self.shared.finding(format!(
                "after {order}, timestamps have moved by {moved} us in {passed} us, as place {place} sees it"
            ));
        }
        Ok(())
    }
}
