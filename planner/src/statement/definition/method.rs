//! The access methods of PostgreSQL's indexes, and their operator classes.
//!
//! Some keys of GIN and GiST indexes on a table give inverted indexes: see `Catalog::is_inverted`. Every other
//! index is an ordinary one: a method changes no answer. An index that PostgreSQL would refuse to create is
//! refused here, too, so that dumps load there. The types of keys that are expressions are not checked.

use crate::types::cast::{is_collatable, is_string};
use repr::{SqlError, SqlState, SqlType};
use syntax::ast::CreateIndex;

pub(super) const BTREE: &str = "btree";
const HASH: &str = "hash";
const GIN: &str = "gin";
const GIST: &str = "gist";
const SPGIST: &str = "spgist";
const BRIN: &str = "brin";

struct Class {
    method: &'static str,
    name: &'static str,
    /// Whether a key has it unless it names another one.
    is_default: bool,
    accepts: fn(&SqlType) -> bool,
}

impl Class {
    const fn named(
        method: &'static str,
        name: &'static str,
        accepts: fn(&SqlType) -> bool,
    ) -> Class {
        Class {
            method,
            name,
            is_default: false,
            accepts,
        }
    }

    const fn usual(
        method: &'static str,
        name: &'static str,
        accepts: fn(&SqlType) -> bool,
    ) -> Class {
        Class {
            is_default: true,
            ..Class::named(method, name, accepts)
        }
    }
}

const CLASSES: &[Class] = &[
    Class::usual(GIN, "array_ops", |ty| matches!(ty, SqlType::Array(_))),
    Class::usual(GIN, "jsonb_ops", |ty| *ty == SqlType::Jsonb),
    Class::named(GIN, "jsonb_path_ops", |ty| *ty == SqlType::Jsonb),
    Class::usual(GIN, "tsvector_ops", |ty| *ty == SqlType::TsVector),
    Class::usual(GIST, "tsvector_ops", |ty| *ty == SqlType::TsVector),
    Class::usual(GIST, "tsquery_ops", |ty| *ty == SqlType::TsQuery),
    Class::usual(GIST, "range_ops", is_range),
    Class::usual(SPGIST, "range_ops", is_range),
    Class::usual(BRIN, "range_inclusion_ops", is_range),
    Class::usual(GIST, "multirange_ops", |ty| {
        matches!(ty, SqlType::Multirange(_))
    }),
    Class::named(GIN, "gin_trgm_ops", is_collatable),
    Class::named(GIST, "gist_trgm_ops", is_collatable),
    Class::named(GIST, "inet_ops", is_address),
    Class::usual(SPGIST, "inet_ops", is_address),
    Class::usual(SPGIST, "text_ops", is_string),
    // PostgreSQL has one of these for each type.
    Class::usual(BRIN, "minmax_ops", has_minmax),
    // The same in the extensions of these names.
    Class::usual(GIN, "btree_gin", is_scalar),
    Class::usual(GIST, "btree_gist", is_scalar),
];

fn has_minmax(ty: &SqlType) -> bool {
    matches!(ty.category(), 'N' | 'S' | 'D' | 'T' | 'I' | 'V')
        || matches!(ty, SqlType::Uuid | SqlType::Bytea)
}

fn is_scalar(ty: &SqlType) -> bool {
    has_minmax(ty) || matches!(ty, SqlType::Bool | SqlType::Enum(_))
}

fn is_range(ty: &SqlType) -> bool {
    matches!(ty, SqlType::Range(_))
}

fn is_address(ty: &SqlType) -> bool {
    matches!(ty, SqlType::Inet | SqlType::Cidr)
}

pub(crate) fn is_method(name: &str) -> bool {
    is_usual(name) || name == HASH || has_own_classes(name)
}

/// Whether it is the method of an index without USING.
pub(super) fn is_usual(method: &str) -> bool {
    matches!(method, BTREE | "arrangement")
}

/// Whether its operator classes are others than those by which values are ordered.
pub(super) fn has_own_classes(method: &str) -> bool {
    matches!(method, GIN | GIST | SPGIST | BRIN)
}

/// Whether indexes of a method have this storage parameter.
pub(super) fn has_parameter(method: &str, name: &str) -> bool {
    match name {
        "fillfactor" => !matches!(method, GIN | BRIN),
        "fastupdate" | "gin_pending_list_limit" => method == GIN,
        "buffering" => method == GIST,
        "pages_per_range" | "autosummarize" => method == BRIN,
        _ => is_usual(method),
    }
}

/// Refuses what only a btree can do.
pub(super) fn check_options(method: &str, create: &CreateIndex) -> Result<(), SqlError> {
    let keys = create.keys.as_ref().map_or(0, Vec::len);
    let refused = if create.unique {
        "unique indexes"
    } else if keys > 1 && matches!(method, HASH | SPGIST) {
        "multicolumn indexes"
    } else if !create.included.is_empty() && matches!(method, HASH | GIN | BRIN) {
        "included columns"
    } else if create.options.iter().any(|option| *option != 0) {
        "ASC/DESC options"
    } else {
        return Ok(());
    };
    let message = format!("access method \"{method}\" does not support {refused}");
    Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_hint("Leave USING out."))
}

/// The class of a key as the catalog keeps it: empty if it is the default. `ty` is `None` for an
/// expression.
pub(super) fn operator_class(
    method: &str,
    written: Option<&str>,
    ty: Option<&SqlType>,
) -> Result<String, SqlError> {
    let mut classes = CLASSES.iter().filter(|class| class.method == method);
    // btree_gist names a class after each type.
    let is_of_type = |name: &&str| {
        ty.is_some_and(|ty| is_scalar(ty) && *name == format!("gist_{}_ops", ty.typname()))
    };
    let Some(written) = written.filter(|name| !(method == GIST && is_of_type(name))) else {
        return match ty {
            Some(ty) if !classes.any(|class| class.is_default && (class.accepts)(ty)) => {
                let ty = ty.base_name();
                let message = format!(
                    "data type {ty} has no default operator class for access method \"{method}\""
                );
                Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message)
                    .with_hint("Name an operator class, or leave USING out."))
            }
            Some(_) | None => Ok(String::new()),
        };
    };
    let class = classes.find(|class| class.name == written);
    let class = class.ok_or_else(|| no_class(written, method))?;
    match (ty.is_none_or(class.accepts), class.is_default) {
        (true, true) => Ok(String::new()),
        (true, false) => Ok(written.to_owned()),
        (false, _) => Err(wrong_class(written, ty)),
    }
}

pub(super) fn no_class(class: &str, method: &str) -> SqlError {
    let message =
        format!("operator class \"{class}\" does not exist for access method \"{method}\"");
    SqlError::new(SqlState::UNDEFINED_OBJECT, message)
}

pub(super) fn wrong_class(class: &str, ty: Option<&SqlType>) -> SqlError {
    let ty = ty.map_or_else(String::new, SqlType::base_name);
    let message = format!("operator class \"{class}\" does not accept data type {ty}");
    SqlError::new(SqlState::DATATYPE_MISMATCH, message)
}
