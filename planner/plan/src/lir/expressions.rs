//! Finds the scalar expressions of a physical plan.

use super::{Dataflow, JoinPlan, Node};
use crate::ScalarExpr;

/// Visits the expressions of a dataflow that can hold parameters or depend on settings: all but the
/// keys of imported and exported arrangements.
pub fn dataflow_exprs_mut(dataflow: &mut Dataflow, f: &mut dyn FnMut(&mut ScalarExpr)) {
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
