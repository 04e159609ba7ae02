//! Tables on disk.

mod cache;
#[cfg(target_os = "linux")]
mod disk;
mod durability;
mod lost_parts;
mod parts;
mod queues;
mod storage_status;
