//! The names in a schema that a new object must not have, and the names that objects get without
//! one.

use super::rules::constraint::joined;
use crate::session::SessionView;
use catalog::Catalog;
use repr::SchemaId;
use std::collections::BTreeSet;

/// Names of relations and of key constraints in a schema: they share one name space. Looked up one
/// by one: a schema may have thousands.
pub(crate) struct TakenNames<'a> {
    catalog: &'a Catalog,
    schema: SchemaId,
    /// Names of objects that are about to be made.
    further: BTreeSet<String>,
    /// Names that the statement gives up.
    free: BTreeSet<String>,
}

impl TakenNames<'_> {
    pub fn contains(&self, name: &str) -> bool {
        let mut with_key = self.catalog.items.with_key(name);
        let is_there = self.catalog.item_by_name(self.schema, name).is_some()
            || with_key.any(|table| table.schema == self.schema);
        self.further.contains(name) || is_there && !self.free.contains(name)
    }

    pub fn insert(&mut self, name: String) {
        self.further.insert(name);
    }

    pub fn release(&mut self, name: &str) {
        self.free.insert(name.to_owned());
    }

    pub fn extend(&mut self, names: impl IntoIterator<Item = String>) {
        self.further.extend(names);
    }
}

pub(super) fn taken_names<'a>(session: &'a SessionView<'_>, schema: SchemaId) -> TakenNames<'a> {
    TakenNames {
        catalog: session.catalog,
        schema,
        further: BTreeSet::new(),
        free: BTreeSet::new(),
    }
}

/// The first free name of `table_about_label`, `table_about_label1` and so on.
pub(crate) fn free_name(
    table: &str,
    about: Option<&str>,
    label: &str,
    is_taken: impl Fn(&str) -> bool,
) -> String {
    let mut name = joined(table, about, label);
    for n in 1.. {
        if !is_taken(&name) {
            break;
        }
        name = joined(table, about, &format!("{label}{n}"));
    }
    name
}
