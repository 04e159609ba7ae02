//! Calls of functions whose first argument is a text search configuration.
//!
//! A dataflow has no catalog, so a plan holds the mapping of a user's configuration in place of its OID. If the
//! argument is a parameter or a setting, the plan chooses among the mappings of the database, and folding removes the
//! choice before an index is looked for:
//!
//! ```text
//! to_tsvector($1, body)   ->   if mapping($1) is null then to_tsvector($1, body) else to_tsvector(mapping($1), body)
//! ```
//!
//! A column can only name a built-in configuration. Otherwise the key of an index would change with each new one.

use crate::hir::HirScalar;
use crate::session::SessionView;
use catalog::text_objects::{TextObject, TextObjectKind, TokenMapping};
use plan::scalar::func::configuration_named;
use repr::{ArrayDim, Datum, GlobalId, RowArena, SqlError, SqlType};
use std::sync::Arc;
use syntax::name::{Name, quote, split_name};
use text_search::Configuration;

impl<'a> SessionView<'a> {
    /// The user's configuration that a text names, unless a built-in one has that name.
    pub(crate) fn user_configuration(
        &self,
        text: &str,
    ) -> Result<Option<&'a Arc<TextObject>>, SqlError> {
        if self.catalog.text_objects.is_empty() || configuration_named(text).is_ok() {
            return Ok(None);
        }
        self.find_text_object(
            TextObjectKind::Configuration,
            &Name::from_folded(&split_name(text)?)?,
        )
    }
}

pub(crate) fn packed(mapping: &TokenMapping) -> Vec<u8> {
    Configuration::pack(|kind| mapping.get(&kind.number()).map_or_default(Vec::as_slice))
}

/// The mapping in place of a constant that is a user's configuration. Any other argument stays as it is.
pub(crate) fn constant(session: &SessionView<'_>, given: HirScalar) -> HirScalar {
    let Some(Datum::Oid(oid)) = given.as_literal() else {
        return given;
    };
    match session
        .catalog
        .text_objects
        .get(GlobalId(oid.into()))
        .and_then(|object| object.as_configuration())
    {
        Some(mapping) => HirScalar::literal(Datum::Bytes(&packed(mapping)), SqlType::Bytea),
        None => given,
    }
}

/// Gives a call the mapping of its configuration, if it has one that may be a user's.
pub(super) fn with_mapping(session: &SessionView<'_>, call: HirScalar) -> HirScalar {
    let HirScalar::Call { func, args, ty } = &call else {
        return call;
    };
    let takes_one = ["to_tsvector", "to_tsquery", "ts_headline"]
        .iter()
        .any(|end| func.name().ends_with(end))
        && func.name() != "array_to_tsvector";
    if session.catalog.text_objects.is_empty() || !takes_one {
        return call;
    }
    let with = |first: HirScalar| HirScalar::Call {
        func: *func,
        args: [&[first], &args[1..]].concat(),
        ty: ty.clone(),
    };
    let given = match &args[0] {
        literal @ HirScalar::Literal(..) => return with(constant(session, literal.clone())),
        varying if varying.any(&mut |part| matches!(part, HirScalar::Column(_))) => return call,
        HirScalar::Call { func, args, .. } if func.name() == "ts_configuration_in" => &args[0],
        oid => oid,
    };
    let Some(known) = known_mappings(session) else {
        return call;
    };
    let mapping = HirScalar::call(
        "ts_configuration_mapping",
        vec![given.clone(), known],
        SqlType::Bytea,
    );
    HirScalar::If {
        cond: Box::new(HirScalar::call(
            "is_null",
            vec![mapping.clone()],
            SqlType::Bool,
        )),
        els: Box::new(with(mapping)),
        then: Box::new(call),
    }
}

/// A record of a name, an OID and a mapping for each name by which the session can reach a user's configuration.
fn known_mappings(session: &SessionView<'_>) -> Option<HirScalar> {
    let (arena, mut records) = (RowArena::new(), vec![]);
    for (schema, object) in session.catalog.text_objects_in(session.database) {
        let Some(mapping) = object.as_configuration().map(packed) else {
            continue;
        };
        let is_visible = session
            .user_configuration(&quote(&object.name))
            .is_ok_and(|found| found == Some(object));
        for name in [format!("{schema}.{}", object.name)]
            .iter()
            .chain(is_visible.then_some(&object.name))
        {
            let fields = [
                Datum::String(name),
                Datum::Oid(object.id.oid()),
                Datum::Bytes(&mapping),
            ];
            records.push(arena.make_datum(|packer| packer.push_record(fields)));
        }
    }
    let ty = SqlType::Record(vec![SqlType::Text, SqlType::Oid, SqlType::Bytea]).array_of();
    let dims = [ArrayDim::new(records.len())];
    (!records.is_empty()).then(|| {
        HirScalar::literal(
            arena.make_datum(|packer| packer.push_array(&dims, records)),
            ty,
        )
    })
}
