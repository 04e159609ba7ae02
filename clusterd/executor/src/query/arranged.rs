//! The arrangements that a query reads.
//!
//! Before the query runs, it takes a snapshot of each arrangement that a replica on this node has.
//! The executor reads those on its own thread, like tables.
//!
//! An arrangement on another node answers parts of the query instead. The executor cannot wait, so
//! it notes each part whose answer it lacks, and gives up. The session fetches the answers, all at
//! once, and runs the query again. Every run reads at the same timestamp and asks the same questions,
//! so it gets one step further.

use super::{Rows, answer_bytes_max};
use batch_executor::RemoteQuery;
use catalog::Catalog;
use futures::future::join_all;
use node::lead::{PeekRequest, Snapshot};
use optimizer::optimize::{Arrangement, QueryInputs};
use plan::lir::nests_within_limit;
use plan::memory::Pool;
use plan::memory::Reservation;
use plan::{Mfp, Mir};
use protocol::monitoring::Wait;
use repr::error::Result;
use repr::format::FormatCtx;
use repr::{ClusterId, Feature, GlobalId, Row, SqlError, Timestamp};
use session::Attempt;
use session::activity::Activity;
use session::adapter::Adapter;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub(super) enum Location {
    Local(Snapshot),
    Remote,
}

/// The failure of a read in a CLUSTER.
pub(super) struct ArrangementError {
    pub arrangement: Arrangement,
    pub error: SqlError,
}

type Answers = Vec<(RemoteQuery, Arc<Rows>)>;

#[derive(Default)]
pub(super) struct ArrangedInputs {
    /// By export. An arrangement that cannot be read is missing.
    locations: BTreeMap<GlobalId, Location>,
    answers: Answers,
    answer_bytes: usize,
    reservation: Option<Reservation>,
    /// The queries that the last run has noted.
    pending: Mutex<Vec<(Arrangement, RemoteQuery)>>,
}

/// The parts of a session that reads of arrangements need.
#[derive(Clone, Copy)]
pub(super) struct PeekContext<'a> {
    pub adapter: &'a Adapter,
    pub memory: &'a Arc<Pool>,
    pub format: &'a FormatCtx,
    pub is_relaxed: bool,
    /// Shows what a statement waits for.
    pub activity: Option<&'a Arc<Activity>>,
}

impl<'a> PeekContext<'a> {
    pub fn of(attempt: &'a Attempt<'_>) -> Self {
        PeekContext {
            adapter: attempt.adapter,
            memory: attempt.memory,
            format: &attempt.context.eval.format,
            is_relaxed: attempt.context.settings.relaxed_reads(),
            activity: Some(attempt.activity()),
        }
    }
}

/// A request for all rows of an arrangement, after a block.
pub(super) fn peek_request(
    context: PeekContext<'_>,
    catalog: &Catalog,
    export: GlobalId,
    ts: Timestamp,
    mfp: Arc<Mfp>,
) -> PeekRequest {
    let plan = catalog.item(export).and_then(|item| item.plan());
    PeekRequest {
        export: catalog.dataflow_of(export),
        plan_hash: plan.map_or(0, |plan| plan.hash),
        keys: None,
        ts,
        mfp,
        limit: None,
        query: None,
        bytes_max: answer_bytes_max(context.memory),
        catalog_version: catalog.version,
        relaxed: context.is_relaxed,
    }
}

impl ArrangedInputs {
    /// Waits until the local arrangements are complete at `ts`.
    ///
    /// # Errors
    /// If no arrangement of a view can be read. So a view's error reaches the query even if the query
    /// reads none of its rows.
    pub async fn open(
        context: PeekContext<'_>,
        inputs: &QueryInputs,
        catalog: &Catalog,
        ts: Timestamp,
    ) -> Result<ArrangedInputs, ArrangementError> {
        let all = || inputs.values().flat_map(|input| &input.arrangements);
        let mut opened = ArrangedInputs::default();
        let Some(first) = all().next() else {
            return Ok(opened);
        };
        let _waiting = context
            .activity
            .map(|of| of.waiting(Wait::Peek(first.export)));
        let (clusters, unused) = (context.adapter.clusters(), Arc::new(Mfp::identity(0)));
        let take = |of: &Arrangement| {
            let request = peek_request(context, catalog, of.export, ts, Arc::clone(&unused));
            let cluster = of.cluster;
            async move { clusters.snapshot(cluster, &request).await }
        };
        let taken: Vec<_> = all().map(take).collect();
        let mut taken = join_all(taken).await.into_iter();
        for input in inputs.values() {
            let (mut failure, mut is_readable) = (None, input.stored.is_some());
            for (arrangement, snapshot) in input.arrangements.iter().zip(&mut taken) {
                match snapshot {
                    Ok(snapshot) => {
                        let location = snapshot.map_or(Location::Remote, Location::Local);
                        opened.locations.insert(arrangement.export, location);
                        is_readable = true;
                    }
                    Err(error) => {
                        let arrangement = arrangement.clone();
                        failure.get_or_insert(ArrangementError { arrangement, error });
                    }
                }
            }
            if let Some(failure) = failure.filter(|_| !is_readable) {
                return Err(failure);
            }
        }
        Ok(opened)
    }

    /// Waits until it is known whether this node can read the arrangement at `ts`.
    pub async fn is_local(
        context: PeekContext<'_>,
        (export, cluster): (GlobalId, ClusterId),
        catalog: &Catalog,
        ts: Timestamp,
    ) -> bool {
        let request = peek_request(context, catalog, export, ts, Arc::new(Mfp::identity(0)));
        let snapshot = context.adapter.clusters().snapshot(cluster, &request).await;
        // The view's error is known at once, too.
        !matches!(snapshot, Ok(None))
    }

    /// Takes all arrangements to be on other nodes, without asking.
    pub fn unopened(inputs: &QueryInputs) -> ArrangedInputs {
        let all = inputs.values().flat_map(|input| &input.arrangements);
        ArrangedInputs {
            locations: all.map(|of| (of.export, Location::Remote)).collect(),
            ..ArrangedInputs::default()
        }
    }

    /// The memory of the snapshots; `None` if an arrangement is on another node.
    pub fn snapshot_bytes(&self) -> Option<usize> {
        let bytes = |location: &Location| match location {
            Location::Local(snapshot) => Some(snapshot.heap_bytes()),
            Location::Remote => None,
        };
        self.locations.values().map(bytes).sum()
    }

    pub fn location(&self, export: GlobalId) -> Option<&Location> {
        self.locations.get(&export)
    }

    /// The answer to a query of an arrangement.
    ///
    /// # Errors
    /// If it has not been fetched. The query is then noted.
    pub fn answer(&self, arrangement: &Arrangement, query: RemoteQuery) -> Result<Arc<Rows>> {
        if let Some((_, rows)) = self.answers.iter().find(|(known, _)| *known == query) {
            return Ok(Arc::clone(rows));
        }
        self.ask(arrangement, query);
        Err(SqlError::internal("rows of another node are missing"))
    }

    fn ask(&self, arrangement: &Arrangement, query: RemoteQuery) {
        let mut pending = self.pending();
        if pending.iter().all(|(_, known)| *known != query) {
            pending.push((arrangement.clone(), query));
        }
    }

    fn pending(&self) -> MutexGuard<'_, Vec<(Arrangement, RemoteQuery)>> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn has_pending(&self) -> bool {
        !self.pending().is_empty()
    }

    /// Notes a query without rows for each remote view that the run has not asked. Its answer has
    /// the view's error, if there is one.
    pub fn ask_unread(&self, inputs: &QueryInputs, mir: &Mir) {
        mir.visit(&mut |get| {
            let Mir::Get {
                id: plan::mir::Id::Global(id),
                ..
            } = get
            else {
                return;
            };
            let Some(input) = inputs.get(id).filter(|input| input.stored.is_none()) else {
                return;
            };
            let location = |of: &Arrangement| self.location(of.export);
            let mut all = input.arrangements.iter();
            let is_checked = all.any(|of| matches!(location(of), Some(Location::Local(_))))
                || self.answers.iter().any(|(query, _)| query.id == *id);
            let remote = input.arrangements.iter().find(|of| location(of).is_some());
            if let Some(arrangement) = remote.filter(|_| !is_checked) {
                let plan = Mfp::identity(get.arity()).project([]).into_mir(get.clone());
                let (id, index, rows) = (*id, 0, Some(1));
                let query = RemoteQuery {
                    id,
                    index,
                    plan,
                    rows,
                };
                self.ask(arrangement, query);
            }
        });
    }

    /// Fetches the answers that the last run has lacked.
    pub async fn fetch(
        &mut self,
        context: PeekContext<'_>,
        catalog: &Catalog,
        ts: Timestamp,
    ) -> Result<(), ArrangementError> {
        let pending = std::mem::take(&mut *self.pending());
        let Some((first, _)) = pending.first() else {
            return Ok(());
        };
        let _waiting = context
            .activity
            .map(|of| of.waiting(Wait::Peek(first.export)));
        context.adapter.metrics().fetch_rounds.inc();
        let fetch = |(of, query): &(Arrangement, RemoteQuery)| {
            let (request, cluster) = (remote_request(context, catalog, of, query, ts), of.cluster);
            let clusters = context.adapter.clusters();
            async move { clusters.peek(cluster, request?).await }
        };
        let fetched: Vec<_> = pending.iter().map(fetch).collect();
        for ((arrangement, query), rows) in pending.into_iter().zip(join_all(fetched).await) {
            let held = rows.and_then(|rows| {
                let bytes = |(row, _): &(Row, _)| row.heap_bytes() + size_of::<(Row, i64)>();
                self.answer_bytes += rows.iter().map(bytes).sum::<usize>();
                context
                    .memory
                    .hold(&mut self.reservation, self.answer_bytes)?;
                Ok(rows)
            });
            match held {
                Ok(rows) => self.answers.push((query, Arc::new(rows))),
                Err(error) => return Err(ArrangementError { arrangement, error }),
            }
        }
        Ok(())
    }
}

fn remote_request(
    context: PeekContext<'_>,
    catalog: &Catalog,
    arrangement: &Arrangement,
    query: &RemoteQuery,
    ts: Timestamp,
) -> Result<PeekRequest> {
    // Other nodes know no session.
    let (mut plan, settings) = (query.plan.clone(), context.format);
    plan.visit_mut_post(&mut |node| {
        planner::mir::visit_scalars_mut(node, &mut |e| e.bind_settings(settings));
    });
    let request = |mfp| peek_request(context, catalog, arrangement.export, ts, Arc::new(mfp));
    let request = if catalog.level.has(Feature::PeekQueries) {
        PeekRequest {
            query: Some(Arc::new(plan)),
            ..request(Mfp::identity(0))
        }
    } else if let Mir::TopK { input, .. } = &plan {
        request(Mfp::extract_from(input).0)
    } else {
        request(Mfp::extract_from(&plan).0)
    };
    if !nests_within_limit(&(request.query.clone(), Arc::clone(&request.mfp))) {
        return Err(SqlError::too_complex());
    }
    Ok(PeekRequest {
        limit: query.rows,
        ..request
    })
}
