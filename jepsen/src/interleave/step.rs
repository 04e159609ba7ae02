//! One statement of a case, and what the checker knows about it.

use super::locks::{Lock, RowMode, Rows, TableMode};
use super::session::{Outcome, Scope, Statement};

/// In the text of a step: the last value of the first row that the session's latest query returned.
const LAST: &str = ":last";
/// In the text of a locking query: where a serial run restricts a queue read to the returned keys.
const PIN: &str = ":pin";

/// A condition on the number of rows that a step has returned or changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    Never,
    AtLeast(u64),
    Always,
}

impl When {
    fn holds(self, outcome: &Outcome) -> bool {
        match self {
            When::Never => false,
            When::AtLeast(rows) => outcome.count().is_some_and(|count| count >= rows),
            When::Always => outcome.count().is_some(),
        }
    }
}

/// Whether a query promises only that its rows match. Its first column is then the key `id`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueueRead {
    Never,
    SkipLocked,
    /// It depends on what the transaction writes to the table.
    Limit {
        table: &'static str,
        rows: u64,
    },
}

/// The kinds of statements that have a rule of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A query without a locking clause, which never waits.
    PlainRead,
    /// The step writes a foreign key, which accepts a parent that is newer than the snapshot.
    RefersToParent,
    CreatesParent,
    Ddl,
    Other,
}

#[derive(Clone, Debug)]
pub struct Step {
    text: String,
    scope: Scope,
    kind: Kind,
    locks: Vec<Lock>,
    queue_read: QueueRead,
    /// When its locks cover all that it has read, so that it cannot cause a 40001.
    conflict_free: When,
    undo: Option<String>,
}

impl Step {
    /// A statement in a transaction block.
    pub fn new(text: impl Into<String>) -> Step {
        Step {
            text: text.into(),
            scope: Scope::Block,
            kind: Kind::Other,
            locks: Vec::new(),
            queue_read: QueueRead::Never,
            conflict_free: When::Never,
            undo: None,
        }
    }

    pub fn read(text: impl Into<String>) -> Step {
        Step::new(text).of_kind(Kind::PlainRead)
    }

    /// A change of the catalog, and the statement that takes it back.
    pub fn ddl(text: impl Into<String>, undo: impl Into<String>) -> Step {
        Step::new(text).of_kind(Kind::Ddl).undone_by(undo)
    }

    pub fn commit() -> Step {
        let step = Step::new("commit").in_scope(Scope::End);
        step.conflict_free(When::Always)
    }

    pub fn rollback() -> Step {
        Step::new("rollback").in_scope(Scope::End)
    }

    /// Both statements in one query string.
    pub fn then(mut self, next: Step) -> Step {
        self.text = format!("{}; {}", self.text, next.text);
        self.locks.extend(next.locks);
        self.conflict_free(When::Never)
    }

    /// The statements between the begin and the end of a DO.
    pub fn within(mut self, begin: &str, end: &str) -> Step {
        self.text = format!("{begin} {}; {end}", self.text);
        self
    }

    pub fn in_scope(self, scope: Scope) -> Step {
        Step { scope, ..self }
    }

    pub fn of_kind(self, kind: Kind) -> Step {
        Step { kind, ..self }
    }

    pub fn undone_by(mut self, statement: impl Into<String>) -> Step {
        self.undo = Some(statement.into());
        self
    }

    pub fn with_queue_read(self, queue_read: QueueRead) -> Step {
        Step { queue_read, ..self }
    }

    pub fn conflict_free(mut self, when: When) -> Step {
        self.conflict_free = when;
        self
    }

    pub fn locking_table(mut self, table: &'static str, mode: TableMode) -> Step {
        self.locks.push(Lock::Table(table, mode));
        self
    }

    pub fn locking(mut self, table: &'static str, rows: Rows, mode: RowMode) -> Step {
        self.locks.push(Lock::Row(table, rows, mode));
        self.locking_table(table, TableMode::RowShare)
    }

    /// Declares that the step changes columns of these rows, but no key.
    pub fn updating(mut self, table: &'static str, rows: Rows) -> Step {
        let lock = Lock::Row(table, rows, RowMode::NoKeyUpdate);
        self.locks.push(lock);
        self.locking_table(table, TableMode::RowExclusive)
    }

    /// Declares that the step inserts or deletes these rows, or changes their keys.
    pub fn writing(mut self, table: &'static str, rows: Rows) -> Step {
        self.locks.push(Lock::Row(table, rows, RowMode::Update));
        self.locking_table(table, TableMode::RowExclusive)
    }

    pub fn scope(&self) -> Scope {
        self.scope
    }

    pub fn kind(&self) -> Kind {
        self.kind
    }

    pub fn locks(&self) -> &[Lock] {
        &self.locks
    }

    pub fn queue_read(&self) -> QueueRead {
        self.queue_read
    }

    pub fn writes(&self, table: &'static str) -> bool {
        self.locks
            .contains(&Lock::Table(table, TableMode::RowExclusive))
    }

    /// Whether the step may give the table a key that it did not have.
    pub fn may_add_key(&self, table: &'static str) -> bool {
        let changes_keys =
            |lock: &Lock| matches!(lock, Lock::Row(of, _, RowMode::Update) if *of == table);
        self.writes(table)
            && self.locks.iter().any(changes_keys)
            && !self.text.starts_with("delete")
    }

    pub fn is_plain_insert(&self) -> bool {
        self.text.starts_with("insert") && !self.text.contains("on conflict")
    }

    pub fn may_be_conflict_free(&self) -> bool {
        self.conflict_free != When::Never
    }

    /// ROLLBACK TO releases the locks of a write and keeps its reads, which can then conflict.
    pub fn was_conflict_free(&self, outcome: &Outcome) -> bool {
        self.scope != Scope::Undone && self.conflict_free.holds(outcome)
    }

    /// The statement that a session sends after its latest query returned `last`.
    pub fn statement(&self, last: i64) -> Statement {
        self.fill(last, "")
    }

    /// The statement that must give `outcome` in a serial run, for a queue read. That promises only
    /// that its rows match, so it is asked for those rows.
    pub fn pinned_statement(&self, last: i64, outcome: &Outcome) -> Statement {
        let keys = outcome.rows().iter().filter_map(|row| row.first());
        // No row has the key 0, and the list must not be empty.
        let keys: Vec<&str> = keys.map(String::as_str).chain(["0"]).collect();
        self.fill(last, &format!(" and id in ({})", keys.join(", ")))
    }

    fn fill(&self, last: i64, pin: &str) -> Statement {
        let text = self.text.replace(LAST, &last.to_string());
        Statement {
            text: text.replace(PIN, pin),
            scope: self.scope,
            undo: self.undo.clone(),
        }
    }
}
