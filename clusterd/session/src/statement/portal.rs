//! Portals: statements with their parameters, and the rows that have not been fetched yet.

use crate::statement::output::RowSet;
use crate::statement::params::Params;
use crate::statement::prepared::Prepared;
use plan::memory::Charge;
use repr::error::Result;
use repr::{SqlError, SqlState};
use std::collections::HashMap;
use std::sync::Arc;

/// A prepared statement with its parameters, and the rows that have not been fetched yet.
pub struct Portal {
    pub prepared: Arc<Prepared>,
    pub params: Params,
    pub formats: Vec<i16>,
    /// The remaining rows, once it has run.
    pub rows: Option<RowSet>,
    /// The portal has failed, or has run a statement without rows. It cannot be run again.
    pub done: bool,
    /// Number of savepoints that the block had set before it was bound.
    pub savepoints: u64,
    /// The memory of its parameters, if it has a name.
    pub _memory: Option<Charge>,
}

/// The portals of a session. The unnamed one is kept outside of the map, because most drivers
/// create and drop it with every statement.
#[derive(Default)]
pub struct Portals {
    unnamed: Option<Portal>,
    named: HashMap<String, Portal>,
}

impl Portals {
    pub fn get(&self, name: &str) -> Option<&Portal> {
        match name {
            "" => self.unnamed.as_ref(),
            name => self.named.get(name),
        }
    }

    pub fn insert(&mut self, name: String, portal: Portal) {
        if name.is_empty() {
            self.unnamed = Some(portal);
        } else {
            self.named.insert(name, portal);
        }
    }

    pub fn remove(&mut self, name: &str) -> Option<Portal> {
        match name {
            "" => self.unnamed.take(),
            name => self.named.remove(name),
        }
    }

    pub fn has_named(&self) -> bool {
        !self.named.is_empty()
    }

    pub fn count(&self) -> usize {
        self.named.len() + usize::from(self.unnamed.is_some())
    }

    /// Closes the portals that a rollback to a savepoint closes.
    pub fn close_since(&mut self, savepoint: u64) {
        let is_older = |portal: &Portal| portal.savepoints < savepoint;
        self.unnamed.take_if(|portal| !is_older(portal));
        self.named.retain(|_, portal| is_older(portal));
    }

    pub fn clear(&mut self) {
        self.unnamed = None;
        self.named.clear();
    }
}

pub fn portal<'s>(portals: &'s Portals, name: &str) -> Result<&'s Portal> {
    portals.get(name).ok_or_else(|| no_portal(name))
}

pub fn close_portal(portals: &mut Portals, name: &str) {
    portals.remove(name);
}

pub fn close_portals(portals: &mut Portals) {
    portals.clear();
}

pub fn no_portal(name: &str) -> SqlError {
    SqlError::new(
        SqlState::INVALID_CURSOR_NAME,
        format!("portal \"{name}\" does not exist"),
    )
}
