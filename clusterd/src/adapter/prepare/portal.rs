//! Portals: statements with their parameters, and the rows that have not been fetched yet.

use crate::adapter::prepare::params::{Params, decode_params};
use crate::adapter::prepare::statements::{NAMED_OBJECTS_MAX, Prepared};
use crate::adapter::run;
use crate::adapter::run::output::{Output, RowSet};
use crate::adapter::session::{Session, guard};
use crate::adapter::transaction::Transaction;
use bytes::Bytes;
use plan::memory::Charge;
use repr::error::Result;
use repr::{SqlError, SqlState};
use std::collections::HashMap;
use std::sync::Arc;
use syntax::ast::Statement;

/// A prepared statement with its parameters, and the rows that have not been fetched yet.
pub struct Portal {
    pub prepared: Arc<Prepared>,
    pub params: Params,
    pub formats: Vec<i16>,
    /// The remaining rows, once it has run.
    pub rows: Option<RowSet>,
    /// It was a statement without rows and has run, or it has failed: it cannot be run again.
    pub done: bool,
    /// Number of savepoints that the block had set before it was bound.
    pub savepoints: u64,
    /// The memory of its parameters, if it has a name.
    _memory: Option<Charge>,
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

pub fn bind(
    session: &mut Session,
    portal: String,
    statement: &str,
    param_formats: &[i16],
    values: &[Option<Bytes>],
    formats: Vec<i16>,
) -> Result<()> {
    let prepared = session.statements.get(statement)?;
    session.txn.accepts(&prepared.source.statement)?;
    if values.len() != prepared.param_types.len() {
        return Err(SqlError::new(
            SqlState::PROTOCOL_VIOLATION,
            format!(
                "bind message supplies {} parameters, but prepared statement \"{statement}\" requires {}",
                values.len(),
                prepared.param_types.len()
            ),
        ));
    }
    if param_formats.len() > 1 && param_formats.len() != values.len() {
        return Err(SqlError::new(
            SqlState::PROTOCOL_VIOLATION,
            format!(
                "bind message has {} parameter formats but {} parameters",
                param_formats.len(),
                values.len()
            ),
        ));
    }
    // Checked before the statement runs: once it has committed, it must not report an error.
    if let Some(code) = formats.iter().find(|code| !matches!(code, 0 | 1)) {
        return Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("unsupported format code: {code}"),
        ));
    }
    if let Some(desc) = &prepared.desc
        && formats.len() > 1
        && formats.len() != desc.arity()
    {
        let message = format!(
            "bind message has {} result formats but query has {} columns",
            formats.len(),
            desc.arity()
        );
        return Err(SqlError::new(SqlState::PROTOCOL_VIOLATION, message));
    }
    if !portal.is_empty() && session.portals.get(&portal).is_some() {
        return Err(SqlError::new(
            SqlState::DUPLICATE_CURSOR,
            format!("portal \"{portal}\" already exists"),
        ));
    }
    if !portal.is_empty() && session.portals.count() >= NAMED_OBJECTS_MAX {
        return Err(SqlError::new(
            SqlState::CONFIGURATION_LIMIT_EXCEEDED,
            "too many portals",
        ));
    }
    let decode = || decode_params(session, &prepared.param_types, param_formats, values);
    let params = guard::guard(session).compute(decode)?;
    let bytes = || params.values.iter().map(|(row, _)| row.byte_len()).sum();
    let memory = (!portal.is_empty()).then(|| session.kept.charge(bytes()));
    let memory = memory.transpose()?;
    session.portals.insert(
        portal,
        Portal {
            prepared,
            params,
            formats,
            rows: None,
            done: false,
            savepoints: session.txn.savepoints.count(),
            _memory: memory,
        },
    );
    Ok(())
}

pub fn portal<'s>(portals: &'s Portals, name: &str) -> Result<&'s Portal> {
    portals.get(name).ok_or_else(|| no_portal(name))
}

/// Whether Execute may wait for the next message before it runs the portal. Not for statements
/// that stream their result: the client may wait for data before it sends more.
pub fn may_wait_for_sync(portals: &Portals, name: &str) -> bool {
    let portal = portals.get(name);
    let streams = |statement: &Statement| {
        matches!(
            statement,
            Statement::Copy(_) | Statement::Backup | Statement::Subscribe(_)
        )
    };
    portal.is_some_and(|portal| !streams(&portal.prepared.source.statement))
}

pub fn take_portal(portals: &mut Portals, name: &str) -> Result<Portal> {
    portals.remove(name).ok_or_else(|| no_portal(name))
}

/// Puts a portal back after an Execute, unless the statement has ended the transaction that it
/// belonged to, or has undone the part in which it was bound.
pub fn put_portal(txn: &Transaction, portals: &mut Portals, name: String, portal: Portal) {
    let undoes = matches!(
        &*portal.prepared.source.statement,
        Statement::RollbackTo { .. }
    );
    let savepoint = txn.savepoints.newest().filter(|_| undoes);
    let is_undone = savepoint.is_some_and(|savepoint| portal.savepoints >= savepoint);
    if !portal.prepared.ends_block() && !is_undone {
        portals.insert(name, portal);
    }
}

pub fn close_portal(portals: &mut Portals, name: &str) {
    portals.remove(name);
}

pub(crate) fn close_portals(portals: &mut Portals) {
    portals.clear();
}

pub async fn run_portal(session: &mut Session, portal: &Portal) -> Result<Output> {
    if portal.prepared.is_empty() {
        return Ok(Output::Empty);
    }
    run::run(session, Arc::clone(&portal.prepared), &portal.params).await
}

pub(crate) fn no_portal(name: &str) -> SqlError {
    SqlError::new(
        SqlState::INVALID_CURSOR_NAME,
        format!("portal \"{name}\" does not exist"),
    )
}
