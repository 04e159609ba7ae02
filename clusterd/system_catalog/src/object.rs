//! The objects that `pg_class` lists: relations and indexes of one database, built-in ones
//! included.

use super::BuiltinCtx;
use catalog::access::DATABASE_OWNER;
use catalog::item::keys_of;
use catalog::types::UserType;
use catalog::{Catalog, Index, Item, ItemKind, KeyConstraint, Schema};
use planner::builtin::{BuiltinRelation, all, schema_oid};
use planner::session::{INFORMATION_SCHEMA, MZ_CATALOG, MZ_INTERNAL, PG_CATALOG};
use planner::statement::ddl::rules::{generation_of, order_of, predicate_of};
use planner::statement::definition::declared::{IndexForm, index_form};
use planner::statement::definition::shown::shown_expr;
use planner::statement::{KeyPart, key_parts};
use repr::{ColumnType, CompositeType, GlobalId, RoleId, SchemaId, SqlType};
use std::sync::Arc;

/// The owner of what belongs to nobody in particular: PostgreSQL's number for the first role.
pub(super) const SYSTEM_OWNER: u32 = 10;

/// A relation or an index.
#[derive(Clone, Copy, Debug)]
pub(super) struct Object<'a> {
    pub oid: u32,
    pub schema: u32,
    pub schema_name: &'a str,
    pub name: &'a str,
    pub owner: u32,
    pub kind: Kind<'a>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Kind<'a> {
    Builtin(&'static BuiltinRelation),
    Item(&'a Item),
    /// The index that PostgreSQL has for a key constraint of a table.
    Key(&'a Item, &'a KeyConstraint),
    /// The entry that a composite type has for its attributes.
    Composite(&'a UserType, &'a CompositeType),
}

/// A column of a relation or index.
#[derive(Clone, Debug)]
pub(super) struct ObjectColumn<'a> {
    pub name: &'a str,
    pub ty: SqlType,
    pub nullable: bool,
    /// SQL of the default.
    pub default: Option<&'a str>,
    /// SQL of a generated column.
    pub generation: Option<&'a str>,
}

/// An index as `pg_index` has it.
#[derive(Clone, Debug)]
pub(super) struct IndexInfo<'a> {
    pub object: Object<'a>,
    pub table: &'a Item,
    /// The key of the table that it is, if it is one: then it is unique.
    pub key: Option<&'a KeyConstraint>,
    /// The plain column and the SQL of each key.
    pub keys: Vec<(Option<usize>, String)>,
    /// The SQL of its WHERE clause.
    pub predicate: Option<String>,
    /// For each key its `indoption`; none if all are 0.
    pub order: &'a [u8],
    pub form: IndexForm<'a>,
}

impl<'a> IndexInfo<'a> {
    pub fn is_unique(&self) -> bool {
        self.key.is_some() || self.form.is_unique
    }

    /// The constraint that it serves.
    pub fn constraint(&self) -> Option<&'a KeyConstraint> {
        self.key.filter(|key| key.kind.is_constraint())
    }

    /// `contype` of the index's constraint, and when that is checked.
    pub fn constraint_kind(&self) -> Option<(&'static str, catalog::rules::Deferral)> {
        let of_key = self.constraint().map(|key| {
            (
                if key.kind.is_primary() { "p" } else { "u" },
                key.kind.deferral(),
            )
        });
        of_key.or(self
            .form
            .exclusion
            .map(|exclusion| ("x", exclusion.deferral)))
    }
}

/// The schema that each database begins with.
pub(super) const PUBLIC: &str = "public";

/// The schema `public` belongs to the owner of the database unless that was changed: then pg_dump
/// leaves the schema out.
fn shown_owner(schema: &Schema) -> u32 {
    if schema.name == PUBLIC && oid(schema.owner.0) == SYSTEM_OWNER {
        oid(DATABASE_OWNER.0)
    } else {
        oid(schema.owner.0)
    }
}

/// An id as an OID; ids are given out below 2^32.
pub(super) fn oid(id: u64) -> u32 {
    u32::try_from(id).unwrap_or(0)
}

impl<'a> BuiltinCtx<'a> {
    /// The schemas of the database that users have made.
    pub(super) fn schemas(&self) -> impl Iterator<Item = &'a Arc<Schema>> + use<'a> {
        let database = self.catalog.database_by_name(self.database).map(|d| d.id);
        self.catalog
            .schemas
            .values()
            .filter(move |s| Some(s.database) == database)
    }

    /// (OID, name, owner) of all schemas.
    pub(super) fn namespaces(&self) -> Vec<(u32, &'a str, u32)> {
        let builtin = [PG_CATALOG, INFORMATION_SCHEMA, MZ_CATALOG, MZ_INTERNAL];
        let builtin = builtin
            .into_iter()
            .filter_map(|name| Some((schema_oid(name)?, name, SYSTEM_OWNER)));
        builtin
            .chain(
                self.schemas()
                    .map(|s| (oid(s.id.0), s.name.as_str(), shown_owner(s))),
            )
            .collect()
    }

    pub(super) fn role_name(&self, role: u32) -> &'a str {
        let role = self.catalog.role(RoleId(role.into()));
        role.map_or("", |r| r.name.as_str())
    }

    /// The items of the database, with the names of their schemas, by id.
    pub(super) fn items(&self) -> impl Iterator<Item = (&'a Schema, &'a Item)> + use<'a> {
        let catalog: &'a Catalog = self.catalog;
        let database = catalog.database_by_name(self.database).map(|d| d.id);
        catalog.items.values().filter_map(move |item| {
            let schema = catalog.schemas.get(&item.schema)?;
            (Some(schema.database) == database).then_some((&**schema, &**item))
        })
    }

    /// Whether `object` is a temporary object of another session.
    pub(super) fn is_foreign(&self, object: &Object<'_>) -> bool {
        object.is_temporary() && self.search_path.iter().all(|s| s != object.schema_name)
    }

    /// Everything that `pg_class` lists.
    pub(super) fn objects(&self) -> Vec<Object<'a>> {
        let mut objects: Vec<Object<'a>> = all().iter().map(Object::builtin).collect();
        objects.extend(self.user_objects());
        objects
    }

    pub(super) fn user_objects(&self) -> Vec<Object<'a>> {
        let mut objects = vec![];
        // Tools would take a sink for a table.
        for (schema, item) in self.items().filter(|(_, item)| item.sink().is_none()) {
            objects.push(Object::item(schema, item));
            objects.extend(keys_of(item).iter().map(|k| Object::key(schema, item, k)));
        }
        objects.extend(self.composites());
        objects
    }

    /// The item with this id, if it is in the database.
    pub(super) fn item(&self, id: GlobalId) -> Option<(&'a Schema, &'a Item)> {
        let item = self.catalog.item(id)?;
        let schema = self.catalog.schemas.get(&item.schema)?;
        let database = self.catalog.databases.get(&schema.database)?;
        (database.name == self.database).then_some((&**schema, &**item))
    }

    pub(super) fn composites(&self) -> impl Iterator<Item = Object<'a>> + use<'a> {
        self.types().filter_map(|(schema, ty)| {
            let composite = ty.as_composite()?;
            Some(Object {
                oid: composite.relation,
                schema: oid(schema.id.0),
                schema_name: &schema.name,
                name: &ty.name,
                owner: oid(ty.owner.0),
                kind: Kind::Composite(ty, composite),
            })
        })
    }

    /// Tables, views, materialized views, sources and sequences of users.
    pub(super) fn user_relations(&self) -> impl Iterator<Item = (Object<'a>, &'a Item)> + use<'a> {
        self.user_objects()
            .into_iter()
            .filter_map(|object| match object.kind {
                Kind::Item(item) if !matches!(item.kind, ItemKind::Index(_)) => {
                    Some((object, item))
                }
                Kind::Item(_) | Kind::Builtin(_) | Kind::Key(..) | Kind::Composite(..) => None,
            })
    }

    pub(super) fn indexes(&self) -> Vec<IndexInfo<'a>> {
        self.user_objects()
            .into_iter()
            .filter_map(|object| object.index(self.catalog))
            .collect()
    }
}

impl<'a> Object<'a> {
    pub fn item(schema: &'a Schema, item: &'a Item) -> Object<'a> {
        Object {
            oid: oid(item.id.0),
            schema: oid(schema.id.0),
            schema_name: &schema.name,
            name: &item.name,
            owner: oid(item.owner.0),
            kind: Kind::Item(item),
        }
    }

    /// The index of a key constraint.
    pub fn key(schema: &'a Schema, table: &'a Item, key: &'a KeyConstraint) -> Object<'a> {
        Object {
            oid: oid(key.id.0),
            name: &key.name,
            kind: Kind::Key(table, key),
            ..Object::item(schema, table)
        }
    }

    pub fn builtin(relation: &'static BuiltinRelation) -> Object<'a> {
        Object {
            oid: relation.id.oid(),
            schema: schema_oid(relation.schema).unwrap_or(0),
            schema_name: relation.schema,
            name: relation.name,
            owner: SYSTEM_OWNER,
            kind: Kind::Builtin(relation),
        }
    }

    /// `pg_class.relkind`.
    pub fn relkind(&self) -> &'static str {
        match self.kind {
            Kind::Builtin(relation) if relation.kind == 'v' => "v",
            Kind::Builtin(_) => "r",
            Kind::Key(..) => "i",
            Kind::Composite(..) => "c",
            Kind::Item(item) => match item.kind {
                ItemKind::Table(_) | ItemKind::Source(_) | ItemKind::Sink(_) => "r",
                ItemKind::View(_) => "v",
                ItemKind::MaterializedView(_) => "m",
                ItemKind::Index(_) => "i",
                ItemKind::Sequence(_) => "S",
            },
        }
    }

    /// Whether the object ends with the session that has created it.
    pub fn is_temporary(&self) -> bool {
        Schema::is_temporary_name(SchemaId(self.schema.into()), self.schema_name)
    }

    pub fn is_user(&self) -> bool {
        !matches!(self.kind, Kind::Builtin(_))
    }

    pub fn index(self, catalog: &'a Catalog) -> Option<IndexInfo<'a>> {
        match self.kind {
            Kind::Builtin(_) | Kind::Composite(..) => None,
            Kind::Key(table, constraint) => {
                let rules = catalog.rules.of(table.id);
                let parts = key_parts(rules, table, constraint).into_iter();
                let keys = parts.map(|part| {
                    if part.is_plain {
                        (Some(part.column), part.sql)
                    } else {
                        (None, shown_key(catalog, table.id, part.sql))
                    }
                });
                let keys = keys.collect();
                Some(IndexInfo {
                    object: self,
                    table,
                    key: Some(constraint),
                    keys,
                    predicate: shown_predicate(catalog, table.id, constraint.id),
                    order: order_of(rules, constraint.id),
                    form: index_form(rules, constraint.id),
                })
            }
            Kind::Item(item) => match &item.kind {
                ItemKind::Index(index) => {
                    let keys = index
                        .keys
                        .iter()
                        .map(|k| match k.column {
                            Some(column) => (Some(column), k.sql.clone()),
                            None => (None, shown_key(catalog, index.on, k.sql.clone())),
                        })
                        .collect();
                    let table = catalog.item(index.on)?;
                    Some(IndexInfo {
                        object: self,
                        table,
                        key: None,
                        keys,
                        predicate: shown_predicate(catalog, index.on, item.id),
                        order: order_of(catalog.rules.of(index.on), item.id),
                        form: index_form(catalog.rules.of(index.on), item.id),
                    })
                }
                ItemKind::Table(_)
                | ItemKind::View(_)
                | ItemKind::MaterializedView(_)
                | ItemKind::Source(_)
                | ItemKind::Sink(_)
                | ItemKind::Sequence(_) => None,
            },
        }
    }

    pub fn columns(&self, catalog: &'a Catalog) -> Vec<ObjectColumn<'a>> {
        match self.kind {
            Kind::Builtin(relation) => relation
                .desc
                .columns()
                .map(|(name, ty)| ObjectColumn {
                    name,
                    ty: ty.ty.clone(),
                    nullable: ty.nullable,
                    default: None,
                    generation: None,
                })
                .collect(),
            Kind::Composite(_, ty) => {
                let fields = ty.names.iter().zip(&ty.types);
                let fields = fields.map(|(name, ty)| ObjectColumn {
                    name,
                    ty: ty.clone(),
                    nullable: true,
                    default: None,
                    generation: None,
                });
                fields.collect()
            }
            Kind::Key(table, key) => {
                let columns = relation_columns(catalog, table);
                let parts = key_parts(catalog.rules.of(table.id), table, key).into_iter();
                let column = |part: KeyPart| {
                    let column = columns[part.column].clone();
                    ObjectColumn {
                        name: if part.is_plain { column.name } else { "expr" },
                        default: None,
                        generation: None,
                        ..column
                    }
                };
                let mut keys: Vec<ObjectColumn<'_>> = parts.map(column).collect();
                keys.extend(included_columns(catalog, table, key.id));
                keys
            }
            Kind::Item(item) => match &item.kind {
                ItemKind::Index(index) => {
                    let mut keys = index_columns(catalog, index);
                    if let Some(on) = catalog.item(index.on) {
                        keys.extend(included_columns(catalog, on, item.id));
                    }
                    keys
                }
                ItemKind::Table(_)
                | ItemKind::View(_)
                | ItemKind::MaterializedView(_)
                | ItemKind::Source(_)
                | ItemKind::Sink(_)
                | ItemKind::Sequence(_) => {
                    // Only a UNIQUE index uses hidden columns. One between others looks like a
                    // dropped one: pg_dump wants numbers without gaps.
                    let all = item.columns().unwrap_or_default();
                    let last = all.iter().rposition(|column| !column.is_hidden());
                    let mut columns = relation_columns(catalog, item);
                    columns.truncate(last.map_or(0, |last| last + 1));
                    columns
                }
            },
        }
    }
}

/// The columns that an index includes, behind its keys.
fn included_columns<'a>(
    catalog: &'a Catalog,
    on: &'a Item,
    index: GlobalId,
) -> Vec<ObjectColumn<'a>> {
    let included = index_form(catalog.rules.of(on.id), index).included;
    if included.is_empty() {
        return vec![];
    }
    let columns = relation_columns(catalog, on);
    let column = |column: &usize| ObjectColumn {
        default: None,
        generation: None,
        ..columns[*column].clone()
    };
    included.iter().map(column).collect()
}

/// An expression of an index, in parentheses unless it is a call.
fn shown_key(catalog: &Catalog, on: GlobalId, sql: String) -> String {
    let is_call = matches!(
        syntax::parse::parse_expr(&sql),
        Ok(syntax::ast::sql::Expr::Function(_))
    );
    match shown_expr(catalog, on, &sql) {
        Some(shown) if is_call => shown,
        Some(shown) => format!("({shown})"),
        None => sql,
    }
}

/// The WHERE clause of an index.
fn shown_predicate(catalog: &Catalog, on: GlobalId, index: GlobalId) -> Option<String> {
    let sql = predicate_of(catalog.rules.of(on), index)?;
    Some(shown_expr(catalog, on, sql).unwrap_or_else(|| format!("({sql})")))
}

/// The columns of a relation that a user has made; none for an index.
pub(super) fn relation_columns<'a>(catalog: &'a Catalog, item: &'a Item) -> Vec<ObjectColumn<'a>> {
    let rules = catalog.rules.of(item.id);
    let default_of = |column: usize| match &item.kind {
        ItemKind::Table(table) => table
            .defaults
            .iter()
            .find(|d| d.column == column)
            .map(|d| d.sql.as_str()),
        ItemKind::View(_)
        | ItemKind::MaterializedView(_)
        | ItemKind::Index(_)
        | ItemKind::Source(_)
        | ItemKind::Sink(_)
        | ItemKind::Sequence(_) => None,
    };
    // PostgreSQL keeps NOT NULL of tables only; a query's column is just a value.
    let constrained = matches!(
        item.kind,
        ItemKind::Table(_) | ItemKind::Source(_) | ItemKind::Sink(_) | ItemKind::Sequence(_)
    );
    let columns = item.columns().unwrap_or_default().iter().enumerate();
    columns
        .map(|(i, c)| ObjectColumn {
            name: &c.name,
            ty: c.ty.clone(),
            nullable: c.nullable || !constrained,
            default: default_of(i),
            generation: generation_of(rules, i).filter(|_| !c.is_dropped()),
        })
        .collect()
}

fn index_columns<'a>(catalog: &'a Catalog, index: &'a Index) -> Vec<ObjectColumn<'a>> {
    let Some(on) = catalog.item(index.on) else {
        return vec![];
    };
    let columns = relation_columns(catalog, on);
    let types: Vec<ColumnType> = columns
        .iter()
        .map(|c| ColumnType::new(c.ty.clone(), true))
        .collect();
    let key = |key: &'a catalog::IndexKey| match key.column.and_then(|c| columns.get(c)) {
        Some(column) => ObjectColumn {
            default: None,
            generation: None,
            ..column.clone()
        },
        None => {
            let planned = planner::statement::plan_stored_expr(catalog, index.on, &key.sql);
            let ty = planned.map_or(SqlType::Text, |e| e.typ(&types).ty);
            ObjectColumn {
                name: "expr",
                ty,
                nullable: true,
                default: None,
                generation: None,
            }
        }
    };
    index.keys.iter().map(key).collect()
}
