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

/// In conjunctive normal form: a row matches if each clause has a comparison that is true.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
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
}

impl Comparison {
    fn holds(&self, datum: Datum<'_>) -> bool {
        let value = self.value.iter().next().unwrap_or(Datum::Null);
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
