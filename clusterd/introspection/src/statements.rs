//! `pg_stat_statements`: the sums of all nodes' counters.

use super::node::number;
use super::sessions::{HIDDEN, may_see};
use planner::statement::rights::Authorizer;
use protocol::monitoring::{StatementKey, StatementReport};
use repr::error::Result;
use repr::{Datum, Notice, SqlError, SqlState};
use session::Attempt;
use session::monitoring::reports::reset_statements;
use std::collections::BTreeMap;
use system_catalog::environment::database_oid;
use system_catalog::table::Table;

pub(super) fn pg_stat_statements(attempt: &Attempt<'_>, table: &mut Table) -> Result<()> {
    let state = attempt.adapter.env().storage().view();
    let guard = Authorizer::of(state.catalog(), attempt.context.role())?;
    let mut sums: BTreeMap<StatementKey, StatementReport> = BTreeMap::new();
    for (_, of) in &attempt.reports().statements {
        sums.entry(of.key)
            .and_modify(|sum| add(sum, of))
            .or_insert_with(|| of.clone());
    }
    let ms = |ns: f64| Datum::from(ns / 1e6);
    for (key, sum) in &sums {
        let (id, query) = if may_see(&guard, Some(key.role)) {
            (Datum::Int64(key.query_id), sum.query.as_str())
        } else {
            (Datum::Null, HIDDEN)
        };
        let mean = sum.total_ns as f64 / sum.calls as f64;
        let variance = sum.squares / sum.calls as f64 - mean * mean;
        table.add(&[
            ("userid", Datum::Oid(key.role.0 as u32)),
            ("dbid", Datum::Oid(database_oid(key.database))),
            ("toplevel", Datum::TRUE),
            ("queryid", id),
            ("query", Datum::String(query)),
            ("calls", number(sum.calls)),
            ("rows", number(sum.rows)),
            ("total_exec_time", ms(sum.total_ns as f64)),
            ("min_exec_time", ms(sum.min_ns as f64)),
            ("max_exec_time", ms(sum.max_ns as f64)),
            ("mean_exec_time", ms(mean)),
            ("stddev_exec_time", ms(variance.max(0.0).sqrt())),
            ("wal_bytes", Datum::Numeric(0_i32.into())),
        ]);
    }
    Ok(())
}

fn add(sum: &mut StatementReport, other: &StatementReport) {
    let StatementReport {
        key: _,
        query: _,
        calls,
        rows,
        total_ns,
        min_ns,
        max_ns,
        squares,
    } = *other;
    sum.calls = sum.calls.saturating_add(calls);
    sum.rows = sum.rows.saturating_add(rows);
    sum.total_ns = sum.total_ns.saturating_add(total_ns);
    sum.min_ns = sum.min_ns.min(min_ns);
    sum.max_ns = sum.max_ns.max(max_ns);
    sum.squares += squares;
}

/// `pg_stat_statements_reset`.
pub async fn reset(attempt: &mut Attempt<'_>) -> Result<()> {
    let storage = attempt.adapter.env().storage();
    if !Authorizer::of(storage.view().catalog(), attempt.context.role())?.is_superuser() {
        let message = "permission denied for function pg_stat_statements_reset";
        return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message));
    }
    for node in reset_statements(attempt.adapter).await {
        let message = format!(
            "node {} does not answer, and may keep its statistics",
            node.0
        );
        attempt
            .messages
            .notice(Notice::warning(SqlState::WARNING, message));
    }
    Ok(())
}
