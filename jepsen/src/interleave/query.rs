//! Queries with locking clauses: which of them are queue reads, and which cannot cause a 40001.

use super::locks::{RowMode, Rows};
use super::step::{Step, When};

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
        let queue_read = match (policy, self.limit) {
            (WaitPolicy::SkipLocked, _) => When::Always,
            (WaitPolicy::Wait | WaitPolicy::NoWait, Some(limit)) if is_exclusive => {
                When::AtLeast(limit)
            }
            (WaitPolicy::Wait | WaitPolicy::NoWait, _) => When::Never,
        };
        let conflict_free = match self.rows {
            _ if self.has_other_inputs => When::Never,
            Rows::Key(_) => When::AtLeast(1),
            Rows::Any => queue_read,
        };
        let policy = match policy {
            WaitPolicy::Wait => "",
            WaitPolicy::NoWait => " nowait",
            WaitPolicy::SkipLocked => " skip locked",
        };
        let (query, clause, table) = (self.with_limit(), mode.clause(), self.table);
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
            .queue_read(queue_read)
            .conflict_free(conflict_free)
    }

    fn with_limit(&self) -> String {
        match self.limit {
            Some(rows) => format!("{} limit {rows}", self.text),
            None => self.text.clone(),
        }
    }
}
