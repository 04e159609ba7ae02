//! The memory allocator of a node: mimalloc.
//!
//! The crate `mimalloc` passes every request to the functions for aligned memory. Those take twice the
//! instructions, and often a larger block. Any block is aligned to a word, which is all that most
//! requests need.

use std::alloc::{GlobalAlloc, Layout};

use libmimalloc_sys as mi;

pub struct Allocator;

const WORD_BYTES: usize = size_of::<usize>();

// SAFETY: mimalloc returns NULL or a block of at least the size, aligned to a word or as requested. It
// reallocates and frees blocks of either kind on any thread, and never unwinds.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the alignment of a layout is a power of two.
        unsafe {
            match layout.align() {
                ..=WORD_BYTES => mi::mi_malloc(layout.size()).cast(),
                align => mi::mi_malloc_aligned(layout.size(), align).cast(),
            }
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as in `alloc`.
        unsafe { mi::mi_zalloc_aligned(layout.size(), layout.align()).cast() }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller has the block from this allocator.
        unsafe { mi::mi_realloc_aligned(block.cast(), size, layout.align()).cast() }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, _: Layout) {
        // SAFETY: as in `realloc`.
        unsafe { mi::mi_free(block.cast()) }
    }
}

/// Makes the allocator return free memory to the system. By itself it only does so during
/// allocations.
pub fn release_free_memory() {
    // SAFETY: the function takes no pointers and may be called on any thread at any time.
    unsafe { mi::mi_collect(true) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_aligned() {
        for (size, align) in (1..200).flat_map(|size| [1, 8, 16, 128].map(|align| (size, align))) {
            let layout = Layout::from_size_align(size, align).unwrap();
            // SAFETY: the size is not zero, and each block is freed once.
            unsafe {
                for block in [(); 3].map(|()| Allocator.alloc(layout)) {
                    assert!(!block.is_null() && block.addr() % align == 0);
                    Allocator.dealloc(block, layout);
                }
            }
        }
    }
}
