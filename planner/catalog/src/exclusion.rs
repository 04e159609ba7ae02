//! EXCLUDE constraints. Each is an index of its table that has the constraint's name, and the attribute
//! [`Attribute::Exclusion`].

use crate::rules::{Attribute, Deferral};
use crate::{Catalog, Item};
use repr::GlobalId;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// No two rows of the index may satisfy all operators.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exclusion {
    /// One for each key of the index.
    pub operators: Vec<ExclusionOperator>,
    pub deferral: Deferral,
}

/// Serialized: append variants. Their order is that of the parts in the tree of an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ExclusionOperator {
    Equal,
    Overlaps,
    Adjacent,
    NotEqual,
}

impl ExclusionOperator {
    pub fn symbol(self) -> &'static str {
        match self {
            ExclusionOperator::Equal => "=",
            ExclusionOperator::Overlaps => "&&",
            ExclusionOperator::Adjacent => "-|-",
            ExclusionOperator::NotEqual => "<>",
        }
    }
}

impl Exclusion {
    /// The positions of the keys, in the order in which the tree has them. Those that are compared for equality
    /// come first, so that the rows which may conflict lie together.
    pub fn tree_order(&self) -> Vec<usize> {
        let mut places = Vec::from_iter(0..self.operators.len());
        places.sort_by_key(|place| self.operators[*place]);
        places
    }
}

impl Catalog {
    /// The constraint of an index of this table, if the index has one.
    pub fn exclusion_of(&self, table: GlobalId, index: GlobalId) -> Option<&Exclusion> {
        self.rules
            .index_attributes(table, index)
            .find_map(Attribute::as_exclusion)
    }

    /// The EXCLUDE constraints of a table, each with its index.
    pub fn exclusions_on(&self, table: GlobalId) -> impl Iterator<Item = (&Arc<Item>, &Exclusion)> {
        self.rules.of(table).iter().filter_map(|rule| {
            let exclusion = rule.attribute()?.as_exclusion()?;
            Some((self.item(rule.index()?)?, exclusion))
        })
    }

    /// The index of the table's EXCLUDE constraint with this name.
    pub fn exclusion_named(&self, table: GlobalId, name: &str) -> Option<(&Arc<Item>, &Exclusion)> {
        self.exclusions_on(table)
            .find(|(index, _)| index.name == name)
    }
}

impl Attribute {
    pub fn as_exclusion(&self) -> Option<&Exclusion> {
        match self {
            Attribute::Exclusion(exclusion) => Some(exclusion),
            _ => None,
        }
    }
}
