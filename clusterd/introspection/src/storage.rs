//! Where the rows of tables and views are. Flushes, merges and copies are not part of a transaction's
//! snapshot, so all of this is the latest.
//!
//! Every role reads these relations. They must not show the keys of parts, which are users' data.

use super::node::{maybe, number, numbers, served_objects};
use catalog::Item;
use catalog::{Catalog, Subject};
use node::env::Env;
use node::maintenance::status;
use parts::PartId;
use planner::statement::ddl::ttl::ttl_options;
use planner::statement::rights::Authorizer;
use repr::{Datum, RowArena};
use session::Attempt;
use session::monitoring::reports::Reports;
use state::{NodeStatus, State};
use std::collections::BTreeMap;
use system_catalog::table::Table;
use table_engine::shard::TreeKey;

pub(super) fn tables(env: &Env, table: &mut Table) {
    let state = env.storage().view();
    for (shard, of) in status::of_tables(env, &state) {
        let Some(id) = state.catalog().items.owner_of(shard) else {
            continue;
        };
        table.add(&[
            ("object_id", Datum::String(&id.to_string())),
            ("tail_bytes", number(of.tail_bytes)),
            ("disk_bytes", number(of.disk_bytes)),
            ("trees", number(of.trees)),
            ("runs", number(of.runs)),
            ("parts", number(of.parts)),
            ("min_copies", maybe(of.min_copies)),
            ("under_replicated_parts", number(of.under_replicated_parts)),
            ("pending_merge_bytes", number(of.pending_merge_bytes)),
            ("pending_trees", number(of.pending_trees)),
        ]);
    }
}

pub(super) fn views(env: &Env, reports: &Reports, table: &mut Table) {
    let state = env.storage().view();
    let objects = served_objects(state.catalog());
    for (node, of) in &reports.view_storage {
        let Some(object) = objects.get(&of.dataflow) else {
            continue;
        };
        let age = of
            .checkpoint
            .map(|time| state.last_ts().saturating_sub(time) as f64 / 1e6);
        table.add(&[
            ("object_id", Datum::String(&object.to_string())),
            ("replica_id", number(of.replica.0)),
            ("node_id", number(node.0)),
            ("memory_bytes", number(of.memory_bytes)),
            ("disk_bytes", number(of.disk_bytes)),
            (
                "checkpoint_age_seconds",
                age.map_or(Datum::Null, Datum::from),
            ),
            ("resumed", Datum::Bool(of.resumed)),
            (
                "rebuild_reason",
                of.rebuild_reason
                    .as_deref()
                    .map_or(Datum::Null, Datum::String),
            ),
        ]);
    }
}

pub(super) fn nodes(reports: &Reports, table: &mut Table) {
    for (node, of) in &reports.storage {
        table.add(&[
            ("node_id", number(node.0)),
            ("parts", number(of.parts)),
            ("part_bytes", number(of.part_bytes)),
            ("damaged_parts", number(of.damaged.len() as u64)),
            ("cache_bytes", number(of.cache_bytes)),
            ("cache_limit_bytes", number(of.cache_limit_bytes)),
            ("cache_hits", number(of.cache_hits)),
            ("disk_reads", number(of.disk_reads)),
            ("remote_reads", number(of.remote_reads)),
        ]);
    }
}

pub(super) fn parts(env: &Env, reports: &Reports, table: &mut Table) {
    let state = env.storage().view();
    let positions = positions(&state);
    let mut damaged: BTreeMap<PartId, Vec<u64>> = BTreeMap::new();
    for (node, of) in &reports.storage {
        for id in &of.damaged {
            damaged.entry(*id).or_default().push(node.0);
        }
    }
    for (id, listed) in state.parts() {
        let (position, arena) = (positions.get(id), RowArena::new());
        let owner = state
            .catalog()
            .items
            .owner_of(listed.shard)
            .map(|id| id.to_string());
        let sorted_by = position.and_then(|at| at.sorted_by.as_deref());
        let holders = listed
            .holders
            .iter()
            .filter_map(|id| state.members().nodes().get(id));
        let holders = holders.filter(|node| node.status != NodeStatus::Removed);
        table.add(&[
            ("id", Datum::String(&id.to_string())),
            (
                "object_id",
                owner.as_deref().map_or(Datum::Null, Datum::String),
            ),
            ("tree", maybe(position.map(|at| at.tree))),
            ("sorted_by", sorted_by.map_or(Datum::Null, Datum::String)),
            ("run", maybe(position.map(|at| at.run))),
            ("bytes", number(listed.part.bytes)),
            ("entries", number(listed.part.stats.entries)),
            ("copies", number(status::live_copies(env, &state, listed))),
            ("node_ids", numbers(holders.map(|node| node.id.0), &arena)),
            (
                "damaged_node_ids",
                numbers(damaged.remove(id).into_iter().flatten(), &arena),
            ),
        ]);
    }
}

/// Where a part is in its table. One from before a TRUNCATE has none.
#[derive(Clone)]
struct PartPosition {
    tree: u64,
    sorted_by: Option<String>,
    run: u64,
}

fn positions(state: &State) -> BTreeMap<PartId, PartPosition> {
    let mut positions = BTreeMap::new();
    for item in state.catalog().items.values() {
        let Some(shard) = item.shard().and_then(|id| state.shard(id)) else {
            continue;
        };
        for (tree, tree_number) in shard.forest().trees.iter().zip(0..) {
            for (run, run_number) in tree.runs.iter().zip(0..) {
                let position = PartPosition {
                    tree: tree_number,
                    sorted_by: column_names(item, &tree.key),
                    run: run_number,
                };
                positions.extend(run.parts().map(|part| (part.id, position.clone())));
            }
        }
    }
    positions
}

fn column_names(item: &Item, key: &TreeKey) -> Option<String> {
    let columns = item.columns()?;
    let name = |at: usize| match columns.get(at) {
        Some(column) if !column.is_dropped() => column.name.as_str(),
        _ => "?column?",
    };
    let names: Vec<_> = key.columns().into_iter().map(name).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

/// `mz_expiry_statuses`: the relations with a TTL that the role owns in its database.
pub(super) fn expiry(attempt: &Attempt<'_>, catalog: &Catalog, table: &mut Table) {
    let (guard, here) = (
        Authorizer::of(catalog, attempt.context.role()),
        catalog.database_by_name(&attempt.context.database),
    );
    for item in catalog.rules.iter().filter_map(|(id, _)| catalog.item(id)) {
        let options = ttl_options(catalog, item);
        if options.is_empty()
            || catalog
                .schemas
                .get(&item.schema)
                .map(|schema| schema.database)
                != here.map(|database| database.id)
            || !guard
                .as_ref()
                .is_ok_and(|guard| guard.check_owner(Subject::Item(item.id)).is_ok())
        {
            continue;
        }
        let reports = attempt.reports().expiry.iter().map(|(_, report)| report);
        let (id, report) = (
            item.id.to_string(),
            reports
                .filter(|report| report.table == item.id)
                .max_by_key(|report| report.checked_at),
        );
        let mut row = vec![
            ("id", Datum::String(&id)),
            ("name", Datum::String(&item.name)),
            (
                "rows_deleted",
                number(report.map_or(0, |report| report.rows_deleted)),
            ),
            (
                "checked_at",
                report
                    .and_then(|report| report.checked_at)
                    .map_or(Datum::Null, Datum::TimestampTz),
            ),
            (
                "error",
                report
                    .and_then(|report| report.error.as_deref())
                    .map_or(Datum::Null, Datum::String),
            ),
        ];
        row.extend(
            options
                .iter()
                .map(|(name, value)| (*name, Datum::String(value))),
        );
        table.add(&row);
    }
}
