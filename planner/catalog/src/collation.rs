//! The collations of columns and databases, by name. The planner says what a name means.

use crate::rules::{Attribute, DeclaredAttribute, Part, Rule};
use crate::settings::SettingsOf;
use crate::{Catalog, Index};
use repr::{DatabaseId, GlobalId};
use serde::{Deserialize, Serialize};

/// The setting of a database that has its default collation. Only CREATE DATABASE gives it a value.
pub const DEFAULT_COLLATION_SETTING: &str = "lc_collate";

/// The collation in the definition of a column, a domain or a field.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeclaredCollation {
    /// The name of a built-in collation.
    pub order: String,
    /// The collation of a user that has this order, if the definition names one.
    pub object: Option<GlobalId>,
}

impl DeclaredCollation {
    pub fn built_in(name: &str) -> DeclaredCollation {
        DeclaredCollation {
            order: name.to_owned(),
            object: None,
        }
    }

    /// The collation of a column, unless that is the database's default. `rules` are those of its table or view.
    pub fn of_column(rules: &[Rule], column: usize) -> Option<DeclaredCollation> {
        let rule = rules
            .iter()
            .find(|rule| rule.as_collation().is_some_and(|(of, _)| of == column))?;
        Some(DeclaredCollation {
            order: rule.as_collation()?.1.to_owned(),
            object: rule.user_collation(),
        })
    }

    pub fn into_rule(self, column: usize) -> Rule {
        let with = match self.object {
            Some(id) => Attribute::UserCollation(id, self.order),
            None => Attribute::Collation(self.order),
        };
        Rule::Declared(DeclaredAttribute {
            part: Part::Column(column),
            with,
        })
    }
}

impl Rule {
    /// A column, and the built-in collation with its order.
    pub fn as_collation(&self) -> Option<(usize, &str)> {
        let Rule::Declared(declared) = self else {
            return None;
        };
        match (declared.part, &declared.with) {
            (
                Part::Column(column),
                Attribute::Collation(name) | Attribute::UserCollation(_, name),
            ) => Some((column, name)),
            (_, _) => None,
        }
    }

    pub fn user_collation(&self) -> Option<GlobalId> {
        let Attribute::UserCollation(id, _) = self.attribute()? else {
            return None;
        };
        Some(*id)
    }
}

/// The [order](DeclaredCollation::order) of [`DeclaredCollation::of_column`].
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

    pub fn collation_of_domain(&self, domain: Option<GlobalId>) -> Option<&DeclaredCollation> {
        self.types
            .get(domain?)
            .filter(|ty| ty.as_domain().is_some())?
            .collation(0)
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
