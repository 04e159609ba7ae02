//! Expands arithmetic over the source and other inputs into a sum of products, each with one factor
//! of the source and one of the others. A sum over the source's rows distributes over these.
//!
//! ```text
//! (o.price - s.discount) * o.items    ->    (o.price * o.items) * 1 + o.items * (-s.discount)
//! ```
//!
//! A product is expanded only if its factors have declared scales. That rules out rounding, and
//! infinities, for which `(0 + 1) * y` is not `0 * y + 1 * y`.
//!
//! The terms are numerics, so the overflows of integers must be found separately. An operation with
//! only one factor of the source is monotone in it: if it overflows for any row of a group, it does
//! for the least or the greatest. Other operations that can overflow are not expanded.

use super::carry::{Lineage, Origin};
use crate::transform::scalars::{
    as_number, call, case, numeric, numeric_call, parts, place, to_numeric, unwidened,
};
use plan::ScalarExpr;
use planner::mir::expr;
use repr::numeric::SCALE_MAX;
use repr::{ColumnType, Datum, SqlType};

/// A product of sums has exponentially many terms.
const TERMS_MAX: usize = 8;

#[derive(Default)]
pub struct Polynomial {
    terms: Vec<Term>,
    /// The largest parts of the expression that read only the source.
    operands: Vec<ScalarExpr>,
    integer_steps: Vec<IntegerStep>,
}

/// A product of two numerics. `None` stands for 1.
#[derive(Clone)]
pub struct Term {
    pub own: Option<ScalarExpr>,
    pub others: Option<ScalarExpr>,
}

/// An operation whose result must fit an integer type. Only one of its terms reads the source.
pub struct IntegerStep {
    pub terms: Vec<Term>,
    pub ty: SqlType,
    /// The function that converts a numeric to that type.
    pub cast: &'static str,
}

impl Polynomial {
    pub fn of(e: &ScalarExpr, lineage: &Lineage, types: &[ColumnType]) -> Option<Polynomial> {
        if expr::size(e) > expr::INLINE_SIZE_MAX {
            return None;
        }
        let mut polynomial = Polynomial::default();
        polynomial.terms = polynomial.expand(e, lineage, types)?;
        Some(polynomial)
    }

    pub fn terms(&self) -> &[Term] {
        &self.terms
    }

    pub fn integer_steps(&self) -> &[IntegerStep] {
        &self.integer_steps
    }

    /// The term's own factor, or NULL for a row of the source that makes the whole expression NULL.
    pub fn summand(&self, term: &Term) -> ScalarExpr {
        let own = term.own.clone().unwrap_or_else(|| numeric(1.into()));
        if self.terms.len() == 1 || self.operands.contains(&own) && self.operands.len() == 1 {
            return own;
        }
        let nulls = call("num_nulls", self.operands.clone(), SqlType::Int32);
        let zero = ScalarExpr::literal(Datum::Int32(0), SqlType::Int32);
        case(
            expr::eq(nulls, zero, &SqlType::Int32),
            own,
            ScalarExpr::null(SqlType::Numeric(None)),
        )
    }

    fn expand(
        &mut self,
        e: &ScalarExpr,
        lineage: &Lineage,
        types: &[ColumnType],
    ) -> Option<Vec<Term>> {
        let e = unwidened(e);
        let value = to_numeric(e.clone(), types)?;
        match lineage.origin(e) {
            Origin::Source(_) => {
                place(&mut self.operands, value.clone());
                return Some(vec![Term {
                    own: Some(value),
                    others: None,
                }]);
            }
            Origin::Others => return Some(vec![Term::of_others(value)]),
            Origin::Both => {}
        }
        let (name, [a, b]) = parts(e)? else {
            return None;
        };
        let (left, right) = (
            self.expand(a, lineage, types)?,
            self.expand(b, lineage, types)?,
        );
        let terms = merged(match name {
            "int2pl" | "int4pl" | "int8pl" | "decimal_add" => [left, right].concat(),
            "int2mi" | "int4mi" | "int8mi" | "decimal_sub" => left
                .into_iter()
                .chain(right.into_iter().map(Term::negated))
                .collect(),
            "int2mul" | "int4mul" | "int8mul" | "decimal_mul"
                if scale_max(e, types)? <= u32::from(SCALE_MAX) =>
            {
                left.iter()
                    .flat_map(|l| right.iter().map(|r| l.times(r)))
                    .collect()
            }
            _ => return None,
        });
        let ty = e.typ(types).ty;
        // An operation on two narrower integers cannot overflow.
        if let Some(cast) = narrowing_cast(&ty)
            && (unwidened(a) == a || unwidened(b) == b)
        {
            if terms.iter().filter(|term| term.own.is_some()).count() > 1 {
                return None;
            }
            let terms = terms.clone();
            self.integer_steps.push(IntegerStep { terms, ty, cast });
        }
        (terms.len() <= TERMS_MAX).then_some(terms)
    }
}

impl Term {
    fn of_others(value: ScalarExpr) -> Term {
        Term {
            own: None,
            others: Some(value),
        }
    }

    fn negated(mut self) -> Term {
        let factor = if self.own.is_some() {
            &mut self.own
        } else {
            &mut self.others
        };
        *factor = factor
            .take()
            .map(|e| numeric_call("numeric_uminus", vec![e]));
        self
    }

    fn times(&self, other: &Term) -> Term {
        let product = |a: &Option<ScalarExpr>, b: &Option<ScalarExpr>| {
            a.iter().chain(b).cloned().reduce(multiply)
        };
        Term {
            own: product(&self.own, &other.own),
            others: product(&self.others, &other.others),
        }
    }
}

/// Adds up the source's factors of terms that are otherwise equal.
fn merged(terms: Vec<Term>) -> Vec<Term> {
    let mut all: Vec<Term> = vec![];
    for term in terms {
        let mut alike = all.iter_mut().filter(|known| known.others == term.others);
        match (alike.find_map(|known| known.own.as_mut()), &term.own) {
            (Some(sum), Some(own)) => *sum = add(sum.clone(), own.clone()),
            _ => all.push(term),
        }
    }
    all
}

fn narrowing_cast(ty: &SqlType) -> Option<&'static str> {
    match ty {
        SqlType::Int16 => Some("cast_numeric_to_int2"),
        SqlType::Int32 => Some("cast_numeric_to_int4"),
        SqlType::Int64 => Some("cast_numeric_to_int8"),
        _ => None,
    }
}

pub fn add(a: ScalarExpr, b: ScalarExpr) -> ScalarExpr {
    numeric_call("decimal_add", vec![a, b])
}

pub fn multiply(a: ScalarExpr, b: ScalarExpr) -> ScalarExpr {
    numeric_call("decimal_mul", vec![a, b])
}

/// The largest scale of an exact number that cannot be infinite.
fn scale_max(e: &ScalarExpr, types: &[ColumnType]) -> Option<u32> {
    let e = unwidened(e);
    if let Some(number) = as_number(e) {
        return Some(number.scale().into());
    }
    let of = |e: &ScalarExpr| scale_max(e, types);
    match (parts(e), e.typ(types).ty) {
        (_, SqlType::Int16 | SqlType::Int32 | SqlType::Int64) => Some(0),
        (Some(("decimal_mul", [a, b])), _) => of(a)?.checked_add(of(b)?),
        (Some(("decimal_add" | "decimal_sub" | "coalesce", args)), _) => {
            args.iter().try_fold(0, |max, arg| Some(of(arg)?.max(max)))
        }
        (None, SqlType::Numeric(Some(typmod))) if matches!(e, ScalarExpr::Column(_)) => {
            Some(u32::try_from(typmod.scale).unwrap_or(0))
        }
        _ => None,
    }
}
