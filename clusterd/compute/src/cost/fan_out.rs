//! Finds joins in which one row meets many, although it changes little in the view.
//!
//! ```text
//! count(distinct o.x) over orders o join stores s    a renamed store reads all its orders
//! the first of trades t join quotes q on q.ts < t.ts  a trade reads all earlier quotes
//! a join b on a.k = b.k and abs(a.x - b.x) < 1        a row reads all rows of its key
//! ```
//!
//! It judges only inputs that are read from a table or a view, whose unique keys are known, and
//! keys that are their columns. About any other it says nothing.

use super::{UniqueKeys, constant_columns};
use plan::lir::{Dataflow, JoinPlan, JoinStage, Node};
use plan::mir::Id;
use plan::{Mfp, ScalarExpr};
use repr::GlobalId;
use std::collections::BTreeSet;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum FanOut {
    /// Many rows of one input refer to the same row of another.
    Dimension,
    /// A single inequality: a row meets all that are before it, or after it.
    HalfOpen,
    /// The key repeats in both inputs.
    AllPairs,
}

pub struct Tables<'a> {
    pub dataflow: &'a Dataflow,
    pub keys: UniqueKeys<'a>,
}

/// The rows of a relation after MFPs, the first of which reads the relation.
struct Read<'a> {
    id: GlobalId,
    mfps: Vec<&'a Mfp>,
}

impl Tables<'_> {
    pub fn fan_out(&self, inputs: &[Node], plan: &JoinPlan) -> Option<FanOut> {
        if let JoinPlan::Range(range) = plan {
            let repeats = |i: usize| self.repeats(&inputs[i], None, &range.keys[i]) == Some(true);
            let is_half_open = range.first.is_some() && range.second.is_none();
            return (is_half_open && repeats(0) && repeats(1)).then_some(FanOut::HalfOpen);
        }
        let pairs = self.first_stages(inputs, plan);
        // A row that has only its key cannot be renamed.
        let has_dimension = pairs.iter().any(|(stage, repeats)| match repeats {
            [false, true] => stage.stream_arity > stage.stream_key.len(),
            [true, false] => stage.lookup_arity > stage.lookup_key.len(),
            [false, false] | [true, true] => false,
        });
        let has_all_pairs = pairs.iter().any(|(_, repeats)| *repeats == [true; 2])
            || self.is_correlated_beside_key(inputs, plan);
        has_dimension
            .then_some(FanOut::Dimension)
            .or(has_all_pairs.then_some(FanOut::AllPairs))
    }

    /// Whether a subquery computes something for each pair of an outer row and a row with its key.
    fn is_correlated_beside_key(&self, inputs: &[Node], plan: &JoinPlan) -> bool {
        let JoinPlan::Linear { start, stages, .. } = plan else {
            return false;
        };
        matches!(inputs[*start], Node::Get { id: Id::Local(_) })
            && stages.first().is_some_and(|stage| {
                (1..stage.stream_arity).contains(&stage.stream_key.len())
                    && !stage.closure.expressions.is_empty()
                    && self.repeats(&inputs[stage.lookup], None, &stage.lookup_key) == Some(true)
            })
    }

    /// Whether a comparison between the sides is checked for many pairs of one key.
    pub fn scans_key(&self, inputs: &[Node], plan: &JoinPlan) -> bool {
        let mut pairs = self.first_stages(inputs, plan).into_iter();
        pairs.any(|(stage, repeats)| repeats == [true; 2] && compares_sides(stage))
    }

    /// The stages with a key that join two inputs, and whether the key repeats in each.
    fn first_stages<'p>(
        &self,
        inputs: &[Node],
        plan: &'p JoinPlan,
    ) -> Vec<(&'p JoinStage, [bool; 2])> {
        let paths = match plan {
            JoinPlan::Linear {
                start,
                initial,
                stages,
            } => vec![(*start, initial, stages)],
            JoinPlan::Delta { paths } => paths
                .iter()
                .map(|p| (p.source, &p.initial, &p.stages))
                .collect(),
            JoinPlan::Range(_) => vec![],
        };
        let judged = paths.into_iter().filter_map(|(start, initial, stages)| {
            let stage = stages.first().filter(|s| !s.stream_key.is_empty())?;
            let stream = self.repeats(&inputs[start], Some(initial), &stage.stream_key)?;
            let lookup = self.repeats(&inputs[stage.lookup], None, &stage.lookup_key)?;
            Some((stage, [stream, lookup]))
        });
        judged.collect()
    }

    /// Whether several rows of the input, after `then`, may agree in the key.
    fn repeats(&self, input: &Node, then: Option<&Mfp>, key: &[ScalarExpr]) -> Option<bool> {
        let Read { id, mfps } = self.read(input)?;
        let mut known: BTreeSet<usize> = key
            .iter()
            .map(ScalarExpr::as_column)
            .collect::<Option<_>>()?;
        for mfp in then.into_iter().chain(mfps.into_iter().rev()) {
            let source = |c: &usize| {
                mfp.projection
                    .get(*c)
                    .copied()
                    .filter(|c| *c < mfp.input_arity)
            };
            known = known.iter().map(source).collect::<Option<_>>()?;
            known.extend(constant_columns(mfp));
        }
        let is_known = |key: &Vec<usize>| key.iter().all(|c| known.contains(c));
        Some(!(self.keys)(id).iter().any(is_known))
    }

    fn read<'n>(&'n self, node: &'n Node) -> Option<Read<'n>> {
        if let Node::ArrangeBy { input, .. } = node {
            return self.read(input);
        }
        if let Node::Mfp { input, mfp } = node {
            let mut read = self.read(input)?;
            read.mfps.push(mfp);
            return Some(read);
        }
        if let Node::GetArrangement {
            id: Id::Global(id),
            lookup: None,
            mfp,
            ..
        } = node
        {
            return Some(Read {
                id: *id,
                mfps: vec![mfp],
            });
        }
        let Node::Get { id: Id::Global(id) } = node else {
            return None;
        };
        let source = self.dataflow.sources.get(id).map(|source| &source.mfp);
        Some(Read {
            id: *id,
            mfps: source.into_iter().collect(),
        })
    }
}

fn compares_sides(stage: &JoinStage) -> bool {
    stage.closure.predicates.iter().any(|(_, predicate)| {
        let is_comparison = matches!(predicate, ScalarExpr::Call { func, .. }
            if matches!(func.name(), "lt" | "le" | "gt" | "ge" | "overlaps" | "textlike" | "texticlike"));
        let read = predicate.support();
        let of_lookup = stage.stream_arity..stage.stream_arity + stage.lookup_arity;
        is_comparison
            && read.iter().any(|c| *c < stage.stream_arity)
            && read.iter().any(|c| of_lookup.contains(c))
    })
}
