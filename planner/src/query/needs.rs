//! Notes the privileges that the names in a query need.

use super::QueryContext;
use super::inline::InlineMode;
use crate::scope::{RelationName, Scope};
use crate::session::SessionView;
use crate::statement::rights::{Columns, Needs};
use catalog::grants::Privileges;
use repr::{GlobalId, SqlError};
use std::rc::Rc;

#[derive(Default)]
pub(super) struct NeedsCollector {
    needs: Needs,
    target: Option<WatchedTarget>,
}

/// The table that a statement writes, and the views through which it names that.
#[derive(Clone)]
pub(crate) struct WrittenTable {
    pub table: GlobalId,
    /// Each view with the positions in the table of its columns.
    pub views: Vec<(GlobalId, Vec<usize>)>,
}

struct WatchedTarget {
    written: WrittenTable,
    /// Compared by pointer, to tell the target's columns from those of the same table in FROM.
    names: Vec<Rc<RelationName>>,
    is_read: bool,
}

impl<'a> QueryContext<'a> {
    pub(crate) fn add_needs(&self, needs: &Needs) {
        self.noted.borrow_mut().needs.extend(needs);
    }

    pub(crate) fn take_needs(&self) -> Needs {
        self.noted.take().needs
    }
}

/// The session in which the names of the text are looked up.
pub fn names<'a>(qcx: &QueryContext<'a>) -> SessionView<'a> {
    if qcx.stored {
        qcx.session.for_stored_text()
    } else {
        *qcx.session
    }
}

/// Columns that expressions name later are added to `columns`.
pub(crate) fn note_read(qcx: &QueryContext<'_>, relation: GlobalId, columns: &Columns) {
    qcx.noted.borrow_mut().needs.read_columns(relation, columns);
}

pub(super) fn note_call(qcx: &QueryContext<'_>, function: GlobalId) -> Result<(), SqlError> {
    let mut needs = Needs::default();
    needs.call(function);
    note_of_call(qcx, needs)
}

/// Notes the needs of a call or of its body. Those of defaults, constraints and indexes may reach
/// no statement, so they are checked at once.
pub(super) fn note_of_call(qcx: &QueryContext<'_>, mut needs: Needs) -> Result<(), SqlError> {
    qcx.noted.borrow_mut().needs.extend(&needs);
    let is_evaluated = qcx.inlining.mode == InlineMode::Definition && qcx.rewritten.is_none();
    if is_evaluated && let Ok(guard) = qcx.session.guard() {
        needs.add_inputs(qcx.session.catalog)?;
        guard.check_needs(&needs)?;
    }
    Ok(())
}

/// From now on, naming a column of this scope needs SELECT on the table that is written.
pub(crate) fn watch_target(qcx: &QueryContext<'_>, scope: &Scope, written: WrittenTable) {
    qcx.noted.borrow_mut().target = Some(WatchedTarget {
        written,
        names: vec![],
        is_read: false,
    });
    watch_alias(qcx, scope);
}

/// The same for another name of the target's columns, such as `excluded`.
pub(crate) fn watch_alias(qcx: &QueryContext<'_>, scope: &Scope) {
    if let Some(target) = &mut qcx.noted.borrow_mut().target {
        target
            .names
            .extend(scope.columns.iter().find_map(|c| c.relation.clone()));
    }
}

/// The statement needs a privilege on columns of the table that it writes.
pub(crate) fn note_write(
    qcx: &QueryContext<'_>,
    written: &WrittenTable,
    privilege: Privileges,
    columns: &Columns,
) {
    let (needs, target) = (
        &mut qcx.noted.borrow_mut().needs,
        (written.table, &written.views[..]),
    );
    needs.write_columns(qcx.session.catalog, target, privilege, columns);
}

/// The statement looks at columns of the table that it writes.
pub(crate) fn note_target_read(qcx: &QueryContext<'_>, columns: &Columns) {
    let NeedsCollector { needs, target } = &mut *qcx.noted.borrow_mut();
    if let Some(WatchedTarget {
        written, is_read, ..
    }) = target
    {
        *is_read = true;
        let target = (written.table, &written.views[..]);
        needs.write_columns(qcx.session.catalog, target, Privileges::SELECT, columns);
    }
}

pub(super) fn note_column(qcx: &QueryContext<'_>, scope: &Scope, index: usize) {
    let column = &scope.columns[index];
    let is_target = match (&qcx.noted.borrow().target, &column.relation) {
        (Some(target), Some(relation)) => {
            target.names.iter().any(|name| Rc::ptr_eq(name, relation))
        }
        (_, _) => false,
    };
    let origin = column
        .origin
        .map(|of| (of.relation, of.number as usize - 1));
    if is_target {
        note_target_read(
            qcx,
            &origin.map_or(Columns::All, |(_, at)| Columns::of([at])),
        );
    } else if let Some((relation, at)) = origin {
        qcx.noted.borrow_mut().needs.name_column(relation, at);
    }
}

/// Whether the statement has named a column of the table that it writes.
pub(crate) fn is_target_read(qcx: &QueryContext<'_>) -> bool {
    let target = &qcx.noted.borrow().target;
    target.as_ref().is_none_or(|target| target.is_read)
}
