//! LOCK TABLE.

use crate::ast::{Lock, Statement};
use crate::parse;
use crate::parse::{Parse, StatementParser};
use catalog::lock_mode::LockMode;

const MODES: [(&[&str], LockMode); 8] = [
    (&["ACCESS", "SHARE"], LockMode::AccessShare),
    (&["ROW", "SHARE"], LockMode::RowShare),
    (&["ROW", "EXCLUSIVE"], LockMode::RowExclusive),
    (
        &["SHARE", "UPDATE", "EXCLUSIVE"],
        LockMode::ShareUpdateExclusive,
    ),
    (&["SHARE", "ROW", "EXCLUSIVE"], LockMode::ShareRowExclusive),
    (&["SHARE"], LockMode::Share),
    (&["EXCLUSIVE"], LockMode::Exclusive),
    (&["ACCESS", "EXCLUSIVE"], LockMode::AccessExclusive),
];

pub(crate) fn lock(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("LOCK")?;
    parser.accept(&["TABLE"]);
    let names = parse::tables(parser)?;
    let mut mode = LockMode::AccessExclusive;
    if parser.accept(&["IN"]) {
        let named = MODES.iter().find(|(words, _)| parser.accept(words));
        (_, mode) = *named.ok_or_else(|| parser.unexpected())?;
        parser.expect("MODE")?;
    }

    Ok(Statement::Lock(Lock {
        names,
        mode,
        nowait: parser.accept(&["NOWAIT"]),
    }))
}
