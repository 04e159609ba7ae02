//! Names of schemas and relations, resolved through the search path.

use crate::builtin::{self, BuiltinRelation};
use crate::session::{
    INFORMATION_SCHEMA, MZ_CATALOG, MZ_INTERNAL, PG_CATALOG, PG_TEMP, SessionView,
};
use crate::statement::rights::check_lookup;
use crate::types::missing::unsupported_relation;
use catalog::{Catalog, Item, ItemKind, Schema, is_dropped};
use repr::{ColumnType, GlobalId, RelationDesc, SchemaId, SqlError, SqlState};
use std::sync::Arc;
use syntax::error::unsupported_feature;
use syntax::name::{Name, quote};
use syntax::similar::closest_of_many;

/// The relation that a name resolves to.
#[derive(Clone, Debug)]
pub enum Relation<'a> {
    Item(&'a Arc<Item>),
    Builtin(&'static BuiltinRelation),
}

pub fn is_system_schema(name: &str) -> bool {
    matches!(
        name,
        PG_CATALOG | INFORMATION_SCHEMA | MZ_CATALOG | MZ_INTERNAL
    )
}

impl<'a> SessionView<'a> {
    /// The schemas that unqualified names are looked up in, in order; those that do not exist are
    /// left out.
    pub fn effective_path(&self) -> Vec<PathEntry<'a>> {
        search_entries(
            self.catalog,
            self.database,
            self.search_path,
            self.current_user,
            self.temporary,
        )
    }

    /// The first schema of the search path that is not the system's: whose objects SHOW lists.
    pub fn first_user_schema(&self) -> Result<&'a Arc<Schema>, SqlError> {
        let mut schemas = self
            .effective_path()
            .into_iter()
            .filter_map(|entry| match entry {
                PathEntry::User(schema) => Some(schema),
                PathEntry::System(_) | PathEntry::Temporary(_) => None,
            });
        schemas.next().ok_or_else(|| {
            SqlError::new(SqlState::INVALID_SCHEMA_NAME, "no schema has been selected")
        })
    }

    fn first_listed(&self) -> Option<PathEntry<'a>> {
        let listed = |name: &str| self.search_path.iter().any(|s| s == name);
        self.effective_path().into_iter().find(|entry| match entry {
            PathEntry::User(_) => true,
            PathEntry::System(name) => listed(name),
            PathEntry::Temporary(_) => false,
        })
    }

    /// `current_schema()`.
    pub fn current_schema(&self) -> Option<&'a str> {
        self.first_listed().map(|entry| match entry {
            PathEntry::User(schema) | PathEntry::Temporary(schema) => schema.name.as_str(),
            PathEntry::System(name) => name,
        })
    }

    /// The schema in which an object is made that is named without one.
    fn creation_schema(&self, name: &str) -> Result<&'a Arc<Schema>, SqlError> {
        match self.first_listed() {
            Some(PathEntry::User(schema) | PathEntry::Temporary(schema)) => Ok(schema),
            // PostgreSQL looks no further. Release 0.1.0 did, and programs may rely on that.
            Some(PathEntry::System(schema)) => self
                .first_user_schema()
                .map_err(|_| system_schema_is_closed(schema, name)),
            None => Err(SqlError::new(
                SqlState::INVALID_SCHEMA_NAME,
                "no schema has been selected to create in",
            )),
        }
    }

    /// The names of the schemas of the search path that exist; those searched without being listed
    /// only on request.
    pub fn current_schemas(&self, include_implicit: bool) -> Vec<String> {
        let listed = |name: &str| self.search_path.iter().any(|s| s == name);
        self.effective_path()
            .into_iter()
            .filter_map(|entry| match entry {
                PathEntry::System(name)
                    if include_implicit && name == PG_CATALOG || listed(name) =>
                {
                    Some(name.to_owned())
                }
                PathEntry::System(_) => None,
                PathEntry::User(schema) => Some(schema.name.clone()),
                PathEntry::Temporary(schema) => include_implicit.then(|| schema.name.clone()),
            })
            .collect()
    }

    pub(crate) fn check_database(&self, name: &Name) -> Result<(), SqlError> {
        match &name.database {
            Some(database) if database != self.database => {
                let message =
                    format!("cross-database references are not implemented: \"{database}.{name}\"");
                Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                    .at(name.position)
                    .with_hint("Connect to that database."))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Checks that `[database.]schema` is in this database.
    pub(crate) fn check_schema_name(&self, name: &Name) -> Result<(), SqlError> {
        match self.other_database_of_schema(name)? {
            Some(_) => Err(schema_in_other_database(name)),
            None => Ok(()),
        }
    }

    /// The database of `[database.]schema`, unless it is this one.
    pub(crate) fn other_database_of_schema<'n>(
        &self,
        name: &'n Name,
    ) -> Result<Option<&'n str>, SqlError> {
        if let Some(first) = &name.database {
            let message =
                format!("improper qualified name (too many dotted names): {first}.{name}");
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(name.position));
        }
        Ok(name
            .schema
            .as_deref()
            .filter(|database| *database != self.database))
    }

    /// The user's schema that `[database.]schema` means.
    pub(crate) fn schema_named(&self, name: &Name) -> Result<&'a Arc<Schema>, SqlError> {
        self.check_schema_name(name)?;
        self.schema(&name.name)
    }

    /// A user's schema of this database.
    pub fn schema(&self, name: &str) -> Result<&'a Arc<Schema>, SqlError> {
        if name == PG_TEMP {
            return self
                .temporary
                .ok_or_else(|| SqlError::schema_not_found(name));
        }
        let database = self.database()?;
        self.catalog
            .schema_by_name(database.id, name)
            .ok_or_else(|| SqlError::schema_not_found(name))
    }

    /// A user's schema in which a name is looked up. That needs USAGE.
    pub fn usable_schema(&self, name: &str) -> Result<&'a Arc<Schema>, SqlError> {
        let schema = self.schema(name)?;
        check_lookup(self.catalog, self.current_user, schema)?;
        Ok(schema)
    }

    /// The schema and name for an object to be created.
    pub fn schema_for(&self, name: &Name) -> Result<&'a Arc<Schema>, SqlError> {
        self.check_database(name)?;
        match &name.schema {
            Some(schema) if is_system_schema(schema) => {
                Err(system_schema_is_closed(schema, &name.name))
            }
            Some(schema) => {
                let schema = self.schema(schema).map_err(|e| e.at(name.position))?;
                if self.is_foreign(schema) {
                    Err(SqlError::new(
                        SqlState::INVALID_TABLE_DEFINITION,
                        "cannot create relations in temporary schemas of other sessions",
                    ))
                } else {
                    Ok(schema)
                }
            }
            None => self
                .creation_schema(&name.name)
                .map_err(|e| e.at(name.position)),
        }
    }

    /// The schema for a temporary object to be created.
    pub fn temporary_schema_for(&self, name: &Name) -> Result<&'a Arc<Schema>, SqlError> {
        self.check_database(name)?;
        let own = self.schema(PG_TEMP)?;
        match &name.schema {
            None => Ok(own),
            Some(schema) if schema == PG_TEMP || *schema == own.name => Ok(own),
            Some(_) => Err(SqlError::new(
                SqlState::INVALID_TABLE_DEFINITION,
                "cannot create temporary relation in non-temporary schema",
            )
            .at(name.position)),
        }
    }

    /// Whether an object to be created is temporary because of its name or the search path.
    pub fn creates_temporary(&self, name: &Name) -> bool {
        if let Some(schema) = &name.schema {
            let own = self.temporary.map(|own| own.name.as_str());
            return schema == PG_TEMP || own == Some(schema);
        }
        if self.search_path.iter().all(|listed| listed != PG_TEMP) {
            return false;
        }
        let exists = |listed: &str| {
            let user = [listed.to_owned()];
            let entries =
                search_entries(self.catalog, self.database, &user, self.current_user, None);
            let mut entries = entries.iter();
            entries.any(|entry| match entry {
                PathEntry::System(name) => *name == listed,
                PathEntry::User(_) | PathEntry::Temporary(_) => true,
            })
        };
        let mut path = self.search_path.iter();
        path.find(|listed| *listed == PG_TEMP || exists(listed))
            .is_some_and(|first| first == PG_TEMP)
    }

    /// Whether the schema has the temporary objects of another session.
    fn is_foreign(&self, schema: &Schema) -> bool {
        // Stored definitions name them, too.
        let is_own = || self.temporary.is_some_and(|own| own.id == schema.id);
        schema.is_temporary() && self.settings.are_known() && !is_own()
    }

    /// The relation (or index) that a name means, if there is one.
    pub fn find(&self, name: &Name) -> Result<Option<Relation<'a>>, SqlError> {
        self.check_database(name)?;
        let found = match &name.schema {
            Some(schema) => match system_schema(schema) {
                Some(system) => builtin::lookup(system, &name.name).map(Relation::Builtin),
                None => {
                    let schema = self
                        .usable_schema(schema)
                        .map_err(|e| e.at(name.position))?;
                    let found = self.catalog.item_by_name(schema.id, &name.name);
                    if found.is_some() && self.is_foreign(schema) {
                        return Err(SqlError::new(
                            SqlState::FEATURE_NOT_SUPPORTED,
                            "cannot access temporary tables of other sessions",
                        ));
                    }
                    found.map(Relation::Item)
                }
            },
            None => self
                .effective_path()
                .into_iter()
                .find_map(|entry| match entry {
                    PathEntry::System(system) => {
                        builtin::lookup(system, &name.name).map(Relation::Builtin)
                    }
                    PathEntry::User(schema) | PathEntry::Temporary(schema) => self
                        .catalog
                        .item_by_name(schema.id, &name.name)
                        .map(Relation::Item),
                }),
        };
        Ok(found)
    }

    /// The relation or index that a name means.
    pub fn resolve(&self, name: &Name) -> Result<Relation<'a>, SqlError> {
        // A qualified name in a schema that does not exist is a missing relation, as in PostgreSQL.
        let missing = || {
            if let Some(error) = unsupported_relation(name.schema.as_deref(), &name.name) {
                return error.at(name.position);
            }
            let error = SqlError::relation_not_found(&name.to_string()).at(name.position);
            match self.similar_relation(name) {
                Some(similar) => {
                    error.with_hint(format!("Perhaps you meant the relation \"{similar}\"."))
                }
                None => error,
            }
        };
        match self.find(name) {
            Ok(found) => found.ok_or_else(missing),
            Err(error) if error.sqlstate == SqlState::INVALID_SCHEMA_NAME => Err(missing()),
            Err(error) => Err(error),
        }
    }

    /// The user's relation that a name without one resembles, in the schemas that are searched for
    /// it.
    fn similar_relation(&self, name: &Name) -> Option<String> {
        let schemas: Vec<SchemaId> = match &name.schema {
            Some(schema) => vec![self.usable_schema(schema).ok()?.id],
            None => (self.effective_path().into_iter())
                .filter_map(|entry| match entry {
                    PathEntry::System(_) => None,
                    PathEntry::User(schema) | PathEntry::Temporary(schema) => Some(schema.id),
                })
                .collect(),
        };
        let items = self.catalog.items.values();
        let known = items
            .filter(|item| schemas.contains(&item.schema))
            .filter(|item| !matches!(item.kind, ItemKind::Index(_)));
        closest_of_many(&name.name, known.map(|item| item.name.as_str())).map(str::to_owned)
    }

    /// `schema.name` of an item.
    pub fn full_name(&self, item: &Item) -> String {
        let schema = self.catalog.schemas.get(&item.schema);
        let schema = schema.map_or("?", |s| s.name.as_str());
        format!("{}.{}", quote(schema), quote(&item.name))
    }
}

pub(crate) fn schema_in_other_database(name: &Name) -> SqlError {
    unsupported_feature("a schema in another database").at(name.position)
}

fn system_schema_is_closed(schema: &str, name: &str) -> SqlError {
    let message = format!("permission denied to create \"{schema}.{name}\"");
    SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
        .with_detail("System catalog modifications are currently disallowed.")
}

/// A schema of the search path.
#[derive(Clone, Copy, Debug)]
pub enum PathEntry<'a> {
    System(&'static str),
    User(&'a Arc<Schema>),
    /// The schema of the session's temporary objects, which is searched first unless it is listed.
    Temporary(&'a Arc<Schema>),
}

/// The schemas that a search path means for a user of a database; those that do not exist, or that
/// the user may not use, are left out.
pub fn search_entries<'a>(
    catalog: &'a Catalog,
    database: &str,
    search_path: &[String],
    user: &str,
    temporary: Option<&'a Arc<Schema>>,
) -> Vec<PathEntry<'a>> {
    let mut path = vec![];
    let listed = |name: &str| search_path.iter().any(|s| s == name);
    if !listed(PG_TEMP) {
        path.extend(temporary.map(PathEntry::Temporary));
    }
    for system in [PG_CATALOG, MZ_CATALOG] {
        if !listed(system) {
            path.push(PathEntry::System(system));
        }
    }
    let database = catalog.database_by_name(database);
    for name in search_path {
        let name = match name.as_str() {
            "$user" => user,
            name => name,
        };
        if let Some(system) = system_schema(name) {
            path.push(PathEntry::System(system));
        } else if name == PG_TEMP {
            path.extend(temporary.map(PathEntry::User));
        } else if let Some(schema) = database.and_then(|d| catalog.schema_by_name(d.id, name)) {
            // Skip the temporary schemas of other sessions.
            let is_own = || temporary.is_some_and(|own| own.id == schema.id);
            if (!schema.is_temporary() || is_own()) && check_lookup(catalog, user, schema).is_ok() {
                path.push(PathEntry::User(schema));
            }
        }
    }
    path
}

fn system_schema(name: &str) -> Option<&'static str> {
    [PG_CATALOG, INFORMATION_SCHEMA, MZ_CATALOG, MZ_INTERNAL]
        .into_iter()
        .find(|s| *s == name)
}

impl Relation<'_> {
    pub fn id(&self) -> GlobalId {
        match self {
            Relation::Item(item) => item.id,
            Relation::Builtin(builtin) => builtin.id,
        }
    }

    pub fn name(&self) -> &str {
        match self {
            Relation::Item(item) => &item.name,
            Relation::Builtin(builtin) => builtin.name,
        }
    }

    /// The relation's columns that queries see; 42809 for an index.
    pub fn desc(&self) -> Result<RelationDesc, SqlError> {
        let all = self.stored_desc()?;
        let visible = visible_columns(&all);
        if visible.len() == all.arity() {
            return Ok(all);
        }
        let columns = visible.iter();
        let columns = columns.map(|c| (all.names[*c].as_str(), all.types[*c].clone()));
        let place = |column: &usize| visible.iter().position(|c| c == column);
        let keys = all.keys.iter();
        let keys = keys.filter_map(|key| key.iter().map(place).collect());
        Ok(keys.fold(RelationDesc::from_columns(columns), RelationDesc::with_key))
    }

    /// The relation's columns, with dropped ones; 42809 for an index.
    pub fn stored_desc(&self) -> Result<RelationDesc, SqlError> {
        match self {
            Relation::Builtin(builtin) => Ok(builtin.desc.clone()),
            Relation::Item(item) => item_desc(item).ok_or_else(|| {
                SqlError::new(
                    SqlState::WRONG_OBJECT_TYPE,
                    format!("\"{}\" is an index", item.name),
                )
            }),
        }
    }
}

/// The positions of columns that were not dropped.
pub fn visible_columns(desc: &RelationDesc) -> Vec<usize> {
    let is_visible = |column: &usize| !is_dropped(&desc.names[*column]);
    (0..desc.arity()).filter(is_visible).collect()
}

/// The columns and keys of a relation's item, with dropped columns; `None` for an index.
pub fn item_desc(item: &Item) -> Option<RelationDesc> {
    let columns = item.columns()?;
    let mut desc = RelationDesc::from_columns(
        columns
            .iter()
            .map(|c| (c.name.clone(), ColumnType::new(c.ty.clone(), c.nullable))),
    );
    match &item.kind {
        ItemKind::Table(table) => {
            for key in &table.keys {
                // A UNIQUE constraint lets NULLs repeat. Plans of views are kept, so they cannot
                // rely on a UNIQUE index, which can be dropped.
                let is_permanent = key.kind.is_constraint() && !key.kind.is_deferrable();
                if is_permanent && key.columns.iter().all(|c| !columns[*c].nullable) {
                    desc = desc.with_key(key.columns.clone());
                }
            }
        }
        ItemKind::MaterializedView(view) => {
            for key in &view.unique_keys {
                desc = desc.with_key(key.clone());
            }
        }
        ItemKind::View(_)
        | ItemKind::Source(_)
        | ItemKind::Sink(_)
        | ItemKind::Index(_)
        | ItemKind::Sequence(_) => {}
    }
    Some(desc)
}
