//! The progress of a starting node, which may have to read much data or wait for other nodes.

use host::Host;
use parking_lot::Mutex;
use session::adapter::Adapter;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Interval between log messages about a long start.
const TELL_EVERY: Duration = Duration::from_secs(5);

/// Whether this node serves, and if not, what it is doing. Shown to clients on both ports. Clones
/// share it.
#[derive(Clone, Default)]
pub struct StartupStatus(Arc<Start>);

#[derive(Default)]
struct Start {
    adapter: OnceLock<Arc<Adapter>>,
    stage: Mutex<Stage>,
}

enum Stage {
    /// Waiting for something. The waiting code logs that by itself.
    Waits(String),
    /// Working; the function returns the progress.
    Works(Box<dyn Fn() -> String + Send>),
}

impl Default for Stage {
    fn default() -> Stage {
        Stage::Waits("opening its ports".to_owned())
    }
}

impl StartupStatus {
    /// The adapter that runs statements, once the node serves.
    pub fn adapter(&self) -> Option<Arc<Adapter>> {
        self.0.adapter.get().cloned()
    }

    /// Starts serving statements.
    pub fn serve(&self, adapter: Arc<Adapter>) {
        // There is only one server per process, and it starts once.
        let _ = self.0.adapter.set(adapter);
    }

    /// Describes for users what the start is doing.
    pub fn stage(&self) -> String {
        match &*self.0.stage.lock() {
            Stage::Waits(stage) => stage.clone(),
            Stage::Works(progress) => progress(),
        }
    }

    pub fn waits(&self, stage: &str) {
        *self.0.stage.lock() = Stage::Waits(stage.to_owned());
    }

    pub fn works(&self, progress: impl Fn() -> String + Send + 'static) {
        *self.0.stage.lock() = Stage::Works(Box::new(progress));
    }

    fn progress(&self) -> Option<String> {
        match &*self.0.stage.lock() {
            Stage::Waits(_) => None,
            Stage::Works(progress) => Some(progress()),
        }
    }

    /// Logs the progress of the start regularly until the node serves.
    pub async fn log_progress(self, host: Host) {
        let began = host.clock.now();
        loop {
            host.clock.sleep(TELL_EVERY).await;
            if self.adapter().is_some() {
                return;
            }
            if let Some(progress) = self.progress() {
                let seconds = host.clock.now().since(began).as_secs();
                tracing::info!(seconds, "starting: {progress}");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use host::{BoxFuture, Clock, Instant};
    use std::sync::atomic::{AtomicU32, Ordering};

    /// Only sleeping takes time on this clock. Two sleeps end at once, the third one never.
    #[derive(Default)]
    struct TwoSleeps(AtomicU32);

    impl Clock for TwoSleeps {
        fn wall_us(&self) -> u64 {
            0
        }

        fn now(&self) -> Instant {
            Instant::default() + TELL_EVERY * self.0.load(Ordering::Relaxed)
        }

        fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
            assert_eq!(duration, TELL_EVERY);
            if self.0.load(Ordering::Relaxed) == 2 {
                return Box::pin(std::future::pending());
            }
            self.0.fetch_add(1, Ordering::Relaxed);
            Box::pin(std::future::ready(()))
        }
    }

    /// The lines that a start at this stage logs while two intervals pass.
    fn logged(serving: &StartupStatus) -> Vec<String> {
        let host = Host {
            clock: Arc::new(TwoSleeps::default()),
            ..Host::real()
        };
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let log = tracing_subscriber::fmt()
            .with_ansi(false)
            .with_writer(std::fs::File::create(&path).unwrap())
            .finish();
        tracing::subscriber::with_default(log, || {
            let told = serving.clone().log_progress(host).now_or_never();
            assert!(told.is_none(), "the node does not serve yet");
        });
        let log = std::fs::read_to_string(path).unwrap();
        log.lines().map(str::to_owned).collect()
    }

    #[tokio::test]
    async fn a_long_recovery_logs_how_far_it_is() {
        let serving = StartupStatus::default();
        let applied = AtomicU32::new(7);
        serving.works(move || {
            let applied = applied.fetch_add(1, Ordering::Relaxed);
            format!("applying the log, entry {applied} of 9")
        });
        let lines = logged(&serving);
        assert_eq!(lines.len(), 2, "{lines:?}");
        for (line, (entry, seconds)) in lines.iter().zip([(7, 5), (8, 10)]) {
            let progress = format!("starting: applying the log, entry {entry} of 9");
            assert!(line.contains(&progress), "{line}");
            assert!(line.contains(&format!("seconds={seconds}")), "{line}");
        }
        // Code that waits for other nodes logs its own progress.
        serving.waits("waiting for 1 of 3 founders");
        assert!(logged(&serving).is_empty());
    }
}
