//! Finds the errors that materialized views and indexes hold.
//!
//! An error flows through dataflows without its origin, and every read of an arrangement returns
//! it. So the holders are found by reading one row of each candidate.

use super::Adapter;
use crate::statement::output::RESULT_BYTES_MAX;
use catalog::{Catalog, Item, ItemKind, Plan};
use futures::future::join_all;
use node::lead::PeekRequest;
use plan::lir::ExportKind;
use plan::{Dataflow, Mfp};
use repr::error::Result;
use repr::{GlobalId, SqlError, SqlState, Timestamp};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// A view that is being built, or has no replica, does not answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// Waits until a dataflow is complete at `ts`, and returns its error.
pub async fn probe(
    adapter: &Adapter,
    catalog: &Catalog,
    dataflow: GlobalId,
    plan: &Plan,
    ts: Timestamp,
) -> Result<()> {
    let stored =
        Dataflow::from_bytes(&plan.bytes).map_err(|e| SqlError::internal(e.to_string()))?;
    let Some(ExportKind::Index { types, .. }) = stored.exports.first().map(|of| &of.kind) else {
        return Err(SqlError::internal("a stored plan without an arrangement"));
    };
    let request = PeekRequest {
        export: dataflow,
        plan_hash: plan.hash,
        keys: None,
        ts,
        mfp: Arc::new(Mfp::identity(types.len())),
        limit: Some(1),
        query: None,
        bytes_max: RESULT_BYTES_MAX,
        catalog_version: catalog.version,
        relaxed: false,
    };
    adapter
        .clusters()
        .peek(plan.cluster, request)
        .await
        .map(drop)
}

/// The items that answer with the error of a row.
pub async fn held_errors<'c>(
    adapter: &Adapter,
    catalog: &Catalog,
    items: Vec<&'c Arc<Item>>,
    ts: Timestamp,
) -> Vec<(&'c Item, SqlError)> {
    let mut probes = vec![];
    for item in items {
        probes.push(async move {
            let read = probe(
                adapter,
                catalog,
                catalog.dataflow_of(item.id),
                item.plan()?,
                ts,
            );
            tokio::select! {
                biased;
                read = read => Some((&**item, read.err().filter(is_of_a_row)?)),
                () = adapter.host().clock.sleep(ANSWER_WITHIN) => None,
            }
        });
    }
    join_all(probes).await.into_iter().flatten().collect()
}

/// Names the view in which the error of a statement arises, if there is one among the objects that
/// it has `read` and their inputs.
pub async fn with_view_name(
    error: SqlError,
    adapter: &Adapter,
    catalog: &Catalog,
    read: BTreeSet<GlobalId>,
    ts: Timestamp,
) -> SqlError {
    if !is_of_a_row(&error) {
        return error;
    }
    let mut holders = held_errors(adapter, catalog, catalog.with_inputs(read), ts).await;
    holders.retain(|(_, held)| *held == error);
    // A view has more inputs than each of the views that it reads.
    let first = holders
        .iter()
        .min_by_key(|(item, _)| catalog.with_inputs([item.id].into()).len());
    let Some((item, _)) = first else { return error };
    let place = match &item.kind {
        ItemKind::Index(index) => format!(
            "index \"{}\" on \"{}\"",
            item.name,
            catalog.item(index.on).map_or("", |on| &on.name)
        ),
        _ => format!("materialized view \"{}\"", item.name),
    };
    let lines: Vec<String> = error.context.clone().into_iter().chain([place]).collect();
    error.with_context(lines.join("\n"))
}

fn is_of_a_row(error: &SqlError) -> bool {
    error.may_be_of_a_row() || error.sqlstate == SqlState::INTERNAL_ERROR
}
