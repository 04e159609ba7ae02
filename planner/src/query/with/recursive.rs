//! WITH queries as relations, and WITH RECURSIVE.
//!
//! The queries of a WITH RECURSIVE see each other. Each is planned when another one names it first,
//! so that they are bound in the order in which they need each other. One that names itself is
//! planned in two parts: the rows that it begins with, and the step that makes more of them.

use crate::hir::Hir;
use crate::query::from::cte_scope;
use crate::query::order::input::as_source;
use crate::query::order::recursion_order::{self, OrderDemand};
use crate::query::set_operation::{align, set_operation};
use crate::query::{
    self, Cte, CteRows, Env, PlannedQuery, QueryContext, concrete_outputs, plan_query, query_body,
    set_expr,
};
use crate::scope::Scope;
use plan::mir::RecursionKind;
use repr::{SqlError, SqlState, SqlType};
use std::cell::RefCell;
use std::collections::BTreeSet;
use syntax::ast::position;
use syntax::ast::sql::{self, Query, SetExpr, SetOperator, SetQuantifier, Spanned};
use syntax::parse::fold;

/// A WITH query that can be read.
#[derive(Clone)]
pub(crate) struct Planned {
    hir: Rows,
    scope: Scope,
}

#[derive(Clone)]
enum Rows {
    Bound(u64),
    /// The query reads enclosing rows, so each use of it is a copy. `depth`: how many scopes were
    /// outside of it.
    Copied {
        hir: Hir,
        depth: usize,
    },
}

/// The queries of a WITH RECURSIVE.
pub(crate) struct Group<'e> {
    /// Where the clause stands.
    env: Env<'e>,
    items: Vec<(String, &'e sql::Cte)>,
    states: RefCell<Vec<State>>,
    /// The stack of queries being planned; each is named by the one before.
    planning: RefCell<Vec<usize>>,
    /// The queries bound so far, in dependency order.
    bound: RefCell<Vec<(u64, Hir)>>,
    demand: OrderDemand,
}

enum State {
    Waiting,
    Planning(Part),
    Planned(Box<Planned>),
}

/// The part of a query that is being planned, and what it means that it names itself.
enum Part {
    Refused(SqlError),
    /// The rows found last are relation `id`; where they were named.
    Step {
        id: u64,
        scope: Box<Scope>,
        named: Option<usize>,
    },
}

/// Binds WITH queries around the query that reads them.
pub(crate) fn with_bindings(
    mut planned: PlannedQuery,
    bound: impl IntoIterator<Item = (u64, Hir), IntoIter: DoubleEndedIterator>,
) -> PlannedQuery {
    for (id, value) in bound.into_iter().rev() {
        planned.hir = Hir::Let {
            id,
            value: Box::new(value),
            body: Box::new(planned.hir),
        };
    }
    planned
}

fn depth(env: Env<'_>) -> usize {
    let outer = std::iter::successors(env.outer, |ctx| ctx.env.outer);
    outer.count()
}

/// A reference to a WITH query that it may not make to itself.
fn refused(name: &str, why: &str) -> SqlError {
    SqlError::new(
        SqlState::INVALID_RECURSION,
        format!("recursive reference to query \"{name}\" {why}"),
    )
}

/// The two sides of the union that a recursive query is, and whether equal rows are one.
pub(crate) fn terms<'q>(
    name: &str,
    query: &'q Query,
) -> Result<(&'q SetExpr, &'q SetExpr, bool), SqlError> {
    let unsupported = |what: &str, at: Option<&sql::Expr>| {
        let message = format!("{what} in a recursive query is not implemented");
        let at = at.map_or(0, |e| position(e.span()));
        Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).at(at))
    };
    let SetExpr::SetOperation {
        op: SetOperator::Union,
        set_quantifier,
        left,
        right,
    } = query.body.as_ref()
    else {
        let message = format!(
            "recursive query \"{name}\" does not have the form non-recursive-term UNION [ALL] recursive-term"
        );
        return Err(SqlError::new(SqlState::INVALID_RECURSION, message));
    };
    if query.with.is_some() {
        return unsupported("WITH", None);
    }
    if !query.locks.is_empty() {
        return unsupported("FOR UPDATE/SHARE", None);
    }
    if let [first, ..] = crate::query::order::order_exprs(query)? {
        return unsupported("ORDER BY", Some(&first.expr));
    }
    match &query.limit_clause {
        Some(sql::LimitClause::LimitOffset {
            limit: None,
            offset,
            ..
        }) => return unsupported("OFFSET", offset.as_ref().map(|o| &o.value)),
        Some(sql::LimitClause::LimitOffset { limit, .. }) => {
            return unsupported("LIMIT", limit.as_ref());
        }
        Some(sql::LimitClause::OffsetCommaLimit { .. }) => return unsupported("LIMIT", None),
        None if query.fetch.is_some() => return unsupported("LIMIT", None),
        None => {}
    }
    Ok((left, right, *set_quantifier != SetQuantifier::All))
}

/// Whether a word of the query's text is the name. If not, it cannot name itself.
pub(crate) fn mentions(query: &Query, name: &str) -> bool {
    let (text, name) = (query.to_string().to_lowercase(), name.to_lowercase());
    let is_inside = |c: char| c.is_alphanumeric() || c == '_';
    let is_simple = name.chars().all(is_inside);
    !is_simple || text.split(|c| !is_inside(c)).any(|word| word == name)
}

pub(crate) fn fresh_cte(qcx: &QueryContext<'_>) -> u64 {
    let id = qcx.next_cte.get();
    qcx.next_cte.set(id + 1);
    id
}

/// A WITH query to be read by others, with its binding if it has one.
pub(crate) fn bound(
    qcx: &QueryContext<'_>,
    value: Hir,
    scope: Scope,
    env: Env<'_>,
) -> (Planned, Option<(u64, Hir)>) {
    if value.is_correlated() {
        let depth = depth(env);
        let hir = Rows::Copied { hir: value, depth };
        return (Planned { hir, scope }, None);
    }
    let id = fresh_cte(qcx);
    let hir = Rows::Bound(id);
    (Planned { hir, scope }, Some((id, value)))
}

/// Whether a name means a WITH query.
pub(crate) fn is_with_query(qcx: &QueryContext<'_>, name: &str, env: Env<'_>) -> bool {
    let mut ctes = std::iter::successors(env.ctes, |cte| cte.next);
    let is_inside = ctes.any(|cte| match &cte.rows {
        CteRows::Planned(_) => cte.name == name,
        CteRows::Group(group) => group.items.iter().any(|(n, _)| n == name),
    });
    is_inside || qcx.statement.is_some_and(|ctes| ctes.has(name))
}

/// The WITH query of this name, if there is one in scope.
pub(crate) fn with_query(
    qcx: &QueryContext<'_>,
    name: &str,
    at: usize,
    env: Env<'_>,
) -> Result<Option<(Hir, Scope)>, SqlError> {
    let mut next = env.ctes;
    while let Some(cte) = next {
        match &cte.rows {
            CteRows::Planned(planned) if cte.name == name => {
                return Ok(Some(planned.read(env)));
            }
            CteRows::Planned(_) => {}
            CteRows::Group(group) => {
                if let Some(i) = group.items.iter().position(|(n, _)| n == name) {
                    return member(qcx, cte, group, i, at, env).map(Some);
                }
            }
        }
        next = cte.next;
    }
    Ok(None)
}

pub(crate) fn with_recursive(
    qcx: &QueryContext<'_>,
    ctes: &[sql::Cte],
    query: &Query,
    env: Env<'_>,
    in_order: bool,
) -> Result<PlannedQuery, SqlError> {
    let walked: Vec<sql::Cte>;
    let mut ctes = ctes;
    if ctes
        .iter()
        .any(|cte| qcx.clauses.search_and_cycle(cte).is_some())
    {
        let with_columns = ctes
            .iter()
            .map(|cte| super::search_cycle::with_columns(qcx, cte));
        walked = with_columns.collect::<Result<_, _>>()?;
        ctes = &walked;
    }
    let mut names = BTreeSet::new();
    for cte in ctes {
        let name = fold(&cte.alias.name);
        if !names.insert(name.clone()) {
            let message = format!("WITH query name \"{name}\" specified more than once");
            let at = position(cte.alias.name.span);
            return Err(SqlError::new(SqlState::DUPLICATE_ALIAS, message).at(at));
        }
    }
    let group = Group {
        env,
        items: ctes.iter().map(|c| (fold(&c.alias.name), c)).collect(),
        states: RefCell::new(ctes.iter().map(|_| State::Waiting).collect()),
        planning: RefCell::default(),
        bound: RefCell::default(),
        demand: OrderDemand::of(qcx.session.catalog, query, in_order),
    };
    let cte = Cte {
        name: String::new(),
        rows: CteRows::Group(Box::new(group)),
        next: env.ctes,
    };
    let inner = Env {
        ctes: Some(&cte),
        ..env
    };
    let CteRows::Group(group) = &cte.rows else {
        return Err(SqlError::too_complex());
    };
    for i in 0..ctes.len() {
        if matches!(group.states.borrow()[i], State::Waiting) {
            plan_member(qcx, &cte, group, i)?;
        }
    }
    let planned = query_body(qcx, query, inner, in_order)?;
    Ok(with_bindings(planned, group.bound.take()))
}

/// Resolves a reference to query `i` of the group.
fn member<'e>(
    qcx: &QueryContext<'_>,
    cte: &'e Cte<'e>,
    group: &Group<'e>,
    i: usize,
    at: usize,
    env: Env<'_>,
) -> Result<(Hir, Scope), SqlError> {
    if matches!(group.states.borrow()[i], State::Waiting) {
        plan_member(qcx, cte, group, i)?;
    }
    let name = &group.items[i].0;
    // A query that is further down the stack is named again: the recursion is mutual.
    let planning = group.planning.borrow();
    if planning.contains(&i) && planning.last() != Some(&i) {
        let message = "mutual recursion between WITH items is not implemented";
        let at = position(group.items[i].1.alias.name.span);
        let error = SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message);
        return Err(error.with_hint("Use WITH MUTUALLY RECURSIVE.").at(at));
    }
    match &mut group.states.borrow_mut()[i] {
        State::Waiting => Err(SqlError::too_complex()),
        State::Planned(planned) => Ok(planned.read(env)),
        State::Planning(Part::Refused(error)) => Err(error.clone().at(at)),
        State::Planning(Part::Step { id, scope, named }) => {
            if named.replace(at).is_some() {
                return Err(refused(name, "must not appear more than once").at(at));
            }
            if is_in_expression(env, group.env) {
                return Err(refused(name, "must not appear within a subquery").at(at));
            }
            let hir = Hir::Working {
                id: *id,
                types: scope.types(),
                params: vec![],
            };
            Ok((hir, Scope::clone(scope)))
        }
    }
}

fn plan_member<'e>(
    qcx: &QueryContext<'_>,
    cte: &'e Cte<'e>,
    group: &Group<'e>,
    i: usize,
) -> Result<(), SqlError> {
    let (name, item) = &group.items[i];
    let env = Env {
        ctes: Some(cte),
        ..group.env
    };
    group.planning.borrow_mut().push(i);
    let set = |state| group.states.borrow_mut()[i] = state;
    let relation = match terms(name, &item.query) {
        Ok((left, right, distinct)) if mentions(&item.query, name) => {
            let why = "must not appear within its non-recursive term";
            set(State::Planning(Part::Refused(refused(name, why))));
            let base = set_expr(qcx, left, env)?;
            let (hir, scope) = concrete_relation(qcx, base)?;
            let base = (hir, cte_scope(scope, &item.alias)?);
            let id = fresh_cte(qcx);
            let mut scope = base.1.clone();
            for column in &mut scope.columns {
                (column.scale, column.origin) = (None, None);
                column.ty.nullable = true;
            }
            scope.determined.clear();
            scope.is_working = true;
            set(State::Planning(Part::Step {
                id,
                scope: Box::new(scope),
                named: None,
            }));
            let step = set_expr(qcx, right, env)?;
            let named = match &group.states.borrow()[i] {
                State::Planning(Part::Step { named, .. }) => *named,
                State::Planning(Part::Refused(_)) | State::Waiting | State::Planned(_) => None,
            };
            let places = (left, right);
            match named {
                Some(at) => {
                    check_outer_joins(name, &step.0, id).map_err(|e| e.at(at))?;
                    let found = recursion(qcx, name, id, base, step, places, distinct)?;
                    recursion_order::in_order(found, group.demand)
                }
                None => set_operation(qcx, (SetOperator::Union, !distinct), base, step, places)?,
            }
        }
        terms => {
            let error = terms.err().unwrap_or_else(SqlError::too_complex);
            let error = error.at(position(item.alias.name.span));
            set(State::Planning(Part::Refused(error)));
            let planned = plan_query(qcx, &item.query, env, false)?;
            let planned = concrete_outputs(qcx, planned)?;
            let (hir, scope) = as_source(planned)?;
            (hir, cte_scope(scope, &item.alias)?)
        }
    };
    let (hir, scope) = relation;
    let (planned, bound) = bound(qcx, hir, scope, group.env);
    group.bound.borrow_mut().extend(bound);
    set(State::Planned(Box::new(planned)));
    group.planning.borrow_mut().pop();
    Ok(())
}

/// Columns of unknown type become text.
fn concrete_relation(
    qcx: &QueryContext<'_>,
    (hir, mut scope): (Hir, Scope),
) -> Result<(Hir, Scope), SqlError> {
    let columns = scope.columns.iter().enumerate();
    let unknown = columns.filter(|(_, c)| c.ty.ty == SqlType::Unknown);
    let unknown: Vec<usize> = unknown.map(|(i, _)| i).collect();
    if unknown.is_empty() {
        return Ok((hir, scope));
    }
    for column in &unknown {
        scope.columns[*column].ty.ty = SqlType::Text;
    }
    Ok((query::retype(qcx, hir, &unknown, &SqlType::Text)?, scope))
}

/// The query of a base and a step that reads the rows found last as `id`.
fn recursion(
    qcx: &QueryContext<'_>,
    name: &str,
    id: u64,
    base: (Hir, Scope),
    step: (Hir, Scope),
    places: (&SetExpr, &SetExpr),
    distinct: bool,
) -> Result<(Hir, Scope), SqlError> {
    let before: Vec<SqlType> = base.1.columns.iter().map(|c| c.ty.ty.clone()).collect();
    let ((base, mut scope), (step, _)) = align(qcx, base, step, "UNION", places)?;
    for (i, (ty, column)) in before.iter().zip(&scope.columns).enumerate() {
        if *ty != column.ty.ty {
            let message = format!(
                "recursive query \"{name}\" column {} has type {} in non-recursive term but type {} overall",
                i + 1,
                ty.pg_name(),
                column.ty.ty.pg_name()
            );
            let at = crate::query::set_operation::item_position(places.0, i);
            let hint = "Cast the output of the non-recursive term to the correct type.";
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message)
                .at(at)
                .with_hint(hint));
        }
    }
    if distinct {
        crate::query::set_operation::check_rows(&before, places.0)?;
    }
    for column in &mut scope.columns {
        (column.scale, column.origin) = (None, None);
        column.ty.nullable = true;
    }
    scope.determined.clear();
    let mut hir = Hir::Recursive {
        id,
        base: Box::new(base),
        step: Box::new(step),
        kind: if distinct {
            RecursionKind::Union
        } else {
            RecursionKind::UnionAll
        },
        types: scope.types(),
        params: vec![],
    };
    hir.set_recursion_params();
    Ok((hir, scope))
}

impl Planned {
    /// The query that is bound to `id`.
    pub(super) fn bound_to(id: u64, scope: Scope) -> Planned {
        let hir = Rows::Bound(id);
        Planned { hir, scope }
    }

    /// The query as a relation in some place.
    fn read(&self, env: Env<'_>) -> (Hir, Scope) {
        let hir = match &self.hir {
            Rows::Bound(id) => Hir::LocalGet {
                id: *id,
                types: self.scope.types(),
            },
            Rows::Copied { hir, depth: before } => hir.clone().shifted(depth(env) - before),
        };
        (hir, self.scope.clone())
    }
}

/// Whether an expression lies between a FROM item and the query that it belongs to.
fn is_in_expression(env: Env<'_>, query: Env<'_>) -> bool {
    let between = std::iter::successors(env.outer, |ctx| ctx.env.outer);
    let mut between = between.take(depth(env) - depth(query));
    between.any(|ctx| ctx.clause != "FROM")
}

/// An outer join must not leave out rows that the next step may find.
fn check_outer_joins(name: &str, step: &Hir, id: u64) -> Result<(), SqlError> {
    use crate::hir::JoinKind;
    fn reads(hir: &Hir, id: u64) -> bool {
        matches!(hir, Hir::Working { id: read, .. } if *read == id)
            || hir.children().iter().any(|(child, _)| reads(child, id))
    }
    if let Hir::Join {
        left, right, kind, ..
    } = step
    {
        let optional = match kind {
            JoinKind::Inner => vec![],
            JoinKind::Left => vec![right],
            JoinKind::Right => vec![left],
            JoinKind::Full => vec![left, right],
        };
        if optional.into_iter().any(|side| reads(side, id)) {
            return Err(refused(name, "must not appear within an outer join"));
        }
    }
    let mut children = step.children().into_iter();
    children.try_for_each(|(child, _)| check_outer_joins(name, child, id))
}
