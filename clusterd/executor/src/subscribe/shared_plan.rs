//! The plan of a subscription that follows streams. Subscribers with any parameters can share it.

use super::definition::{Definition, Interval};
use super::query::Query;
use super::small_delta::SmallDelta;
use super::subscriber::Subscriber;
use super::summary::Summary;
use crate::prepare::compile::ViewDefinitions;
use crate::query::failed_views::{failed_views, is_of_expression, selects_rows};
use batch_executor::TimeWindow;
use catalog::{Catalog, Item};
use optimizer::optimize::{
    CatalogOracle, Execution, QueryInputs, SelectOptions, SelectPath, optimize_interpreted,
    row_by_row,
};
use parking_lot::Mutex;
use plan::mir::Id;
use plan::scalar::EvalCtx;
use plan::{Mfp, Mir};
use planner::mir::time::reads_time;
use planner::mir::{bind_settings, visit_scalars};
use repr::error::Result;
use repr::{ClusterId, GlobalId, ShardId, SqlError, Timestamp};
use session::adapter::Adapter;
use session::adapter::subscriptions::{Digest, Stream, digest};
use state::State;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

pub(super) struct SharedPlan {
    pub definition: Definition,
    /// Optimized for the batch executor.
    pub mir: Arc<Mir>,
    pub indexes: QueryInputs,
    pub ctx: EvalCtx,
    pub inputs: Vec<Input>,
    /// If set, deltas give the changes of its input, and not those of the result.
    pub summary: Option<Summary>,
    /// Set if only a dataflow can tell the changes of the query.
    pub needs_dataflow: Option<&'static str>,
    /// The first time at which the inputs have the definitions of the plan.
    pub since: Timestamp,
    /// Plans with equal digests have equal rows.
    pub digest: Digest,
    /// The objects that the query reads, also through views, with their indexes.
    items: Vec<Arc<Item>>,
    /// The last version of the catalog in which these were unchanged.
    current_at: AtomicU64,
    execution: Execution,
    /// The last result of [`SharedPlan::without`], with its argument.
    detour: Mutex<Option<(BTreeSet<GlobalId>, Arc<SharedPlan>)>>,
}

/// A relation whose stream the subscribers watch.
pub(super) struct Input {
    pub id: GlobalId,
    /// Set if the query over changes of this relation gives the changes of the result: the other
    /// relations, which such a run reads.
    pub delta: Option<QueryInputs>,
    pub small_delta: Option<SmallDelta>,
    get: Mir,
    /// The table, or the object whose arrangement the stream reads.
    source: GlobalId,
    cluster: ClusterId,
    stream_key: Digest,
}

impl SharedPlan {
    /// `None` if the batch executor cannot run the query without a session. `state` has the
    /// definition's catalog.
    pub fn new(
        definition: Definition,
        execution: Execution,
        adapter: &Adapter,
        state: &State,
    ) -> Result<Option<SharedPlan>> {
        let Some((mut mir, mut indexes)) = optimize(&definition, adapter)? else {
            return Ok(None);
        };
        bind_settings(&mut mir, &definition.format);
        // A run would have to wait for the arrangements of a table, whose rows are on this node
        // anyway.
        indexes
            .values_mut()
            .filter(|of| of.stored.is_some())
            .for_each(|of| of.arrangements.clear());
        let catalog = &definition.catalog;
        // The changed rows of a delta would not be tested for changes over time.
        let allows_deltas = execution != Execution::Interpreter && !reads_time(&mir);
        // Plans with equal digests share their kept rows, so the summary must not depend on the execution.
        let summary = Summary::of(&mir).filter(|_| !reads_time(&mir));
        let summary = summary.filter(|of| indexes.keys().any(|id| is_linear(of.input(), *id)));
        let linear = summary.as_ref().map_or(&mir, |of| of.input());
        let input = |id: &GlobalId| Input::new(*id, linear, &indexes, &definition, allows_deltas);
        let Some(inputs) = indexes.keys().map(input).collect::<Option<Vec<_>>>() else {
            return Ok(None);
        };
        let created = inputs
            .iter()
            .filter_map(|input| Some(catalog.item(input.source)?.plan()?.as_of));
        let filled = indexes
            .values()
            .filter_map(|of| Some(state.shard(of.stored.as_ref()?.shard)?.layout().filled()));
        let needs_dataflow = [
            (
                execution == Execution::Dataflow,
                "clusterd.execution is 'dataflow'",
            ),
            (
                reads_time(&mir) && !only_compares_time(&mir),
                "its rows depend on the time",
            ),
            (mir.is_recursive(), "it is recursive"),
        ];
        let items = items_of(&definition, catalog);
        Ok(Some(SharedPlan {
            needs_dataflow: needs_dataflow
                .into_iter()
                .find_map(|(applies, reason)| applies.then_some(reason)),
            since: created.chain(filled).max().unwrap_or(0),
            digest: digest(&(
                &mir,
                definition.cluster,
                Vec::from_iter(items.iter().map(|item| version_of(item))),
            )),
            current_at: catalog.version.into(),
            execution,
            detour: Mutex::default(),
            ctx: EvalCtx::new(definition.format),
            mir: Arc::new(mir),
            indexes,
            inputs,
            summary,
            items,
            definition,
        }))
    }

    /// A plan that does not read the views with this error, if there can be one. `may_be_gone`: the views
    /// may have recovered since.
    pub async fn around_error(
        &self,
        subscriber: &Subscriber,
        error: &SqlError,
        may_be_gone: bool,
    ) -> Option<Arc<SharedPlan>> {
        if !is_of_expression(error) {
            return None;
        }
        let adapter = subscriber.adapter();
        let read = self.items.iter().map(|item| item.id).collect();
        let now = adapter.env().storage().view().last_ts();
        let mut failed = failed_views(adapter, &self.definition.catalog, read, now).await;
        if failed.is_subset(&self.definition.failed_views) && may_be_gone {
            failed = self.maintained();
        }
        failed.extend(&self.definition.failed_views);
        subscriber.plan(|| self.without(failed, adapter)).ok()?
    }

    /// The plan that deltas run.
    pub fn delta_plan(&self) -> &Arc<Mir> {
        self.summary.as_ref().map_or(&self.mir, Summary::input)
    }

    /// Whether any hit may need a refresh.
    pub fn needs_refreshes(&self) -> bool {
        self.summary.is_some() || self.inputs.iter().all(|input| input.delta.is_none())
    }

    pub fn reads_views(&self) -> bool {
        self.inputs
            .iter()
            .any(|input| self.indexes[&input.id].stored.is_none())
    }

    /// All views and indexes below the query.
    fn maintained(&self) -> BTreeSet<GlobalId> {
        self.items
            .iter()
            .filter(|item| item.plan().is_some())
            .map(|item| item.id)
            .collect()
    }

    /// A plan that computes the [failed views](crate::query::failed_views) from their inputs. `None` unless
    /// the query selects among their rows.
    fn without(
        &self,
        failed: BTreeSet<GlobalId>,
        adapter: &Adapter,
    ) -> Result<Option<Arc<SharedPlan>>> {
        if let Some((_, plan)) = self.detour.lock().as_ref().filter(|(of, _)| *of == failed) {
            return Ok(Some(Arc::clone(plan)));
        }
        if !selects_rows(&self.mir, &failed, &self.definition.catalog) {
            return Ok(None);
        }
        let state = adapter.env().storage().view();
        let definition = Definition {
            failed_views: failed.clone(),
            ..self.definition.clone()
        };
        let plan = SharedPlan::new(definition, self.execution, adapter, &state)?
            .filter(|plan| plan.needs_dataflow.is_none() && plan.digest != self.digest)
            .map(Arc::new);
        *self.detour.lock() = plan.clone().map(|plan| (failed, plan));
        Ok(plan)
    }

    /// Whether the query's relations and their indexes are as they were when it was planned.
    pub fn is_current(&self, catalog: &Catalog) -> bool {
        if catalog.version <= self.current_at.load(Ordering::Relaxed) {
            return true;
        }
        let now = items_of(&self.definition, catalog);
        let is_current = now
            .iter()
            .map(|item| version_of(item))
            .eq(self.items.iter().map(|item| version_of(item)));
        if is_current {
            self.current_at
                .fetch_max(catalog.version, Ordering::Relaxed);
        }
        is_current
    }

    /// The views and indexes whose dataflows are no longer those of the plan.
    pub fn lost_arrangements(&self, catalog: &Catalog) -> BTreeSet<GlobalId> {
        let dataflow = |item: &Item| item.plan().map(|plan| (plan.hash, plan.as_of));
        let lost = self
            .items
            .iter()
            .filter(|old| dataflow(old) != catalog.item(old.id).and_then(|new| dataflow(new)));
        lost.map(|item| item.id).collect()
    }

    /// Why a SUBSCRIBE with this plan gets a dataflow of its own, if it does.
    pub fn reason_for_dataflow(&self) -> Option<&'static str> {
        let catalog = &self.definition.catalog;
        let is_constant = |input: &Input| {
            catalog
                .item(input.source)
                .and_then(|item| item.plan())
                .is_some_and(|plan| plan.shards.is_empty())
        };
        let is_stopped = |input: &Input| {
            catalog
                .clusters
                .get(&input.cluster)
                .is_none_or(|cluster| cluster.replicas.is_empty())
        };
        // Such a dataflow ends at once, but a policy that hides all rows may change.
        self.needs_dataflow
            .or_else(|| {
                (!self.has_barrier() && self.inputs.iter().all(is_constant))
                    .then_some("it reads no table")
            })
            .or_else(|| {
                self.inputs
                    .iter()
                    .any(is_stopped)
                    .then_some("a cluster that it reads has no replica")
            })
    }

    /// Whether a policy applies to the query.
    pub fn has_barrier(&self) -> bool {
        let mut found = false;
        self.definition
            .query
            .visit(&mut |node| found |= matches!(node, Mir::Barrier { .. }));
        found
    }

    /// Whether the query only filters and maps the rows of one relation.
    pub fn is_row_by_row(&self) -> bool {
        matches!(Mfp::base_of(&self.mir), Mir::Get { .. }) && !reads_time(&self.mir)
    }

    /// Whether one of its expressions can fail for a row.
    pub fn may_fail(&self) -> bool {
        let mut found = false;
        self.mir.visit(&mut |node| {
            visit_scalars(node, &mut |scalar| {
                found |= scalar.contains_error_potential()
            })
        });
        found
    }

    /// The table and the block, if a scan can give the rows one by one. Different rows of the table
    /// must stay different, or their counts would have to be added up.
    pub fn as_table_scan(&self) -> Option<(ShardId, Mfp)> {
        let stored = self
            .indexes
            .values()
            .next()?
            .stored
            .as_ref()
            .filter(|_| self.is_row_by_row())?;
        let mfp = Arc::unwrap_or_clone(row_by_row(&self.mir)?);
        let keeps_all = (0..mfp.input_arity).all(|column| mfp.projection.contains(&column));
        (keeps_all || !self.mir.keys().is_empty()).then_some((stored.shard, mfp))
    }

    /// The node's stream of an input. A new one has the changes after `as_of`.
    pub fn stream(
        &self,
        input: &Input,
        adapter: &Arc<Adapter>,
        as_of: Timestamp,
    ) -> Result<Arc<Stream>> {
        Stream::open(adapter, input.stream_key, || {
            let whole = Definition {
                query: Arc::new(input.get.clone()),
                types: input.get.types(),
                cluster: input.cluster,
                ..self.definition.clone()
            };
            let indexes = whole
                .catalog
                .indexes_on(input.id)
                .map(|(index, _)| index.id);
            let (skipped, interval) = (
                indexes.filter(|id| *id != input.source).collect(),
                Interval::after(as_of),
            );
            // The stream need not outlast a constraint, because its subscribers plan again then.
            let query = Query {
                is_past: true,
                ..whole.to_query(adapter, interval, skipped)
            };
            Ok((
                whole.stage_of(query.plan(&whole.catalog, adapter)?, interval),
                None,
            ))
        })
    }
}

impl Input {
    fn new(
        id: GlobalId,
        mir: &Mir,
        indexes: &QueryInputs,
        definition: &Definition,
        allows_deltas: bool,
    ) -> Option<Input> {
        let mut reads = vec![];
        mir.visit(&mut |node| reads.extend(is_get(node, id).then_some(node)));
        let (source, cluster) = indexes[&id]
            .arrangements
            .first()
            .map_or((id, definition.cluster), |of| (of.export, of.cluster));
        let others = || {
            indexes
                .iter()
                .filter(|(other, _)| **other != id)
                .map(|(other, of)| (*other, of.clone()))
                .collect()
        };
        let get = Mir::clone(reads.first()?);
        let delta = (allows_deltas && reads.len() == 1 && is_linear(mir, id)).then(others);
        Some(Input {
            id,
            small_delta: delta.as_ref().and_then(|_| SmallDelta::new(mir, id)),
            delta,
            stream_key: digest(&(
                version_of(definition.catalog.item(source)?),
                cluster,
                get.arity(),
            )),
            get,
            source,
            cluster,
        })
    }
}

fn optimize(definition: &Definition, adapter: &Adapter) -> Result<Option<(Mir, QueryInputs)>> {
    let (definitions, built) = (
        ViewDefinitions::maintained(definition.any_time),
        adapter.clusters().built_indexes(),
    );
    let mut oracle = CatalogOracle::new(&definition.catalog, &definitions);
    oracle.built = Some(&built.indexes);
    oracle.skipped.clone_from(&definition.failed_views);
    oracle.shielded.clone_from(&definition.failed_views);
    let options = SelectOptions {
        cluster: definition.cluster,
        execution: Execution::Auto,
        inline_materialized: false,
        reads_past: false,
        transient: adapter.transient_id(),
        rows_max: None,
    };
    let exec = optimize_interpreted(Mir::clone(&definition.query), &oracle, &options)?;
    let Some(SelectPath::Batch { mir, inputs }) = exec.map(|exec| exec.path) else {
        return Ok(None);
    };
    Ok(Some((
        Arc::unwrap_or_clone(mir),
        Arc::unwrap_or_clone(inputs),
    )))
}

fn only_compares_time(mir: &Mir) -> bool {
    let mut is_elsewhere = false;
    mir.visit(&mut |node| {
        let is_filter = matches!(node, Mir::Filter { .. });
        visit_scalars(node, &mut |e| {
            is_elsewhere |= !is_filter && e.contains_mz_now()
        });
    });
    !is_elsewhere && TimeWindow::suits(mir)
}

fn items_of(definition: &Definition, catalog: &Catalog) -> Vec<Arc<Item>> {
    let relations = catalog.with_inputs(&definition.named | &definition.query.depends_on());
    let indexes = Vec::from_iter(
        relations
            .iter()
            .flat_map(|item| catalog.indexes_on(item.id))
            .map(|(index, _)| index),
    );
    relations.into_iter().chain(indexes).cloned().collect()
}

fn version_of(item: &Item) -> (GlobalId, u64, Option<(u64, Timestamp)>) {
    (
        item.id,
        item.version,
        item.plan().map(|plan| (plan.hash, plan.as_of)),
    )
}

pub(super) fn is_get(mir: &Mir, relation: GlobalId) -> bool {
    matches!(mir, Mir::Get { id: Id::Global(id), .. } if *id == relation)
}

/// Whether a read of the relation is below only operators that treat each of its rows by itself.
fn is_linear(mir: &Mir, id: GlobalId) -> bool {
    match mir {
        Mir::Get { .. } => is_get(mir, id),
        Mir::Let { body, .. } => is_linear(body, id),
        Mir::Project { .. }
        | Mir::Map { .. }
        | Mir::Filter { .. }
        | Mir::FlatMap { .. }
        | Mir::ArrangeBy { .. }
        | Mir::Barrier { .. }
        | Mir::Join { .. } => mir.children().into_iter().any(|child| is_linear(child, id)),
        Mir::Constant { .. }
        | Mir::Reduce { .. }
        | Mir::TopK { .. }
        | Mir::Negate { .. }
        | Mir::Threshold { .. }
        | Mir::Union { .. }
        | Mir::Recursive { .. }
        | Mir::Window { .. } => false,
    }
}
