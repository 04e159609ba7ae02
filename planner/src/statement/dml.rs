//! INSERT, UPDATE, DELETE.

mod batches;
mod conflict;
mod literal_rows;
pub(crate) mod locked;
pub(super) mod merge;
mod policies;
pub(crate) mod random_defaults;
mod returning;
pub(super) mod session_relations;
mod subfield;
pub(super) mod with;
pub mod writable;

use super::StatementContext;
use super::connector::ingest::check_not_upstream;
use super::ddl::rules::{RowRules, generated_columns};
use super::ddl::types::domain::inherited_default;
use super::definition::stored::plan_default;
use super::volatile_calls::{lower_rows, take_calls};
use crate::hir::{Hir, HirScalar, JoinKind};
use crate::names::{Relation, item_desc, visible_columns};
use crate::params::ParamTypes;
use crate::plans::{DeletePlan, InsertPlan, Plan, UpdatePlan, WritePlan};
use crate::query::expr::json::assign_part;
use crate::query::expr::record::expand_stars;
use crate::query::expr::subquery::row_subquery;
use crate::query::function::sequence_fn;
use crate::query::needs::watch_target;
use crate::query::needs::{WrittenTable, note_write};
use crate::query::select::project_set::calls_table_function;
use crate::query::set_operation::item_position;
use crate::query::with::lower_with_ctes;
use crate::query::{
    self, QueryContext, desc_scope, exists_from, from_clause, row_fields, rows_of, scalar_for,
    source_relation, stored_hir,
};
use crate::scope::{RelationName, Scope, Written};
use crate::session::SessionView;
use crate::statement::ddl::sequence::column::{check_updatable, ignores_value};
use crate::statement::rights::Columns;
use crate::types::cast::CastContext;
use crate::types::coerce::Typed;
use batches::order_batches_by_key;
use catalog::grants::Privileges;
use catalog::rules::Rule;
use catalog::security::PolicyCommand;
use catalog::triggers::Event;
use catalog::{Item, ItemKind, Table, View, is_dropped};
use literal_rows::PackedRows;
use plan::mir::ColumnOrder;
use policies::TargetPolicies;
use random_defaults::RandomDefault;
use repr::ShardId;
use repr::{Datum, Feature, GlobalId, RelationDesc, SqlError, SqlState, SqlType};
use returning::{returning, with_returning};
use session_relations::TARGET_ROWS;
use std::borrow::Cow;
use std::rc::Rc;
use std::sync::Arc;
use subfield::{field_target, with_field};
use syntax::ast::literal_rows::LiteralRows;
use syntax::ast::position;
use syntax::ast::sql::{
    AccessExpr, Assignment, AssignmentTarget, Delete, Expr, FromTable, Ident, Insert, ObjectName,
    ObjectNamePart, OnInsert, Query, SetExpr, Spanned, TableFactor, TableObject, TableWithJoins,
    Update, UpdateTableFromKind,
};
use syntax::error::unsupported_feature;
use syntax::name::Name;
use syntax::parse::fold;
use syntax::parse::literal_rows::whole_insert;
use writable::ViewMapping;

/// A table to be written.
pub(crate) struct Target<'a> {
    pub item: &'a Arc<Item>,
    pub table: Cow<'a, Table>,
    pub desc: RelationDesc,
    /// Columns whose values are computed, not given.
    pub generated: Vec<usize>,
    /// Columns without a default of their own that have one from their domain.
    inherited: Vec<(usize, &'a str)>,
    /// The view that the statement names.
    pub shown: Option<ViewMapping>,
}

impl Target<'_> {
    /// The position of a column.
    pub fn column(&self, ident: &Ident) -> Result<usize, SqlError> {
        let name = fold(ident);
        let (found, relation) = match &self.shown {
            Some(view) => (view.column(&name), &view.name),
            None => (self.desc.position(&name), &self.item.name),
        };
        found.ok_or_else(|| {
            let message = format!("column \"{name}\" of relation \"{relation}\" does not exist");
            SqlError::new(SqlState::UNDEFINED_COLUMN, message).at(position(ident.span))
        })
    }

    /// Positions of distinct columns; none named means all.
    pub fn columns(&self, idents: &[Ident]) -> Result<Vec<usize>, SqlError> {
        if idents.is_empty() {
            return Ok(match &self.shown {
                Some(view) => view.columns.iter().map(|(_, column)| *column).collect(),
                None => visible_columns(&self.desc),
            });
        }
        let mut columns = vec![];
        for ident in idents {
            let column = self.column(ident)?;
            if columns.contains(&column) {
                let message = format!("column \"{}\" specified more than once", fold(ident));
                return Err(
                    SqlError::new(SqlState::DUPLICATE_COLUMN, message).at(position(ident.span))
                );
            }
            columns.push(column);
        }
        Ok(columns)
    }

    fn views(&self) -> Vec<GlobalId> {
        let shown = self.shown.iter();
        shown
            .flat_map(|view| &view.views)
            .map(|(id, _)| *id)
            .collect()
    }

    fn written(&self) -> WrittenTable {
        let views = self.shown.as_ref().map(|view| view.views.clone());
        WrittenTable {
            table: self.item.id,
            views: views.unwrap_or_default(),
        }
    }

    /// Notes that the statement needs a privilege on these columns.
    pub fn note_write(&self, planner: &QueryContext<'_>, privilege: Privileges, columns: &[usize]) {
        let columns = Columns::of(columns.iter().copied());
        note_write(planner, &self.written(), privilege, &columns);
    }

    /// The stored default of a column.
    pub fn default(&self, column: usize) -> Option<&str> {
        let own = self.table.defaults.iter().find(|d| d.column == column);
        let mut inherited = self.inherited.iter();
        own.map(|default| default.sql.as_str())
            .or_else(|| inherited.find(|(c, _)| *c == column).map(|(_, sql)| *sql))
    }

    /// Refuses to give a generated column a value. `says` is PostgreSQL's message, with `{}` for
    /// the column.
    pub fn check_given(&self, column: usize, says: &str) -> Result<(), SqlError> {
        if !self.generated.contains(&column) {
            return Ok(());
        }
        let name = &self.desc.names[column];
        let message = says.replace("{}", &format!("\"{name}\""));
        Err(SqlError::new(SqlState::GENERATED_ALWAYS, message)
            .with_detail(format!("Column \"{name}\" is a generated column.")))
    }

    /// The value that an UPDATE writes to a column that it does not assign.
    fn kept(&self, column: usize) -> HirScalar {
        if is_dropped(&self.desc.names[column]) {
            HirScalar::null(self.desc.types[column].ty.clone())
        } else {
            HirScalar::column(column)
        }
    }
}

/// The part of a column that SET assigns.
enum Part<'s> {
    Element(&'s [AccessExpr]),
    /// The name of a field, and those of the fields in it.
    Field(Vec<&'s Ident>),
}

pub(super) const INSERTED: &str = "cannot insert a non-DEFAULT value into column {}";
const UPDATED: &str = "column {} can only be updated to DEFAULT";

/// The table that a name means, for writing.
pub(super) fn target<'a>(
    session: &'a SessionView<'_>,
    name: &ObjectName,
    verb: &str,
) -> Result<Target<'a>, SqlError> {
    let name = Name::new(name)?;
    target_of(session, session.resolve(&name)?, &name, verb)
}

/// The same for a name that has been looked up.
pub(super) fn target_of<'a>(
    session: &'a SessionView<'_>,
    relation: Relation<'a>,
    name: &Name,
    verb: &str,
) -> Result<Target<'a>, SqlError> {
    // Sources that only add rows let others delete them.
    let removes_rows =
        verb == "delete from" && session.catalog.level.has(Feature::DeleteFromSources);
    match relation {
        Relation::Builtin(builtin) => {
            let message = format!("permission denied for table {}", builtin.name);
            Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message).at(name.position))
        }
        Relation::Item(item) => match &item.kind {
            ItemKind::Table(_) | ItemKind::Source(_)
                if let Some(table) = item
                    .as_table()
                    .filter(|_| removes_rows || item.origin().is_none()) =>
            {
                let upstream = session.catalog.rules.upstream_of(item.id);
                if !(removes_rows
                    && upstream.is_some_and(|upstream| upstream.origin.is_append_only()))
                {
                    check_not_upstream(session.catalog, item).map_err(|e| e.at(name.position))?;
                }
                Ok(Target {
                    item,
                    table,
                    desc: item_desc(item).unwrap_or_default(),
                    generated: generated_columns(session.catalog, item),
                    inherited: inherited_defaults(session, item),
                    shown: None,
                })
            }
            ItemKind::View(view)
                if verb == "copy to" && session.catalog.has_instead_of(item.id, Event::Insert) =>
            {
                Ok(target_of_triggers(item, view))
            }
            ItemKind::View(view) if let Some(event) = event_of(verb) => {
                if session.catalog.has_instead_of(item.id, event) {
                    return Ok(target_of_triggers(item, view));
                }
                writable::shown_table(session, item, view, verb).map_err(|e| e.at(name.position))
            }
            ItemKind::Table(_)
            | ItemKind::View(_)
            | ItemKind::MaterializedView(_)
            | ItemKind::Source(_)
            | ItemKind::Sink(_)
            | ItemKind::Index(_) => {
                if verb == "truncate" {
                    let message = format!("\"{}\" is not a table", item.name);
                    return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
                }
                let kind = super::query::item_kind(item).name();
                let message = format!("cannot {verb} {kind} \"{}\"", item.name);
                let sqlstate = if kind == "view" {
                    SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE
                } else {
                    SqlState::WRONG_OBJECT_TYPE
                };
                Err(SqlError::new(sqlstate, message).at(name.position))
            }
            ItemKind::Sequence(_) => {
                let message = match verb {
                    "truncate" => format!("\"{}\" is not a table", item.name),
                    _ => format!("cannot change sequence \"{}\"", item.name),
                };
                Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message))
            }
        },
    }
}

fn event_of(verb: &str) -> Option<Event> {
    match verb {
        "insert into" => Some(Event::Insert),
        "update" => Some(Event::Update),
        "delete from" => Some(Event::Delete),
        _ => None,
    }
}

/// A view whose INSTEAD OF triggers get the rows. It is planned like a table without constraints.
fn target_of_triggers<'a>(item: &'a Arc<Item>, view: &View) -> Target<'a> {
    let mut desc = item_desc(item).unwrap_or_default();
    desc.types
        .iter_mut()
        .for_each(|column| column.nullable = true);
    let table = Table {
        // It is never written.
        shard: ShardId(0),
        columns: view.columns.clone(),
        defaults: vec![],
        keys: vec![],
    };
    Target {
        item,
        table: Cow::Owned(table),
        desc,
        generated: vec![],
        inherited: vec![],
        shown: None,
    }
}

fn inherited_defaults<'a>(session: &'a SessionView<'_>, table: &Item) -> Vec<(usize, &'a str)> {
    let catalog = session.catalog;
    let domains = catalog.rules.of(table.id).iter().filter_map(Rule::domain);
    let defaults =
        domains.filter_map(|(column, id)| Some((column, inherited_default(catalog, id)?)));
    defaults.collect()
}

/// The value of a column that is not given.
pub(crate) fn default(
    session: &SessionView<'_>,
    planner: &QueryContext<'_>,
    target: &Target<'_>,
    column: usize,
) -> Result<HirScalar, SqlError> {
    let ty = &target.desc.types[column].ty;
    match target.default(column) {
        Some(default) => plan_default(planner, session, default, ty),
        None => Ok(HirScalar::null(ty.clone())),
    }
}

pub(super) fn insert(
    scx: &StatementContext<'_>,
    insert: &Insert,
    params: &mut ParamTypes,
) -> Result<Plan, SqlError> {
    let TableObject::TableName(name) = &insert.table else {
        return Err(unsupported_feature("INSERT into this"));
    };
    let on_conflict = match &insert.on {
        None => None,
        Some(OnInsert::OnConflict(on)) => Some(on),
        Some(_) => return Err(SqlError::syntax(Some("ON"))),
    };
    if !insert.assignments.is_empty()
        || insert.partitioned.is_some()
        || insert.overwrite
        || insert.by_name
    {
        return Err(unsupported_feature("this form of INSERT"));
    }
    let scx = &StatementContext {
        overriding: insert.overriding,
        ..*scx
    };
    let target = target(scx.session, name, "insert into")?;
    if on_conflict.is_some() && matches!(target.item.kind, ItemKind::View(_)) {
        return Err(
            unsupported_feature("ON CONFLICT for a view with an INSTEAD OF trigger")
                .with_hint("Handle the conflict in the trigger's function."),
        );
    }
    let mut literals = scx.clauses.literal_rows(insert);
    let names_field = insert.columns.iter().any(|name| name.0.len() > 1);
    let tree = literals
        .take_if(|_| names_field)
        .map(whole_insert)
        .transpose()?;
    let insert = tree.as_ref().unwrap_or(insert);
    let whole = subfield::with_whole_columns(&target, insert)?;
    let insert = whole.as_ref().unwrap_or(insert);
    let mut idents = vec![];
    for column in &insert.columns {
        match column.0.as_slice() {
            [syntax::ast::sql::ObjectNamePart::Identifier(ident)] => idents.push(ident.clone()),
            _ => return Err(unsupported_feature("a qualified column name in INSERT")),
        }
    }
    let columns = target.columns(&idents)?;
    scx.with_queries(params, |planner| {
        let (rows, drawn, order_by) = match &insert.source {
            None => {
                target.note_write(planner, Privileges::INSERT, &[]);
                let mut row = vec![];
                for column in 0..target.desc.arity() {
                    row.push(default(scx.session, planner, &target, column)?);
                }
                (Hir::unit().map(row), vec![], vec![])
            }
            Some(_) if let Some(rows) = literals => {
                rows_of_literals(scx, planner, &target, &columns, rows, &idents)?
            }
            Some(query) => {
                let has_triggers = !scx.session.catalog.triggers_of(target.item.id).is_empty();
                let shows_order =
                    on_conflict.is_some() || insert.returning.is_some() || has_triggers;
                source_rows(scx, planner, &target, &columns, query, &idents, shows_order)?
            }
        };
        let arity = target.desc.arity();
        let (rows, sequences) = lower_rows(planner, rows, arity)?;
        let alias = insert.table_alias.as_ref().map(|a| fold(&a.alias));
        let scope = target_scope(scx.session, &target, alias);
        watch_target(planner, &scope, target.written());
        let inference = scx.clauses.inference(insert);
        let on_conflict = on_conflict
            .map(|on| conflict::on_conflict(scx.session, planner, &target, &scope, on, inference))
            .transpose()?;
        let updates = on_conflict.as_ref().is_some_and(|on| on.update.is_some());
        let written = if updates {
            Written::Either(arity)
        } else {
            Written::Plainly
        };
        let items = insert.returning.as_deref();
        let (returning, query) = returning(planner, &target, &scope, written, items)?;
        let write = WritePlan::Insert(InsertPlan {
            table: target.item.id,
            views: target.views(),
            rows,
            order_by,
            drawn,
            sequences,
            rules: row_rules(scx.session, &target, |_| true)?,
            checks: TargetPolicies::new(planner, &target)?.of_insert(updates)?,
            on_conflict,
            returning,
        });
        Ok(with_returning(query, write))
    })
}

/// The rules for new rows. `is_given` tells which columns the statement supplies.
pub(super) fn row_rules(
    session: &SessionView<'_>,
    target: &Target<'_>,
    is_given: impl Fn(usize) -> bool,
) -> Result<RowRules, SqlError> {
    RowRules::new(session.catalog, target.item, &is_given)
}

/// Rows of the whole table, the defaults that are not in them yet, and the order of the rows if that
/// matters.
type SourceRows = (Hir, Vec<RandomDefault>, Vec<ColumnOrder>);

fn rows_of_literals(
    scx: &StatementContext<'_>,
    planner: &QueryContext<'_>,
    target: &Target<'_>,
    columns: &[usize],
    rows: &LiteralRows,
    named: &[Ident],
) -> Result<SourceRows, SqlError> {
    if check_count(rows.width(), columns.len(), named, 0).is_ok() {
        let columns = &columns[..rows.width()];
        target.note_write(planner, Privileges::INSERT, columns);
        match literal_rows::pack(scx, planner, target, columns, rows) {
            Some(PackedRows::Whole(hir)) => return Ok((hir, vec![], vec![])),
            Some(PackedRows::Given(hir, given)) => {
                let value = |column: usize| {
                    Ok(given
                        .iter()
                        .position(|c| *c == column)
                        .map(HirScalar::column))
                };
                let by_number = ColumnOrder {
                    column: given.len(),
                    desc: false,
                    nulls_last: true,
                };
                return with_defaults(scx, planner, target, hir, &value, vec![by_number], true);
            }
            None => {}
        }
    }
    let query = whole_insert(rows)?.source.expect("the statement has rows");
    source_rows(scx, planner, target, columns, &query, named, true)
}

/// The rows of VALUES or of a query, which are for some of the table's columns.
fn source_rows(
    scx: &StatementContext<'_>,
    planner: &QueryContext<'_>,
    target: &Target<'_>,
    columns: &[usize],
    query: &Query,
    named: &[Ident],
    shows_order: bool,
) -> Result<SourceRows, SqlError> {
    let plain = query.with.is_none()
        && query.order_by.is_none()
        && query.limit_clause.is_none()
        && query.fetch.is_none();
    if let (SetExpr::Values(values), true) = (query.body.as_ref(), plain) {
        let mut rows = vec![];
        for row in &values.rows {
            rows.push(row.content.as_slice());
        }
        let planned = values_rows(scx, planner, target, columns, &rows, named);
        // A single row is a select list, in which functions may return several.
        if planned.is_ok() || rows.len() > 1 || !calls_table_function(planner) {
            return Ok((planned?, vec![], vec![]));
        }
    }
    let (hir, scope, order_by) = source_relation(planner, query)?;
    let given = scope.columns.len();
    let extra = item_position(&query.body, columns.len());
    check_count(given, columns.len(), named, extra)?;
    let columns = &columns[..given.min(columns.len())];
    target.note_write(planner, Privileges::INSERT, columns);
    let mut hir = hir;
    let mut types: Vec<SqlType> = scope.columns.iter().map(|c| c.ty.ty.clone()).collect();
    for (i, column) in columns.iter().enumerate() {
        if types[i] == SqlType::Unknown {
            let ty = target.desc.types[*column].ty.clone();
            let retyped = query::retype(planner, hir, &[i], &ty);
            hir = retyped.map_err(|e| e.at(item_position(&query.body, i)))?;
            types[i] = ty;
        }
    }
    let value = |column: usize| {
        let Some(i) = columns.iter().position(|c| *c == column) else {
            return Ok(None);
        };
        if ignores(scx, target, column)? {
            return Ok(None);
        }
        target.check_given(column, INSERTED)?;
        let typed = Typed::new(HirScalar::column(i), types[i].clone());
        assign(
            planner,
            target,
            column,
            typed.at(item_position(&query.body, i)),
        )
        .map(Some)
    };
    with_defaults(scx, planner, target, hir, &value, order_by, shows_order)
}

/// Makes rows of the table from those of `hir`. A column gets its default unless it has a `value`.
fn with_defaults(
    scx: &StatementContext<'_>,
    planner: &QueryContext<'_>,
    target: &Target<'_>,
    hir: Hir,
    value: &dyn Fn(usize) -> Result<Option<HirScalar>, SqlError>,
    order_by: Vec<ColumnOrder>,
    shows_order: bool,
) -> Result<SourceRows, SqlError> {
    let (mut scalars, mut drawn) = (vec![], vec![]);
    for column in 0..target.desc.arity() {
        scalars.push(match value(column)? {
            Some(value) => value,
            None => match default(scx.session, planner, target, column)? {
                default if default.is_drawn() => {
                    drawn.push(RandomDefault::new(column, default)?);
                    HirScalar::null(target.desc.types[column].ty.clone())
                }
                default => default,
            },
        });
    }
    let (width, arity) = (hir.arity(), scalars.len());
    let mut outputs: Vec<usize> = (width..width + arity).collect();
    let mut order = vec![];
    // Numbers of sequences are given in the order of the query.
    if shows_order || sequence_fn::sequence_use(planner).by_row {
        for (by, column) in order_by.into_iter().zip(arity..) {
            outputs.push(by.column);
            order.push(ColumnOrder { column, ..by });
        }
    }
    Ok((hir.map(scalars).project(outputs), drawn, order))
}

fn values_rows(
    scx: &StatementContext<'_>,
    planner: &QueryContext<'_>,
    target: &Target<'_>,
    columns: &[usize],
    rows: &[&[Expr]],
    named: &[Ident],
) -> Result<Hir, SqlError> {
    let arity = target.desc.arity();
    let mut by_column: Vec<Vec<HirScalar>> = vec![vec![]; arity];
    let rows = rows
        .iter()
        .map(|row| expand_stars(planner, row))
        .collect::<Result<Vec<_>, _>>()?;
    let width = rows.first().map_or(0, |r| r.len());
    target.note_write(
        planner,
        Privileges::INSERT,
        &columns[..width.min(columns.len())],
    );
    for row in &rows {
        if row.len() != width {
            let at = row.first().map_or(0, |e| position(e.span()));
            let message = "VALUES lists must all be the same length";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(at));
        }
        let extra = row.get(columns.len()).map_or(0, |e| position(e.span()));
        check_count(row.len(), columns.len(), named, extra)?;
        let mut values: Vec<Option<HirScalar>> = vec![None; arity];
        for (column, expr) in columns.iter().zip(row.iter()) {
            if is_default(expr) || ignores(scx, target, *column)? {
                continue;
            }
            target.check_given(*column, INSERTED)?;
            let ty = &target.desc.types[*column].ty;
            let typed = scalar_for(planner, expr, &Scope::default(), "VALUES", ty)?;
            values[*column] = Some(assign(planner, target, *column, typed)?);
        }
        for (column, value) in values.into_iter().enumerate() {
            by_column[column].push(match value {
                Some(value) => value,
                None => default(scx.session, planner, target, column)?,
            });
        }
    }
    let types = target.desc.types.iter().map(|t| t.ty.clone()).collect();
    let (hir, _) = rows_of(by_column, types, rows.len())?;
    Ok(hir)
}

/// Whether what an INSERT gives for the column is not used: see
/// `ddl::sequence::column::ignores_value`.
pub(super) fn ignores(
    scx: &StatementContext<'_>,
    target: &Target<'_>,
    column: usize,
) -> Result<bool, SqlError> {
    ignores_value(
        scx,
        target.item,
        &target.desc.names[column],
        target.default(column),
    )
}

/// A value for a column, cast as an assignment does.
pub(super) fn assign(
    planner: &QueryContext<'_>,
    target: &Target<'_>,
    column: usize,
    typed: Typed,
) -> Result<HirScalar, SqlError> {
    let ty = &target.desc.types[column].ty;
    planner
        .coercer()
        .try_coerce(typed, ty, CastContext::Assignment)
        .map_err(|e| {
            let (name, ty) = (&target.desc.names[column], ty.base_name());
            e.of_assignment(|from| {
                format!("column \"{name}\" is of type {ty} but expression is of type {from}")
            })
        })
}

/// The table's columns under its name or alias.
pub(super) fn target_scope(
    session: &SessionView<'_>,
    target: &Target<'_>,
    alias: Option<String>,
) -> Scope {
    let (_, mut scope) =
        match stored_hir(&Relation::Item(target.item), &schema_name(session, target)) {
            Ok(found) => found,
            Err(_) => (
                Hir::unit(),
                desc_scope(&target.desc, None, &target.item.name),
            ),
        };
    for (column, ty) in scope.columns.iter_mut().zip(&target.desc.types) {
        column.ty.nullable |= ty.nullable;
    }
    if let Some(view) = &target.shown {
        scope = view.scope(scope);
    }
    if let Some(name) = alias {
        let relation = Rc::new(RelationName { schema: None, name });
        for column in scope.columns.iter_mut().filter(|c| !c.is_nameless()) {
            column.relation = Some(relation.clone());
        }
        for (table, _) in &mut scope.tables {
            *table = relation.clone();
        }
    }
    scope
}

fn schema_name(session: &SessionView<'_>, target: &Target<'_>) -> String {
    let schema = session.catalog.schemas.get(&target.item.schema);
    schema.map_or_else(String::new, |s| s.name.clone())
}

pub(crate) fn update(
    scx: &StatementContext<'_>,
    update: &Update,
    params: &mut ParamTypes,
) -> Result<Plan, SqlError> {
    if !update.order_by.is_empty()
        || update.limit.is_some()
        || update.output.is_some()
        || update.on_cluster.is_some()
    {
        return Err(unsupported_feature("this clause of UPDATE"));
    }
    let (target, alias) = dml_table(scx.session, &update.table, "update")?;
    let scope = target_scope(scx.session, &target, alias);
    let arity = target.desc.arity();
    scx.with_queries(params, |planner| {
        watch_target(planner, &scope, target.written());
        let mut hir = table_hir(scx, &target)?;
        let mut all = scope.clone();
        let mut joined = false;
        if let Some(UpdateTableFromKind::AfterSet(from) | UpdateTableFromKind::BeforeSet(from)) =
            &update.from
        {
            let (other, other_scope) = from_clause(planner, from, &scope)?;
            hir = cross(hir, other);
            all = all.concat(other_scope);
            joined = true;
        }
        let mut conditions = vec![];
        if let Some(selection) = &update.selection {
            let predicate = query::condition(planner, selection, &all, "WHERE")?;
            conditions = predicate.into_conjuncts();
            hir = hir.filter(conditions.clone());
        }
        let (new, assigned) =
            assigned_row(scx.session, planner, &target, &all, &update.assignments)?;
        let width = all.columns.len();
        let mut outputs: Vec<usize> = (0..arity).chain(width..width + arity).collect();
        let sequence_use = sequence_fn::sequence_use(planner);
        let items = update.returning.as_deref();
        let (returning, query) = returning(planner, &target, &all, Written::Plainly, items)?;
        if returning.is_some() {
            outputs.extend(arity..width);
        }
        if joined {
            hir = once_per_row(scx, &target, hir, &all)?;
        }
        let (rows, calls) = take_calls(hir.map(new).project(outputs), sequence_use)?;
        let policies = TargetPolicies::new(planner, &target)?;
        let rows = lower_with_ctes(planner, policies.search(rows, Some(PolicyCommand::Update))?)?;
        let rows = order_batches_by_key(rows);
        let sequences = calls.map(|calls| calls.lower(&rows.types())).transpose()?;
        let (item, table) = (target.item, &*target.table);
        let write = WritePlan::Update(UpdatePlan {
            table: target.item.id,
            views: target.views(),
            finds_locked: locked::finds_locked(scx, item, table, &all, &conditions, &rows),
            rows,
            sequences,
            rules: row_rules(scx.session, &target, |c| assigned.contains(&c))?,
            checks: policies.of_update()?,
            assigned,
            returning,
        });
        Ok(with_returning(query, write))
    })
}

/// The row that SET makes of a row of the table, whose columns are the first of the scope, and the
/// columns that are assigned.
pub(super) fn assigned_row(
    session: &SessionView<'_>,
    planner: &QueryContext<'_>,
    target: &Target<'_>,
    scope: &Scope,
    assignments: &[Assignment],
) -> Result<(Vec<HirScalar>, Vec<usize>), SqlError> {
    let arity = target.desc.arity();
    let mut values: Vec<Option<HirScalar>> = vec![None; arity];
    let mut in_parts = vec![];
    for assignment in assignments {
        if let Some((column, part)) = part_of_column(planner, target, &assignment.target)? {
            let before = match &values[column] {
                Some(value) if in_parts.contains(&column) => value.clone(),
                Some(_) => return Err(assigned_twice(target, column)),
                None => HirScalar::column(column),
            };
            target.check_given(column, UPDATED)?;
            let name = &target.desc.names[column];
            check_updatable(session, target.item, name, target.default(column))?;
            let typed = Typed::new(before, target.desc.types[column].ty.clone());
            let new = &assignment.value;
            values[column] = Some(match part {
                Part::Element(steps) => {
                    if let Some(field) =
                        steps.iter().find(|step| matches!(step, AccessExpr::Dot(_)))
                    {
                        subfield::refuse_field_of_element(&typed.ty, field.span())?;
                    }
                    assign_part(planner, typed, name, steps, new, scope)?
                }
                Part::Field(fields) => with_field(planner, typed, name, &fields, new, scope)?,
            });
            in_parts.push(column);
            continue;
        }
        for (column, value) in plan_assignment(session, planner, target, scope, assignment)? {
            if values[column].is_some() {
                return Err(assigned_twice(target, column));
            }
            values[column] = Some(value);
        }
    }
    let assigned = Vec::from_iter((0..arity).filter(|c| values[*c].is_some()));
    target.note_write(planner, Privileges::UPDATE, &assigned);
    let new = values
        .into_iter()
        .enumerate()
        .map(|(c, v)| v.unwrap_or_else(|| target.kept(c)))
        .collect();
    Ok((new, assigned))
}

fn plan_assignment(
    session: &SessionView<'_>,
    planner: &QueryContext<'_>,
    target: &Target<'_>,
    scope: &Scope,
    assignment: &Assignment,
) -> Result<Vec<(usize, HirScalar)>, SqlError> {
    let value_of = |column: usize, expr: &Expr| -> Result<(usize, HirScalar), SqlError> {
        if is_default(expr) {
            return Ok((column, default(session, planner, target, column)?));
        }
        target.check_given(column, UPDATED)?;
        let name = &target.desc.names[column];
        check_updatable(session, target.item, name, target.default(column))?;
        let typed = scalar_for(
            planner,
            expr,
            scope,
            "UPDATE",
            &target.desc.types[column].ty,
        )?;
        Ok((column, assign(planner, target, column, typed)?))
    };
    match &assignment.target {
        AssignmentTarget::ColumnName(name) => {
            let column = assigned_column(target, name)?;
            Ok(vec![value_of(column, &assignment.value)?])
        }
        AssignmentTarget::Tuple(names) => {
            let mismatch = || {
                let message = "number of columns does not match number of values";
                let at = position(assignment.value.span());
                // At the parenthesis.
                let lead = usize::from(matches!(assignment.value, Expr::Tuple(_)));
                SqlError::new(SqlState::SYNTAX_ERROR, message).at(at.saturating_sub(lead))
            };
            let mut assigned = vec![];
            if let Expr::Subquery(query) = &assignment.value {
                let values = row_subquery(planner, query, scope, "UPDATE")?;
                if values.len() != names.len() {
                    return Err(mismatch());
                }
                for (name, value) in names.iter().zip(values) {
                    let column = assigned_column(target, name)?;
                    target.check_given(column, UPDATED)?;
                    let name = &target.desc.names[column];
                    check_updatable(session, target.item, name, target.default(column))?;
                    assigned.push((column, assign(planner, target, column, value)?));
                }
                return Ok(assigned);
            }
            let Some(values) = row_fields(&assignment.value) else {
                let message = "source for a multiple-column UPDATE item must be a sub-SELECT or ROW() expression";
                let at = position(assignment.value.span());
                return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).at(at));
            };
            if values.len() != names.len() {
                return Err(mismatch());
            }
            for (name, value) in names.iter().zip(values) {
                assigned.push(value_of(assigned_column(target, name)?, value)?);
            }
            Ok(assigned)
        }
    }
}

/// The column of a target with subscripts or fields, and these.
fn part_of_column<'s>(
    planner: &'s QueryContext<'_>,
    target: &Target<'_>,
    assigned: &'s AssignmentTarget,
) -> Result<Option<(usize, Part<'s>)>, SqlError> {
    let AssignmentTarget::ColumnName(name) = assigned else {
        return Ok(None);
    };
    if let Some((column, fields)) = field_target(target, name) {
        return Ok(Some((column, Part::Field(fields))));
    }
    let [ObjectNamePart::Identifier(ident)] = name.0.as_slice() else {
        return Ok(None);
    };
    match planner.clauses().subscripts(ident) {
        Some(subscripts) => Ok(Some((target.column(ident)?, Part::Element(subscripts)))),
        None => Ok(None),
    }
}

fn assigned_column(target: &Target<'_>, name: &ObjectName) -> Result<usize, SqlError> {
    match name.0.as_slice() {
        [syntax::ast::sql::ObjectNamePart::Identifier(ident)] => target.column(ident),
        _ => {
            let name = Name::new(name)?;
            let schema = name.schema.unwrap_or_default();
            let message = format!(
                "column \"{schema}\" of relation \"{}\" does not exist",
                target.item.name
            );
            Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message)
                .at(name.position)
                .with_hint("SET target columns cannot be qualified with the relation name."))
        }
    }
}

pub(super) fn delete(
    scx: &StatementContext<'_>,
    delete: &Delete,
    params: &mut ParamTypes,
) -> Result<Plan, SqlError> {
    let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) = &delete.from;
    let ([table], true) = (from.as_slice(), delete.tables.is_empty()) else {
        return Err(unsupported_feature("DELETE from several tables"));
    };
    if !delete.order_by.is_empty()
        || delete.limit.is_some()
        || delete.output.is_some()
        || delete.on_cluster.is_some()
    {
        return Err(unsupported_feature("this clause of DELETE"));
    }
    let (target, alias) = dml_table(scx.session, table, "delete from")?;
    let scope = target_scope(scx.session, &target, alias);
    scx.with_queries(params, |planner| {
        watch_target(planner, &scope, target.written());
        let mut hir = table_hir(scx, &target)?;
        let mut all = scope.clone();
        let mut conditions = vec![];
        match (&delete.using, &delete.selection) {
            (None, None) => {}
            (None, Some(selection)) => {
                let predicate = query::condition(planner, selection, &scope, "WHERE")?;
                conditions = predicate.into_conjuncts();
                hir = hir.filter(conditions.clone());
            }
            (Some(using), selection) if delete.returning.is_some() => {
                let (other, other_scope) = from_clause(planner, using, &scope)?;
                hir = cross(hir, other);
                all = all.concat(other_scope);
                if let Some(selection) = selection {
                    let predicate = query::condition(planner, selection, &all, "WHERE")?;
                    conditions = predicate.into_conjuncts();
                    hir = hir.filter(conditions.clone());
                }
                hir = once_per_row(scx, &target, hir, &all)?;
            }
            (Some(using), selection) => {
                let exists = exists_from(planner, using, selection.as_ref(), &scope)?;
                hir = hir.filter(vec![exists]);
            }
        }
        let items = delete.returning.as_deref();
        let (returning, query) = returning(planner, &target, &all, Written::Deleted, items)?;
        let hir =
            TargetPolicies::new(planner, &target)?.search(hir, Some(PolicyCommand::Delete))?;
        let rows = order_batches_by_key(lower_with_ctes(planner, hir)?);
        let (item, table) = (target.item, &*target.table);
        let write = WritePlan::Delete(DeletePlan {
            table: target.item.id,
            views: target.views(),
            finds_locked: locked::finds_locked(scx, item, table, &all, &conditions, &rows),
            rows,
            returning,
        });
        Ok(with_returning(query, write))
    })
}

/// Keeps one joined row per target row, so that a row with several matches is changed once. The
/// target's columns come first in `rows`. The match with the least keys is kept, which is usually the one
/// that PostgreSQL finds first.
fn once_per_row(
    scx: &StatementContext<'_>,
    target: &Target<'_>,
    rows: Hir,
    scope: &Scope,
) -> Result<Hir, SqlError> {
    let arity = target.desc.arity();
    let distinct = Hir::TopK {
        input: Box::new(rows),
        group_key: (0..arity).collect(),
        order_key: scope
            .by_keys()
            .into_iter()
            .filter(|key| key.column >= arity)
            .collect(),
        limit: Some(HirScalar::literal(Datum::Int64(1), SqlType::Int64)),
        offset: None,
    };
    let required = |c: &usize| !target.desc.types[*c].nullable;
    if (target.table.keys.iter()).any(|key| key.columns.iter().all(required)) {
        return Ok(distinct);
    }
    // Without a key the same row may be there several times.
    let identity = |column| {
        let column = vec![HirScalar::column(column)];
        HirScalar::call("identity", column, SqlType::Bytea)
    };
    let same = |c| HirScalar::call("eq", vec![identity(arity + c), identity(c)], SqlType::Bool);
    let Some(width) = arity.checked_add(distinct.arity()) else {
        return Err(SqlError::too_complex());
    };
    let joined = cross(table_hir(scx, target)?, distinct).filter((0..arity).map(same).collect());
    Ok(joined.project((arity..width).collect()))
}

/// The rows among which a statement searches. [`TargetPolicies::search`] completes them.
pub(super) fn table_hir(scx: &StatementContext<'_>, target: &Target<'_>) -> Result<Hir, SqlError> {
    let (mut rows, _) = stored_hir(&Relation::Item(target.item), "")?;
    if let Hir::Get { id, .. } = &mut rows {
        *id = TARGET_ROWS;
    }
    // The triggers of a view get the old rows, so its owner has to be allowed to read its inputs.
    if matches!(target.item.kind, ItemKind::View(_)) {
        scx.needs
            .borrow_mut()
            .read_columns(target.item.id, &Columns::ANY);
    }
    Ok(match &target.shown {
        Some(view) if !view.conditions.is_empty() => {
            scx.needs.borrow_mut().extend(&view.needs);
            view.filter(rows)
        }
        Some(_) | None => rows,
    })
}

/// The table of UPDATE or DELETE, and its alias.
fn dml_table<'a>(
    session: &'a SessionView<'_>,
    table: &TableWithJoins,
    verb: &str,
) -> Result<(Target<'a>, Option<String>), SqlError> {
    match (&table.relation, table.joins.is_empty()) {
        (
            TableFactor::Table {
                name,
                alias,
                args: None,
                ..
            },
            true,
        ) => {
            let target = target(session, name, verb)?;
            Ok((target, alias.as_ref().map(|a| fold(&a.name))))
        }
        _ => Err(unsupported_feature("this target of UPDATE or DELETE")),
    }
}

fn assigned_twice(target: &Target<'_>, column: usize) -> SqlError {
    let name = &target.desc.names[column];
    SqlError::new(
        SqlState::SYNTAX_ERROR,
        format!("multiple assignments to same column \"{name}\""),
    )
}

fn cross(left: Hir, right: Hir) -> Hir {
    Hir::Join {
        left: Box::new(left),
        right: Box::new(right),
        on: vec![],
        kind: JoinKind::Inner,
        lateral: false,
    }
}

pub(super) fn is_default(expr: &Expr) -> bool {
    matches!(expr, Expr::Identifier(ident) if ident.quote_style.is_none() && ident.value.eq_ignore_ascii_case("default"))
}

/// The number of values must be that of the columns; without a list of columns it may be smaller.
/// `extra` is where the first value beyond is.
pub(super) fn check_count(
    given: usize,
    columns: usize,
    named: &[Ident],
    extra: usize,
) -> Result<(), SqlError> {
    if given > columns {
        let message = "INSERT has more expressions than target columns";
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(extra));
    }
    if let Some(missing) = named.get(given) {
        let message = "INSERT has more target columns than expressions";
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(position(missing.span)));
    }
    Ok(())
}
