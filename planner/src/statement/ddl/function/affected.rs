//! The callers of functions, and the policies, that a change of the catalog may affect.
//!
//! Finding the [bindings](super::callers) of a caller means planning it, so DDL must not do that
//! for all callers. A text can reach a relation or a function only by its name, and only within its
//! database. So the changed objects are followed to their dependents, and to the functions and
//! views in whose texts their names occur as words. Types also arrive through columns, and schemas
//! through search paths: a change of either affects its whole database.

use catalog::Catalog;
use catalog::functions::{TypeRef, UserFunction};
use repr::{DatabaseId, GlobalId, SchemaId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A name of this length may be the truncated form of a longer word.
const TRUNCATED_BYTES_MIN: usize = 60;

/// For up to so many names, a search for each is faster than splitting a text into words.
const SEARCHED_NAMES_MAX: usize = 32;

/// A superset of the objects whose texts may mean something else after a change.
#[derive(Default)]
pub struct Affected {
    objects: BTreeSet<GlobalId>,
    /// The first word of each object's name, in lower case.
    words: BTreeMap<DatabaseId, BTreeSet<String>>,
    whole_databases: BTreeSet<DatabaseId>,
}

impl Affected {
    pub fn everything(catalog: &Catalog) -> Affected {
        Affected {
            whole_databases: catalog.databases.keys().copied().collect(),
            ..Affected::default()
        }
    }

    /// For a change of these items, functions and types.
    pub fn by(catalog: &Catalog, changed: impl IntoIterator<Item = GlobalId>) -> Affected {
        let mut affected = Affected::default();
        affected.follow(catalog, changed.into_iter().collect());
        affected
    }

    /// For all differences between a catalog and a changed clone of it.
    pub fn between(before: &Catalog, after: &Catalog) -> Affected {
        let (mut affected, mut changed) = (Affected::default(), vec![]);
        for (one, other) in [(before, after), (after, before)] {
            let items = one.items.values().filter(|item| {
                differs(item, other.item(item.id))
                    || one.rules.of(item.id) != other.rules.of(item.id)
            });
            let functions = one
                .functions
                .iter()
                .filter(|f| differs(f, other.functions.get(f.id)));
            let types = one
                .types
                .iter()
                .filter(|ty| differs(ty, other.types.get(ty.id)));
            let objects = items
                .map(|item| (item.id, item.schema, &item.name))
                .chain(functions.map(|f| (f.id, f.schema, &f.name)))
                .chain(types.map(|ty| (ty.id, ty.schema, &ty.name)));
            for (id, schema, name) in objects {
                affected.add_name(one, schema, name);
                changed.push(id);
            }
            let schemas = one
                .schemas
                .values()
                .filter(|s| differs(s, other.schemas.get(&s.id)));
            affected
                .whole_databases
                .extend(schemas.map(|schema| schema.database));
        }
        affected.follow(before, changed);
        affected
    }

    /// Whether a text of an object in this schema is affected.
    pub(crate) fn has_text(
        &self,
        catalog: &Catalog,
        object: GlobalId,
        schema: SchemaId,
        sql: &str,
    ) -> bool {
        let Some(database) = catalog.schemas.get(&schema).map(|schema| schema.database) else {
            return true;
        };
        let is_named = |names: &BTreeSet<String>| {
            let sql = sql.to_lowercase();
            let may_occur =
                names.len() > SEARCHED_NAMES_MAX || names.iter().any(|name| sql.contains(name));
            // A Unicode escape can spell any name.
            sql.contains("u&") || may_occur && words(&sql).any(|word| names.contains(word))
        };
        self.objects.contains(&object)
            || self.whole_databases.contains(&database)
            || self.words.get(&database).is_some_and(is_named)
    }

    pub(super) fn has_function(&self, catalog: &Catalog, function: &UserFunction) -> bool {
        let defaults = function
            .parameters
            .iter()
            .filter_map(|p| p.default.as_ref());
        let mut texts = defaults.chain([&function.body.sql]);
        texts.any(|sql| self.has_text(catalog, function.id, function.schema, sql))
            || function
                .types()
                .filter_map(TypeRef::object)
                .chain(function.support_functions())
                .any(|id| self.objects.contains(&id))
    }

    fn follow(&mut self, catalog: &Catalog, mut waiting: Vec<GlobalId>) {
        let has_texts = !catalog.functions.is_empty() || catalog.properties.has_security();
        while has_texts && !waiting.is_empty() {
            let mut has_new_function = false;
            while let Some(id) = waiting.pop() {
                if !self.objects.insert(id) {
                    continue;
                }
                if let Some(item) = catalog.item(id) {
                    self.add_name(catalog, item.schema, &item.name);
                    waiting.extend(catalog.dependents_of(id).map(|item| item.id));
                } else if let Some(function) = catalog.functions.get(id) {
                    self.add_name(catalog, function.schema, &function.name);
                    has_new_function = true;
                } else if let Some(object) = catalog.text_objects.get(id) {
                    self.add_name(catalog, object.schema, &object.name);
                } else if let Some(ty) = catalog.types.get(id) {
                    let schema = catalog.schemas.get(&ty.schema);
                    self.whole_databases
                        .extend(schema.map(|schema| schema.database));
                }
            }
            let functions = catalog
                .functions
                .iter()
                .filter(|f| self.has_function(catalog, f));
            waiting.extend(functions.map(|function| function.id));
            if has_new_function {
                let views = catalog.items.values().filter(|view| {
                    view.query_sql()
                        .is_some_and(|sql| self.has_text(catalog, view.id, view.schema, sql))
                });
                waiting.extend(views.map(|view| view.id));
            }
            waiting.retain(|id| !self.objects.contains(id));
        }
    }

    fn add_name(&mut self, catalog: &Catalog, schema: SchemaId, name: &str) {
        let Some(database) = catalog.schemas.get(&schema).map(|schema| schema.database) else {
            return;
        };
        match words(&name.to_lowercase()).next() {
            Some(word) if name.len() < TRUNCATED_BYTES_MIN => {
                self.words
                    .entry(database)
                    .or_default()
                    .insert(word.to_owned());
            }
            Some(_) | None => {
                self.whole_databases.insert(database);
            }
        }
    }
}

fn differs<T>(one: &Arc<T>, other: Option<&Arc<T>>) -> bool {
    other.is_none_or(|other| !Arc::ptr_eq(one, other))
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    let parts = text.split(|c: char| !c.is_alphanumeric() && c != '_');
    parts.filter(|word| !word.is_empty())
}
