//! The rows of `pg_locks`: the locks of all nodes' sessions.

use catalog::Catalog;
use protocol::locks::LockReport;
use repr::{Datum, GlobalId};
use state::State;
use state::lock::{AdvisoryKey, Lock, LockMode, LockObject};
use system_catalog::environment::database_oid;
use system_catalog::table::Table;

/// As in PostgreSQL, a writer shows as a lock on its table, and its rows only while they are waited
/// for.
pub(super) fn pg_locks(state: &State, report: &LockReport, catalog: &Catalog, table: &mut Table) {
    for entry in state.locks().entries() {
        let (kind, mode) = match entry.object {
            LockObject::Advisory { .. } => (
                "advisory",
                Lock::of_durable(entry.object, entry.mode)[0].mode,
            ),
            _ => ("tuple", entry.mode.lock_mode()),
        };
        add_row(
            table,
            catalog,
            kind,
            entry.pid,
            Lock {
                object: entry.object,
                mode,
            },
            entry.granted,
        );
    }
    for &(pid, shard, mode) in &report.held {
        add_row(
            table,
            catalog,
            "relation",
            pid,
            Lock::table(shard, mode),
            true,
        );
    }
    for wait in &report.waits {
        add_row(
            table,
            catalog,
            lock_type(&wait.lock.object),
            wait.pid,
            wait.lock,
            false,
        );
    }
}

/// The `locktype` in `pg_locks`, and the `wait_event` in `pg_stat_activity`.
pub(super) fn lock_type(object: &LockObject) -> &'static str {
    match object {
        LockObject::Advisory { .. } => "advisory",
        LockObject::Row { .. } => "tuple",
        LockObject::Table { .. } | LockObject::Sequence { .. } => "relation",
        LockObject::CommitGate { .. } | LockObject::Turn { .. } => "object",
    }
}

type Field = (&'static str, Datum<'static>);

fn add_row(
    table: &mut Table,
    catalog: &Catalog,
    kind: &'static str,
    pid: i32,
    lock: Lock,
    granted: bool,
) {
    // PostgreSQL stores FOR SHARE in this mode.
    let mode = if kind == "tuple" && lock.mode == LockMode::Share {
        LockMode::RowShare
    } else {
        lock.mode
    };
    let mut row = vec![
        ("locktype", Datum::String(kind)),
        ("pid", Datum::Int32(pid)),
        ("mode", Datum::String(mode.name())),
        ("granted", Datum::Bool(granted)),
        ("fastpath", Datum::FALSE),
    ];
    match lock.object {
        LockObject::Advisory { database, key } => {
            // As PostgreSQL divides the keys: 1 is for a bigint, 2 for two integers.
            let (first, second, kind) = match key {
                AdvisoryKey::One(key) => ((key >> 32) as u32, key as u32, 1),
                AdvisoryKey::Two(first, second) => (first as u32, second as u32, 2),
            };
            row.extend([
                ("database", Datum::Oid(database_oid(database))),
                ("classid", Datum::Oid(first)),
                ("objid", Datum::Oid(second)),
                ("objsubid", Datum::Int16(kind)),
            ]);
        }
        LockObject::Row { shard, .. }
        | LockObject::Table { shard }
        | LockObject::CommitGate { shard } => {
            row.extend(of_relation(catalog, catalog.items.owner_of(shard)));
        }
        LockObject::Sequence { id } => row.extend(of_relation(catalog, Some(id))),
        LockObject::Turn { .. } => {}
    }
    table.add(&row);
}

fn of_relation(catalog: &Catalog, id: Option<GlobalId>) -> [Field; 2] {
    let item = id.and_then(|id| catalog.item(id));
    let schema = item.and_then(|item| catalog.schemas.get(&item.schema));
    let database = schema.map(|schema| database_oid(schema.database));
    [
        ("database", database.map_or(Datum::Null, Datum::Oid)),
        (
            "relation",
            item.map_or(Datum::Null, |item| Datum::Oid(item.id.oid())),
        ),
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
