//! Maintained views and subscriptions.

mod history;
mod matching;
mod on_disk;
mod replacements;
mod shared_subscriptions;
mod subscribe;
mod temporal_filters;
mod view_errors;
mod views;
mod waiting_reads;
