//! FOR UPDATE and its like: whose rows a query locks, and by which columns they are found again.

use super::is_grouped;
use crate::hir::ColumnRef;
use crate::hir::HirScalar;
use crate::names::Relation;
use crate::query::function::lock_fn::check_session_has_locks;
use crate::query::relation_hir;
use crate::query::row_security::{RelationPolicies, schema_name};
use crate::query::with::recursive::is_with_query;
use crate::query::{Env, QueryContext};
use crate::scope::{RelationName, Scope};
use crate::session::SessionView;
use crate::statement::{LockWait, LockedKey, LockedRows, LockedTable};
use crate::types::coerce::Typed;
use catalog::lock_mode::RowLockMode;
use catalog::security::{PolicyClause, PolicyCommand};
use catalog::{Item, ItemKind, Table};
use repr::{SqlError, SqlState};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use syntax::ast::clauses::LockingClause;
use syntax::ast::position;
use syntax::ast::sql::{Distinct, Ident, ObjectNamePart, Query, Select, SetExpr, TableFactor};
use syntax::error::unsupported_feature;
use syntax::parse::fold;

/// The planner's state for the locking clauses of its query.
#[derive(Default)]
pub(crate) enum Locking {
    /// Nobody would take them.
    #[default]
    Refused,
    Allowed,
    /// The clauses of the SELECT that is planned next.
    Written(Vec<Clause>),
    Planned(LockedRows),
}

/// One locking clause.
pub(crate) struct Clause {
    kind: &'static str,
    mode: RowLockMode,
    /// Empty: all tables.
    of: Vec<(String, usize)>,
    nowait: bool,
    skips: bool,
}

impl Clause {
    fn new(written: &LockingClause) -> Clause {
        let name = |ident: &Ident| (fold(ident), position(ident.span));
        Clause {
            kind: written.kind,
            mode: written.mode,
            of: written.of.iter().map(name).collect(),
            nowait: written.nowait,
            skips: written.skip_locked,
        }
    }

    fn is_not_allowed_with(&self, what: &str) -> SqlError {
        let message = format!("{} is not allowed with {what}", self.kind);
        SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
    }

    fn cannot_be_applied_to(&self, what: &str) -> SqlError {
        let message = format!("{} cannot be applied to {what}", self.kind);
        SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
    }
}

/// From now on, the session locks the rows of the root query.
pub fn allow_locks(qcx: &QueryContext<'_>) {
    qcx.locking.replace(Locking::Allowed);
}

pub fn take_locked_rows(qcx: &QueryContext<'_>) -> Option<LockedRows> {
    match qcx.locking.take() {
        Locking::Planned(rows) => Some(rows),
        Locking::Refused | Locking::Allowed | Locking::Written(_) => None,
    }
}

/// Reads the clauses of a query before its body is planned.
pub(crate) fn note_locks(qcx: &QueryContext<'_>, query: &Query) -> Result<(), SqlError> {
    if query.locks.is_empty() {
        return Ok(());
    }
    let written = qcx.clauses.locking(query);
    let is_root = qcx.depth.get() == 1;
    let allowed = is_root && matches!(*qcx.locking.borrow(), Locking::Allowed);
    let kind = written.first().map_or("FOR UPDATE", |first| first.kind);
    if !allowed || written.is_empty() {
        return Err(unsupported_feature(format!("{kind} in this place"))
                .with_hint("Lock the rows in the main query, in a WITH query, or in the WHERE clause of UPDATE and DELETE."));
    }
    let clauses: Vec<Clause> = written.iter().map(Clause::new).collect();
    match query.body.as_ref() {
        SetExpr::SetOperation { .. } => {
            Err(clauses[0].is_not_allowed_with("UNION/INTERSECT/EXCEPT"))
        }
        SetExpr::Values(_) => Err(clauses[0].cannot_be_applied_to("VALUES")),
        _ => {
            check_session_has_locks(qcx.session, kind)?;
            qcx.locking.replace(Locking::Written(clauses));
            Ok(())
        }
    }
}

/// The clauses of the SELECT that begins. Queries inside of it have none.
pub(super) fn own_locks(qcx: &QueryContext<'_>) -> Vec<Clause> {
    match qcx.locking.take() {
        Locking::Written(clauses) => clauses,
        other => {
            qcx.locking.replace(other);
            vec![]
        }
    }
}

/// The conditions of the policies for UPDATE on the locked tables, over the columns of FROM. They
/// need no barrier, because the role may read the rows that they leave out.
pub(super) fn update_policies(
    qcx: &QueryContext<'_>,
    clauses: &[Clause],
    scope: &Scope,
) -> Result<Vec<HirScalar>, SqlError> {
    let (catalog, mut predicates) = (qcx.session.catalog, vec![]);
    for (relation, table) in &scope.tables {
        let locks = |clause: &Clause| {
            clause.of.is_empty() || clause.of.iter().any(|(name, _)| *name == relation.name)
        };
        let Some(item) = catalog.item(*table).filter(|_| clauses.iter().any(locks)) else {
            continue;
        };
        let Some(policies) = RelationPolicies::of(qcx, item, None) else {
            continue;
        };
        let (_, own) = relation_hir(&Relation::Item(item), schema_name(catalog, item))?;
        let places = own.columns.iter().map(|own| {
            scope.columns.iter().position(|column| {
                column.origin == own.origin
                    && column
                        .relation
                        .as_ref()
                        .is_some_and(|of| Rc::ptr_eq(of, relation))
            })
        });
        let places: Option<Vec<usize>> = places.collect();
        let places = places.ok_or_else(|| SqlError::internal("a locked table lacks a column"))?;
        for mut policy in policies.conditions(&own, PolicyClause::Using(PolicyCommand::Update))? {
            policy.condition.map_columns(&mut |column| ColumnRef {
                index: places[column.index],
                ..column
            });
            predicates.extend(policy.condition.into_conjuncts());
        }
    }
    Ok(predicates)
}

/// The columns that have to follow those of the answer.
pub(super) fn lock_rows(
    qcx: &QueryContext<'_>,
    clauses: &[Clause],
    select: &Select,
    scope: &Scope,
    answer: &[Typed],
    is_aggregated: bool,
    env: Env<'_>,
) -> Result<Vec<Typed>, SqlError> {
    let Some(first) = clauses.first() else {
        return Ok(vec![]);
    };
    let with_queries = with_queries_in(qcx, select, env);
    let any = |f: fn(&HirScalar) -> bool| answer.iter().any(|item| f(&item.expr));
    let is_distinct = matches!(select.distinct, Some(Distinct::Distinct | Distinct::On(_)));
    for (found, what) in [
        (is_distinct, "DISTINCT clause"),
        (is_grouped(select), "GROUP BY clause"),
        (select.having.is_some(), "HAVING clause"),
        (select.qualify.is_some(), "QUALIFY clause"),
        (is_aggregated, "aggregate functions"),
        (any(HirScalar::has_window), "window functions"),
        (
            any(HirScalar::has_table_func),
            "set-returning functions in the target list",
        ),
    ] {
        if found {
            return Err(first.is_not_allowed_with(what));
        }
    }
    let mut tables: Vec<(Rc<RelationName>, LockedTable)> = vec![];
    let mut keys = vec![];
    for clause in clauses {
        for relation in meant(clause, scope)? {
            if with_queries.contains(&relation.name) {
                if clause.of.is_empty() {
                    continue;
                } else {
                    return Err(clause.cannot_be_applied_to("a WITH query"));
                }
            }
            let Some((item, table)) = lockable(qcx.session, clause, &relation, scope)? else {
                continue;
            };
            let known = tables.iter_mut().find(|(of, _)| Rc::ptr_eq(of, &relation));
            if let Some((_, known)) = known {
                known.mode = known.mode.max(clause.mode);
                continue;
            }
            let key = key_columns(table, &relation, scope).map(|(space, columns)| {
                let first = answer.len() + keys.len();
                let places = (first..first + columns.len()).collect();
                keys.extend(columns);
                LockedKey { space, places }
            });
            let locked = LockedTable {
                table: item.id,
                name: relation.name.clone(),
                mode: clause.mode,
                key,
                is_alone: false,
            };
            tables.push((relation, locked));
        }
    }
    let otherwise = match clauses {
        clauses if clauses.iter().any(|c| c.nowait) => LockWait::Refuse,
        clauses if clauses.iter().any(|c| c.skips) => LockWait::Skip,
        _ => LockWait::Wait,
    };
    qcx.locking.replace(Locking::Planned(LockedRows {
        clause: first.kind,
        arity: answer.len(),
        keys: keys.len(),
        tables: tables.into_iter().map(|(_, table)| table).collect(),
        otherwise,
        spare: 0,
    }));
    let column = |c: usize| {
        let ty = scope.columns[c].ty.ty.clone();
        Typed::new(HirScalar::column(c), ty)
    };
    Ok(keys.into_iter().map(column).collect())
}

/// The names of the FROM items that are WITH queries. Their rows are not locked.
fn with_queries_in(qcx: &QueryContext<'_>, select: &Select, env: Env<'_>) -> BTreeSet<String> {
    let trees = select.from.iter();
    let items = trees.flat_map(|tree| {
        let joined = tree.joins.iter().map(|join| &join.relation);
        std::iter::once(&tree.relation).chain(joined)
    });
    let named = items.filter_map(|item| match item {
        TableFactor::Table { name, alias, .. } => match name.0.as_slice() {
            [ObjectNamePart::Identifier(name)] if is_with_query(qcx, &fold(name), env) => {
                let name = alias.as_ref().map_or(name, |alias| &alias.name);
                Some(fold(name))
            }
            _ => None,
        },
        _ => None,
    });
    named.collect()
}

/// The table whose rows are locked for a FROM item; `None` if PostgreSQL locks nothing for it.
fn lockable<'s>(
    session: &'s SessionView<'_>,
    clause: &Clause,
    relation: &Rc<RelationName>,
    scope: &Scope,
) -> Result<Option<(&'s Arc<Item>, &'s Table)>, SqlError> {
    let mut columns = scope.columns.iter();
    let column = columns.find(|c| c.relation.as_ref().is_some_and(|r| Rc::ptr_eq(r, relation)));
    if column.is_some_and(|column| column.is_function_result) {
        return if clause.of.is_empty() {
            Ok(None)
        } else {
            Err(clause.cannot_be_applied_to("a function"))
        };
    }
    let mut tables = scope.tables.iter();
    let table = tables.find(|(r, _)| Rc::ptr_eq(r, relation));
    let item = table.and_then(|(_, id)| session.catalog.item(*id));
    let Some(item) = item else {
        let origin = column.and_then(|column| column.origin);
        return if origin.is_some_and(|origin| origin.relation.is_system()) {
            Ok(None)
        } else {
            Err(unsupported_feature(format!(
                "{} of a view, a subquery or a WITH query",
                clause.kind
            ))
            .with_hint("Name the tables whose rows are to be locked: OF table."))
        };
    };
    if scope.witness(relation).is_some() {
        return Err(clause.cannot_be_applied_to("the nullable side of an outer join"));
    }
    let what = match &item.kind {
        // A lock would stall the table's source, and so all tables of that source.
        ItemKind::Table(_) if session.catalog.rules.upstream_of(item.id).is_some() => {
            "a source's table"
        }
        ItemKind::Table(table) => return Ok(Some((item, table))),
        ItemKind::MaterializedView(_) => "materialized view",
        ItemKind::Source(_) => "source",
        ItemKind::Sink(_) => "sink",
        ItemKind::Sequence(_) => "sequence",
        ItemKind::View(_) => "view",
        ItemKind::Index(_) => "index",
    };
    let message = format!("cannot lock rows in {what} \"{}\"", item.name);
    Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message))
}

/// The FROM items that a clause means.
fn meant(clause: &Clause, scope: &Scope) -> Result<Vec<Rc<RelationName>>, SqlError> {
    let mut items: Vec<Rc<RelationName>> = vec![];
    for relation in scope.columns.iter().filter_map(|c| c.relation.as_ref()) {
        if !items.iter().any(|item| Rc::ptr_eq(item, relation)) {
            items.push(relation.clone());
        }
    }
    if clause.of.is_empty() {
        return Ok(items);
    }
    let named = clause.of.iter().map(|(name, at)| {
        let found = items.iter().find(|item| item.name == *name);
        found.cloned().ok_or_else(|| {
            let message = format!(
                "relation \"{name}\" in {} clause not found in FROM clause",
                clause.kind
            );
            SqlError::new(SqlState::UNDEFINED_TABLE, message).at(*at)
        })
    });
    named.collect()
}

/// A key that every row of the table has: its key space, and its columns in the scope.
fn key_columns(
    table: &Table,
    relation: &Rc<RelationName>,
    scope: &Scope,
) -> Option<(u32, Vec<usize>)> {
    let place = |column: &usize| {
        let mut columns = scope.columns.iter();
        columns.position(|c| {
            let number = c.origin.map(|origin| usize::try_from(origin.number));
            c.relation.as_ref().is_some_and(|r| Rc::ptr_eq(r, relation))
                && number == Some(Ok(column + 1))
        })
    };
    let keys = table.keys.iter().enumerate();
    let complete = keys.filter(|(_, key)| {
        let required = |c: &usize| !table.columns[*c].nullable;
        key.kind.is_primary() || key.columns.iter().all(required)
    });
    let first = complete.min_by_key(|(_, key)| !key.kind.is_primary());
    let (space, key) = first?;
    let places = key.columns.iter().map(place).collect::<Option<Vec<_>>>()?;
    Some((u32::try_from(space).ok()?, places))
}
