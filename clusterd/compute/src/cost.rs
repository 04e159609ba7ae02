//! Finds the operators of a plan for which a small change costs as much as the data that they hold.
//!
//! Whether an aggregate, a window or a top-k is one of them is asked of the code that renders it. A
//! join is one if a stage has no key. None of them counts if it reads only a few rows, so each node
//! gets a `Size`, from the plan and the unique keys alone: how many rows the tables have today
//! does not matter.
//!
//! ```text
//! a join b on a.x like b.x                    each change reads the other side
//! a where x like (select max(x) from b)       a change of the maximum reads all of a
//! select x, (select max(x) from b) from a     not reported: all rows of the result change, too
//! ```
//!
//! A join with a key is reported only in the cases of `fan_out`.

mod fan_out;
mod lineage;

use crate::operator::{reduce, top_k, window};
use fan_out::{FanOut, JoinedRows};
use lineage::Lineage;
use plan::lir::{Dataflow, JoinPlan, JoinStage, Node, ReducePlan};
use plan::mir::Id;
use plan::numbering::Numbering;
use plan::{KnownFunc, Mfp, ScalarExpr};
use repr::{Datum, GlobalId};
use std::collections::{BTreeMap, BTreeSet};

/// Reading this many rows for a change is not worth a warning.
const FEW_ROWS_MAX: u64 = 1_000;

/// Why an operator costs more than what changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cost {
    JoinWithoutKey,
    ComparisonWithScalar,
    WholeGroup,
    WholePartition,
    LongTopK,
    JoinInLoop,
    TopKInLoop,
    ComparisonBesideKey,
    AggregateAboveJoin,
    AllEarlierRows,
    TopKAboveJoin,
}

impl Cost {
    pub fn description(self) -> &'static str {
        match self {
            Cost::JoinWithoutKey => "a join without a key reads the whole other side",
            Cost::ComparisonWithScalar => "a condition checks all rows when its subquery changes",
            Cost::WholeGroup => "an aggregate reads its whole group",
            Cost::WholePartition => "a window function computes its whole partition",
            Cost::LongTopK => "a top-k reads all rows up to its offset and limit",
            Cost::JoinInLoop => "a join without a key in a recursion reads the whole other side",
            Cost::TopKInLoop => "a top-k in a recursion reads its whole group",
            Cost::ComparisonBesideKey => "a join checks a comparison for all rows of a key",
            Cost::AggregateAboveJoin => "an aggregate reads all partners of a changed row",
            Cost::TopKAboveJoin => "a top-k reads all partners of a changed row",
            Cost::AllEarlierRows => "a join makes all pairs of an inequality before few are kept",
        }
    }

    pub fn hint(self) -> &'static str {
        match self {
            Cost::JoinWithoutKey => {
                "Add an equality or a comparison with < or > between the two sides, or keep one \
                 side small."
            }
            Cost::ComparisonWithScalar => {
                "Round the value of the subquery so that it changes less often, or compare when \
                 you read the view."
            }
            Cost::WholeGroup => {
                "Keep the groups small, or compute this aggregate when you read the view."
            }
            Cost::WholePartition => {
                "Keep the partitions small with PARTITION BY, use a frame with constant bounds, \
                 or join with a GROUP BY."
            }
            Cost::LongTopK => {
                "Use a smaller LIMIT and OFFSET, or apply them when you read the view."
            }
            Cost::JoinInLoop => "Add an equality between the two sides, or keep one side small.",
            Cost::TopKInLoop => "Keep the groups small, or choose the rows outside the recursion.",
            Cost::ComparisonBesideKey => {
                "Compare a value of one side with values of the other, as in b.x between a.x - 1 \
                 and a.x + 1."
            }
            Cost::TopKAboveJoin => {
                "Choose the rows in a subquery before the join, or use ASOF JOIN."
            }
            Cost::AggregateAboveJoin => "Group in a subquery, and join its result.",
            Cost::AllEarlierRows => {
                "Use ASOF JOIN or a window function, or bound the range at both ends."
            }
        }
    }
}

/// The sets of columns that are unique in a table or a materialized view.
pub type UniqueKeys<'a> = &'a dyn Fn(GlobalId) -> Vec<Vec<usize>>;

/// The costly operators, by the numbers of [`Numbering::of_dataflow`].
pub fn costly_operators(dataflow: &Dataflow, keys: UniqueKeys<'_>) -> BTreeMap<usize, Cost> {
    search(dataflow, keys).found
}

/// Whether the number of rows that the dataflow exports does not grow with its inputs.
pub fn has_few_rows(dataflow: &Dataflow, keys: UniqueKeys<'_>) -> bool {
    let search = search(dataflow, keys);
    let mut exports = dataflow.exports.iter();
    exports.all(|export| search.read(export.from, BTreeSet::new()).size < Size::Many)
}

fn search<'a>(dataflow: &'a Dataflow, keys: UniqueKeys<'a>) -> Search<'a> {
    let mut search = Search {
        numbering: Numbering::of_dataflow(dataflow),
        keys,
        bound: BTreeMap::new(),
        found: BTreeMap::new(),
        is_in_loop: false,
    };
    for (id, source) in &dataflow.sources {
        let rows = search.relation(*id, constant_columns(&source.mfp));
        search
            .bound
            .insert(Id::Global(*id), rows.through(&source.mfp));
    }
    for (id, node) in &dataflow.objects {
        let rows = search.visit(node, None);
        search.bound.insert(*id, rows);
    }
    for export in &dataflow.exports {
        search.report_distinct(&search.read(export.from, BTreeSet::new()));
    }
    search
}

/// How many rows a collection may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Size {
    /// A constant, or the row that says whether a collection is empty: they hardly ever change.
    Steady,
    /// A number that does not grow with the tables.
    Few,
    Many,
}

/// What is known of the rows of a collection.
#[derive(Clone)]
struct Collection {
    size: Size,
    lineage: Lineage,
    /// Of the joins whose rows it passes on.
    fan_out: Option<FanOut>,
    /// The number of the DISTINCT whose rows these are, if that hides a fan-out. It is not reported if only
    /// joins read it: subqueries and outer joins have one of the planner's own.
    costly_distinct: Option<usize>,
}

impl Collection {
    fn of_size(size: Size) -> Collection {
        Collection {
            size,
            lineage: Lineage::default(),
            fan_out: None,
            costly_distinct: None,
        }
    }

    fn through(self, mfp: &Mfp) -> Collection {
        Collection {
            lineage: self.lineage.through(mfp),
            ..self
        }
    }

    /// The fan-out that groups with this key hide. If each row is a group, the result changes as much.
    fn fan_out_into(&self, group_key: &[ScalarExpr]) -> Option<FanOut> {
        self.fan_out
            .filter(|_| self.lineage.repeats(group_key) != Some(false))
    }
}

struct Search<'a> {
    numbering: Numbering,
    keys: UniqueKeys<'a>,
    bound: BTreeMap<Id, Collection>,
    found: BTreeMap<usize, Cost>,
    /// The operators of a recursion compute a group from all its rows.
    is_in_loop: bool,
}

impl Search<'_> {
    /// `above` is the MFP that reads the node, if one does.
    fn visit(&mut self, node: &Node, above: Option<&Mfp>) -> Collection {
        match node {
            Node::Constant { .. } => Collection::of_size(Size::Steady),
            Node::Get { id } => self.read(*id, above.map(constant_columns).unwrap_or_default()),
            Node::GetArrangement {
                id,
                key,
                lookup,
                mfp,
            } => {
                let mut known = constant_columns(mfp);
                if lookup.is_some() {
                    known.extend(key.iter().filter_map(ScalarExpr::as_column));
                }
                match id {
                    // The dataflow may also read the relation as a source, with other columns.
                    Id::Global(id) => self.relation(*id, known).through(mfp),
                    Id::Local(_) => self.read(*id, known).through(mfp),
                }
            }
            Node::Let { id, value, body } => {
                let rows = self.visit(value, None);
                self.bound.insert(Id::Local(*id), rows);
                self.visit(body, None)
            }
            Node::Mfp { input, mfp } => self.visit(input, Some(mfp)).through(mfp),
            // A function is taken to return few rows for each, so keys stay keys.
            Node::FlatMap { input, mfp, .. } => self.visit(input, None).through(mfp),
            Node::Threshold { input, .. } | Node::ArrangeBy { input, .. } => {
                self.visit(input, None)
            }
            Node::Negate { input } => Collection::of_size(self.visit(input, None).size),
            Node::Union { inputs } => {
                let all = Vec::from_iter(inputs.iter().map(|input| self.visit(input, None)));
                let size = all
                    .iter()
                    .map(|rows| rows.size)
                    .fold(Size::Steady, Size::max);
                Collection {
                    size: match inputs.iter().any(cancels_several_rows) {
                        true => size.min(Size::Few),
                        false => size,
                    },
                    fan_out: all.iter().find_map(|rows| rows.fan_out),
                    costly_distinct: all.iter().find_map(|rows| rows.costly_distinct),
                    lineage: Lineage::of_union(all.into_iter().map(|rows| rows.lineage)),
                }
            }
            Node::Join { inputs, plan } => self.join(node, inputs, plan),
            Node::Reduce { input, plan } => {
                let rows = self.visit(input, None);
                let reads_all = |aggregate| self.is_in_loop || reduce::reads_all_values(aggregate);
                if rows.size == Size::Many && plan.aggregates.iter().any(reads_all) {
                    self.report(node, Cost::WholeGroup);
                }
                self.report_distinct(&rows);
                let mut groups = Collection::of_size(rows.size.min(groups_of(plan)));
                if plan.aggregates.is_empty() && groups.size == Size::Many {
                    groups.lineage = Lineage::of_distinct();
                }
                match (
                    rows.fan_out_into(&plan.group_key),
                    plan.aggregates.is_empty(),
                ) {
                    (Some(FanOut::Dimension | FanOut::AllPairs), false) => {
                        self.report(node, Cost::AggregateAboveJoin)
                    }
                    (Some(FanOut::HalfOpen), false) => self.report(node, Cost::AllEarlierRows),
                    (Some(FanOut::Dimension), true) => {
                        groups.costly_distinct = self.numbering.number(node)
                    }
                    (Some(FanOut::HalfOpen | FanOut::AllPairs), true) | (None, _) => {}
                }
                groups
            }
            Node::TopK { input, plan } => {
                let rows = self.visit(input, None);
                self.report_distinct(&rows);
                let is_long = top_k::rows_read(plan).is_some_and(|rows| rows > FEW_ROWS_MAX);
                if rows.size == Size::Many && self.is_in_loop {
                    self.report(node, Cost::TopKInLoop);
                } else if rows.size == Size::Many && is_long {
                    self.report(node, Cost::LongTopK);
                }
                let group_key = plan.group_key.iter().copied().map(ScalarExpr::Column);
                match rows.fan_out_into(&Vec::from_iter(group_key)) {
                    Some(FanOut::HalfOpen) => self.report(node, Cost::AllEarlierRows),
                    Some(FanOut::Dimension | FanOut::AllPairs) => {
                        self.report(node, Cost::TopKAboveJoin)
                    }
                    None => {}
                }
                if plan.limit.is_none() || is_long {
                    return Collection::of_size(rows.size);
                }
                Collection {
                    size: match plan.group_key.is_empty() {
                        true => rows.size.min(Size::Few),
                        false => rows.size,
                    },
                    lineage: rows.lineage.limited_by(&plan.group_key),
                    fan_out: None,
                    costly_distinct: None,
                }
            }
            Node::Window { input, plan } => {
                let rows = self.visit(input, None);
                if rows.size == Size::Many
                    && (self.is_in_loop || window::computes_all_rows(plan, above))
                {
                    self.report(node, Cost::WholePartition);
                }
                rows
            }
            Node::Recursive { id, step, .. } => {
                self.bound
                    .insert(Id::Local(*id), Collection::of_size(Size::Many));
                let outside = std::mem::replace(&mut self.is_in_loop, true);
                self.visit(step, None);
                self.is_in_loop = outside;
                Collection::of_size(Size::Many)
            }
        }
    }

    fn join(&mut self, node: &Node, inputs: &[Node], plan: &JoinPlan) -> Collection {
        let all = Vec::from_iter(inputs.iter().map(|input| self.visit(input, None)));
        let sizes = Vec::from_iter(all.iter().map(|rows| rows.size));
        let lineages = Vec::from_iter(all.iter().map(|rows| &rows.lineage));
        let joined = JoinedRows::of(inputs, &lineages, plan);
        if joined.scans_key && !sizes.iter().any(|size| *size < Size::Many) {
            self.report(node, Cost::ComparisonBesideKey);
        }
        let paths = match plan {
            JoinPlan::Linear { start, stages, .. } => vec![(*start, stages)],
            JoinPlan::Delta { paths } => paths.iter().map(|p| (p.source, &p.stages)).collect(),
            // It reads only the rows that pass its comparisons.
            JoinPlan::Range(_) => vec![],
        };
        for (start, stages) in paths {
            let mut stream = sizes[start];
            for stage in stages {
                match cost_of_stage(stream, sizes[stage.lookup], stage) {
                    // A loop has no range joins, so the usual hint would not help.
                    Some(Cost::JoinWithoutKey) if self.is_in_loop => {
                        self.report(node, Cost::JoinInLoop)
                    }
                    Some(cost) => self.report(node, cost),
                    None => {}
                }
                stream = stream.max(sizes[stage.lookup]);
            }
        }
        Collection {
            size: sizes.into_iter().fold(Size::Steady, Size::max),
            lineage: joined.lineage,
            fan_out: joined.fan_out.or(all.iter().find_map(|rows| rows.fan_out)),
            costly_distinct: None,
        }
    }

    /// The rows of a collection. Their size is that of those with given values in the `known` columns.
    fn read(&self, id: Id, known: BTreeSet<usize>) -> Collection {
        match (self.bound.get(&id), id) {
            (Some(rows), _) => rows.clone(),
            (None, Id::Global(id)) => self.relation(id, known),
            (None, Id::Local(_)) => Collection::of_size(Size::Many),
        }
    }

    fn relation(&self, id: GlobalId, known: BTreeSet<usize>) -> Collection {
        let unknown = |key: Vec<usize>| &BTreeSet::from_iter(key) - &known;
        let keys = Vec::from_iter((self.keys)(id).into_iter().map(unknown));
        let size = match keys.iter().any(BTreeSet::is_empty) {
            true => Size::Few,
            false => Size::Many,
        };
        Collection {
            lineage: Lineage::of_relation(keys),
            ..Collection::of_size(size)
        }
    }

    fn report_distinct(&mut self, rows: &Collection) {
        if let Some(operator) = rows.costly_distinct {
            self.found
                .entry(operator)
                .or_insert(Cost::AggregateAboveJoin);
        }
    }

    fn report(&mut self, node: &Node, cost: Cost) {
        if let Some(operator) = self.numbering.number(node) {
            self.found.entry(operator).or_insert(cost);
        }
    }
}

fn cost_of_stage(stream: Size, lookup: Size, stage: &JoinStage) -> Option<Cost> {
    if !stage.stream_key.is_empty() || stream.max(lookup) != Size::Many {
        return None;
    }
    match stream.min(lookup) {
        Size::Steady => None,
        Size::Few if stage.closure.predicates.is_empty() => None,
        Size::Few => Some(Cost::ComparisonWithScalar),
        Size::Many => Some(Cost::JoinWithoutKey),
    }
}

/// Whether this is the part of a scalar subquery that takes its rows away if `count(*) > 1`.
fn cancels_several_rows(node: &Node) -> bool {
    let is_several = |input: &Node| {
        let (Node::Mfp { mfp, .. }
        | Node::Reduce {
            plan: ReducePlan { mfp, .. },
            ..
        }) = input
        else {
            return false;
        };
        mfp.input_arity == 1
            && mfp.projection.is_empty()
            && matches!(&mfp.predicates[..], [(_, ScalarExpr::Call { func, args, .. })]
                if func.is(KnownFunc::Gt) && args[1].as_literal() == Some(Datum::Int64(1)))
    };
    let Node::Negate { input } = node else {
        return false;
    };
    let Node::Join { inputs, .. } = &**input else {
        return false;
    };
    let arranged = inputs.iter().flat_map(Node::children);
    inputs.iter().chain(arranged).any(is_several)
}

fn groups_of(plan: &ReducePlan) -> Size {
    if plan.group_key.iter().any(|e| !e.support().is_empty()) {
        Size::Many
    } else if plan.aggregates.is_empty() {
        Size::Steady
    } else {
        Size::Few
    }
}

/// The columns that the MFP requires to equal a constant.
fn constant_columns(mfp: &Mfp) -> BTreeSet<usize> {
    let equated = mfp.predicates.iter().filter_map(|(_, predicate)| {
        let ScalarExpr::Call { func, args, .. } = predicate else {
            return None;
        };
        let has_constant = args.iter().any(|arg| arg.as_literal().is_some());
        let column = args.iter().find_map(ScalarExpr::as_column);
        column.filter(|_| func.is(KnownFunc::Eq) && has_constant)
    });
    equated.collect()
}
