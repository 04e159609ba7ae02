//! `tsvector_update_trigger(vector, configuration, text, ...)`, as an expression.

use super::trigger::visible_columns;
use crate::names::item_desc;
use crate::statement::definition::stored::stored_view_session;
use crate::types::cast::is_string;
use catalog::triggers::{BuiltinTrigger, Event, Timing, Trigger};
use catalog::{Catalog, Item};
use plan::scalar::func::configuration_named;
use plan::{Func, ScalarExpr};
use repr::error::Result;
use repr::{Datum, SqlError, SqlState, SqlType};

/// The new row with its vector, from the old row and the new one. An UPDATE that assigns none of the texts
/// leaves the vector alone.
pub(crate) fn body(
    catalog: &Catalog,
    builtin: BuiltinTrigger,
    trigger: &Trigger,
    table: &Item,
    event: Event,
    assigned: &[usize],
) -> Result<ScalarExpr> {
    let misuse = |problem: &str| {
        SqlError::new(
            SqlState::TRIGGER_PROTOCOL_VIOLATED,
            format!("{}: {problem}", builtin.name()),
        )
    };
    if trigger.timing != Timing::Before || !trigger.is_for_rows || !event.has_new() {
        return Err(misuse(
            "must be fired BEFORE INSERT or UPDATE, FOR EACH ROW",
        ));
    }
    let [vector, configuration, texts @ ..] = &trigger.arguments[..] else {
        return Err(misuse(ARGUMENTS));
    };
    let desc = item_desc(table).unwrap_or_default();
    let column =
        |name: &str, kind: &str, is_of_kind: fn(&SqlType) -> bool| match desc.position(name) {
            Some(at) if is_of_kind(&desc.types[at].ty) => Ok(at),
            Some(_) => Err(SqlError::new(
                SqlState::DATATYPE_MISMATCH,
                format!("column \"{name}\" is not of {kind} type"),
            )),
            None => Err(SqlError::new(
                SqlState::UNDEFINED_COLUMN,
                format!("column \"{name}\" does not exist"),
            )),
        };
    let new = |at: usize| ScalarExpr::Column(desc.types.len() + at);
    let vector = column(vector, "tsvector", |ty| *ty == SqlType::TsVector)?;
    let configuration = match builtin {
        BuiltinTrigger::UpdateVector => stored_view_session(catalog, table.id, |session| {
            Ok(
                match session
                    .user_configuration(configuration)?
                    .and_then(|object| object.as_configuration())
                {
                    Some(mapping) => ScalarExpr::literal(
                        Datum::Bytes(&crate::func::configuration::packed(mapping)),
                        SqlType::Bytea,
                    ),
                    None => ScalarExpr::literal(
                        Datum::Oid(configuration_named(configuration)?.oid()),
                        SqlType::RegConfig,
                    ),
                },
            )
        })?,
        BuiltinTrigger::UpdateVectorByColumn => new(column(configuration, "regconfig", |ty| {
            *ty == SqlType::RegConfig
        })?),
    };
    let texts = texts
        .iter()
        .map(|name| column(name, "a character", is_string));
    let texts: Vec<usize> = texts.collect::<Result<_>>()?;
    if texts.is_empty() {
        return Err(misuse(ARGUMENTS));
    }
    let is_stale = event == Event::Insert || texts.iter().any(|text| assigned.contains(text));
    let arguments = [configuration]
        .into_iter()
        .chain(texts.into_iter().map(new))
        .collect();
    let computed = ScalarExpr::call(Func::get("texts_to_tsvector"), arguments, SqlType::TsVector);
    let fields = visible_columns(table).map(|at| {
        if at == vector && is_stale {
            computed.clone()
        } else {
            new(at)
        }
    });
    let types = visible_columns(table).map(|at| desc.types[at].ty.clone());
    Ok(ScalarExpr::call(
        Func::get("make_record"),
        fields.collect(),
        SqlType::Record(types.collect()),
    ))
}

const ARGUMENTS: &str =
    "arguments must be a tsvector column, a configuration, and at least one text column";
