//! The order of a view's rows.
//!
//! A view stays a name until the optimizer puts its definition in place, so the query that reads it
//! plans the view's text once more to learn its order. If the view is sorted by values that are not
//! among its columns, the `Get` has further columns for them, as
//! [`plan_ordered_query`](crate::statement::plan_ordered_query) has.

use crate::hir::{ColumnRef, Hir, HirScalar};
use crate::query::{QueryContext, ordered_relation};
use crate::scope::{Scope, ScopeColumn};
use crate::statement::ddl::function::callers::may_call;
use crate::statement::definition::stored::stored_view_session;
use catalog::{Catalog, Item, ItemKind};
use plan::mir::ColumnOrder;
use repr::{GlobalId, SqlError, SqlType};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// An order passes through so many views. Each of them is planned for it.
const VIEWS_MAX: usize = 8;

/// The orders that were found for one statement.
#[derive(Clone, Default)]
pub(crate) struct ViewOrders {
    known: Rc<RefCell<BTreeMap<GlobalId, ViewOrder>>>,
    /// How many views lie between the statement and the text that is being planned.
    depth: usize,
}

#[derive(Clone, Default)]
struct ViewOrder {
    keys: Vec<ColumnOrder>,
    /// The types of the keys that follow the view's own columns.
    hidden: Vec<SqlType>,
    /// For each of them, its expression if it is the collation's sort key of one of the view's own columns.
    derived: Vec<Option<HirScalar>>,
}

/// Gives the rows of a view their order. Other relations stay as they are.
pub(crate) fn in_order(
    planner: &QueryContext<'_>,
    item: &Item,
    (mut hir, mut scope): (Hir, Scope),
) -> (Hir, Scope) {
    // A plan that is made to collect mentions never runs, so it needs no order.
    let (Hir::Get { types, .. }, None) = (&mut hir, &planner.mentions) else {
        return (hir, scope);
    };
    let arity = types.len();
    let ViewOrder {
        mut keys,
        hidden,
        derived,
    } = order_of(planner, item, arity);
    // Rows that are kept have no hidden columns. An index is passed over only if the order decides
    // about more than how the rows are shown.
    let is_decisive = planner.keeps_order.get() || planner.root_keeps_order.get();
    let is_indexed = || planner.session.catalog.indexes_on(item.id).next().is_some();
    if matches!(item.kind, ItemKind::View(_)) && (is_decisive || !is_indexed()) {
        for ty in hidden {
            types.push(ty.clone().nullable(true));
            scope.columns.push(ScopeColumn::nameless(ty.nullable(true)));
        }
    } else {
        let is_known =
            |key: &&ColumnOrder| key.column < arity || derived[key.column - arity].is_some();
        keys.truncate(keys.iter().take_while(is_known).count());
        for key in keys.iter_mut().filter(|key| key.column >= arity) {
            let at = std::mem::replace(&mut key.column, scope.columns.len()) - arity;
            scope
                .columns
                .push(ScopeColumn::nameless(hidden[at].clone().nullable(true)));
            hir = hir.map(Vec::from_iter(derived[at].clone()));
        }
    }
    scope.order = keys;
    (hir, scope)
}

fn order_of(planner: &QueryContext<'_>, item: &Item, arity: usize) -> ViewOrder {
    let orders = &planner.view_orders;
    if let Some(known) = orders.known.borrow().get(&item.id) {
        return known.clone();
    }
    let is_worth = orders.depth < VIEWS_MAX && may_be_sorted(planner.session.catalog, item);
    let Some(sql) = query_of(item).filter(|_| is_worth) else {
        return ViewOrder::default();
    };
    // If the text cannot be planned, the optimizer says so where it needs the text.
    let order = planned(planner, item.id, sql, arity).unwrap_or_default();
    orders.known.borrow_mut().insert(item.id, order.clone());
    order
}

fn planned(
    outside: &QueryContext<'_>,
    id: GlobalId,
    sql: &str,
    arity: usize,
) -> Result<ViewOrder, SqlError> {
    let (query, clauses) = syntax::parse::parse_query(sql)?;
    stored_view_session(outside.session.catalog, id, |session| {
        let mut planner = QueryContext::of_stored(session).with_clauses(clauses);
        planner.view_orders = outside.view_orders.clone();
        planner.view_orders.depth += 1;
        planner.depth.set(outside.depth.get());
        let (hir, scope) = ordered_relation(&planner, &query)?;
        let hidden = scope.columns.iter().filter(|column| column.is_nameless());
        let hidden: Vec<SqlType> = hidden.map(|column| column.ty.ty.clone()).collect();
        let is_of_own = |key: &HirScalar| {
            key.any(&mut |part| matches!(part, HirScalar::Column(of) if of.index < arity))
        };
        // A star of release 0.1.0 may have come to stand for more columns.
        Ok(if scope.columns.len() == arity + hidden.len() {
            ViewOrder {
                derived: (arity..scope.columns.len())
                    .map(|key| collation_key(&hir, key).filter(is_of_own))
                    .collect(),
                keys: scope.order,
                hidden,
            }
        } else {
            ViewOrder::default()
        })
    })
}

/// A column as an expression of another one, if it is the sort key of that in a collation.
fn collation_key(hir: &Hir, column: usize) -> Option<HirScalar> {
    match hir {
        Hir::Map { input, scalars } => match column
            .checked_sub(input.arity())
            .map(|at| &scalars[at])
        {
            None => collation_key(input, column),
            Some(key @ HirScalar::Call { func, args, .. }) if func.name() == "collation_key" => {
                matches!(args[0], HirScalar::Column(_)).then(|| key.clone())
            }
            Some(_) => None,
        },
        Hir::Project { input, outputs } => {
            let (mut key, mut is_shown) = (collation_key(input, outputs[column])?, false);
            key.map_columns(&mut |of| {
                let index = outputs.iter().position(|output| *output == of.index);
                is_shown = index.is_some();
                ColumnRef {
                    index: index.unwrap_or(of.index),
                    ..of
                }
            });
            is_shown.then_some(key)
        }
        Hir::TopK { input, .. } | Hir::Filter { input, .. } | Hir::Let { body: input, .. } => {
            collation_key(input, column)
        }
        _ => None,
    }
}

fn query_of(item: &Item) -> Option<&str> {
    match &item.kind {
        ItemKind::View(view) => Some(&view.query_sql),
        ItemKind::MaterializedView(view) => Some(&view.query_sql),
        ItemKind::Table(_)
        | ItemKind::Source(_)
        | ItemKind::Sink(_)
        | ItemKind::Index(_)
        | ItemKind::Sequence(_) => None,
    }
}

/// Whether the word ORDER or UNION is in the text of the view, or of one that it reads. It may
/// also be in the body of a function.
fn may_be_sorted(catalog: &Catalog, item: &Item) -> bool {
    let (mut waiting, mut seen) = (vec![item], BTreeSet::new());
    while let Some(item) = waiting.pop() {
        let Some(sql) = query_of(item) else { continue };
        let mut words = sql.split(|c: char| !c.is_alphanumeric() && c != '_');
        if may_call(catalog, sql)
            || words.any(|word| {
                word.eq_ignore_ascii_case("order") || word.eq_ignore_ascii_case("union")
            })
        {
            return true;
        }
        let read = item.depends_on.iter().filter(|id| seen.insert(**id));
        waiting.extend(read.filter_map(|id| catalog.item(*id)).map(|item| &**item));
    }
    false
}
