//! A task that ends with its owner.

use host::{Host, TaskHandle};
use repr::SqlError;
use repr::error::Result;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::sync::oneshot;

/// Runs whether it is awaited or not, until it is dropped. Must not be polled after it has
/// returned.
pub struct OwnedTask<T> {
    done: oneshot::Receiver<T>,
    handle: TaskHandle,
}

impl<T: Send + 'static> OwnedTask<T> {
    pub fn spawn(host: &Host, name: &'static str, work: host::BoxFuture<'static, T>) -> Self {
        let (sender, done) = oneshot::channel();
        // Sending fails if the owner is gone.
        let handle = host
            .spawn
            .spawn(name, Box::pin(async move { drop(sender.send(work.await)) }));
        OwnedTask { done, handle }
    }
}

impl<T> Future for OwnedTask<T> {
    type Output = Result<T>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<T>> {
        Pin::new(&mut self.done)
            .poll(context)
            .map_err(|_| SqlError::shutdown())
    }
}

impl<T> Drop for OwnedTask<T> {
    fn drop(&mut self) {
        self.handle.abort();
    }
}
