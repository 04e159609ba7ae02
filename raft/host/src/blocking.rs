//! Long work inside of a task.

use tokio::runtime::{Handle, RuntimeFlavor};

/// Like [`tokio::task::block_in_place`], but first leaves the deferred work of this thread to the
/// runtime, so that it does not have to wait. In a single-threaded runtime, as in a simulation, no
/// other thread can take over; `work` runs all the same.
pub fn block_in_place<T>(work: impl FnOnce() -> T) -> T {
    crate::inline_polling::leave_deferred();
    let flavor = Handle::try_current().map(|runtime| runtime.runtime_flavor());
    match flavor {
        Ok(RuntimeFlavor::CurrentThread) => work(),
        _ => tokio::task::block_in_place(work),
    }
}
