//! The running COPYs and loads of all nodes. As in PostgreSQL, everyone sees that a session has
//! one, and roles that may see its query also see the figures.

use super::node::{maybe, number};
use super::sessions::{may_see, role_of};
use planner::statement::rights::Authorizer;
use protocol::monitoring::{CopyCommand, LoadPhase};
use repr::Datum;
use repr::error::Result;
use session::Attempt;
use system_catalog::environment::database_oid;
use system_catalog::table::Table;

pub(super) fn copies(attempt: &Attempt<'_>, table: &mut Table) -> Result<()> {
    let state = attempt.adapter.env().storage().view();
    let catalog = state.catalog();
    let guard = Authorizer::of(catalog, attempt.context.role())?;
    for (_, of) in &attempt.reports().sessions {
        let Some(copy) = of.copy else { continue };
        let database = catalog.database_by_name(&of.database);
        let mut row = vec![
            ("pid", Datum::Int32(of.pid)),
            (
                "datid",
                database.map_or(Datum::Null, |d| Datum::Oid(database_oid(d.id))),
            ),
            ("datname", Datum::String(&of.database)),
        ];
        if may_see(&guard, role_of(of, catalog)) {
            let CopyCommand {
                relation,
                is_from,
                is_file,
            } = copy.command;
            let command = if is_from { "COPY FROM" } else { "COPY TO" };
            row.extend([
                ("relid", Datum::Oid(relation.map_or(0, repr::GlobalId::oid))),
                ("command", Datum::String(command)),
                ("type", Datum::String(if is_file { "FILE" } else { "PIPE" })),
                ("bytes_processed", number(copy.bytes_processed)),
                ("bytes_total", number(copy.bytes_total)),
                ("tuples_processed", number(copy.tuples_processed)),
                ("tuples_excluded", number(copy.tuples_excluded)),
            ]);
        }
        table.add(&row);
    }
    Ok(())
}

pub(super) fn loads(attempt: &Attempt<'_>, table: &mut Table) -> Result<()> {
    let state = attempt.adapter.env().storage().view();
    let catalog = state.catalog();
    let guard = Authorizer::of(catalog, attempt.context.role())?;
    for (node, of) in &attempt.reports().sessions {
        let Some(load) = of.load else { continue };
        let mut row = vec![("pid", Datum::Int32(of.pid)), ("node_id", number(node.0))];
        if may_see(&guard, role_of(of, catalog)) {
            let phase = match load.phase {
                LoadPhase::Reading => "reading",
                LoadPhase::Merging => "merging",
                LoadPhase::Checking => "checking",
                LoadPhase::Copying => "copying",
            };
            row.extend([
                (
                    "relid",
                    load.table.map_or(Datum::Null, |id| Datum::Oid(id.oid())),
                ),
                ("phase", Datum::String(phase)),
                ("rows_written", maybe(load.table.and(Some(load.rows)))),
            ]);
        }
        table.add(&row);
    }
    Ok(())
}
