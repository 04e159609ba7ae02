//! The migrations that a source makes by itself.
//!
//! Any change of the catalog conflicts with one, and applications create temporary tables all the time.
//! So further attempts are short: they do not ask the upstream again, and the node's other DDL waits.

use super::migration::Refusals;
use super::{UpstreamCatalog, ingest};
use crate::commit_alone;
use catalog::Item;
use executor::transaction::snapshot::statement_read_point;
use host::BoxFuture;
use planner::statement::{IngestPlan, WantedTables};
use repr::GlobalId;
use repr::error::Result;
use session::Attempt;
use session::adapter::fair::{ContentionKey, QueueWaitOutcome};
use session::transaction::failure::Failure;

/// After so many conflicts the source shows the error, and begins again.
const ATTEMPTS_MAX: usize = 100;

/// The result of [`follow_upstream`].
pub enum MigrationOutcome {
    /// The source has another version now.
    Changed,
    /// There is nothing to do, but for these tables, which cannot follow.
    Unchanged(Refusals),
}

/// Commits the changes that a source needs after the migrations of its upstream, if it still has
/// this version. The `reported` tables either change or are refused.
pub fn follow_upstream<'a>(
    attempt: &'a mut Attempt<'_>,
    source: GlobalId,
    version: u64,
    reported: Vec<GlobalId>,
) -> BoxFuture<'a, Result<MigrationOutcome>> {
    Box::pin(async move {
        let mut upstream = UpstreamCatalog::default();
        for _ in 0..ATTEMPTS_MAX {
            let point = statement_read_point(attempt).await?;
            let catalog = point.state.catalog();
            let Some(source) = catalog
                .item(source)
                .filter(|source| source.version == version)
            else {
                return Ok(MigrationOutcome::Changed);
            };
            let tables = WantedTables::Changed(reported.clone());
            let plan = IngestPlan::of("ALTER SOURCE", catalog, Item::clone(source), tables);
            let refusals = ingest(attempt, &plan, &point, &mut upstream).await?;
            if attempt.txn.catalog_changes().ops().is_empty() {
                return Ok(MigrationOutcome::Unchanged(refusals));
            }
            if commit_alone(attempt, vec![])
                .await
                .map_err(Failure::into_error)?
            {
                return Ok(MigrationOutcome::Changed);
            }
            attempt.messages.forget_notices(0);
            attempt.reset_transaction(attempt.txn.status().block());
            attempt.held_locks_mut().set_turn(None);
            if let QueueWaitOutcome::First(turn) =
                attempt.adapter.queue(ContentionKey::CATALOG, false).await
            {
                attempt.held_locks_mut().set_turn(Some(turn));
            }
        }
        Err(Failure::CatalogMoved.into_error())
    })
}
