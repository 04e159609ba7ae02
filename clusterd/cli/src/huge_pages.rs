//! Turns transparent huge pages off for a node with little memory.
//!
//! The allocator asks for them, because they make large arrangements faster. But one byte in use
//! keeps 2 MiB resident, which adds 100 MB or more to what counts against the memory limit.

use host::Memory;
use node::replica::memory::default_limit;

const LIMIT_BYTES_MIN: u64 = 2 << 30;

/// Must be called before the node's threads allocate.
pub fn configure(limit_bytes: Option<u64>) {
    let limit_bytes = limit_bytes.or_else(|| default_limit(&Memory::of_this_machine()));
    if limit_bytes.is_none_or(|limit| limit >= LIMIT_BYTES_MIN) {
        return;
    }
    if let Err(error) = host::os::disable_huge_pages() {
        tracing::debug!(%error, "cannot turn huge pages off");
    }
}
