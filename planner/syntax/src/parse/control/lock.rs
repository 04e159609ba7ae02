//! LOCK TABLE.

use crate::ast::{Lock, LockPurpose, Statement};
use crate::parse;
use crate::parse::{Parse, StatementParser};

/// The modes, with whether each keeps others from writing.
const MODES: [(&[&str], bool, LockPurpose); 8] = [
    (&["ACCESS", "SHARE"], false, LockPurpose::Select),
    (&["ROW", "SHARE"], false, LockPurpose::Change),
    (&["ROW", "EXCLUSIVE"], false, LockPurpose::Write),
    (
        &["SHARE", "UPDATE", "EXCLUSIVE"],
        false,
        LockPurpose::Change,
    ),
    (&["SHARE", "ROW", "EXCLUSIVE"], true, LockPurpose::Change),
    (&["SHARE"], true, LockPurpose::Change),
    (&["EXCLUSIVE"], true, LockPurpose::Change),
    (&["ACCESS", "EXCLUSIVE"], true, LockPurpose::Change),
];

pub(crate) fn lock(parser: &mut StatementParser<'_>) -> Parse<Statement> {
    parser.expect("LOCK")?;
    parser.accept(&["TABLE"]);
    let names = parse::tables(parser)?;
    let (mut excludes_writers, mut purpose) = (true, LockPurpose::Change);
    if parser.accept(&["IN"]) {
        let mode = MODES.iter().find(|(words, ..)| parser.accept(words));
        (_, excludes_writers, purpose) = *mode.ok_or_else(|| parser.unexpected())?;
        parser.expect("MODE")?;
    }

    Ok(Statement::Lock(Lock {
        names,
        excludes_writers,
        purpose,
        nowait: parser.accept(&["NOWAIT"]),
    }))
}
