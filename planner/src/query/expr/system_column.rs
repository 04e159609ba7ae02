//! The columns that every table has without being asked.

use crate::hir::{ColumnRef, HirScalar};
use crate::query::{Ctx, NameScope, QueryContext};
use crate::scope::{RelationName, TABLEOID, Written, ambiguous_column};
use crate::types::coerce::Typed;
use repr::{Datum, SqlError, SqlType};
use std::rc::Rc;
use syntax::error::unsupported_feature;

/// System columns that say where PostgreSQL keeps a row, and which transactions wrote it.
const OF_STORAGE: [&str; 5] = ["ctid", "xmin", "cmin", "xmax", "cmax"];

const XMAX: &str = "xmax";

/// Transactions have no numbers. This one stands for that of a statement which has changed a row.
pub const OWN_TRANSACTION: u32 = 1;

fn is_system(name: &str) -> bool {
    name == TABLEOID || OF_STORAGE.contains(&name)
}

/// The system column that a name means where no other column has it.
pub(super) fn system_column(
    qcx: &QueryContext<'_>,
    ctx: &Ctx<'_>,
    of: Option<(Option<&str>, &str)>,
    name: &str,
    at: usize,
) -> Result<Option<Typed>, SqlError> {
    if !is_system(name) {
        return Ok(None);
    }
    for place in ctx.places() {
        if let Some(value) = system_column_at(qcx, place, of, name, at)? {
            return Ok(Some(value));
        }
    }
    Ok(None)
}

/// The same of a FROM item that this place has.
pub(super) fn system_column_of(
    qcx: &QueryContext<'_>,
    place: NameScope<'_>,
    of: (Option<&str>, &str),
    name: &str,
    at: usize,
) -> Result<Option<Typed>, SqlError> {
    if is_system(name) {
        system_column_at(qcx, place, Some(of), name, at)
    } else {
        Ok(None)
    }
}

/// The expressions of constraints, generated columns and indexes see only the declared columns.
pub(super) fn refuse_in_definition(ctx: &Ctx<'_>, name: &str) -> Result<(), SqlError> {
    let clause = ctx.clause;
    if is_system(name)
        && ["check", "column", "index"]
            .iter()
            .any(|word| clause.starts_with(word))
    {
        Err(
            unsupported_feature(format!("the system column {name} in {clause}"))
                .with_hint("Use the columns of the table."),
        )
    } else {
        Ok(())
    }
}

fn system_column_at(
    qcx: &QueryContext<'_>,
    place: NameScope<'_>,
    of: Option<(Option<&str>, &str)>,
    name: &str,
    at: usize,
) -> Result<Option<Typed>, SqlError> {
    let scope = place.ctx.scope;
    let is_meant = |relation: &RelationName| {
        of.is_none_or(|(schema, name)| {
            relation.name == name && schema.is_none_or(|s| relation.schema.as_deref() == Some(s))
        })
    };
    let mut tables = scope
        .tables
        .iter()
        .filter(|(relation, _)| is_meant(relation));
    let Some((relation, id)) = tables.next() else {
        return Ok(None);
    };
    if tables.next().is_some() {
        return Err(ambiguous_column(name).at(at));
    }
    if name == XMAX {
        return Ok(Some(xmax(place, relation).at(at)));
    }
    if name == "xmin" && id.is_system() {
        // Tools compare it to find out whether a definition may have changed. It wraps around.
        let version =
            HirScalar::literal(Datum::Oid(qcx.session.catalog.version as u32), SqlType::Xid);
        return Ok(Some(of_row(place, relation, version, SqlType::Xid).at(at)));
    }
    if name != TABLEOID {
        let error = unsupported_feature(format!("the system column {name}"));
        return Err(error
            .with_hint("Rows have no place or transaction of their own. Use the primary key.")
            .at(at));
    }
    let oid = HirScalar::literal(Datum::Oid(id.oid()), SqlType::Oid);
    Ok(Some(of_row(place, relation, oid, SqlType::Oid).at(at)))
}

/// 0 for rows that nobody deletes or locks. ON CONFLICT DO UPDATE locks the rows that it updates,
/// but not those that it inserts: that is how applications tell one from the other.
fn xmax(place: NameScope<'_>, relation: &Rc<RelationName>) -> Typed {
    let transaction = |id| HirScalar::literal(Datum::Oid(id), SqlType::Xid);
    let written = place.ctx.scope.written.as_ref();
    let written = written.filter(|(table, _)| Rc::ptr_eq(table, relation));
    let value = match written.map(|(_, written)| *written) {
        None | Some(Written::Plainly) => transaction(0),
        Some(Written::Deleted) => transaction(OWN_TRANSACTION),
        Some(Written::Either(index)) => HirScalar::Column(ColumnRef {
            level: place.level,
            index,
        }),
    };
    of_row(place, relation, value, SqlType::Xid)
}

/// A value that each row of a table has; NULL where an outer join found no row of it.
fn of_row(
    place: NameScope<'_>,
    relation: &Rc<RelationName>,
    value: HirScalar,
    ty: SqlType,
) -> Typed {
    let Some(index) = place.ctx.scope.witness(relation) else {
        return Typed::new(value, ty);
    };
    let witness = HirScalar::Column(ColumnRef {
        level: place.level,
        index,
    });
    let expr = HirScalar::If {
        cond: Box::new(HirScalar::call("is_null", vec![witness], SqlType::Bool)),
        then: Box::new(HirScalar::null(ty.clone())),
        els: Box::new(value),
    };
    Typed::new(expr, ty)
}
