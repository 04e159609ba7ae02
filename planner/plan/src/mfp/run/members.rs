//! Tests whether a value is in a list that is known, `= ANY` and `<> ALL`: the elements are hashed
//! once, not compared with each row.

use crate::KnownFunc;
use crate::mfp::{Mfp, TemporalBound};
use crate::scalar::ScalarExpr;
use crate::scalar::eval::EvalCtx;
use hashbrown::{DefaultHashBuilder, HashTable};
use repr::{ArrayRef, Datum, Row, RowArena, SqlError};
use std::borrow::Cow;
use std::hash::BuildHasher;
use std::sync::Arc;

/// Lists of fewer elements are searched as fast as hashed.
const ELEMENTS_MIN: usize = 8;

#[derive(Clone, Debug)]
pub(super) struct ListTest {
    value: ScalarExpr,
    list: Arc<Members>,
    /// `<> ALL`
    negated: bool,
}

impl ListTest {
    /// The test that this call is, if it is one with a long list.
    pub fn of(call: &ScalarExpr) -> Option<ListTest> {
        let (value, list, negated) = parts(call)?;
        Some(ListTest {
            value: value.clone(),
            list: Arc::new(Members::new(list)),
            negated,
        })
    }

    #[inline]
    pub fn eval<'a>(
        &'a self,
        ctx: &EvalCtx,
        columns: &[Datum<'a>],
        arena: &'a RowArena,
    ) -> Result<Datum<'a>, SqlError> {
        let value = self.value.eval(ctx, columns, arena)?;
        if value.is_null() {
            return Ok(Datum::Null);
        }
        let found = self.list.contains(value);
        if !found && self.list.has_null {
            return Ok(Datum::Null);
        }
        Ok(Datum::Bool(found != self.negated))
    }
}

/// Whether this call tests a list that is hashed.
pub fn is_hashed_list_test(call: &ScalarExpr) -> bool {
    parts(call).is_some()
}

/// The value, the list, and whether the value must not be in it.
fn parts(call: &ScalarExpr) -> Option<(&ScalarExpr, ArrayRef<'_>, bool)> {
    let ScalarExpr::Call { func, args, .. } = call else {
        return None;
    };
    let negated = func.is(KnownFunc::AllNe);
    if !negated && !func.is(KnownFunc::AnyEq) {
        return None;
    }
    let [value, list] = args.as_slice() else {
        return None;
    };
    match list.as_literal()? {
        Datum::Array(list) if list.iter().nth(ELEMENTS_MIN - 1).is_some() => {
            Some((value, list, negated))
        }
        _ => None,
    }
}

/// The block with each such test inside a larger expression as an expression of its own, where it
/// can be hashed. Only tests that never fail and that read the input: they are computed also where
/// the larger expression would not have asked.
pub(super) fn apart(mfp: &Mfp) -> Cow<'_, Mfp> {
    let mut tests: Vec<ScalarExpr> = vec![];
    let mut collect = |whole: &ScalarExpr| {
        whole.visit(&mut |part| {
            let is_apart = std::ptr::eq(part, whole)
                || parts(part).is_none_or(|(value, ..)| {
                    value.contains_error_potential()
                        || value
                            .support()
                            .last()
                            .is_some_and(|c| *c >= mfp.input_arity)
                });
            if !is_apart && !tests.contains(part) {
                tests.push(part.clone());
            }
        });
    };
    mfp.expressions.iter().for_each(&mut collect);
    mfp.predicates.iter().for_each(|(_, p)| collect(p));
    if tests.is_empty() {
        return Cow::Borrowed(mfp);
    }
    let arity = mfp.input_arity;
    let moved = |column: usize| column + if column < arity { 0 } else { tests.len() };
    let rewritten = |expression: &ScalarExpr| {
        let mut expression = expression.clone();
        expression.permute(&moved);
        expression.visit_mut_post(&mut |part| {
            if parts(part).is_some()
                && let Some(at) = tests.iter().position(|test| test == part)
            {
                *part = ScalarExpr::Column(arity + at);
            }
        });
        expression
    };
    Cow::Owned(Mfp {
        input_arity: arity,
        expressions: tests
            .iter()
            .cloned()
            .chain(mfp.expressions.iter().map(rewritten))
            .collect(),
        predicates: mfp
            .predicates
            .iter()
            .map(|(known, p)| (known + tests.len(), rewritten(p)))
            .collect(),
        projection: mfp.projection.iter().map(|c| moved(*c)).collect(),
        temporal: mfp
            .temporal
            .iter()
            .map(|bound| match bound {
                TemporalBound::From(e) => TemporalBound::From(rewritten(e)),
                TemporalBound::Until(e) => TemporalBound::Until(rewritten(e)),
            })
            .collect(),
    })
}

/// The elements of a list.
#[derive(Clone, Debug)]
struct Members {
    /// Each as a row of one column, without NULL.
    elements: HashTable<Row>,
    has_null: bool,
    hasher: DefaultHashBuilder,
}

impl Members {
    fn new(list: ArrayRef<'_>) -> Members {
        let mut members = Members {
            elements: HashTable::new(),
            has_null: false,
            hasher: DefaultHashBuilder::default(),
        };
        for element in list.iter() {
            if element.is_null() {
                members.has_null = true;
            } else {
                members.insert(element);
            }
        }
        members
    }

    fn insert(&mut self, element: Datum<'_>) {
        let Members {
            elements, hasher, ..
        } = self;
        let hash = hasher.hash_one(element);
        let entry = elements.entry(
            hash,
            |row| datum(row) == element,
            |row| hasher.hash_one(datum(row)),
        );
        entry.or_insert_with(|| Row::pack_slice(&[element]));
    }

    #[inline]
    fn contains(&self, value: Datum<'_>) -> bool {
        let hash = self.hasher.hash_one(value);
        let found = self.elements.find(hash, |row| datum(row) == value);
        found.is_some()
    }
}

fn datum(row: &Row) -> Datum<'_> {
    row.iter().next().unwrap_or(Datum::Null)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Func;
    use crate::mfp::{MfpPlan, MfpScratch};
    use repr::SqlType;

    fn test(name: &str, value: ScalarExpr, with_null: bool) -> ScalarExpr {
        let arena = RowArena::new();
        let numbers = (0..20).map(|n| Datum::Int64(n * 3));
        let elements: Vec<Datum<'_>> = numbers.chain(with_null.then_some(Datum::Null)).collect();
        let list = arena.make_datum(|packer| packer.push_list(elements.iter()));
        let list = ScalarExpr::literal(list, SqlType::Int64.array_of());
        ScalarExpr::call(Func::get(name), vec![value, list], SqlType::Bool)
    }

    fn values() -> impl Iterator<Item = Datum<'static>> {
        (0..20).map(Datum::Int64).chain([Datum::Null])
    }

    #[test]
    fn a_value_is_found_as_the_comparison_finds_it() {
        let arena = RowArena::new();
        for (name, with_null) in [
            ("any_eq", true),
            ("any_eq", false),
            ("all_ne", true),
            ("all_ne", false),
        ] {
            let call = test(name, ScalarExpr::Column(0), with_null);
            let hashed = ListTest::of(&call).expect("a long list");
            for datum in values() {
                let compared = call.eval(&EvalCtx::default(), &[datum], &arena);
                let found = hashed.eval(&EvalCtx::default(), &[datum], &arena);
                assert_eq!(found, compared, "{name} {with_null} {datum:?}");
            }
        }
    }

    #[test]
    fn a_test_inside_an_expression_is_hashed_too() {
        let inner = test("all_ne", ScalarExpr::Column(1), false);
        let either = |other: ScalarExpr| {
            ScalarExpr::call(Func::get("or"), vec![other, inner.clone()], SqlType::Bool)
        };
        let is_null = ScalarExpr::call(
            Func::get("is_null"),
            vec![ScalarExpr::Column(0)],
            SqlType::Bool,
        );
        let mfp = Mfp {
            input_arity: 2,
            expressions: vec![is_null.clone(), either(ScalarExpr::Column(2))],
            predicates: vec![(3, either(is_null))],
            projection: vec![1, 3, 2],
            temporal: vec![],
        };
        let hashed = apart(&mfp);
        assert_eq!(hashed.expressions[0], inner, "the list is there once");
        assert_eq!(hashed.expressions.len(), 3);
        let plan = MfpPlan::new(mfp.clone());
        let mut scratch = MfpScratch::new();
        for (a, b) in values().flat_map(|a| values().map(move |b| (a, b))) {
            let found = plan.evaluate(Row::pack_slice(&[a, b]).as_ref(), &mut scratch);
            assert_eq!(found, mfp.eval(&EvalCtx::default(), &[a, b]), "{a:?} {b:?}");
        }
    }
}
