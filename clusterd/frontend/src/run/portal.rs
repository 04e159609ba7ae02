//! Binds and runs portals.

use crate::run;
use bytes::Bytes;
use executor::prepare::params::decode_params;
use repr::error::Result;
use repr::{SqlError, SqlState};
use session::statement::output::Output;
use session::statement::portal::{Portal, Portals, no_portal};
use session::statement::prepared::NAMED_OBJECTS_MAX;
use session::{Session, limits};
use std::sync::Arc;
use syntax::ast::Statement;

pub fn bind(
    session: &mut Session,
    portal: String,
    statement: &str,
    param_formats: &[i16],
    values: &[Option<Bytes>],
    formats: Vec<i16>,
) -> Result<()> {
    let prepared = session.statements().get(statement)?;
    session.txn().status().accepts(&prepared.source.statement)?;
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
    if !portal.is_empty() && session.portals().get(&portal).is_some() {
        return Err(SqlError::new(
            SqlState::DUPLICATE_CURSOR,
            format!("portal \"{portal}\" already exists"),
        ));
    }
    if !portal.is_empty() && session.portals().count() >= NAMED_OBJECTS_MAX {
        return Err(SqlError::new(
            SqlState::CONFIGURATION_LIMIT_EXCEEDED,
            "too many portals",
        ));
    }
    let params = {
        let attempt = session.attempt();
        let decode = || decode_params(&attempt, &prepared.param_types, param_formats, values);
        limits::statement_limits(&attempt).compute(decode)?
    };
    let bytes = || params.values.iter().map(|(row, _)| row.byte_len()).sum();
    let memory = (!portal.is_empty()).then(|| session.kept().charge(bytes()));
    let (memory, savepoints) = (memory.transpose()?, session.txn().savepoints().count());
    session.portals_mut().insert(
        portal,
        Portal {
            prepared,
            params,
            formats,
            rows: None,
            done: false,
            savepoints,
            _memory: memory,
        },
    );
    Ok(())
}

/// Whether Execute may wait for the next message before it runs the portal. Not for statements
/// that stream their result: the client may wait for data before it sends more. Nor for a COPY
/// from or to files.
pub fn may_wait_for_sync(portals: &Portals, name: &str) -> bool {
    let portal = portals.get(name);
    let runs_at_once =
        |statement: &Statement| statement.streams() || matches!(statement, Statement::Copy(_));
    portal.is_some_and(|portal| !runs_at_once(&portal.prepared.source.statement))
}

pub fn take_portal(portals: &mut Portals, name: &str) -> Result<Portal> {
    portals.remove(name).ok_or_else(|| no_portal(name))
}

/// Puts a portal back after an Execute, unless the statement has ended the transaction that it
/// belonged to, or has undone the part in which it was bound.
pub fn put_portal(session: &mut Session, name: String, portal: Portal) {
    let undoes = matches!(
        &*portal.prepared.source.statement,
        Statement::RollbackTo { .. }
    );
    let savepoint = session.txn().savepoints().newest().filter(|_| undoes);
    let is_undone = savepoint.is_some_and(|savepoint| portal.savepoints >= savepoint);
    if !portal.prepared.ends_block() && !is_undone {
        session.portals_mut().insert(name, portal);
    }
}

pub async fn run_portal(session: &mut Session, portal: &Portal) -> Result<Output> {
    if portal.prepared.is_empty() {
        return Ok(Output::Empty);
    }
    run::run(session, Arc::clone(&portal.prepared), &portal.params).await
}
