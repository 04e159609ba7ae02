//! Calls of functions whose first argument is a text search configuration.
//!
//! A dataflow has no catalog, so a plan holds the mapping of a user's configuration in place of its OID. If the
//! argument is a parameter or a setting, the plan chooses among the mappings of the database, and folding removes the
//! choice once the value is known:
//!
//! ```text
//! to_tsvector($1, body)   ->   if mapping($1) is null then to_tsvector($1, body) else to_tsvector(mapping($1), body)
//! ```
//!
//! A column can only name a built-in configuration. Otherwise the key of an index would change with each new one.

use crate::hir::HirScalar;
use crate::session::SessionView;
use crate::types::text_object::full_name;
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

/// Gives a call the mapping of its configuration, if it has one that may be a user's.
pub(super) fn with_mapping(session: &SessionView<'_>, mut call: HirScalar) -> HirScalar {
    if session.catalog.text_objects.is_empty() {
        return call;
    }
    let takes_one = |name: &str| {
        ["to_tsvector", "to_tsquery", "ts_headline"]
            .iter()
            .any(|end| name.ends_with(end))
            && name != "array_to_tsvector"
    };
    let (func, args, ty) = match &mut call {
        HirScalar::Call { func, args, ty } if takes_one(func.name()) => (*func, args, ty.clone()),
        _ => return call,
    };
    if let Some(Datum::Oid(oid)) = args[0].as_literal() {
        if let Some(mapping) = session
            .catalog
            .text_objects
            .get(GlobalId(oid.into()))
            .and_then(|of| of.as_configuration())
        {
            args[0] = HirScalar::literal(Datum::Bytes(&packed(mapping)), SqlType::Bytea);
        }
        return call;
    }
    let Some(known) = of_users(session)
        .filter(|_| !args[0].any(&mut |part| matches!(part, HirScalar::Column(_))))
    else {
        return call;
    };
    let mapping = HirScalar::call(
        "ts_configuration_mapping",
        vec![args[0].clone(), known],
        SqlType::Bytea,
    );
    let args = [std::slice::from_ref(&mapping), &args[1..]].concat();
    HirScalar::If {
        cond: Box::new(HirScalar::call("is_null", vec![mapping], SqlType::Bool)),
        els: Box::new(HirScalar::Call { func, args, ty }),
        then: Box::new(call),
    }
}

/// Lets the casts between text and `regconfig` in an expression know the configurations of users. A cast of constants
/// stays as it is, because a stored plan would keep its result without depending on the configuration.
pub(crate) fn add_names(session: &SessionView<'_>, expr: &mut HirScalar) {
    if session
        .catalog
        .text_objects
        .iter()
        .all(|of| of.as_configuration().is_none())
    {
        return;
    }
    let varies = |arg: &HirScalar| {
        arg.any(&mut |part| match part {
            HirScalar::Literal(..) | HirScalar::If { .. } => false,
            HirScalar::Call { func, .. } => !func.folds(),
            _ => true,
        })
    };
    if let HirScalar::Call { func, args, .. } = expr
        && let [arg] = &args[..]
        && (func.name() == "ts_configuration_out"
            || func.name() == "ts_configuration_in" && varies(arg))
    {
        args.extend(of_users(session));
    }
    expr.children_mut()
        .into_iter()
        .for_each(|child| add_names(session, child));
}

/// A record of a name, an OID and a mapping for each name by which the session can reach a user's configuration.
pub(crate) fn of_users(session: &SessionView<'_>) -> Option<HirScalar> {
    let (arena, mut records) = (RowArena::new(), vec![]);
    for (_, object) in session.catalog.text_objects_in(session.database) {
        let Some(mapping) = object.as_configuration().map(packed) else {
            continue;
        };
        // A stored text is planned without a search path, but the setting that it reads may have no schema.
        let reaches = |name: &&String| {
            session.search_path.is_empty()
                || session
                    .user_configuration(name)
                    .is_ok_and(|found| found == Some(object))
        };
        for name in [quote(&object.name), full_name(session.catalog, object)]
            .iter()
            .filter(reaches)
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
