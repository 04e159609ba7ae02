//! The replication slot of a source: the place up to which the upstream server keeps its log for
//! it.
//!
//! A slot has one reader, and a runner that was replaced may still be there, or come back. So
//! whoever works with a slot holds an advisory lock in the same session, and has verified its claim
//! after taking the lock. Its successor ends that session before it does anything.

use std::sync::Arc;

use host::{BoxFuture, Clock};

use super::inspect::{Found, number, one, text};
use super::runner_lock::{LOCK_ATTEMPTS, RunnerLock};
use super::upstream::Upstream;
use super::wire::{Connection, Purpose};
use crate::error::{quote_name, quote_text};
use crate::{Error, Lsn, Position, Target};

/// Makes this session the only one that works with the slot. `target` is `None` if the source does
/// not exist any more.
pub(super) async fn take(
    connection: &mut Connection,
    slot: &str,
    target: Option<&dyn Target>,
) -> Result<(), Error> {
    let key = RunnerLock::Owner.key_sql(slot);
    let lock = format!("select pg_try_advisory_lock({key})");
    for _ in 0..LOCK_ATTEMPTS {
        let is_taken = text(&one(connection.query(&lock).await?)?, 0)? == "t";
        if let Some(target) = target {
            target.verify_claim().await?;
        }
        if is_taken {
            let end_readers = RunnerLock::Readers.end_holders_sql(slot);
            return connection.query(&end_readers).await.map(drop);
        }
        tracing::info!(slot, "ending the session of an earlier runner");
        connection
            .query(&RunnerLock::Owner.end_holders_sql(slot))
            .await?;
    }
    Err(Error::SlotBusy {
        slot: slot.to_owned(),
    })
}

/// Lets the next runner find and end a reader of a copy. That of a frozen runner would keep the
/// users' ALTER TABLE and TRUNCATE waiting for ever.
pub(super) async fn mark_reader(reader: &mut Connection, slot: &str) -> Result<(), Error> {
    let sql = format!(
        "select pg_advisory_lock_shared({})",
        RunnerLock::Readers.key_sql(slot)
    );
    reader.query(&sql).await.map(drop)
}

/// Creates the slot. Returns its position and the name of a snapshot of the database at that
/// position, which others can join until this connection is used again.
pub(super) async fn create(
    connection: &mut Connection,
    slot: &str,
) -> Result<(Lsn, String), Error> {
    drop_existing(connection, slot).await?;
    let failover = if can_fail_over(connection).await? {
        ", FAILOVER true"
    } else {
        ""
    };
    export(connection, slot, "", failover).await
}

/// Lets the server synchronize an existing slot to its standbys. It may have been made by a release
/// that did not ask for that, or on a standby.
pub(super) async fn enable_failover(connection: &mut Connection, slot: &str) -> Result<(), Error> {
    if !can_fail_over(connection).await? {
        return Ok(());
    }
    let lacks_it = format!(
        "select from pg_replication_slots where slot_name = {} and not failover",
        quote_text(slot)
    );
    if !connection.query(&lacks_it).await?.is_empty() {
        let name = quote_name(slot);
        let command = format!("ALTER_REPLICATION_SLOT {name} (FAILOVER true)");
        connection.query(&command).await?;
    }
    Ok(())
}

/// Only a primary of version 17 or later synchronizes slots.
async fn can_fail_over(connection: &mut Connection) -> Result<bool, Error> {
    if connection.version < 17 {
        return Ok(false);
    }
    let is_standby = one(connection.query("select pg_is_in_recovery()").await?)?;
    Ok(text(&is_standby, 0)? == "f")
}

/// The same with a slot that ends with this connection, for the snapshot alone. The caller has
/// taken `slot` and called [`end_temporary`].
pub(super) async fn create_temporary(
    connection: &mut Connection,
    slot: &str,
) -> Result<(Lsn, String), Error> {
    export(connection, &temporary_name(slot), "TEMPORARY", "").await
}

/// Ends the temporary slot of an earlier runner, which may wait for a long transaction.
pub(super) async fn end_temporary(connection: &mut Connection, slot: &str) -> Result<(), Error> {
    let sql = format!(
        "select pg_terminate_backend(active_pid, 10000) from pg_replication_slots where slot_name = {} and temporary",
        quote_text(&temporary_name(slot))
    );
    connection.query(&sql).await.map(drop)
}

fn temporary_name(slot: &str) -> String {
    format!("{slot}_copy")
}

async fn export(
    connection: &mut Connection,
    slot: &str,
    kind: &str,
    more_options: &str,
) -> Result<(Lsn, String), Error> {
    let name = quote_name(slot);
    let command = format!(
        "CREATE_REPLICATION_SLOT {name} {kind} LOGICAL pgoutput (SNAPSHOT 'export'{more_options})"
    );
    let created = one(connection.query_unlimited(&command).await?)?;
    Ok((number(&created, 1)?, text(&created, 2)?))
}

/// Drops the slot if it exists. A slot that cannot be this source's is left alone.
pub(super) async fn drop_existing(connection: &mut Connection, slot: &str) -> Result<(), Error> {
    let name = quote_text(slot);
    let sql = format!(
        "select plugin is not distinct from 'pgoutput' and database = current_database() from pg_replication_slots where slot_name = {name}"
    );
    match connection.query(&sql).await?.first() {
        None => Ok(()),
        Some(is_ours) if text(is_ours, 0)? == "t" => {
            let sql = format!("select pg_drop_replication_slot({name})");
            connection.query(&sql).await.map(drop)
        }
        Some(_) => Err(Error::SlotTaken {
            slot: slot.to_owned(),
        }),
    }
}

/// Checks that the slot still has all changes after `position`. PostgreSQL would start at a later
/// place without a word.
pub(super) async fn check(
    connection: &mut Connection,
    slot: &str,
    found: &Found,
    position: Position,
) -> Result<(), Error> {
    if found.timeline != position.timeline {
        check_timeline(connection, found.timeline, position).await?;
    }
    // A server that was set back to a copy of its disk has the same system, timeline and slot.
    let end: Lsn = number(&one(connection.query("IDENTIFY_SYSTEM").await?)?, 2)?;
    if end < position.lsn {
        return Err(Error::SetBack {
            end,
            position: position.lsn,
        });
    }
    let sql = format!(
        "select confirmed_flush_lsn, wal_status from pg_replication_slots where slot_name = {}",
        quote_text(slot)
    );
    let slot = slot.to_owned();
    let rows = connection.query(&sql).await?;
    let Some(state) = rows.first() else {
        return Err(Error::SlotGone { slot });
    };
    let status = text(state, 1)?;
    if status == "lost" {
        let reason = "the log that it needs was removed (see max_slot_wal_keep_size)".to_owned();
        return Err(Error::SlotLost { slot, reason });
    }
    let confirmed: Lsn = number(state, 0)?;
    if confirmed > position.lsn {
        Err(Error::SlotAhead {
            slot,
            confirmed,
            position: position.lsn,
        })
    } else {
        Ok(())
    }
}

/// Whether the server's present timeline contains the position on an earlier one.
async fn check_timeline(
    connection: &mut Connection,
    timeline: u32,
    position: Position,
) -> Result<(), Error> {
    let other = Error::OtherTimeline { timeline };
    if timeline < position.timeline {
        return Err(other);
    }
    let command = format!("TIMELINE_HISTORY {timeline}");
    let history = text(&one(connection.query(&command).await?)?, 1)?;
    match end_of_timeline(&history, position.timeline) {
        Some(end) if position.lsn <= end => Ok(()),
        _ => Err(other),
    }
}

/// Where a timeline ends, according to the history file of a later one: lines of a timeline, the
/// position of the switch to the next one, and a reason.
fn end_of_timeline(history: &str, timeline: u32) -> Option<Lsn> {
    history.lines().find_map(|line| {
        let mut words = line.split_whitespace();
        let is_wanted = words.next()?.parse() == Ok(timeline);
        let end = words.next()?.parse().ok()?;
        is_wanted.then_some(end)
    })
}

/// Drops the slot of a source that is no longer needed, so that the upstream server does not keep
/// its log for it. Ends its runner's session if there is one.
///
/// # Errors
/// If the server cannot be reached or does not drop it.
pub fn drop_slot<'a>(
    upstream: &'a Upstream,
    slot: &'a str,
    clock: &'a Arc<dyn Clock>,
) -> BoxFuture<'a, Result<(), Error>> {
    Box::pin(async move {
        let mut connection = Connection::open(upstream, Purpose::Replication, clock).await?;
        take(&mut connection, slot, None).await?;
        end_temporary(&mut connection, slot).await?;
        drop_existing(&mut connection, slot).await
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_history_of_a_timeline_tells_where_earlier_ones_end() {
        let history = "1\t0/3000060\tno recovery target specified\n\n2\t1/5000000\tbefore 2026-12-01 00:00:00+00\n";
        assert_eq!(end_of_timeline(history, 1), Some(Lsn(0x300_0060)));
        assert_eq!(end_of_timeline(history, 2), Some(Lsn(0x1_0500_0000)));
        assert_eq!(end_of_timeline(history, 3), None);
        assert_eq!(end_of_timeline("", 1), None);
    }
}
