//! ADD and DROP COLUMN.
//!
//! Columns keep their places for as long as the table exists. A dropped one stays as a place
//! without a name, and a new one comes last.

use super::Draft;
use super::constraint::{depends, is_planned, still_needed};
use super::names::Renaming;
use crate::hir::Hir;
use crate::hir::HirScalar;
use crate::lower::lower;
use crate::lower::lower_scalar;
use crate::params::ParamTypes;
use crate::plans::AddedColumn;
use crate::query::QueryContext;
use crate::query::expr::domain::declared_value;
use crate::query::function::sequence_fn::sequence_use;
use crate::query::mentions::Mentions;
use crate::session::SessionView;
use crate::statement::ddl::alter::constraint::{add_key, add_rules, remove_keys};
use crate::statement::ddl::alter::identity::{add_numbered, drop_sequences_of};
use crate::statement::ddl::policy::dependencies::using_column;
use crate::statement::ddl::rules::{RuleDrafts, generation_of};
use crate::statement::ddl::sequence::column::{identity_option, serial_type};
use crate::statement::ddl::table::without_duplicates;
use crate::statement::ddl::table::{COLUMNS_MAX, column_collations, column_option};
use crate::statement::ddl::trigger;
use crate::statement::ddl::types::domain::inherited_default;
use crate::statement::definition::stored::{mentions_of_expr, mentions_of_query, plan_default};
use crate::statement::dml::random_defaults::over_row_number;
use crate::statement::rights::name_of;
use crate::types::DeclaredType;
use catalog::rules::{Part, Rule};
use catalog::{Catalog, Column, Item, ItemKind, KeyConstraintKind};
use plan::ScalarExpr;
use repr::{GlobalId, Notice, SqlError, SqlState};
use std::sync::Arc;
use syntax::ast::sql::{ColumnDef, ColumnOption, ColumnOptionDef, Ident};
use syntax::ast::{ConstraintNotes, position};
use syntax::parse::fold;

pub(super) fn add_column(
    session: &SessionView<'_>,
    draft: &mut Draft,
    def: &ColumnDef,
    if_not_exists: bool,
    equal_nulls: bool,
    notes: &ConstraintNotes,
) -> Result<(), SqlError> {
    let (name, at) = (fold(&def.name), position(def.name.span));
    if draft.table.columns.iter().any(|c| c.name == name) {
        let message = format!(
            "column \"{name}\" of relation \"{}\" already exists",
            draft.item.name
        );
        if !if_not_exists {
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message).at(at));
        }
        let notice = Notice::info(SqlState::DUPLICATE_COLUMN, format!("{message}, skipping"));
        draft.notices.push(notice);
        return Ok(());
    }
    let index = draft.table.columns.len();
    if index >= COLUMNS_MAX {
        let message = format!("tables can have at most {COLUMNS_MAX} columns");
        return Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message).at(at));
    }
    let DeclaredType { ty, domain } = match serial_type(&def.data_type) {
        Some(ty) => DeclaredType { ty, domain: None },
        None => {
            let declared = session.declared_type(&def.data_type);
            declared.map_err(|e| e.at(at))?
        }
    };
    crate::mir::level::check_type(&ty, session.catalog.level)?;
    draft.table.columns.push(Column {
        name,
        ty: ty.clone(),
        nullable: true,
    });
    let (mut keys, mut rules) = (vec![], RuleDrafts::default());
    let options = def.options.iter();
    for option in options.filter(|option| identity_option(&option.option).is_none()) {
        if rules.take_option(&option.option, option.name.as_ref(), index) {
            continue;
        }
        let constraint = option.name.as_ref().map(fold);
        column_option(
            session,
            &option.option,
            constraint,
            (index, domain),
            &mut draft.table.columns,
            &mut draft.table.defaults,
            &mut keys,
        )?;
    }
    let collations = column_collations(session, def, index, &ty, domain)?;
    draft.rules.extend(collations);
    let numbered = add_numbered(session, draft, def, index)?;
    if !draft.table.columns[index].nullable {
        draft.not_null.insert(index);
    }
    let mut defaults = draft.table.defaults.iter();
    let own = defaults.find(|default| default.column == index);
    let inherited = || inherited_default(session.catalog, domain?);
    let default = own.map(|default| default.sql.as_str()).or_else(inherited);
    let default = default.filter(|_| numbered.is_none());
    let planner = QueryContext::new(session, ParamTypes::forbidden());
    let mut value = match default {
        Some(default) => plan_default(&planner, session, default, &ty)?,
        None => HirScalar::null(ty.clone()),
    };
    let called = sequence_use(&planner).by_row.then(|| {
        draft
            .called
            .push(std::mem::replace(&mut value, HirScalar::column(0)));
        draft.called.len() - 1
    });
    // Without rows there is nothing that could break the conditions of its domain.
    let mut fails = false;
    let is_computed = numbered.is_some() || def.options.iter().any(is_generation);
    if default.is_none() && domain.is_some_and(|domain| refuses_null(session, domain)) {
        draft.not_null.insert(index);
    } else if !is_computed {
        let declared = DeclaredType {
            ty: ty.clone(),
            domain,
        };
        value = match declared_value(&planner, value, &declared) {
            Err(error) if error.sqlstate.class() == SqlState::INTEGRITY_CONSTRAINT_VIOLATION => {
                fails = true;
                HirScalar::Literal(Err(error), ty.clone().nullable(true))
            }
            checked => checked?,
        };
    }
    if let Some(domain) = domain {
        draft.rules.push(Rule::Domain {
            column: index,
            domain,
        });
    }
    draft.added.push(match numbered {
        Some(numbered) => numbered,
        None if value.has_subquery() => AddedColumn {
            differs: false,
            called,
            query: Some(lower(Hir::unit().map(vec![value]))?),
            value: ScalarExpr::null(ty),
        },
        None if called.is_some() => AddedColumn {
            query: None,
            differs: true,
            called,
            value: lower_scalar(value, &[ty.nullable(true)])?,
        },
        None => AddedColumn {
            query: None,
            called,
            differs: fails || value.is_drawn(),
            value: over_row_number(value)?,
        },
    });
    for mut key in without_duplicates(keys) {
        if equal_nulls && !key.kind.is_primary() {
            key.kind = KeyConstraintKind::UniqueNulls.checked(key.kind.deferral());
        }
        add_key(session, draft, key)?;
    }
    rules.take_notes(notes);
    add_rules(session, draft, &rules)
}

pub(super) fn drop_column(
    session: &SessionView<'_>,
    draft: &mut Draft,
    name: &Ident,
    if_exists: bool,
    cascade: bool,
) -> Result<(), SqlError> {
    match draft.column(name) {
        Ok(at) => drop_column_at(session, draft, at, cascade),
        Err(error) if if_exists => {
            let message = format!("{}, skipping", error.message);
            draft.notices.push(Notice::plain(message));
            Ok(())
        }
        Err(error) => Err(error),
    }
}

pub(super) fn drop_column_at(
    session: &SessionView<'_>,
    draft: &mut Draft,
    at: usize,
    cascade: bool,
) -> Result<(), SqlError> {
    let part = format!("column {}", draft.table.columns[at].name);
    let mut computed = vec![];
    for column in computed_from(session, draft, at) {
        let (name, table) = (&draft.table.columns[column].name, &draft.item.name);
        let dependent = format!("column {name} of table {table}");
        if cascade {
            let message = format!("drop cascades to {dependent}");
            draft.notices.push(Notice::plain(message));
            drop_column_at(session, draft, column, cascade)?;
        } else {
            computed.push(format!("{dependent} depends on {part} of table {table}"))
        }
    }
    drop_sequences_of(session, draft, at)?;
    let uses = |sql: &str| uses_own_column(session, draft, sql, at);
    let mut keys = vec![];
    for key in &draft.table.keys {
        let hidden = key.columns.iter();
        let mut hidden = hidden.filter_map(|c| {
            if draft.table.columns[*c].is_hidden() {
                generation_of(&draft.rules, *c)
            } else {
                None
            }
        });
        if key.columns.contains(&at) || hidden.any(uses) {
            keys.push(key.id);
        }
    }
    // Indexes that are not unique, with the column in their WHERE clause.
    let filtered = draft.rules.iter().filter_map(|rule| match rule {
        Rule::IndexPredicate { index, sql } if uses(sql) => Some(*index),
        Rule::IndexPredicate { .. }
        | Rule::IndexOrder { .. }
        | Rule::Declared(_)
        | Rule::Check(_)
        | Rule::Generated(_)
        | Rule::ForeignKey(_)
        | Rule::Domain { .. } => None,
    });
    let filtered: Vec<GlobalId> = filtered.filter(|index| !keys.contains(index)).collect();
    let on = format!("{part} of table {}", draft.item.name);
    let mut needed = computed;
    needed.extend(remove_keys(session, draft, &keys, Some(&on)));
    // Drop the column's generation rule and the constraints that name the column.
    draft.rules.retain(|rule| match rule {
        Rule::Check(check) => !check.columns.contains(&at),
        Rule::Generated(generated) => generated.column != at,
        Rule::ForeignKey(key) => !key.columns.contains(&at),
        Rule::IndexPredicate { .. } | Rule::IndexOrder { .. } => {
            rule.index().is_none_or(|index| !filtered.contains(&index))
        }
        Rule::Declared(declared) => match &declared.part {
            Part::Table => true,
            Part::Column(column) => *column != at,
            Part::Index(index) => !filtered.contains(index),
        },
        Rule::Domain { column, .. } => *column != at,
    });
    let old = &mut draft.table.columns[at];
    *old = Column::dropped(old.ty.clone());
    draft.table.defaults.retain(|default| default.column != at);
    draft.not_null.remove(&at);
    draft.has_other_columns = true;
    let (before, after) = (session.catalog, draft.catalog(session.catalog));
    for dependent in before.dependents_of(draft.item.id) {
        let is_broken = filtered.contains(&dependent.id)
            || uses_column(before, dependent, draft.item.id, at)
            || !can_follow(before, &after, dependent) && is_planned(before, dependent);
        let reason = depends(dependent, &part, &draft.item);
        if is_broken {
            draft.broken.push((dependent.id, reason.clone()));
        }
        // Indexes go with the column.
        if is_broken && !matches!(dependent.kind, ItemKind::Index(_)) {
            needed.push(reason);
        }
    }
    let policies = using_column(before, draft.item.id, at).into_iter();
    let triggers = trigger::dependencies::using_column(before, draft.item.id, at).into_iter();
    let policies = policies.map(|id| (id, catalog::Subject::Policy(id)));
    for (id, subject) in policies.chain(triggers.map(|id| (id, catalog::Subject::Trigger(id)))) {
        let reason = format!("{} depends on {on}", name_of(before, &subject));
        draft.broken.push((id, reason.clone()));
        needed.push(reason);
    }
    if cascade || needed.is_empty() {
        Ok(())
    } else {
        Err(still_needed(&part, &draft.item, &needed))
    }
}

fn refuses_null(session: &SessionView<'_>, domain: GlobalId) -> bool {
    let chain = session.catalog.domain_chain(domain);
    chain
        .iter()
        .any(|ty| ty.as_domain().is_some_and(|domain| domain.not_null))
}

/// The generated columns whose expressions name a column. Hidden columns of UNIQUE indexes are
/// dropped with that column.
pub(super) fn computed_from(session: &SessionView<'_>, draft: &Draft, column: usize) -> Vec<usize> {
    let generated = draft.rules.iter().filter_map(|rule| match rule {
        Rule::Generated(generated) => Some(generated),
        Rule::Check(_)
        | Rule::ForeignKey(_)
        | Rule::IndexPredicate { .. }
        | Rule::IndexOrder { .. }
        | Rule::Declared(_)
        | Rule::Domain { .. } => None,
    });
    let others = generated.filter(|generated| {
        generated.column != column && !draft.table.columns[generated.column].is_hidden()
    });
    let uses = others.filter(|generated| uses_own_column(session, draft, &generated.sql, column));
    uses.map(|generated| generated.column).collect()
}

/// Whether an expression over the columns of the table names this one. An expression that cannot be
/// planned may.
pub(super) fn uses_own_column(
    session: &SessionView<'_>,
    draft: &Draft,
    sql: &str,
    column: usize,
) -> bool {
    let number = i16::try_from(column + 1).unwrap_or(i16::MAX);
    let mentions = mentions_of_expr(session.catalog, draft.item.id, sql);
    mentions.map_or(true, |found| found.use_column(draft.item.id, number))
}

fn is_generation(option: &ColumnOptionDef) -> bool {
    matches!(option.option, ColumnOption::Generated { .. })
}

/// Whether the query of a view has a text that means the same in the second catalog.
fn can_follow(before: &Catalog, after: &Catalog, item: &Item) -> bool {
    let renaming = Renaming { before, after };
    is_planned(after, item)
        || (item.query_sql()).is_some_and(|sql| renaming.query(item.id, sql).is_ok())
}

/// Whether a view, an index or a sink names a column of a relation that it reads.
pub(super) fn uses_column(
    catalog: &Catalog,
    item: &Arc<Item>,
    relation: GlobalId,
    column: usize,
) -> bool {
    let number = i16::try_from(column + 1).unwrap_or(i16::MAX);
    // Assume that a definition which cannot be planned uses the column.
    let uses = |mentions: Result<Mentions, SqlError>| {
        mentions.map_or(true, |mentions| mentions.use_column(relation, number))
    };
    match &item.kind {
        ItemKind::View(view) => uses(mentions_of_query(catalog, item.id, &view.query_sql)),
        ItemKind::MaterializedView(view) => {
            uses(mentions_of_query(catalog, item.id, &view.query_sql))
        }
        ItemKind::Index(index) => index.keys.iter().any(|key| match key.column {
            Some(key) => key == column,
            None => uses(mentions_of_expr(catalog, index.on, &key.sql)),
        }),
        ItemKind::Sink(sink) => {
            let columns = catalog.item(relation).and_then(|item| item.columns());
            let before = columns.unwrap_or_default().iter().take(column);
            before.filter(|column| !column.is_dropped()).count() < sink.sent.len()
        }
        ItemKind::Table(_) | ItemKind::Source(_) | ItemKind::Sequence(_) => false,
    }
}
