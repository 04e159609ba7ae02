//! Statements about functions, and what all other statements mean for the callers of functions.

use super::readers::{update_ops, with_old_dataflow};
use super::replace::{dependents, update_in_order, updated_item};
use super::{PlanOptions, drop_ops};
use catalog::{Catalog, Item, ItemKind};
use executor::transaction::catalog_ops::add_ops;
use planner::plans::DdlPlan;
use planner::statement::TypeStep;
use planner::statement::ddl::function::callers::{check_bindings, may_call};
use planner::statement::ddl::function::{Affected, FunctionPlan, follow_renames};
use planner::statement::ddl::policy::dependencies::follow_changes;
use planner::statement::ddl::trigger;
use repr::GlobalId;
use repr::error::Result;
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use state::command::CatalogOp;
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) fn function_ops(
    attempt: &mut Attempt<'_>,
    plan: &FunctionPlan,
    catalog: &Catalog,
) -> Result<Vec<CatalogOp>> {
    if let Some(drop) = &plan.drop {
        attempt.messages.planner_notices(&drop.notices);
        return drop_ops(catalog, drop, attempt);
    }
    let mut ops: Vec<_> = plan
        .function
        .iter()
        .cloned()
        .map(CatalogOp::PutFunction)
        .collect();
    let kept = plan
        .updates
        .iter()
        .filter(|item| !plan.stale.contains(&item.id));
    ops.extend(kept.cloned().map(Arc::new).map(CatalogOp::UpdateItem));
    ops.extend(
        plan.rules
            .iter()
            .cloned()
            .map(|(table, rules)| CatalogOp::SetRules { table, rules }),
    );
    // This gives the tables with these domains new versions.
    let domains = plan.domains.iter().filter_map(|id| catalog.types.get(*id));
    ops.extend(domains.cloned().map(CatalogOp::ChangeType));

    let mut after = with_definitions(catalog, &ops);
    after
        .items
        .extend(plan.updates.iter().cloned().map(Arc::new));
    let mut stale = plan.stale.clone();
    stale.extend(plan.stale.iter().flat_map(|id| dependents(&after, *id)));
    // Until they are planned again, these indexes do not have the keys that their texts say.
    let is_index = |id: &GlobalId| {
        after
            .item(*id)
            .is_some_and(|item| matches!(item.kind, ItemKind::Index(_)))
    };
    let hidden = plan.stale.iter().copied().filter(is_index).collect();
    let maker = PlanOptions {
        hidden,
        ..PlanOptions::new(attempt)
    };
    let updated = update_in_order(after.clone(), stale, |now, item| {
        updated_item(catalog, now, item, &maker)
    })?;
    ops.extend(update_ops(&after, updated, &BTreeSet::new(), &maker)?);
    Ok(ops)
}

/// The views that call functions, and what reads them. Their texts do not show all that their plans
/// depend on.
pub(super) fn calling_views(catalog: &Catalog) -> BTreeSet<GlobalId> {
    let views = catalog
        .items
        .values()
        .filter(|item| item.query_sql().is_some_and(|sql| may_call(catalog, sql)));
    views
        .flat_map(|view| dependents(catalog, view.id).into_iter().chain([view.id]))
        .collect()
}

/// The [`calling_views`] that change when a table gets columns: a star in a string body includes
/// these.
pub(super) fn with_wider_rows(
    before: &Catalog,
    table: Arc<Item>,
    maker: &PlanOptions<'_>,
) -> Result<Vec<Arc<Item>>> {
    let mut stale = dependents(before, table.id);
    if !stale.is_empty() {
        stale = &stale & &calling_views(before);
    }
    // The table's indexes lack the new columns. They are left out of both plans that are compared.
    let mut narrowed = before.clone();
    narrowed
        .properties
        .mark_narrow(before.indexes_on(table.id).map(|(index, _)| index.id));
    let mut after = narrowed.clone();
    after.items.put(table);
    let mut updated = update_in_order(after, stale, |after, old| {
        with_old_dataflow(
            &narrowed,
            old,
            updated_item(before, after, old, maker)?,
            maker,
        )
    })?;
    updated.retain(|item| before.item(item.id) != Some(item));
    Ok(updated)
}

/// A transaction before one of its statements.
pub(super) struct StatementStart {
    catalog: Arc<Catalog>,
    ops: usize,
}

impl StatementStart {
    pub fn of(attempt: &Attempt<'_>, point: &ReadPoint) -> StatementStart {
        StatementStart {
            catalog: Arc::clone(attempt.txn.snapshot().view(point).0.catalog()),
            ops: attempt.txn.catalog_changes().ops().len(),
        }
    }
}

/// After a statement: writes new names into functions, policies and triggers, and checks that they and
/// all callers mean what they did before.
pub(super) fn keep_callers(
    attempt: &mut Attempt<'_>,
    plan: &DdlPlan,
    start: &StatementStart,
    point: &ReadPoint,
) -> Result<()> {
    let (before, first) = (&*start.catalog, start.ops);
    let ops = attempt
        .txn
        .catalog_changes()
        .ops()
        .get(first..)
        .unwrap_or_default();
    let keeps_names = matches!(plan, DdlPlan::Comment { .. } | DdlPlan::Role(_));
    if before.functions.is_empty() && !before.properties.has_security()
        || keeps_names
        || ops.is_empty()
    {
        return Ok(());
    }
    let mut after = with_definitions(before, ops);
    let cancel = Arc::clone(attempt.cancel);
    let follow = || -> Result<Vec<CatalogOp>> {
        let affected = Affected::between(before, &after);
        let renamed = follow_renames(before, &mut after, &affected);
        let redefined = redefined(plan, before);
        check_bindings(before, &after, &affected, redefined)?;
        let policies = follow_changes(before, &after, &affected, redefined)?;
        let policies = policies
            .iter()
            .map(|(relation, security)| crate::set_security(*relation, security));
        let triggers = trigger::dependencies::follow_changes(before, &after, &affected, redefined)?;
        let triggers =
            (triggers.iter()).map(|(relation, triggers)| crate::set_triggers(*relation, triggers));
        Ok(renamed
            .into_iter()
            .map(CatalogOp::PutFunction)
            .chain(policies)
            .chain(triggers)
            .collect())
    };
    let renamed = host::block_in_place(|| plan::budget::within(cancel, follow))?.0?;
    if renamed.is_empty() {
        return Ok(());
    }
    add_ops(attempt, renamed, point, |_| false)
}

/// After a statement that has changed a function or a type: plans the expressions of indexes again.
pub(super) fn replan_index_expressions(
    attempt: &mut Attempt<'_>,
    start: &StatementStart,
    point: &ReadPoint,
) -> Result<()> {
    let ops = attempt
        .txn
        .catalog_changes()
        .ops()
        .get(start.ops..)
        .unwrap_or_default();
    let redefines = |op: &CatalogOp| match op {
        CatalogOp::PutFunction(new) => start.catalog.functions.with_signature_of(new).is_some(),
        op => matches!(op, CatalogOp::ChangeType(_)),
    };
    if !ops.iter().any(redefines) {
        return Ok(());
    }
    let (after, cancel) = (
        with_definitions(&start.catalog, ops),
        Arc::clone(attempt.cancel),
    );
    let update = || crate::computed_index::replan_ops(&after);
    let (ops, _) = host::block_in_place(|| plan::budget::within(cancel, update))?;
    // If the evaluation of a constant was cancelled, the expression has an error in its place.
    attempt.cancel.check()?;
    match ops.is_empty() {
        true => Ok(()),
        false => add_ops(attempt, ops, point, |_| false),
    }
}

/// The object that a statement may give texts with another meaning.
fn redefined(plan: &DdlPlan, before: &Catalog) -> Option<GlobalId> {
    match plan {
        DdlPlan::CreateView(create) => create.replaces,
        DdlPlan::Alter(alter) => Some(alter.id),
        DdlPlan::Type(plan) => match &plan.step {
            TypeStep::Alter(alter) => Some(alter.ty.id),
            TypeStep::Create(_) | TypeStep::Drop { .. } => None,
        },
        DdlPlan::Function(plan) => {
            let new = plan.function.as_ref()?;
            before.functions.with_signature_of(new).map(|old| old.id)
        }
        _ => None,
    }
}

/// The catalog after these operations, as far as names can tell. The state machine would also
/// change rows.
pub(super) fn with_definitions(before: &Catalog, ops: &[CatalogOp]) -> Catalog {
    let mut after = before.clone();
    let remove = |catalog: &mut Catalog, id: &GlobalId| {
        if let Some(old) = catalog.items.remove(id) {
            catalog.names.remove(&(old.schema, old.name.clone()));
        }
    };
    for op in ops {
        match op {
            CatalogOp::CreateItem(item)
            | CatalogOp::UpdateItem(item)
            | CatalogOp::ChangeTable { item, .. } => {
                remove(&mut after, &item.id);
                after
                    .names
                    .insert((item.schema, item.name.clone()), item.id);
                after.items.put(Arc::clone(item));
            }
            CatalogOp::DropItems(ids) => ids.iter().for_each(|id| remove(&mut after, id)),
            CatalogOp::SetRules { table, rules } => {
                Arc::make_mut(&mut after.rules).set(*table, rules.clone())
            }
            CatalogOp::SetSecurity { relation, security } => {
                after.set_security(*relation, security)
            }
            CatalogOp::SetTriggers { relation, triggers } => {
                after.set_triggers(*relation, triggers)
            }
            CatalogOp::UpdateSchema(schema) => {
                after.schemas.insert(schema.id, Arc::new(schema.clone()));
            }
            CatalogOp::CreateType(ty) | CatalogOp::ChangeType(ty) => after.change_type(ty),
            CatalogOp::DropTypes(ids) => {
                for id in ids {
                    Arc::make_mut(&mut after.types).remove(*id);
                }
            }
            CatalogOp::PutFunction(function) => after.functions.put(Arc::clone(function)),
            CatalogOp::DropFunctions(ids) => {
                for id in ids {
                    after.functions.remove(*id);
                }
            }
            _ => {}
        }
    }
    after
}
