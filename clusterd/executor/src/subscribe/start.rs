//! The initial rows of a subscription. If they are stored somewhere, they are read there, and the
//! dataflow only sends the changes. Rows of a table are read as fast as the client takes them. Rows
//! of a view are the result of a peek, as in a SELECT.

use crate::query::with_object_names;
use catalog::Catalog;
use node::lead::PeekRequest;
use optimizer::optimize::DataflowExec;
use plan::lir::Node;
use plan::mir::Id;
use plan::scalar::EvalCtx;
use plan::{Dataflow, Mfp};
use repr::{ClusterId, GlobalId, ShardId, Timestamp};
use session::adapter::Adapter;
use session::statement::output::RESULT_BYTES_MAX;
use session::statement::scan::TableScan;
use session::statement::subscription::{PendingPeek, Start};
use state::State;
use std::sync::Arc;
use tokio::sync::oneshot;

/// Where the rows of a dataflow are stored, if it only filters and projects them one by one, and
/// how it does that.
#[derive(Clone, Debug, PartialEq)]
pub enum StoredRows {
    Table(ShardId, Mfp),
    /// In the arrangement of this object.
    View(GlobalId, Mfp),
}

impl StoredRows {
    /// Returns `None` if the dataflow does more than that, or if different rows could become equal:
    /// then their counts would have to be added up.
    pub fn find(exec: &DataflowExec) -> Option<StoredRows> {
        let kept = passed_on(&exec.dataflow)?;
        let (StoredRows::Table(_, mfp) | StoredRows::View(_, mfp)) = &kept;
        // If no column is dropped, different rows stay different.
        let apart = (0..mfp.input_arity).all(|column| mfp.projection.contains(&column));
        (apart || !exec.unique_keys.is_empty()).then_some(kept)
    }

    /// Begins to read the rows at `ts`. Returns `None` if they have been compacted: the dataflow
    /// will report the error.
    pub fn read(
        self,
        state: &State,
        adapter: &Adapter,
        cluster: ClusterId,
        ts: Timestamp,
    ) -> Option<Start> {
        match self {
            StoredRows::Table(shard, mfp) => {
                let scan = TableScan::new(state, shard, ts, mfp, EvalCtx::default()).ok()?;
                Some(Start::Scanned(Box::new(scan)))
            }
            StoredRows::View(export, mut mfp) => {
                mfp.fix_time(ts);
                let catalog = Arc::clone(state.catalog());
                let request = peek(&catalog, export, mfp, ts)?;
                let clusters = Arc::clone(&adapter.clusters);
                let (done, rows) = oneshot::channel();
                let read = async move {
                    let rows = clusters.peek(cluster, request).await;
                    // Fails if the subscription has ended.
                    let _ = done.send(rows.map_err(|error| with_object_names(error, &catalog)));
                };
                let spawn = &adapter.host.spawn;
                let task = spawn.spawn("subscribe-start", Box::pin(read));
                Some(Start::Asked(PendingPeek { rows, task }))
            }
        }
    }
}

fn peek(catalog: &Catalog, export: GlobalId, mfp: Mfp, ts: Timestamp) -> Option<PeekRequest> {
    Some(PeekRequest {
        export: catalog.dataflow_of(export),
        plan_hash: catalog.item(export)?.plan()?.hash,
        keys: None,
        ts,
        mfp: Arc::new(mfp),
        limit: None,
        query: None,
        bytes_max: RESULT_BYTES_MAX,
        catalog_version: catalog.version,
        relaxed: false,
    })
}

fn passed_on(dataflow: &Dataflow) -> Option<StoredRows> {
    let [(_, node)] = &dataflow.objects[..] else {
        return None;
    };
    let mut sources = dataflow.sources.iter();
    let mut indexes = dataflow.indexes.iter();
    match (
        sources.next(),
        sources.next(),
        indexes.next(),
        indexes.next(),
    ) {
        (Some((table, source)), None, None, None) => {
            let is_it = |node: &Node| {
                *node
                    == Node::Get {
                        id: Id::Global(*table),
                    }
            };
            let mfp = source.mfp.clone();
            match node {
                node if is_it(node) => Some(StoredRows::Table(source.shard, mfp)),
                Node::Mfp { input, mfp: next } if is_it(input) => {
                    Some(StoredRows::Table(source.shard, mfp.compose(next.clone())))
                }
                _ => None,
            }
        }
        (None, None, Some((export, _)), None) => match node {
            Node::GetArrangement {
                lookup: None, mfp, ..
            } => Some(StoredRows::View(*export, mfp.clone())),
            _ => None,
        },
        _ => None,
    }
}
