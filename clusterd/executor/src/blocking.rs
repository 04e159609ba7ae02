//! Long work on a thread of the runtime.

/// Runs `work`, in `block_in_place` if it may take long, so that other tasks of the thread are not
/// delayed.
pub fn block_in_place_if<T>(long: bool, work: impl FnOnce() -> T) -> T {
    if long {
        host::block_in_place(work)
    } else {
        work()
    }
}
