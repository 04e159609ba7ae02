//! FOR UPDATE, FOR NO KEY UPDATE, FOR SHARE and FOR KEY SHARE.
//!
//! A query has no position in sqlparser's tree. So its locking clauses leave one placeholder, which
//! has nothing but their position. The placeholder follows LIMIT, OFFSET and FETCH, as sqlparser
//! requires.

use super::ClausePass;
use crate::ast::clauses::{Clause, LockingClause};
use crate::parse::Parse;
use catalog::lock_mode::RowLockMode;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Span, Token};

const KINDS: [(&str, RowLockMode); 4] = [
    ("FOR UPDATE", RowLockMode::Update),
    ("FOR NO KEY UPDATE", RowLockMode::NoKeyUpdate),
    ("FOR SHARE", RowLockMode::Share),
    ("FOR KEY SHARE", RowLockMode::KeyShare),
];

/// The clauses whose placeholder is still to be written, and the position of the first.
#[derive(Default)]
pub(super) struct PendingLocks(Option<(Span, Vec<LockingClause>)>);

pub(super) fn clause(pass: &mut ClausePass<'_>) -> Parse<()> {
    use Keyword::{FETCH, FOR, LIMIT, OFFSET};
    let input = &mut pass.input;
    let span = input.peek(0).span;
    let Some((kind, mode)) = KINDS.into_iter().find(|(words, _)| input.accept(words)) else {
        return Ok(());
    };
    let of = if input.accept("OF") {
        input.idents()?
    } else {
        vec![]
    };
    if *input.token(0) == Token::Period {
        return Err(input.unexpected());
    }
    let nowait = input.accept("NOWAIT");
    let skip_locked = !nowait && input.accept("SKIP LOCKED");
    // sqlparser would read a second option as that of the placeholder.
    if input.starts_with("NOWAIT") || input.starts_with("SKIP") {
        return Err(input.unexpected());
    }
    let (_, clauses) = pass.scope.locks.0.get_or_insert((span, vec![]));
    clauses.push(LockingClause {
        kind,
        mode,
        of,
        nowait,
        skip_locked,
    });
    if !matches!(input.keyword(0), Some(FOR | LIMIT | OFFSET | FETCH)) {
        end_query(pass);
    }
    Ok(())
}

/// Records the locking clauses of a query. In sqlparser's tree only the table name of a lock has a
/// position, so one lock with an empty name stays as the key of the record.
pub(super) fn end_query(pass: &mut ClausePass<'_>) {
    if let Some((span, clauses)) = pass.scope.locks.0.take() {
        pass.output.keywords("FOR UPDATE OF", span);
        pass.output
            .generated([Token::make_word("", Some('"'))], span);
        pass.record(span, Clause::Locking(clauses));
    }
}
