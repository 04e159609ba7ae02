//! EXPLAIN ANALYZE: the physical plan with the figures of its operators.

use super::maintained::{DataflowObject, physical};
use super::not_explained;
use catalog::{Catalog, Item};
use executor::prepare::compile_part;
use executor::query;
use introspection::dataflows::{CatalogNames, stored_dataflow};
use node::named;
use optimizer::optimize::{Notes, SelectPath, explain_annotated};
use planner::Plan;
use protocol::monitoring::{MonitorCall, ViewStorageReport};
use protocol::operators::OperatorFigures;
use repr::error::Result;
use repr::{Feature, ReplicaId, SqlError, Timestamp};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::monitoring::reports::collect;
use session::statement::compiled::Compiled;
use session::statement::params::Params;
use session::transaction::failure::Failure;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::sync::Arc;
use syntax::ast::AnalyzeOptions;

const NO_FIGURES: &str = "No replica has reported figures.\n";

pub(super) async fn analyze(
    attempt: &mut Attempt<'_>,
    target: &Plan,
    options: AnalyzeOptions,
    params: &Params,
    point: &ReadPoint,
) -> Result<String, Failure> {
    let catalog = Arc::clone(attempt.txn.snapshot().view(point).0.catalog());
    if let Some(maintained) = DataflowObject::of(target) {
        return Ok(of_object(attempt, &catalog, maintained.item(), options).await?);
    }
    let Compiled::Select(select) = compile_part(attempt, target.clone(), point)? else {
        return Err(not_explained(target).into());
    };
    let analysis = query::analyze::analyze(attempt, &select, params, point, options.timing).await?;
    let time_ns = analysis.time.as_nanos() as u64;
    let finishing = OperatorFigures {
        rows: Some(analysis.rows),
        busy_ns: time_ns.saturating_sub(analysis.path.busy_ns),
        ..OperatorFigures::default()
    };
    let figures = operator_notes(&analysis.workers, options);
    let operator = |operator| match analysis.spilled_by_operator.get(&operator) {
        None | Some(0) => figures(operator),
        Some(bytes) => format!("{} (spilled={})", figures(operator), kilobytes(*bytes)),
    };
    let notes = Notes {
        finishing: &note(&[finishing], options),
        path: &note(&[analysis.path], options),
        operator: &operator,
    };
    let mut text = explain_annotated(&analysis.exec, &CatalogNames(&catalog), &notes);
    text += &super::paths::lines(&catalog, &analysis.reads);
    text += &super::matching::answered_by(&catalog, &select, &analysis.exec);
    match analysis.replica {
        Some(replica) => text += &summary(&catalog, replica, &analysis.workers, options),
        None if matches!(analysis.exec.path, SelectPath::Dataflow { .. }) => text += NO_FIGURES,
        None => {}
    }
    if analysis.spilled_bytes > 0 {
        let _ = writeln!(text, "Spilled: {}", kilobytes(analysis.spilled_bytes));
    }
    if options.summary {
        let _ = writeln!(text, "Execution Time: {}", milliseconds(time_ns));
    }
    Ok(text)
}

/// Reports the work that the dataflow of a materialized view or an index has done so far.
async fn of_object(
    attempt: &mut Attempt<'_>,
    catalog: &Catalog,
    item: &Item,
    options: AnalyzeOptions,
) -> Result<String> {
    let (Some(plan), Some(dataflow)) = (item.plan(), stored_dataflow(item)) else {
        let message = format!("the plan of \"{}\" cannot be read", item.name);
        return Err(SqlError::internal(message));
    };
    let (clusters, id) = (attempt.adapter.clusters(), catalog.dataflow_of(item.id));
    // A dataflow of this transaction starts at COMMIT, and so may its CLUSTER.
    let measured = if attempt
        .txn
        .catalog_changes()
        .unreadable()
        .contains(&item.id)
    {
        None
    } else {
        clusters.measure(plan.cluster, id, plan.hash).await?
    };
    let Some((replica, report)) = measured else {
        return Ok(physical(catalog, &dataflow, &|_| String::new()) + NO_FIGURES);
    };
    let mut text = physical(
        catalog,
        &dataflow,
        &operator_notes(&report.workers, options),
    );
    if !report.hydrated {
        text += "It is still being built.\n";
    }
    text += &summary(catalog, replica, &report.workers, options);
    if options.summary && catalog.level.has(Feature::Checkpoints) {
        let all = collect::<ViewStorageReport>(attempt.adapter, MonitorCall::ViewStorage).await;
        let own = all
            .iter()
            .map(|(_, of)| of)
            .filter(|of| (of.replica, of.dataflow) == (replica, id));
        text += &storage(
            &Vec::from_iter(own),
            attempt.adapter.env().storage().view().last_ts(),
        );
    }
    Ok(text)
}

/// The lines about the files of a dataflow, from the reports of the processes of one replica.
fn storage(processes: &[&ViewStorageReport], now: Timestamp) -> String {
    let Some(first) = processes.first() else {
        return String::new();
    };
    let disk = kilobytes(processes.iter().map(|of| of.disk_bytes).sum());
    let age = |time| format!("{:.1} s old", now.saturating_sub(time) as f64 / 1e6);
    let checkpoint = first.checkpoint.map_or("none".to_owned(), age);
    let mut text = format!(
        "Storage: disk={disk} checkpoint={checkpoint} resumed={}\n",
        first.resumed
    );
    for reason in BTreeSet::from_iter(processes.iter().flat_map(|of| &of.rebuild_reason)) {
        let _ = writeln!(text, "Rebuilt because {reason}");
    }
    text
}

fn operator_notes(
    workers: &[Vec<OperatorFigures>],
    options: AnalyzeOptions,
) -> impl Fn(usize) -> String + use<> {
    let mut operators: BTreeMap<usize, Vec<OperatorFigures>> = BTreeMap::new();
    for figures in workers.iter().flatten() {
        let of_workers = operators.entry(figures.operator as usize).or_default();
        of_workers.push(*figures);
    }
    move |operator| {
        operators
            .get(&operator)
            .map_or(String::new(), |of| note(of, options))
    }
}

/// The line with the totals of a dataflow.
fn summary(
    catalog: &Catalog,
    replica: ReplicaId,
    workers: &[Vec<OperatorFigures>],
    options: AnalyzeOptions,
) -> String {
    if !options.summary {
        return String::new();
    }
    let totals = workers.iter().map(|operators| OperatorFigures {
        busy_ns: sum(operators, |of| of.busy_ns),
        bytes: sum(operators, |of| of.bytes),
        ..OperatorFigures::default()
    });
    let totals = note(&totals.collect::<Vec<_>>(), options);
    let replica = named::replica(catalog, replica);
    format!("Replica {replica} workers={}{totals}\n", workers.len())
}

/// The figures of one operator, added up over the workers. The skew of a figure is its greatest
/// value on a worker divided by its average.
fn note(workers: &[OperatorFigures], options: AnalyzeOptions) -> String {
    let (mut totals, mut skews) = (vec![], vec![]);
    let mut add = |name: &str, value: fn(&OperatorFigures) -> u64, text: fn(u64) -> String| {
        let (total, most) = (sum(workers, value), workers.iter().map(value).max());
        totals.push(format!("{name}={}", text(total)));
        if workers.len() > 1 && total > 0 {
            let skew = most.unwrap_or(0) as f64 * workers.len() as f64 / total as f64;
            skews.push(format!("{name}={skew:.2}"));
        }
    };
    if workers.iter().any(|of| of.rows.is_some()) {
        add("rows", |of| of.rows.unwrap_or(0), |rows| rows.to_string());
    }
    if workers.iter().any(|of| of.arranged_rows > 0) {
        add("arranged", |of| of.arranged_rows, |rows| rows.to_string());
    }
    if options.timing {
        add("time", |of| of.busy_ns, milliseconds);
    }
    if workers.iter().any(|of| of.bytes > 0) {
        add("memory", |of| of.bytes, kilobytes);
    }
    let mut note = String::new();
    for (head, figures) in [("", totals), ("skew ", skews)] {
        if !figures.is_empty() {
            let _ = write!(note, " ({head}{})", figures.join(" "));
        }
    }
    note
}

fn sum(figures: &[OperatorFigures], value: fn(&OperatorFigures) -> u64) -> u64 {
    figures.iter().map(value).fold(0, u64::saturating_add)
}

fn kilobytes(bytes: u64) -> String {
    format!("{} kB", bytes.div_ceil(1024))
}

fn milliseconds(ns: u64) -> String {
    format!("{:.3} ms", ns as f64 / 1e6)
}
