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
use plan::lir::{Dataflow, JoinPlan, Node};
use plan::scalar::EvalCtx;
use plan::{Finishing, Mfp, Mir, ScalarExpr};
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
    Interpret {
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
            SelectPath::Interpret { mir, inputs } => BoundPath::Interpret {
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

impl BoundSelect {
    /// Replaces `mz_now()` by the time of the read.
    pub fn fix_time(&mut self, time: Timestamp) {
        match &mut self.path {
            BoundPath::Constant { .. } => {}
            BoundPath::Interpret { mir, .. } => {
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

/// Whether the plan asks for the time of the read.
pub fn reads_time(mir: &Mir) -> bool {
    let mut found = false;
    mir.visit(&mut |node| {
        planner::mir::visit_scalars(node, &mut |e| found |= e.contains_mz_now());
    });
    found
}

/// A block without parameters and `mz_now()`.
pub fn bind_block(mfp: &Arc<Mfp>, params: Params<'_>, time: Timestamp) -> Arc<Mfp> {
    let mut bound = bind_mfp(mfp, params);
    fix_block_time(&mut bound, time);
    bound
}

fn fix_block_time(mfp: &mut Arc<Mfp>, time: Timestamp) {
    let mut found = false;
    mfp.visit_expressions(&mut |e| found |= e.contains_mz_now());
    if found {
        Arc::make_mut(mfp).fix_time(time);
    }
}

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

/// Visits the expressions of a dataflow that can hold parameters or depend on settings: all but the
/// keys of imported arrangements.
pub(super) fn dataflow_exprs_mut(dataflow: &mut Dataflow, f: &mut dyn FnMut(&mut ScalarExpr)) {
    dataflow
        .sources
        .values_mut()
        .for_each(|source| source.mfp.visit_expressions_mut(f));
    dataflow
        .objects
        .iter_mut()
        .for_each(|(_, node)| node_exprs_mut(node, f));
}

/// Visits the expressions of a physical plan that can hold parameters or depend on settings.
fn node_exprs_mut(node: &mut Node, f: &mut dyn FnMut(&mut ScalarExpr)) {
    match node {
        Node::Constant { .. } | Node::Get { .. } => {}
        Node::GetArrangement { mfp, .. } => mfp.visit_expressions_mut(f),
        Node::Let { value, body, .. } => {
            node_exprs_mut(value, f);
            node_exprs_mut(body, f);
        }
        Node::Mfp { input, mfp } => {
            node_exprs_mut(input, f);
            mfp.visit_expressions_mut(f);
        }
        Node::FlatMap {
            input, args, mfp, ..
        } => {
            node_exprs_mut(input, f);
            args.iter_mut().for_each(&mut *f);
            mfp.visit_expressions_mut(f);
        }
        Node::Join { inputs, plan } => {
            inputs.iter_mut().for_each(|input| node_exprs_mut(input, f));
            join_exprs_mut(plan, f);
        }
        Node::Reduce { input, plan } => {
            node_exprs_mut(input, f);
            plan.group_key.iter_mut().for_each(&mut *f);
            plan.aggregates.iter_mut().for_each(|a| f(&mut a.expr));
            plan.mfp.visit_expressions_mut(f);
        }
        Node::TopK { input, plan } => {
            node_exprs_mut(input, f);
            plan.limit.iter_mut().for_each(f);
        }
        Node::Negate { input } | Node::Threshold { input, .. } => node_exprs_mut(input, f),
        Node::Recursive { step, .. } => node_exprs_mut(step, f),
        Node::Union { inputs } => inputs.iter_mut().for_each(|input| node_exprs_mut(input, f)),
        Node::ArrangeBy { input, keys, .. } => {
            node_exprs_mut(input, f);
            keys.iter_mut().flatten().for_each(f);
        }
        // The arguments of window functions are columns and constants.
        Node::Window { input, .. } => node_exprs_mut(input, f),
    }
}

fn join_exprs_mut(plan: &mut JoinPlan, f: &mut dyn FnMut(&mut ScalarExpr)) {
    let (initials, stages): (Vec<_>, Vec<_>) = match plan {
        JoinPlan::Linear {
            initial, stages, ..
        } => (vec![initial], stages.iter_mut().collect()),
        JoinPlan::Range(join) => {
            join.keys.iter_mut().flatten().for_each(&mut *f);
            let comparisons = join.first.iter_mut().chain(&mut join.second);
            comparisons.flat_map(|c| &mut c.operands).for_each(&mut *f);
            (vec![&mut join.closure], vec![])
        }
        JoinPlan::Delta { paths } => {
            let mut initials = vec![];
            let mut all = vec![];
            for path in paths {
                path.source_key.iter_mut().for_each(&mut *f);
                initials.push(&mut path.initial);
                all.extend(path.stages.iter_mut());
            }
            (initials, all)
        }
    };
    initials
        .into_iter()
        .for_each(|mfp| mfp.visit_expressions_mut(f));
    for stage in stages {
        stage.lookup_key.iter_mut().for_each(&mut *f);
        stage.stream_key.iter_mut().for_each(&mut *f);
        stage.closure.visit_expressions_mut(f);
    }
}
