//! Plans of INSERT, UPDATE, DELETE and MERGE.

use crate::plans::{CopyFromPlan, Plan};
use crate::statement::ddl::rules::RowRules;
use crate::statement::dml::random_defaults::RandomDefault;
use crate::statement::volatile_calls::SequenceCalls;
use plan::{Mir, ScalarExpr};
use repr::{GlobalId, RelationDesc};

/// A statement that changes rows, or how such changes are checked.
// Shared behind an `Arc` once it is compiled: the size of the largest does not matter.
#[allow(clippy::large_enum_variant)]
#[derive(Clone, Debug, PartialEq)]
pub enum WritePlan {
    Insert(InsertPlan),
    Update(UpdatePlan),
    Delete(DeletePlan),
    With(WithPlan),
    Merge(MergePlan),
    CopyFrom(CopyFromPlan),
    /// When foreign keys are checked in the current transaction. `None`: all that are deferrable.
    SetConstraints {
        keys: Option<Vec<GlobalId>>,
        deferred: bool,
    },
}

/// Rows of RETURNING: expressions over one row of the table.
#[derive(Clone, Debug, PartialEq)]
pub struct Returning {
    pub exprs: Vec<ScalarExpr>,
    pub desc: RelationDesc,
}

#[derive(Clone, Debug, PartialEq)]
pub struct InsertPlan {
    pub table: GlobalId,
    /// The views through which it is written.
    pub views: Vec<GlobalId>,
    /// The rows to insert: all columns of the table, cast, defaults filled in but for `drawn`.
    pub rows: Mir,
    /// The order in which the rows are written, where that can be seen. Its columns follow those of
    /// the table.
    pub order_by: Vec<plan::mir::ColumnOrder>,
    /// Defaults that [`with_random_defaults`](crate::statement::with_random_defaults) fills in.
    pub drawn: Vec<RandomDefault>,
    /// Sequence calls that the session evaluates after `drawn`.
    pub sequences: Option<SequenceCalls>,
    /// Rules applied before the rows are stored. They compute generated columns, which `rows`
    /// leaves NULL.
    pub rules: RowRules,
    pub checks: Vec<PolicyCheck>,
    pub on_conflict: Option<ConflictPlan>,
    pub returning: Option<Returning>,
}

/// Policies whose violation fails a write. They are checked before the table's constraints.
#[derive(Clone, Debug, PartialEq)]
pub struct PolicyCheck {
    pub rows: CheckedRows,
    /// Reads [`CHECKED_ROWS`](crate::statement::CHECKED_ROWS), and returns an index into `errors`
    /// (int4) for each row that violates a policy or the check option of a view.
    pub violations: Mir,
    pub errors: Vec<repr::SqlError>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckedRows {
    /// Also those that ON CONFLICT does not insert.
    Inserted,
    /// The stored rows that ON CONFLICT or MERGE is about to update.
    BeforeUpdate,
    /// The new versions of updated rows.
    Updated,
    /// The rows that MERGE deletes.
    Deleted,
    /// The rows that are inserted, and the new versions of updated ones.
    Stored,
}

/// ON CONFLICT: how an INSERT handles rows whose key already exists.
#[derive(Clone, Debug, PartialEq)]
pub struct ConflictPlan {
    /// The constraints that decide whether a key is taken, by their positions in the table.
    pub arbiters: Vec<usize>,
    /// The indexes of the EXCLUDE constraints that decide as well. Only DO NOTHING has any.
    pub exclusions: Vec<GlobalId>,
    /// `None`: DO NOTHING.
    pub update: Option<ConflictUpdate>,
}

/// DO UPDATE.
#[derive(Clone, Debug, PartialEq)]
pub struct ConflictUpdate {
    /// Reads [`PAIRS`](crate::statement::PAIRS). Returns the new version of the stored row and the
    /// number of the pair; nothing for pairs that WHERE refuses.
    pub rows: Mir,
    /// Sequence calls that the session evaluates.
    pub sequences: Option<SequenceCalls>,
    /// The columns that are assigned.
    pub assigned: Vec<usize>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct UpdatePlan {
    pub table: GlobalId,
    /// As in [`InsertPlan`].
    pub views: Vec<GlobalId>,
    /// Each row is the old row, the new one, and what RETURNING sees of other tables.
    pub rows: Mir,
    /// Sequence calls that the session evaluates.
    pub sequences: Option<SequenceCalls>,
    /// As in [`InsertPlan`], for the new rows.
    pub rules: RowRules,
    pub checks: Vec<PolicyCheck>,
    /// Columns (of the table) that are assigned.
    pub assigned: Vec<usize>,
    /// Whether the UPDATE finds its rows by the keys of rows that a WITH query has locked.
    pub finds_locked: bool,
    /// Over the new row and what follows it.
    pub returning: Option<Returning>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct DeletePlan {
    pub table: GlobalId,
    /// As in [`InsertPlan`].
    pub views: Vec<GlobalId>,
    /// The rows to delete, each followed by what RETURNING sees of other tables.
    pub rows: Mir,
    /// As in [`UpdatePlan`].
    pub finds_locked: bool,
    /// Over the old row and what follows it.
    pub returning: Option<Returning>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct MergePlan {
    pub table: GlobalId,
    /// Each row is the number of a clause, a row of the table (NULLs if there is none), and the new
    /// row (NULLs if there is none).
    pub rows: Mir,
    /// As in [`InsertPlan`].
    pub sequences: Option<SequenceCalls>,
    pub clauses: Vec<MergeClausePlan>,
    /// As in [`InsertPlan`].
    pub rules: RowRules,
    pub checks: Vec<PolicyCheck>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct MergeClausePlan {
    pub kind: MergeKind,
    /// The columns that an UPDATE assigns.
    pub assigned: Vec<usize>,
    /// As in [`InsertPlan`].
    pub drawn: Vec<RandomDefault>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MergeKind {
    Insert,
    Update,
    Delete,
    /// DO NOTHING: there are no rows with its number.
    Nothing,
}

/// A statement with data-modifying WITH queries. All of its queries see the state before it.
#[derive(Clone, Debug, PartialEq)]
pub struct WithPlan {
    /// The WITH queries whose rows the main query reads, in dependency order.
    pub before: Vec<WrittenPlan>,
    pub main: Box<Plan>,
    /// The remaining WITH queries, which run after the main query.
    pub after: Vec<WrittenPlan>,
}

/// A data-modifying WITH query, or one that locks rows.
#[derive(Clone, Debug, PartialEq)]
pub struct WrittenPlan {
    pub name: String,
    /// The relation as which the other queries read what it returns; see
    /// [`is_session_relation`](crate::statement::is_session_relation).
    pub returned: GlobalId,
    pub plan: Plan,
    pub recursion: Option<RecursionPlan>,
}

impl WrittenPlan {
    pub fn plans(&self) -> impl Iterator<Item = &Plan> {
        let step = self.recursion.iter().map(|recursion| &recursion.step);
        std::iter::once(&self.plan).chain(step)
    }
}

/// A WITH query that names itself and calls functions of locks. `plan` gives the rows that it
/// begins with.
#[derive(Clone, Debug, PartialEq)]
pub struct RecursionPlan {
    /// Reads the rows found last, and finds the next ones.
    pub step: Plan,
    /// The main query takes the rows as they come, and ends the recursion when it has as many as it
    /// wants.
    pub is_cut: bool,
}
