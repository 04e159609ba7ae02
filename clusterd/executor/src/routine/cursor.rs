//! The cursors of routines. They are cursors of the session, so that a client can fetch from them, too.

use super::frame::Frame;
use crate::transaction::snapshot::known_point;
use plan::routine::Variable;
use repr::error::Result;
use repr::{Datum, SqlError, SqlState};
use session::Attempt;
use session::rights::admission_of;
use session::statement::cursor::scroll::Scroll;
use session::statement::cursor::{Cursor, Source};
use session::statement::output::RowSet;
use session::statement::prepared::Prepared;
use std::sync::Arc;
use syntax::name::quote;

pub(super) fn check_is_free(attempt: &Attempt<'_>, name: Datum<'_>) -> Result<()> {
    if let Datum::String(name) = name
        && attempt.cursors().get(name).is_some()
    {
        let message = format!("cursor \"{name}\" already in use");
        return Err(SqlError::new(SqlState::DUPLICATE_CURSOR, message));
    }
    attempt.cursors().check_has_room()
}

/// Makes a cursor of the rows of a statement, and returns its name.
pub(super) fn open(
    attempt: &mut Attempt<'_>,
    name: Datum<'_>,
    scroll: Option<bool>,
    statement: &Prepared,
    rows: RowSet,
) -> Result<String> {
    let point = known_point(attempt.adapter, attempt.txn);
    let cursor = Cursor {
        hold: false,
        kept: false,
        savepoints: attempt.txn.savepoints().count(),
        broken: false,
        never_scrolls: scroll == Some(false),
        position: 0,
        statement: Arc::clone(&statement.source.text),
        declared_at: attempt.adapter.now(),
        admission: admission_of(attempt.context, attempt.txn, statement, &point)?,
        // PostgreSQL lets most cursors scroll. That costs nothing if the rows are in memory anyway.
        source: match scroll.unwrap_or(rows.is_in_memory()) {
            true => Source::Scroll(Scroll::new(rows, attempt.cancel, attempt.memory)?),
            false => Source::Rows(rows),
        },
    };
    let name = match name {
        Datum::String(name) => name.to_owned(),
        _ => attempt.calls_mut().next_cursor_name(),
    };
    attempt.calls_mut().note_opened(name.clone());
    attempt.cursors_mut().insert(name.clone(), cursor);
    Ok(name)
}

/// The text of FETCH, MOVE or CLOSE.
pub(super) fn statement(
    frame: &Frame,
    command: &str,
    count: Option<Variable>,
    cursor: Variable,
) -> Result<String> {
    let is_null =
        |what: &str| SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, format!("{what} is null"));
    let Datum::String(name) = frame.interpreter.get(cursor) else {
        return Err(is_null(&format!(
            "cursor variable \"{}\"",
            frame.routine.variable_name(cursor)
        )));
    };
    let name = quote(name);
    match count.map(|count| frame.interpreter.get(count)) {
        None if command == "CLOSE" => Ok(format!("CLOSE {name}")),
        None => Ok(format!("{command} FROM {name}")),
        Some(Datum::Int32(count)) => Ok(format!("{command} {count} FROM {name}")),
        Some(_) => Err(is_null("relative or absolute cursor position")),
    }
}
