//! Names of constraints, as PostgreSQL chooses them.

use crate::statement::ddl::taken::free_name;
use catalog::item::keys_of;
use catalog::{Catalog, Item};
use repr::{SchemaId, SqlError, SqlState};
use std::collections::BTreeSet;

/// The longest name, in bytes.
const NAME_BYTES_MAX: usize = 63;

/// The names that the constraints of one table may still get.
pub(crate) struct Names<'a> {
    catalog: &'a Catalog,
    schema: SchemaId,
    table: String,
    /// Constraints of this table: their names must differ.
    own: BTreeSet<String>,
    /// The names in `own` that this statement has assigned.
    made: BTreeSet<String>,
}

impl<'a> Names<'a> {
    /// The table may not be in the catalog yet.
    pub fn new(catalog: &'a Catalog, table: &Item) -> Names<'a> {
        Names {
            catalog,
            schema: table.schema,
            table: table.name.clone(),
            own: constraint_names(catalog, table)
                .map(str::to_owned)
                .collect(),
            made: BTreeSet::new(),
        }
    }

    /// A name that is made differs from those of all constraints in the schema.
    fn is_taken(&self, name: &str) -> bool {
        let mut tables = self.catalog.tables_with_constraint(self.schema, name);
        self.own.contains(name)
            || tables.any(|table| constraint_names(self.catalog, table).any(|other| other == name))
    }

    /// The name of a CHECK constraint; `about` is the column if it names only one.
    pub fn of_check(
        &mut self,
        given: Option<String>,
        about: Option<&str>,
    ) -> Result<String, SqlError> {
        self.choose(given, about, "check")
    }

    /// The name of a foreign key; `columns` are joined by `_`.
    pub fn of_foreign_key(
        &mut self,
        given: Option<String>,
        columns: &str,
    ) -> Result<String, SqlError> {
        let about = start(columns, NAME_BYTES_MAX);
        self.choose(given, Some(about), "fkey")
    }

    fn choose(
        &mut self,
        given: Option<String>,
        about: Option<&str>,
        label: &str,
    ) -> Result<String, SqlError> {
        let name = match given {
            Some(name) if self.own.contains(&name) => {
                let message = if self.made.contains(&name) && label == "check" {
                    format!("{label} constraint \"{name}\" already exists")
                } else {
                    format!(
                        "constraint \"{name}\" for relation \"{}\" already exists",
                        self.table
                    )
                };
                return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
            }
            Some(name) => name,
            None => free_name(&self.table, about, label, |name| self.is_taken(name)),
        };
        self.own.insert(name.clone());
        self.made.insert(name.clone());
        Ok(name)
    }
}

pub(super) fn constraint_names<'a>(
    catalog: &'a Catalog,
    table: &'a Item,
) -> impl Iterator<Item = &'a str> {
    let keys = keys_of(table).iter().filter(|key| key.kind.is_constraint());
    let rules = catalog.rules.of(table.id).iter();
    let rules = rules.filter_map(|rule| Some(rule.constraint()?.1));
    let exclusions = catalog
        .exclusions_on(table.id)
        .map(|(index, _)| index.name.as_str());
    keys.map(|key| key.name.as_str())
        .chain(rules)
        .chain(exclusions)
}

/// `table_column_label`. If that is too long, the longer of the first two parts is shortened.
pub(crate) fn joined(table: &str, column: Option<&str>, label: &str) -> String {
    let rest = label.len() + 1 + usize::from(column.is_some());
    let (mut first, mut second) = (table.len(), column.map_or(0, str::len));
    while first + second + rest > NAME_BYTES_MAX {
        if first > second {
            first -= 1
        } else {
            second -= 1
        }
    }
    let mut name = start(table, first).to_owned();
    if let Some(column) = column {
        name.push('_');
        name.push_str(start(column, second));
    }
    name.push('_');
    name + label
}

/// At most this many bytes of a text, in whole characters.
fn start(text: &str, bytes: usize) -> &str {
    &text[..text.floor_char_boundary(bytes)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_lose_the_end_of_their_longer_part() {
        let (long, short) = ("t".repeat(60), "c".repeat(10));
        assert_eq!(joined("t", Some("c"), "check"), "t_c_check");
        assert_eq!(joined("t", None, "check1"), "t_check1");
        let name = joined(&long, Some("identifier"), "seq");
        assert_eq!(name, format!("{}_identifier_seq", "t".repeat(48)));
        let name = joined(&long, Some(&short), "check");
        assert_eq!(name, format!("{}_{short}_check", "t".repeat(46)));
        assert_eq!(name.len(), NAME_BYTES_MAX);
    }
}
