//! Shows what a runner does: in the row of its source, in metrics and in the log.

use super::target::Tables;
use connect::{State, Status, TargetError};
use host::Clock;
use host::metrics::{GaugeVec, IntCounterVec, IntGaugeVec, counter_vec, gauge_f64_vec, gauge_vec};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// How often numbers are shown. Another state is shown at once.
const INTERVAL: Duration = Duration::from_secs(1);

const STATES: [State; 8] = [
    State::Starting,
    State::CreatingSlot,
    State::Copying,
    State::Streaming,
    State::Stalled,
    State::Paused,
    State::Failed,
    State::Idle,
];

pub(super) fn status_name(state: State) -> &'static str {
    match state {
        State::Starting => "starting",
        State::CreatingSlot => "creating slot",
        State::Copying => "copying",
        State::Streaming => "running",
        State::Stalled => "stalled",
        State::Paused => "paused",
        State::Failed => "failed",
        State::Idle => "created",
    }
}

pub(super) struct Report<'a> {
    tables: &'a Tables,
    status: watch::Receiver<Status>,
    clock: Arc<dyn Clock>,
    metrics: Metrics,
}

impl<'a> Report<'a> {
    pub fn new(tables: &'a Tables, status: watch::Receiver<Status>, clock: Arc<dyn Clock>) -> Self {
        Report {
            metrics: if tables.is_sink {
                Metrics::of_sink(tables.name())
            } else {
                Metrics::new(tables.name())
            },
            tables,
            status,
            clock,
        }
    }

    /// Reports until the runner turns out to be deposed.
    pub async fn run(mut self) {
        let mut shown = Status::default();
        let mut measured = (self.clock.now(), 0, 0);
        loop {
            let status = self.status.borrow_and_update().clone();
            let elapsed = self.clock.now().since(measured.0);
            if elapsed >= INTERVAL {
                let rate = |more: u64| (more as f64 / elapsed.as_secs_f64()).ceil() as u64;
                let rates = (
                    rate(status.rows - measured.1),
                    rate(status.bytes - measured.2),
                );
                self.tables.set_rates(rates);
                measured = (self.clock.now(), status.rows, status.bytes);
            }
            if (status.state, &status.error) != (shown.state, &shown.error) {
                self.log(&status);
            }
            if status.standby.role() != shown.standby.role()
                && let Some(warning) = status.standby.role().warning()
            {
                tracing::warn!(connector = self.tables.name(), "{warning}");
            }
            let failed = self.tables.failed_count().await;
            self.metrics
                .set(&shown, &status, failed, self.clock.wall_us());
            shown = status;
            // After other errors the next turn shows it.
            if let Err(TargetError::Deposed) = self.tables.show().await {
                return;
            }
            let is_other = |status: &Status| status.state != shown.state;
            tokio::select! {
                biased;
                Ok(_) = self.status.wait_for(is_other) => {}
                () = self.clock.sleep(INTERVAL) => {}
            }
        }
    }

    fn log(&self, status: &Status) {
        let (connector, state) = (self.tables.name(), status_name(status.state));
        let (error, hint) = (status.error.as_deref(), status.hint.as_deref());
        match status.state {
            State::Failed => tracing::error!(connector, error, hint, "a connector has failed"),
            State::Stalled | State::Paused => {
                tracing::warn!(connector, state, error, hint, "a connector is interrupted");
            }
            State::Starting
            | State::CreatingSlot
            | State::Copying
            | State::Streaming
            | State::Idle => {
                tracing::info!(connector, state, "a connector has another state");
            }
        }
    }
}

/// The metrics of one source or sink. They end with its runner, so only one node has them.
struct Metrics {
    source: String,
    status: IntGaugeVec,
    failed_tables: Option<IntGaugeVec>,
    lag_bytes: GaugeVec,
    lag_seconds: GaugeVec,
    rows: IntCounterVec,
    bytes: IntCounterVec,
    errors: IntCounterVec,
}

impl Metrics {
    fn new(source: &str) -> Metrics {
        let by = &["source"];
        Metrics {
            source: source.to_owned(),
            status: gauge_vec(
                "clusterd_source_status",
                "1 for the status that a source has, 0 for the others.",
                &["source", "status"],
            ),
            failed_tables: Some(gauge_vec(
                "clusterd_source_failed_tables",
                "Tables that a source has given up.",
                by,
            )),
            lag_bytes: gauge_f64_vec(
                "clusterd_source_lag_bytes",
                "Bytes of the upstream server's log that a source has not applied.",
                by,
            ),
            lag_seconds: gauge_f64_vec(
                "clusterd_source_lag_seconds",
                "For how long the tables of a source may have lacked changes.",
                by,
            ),
            rows: counter_vec(
                "clusterd_source_rows_total",
                "Rows that a source has copied, added or removed.",
                by,
            ),
            bytes: counter_vec("clusterd_source_bytes_total", "Bytes of these rows.", by),
            errors: counter_vec(
                "clusterd_source_errors_total",
                "Errors that have interrupted or ended a source.",
                by,
            ),
        }
    }

    fn of_sink(sink: &str) -> Metrics {
        let by = &["sink"];
        Metrics {
            source: sink.to_owned(),
            status: gauge_vec(
                "clusterd_sink_status",
                "1 for the status that a sink has, 0 for the others.",
                &["sink", "status"],
            ),
            failed_tables: None,
            lag_bytes: gauge_f64_vec(
                "clusterd_sink_lag_bytes",
                "Bytes of changes that a sink has taken and not committed.",
                by,
            ),
            lag_seconds: gauge_f64_vec(
                "clusterd_sink_lag_seconds",
                "For how long the target of a sink may have lacked changes.",
                by,
            ),
            rows: counter_vec(
                "clusterd_sink_rows_total",
                "Messages that a sink has committed.",
                by,
            ),
            bytes: counter_vec("clusterd_sink_bytes_total", "Bytes of these messages.", by),
            errors: counter_vec(
                "clusterd_sink_errors_total",
                "Errors that have interrupted or ended a sink.",
                by,
            ),
        }
    }

    fn set(&self, before: &Status, now: &Status, failed_tables: usize, wall_us: u64) {
        let source = &[self.source.as_str()];
        for state in STATES {
            let gauge = self
                .status
                .with_label_values(&[source[0], status_name(state)]);
            gauge.set((state == now.state).into());
        }
        let lag_us = now
            .behind_since(wall_us)
            .map_or(0, |since| wall_us.saturating_sub(since));
        if let Some(gauge) = &self.failed_tables {
            gauge.with_label_values(source).set(failed_tables as i64);
        }
        self.lag_bytes
            .with_label_values(source)
            .set(now.lag_bytes as f64);
        self.lag_seconds
            .with_label_values(source)
            .set(lag_us as f64 / 1e6);
        self.rows
            .with_label_values(source)
            .inc_by(now.rows - before.rows);
        self.bytes
            .with_label_values(source)
            .inc_by(now.bytes - before.bytes);
        self.errors
            .with_label_values(source)
            .inc_by(now.errors - before.errors);
    }
}

impl Drop for Metrics {
    fn drop(&mut self) {
        // Removing fails only for what was never set.
        let source = &[self.source.as_str()];
        for state in STATES {
            let _ = self
                .status
                .remove_label_values(&[source[0], status_name(state)]);
        }
        if let Some(gauge) = &self.failed_tables {
            let _ = gauge.remove_label_values(source);
        }
        for gauge in [&self.lag_bytes, &self.lag_seconds] {
            let _ = gauge.remove_label_values(source);
        }
        for counter in [&self.rows, &self.bytes, &self.errors] {
            let _ = counter.remove_label_values(source);
        }
    }
}
