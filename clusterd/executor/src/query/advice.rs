//! Advice on views: those proposals of the planner that the matcher accepts, and whose groups are large.

use super::rows_of_part;
use crate::prepare::compile::{ViewDefinitions, plan_check};
use crate::prepare::preparer;
use host::BoxFuture;
use introspection::dataflows::cost_descriptions;
use optimizer::matching::{Description, Guard, guards_of_match};
use optimizer::optimize::{CatalogOracle, ExportSpec, OptimizerCatalog, optimize_dataflow};
use planner::plans::{QueryPlan, SelectPlan};
use planner::statement::advice::{Proposal, proposals};
use planner::statement::rights::Authorizer;
use planner::{ParamTypes, Plan, SessionView};
use protocol::monitoring::{CostlyQuery, MonitorCall, QueryExample, StatementKey};
use repr::error::Result;
use repr::{Datum, GlobalId};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::monitoring::reports::{Advice, collect};
use session::monitoring::statements::COSTLY_QUERIES;
use session::statement::compiled::Compiled;
use session::statement::values::{StatementValues, with_values};
use session::transaction::failure::Failure;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A view with smaller groups costs about as much to read as its tables.
const ROWS_PER_GROUP_MIN: f64 = 10.0;
const SAMPLED_ROWS: u64 = 100_000;

/// A proposal that could be created, and that would answer the query.
struct Accepted {
    proposal: Proposal,
    notices: Vec<String>,
    /// The rows of its largest table.
    table_rows: u64,
}

/// The views that would serve a query, which was planned from `sql` with `search_path`.
pub async fn advise(
    attempt: &mut Attempt<'_>,
    query: &SelectPlan,
    (sql, search_path): (&str, &[String]),
    point: &ReadPoint,
) -> Result<Vec<Advice>, Failure> {
    let accepted = host::block_in_place(|| accepted(attempt, query, (sql, search_path), point))?;
    let mut advice: Vec<Advice> = vec![];
    for of_select in accepted {
        for view in of_select {
            let rows_per_group = rows_per_group(attempt, &view, point).await?;
            let create_sql = view.proposal.create_sql;
            if rows_per_group >= ROWS_PER_GROUP_MIN {
                // Two views for the same keys would have one name. The next advice has the second.
                let head = |sql: &str| sql.lines().next().map(str::to_owned);
                let is_new = advice
                    .iter()
                    .all(|of| head(&of.create_sql) != head(&create_sql));
                advice.extend(is_new.then_some(Advice {
                    create_sql,
                    rows_per_group,
                    notices: view.notices,
                }));
                break;
            }
        }
    }
    Ok(advice)
}

/// For each SELECT of the query, its accepted proposals.
fn accepted(
    attempt: &Attempt<'_>,
    query: &SelectPlan,
    (sql, search_path): (&str, &[String]),
    point: &ReadPoint,
) -> Result<Vec<Vec<Accepted>>> {
    if !query.effects.is_empty() || query.as_of.is_some() {
        return Ok(vec![]);
    }
    let plan = Plan::Query(QueryPlan::Select(query.clone()));
    let (Compiled::Select(compiled), _) = preparer(attempt).compile(plan, point)? else {
        return Ok(vec![]);
    };
    let may_hold = |guards: &[Guard]| guards.iter().all(|of| of.may_hold(&attempt.context.eval));
    let mut plans = compiled.view_plans.plans.iter().map(|plan| &plan.matched);
    // A proposal is of use only for the aggregations that are left.
    let served = plans.find(|plan| plan.is_grouped && may_hold(&plan.guards));
    let query = served.map_or(&query.mir, |plan| &plan.rewritten);
    let catalog = attempt.txn.snapshot().view(point).0.catalog();
    let check = |values: &StatementValues<'_>| {
        let session = SessionView {
            search_path,
            ..*values.view
        };
        let (mut query, cluster) = (query.clone(), session.cluster(None)?.id);
        values.put_into(&mut query);
        let (of_query, of_view) = (
            ViewDefinitions::of(values, false),
            ViewDefinitions::maintained(false),
        );
        let (check, id) = (plan_check(attempt.cancel), GlobalId(catalog.next_id));
        let shard_rows = |shard| point.state.shard(shard).map_or(0, |shard| shard.rows());
        let [of_query, of_view] = [&of_query, &of_view].map(|definitions| {
            let mut oracle = CatalogOracle::new(catalog, definitions);
            (oracle.check, oracle.shard_rows) = (&check, &shard_rows);
            oracle
        });
        let accept = |proposal: Proposal| {
            let definition = || proposal.definition.clone();
            let view = Description::new(id, definition(), &of_view, cluster).ok()?;
            let guards = guards_of_match(query.clone(), view, &of_query, cluster).ok()??;
            may_hold(&guards).then_some(())?;
            // This also shows that the sample calls only functions without effects.
            let export = ExportSpec::MaterializedView {
                id,
                types: proposal.definition.types(),
                preferred_key: None,
            };
            let maintained = optimize_dataflow("advice", definition(), &export, &of_view, cluster);
            let tables = proposal.definition.depends_on().into_iter();
            Some(Accepted {
                notices: cost_descriptions(catalog, &maintained.ok()?.dataflow),
                table_rows: tables.map(|table| of_view.rows(table)).max()?,
                proposal,
            })
        };
        let proposals = proposals(&session, sql, SAMPLED_ROWS).into_iter();
        Ok(Vec::from_iter(
            proposals.map(|of| of.into_iter().filter_map(&accept).collect()),
        ))
    };
    let (accepted, _) = preparer(attempt).limited(|| with_values(attempt, catalog, check))?;
    attempt.cancel.check()?;
    accepted
}

/// Estimates the size of a view's groups from the first rows of its input.
async fn rows_per_group(
    attempt: &mut Attempt<'_>,
    view: &Accepted,
    point: &ReadPoint,
) -> Result<f64, Failure> {
    let sample = rows_of_part(attempt, view.proposal.sample.mir.clone(), point).await;
    // The view would hold the same error.
    let Some(row) = sample.ok().and_then(|mut rows| rows.pop()) else {
        attempt.cancel.check()?;
        return Ok(0.0);
    };
    let counts = view
        .proposal
        .sample
        .finishing
        .project
        .iter()
        .map(|at| row.iter().nth(*at));
    let [
        Some(Datum::Int64(rows)),
        Some(Datum::Int64(groups)),
        Some(Datum::Int64(singles)),
    ] = Vec::from_iter(counts)[..]
    else {
        return Ok(0.0);
    };
    let (rows, groups, singles) = (rows as f64, groups as f64, singles as f64);
    // Without groups of one row, the rows may be sorted by the keys, and later groups are new ones.
    if rows < SAMPLED_ROWS as f64 || singles * 100.0 < groups {
        return Ok(rows / groups);
    }
    // The estimator of Haas and Stokes: each group that the sample has once stands for many.
    let all = rows.max(view.table_rows as f64);
    Ok(all * (rows - singles + singles * rows / all) / (rows * groups))
}

/// The rows of `mz_view_advice`: advice for the costliest queries of all nodes that the role may see.
pub(super) fn for_costly_queries<'a>(
    attempt: &'a mut Attempt<'_>,
    point: &'a ReadPoint,
) -> BoxFuture<'a, Result<Vec<(StatementKey, Advice)>, Failure>> {
    Box::pin(async move {
        let catalog = Arc::clone(attempt.txn.snapshot().view(point).0.catalog());
        let database = catalog.database_by_name(&attempt.context.database);
        let mut queries: BTreeMap<StatementKey, CostlyQuery> = BTreeMap::new();
        for (_, query) in collect::<CostlyQuery>(attempt.adapter, MonitorCall::CostlyQueries).await
        {
            let known = queries.entry(query.key);
            (known.and_modify(|known| known.total_ns += query.total_ns)).or_insert(query);
        }
        let guard = Authorizer::of(&catalog, attempt.context.role())?;
        // The other sessions of a role with claims belong to other users.
        queries.retain(|key, _| {
            Some(key.database) == database.map(|of| of.id)
                && guard.has(key.role)
                && !attempt.context.settings.has_claims()
        });
        let mut queries = Vec::from_iter(queries.into_values());
        queries.sort_by_key(|query| std::cmp::Reverse(query.total_ns));
        let mut all = vec![];
        for CostlyQuery { key, example, .. } in queries.into_iter().take(COSTLY_QUERIES) {
            let Some(query) = host::block_in_place(|| plan_example(attempt, &example, point))
            else {
                continue;
            };
            let text = (example.text.as_str(), &example.search_path[..]);
            let advice = advise(attempt, &query, text, point).await;
            attempt.cancel.check()?;
            all.extend(advice.into_iter().flatten().map(|advice| (key, advice)));
        }
        Ok(all)
    })
}

/// Plans another session's query with this session's privileges.
fn plan_example(
    attempt: &Attempt<'_>,
    example: &QueryExample,
    point: &ReadPoint,
) -> Option<SelectPlan> {
    let catalog = attempt.txn.snapshot().view(point).0.catalog();
    let plan = |own: &SessionView<'_>| {
        let session = SessionView {
            search_path: &example.search_path,
            temporary: None,
            ..*own
        };
        let parsed = syntax::parse::parse(&example.text).ok()?.pop()?;
        let mut params = ParamTypes::new(example.declared.clone());
        planner::plan_statement(&session, &parsed.statement, &parsed.clauses, &mut params).ok()
    };
    match preparer(attempt).limited(|| attempt.context.with_view(catalog, plan)) {
        Ok(Some(Plan::Query(QueryPlan::Select(query)))) => Some(query),
        _ => None,
    }
}
