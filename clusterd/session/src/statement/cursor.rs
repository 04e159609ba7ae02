//! The open cursors of a session.

pub mod scroll;

use crate::rights::Admission;
use crate::statement::output::{Output, RowSet};
use crate::statement::prepared::NAMED_OBJECTS_MAX;
use crate::statement::subscription::Subscription;
use repr::error::Result;
use repr::{Datum, PgTimestamp, RelationDesc, SqlError, SqlState};
use scroll::Scroll;
use std::collections::HashMap;
use std::sync::Arc;
use syntax::ast::FetchDirection;
use system_catalog::table::Table;

/// Reading more rows runs in `block_in_place`: it could delay the other tasks of the thread.
pub const LONG_ROWS: usize = 10_000;

pub struct Cursor {
    /// Stays open after COMMIT.
    pub hold: bool,
    /// The cursor's transaction has committed: a later rollback does not close it.
    pub kept: bool,
    /// Number of savepoints that the block had set before it was opened.
    pub savepoints: u64,
    /// FETCH has failed in the middle of its rows: the next ones would not follow the last ones
    /// that the client has.
    pub broken: bool,
    /// The cursor was declared with NO SCROLL.
    pub never_scrolls: bool,
    /// Without SCROLL: how many rows it has passed.
    pub position: u64,
    /// The text of its DECLARE.
    pub statement: Arc<str>,
    pub declared_at: PgTimestamp,
    pub source: Source,
    pub admission: Admission,
}

pub enum Source {
    Rows(RowSet),
    /// SCROLL: it has all rows.
    Scroll(Scroll),
    Subscribe(Box<Subscription>),
}

impl Cursor {
    pub fn desc(&self) -> Arc<RelationDesc> {
        match &self.source {
            Source::Rows(rows) => Arc::clone(&rows.desc),
            Source::Scroll(scroll) => Arc::clone(&scroll.desc),
            Source::Subscribe(subscription) => Arc::clone(&subscription.desc),
        }
    }

    /// Without SCROLL: how many rows a FETCH passes over, and how many it returns at most.
    pub fn onward(&self, direction: FetchDirection) -> Result<(u64, u64)> {
        let distance = match direction {
            FetchDirection::Forward(n) => return Ok((0, n)),
            FetchDirection::All => return Ok((0, u64::MAX)),
            FetchDirection::Backward(_) | FetchDirection::BackwardAll => None,
            FetchDirection::Absolute(row) => u64::try_from(row)
                .ok()
                .map(|row| row.saturating_sub(self.position)),
            FetchDirection::Relative(distance) => u64::try_from(distance).ok(),
        };
        let hint = "Declare it with SCROLL option to enable backward scan.";
        match (distance, &self.source) {
            (Some(distance @ 1..), Source::Rows(_)) => Ok((distance - 1, 1)),
            (_, Source::Rows(_)) if !self.never_scrolls => Err(SqlError::unsupported(
                "a backward FETCH without SCROLL",
                hint,
            )),
            _ => Err(SqlError::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                "cursor can only scan forward",
            )
            .with_hint(hint)),
        }
    }
}

/// The open cursors of a session, by name.
#[derive(Default)]
pub struct Cursors(HashMap<String, Cursor>);

impl Cursors {
    pub fn get(&self, name: &str) -> Option<&Cursor> {
        self.0.get(name)
    }

    pub fn get_mut(&mut self, name: &str) -> Option<&mut Cursor> {
        self.0.get_mut(name)
    }

    /// # Errors
    /// 53400 if the session has too many cursors for another one.
    pub fn check_has_room(&self) -> Result<()> {
        if self.0.len() >= NAMED_OBJECTS_MAX {
            return Err(
                SqlError::new(SqlState::CONFIGURATION_LIMIT_EXCEEDED, "too many cursors")
                    .with_hint("CLOSE those that are not needed."),
            );
        }
        Ok(())
    }

    pub fn insert(&mut self, name: String, cursor: Cursor) {
        self.0.insert(name, cursor);
    }

    /// The rows of `pg_cursors`.
    pub fn list(&self, table: &mut Table) {
        for (name, cursor) in &self.0 {
            let scrolls = matches!(cursor.source, Source::Scroll(_));
            table.add(&[
                ("name", Datum::String(name)),
                ("statement", Datum::String(&cursor.statement)),
                ("is_holdable", Datum::Bool(cursor.hold)),
                ("is_binary", Datum::FALSE),
                ("is_scrollable", Datum::Bool(scrolls)),
                ("creation_time", Datum::TimestampTz(cursor.declared_at)),
            ]);
        }
    }

    /// Handles CLOSE. `None` closes all cursors.
    pub fn close(&mut self, name: Option<&str>) -> Result<Output> {
        match name {
            None => {
                self.0.clear();
                Ok(Output::Complete("CLOSE CURSOR ALL".to_owned()))
            }
            Some(name) => match self.0.remove(name) {
                Some(_) => Ok(Output::Complete("CLOSE CURSOR".to_owned())),
                None => Err(SqlError::new(
                    SqlState::INVALID_CURSOR_NAME,
                    format!("cursor \"{name}\" does not exist"),
                )),
            },
        }
    }

    pub fn clear(&mut self) {
        self.0.clear();
    }

    /// Closes the cursors that a rollback to a savepoint closes. Others keep their positions.
    pub fn close_since(&mut self, savepoint: u64) {
        self.0
            .retain(|_, cursor| cursor.kept || cursor.savepoints < savepoint);
    }

    /// Closes the cursors that end with a transaction block.
    pub fn end_block(&mut self, committed: bool) {
        self.0.retain(|_, cursor| {
            cursor.kept |= cursor.hold && committed;
            cursor.kept
        });
    }
}

/// The error for a cursor or portal that cannot return more rows.
pub fn cannot_be_run(name: &str) -> SqlError {
    SqlError::new(
        SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
        format!("portal \"{name}\" cannot be run"),
    )
}
