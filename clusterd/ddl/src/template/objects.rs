//! The objects of a template, with new ids.
//!
//! Stored texts name objects within their database, so they stay as they are, but for the numbers of
//! sequences. The new ids have the order of the old ones.

use catalog::functions::{RoutineKind, SupportFunction, TypeRef, UserFunction};
use catalog::grants::DefaultsOf;
use catalog::item::keys_of;
use catalog::rules::{Attribute, Part, Rule};
use catalog::security::{Policy, RelationSecurity};
use catalog::text_objects::TextObject;
use catalog::triggers::Trigger;
use catalog::types::{TypeKind, UserType};
use catalog::{Catalog, Database, Item, ItemKind, Plan, Schema, Subject};
use planner::statement::ddl::sequence::text::renumbered;
use repr::error::Result;
use repr::{CompositeType, DatabaseId, EnumType, GlobalId, SchemaId, ShardId, SqlError, SqlType};
use state::command::CatalogOp;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(super) struct DatabaseCopy<'a> {
    catalog: &'a Catalog,
    template: DatabaseId,
    schemas: BTreeSet<SchemaId>,
    /// Objects of all kinds take their ids from one counter.
    ids: BTreeMap<u64, u64>,
}

impl<'a> DatabaseCopy<'a> {
    pub fn default_collation(&self) -> Option<&'a str> {
        self.catalog.default_collation(self.template)
    }

    /// # Errors
    /// 0A000 if the template has objects that connect it with other systems.
    pub fn new(catalog: &'a Catalog, template: DatabaseId) -> Result<DatabaseCopy<'a>> {
        let own = catalog
            .schemas
            .values()
            .filter(|of| of.database == template && !of.is_temporary());
        let mut copy = DatabaseCopy {
            catalog,
            template,
            schemas: own.map(|schema| schema.id).collect(),
            ids: BTreeMap::new(),
        };
        let is_connector =
            |item: &&Arc<Item>| matches!(item.kind, ItemKind::Source(_) | ItemKind::Sink(_));
        let externals = catalog
            .externals
            .iter()
            .filter(|of| copy.schemas.contains(&of.schema));
        let connector = copy.items().find(is_connector).map(|item| &item.name);
        if let Some(name) = connector
            .into_iter()
            .chain(externals.map(|of| &of.name))
            .next()
        {
            let what = "a template with sources, sinks, secrets or connections";
            return Err(SqlError::unsupported(
                what,
                &format!("Create \"{name}\" in the copy instead."),
            ));
        }
        let mut ids = BTreeSet::from_iter(copy.schemas.iter().map(|id| id.0).chain([template.0]));
        ids.extend(copy.old_types().flat_map(|ty| ty.ids()).map(|id| id.0));
        ids.extend(copy.old_functions().map(|function| function.id.0));
        ids.extend(copy.old_text_objects().map(|object| object.id.0));
        for item in copy.items() {
            let constraints = catalog
                .rules
                .of(item.id)
                .iter()
                .filter_map(Rule::constraint);
            let parts = (keys_of(item).iter().map(|key| key.id))
                .chain(constraints.map(|(id, _)| id))
                .chain(
                    catalog
                        .security_of(item.id)
                        .policies
                        .iter()
                        .map(|policy| policy.id),
                )
                .chain(
                    catalog
                        .triggers_of(item.id)
                        .iter()
                        .map(|trigger| trigger.id),
                );
            ids.extend(
                parts
                    .chain([item.id])
                    .map(|id| id.0)
                    .chain(item.shard().map(|shard| shard.0)),
            );
        }
        copy.ids = ids.into_iter().zip(catalog.next_id..).collect();
        Ok(copy)
    }

    pub fn database(&self, name: &str) -> Database {
        Database {
            id: DatabaseId(self.number(self.template.0)),
            name: name.to_owned(),
        }
    }

    pub fn schemas(&self) -> impl Iterator<Item = Schema> {
        self.schemas.iter().map(|id| Schema {
            id: self.schema(*id),
            database: DatabaseId(self.number(self.template.0)),
            ..Schema::clone(&self.catalog.schemas[id])
        })
    }

    /// The items of the template itself.
    pub fn items(&self) -> impl Iterator<Item = &'a Arc<Item>> {
        self.catalog
            .items
            .values()
            .filter(|item| self.schemas.contains(&item.schema))
    }

    /// The bytes of a plan are still those of the template.
    pub fn item(&self, old: &Item) -> Item {
        let mut item = Item {
            id: self.id(old.id),
            schema: self.schema(old.schema),
            create_sql: self.text(&old.create_sql),
            depends_on: old.depends_on.iter().map(|id| self.id(*id)).collect(),
            version: 1,
            ..old.clone()
        };
        for column in item.columns_mut().into_iter().flatten() {
            column.ty = self.ty(&column.ty);
        }
        match &mut item.kind {
            ItemKind::Table(table) => {
                table.shard = ShardId(self.number(table.shard.0));
                table
                    .keys
                    .iter_mut()
                    .for_each(|key| key.id = self.id(key.id));
                table
                    .defaults
                    .iter_mut()
                    .for_each(|default| default.sql = self.text(&default.sql));
            }
            ItemKind::View(view) => view.query_sql = self.text(&view.query_sql),
            ItemKind::MaterializedView(view) => {
                view.query_sql = self.text(&view.query_sql);
                self.move_inputs(&mut view.plan);
            }
            ItemKind::Index(index) => {
                index.on = self.id(index.on);
                index
                    .keys
                    .iter_mut()
                    .for_each(|key| key.sql = self.text(&key.sql));
                self.move_inputs(&mut index.plan);
            }
            ItemKind::Sequence(sequence) => sequence
                .owner
                .iter_mut()
                .for_each(|of| of.table = self.id(of.table)),
            ItemKind::Source(_) | ItemKind::Sink(_) => {}
        }
        item
    }

    fn move_inputs(&self, plan: &mut Plan) {
        plan.shards = plan
            .shards
            .iter()
            .map(|shard| ShardId(self.number(shard.0)))
            .collect();
    }

    /// Without the planned expressions of indexes.
    pub fn rules(&self, relation: GlobalId) -> Vec<Rule> {
        let mut rules = self.catalog.rules.of(relation).to_vec();
        rules.retain(
            |rule| !matches!(rule, Rule::Declared(of) if matches!(of.with, Attribute::Computed(_))),
        );
        for rule in &mut rules {
            match rule {
                Rule::Check(check) => {
                    (check.id, check.sql) = (self.id(check.id), self.text(&check.sql))
                }
                Rule::Generated(column) => column.sql = self.text(&column.sql),
                Rule::ForeignKey(key) => {
                    (key.id, key.references, key.key) =
                        (self.id(key.id), self.id(key.references), self.id(key.key));
                }
                Rule::IndexPredicate { index, sql } => {
                    (*index, *sql) = (self.id(*index), self.text(sql))
                }
                Rule::Domain { domain: id, .. } | Rule::IndexOrder { index: id, .. } => {
                    *id = self.id(*id)
                }
                Rule::Declared(declared) => match &mut declared.part {
                    Part::Index(index) => *index = self.id(*index),
                    Part::Table | Part::Column(_) => {
                        if let Attribute::UserCollation(id, _) = &mut declared.with {
                            *id = self.id(*id);
                        }
                    }
                },
            }
        }
        rules
    }

    pub fn security(&self, old: &RelationSecurity) -> RelationSecurity {
        let policies = old.policies.iter().map(|policy| Policy {
            id: self.id(policy.id),
            using: policy.using.as_deref().map(|sql| self.text(sql)),
            check: policy.check.as_deref().map(|sql| self.text(sql)),
            ..Policy::clone(policy)
        });
        RelationSecurity {
            policies: policies.map(Arc::new).collect(),
            ..old.clone()
        }
    }

    pub fn trigger(&self, old: &Trigger) -> Trigger {
        Trigger {
            id: self.id(old.id),
            function: self.id(old.function),
            condition: old.condition.as_deref().map(|sql| self.text(sql)),
            ..old.clone()
        }
    }

    fn old_text_objects(&self) -> impl Iterator<Item = &'a Arc<TextObject>> {
        self.catalog
            .text_objects
            .iter()
            .filter(|object| self.schemas.contains(&object.schema))
    }

    pub fn text_objects(&self) -> impl Iterator<Item = TextObject> {
        self.old_text_objects().map(|old| TextObject {
            id: self.id(old.id),
            schema: self.schema(old.schema),
            ..TextObject::clone(old)
        })
    }

    fn old_types(&self) -> impl Iterator<Item = &'a Arc<UserType>> {
        self.catalog
            .types
            .iter()
            .filter(|ty| self.schemas.contains(&ty.schema))
    }

    pub fn types(&self) -> impl Iterator<Item = UserType> {
        self.old_types().map(|old| {
            let mut kind = old.kind.clone();
            match &mut kind {
                TypeKind::Enum(ty) => *ty = self.enumeration(ty),
                TypeKind::Composite(ty) => *ty = self.composite(ty),
                TypeKind::Domain(domain) => {
                    (domain.base, domain.over) =
                        (self.ty(&domain.base), domain.over.map(|id| self.id(id)));
                    domain.default = domain.default.as_deref().map(|sql| self.text(sql));
                    for check in &mut domain.checks {
                        (check.id, check.sql) = (self.id(check.id), self.text(&check.sql));
                    }
                }
            }
            let mut collations = old.collations.clone();
            for collation in collations.iter_mut().flatten() {
                collation.object = collation.object.map(|id| self.id(id));
            }
            UserType {
                collations,
                id: self.id(old.id),
                array: self.id(old.array),
                schema: self.schema(old.schema),
                name: old.name.clone(),
                owner: old.owner,
                kind,
            }
        })
    }

    fn old_functions(&self) -> impl Iterator<Item = &'a Arc<UserFunction>> {
        self.catalog
            .functions
            .iter()
            .filter(|function| self.schemas.contains(&function.schema))
    }

    pub fn functions(&self) -> impl Iterator<Item = UserFunction> {
        self.old_functions().map(|old| {
            let mut function = UserFunction {
                id: self.id(old.id),
                schema: self.schema(old.schema),
                returns: self.type_ref(&old.returns),
                ..UserFunction::clone(old)
            };
            function
                .parameters
                .iter_mut()
                .for_each(|of| of.ty = self.type_ref(&of.ty));
            if let RoutineKind::Aggregate(aggregate) = &mut function.kind {
                aggregate.state = self.type_ref(&aggregate.state);
                for support in [&mut aggregate.transition]
                    .into_iter()
                    .chain(&mut aggregate.finish)
                {
                    if let SupportFunction::User(id) = support {
                        *id = self.id(*id);
                    }
                }
            }
            function
        })
    }

    /// As in PostgreSQL, those of the database itself are not copied.
    pub fn privileges_and_comments(&self) -> Vec<CatalogOp> {
        let (grants, mut ops) = (&self.catalog.grants, vec![]);
        let subjects = (self.schemas.iter().map(|id| Subject::Schema(*id)))
            .chain(
                self.items()
                    .flat_map(|item| grants.columns_of(item.id).chain([Subject::Item(item.id)])),
            )
            .chain(self.old_types().map(|ty| Subject::Type(ty.id)))
            .chain(
                self.old_functions()
                    .map(|function| Subject::Function(function.id)),
            );
        for old in subjects {
            if let Some((on, grants)) = self.subject(&old).zip(grants.get(&old)) {
                ops.push(CatalogOp::SetGrants {
                    on,
                    grants: grants.to_vec(),
                });
            }
        }
        for (old, grants) in grants
            .defaults()
            .filter(|(of, _)| of.database == self.template)
        {
            let of = DefaultsOf {
                database: DatabaseId(self.number(old.database.0)),
                schema: old.schema.map(|id| self.schema(id)),
                ..*old
            };
            ops.push(CatalogOp::SetDefaultGrants {
                of,
                grants: Some(grants.to_vec()),
            });
        }
        for (old, text) in self.catalog.comments.iter() {
            ops.extend(self.subject(old).map(|on| CatalogOp::Comment {
                on,
                text: Some(text.clone()),
            }));
        }
        ops
    }

    /// `None` unless the object is part of the template.
    fn subject(&self, old: &Subject) -> Option<Subject> {
        let new = |id: &GlobalId| self.ids.get(&id.0).copied().map(GlobalId);
        Some(match old {
            Subject::Item(id) => Subject::Item(new(id)?),
            Subject::Column { of, column } => Subject::Column {
                of: new(of)?,
                column: *column,
            },
            Subject::Constraint(id) => Subject::Constraint(new(id)?),
            Subject::Schema(id) if self.schemas.contains(id) => Subject::Schema(self.schema(*id)),
            Subject::Type(id) => Subject::Type(new(id)?),
            Subject::Function(id) => Subject::Function(new(id)?),
            Subject::TextObject(id) => Subject::TextObject(new(id)?),
            Subject::Policy(id) => Subject::Policy(new(id)?),
            Subject::Trigger(id) => Subject::Trigger(new(id)?),
            Subject::Schema(_)
            | Subject::Database(_)
            | Subject::Role(_)
            | Subject::Cluster(_)
            | Subject::System
            | Subject::External(_) => return None,
        })
    }

    fn type_ref(&self, old: &TypeRef) -> TypeRef {
        match old {
            &TypeRef::User { id, is_array } => TypeRef::User {
                id: self.id(id),
                is_array,
            },
            TypeRef::Row(id) => TypeRef::Row(self.id(*id)),
            TypeRef::Builtin(_)
            | TypeRef::Record
            | TypeRef::Trigger
            | TypeRef::Cursor
            | TypeRef::AnyRange
            | TypeRef::AnyMultirange => old.clone(),
        }
    }

    fn ty(&self, old: &SqlType) -> SqlType {
        match old {
            SqlType::Enum(ty) => SqlType::Enum(self.enumeration(ty)),
            SqlType::Composite(ty) => SqlType::Composite(self.composite(ty)),
            SqlType::Array(element) => self.ty(element).array_of(),
            SqlType::Record(fields) => {
                SqlType::Record(fields.iter().map(|field| self.ty(field)).collect())
            }
            other => other.clone(),
        }
    }

    fn enumeration(&self, old: &EnumType) -> Arc<EnumType> {
        let mut ty = EnumType {
            oid: self.oid(old.oid),
            array_oid: self.oid(old.array_oid),
            ..old.clone()
        };
        ty.labels
            .iter_mut()
            .for_each(|label| label.oid = self.oid(label.oid));
        Arc::new(ty)
    }

    fn composite(&self, old: &CompositeType) -> Arc<CompositeType> {
        Arc::new(CompositeType {
            oid: self.oid(old.oid),
            array_oid: self.oid(old.array_oid),
            relation: self.oid(old.relation),
            types: old.types.iter().map(|field| self.ty(field)).collect(),
            domains: old.domains.iter().map(|oid| self.oid(*oid)).collect(),
            ..old.clone()
        })
    }

    fn text(&self, sql: &str) -> String {
        renumbered(sql, |id| self.id(id))
    }

    /// Built-in objects keep their ids.
    fn number(&self, old: u64) -> u64 {
        self.ids.get(&old).copied().unwrap_or(old)
    }

    fn id(&self, old: GlobalId) -> GlobalId {
        GlobalId(self.number(old.0))
    }

    fn schema(&self, old: SchemaId) -> SchemaId {
        SchemaId(self.number(old.0))
    }

    fn oid(&self, old: u32) -> u32 {
        self.id(GlobalId(old.into())).oid()
    }
}
