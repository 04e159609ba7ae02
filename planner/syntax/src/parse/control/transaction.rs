//! BEGIN, COMMIT, ROLLBACK and savepoints.

use crate::ast::{IsolationLevel, ONE_PHASE, Statement, TransactionMode};
use crate::parse::{Front, Parse};
use sqlparser::ast::Ident;
use sqlparser::tokenizer::Token;

impl Front<'_> {
    pub(crate) fn transaction(&mut self) -> Parse<Statement> {
        if self.accept(&["START", "TRANSACTION"]) {
            return Ok(Statement::Begin {
                modes: self.transaction_modes()?,
                tag: "START TRANSACTION",
            });
        }
        if self.accept(&["BEGIN"]) {
            self.work();
            return Ok(Statement::Begin {
                modes: self.transaction_modes()?,
                tag: "BEGIN",
            });
        }
        if self.accept(&["SAVEPOINT"]) {
            return Ok(Statement::Savepoint {
                name: self.ident()?,
            });
        }
        if self.accept(&["RELEASE"]) {
            return Ok(Statement::ReleaseSavepoint {
                name: self.savepoint()?,
            });
        }
        if self.accept(&["COMMIT"]) || self.accept(&["END"]) {
            if self.accept(&["PREPARED"]) {
                return self.prepared("COMMIT PREPARED");
            }
            self.work();
            return Ok(Statement::Commit {
                chain: self.chain()?,
            });
        }
        if self.accept(&["ABORT"]) {
            self.work();
            return Ok(Statement::Rollback {
                chain: self.chain()?,
            });
        }
        if self.accept(&["ROLLBACK"]) {
            if self.accept(&["PREPARED"]) {
                return self.prepared("ROLLBACK PREPARED");
            }
            self.work();
            if self.accept(&["TO"]) {
                return Ok(Statement::RollbackTo {
                    name: self.savepoint()?,
                });
            }
            return Ok(Statement::Rollback {
                chain: self.chain()?,
            });
        }
        self.parser.advance_token();
        Err(self.unexpected())
    }

    /// The end of a transaction that was prepared for two-phase commit.
    fn prepared(&mut self, what: &str) -> Parse<Statement> {
        self.string()?;
        Ok(Statement::Unsupported {
            what: what.to_owned(),
            hint: Some(ONE_PHASE.to_owned()),
        })
    }

    /// `[SAVEPOINT] name`. A savepoint may have the name `savepoint`.
    fn savepoint(&mut self) -> Parse<Ident> {
        if self.parser.peek_nth_token_ref(1).token != Token::EOF {
            self.accept(&["SAVEPOINT"]);
        }
        self.ident()
    }

    fn work(&mut self) {
        if !self.accept(&["WORK"]) {
            self.accept(&["TRANSACTION"]);
        }
    }

    fn chain(&mut self) -> Parse<bool> {
        if !self.accept(&["AND"]) {
            return Ok(false);
        }
        let no = self.accept(&["NO"]);
        self.expect("CHAIN")?;
        Ok(!no)
    }

    pub(super) fn transaction_modes(&mut self) -> Parse<Vec<TransactionMode>> {
        let mut modes = vec![];
        while !self.at_end() {
            modes.push(self.transaction_mode()?);
            self.accept_token(&Token::Comma);
        }
        Ok(modes)
    }

    fn transaction_mode(&mut self) -> Parse<TransactionMode> {
        let modes: [(&[&str], TransactionMode); 4] = [
            (&["READ", "ONLY"], TransactionMode::ReadOnly),
            (&["READ", "WRITE"], TransactionMode::ReadWrite),
            (&["DEFERRABLE"], TransactionMode::Deferrable(true)),
            (&["NOT", "DEFERRABLE"], TransactionMode::Deferrable(false)),
        ];
        for (words, mode) in modes {
            if self.accept(words) {
                return Ok(mode);
            }
        }
        let levels: [(&[&str], IsolationLevel); 5] = [
            (&["READ", "UNCOMMITTED"], IsolationLevel::ReadUncommitted),
            (&["READ", "COMMITTED"], IsolationLevel::ReadCommitted),
            (&["REPEATABLE", "READ"], IsolationLevel::RepeatableRead),
            (
                &["STRICT", "SERIALIZABLE"],
                IsolationLevel::StrictSerializable,
            ),
            (&["SERIALIZABLE"], IsolationLevel::Serializable),
        ];
        if self.accept(&["ISOLATION", "LEVEL"]) {
            for (words, level) in levels {
                if self.accept(words) {
                    return Ok(TransactionMode::Isolation(level));
                }
            }
        }
        Err(self.unexpected())
    }
}
