//! COPY, load generators and webhooks.

mod copy;
mod copy_binary;
mod copy_detect;
mod copy_files;
mod expiry;
mod generators;
mod loads;
mod progress;
mod small_loads;
mod webhooks;
