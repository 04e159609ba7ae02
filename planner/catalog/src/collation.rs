//! The collations of columns and databases, by name. The planner says what a name means.

use crate::rules::{Attribute, Part, Rule};
use crate::settings::SettingsOf;
use crate::{Catalog, Index};
use repr::{DatabaseId, GlobalId};

/// The setting of a database that has its default collation. Only CREATE DATABASE gives it a value.
pub const DEFAULT_COLLATION_SETTING: &str = "lc_collate";

impl Rule {
    /// A column and its collation.
    pub fn as_collation(&self) -> Option<(usize, &str)> {
        let Rule::Declared(declared) = self else {
            return None;
        };
        match (declared.part, &declared.with) {
            (Part::Column(column), Attribute::Collation(name)) => Some((column, name)),
            (_, _) => None,
        }
    }
}

/// The collation of a column, unless that is the database's default. `rules` are those of its table or view.
pub fn collation_of(rules: &[Rule], column: usize) -> Option<&str> {
    let mut all = rules.iter().filter_map(Rule::as_collation);
    all.find(|(of, _)| *of == column).map(|(_, name)| name)
}

impl Catalog {
    /// Whether an index has the order of plain columns, for all rows. Its planned trees, if any, only add the orders
    /// of collations.
    pub fn is_plain_index(&self, id: GlobalId, index: &Index) -> bool {
        let is_partial =
            |rule: &Rule| matches!(rule, Rule::IndexPredicate { index, .. } if *index == id);
        index.keys.iter().all(|key| key.column.is_some())
            && self.exclusion_of(index.on, id).is_none()
            && !self.rules.of(index.on).iter().any(is_partial)
    }

    /// `None`: the database orders text by its bytes.
    pub fn default_collation(&self, database: DatabaseId) -> Option<&str> {
        let of = SettingsOf {
            database: Some(database),
            role: None,
        };
        Some(self.settings.get(&of)?.get(DEFAULT_COLLATION_SETTING)?)
    }

    /// The same for the database of an item.
    pub fn default_collation_of(&self, item: GlobalId) -> Option<&str> {
        self.default_collation(self.schemas.get(&self.item(item)?.schema)?.database)
    }
}
