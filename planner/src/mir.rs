//! Helpers over [`plan::Mir`] that decorrelation and the optimizer share: expressions, feature
//! levels, the time, visitors.

pub mod expr;
pub mod level;
pub mod time;

use plan::mir::JoinImplementation;
use plan::{Mir, ScalarExpr};
use repr::FormatCtx;

/// Visits the scalar expressions of one node.
pub fn visit_scalars_mut(node: &mut Mir, f: &mut dyn FnMut(&mut ScalarExpr)) {
    match node {
        Mir::Constant { .. }
        | Mir::Get { .. }
        | Mir::Let { .. }
        | Mir::Project { .. }
        | Mir::Negate { .. }
        | Mir::Threshold { .. }
        | Mir::Barrier { .. }
        | Mir::Union { .. }
        | Mir::Recursive { .. }
        | Mir::Window { .. } => {}
        Mir::Map { scalars, .. } => scalars.iter_mut().for_each(f),
        Mir::FlatMap { args, .. } => args.iter_mut().for_each(f),
        Mir::Filter { predicates, .. } => predicates.iter_mut().for_each(f),
        Mir::Join {
            equivalences,
            implementation,
            ..
        } => {
            equivalences.iter_mut().flatten().for_each(&mut *f);
            match implementation {
                JoinImplementation::Unimplemented
                | JoinImplementation::Dependent { .. }
                | JoinImplementation::Range => {}
                JoinImplementation::Linear { order, .. } => {
                    order.iter_mut().flat_map(|(_, key)| key).for_each(f)
                }
                JoinImplementation::Delta { paths } => paths
                    .iter_mut()
                    .flatten()
                    .flat_map(|(_, key)| key)
                    .for_each(f),
            }
        }
        Mir::Reduce {
            group_key,
            aggregates,
            ..
        } => {
            group_key.iter_mut().for_each(&mut *f);
            aggregates.iter_mut().for_each(|a| f(&mut a.expr));
        }
        Mir::TopK { limit, .. } => limit.iter_mut().for_each(f),
        Mir::ArrangeBy { keys, .. } => keys.iter_mut().flatten().for_each(f),
    }
}

/// Binds what depends on settings to these, in the whole plan.
pub fn bind_settings(mir: &mut Mir, settings: &FormatCtx) {
    mir.visit_mut_post(&mut |node| {
        visit_scalars_mut(node, &mut |e| e.bind_settings(settings));
    });
}

/// Boxes, for building plans.
pub fn boxed(mir: Mir) -> Box<Mir> {
    Box::new(mir)
}

/// A collection without rows.
pub fn empty(types: Vec<repr::ColumnType>) -> Mir {
    Mir::Constant {
        rows: Ok(vec![]),
        types,
    }
}

/// Visits the scalar expressions of one node.
pub fn visit_scalars<'a>(node: &'a Mir, f: &mut dyn FnMut(&'a ScalarExpr)) {
    match node {
        Mir::Constant { .. }
        | Mir::Get { .. }
        | Mir::Let { .. }
        | Mir::Project { .. }
        | Mir::Negate { .. }
        | Mir::Threshold { .. }
        | Mir::Barrier { .. }
        | Mir::Union { .. }
        | Mir::Recursive { .. }
        | Mir::Window { .. } => {}
        Mir::Map { scalars, .. } => scalars.iter().for_each(f),
        Mir::FlatMap { args, .. } => args.iter().for_each(f),
        Mir::Filter { predicates, .. } => predicates.iter().for_each(f),
        Mir::Join { equivalences, .. } => equivalences.iter().flatten().for_each(f),
        Mir::Reduce {
            group_key,
            aggregates,
            ..
        } => {
            group_key.iter().for_each(&mut *f);
            aggregates.iter().for_each(|a| f(&a.expr));
        }
        Mir::TopK { limit, .. } => limit.iter().for_each(f),
        Mir::ArrangeBy { keys, .. } => keys.iter().flatten().for_each(f),
    }
}
