//! Transactions and locks.

mod coarse_reads;
mod exclusion;
mod job_queues;
mod locking_reads;
pub mod locks;
mod long_statements;
mod pipelines;
mod queue_reads;
mod read_checks;
mod read_committed;
mod routines;
pub mod savepoints;
mod serializable;
mod table_locks;
mod transactions;
mod used_columns;
mod used_names;
mod views_after_writes;
pub mod write_locks;
