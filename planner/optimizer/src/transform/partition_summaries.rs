//! Turns window functions that have one value for a whole partition into a join.
//!
//! ```text
//! Window by k: m = max(x), f = first_value(v)      Join on k
//!   t                                         ->     t
//!                                                    Reduce by k: m = max(x) (t)
//!                                                    TopK by k, limit 1 (t)
//! ```
//!
//! In a Window, a change of such a value changes every row of the partition. The join is the plan
//! that a subquery has, so the rewrites for joins apply: `x = m` becomes a key, `x > m` a range
//! join, and `DISTINCT k, f` reads one row for each partition.
//!
//! Each *summary* has exactly one row for each partition, and NULL keys match, so the join neither
//! drops nor repeats a row. It is placed above all windows of a SELECT, so that their order does
//! not matter, and above a TopK within each partition, for which the value decides no order.
//!
//! It does not apply to aggregates whose result depends on the order of the rows.

use crate::mir_mfp::{MirMfp, below_block, select};
use crate::transform::facts::equal_is_identical;
use crate::transform::inline_lets::{bind, get_local, unused_local};
use crate::transform::join_fusion::join;
use crate::transform::scalars::{call, int8, null_safe, place};
use crate::transform::window::is_stacked;
use plan::mir::ColumnOrder;
use plan::window::{Bound, Exclude, Frame, FrameUnits, Operand};
use plan::{AggregateExpr, AggregateFunc, Mir, ScalarExpr, WindowExpr, WindowFunc};
use planner::mir::{boxed, expr};
use repr::{ColumnType, Datum, SqlType};

/// Each summary is an input of a join, whose number is limited.
const SUMMARIES_MAX: usize = 8;

pub fn partition_summaries(mir: &mut Mir) {
    let mut next = unused_local(mir);
    rewrite(mir, &mut next);
}

fn rewrite(mir: &mut Mir, next: &mut u64) {
    if guards_errors(mir) {
        let mut node = mir;
        while matches!(
            node,
            Mir::Filter { .. } | Mir::Map { .. } | Mir::Project { .. } | Mir::Window { .. }
        ) {
            node = node.children_mut().remove(0);
        }
        rewrite(node, next);
    } else if let Some(stack) = Stack::of(mir, *next).or_else(|| Stack::with_top_k(mir, *next))
        && (1..=SUMMARIES_MAX).contains(&stack.summaries.len())
    {
        let (local, mut base) = (*next, stack.base.clone());
        *next += 1;
        rewrite(&mut base, next);
        *mir = bind(vec![(local, base)], stack.joined());
    } else if !matches!(mir, Mir::Recursive { .. }) {
        mir.children_mut()
            .into_iter()
            .for_each(|child| rewrite(child, next));
    }
}

/// Whether this is a filter on a window with a condition that can fail, and that a join would move
/// before the others. In `ts = max(ts) over w and text::int > 0`, only the latest text must be a number.
fn guards_errors(mir: &Mir) -> bool {
    let Mir::Filter { input, predicates } = mir else {
        return false;
    };
    let Mir::Window { input: rows, .. } = &**input else {
        return false;
    };
    let arity = rows.arity();
    let reads_both = |p: &ScalarExpr| {
        p.support().first().is_some_and(|c| *c < arity)
            && p.support().last().is_some_and(|c| *c >= arity)
    };
    predicates.len() > 1
        && predicates
            .iter()
            .any(|p| expr::can_error(p) && !reads_both(p))
}

/// Stacked windows, taken apart.
struct Stack {
    /// The input of the lowest window. The other plans read it as a binding.
    base: Mir,
    /// The windows without the functions that have a summary.
    rows: Mir,
    /// The same columns, with NULL in place of all functions.
    plain: Mir,
    summaries: Vec<Summary>,
    /// Where each column of the topmost window is now.
    columns: Vec<Place>,
}

#[derive(Clone, Copy)]
enum Place {
    Row(usize),
    /// A summary, and the number of its value.
    Summary(usize, usize),
}

struct Summary {
    /// The partition key, then the values.
    mir: Mir,
    /// The partition key among the columns of [`Stack::rows`].
    key: Vec<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SummaryKind {
    Aggregates,
    FirstRow,
    LastRow,
}

impl Stack {
    fn of(window: &Mir, local: u64) -> Option<Stack> {
        let Mir::Window {
            input,
            partition_key,
            order_key,
            functions,
        } = window
        else {
            return None;
        };
        let mut stack = if is_stacked(window) {
            let (block, below) = MirMfp::extract((**input).clone());
            Stack::of(&below, local)?.through(&block)?
        } else {
            Stack {
                base: (**input).clone(),
                rows: get_local(local, input),
                plain: get_local(local, input),
                summaries: vec![],
                columns: (0..input.arity()).map(Place::Row).collect(),
            }
        };
        let (mut order_key, mut functions) = (order_key.clone(), functions.clone());
        let partition_key = partition_key.iter().map(|c| stack.in_rows(*c)).collect();
        order_key
            .iter_mut()
            .for_each(|term| term.column = stack.in_rows(term.column));
        functions
            .iter_mut()
            .for_each(|f| f.permute(&|c| stack.in_rows(c)));
        stack.push_window(partition_key, order_key, functions);
        Some(stack)
    }

    /// A TopK on windows, if each of its groups has one row of each summary.
    fn with_top_k(top_k: &Mir, local: u64) -> Option<Stack> {
        let Mir::TopK {
            input,
            group_key,
            order_key,
            limit,
            offset,
        } = top_k
        else {
            return None;
        };
        let stack = Stack::of(below_block(input), local)?;
        let (block, _) = MirMfp::extract((**input).clone());
        let reads_rows = |e: &ScalarExpr| {
            e.support()
                .iter()
                .all(|c| matches!(stack.columns[*c], Place::Row(_)))
        };
        let can_pass = |c: usize| {
            let is_key = group_key.contains(&c) || order_key.iter().any(|term| term.column == c);
            block
                .output(c)
                .is_some_and(|e| reads_rows(&e) || e.as_column().is_some() && !is_key)
        };
        if !block.predicates.is_empty()
            || !(0..block.projection.len()).all(can_pass)
            || !limit.as_ref()?.support().is_empty()
        {
            return None;
        }
        let mut stack = stack.through(&block)?;
        let group_key = Vec::from_iter(group_key.iter().map(|c| stack.in_rows(*c)));
        if stack
            .summaries
            .iter()
            .flat_map(|summary| &summary.key)
            .any(|c| !group_key.contains(c))
        {
            return None;
        }
        let order_key = order_key
            .iter()
            .map(|term| ColumnOrder {
                column: stack.in_rows(term.column),
                ..*term
            })
            .collect();
        stack.rows = Mir::TopK {
            input: boxed(stack.rows),
            group_key,
            order_key,
            limit: limit.clone(),
            offset: *offset,
        };
        Some(stack)
    }

    fn in_rows(&self, column: usize) -> usize {
        match self.columns[column] {
            Place::Row(c) => c,
            Place::Summary(..) => unreachable!("a stacked window reads no function of another"),
        }
    }

    /// Applies the block between two windows, and keeps the keys of the summaries.
    fn through(mut self, block: &MirMfp) -> Option<Stack> {
        let (mut kept, mut columns) = (vec![], vec![]);
        for output in 0..block.projection.len() {
            let mut e = block.output(output)?;
            if let Some(summary @ Place::Summary(..)) = e.as_column().map(|c| self.columns[c]) {
                columns.push(summary);
            } else {
                e.permute(&|c| self.in_rows(c));
                columns.push(Place::Row(place(&mut kept, e)));
            }
        }
        for c in self
            .summaries
            .iter_mut()
            .flat_map(|summary| &mut summary.key)
        {
            *c = place(&mut kept, ScalarExpr::Column(*c));
        }
        Some(Stack {
            rows: select(self.rows, kept.clone()),
            plain: select(self.plain, kept),
            columns,
            ..self
        })
    }

    fn push_window(
        &mut self,
        partition_key: Vec<usize>,
        order_key: Vec<ColumnOrder>,
        all: Vec<WindowExpr>,
    ) {
        let types = self.rows.types();
        let (mut functions, mut kinds, mut summarized) = (vec![], vec![], vec![]);
        // If the Window reads whole partitions anyway, a join would only add work.
        let pays = all.iter().all(|f| {
            !matches!(f.func, WindowFunc::Aggregate(_))
                || !is_whole(f, &order_key)
                || SummaryKind::of(f, &order_key, &types).is_some()
        });
        for function in all {
            self.columns.push(
                match SummaryKind::of(&function, &order_key, &types).filter(|_| pays) {
                    None => Place::Row(types.len() + place(&mut functions, function)),
                    Some(kind) => {
                        let at = place(&mut kinds, kind);
                        summarized.resize(kinds.len(), vec![]);
                        Place::Summary(
                            self.summaries.len() + at,
                            place(&mut summarized[at], function),
                        )
                    }
                },
            );
        }
        for (kind, functions) in kinds.into_iter().zip(summarized) {
            self.summaries.push(Summary {
                mir: kind.plan(self.plain.clone(), &partition_key, &order_key, &functions),
                key: partition_key.clone(),
            });
        }
        if !functions.is_empty() {
            let scalars = functions.iter().map(|f| ScalarExpr::null(f.typ(&types).ty));
            self.plain = Mir::Map {
                input: boxed(self.plain.take()),
                scalars: scalars.collect(),
            };
            self.rows = Mir::Window {
                input: boxed(self.rows.take()),
                partition_key,
                order_key,
                functions,
            };
        }
    }

    fn joined(self) -> Mir {
        let types = self.rows.types();
        let (mut inputs, mut classes, mut values) = (vec![self.rows], vec![], vec![]);
        let mut start = types.len();
        for Summary { mir, key } in self.summaries {
            for (own, c) in (start..).zip(&key) {
                let ty = &types[*c];
                let member = |e| if ty.nullable { null_safe(e, &ty.ty) } else { e };
                classes.push([*c, own].map(ScalarExpr::Column).map(member).into());
            }
            values.push(start + key.len());
            start += mir.arity();
            inputs.push(mir);
        }
        let outputs = self.columns.iter().map(|place| match *place {
            Place::Row(c) => c,
            Place::Summary(summary, value) => values[summary] + value,
        });
        Mir::Project {
            input: boxed(join(inputs, classes)),
            outputs: outputs.collect(),
        }
    }
}

impl SummaryKind {
    fn of(
        function: &WindowExpr,
        order_key: &[ColumnOrder],
        types: &[ColumnType],
    ) -> Option<SummaryKind> {
        let frame = &function.frame;
        if frame.start != Bound::Unbounded || frame.exclude != Exclude::NoOthers {
            return None;
        }
        let is_running = frame.end == Bound::CurrentRow;
        let is_whole = is_whole(function, order_key);
        match &function.func {
            WindowFunc::FirstValue if is_whole || is_running => Some(SummaryKind::FirstRow),
            WindowFunc::LastValue if is_whole => Some(SummaryKind::LastRow),
            // Of equal extremes such as 1.0 and 1.00, a window returns the last.
            WindowFunc::Aggregate(AggregateFunc::Min(_) | AggregateFunc::Max(_))
                if !equal_is_identical(&argument(function).typ(types).ty) =>
            {
                None
            }
            WindowFunc::Aggregate(_) if is_whole && function.ignores_ties() => {
                Some(SummaryKind::Aggregates)
            }
            _ => None,
        }
    }

    fn plan(
        self,
        rows: Mir,
        key: &[usize],
        order: &[ColumnOrder],
        functions: &[WindowExpr],
    ) -> Mir {
        let (arity, input, order_key) = (rows.arity(), boxed(rows), order.to_vec());
        let key_columns = key.iter().map(|c| ScalarExpr::Column(*c));
        let row = match self {
            SummaryKind::Aggregates => {
                let aggregates = functions.iter().filter_map(|function| {
                    let WindowFunc::Aggregate(func) = function.func.clone() else {
                        return None;
                    };
                    Some(AggregateExpr {
                        func,
                        expr: argument(function),
                        distinct: false,
                    })
                });
                return Mir::Reduce {
                    input,
                    group_key: key_columns.collect(),
                    aggregates: aggregates.collect(),
                };
            }
            SummaryKind::FirstRow => Mir::TopK {
                input,
                group_key: key.to_vec(),
                order_key,
                limit: Some(int8(1)),
                offset: 0,
            },
            // A TopK in the reverse order would break ties differently.
            SummaryKind::LastRow => {
                let has_next = WindowExpr {
                    func: WindowFunc::Lead,
                    args: vec![Operand::constant(Datum::TRUE, SqlType::Bool)],
                    frame: Frame::default(),
                };
                let window = Mir::Window {
                    input,
                    partition_key: key.to_vec(),
                    order_key,
                    functions: vec![has_next],
                };
                expr::filtered(
                    window,
                    vec![call(
                        "is_null",
                        vec![ScalarExpr::Column(arity)],
                        SqlType::Bool,
                    )],
                )
            }
        };
        select(
            row,
            key_columns.chain(functions.iter().map(argument)).collect(),
        )
    }
}

/// Whether the frame spans the partition.
fn is_whole(WindowExpr { frame, .. }: &WindowExpr, order_key: &[ColumnOrder]) -> bool {
    let all_are_peers = order_key.is_empty() && frame.units != FrameUnits::Rows;
    frame.start == Bound::Unbounded
        && (frame.end == Bound::Unbounded || frame.end == Bound::CurrentRow && all_are_peers)
}

fn argument(function: &WindowExpr) -> ScalarExpr {
    match &function.args[0] {
        Operand::Column(c) => ScalarExpr::Column(*c),
        Operand::Constant(value, ty) => ScalarExpr::Literal(Ok(value.clone()), ty.clone()),
    }
}
