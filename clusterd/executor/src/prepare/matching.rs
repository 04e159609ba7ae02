//! Finds the views that may answer a query, and plans the query over them.

use super::compile::ViewDefinitions;
use catalog::{Catalog, Item, ItemKind};
use optimizer::matching::{Description, MatchedPlan, Mismatch, match_views};
use optimizer::optimize::{CatalogOracle, OptimizerCatalog, SelectExec, SelectOptions};
use plan::{Finishing, Mir};
use planner::SessionView;
use repr::error::Result;
use repr::{ClusterId, GlobalId, ShardId};
use session::statement::values::StatementValues;
use session::statement::view_plans::{ViewMatching, ViewPlan, ViewPlans};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A query is compared with so many views, the newest first.
const CANDIDATES_MAX: usize = 64;

/// Whether the session's CLUSTER may have a view over the relations of a query.
pub(super) fn has_views(query: &Mir, session: &SessionView<'_>) -> bool {
    let (catalog, Ok(cluster)) = (session.catalog, session.cluster(None)) else {
        return false;
    };
    let mut read = query.depends_on().into_iter();
    read.any(|id| match catalog.item(id).map(|item| item.shard()) {
        Some(Some(shard)) => {
            let mut readers = catalog.items.readers_of(cluster.id, shard);
            readers.any(|reader| view_of(catalog, reader).is_some())
        }
        // It is a view itself.
        Some(None) => true,
        None => false,
    })
}

/// The view whose rows a dataflow maintains.
fn view_of(catalog: &Catalog, maintained: &Item) -> Option<GlobalId> {
    match &maintained.kind {
        ItemKind::MaterializedView(_) => Some(maintained.id),
        ItemKind::Index(index) => {
            let on = catalog.item(index.on)?;
            matches!(on.kind, ItemKind::View(_)).then_some(on.id)
        }
        _ => None,
    }
}

/// The views of a CLUSTER that read no other tables than a query.
fn candidates(query: &Mir, oracle: &CatalogOracle<'_>, cluster: ClusterId) -> BTreeSet<GlobalId> {
    let catalog = oracle.catalog;
    let shards = BTreeSet::from_iter(
        query
            .depends_on()
            .into_iter()
            .flat_map(|id| oracle.shards(id)),
    );
    let readers = (shards.iter()).flat_map(|shard| catalog.items.readers_of(cluster, *shard));
    let is_within =
        |reader: &&Arc<Item>| (reader.plan()).is_some_and(|plan| plan.shards.is_subset(&shards));
    let views = readers
        .filter(is_within)
        .filter_map(|of| view_of(catalog, of));
    views.collect()
}

/// Makes the view plans of the queries of one statement.
pub(super) struct ViewPlanner<'a> {
    pub values: &'a StatementValues<'a>,
    pub matching: ViewMatching,
    /// The tables that the transaction has written to.
    pub written: BTreeSet<ShardId>,
}

impl ViewPlanner<'_> {
    /// `exec` is the table plan of the query, and `oracle` the one that it was made with.
    pub fn plans(
        &self,
        (query, finishing): (Mir, &Finishing),
        exec: &SelectExec,
        mut oracle: CatalogOracle<'_>,
        options: &SelectOptions,
    ) -> Result<ViewPlans> {
        let catalog = oracle.catalog;
        // The plans add the writes to views, but not to the indexes of tables.
        oracle.skipped.retain(
            |export| match catalog.item(*export).map(|item| &item.kind) {
                Some(ItemKind::Index(index)) => {
                    catalog.item(index.on).is_none_or(|on| on.shard().is_some())
                }
                _ => false,
            },
        );
        let (mut views, mut mismatches) = (vec![], BTreeMap::new());
        if self.matching != ViewMatching::Off {
            let candidates = candidates(&query, &oracle, options.cluster)
                .into_iter()
                .rev();
            let candidates = candidates.filter(|view| !exec.depends_on.contains(view));
            for view in candidates.take(CANDIDATES_MAX) {
                match self.description(view, &oracle, options.cluster)? {
                    Some(Ok(description)) => views.push(description),
                    Some(Err(mismatch)) => _ = mismatches.insert(view, mismatch),
                    None => {}
                }
            }
        }
        // The table plan has every error that the client is to see.
        let matches = (!views.is_empty() || !self.written.is_empty())
            .then(|| match_views((query, finishing), &views, &self.written, &oracle, options));
        let matches = matches.and_then(Result::ok).unwrap_or_default();
        mismatches.extend(matches.mismatches);
        let with_usage = |matched: MatchedPlan| {
            let exports = matched.exec.arrangements().into_iter();
            let mut shards = BTreeSet::from_iter(exports.flat_map(|(of, _)| oracle.shards(of)));
            shards.retain(|shard| !matched.changed.contains_key(shard));
            let usage = matched
                .views
                .iter()
                .map(|id| self.values.matched_views.usage(*id));
            ViewPlan {
                shards,
                usage: usage.collect(),
                matched,
            }
        };
        Ok(ViewPlans {
            matching: self.matching,
            plans: matches.plans.into_iter().map(with_usage).collect(),
            mismatches,
        })
    }

    /// `None` if the view cannot be read yet.
    fn description(
        &self,
        view: GlobalId,
        oracle: &CatalogOracle<'_>,
        cluster: ClusterId,
    ) -> Result<Option<Result<Arc<Description>, Mismatch>>> {
        let catalog = oracle.catalog;
        if catalog.replans.may_be_wrong(view, catalog.level) {
            return Ok(Some(Err(Mismatch::Outdated)));
        }
        let mut arrangements = oracle.arrangements(view).into_iter();
        if !arrangements
            .any(|of| of.cluster == cluster && (of.export == view || oracle.is_built(of.export)))
        {
            return Ok(None);
        }
        let describe = || host::block_in_place(|| describe(view, oracle, cluster));
        (self
            .values
            .matched_views
            .description(catalog, view, describe))
        .map(Some)
    }
}

/// Describes a view as its dataflow computes it: without the policies and values of any session.
///
/// # Errors
/// If the statement is cancelled, which says nothing about the view.
fn describe(
    view: GlobalId,
    of_query: &CatalogOracle<'_>,
    cluster: ClusterId,
) -> Result<Result<Arc<Description>, Mismatch>> {
    let definitions = ViewDefinitions::maintained(false);
    let mut oracle = CatalogOracle::new(of_query.catalog, &definitions);
    oracle.check = of_query.check;
    let definition = oracle.maintained_definition(view).and_then(Result::ok);
    let described = definition.ok_or(Mismatch::Outdated).and_then(|definition| {
        Description::new(view, Arc::unwrap_or_clone(definition), &oracle, cluster)
    });
    oracle.check()?;
    Ok(described.map(Arc::new))
}
