//! The snapshot at which a session plans and reads.

use crate::transaction::refresh::refresh_if_read_committed;
use crate::transaction::speculation;
use fault_injection::Bug;
use repr::error::Result;
use repr::{Notice, SqlError, SqlState};
use session::Attempt;
use session::adapter::Adapter;
use session::adapter::read_point::{ReadPoint, confirmed_state, latest_state};
use session::context::Context;
use session::messages::Messages;
use session::rights::confirm_rights;
use session::settings::StaleReads;
use session::statement::access::needs_read_point;
use session::statement::repeatability::is_query_or_write;
use session::transaction::{Transaction, TransactionBlock};
use std::sync::Arc;
use std::time::Duration;
use syntax::ast::Statement;

/// How long a stale read waits for this node to apply the session's own last commit.
const OWN_COMMITS_WITHIN: Duration = Duration::from_secs(2);

/// As [`statement_read_point`], but an earlier confirmation of the same request is enough.
pub async fn request_read_point(attempt: &mut Attempt<'_>) -> Result<ReadPoint> {
    if attempt.txn.snapshot().read_point().is_none()
        && !attempt.txn.current().is_in_round()
        && let Some(point) = shared_read_point(attempt)
    {
        fix_read_point(attempt, point);
    }
    statement_read_point(attempt).await
}

/// This node's state, if a quorum has confirmed it since the request arrived.
pub(super) fn shared_read_point(attempt: &Attempt<'_>) -> Option<ReadPoint> {
    let now = || attempt.adapter.host().clock.now();
    let point = (attempt.request().is_confirmed(now)).then(|| confirmed_state(attempt.adapter));
    point.filter(|point| point.ts >= attempt.last_commit())
}

/// Resolves when this node has applied all that was acknowledged before the request. Returns false
/// if it has no majority, and the session would rather read stale data than fail.
pub(super) fn confirmation(attempt: &Attempt<'_>) -> impl Future<Output = Result<bool>> + use<> {
    let (adapter, is_shared) = (
        Arc::clone(attempt.adapter),
        shared_read_point(attempt).is_some(),
    );
    let has_fallback = attempt.context.settings.stale_reads() == StaleReads::WithoutMajority;
    async move {
        match (is_shared, has_fallback) {
            (true, _) => Ok(true),
            (false, true) => Ok(adapter.read_points().join_unless_cut_off().await?.is_some()),
            (false, false) => adapter.read_points().join().await.map(|_| true),
        }
    }
}

/// The transaction's read point, which the first statement requests.
pub async fn statement_read_point(attempt: &mut Attempt<'_>) -> Result<ReadPoint> {
    if let Some(point) = attempt.txn.snapshot().read_point() {
        return Ok(point.clone());
    }
    // The other statements of a round may not accept a stale read.
    let mut point = if attempt.txn.current().is_in_round() {
        attempt.adapter.read_points().join().await?
    } else {
        noted_point(attempt).await?
    };
    if !point.is_confirmed() {
        own_commits(attempt).await?;
        confirm_rights(attempt).await?;
        let is_stale = attempt.context.settings.stale_reads() == StaleReads::Always;
        point = if attempt.txn.current().is_behind() && is_stale {
            recent_state(attempt.adapter).await
        } else {
            latest_state(attempt.adapter)
        };
    }
    fix_read_point(attempt, point.clone());
    Ok(point)
}

/// A [`new_point`] whose confirmation the rest of the request can share.
async fn noted_point(attempt: &mut Attempt<'_>) -> Result<ReadPoint> {
    let point = new_point(attempt.adapter, attempt.context, attempt.messages).await?;
    if point.is_confirmed() {
        let adapter = attempt.adapter;
        attempt.request_mut().note_confirmed(adapter);
    }
    Ok(point)
}

/// A new read point, or this node's latest state where the isolation level allows that.
pub async fn new_point(
    adapter: &Adapter,
    context: &Context,
    messages: &mut Messages,
) -> Result<ReadPoint> {
    match context.settings.stale_reads() {
        StaleReads::Never => adapter.read_points().join().await,
        StaleReads::WithoutMajority => {
            let point = Box::pin(adapter.read_points().join_unless_cut_off()).await?;
            Ok(point.unwrap_or_else(|| {
                messages.notice_once(stale_read_warning());
                latest_state(adapter)
            }))
        }
        StaleReads::Always => Ok(latest_state(adapter)),
    }
}

fn stale_read_warning() -> Notice {
    let message =
        "this node cannot reach a majority of the voters, so the transaction may read stale data";
    let detail =
        "It reads this node's state, which may lack writes that other nodes have acknowledged.";
    let hint = "SET clusterd.stale_read_fallback = off to get an error instead.";
    Notice {
        detail: Some(detail.to_owned()),
        hint: Some(hint.to_owned()),
        ..Notice::warning(SqlState::WARNING, message)
    }
}

/// Used when this node lags so far behind that the CLUSTERs have compacted its latest state.
/// Catches up with ENV's leader if that can be reached.
async fn recent_state(adapter: &Adapter) -> ReadPoint {
    let joined = adapter.read_points().join().await;
    joined.unwrap_or_else(|_| latest_state(adapter))
}

/// Waits for this node to apply the session's last commit, so that the session sees its own
/// writes. A node that is cut off may never apply it.
async fn own_commits(attempt: &Attempt<'_>) -> Result<()> {
    let env = attempt.adapter.env();
    let host = attempt.adapter.host();
    tokio::select! {
        biased;
        heard = env.wait_for_time(attempt.last_commit()) => heard,
        () = host.clock.sleep(env.with_round_trips(OWN_COMMITS_WITHIN)) => Err(SqlError::new(
            SqlState::CANNOT_CONNECT_NOW,
            "this node has not applied the session's last write yet",
        )
        .with_hint("Try again, or reconnect to read this node's data.")),
    }
}

/// The read point at which a statement is planned.
pub(crate) async fn planning_point(
    attempt: &mut Attempt<'_>,
    statement: &Statement,
) -> Result<ReadPoint> {
    if needs_read_point(statement) {
        refresh_if_read_committed(attempt).await?;
    }
    match attempt.txn.snapshot().read_point() {
        Some(point) => Ok(point.clone()),
        None if !needs_read_point(statement) || Bug::PlansWithStaleCatalog.is_active() => {
            Ok(latest_state(attempt.adapter))
        }
        None if is_query_or_write(statement) => query_planning_point(attempt).await,
        None => barrier_point(attempt).await,
    }
}

/// The same for a query, in a transaction that has no read point yet.
pub(crate) async fn query_planning_point(attempt: &mut Attempt<'_>) -> Result<ReadPoint> {
    match speculation::assumed_state(attempt) {
        Some(point) => Ok(point),
        None => barrier_point(attempt).await,
    }
}

/// A read point requested after the statement arrived, for planning: that of the transaction,
/// or a new one that is not kept.
pub async fn barrier_point(attempt: &mut Attempt<'_>) -> Result<ReadPoint> {
    match attempt.txn.snapshot().read_point() {
        Some(point) => Ok(point.clone()),
        None if attempt.txn.status().block() == TransactionBlock::Explicit => {
            request_read_point(attempt).await
        }
        None => match shared_read_point(attempt) {
            Some(point) => Ok(point),
            None => noted_point(attempt).await,
        },
    }
}

/// The transaction's read point. If there is none, the latest state of this node.
pub fn known_point(adapter: &Adapter, txn: &Transaction) -> ReadPoint {
    match txn.snapshot().read_point() {
        Some(point) => point.clone(),
        None => latest_state(adapter),
    }
}

pub fn local_read_point(attempt: &mut Attempt<'_>) -> ReadPoint {
    let point = latest_state(attempt.adapter);
    fix_read_point(attempt, point.clone());
    point
}

pub fn fix_read_point(attempt: &mut Attempt<'_>, point: ReadPoint) {
    if attempt.txn.status().is_block() {
        attempt
            .adapter
            .leases()
            .open(attempt.key().number, point.ts);
        attempt
            .txn
            .status_mut()
            .set_read_committed(attempt.context.settings.read_committed());
    }
    attempt.txn.snapshot_mut().set_read_point(point);
}
