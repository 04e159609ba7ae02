//! Tables on disk.

mod cache;
mod disk;
mod durability;
mod lost_parts;
mod parts;
mod queues;
mod storage_status;
