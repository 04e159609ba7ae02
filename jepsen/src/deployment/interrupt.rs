//! Ctrl-C, SIGTERM and a closed terminal end the step that is running instead of the process.

use anyhow::{Result, bail};
use futures::FutureExt;
use futures::future::select_all;
use tokio::signal::unix::{Signal, SignalKind, signal};

pub struct Interrupt(Vec<Signal>);

impl Interrupt {
    pub fn listen() -> Result<Interrupt> {
        let mut kinds = vec![SignalKind::interrupt(), SignalKind::terminate()];
        if !is_hangup_ignored() {
            kinds.push(SignalKind::hangup());
        }
        Ok(Interrupt(
            kinds.into_iter().map(signal).collect::<Result<_, _>>()?,
        ))
    }

    /// Drops `work` and fails if a signal arrives, or has arrived since the last call.
    pub async fn or<T>(&mut self, work: impl Future<Output = T>) -> Result<T> {
        tokio::select! {
            biased;
            _ = select_all(self.0.iter_mut().map(|signal| signal.recv().boxed())) => {
                say!("interrupted");
                bail!("the run was interrupted")
            }
            done = work => Ok(done),
        }
    }

    /// Forgets the signals that have arrived.
    pub fn reset(&mut self) {
        for signal in &mut self.0 {
            signal.recv().now_or_never();
        }
    }
}

/// As under `nohup`. A handler would undo that.
fn is_hangup_ignored() -> bool {
    // SAFETY: zeros are a valid `sigaction`, and without a new action the call only writes to it.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(libc::SIGHUP, std::ptr::null(), &raw mut action) == 0
            && action.sa_sigaction == libc::SIG_IGN
    }
}
