//! The names of the collations and text search configurations that users have created.

use crate::names::{PathEntry, is_system_schema};
use crate::session::SessionView;
use catalog::Catalog;
use catalog::text_objects::{TextObject, TextObjectKind};
use repr::SqlError;
use std::sync::Arc;
use syntax::name::{Name, quote};

impl<'a> SessionView<'a> {
    /// # Errors
    /// If the name has a schema that does not exist, or that the session may not use.
    pub(crate) fn find_text_object(
        &self,
        kind: TextObjectKind,
        name: &Name,
    ) -> Result<Option<&'a Arc<TextObject>>, SqlError> {
        self.check_database(name)?;
        let objects = &self.catalog.text_objects;
        Ok(match &name.schema {
            Some(schema) if is_system_schema(schema) => None,
            Some(schema) => objects.by_name(kind, self.usable_schema(schema)?.id, &name.name),
            None => self
                .effective_path()
                .into_iter()
                .find_map(|entry| match entry {
                    PathEntry::User(schema) => objects.by_name(kind, schema.id, &name.name),
                    PathEntry::System(_) | PathEntry::Temporary(_) => None,
                }),
        })
    }
}

/// The name with its schema, as SQL writes it.
pub(crate) fn full_name(catalog: &Catalog, object: &TextObject) -> String {
    let schema = catalog.schemas.get(&object.schema);
    format!(
        "{}.{}",
        quote(schema.map_or("?", |schema| &schema.name)),
        quote(&object.name)
    )
}
