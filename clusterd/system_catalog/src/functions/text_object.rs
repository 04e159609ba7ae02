//! The names of the collations and text search configurations of users.

use super::CatalogFunctions;
use catalog::text_objects::{TextObject, TextObjectKind};
use repr::GlobalId;
use syntax::name::{quote, split_name};

impl CatalogFunctions {
    /// The object that a name means, as SQL writes it.
    pub(super) fn text_object_named(&self, kind: TextObjectKind, text: &str) -> Option<u32> {
        let in_schema = |schema: &str, name: &str| {
            let mut objects = self.catalog.text_objects_in(&self.database);
            objects.find(|(of, object)| (*of, &*object.name, object.kind()) == (schema, name, kind))
        };
        let (_, object) = match &split_name(text).ok()?[..] {
            [name] => self.path.iter().find_map(|schema| in_schema(schema, name)),
            [schema, name] => in_schema(schema, name),
            _ => None,
        }?;
        Some(object.id.oid())
    }

    fn text_object(&self, kind: TextObjectKind, id: u32) -> Option<&TextObject> {
        self.catalog
            .text_objects
            .get(GlobalId(id.into()))
            .map(|object| &**object)
            .filter(|object| object.kind() == kind)
    }

    pub(super) fn is_text_object_visible(&self, kind: TextObjectKind, id: u32) -> Option<bool> {
        let name = &self.text_object(kind, id)?.name;
        let is_built_in = match kind {
            TextObjectKind::Collation => planner::types::collation::is_reserved(name),
            TextObjectKind::Configuration => {
                plan::scalar::func::configuration_named(&quote(name)).is_ok()
            }
        };
        Some(!is_built_in && self.text_object_named(kind, &quote(name)) == Some(id))
    }

    /// The name of an object, with its schema if the search path does not lead to it.
    pub(super) fn text_object_name(&self, kind: TextObjectKind, id: u32) -> Option<String> {
        let object = self.text_object(kind, id)?;
        Some(match self.is_text_object_visible(kind, id)? {
            true => quote(&object.name),
            false => format!(
                "{}.{}",
                quote(&self.catalog.schemas.get(&object.schema)?.name),
                quote(&object.name)
            ),
        })
    }
}
