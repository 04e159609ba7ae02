//! The advisory locks by which a runner finds and ends the sessions of its predecessor.

use crate::error::quote_text;

/// How often a lock is tried. Its holder may be a runner that was just replaced and connects again.
pub(super) const LOCK_ATTEMPTS: usize = 40;
/// How long an attempt waits for the holder's end. A session whose client is frozen blocks while it
/// says that it ends, and has to be told again.
const END_WITHIN_MS: u32 = 300;

/// The first half of a lock's key, so that it differs from those of applications. The second half
/// is the hash of the name of a slot or a sink.
#[derive(Clone, Copy)]
pub(super) enum RunnerLock {
    /// Held by the one session that may use the slot or write the table.
    Owner = 0x636c_7573,
    /// Shared by the readers of a copy.
    Readers,
    /// Needed to end a transaction of a sink.
    TransactionEnd,
}

impl RunnerLock {
    /// The arguments of a function that takes the lock.
    pub fn key_sql(self, name: &str) -> String {
        format!("{}, hashtext({})", self as i32, quote_text(name))
    }

    /// A statement that ends the other sessions that hold the lock.
    pub fn end_holders_sql(self, name: &str) -> String {
        format!(
            "select pg_terminate_backend(pid, {END_WITHIN_MS}) from pg_locks where locktype = 'advisory' and granted and pid <> pg_backend_pid()
               and database = (select oid from pg_database where datname = current_database())
               and (classid, objid, objsubid) = ({}::oid, (hashtext({})::bigint & 4294967295)::oid, 2)",
            self as i32,
            quote_text(name)
        )
    }
}
