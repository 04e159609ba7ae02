//! Secrets, connections, sources and sinks.

mod external;
pub(super) mod ingest;
mod messages;
mod sink;
mod webhook;
