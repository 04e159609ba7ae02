//! Statements with data-modifying WITH queries.
//!
//! All parts of such a statement read the state before it. So their changes are collected, and
//! written together when every part has run. Only BEFORE triggers that run queries need them earlier: as
//! in PostgreSQL, they see all rows that the statement has changed so far.

use crate::dml;
use crate::query::{rows_wanted, select_rows, select_set};
use crate::transaction::claims::WriteKind;
use crate::transaction::scratch;
use plan::memory::Reservation;
use repr::{Datum, GlobalId, Row, SqlError};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::statement::compiled::{Compiled, CompiledPart, CompiledRecursion, CompiledWith};
use session::statement::output::Output;
use session::statement::params::Params;
use session::transaction::Transaction;
use session::transaction::failure::Failure;
use std::collections::BTreeSet;
use std::sync::Arc;

pub async fn run_in_parts(
    attempt: &mut Attempt<'_>,
    with: &CompiledWith,
    params: &Params,
    point: &ReadPoint,
) -> Result<Output, Failure> {
    // The main query's reads must be checked, too, even if it is a SELECT.
    if with.changes_rows() {
        attempt.txn.current_mut().begin_writing();
    }
    attempt.txn.current_mut().begin_parts();
    let done = run_parts(attempt, with, params, point).await;
    let written = done.and_then(|output| write_pending(attempt, point).map(|()| output));
    attempt.txn.current_mut().end_parts();
    written
}

/// Writes the changes of the parts so far to the transaction, if the statement has parts.
pub(super) fn write_pending(attempt: &mut Attempt<'_>, point: &ReadPoint) -> Result<(), Failure> {
    let Some(pending) = attempt.txn.current_mut().pending_mut() else {
        return Ok(());
    };
    let (tables, changes) = (
        BTreeSet::from_iter(pending.tables()),
        pending.take_unwritten(),
    );
    let catalog = Arc::clone(attempt.txn.snapshot().view(point).0.catalog());
    let refers = |table: &GlobalId| {
        let mut keys = catalog.rules.foreign_keys(*table);
        keys.any(|key| tables.contains(&key.references))
    };
    if tables.iter().any(refers) {
        // One part may have inserted the rows that those of another part refer to.
        attempt.txn.references_mut().find_own_rows();
    }
    for of in changes {
        let item = catalog.item(of.item).ok_or(Failure::CatalogMoved)?;
        scratch::write_now(
            attempt,
            point,
            item,
            of.shard,
            of.updates,
            WriteKind::Change,
        )?;
    }
    Ok(())
}

async fn run_parts(
    attempt: &mut Attempt<'_>,
    with: &CompiledWith,
    params: &Params,
    point: &ReadPoint,
) -> Result<Output, Failure> {
    for part in &with.before {
        run_part(attempt, part, &with.main, params, point).await?;
    }
    let output = match &with.main {
        Compiled::Select(select) => {
            let tag = match with.tag() {
                "INSERT" => "INSERT 0",
                tag => tag,
            };
            // The error of any row has to undo the writes, so no row is left for a later fetch.
            let params = Params {
                fetch_rows: None,
                ..params.clone()
            };
            let rows = select_set(attempt, select, &params, point, tag).await?;
            Output::Rows(rows.returned())
        }
        write @ (Compiled::Dml(_) | Compiled::With(_)) => {
            run_write(attempt, write, params, point).await?
        }
        Compiled::Plan(_) => return Err(no_part()),
    };
    for part in &with.after {
        run_part(attempt, part, &with.main, params, point).await?;
    }
    Ok(output)
}

/// Runs a WITH query that changes or locks rows, and keeps the rows that it returns for the other
/// parts.
async fn run_part(
    attempt: &mut Attempt<'_>,
    part: &CompiledPart,
    main: &Compiled,
    params: &Params,
    point: &ReadPoint,
) -> Result<(), Failure> {
    let rows = match &part.query {
        Compiled::Dml(_) | Compiled::With(_) => {
            match run_write(attempt, &part.query, params, point).await? {
                Output::Rows(mut rows) => {
                    let numbered = |row: Row, n| Row::pack(row.iter().chain([Datum::Int64(n)]));
                    let rows = rows
                        .rest()
                        .zip(1..)
                        .map(|(row, n)| row.map(|row| numbered(row, n)));
                    rows.collect::<Result<Vec<_>, _>>()?
                }
                _ => return Ok(()),
            }
        }
        Compiled::Select(select) => select_rows(attempt, select, params, point).await?,
        Compiled::Plan(_) => return Err(no_part()),
    };
    let rows = match &part.recursion {
        None => rows,
        Some(recursion) => {
            let found =
                run_recursive_part(attempt, part.returned, recursion, rows, main, params, point);
            Box::pin(found).await?
        }
    };
    set_part_rows(attempt.txn, part.returned, rows);
    Ok(())
}

/// Runs a part that changes rows. It has parts of its own if its RETURNING clause has subqueries.
async fn run_write(
    attempt: &mut Attempt<'_>,
    write: &Compiled,
    params: &Params,
    point: &ReadPoint,
) -> Result<Output, Failure> {
    if let Some(pending) = attempt.txn.current_mut().pending_mut() {
        pending.begin_part();
    }
    match write {
        Compiled::Dml(dml) => dml::dml(attempt, dml, params, point).await,
        Compiled::With(with) => Box::pin(run_parts(attempt, with, params, point)).await,
        Compiled::Select(_) | Compiled::Plan(_) => Err(no_part()),
    }
}

fn set_part_rows(txn: &mut Transaction, relation: GlobalId, rows: Vec<Row>) {
    let rows = rows.into_iter().map(|row| (row, 1)).collect();
    txn.current_mut().set_computed_rows(relation, rows);
}

/// Runs a WITH query that names itself until it finds no more rows, or until the main query has
/// as many as it wants.
async fn run_recursive_part(
    attempt: &mut Attempt<'_>,
    relation: GlobalId,
    recursion: &CompiledRecursion,
    mut last: Vec<Row>,
    main: &Compiled,
    params: &Params,
    point: &ReadPoint,
) -> Result<Vec<Row>, Failure> {
    let Compiled::Select(step) = &recursion.step else {
        return Err(no_part());
    };
    let mut wanted = match main {
        Compiled::Select(main) if recursion.is_cut => {
            let limit = rows_wanted(attempt.context, main, params, point)?;
            limit.map(|limit| (main, limit))
        }
        Compiled::Select(_) | Compiled::Dml(_) | Compiled::With(_) | Compiled::Plan(_) => None,
    };
    let mut found = vec![];
    let mut reservation: Option<Reservation> = None;
    let mut bytes = 0;
    while !last.is_empty() {
        attempt.cancel.check()?;
        bytes += last
            .iter()
            .map(|row| row.byte_len() + size_of::<Row>())
            .sum::<usize>();
        attempt.memory.hold(&mut reservation, bytes)?;
        set_part_rows(attempt.txn, relation, last.clone());
        found.append(&mut last);
        if let Some((main, wanted)) = &mut wanted {
            let passed = select_rows(attempt, main, params, point).await?.len() as u64;
            *wanted = wanted.saturating_sub(passed);
            if *wanted == 0 {
                break;
            }
        }
        last = select_rows(attempt, step, params, point).await?;
    }
    Ok(found)
}

fn no_part() -> Failure {
    SqlError::internal("a part of a statement that neither reads nor changes rows").into()
}
