//! Runs a statement that changes rows, and decides when it locks them.

use executor::dml::{self, with};
use executor::transaction::references::settle_references;
use executor::transaction::write_locks::lock_statement;
use repr::{SqlError, SqlState};
use session::Session;
use session::adapter::read_point::ReadPoint;
use session::statement::compiled::{Compiled, DmlKind};
use session::statement::output::Output;
use session::statement::params::Params;
use session::transaction::failure::Failure;
use session::transaction::undo::{begin_statement, keep_statement, undo_statement};
use session::transaction::{Block, Queued};

pub(super) async fn run_write(
    session: &mut Session,
    compiled: &Compiled,
    params: &Params,
    point: &ReadPoint,
) -> Result<Output, Failure> {
    executor::transaction::load::spill_writes(session, point)?;
    let txn = &mut session.txn;
    if txn.block == Block::Auto {
        txn.is_retried = true;
        // The others are fast enough to get their turn, and can share a commit.
        txn.read_committed = session.context.settings.read_committed()
            && txn.queued == Queued::No
            && !compiled.is_small_write()
            && !compiled.is_blind_insert();
    }
    if txn.read_committed || txn.block != Block::Auto && !is_plain_insert(compiled) {
        begin_statement(txn);
    }
    let mut done = write_and_lock(session, compiled, params, point).await;
    let is_duplicate =
        matches!(&done, Err(Failure::Sql(error)) if error.sqlstate == SqlState::UNIQUE_VIOLATION);
    if is_duplicate && session.txn.read_committed && session.txn.undo.is_some() {
        // Another transaction may be deleting the row that has the key.
        done = Box::pin(lock_statement(session, point)).await.and(done);
    }
    match done {
        Err(Failure::Unlocked(_)) => undo_statement(&mut session.txn),
        _ => keep_statement(&mut session.txn),
    }
    done
}

async fn write_and_lock(
    session: &mut Session,
    compiled: &Compiled,
    params: &Params,
    point: &ReadPoint,
) -> Result<Output, Failure> {
    let output = match compiled {
        Compiled::Dml(dml) => dml::dml(session, dml, params, point).await?,
        Compiled::With(with) => Box::pin(with::run_in_parts(session, with, params, point)).await?,
        Compiled::Select(_) | Compiled::Plan(_) => {
            return Err(SqlError::internal("the statement is no write").into());
        }
    };
    if session.txn.undo.is_some() && session.txn.writing {
        // The actions of foreign keys write further rows.
        settle_references(session, point)?;
        Box::pin(lock_statement(session, point)).await?;
    }
    Ok(output)
}

fn is_plain_insert(compiled: &Compiled) -> bool {
    matches!(compiled, Compiled::Dml(dml) if dml.kind == DmlKind::Insert && dml.conflict.is_none())
}
