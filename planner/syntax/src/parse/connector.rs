//! Secrets, connections, sources and sinks.

pub(super) mod external;
pub(super) mod ingest;
mod messages;
pub(super) mod sink;
mod webhook;
