//! Operators and casts as objects: pg_operator, pg_cast. Both are read off the rules by which
//! expressions are typed.

use super::object::SYSTEM_OWNER;
use super::table::Table;
use super::type_info::all_types;
use planner::builtin::schema_oid;
use planner::func::{OperatorTypes, operator_types};
use planner::session::PG_CATALOG;
use planner::types::cast::{self, CastContext};
use repr::{Datum, SqlType};
use std::sync::OnceLock;

/// Operators and casts get their OIDs in order, from here on.
const FIRST_OID: u32 = 13_000;

/// All operators, in the order of their OIDs.
fn operators() -> &'static [OperatorTypes] {
    static OPERATORS: OnceLock<Vec<OperatorTypes>> = OnceLock::new();
    OPERATORS.get_or_init(|| {
        let mut all = operator_types();
        all.sort_by_key(|operator| {
            let left = operator.left.as_ref().map_or(0, SqlType::oid);
            (operator.name, left, operator.right.oid())
        });
        all
    })
}

pub(super) fn is_operator(oid: u32) -> bool {
    let index = oid.checked_sub(FIRST_OID).map(|index| index as usize);
    index.is_some_and(|index| index < operators().len())
}

pub(super) fn pg_operator(table: &mut Table) {
    for (operator, oid) in operators().iter().zip(FIRST_OID..) {
        let OperatorTypes {
            name,
            left,
            right,
            result,
        } = operator;
        let kind = if left.is_some() { "b" } else { "l" };
        table.add(&[
            ("oid", Datum::Oid(oid)),
            ("oprname", Datum::String(name)),
            (
                "oprnamespace",
                Datum::Oid(schema_oid(PG_CATALOG).unwrap_or(0)),
            ),
            ("oprowner", Datum::Oid(SYSTEM_OWNER)),
            ("oprkind", Datum::String(kind)),
            ("oprleft", Datum::Oid(left.as_ref().map_or(0, SqlType::oid))),
            ("oprright", Datum::Oid(right.oid())),
            ("oprresult", Datum::Oid(result.oid())),
        ]);
    }
}

/// Casts between types. That every value has a text form, and that arrays are cast by their
/// elements, are rules without an object, as in PostgreSQL.
pub(super) fn pg_cast(table: &mut Table) {
    let types: Vec<SqlType> = all_types().filter(is_castable).collect();
    let pairs = types
        .iter()
        .flat_map(|from| types.iter().map(move |to| (from, to)));
    let casts = pairs.filter(|(from, to)| !from.same_base(to) && !is_text_form(from, to));
    let casts = casts.filter_map(|(from, to)| Some((from, to, cast::cast_context(from, to)?)));
    for ((from, to, context), oid) in casts.zip(FIRST_OID..) {
        let context = match context {
            CastContext::Implicit => "i",
            CastContext::Assignment => "a",
            CastContext::Explicit => "e",
        };
        let relabels = cast::is_string(from) && cast::is_string(to)
            || cast::is_oid_like(from) && cast::is_oid_like(to);
        table.add(&[
            ("oid", Datum::Oid(oid)),
            ("castsource", Datum::Oid(from.oid())),
            ("casttarget", Datum::Oid(to.oid())),
            ("castcontext", Datum::String(context)),
            (
                "castmethod",
                Datum::String(if relabels { "b" } else { "f" }),
            ),
        ]);
    }
}

fn is_castable(ty: &SqlType) -> bool {
    !matches!(
        ty,
        SqlType::Unknown
            | SqlType::Any
            | SqlType::AnyArray
            | SqlType::AnyElement
            | SqlType::Void
            | SqlType::Record(_)
            | SqlType::Array(_)
    )
}

/// Whether the cast writes or reads the text form of a value.
fn is_text_form(from: &SqlType, to: &SqlType) -> bool {
    let named = matches!(
        (from, to),
        (SqlType::Text | SqlType::Varchar(_), SqlType::RegClass)
    );
    let code = matches!(
        (from, to),
        (SqlType::PgChar, SqlType::Int32) | (SqlType::Int32, SqlType::PgChar)
    );
    cast::is_string(from) != cast::is_string(to) && !named && !code
}
