//! Fatal errors, which end the process at once.

use std::sync::Arc;

/// A failed fsync or a broken invariant aborts the process, because the content of the disk is
/// unknown then.
pub fn fatal_hook() -> raft::FatalHook {
    Arc::new(|error: &(dyn std::error::Error + 'static)| {
        tracing::error!(error, "fatal: aborting the process");
        host::print::err(format_args!("clusterd: fatal: {error}\n"));
        std::process::abort();
    })
}
