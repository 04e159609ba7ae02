//! Lets code that reads and writes files wait for the network.

use crate::StopSignals;
use anyhow::{Result, bail};
use bytes::{Buf, Bytes};
use std::io::{self, Read};
use tokio::runtime::Handle;
use tokio::sync::watch;

/// For a thread that has entered a runtime, but is none of its workers.
#[derive(Clone, Default)]
pub struct Waiter {
    stopped: watch::Sender<bool>,
}

impl Waiter {
    /// From now on SIGINT and SIGTERM end all waits instead of the process, so that destructors
    /// remove unfinished files.
    pub fn catch_signals(&self) -> Result<()> {
        let (mut signals, stopped) = (StopSignals::listen()?, self.stopped.clone());
        drop(tokio::spawn(async move {
            signals.asked().await;
            stopped.send_replace(true);
        }));
        Ok(())
    }

    pub fn is_stopped(&self) -> bool {
        *self.stopped.borrow()
    }

    pub fn wait<T>(&self, future: impl Future<Output = T>) -> Result<T> {
        let mut stopped = self.stopped.subscribe();
        Handle::current().block_on(async {
            tokio::select! {
                biased;
                _ = stopped.wait_for(|stopped| *stopped) => bail!("interrupted"),
                output = future => Ok(output),
            }
        })
    }
}

/// Reads the pieces that `next` returns, up to the first `None`.
pub fn read_pieces(next: impl FnMut() -> Result<Option<Bytes>>) -> impl Read {
    Pieces {
        next,
        piece: Some(Bytes::new()),
    }
}

struct Pieces<F> {
    next: F,
    piece: Option<Bytes>,
}

impl<F: FnMut() -> Result<Option<Bytes>>> Read for Pieces<F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.piece.as_ref().is_some_and(Bytes::is_empty) {
            self.piece = (self.next)().map_err(io::Error::other)?;
        }
        self.piece
            .as_mut()
            .map_or(Ok(0), |piece| piece.reader().read(buffer))
    }
}
