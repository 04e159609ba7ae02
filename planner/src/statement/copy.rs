//! COPY.

mod options;
pub(crate) mod place;

use super::ddl::rules::generated_columns;
use super::dml::Target;
use super::dml::random_defaults::over_row_number;
use super::volatile_calls::{asks, of_defaults};
use super::{SequenceCalls, StatementContext};
use crate::hir::Hir;
use crate::lower::lower;
use crate::lower::lower_scalar;
use crate::names::Relation;
use crate::params::ParamTypes;
use crate::plans::{
    CopyFromPlan, CopyToPlan, CopyToSource, Plan, QueryPlan, SelectPlan, WritePlan,
};
use crate::query::needs::note_read;
use crate::query::row_security::visible_rows;
use crate::query::{QueryContext, condition, desc_scope, relation_hir};
use crate::session::SessionView;
use crate::statement::dml::{self, row_rules};
use crate::statement::rights::Columns;
use crate::statement::{self, query};
use catalog::ItemKind;
use catalog::grants::Privileges;
use options::{CopySubject, copy_options};
use plan::Mir;
use plan::{Finishing, ScalarExpr};
use repr::{RelationDesc, SqlError, SqlState};
use syntax::ast::sql::Ident;
use syntax::ast::{Copy, CopyDirection, CopySource, position};
use syntax::error::unsupported_feature;
use syntax::name::Name;
use syntax::parse::fold;

pub(super) fn copy(
    scx: &StatementContext<'_>,
    copy: &Copy,
    params: &mut ParamTypes,
) -> Result<Plan, SqlError> {
    match copy.direction {
        CopyDirection::Program => Err(unsupported_feature("COPY with a program of the server")
            .with_hint("Use COPY FROM STDIN or TO STDOUT, or psql's \\copy.")),
        CopyDirection::FromStdin | CopyDirection::From(_) => copy_from(scx, copy, params),
        CopyDirection::ToStdout | CopyDirection::To(_) => copy_to(scx, copy, params),
    }
}

fn copy_from(
    scx: &StatementContext<'_>,
    copy: &Copy,
    params: &mut ParamTypes,
) -> Result<Plan, SqlError> {
    let CopySource::Table { name, columns } = &copy.source else {
        return Err(SqlError::syntax(Some("FROM")));
    };
    let target = dml::target(scx.session, name, "copy to")?;
    let mut positions = target.columns(columns)?;
    if columns.is_empty() {
        positions.retain(|c| !target.generated.contains(c))
    } else {
        check_copied(&positions, &target.generated, &target.desc)?
    }
    let mut desc = RelationDesc::empty();
    for c in &positions {
        desc.push(target.desc.names[*c].clone(), target.desc.types[*c].clone());
    }
    let mut queries = vec![];
    let row = scx.with_queries(params, |p| {
        target.note_write(p, Privileges::INSERT, &positions);
        copied_row(scx.session, p, &target, &positions, &mut queries)
    })?;
    let (row, sequences) = row;
    let selection = match &copy.selection {
        None => None,
        Some(expr) => {
            let scope =
                desc_scope(&target.desc, None, &target.item.name).collated_like(target.item.id);
            let predicate = scx.with_queries(params, |p| condition(p, expr, &scope, "WHERE"))?;
            Some(lower_scalar(predicate, &target.desc.types)?)
        }
    };
    // The condition sees rows before they are complete.
    let used = selection.as_ref().map(ScalarExpr::support);
    let mut used = used.into_iter().flatten();
    if used.any(|column| target.generated.contains(&column)) {
        let message = "generated columns are not supported in COPY FROM WHERE conditions";
        return Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message));
    }
    if let (Some(selection), Some(calls)) = (&selection, &sequences)
        && calls
            .columns
            .iter()
            .any(|c| selection.support().contains(&c.column))
    {
        return Err(unsupported_feature(
            "COPY ... WHERE with a column that gets its value from a sequence",
        ));
    }
    let copied = CopySubject {
        desc: &desc,
        relation: Some((&target.item.name, &target.desc)),
    };
    let options = copy_options(&copy.options, copied, true)?;
    Ok(Plan::Write(WritePlan::CopyFrom(CopyFromPlan {
        table: target.item.id,
        place: place::copy_place(scx.session, copy, options.format)?,
        options,
        desc,
        row,
        queries,
        sequences,
        rules: row_rules(scx.session, &target, |_| true)?,
        selection,
    })))
}

/// The table's row over the columns of the data and the number of the line, and what sequences give
/// to it.
fn copied_row(
    session: &SessionView<'_>,
    planner: &QueryContext<'_>,
    target: &Target<'_>,
    positions: &[usize],
    queries: &mut Vec<(usize, Mir)>,
) -> Result<(Vec<ScalarExpr>, Option<SequenceCalls>), SqlError> {
    let line = positions.len();
    let (mut row, mut from_sequences) = (vec![], vec![]);
    for column in 0..target.desc.arity() {
        row.push(match positions.iter().position(|c| *c == column) {
            Some(i) => ScalarExpr::Column(i),
            None => {
                let default = dml::default(session, planner, target, column)?;
                if default.has_subquery() {
                    queries.push((column, lower(Hir::unit().map(vec![default]))?));
                    ScalarExpr::null(target.desc.types[column].ty.clone())
                } else if asks(&default) {
                    from_sequences.push((column, default));
                    ScalarExpr::null(target.desc.types[column].ty.clone())
                } else {
                    let mut value = over_row_number(default)?;
                    value.permute(&|_| line);
                    value
                }
            }
        });
    }
    Ok((row, of_defaults(from_sequences, &target.desc.types)?))
}

fn copy_to(
    scx: &StatementContext<'_>,
    copy: &Copy,
    params: &mut ParamTypes,
) -> Result<Plan, SqlError> {
    if copy.selection.is_some() {
        return Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            "WHERE clause not allowed with COPY TO",
        ));
    }
    let (mut relation, mut id) = (None, None);
    let (source, desc) = match &copy.source {
        CopySource::Table { name, columns } => {
            let select =
                scx.with_queries(params, |planner| copy_relation(planner, name, columns))?;
            let desc = select.desc.clone();
            let found = scx.session.resolve(&Name::new(name)?)?;
            id = Some(found.id());
            relation = Some((found.name().to_owned(), found.desc()?));
            (CopyToSource::Select(Box::new(select)), desc)
        }
        CopySource::Query(query) => {
            let select = query::select(scx, query, params)?;
            let desc = select.desc.clone();
            (CopyToSource::Select(Box::new(select)), desc)
        }
        CopySource::Subscribe(subscribe) => {
            let plan = query::plan_subscribe(scx, subscribe, params)?;
            let desc = plan.output_desc();
            (CopyToSource::Subscribe(Box::new(plan)), desc)
        }
        CopySource::Statement(statement) => {
            let plan = statement::plan(scx, statement, params)?;
            let desc = plan.desc().ok_or_else(|| {
                SqlError::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "COPY query must have a RETURNING clause",
                )
            })?;
            (CopyToSource::Statement(Box::new(plan)), desc)
        }
    };
    let relation = relation.as_ref().map(|(name, desc)| (name.as_str(), desc));
    let desc = &desc;
    let options = copy_options(&copy.options, CopySubject { desc, relation }, false)?;
    Ok(Plan::Query(QueryPlan::CopyTo(CopyToPlan {
        source,
        relation: id,
        place: place::copy_place(scx.session, copy, options.format)?,
        options,
    })))
}

/// `COPY table (columns) TO`.
fn copy_relation(
    planner: &QueryContext<'_>,
    name: &syntax::ast::sql::ObjectName,
    columns: &[Ident],
) -> Result<SelectPlan, SqlError> {
    let name = Name::new(name)?;
    let session = planner.session;
    let relation = session.resolve(&name)?;
    if let Relation::Item(item) = &relation
        && matches!(item.kind, ItemKind::View(_))
    {
        let message = format!("cannot copy from view \"{}\"", item.name);
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message)
            .with_hint("Try the COPY (SELECT ...) TO variant."));
    }
    if let Relation::Item(item) = &relation
        && item.sequence().is_some()
    {
        let message = format!("cannot copy from sequence \"{}\"", item.name);
        return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
    }
    let all = relation.desc().map_err(|e| e.at(name.position))?;
    let mut outputs = vec![];
    for ident in columns {
        let column = fold(ident);
        let found = all.position(&column).ok_or_else(|| {
            let message = format!(
                "column \"{column}\" of relation \"{}\" does not exist",
                relation.name()
            );
            SqlError::new(SqlState::UNDEFINED_COLUMN, message).at(position(ident.span))
        })?;
        outputs.push(found);
    }
    let generated = match &relation {
        // Generated columns are numbered as in the stored table, which may have dropped columns.
        Relation::Item(item) => {
            let stored = item.columns().unwrap_or_default();
            let generated = generated_columns(session.catalog, item);
            let names = generated.iter().map(|column| &stored[*column]);
            let names = names.filter(|column| !column.is_dropped());
            names
                .filter_map(|column| all.position(&column.name))
                .collect()
        }
        Relation::Builtin(_) => vec![],
    };
    if columns.is_empty() {
        outputs.extend((0..all.arity()).filter(|c| !generated.contains(c)))
    } else {
        check_copied(&outputs, &generated, &all)?
    }
    let desc = RelationDesc::from_columns(
        outputs
            .iter()
            .map(|c| (all.names[*c].clone(), all.types[*c].clone())),
    );
    let (hir, scope) = visible_rows(planner, &relation, relation_hir(&relation, "")?)?;
    let origins = outputs
        .iter()
        .filter_map(|column| scope.columns[*column].origin);
    note_read(
        planner,
        relation.id(),
        &Columns::of(origins.map(|of| of.number as usize - 1)),
    );
    Ok(SelectPlan {
        mir: lower(hir.project(outputs))?,
        finishing: Finishing::trivial(desc.arity()),
        limit: None,
        offset: None,
        desc,
        as_of: None,
        effects: vec![],
    })
}

/// Refuses to copy generated columns: their values are computed again when the data is loaded.
fn check_copied(
    columns: &[usize],
    generated: &[usize],
    desc: &RelationDesc,
) -> Result<(), SqlError> {
    match columns.iter().find(|c| generated.contains(c)) {
        None => Ok(()),
        Some(column) => {
            let message = format!("column \"{}\" is a generated column", desc.names[*column]);
            Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message)
                .with_detail("Generated columns cannot be used in COPY."))
        }
    }
}
