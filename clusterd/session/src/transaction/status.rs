//! Where a session stands between BEGIN and COMMIT, and which statements it accepts there.

use repr::error::Result;
use repr::{PgTimestamp, SqlError, SqlState};
use syntax::ast::Statement;

/// How statements are grouped into a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionBlock {
    /// Each statement is a transaction of its own.
    Auto,
    /// Several statements of one query string, or of one pipeline up to its Sync.
    Implicit,
    /// BEGIN ... COMMIT.
    Explicit,
}

#[derive(Clone, Copy)]
enum BlockState {
    /// No block is open. An error ends the transaction at once.
    Single,
    Open {
        is_explicit: bool,
    },
    /// Only ROLLBACK, COMMIT and ROLLBACK TO are accepted.
    Failed {
        is_explicit: bool,
    },
}

impl BlockState {
    fn new(block: TransactionBlock) -> BlockState {
        match block {
            TransactionBlock::Auto => BlockState::Single,
            TransactionBlock::Implicit => BlockState::Open { is_explicit: false },
            TransactionBlock::Explicit => BlockState::Open { is_explicit: true },
        }
    }
}

/// The characteristics of a transaction, and how far its block has come.
#[derive(Clone)]
pub struct BlockStatus {
    block: BlockState,
    is_read_only: bool,
    /// Each statement gets a new read point, and the reads of queries are not checked at commit.
    is_read_committed: bool,
    /// Start time of the block; `None` outside of a block.
    started: Option<PgTimestamp>,
    /// Number of statements run so far.
    statements: u64,
}

impl BlockStatus {
    pub(super) fn new(block: TransactionBlock, is_read_only: bool) -> BlockStatus {
        BlockStatus {
            block: BlockState::new(block),
            is_read_only,
            is_read_committed: false,
            started: None,
            statements: 0,
        }
    }

    pub(super) fn copy_for_retry(&self) -> BlockStatus {
        BlockStatus {
            block: BlockState::new(self.block()),
            ..self.clone()
        }
    }

    pub fn block(&self) -> TransactionBlock {
        match self.block {
            BlockState::Single => TransactionBlock::Auto,
            BlockState::Open { is_explicit } | BlockState::Failed { is_explicit }
                if is_explicit =>
            {
                TransactionBlock::Explicit
            }
            BlockState::Open { .. } | BlockState::Failed { .. } => TransactionBlock::Implicit,
        }
    }

    /// Whether the transaction is one statement in autocommit mode.
    pub fn is_single(&self) -> bool {
        matches!(self.block, BlockState::Single)
    }

    pub fn is_block(&self) -> bool {
        !self.is_single()
    }

    pub fn has_failed(&self) -> bool {
        matches!(self.block, BlockState::Failed { .. })
    }

    /// Marks a block as failed.
    pub fn fail(&mut self) {
        if let BlockState::Open { is_explicit } = self.block {
            self.block = BlockState::Failed { is_explicit };
        }
    }

    /// Opens a failed block again, after ROLLBACK TO.
    pub(super) fn recover(&mut self) {
        self.block = BlockState::new(self.block());
    }

    /// BEGIN in a pipeline makes the pipeline's earlier statements part of the block.
    pub fn make_explicit(&mut self) {
        if let BlockState::Open { is_explicit } | BlockState::Failed { is_explicit } =
            &mut self.block
        {
            *is_explicit = true;
        }
    }

    pub fn is_read_only(&self) -> bool {
        self.is_read_only
    }

    pub fn set_read_only(&mut self, read_only: bool) {
        self.is_read_only = read_only;
    }

    pub fn is_read_committed(&self) -> bool {
        self.is_read_committed
    }

    pub fn set_read_committed(&mut self, read_committed: bool) {
        self.is_read_committed = read_committed;
    }

    /// The value of `now()`; `None` if each statement has its own.
    pub fn started(&self) -> Option<PgTimestamp> {
        self.started
    }

    pub fn set_started(&mut self, now: PgTimestamp) {
        self.started = Some(now);
    }

    /// SET and RESET do not count, so that they can precede a statement that has to run alone.
    pub fn count_statement(&mut self, statement: &Statement) {
        if !matches!(statement, Statement::Set(_) | Statement::Reset { .. }) {
            self.statements += 1;
        }
    }

    /// Refuses all statements in a failed transaction, except those that end it or undo a part.
    pub fn accepts(&self, statement: &Statement) -> Result<()> {
        if self.has_failed() && !ends_transaction(statement) {
            Err(failed_transaction())
        } else {
            Ok(())
        }
    }

    /// Refuses a statement that writes in a read-only transaction.
    pub fn check_writable(&self, statement: &str) -> Result<()> {
        if self.is_read_only {
            Err(SqlError::new(
                SqlState::READ_ONLY_SQL_TRANSACTION,
                format!("cannot execute {statement} in a read-only transaction"),
            ))
        } else {
            Ok(())
        }
    }

    /// Whether the next statement is the first one of a transaction that has had no BEGIN.
    pub fn is_at_start(&self) -> bool {
        self.is_single() || self.block() == TransactionBlock::Implicit && self.statements == 0
    }

    /// Refuses a statement that cannot run in a transaction block. In an implicit transaction it
    /// must be the first.
    pub fn check_alone(&self, statement: &str) -> Result<()> {
        let alone = match self.block() {
            TransactionBlock::Auto => true,
            // Allowed, because often only a Sync follows, which has not been read yet.
            TransactionBlock::Implicit => self.statements == 1,
            TransactionBlock::Explicit => false,
        };
        if alone {
            Ok(())
        } else {
            Err(not_in_block(statement))
        }
    }
}

/// Statements that begin, end or divide a transaction. They depend on nothing but the session.
pub fn controls_transaction(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::Begin { .. }
            | Statement::Commit { .. }
            | Statement::Rollback { .. }
            | Statement::Savepoint { .. }
            | Statement::ReleaseSavepoint { .. }
            | Statement::RollbackTo { .. }
            | Statement::PrepareTransaction
    )
}

/// Statements that a failed transaction still accepts.
fn ends_transaction(statement: &Statement) -> bool {
    matches!(
        statement,
        Statement::Commit { .. }
            | Statement::Rollback { .. }
            | Statement::RollbackTo { .. }
            | Statement::PrepareTransaction
    )
}

pub fn is_end_of_transaction(statements: &[syntax::parse::Parsed]) -> bool {
    statements.iter().all(|p| ends_transaction(&p.statement))
}

pub fn failed_transaction() -> SqlError {
    SqlError::new(
        SqlState::IN_FAILED_SQL_TRANSACTION,
        "current transaction is aborted, commands ignored until end of transaction block",
    )
}

fn not_in_block(statement: &str) -> SqlError {
    let message = format!("{statement} cannot run inside a transaction block");
    SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message)
}
