//! Schemas of temporary objects begin with a catalog operation, and end with their sessions.

use std::collections::BTreeSet;
use std::sync::Arc;

use repr::{GlobalId, SchemaId};

use super::State;
use super::ddl::Ids;
use crate::command::Outcome;
use catalog::session::Session;
use catalog::temporary::{OnCommit, Temporary};
use catalog::{Item, ItemKind, Schema};

impl State {
    pub(super) fn create_temporary_schema(
        &mut self,
        schema: &Schema,
        session: Session,
        ids: &mut Ids,
    ) -> Result<(), Outcome> {
        if !schema.is_temporary() {
            return Err(Outcome::Invalid {
                reason: format!("{} is not named like a temporary schema", schema.id),
            });
        }
        self.create_schema(schema, ids)?;
        if self.temporary_mut().begin(session, schema.id) {
            Ok(())
        } else {
            Err(Outcome::CatalogMoved)
        }
    }

    pub(super) fn set_on_commit(
        &mut self,
        table: GlobalId,
        action: OnCommit,
    ) -> Result<(), Outcome> {
        let item = self.catalog.item(table).ok_or(Outcome::CatalogMoved)?;
        let is_table = matches!(item.kind, ItemKind::Table(_));
        if !is_table || self.catalog.temporary_schema_of(item).is_none() {
            return Err(Outcome::Invalid {
                reason: format!("{table} is not a temporary table"),
            });
        }
        self.temporary_mut().set_on_commit(table, action);
        Ok(())
    }

    /// Whether everything that the item reads lives as long as the item itself.
    pub(super) fn outlives(&self, read: &Item, reader: &Item) -> bool {
        read.schema == reader.schema || self.catalog.temporary_schema_of(read).is_none()
    }

    pub(super) fn temporary_mut(&mut self) -> &mut Temporary {
        Arc::make_mut(&mut self.catalog_mut().temporary)
    }

    /// Drops the temporary objects of sessions that have ended. Nothing else depends on them.
    pub(super) fn drop_temporary(&mut self, has_ended: impl Fn(&Session) -> bool) {
        let schemas = self.catalog.temporary.schemas();
        let schemas = schemas.filter(|(session, _)| has_ended(session));
        let schemas: BTreeSet<SchemaId> = schemas.map(|(_, schema)| schema).collect();
        if schemas.is_empty() {
            return;
        }
        let items = self.catalog.items.values();
        let items = items.filter(|item| schemas.contains(&item.schema));
        let items: Vec<GlobalId> = items.map(|item| item.id).collect();
        let dropped = items.iter().filter_map(|id| self.take_item(*id)).collect();
        // Refused only if a rule of another table names one of them, which no rule does.
        let _ = self.forget_rules_of(&items);
        self.forget_storage_of(&items, dropped);
        for schema in schemas {
            self.catalog_mut().schemas.remove(&schema);
            self.temporary_mut().forget_schema(schema);
        }
        self.forget_comments();
        let version = self.applied;
        self.catalog_mut().version = version;
    }
}
