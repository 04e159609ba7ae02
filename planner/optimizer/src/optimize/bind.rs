//! Putting the parameters of one execution into a cached plan, and the session's settings into what
//! runs in a CLUSTER.
//!
//! A point lookup shares the plan's map-filter-project block and allocates only its keys.

use crate::access::Params;
use crate::access::lookup::LookupKeys;
use crate::lower_lir::late_lookup;
use crate::lower_lir::sources::children_mut;
use crate::optimize::inputs::QueryInputs;
use crate::optimize::select::{SelectExec, SelectPath};
use plan::lir::{Dataflow, Node, dataflow_exprs_mut};
use plan::scalar::EvalCtx;
use plan::{Finishing, Mfp, Mir};
use planner::mir::time::reads_time;
use repr::{ClusterId, Diff, FormatCtx, GlobalId, Row, ShardId, SqlError, SqlState, Timestamp};
use std::sync::Arc;

/// A query ready to run: no parameters are left. Expressions that the session evaluates use its
/// current settings. Plans for a CLUSTER carry the settings, because a dataflow has no session.
#[derive(Clone, Debug, PartialEq)]
pub struct BoundSelect {
    pub path: BoundPath,
    pub finishing: Arc<Finishing>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum BoundPath {
    Constant {
        rows: Result<Vec<(Row, Diff)>, SqlError>,
    },
    Batch {
        mir: Arc<Mir>,
        inputs: Arc<QueryInputs>,
    },
    /// Here as below, the keys are canonical, sorted and without duplicates. There are none if no
    /// row can qualify.
    Lookup {
        shard: ShardId,
        space: u32,
        keys: Vec<Row>,
        mfp: Arc<Mfp>,
    },
    Peek {
        export: GlobalId,
        cluster: ClusterId,
        keys: Vec<Row>,
        mfp: Arc<Mfp>,
    },
    Dataflow {
        dataflow: Arc<Dataflow>,
        export: GlobalId,
        arity: usize,
        cluster: ClusterId,
    },
}

impl SelectExec {
    /// Replaces parameters by values and computes lookup keys.
    ///
    /// # Errors
    /// If an expression that gives a key fails, as evaluating the predicate would have, or if
    /// parameters are missing (08P01).
    #[inline]
    pub fn bind(&self, params: Params<'_>, ctx: &EvalCtx) -> Result<BoundSelect, SqlError> {
        if params.len() < self.param_count {
            let message = format!(
                "{} parameters are given, but {} are required",
                params.len(),
                self.param_count
            );
            return Err(SqlError::new(SqlState::PROTOCOL_VIOLATION, message));
        }
        let path = match &self.path {
            SelectPath::Constant { rows } => BoundPath::Constant { rows: rows.clone() },
            SelectPath::Batch { mir, inputs } => BoundPath::Batch {
                mir: bind_mir(mir, params),
                inputs: Arc::clone(inputs),
            },
            SelectPath::Lookup {
                table: _,
                shard,
                space,
                keys,
                mfp,
            } => BoundPath::Lookup {
                shard: *shard,
                space: *space,
                keys: keys.bind(params, ctx)?,
                mfp: bind_mfp(mfp, params),
            },
            SelectPath::Peek {
                export,
                on: _,
                cluster,
                keys,
                mfp,
            } => BoundPath::Peek {
                export: *export,
                cluster: *cluster,
                keys: keys.bind(params, ctx)?,
                mfp: with_settings(bind_mfp(mfp, params), &ctx.format),
            },
            SelectPath::Dataflow {
                dataflow,
                lookups,
                export,
                arity,
                cluster,
            } => BoundPath::Dataflow {
                dataflow: bind_dataflow(dataflow, lookups, params, ctx)?,
                export: *export,
                arity: *arity,
                cluster: *cluster,
            },
        };
        Ok(BoundSelect {
            path,
            finishing: Arc::clone(&self.finishing),
        })
    }
}

impl SelectExec {
    /// Whether the plan may ask for the time of the read, which [`BoundSelect::fix_time`] supplies.
    pub fn reads_time(&self) -> bool {
        match &self.path {
            SelectPath::Constant { .. } => false,
            SelectPath::Batch { mir, .. } => reads_time(mir),
            SelectPath::Lookup { mfp, .. } | SelectPath::Peek { mfp, .. } => block_reads_time(mfp),
            SelectPath::Dataflow { .. } => true,
        }
    }
}

impl BoundSelect {
    /// Replaces `mz_now()` by the time of the read.
    #[inline]
    pub fn fix_time(&mut self, time: Timestamp) {
        match &mut self.path {
            BoundPath::Constant { .. } => {}
            BoundPath::Batch { mir, .. } => {
                if reads_time(mir) {
                    Arc::make_mut(mir).visit_mut_post(&mut |node| {
                        planner::mir::visit_scalars_mut(node, &mut |e| e.fix_time(time));
                    });
                }
            }
            BoundPath::Lookup { mfp, .. } | BoundPath::Peek { mfp, .. } => {
                fix_block_time(mfp, time);
            }
            BoundPath::Dataflow { dataflow, .. } => {
                let mut found = false;
                let mut fixed = Dataflow::clone(dataflow);
                dataflow_exprs_mut(&mut fixed, &mut |e| {
                    found |= e.contains_mz_now();
                    e.fix_time(time);
                });
                if found {
                    *dataflow = Arc::new(fixed);
                }
            }
        }
    }
}

/// A block without parameters and `mz_now()`.
pub fn bind_block(mfp: &Arc<Mfp>, params: Params<'_>, time: Timestamp) -> Arc<Mfp> {
    let mut bound = bind_mfp(mfp, params);
    fix_block_time(&mut bound, time);
    bound
}

fn block_reads_time(mfp: &Mfp) -> bool {
    let mut found = false;
    mfp.visit_expressions(&mut |e| found |= e.contains_mz_now());
    found
}

#[inline]
fn fix_block_time(mfp: &mut Arc<Mfp>, time: Timestamp) {
    if block_reads_time(mfp) {
        Arc::make_mut(mfp).fix_time(time);
    }
}

#[inline]
fn bind_mfp(mfp: &Arc<Mfp>, params: Params<'_>) -> Arc<Mfp> {
    let mut has_params = false;
    mfp.visit_expressions(&mut |e| has_params |= e.contains_param());
    if !has_params {
        return Arc::clone(mfp);
    }
    let mut bound = Mfp::clone(mfp);
    bound.bind(params);
    Arc::new(bound)
}

#[inline]
fn with_settings(mfp: Arc<Mfp>, settings: &FormatCtx) -> Arc<Mfp> {
    let mut depends = false;
    mfp.visit_expressions(&mut |e| depends |= e.session_dependent());
    if !depends {
        return mfp;
    }
    let mut bound = Arc::unwrap_or_clone(mfp);
    bound.visit_expressions_mut(&mut |e| e.bind_settings(settings));
    Arc::new(bound)
}

/// Binds what depends on settings to these, in the whole dataflow.
pub fn bind_dataflow_settings(dataflow: &mut Dataflow, settings: &FormatCtx) {
    dataflow_exprs_mut(dataflow, &mut |e| e.bind_settings(settings));
}

/// Puts the values of parameters into a plan.
pub fn bind_mir(mir: &Arc<Mir>, params: Params<'_>) -> Arc<Mir> {
    if params.is_empty() {
        return Arc::clone(mir);
    }
    let mut bound = Mir::clone(mir);
    bound
        .visit_mut_post(&mut |node| planner::mir::visit_scalars_mut(node, &mut |e| e.bind(params)));
    Arc::new(bound)
}

fn bind_dataflow(
    dataflow: &Arc<Dataflow>,
    lookups: &[LookupKeys],
    params: Params<'_>,
    ctx: &EvalCtx,
) -> Result<Arc<Dataflow>, SqlError> {
    let mut bound = Dataflow::clone(dataflow);
    dataflow_exprs_mut(&mut bound, &mut |e| {
        e.bind(params);
        e.bind_settings(&ctx.format);
    });
    let keys: Vec<Vec<Row>> = lookups
        .iter()
        .map(|keys| keys.bind(params, ctx))
        .collect::<Result<_, _>>()?;
    if !keys.is_empty() {
        bound
            .objects
            .iter_mut()
            .for_each(|(_, node)| fill_lookups(node, &keys));
    }
    Ok(Arc::new(bound))
}

/// Puts the keys of late lookups where the plan waits for them.
fn fill_lookups(node: &mut Node, keys: &[Vec<Row>]) {
    if let Node::GetArrangement {
        key,
        lookup: Some(rows),
        ..
    } = node
        && let Some(n) = late_lookup(rows, key.len())
        && let Some(found) = keys.get(n)
    {
        rows.clone_from(found);
    }
    children_mut(node)
        .into_iter()
        .for_each(|child| fill_lookups(child, keys));
}
