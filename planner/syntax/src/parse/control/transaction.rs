//! BEGIN, COMMIT, ROLLBACK and savepoints.

use crate::ast::{IsolationLevel, ONE_PHASE, Statement, TransactionMode};
use crate::parse::{Parse, StatementParser};
use sqlparser::ast::Ident;
use sqlparser::tokenizer::Token;

pub(crate) fn transaction(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    if parser.accept(&["START", "TRANSACTION"]) {
        return Ok(Statement::Begin {
            modes: transaction_modes(parser)?,
            tag: "START TRANSACTION",
        });
    }
    if parser.accept(&["BEGIN"]) {
        work(parser);
        return Ok(Statement::Begin {
            modes: transaction_modes(parser)?,
            tag: "BEGIN",
        });
    }
    if parser.accept(&["SAVEPOINT"]) {
        return Ok(Statement::Savepoint {
            name: parser.ident()?,
        });
    }
    if parser.accept(&["RELEASE"]) {
        return Ok(Statement::ReleaseSavepoint {
            name: savepoint(parser)?,
        });
    }
    if parser.accept(&["COMMIT"]) || parser.accept(&["END"]) {
        if parser.accept(&["PREPARED"]) {
            return prepared(parser, "COMMIT PREPARED");
        }
        work(parser);
        return Ok(Statement::Commit {
            chain: chain_clause(parser)?,
        });
    }
    if parser.accept(&["ABORT"]) {
        work(parser);
        return Ok(Statement::Rollback {
            chain: chain_clause(parser)?,
        });
    }
    if parser.accept(&["ROLLBACK"]) {
        if parser.accept(&["PREPARED"]) {
            return prepared(parser, "ROLLBACK PREPARED");
        }
        work(parser);
        if parser.accept(&["TO"]) {
            return Ok(Statement::RollbackTo {
                name: savepoint(parser)?,
            });
        }
        return Ok(Statement::Rollback {
            chain: chain_clause(parser)?,
        });
    }
    parser.sqlparser.advance_token();
    Err(parser.unexpected())
}

/// The end of a transaction that was prepared for two-phase commit.
fn prepared(parser: &mut StatementParser<'_>, what: &str) -> Parse<Statement> {
    parser.string()?;
    Ok(Statement::Unsupported {
        what: what.to_owned(),
        hint: Some(ONE_PHASE.to_owned()),
    })
}

/// `[SAVEPOINT] name`. A savepoint may have the name `savepoint`.
fn savepoint(parser: &mut StatementParser<'_>) -> Parse<Ident> {
    if parser.sqlparser.peek_nth_token_ref(1).token != Token::EOF {
        parser.accept(&["SAVEPOINT"]);
    }
    parser.ident()
}

fn work(parser: &mut StatementParser<'_>) {
    if !parser.accept(&["WORK"]) {
        parser.accept(&["TRANSACTION"]);
    }
}

fn chain_clause(parser: &mut StatementParser<'_>) -> Parse<bool> {
    if !parser.accept(&["AND"]) {
        return Ok(false);
    }
    let no = parser.accept(&["NO"]);
    parser.expect("CHAIN")?;
    Ok(!no)
}

pub(super) fn transaction_modes(parser: &mut StatementParser<'_>) -> Parse<Vec<TransactionMode>> {
    let mut modes = vec![];
    while !parser.at_end() {
        modes.push(transaction_mode(parser)?);
        parser.accept_token(&Token::Comma);
    }
    Ok(modes)
}

fn transaction_mode(parser: &mut StatementParser<'_>) -> Parse<TransactionMode> {
    let modes: [(&[&str], TransactionMode); 4] = [
        (&["READ", "ONLY"], TransactionMode::ReadOnly),
        (&["READ", "WRITE"], TransactionMode::ReadWrite),
        (&["DEFERRABLE"], TransactionMode::Deferrable(true)),
        (&["NOT", "DEFERRABLE"], TransactionMode::Deferrable(false)),
    ];
    for (words, mode) in modes {
        if parser.accept(words) {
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
    if parser.accept(&["ISOLATION", "LEVEL"]) {
        for (words, level) in levels {
            if parser.accept(words) {
                return Ok(TransactionMode::Isolation(level));
            }
        }
    }
    Err(parser.unexpected())
}
