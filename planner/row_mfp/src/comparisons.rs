//! Conditions that only compare columns, evaluated without the interpreter.
//!
//! Most filters and CASE conditions have this form once their literals are columns. Such a
//! condition cannot fail, and only whether it is true matters, not whether it is false or NULL.

use super::column::{Column, RowMask};
use plan::{Func, KnownFunc, ScalarExpr};
use repr::Datum;
use std::cmp::Ordering::{self, Equal, Greater, Less};

/// A conjunction of comparisons.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Comparisons(Vec<Comparison>);

#[derive(Clone, PartialEq, Eq, Hash)]
struct Comparison {
    left: usize,
    right: usize,
    /// The orders for which it is true, as [`bit`]s.
    accepted: u8,
}

#[inline]
fn bit(order: Ordering) -> u8 {
    1 << (order as i8 + 1)
}

fn accepted(func: Func) -> Option<u8> {
    Some(match func.name() {
        "eq" => bit(Equal),
        "ne" => bit(Less) | bit(Greater),
        "lt" => bit(Less),
        "le" => bit(Less) | bit(Equal),
        "gt" => bit(Greater),
        "ge" => bit(Greater) | bit(Equal),
        _ => return None,
    })
}

impl Comparisons {
    /// Whether the function is one of the comparisons.
    pub fn compares(func: Func) -> bool {
        accepted(func).is_some()
    }

    /// `None` if the condition has another form.
    pub fn of(condition: &ScalarExpr) -> Option<Comparisons> {
        let mut all = Comparisons(vec![]);
        all.add(condition).then_some(all)
    }

    fn add(&mut self, condition: &ScalarExpr) -> bool {
        let ScalarExpr::Call { func, args, .. } = condition else {
            return false;
        };
        if func.is(KnownFunc::And) {
            return args.iter().all(|arg| self.add(arg));
        }
        let Some(accepted) = accepted(*func) else {
            return false;
        };
        let [ScalarExpr::Column(left), ScalarExpr::Column(right)] = args[..] else {
            return false;
        };
        self.0.push(Comparison {
            left,
            right,
            accepted,
        });
        true
    }

    pub fn operands(&self) -> impl Iterator<Item = usize> {
        self.0
            .iter()
            .flat_map(|comparison| [comparison.left, comparison.right])
    }

    /// The rows of a block in which they are true. `None` unless all operands are vectors.
    pub fn true_rows(&self, columns: &[Column<'_>]) -> Option<RowMask> {
        self.0.iter().try_fold(RowMask::MAX, |rows, comparison| {
            let (x, y) = (
                columns[comparison.left].as_vector()?,
                columns[comparison.right].as_vector()?,
            );
            let (x, y) = (x.aligned_with(y)?, y.aligned_with(x)?);
            let accepted =
                match [Less, Equal, Greater].map(|order| comparison.accepted & bit(order) != 0) {
                    [true, false, false] => x.rows_where(&y, i64::lt),
                    [true, true, false] => x.rows_where(&y, i64::le),
                    [false, false, true] => x.rows_where(&y, i64::gt),
                    [false, true, true] => x.rows_where(&y, i64::ge),
                    [false, _, false] => x.rows_where(&y, i64::eq),
                    [true, _, true] => x.rows_where(&y, i64::ne),
                };
            Some(rows & accepted)
        })
    }

    #[inline(always)]
    pub fn are_true(&self, columns: &[Datum<'_>]) -> bool {
        // It does not stop early, because a branch on the data is often mispredicted.
        let mut all = true;
        for comparison in &self.0 {
            let order = match (&columns[comparison.left], &columns[comparison.right]) {
                (Datum::Int64(a), Datum::Int64(b)) => a.cmp(b),
                (Datum::Int32(a), Datum::Int32(b)) => a.cmp(b),
                (Datum::Date(a), Datum::Date(b)) => a.cmp(b),
                (Datum::Timestamp(a), Datum::Timestamp(b))
                | (Datum::TimestampTz(a), Datum::TimestampTz(b)) => a.cmp(b),
                (Datum::MzTimestamp(a), Datum::MzTimestamp(b)) => a.cmp(b),
                (Datum::Null, _) | (_, Datum::Null) => return false,
                (a, b) => a.cmp(b),
            };
            all &= comparison.accepted & bit(order) != 0;
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use plan::scalar::EvalCtx;
    use repr::{Interval, Numeric, PgTimestamp, RowArena, SqlType};

    #[test]
    fn comparisons_are_true_where_the_interpreter_says_so() {
        let call = |name, args| ScalarExpr::call(Func::get(name), args, SqlType::Bool);
        let of = |name, left, right| call(name, [left, right].map(ScalarExpr::Column).into());
        let numeric =
            |mantissa, scale| Datum::Numeric(Numeric::from_parts(mantissa, scale).unwrap());
        let interval = |months, days| {
            Datum::Interval(Interval {
                months,
                days,
                micros: 0,
            })
        };
        let instant = |micros| Datum::Timestamp(PgTimestamp(micros));
        let types = [
            [numeric(1, 0), numeric(100, 2), Datum::Numeric(Numeric::NAN)],
            [interval(1, 0), interval(0, 30), interval(0, 31)],
            [instant(-1), instant(1), Datum::Null],
            [0.0, -0.0, f64::NAN].map(Datum::Float64),
            [Datum::Int64(-1), Datum::Int64(1), Datum::Null],
            [Datum::Int32(-1), Datum::Int32(1), Datum::Null],
            [Datum::Float64(0.0), Datum::Float64(f64::NAN), Datum::Null],
        ];
        for name in ["eq", "ne", "lt", "le", "gt", "ge"] {
            let condition = call("and", vec![of(name, 0, 1), of("le", 1, 2)]);
            let compiled = Comparisons::of(&condition).unwrap();
            for (values, n) in types.iter().flat_map(|v| (0..27).map(move |n| (v, n))) {
                let (row, arena) = (
                    [n % 3, n / 3 % 3, n / 9].map(|i| values[i]),
                    RowArena::new(),
                );
                let expected = condition.eval(&EvalCtx::default(), &row, &arena).unwrap();
                assert_eq!(
                    compiled.are_true(&row),
                    expected.is_true(),
                    "{name} {row:?}"
                );
            }
        }
        assert!(Comparisons::of(&call("or", vec![of("eq", 0, 1), of("le", 1, 2)])).is_none());
    }
}
