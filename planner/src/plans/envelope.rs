//! The forms in which a subscription returns the changes of one timestamp.

use plan::ScalarExpr;
use plan::mir::ColumnOrder;
use repr::{RelationDesc, SqlError, SqlState};
use syntax::ast::SubscribeEnvelope;
use syntax::ast::position;
use syntax::ast::sql::Ident;
use syntax::parse::fold;

#[derive(Clone, Debug, PartialEq)]
pub enum Envelope {
    /// One row for each changed key, with `mz_state` in place of `mz_diff`.
    Upsert { key: Vec<usize>, values: Vec<usize> },
    /// Sorted changes. The columns of the query are followed by `mz_diff`, and then by the values of `sort_keys`.
    Ordered {
        order: Vec<ColumnOrder>,
        sort_keys: Vec<ScalarExpr>,
    },
}

impl Envelope {
    /// Resolves the names of a clause among the columns of the query. `sort_key` gives the key of a column with a
    /// collation.
    pub(crate) fn plan(
        clause: &SubscribeEnvelope,
        desc: &RelationDesc,
        sort_key: impl Fn(usize) -> Result<Option<ScalarExpr>, SqlError>,
    ) -> Result<Envelope, SqlError> {
        match clause {
            SubscribeEnvelope::Upsert(names) => {
                let mut key = vec![];
                for name in names {
                    let column = column_named(&desc.names, name)?;
                    if key.contains(&column) {
                        return Err(error(
                            SqlState::DUPLICATE_COLUMN,
                            name,
                            "appears twice in KEY",
                        ));
                    }
                    key.push(column);
                }
                let values = (0..desc.arity())
                    .filter(|column| !key.contains(column))
                    .collect();
                Ok(Envelope::Upsert { key, values })
            }
            SubscribeEnvelope::Ordered(terms) => {
                let names = [&desc.names[..], &["mz_diff".to_owned()]].concat();
                let (mut order, mut sort_keys) = (vec![], vec![]);
                for term in terms {
                    let mut column = column_named(&names, &term.name)?;
                    if column < desc.arity()
                        && let Some(key) = sort_key(column)?
                    {
                        column = names.len() + sort_keys.len();
                        sort_keys.push(key);
                    }
                    order.push(ColumnOrder {
                        column,
                        desc: term.desc,
                        nulls_last: term.nulls_last,
                    });
                }
                Ok(Envelope::Ordered { order, sort_keys })
            }
        }
    }
}

fn column_named(names: &[String], ident: &Ident) -> Result<usize, SqlError> {
    let name = fold(ident);
    let mut found = (0..names.len()).filter(|column| names[*column] == name);
    match (found.next(), found.next()) {
        (Some(column), None) => Ok(column),
        (Some(_), Some(_)) => Err(error(SqlState::AMBIGUOUS_COLUMN, ident, "is ambiguous")),
        (None, _) => Err(error(SqlState::UNDEFINED_COLUMN, ident, "does not exist")),
    }
}

fn error(sqlstate: SqlState, column: &Ident, problem: &str) -> SqlError {
    SqlError::new(sqlstate, format!("column \"{}\" {problem}", fold(column)))
        .at(position(column.span))
}
