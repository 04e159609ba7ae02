//! EXPLAIN: plans as text, and EXPLAIN TIMESTAMP.

mod analyze;
mod maintained;
mod matching;
mod paths;

use catalog::ItemKind;
use executor::prepare::compile::{ViewDefinitions, plan_check};
use executor::{prepare, query};
use introspection::dataflows::CatalogNames;
use introspection::sources::source_line;
use maintained::DataflowObject;
use node::lead::{describe, frontiers_of};
use node::named;
use optimizer::optimize::{
    CatalogOracle, SelectExec, SelectPath, Zone, explain_optimized, explain_physical,
};
use plan::Finishing;
use planner::Plan;
use planner::plans::{
    ConflictPlan, DdlPlan, ExplainPlan, QueryPlan, SelectPlan, WithPlan, WritePlan,
};
use protocol::cluster::ClusterInfo;
use repr::error::Result;
use repr::{Datum, GlobalId, RelationDesc, Row, SqlError, SqlType, Timestamp};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::statement::compiled::Compiled;
use session::statement::output::{Output, RowSet};
use session::statement::params::Params;
use session::transaction::failure::Failure;
use session::transaction::{Transaction, TransactionBlock};
use std::fmt::Write;
use std::sync::Arc;
use syntax::ast::{ExplainFormat, ExplainStage};

const NO_ADVICE: &str = "-- No view is advised: one serves the query already, or none was found that matches and has large groups.\n";

pub(crate) async fn explain(
    attempt: &mut Attempt<'_>,
    explain: &ExplainPlan,
    sql: &str,
    params: &Params,
    point: &ReadPoint,
) -> Result<Output, Failure> {
    let text = match explain.stage {
        ExplainStage::Raw => match &explain.raw {
            Some(hir) => {
                let catalog = CatalogNames(point.state.catalog());
                planner::explain_hir::explain_hir(hir, &catalog)
            }
            None => {
                return Err(SqlError::unsupported(
                    "EXPLAIN RAW PLAN of this statement",
                    "EXPLAIN RAW PLAN of a query.",
                )
                .into());
            }
        },
        ExplainStage::Decorrelated | ExplainStage::Optimized | ExplainStage::Physical => {
            let text = || explain_statement(attempt, explain, point);
            let text = host::block_in_place(|| prepare::preparer(attempt).limited(text))??;
            text + &Box::pin(paths::estimated(attempt, explain, params, point)).await?
        }
        ExplainStage::Advice => {
            let Plan::Query(QueryPlan::Select(query)) = &*explain.target else {
                let hint = "EXPLAIN (ADVICE) takes a query that changes no rows.";
                return Err(SqlError::unsupported("advice for this statement", hint).into());
            };
            let search_path = attempt.context.path_setting().to_vec();
            let advice = query::advice::advise(attempt, query, (sql, &search_path), point);
            match &Box::pin(advice).await?[..] {
                [] => NO_ADVICE.to_owned(),
                advice => matching::advice_script(advice),
            }
        }
        ExplainStage::Timestamp => explain_timestamp(attempt, explain, params, point).await?,
        ExplainStage::Analyze(options) => {
            Box::pin(analyze::analyze(
                attempt,
                &explain.target,
                options,
                params,
                point,
            ))
            .await?
        }
    };
    let (text, ty) = match explain.format {
        ExplainFormat::Text => (text, SqlType::Text),
        ExplainFormat::Json => {
            let lines: Vec<&str> = text.lines().collect();
            let text = serde_json::json!([{ "Plan": lines }]).to_string();
            (text, SqlType::Json)
        }
    };
    let desc = RelationDesc::from_columns([("QUERY PLAN", repr::ColumnType::new(ty, false))]);
    let rows = text
        .lines()
        .map(|line| Row::pack_slice(&[Datum::String(line)]))
        .collect();
    Ok(Output::Rows(
        RowSet::new(Arc::new(desc), rows, "EXPLAIN").without_count(),
    ))
}

fn compiled_query(
    attempt: &Attempt<'_>,
    explain: &ExplainPlan,
    point: &ReadPoint,
) -> Result<Compiled> {
    let (compiled, _) = prepare::preparer(attempt).compile((*explain.target).clone(), point)?;
    Ok(compiled)
}

/// The plans of all queries of a statement.
fn explain_statement(
    attempt: &Attempt<'_>,
    explain: &ExplainPlan,
    point: &ReadPoint,
) -> Result<String> {
    if let Plan::Write(WritePlan::With(with)) = &*explain.target {
        return explain_with(attempt, explain, with, point);
    }
    let mut text = explain_plan(attempt, explain, point)?;
    if let Plan::Query(QueryPlan::Subscribe(plan)) = &*explain.target
        && explain.stage == ExplainStage::Optimized
    {
        text += &executor::subscribe::explain(attempt, plan, point)?;
    }
    if let Plan::Write(WritePlan::Insert(insert)) = &*explain.target
        && let Some(conflict) = &insert.on_conflict
    {
        text += &explain_conflict(attempt, explain, insert.table, conflict, point)?;
    }
    Ok(text)
}

fn explain_with(
    attempt: &Attempt<'_>,
    explain: &ExplainPlan,
    with: &WithPlan,
    point: &ReadPoint,
) -> Result<String> {
    let explain = |plan: &Plan| {
        let explain = ExplainPlan {
            target: Box::new(plan.clone()),
            raw: None,
            ..*explain
        };
        explain_statement(attempt, &explain, point)
    };
    let mut text = String::new();
    for part in with.before.iter().chain(&with.after) {
        let plan = indented(&explain(&part.plan)?);
        let _ = write!(text, "With {} as {}\n{plan}", part.name, part.returned);
    }
    Ok(text + &explain(&with.main)?)
}

fn explain_conflict(
    attempt: &Attempt<'_>,
    explain: &ExplainPlan,
    table: GlobalId,
    conflict: &ConflictPlan,
    point: &ReadPoint,
) -> Result<String> {
    let (state, _) = attempt.txn.snapshot().view(point);
    let keys = match state.catalog().item(table).map(|item| &item.kind) {
        Some(ItemKind::Table(table)) => table.keys.as_slice(),
        _ => &[],
    };
    let arbiters = conflict.arbiters.iter().filter_map(|key| keys.get(*key));
    let arbiters: Vec<_> = arbiters.map(|key| key.name.as_str()).collect();
    let head = format!("On conflict with {}", arbiters.join(", "));
    let Some(update) = &conflict.update else {
        return Ok(format!("{head}: do nothing\n"));
    };
    let update = SelectPlan {
        finishing: Finishing::trivial(update.rows.arity()),
        mir: update.rows.clone(),
        limit: None,
        offset: None,
        desc: RelationDesc::empty(),
        as_of: None,
        effects: vec![],
    };
    let explain = ExplainPlan {
        target: Box::new(Plan::Query(QueryPlan::Select(update))),
        raw: None,
        ..*explain
    };
    let plan = explain_plan(attempt, &explain, point)?;
    Ok(format!("{head}: update\n{}", indented(&plan)))
}

fn explain_plan(attempt: &Attempt<'_>, explain: &ExplainPlan, point: &ReadPoint) -> Result<String> {
    if explain.stage == ExplainStage::Decorrelated {
        let names = CatalogNames(point.state.catalog());
        let query = query_of(&explain.target);
        let query = query.ok_or_else(|| not_explained(&explain.target))?;
        return Ok(plan::explain::explain_mir(query, &names));
    }
    if let Some(maintained) = DataflowObject::of(&explain.target) {
        return maintained.explain(attempt, explain.stage, point);
    }
    let catalog = Arc::clone(point.state.catalog());
    let definitions = ViewDefinitions::for_role(attempt.context.role(), false);
    let built = attempt.adapter.clusters().built_indexes();
    let mut oracle = CatalogOracle::new(&catalog, &definitions);
    let check = plan_check(attempt.cancel);
    oracle.check = &check;
    let names = CatalogNames(&catalog);
    let cluster = attempt
        .context
        .with_view(&catalog, |view| view.cluster(None).map(|c| c.id))?;
    if explain.stage == ExplainStage::Optimized
        && let Some(mir) = query_of(&explain.target)
    {
        let finishing = match &*explain.target {
            Plan::Query(QueryPlan::Select(select)) => Some(&select.finishing),
            _ => None,
        };
        oracle.built = finishing.is_some().then_some(&built.indexes);
        let maintained = match &*explain.target {
            Plan::Query(QueryPlan::Subscribe(_)) => Some(Zone::Session),
            _ => None,
        };
        return explain_optimized(mir.clone(), finishing, maintained, &oracle, cluster, &names);
    }
    let compiled = compiled_query(attempt, explain, point)?;
    let exec = match &compiled {
        Compiled::Select(select) => &select.exec,
        Compiled::Dml(dml) => &dml.exec,
        Compiled::With(_) | Compiled::Plan(_) => return Err(not_explained(&explain.target)),
    };
    Ok(explain_physical(exec, &names))
}

async fn explain_timestamp(
    attempt: &Attempt<'_>,
    explain: &ExplainPlan,
    params: &Params,
    point: &ReadPoint,
) -> Result<String> {
    let compiled = compiled_query(attempt, explain, point)?;
    let Compiled::Select(select) = &compiled else {
        return Err(not_explained(&explain.target));
    };
    let env = attempt.adapter.env();
    let mut text = String::new();
    let (ts, mode) = match &select.as_of {
        Some(as_of) => (
            query::as_of_timestamp(attempt.adapter, attempt.context, as_of, params, point).await?,
            "AS OF",
        ),
        None => (point.ts, how_determined(point, attempt.txn)),
    };
    let _ = writeln!(text, "                query timestamp: {ts}");
    let _ = writeln!(text, "         how it was determined: {mode}");
    let _ = writeln!(
        text,
        "                      gateway: node {}, incarnation {}",
        attempt.adapter.gateway().node.0,
        attempt.adapter.gateway().incarnation
    );
    let _ = writeln!(
        text,
        "                   ENV leader: node {}, term {}, applied index {}",
        env.leader().map_or(0, |n| n.0),
        env.term(),
        point.state.applied()
    );
    let _ = writeln!(
        text,
        "              catalog version: {}",
        point.state.catalog().version
    );
    let cluster = match &select.exec.path {
        SelectPath::Dataflow { cluster, .. } => Some(*cluster),
        _ => select
            .exec
            .arrangements()
            .first()
            .map(|(_, cluster)| *cluster),
    };
    let info = match cluster {
        Some(cluster) => attempt.adapter.clusters().info(cluster).await,
        None => None,
    };
    explain_inputs(&select.exec, point, info.as_ref(), &mut text);
    let items = point.state.catalog().items.values();
    let is_read = |item: &&std::sync::Arc<catalog::Item>| {
        item.shard()
            .is_some_and(|shard| select.exec.shards.contains(&shard))
    };
    for table in items.filter(is_read) {
        if let Some(line) = source_line(attempt.adapter, &point.state, table) {
            let _ = writeln!(text, "                       upstream: {line}");
        }
    }
    Ok(text)
}

fn how_determined(point: &ReadPoint, txn: &Transaction) -> &'static str {
    match (!point.is_confirmed(), txn.status().block()) {
        (true, TransactionBlock::Auto) => "newest local state, no read point",
        (false, TransactionBlock::Auto) => "read point: ReadIndex at ENV's leader",
        (true, TransactionBlock::Implicit | TransactionBlock::Explicit) => {
            "newest local state at the transaction's first read, no read point"
        }
        (false, TransactionBlock::Implicit | TransactionBlock::Explicit) => {
            "the transaction's read point: ReadIndex at ENV's leader at its first read"
        }
    }
}

fn explain_inputs(
    exec: &SelectExec,
    point: &ReadPoint,
    info: Option<&ClusterInfo>,
    text: &mut String,
) {
    let catalog = point.state.catalog();
    let export_line = |id| {
        let dataflow = catalog.dataflow_of(id);
        let (since, upper) = info.map_or((None, None), |info| frontiers_of(info, dataflow));
        collection_line(&named::item(catalog, id), since, upper)
    };
    let served = match &exec.path {
        SelectPath::Constant { .. } => "constant".to_owned(),
        SelectPath::Lookup { .. } => "key lookup in the gateway's storage".to_owned(),
        SelectPath::Batch { .. } | SelectPath::Peek { .. } => match &exec.arrangements()[..] {
            [] => "the gateway's storage".to_owned(),
            all @ [(_, cluster), ..] => {
                for (export, _) in all {
                    let _ = writeln!(text, "{}", export_line(*export));
                }
                let exports = all.iter().map(|(export, _)| named::item(catalog, *export));
                let exports = Vec::from_iter(exports).join(", ");
                format!("peek of {exports}; {}", describe(catalog, *cluster, info))
            }
        },
        SelectPath::Dataflow {
            cluster, dataflow, ..
        } => {
            for import in dataflow.indexes.keys() {
                let _ = writeln!(text, "{}", export_line(*import));
            }
            format!("temporary dataflow; {}", describe(catalog, *cluster, info))
        }
    };
    let _ = writeln!(text, "                    served by: {served}");
    for shard in &exec.shards {
        let table = named::shard(catalog, *shard);
        let since = point.state.since(*shard);
        let _ = writeln!(
            text,
            "{}",
            collection_line(&table, since, Some(point.state.upper()))
        );
    }
}

fn collection_line(name: &str, since: Option<Timestamp>, upper: Option<Timestamp>) -> String {
    let show = |t: Option<Timestamp>| t.map_or_else(|| "unknown".to_owned(), |t| t.to_string());
    format!("{name:>29}: since {}, upper {}", show(since), show(upper))
}

fn query_of(plan: &Plan) -> Option<&plan::Mir> {
    match plan {
        Plan::Query(QueryPlan::Select(select)) => Some(&select.mir),
        Plan::Write(WritePlan::Insert(p)) => Some(&p.rows),
        Plan::Write(WritePlan::Update(p)) => Some(&p.rows),
        Plan::Write(WritePlan::Delete(p)) => Some(&p.rows),
        Plan::Write(WritePlan::Merge(p)) => Some(&p.rows),
        Plan::Ddl(DdlPlan::CreateMaterializedView(p)) => Some(&p.mir),
        Plan::Query(QueryPlan::Subscribe(p)) => Some(&p.mir),
        _ => None,
    }
}

fn indented(text: &str) -> String {
    text.lines().map(|line| format!("  {line}\n")).collect()
}

fn not_explained(plan: &Plan) -> SqlError {
    let _ = plan;
    SqlError::unsupported(
        "EXPLAIN of this statement",
        "EXPLAIN a query, INSERT, UPDATE, DELETE, a view or an index.",
    )
}
