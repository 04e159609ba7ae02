//! Index selection: turns a block's predicates on indexed columns into key lookups or a range scan.

use super::pipeline::{Pipeline, Source};
use super::{Index, KeyRange, Query};
use plan::mfp::Mfp;
use plan::scalar::ScalarExpr;
use plan::scalar::widening::Widening;
use repr::{Datum, GlobalId, Row, SqlError, SqlType};
use std::collections::BTreeMap;
use std::ops::Bound;

/// An index is worth it for one in so many rows: whoever reads it jumps from row to row.
const WORTH: u64 = 6;

/// Of a long list so many values are counted.
const COUNTED_KEYS: usize = 16;

/// What the predicates of a block say of input columns.
#[derive(Default)]
pub(super) struct ColumnConstraints<'m> {
    /// The only value that a column may have.
    pub equal: BTreeMap<usize, Datum<'m>>,
    /// The only values, in order.
    among: BTreeMap<usize, Vec<Datum<'m>>>,
    /// The least and the greatest values that it may have.
    from: BTreeMap<usize, Bound<Datum<'m>>>,
    to: BTreeMap<usize, Bound<Datum<'m>>>,
}

impl<'m> ColumnConstraints<'m> {
    pub fn of(block: &'m Mfp) -> ColumnConstraints<'m> {
        let mut known = ColumnConstraints::default();
        for (_, predicate) in &block.predicates {
            if let Some((column, mut values)) = listed(predicate)
                && column < block.input_arity
            {
                values.sort_unstable();
                values.dedup();
                known.among.insert(column, values);
                continue;
            }
            let ScalarExpr::Call { func, args, .. } = predicate else {
                continue;
            };
            let [left, right] = &args[..] else { continue };
            let (name, found) = match pair(left, right) {
                Some(found) => (Some(*func), found),
                None => match pair(right, left) {
                    Some(found) => (func.commuted(), found),
                    None => continue,
                },
            };
            let (Some(func), (column, value, ty)) = (name, found) else {
                continue;
            };
            let is_number = matches!(
                ty,
                SqlType::Numeric(_) | SqlType::Float32 | SqlType::Float64
            );
            if column >= block.input_arity || value.is_null() || !(exact(ty) || is_number) {
                continue;
            }
            match func.name() {
                // 1.0 and 1.00 are different keys, but have one place in the order.
                "eq" if is_number => {
                    known.from.insert(column, Bound::Included(value));
                    known.to.insert(column, Bound::Included(value)).map(drop)
                }
                "eq" => known.equal.insert(column, value).map(drop),
                // psql looks for names with such patterns.
                "regex_match" => only_match(value)
                    .and_then(|text| known.equal.insert(column, text))
                    .map(drop),
                "gt" => known.from.insert(column, Bound::Excluded(value)).map(drop),
                "ge" => known.from.insert(column, Bound::Included(value)).map(drop),
                "lt" => known.to.insert(column, Bound::Excluded(value)).map(drop),
                "le" => known.to.insert(column, Bound::Included(value)).map(drop),
                _ => None,
            };
        }
        known
    }

    /// How many columns of an index have one value.
    pub fn equal_in(&self, index: &Index) -> usize {
        let columns = index.columns.iter();
        columns.take_while(|c| self.equal.contains_key(c)).count()
    }

    /// Where in the index the rows are, of which the first `equal` columns have one value. Without
    /// those that have NULL next, if it says so.
    pub fn between(&self, index: &Index, equal: usize, without_null: bool) -> KeyRange {
        let key = || index.columns[..equal].iter().map(|c| self.equal[c]);
        let end = |of: Option<&Bound<Datum<'m>>>| match of {
            Some(Bound::Included(value)) => Bound::Included(Row::pack(key().chain([*value]))),
            Some(Bound::Excluded(value)) => Bound::Excluded(Row::pack(key().chain([*value]))),
            Some(Bound::Unbounded) | None if equal > 0 => Bound::Included(Row::pack(key())),
            Some(Bound::Unbounded) | None => Bound::Unbounded,
        };
        let next = index.columns.get(equal);
        let from = end(next.and_then(|c| self.from.get(c)));
        // A comparison with NULL is not true.
        let last = Bound::Excluded(Datum::Null);
        let is_bounded = next.is_some_and(|c| self.from.contains_key(c));
        let to = match next.and_then(|c| self.to.get(c)) {
            None if next.is_some() && (without_null || is_bounded) => end(Some(&last)),
            to => end(to),
        };
        KeyRange { from, to }
    }

    fn is_bounded(&self, column: usize) -> bool {
        self.from.contains_key(&column) || self.to.contains_key(&column)
    }
}

/// The only text that a regular expression matches, if it is plain text between `^` and `$`.
fn only_match(pattern: Datum<'_>) -> Option<Datum<'_>> {
    let Datum::String(pattern) = pattern else {
        return None;
    };
    let text = pattern.strip_prefix('^')?.strip_suffix('$')?;
    let in_parentheses = text.strip_prefix('(').and_then(|t| t.strip_suffix(')'));
    let text = in_parentheses.unwrap_or(text);
    let is_plain = text
        .chars()
        .all(|c| c.is_alphanumeric() || matches!(c, '_' | ' '));
    // Keys of char(n) have no blanks at their end.
    (is_plain && !text.ends_with(' ')).then_some(Datum::String(text))
}

/// A column that must have one of several values, and these.
fn listed(predicate: &ScalarExpr) -> Option<(usize, Vec<Datum<'_>>)> {
    let ScalarExpr::Call { func, args, .. } = predicate else {
        return None;
    };
    if func.is("or") {
        let mut values = vec![];
        let mut column = None;
        for arg in args {
            let (of, more) = match arg {
                ScalarExpr::Call { func, args, .. } if func.is("eq") => {
                    let [left, right] = &args[..] else {
                        return None;
                    };
                    let (of, value, ty) = pair(left, right).or_else(|| pair(right, left))?;
                    (of, exact(ty).then(|| vec![value])?)
                }
                other => listed(other)?,
            };
            if *column.get_or_insert(of) != of {
                return None;
            }
            values.extend(more);
        }
        values.retain(|value| !value.is_null());
        return Some((column?, values));
    }
    let [column, list] = &args[..] else {
        return None;
    };
    let (column, narrow) = searched_column(column)?;
    let ScalarExpr::Literal(Ok(_), ty) = list else {
        return None;
    };
    match (&ty.ty, list.as_literal()) {
        (SqlType::Array(element), Some(Datum::Array(list)))
            if func.is("any_eq") && exact(element) =>
        {
            Some((
                column,
                list.iter()
                    .filter(|value| !value.is_null())
                    .filter_map(narrow)
                    .collect(),
            ))
        }
        _ => None,
    }
}

/// Whether equal values of the type are identical.
fn exact(ty: &SqlType) -> bool {
    !ty.without_typmod().needs_key_canonical()
}

fn pair<'a>(column: &ScalarExpr, value: &'a ScalarExpr) -> Option<(usize, Datum<'a>, &'a SqlType)> {
    let ScalarExpr::Literal(Ok(_), ty) = value else {
        return None;
    };
    let (column, narrow) = searched_column(column)?;
    Some((column, narrow(value.as_literal()?)?, &ty.ty))
}

/// Converts a value to the type of a column, if it fits.
type ColumnCast = fn(Datum<'_>) -> Option<Datum<'_>>;

/// The column that an expression is. Drivers often send integers in a wider type than the column's,
/// and the plan, which cannot know that they fit, widens the column.
fn searched_column(e: &ScalarExpr) -> Option<(usize, ColumnCast)> {
    let (column, narrow): (_, ColumnCast) = match e {
        ScalarExpr::Call { func, args, .. } => match Widening::of_integers(*func)?.from {
            SqlType::Int16 => (&args[0], |value| integer(value).map(Datum::Int16)),
            SqlType::Int32 => (&args[0], |value| integer(value).map(Datum::Int32)),
            _ => return None,
        },
        _ => (e, |value| Some(value)),
    };
    match column {
        ScalarExpr::Column(column) => Some((*column, narrow)),
        _ => None,
    }
}

fn integer<T: TryFrom<i64>>(value: Datum<'_>) -> Option<T> {
    match value {
        Datum::Int32(value) => i64::from(value).try_into().ok(),
        Datum::Int64(value) => value.try_into().ok(),
        _ => None,
    }
}

impl<'q> Query<'q> {
    /// Rows that contain those which the block keeps, if an index says where few of them are.
    pub fn search(&self, id: GlobalId, block: &Mfp) -> Result<Option<Pipeline<'q>>, SqlError> {
        let known = ColumnConstraints::of(block);
        let relations = self.env.relations;
        let mut best: Option<(u64, Source<'q>)> = None;
        for index in relations.indexes(id) {
            let equal = known.equal_in(&index);
            if equal == index.columns.len() && index.is_unique {
                let key = Row::pack(index.columns.iter().map(|c| known.equal[c]));
                let by = relations.open(id, &index)?;
                let keys = vec![key];
                return Ok(Some(Pipeline::new(Source::IndexLookup { by, keys })));
            }
            if let Some((rows, source)) = self.search_list(id, &index, &known)? {
                if best.as_ref().is_none_or(|(least, _)| rows < *least) {
                    best = Some((rows, source));
                }
                continue;
            }
            let next = index.columns.get(equal);
            if equal == 0 && !next.is_some_and(|c| known.is_bounded(*c)) {
                continue;
            }
            let by = relations.open(id, &index)?;
            let keys = known.between(&index, equal, false);
            let rows = by.count(&keys)?;
            let rows = if by.is_clustered() {
                rows / WORTH * 2
            } else {
                rows.saturating_mul(relations.random_cost(id))
            };
            if best.as_ref().is_none_or(|(least, _)| rows < *least) {
                best = Some((rows, Source::KeyRange { by, keys }));
            }
        }
        let Some((rows, source)) = best else {
            return Ok(None);
        };
        let is_worth = rows.saturating_mul(WORTH) <= relations.size(id)?;
        Ok(is_worth.then(|| Pipeline::new(source)))
    }

    /// The rows that have one of several values in the only column of an index, and how many there
    /// are, about.
    fn search_list(
        &self,
        id: GlobalId,
        index: &Index,
        known: &ColumnConstraints<'_>,
    ) -> Result<Option<(u64, Source<'q>)>, SqlError> {
        let [column] = &index.columns[..] else {
            return Ok(None);
        };
        let Some(values) = known.among.get(column) else {
            return Ok(None);
        };
        let keys: Vec<Row> = values.iter().map(|v| Row::pack_slice(&[*v])).collect();
        let by = self.env.relations.open(id, index)?;
        let mut rows = keys.len() as u64;
        if !index.is_unique {
            let (mut counted, mut found) = (0, 0);
            for key in keys
                .iter()
                .step_by(keys.len().div_ceil(COUNTED_KEYS).max(1))
            {
                counted += 1;
                found += by.count(&KeyRange::equal(key))?;
            }
            rows = (rows * found).checked_div(counted).unwrap_or(0);
        }
        Ok(Some((
            rows.saturating_mul(self.env.relations.random_cost(id)),
            Source::IndexLookup { by, keys },
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_text_between_anchors_is_the_only_match() {
        let only = |pattern| only_match(Datum::String(pattern));
        for pattern in ["^t1$", "^(t1)$"] {
            assert_eq!(only(pattern), Some(Datum::String("t1")));
        }
        for pattern in [
            "t1", "^t1", "^t.$", "^(a|b)$", "^(t1$", "^t1\\$", "^t $", "(?i)^t1$",
        ] {
            assert_eq!(only(pattern), None, "{pattern}");
        }
    }
}
