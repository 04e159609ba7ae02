//! Queries with locking clauses: which of them are queue reads, and which cannot cause a 40001.

use super::locks::{RowMode, Rows};
use super::step::{QueueRead, Step, When};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum WaitPolicy {
    Wait,
    NoWait,
    SkipLocked,
}

/// A query to which a locking clause for one table can be added. Its first column is the key `id`
/// of that table, and its condition ends with `:pin`.
pub struct Query {
    table: &'static str,
    rows: Rows,
    text: String,
    limit: Option<u64>,
    has_other_inputs: bool,
    uses_only_key: bool,
}

impl Query {
    pub fn new(table: &'static str, text: impl Into<String>) -> Query {
        Query {
            table,
            rows: Rows::Any,
            text: text.into(),
            limit: None,
            has_other_inputs: false,
            uses_only_key: false,
        }
    }

    pub fn by_key(table: &'static str, columns: &str, key: u32) -> Query {
        let text = format!("select {columns} from {table} where id = {key}:pin");
        Query {
            rows: Rows::Key(key),
            uses_only_key: columns == "id",
            ..Query::new(table, text)
        }
    }

    pub fn limit(mut self, rows: u64) -> Query {
        self.limit = Some(rows);
        self
    }

    /// Marks a query that also reads a view, a subquery or another table, whose rows it does not
    /// lock.
    pub fn with_other_inputs(mut self) -> Query {
        self.has_other_inputs = true;
        self
    }

    pub fn plain(self) -> Step {
        Step::read(self.with_limit())
    }

    pub fn locking(self, mode: RowMode, policy: WaitPolicy) -> Step {
        let is_exclusive = matches!(mode, RowMode::NoKeyUpdate | RowMode::Update);
        let table = self.table;
        let (queue_read, is_filled) = match (policy, self.limit) {
            (WaitPolicy::SkipLocked, _) => (QueueRead::SkipLocked, When::Always),
            (WaitPolicy::Wait | WaitPolicy::NoWait, Some(rows)) if is_exclusive => {
                (QueueRead::Limit { table, rows }, When::AtLeast(rows))
            }
            (WaitPolicy::Wait | WaitPolicy::NoWait, _) => (QueueRead::Never, When::Never),
        };
        let conflict_free = match self.rows {
            _ if self.has_other_inputs => When::Never,
            Rows::Key(_) => When::AtLeast(1),
            Rows::Any => is_filled,
        };
        let policy = match policy {
            WaitPolicy::Wait => "",
            WaitPolicy::NoWait => " nowait",
            WaitPolicy::SkipLocked => " skip locked",
        };
        let (query, clause) = (self.with_limit(), mode.clause());
        let of = match self.has_other_inputs {
            true => format!(" of {table}"),
            false => String::new(),
        };
        // FOR KEY SHARE locks as FOR SHARE if the query uses other columns than the key.
        let mode = match mode {
            RowMode::KeyShare if !self.uses_only_key => RowMode::Share,
            mode => mode,
        };
        Step::new(format!("{query} {clause}{of}{policy}"))
            .locking(table, self.rows, mode)
            .with_queue_read(queue_read)
            .conflict_free(conflict_free)
    }

    fn with_limit(&self) -> String {
        match self.limit {
            Some(rows) => format!("{} limit {rows}", self.text),
            None => self.text.clone(),
        }
    }
}
