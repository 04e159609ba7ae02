//! Restrictions: conditions that become known while a query runs, and spare it the rows that are
//! not needed.
//!
//! A join restricts an input to the keys that its other inputs have, and a LIMIT restricts its input
//! to a page. The restriction moves down the plan while its pipelines are built, as predicate
//! pushdown would move a filter, until it reaches stored relations and their indexes.
//!
//! ```text
//! Join on c.id = customer                    c has the rows 7 and 9
//!   c
//!   Reduce by customer: count(*)             customer IN (7, 9)
//!     Get orders                             two spans of the index on customer
//! ```
//!
//! A restriction is exact: a condition that cannot move below an operator filters its output. A
//! plan subtracts one branch from another, so both must lose the same rows. No condition can fail,
//! so it raises no error for rows that the plan would not have looked at.

use super::expressions::{
    all_conditions, can_fail, has_padding, is_exact, over_input, peeled, permuted, reads_only,
    substituted, test,
};
use super::first::Term;
use plan::mfp::Mfp;
use plan::mir::{ColumnOrder, Id, Mir};
use plan::scalar::{Func, ScalarExpr};
use repr::{ArrayDim, Datum, Row, RowPacker, SqlType};
use std::rc::Rc;

/// Conditions over the columns of a plan.
#[derive(Clone, Default, PartialEq)]
pub(super) struct Restriction(Vec<Condition>);

#[derive(Clone)]
struct Condition {
    operands: Vec<ScalarExpr>,
    /// Reads operand `i` as column `i`.
    test: Rc<ScalarExpr>,
    /// Set if the test is that the operands are among keys which a relation is known to have.
    known: Option<Rc<KnownKeys>>,
    /// Set if the test keeps the first rows of an order. Its terms are the operands.
    order: Option<Rc<[ColumnOrder]>>,
}

/// Keys that occur in the rows of some relations.
pub(super) struct KnownKeys {
    origins: Vec<KeyOrigin>,
    pub keys: Vec<Row>,
}

/// The rows from which keys were taken.
#[derive(Clone, PartialEq)]
pub(super) struct KeyOrigin {
    pub relation: Id,
    /// Conditions that the rows satisfy, over the relation's columns.
    pub conditions: Vec<ScalarExpr>,
    /// The parts of a key, over the relation's columns.
    pub parts: Vec<ScalarExpr>,
}

/// Equal conditions keep the same rows, whatever is known about their keys.
impl PartialEq for Condition {
    fn eq(&self, other: &Condition) -> bool {
        self.operands == other.operands && self.test == other.test && self.order == other.order
    }
}

impl Condition {
    fn predicate(&self) -> ScalarExpr {
        substituted(&self.test, &self.operands)
    }
}

impl Restriction {
    pub const NONE: Restriction = Restriction(vec![]);

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether it keeps the first rows of an order.
    pub fn is_of_page(&self) -> bool {
        self.0.iter().any(|condition| condition.order.is_some())
    }

    fn push(&mut self, operands: Vec<ScalarExpr>, test: ScalarExpr, known: Option<KnownKeys>) {
        if !operands.iter().any(can_fail) {
            self.0.push(Condition {
                operands,
                test: Rc::new(test),
                known: known.map(Rc::new),
                order: None,
            });
        }
    }

    /// Adds a condition over the columns, unless it can fail.
    pub fn push_condition(&mut self, condition: ScalarExpr) {
        let columns = Vec::from_iter(condition.support());
        let test = permuted(&condition, &|column| {
            columns.partition_point(|of| *of < column)
        });
        if !can_fail(&test) {
            self.push(
                columns.into_iter().map(ScalarExpr::Column).collect(),
                test,
                None,
            );
        }
    }

    /// Restricts expressions of these types to some keys, in which NULL equals NULL. Each part gets
    /// a list of its own, which an index can serve.
    pub fn push_keys(
        &mut self,
        parts: Vec<(ScalarExpr, SqlType)>,
        keys: Vec<Row>,
        origins: Vec<KeyOrigin>,
    ) {
        let mut tests = vec![];
        for (at, (part, ty)) in parts.iter().enumerate() {
            let values = keys.iter().map(|key| key.column(at));
            tests.extend(among(ty, values.collect()).map(|test| (vec![part.clone()], test)));
        }
        let are_exact = tests.len() == parts.len() && parts.iter().all(|(_, ty)| is_exact(ty));
        let origins = (are_exact && !origins.is_empty()).then_some(origins);
        if origins.is_some() && parts.len() > 1 {
            let (operands, types): (Vec<_>, Vec<_>) = parts.into_iter().unzip();
            tests.push((operands, among_keys(types, &keys)));
        }
        let last = tests.pop();
        for (operands, test) in tests {
            self.push(operands, test, None);
        }
        if let Some((operands, test)) = last {
            let known = origins.map(|origins| KnownKeys { origins, keys });
            self.push(operands, test, known);
        }
    }

    /// Restricts rows to those that do not come after `last`, which has a value for each term.
    pub fn push_up_to(&mut self, terms: &[Term], types: &[SqlType], last: &Row) {
        let mut is_wanted = None;
        for (at, term) in terms.iter().enumerate().rev() {
            let (column, value) = (ScalarExpr::Column(at), last.column(at));
            let is_null = test("is_null", vec![column.clone()]);
            let compare = |name| {
                let value = ScalarExpr::literal(value, types[at].clone());
                test(name, vec![column.clone(), value])
            };
            let (before, up_to) = if term.desc {
                ("gt", "ge")
            } else {
                ("lt", "le")
            };
            if is_wanted.is_none() && !value.is_null() && term.nulls_last {
                is_wanted = Some(compare(up_to));
                continue;
            }
            let (mut arms, is_equal) = match (value.is_null(), term.nulls_last) {
                (true, true) => (vec![test("is_not_null", vec![column.clone()])], is_null),
                (true, false) => (vec![], is_null),
                (false, true) => (vec![compare(before)], compare("eq")),
                (false, false) => (vec![is_null, compare(before)], compare("eq")),
            };
            arms.push(match is_wanted {
                Some(later) => test("and", vec![is_equal, later]),
                None => is_equal,
            });
            is_wanted = Some(test("or", arms));
        }
        let operands = Vec::from_iter(terms.iter().map(|term| term.expr.clone()));
        if let Some(test) = is_wanted.filter(|_| !operands.iter().any(can_fail)) {
            let order = terms.iter().enumerate().map(|(at, term)| term.on(at));
            self.0.push(Condition {
                operands,
                test: Rc::new(test),
                known: None,
                order: Some(order.collect()),
            });
        }
    }

    pub fn extend(&mut self, more: Restriction) {
        for condition in more.0 {
            // Nested subqueries find the same keys again.
            if !self.0.contains(&condition) {
                self.0.push(condition);
            }
        }
    }

    /// The relations that are known to have the keys of all rows which satisfy this restriction.
    pub fn origins_of(&self, parts: &[&ScalarExpr]) -> Vec<KeyOrigin> {
        let is_on_parts = |of: &&Condition| {
            (of.operands.iter().map(peeled)).eq(parts.iter().map(|part| peeled(part)))
        };
        let known = self.0.iter().filter(is_on_parts).flat_map(|of| &of.known);
        known.flat_map(|of| &of.origins).cloned().collect()
    }

    /// The block, whose output these conditions are over, followed by them.
    pub fn filter(&self, block: Mfp) -> Mfp {
        block.filter(self.0.iter().map(Condition::predicate))
    }

    /// The conditions whose operands all have a replacement, with the replacements; and the others.
    pub fn split(
        &self,
        replace: &dyn Fn(&ScalarExpr) -> Option<ScalarExpr>,
    ) -> (Restriction, Restriction) {
        let (mut moved, mut kept) = (vec![], vec![]);
        for condition in &self.0 {
            let operands = condition.operands.iter();
            let operands = operands.map(|operand| replace(operand).filter(|e| !can_fail(e)));
            match operands.collect() {
                Some(operands) => moved.push(Condition {
                    operands,
                    ..condition.clone()
                }),
                None => kept.push(condition.clone()),
            }
        }
        (Restriction(moved), Restriction(kept))
    }

    /// The conditions that read only these columns, and the others.
    pub fn split_by(&self, columns: &dyn Fn(usize) -> bool) -> (Restriction, Restriction) {
        self.split(&|operand| reads_only(operand, columns).then(|| operand.clone()))
    }

    /// Takes out the conditions that keep the first rows of an order which `accepts`.
    pub fn take_pages(&mut self, accepts: &dyn Fn(&[Term]) -> bool) -> Restriction {
        let is_accepted = |condition: &mut Condition| {
            let terms = condition.order.iter().flat_map(|order| order.iter());
            let terms = terms.map(|of| Term::of(of).with(condition.operands[of.column].clone()));
            condition.order.is_some() && accepts(&Vec::from_iter(terms))
        };
        Restriction(self.0.extract_if(.., is_accepted).collect())
    }

    /// Moves the conditions below a block. Returns them, and the block with those that stay.
    pub fn below(&self, block: Mfp) -> (Restriction, Mfp) {
        let (moved, kept) = self.split(&|operand| over_input(&block, operand));
        (moved, kept.filter(block))
    }

    /// The distinct rows of a block over `base` under this restriction, if they are known without
    /// reading it: candidates for them, and the block that they still have to pass.
    ///
    /// A subquery is computed for the distinct keys of the outer rows. When those rows have been
    /// restricted to a page, the keys are the page's own, and no scan needs to confirm them.
    pub fn known_keys(&self, base: &Mir, block: &Mfp) -> Option<(Rc<KnownKeys>, Mfp)> {
        let Mir::Get { id, .. } = base else {
            return None;
        };
        self.0.iter().find_map(|condition| {
            let known = condition.known.as_ref()?;
            let operands = || condition.operands.iter().map(|e| over_input(block, e));
            let is_same = |(operand, part): (Option<ScalarExpr>, &ScalarExpr)| {
                operand.is_some_and(|operand| peeled(&operand) == peeled(part))
            };
            let mut origins = known.origins.iter();
            let origin =
                origins.find(|of| of.relation == *id && operands().zip(&of.parts).all(is_same))?;
            let own = all_conditions(block)?;
            let others = own.iter().filter(|e| !origin.conditions.contains(e));
            let others = others.map(|e| over_parts(e, &origin.parts));
            let outputs = (0..block.output_arity()).map(ScalarExpr::Column);
            let outputs = outputs.map(|e| over_parts(&over_input(block, &e)?, &origin.parts));
            // Distinct keys give distinct rows only if the rows have all of their parts.
            let outputs: Option<Vec<usize>> = outputs.map(|e| e?.as_column()).collect();
            let outputs =
                outputs.filter(|of| (0..origin.parts.len()).all(|at| of.contains(&at)))?;
            let then = Mfp::identity(origin.parts.len());
            let then = then.filter(others.collect::<Option<Vec<_>>>()?);
            let others = self.0.iter().filter(|of| !std::ptr::eq(*of, condition));
            let then = then
                .project(outputs)
                .filter(others.map(Condition::predicate));
            Some((Rc::clone(known), then))
        })
    }
}

/// Rewrites an expression as one over the parts of a key, if it reads nothing else.
fn over_parts(e: &ScalarExpr, parts: &[ScalarExpr]) -> Option<ScalarExpr> {
    if let Some(at) = parts.iter().position(|part| peeled(part) == peeled(e)) {
        return Some(ScalarExpr::Column(at));
    }
    let mut e = e.as_column().is_none().then(|| e.clone())?;
    for child in e.children_mut() {
        *child = over_parts(child, parts)?;
    }
    Some(e)
}

fn array<'a>(element: SqlType, values: impl ExactSizeIterator<Item = Datum<'a>>) -> ScalarExpr {
    let mut packer = RowPacker::new();
    let dims = Vec::from_iter((values.len() > 0).then(|| ArrayDim::new(values.len())));
    packer.push_array(&dims, values);
    ScalarExpr::Literal(Ok(packer.finish_row()), element.array_of().nullable(false))
}

/// The test that column 0 is one of these values; `None` if the type has no such test.
pub(super) fn among(ty: &SqlType, mut values: Vec<Datum<'_>>) -> Option<ScalarExpr> {
    let name = match ty {
        SqlType::Char(_) => "any_bpchareq",
        // Arrays in an array would be another dimension.
        ty if ty.element().is_some() || has_padding(ty) => return None,
        _ => "any_eq",
    };
    values.sort_unstable();
    values.dedup();
    let has_null = values.pop_if(|last| last.is_null()).is_some();
    let list = array(ty.without_typmod(), values.into_iter());
    let is_listed = test(name, vec![ScalarExpr::Column(0), list]);
    let is_null = || test("is_null", vec![ScalarExpr::Column(0)]);
    Some(match has_null {
        true => test("or", vec![is_listed, is_null()]),
        false => is_listed,
    })
}

/// The test that the columns together are one of these keys.
fn among_keys(types: Vec<SqlType>, keys: &[Row]) -> ScalarExpr {
    let mut records = RowPacker::new();
    keys.iter().for_each(|key| records.push_record(key.iter()));
    let columns = (0..types.len()).map(ScalarExpr::Column).collect();
    let ty = SqlType::Record(types);
    let record = ScalarExpr::call(Func::get("make_record"), columns, ty.clone());
    let list = array(ty, records.as_row_ref().unpack().into_iter());
    test("any_eq", vec![record, list])
}

/// Whether a condition on this output column of an operator may be applied to the same column of
/// its input instead: it then drops whole groups, or rows that do not affect others.
pub(super) fn passes_through(plan: &Mir, column: usize) -> bool {
    match plan {
        Mir::Negate { .. }
        | Mir::Threshold { .. }
        | Mir::ArrangeBy { .. }
        | Mir::Barrier { .. }
        | Mir::Union { .. } => true,
        Mir::FlatMap { input, .. } => column < input.arity(),
        // Values with different padding are in one group, but a condition may tell them apart.
        Mir::TopK {
            input,
            group_key: key,
            ..
        }
        | Mir::Window {
            input,
            partition_key: key,
            ..
        } => key.contains(&column) && !has_padding(&input.types()[column].ty),
        Mir::Constant { .. }
        | Mir::Get { .. }
        | Mir::Let { .. }
        | Mir::Project { .. }
        | Mir::Map { .. }
        | Mir::Filter { .. }
        | Mir::Join { .. }
        | Mir::Reduce { .. }
        | Mir::Recursive { .. } => false,
    }
}
