//! LOCK TABLE.

use crate::ast::{Lock, LockPurpose, Statement};
use crate::parse::{Front, Parse};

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

impl Front<'_> {
    pub(crate) fn lock(&mut self) -> Parse<Statement> {
        self.expect("LOCK")?;
        self.accept(&["TABLE"]);
        let names = self.tables()?;
        let (mut excludes_writers, mut purpose) = (true, LockPurpose::Change);
        if self.accept(&["IN"]) {
            let mode = MODES.iter().find(|(words, ..)| self.accept(words));
            (_, excludes_writers, purpose) = *mode.ok_or_else(|| self.unexpected())?;
            self.expect("MODE")?;
        }
        self.accept(&["NOWAIT"]);
        Ok(Statement::Lock(Lock {
            names,
            excludes_writers,
            purpose,
        }))
    }
}
