//! A stored relation beside the rows with which it is probed, and the conditions on such pairs.

use crate::access::Stored;
use crate::expressions::{
    as_call, canonical, conditions, has_padding, is_not_null, over_input, peeled, permuted,
    reads_only, test, widened,
};
use crate::first::FirstRows;
use crate::join::Classes;
use plan::mfp::Mfp;
use plan::scalar::ScalarExpr;
use repr::{ColumnType, SqlType};
use std::collections::BTreeSet;

/// The last one makes values equal that an order tells apart.
pub(super) const EQUAL: [&str; 3] = ["eq", "is_not_distinct_from", "bpchareq"];
pub(super) const UNEQUAL: [&str; 4] = ["lt", "le", "gt", "ge"];
/// These bound their first argument by their second, but not the reverse.
const ONE_WAY: [&str; 3] = ["any_eq", "textlike", "starts_with"];

/// A *pair* has the columns of an outer row followed by those of the relation.
pub(crate) struct Pairing<'q> {
    pub(super) stored: Stored<'q>,
    pub(super) types: Vec<ColumnType>,
    /// Gives the outer row followed by the output of the relation's own block.
    rows: Mfp,
    /// The equalities of the join, over the output of `rows`.
    equalities: Vec<ScalarExpr>,
    /// All that the join knows about a pair.
    pub(super) conditions: Vec<ScalarExpr>,
}

impl<'q> Pairing<'q> {
    /// The relation is the input `inner` of a join, and passes the block `own`. `outer` are the join's
    /// columns that an outer row has, and `filter` are conditions on the joined rows.
    pub fn new(
        stored: Stored<'q>,
        mut own: Mfp,
        classes: &Classes<'_>,
        inner: usize,
        outer: &[usize],
        filter: &[ScalarExpr],
    ) -> Pairing<'q> {
        let types = outer.iter().map(|column| &classes.types[*column]);
        let types = Vec::from_iter(types.chain(stored.types).cloned());
        own.permute_input(&|column| column + outer.len(), types.len());
        own.projection.splice(..0, 0..outer.len());
        let known = Vec::from_iter(outer.iter().copied().chain(classes.columns[inner].clone()));
        let position = |column| known.iter().position(|of| *of == column);
        let is_known = |e: &&ScalarExpr| reads_only(e, &|column| position(column).is_some());
        let localized = |e: &ScalarExpr| permuted(e, &|c| position(c).expect("a known column"));
        let mut equalities = vec![];
        for class in classes.members {
            let members = Vec::from_iter(class.iter().filter(is_known));
            // A class of one says that its member is not NULL.
            let others = members.iter().skip(usize::from(class.len() > 1));
            let each = others.map(|member| equality(members[0], member, &classes.types));
            equalities.extend(each.map(|e| localized(&e)));
        }
        let filter = filter.iter().filter(is_known).map(localized);
        let all = own.clone().filter(equalities.iter().cloned().chain(filter));
        Pairing {
            stored,
            types,
            rows: own,
            equalities,
            conditions: conditions(&all),
        }
    }

    /// The block that gives the outer row followed by the relation's input of the join.
    pub fn rows(&self) -> Mfp {
        self.rows.clone()
    }

    /// The same for the pairs that satisfy the join's equalities.
    pub(super) fn equal_rows(&self) -> Mfp {
        self.rows().filter(self.equalities.iter().cloned())
    }

    /// The columns of the relation that the conditions or a block over the pairs read.
    pub(super) fn inner_columns(&self, block: &Mfp) -> BTreeSet<usize> {
        let mut read = block.demand();
        (self.conditions.iter()).for_each(|e| e.support_into(&mut read));
        let read = read.into_iter();
        read.filter_map(|c| c.checked_sub(self.width())).collect()
    }

    pub(super) fn width(&self) -> usize {
        self.types.len() - self.stored.types.len()
    }

    pub(super) fn is_outer(&self, e: &ScalarExpr) -> bool {
        reads_only(e, &|column| column < self.width())
    }

    pub(super) fn is_inner(&self, e: &ScalarExpr) -> bool {
        reads_only(e, &|column| column >= self.width())
    }

    /// What the conditions say about a row of the relation for any outer row, over its own columns.
    pub(super) fn own_conditions(&self, conditions: &[ScalarExpr]) -> Vec<ScalarExpr> {
        let mut own = vec![];
        for condition in conditions {
            if self.is_inner(condition) {
                own.push(condition.clone());
            } else if let ScalarExpr::Call { func, args, .. } = condition
                && func.propagates_nulls()
            {
                own.extend(args.iter().filter(|e| self.is_inner(e)).map(is_not_null));
            }
        }
        let width = self.width();
        own.iter().map(|e| permuted(e, &|c| c - width)).collect()
    }

    /// Whether a condition calls one of these functions with `e` and a value of the outer row.
    pub(super) fn compares(
        &self,
        conditions: &[ScalarExpr],
        e: &ScalarExpr,
        names: &[&str],
    ) -> bool {
        conditions.iter().any(|condition| {
            matches!(as_call(condition), Some((name, [left, right])) if names.contains(&name)
                && (is_same(left, e) && self.is_outer(right)
                    || is_same(right, e) && self.is_outer(left)))
        })
    }

    /// Whether an outer row gives `e` some values or a range by the condition.
    pub(super) fn bounds(&self, condition: &ScalarExpr, e: &ScalarExpr) -> bool {
        match as_call(condition) {
            Some(("or", arms)) => arms.iter().all(|arm| self.bounds(arm, e)),
            Some(("and", args)) => args.iter().any(|arg| self.bounds(arg, e)),
            Some((name, [side, value])) if ONE_WAY.contains(&name) => {
                is_same(side, e) && self.is_outer(value)
            }
            Some(_) | None => {
                let condition = std::slice::from_ref(condition);
                self.compares(condition, e, &EQUAL) || self.compares(condition, e, &UNEQUAL)
            }
        }
    }

    /// The demand on the relation's rows for one outer row, from that on the output of a block over the
    /// pairs. `None` if these rows belong to several groups.
    pub(super) fn demand(&self, block: &Mfp, first: &FirstRows) -> Option<FirstRows> {
        let mut first = first.map(&|e| over_input(block, e))?;
        let is_fixed =
            |e: &ScalarExpr| self.is_outer(e) || self.compares(&self.conditions, e, &EQUAL[..2]);
        if !std::mem::take(&mut first.group).iter().all(is_fixed) {
            return None;
        }
        first.order.retain(|term| !is_fixed(&term.expr));
        let width = self.width();
        first.map(&|e| self.is_inner(e).then(|| permuted(e, &|c| c - width)))
    }
}

/// Whether the side of a comparison is `e`, perhaps as a wider integer.
fn is_same(side: &ScalarExpr, e: &ScalarExpr) -> bool {
    peeled(side) == peeled(e)
        || widened(side).is_some_and(|(narrow, _)| peeled(narrow) == peeled(e))
}

/// The condition that two members of a class are equal, in a form from which spans follow.
fn equality(left: &ScalarExpr, right: &ScalarExpr, types: &[ColumnType]) -> ScalarExpr {
    let form = |e: &ScalarExpr| match e.typ(types).ty {
        ty if has_padding(&ty) => canonical(e.clone(), &ty.without_typmod()),
        _ => e.clone(),
    };
    let is_char = |e: &ScalarExpr| matches!(e.typ(types).ty, SqlType::Char(_));
    let untrimmed = |e: &ScalarExpr| match as_call(e) {
        Some(("key_canonical", [arg])) => arg.clone(),
        _ => e.clone(),
    };
    match (as_call(left), as_call(right)) {
        (Some(("make_record", [left])), Some(("make_record", [right]))) => {
            test("is_not_distinct_from", vec![form(left), form(right)])
        }
        _ if is_char(left) && is_char(right) => {
            test("bpchareq", vec![untrimmed(left), untrimmed(right)])
        }
        _ => test("eq", vec![form(left), form(right)]),
    }
}
