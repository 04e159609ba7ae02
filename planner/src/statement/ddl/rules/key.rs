//! Keys of tables as their definitions have them.
//!
//! A UNIQUE index may have expressions and a WHERE clause. Each expression is a hidden column of
//! the table, which is generated like any other generated column. So is the *mark* of an index with
//! a WHERE clause, its last column: it is NULL in rows that the index does not contain, and a key
//! with a NULL conflicts with nothing.

use super::{generation_of, predicate_of};
use crate::mir::expr::can_error;
use catalog::rules::Rule;
use catalog::{Column, Item, KeyConstraint, Table};
use plan::ScalarExpr;
use repr::ColumnType;
use repr::GlobalId;
use syntax::name::quote;

/// A column of a key.
#[derive(Clone, Debug, PartialEq)]
pub struct KeyPart {
    /// The column's position in the table.
    pub column: usize,
    /// Whether clients see the column; otherwise it has the values of an expression.
    pub is_plain: bool,
    /// The name of the column, or the expression.
    pub sql: String,
}

/// The parts of a key, without the mark. `rules` are those of the table.
pub fn key_parts(rules: &[Rule], table: &Item, key: &KeyConstraint) -> Vec<KeyPart> {
    let columns = table.columns().unwrap_or_default();
    let marks = usize::from(predicate_of(rules, key.id).is_some());
    let shown = key.columns.len().saturating_sub(marks);
    let part = |column: &usize| {
        let is_plain = !columns[*column].is_hidden();
        KeyPart {
            column: *column,
            is_plain,
            sql: if is_plain {
                quote(&columns[*column].name)
            } else {
                generation_of(rules, *column).unwrap_or("?").to_owned()
            },
        }
    };
    key.columns[..shown].iter().map(part).collect()
}

/// An expression of a partial index that cannot fail for rows outside of the index: it is NULL
/// there.
pub fn for_indexed_rows(
    value: ScalarExpr,
    predicate: ScalarExpr,
    types: &[ColumnType],
) -> ScalarExpr {
    if !can_error(&value) {
        return value;
    }
    ScalarExpr::If {
        cond: Box::new(predicate),
        els: Box::new(ScalarExpr::null(value.typ(types).ty)),
        then: Box::new(value),
    }
}

/// The SQL of a mark.
pub(crate) fn mark(predicate: &str) -> String {
    format!("CASE WHEN {predicate} THEN true END")
}

/// Takes a key from a table, with everything that only the key needs.
pub(crate) fn remove_key(table: &mut Table, rules: &mut Vec<Rule>, id: GlobalId) {
    let Some(at) = table.keys.iter().position(|key| key.id == id) else {
        return;
    };
    let key = table.keys.remove(at);
    let hidden = |column: &usize| table.columns[*column].is_hidden();
    let hidden: Vec<usize> = key.columns.iter().copied().filter(hidden).collect();
    for column in &hidden {
        let column = &mut table.columns[*column];
        *column = Column::dropped(column.ty.clone());
    }
    rules.retain(|rule| match rule {
        Rule::Generated(generated) => !hidden.contains(&generated.column),
        Rule::IndexPredicate { .. }
        | Rule::IndexOrder { .. }
        | Rule::Declared(_)
        | Rule::Check(_)
        | Rule::ForeignKey(_)
        | Rule::Domain { .. } => rule.index() != Some(id),
    });
}
