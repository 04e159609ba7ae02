//! The rows of `pg_locks`: the locks of all nodes' sessions.

use catalog::Catalog;
use catalog::lock_mode::LockMode;
use protocol::write_locks::LockReport;
use repr::{Datum, ShardId};
use state::State;
use state::lock::{AdvisoryKey, LockObject, WriteMode};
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
        let mut row = of_session(pid, granted);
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
                // PostgreSQL's names for what locks of rows are stored as.
                let name = match mode {
                    LockMode::KeyShare => "AccessShareLock",
                    LockMode::Share => "RowShareLock",
                    LockMode::NoKeyUpdate => "ExclusiveLock",
                    LockMode::Update => "AccessExclusiveLock",
                };
                row.extend(on_table(catalog, shard, "tuple", name));
            }
        }
        table.add(&row);
    }
}

/// As in PostgreSQL, a writer shows as a lock on its table, and a row only while it is waited for.
pub(super) fn write_locks(report: &LockReport, catalog: &Catalog, table: &mut Table) {
    let held = report
        .held
        .iter()
        .map(|&(pid, shard, mode)| (pid, LockObject::Rows { shard }, mode, true));
    let awaited = report
        .waits
        .iter()
        .map(|w| (w.pid, w.lock.object, w.lock.mode, false));
    for (pid, object, mode, granted) in held.chain(awaited) {
        let (shard, kind) = match object {
            LockObject::Row { shard, .. } => (shard, "tuple"),
            LockObject::Rows { shard } => (shard, "relation"),
            LockObject::Advisory { .. } => continue,
        };
        let mode = match mode {
            WriteMode::Intent => "RowExclusiveLock",
            WriteMode::Share => "ShareLock",
            WriteMode::Autocommit | WriteMode::Exclusive => "ExclusiveLock",
        };
        let mut row = of_session(pid, granted);
        row.extend(on_table(catalog, shard, kind, mode));
        table.add(&row);
    }
}

type Field = (&'static str, Datum<'static>);

fn of_session(pid: i32, granted: bool) -> Vec<Field> {
    vec![
        ("pid", Datum::Int32(pid)),
        ("granted", Datum::Bool(granted)),
        ("fastpath", Datum::FALSE),
    ]
}

fn on_table(
    catalog: &Catalog,
    shard: ShardId,
    kind: &'static str,
    mode: &'static str,
) -> [Field; 4] {
    let item = catalog
        .items
        .owner_of(shard)
        .and_then(|id| catalog.item(id));
    let schema = item.and_then(|item| catalog.schemas.get(&item.schema));
    let database = schema.map(|schema| database_oid(schema.database));
    [
        ("locktype", Datum::String(kind)),
        ("database", database.map_or(Datum::Null, Datum::Oid)),
        (
            "relation",
            item.map_or(Datum::Null, |item| Datum::Oid(item.id.oid())),
        ),
        ("mode", Datum::String(mode)),
    ]
}

/// Which session waits for which others.
pub(super) fn waits(state: &State, report: &LockReport, table: &mut Table) {
    let mut waits = state.locks().waits();
    for wait in &report.waits {
        waits.extend(wait.blocked_by.iter().map(|other| (wait.pid, *other)));
    }
    for (pid, blocked_by) in waits {
        table.add(&[
            ("pid", Datum::Int32(pid)),
            ("blocked_by", Datum::Int32(blocked_by)),
        ]);
    }
}
