//! Stored plans that are known to be wrong.
//!
//! Plans are durable, so a planner that is corrected changes nothing for views that exist. A
//! release says here how to recognise the plans that it knows to be wrong; ENV's leader has them
//! made again once every member runs it. A plan that names a function which another one corrects
//! needs no entry: it is recognised by that.
//!
//! An entry gives the reason that is logged, so it must not match unrelated plans. A mistake that
//! no operator shows has none: grouping sets, for example, look like any union of aggregates. The
//! leader finds those plans because they differ from the ones that this release makes.

use plan::lir::dataflow_exprs_mut;
use plan::lir::{Dataflow, Node};
use plan::{AggregateFunc, Func, ScalarExpr};
use repr::Level;

/// A kind of plans that earlier releases got wrong.
struct KnownPlanBug {
    /// From this level on plans are right. Each object is examined once, when this level is
    /// reached.
    corrected_at: Level,
    what: &'static str,
    /// Whether an operator may show the mistake. If it does not, the new plan is the same, and
    /// nothing is built.
    may_be_in: fn(&Node) -> bool,
}

const MISTAKES: &[KnownPlanBug] = &[
    KnownPlanBug {
        corrected_at: Level(1),
        what: "EXCEPT compared equal values by how they are written, as 0.1 and 0.10",
        may_be_in: |node| matches!(node, Node::Threshold { .. }),
    },
    KnownPlanBug {
        corrected_at: Level(1),
        what: "DISTINCT ON compared equal values by how they are written, as 0.1 and 0.10",
        may_be_in: |node| matches!(node, Node::TopK { plan, .. } if !plan.group_key.is_empty()),
    },
    KnownPlanBug {
        corrected_at: Level(1),
        what: "UNION and INTERSECT took equal values for different ones if the lengths of their types differ, as char(3) and char(5)",
        may_be_in: |node| matches!(node, Node::Reduce { input, .. } if is_union(input)),
    },
    KnownPlanBug {
        corrected_at: Level(1),
        what: "sums and deviations of numerics had at most 38 digits",
        may_be_in: sums_few_digits,
    },
    KnownPlanBug {
        corrected_at: Level(2),
        what: "DISTINCT ON chose among the rows of a set-returning function in its select list",
        may_be_in: |node| {
            matches!(node, Node::TopK { plan, .. } if !plan.group_key.is_empty())
                && is_anywhere(node, |below| matches!(below, Node::FlatMap { .. }))
        },
    },
    KnownPlanBug {
        corrected_at: Level(2),
        what: "sums and deviations of floats were rounded after each value",
        may_be_in: |node| {
            matches!(node, Node::Reduce { plan, .. }
                if plan.aggregates.iter().any(|aggregate| aggregate.func.exact().is_some()))
        },
    },
];

/// Describes a known bug in a stored plan that is corrected at feature level `level`. Plans of
/// releases below `examined` were checked earlier.
pub fn mistake_of(dataflow: &Dataflow, examined: Level, level: Level) -> Option<String> {
    if let Some(func) = corrected_function(dataflow, level) {
        return Some(format!(
            "the result of function {} was corrected",
            func.name()
        ));
    }
    let due = |mistake: &&KnownPlanBug| {
        (examined < mistake.corrected_at && mistake.corrected_at <= level)
            && dataflow
                .objects
                .iter()
                .any(|(_, node)| is_anywhere(node, mistake.may_be_in))
    };
    MISTAKES
        .iter()
        .find(due)
        .map(|mistake| mistake.what.to_owned())
}

fn corrected_function(dataflow: &Dataflow, level: Level) -> Option<Func> {
    let mut found = None;
    dataflow_exprs_mut(&mut dataflow.clone(), &mut |root| {
        root.visit(&mut |expr| {
            if let ScalarExpr::Call { func, .. } = expr
                && let Some(right) = func.corrected_by()
                && right.at_level(level) == Some(right)
            {
                found = Some(*func);
            }
        });
    });
    found
}

fn is_union(node: &Node) -> bool {
    match node {
        Node::Union { .. } => true,
        Node::Mfp { input, .. } | Node::ArrangeBy { input, .. } => is_union(input),
        Node::Let { body, .. } => is_union(body),
        _ => false,
    }
}

fn sums_few_digits(node: &Node) -> bool {
    let Node::Reduce { plan, .. } = node else {
        return false;
    };
    plan.aggregates.iter().any(|aggregate| {
        matches!(
            aggregate.func,
            AggregateFunc::SumNumeric { .. } | AggregateFunc::Spread { .. }
        )
    })
}

fn is_anywhere(node: &Node, wanted: fn(&Node) -> bool) -> bool {
    wanted(node)
        || node
            .children()
            .into_iter()
            .any(|child| is_anywhere(child, wanted))
}

#[cfg(test)]
mod tests {
    use super::*;
    use plan::lir::ReducePlan;
    use plan::mir::Id;
    use plan::{AggregateExpr, Mfp};
    use repr::GlobalId;
    use std::collections::BTreeMap;

    fn dataflow(node: Node) -> Dataflow {
        Dataflow {
            name: "view".to_owned(),
            sources: BTreeMap::new(),
            indexes: BTreeMap::new(),
            objects: vec![(Id::Global(GlobalId(1)), node)],
            exports: vec![],
            as_of: None,
            until: None,
        }
    }

    #[test]
    fn a_kind_of_mistakes_is_looked_for_once() {
        let constant = || Box::new(Node::Constant { rows: Ok(vec![]) });
        let except = || Node::Threshold {
            input: constant(),
            arity: 1,
        };
        let inside = dataflow(Node::Union {
            inputs: vec![*constant(), except()],
        });
        let [zero, one] = [Level(0), Level(1)];
        assert!(mistake_of(&inside, zero, one).is_some());
        // Not while older releases make such plans, nor again.
        assert_eq!(mistake_of(&inside, zero, zero), None);
        assert_eq!(mistake_of(&inside, one, one), None);
        assert_eq!(mistake_of(&dataflow(*constant()), zero, one), None);
    }

    /// An aggregate without GROUP BY is a union with its row for an empty input.
    #[test]
    fn an_aggregate_in_a_union_is_named_for_its_own_mistake_only() {
        let constant = || Node::Constant { rows: Ok(vec![]) };
        let reason = |func| {
            let total = Node::Reduce {
                input: Box::new(constant()),
                plan: ReducePlan {
                    input_arity: 1,
                    group_key: vec![],
                    aggregates: vec![AggregateExpr {
                        func,
                        expr: ScalarExpr::Column(0),
                        distinct: false,
                    }],
                    mfp: Mfp::identity(1),
                },
            };
            let inputs = vec![total, constant()];
            mistake_of(&dataflow(Node::Union { inputs }), Level(1), Level(2))
        };
        assert_eq!(reason(AggregateFunc::Count), None);
        let floats = reason(AggregateFunc::SumFloat64).expect("a reason");
        assert!(floats.contains("floats"), "{floats}");
    }

    #[test]
    fn sums_of_few_digits_are_recognised() {
        let total = |func| {
            dataflow(Node::Reduce {
                input: Box::new(Node::Constant { rows: Ok(vec![]) }),
                plan: ReducePlan {
                    input_arity: 1,
                    group_key: vec![],
                    aggregates: vec![AggregateExpr {
                        func,
                        expr: ScalarExpr::Column(0),
                        distinct: false,
                    }],
                    mfp: Mfp::identity(1),
                },
            })
        };
        let few = total(AggregateFunc::SumNumeric { scale: None });
        assert!(mistake_of(&few, Level(0), Level(1)).is_some());
        let any = total(AggregateFunc::SumDecimal { scale: None });
        assert_eq!(mistake_of(&any, Level(0), Level(1)), None);
    }
}
