//! Temporary objects: whose they are, and what COMMIT does with them.
//!
//! Temporary objects are items like all others, in a schema that belongs to one session. The
//! planner lets only that session use them. When the session ends, the state machine drops the
//! schema with everything in it.

use super::{Catalog, Item, Schema};
use crate::session::Session;
use repr::{GlobalId, SchemaId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The ON COMMIT action of a temporary table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OnCommit {
    DeleteRows,
    Drop,
}

/// The sessions that have a schema for temporary objects.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Temporary {
    schemas: BTreeMap<Session, SchemaId>,
    /// Tables that keep their rows have no entry.
    on_commit: BTreeMap<GlobalId, OnCommit>,
}

const SCHEMA_PREFIX: &str = "pg_temp_";

impl Schema {
    /// The name of a schema for temporary objects. Users cannot create schemas with such a name.
    pub fn temporary_name(id: SchemaId) -> String {
        format!("{SCHEMA_PREFIX}{}", id.0)
    }

    pub fn is_temporary_name(id: SchemaId, name: &str) -> bool {
        let number = name.strip_prefix(SCHEMA_PREFIX);
        number.is_some_and(|number| number.parse() == Ok(id.0))
    }

    pub fn is_temporary(&self) -> bool {
        Schema::is_temporary_name(self.id, &self.name)
    }
}

impl Temporary {
    pub fn is_empty(&self) -> bool {
        self.schemas.is_empty()
    }

    /// All sessions with their schemas.
    pub fn schemas(&self) -> impl Iterator<Item = (Session, SchemaId)> + '_ {
        let schemas = self.schemas.iter();
        schemas.map(|(session, schema)| (*session, *schema))
    }

    /// Returns false if the session has a schema already.
    pub fn begin(&mut self, session: Session, schema: SchemaId) -> bool {
        let is_new = !self.schemas.contains_key(&session);
        if is_new {
            self.schemas.insert(session, schema);
        }
        is_new
    }

    pub fn forget_schema(&mut self, id: SchemaId) {
        self.schemas.retain(|_, schema| *schema != id);
    }

    pub fn set_on_commit(&mut self, table: GlobalId, action: OnCommit) {
        self.on_commit.insert(table, action);
    }

    pub fn forget_tables(&mut self, tables: &[GlobalId]) {
        self.on_commit.retain(|table, _| !tables.contains(table));
    }
}

impl Catalog {
    /// The schema of a session's temporary objects, if it has created one.
    pub fn temporary_schema(&self, session: &Session) -> Option<&Arc<Schema>> {
        self.schemas.get(self.temporary.schemas.get(session)?)
    }

    /// The schema of an item, if that is one for temporary objects.
    pub fn temporary_schema_of(&self, item: &Item) -> Option<&Arc<Schema>> {
        let schema = self.schemas.get(&item.schema);
        schema.filter(|schema| schema.is_temporary())
    }

    /// The tables of a session that a COMMIT changes.
    pub fn on_commit(&self, session: &Session) -> impl Iterator<Item = (&Arc<Item>, OnCommit)> {
        let own = self.temporary.schemas.get(session);
        let tables = self.temporary.on_commit.iter();
        let tables = tables.filter_map(|(id, action)| Some((self.items.get(id)?, *action)));
        tables.filter(move |(table, _)| Some(&table.schema) == own)
    }
}
