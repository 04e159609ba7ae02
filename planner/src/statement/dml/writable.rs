//! Views that can be written: INSERT, UPDATE and DELETE change the table that they show.
//!
//! A writable view selects columns of one table, or of another writable view, and may have a WHERE
//! clause. The statement is planned for the table; the view only says which names its columns have,
//! and which rows there are.

use super::Target;
use crate::func::is_aggregate;
use crate::hir::Hir;
use crate::hir::{ColumnRef, HirScalar};
use crate::query::function::table_function::is_table_function;
use crate::query::row_security::Reader;
use crate::query::{self, QueryContext};
use crate::scope::{RelationName, Scope};
use crate::session::SessionView;
use crate::statement::dml::{target_of, target_scope};
use crate::statement::rights::Needs;
use catalog::security::CheckOption;
use catalog::{Catalog, Item, ItemKind, View};
use repr::SqlType;
use repr::{GlobalId, SqlError, SqlState};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use syntax::ast::sql::{Expr, Ident, Query, Select, SelectItem, SetExpr, TableFactor};
use syntax::error::unsupported_feature;
use syntax::name::Name;
use syntax::parse::{fold, parse_query};

/// The columns and rows of a table that a view exposes.
pub(crate) struct ViewMapping {
    pub name: String,
    schema: String,
    /// The names of its columns, and the columns of the table that they are, in their order.
    pub columns: Vec<(String, usize)>,
    /// Over the columns of the table: which rows the view has.
    pub conditions: Vec<HirScalar>,
    /// For each view with `security_barrier`, the number of conditions up to its own.
    barriers: Vec<usize>,
    /// The privileges that the owners of the views need for the subqueries of the conditions.
    pub needs: Needs,
    /// The view and those that it is made of, each with the positions in the table of its columns.
    pub views: Vec<(GlobalId, Vec<usize>)>,
    /// For each condition, the name of its view, and whether new rows must satisfy it.
    origins: Vec<(String, bool)>,
}

impl ViewMapping {
    pub fn column(&self, name: &str) -> Option<usize> {
        let found = self.columns.iter().find(|(shown, _)| shown == name);
        found.map(|(_, column)| *column)
    }

    /// The rows of the table that the view has.
    pub fn filter(&self, mut rows: Hir) -> Hir {
        let mut start = 0;
        for end in &self.barriers {
            rows = rows.filter(self.conditions[start..*end].to_vec()).barrier();
            start = *end;
        }
        rows.filter(self.conditions[start..].to_vec())
    }

    /// A condition over a row of the table that is `condition` for the rows of the view, and fails
    /// for all others.
    pub fn refusing_hidden_rows(&self, condition: HirScalar) -> HirScalar {
        let message = format!(
            "conflicting row is not visible through view \"{}\"",
            self.name
        );
        let error = SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message);
        self.conditions
            .iter()
            .rfold(condition, |then, visible| HirScalar::If {
                cond: Box::new(visible.clone()),
                then: Box::new(then),
                els: Box::new(HirScalar::Literal(
                    Err(error.clone()),
                    SqlType::Bool.nullable(true),
                )),
            })
    }

    /// The conditions of WITH CHECK OPTION, from the innermost view on, each with its error.
    pub fn checked(&self) -> Vec<(HirScalar, SqlError)> {
        let all = self.conditions.iter().zip(&self.origins);
        let checked = all.filter(|(_, (_, is_checked))| *is_checked);
        let with_error = checked.map(|(condition, (view, _))| {
            let message = format!("new row violates check option for view \"{view}\"");
            (
                condition.clone(),
                SqlError::new(SqlState::WITH_CHECK_OPTION_VIOLATION, message),
            )
        });
        with_error.collect()
    }

    /// The scope of the table with the names that the view has.
    pub fn scope(&self, mut table: Scope) -> Scope {
        let relation = Rc::new(RelationName {
            schema: Some(self.schema.clone()),
            name: self.name.clone(),
        });
        for (at, column) in table.columns.iter_mut().enumerate() {
            let shown = self.columns.iter().find(|(_, column)| *column == at);
            column.hidden = shown.is_none();
            column.name = shown.map_or_else(String::new, |(name, _)| name.clone());
            column.relation = shown.map(|_| Rc::clone(&relation));
        }
        table.tables.clear();
        table
    }

    /// The items of RETURNING, with the view's columns in its order in place of `*`.
    pub fn returned(
        &self,
        items: &[SelectItem],
        is_joined: bool,
    ) -> Result<Vec<SelectItem>, SqlError> {
        if self.columns.is_sorted_by_key(|(_, column)| *column) {
            return Ok(items.to_vec());
        }
        let mut all = vec![];
        for item in items {
            match item {
                SelectItem::Wildcard(_) if !is_joined => {
                    let names = self.columns.iter();
                    let name = |(name, _): &(String, usize)| Ident::with_quote('"', name);
                    let names = names.map(name).map(Expr::Identifier);
                    all.extend(names.map(SelectItem::UnnamedExpr));
                }
                SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..) => {
                    let what =
                        "RETURNING * of a view whose columns are in another order than the table's";
                    return Err(unsupported_feature(what).with_hint("Name the columns."));
                }
                _ => all.push(item.clone()),
            }
        }
        Ok(all)
    }
}

/// Tells whether INSERT, UPDATE and DELETE take the name of a relation. Each view is parsed once,
/// also in long chains.
#[derive(Default)]
pub struct WritableRelations(BTreeMap<GlobalId, bool>);

impl WritableRelations {
    pub fn contains<'c>(&mut self, catalog: &'c Catalog, mut item: &'c Item) -> bool {
        let mut chain = vec![];
        let is_writable = loop {
            if let Some(known) = self.0.get(&item.id) {
                break *known;
            }
            chain.push(item.id);
            match shown_relation(catalog, item) {
                Some(below) => item = below,
                None => break matches!(item.kind, ItemKind::Table(_)),
            }
        };
        self.0.extend(chain.into_iter().map(|id| (id, is_writable)));
        is_writable
    }
}

/// The relation of which a view shows nothing but columns.
fn shown_relation<'c>(catalog: &'c Catalog, item: &Item) -> Option<&'c Item> {
    let ItemKind::View(view) = &item.kind else {
        return None;
    };
    let (query, _) = parse_query(&view.query_sql).ok()?;
    let is_column = |item: &SelectItem| {
        let (SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) = item else {
            return false;
        };
        matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
    };
    let shows_columns =
        plain(&query).is_ok_and(|(select, _)| select.projection.iter().all(is_column));
    let mut read = item.depends_on.iter().filter_map(|id| catalog.item(*id));
    match (read.next(), read.next()) {
        (Some(only), None) if shows_columns => Some(only),
        _ => None,
    }
}

/// The table behind a view.
pub(super) fn shown_table<'a>(
    session: &'a SessionView<'_>,
    item: &Arc<Item>,
    view: &View,
    verb: &str,
) -> Result<Target<'a>, SqlError> {
    let refused = |why: &str| {
        let message = format!("cannot {verb} view \"{}\"", item.name);
        SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_detail(not_updatable(why))
    };
    let unsupported = |what: &str| {
        let message = format!("cannot {verb} view \"{}\"", item.name);
        SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
            .with_detail(format!("Views {what} cannot be written."))
            .with_hint("Change the table itself.")
    };
    let (query, clauses) = parse_query(&view.query_sql)?;
    let (select, table) = plain(&query).map_err(refused)?;
    let TableFactor::Table { name, alias, .. } = table else {
        return Err(refused(
            "Views that do not select from a single table or view",
        ));
    };
    let name = Name::new(name)?;
    let below = session.for_stored_text().resolve(&name)?;
    let mut target = target_of(session, below, &name, verb)?;
    if matches!(target.item.kind, catalog::ItemKind::View(_)) {
        return Err(unsupported("over a view with an INSTEAD OF trigger"));
    }
    let scope = target_scope(
        session,
        &target,
        alias.as_ref().map(|alias| fold(&alias.name)),
    );
    let reader = Reader::of_session(session).map(|reader| reader.in_view(session.catalog, item));
    let planner = QueryContext::of_stored(session)
        .with_clauses(clauses)
        .with_reader(reader);
    let mut shown = ViewMapping {
        name: item.name.clone(),
        schema: match session.catalog.schemas.get(&item.schema) {
            Some(schema) => schema.name.clone(),
            None => String::new(),
        },
        columns: vec![],
        conditions: vec![],
        barriers: vec![],
        needs: Needs::default(),
        views: vec![],
        origins: vec![],
    };
    if let Some(below) = target.shown.take() {
        shown.views = below.views;
        shown.origins = below.origins;
        shown.conditions.extend(below.conditions);
        shown.needs = below.needs;
        shown.barriers = below.barriers;
    }
    if let Some(selection) = &select.selection {
        let condition = query::condition(&planner, selection, &scope, "WHERE")?;
        shown.conditions.extend(condition.into_conjuncts());
        shown
            .needs
            .extend(&planner.take_needs().of_view(session.catalog, item));
    }
    let security = session.catalog.security_of(item.id);
    if security.check_option == Some(CheckOption::Cascaded) {
        shown
            .origins
            .iter_mut()
            .for_each(|(_, is_checked)| *is_checked = true);
    }
    let origin = (item.name.clone(), security.check_option.is_some());
    shown.origins.resize(shown.conditions.len(), origin);
    if security.is_barrier {
        shown.barriers.push(shown.conditions.len());
    }
    if select.projection.len() != view.columns.len() {
        return Err(unsupported("with a row in their select list"));
    }
    for (column, item) in view.columns.iter().zip(&select.projection) {
        let (SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) = item else {
            return Err(unsupported("with a row in their select list"));
        };
        check_is_per_row(item).map_err(refused)?;
        let HirScalar::Column(ColumnRef { level: 0, index }) =
            query::scalar(&planner, expr, &scope, "SELECT")?.expr
        else {
            return Err(unsupported("with computed columns"));
        };
        if shown.columns.iter().any(|(_, other)| *other == index) {
            return Err(unsupported("that show a column twice"));
        }
        shown.columns.push((column.name.clone(), index));
    }
    let positions = shown.columns.iter().map(|(_, column)| *column).collect();
    shown.views.insert(0, (item.id, positions));
    target.shown = Some(shown);
    Ok(target)
}

/// The reason, if the form of a view's query rules out writes.
pub(crate) fn why_not_updatable(view: &Item) -> Result<Option<String>, SqlError> {
    let (query, _) = parse_query(view.query_sql().unwrap_or_default())?;
    let why = plain(&query)
        .and_then(|(select, _)| select.projection.iter().try_for_each(check_is_per_row));
    Ok(why.err().map(not_updatable))
}

fn not_updatable(views: &str) -> String {
    format!("{views} are not automatically updatable.")
}

/// Refuses an item of a select list that does not have one value for each row of the table.
fn check_is_per_row(item: &SelectItem) -> Result<(), &'static str> {
    let (SelectItem::UnnamedExpr(Expr::Function(function))
    | SelectItem::ExprWithAlias {
        expr: Expr::Function(function),
        ..
    }) = item
    else {
        return Ok(());
    };
    let name = function.name.to_string().to_lowercase();
    match function.over {
        Some(_) => Err("Views that return window functions"),
        None if is_aggregate(&name) => Err("Views that return aggregate functions"),
        None if is_table_function(&name) => Err("Views that return set-returning functions"),
        None => Ok(()),
    }
}

/// The parts of a view's query if it shows the rows of one relation as they are; otherwise the
/// reason, in PostgreSQL's words.
fn plain(query: &Query) -> Result<(&Select, &TableFactor), &'static str> {
    if query.with.is_some() {
        return Err("Views containing WITH");
    }
    if query.limit_clause.is_some() || query.fetch.is_some() {
        return Err("Views containing LIMIT or OFFSET");
    }
    let SetExpr::Select(select) = query.body.as_ref() else {
        return Err("Views containing UNION, INTERSECT, or EXCEPT");
    };
    if select.distinct.is_some() {
        return Err("Views containing DISTINCT");
    }
    if crate::query::select::is_grouped(select) {
        return Err("Views containing GROUP BY");
    }
    if select.having.is_some() {
        return Err("Views containing HAVING");
    }
    if select.qualify.is_some() {
        return Err("Views containing QUALIFY");
    }
    match select.from.as_slice() {
        [from] if from.joins.is_empty() => match &from.relation {
            table @ TableFactor::Table { args: None, .. } => Ok((select, table)),
            _ => Err("Views that do not select from a single table or view"),
        },
        _ => Err("Views that do not select from a single table or view"),
    }
}
