//! Secrets, connections, sources and sinks.

pub mod external;
pub(super) mod ingest;
pub(super) mod sink;
