//! Reads of some rows of a view that holds the error of another row.
//!
//! An error in a dataflow has no key, so every read of the view gets it. But a view equals its query. A read
//! that selects among the view's rows therefore runs once more with that query in the place of the view. Its
//! conditions move down to the tables, and it meets the error only if it needs the failing row. A barrier holds
//! back those that can fail, because their errors would show rows that the view does not have.

use super::select_set;
use crate::prepare::settings::complete_params;
use crate::prepare::{self, Sources};
use catalog::Catalog;
use optimizer::optimize::SelectPath;
use plan::Mir;
use plan::mir::Id;
use repr::error::Cause;
use repr::{Feature, GlobalId, SqlError, SqlState, Timestamp};
use session::Attempt;
use session::adapter::Adapter;
use session::adapter::read_point::ReadPoint;
use session::adapter::view_errors::held_errors;
use session::statement::compiled::{Compiled, CompiledSelect};
use session::statement::output::RowSet;
use session::statement::params::Params;
use session::statement::prepared::Prepared;
use session::transaction::failure::Failure;
use std::collections::BTreeSet;

/// Whether an expression has raised the error for a row. A violated UNIQUE index of a view is not such an
/// error, because the view's query does not have it.
pub(crate) fn is_of_expression(error: &SqlError) -> bool {
    [SqlState::DATA_EXCEPTION, SqlState::CARDINALITY_VIOLATION].contains(&error.sqlstate.class())
        || error.sqlstate == SqlState::CHECK_VIOLATION
        || error.cause == Some(Cause::Raised)
}

/// The views and indexes among these objects and their inputs that hold such an error.
pub(crate) async fn failed_views(
    adapter: &Adapter,
    catalog: &Catalog,
    read: BTreeSet<GlobalId>,
    ts: Timestamp,
) -> BTreeSet<GlobalId> {
    let mut items = catalog.with_inputs(read);
    let indexes = Vec::from_iter(items.iter().flat_map(|item| catalog.indexes_on(item.id)));
    items.extend(indexes.into_iter().map(|(index, _)| index));
    items.sort_by_key(|item| item.id);
    items.dedup_by_key(|item| item.id);
    let held = held_errors(adapter, catalog, items, ts).await;
    held.into_iter()
        .filter(|(_, error)| is_of_expression(error))
        .map(|(item, _)| item.id)
        .collect()
}

/// Whether an arrangement of the relation is among the failed objects.
fn is_failed(relation: GlobalId, failed: &BTreeSet<GlobalId>, catalog: &Catalog) -> bool {
    failed.contains(&relation)
        || catalog
            .indexes_on(relation)
            .any(|(index, _)| failed.contains(&index.id))
}

fn selects(node: &Mir) -> bool {
    matches!(node, Mir::Filter { .. })
        || matches!(node, Mir::Join { equivalences, .. } if !equivalences.is_empty())
}

fn has_selection(mir: &Mir) -> bool {
    selects(mir) || mir.children().into_iter().any(has_selection)
}

/// Whether the plan reads a failed view, and a filter or a join selects among the rows of each such read.
pub(crate) fn selects_rows(mir: &Mir, failed: &BTreeSet<GlobalId>, catalog: &Catalog) -> bool {
    let (mut open, mut reads_one) = (vec![(mir, false)], false);
    while let Some((node, is_selected)) = open.pop() {
        if matches!(node, Mir::Get { id: Id::Global(id), .. } if is_failed(*id, failed, catalog)) {
            if !is_selected {
                return false;
            }
            reads_one = true;
        }
        // The body of a Let may select among the rows of its value.
        let selects = selects(node) || matches!(node, Mir::Let { body, .. } if has_selection(body));
        open.extend(
            node.children()
                .into_iter()
                .map(|child| (child, is_selected || selects)),
        );
    }
    reads_one
}

/// The answer of a query that has failed with `error`, computed without the views that hold errors. If that
/// fails too, the first error stands: it names its view.
pub(super) async fn select_around(
    attempt: &mut Attempt<'_>,
    statement: &Prepared,
    select: &CompiledSelect,
    params: &Params,
    point: &ReadPoint,
    error: SqlError,
) -> Result<RowSet, Failure> {
    let (exec, catalog) = (&select.exec, point.state.catalog());
    if !is_of_expression(&error) || exec.arrangements().is_empty() || exec.calls_routines() {
        return Err(error.into());
    }
    let failed = failed_views(attempt.adapter, catalog, exec.depends_on.clone(), point.ts).await;
    let is_selective = match &exec.path {
        SelectPath::Peek { on, .. } => is_failed(*on, &failed, catalog),
        SelectPath::Batch { mir, .. } => selects_rows(mir, &failed, catalog),
        SelectPath::Constant { .. } | SelectPath::Lookup { .. } | SelectPath::Dataflow { .. } => {
            false
        }
    };
    let plan = || {
        prepare::preparer(attempt).without(&failed).plan(
            point,
            statement.source.clone(),
            Sources::AfterWrites,
        )
    };
    let Some(Ok((
        Prepared {
            compiled: Compiled::Select(again),
            ..
        },
        _,
    ))) = (is_selective && catalog.level.has(Feature::RowSecurity)).then(plan)
    else {
        return Err(error.into());
    };
    let Some(params) = complete_params(attempt, again.session_params.as_ref(), params) else {
        return Err(error.into());
    };
    match select_set(attempt, &again, &params, point, "SELECT").await {
        Err(Failure::Sql(again)) if is_of_expression(&again) => Err(error.into()),
        rows => rows,
    }
}
