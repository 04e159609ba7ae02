//! Looks up the wide columns of a parent row after a TopK has chosen among its children.
//!
//! ```text
//! TopK by a.id, order by b.price, limit 1      Join on id = a.id
//!   Join on a.id = b.auction (a, b)       ->     TopK by a.id, order by b.price, limit 1
//!                                                  Join on a.id = b.auction (Project id (a), b)
//!                                                a
//! ```
//!
//! A TopK keeps all rows of its input, so it would keep a copy of the parent with each child. An update
//! of such a column would also replace all those copies, and not only the chosen ones.
//!
//! A *parent* is an input that is joined by its unique key, where the group key includes that key. All
//! rows of a group then have the same parent row. So its columns decide no ties, and each chosen row
//! finds exactly that row again. A Barrier keeps expressions that can fail from being pushed into the
//! second copy of the parent, where they would also see parents without children.
//!
//! The second join has to keep the chosen rows once more. That does not pay for a parent whose columns
//! are all short, or if a group has only one row.

use crate::mir_mfp::{MirMfp, below_block};
use crate::transform::equivalences::offsets;
use crate::transform::facts::equal_is_identical;
use crate::transform::join_fusion::join;
use crate::transform::rewrite_outside_recursions;
use plan::mir::ColumnOrder;
use plan::{Mir, ScalarExpr};
use planner::mir::boxed;
use repr::{ColumnType, SqlType};

pub fn late_columns(mir: &mut Mir) {
    rewrite_outside_recursions(mir, &mut |node| {
        let top = TopKOfJoin::of(node)?;
        let mut parents = top.inputs.iter().zip(offsets(top.inputs));
        parents.find_map(|(parent, start)| top.with_lookup(parent, start))
    });
}

/// A TopK over a join, with only Maps, Filters and Projects between them.
struct TopKOfJoin<'a> {
    input: &'a Mir,
    group_key: &'a [usize],
    order_key: &'a [ColumnOrder],
    limit: Option<&'a ScalarExpr>,
    offset: u64,
    types: Vec<ColumnType>,
    /// For each column of the TopK, the column of the join or of a Map.
    origins: Vec<usize>,
    inputs: &'a [Mir],
    equivalences: &'a [Vec<ScalarExpr>],
}

impl<'a> TopKOfJoin<'a> {
    fn of(node: &'a Mir) -> Option<TopKOfJoin<'a>> {
        let Mir::TopK {
            input,
            group_key,
            order_key,
            limit,
            offset,
        } = node
        else {
            return None;
        };
        let Mir::Join {
            inputs,
            equivalences,
            ..
        } = below_block(input)
        else {
            return None;
        };
        let is_grouped = |key: &Vec<usize>| key.iter().all(|c| group_key.contains(c));
        (!input.keys().iter().any(is_grouped)).then(|| TopKOfJoin {
            input,
            group_key,
            order_key,
            limit: limit.as_ref(),
            offset: *offset,
            types: input.types(),
            origins: MirMfp::extract((**input).clone()).0.projection,
            inputs,
            equivalences,
        })
    }

    /// The plan that joins an input after the TopK, if that input is a parent with wide columns. The
    /// columns of the input begin at `start` in the join.
    fn with_lookup(&self, parent: &Mir, start: usize) -> Option<Mir> {
        // Any other plan would be computed twice.
        if !matches!(below_block(parent), Mir::Get { .. }) {
            return None;
        }
        let (types, columns) = (parent.types(), 0..self.types.len());
        let late = |column: usize| {
            let own = self.origins[column].checked_sub(start)?;
            (own < types.len() && !self.compares(column)).then_some(own)
        };
        if !(columns.clone().filter_map(late)).any(|c| is_wide(&types[c].ty)) {
            return None;
        }
        let kept = Vec::from_iter(columns.clone().filter(|c| late(*c).is_none()));
        let class = |c: &usize| {
            let grouped = self.grouped_column(start + c, &types[*c].ty)?;
            let members = [position(&kept, grouped), kept.len() + c];
            Some(members.map(ScalarExpr::Column).into())
        };
        let keys = parent.keys();
        let mut keys = keys.iter().filter(|key| !key.is_empty());
        let classes = keys.find_map(|key| key.iter().map(class).collect())?;
        let output = |c| late(c).map_or_else(|| position(&kept, c), |own| kept.len() + own);
        let looked_up = Mir::Project {
            input: boxed(join(vec![self.of_columns(&kept), parent.clone()], classes)),
            outputs: columns.map(output).collect(),
        };
        Some(Mir::Barrier {
            input: boxed(looked_up),
        })
    }

    fn compares(&self, column: usize) -> bool {
        self.group_key.contains(&column) || self.order_key.iter().any(|term| term.column == column)
    }

    /// Given a column that is a key of the join, the column of the group key that is equal to it. Keys
    /// of a join are never NULL.
    fn grouped_column(&self, joined: usize, ty: &SqlType) -> Option<usize> {
        let has = |class: &[ScalarExpr], column| class.contains(&ScalarExpr::Column(column));
        let class = self.equivalences.iter().find(|class| has(class, joined))?;
        let is_equal = |c: &usize| has(class, self.origins[*c]) && self.types[*c].ty == *ty;
        let grouped = self.group_key.iter().copied().find(is_equal);
        grouped.filter(|_| equal_is_identical(ty))
    }

    /// The TopK over only these columns of its input.
    fn of_columns(&self, kept: &[usize]) -> Mir {
        let moved = |term: &ColumnOrder| ColumnOrder {
            column: position(kept, term.column),
            ..*term
        };
        Mir::TopK {
            input: boxed(Mir::Project {
                input: boxed(self.input.clone()),
                outputs: kept.to_vec(),
            }),
            group_key: self.group_key.iter().map(|c| position(kept, *c)).collect(),
            order_key: self.order_key.iter().map(moved).collect(),
            limit: self.limit.cloned(),
            offset: self.offset,
        }
    }
}

fn position(kept: &[usize], column: usize) -> usize {
    kept.binary_search(&column).expect("the column is kept")
}

/// Whether values of the type often take much more space than a key.
fn is_wide(ty: &SqlType) -> bool {
    ty.typlen() < 0 && !matches!(ty, SqlType::Numeric(_))
}
