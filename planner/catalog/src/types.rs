//! Types that users have made: enums, composite types and domains.
//!
//! Types are not items, because they are not relations: nothing reads them, and they have names of
//! their own. Columns contain the definition of their enum or composite type, so that a column is
//! enough to read and write its values. A changed type therefore changes all columns that have it.
//! A column of a domain has the domain's base type, and a rule ([`super::rules::Rule::Domain`])
//! that names the domain.

mod stored;

use super::collation::DeclaredCollation;
use super::{Catalog, Column, Item, ItemKind};
use repr::{CompositeType, EnumType, GlobalId, RoleId, SchemaId, SqlType};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A type in a schema. Its id is its OID, like that of an item.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(from = "stored::Type", into = "stored::Type")]
pub struct UserType {
    pub id: GlobalId,
    /// The OID of arrays of it.
    pub array: GlobalId,
    pub schema: SchemaId,
    pub name: String,
    pub owner: RoleId,
    pub kind: TypeKind,
    /// The collation of a domain, or of each field of a composite type. Those past the end have the default.
    pub collations: Vec<Option<DeclaredCollation>>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum TypeKind {
    Enum(Arc<EnumType>),
    Domain(DomainType),
    Composite(Arc<CompositeType>),
}

/// A type with the values of another one that keep some conditions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DomainType {
    /// The storage type of values. Never a domain.
    pub base: SqlType,
    /// The domain that it is made from, if it is one. Its conditions hold as well.
    pub over: Option<GlobalId>,
    pub not_null: bool,
    /// Canonical SQL.
    pub default: Option<String>,
    pub checks: Vec<DomainCheck>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DomainCheck {
    /// The constraint's OID.
    pub id: GlobalId,
    pub name: String,
    /// Canonical SQL of the condition over `VALUE`.
    pub sql: String,
    /// False for NOT VALID: values that were there before may violate it.
    pub is_valid: bool,
}

impl UserType {
    /// The collation of a field, or with 0 that of a domain. `None` for the default.
    pub fn collation(&self, field: usize) -> Option<&DeclaredCollation> {
        self.collations.get(field)?.as_ref()
    }

    pub fn as_enum(&self) -> Option<&Arc<EnumType>> {
        match &self.kind {
            TypeKind::Enum(ty) => Some(ty),
            TypeKind::Domain(_) | TypeKind::Composite(_) => None,
        }
    }

    pub fn as_domain(&self) -> Option<&DomainType> {
        match &self.kind {
            TypeKind::Domain(domain) => Some(domain),
            TypeKind::Enum(_) | TypeKind::Composite(_) => None,
        }
    }

    pub fn as_composite(&self) -> Option<&Arc<CompositeType>> {
        match &self.kind {
            TypeKind::Composite(ty) => Some(ty),
            TypeKind::Enum(_) | TypeKind::Domain(_) => None,
        }
    }

    /// The type as columns contain it; `None` for a domain, which they do not contain.
    pub fn definition(&self) -> Option<SqlType> {
        self.as_domain().is_none().then(|| self.stored())
    }

    /// Whether a composite type or a domain is made of the type with this id.
    pub fn is_made_of(&self, id: GlobalId) -> bool {
        match &self.kind {
            TypeKind::Enum(_) => false,
            TypeKind::Domain(domain) => domain.over == Some(id) || domain.base.mentions(id.oid()),
            TypeKind::Composite(_) => self.id != id && self.stored().mentions(id.oid()),
        }
    }

    /// The storage type of values.
    pub fn stored(&self) -> SqlType {
        match &self.kind {
            TypeKind::Enum(ty) => SqlType::Enum(Arc::clone(ty)),
            TypeKind::Domain(domain) => domain.base.clone(),
            TypeKind::Composite(ty) => SqlType::Composite(Arc::clone(ty)),
        }
    }

    /// All ids that belong to the type.
    pub fn ids(&self) -> Vec<GlobalId> {
        let mut ids = vec![self.id, self.array];
        match &self.kind {
            TypeKind::Enum(ty) => {
                let labels = ty.labels.iter();
                ids.extend(labels.map(|label| GlobalId(u64::from(label.oid))));
            }
            TypeKind::Domain(domain) => ids.extend(domain.checks.iter().map(|check| check.id)),
            TypeKind::Composite(ty) => ids.push(GlobalId(u64::from(ty.relation))),
        }
        ids
    }

    /// The approximate encoded size.
    pub fn bytes(&self) -> usize {
        let parts = match &self.kind {
            TypeKind::Enum(ty) => ty.labels.len() * 32,
            TypeKind::Domain(domain) => domain.checks.iter().map(|check| check.sql.len()).sum(),
            TypeKind::Composite(ty) => ty.names.len() * 64,
        };
        parts + 256
    }
}

/// All types by id and by name.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Types {
    types: BTreeMap<GlobalId, Arc<UserType>>,
    /// Follows from `types`.
    names: BTreeMap<(SchemaId, String), GlobalId>,
}

impl Types {
    pub fn is_empty(&self) -> bool {
        self.types.is_empty()
    }

    pub fn get(&self, id: GlobalId) -> Option<&Arc<UserType>> {
        self.types.get(&id)
    }

    pub fn by_name(&self, schema: SchemaId, name: &str) -> Option<&Arc<UserType>> {
        // Without types nothing is allocated to find none.
        if self.names.is_empty() {
            return None;
        }
        self.get(*self.names.get(&(schema, name.to_owned()))?)
    }

    /// The storage type for this OID, which may be that of an array type.
    pub fn by_oid(&self, oid: u32) -> Option<SqlType> {
        let id = GlobalId(u64::from(oid));
        let own = self.get(id).map(|ty| ty.stored());
        own.or_else(|| {
            let ty = self.types.values().find(|ty| ty.array == id)?;
            Some(ty.stored().array_of())
        })
    }

    /// In the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<UserType>> {
        self.types.values()
    }

    /// Adds a type, or replaces the one with its id.
    pub fn put(&mut self, ty: Arc<UserType>) {
        self.remove(ty.id);
        self.names.insert((ty.schema, ty.name.clone()), ty.id);
        self.types.insert(ty.id, ty);
    }

    pub fn remove(&mut self, id: GlobalId) -> Option<Arc<UserType>> {
        let old = self.types.remove(&id)?;
        self.names.remove(&(old.schema, old.name.clone()));
        Some(old)
    }
}

/// A type that is made of another one, with that one's new definition.
fn with_definition(ty: &UserType, newer: &SqlType) -> Option<UserType> {
    let kind = match &ty.kind {
        TypeKind::Enum(_) => return None,
        TypeKind::Domain(domain) if domain.base.mentions(newer.oid()) => {
            TypeKind::Domain(DomainType {
                base: domain.base.with_definition(newer),
                ..domain.clone()
            })
        }
        TypeKind::Composite(known) if known.oid != newer.oid() => {
            match ty.stored().with_definition(newer) {
                SqlType::Composite(changed) if !Arc::ptr_eq(&changed, known) => {
                    TypeKind::Composite(changed)
                }
                _ => return None,
            }
        }
        TypeKind::Domain(_) | TypeKind::Composite(_) => return None,
    };
    Some(UserType { kind, ..ty.clone() })
}

impl Item {
    pub fn columns_mut(&mut self) -> Option<&mut Vec<Column>> {
        match &mut self.kind {
            ItemKind::Table(table) => Some(&mut table.columns),
            ItemKind::View(view) => Some(&mut view.columns),
            ItemKind::MaterializedView(view) => Some(&mut view.columns),
            ItemKind::Source(source) => Some(&mut source.columns),
            ItemKind::Sink(sink) => Some(&mut sink.sent),
            ItemKind::Index(_) | ItemKind::Sequence(_) => None,
        }
    }

    /// Whether a column has this enum or composite type, or one that is made of it.
    pub fn has_type(&self, oid: u32) -> bool {
        let mut columns = self.columns().unwrap_or_default().iter();
        columns.any(|column| !column.is_dropped() && column.ty.mentions(oid))
    }
}

impl Catalog {
    /// Replaces a type, and its definition in everything that has columns of it. These items get a
    /// new version: whoever writes to them has to know the definition.
    pub fn change_type(&mut self, ty: &Arc<UserType>) {
        let types = Arc::make_mut(&mut self.types);
        types.put(Arc::clone(ty));
        let Some(newer) = &ty.definition() else {
            return;
        };
        let others = types.iter().filter_map(|ty| with_definition(ty, newer));
        let others: Vec<UserType> = others.collect();
        others.into_iter().for_each(|ty| types.put(Arc::new(ty)));
        let users = self.items.values();
        let users = users.filter(|item| item.has_type(newer.oid()));
        let users: Vec<Item> = users.map(|item| Item::clone(item)).collect();
        for mut item in users {
            item.version += 1;
            for column in item.columns_mut().into_iter().flatten() {
                column.ty = column.ty.with_definition(newer);
            }
            self.items.put(Arc::new(item));
        }
    }

    /// The domains that a value of this one belongs to: what it is made from first, itself last.
    pub fn domain_chain(&self, id: GlobalId) -> Vec<&Arc<UserType>> {
        let mut chain = vec![];
        let mut next = Some(id);
        while let Some(ty) = next.and_then(|id| self.types.get(id)) {
            chain.push(ty);
            next = ty.as_domain().and_then(|domain| domain.over);
        }
        chain.reverse();
        chain
    }
}
