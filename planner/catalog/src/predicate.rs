//! Predicates that describe which rows of a table a transaction has read, or a partial index has.
//!
//! A commit checks that no row which satisfies one was inserted or deleted since the read
//! (precision locking, checked optimistically). An update is a deletion and an insertion, so this
//! finds rows that enter the range, leave it, or change within it.
//!
//! Predicates are part of the log, and all nodes must evaluate them alike in every release. So they
//! have no functions, only comparisons of columns with values.

use std::cmp::Ordering;

use repr::{Datum, Row};
use serde::{Deserialize, Serialize};

/// Some rows of a table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum RowSelection {
    /// The rows with this key in a key space.
    Key { space: u32, key: Row },
    /// The rows that satisfy one of the predicates.
    Matching(Vec<Predicate>),
}

/// In conjunctive normal form: a row matches if each clause has a comparison that is true. Without
/// clauses, all rows match.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Predicate {
    pub clauses: Vec<Vec<Comparison>>,
}

/// `column operator value`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Comparison {
    pub column: usize,
    pub operator: Operator,
    /// One value. NULL equals NULL, and is neither less nor greater than anything.
    pub value: Row,
}

impl Predicate {
    pub fn comparisons(&self) -> impl Iterator<Item = &Comparison> {
        self.clauses.iter().flatten()
    }

    pub fn matches<'a>(&self, column: impl Fn(usize) -> Datum<'a>) -> bool {
        let holds = |comparison: &Comparison| comparison.holds(column(comparison.column));
        self.clauses.iter().all(|clause| clause.iter().any(holds))
    }

    /// The conjunction of two predicates, without the clauses that the other one implies.
    #[must_use]
    pub fn and(&self, other: &Predicate) -> Predicate {
        let new = other.clauses.iter().filter(|clause| !self.implies(clause));
        let new = Predicate {
            clauses: new.cloned().collect(),
        };
        let kept = self.clauses.iter().filter(|clause| !new.implies(clause));
        let mut clauses: Vec<_> = kept.cloned().collect();
        clauses.extend(new.clauses);
        Predicate { clauses }
    }

    /// Whether all matching rows satisfy the clause. Only comparisons with equal values are
    /// recognized, so false may be wrong.
    pub fn implies(&self, clause: &[Comparison]) -> bool {
        let is_in_clause = |own: &Comparison| clause.iter().any(|other| own.implies(other));
        self.clauses.iter().any(|own| own.iter().all(is_in_clause))
    }
}

impl Comparison {
    fn datum(&self) -> Datum<'_> {
        self.value.iter().next().unwrap_or(Datum::Null)
    }

    fn implies(&self, other: &Comparison) -> bool {
        let is_weaker = self.operator == other.operator
            || matches!(
                (self.operator, other.operator),
                (Operator::Equal | Operator::Less, Operator::LessOrEqual)
                    | (
                        Operator::Equal | Operator::Greater,
                        Operator::GreaterOrEqual
                    )
            );
        self.column == other.column && is_weaker && widened(self.datum()) == widened(other.datum())
    }

    fn holds(&self, datum: Datum<'_>) -> bool {
        let value = self.datum();
        let order = match (datum.is_null(), value.is_null()) {
            (false, false) => widened(datum).cmp(&widened(value)),
            (true, true) => Ordering::Equal,
            (true, false) | (false, true) => return self.operator == Operator::NotEqual,
        };
        self.operator.accepts(order)
    }
}

/// A query may compare a column with an integer of another width.
fn widened(datum: Datum<'_>) -> Datum<'_> {
    match datum {
        Datum::Int16(n) => Datum::Int64(n.into()),
        Datum::Int32(n) => Datum::Int64(n.into()),
        other => other,
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Operator {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Operator {
    fn accepts(self, order: Ordering) -> bool {
        match self {
            Operator::Equal => order.is_eq(),
            Operator::NotEqual => order.is_ne(),
            Operator::Less => order.is_lt(),
            Operator::LessOrEqual => order.is_le(),
            Operator::Greater => order.is_gt(),
            Operator::GreaterOrEqual => order.is_ge(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Operator::*;

    const VALUES: [Datum<'static>; 4] = [
        Datum::Null,
        Datum::Int32(0),
        Datum::Int64(1),
        Datum::Int16(1),
    ];

    /// All predicates of one clause with one or two comparisons of one column.
    fn predicates() -> Vec<Predicate> {
        let operators = [Equal, NotEqual, Less, LessOrEqual, Greater, GreaterOrEqual];
        let all = Vec::from_iter(operators.into_iter().flat_map(|operator| {
            VALUES.map(|value| Comparison {
                column: 0,
                operator,
                value: Row::pack_slice(&[value]),
            })
        }));
        let pairs = all.iter().zip(all.iter().cycle().skip(5));
        let pairs = pairs.map(|(a, b)| vec![a.clone(), b.clone()]);
        let clauses = all.iter().map(|one| vec![one.clone()]).chain(pairs);
        let of_clause = |clause| Predicate {
            clauses: vec![clause],
        };
        clauses.map(of_clause).collect()
    }

    #[test]
    fn a_conjunction_matches_the_rows_that_both_sides_match() {
        let (all, mut shortened) = (predicates(), 0);
        for (a, b) in all.iter().flat_map(|a| all.iter().map(move |b| (a, b))) {
            let both = a.and(b);
            shortened += usize::from(both.clauses.len() == 1);
            for value in VALUES.into_iter().chain([-1, 2].map(Datum::Int32)) {
                let expected = a.matches(|_| value) && b.matches(|_| value);
                assert_eq!(both.matches(|_| value), expected, "{a:?} {b:?} {value:?}");
            }
        }
        assert!(shortened > all.len());
    }
}
