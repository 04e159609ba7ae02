//! Cursors: DECLARE, FETCH, MOVE, CLOSE.

mod scroll;

use crate::adapter::prepare::compile::Compiled;
use crate::adapter::prepare::params::Params;
use crate::adapter::prepare::statements::NAMED_OBJECTS_MAX;
use crate::adapter::prepare::{block_in_place_if, compile_part};
use crate::adapter::run::introspection::latest_names;
use crate::adapter::run::output::{Output, RowSet};
use crate::adapter::run::query::read::gather;
use crate::adapter::run::query::select_set;
use crate::adapter::run::subscribe::{self, Subscription};
use crate::adapter::session::Session;
use crate::adapter::session::rights::{self, Admission};
use crate::adapter::transaction::Block;
use crate::adapter::transaction::failure::Failure;
use crate::adapter::transaction::read_point::ReadPoint;
use planner::plans::{DeclarePlan, DeclareSource, FetchPlan, QueryPlan};
use repr::error::Result;
use repr::{Datum, PgTimestamp, RelationDesc, Row, SqlError, SqlState};
use scroll::Scroll;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use syntax::ast::FetchDirection;
use system_catalog::table::Table;

/// Reading more rows runs in `block_in_place`: it could delay the other tasks of the thread.
const LONG_ROWS: usize = 10_000;

pub struct Cursor {
    /// Stays open after COMMIT.
    hold: bool,
    /// Its transaction has committed: a later rollback does not close it.
    kept: bool,
    /// Number of savepoints that the block had set before it was opened.
    savepoints: u64,
    /// FETCH has failed in the middle of its rows: the next ones would not follow the last ones
    /// that the client has.
    broken: bool,
    /// It was declared with NO SCROLL.
    never_scrolls: bool,
    /// Without SCROLL: how many rows it has passed.
    position: u64,
    /// The text of its DECLARE.
    statement: Arc<str>,
    declared_at: PgTimestamp,
    source: Source,
    admission: Admission,
}

enum Source {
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
    fn onward(&self, direction: FetchDirection) -> Result<(u64, u64)> {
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

    /// The rows of `pg_cursors`.
    pub(crate) fn list(&self, table: &mut Table) {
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
    pub(super) fn close(&mut self, name: Option<&str>) -> Result<Output> {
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

pub(crate) async fn declare(
    session: &mut Session,
    declare: &DeclarePlan,
    text: &Arc<str>,
    params: &Params,
    point: &ReadPoint,
) -> Result<Output, Failure> {
    if session.txn.block == Block::Auto && !declare.hold {
        return Err(SqlError::new(
            SqlState::NO_ACTIVE_SQL_TRANSACTION,
            "DECLARE CURSOR can only be used in transaction blocks",
        )
        .into());
    }
    if session.cursors.get(&declare.name).is_some() {
        return Err(SqlError::new(
            SqlState::DUPLICATE_CURSOR,
            format!("cursor \"{}\" already exists", declare.name),
        )
        .into());
    }
    if session.cursors.0.len() >= NAMED_OBJECTS_MAX {
        return Err(
            SqlError::new(SqlState::CONFIGURATION_LIMIT_EXCEEDED, "too many cursors")
                .with_hint("CLOSE those that are not needed.")
                .into(),
        );
    }
    if declare.binary {
        return Err(SqlError::unsupported(
            "DECLARE BINARY CURSOR",
            "Ask for binary results in the protocol instead.",
        )
        .into());
    }
    let reads = match &declare.source {
        DeclareSource::Select(select) => select.mir.depends_on(),
        DeclareSource::Subscribe(subscribe) => subscribe.mir.depends_on(),
    };
    let admission = rights::admission(&session.context, &session.txn, reads, point)?;
    let source = match &declare.source {
        DeclareSource::Select(select) => {
            let plan = planner::Plan::Query(QueryPlan::Select((**select).clone()));
            let compiled = compile_part(session, plan, point)?;
            let Compiled::Select(select) = compiled else {
                return Err(SqlError::internal("a cursor's query was not compiled").into());
            };
            let mut rows = select_set(session, &select, params, point, "FETCH").await?;
            rows.names = session
                .context
                .names_for(&rows.desc, session.txn.view(point).0.catalog());
            session.txn.reads.catalog |= rows.names.is_some();
            match declare.scroll == Some(true) {
                true => Source::Scroll(Scroll::new(rows, &session.cancel, &session.memory)?),
                false => Source::Rows(rows),
            }
        }
        DeclareSource::Subscribe(subscribe) => {
            let subscription =
                subscribe::subscribe(session, subscribe, params, point, None).await?;
            Source::Subscribe(Box::new(subscription))
        }
    };
    session.cursors.0.insert(
        declare.name.clone(),
        Cursor {
            hold: declare.hold,
            kept: session.txn.block == Block::Auto,
            savepoints: session.txn.savepoints.count(),
            broken: false,
            never_scrolls: declare.scroll == Some(false),
            position: 0,
            statement: Arc::clone(text),
            declared_at: session.adapter.now(),
            source,
            admission,
        },
    );
    Ok(Output::Complete("DECLARE CURSOR".to_owned()))
}

pub(crate) async fn fetch(session: &mut Session, fetch: &FetchPlan) -> Result<Output> {
    let unknown = || {
        SqlError::new(
            SqlState::INVALID_CURSOR_NAME,
            format!("cursor \"{}\" does not exist", fetch.name),
        )
    };
    let cursor = session.cursors.0.get_mut(&fetch.name).ok_or_else(unknown)?;
    if cursor.broken {
        return Err(cannot_be_run(&fetch.name));
    }
    let latest = session.adapter.env.storage().view();
    cursor.admission.check(latest.catalog())?;
    if let Source::Scroll(scroll) = &mut cursor.source {
        return Ok(match fetch.is_move {
            true => Output::Complete(format!("MOVE {}", scroll.go(fetch.direction).count())),
            false => Output::Rows(scroll.fetch(fetch.direction)),
        });
    }
    let (skipped, max) = cursor.onward(fetch.direction)?;
    cursor.position = cursor.position.saturating_add(skipped).saturating_add(max);
    let [skipped, max] = [skipped, max].map(|n| usize::try_from(n).unwrap_or(usize::MAX));
    let desc = cursor.desc();
    let rows: Vec<Row> = match &mut cursor.source {
        Source::Rows(rows) if fetch.is_move => {
            let skip = || {
                without_first(rows.rest(), skipped)
                    .take(max)
                    .try_fold(0, |count, row| row.map(|_| count + 1))
            };
            let skipped = block_in_place_if(max.max(skipped) > LONG_ROWS, skip);
            cursor.broken = skipped.is_err();
            let skipped: usize = skipped?;
            return Ok(Output::Complete(format!("MOVE {skipped}")));
        }
        Source::Rows(rows) => {
            let fetched = block_in_place_if(max.max(skipped) > LONG_ROWS, || {
                let rows = without_first(rows.rest(), skipped).take(max);
                gather(rows, &session.cancel, &session.memory)
            });
            cursor.broken = fetched.is_err();
            fetched?
        }
        Source::Scroll(_) => vec![],
        Source::Subscribe(subscription) => {
            let timeout = fetch.timeout_us.map(Duration::from_micros);
            subscription.fetch(max, timeout).await?
        }
    };
    if fetch.is_move {
        return Ok(Output::Complete(format!("MOVE {}", rows.len())));
    }
    let mut rows = RowSet::new(desc, rows, "FETCH");
    rows.names = match &cursor.source {
        Source::Rows(declared) => declared.names.clone(),
        Source::Scroll(_) => None,
        // Its rows may be newer than the transaction's snapshot.
        Source::Subscribe(_) => latest_names(session, &rows.desc),
    };
    Ok(Output::Rows(rows))
}

/// Leaves out the first rows, but not their errors.
fn without_first<T>(
    rows: impl Iterator<Item = Result<T>>,
    count: usize,
) -> impl Iterator<Item = Result<T>> {
    let kept = rows
        .enumerate()
        .filter(move |(i, row)| *i >= count || row.is_err());
    kept.map(|(_, row)| row)
}

/// The error for a cursor or portal that cannot return more rows.
pub(crate) fn cannot_be_run(name: &str) -> SqlError {
    SqlError::new(
        SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
        format!("portal \"{name}\" cannot be run"),
    )
}
