//! Answers [requests for recency](crate::recency).

use std::convert::Infallible;
use std::sync::Arc;

use host::Clock;

use super::Upstream;
use super::inspect::{number, one, text};
use super::wire::{Connection, Purpose};
use crate::recency::{RecencyRound, until};
use crate::{Error, Lsn, StatusSender};

const MAY_EMIT: &str = "set synchronous_commit = local;
    select bool_and(has_function_privilege(oid, 'execute')) from pg_proc where proname = 'pg_logical_emit_message'";
/// A commit with `synchronous_commit = off` is acknowledged before it is flushed, and the server
/// sends only the flushed part of its log. An empty message makes it flush the rest at once.
const FLUSH: &str = "when pg_current_wal_insert_lsn() > pg_current_wal_flush_lsn()
    then pg_logical_emit_message(true, 'clusterd', '')";

pub(super) async fn serve(
    upstream: &Upstream,
    status: &StatusSender,
    clock: &Arc<dyn Clock>,
) -> Infallible {
    let mut kept = None;
    loop {
        let round = RecencyRound::next(status).await;
        let catch_up = async {
            let (mut connection, question) = match kept.take() {
                Some(kept) => kept,
                None => connect(upstream, clock).await?,
            };
            let end: Lsn = number(&one(connection.query(&question).await?)?, 0)?;
            kept = Some((connection, question));
            until(status, |status| status.applied >= end).await;
            Ok::<_, Error>(())
        };
        round.finish(catch_up.await, &**clock).await;
    }
}

/// A connection, and the query for a position behind all acknowledged commits.
async fn connect(
    upstream: &Upstream,
    clock: &Arc<dyn Clock>,
) -> Result<(Connection, String), Error> {
    let mut connection = Connection::open(upstream, Purpose::Queries, clock).await?;
    let flush = if text(&one(connection.query(MAY_EMIT).await?)?, 0)? == "t" {
        FLUSH
    } else {
        ""
    };
    let question = format!(
        "select case when pg_is_in_recovery() then pg_last_wal_replay_lsn() {flush} else pg_current_wal_flush_lsn() end"
    );
    Ok((connection, question))
}
