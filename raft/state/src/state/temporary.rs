//! Temporary objects end with their sessions.

use std::collections::BTreeSet;

use repr::{GlobalId, SchemaId};

use super::State;
use catalog::session::Session;
use catalog_ops::{comments, rules, temporary};

impl State {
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
        let _ = rules::forget_rules_of(self.catalog_mut(), &items);
        self.forget_storage_of(&items, dropped);
        for schema in schemas {
            self.catalog_mut().schemas.remove(&schema);
            temporary::temporary_mut(self.catalog_mut()).forget_schema(schema);
        }
        comments::forget_comments(self.catalog_mut());
        let version = self.applied;
        self.catalog_mut().version = version;
    }
}
