//! Evaluates a lowered plan, for tests.

use crate::lower_lir::Lowered;
use crate::transform::random::Relations;
use lir_interpreter::{Rows, node_content};
use plan::ScalarExpr;
use plan::lir::{JoinPlan, JoinStage, Node};
use plan::mir::Id;
use repr::SqlError;
use std::collections::BTreeMap;

/// # Panics
/// If the plan reads an arrangement that it neither builds nor imports.
pub fn rows_of(lowered: &Lowered, relations: &Relations) -> Result<Rows, SqlError> {
    check_arrangements(&lowered.node, lowered, &mut BTreeMap::new());
    node_content(&lowered.node, &lowered.sources, &|id| {
        relations.0[&id].rows.to_vec()
    })
}

fn check_arrangements<'a>(node: &'a Node, lowered: &Lowered, locals: &mut BTreeMap<u64, &'a Node>) {
    match node {
        // The joins of a loop read no arrangements.
        Node::Constant { .. } | Node::Get { .. } | Node::Recursive { .. } => {}
        Node::GetArrangement { id, key, .. } => {
            let mut imports = lowered.indexes.values();
            let is_imported =
                imports.any(|import| Id::Global(import.on) == *id && import.key == *key);
            assert!(is_imported, "{id:?} is not imported by that key");
        }
        Node::Let { id, value, body } => {
            check_arrangements(value, lowered, locals);
            locals.insert(*id, value);
            check_arrangements(body, lowered, locals);
        }
        Node::Join { inputs, plan } => {
            for (input, key) in keys_of(plan) {
                let node = match &inputs[input] {
                    Node::Get { id: Id::Local(id) } => locals[id],
                    other => other,
                };
                assert!(matches!(node, Node::ArrangeBy { keys, .. } if keys.contains(key)));
            }
            inputs
                .iter()
                .for_each(|input| check_arrangements(input, lowered, locals));
        }
        Node::Union { inputs } => inputs
            .iter()
            .for_each(|input| check_arrangements(input, lowered, locals)),
        Node::Mfp { input, .. }
        | Node::FlatMap { input, .. }
        | Node::Reduce { input, .. }
        | Node::TopK { input, .. }
        | Node::Negate { input }
        | Node::Threshold { input, .. }
        | Node::ArrangeBy { input, .. }
        | Node::Window { input, .. } => check_arrangements(input, lowered, locals),
    }
}

/// The inputs that a join reads as arrangements, with their keys.
fn keys_of(plan: &JoinPlan) -> Vec<(usize, &Vec<ScalarExpr>)> {
    fn looked_up(stage: &JoinStage) -> (usize, &Vec<ScalarExpr>) {
        (stage.lookup, &stage.lookup_key)
    }
    match plan {
        JoinPlan::Linear { stages, .. } => stages.iter().map(looked_up).collect(),
        JoinPlan::Range(_) => vec![],
        JoinPlan::Delta { paths } => {
            let sources = paths.iter().map(|path| (path.source, &path.source_key));
            let stages = paths.iter().flat_map(|path| &path.stages);
            sources.chain(stages.map(looked_up)).collect()
        }
    }
}
