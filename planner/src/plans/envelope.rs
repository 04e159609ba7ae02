//! The forms in which a subscription returns the changes of one timestamp.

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
    /// Sorted changes. `mz_diff` is the column after those of the query.
    Ordered(Vec<ColumnOrder>),
}

impl Envelope {
    /// Resolves the names of a clause among the columns of the query.
    pub(crate) fn plan(
        clause: &SubscribeEnvelope,
        desc: &RelationDesc,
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
                let order = terms.iter().map(|term| {
                    Ok(ColumnOrder {
                        column: column_named(&names, &term.name)?,
                        desc: term.desc,
                        nulls_last: term.nulls_last,
                    })
                });
                order.collect::<Result<_, _>>().map(Envelope::Ordered)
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
