//! Finds joins in which one row meets many, although it changes little in the view.
//!
//! ```text
//! count(distinct o.x) over orders o join stores s    a renamed store reads all its orders
//! the first of trades t join quotes q on q.ts < t.ts  a trade reads all earlier quotes
//! a join b on a.k = b.k and abs(a.x - b.x) < 1        a row reads all rows of its key
//! ```
//!
//! It judges only inputs whose [`Lineage`] is known, and keys that are columns. About any other it
//! says nothing.

use super::lineage::{JoinSide, Lineage, key_column};
use plan::lir::{JoinPlan, JoinStage, Node, RangeJoin};
use plan::mir::Id;
use plan::{Mfp, ScalarExpr};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum FanOut {
    /// Many rows of one input refer to the same row of another.
    Dimension,
    /// A single inequality: a row meets all that are before it, or after it.
    HalfOpen,
    /// The key repeats in both inputs.
    AllPairs,
}

/// What is known of the rows that a join produces.
#[derive(Default)]
pub struct JoinedRows {
    pub lineage: Lineage,
    pub fan_out: Option<FanOut>,
    /// Whether a comparison between the sides is checked for many pairs of one key.
    pub scans_key: bool,
}

impl JoinedRows {
    pub fn of(inputs: &[Node], lineages: &[&Lineage], plan: &JoinPlan) -> JoinedRows {
        let mut joined = JoinedRows::default();
        match plan {
            JoinPlan::Range(range) => joined.follow_range(lineages, range),
            JoinPlan::Linear {
                start,
                initial,
                stages,
            } => {
                joined.follow_path(lineages, *start, initial, stages);
                if is_correlated_beside_key(&inputs[*start], lineages, stages) {
                    joined.fan_out.get_or_insert(FanOut::AllPairs);
                }
            }
            JoinPlan::Delta { paths } => {
                for path in paths {
                    joined.follow_path(lineages, path.source, &path.initial, &path.stages);
                }
            }
        }
        joined
    }

    fn follow_range(&mut self, lineages: &[&Lineage], range: &RangeJoin) {
        // DISTINCT rows that agree in the key still differ in the compared value.
        let repeats = |i: usize| {
            lineages[i].is_distinct() || lineages[i].repeats(&range.keys[i]) == Some(true)
        };
        let is_half_open = range.first.is_some() && range.second.is_none();
        self.fan_out = (is_half_open && repeats(0) && repeats(1)).then_some(FanOut::HalfOpen);
        let sides = [0, 1].map(|i| JoinSide {
            lineage: lineages[i],
            arity: range.arities[i],
            key: &range.keys[i],
        });
        if range.keys.iter().all(|key| !key.is_empty()) && has_dimension(&sides, &range.closure) {
            self.fan_out = Some(FanOut::Dimension);
        }
        self.lineage = Lineage::of_join(sides).through(&range.closure);
    }

    fn follow_path(
        &mut self,
        inputs: &[&Lineage],
        start: usize,
        initial: &Mfp,
        stages: &[JoinStage],
    ) {
        let mut stream = inputs[start].clone().through(initial);
        for stage in stages {
            let sides = [
                JoinSide {
                    lineage: &stream,
                    arity: stage.stream_arity,
                    key: &stage.stream_key,
                },
                JoinSide {
                    lineage: inputs[stage.lookup],
                    arity: stage.lookup_arity,
                    key: &stage.lookup_key,
                },
            ];
            if !stage.stream_key.is_empty() {
                self.judge(stage, &sides);
            }
            stream = Lineage::of_join(sides).through(&stage.closure);
        }
        self.lineage = stream;
    }

    fn judge(&mut self, stage: &JoinStage, sides: &[JoinSide<'_>; 2]) {
        let repeats = |side: &JoinSide<'_>| side.lineage.repeats(side.key) == Some(true);
        if sides.iter().all(repeats) {
            self.fan_out.get_or_insert(FanOut::AllPairs);
            self.scans_key |= compares_sides(stage);
        } else if has_dimension(sides, &stage.closure) {
            self.fan_out = Some(FanOut::Dimension);
        }
    }
}

/// Whether many rows of one side refer to the same row of the other. If only the key of that row is
/// read, no update of it changes the joined rows.
fn has_dimension(sides: &[JoinSide<'_>; 2], closure: &Mfp) -> bool {
    let (dimension, start) = match sides.each_ref().map(|side| side.lineage.repeats(side.key)) {
        [Some(false), Some(true)] => (&sides[0], 0),
        [Some(true), Some(false)] => (&sides[1], sides[0].arity),
        [_, _] => return false,
    };
    let is_key = |column| {
        dimension
            .key
            .iter()
            .any(|key| key_column(key) == Some(column))
    };
    let read = closure
        .demand()
        .into_iter()
        .filter_map(|c| c.checked_sub(start));
    read.filter(|c| *c < dimension.arity).any(|c| !is_key(c))
}

/// Whether a subquery computes something for each pair of an outer row and a row with its key.
fn is_correlated_beside_key(start: &Node, inputs: &[&Lineage], stages: &[JoinStage]) -> bool {
    matches!(start, Node::Get { id: Id::Local(_) })
        && stages.first().is_some_and(|stage| {
            (1..stage.stream_arity).contains(&stage.stream_key.len())
                && !stage.closure.expressions.is_empty()
                && inputs[stage.lookup].repeats(&stage.lookup_key) == Some(true)
        })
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
