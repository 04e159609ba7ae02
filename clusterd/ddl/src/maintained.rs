//! Creates materialized views and indexes.

use catalog::security::RelationSecurity;
use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::{Catalog, Item};
use executor::transaction::snapshot::known_point;
use introspection::dataflows::cost_notices;
use planner::plans::{CreateDataflowPlan, CreateIndexPlan};
use repr::SqlError;
use repr::error::Result;
use session::Attempt;
use state::command::CatalogOp;

use crate::arrangement::ArrangementPolicy;
use crate::computed_index::planned_rules;
use crate::readers::{dataflow_of, update_ops};
use crate::{PlanOptions, plan_index, plan_materialized_view, unique};

pub(super) fn create_view(
    attempt: &mut Attempt<'_>,
    create: &CreateDataflowPlan,
    catalog: &Catalog,
) -> Result<Vec<CatalogOp>> {
    let options = PlanOptions::new(attempt);
    let plan = |catalog: &Catalog| {
        let (item, mir) = (create.item.clone(), create.mir.clone());
        plan_materialized_view(catalog, item, mir, create.desc.types.clone(), &options)
    };
    let (mut ops, item) = plan_with_indexes(attempt, &mut catalog.clone(), &create.item, &plan)?;
    ops.push(CatalogOp::CreateItem(Arc::new(item)));
    if create.has_row_security {
        let message = format!(
            "row-level security is enabled for materialized view \"{}\"",
            create.item.name
        );
        attempt.messages.notice(repr::Notice::plain(message));
        let security = RelationSecurity {
            is_enabled: true,
            ..RelationSecurity::default()
        };
        ops.push(crate::set_security(create.item.id, &security));
    }
    Ok(ops)
}

pub(super) fn create_index(
    attempt: &mut Attempt<'_>,
    create: &CreateIndexPlan,
    catalog: &Catalog,
) -> Result<Vec<CatalogOp>> {
    attempt.messages.planner_notices(&create.notices);
    let options = PlanOptions {
        again: true,
        ..PlanOptions::new(attempt)
    };
    let view = Vec::from_iter(unique::view_with_check(catalog, create, &options)?);
    let mut after = catalog.clone();
    after.items.extend(view.iter().cloned());
    if let Some(rules) = &create.rules {
        Arc::make_mut(&mut after.rules).set(create.on, rules.clone());
    }
    let mut ops = update_ops(catalog, view, &BTreeSet::new(), &options)?;
    ops.extend(add_index(attempt, create, &mut after)?);
    let (table, rules) = (create.on, after.rules.of(create.on).to_vec());
    ops.extend((rules != catalog.rules.of(table)).then_some(CatalogOp::SetRules { table, rules }));
    Ok(ops)
}

/// Adds an index to a catalog that has its declared rules. The caller commits the returned
/// operations, and the rules that the relation has afterwards.
pub(super) fn add_index(
    attempt: &mut Attempt<'_>,
    create: &CreateIndexPlan,
    catalog: &mut Catalog,
) -> Result<Vec<CatalogOp>> {
    let options = PlanOptions::new(attempt);
    let plan = |catalog: &Catalog| plan_index(catalog, create.item.clone(), &options);
    let is_on_stored_rows = catalog
        .item(create.on)
        .is_some_and(|on| on.shard().is_some());
    let (mut ops, item) = match is_on_stored_rows {
        true => (vec![], plan(catalog)?),
        false => plan_with_indexes(attempt, catalog, &create.item, &plan)?,
    };
    catalog.items.put(Arc::new(item.clone()));
    let rules = planned_rules(catalog, create.on);
    Arc::make_mut(&mut catalog.rules).set(create.on, rules);
    if catalog.exclusion_of(create.on, item.id).is_some() {
        session::transaction::exclusion::ExclusionIndex::named(catalog, (create.on, item.id))?;
    }
    let notice = policy(attempt).adapt_new(catalog, &item, create.wants_arrangement)?;
    attempt.messages.planner_notices(notice.as_slice());
    ops.extend(catalog.item(item.id).cloned().map(CatalogOp::CreateItem));
    Ok(ops)
}

/// Plans the dataflow of a view. The operations arrange the indexes that it reads.
fn plan_with_indexes(
    attempt: &mut Attempt<'_>,
    catalog: &mut Catalog,
    item: &Item,
    plan: &dyn Fn(&Catalog) -> Result<Item>,
) -> Result<(Vec<CatalogOp>, Item)> {
    let dataflow = |catalog: &Catalog| match plan(catalog)?.plan() {
        Some(stored) => dataflow_of(stored),
        None => Err(SqlError::internal("an object without a plan")),
    };
    let ops = policy(attempt).arrange_for(catalog, item, &dataflow)?;
    let item = plan(catalog)?;
    attempt
        .messages
        .planner_notices(&cost_notices(catalog, &item));
    Ok((ops, item))
}

pub(super) fn policy<'a>(attempt: &Attempt<'a>) -> ArrangementPolicy<'a> {
    let point = known_point(attempt.adapter, attempt.txn);
    ArrangementPolicy::new(attempt.adapter, attempt.txn.snapshot().view(&point).0)
}
