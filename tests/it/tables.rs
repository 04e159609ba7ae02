//! Tables on disk.

mod cache;
mod disk;
mod durability;
mod lost_parts;
mod parts;
mod storage_status;
