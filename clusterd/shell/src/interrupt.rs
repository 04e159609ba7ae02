//! Ctrl-C. The first one asks the node to cancel the running statement. The second one gives the
//! connection up, for a node that hangs. At the prompt, Ctrl-C is a key of the editor instead.

use crate::error::{EXIT_INTERRUPTED, Error, Result};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

#[derive(Clone)]
pub struct Interrupts {
    /// Set by the signal handler itself. Ctrl-C also ends the program that writes the shell's input, and
    /// a task could learn of the signal only after the shell has taken that for the input's end.
    was_pressed: Arc<AtomicBool>,
    /// A statement is running, and Ctrl-C has not cancelled it yet.
    can_cancel: Arc<AtomicBool>,
    request: watch::Sender<Request>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Request {
    None,
    Cancel,
    Abandon,
}

impl Interrupts {
    /// A script ends at once if there is nothing to cancel, because it may be waiting for its input.
    pub fn listen(is_interactive: bool) -> Result<Interrupts> {
        let interrupts = Interrupts {
            was_pressed: Arc::default(),
            can_cancel: Arc::default(),
            request: watch::Sender::new(Request::None),
        };
        let mut signals = signal(SignalKind::interrupt()).map_err(Error::Terminal)?;
        let flag = Arc::clone(&interrupts.was_pressed);
        signal_hook::flag::register(signal_hook::consts::SIGINT, flag).map_err(Error::Terminal)?;
        let shared = interrupts.clone();
        tokio::spawn(async move {
            while signals.recv().await.is_some() {
                let request = match shared.can_cancel.swap(false, SeqCst) {
                    true => Request::Cancel,
                    false if is_interactive => Request::Abandon,
                    false => std::process::exit(EXIT_INTERRUPTED.into()),
                };
                shared.request.send_replace(request);
            }
        });
        Ok(interrupts)
    }

    pub fn reset(&self) {
        self.was_pressed.store(false, SeqCst);
        self.request.send_replace(Request::None);
    }

    pub fn was_pressed(&self) -> bool {
        self.was_pressed.load(SeqCst)
    }

    /// Runs `statement`, and after Ctrl-C also `cancel`. A request to cancel is completed even if the
    /// statement ends first, so that it cannot hit the next one.
    pub async fn cancellable<T>(
        &self,
        statement: impl Future<Output = T>,
        cancel: impl Future<Output = ()>,
    ) -> T {
        self.can_cancel.store(true, SeqCst);
        let mut statement = std::pin::pin!(statement);
        let done = tokio::select! {
            biased;
            () = self.requested(Request::Cancel) => tokio::join!(statement, cancel).0,
            done = &mut statement => done,
        };
        self.can_cancel.store(false, SeqCst);
        done
    }

    /// Runs `work`, unless the user gives up. The result is `None` then.
    pub async fn unless_abandoned<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.requested(Request::Abandon) => None,
            done = work => Some(done),
        }
    }

    async fn requested(&self, wanted: Request) {
        let mut requests = self.request.subscribe();
        // `self` keeps the sender alive.
        let _ = requests.wait_for(|request| *request == wanted).await;
    }
}
