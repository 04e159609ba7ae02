//! The only way in which statements reach the rows of a table.
//!
//! Every row or absence behind a result, a count or an error has to be in the [read
//! set](super::reads). So clippy bans [`Shard::table`] in the crates that run statements, and each
//! access says how the commit covers it.

use table_engine::shard::Shard;
use table_engine::table::Table;

/// How the commit covers the rows that a statement looks at.
#[derive(Clone, Copy)]
pub enum CoveredBy {
    /// The keys and predicates of the query's plan, which are recorded before it runs.
    QueryPlan,
    /// A read of the whole table, which the statement records.
    TableRead,
    /// A condition on each key: a read that the statement records, or a constraint that the commit
    /// checks.
    KeyChecks,
    /// The client learns nothing. The rows only decide which locks, checks or encoding the commit
    /// needs.
    Nothing,
}

pub trait RowAccess {
    fn read(&self, covered_by: CoveredBy) -> Table<'_>;
}

impl RowAccess for Shard {
    #[inline]
    #[expect(
        clippy::disallowed_methods,
        reason = "all other access goes through this method"
    )]
    fn read(&self, _: CoveredBy) -> Table<'_> {
        self.table()
    }
}
