//! The collation of an expression, and the sort keys by which plans order text.
//!
//! As in PostgreSQL, a column has an *implicit* collation, and COLLATE gives an *explicit* one, which is stronger.
//! Any other expression has the strongest one of its operands, or else the default of the database. Equality is by
//! bytes in every collation, so only the operations that order need to know it. They compare sort keys instead:
//!
//! ```text
//! name < 'b'   ->   collation_key(name, 'de') < collation_key('b', 'de')
//! ```

use super::cast::is_collatable;
use super::coerce::Typed;
use crate::hir::HirScalar;
use catalog::Catalog;
use catalog::collation::collation_of;
use repr::{Datum, Feature, GlobalId, SqlError, SqlState, SqlType};
use std::sync::Arc;
use syntax::ast::position;
use syntax::ast::sql::ObjectName;
use syntax::parse::fold;

/// Stands for all collations that order by bytes, so that they do not conflict with each other.
const BY_BYTES: &str = "C";
pub const DEFAULT: &str = "default";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Collation {
    #[default]
    Default,
    /// That of a relation's column, which [`Collations::resolve`] looks up.
    OfColumn(GlobalId, usize),
    Implicit(Arc<str>),
    /// Two implicit ones. That is an error only where the text is ordered.
    Conflict(Arc<[Arc<str>; 2]>),
    Explicit(Arc<str>),
    /// A record has no collation, but its fields keep theirs.
    OfFields(Arc<[Collation]>),
}

impl Collation {
    /// The collation that COLLATE gives, for a [known name](known_collation).
    pub fn explicit(name: &str) -> Collation {
        Collation::Explicit(if is_by_bytes(name) { BY_BYTES } else { name }.into())
    }

    pub fn of_record(fields: &[Typed]) -> Collation {
        if fields
            .iter()
            .any(|field| has_collation(&field.ty) || field.collation != Collation::Default)
        {
            Collation::OfFields(
                fields
                    .iter()
                    .map(|field| field.collation.as_column())
                    .collect(),
            )
        } else {
            Collation::Default
        }
    }

    #[must_use]
    pub fn of_field(&self, field: usize) -> Collation {
        match self {
            Collation::OfFields(fields) => fields.get(field).cloned().unwrap_or_default(),
            _ => Collation::Default,
        }
    }

    /// The collation of an output column, as the query around it sees it.
    #[must_use]
    pub fn as_column(&self) -> Collation {
        match self {
            Collation::Explicit(name) if &**name == DEFAULT => Collation::Default,
            Collation::Explicit(name) => Collation::Implicit(Arc::clone(name)),
            other => other.clone(),
        }
    }
}

pub fn is_by_bytes(name: &str) -> bool {
    matches!(name, "C" | "POSIX" | "ucs_basic" | "C.utf8")
}

/// Whether values of the type, or its elements, have a collation.
pub fn has_collation(ty: &SqlType) -> bool {
    match ty {
        SqlType::Array(element) => has_collation(element),
        other => is_collatable(other) || *other == SqlType::Unknown,
    }
}

/// The name of a collation as the catalog has it.
///
/// # Errors
/// If there is no such collation, or some nodes do not know it.
pub(crate) fn known_collation(catalog: &Catalog, name: &ObjectName) -> Result<String, SqlError> {
    let parts = Vec::from_iter(name.0.iter().filter_map(|part| part.as_ident()));
    let written = parts.last().map_or_else(String::new, |ident| fold(ident));
    let found = match parts.as_slice() {
        [_] => collation_named(catalog, &written),
        [schema, _] if fold(schema) == crate::session::PG_CATALOG => {
            collation_named(catalog, &written)
        }
        _ => Err(no_collation(&written)),
    };
    found.map_err(|error| error.at(parts.first().map_or(0, |ident| position(ident.span))))
}

/// The same for a name without a schema.
pub(crate) fn collation_named(catalog: &Catalog, written: &str) -> Result<String, SqlError> {
    Ok(match written {
        "c" => "C",
        "posix" => "POSIX",
        "C.UTF-8" => "C.utf8",
        name if name == DEFAULT || is_by_bytes(name) => name,
        name if collation::locale_of(name).is_none() => return Err(no_collation(name)),
        name if catalog.level.has(Feature::Collations) => name,
        name => return Err(SqlError::needs_upgrade(&format!("collation \"{name}\""))),
    }
    .to_owned())
}

fn no_collation(name: &str) -> SqlError {
    let message = format!("collation \"{name}\" for encoding \"UTF8\" does not exist");
    SqlError::new(SqlState::UNDEFINED_OBJECT, message).with_hint(
        "Collations have names such as \"C\", \"de-x-icu\" and \"en_US.UTF-8\", in double quotes.",
    )
}

pub(crate) fn not_collatable(ty: &SqlType) -> SqlError {
    let message = format!("collations are not supported by type {}", ty.base_name());
    SqlError::new(SqlState::DATATYPE_MISMATCH, message)
}

/// The collations of columns, and the default of a session's database.
#[derive(Clone, Copy)]
pub struct Collations<'a> {
    catalog: &'a Catalog,
    database: &'a str,
}

impl<'a> Collations<'a> {
    pub fn new(catalog: &'a Catalog, database: &'a str) -> Collations<'a> {
        Collations { catalog, database }
    }

    fn default(self) -> Option<&'a str> {
        self.catalog
            .default_collation(self.catalog.database_by_name(self.database)?.id)
    }

    pub fn resolve(self, collation: &Collation) -> Collation {
        let (relation, column) = match collation {
            Collation::OfColumn(relation, column) => (relation, column),
            Collation::OfFields(_) => return Collation::Default,
            other => return other.clone(),
        };
        match collation_of(self.catalog.rules.of(*relation), *column) {
            Some(name) => Collation::explicit(name).as_column(),
            None if self.catalog.settings.is_empty() => Collation::Default,
            // A relation of another database keeps the default that it has there, and a system relation has C.
            None => match self.catalog.default_collation_of(*relation) {
                own if own == self.default() => Collation::Default,
                own => Collation::Implicit(own.unwrap_or(BY_BYTES).into()),
            },
        }
    }

    /// The collation of an expression with operands of these two.
    ///
    /// # Errors
    /// 42P21 if both are explicit, and differ.
    pub fn merge(self, a: &Collation, b: &Collation) -> Result<Collation, SqlError> {
        use Collation::{Conflict, Default, Explicit, Implicit};
        let is_bytewise =
            |name: &str| name == BY_BYTES || (name == DEFAULT && self.default().is_none());
        Ok(match (self.resolve(a), self.resolve(b)) {
            (Explicit(a), Explicit(b)) if a != b && !(is_bytewise(&a) && is_bytewise(&b)) => {
                let message =
                    format!("collation mismatch between explicit collations \"{a}\" and \"{b}\"");
                return Err(SqlError::new(SqlState::COLLATION_MISMATCH, message));
            }
            (Implicit(a), Implicit(b)) if a != b => Conflict(Arc::new([a, b])),
            (strong @ Explicit(_), _) | (_, strong @ Explicit(_)) => strong,
            (strong @ Conflict(_), _) | (_, strong @ Conflict(_)) => strong,
            (Default, other) | (other, _) => other,
        })
    }

    /// The same for any number of operands.
    pub fn of_all<'t>(
        self,
        operands: impl IntoIterator<Item = &'t Typed>,
    ) -> Result<Collation, SqlError> {
        let mut all = operands.into_iter();
        all.try_fold(Collation::Default, |all, operand| {
            self.merge(&all, &operand.collation)
        })
    }

    /// The name that a stored column gets from an expression. `None` for the default.
    ///
    /// # Errors
    /// 42P22 for a conflict.
    pub fn name(self, collation: &Collation) -> Result<Option<Arc<str>>, SqlError> {
        match self.resolve(collation).as_column() {
            Collation::Implicit(name) | Collation::Explicit(name) => Ok(Some(name)),
            Collation::Default | Collation::OfColumn(..) | Collation::OfFields(_) => Ok(None),
            Collation::Conflict(names) => {
                let ([a, b], message) = (
                    &*names,
                    "could not determine which collation to use for string comparison",
                );
                Err(SqlError::new(SqlState::INDETERMINATE_COLLATION, message)
                    .with_detail(format!(
                        "The operands have the collations \"{a}\" and \"{b}\"."
                    ))
                    .with_hint("Use the COLLATE clause to set the collation explicitly."))
            }
        }
    }

    /// How values of a type are ordered in a collation. `None`: by the values themselves.
    ///
    /// # Errors
    /// 42P22 for a conflict.
    pub fn order(self, collation: &Collation, ty: &SqlType) -> Result<Option<TextOrder>, SqlError> {
        if !has_collation(ty) {
            return Ok(None);
        }
        let name = self.name(collation)?;
        let name = name
            .as_deref()
            .or_else(|| self.default().filter(|_| *ty != SqlType::Name));
        Ok(name
            .filter(|name| !is_by_bytes(name))
            .and_then(collation::locale_of)
            .map(TextOrder))
    }

    /// The order of one value.
    pub fn order_of(self, value: &Typed) -> Result<Option<TextOrder>, SqlError> {
        self.order(&value.collation, &value.ty)
            .map_err(|error| error.at(value.position))
    }
}

/// The order of a locale.
#[derive(PartialEq, Eq)]
pub struct TextOrder(String);

impl TextOrder {
    /// A value that sorts as the text, or the array of texts, does in this order.
    pub fn key(&self, value: Typed) -> Typed {
        let ty = key_type(&value.ty);
        self.call("collation_key", value, ty)
    }

    /// The same with the value itself, for an operation that returns one of the values that it compares.
    pub fn pair(&self, value: Typed) -> Typed {
        let ty = SqlType::Record(vec![key_type(&value.ty), value.ty.clone()]);
        self.call("collation_pair", value, ty)
    }

    /// The value in a [pair](TextOrder::pair).
    pub fn value_of(pair: HirScalar, ty: SqlType) -> Typed {
        let second = HirScalar::literal(Datum::Int32(1), SqlType::Int32);
        Typed::new(
            HirScalar::call("record_get", vec![pair, second], ty.clone()),
            ty,
        )
    }

    fn call(&self, func: &str, value: Typed, ty: SqlType) -> Typed {
        let locale = HirScalar::literal(Datum::String(&self.0), SqlType::Text);
        let is_padded = HirScalar::bool(value.ty.without_padding().is_some());
        Typed::new(
            HirScalar::call(func, vec![value.expr, locale, is_padded], ty.clone()),
            ty,
        )
        .at(value.position)
    }
}

fn key_type(ty: &SqlType) -> SqlType {
    match ty {
        SqlType::Array(_) => SqlType::Bytea.array_of(),
        _ => SqlType::Bytea,
    }
}
