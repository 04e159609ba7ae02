//! The lines of EXPLAIN about views: those that can answer a query, and those that could be created.

use super::indented;
use catalog::{Catalog, ItemKind};
use executor::query::view_plan::fitting;
use introspection::dataflows::CatalogNames;
use optimizer::matching::Guard;
use optimizer::optimize::{SelectExec, explain_physical};
use plan::explain::Names;
use repr::GlobalId;
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::monitoring::reports::Advice;
use session::statement::compiled::CompiledSelect;
use session::statement::params::Params;
use session::statement::view_plans::{ViewMatching, ViewPlan};
use std::fmt::Write;

/// The reasons against further views are left out.
const MISMATCHES_MAX: usize = 8;

/// The plan over views that the query would try, or the reasons why it has none.
pub(super) fn lines(
    attempt: &Attempt<'_>,
    select: &CompiledSelect,
    params: &Params,
    point: &ReadPoint,
) -> String {
    let catalog = attempt.txn.snapshot().view(point).0.catalog();
    if let Some(plan) = fitting(attempt, select, params, point) {
        let text = explain_physical(&plan.matched.exec, &CatalogNames(catalog));
        return headline(catalog, plan) + &indented(&text);
    }
    let mut reasons = vec![];
    let plans = select.view_plans.plans.iter();
    for plan in plans.filter(|plan| !plan.matched.views.is_empty()) {
        let mut guards = plan.matched.guards.iter();
        let reason = match guards.find(|guard| !guard.holds(params, &attempt.context.eval)) {
            Some(Guard::SameValue { .. }) => "it has another constant than the query",
            Some(Guard::DefaultZone) => "it is computed in UTC, and the session has another zone",
            Some(Guard::DefaultSettings) => "it is computed with other settings than the session's",
            Some(Guard::Boundary { .. }) => "the query's range cuts through one of its periods",
            None => "the transaction must read the tables, so that its commit can check those rows",
        };
        reasons.push((views_of(catalog, plan), reason.to_owned()));
    }
    // The views that have come closest are the first.
    let mut mismatches = Vec::from_iter(&select.view_plans.mismatches);
    mismatches.sort_by_key(|(_, mismatch)| std::cmp::Reverse(**mismatch));
    let mismatches = mismatches.into_iter();
    reasons.extend(mismatches.map(|(id, of)| (view_name(catalog, *id), of.to_string())));
    if attempt.context.view_matching() != ViewMatching::Off {
        let reason = "another CLUSTER than the session's maintains it";
        let elsewhere = in_other_clusters(attempt, catalog, &select.exec);
        reasons.extend(elsewhere.map(|id| (view_name(catalog, id), reason.to_owned())));
    }
    let line = |(views, reason): (String, String)| format!("Not matched {views}: {reason}\n");
    reasons.into_iter().take(MISMATCHES_MAX).map(line).collect()
}

/// The line that names the views, if `exec`, which has run, is a plan over them.
pub(super) fn answered_by(catalog: &Catalog, select: &CompiledSelect, exec: &SelectExec) -> String {
    let mut plans = select.view_plans.plans.iter();
    let plan = plans.find(|plan| {
        plan.matched.exec.depends_on == exec.depends_on && exec.path != select.exec.path
    });
    plan.map_or_else(String::new, |plan| headline(catalog, plan))
}

fn headline(catalog: &Catalog, plan: &ViewPlan) -> String {
    match (
        plan.matched.views.is_empty(),
        plan.matched.changed.is_empty(),
    ) {
        (true, _) => "Views with the transaction's changes\n".to_owned(),
        (false, true) => format!("Matched {}\n", views_of(catalog, plan)),
        (false, false) => format!(
            "Matched {}, with the transaction's changes\n",
            views_of(catalog, plan)
        ),
    }
}

/// A script that creates the advised views.
pub(super) fn advice_script(advice: &[Advice]) -> String {
    let mut text = String::new();
    for view in advice {
        let _ = writeln!(
            text,
            "-- About {:.0} rows for each group.",
            view.rows_per_group
        );
        for line in view
            .notices
            .iter()
            .flat_map(|notice| notice.split(['\n', '\r']))
        {
            let _ = writeln!(text, "-- {line}");
        }
        let _ = writeln!(text, "{};", view.create_sql);
    }
    text
}

/// The materialized views over the query's tables that it cannot use, because of their CLUSTER.
fn in_other_clusters<'a>(
    attempt: &Attempt<'_>,
    catalog: &'a std::sync::Arc<Catalog>,
    exec: &'a SelectExec,
) -> impl Iterator<Item = GlobalId> + 'a {
    let own = (attempt.context).with_view(catalog, |view| view.cluster(None).ok().map(|of| of.id));
    catalog.items.maintained().filter_map(move |item| {
        let ItemKind::MaterializedView(view) = &item.kind else {
            return None;
        };
        let has_its_tables = !exec.shards.is_empty() && view.plan.shards == exec.shards;
        (Some(view.plan.cluster) != own && has_its_tables && !exec.depends_on.contains(&item.id))
            .then_some(item.id)
    })
}

fn views_of(catalog: &Catalog, plan: &ViewPlan) -> String {
    let names = plan.matched.views.iter().map(|id| view_name(catalog, *id));
    Vec::from_iter(names).join(", ")
}

fn view_name(catalog: &Catalog, id: GlobalId) -> String {
    let name = CatalogNames(catalog).object(id);
    format!("view {}", name.unwrap_or_else(|| id.to_string()))
}
