//! COMMIT. It is here because a block may have to run its statements again first
//! ([`super::replay`]).

use crate::run::replay::commit_with_catalog;
use executor::notify::{begin_to_listen, settle_listening};
use executor::transaction::block::{
    begin_chained, check_begun, end_block, modes, reset_transaction, rollback_block,
};
use executor::transaction::commit::send_transaction;
use executor::transaction::references::settle_deferred;
use executor::transaction::temporary::empty_temporary_tables;
use executor::transaction::write_locks::lock_commit;
use repr::error::Result;
use session::Session;
use session::statement::output::Output;
use session::transaction::failure::Failure;
use session::transaction::undo::keep_statement;
use session::transaction::{Block, ReadSet};

/// Commits the implicit transaction, if there is one.
pub async fn finish_pipeline(session: &mut Session) -> Result<()> {
    if session.txn.block != Block::Implicit {
        return Ok(());
    }
    let failed = session.txn.failed;
    let done = if failed {
        Ok(())
    } else {
        commit_or_error(session).await
    };
    end_block(session, !failed && done.is_ok());
    done
}

pub(crate) async fn commit_or_error(session: &mut Session) -> Result<()> {
    let listening = std::mem::take(&mut session.txn.listening);
    if listening.is_empty() {
        return commit(session).await.map_err(Failure::into_error);
    }
    let begun = Box::pin(begin_to_listen(session, &listening)).await?;
    let done = commit(session).await.map_err(Failure::into_error);
    settle_listening(session, &listening, begun, done.is_ok());
    done
}

pub(crate) async fn commit_block(session: &mut Session, chain: bool) -> Result<Output> {
    check_begun(&session.txn, &mut session.messages, "COMMIT", chain)?;
    if session.txn.block == Block::Auto {
        return Ok(Output::Complete("COMMIT".to_owned()));
    }
    if session.txn.failed {
        return rollback_block(session, chain);
    }
    let next = chain.then(|| modes(&session.context, &session.txn));
    let done = commit_or_error(session).await;
    end_block(session, done.is_ok());
    done?;
    begin_chained(session, next)?;
    Ok(Output::Complete("COMMIT".to_owned()))
}

/// Proposes the transaction's effects to the log. Without effects there is nothing to commit.
pub(crate) async fn commit(session: &mut Session) -> Result<(), Failure> {
    if session.txn.block != Block::Auto {
        keep_statement(&mut session.txn);
        session.txn.end_savepoints();
    }
    if !session.txn.has_effects() && !session.txn.notifications.is_empty() {
        // What the transaction has read does not matter to those who are notified.
        session.txn.reads = ReadSet::default();
        session.txn.schema.clear();
        return send_transaction(session).await;
    }
    if session.txn.has_effects() {
        empty_temporary_tables(session)?;
    }
    if !session.txn.has_effects() {
        if session.txn.block == Block::Auto {
            reset_transaction(session, Block::Auto);
        }
        return Ok(());
    }
    settle_deferred(session)?;
    if session.txn.block != Block::Auto && session.txn.depends_on_catalog() {
        // Now, because it must not wait for writers when it has its turn at the catalog.
        lock_commit(session, false).await?;
        return commit_with_catalog(session).await;
    }
    send_transaction(session).await
}
