//! The encoding of a type. Its collations are in a variant of its kind, so that a type without any keeps the bytes
//! that it has at feature level 1.

use super::{DomainType, TypeKind, UserType};
use crate::collation::DeclaredCollation;
use repr::{CompositeType, EnumType, GlobalId, RoleId, SchemaId};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Serialize, Deserialize)]
pub(super) struct Type {
    id: GlobalId,
    array: GlobalId,
    schema: SchemaId,
    name: String,
    owner: RoleId,
    kind: Kind,
}

/// Append only.
#[derive(Serialize, Deserialize)]
enum Kind {
    Enum(Arc<EnumType>),
    Domain(DomainType),
    Composite(Arc<CompositeType>),
    /// This variant and the next are written from feature level 4 on.
    CollatedDomain(DomainType, Vec<Option<DeclaredCollation>>),
    CollatedComposite(Arc<CompositeType>, Vec<Option<DeclaredCollation>>),
}

impl From<UserType> for Type {
    fn from(
        UserType {
            id,
            array,
            schema,
            name,
            owner,
            kind,
            collations,
        }: UserType,
    ) -> Type {
        let is_collated = collations.iter().any(Option::is_some);
        let kind = match kind {
            TypeKind::Enum(ty) => Kind::Enum(ty),
            TypeKind::Domain(domain) if is_collated => Kind::CollatedDomain(domain, collations),
            TypeKind::Domain(domain) => Kind::Domain(domain),
            TypeKind::Composite(ty) if is_collated => Kind::CollatedComposite(ty, collations),
            TypeKind::Composite(ty) => Kind::Composite(ty),
        };
        Type {
            id,
            array,
            schema,
            name,
            owner,
            kind,
        }
    }
}

impl From<Type> for UserType {
    fn from(
        Type {
            id,
            array,
            schema,
            name,
            owner,
            kind,
        }: Type,
    ) -> UserType {
        let (kind, collations) = match kind {
            Kind::Enum(ty) => (TypeKind::Enum(ty), vec![]),
            Kind::Domain(domain) => (TypeKind::Domain(domain), vec![]),
            Kind::Composite(ty) => (TypeKind::Composite(ty), vec![]),
            Kind::CollatedDomain(domain, collations) => (TypeKind::Domain(domain), collations),
            Kind::CollatedComposite(ty, collations) => (TypeKind::Composite(ty), collations),
        };
        UserType {
            id,
            array,
            schema,
            name,
            owner,
            kind,
            collations,
        }
    }
}
