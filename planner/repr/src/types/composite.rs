//! Composite types.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

use serde::{Deserialize, Serialize};

use super::SqlType;

/// A type whose values are records with named fields. It stays the same type when it or a field is
/// renamed, so only the OID is compared.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CompositeType {
    pub oid: u32,
    pub array_oid: u32,
    /// The OID of its entry in pg_class, which lists the fields.
    pub relation: u32,
    pub name: String,
    pub names: Vec<String>,
    /// The storage types of the fields.
    pub types: Vec<SqlType>,
    /// The OIDs of the fields' domains; 0 where a field has none.
    pub domains: Vec<u32>,
}

impl CompositeType {
    /// The place of the field with this name.
    pub fn position(&self, name: &str) -> Option<usize> {
        self.names.iter().position(|known| known == name)
    }

    /// The domain of a field.
    pub fn domain(&self, field: usize) -> Option<u32> {
        self.domains.get(field).copied().filter(|oid| *oid != 0)
    }

    /// The OID of a field's type, which may be a domain.
    pub fn field_oid(&self, field: usize) -> u32 {
        let own = || self.types.get(field).map_or(0, SqlType::oid);
        self.domain(field).unwrap_or_else(own)
    }

    /// The name as messages show it.
    pub fn quoted_name(&self) -> String {
        super::quoted(&self.name)
    }
}

impl PartialEq for CompositeType {
    fn eq(&self, other: &Self) -> bool {
        self.oid == other.oid
    }
}

impl Eq for CompositeType {}

impl PartialOrd for CompositeType {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for CompositeType {
    fn cmp(&self, other: &Self) -> Ordering {
        self.oid.cmp(&other.oid)
    }
}

impl Hash for CompositeType {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.oid.hash(state);
    }
}
