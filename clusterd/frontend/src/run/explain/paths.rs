//! The lines of EXPLAIN that say how each table and view is read.

use super::compiled_query;
use catalog::Catalog;
use executor::prepare;
use executor::query::paths::{ReadMethod, ReadPath, estimated_paths};
use introspection::dataflows::CatalogNames;
use plan::explain::Names;
use planner::Plan;
use planner::plans::{ExplainPlan, QueryPlan, WritePlan};
use planner::statement::rights::Authorizer;
use repr::error::Result;
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::statement::compiled::Compiled;
use session::statement::params::Params;
use syntax::ast::ExplainStage;

/// The paths that a query, or the search of a write, would take now.
pub(super) async fn estimated(
    attempt: &mut Attempt<'_>,
    explain: &ExplainPlan,
    params: &Params,
    point: &ReadPoint,
) -> Result<String> {
    let runs_once = matches!(
        &*explain.target,
        Plan::Query(QueryPlan::Select(_))
            | Plan::Write(WritePlan::Insert(_) | WritePlan::Update(_) | WritePlan::Delete(_))
    );
    if !runs_once || explain.stage == ExplainStage::Decorrelated {
        return Ok(String::new());
    }
    let compile = || compiled_query(attempt, explain, point);
    let compiled = host::block_in_place(|| prepare::preparer(attempt).limited(compile))??;
    let Some(exec) = compiled.exec() else {
        return Ok(String::new());
    };
    let catalog = attempt.txn.snapshot().view(point).0.catalog();
    let views = match &compiled {
        Compiled::Select(select) => super::matching::lines(attempt, select, params, point),
        Compiled::Dml(_) | Compiled::With(_) | Compiled::Plan(_) => String::new(),
    };
    let mut paths = estimated_paths(attempt, exec, params, point).await?;
    // Estimates count the rows that policies and barriers hide.
    let has_barrier = exec
        .depends_on
        .iter()
        .any(|id| catalog.security_of(*id).is_barrier);
    if has_barrier
        || Authorizer::of(catalog, attempt.context.role())?.is_restricted(explain.target.reads())
    {
        // The choice among indexes reveals the estimates, too.
        if !Authorizer::of(catalog, attempt.context.session_role())?.is_superuser() {
            return Ok(views);
        }
        paths.iter_mut().for_each(|path| path.estimate = None);
    }
    Ok(lines(catalog, &paths) + &views)
}

pub(super) fn lines(catalog: &Catalog, paths: &[ReadPath]) -> String {
    let line = |path: &ReadPath| {
        let relation = CatalogNames(catalog).object(path.relation);
        let relation = relation.unwrap_or_else(|| path.relation.to_string());
        let by = |index: &Option<String>| index.as_deref().unwrap_or("its own key").to_owned();
        let method = match &path.method {
            ReadMethod::Scan => format!("Scan {relation}"),
            ReadMethod::Index(index) => format!("Search {relation} by {}", by(index)),
            ReadMethod::RemoteIndex(index) => format!("Fetch {relation} by {}", by(index)),
        };
        let estimate = path.estimate.map(|rows| format!("estimate={rows}"));
        let rows = path.rows.map(|rows| format!("read={rows}"));
        match Vec::from_iter(estimate.into_iter().chain(rows)).join(" ") {
            figures if figures.is_empty() => format!("{method}\n"),
            figures => format!("{method} ({figures})\n"),
        }
    };
    paths.iter().map(line).collect()
}
