//! Queries: from syntax to the HIR.

pub(crate) mod expr;
pub(crate) mod from;
pub mod function;
pub(crate) mod inline;
pub(crate) mod mentions;
pub(crate) mod needs;
mod order;
pub(crate) mod row_security;
pub(crate) mod select;
pub(crate) mod set_operation;
pub(crate) mod with;

use crate::hir::{ColumnRef, Hir, HirScalar};
use crate::params::ParamTypes;
use crate::plans::Effect;
use crate::query::expr::record;
use crate::query::order::input::as_source;
use crate::query::select::locking::note_locks;
use crate::query::select::project_set::rows_of_functions;
use crate::query::with::recursive::{self, with_recursive};
use crate::scope::{Scope, ScopeColumn, ascending};
use crate::session::SessionView;
use crate::statement::stages::check_later_branches;
use crate::types::cast::CastContext;
use crate::types::coerce::{Coercer, LiteralRewrite, Typed};
use crate::types::collation::Collations;
use function::window::Windows;
use mentions::Mentions;
use plan::Finishing;
use plan::mir::ColumnOrder;
use repr::{ColumnType, RelationDesc, SqlError, SqlState, SqlType};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use syntax::ast::clauses::Clauses;
use syntax::ast::position;
use syntax::ast::sql::{Expr, Query, SetExpr, Spanned, Values};
use syntax::error::unsupported_feature;

/// Plans the queries of one statement.
pub struct QueryContext<'a> {
    pub session: &'a SessionView<'a>,
    /// The clauses of the text that is planned.
    clauses: Clauses,
    params: RefCell<ParamTypes>,
    next_cte: Cell<u64>,
    depth: Cell<usize>,
    /// Side effects asked for by functions such as `pg_sleep`.
    effects: RefCell<Vec<Effect>>,
    /// How many calls of `random()` there are.
    random_calls: Cell<u32>,
    sequence_use: Cell<SequenceUse>,
    /// Where the last set-returning function was called.
    last_table_function: Cell<usize>,
    /// Where relations are named, for writing the text with full names.
    uses: RefCell<Vec<NameUse>>,
    /// Constants that a stored definition must have in another form.
    rewritten: Option<RefCell<Vec<LiteralRewrite>>>,
    /// NATURAL joins of a definition.
    naturals: RefCell<Vec<NaturalUse>>,
    /// The text is that of a stored definition.
    stored: bool,
    /// The query may be read at any time: see `from::any_time`.
    any_time: Cell<bool>,
    /// Collects the objects that the text names, if the caller asks for them.
    mentions: Option<RefCell<Mentions>>,
    /// The privileges that the names need.
    noted: RefCell<needs::NeedsCollector>,
    /// The WITH queries of the whole statement, and which of them were read.
    statement: Option<&'a StatementCtes>,
    read_ctes: RefCell<BTreeSet<usize>>,
    /// The order of the rows of the FROM items that are being planned is observed: see
    /// `order::input`.
    keeps_order: Cell<bool>,
    /// The statement takes the first rows of its query, or writes them in their order.
    root_keeps_order: Cell<bool>,
    inherited: RefCell<expr::inherited::OperandTraits>,
    view_orders: order::view_order::ViewOrders,
    locking: RefCell<select::locking::Locking>,
    pub(crate) inlining: inline::Inlining,
    /// `None`: no policies apply, because the plan is a definition that no session runs.
    reader: Option<row_security::Reader>,
}

/// The context of a VALUES list.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ValuesIn {
    Query,
    /// The order of the rows matters, so the last column is the row number.
    Order,
    /// The list is the whole source of an INSERT, where one row is a select list.
    Insert,
}

/// A relation's name in the text, or a constant that a definition has in another form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NameUse {
    /// Characters, from 1; `end` is the one after the last.
    pub start: usize,
    pub end: usize,
    /// The name with its schema, quoted where needed.
    pub full_name: String,
}

/// A NATURAL join in the text of a definition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NaturalUse {
    /// The first character of what is joined, from 1. NATURAL stands before it.
    pub start: usize,
    /// The character after it.
    pub end: usize,
    /// `USING (a, b)`
    pub condition: String,
}

/// How deep queries and expressions may nest.
const DEPTH_MAX: usize = 200;

/// A query's rows, its hidden sort columns included, and what is to be done with them.
pub struct PlannedQuery {
    pub hir: Hir,
    /// All columns of `hir`; the first ones are the answer's.
    pub scope: Scope,
    /// Number of columns of the answer.
    pub arity: usize,
    pub order_by: Vec<ColumnOrder>,
    pub limit: Option<HirScalar>,
    pub offset: Option<HirScalar>,
}

/// The environment in which the names of an expression or a query are resolved.
#[derive(Clone, Copy)]
pub(crate) struct Env<'e> {
    /// Scopes outside of this one, the innermost first.
    outer: Option<&'e Ctx<'e>>,
    nearest: OuterScopeKind,
    ctes: Option<&'e Cte<'e>>,
}

/// The kind of the nearest outer scope.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OuterScopeKind {
    /// The rows that a subquery or a LATERAL item is evaluated for.
    Visible,
    /// Items of the FROM clause that is being planned, to the left of the next one: LATERAL items
    /// see them. A clause has several such scopes where joins are nested; together they are one
    /// namespace.
    Beside,
    /// The same, for what does not see them: an item that is not LATERAL, or the condition of a
    /// join.
    Hidden,
}

impl<'e> Env<'e> {
    fn root() -> Env<'e> {
        Env {
            outer: None,
            nearest: OuterScopeKind::Visible,
            ctes: None,
        }
    }

    /// The environment for planning an expression or a subquery in the scope of `ctx`.
    fn inside(ctx: &'e Ctx<'e>) -> Env<'e> {
        Env {
            outer: Some(ctx),
            nearest: OuterScopeKind::Visible,
            ctes: ctx.env.ctes,
        }
    }

    /// The environment of a LATERAL item of the FROM clause that is being planned.
    fn lateral(self) -> Env<'e> {
        match self.nearest {
            OuterScopeKind::Beside => Env {
                nearest: OuterScopeKind::Visible,
                ..self
            },
            OuterScopeKind::Visible | OuterScopeKind::Hidden => self,
        }
    }

    /// The environment of what does not see the other items of the FROM clause.
    fn without_items(self) -> Env<'e> {
        match self.nearest {
            OuterScopeKind::Beside => Env {
                nearest: OuterScopeKind::Hidden,
                ..self
            },
            OuterScopeKind::Visible | OuterScopeKind::Hidden => self,
        }
    }
}

/// A WITH query in scope, and those before it.
pub(crate) struct Cte<'e> {
    name: String,
    rows: CteRows<'e>,
    next: Option<&'e Cte<'e>>,
}

/// Where the rows of a WITH query are.
enum CteRows<'e> {
    Planned(Box<with::recursive::Planned>),
    /// All queries of a WITH RECURSIVE, which see each other.
    Group(Box<with::recursive::Group<'e>>),
}

/// Where an expression stands.
pub(crate) struct Ctx<'e> {
    scope: &'e Scope,
    env: Env<'e>,
    /// The clause, for messages: `WHERE`.
    clause: &'static str,
    aggregates: bool,
    /// An aggregate was planned here. The expressions need not show it: `pg_typeof(max(a))` is a
    /// constant.
    aggregated: Cell<bool>,
    table_functions: bool,
    windows: Windows<'e>,
    /// The select list, where its items can be named.
    outputs: Option<select::qualify::Outputs<'e>>,
    /// Where each column of `scope` was named first.
    seen: RefCell<BTreeMap<usize, usize>>,
}

impl<'e> Ctx<'e> {
    fn new(scope: &'e Scope, env: Env<'e>, clause: &'static str) -> Ctx<'e> {
        Ctx {
            scope,
            env,
            clause,
            aggregates: false,
            aggregated: Cell::new(false),
            table_functions: false,
            windows: Windows::Refused,
            outputs: None,
            seen: RefCell::default(),
        }
    }

    /// The number of scopes around this one.
    fn levels(&self) -> usize {
        std::iter::successors(self.env.outer, |outer| outer.env.outer).count()
    }

    /// The scopes that names are looked up in, from the innermost on.
    fn places(&'e self) -> impl Iterator<Item = NameScope<'e>> {
        let own = NameScope {
            ctx: self,
            level: 0,
            namespace: 0,
        };
        std::iter::successors(Some(own), |place| place.next())
    }
}

/// A scope in which an expression may find names.
#[derive(Clone, Copy)]
pub(crate) struct NameScope<'e> {
    ctx: &'e Ctx<'e>,
    /// How many scopes further out it is.
    level: usize,
    /// Scopes of one namespace have the same number: a name that several of them have is ambiguous.
    namespace: usize,
}

impl<'e> NameScope<'e> {
    /// The next scope further out that is visible from here.
    fn next(self) -> Option<NameScope<'e>> {
        let env = self.ctx.env;
        let mut outer = NameScope {
            ctx: env.outer?,
            level: self.level + 1,
            namespace: self.namespace + usize::from(env.nearest != OuterScopeKind::Beside),
        };
        if env.nearest != OuterScopeKind::Hidden {
            return Some(outer);
        }
        while outer.ctx.env.nearest == OuterScopeKind::Beside {
            outer.ctx = outer.ctx.env.outer?;
            outer.level += 1;
        }
        outer.next()
    }
}

impl<'a> QueryContext<'a> {
    pub fn new(session: &'a SessionView<'a>, params: ParamTypes) -> QueryContext<'a> {
        QueryContext {
            session,
            clauses: Clauses::default(),
            params: RefCell::new(params),
            next_cte: Cell::new(0),
            depth: Cell::new(0),
            effects: RefCell::default(),
            random_calls: Cell::new(0),
            sequence_use: Cell::default(),
            last_table_function: Cell::new(0),
            uses: RefCell::default(),
            rewritten: None,
            naturals: RefCell::default(),
            stored: false,
            any_time: Cell::new(false),
            mentions: None,
            noted: RefCell::default(),
            statement: None,
            read_ctes: RefCell::default(),
            keeps_order: Cell::new(false),
            root_keeps_order: Cell::new(false),
            inherited: RefCell::default(),
            view_orders: order::view_order::ViewOrders::default(),
            locking: RefCell::default(),
            inlining: inline::Inlining::default(),
            reader: row_security::Reader::of_session(session),
        }
    }

    /// Plans a text of the catalog. Release 0.1.0 refused less than PostgreSQL does, and what it
    /// stored has to stay readable: names that are ambiguous now mean the first column found, and
    /// constants without a type are text.
    pub fn of_stored(session: &'a SessionView<'a>) -> QueryContext<'a> {
        QueryContext {
            stored: true,
            ..QueryContext::new(session, ParamTypes::forbidden())
        }
    }

    /// Plans something that the catalog will keep as text: [`crate::statement`] makes it
    /// independent of the session.
    pub fn of_definition(session: &'a SessionView<'a>) -> QueryContext<'a> {
        QueryContext {
            rewritten: Some(RefCell::default()),
            ..QueryContext::new(session, ParamTypes::forbidden())
        }
    }

    /// Plans a stored definition whose text is to be made again.
    pub fn of_stored_definition(session: &'a SessionView<'a>) -> QueryContext<'a> {
        QueryContext {
            stored: true,
            ..QueryContext::of_definition(session)
        }
    }

    pub fn with_clauses(mut self, clauses: Clauses) -> QueryContext<'a> {
        self.clauses = clauses;
        self
    }

    pub(crate) fn with_reader(mut self, reader: Option<row_security::Reader>) -> QueryContext<'a> {
        self.reader = reader;
        self
    }

    /// Goes on with another text of the same routine.
    pub(crate) fn set_clauses(&mut self, clauses: Clauses) {
        self.clauses = clauses;
    }

    pub(crate) fn set_params(&self, params: ParamTypes) {
        self.params.replace(params);
    }

    pub(crate) fn clauses(&self) -> &Clauses {
        &self.clauses
    }

    /// The types of the parameters, as far as they are known.
    pub fn into_params(self) -> ParamTypes {
        self.params.into_inner()
    }

    pub fn take_effects(&self) -> Vec<Effect> {
        self.effects.take()
    }

    /// Whether something was planned whose value is drawn when the statement runs.
    pub fn is_random(&self) -> bool {
        self.random_calls.get() > 0
    }

    /// The numbers of planned calls of `random()`, and of sequence functions.
    pub(crate) fn volatile_calls(&self) -> (u32, usize) {
        (self.random_calls.get(), self.sequence_use.get().calls)
    }

    /// Goes on where another planner of the same statement is: each call of `random()`, and each
    /// WITH query, has a number of its own.
    pub fn count_calls_from(&self, other: &QueryContext<'_>) {
        self.random_calls.set(other.random_calls.get());
        self.sequence_use.set(other.sequence_use.get());
        self.next_cte.set(other.next_cte.get());
    }

    pub fn take_uses(&self) -> Vec<NameUse> {
        self.uses.take()
    }

    pub fn take_naturals(&self) -> Vec<NaturalUse> {
        self.naturals.take()
    }

    pub fn take_rewritten(&self) -> Vec<LiteralRewrite> {
        self.rewritten.as_ref().map_or(vec![], RefCell::take)
    }

    pub fn collations(&self) -> Collations<'_> {
        self.session.collations()
    }

    pub fn coercer(&self) -> Coercer<'_> {
        Coercer {
            params: &self.params,
            eval: self.session.eval,
            session: self.session,
            rewritten: self.rewritten.as_ref(),
            stored: self.stored,
            mentions: self.mentions.as_ref(),
        }
    }

    /// Guards recursion.
    fn nested<T>(&self, f: impl FnOnce() -> Result<T, SqlError>) -> Result<T, SqlError> {
        plan::budget::checkpoint();
        if self.depth.get() >= DEPTH_MAX {
            return Err(SqlError::too_complex());
        }
        self.depth.set(self.depth.get() + 1);
        let result = f();
        self.depth.set(self.depth.get() - 1);
        result
    }
}

/// Plans a query that stands alone.
pub fn root(qcx: &QueryContext<'_>, query: &Query) -> Result<PlannedQuery, SqlError> {
    // Rows of functions are not numbered for this LIMIT: it ends their computation early, and gets
    // them as they come.
    qcx.root_keeps_order.set(order::input::is_cut(query));
    let planned = plan_query(qcx, query, Env::root(), false)?;
    concrete_outputs(qcx, planned)
}

/// The same, but constants in the select list may still be without a type.
pub(crate) fn root_untyped(
    qcx: &QueryContext<'_>,
    query: &Query,
) -> Result<PlannedQuery, SqlError> {
    plan_query(qcx, query, Env::root(), false)
}

/// The same, with an order also if it only comes from what the query reads.
pub fn root_in_order(qcx: &QueryContext<'_>, query: &Query) -> Result<PlannedQuery, SqlError> {
    let planned = plan_query(qcx, query, Env::root(), true)?;
    concrete_outputs(qcx, planned)
}

/// Plans an expression over the columns of one relation.
pub fn scalar(
    qcx: &QueryContext<'_>,
    expr: &Expr,
    scope: &Scope,
    clause: &'static str,
) -> Result<Typed, SqlError> {
    expr::plan_expr(qcx, &Ctx::new(scope, Env::root(), clause), expr)
}

/// An expression for a column of this type: see `wanted`.
pub fn scalar_for(
    qcx: &QueryContext<'_>,
    expr: &Expr,
    scope: &Scope,
    clause: &'static str,
    ty: &SqlType,
) -> Result<Typed, SqlError> {
    let ctx = Ctx::new(scope, Env::root(), clause);
    record::wanted(qcx, &ctx, expr, ty, CastContext::Assignment)
}

/// Plans a query. `in_order`: the order of its rows is observed, also without an ORDER BY.
fn plan_query(
    qcx: &QueryContext<'_>,
    query: &Query,
    env: Env<'_>,
    in_order: bool,
) -> Result<PlannedQuery, SqlError> {
    qcx.nested(|| {
        refuse_extensions(query)?;
        let in_order = in_order || order::input::is_cut(query) && qcx.depth.get() > 1;
        match &query.with {
            None => query_body(qcx, query, env, in_order),
            Some(with) if with.recursive => match qcx.clauses.mutually_recursive(with) {
                Some(clause) => {
                    with::mutual::plan(qcx, clause, &with.cte_tables, query, env, in_order)
                }
                None => with_recursive(qcx, &with.cte_tables, query, env, in_order),
            },
            Some(with) => {
                check_names(&with.cte_tables)?;
                let ctes_in_order =
                    in_order || order::input::any_observes_order(qcx.session.catalog, query);
                with_ctes(qcx, &with.cte_tables, ctes_in_order, query, env, in_order)
            }
        }
    })
}

/// Plans the first of the WITH queries, then the rest with it in scope.
fn with_ctes(
    qcx: &QueryContext<'_>,
    ctes: &[syntax::ast::sql::Cte],
    ctes_in_order: bool,
    query: &Query,
    env: Env<'_>,
    in_order: bool,
) -> Result<PlannedQuery, SqlError> {
    let Some((first, rest)) = ctes.split_first() else {
        return query_body(qcx, query, env, in_order);
    };
    with::search_cycle::refuse_clauses(qcx, first)?;
    let name = syntax::parse::fold(&first.alias.name);
    let planned = plan_query(qcx, &first.query, env, ctes_in_order)?;
    let planned = concrete_outputs(qcx, planned)?;
    let (value, scope) = as_source(planned)?;
    let scope = from::cte_scope(scope, &first.alias)?;
    let (planned, bound) = recursive::bound(qcx, value, scope, env);
    let cte = Cte {
        name,
        rows: CteRows::Planned(Box::new(planned)),
        next: env.ctes,
    };
    let inner = Env {
        ctes: Some(&cte),
        ..env
    };
    let planned = with_ctes(qcx, rest, ctes_in_order, query, inner, in_order)?;
    Ok(with::recursive::with_bindings(planned, bound))
}

fn query_body(
    qcx: &QueryContext<'_>,
    query: &Query,
    env: Env<'_>,
    in_order: bool,
) -> Result<PlannedQuery, SqlError> {
    if let Some(merged) = order::merged(query) {
        return plan_query(qcx, &merged, env, in_order);
    }
    let order_by = order::order_exprs(query)?;
    note_locks(qcx, query)?;
    let mut planned = match query.body.as_ref() {
        SetExpr::Select(select) => select::select(qcx, select, order_by, env, in_order)?,
        SetExpr::Values(values) if in_order && order_by.is_empty() => {
            let (hir, scope) = values_for(qcx, values, env, ValuesIn::Order)?;
            let arity = scope.columns.len() - 1;
            PlannedQuery::sorted(hir, scope, arity, vec![ascending(arity)])
        }
        SetExpr::Query(inner) if order_by.is_empty() => {
            let (hir, scope) = as_source(plan_query(qcx, inner, env, in_order)?)?;
            let arity = scope.columns.iter().filter(|c| !c.is_nameless()).count();
            let order_by = scope.order.clone();
            PlannedQuery::sorted(hir, scope, arity, order_by)
        }
        body => match order::union_order::branches(body).filter(|_| order_by.is_empty()) {
            Some(branches) => order::union_order::plan(qcx, &branches, env, in_order)?,
            None => {
                let (hir, scope) = set_expr(qcx, body, env)?;
                let order_by = order::order_outputs(qcx, order_by, &scope)?;
                order::sorted_by_outputs(qcx, hir, scope, order_by)?
            }
        },
    };
    let (limit, offset) = order::limit(qcx, query, env)?;
    let is_cut_union = limit.is_some()
        && order_by.is_empty()
        && matches!(*query.body, SetExpr::SetOperation { .. });
    if is_cut_union && qcx.sequence_use.get().routines > 0 {
        check_later_branches(qcx.session.catalog, &mut planned.hir)?;
    }
    match limit {
        Some(limit) if query.fetch.as_ref().is_some_and(|fetch| fetch.with_ties) => {
            // The order of the input follows these keys, and must not part ties.
            let keys = &planned.order_by[..order_by.len().min(planned.order_by.len())];
            planned.hir = order::with_ties(planned.hir, keys, limit, offset);
        }
        limit => {
            planned.limit = limit;
            planned.offset = offset;
        }
    }
    Ok(planned)
}

/// A part of a set operation, or a query in parentheses.
fn set_expr(
    qcx: &QueryContext<'_>,
    body: &SetExpr,
    env: Env<'_>,
) -> Result<(Hir, Scope), SqlError> {
    qcx.nested(|| match body {
        SetExpr::Select(select) => {
            let planned = select::select(qcx, select, &[], env, false)?;
            as_relation(planned)
        }
        SetExpr::Query(query) => {
            let planned = plan_query(qcx, query, env, false)?;
            as_relation(planned)
        }
        SetExpr::Values(values) => plan_values(qcx, values, env),
        SetExpr::SetOperation { .. } => set_operation::set_operations(qcx, body, env),
        SetExpr::Table(_) => Err(unsupported_feature("TABLE in this place")),
        SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_) => {
            let message =
                "WITH clause containing a data-modifying statement must be at the top level";
            Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
        }
    })
}

fn plan_values(
    qcx: &QueryContext<'_>,
    values: &Values,
    env: Env<'_>,
) -> Result<(Hir, Scope), SqlError> {
    values_for(qcx, values, env, ValuesIn::Query)
}

fn values_for(
    qcx: &QueryContext<'_>,
    values: &Values,
    env: Env<'_>,
    place: ValuesIn,
) -> Result<(Hir, Scope), SqlError> {
    let scope = Scope::default();
    let mut ctx = Ctx::new(&scope, env, "VALUES");
    ctx.table_functions = place == ValuesIn::Insert && values.rows.len() == 1;
    let mut columns: Vec<Vec<Typed>> = vec![];
    for (i, row) in values.rows.iter().enumerate() {
        let fields = record::expanded(qcx, &ctx, &row.content)?;
        if i == 0 {
            columns.resize(fields.len(), vec![]);
        }
        if fields.len() != columns.len() {
            let at = row.content.first().map_or(0, |e| position(e.span()));
            let message = "VALUES lists must all be the same length";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(at));
        }
        for (column, field) in columns.iter_mut().zip(fields) {
            column.push(field);
        }
    }
    if place == ValuesIn::Order {
        let number = |i| HirScalar::literal(repr::Datum::Int64(i), SqlType::Int64);
        let numbers = (1..).take(values.rows.len());
        columns.push(
            numbers
                .map(|i| Typed::new(number(i), SqlType::Int64))
                .collect(),
        );
    }
    let mut types = vec![];
    let (mut coerced, mut collations) = (vec![], vec![]);
    for column in columns {
        collations.push(qcx.collations().of_all(&column)?.as_column());
        // Only literals without a type stay so: an INSERT gives them its column's type.
        if column.iter().all(Typed::is_unknown) {
            types.push(SqlType::Unknown);
            coerced.push(column.into_iter().map(|t| t.expr).collect::<Vec<_>>());
            continue;
        }
        let (exprs, ty) = qcx.coercer().unify(column, "VALUES")?;
        types.push(ty);
        coerced.push(exprs);
    }
    let (hir, mut scope) = if coerced.iter().flatten().any(HirScalar::has_table_func) {
        rows_of_functions(coerced, types)?
    } else {
        rows_of(coerced, types, values.rows.len())?
    };
    for (column, collation) in scope.columns.iter_mut().zip(collations) {
        column.collation = collation;
    }
    Ok((hir, scope))
}

/// A constant if all values are literals, else a union of single rows.
pub(crate) fn rows_of(
    columns: Vec<Vec<HirScalar>>,
    types: Vec<SqlType>,
    height: usize,
) -> Result<(Hir, Scope), SqlError> {
    let no_columns = |_: ColumnRef| SqlType::Unknown.nullable(true);
    let column_types: Vec<ColumnType> = columns
        .iter()
        .zip(&types)
        .map(|(column, ty)| {
            let nullable = column.iter().any(|e| e.typ(&no_columns).nullable);
            ty.clone().nullable(nullable)
        })
        .collect();
    let literals = columns
        .iter()
        .flatten()
        .all(|e| matches!(e, HirScalar::Literal(Ok(_), _)));
    let hir = if literals {
        let rows = (0..height)
            .map(|i| repr::Row::pack(columns.iter().filter_map(|c| c[i].as_literal())))
            .collect();
        Hir::Constant {
            rows,
            types: column_types.clone(),
        }
    } else {
        let mut columns: Vec<_> = columns.into_iter().map(Vec::into_iter).collect();
        let mut inputs = vec![];
        for _ in 0..height {
            let row = columns.iter_mut().filter_map(Iterator::next).collect();
            inputs.push(Hir::unit().map(row));
        }
        match inputs.len() {
            1 => inputs.remove(0),
            _ => Hir::Union { inputs },
        }
    };
    let columns = column_types
        .into_iter()
        .enumerate()
        .map(|(i, ty)| ScopeColumn {
            relation: None,
            name: format!("column{}", i + 1),
            ty,
            scale: None,
            origin: None,
            hidden: false,
            is_function_result: false,
            collation: Default::default(),
        })
        .collect();
    Ok((
        hir,
        Scope {
            columns,
            ..Scope::default()
        },
    ))
}

/// Applies order, limit and projection, so that the query is a relation like any other.
pub(crate) fn as_relation(planned: PlannedQuery) -> Result<(Hir, Scope), SqlError> {
    let PlannedQuery {
        mut hir,
        scope,
        arity,
        order_by,
        limit,
        offset,
    } = planned;
    if limit.is_some() || offset.is_some() {
        hir = Hir::TopK {
            input: Box::new(hir),
            group_key: vec![],
            order_key: order_by,
            limit,
            offset: offset.map(Box::new),
        };
    }
    let outputs: Vec<usize> = (0..arity).collect();
    if scope.columns.len() > arity {
        hir = hir.project(outputs.clone());
    }
    Ok((hir, scope.project(&outputs)))
}

/// Gives columns that still are of unknown type the type text.
fn concrete_outputs(
    qcx: &QueryContext<'_>,
    mut planned: PlannedQuery,
) -> Result<PlannedQuery, SqlError> {
    let unknown: Vec<usize> = (0..planned.arity)
        .filter(|i| planned.scope.columns[*i].ty.ty == SqlType::Unknown)
        .collect();
    if unknown.is_empty() {
        return Ok(planned);
    }
    planned.hir = retype(qcx, planned.hir, &unknown, &SqlType::Text)?;
    for column in unknown {
        planned.scope.columns[column].ty.ty = SqlType::Text;
    }
    Ok(planned)
}

/// Replaces columns of unknown type by columns of type `to`, in the expressions that make them
/// where those can be found (so that parameters get their type), else by a cast on top.
pub(crate) fn retype(
    qcx: &QueryContext<'_>,
    hir: Hir,
    columns: &[usize],
    to: &SqlType,
) -> Result<Hir, SqlError> {
    let cast = |expr: HirScalar| {
        let typed = Typed::new(expr, SqlType::Unknown);
        qcx.coercer().coerce(typed, to, CastContext::Assignment)
    };
    match hir {
        Hir::Project { input, outputs } => {
            let inner: Vec<usize> = columns.iter().map(|c| outputs[*c]).collect();
            let input = Box::new(retype(qcx, *input, &inner, to)?);
            Ok(Hir::Project { input, outputs })
        }
        Hir::Map { input, mut scalars } => {
            let arity = input.arity();
            let below: Vec<usize> = columns.iter().copied().filter(|c| *c < arity).collect();
            for column in columns.iter().filter(|c| **c >= arity) {
                let slot = &mut scalars[column - arity];
                *slot = cast(std::mem::replace(slot, HirScalar::bool(true)))?;
            }
            let input = if below.is_empty() {
                input
            } else {
                Box::new(retype(qcx, *input, &below, to)?)
            };
            Ok(Hir::Map { input, scalars })
        }
        Hir::Filter { input, predicates } => Ok(Hir::Filter {
            input: Box::new(retype(qcx, *input, columns, to)?),
            predicates,
        }),
        Hir::Let { id, value, body } => Ok(Hir::Let {
            id,
            value,
            body: Box::new(retype(qcx, *body, columns, to)?),
        }),
        Hir::Union { inputs } => Ok(Hir::Union {
            inputs: inputs
                .into_iter()
                .map(|i| retype(qcx, i, columns, to))
                .collect::<Result<_, _>>()?,
        }),
        Hir::Constant { rows, mut types } => {
            let mut converted = vec![];
            for row in &rows {
                let mut datums = vec![];
                for (i, datum) in row.iter().enumerate() {
                    let ty = types[i].ty.clone();
                    let literal = HirScalar::literal(datum, ty);
                    datums.push(if columns.contains(&i) {
                        cast(literal)?
                    } else {
                        literal
                    });
                }
                let constants = datums.iter().all(|d| d.as_literal().is_some());
                if !constants {
                    return Err(unsupported_feature("a constant of this type in VALUES"));
                }
                converted.push(repr::Row::pack(
                    datums.iter().filter_map(HirScalar::as_literal),
                ));
            }
            for column in columns {
                types[*column].ty = to.clone();
            }
            Ok(Hir::Constant {
                rows: converted,
                types,
            })
        }
        other => {
            // The values are strings already; only the label changes.
            let arity = other.arity();
            let mut scalars = vec![];
            let mut outputs: Vec<usize> = (0..arity).collect();
            for column in columns {
                outputs[*column] = arity + scalars.len();
                scalars.push(cast(HirScalar::column(*column))?);
            }
            Ok(other.map(scalars).project(outputs))
        }
    }
}

impl PlannedQuery {
    /// All rows of a relation, whose first `arity` columns are the answer's.
    fn sorted(hir: Hir, scope: Scope, arity: usize, order_by: Vec<ColumnOrder>) -> PlannedQuery {
        PlannedQuery {
            hir,
            scope,
            arity,
            order_by,
            limit: None,
            offset: None,
        }
    }

    /// The plan and the finishing of a query that answers a client, with limit and offset where
    /// they are not constants.
    pub fn into_parts(mut self, collations: Collations<'_>) -> Result<QueryParts, SqlError> {
        let counts = self.limit.iter().chain(&self.offset);
        if counts.into_iter().any(HirScalar::has_subquery) {
            self.hir = Hir::TopK {
                input: Box::new(self.hir),
                group_key: vec![],
                order_key: self.order_by.clone(),
                limit: self.limit.take(),
                offset: self.offset.take().map(Box::new),
            };
        }
        let columns = &self.scope.columns[..self.arity];
        let mut desc =
            RelationDesc::from_columns(columns.iter().map(|c| (c.name.clone(), c.ty.clone())));
        desc.origins = columns.iter().map(|c| c.origin).collect();
        desc.collations = collations.of_result(columns.iter().map(|c| &c.collation));
        let constant = |e: &Option<HirScalar>| e.as_ref().map(constant_count);
        let (limit, offset) = (constant(&self.limit), constant(&self.offset));
        let lower =
            |e: Option<HirScalar>| e.map(|e| crate::lower::lower_scalar(e, &[])).transpose();
        let finishing = Finishing {
            order_by: self.order_by,
            limit: limit.flatten(),
            offset: offset.flatten().unwrap_or(0),
            project: (0..self.arity).collect(),
        };
        // LIMIT NULL is no limit.
        let is_null = |e: &HirScalar| matches!(e.as_literal(), Some(repr::Datum::Null));
        let dynamic =
            |e: Option<HirScalar>| e.filter(|e| constant_count(e).is_none() && !is_null(e));
        Ok(QueryParts {
            hir: self.hir,
            finishing,
            limit: lower(dynamic(self.limit))?,
            offset: lower(dynamic(self.offset))?,
            desc,
        })
    }
}

/// A planned query, ready to be lowered.
pub struct QueryParts {
    pub hir: Hir,
    pub finishing: Finishing,
    pub limit: Option<plan::ScalarExpr>,
    pub offset: Option<plan::ScalarExpr>,
    pub desc: RelationDesc,
}

/// The value of a literal LIMIT or OFFSET.
fn constant_count(expr: &HirScalar) -> Option<u64> {
    match expr.as_literal()? {
        repr::Datum::Int64(n) => u64::try_from(n).ok(),
        _ => None,
    }
}

fn refuse_extensions(query: &Query) -> Result<(), SqlError> {
    let extended = query.for_clause.is_some()
        || query.settings.is_some()
        || query.format_clause.is_some()
        || !query.pipe_operators.is_empty();
    if extended {
        return Err(unsupported_feature("this clause of a query"));
    }
    Ok(())
}

pub use expr::record::numbered as numbered_field;
pub use expr::special::row_fields;
pub use expr::system_column::OWN_TRANSACTION;
pub use from::{desc_scope, relation_hir, stored_hir};
pub use function::sequence_fn::SequenceUse;
pub use with::{GivenRows, StatementCtes, check_names};

/// A query as a relation: its order matters only where it limits the rows.
pub fn root_relation(
    qcx: &QueryContext<'_>,
    query: &Query,
) -> Result<(Hir, RelationDesc), SqlError> {
    ordered_relation(qcx, query).map(without_sort_keys)
}

/// Drops the columns that [`ordered_relation`] has added.
pub(crate) fn without_sort_keys((mut hir, scope): (Hir, Scope)) -> (Hir, RelationDesc) {
    let width = scope.columns.len();
    let desc = scope.named_columns();
    if desc.arity() < width {
        hir = hir.project((0..desc.arity()).collect());
    }
    (hir, desc)
}

/// The same with its order. Sort keys that are not among its columns follow them, without names.
pub(crate) fn ordered_relation(
    qcx: &QueryContext<'_>,
    query: &Query,
) -> Result<(Hir, Scope), SqlError> {
    let planned = plan_query(qcx, query, Env::root(), order::input::is_cut(query))?;
    as_source(concrete_outputs(qcx, planned)?)
}

/// The same in the order in which its routines return their rows.
pub(crate) fn relation_in_order(
    qcx: &QueryContext<'_>,
    query: &Query,
) -> Result<(Hir, Scope), SqlError> {
    as_source(concrete_outputs(
        qcx,
        plan_query(qcx, query, Env::root(), true)?,
    )?)
}

/// The source of an INSERT: columns of literals may still be of unknown type. The rows have further
/// columns if these are needed for their order.
pub fn source_relation(
    qcx: &QueryContext<'_>,
    query: &Query,
) -> Result<(Hir, Scope, Vec<ColumnOrder>), SqlError> {
    if let SetExpr::Values(values) = query.body.as_ref()
        && query.with.is_none()
        && query.order_by.is_none()
        && query.limit_clause.is_none()
        && query.fetch.is_none()
    {
        let (hir, scope) = values_for(qcx, values, Env::root(), ValuesIn::Insert)?;
        return Ok((hir, scope, vec![]));
    }
    qcx.root_keeps_order.set(true);
    let mut planned = plan_query(qcx, query, Env::root(), order::input::is_cut(query))?;
    let (arity, order_by) = (planned.arity, planned.order_by.clone());
    planned.arity = planned.scope.columns.len();
    let (hir, mut scope) = as_relation(planned)?;
    scope.columns.truncate(arity);
    Ok((hir, scope, order_by))
}

/// The relations of a FROM clause beside the table that a statement writes.
pub fn from_clause(
    qcx: &QueryContext<'_>,
    from: &[syntax::ast::sql::TableWithJoins],
    target: &Scope,
) -> Result<(Hir, Scope), SqlError> {
    let (hir, scope) = from::from(qcx, from, Env::root())?;
    from::check_duplicates(target, &scope)?;
    Ok((hir, scope))
}

/// A condition over the columns of one scope.
pub fn condition(
    qcx: &QueryContext<'_>,
    expr: &Expr,
    scope: &Scope,
    clause: &'static str,
) -> Result<HirScalar, SqlError> {
    expr::boolean(qcx, &Ctx::new(scope, Env::root(), clause), expr, clause)
}

/// Whether a row of the scope has a partner in a FROM clause: DELETE ... USING.
pub fn exists_from(
    qcx: &QueryContext<'_>,
    from: &[syntax::ast::sql::TableWithJoins],
    selection: Option<&Expr>,
    scope: &Scope,
) -> Result<HirScalar, SqlError> {
    let outer = Ctx::new(scope, Env::root(), "WHERE");
    let env = Env::inside(&outer);
    // USING is a clause beside the table that is written.
    let hidden = Env {
        nearest: OuterScopeKind::Hidden,
        ..env
    };
    let (mut hir, inner) = from::from(qcx, from, hidden)?;
    from::check_duplicates(scope, &inner)?;
    if let Some(selection) = selection {
        let ctx = Ctx::new(&inner, env, "WHERE");
        let predicate = expr::boolean(qcx, &ctx, selection, "WHERE")?;
        hir = hir.filter(predicate.into_conjuncts());
    }
    Ok(HirScalar::Exists(Box::new(hir)))
}

/// The items of RETURNING: names and expressions over the scope.
pub fn returning_list(
    qcx: &QueryContext<'_>,
    scope: &Scope,
    items: &[syntax::ast::sql::SelectItem],
) -> Result<Vec<(String, Typed)>, SqlError> {
    let ctx = Ctx::new(scope, Env::root(), "RETURNING");
    let (names, typed) = select::select_list(qcx, &ctx, items)?;
    let mut list = vec![];
    for ((_, name), typed) in names.into_iter().zip(typed) {
        list.push((name, qcx.coercer().concrete(typed)?));
    }
    Ok(list)
}
