//! Notes the privileges that the names in a query need.

use super::QueryContext;
use super::inline::InlineMode;
use crate::scope::{RelationName, Scope};
use crate::session::SessionView;
use crate::statement::rights::Needs;
use catalog::grants::Privileges;
use repr::{GlobalId, SqlError};
use std::rc::Rc;

#[derive(Default)]
pub(super) struct NeedsCollector {
    needs: Needs,
    /// The table that the statement writes, until one of its columns is named.
    target: Option<WrittenTable>,
}

struct WrittenTable {
    /// Compared by pointer, to tell the target's columns from those of the same table in FROM.
    name: Rc<RelationName>,
    table: GlobalId,
    views: Vec<GlobalId>,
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

pub(crate) fn note_read(qcx: &QueryContext<'_>, relation: GlobalId) {
    qcx.noted.borrow_mut().needs.read(relation);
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
pub(crate) fn watch_target(
    qcx: &QueryContext<'_>,
    scope: &Scope,
    table: GlobalId,
    views: Vec<GlobalId>,
) {
    let name = scope.columns.iter().find_map(|c| c.relation.clone());
    qcx.noted.borrow_mut().target = name.map(|name| WrittenTable { name, table, views });
}

/// The statement looks at the rows of the table that it writes.
pub(crate) fn note_target_read(qcx: &QueryContext<'_>) {
    let mut noted = qcx.noted.borrow_mut();
    if let Some(WrittenTable { table, views, .. }) = noted.target.take() {
        let catalog = qcx.session.catalog;
        (noted.needs).write(catalog, (table, &views), Privileges::SELECT);
    }
}

pub(super) fn note_column(qcx: &QueryContext<'_>, scope: &Scope, index: usize) {
    let is_target = match (&qcx.noted.borrow().target, &scope.columns[index].relation) {
        (Some(target), Some(relation)) => Rc::ptr_eq(&target.name, relation),
        (_, _) => false,
    };
    if is_target {
        note_target_read(qcx);
    }
}

/// Whether the statement has named a column of the table that it writes.
pub(crate) fn is_target_read(qcx: &QueryContext<'_>) -> bool {
    qcx.noted.borrow().target.is_none()
}
