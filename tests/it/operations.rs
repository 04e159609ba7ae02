//! Starting, monitoring, backing up and upgrading nodes.

mod backup;
mod backup_parts;
mod demo;
mod metrics;
mod monitoring;
pub mod recovery;
pub mod releases;
mod start;
mod supervised;
