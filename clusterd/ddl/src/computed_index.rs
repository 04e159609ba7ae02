//! Plans the expressions and WHERE clauses of indexes for the table engine.
//!
//! The planned form names columns by position, and has the bodies of users' functions. So it is
//! planned again when the index is copied to another table, when a column, a type or a function
//! changes, and at each new feature level. Queries compare their own expressions with the planned
//! ones, so an outdated form leaves the index unused and gives no wrong rows.

use std::sync::Arc;

use catalog::rules::{Attribute, Rule};
use catalog::{Catalog, Index, ItemKind};
use optimizer::optimize::looks_into_catalog;
use optimizer::simplify::{simplify, simplify_predicates};
use plan::{ComputedIndex, ScalarExpr};
use planner::mir::level::scalar_at_level;
use planner::statement::ddl::rules::predicate_of;
use planner::statement::plan_stored_expr;
use repr::{Feature, GlobalId};
use state::command::CatalogOp;

/// Each log entry that names the tree of an index repeats its expressions.
const ENCODED_BYTES_MAX: usize = 64 << 10;
/// The levels that log entries and snapshots may nest around the key of a tree.
const LEVELS_AROUND: u32 = 64;

/// The rules of a relation, with the planned expressions that its indexes get in this catalog.
pub(super) fn planned_rules(catalog: &Catalog, table: GlobalId) -> Vec<Rule> {
    let mut rules = catalog.rules.of(table).to_vec();
    for (item, index) in catalog.indexes_on(table) {
        let rule = |computed| Rule::of_index(item.id, Attribute::Computed(computed));
        let old = Vec::from_iter(catalog.rules.computed_of(table, item.id).cloned().map(rule));
        let new = plan(catalog, item.id, index).into_iter().flatten();
        let new = Vec::from_iter(new.map(Arc::new).map(rule));
        if new != old {
            rules.retain(|rule| !old.contains(rule));
            rules.extend(new);
        }
    }
    rules
}

/// The operations that bring the planned expressions of all indexes up to date.
pub fn replan_ops(catalog: &Catalog) -> Vec<CatalogOp> {
    let update = |table| {
        let rules = planned_rules(catalog, table);
        (rules != catalog.rules.of(table)).then_some(CatalogOp::SetRules { table, rules })
    };
    (catalog.items.values())
        .filter_map(|item| update(item.id))
        .collect()
}

/// For each key of a btree, its sort key if a collation orders it. `None` for other methods.
fn collation_keys(
    catalog: &Catalog,
    id: GlobalId,
    index: &Index,
) -> Option<Vec<Option<ScalarExpr>>> {
    let form = planner::statement::definition::declared::index_form(catalog.rules.of(index.on), id);
    let keys = index.keys.iter().enumerate().map(|(place, key)| {
        // The operator classes for patterns order by bytes.
        let has_own_class = form
            .classes
            .get(place)
            .is_some_and(|class| class.ends_with("pattern_ops"));
        planner::statement::plan_collation_key(catalog, index.on, &key.sql)
            .ok()
            .flatten()
            .filter(|_| !has_own_class)
    });
    (form.method == "btree").then(|| keys.collect())
}

/// `None` if the index has nothing to compute, or the table engine cannot compute it.
fn plan(catalog: &Catalog, id: GlobalId, index: &Index) -> Option<Vec<ComputedIndex>> {
    let ItemKind::Table(table) = &catalog.item(index.on)?.kind else {
        return None;
    };
    let predicate = predicate_of(catalog.rules.of(index.on), id);
    let is_plain = catalog.is_plain_index(id, index);
    let exclusion = catalog.exclusion_of(index.on, id);
    let collated = collation_keys(catalog, id, index)
        .filter(|_| exclusion.is_none())
        .unwrap_or_default();
    if is_plain && collated.iter().all(Option::is_none) || !catalog.level.has(Feature::SparseTrees)
    {
        return None;
    }
    // A read of the past may meet NULL in a column that is NOT NULL by now.
    let types = Vec::from_iter(table.columns.iter().map(|of| of.ty.clone().nullable(true)));
    let finish = |mut expr: ScalarExpr| {
        scalar_at_level(&mut expr, catalog.level).ok()?;
        simplify(&mut expr, &types);
        (!looks_into_catalog(&expr) && expr.copy_operands()).then_some(expr)
    };
    let plan_expr = |sql: &str| finish(plan_stored_expr(catalog, index.on, sql).ok()?);
    let filter = match predicate {
        Some(sql) => simplify_predicates(plan_expr(sql)?.into_conjuncts(), &types),
        None => vec![],
    };
    let key = index.keys.iter().map(|key| match key.column {
        Some(column) => Some(ScalarExpr::Column(column)),
        None => plan_expr(&key.sql),
    });
    let mut key: Vec<ScalarExpr> = key.collect::<Option<_>>()?;
    if let Some(exclusion) = exclusion {
        key = Vec::from_iter(
            exclusion
                .tree_order()
                .into_iter()
                .map(|place| key[place].clone()),
        );
    }
    let is_inverted = |place: &usize| {
        exclusion.is_none()
            && catalog.is_inverted(index.on, id, (*place, &key[*place].typ(&types).ty))
    };
    let inverted = (0..key.len()).filter(is_inverted);
    let mut all = Vec::from_iter(
        inverted.map(|place| ComputedIndex::inverted(key[place].clone(), filter.clone(), &types)),
    );
    let ordered = key[..(0..key.len()).find(is_inverted).unwrap_or(key.len())].to_vec();
    all.extend(
        (!ordered.is_empty())
            .then(|| ComputedIndex::ordered(ordered.clone(), filter.clone(), &types)),
    );
    if is_plain {
        all.clear();
    }
    // A query compares the parts before its first term of ORDER BY for equality, and so by their bytes.
    for first in (0..collated.len()).filter(|place| collated[*place].is_some()) {
        let parts =
            ordered
                .iter()
                .zip(&collated)
                .enumerate()
                .map(|(place, (part, key))| match key {
                    Some(key) if place >= first => finish(key.clone()),
                    Some(_) | None => Some(part.clone()),
                });
        all.push(ComputedIndex::ordered(
            parts.collect::<Option<_>>()?,
            filter.clone(),
            &types,
        ));
    }
    let is_small = repr::codec::encode(0, &all).len() <= ENCODED_BYTES_MAX;
    (is_small && repr::codec::decodes_within(LEVELS_AROUND, &all)).then_some(all)
}
