//! A test that hangs fails with its name instead of stopping the run.

use std::io::Write;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;

/// Ends the process if it is not dropped in time: whatever the test waits for, no future or thread
/// of it has to get on.
pub struct Watchdog(#[expect(dead_code, reason = "it is dropped")] Sender<()>);

impl Watchdog {
    /// For the test that runs on this thread.
    pub fn new(limit: Duration) -> Watchdog {
        let test = std::thread::current();
        let (alive, ended) = channel();
        std::thread::spawn(move || {
            if ended.recv_timeout(limit) == Err(RecvTimeoutError::Timeout) {
                let name = test.name().unwrap_or("a test");
                // Not `eprintln!`: the test harness captures its output until the test ends.
                let _ = writeln!(
                    std::io::stderr(),
                    "test {name} hangs: no end within {limit:?}"
                );
                std::process::abort();
            }
        });
        Watchdog(alive)
    }
}
