//! Transactions and locks.

mod job_queues;
mod locking_reads;
pub mod locks;
mod long_statements;
mod read_checks;
mod read_committed;
pub mod savepoints;
mod serializable;
mod table_locks;
mod transactions;
pub mod write_locks;
