//! `nextval`, `currval`, `lastval`, `setval`, `pg_sequence_last_value`.
//!
//! Each call is counted: `statement::volatile_calls` takes them out of the plan, and has to
//! find them all. `currval` and `lastval` of a known sequence may stay where nothing else in the
//! statement changes their value.

use crate::builtin;
use crate::hir::{Hir, HirScalar};
use crate::names::item_desc;
use crate::query::{QueryContext, desc_scope};
use crate::scope::Scope;
use crate::session::{MZ_INTERNAL, SessionView};
use crate::statement::volatile_calls::asks;
use crate::types::cast::{self, CastContext};
use crate::types::coerce::Typed;
use catalog::Item;
use repr::{Datum, GlobalId, SqlError, SqlState, SqlType};
use syntax::name::{Name, split_name};

/// The calls of sequence functions that were planned.
#[derive(Clone, Copy, Debug, Default)]
pub struct SequenceUse {
    pub calls: usize,
    /// One of them has to be evaluated for each row.
    pub by_row: bool,
    /// One of them stands in a subquery that is evaluated once for all rows.
    pub once: bool,
    /// The calls of routines that the session makes for each row. They are not among `calls`.
    pub routines: usize,
}

pub fn sequence_use(qcx: &QueryContext<'_>) -> SequenceUse {
    qcx.sequence_use.get()
}

/// Begins to count the calls of another query of the statement.
pub(crate) fn reset_sequence_use(qcx: &QueryContext<'_>) {
    qcx.sequence_use.take();
}

/// Notes a call that is planned elsewhere.
pub fn count_sequence_call(qcx: &QueryContext<'_>, by_row: bool) {
    let planned = qcx.sequence_use.get();
    qcx.sequence_use.set(SequenceUse {
        calls: planned.calls + 1,
        by_row: planned.by_row || by_row,
        ..planned
    });
}

pub(crate) fn count_routine_call(qcx: &QueryContext<'_>) {
    let planned = qcx.sequence_use.get();
    qcx.sequence_use.set(SequenceUse {
        routines: planned.routines + 1,
        by_row: true,
        ..planned
    });
}

/// Notes calls in a subquery that takes the place of its only expression. An uncorrelated
/// expression is evaluated once.
pub(crate) fn note_subquery(qcx: &QueryContext<'_>, expr: &HirScalar) {
    let mut reads_rows = false;
    expr.visit_columns(&mut |_| reads_rows = true);
    if !reads_rows && asks(expr) {
        let planned = qcx.sequence_use.get();
        qcx.sequence_use.set(SequenceUse {
            once: true,
            ..planned
        });
    }
}

/// Plans a call if it is one of a sequence function.
pub(super) fn sequence_function(
    qcx: &QueryContext<'_>,
    name: &str,
    args: &[Typed],
) -> Result<Option<Typed>, SqlError> {
    let func = match (name, args.len()) {
        ("nextval", 1) => "nextval_oid",
        ("currval", 1) => "currval_oid",
        ("lastval", 0) => "lastval",
        ("setval", 2) => "setval_oid",
        ("setval", 3) => "setval3_oid",
        ("pg_sequence_last_value", 1) => "pg_sequence_last_value",
        _ => return Ok(None),
    };
    let mut planned = vec![];
    for (arg, ty) in args
        .iter()
        .zip([SqlType::RegClass, SqlType::Int64, SqlType::Bool])
    {
        planned.push(match ty {
            SqlType::RegClass => sequence_argument(qcx, arg.clone())?,
            ty => qcx
                .coercer()
                .coerce(arg.clone(), &ty, CastContext::Implicit)?,
        });
    }
    let is_known = planned.iter().all(|arg| arg.as_literal().is_some());
    count_sequence_call(qcx, !(is_known && matches!(name, "currval" | "lastval")));
    let call = cast::call(func, planned, SqlType::Int64)?;
    Ok(Some(Typed::new(call, SqlType::Int64)))
}

/// A regclass, known now if it can be.
fn sequence_argument(qcx: &QueryContext<'_>, arg: Typed) -> Result<HirScalar, SqlError> {
    let at = arg.position;
    let known = |id: GlobalId| HirScalar::literal(Datum::Oid(id.oid()), SqlType::RegClass);
    let number = arg.constant_text().and_then(|text| text.parse().ok());
    let sequence = match (number, arg.constant_text()) {
        (Some(number), _) => known(GlobalId(number)),
        // A name is a part of the plan, as that of a table is. Nobody has to look it up again while
        // the plan is valid. A definition keeps the number, which the cast notes.
        (None, Some(text)) if qcx.rewritten.is_none() && !qcx.stored => {
            let name = sequence_name(text, at)?;
            known(qcx.session.resolve(&name)?.id())
        }
        (None, _) => {
            let coercer = qcx.coercer();
            let named = coercer.coerce(arg, &SqlType::RegClass, CastContext::Implicit)?;
            coercer.fold(named)?
        }
    };
    if let Some(Datum::Oid(oid)) = sequence.as_literal() {
        let id = GlobalId(u64::from(oid));
        check_is_sequence(qcx.session, id)?;
        if let Some(mentions) = &qcx.mentions {
            mentions.borrow_mut().sequences.push(id);
        }
    }
    Ok(sequence)
}

fn check_is_sequence(session: &SessionView<'_>, id: GlobalId) -> Result<(), SqlError> {
    let other = match (session.catalog.item(id), builtin::by_id(id)) {
        (Some(item), _) if item.sequence().is_none() => &item.name,
        (None, Some(builtin)) => builtin.name,
        (_, _) => return Ok(()),
    };
    Err(SqlError::new(
        SqlState::WRONG_OBJECT_TYPE,
        format!("\"{other}\" is not a sequence"),
    ))
}

/// A name in a text, as `regclass` reads it.
fn sequence_name(text: &str, position: usize) -> Result<Name, SqlError> {
    let mut parts = split_name(text).map_err(|e| e.at(position))?;
    let name = parts.pop().unwrap_or_default();
    let schema = parts.pop();
    let database = parts.pop();
    if parts.is_empty() {
        Ok(Name {
            database,
            schema,
            name,
            position,
            end: 0,
        })
    } else {
        let message = format!("improper relation name (too many dotted names): {text}");
        Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(position))
    }
}

/// A sequence as a relation: one row that tells how far it has come.
pub(crate) fn sequence_relation(item: &Item, schema: &str) -> Result<(Hir, Scope), SqlError> {
    let values = builtin::lookup(MZ_INTERNAL, "mz_sequence_values").ok_or_else(|| {
        SqlError::new(
            SqlState::INTERNAL_ERROR,
            "the values of sequences are not defined",
        )
    })?;
    let id = HirScalar::literal(Datum::Oid(item.id.oid()), SqlType::Oid);
    let is_own = HirScalar::call("eq", vec![HirScalar::column(0), id], SqlType::Bool);
    let all = Hir::Get {
        id: values.id,
        types: values.desc.types.clone(),
        keys: values.desc.keys.clone(),
    };
    let hir = all.filter(vec![is_own]).project(vec![1, 2, 3]);
    let desc = item_desc(item).unwrap_or_default();
    Ok((hir, desc_scope(&desc, Some(schema), &item.name)))
}
