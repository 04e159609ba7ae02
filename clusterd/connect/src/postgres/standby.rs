//! Keeps a source from serving as a synchronous standby.
//!
//! With `synchronous_standby_names = '*'` the server may choose any receiver of its log. Commits would
//! then wait for the source, and the source would release commits that no standby has.
//!
//! The server passes over a receiver whose last report has no flushed position. But the slot moves only
//! by that position. So the source reports one and withdraws it in the next message. In between it may
//! count as a standby, so it reports only positions for which no commit waits.
//!
//! A transaction counts as running while it waits for a standby. So no commit waits for a position
//! once all transactions have ended that were running when the log had reached it. Every role can see
//! that, whereas the positions of the standbys need `pg_monitor`.

use std::sync::Arc;

use host::Clock;

use super::Upstream;
use super::inspect::{number, one, text};
use super::wire::{APPLICATION_NAME, Connection, Purpose};
use crate::{Error, Lsn, StatusSender};

/// The receivers of a standby are never synchronous.
const NAMES: &str = "select case when pg_is_in_recovery() then '' else current_setting('synchronous_standby_names') end";
/// The oldest running transaction and the next one, which `age` counts from.
const TRANSACTIONS: &str = "select oldest, oldest::text::bigint + age(oldest::xid) from pg_snapshot_xmin(pg_current_snapshot()) oldest";
/// Writes a commit record that waits for nobody, so that the standbys report their positions again.
const PROMPT_STANDBYS: &str = "select pg_current_xact_id()";

/// The role that `synchronous_standby_names` gives a source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StandbyRole {
    #[default]
    Unlisted,
    /// The server could choose the source in place of a standby.
    Eligible,
    /// The setting names the source, and cannot be satisfied without it.
    Required,
}

impl StandbyRole {
    /// Asks a server.
    ///
    /// # Errors
    /// If it cannot be reached.
    pub async fn at(upstream: &Upstream, clock: &Arc<dyn Clock>) -> Result<StandbyRole, Error> {
        StandbyRole::read(&mut Connection::open(upstream, Purpose::Queries, clock).await?).await
    }

    pub fn warning(self) -> Option<&'static str> {
        match self {
            StandbyRole::Unlisted => None,
            StandbyRole::Eligible => Some(
                "synchronous_standby_names of the upstream server matches this source, which cannot replace a standby: list only the names of the standbys there",
            ),
            StandbyRole::Required => Some(
                "synchronous_standby_names of the upstream server makes every commit wait for this source: list only the names of the standbys there",
            ),
        }
    }

    async fn read(connection: &mut Connection) -> Result<StandbyRole, Error> {
        Ok(StandbyRole::parse(&text(
            &one(connection.query(NAMES).await?)?,
            0,
        )?))
    }

    /// The setting is `names` or `[FIRST | ANY] count (names)`.
    fn parse(setting: &str) -> StandbyRole {
        let counted = setting
            .trim_end()
            .strip_suffix(')')
            .and_then(|rest| rest.split_once('('));
        let (method, names) = counted.unwrap_or(("", setting));
        let needed: usize = method
            .trim_matches(|c: char| !c.is_ascii_digit())
            .parse()
            .unwrap_or(1);
        let (own, others): (Vec<_>, Vec<_>) = names
            .split(',')
            .map(|name| name.trim().trim_matches('"'))
            .partition(|name| name.eq_ignore_ascii_case(APPLICATION_NAME));
        if others.contains(&"*") || !own.is_empty() && others.len() >= needed {
            StandbyRole::Eligible
        } else if own.is_empty() {
            StandbyRole::Unlisted
        } else {
            StandbyRole::Required
        }
    }
}

/// The state that the stream of a source shares with the connection that watches the server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StandbyStatus {
    role: StandbyRole,
    /// No commit up to here waits for a standby.
    released: Lsn,
    /// A later position, and the first transaction that began after the log had reached it.
    awaited: Option<(Lsn, u64)>,
    /// The last position that was reported and withdrawn.
    confirmed: Option<Lsn>,
    /// The server ignores the reports of a standby while it prefers the source.
    may_have_hidden_report: bool,
}

impl StandbyStatus {
    pub fn role(&self) -> StandbyRole {
        self.role
    }

    /// The position that an eligible source should confirm now, if any.
    pub(super) fn next_confirmation(&mut self, committed: Lsn) -> Option<Lsn> {
        let next = Some(committed.min(self.released));
        if self.role != StandbyRole::Eligible || next <= self.confirmed {
            return None;
        }
        (self.confirmed, self.may_have_hidden_report) = (next, true);
        next
    }

    fn observe(&mut self, flushed: Lsn, oldest_running: u64, next_transaction: u64) {
        for sample in [None, Some((flushed, next_transaction))] {
            self.awaited = self.awaited.or(sample);
            if let Some((position, _)) = self.awaited.take_if(|(_, next)| *next <= oldest_running) {
                self.released = position;
            }
        }
    }
}

/// Reads the role for a new stream, which may come from another server than the last one.
pub(super) async fn begin(connection: &mut Connection, status: &StatusSender) -> Result<(), Error> {
    reset(StandbyRole::read(connection).await?, status);
    Ok(())
}

/// Notices another role, and finds out how far an eligible source may confirm.
pub(super) async fn look(connection: &mut Connection, status: &StatusSender) -> Result<(), Error> {
    let role = StandbyRole::read(connection).await?;
    if role != status.borrow().standby.role {
        reset(role, status);
    }
    if role != StandbyRole::Eligible {
        return Ok(());
    }
    let sql = format!(
        "select least(pg_current_wal_flush_lsn(), min(flush_lsn)) from pg_stat_replication
         where sync_priority > 0 and application_name <> '{APPLICATION_NAME}'"
    );
    let flushed = number(&one(connection.query(&sql).await?)?, 0)?;
    let transactions = one(connection.query(TRANSACTIONS).await?)?;
    let (oldest, next) = (number(&transactions, 0)?, number(&transactions, 1)?);
    let mut may_have_hidden_report = false;
    status.send_modify(|status| {
        status.standby.observe(flushed, oldest, next);
        may_have_hidden_report = std::mem::take(&mut status.standby.may_have_hidden_report);
    });
    if may_have_hidden_report && oldest < next {
        connection.query(PROMPT_STANDBYS).await?;
    }
    Ok(())
}

fn reset(role: StandbyRole, status: &StatusSender) {
    status.send_modify(|status| {
        status.standby = StandbyStatus {
            role,
            ..StandbyStatus::default()
        };
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_setting_decides_the_role() {
        for (role, settings) in [
            (StandbyRole::Unlisted, ["", "a, b", "ANY 1 (clusterd2)"]),
            (
                StandbyRole::Eligible,
                ["*", "FIRST 3 (a, \"*\")", "clusterd, a"],
            ),
            (
                StandbyRole::Required,
                ["Clusterd", "2(a,clusterd)", "any 1 (\"clusterd\") "],
            ),
        ] {
            assert_eq!(settings.map(StandbyRole::parse), [role; 3]);
        }
    }

    #[test]
    fn a_position_is_released_when_the_transactions_of_its_time_have_ended() {
        let mut status = StandbyStatus::default();
        for (flushed, oldest, next, released) in [
            (10, 5, 7, 0),
            (20, 6, 9, 0),
            (30, 7, 11, 10),
            (40, 12, 12, 40),
        ] {
            status.observe(Lsn(flushed), oldest, next);
            assert_eq!(status.released, Lsn(released));
        }
    }
}
