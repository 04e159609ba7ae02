//! Finds out whether a TopK or a Reduce needs only the first rows of each group.

use crate::mir_mfp::MirMfp;
use crate::transform::scalars::parts;
use plan::agg::Statistic;
use plan::mir::ColumnOrder;
use plan::{AggregateExpr, AggregateFunc, Mir, ScalarExpr};
use planner::mir::expr::is_not_null;
use repr::Datum;

/// The most rows that may be wanted for a left row. A new right row changes that many ranges.
const ROWS_MAX: u16 = 1000;

/// The sorted expressions with their directions. [`ColumnOrder::column`] is not used.
type Order = Vec<(ScalarExpr, ColumnOrder)>;

/// The input rows that a TopK or a Reduce needs.
pub struct FirstRows {
    pub group: Vec<ScalarExpr>,
    pub order: Order,
    /// Expressions that break ties: by their bytes, unless `needs_peers`.
    pub ties: Vec<ScalarExpr>,
    /// Whether the node needs all peers of the first rows, to choose among them itself.
    pub needs_peers: bool,
    pub count: u16,
    /// Whether its output is just those rows.
    pub is_result: bool,
}

impl FirstRows {
    /// In terms of the input of `block`, which is that of the node.
    pub fn of(node: &Mir, block: &MirMfp) -> Option<FirstRows> {
        if let Mir::Reduce {
            group_key,
            aggregates,
            ..
        } = node
        {
            return FirstRows::of_groups(group_key, aggregates, block);
        }
        let Mir::TopK {
            group_key,
            order_key,
            limit: Some(limit),
            offset,
            ..
        } = node
        else {
            return None;
        };
        let Datum::Int64(limit @ 1..) = limit.as_literal()? else {
            return None;
        };
        let count = u16::try_from(limit.unsigned_abs().checked_add(*offset)?).ok();
        let term = |term: &ColumnOrder| Some((block.output(term.column)?, *term));
        let columns = 0..block.projection.len();
        let first = FirstRows {
            group: group_key
                .iter()
                .map(|c| block.output(*c))
                .collect::<Option<_>>()?,
            order: order_key.iter().map(term).collect::<Option<_>>()?,
            ties: columns.map(|c| block.output(c)).collect::<Option<_>>()?,
            needs_peers: false,
            count: count.filter(|count| *count <= ROWS_MAX)?,
            is_result: *offset == 0,
        };
        (!first.order.is_empty()).then_some(first)
    }

    fn of_groups(
        group_key: &[ScalarExpr],
        aggregates: &[AggregateExpr],
        block: &MirMfp,
    ) -> Option<FirstRows> {
        let inlined = |e: &ScalarExpr| {
            let mut e = e.clone();
            e.permute(&|c| block.projection[c]);
            block.inlined(&e)
        };
        let mut first = FirstRows {
            group: group_key.iter().map(inlined).collect::<Option<_>>()?,
            order: vec![],
            ties: vec![],
            needs_peers: false,
            count: 1,
            is_result: false,
        };
        for (i, aggregate) in aggregates.iter().enumerate() {
            let argument = inlined(&aggregate.expr)?;
            let (order, count) = first_values(aggregate, &argument)?;
            if i == 0 {
                first.order = order;
            } else {
                let common = first.order.iter().zip(&order).take_while(|(a, b)| a == b);
                first
                    .order
                    .truncate(Some(common.count()).filter(|n| *n > 0)?);
            }
            first.count = first.count.max(count);
            if aggregates.len() > 1 || matches!(aggregate.func, AggregateFunc::OrderStatistic(..)) {
                first.needs_peers = true;
                first.ties.push(argument);
            }
        }
        Some(first)
    }
}

/// An order of the rows, and the number of its first rows that decide the aggregate.
fn first_values(aggregate: &AggregateExpr, argument: &ScalarExpr) -> Option<(Order, u16)> {
    let (letters, index) = match &aggregate.func {
        AggregateFunc::Min(_) => return Some((vec![(argument.clone(), order_by(0, false))], 1)),
        AggregateFunc::Max(_) => return Some((vec![(argument.clone(), order_by(0, true))], 1)),
        AggregateFunc::OrderStatistic(Statistic::Nth { order, index }, _)
            if !aggregate.distinct =>
        {
            (order, *index)
        }
        _ => return None,
    };
    let keys = match argument {
        // `min_by` and `max_by` leave out rows without a key. An inequality on that key does so, too.
        ScalarExpr::If { cond, then, els } if els.as_literal() == Some(Datum::Null) => {
            let key = fields(then)?.get(..1)?;
            (**cond == is_not_null(key[0].clone())).then_some(key)?
        }
        _ => fields(argument)?,
    };
    let terms = letters.as_bytes().as_chunks().0.iter();
    let terms = terms.map(|[direction, nulls]| ColumnOrder {
        column: 0,
        desc: *direction == b'd',
        nulls_last: *nulls == b'l',
    });
    let order = Order::from_iter(keys.iter().cloned().zip(terms));
    let index = u16::try_from(index).ok().filter(|n| *n < ROWS_MAX)?;
    (!order.is_empty()).then_some((order, index + 1))
}

fn fields(record: &ScalarExpr) -> Option<&[ScalarExpr]> {
    parts(record).and_then(|(name, fields)| (name == "make_record").then_some(fields))
}

pub fn order_by(column: usize, desc: bool) -> ColumnOrder {
    ColumnOrder {
        column,
        desc,
        nulls_last: !desc,
    }
}
