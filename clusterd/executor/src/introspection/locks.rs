//! The rows of `pg_locks`: the locks of all nodes' sessions.

use catalog::Catalog;
use catalog::lock_mode::LockMode;
use repr::Datum;
use state::State;
use state::lock::{AdvisoryKey, LockObject};
use state::state::LockEntry;
use system_catalog::environment::database_oid;
use system_catalog::table::Table;

pub(super) fn pg_locks(state: &State, catalog: &Catalog, table: &mut Table) {
    for entry in state.locks().entries() {
        let LockEntry {
            session: _,
            pid,
            object,
            mode,
            granted,
        } = entry;
        let mut row = vec![
            ("pid", Datum::Int32(pid)),
            ("granted", Datum::Bool(granted)),
            ("fastpath", Datum::FALSE),
        ];
        match object {
            LockObject::Advisory { database, key } => {
                // As PostgreSQL divides the keys: 1 is for a bigint, 2 for two integers.
                let (first, second, kind) = match key {
                    AdvisoryKey::One(key) => ((key >> 32) as u32, key as u32, 1),
                    AdvisoryKey::Two(first, second) => (first as u32, second as u32, 2),
                };
                let name = match mode {
                    LockMode::KeyShare | LockMode::Share => "ShareLock",
                    LockMode::NoKeyUpdate | LockMode::Update => "ExclusiveLock",
                };
                row.extend([
                    ("locktype", Datum::String("advisory")),
                    ("database", Datum::Oid(database_oid(database))),
                    ("classid", Datum::Oid(first)),
                    ("objid", Datum::Oid(second)),
                    ("objsubid", Datum::Int16(kind)),
                    ("mode", Datum::String(name)),
                ]);
            }
            LockObject::Row { shard, .. } | LockObject::Rows { shard } => {
                let mut items = catalog.items.values();
                let of = items.find(|item| item.shard() == Some(shard));
                let schema = of.and_then(|item| catalog.schemas.get(&item.schema));
                // PostgreSQL's names for what locks of rows are stored as.
                let name = match mode {
                    LockMode::KeyShare => "AccessShareLock",
                    LockMode::Share => "RowShareLock",
                    LockMode::NoKeyUpdate => "ExclusiveLock",
                    LockMode::Update => "AccessExclusiveLock",
                };
                let database = schema.map(|schema| schema.database);
                row.extend([
                    ("locktype", Datum::String("tuple")),
                    (
                        "database",
                        database.map_or(Datum::Null, |id| Datum::Oid(database_oid(id))),
                    ),
                    (
                        "relation",
                        of.map_or(Datum::Null, |item| Datum::Oid(item.id.oid())),
                    ),
                    ("mode", Datum::String(name)),
                ]);
            }
        }
        table.add(&row);
    }
}

/// Which session waits for which others.
pub(super) fn waits(state: &State, table: &mut Table) {
    for (pid, blocked_by) in state.locks().waits() {
        table.add(&[
            ("pid", Datum::Int32(pid)),
            ("blocked_by", Datum::Int32(blocked_by)),
        ]);
    }
}
