//! Secrets, connections, sources and sinks.

pub mod external;
pub(crate) mod ingest;
pub(super) mod sink;
