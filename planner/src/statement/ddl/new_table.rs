//! The plan of CREATE TABLE: a table, and the indexes that are created with it.

use super::exclusion::{add_exclusion, as_exclusion};
use super::like::next_id;
use super::table::create_table;
use crate::plans::{CreateIndexPlan, CreateItemPlan, DdlPlan, Plan};
use crate::session::SessionView;
use catalog::Subject;
use repr::SqlError;
use std::sync::Arc;
use syntax::ast::ConstraintNotes;
use syntax::ast::sql::CreateTable;

/// CREATE TABLE without LIKE.
pub(crate) fn create_plain_table(
    session: &SessionView<'_>,
    create: &CreateTable,
    notes: &ConstraintNotes,
    temporary: bool,
) -> Result<Plan, SqlError> {
    match create_table(session, create, notes, temporary)? {
        Plan::Ddl(DdlPlan::CreateTable(table)) => {
            with_indexes(session, create, table, vec![], vec![])
        }
        other => Ok(other),
    }
}

/// The plan of a new table, with the indexes of its EXCLUDE constraints after these.
pub(super) fn with_indexes(
    session: &SessionView<'_>,
    create: &CreateTable,
    mut table: CreateItemPlan,
    mut indexes: Vec<CreateIndexPlan>,
    comments: Vec<(Subject, String)>,
) -> Result<Plan, SqlError> {
    let mut exclusions = create
        .constraints
        .iter()
        .filter_map(as_exclusion)
        .peekable();
    if exclusions.peek().is_some() {
        let (mut after, id) = (session.catalog.clone(), table.item.id);
        let items = [&table.item]
            .into_iter()
            .chain(&table.with)
            .chain(indexes.iter().map(|index| &index.item));
        after.items.extend(items.cloned().map(Arc::new));
        Arc::make_mut(&mut after.rules).set(id, table.rules.clone());
        after.next_id = next_id(&table) + indexes.len() as u64;
        for constraint in exclusions {
            indexes.push(add_exclusion(session, &mut after, id, constraint)?);
        }
        table.rules = after.rules.of(id).to_vec();
    }
    Ok(if comments.is_empty() && indexes.is_empty() {
        Plan::Ddl(DdlPlan::CreateTable(table))
    } else {
        Plan::Ddl(DdlPlan::CreateTableWithIndexes {
            table,
            indexes,
            comments,
        })
    })
}
