//! A new definition of a function, and what becomes of its callers.
//!
//! Views and indexes get new plans in the same transaction. Constraints, defaults and generated
//! columns apply the new body to later writes, as in PostgreSQL. A UNIQUE index has stored values
//! of the old body, and stops the statement.

use super::callers::{Caller, Callers, callers, compare_bindings, texts, view_mentions};
use super::{Affected, FunctionPlan, with_function};
use crate::names::item_desc;
use crate::session::SessionView;
use crate::signature::described;
use crate::statement::ddl::policy::options::check_readers_protected;
use crate::statement::ddl::rules::is_immutable;
use crate::statement::ddl::temporary::are_temporary;
use crate::statement::ddl::view::{check_materializable, maintained_readers, reaches};
use crate::statement::definition::declared::index_form;
use crate::statement::{StatementContext, plan_stored_expr, plan_stored_query};
use catalog::functions::{TypeRef, UserFunction};
use catalog::{Catalog, Item, ItemKind};
use plan::ScalarExpr;
use plan::scalar::Unmaterializable;
use repr::{GlobalId, SqlError, SqlState};
use std::collections::BTreeMap;
use std::sync::Arc;
use syntax::error::unsupported_feature;
use syntax::parse::ddl::function::invalid;

/// Calls that exist have to stay valid.
pub(super) fn check_signature(
    catalog: &Catalog,
    old: &UserFunction,
    new: &UserFunction,
) -> Result<(), SqlError> {
    let result = |f: &UserFunction| {
        let fields = f.outputs().filter(|_| f.returns == TypeRef::Record);
        let fields: Vec<_> = fields.map(|p| (p.name.clone(), p.ty.clone())).collect();
        (f.returns.clone(), f.returns_set, fields)
    };
    let inputs = || old.inputs().zip(new.inputs());
    let error = if old.kind.name() != new.kind.name() {
        let detail = match old.as_aggregate() {
            Some(_) => format!("\"{}\" is an aggregate function.", old.name),
            None => format!("\"{}\" is a {}.", old.name, old.kind.name()),
        };
        let error = SqlError::new(SqlState::WRONG_OBJECT_TYPE, "cannot change routine kind");
        return Err(error.with_detail(detail));
    } else if result(old) != result(new) {
        invalid("cannot change return type of existing function")
    } else if let Some((old, _)) =
        inputs().find(|(old, new)| !old.name.is_empty() && old.name != new.name)
    {
        invalid(format!(
            "cannot change name of input parameter \"{}\"",
            old.name
        ))
    } else if inputs().any(|(old, new)| old.default.is_some() && new.default.is_none()) {
        invalid("cannot remove parameter defaults from existing function")
    } else {
        return Ok(());
    };
    Err(error.with_hint(format!(
        "Use DROP FUNCTION {} first.",
        described(catalog, old)
    )))
}

pub(super) fn replace(
    scx: &StatementContext<'_>,
    old: &UserFunction,
    new: UserFunction,
) -> Result<FunctionPlan, SqlError> {
    if old.means_the_same(&new) {
        return Ok(FunctionPlan::put(new));
    }
    let before = scx.session.catalog;
    let mut after = with_function(before, &new);
    let affected = Affected::by(before, [old.id]);
    let (old_callers, new_callers) = (callers(before, &affected), callers(&after, &affected));
    compare_bindings((before, &old_callers), (&after, &new_callers), Some(old.id))?;
    require_privileges(scx, &old_callers, &new_callers, old.id);
    let (mut plan, mut updates) = (FunctionPlan::put(new), BTreeMap::new());
    for (caller, _) in old_callers
        .into_iter()
        .filter(|(_, of)| of.objects.contains(&old.id))
    {
        if let Caller::Domain(id) = caller {
            plan.domains.push(id);
        }
        let Some(item) = before.item(caller.object()) else {
            continue;
        };
        let updated = match item.query_sql() {
            Some(sql) => with_new_inputs(scx, &after, item, sql),
            // A table gets a new version, so that no writer commits with the old body.
            None => check_expressions(before, &after, caller, item).map(|()| Item::clone(item)),
        };
        updates.insert(
            item.id,
            updated.map_err(|error| because_of(before, caller, error))?,
        );
        plan.stale.extend(item.shard().is_none().then_some(item.id));
    }
    after.items.extend(updates.values().cloned().map(Arc::new));
    let session = SessionView {
        catalog: &after,
        ..*scx.session
    };
    // First, because nothing else ends on views that read each other.
    if let Some(view) = updates
        .values()
        .find(|view| reaches(&session, &view.depends_on, view.id))
    {
        let message = format!(
            "infinite recursion detected in rules for relation \"{}\"",
            view.name
        );
        return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    }
    for view in updates.values() {
        let readers = maintained_readers(&session, view.id);
        if let Some(sql) = view.query_sql().filter(|_| !readers.is_empty()) {
            scx.session.guard()?.check_new_plans(&after, &readers)?;
            check_materializable(&session, &plan_stored_query(&after, view.id, sql)?)
                .map_err(|error| because_of(before, Caller::View(view.id), error))?;
        }
    }
    check_readers_protected(before, &after, None)?;
    plan.updates = updates.into_values().collect();
    Ok(plan)
}

/// Stored callers run the new body unchecked, so its author must be allowed the names that it adds.
fn require_privileges(
    scx: &StatementContext<'_>,
    before: &Callers,
    after: &Callers,
    function: GlobalId,
) {
    for (caller, new) in after {
        if let Some(old) = before
            .get(caller)
            .filter(|old| old.objects.contains(&function))
        {
            scx.needs.borrow_mut().extend(&new.added_needs(old));
        }
    }
}

fn because_of(catalog: &Catalog, caller: Caller, error: SqlError) -> SqlError {
    error.with_detail(format!("{} calls the function.", caller.name(catalog)))
}

fn with_new_inputs(
    scx: &StatementContext<'_>,
    after: &Catalog,
    view: &Item,
    sql: &str,
) -> Result<Item, SqlError> {
    let query = plan_stored_query(after, view.id, sql)?;
    let mut is_volatile = false;
    query.visit(&mut |node| {
        crate::mir::visit_scalars(node, &mut |scalar| is_volatile |= draws(scalar))
    });
    if is_volatile {
        return Err(volatile());
    }
    let inputs = query.depends_on();
    if are_temporary(scx.session, &(&inputs - &view.depends_on)) {
        return Err(
            unsupported_feature("a temporary relation in a function of a view")
                .with_hint("Drop the view first."),
        );
    }
    // The owner of a function must not get at rows through the view of somebody else.
    let mentions = view_mentions(after, view)?;
    for input in mentions.inlined_relations() {
        scx.needs.borrow_mut().read(input.id);
    }
    let depends_on = inputs.into_iter().filter(|id| id.is_user()).collect();
    Ok(Item {
        depends_on,
        ..view.clone()
    })
}

/// The expressions of a caller must still be allowed where they are.
fn check_expressions(
    before: &Catalog,
    after: &Catalog,
    caller: Caller,
    item: &Item,
) -> Result<(), SqlError> {
    // Planning its bindings has checked a default.
    if let Caller::Default { .. } = caller {
        return Ok(());
    }
    let mut all = texts(before, item);
    let mut on = item;
    if let ItemKind::Index(index) = &item.kind
        && let Some(indexed) = before.item(index.on)
    {
        on = indexed;
        all.extend(texts(before, on));
    }
    let is_unique = match caller {
        Caller::Index(id) => {
            index_form(before.rules.of(on.id), id).is_unique
                || before.exclusion_of(on.id, id).is_some()
        }
        _ => matches!(caller, Caller::Key { .. }),
    };
    let types = item_desc(on).unwrap_or_default().types;
    for (_, sql) in all.into_iter().filter(|(of, _)| *of == caller) {
        let new = plan_stored_expr(after, on.id, sql)?;
        match caller {
            _ if is_unique && new != plan_stored_expr(before, on.id, sql)? => {
                let message = "cannot change a function that a unique index depends on";
                return Err(
                    SqlError::new(SqlState::DEPENDENT_OBJECTS_STILL_EXIST, message)
                        .with_hint("Drop the index first, and create it again afterwards."),
                );
            }
            Caller::Index(_) | Caller::Generated { .. } if !is_immutable(&new, &types) => {
                return Err(SqlError::new(
                    SqlState::INVALID_OBJECT_DEFINITION,
                    "the new body is not immutable",
                ));
            }
            Caller::Check { .. } if draws(&new) || new.contains_mz_now() => return Err(volatile()),
            _ => {}
        }
    }
    Ok(())
}

fn draws(scalar: &ScalarExpr) -> bool {
    let mut found = false;
    scalar.visit(&mut |part| {
        found |= matches!(
            part,
            ScalarExpr::Unmaterializable(Unmaterializable::Random { .. })
        )
    });
    found
}

fn volatile() -> SqlError {
    unsupported_feature("a volatile function in a view or a constraint")
        .with_hint("Drop what calls it first.")
}
