//! Measures the memory that a thread allocates.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

/// A thread that is measured gets no more. That aborts the test before it harms the machine.
const REFUSED_ABOVE: isize = 2 << 30;

thread_local! {
    /// Allocated bytes and their peak, while the thread is measured.
    static MEASURED: Cell<Option<(isize, isize)>> = const { Cell::new(None) };
}

/// The global allocator for tests that call [`crate::run`].
pub struct Capped;

/// Runs `work`, and returns the most bytes that it has held at a time.
pub(crate) fn peak_of<T>(work: impl FnOnce() -> T) -> (T, usize) {
    MEASURED.set(Some((0, 0)));
    let result = work();
    let (_, peak) = MEASURED.take().unwrap_or_default();
    (result, peak.unsigned_abs())
}

/// Returns whether the thread may have so many more bytes.
fn count(bytes: isize) -> bool {
    let Some((allocated, peak)) = MEASURED.get() else {
        return true;
    };
    let allocated = allocated.saturating_add(bytes);
    MEASURED.set(Some((allocated, peak.max(allocated))));
    allocated <= REFUSED_ABOVE
}

// SAFETY: calls are passed on unchanged or fail, and counting neither allocates nor unwinds.
unsafe impl GlobalAlloc for Capped {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if count(layout.size() as isize) {
            // SAFETY: the caller keeps the same contract.
            unsafe { System.alloc(layout) }
        } else {
            std::ptr::null_mut()
        }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count(-(layout.size() as isize));
        // SAFETY: the caller keeps the same contract.
        unsafe { System.dealloc(pointer, layout) }
    }
}
