//! The domains in the rows that `json_populate_record` and its like make.
//!
//! These functions know only base types. So the conditions of the domains are checked on what they
//! return, as after a cast.

use crate::hir::{Hir, HirScalar};
use crate::names::Relation;
use crate::query::QueryContext;
use crate::query::expr::domain::value_with;
use crate::query::expr::json::is_record_function;
use crate::session::SessionView;
use crate::statement::ddl::types::domain::{Condition, field_conditions};
use crate::types::cast;
use crate::types::coerce::Typed;
use repr::{CompositeType, SqlError, SqlType};
use std::sync::Arc;

/// The domain constraints that the rows of a call must satisfy.
pub(crate) struct DomainChecks {
    row: SqlType,
    conditions: Vec<Condition>,
    /// The JSON value. If it is NULL, no row is made.
    source: HirScalar,
}

/// The type of the rows of a relation as a composite type, if there are domains in them.
pub(crate) fn row_with_domains(
    session: &SessionView<'_>,
    relation: &Relation<'_>,
) -> Option<SqlType> {
    let Relation::Item(item) = relation else {
        return None;
    };
    let columns = item.columns()?.iter().enumerate();
    let columns: Vec<_> = columns.filter(|(_, c)| !c.is_dropped()).collect();
    let domain = |at: usize| session.catalog.rules.domain_of(item.id, at);
    let domains = columns.iter().map(|(at, _)| domain(*at));
    let row = SqlType::Composite(Arc::new(CompositeType {
        oid: item.id.oid(),
        array_oid: 0,
        relation: item.id.oid(),
        name: item.name.clone(),
        names: columns.iter().map(|(_, c)| c.name.clone()).collect(),
        types: columns.iter().map(|(_, c)| c.ty.clone()).collect(),
        domains: domains.map(|id| id.map_or(0, |id| id.oid())).collect(),
    }));
    row.has_domain().then_some(row)
}

/// `None`: the function is another one, or its rows have no domains.
pub(crate) fn populated(
    qcx: &QueryContext<'_>,
    function: &str,
    args: &[Typed],
) -> Result<Option<DomainChecks>, SqlError> {
    let ([row, source], true) = (args, is_record_function(function)) else {
        return Ok(None);
    };
    let conditions = field_conditions(qcx.session.catalog, &row.ty)?;
    if conditions.is_empty() {
        return Ok(None);
    }
    Ok(Some(DomainChecks {
        row: row.ty.clone(),
        conditions,
        source: qcx.coercer().concrete(source.clone())?.expr,
    }))
}

/// The call in a select list.
pub(super) fn populated_value(
    qcx: &QueryContext<'_>,
    call: Typed,
    populated: &DomainChecks,
) -> Result<Typed, SqlError> {
    let checked = value_with(qcx, call.expr.clone(), &call.ty, &populated.conditions)?;
    let expr = HirScalar::If {
        cond: Box::new(is_null(populated.source.clone())),
        then: Box::new(call.expr),
        els: Box::new(checked),
    };
    Ok(Typed { expr, ..call })
}

/// The call in FROM, where the fields are the first columns. They are checked whether they are used
/// or not.
pub(crate) fn populated_rows(rows: Hir, populated: &DomainChecks) -> Result<Hir, SqlError> {
    let fields = populated.row.fields().unwrap_or_default();
    let fields = (0..fields.len()).map(HirScalar::column).collect();
    let row = cast::call("make_record", fields, populated.row.clone())?;
    let broken = populated.conditions.iter().rev();
    let check = broken.fold(HirScalar::bool(true), |els, condition| {
        condition.guard(&row, els, &SqlType::Bool)
    });
    Ok(rows.filter(vec![HirScalar::If {
        cond: Box::new(is_null(populated.source.clone())),
        then: Box::new(HirScalar::bool(true)),
        els: Box::new(check),
    }]))
}

fn is_null(value: HirScalar) -> HirScalar {
    HirScalar::call("is_null", vec![value], SqlType::Bool)
}
