//! Collations and text search configurations that users have created. From feature level 4 on.
//!
//! No stored plan refers to one: the planner puts its definition in the place of its name.

use crate::Catalog;
use repr::{GlobalId, RoleId, SchemaId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A collation or a configuration in a schema. Its id is its OID.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TextObject {
    pub id: GlobalId,
    pub schema: SchemaId,
    pub name: String,
    pub owner: RoleId,
    pub definition: TextDefinition,
}

/// Append only.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum TextDefinition {
    /// The name of the built-in collation with the same order.
    Collation(String),
    Configuration(TokenMapping),
}

/// The OIDs of the dictionaries for each number of a token type.
pub type TokenMapping = BTreeMap<i32, Vec<u32>>;

/// Each kind has names of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TextObjectKind {
    Collation,
    Configuration,
}

impl TextObjectKind {
    /// As in messages.
    pub fn name(self) -> &'static str {
        match self {
            TextObjectKind::Collation => "collation",
            TextObjectKind::Configuration => "text search configuration",
        }
    }
}

impl TextObject {
    pub fn kind(&self) -> TextObjectKind {
        match self.definition {
            TextDefinition::Collation(_) => TextObjectKind::Collation,
            TextDefinition::Configuration(_) => TextObjectKind::Configuration,
        }
    }

    pub fn as_collation(&self) -> Option<&str> {
        match &self.definition {
            TextDefinition::Collation(order) => Some(order),
            TextDefinition::Configuration(_) => None,
        }
    }

    pub fn as_configuration(&self) -> Option<&TokenMapping> {
        match &self.definition {
            TextDefinition::Configuration(mapping) => Some(mapping),
            TextDefinition::Collation(_) => None,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct TextObjects(BTreeMap<GlobalId, Arc<TextObject>>);

impl TextObjects {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn get(&self, id: GlobalId) -> Option<&Arc<TextObject>> {
        self.0.get(&id)
    }

    pub fn by_name(
        &self,
        kind: TextObjectKind,
        schema: SchemaId,
        name: &str,
    ) -> Option<&Arc<TextObject>> {
        self.iter()
            .find(|of| of.schema == schema && of.name == name && of.kind() == kind)
    }

    /// In the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<TextObject>> {
        self.0.values()
    }

    /// Adds an object, or replaces the one with its id.
    pub fn put(&mut self, object: Arc<TextObject>) {
        self.0.insert(object.id, object);
    }

    pub fn remove(&mut self, id: GlobalId) -> Option<Arc<TextObject>> {
        self.0.remove(&id)
    }
}

impl Catalog {
    /// The collations and configurations of a database, each with the name of its schema.
    pub fn text_objects_in(
        &self,
        database: &str,
    ) -> impl Iterator<Item = (&str, &Arc<TextObject>)> {
        self.text_objects.iter().filter_map(move |object| {
            let schema = self.schemas.get(&object.schema)?;
            (self.databases.get(&schema.database)?.name == database)
                .then_some((&*schema.name, object))
        })
    }
}
