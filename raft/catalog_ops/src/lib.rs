//! The catalog operations of ENV's state machine that need nothing but the catalog.
//!
//! What this is: one function for each operation. It checks that the operation still fits the
//! catalog, and changes it. Like crate `state`, it is deterministic and does no I/O.
//!
//! What this is not: no operations that concern rows, holds, sequences or nodes. Crate `state` has
//! those, and the list of all operations.
//!
//! The life of one operation: `state` finds it in a transaction, and calls its function with a copy
//! of the catalog. After a [`CatalogOpError`] the copy may be partly changed, and `state` discards it.

#![forbid(unsafe_code)]

pub mod comments;
pub mod externals;
pub mod functions;
pub mod items;
pub mod logins;
pub mod namespaces;
pub mod privileges;
pub mod roles;
pub mod rules;
pub mod temporary;
pub mod text_objects;
pub mod triggers;
pub mod types;

use catalog::Catalog;
use std::collections::BTreeSet;

/// Why an operation was refused. Each variant becomes the outcome of the same name in `state`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CatalogOpError {
    /// An object was changed or dropped since planning.
    CatalogMoved,
    NameTaken {
        name: String,
    },
    /// The reason is part of the state's hash, which nodes of different releases compare. So its
    /// text must not change.
    Invalid {
        reason: String,
    },
}

/// Ids that a transaction assigns. Each must be at least the next id of the catalog before the
/// transaction, and must be used only once.
pub struct AssignedIds {
    first: u64,
    taken: BTreeSet<u64>,
}

impl AssignedIds {
    pub fn after(catalog: &Catalog) -> AssignedIds {
        AssignedIds {
            first: catalog.next_id,
            taken: BTreeSet::new(),
        }
    }

    pub fn take(&mut self, id: u64) -> Result<(), CatalogOpError> {
        // Object ids are OIDs: 32 bits.
        if id < self.first || id > u64::from(u32::MAX) || !self.taken.insert(id) {
            return Err(CatalogOpError::CatalogMoved);
        }
        Ok(())
    }

    /// The lowest id above all that are in use.
    pub fn next_free(&self) -> u64 {
        self.taken.last().map_or(self.first, |last| last + 1)
    }
}

pub fn check_name_is_free(is_taken: bool, name: &str) -> Result<(), CatalogOpError> {
    if is_taken {
        Err(CatalogOpError::NameTaken {
            name: name.to_owned(),
        })
    } else {
        Ok(())
    }
}

fn invalid(reason: impl Into<String>) -> CatalogOpError {
    CatalogOpError::Invalid {
        reason: reason.into(),
    }
}
