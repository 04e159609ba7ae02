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
use super::fields::FieldNames;
use super::text_order::TextOrder;
use crate::session::SessionView;
use catalog::Catalog;
use catalog::collation::{DeclaredCollation, collation_of};
use catalog::text_objects::TextObjectKind;
use repr::{Feature, GlobalId, SqlError, SqlState, SqlType};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use syntax::ast::sql::ObjectName;
use syntax::name::{Name, quote};

/// Stands for all collations that order by bytes, so that they do not conflict with each other.
const BY_BYTES: &str = "C";
pub const DEFAULT: &str = "default";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Collation {
    #[default]
    Default,
    /// That of a relation's column or of a composite type's field, which [`Collations::resolve`] looks up.
    OfColumn(GlobalId, usize),
    Implicit(Arc<str>),
    /// Two implicit ones. That is an error only where the text is ordered.
    Conflict(Arc<[Arc<str>; 2]>),
    Explicit(Arc<str>),
}

impl Collation {
    /// The collation that COLLATE gives, for a built-in name.
    pub fn explicit(name: &str) -> Collation {
        Collation::Explicit(if is_by_bytes(name) { BY_BYTES } else { name }.into())
    }

    /// The collation of a column, a domain or a variable with this declaration.
    pub fn declared(declared: Option<&DeclaredCollation>) -> Collation {
        declared.map_or_default(|declared| Collation::explicit(&declared.order).as_column())
    }

    /// This collation, or the other one in place of the default.
    #[must_use]
    pub fn or(&self, other: &Collation) -> Collation {
        if *self == Collation::Default {
            other
        } else {
            self
        }
        .clone()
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

/// Whether every PostgreSQL has a collation of this name in `pg_catalog`, which then hides one of a user.
pub fn is_reserved(name: &str) -> bool {
    name == DEFAULT
        || is_by_bytes(name)
        || name.ends_with("-x-icu") && collation::common_names().any(|known| known == name)
}

/// Whether values of the type, or its elements, have a collation.
pub fn has_collation(ty: &SqlType) -> bool {
    match ty {
        SqlType::Array(element) => has_collation(element),
        other => is_collatable(other) || *other == SqlType::Unknown,
    }
}

impl SessionView<'_> {
    pub fn collations(&self) -> Collations<'_> {
        Collations::new(self.catalog, self.database)
    }

    /// The collation that a name means.
    ///
    /// # Errors
    /// If there is no such collation, or some nodes do not know it.
    pub(crate) fn collation(&self, name: &Name) -> Result<DeclaredCollation, SqlError> {
        let is_qualified = name
            .schema
            .as_deref()
            .is_some_and(|schema| schema != crate::session::PG_CATALOG);
        if (is_qualified || !is_reserved(&name.name))
            && let Some(object) = self.find_text_object(TextObjectKind::Collation, name)?
            && let Some(order) = object.as_collation()
        {
            return Ok(DeclaredCollation {
                order: order.to_owned(),
                object: Some(object.id),
            });
        }
        let order = if is_qualified {
            Err(no_collation(&name.to_string()))
        } else {
            collation_named(self.catalog, &name.name)
        };
        Ok(DeclaredCollation::built_in(
            &order.map_err(|error| error.at(name.position))?,
        ))
    }

    /// The collation of a column, a domain or a field of this type: the one `given`, or else that of its domain.
    /// `None` for the default.
    ///
    /// # Errors
    /// If there is no such collation, or the type has no text.
    pub(crate) fn declared_collation(
        &self,
        ty: &SqlType,
        domain: Option<GlobalId>,
        given: Option<&ObjectName>,
    ) -> Result<Option<DeclaredCollation>, SqlError> {
        let Some(name) = given.map(Name::new).transpose()? else {
            return Ok(self.catalog.collation_of_domain(domain).cloned());
        };
        let collation = self.collation(&name)?;
        if !has_collation(ty) {
            return Err(not_collatable(ty).at(name.position));
        }
        Ok(Some(collation)
            .filter(|collation| collation.object.is_some() || collation.order != DEFAULT))
    }
}

/// A collation as SQL names it for every session.
pub(crate) fn collation_sql(catalog: &Catalog, collation: &DeclaredCollation) -> String {
    match collation.object.and_then(|id| catalog.text_objects.get(id)) {
        Some(object) => super::text_object::full_name(catalog, object),
        None => quote(&collation.order),
    }
}

/// The name of a built-in collation as the catalog has it.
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

/// The built-in collation with the order of one that a PostgreSQL server has described.
pub fn of_upstream(catalog: &Catalog, name: &str) -> Option<String> {
    let of_icu = name
        .strip_suffix("-x-icu")
        .map(collation::name_of_icu_locale);
    collation_named(catalog, of_icu.as_deref().unwrap_or(name)).ok()
}

/// Whether two built-in collations have the same order.
pub fn have_same_order(a: &str, b: &str) -> bool {
    collation::locale_of(a) == collation::locale_of(b)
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

    /// The collation of a value whose type is `name`. Unlike other text, it sorts by bytes in every database.
    pub(crate) fn of_name(self, collation: &Collation) -> Collation {
        match self.resolve(collation) {
            Collation::Default if self.default().is_some() => Collation::Implicit(BY_BYTES.into()),
            other => other,
        }
    }

    fn default(self) -> Option<&'a str> {
        self.catalog
            .default_collation(self.catalog.database_by_name(self.database)?.id)
    }

    pub fn resolve(self, collation: &Collation) -> Collation {
        let (relation, column) = match collation {
            Collation::OfColumn(relation, column) => (relation, column),
            other => return other.clone(),
        };
        if let Some(composite) = self.catalog.types.get(*relation) {
            return Collation::declared(composite.collation(*column));
        }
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
            Collation::Default | Collation::OfColumn(..) => Ok(None),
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

    /// The [collations of a result](repr::RelationDesc::collations). A conflict counts as the default.
    pub fn of_result<'c>(
        self,
        columns: impl Iterator<Item = &'c Collation>,
    ) -> Vec<Option<Arc<str>>> {
        let mut names = vec![];
        for (at, name) in columns
            .enumerate()
            .filter_map(|(at, column)| Some((at, self.name(column).ok()??)))
        {
            names.resize(at, None);
            names.push(Some(name));
        }
        names
    }

    /// How values of a type are ordered, if these operands are converted to it. `None`: by the values themselves.
    ///
    /// # Errors
    /// 42P22 for a conflict.
    pub fn order<'t>(
        self,
        operands: impl IntoIterator<Item = &'t Typed>,
        ty: &SqlType,
    ) -> Result<Option<TextOrder>, SqlError> {
        let operands = operands
            .into_iter()
            .map(|operand| (&operand.collation, &operand.names));
        self.order_of_part(&Vec::from_iter(operands), ty)
    }

    /// The order of one value.
    pub fn order_of(self, value: &Typed) -> Result<Option<TextOrder>, SqlError> {
        self.order([value], &value.ty)
            .map_err(|error| error.at(value.position))
    }

    fn order_of_part(
        self,
        operands: &[(&Collation, &FieldNames)],
        ty: &SqlType,
    ) -> Result<Option<TextOrder>, SqlError> {
        if let SqlType::Array(element) = ty {
            return self.order_of_part(operands, element);
        }
        if let Some(fields) = ty.fields() {
            let of_type = FieldNames::of_type(ty);
            let records = match of_type.are_known() {
                true => vec![&of_type],
                false => operands.iter().map(|(_, names)| *names).collect(),
            };
            let orders = fields.iter().enumerate().map(|(at, ty)| {
                let fields = records.iter().filter_map(|names| names.fields().get(at));
                self.order_of_part(
                    &Vec::from_iter(fields.map(|field| (&field.collation, &field.names))),
                    ty,
                )
            });
            return Ok(TextOrder::of_fields(orders.collect::<Result<_, _>>()?));
        }
        let own = if has_collation(ty) {
            self.name(
                &operands
                    .iter()
                    .try_fold(Collation::Default, |all, (one, _)| self.merge(&all, one))?,
            )?
        } else if *ty == SqlType::Jsonb {
            // As in PostgreSQL, its strings have the default of the database.
            None
        } else {
            return Ok(None);
        };
        let name = own
            .as_deref()
            .or_else(|| self.default().filter(|_| *ty != SqlType::Name));
        Ok(name
            .filter(|name| !is_by_bytes(name))
            .and_then(collation::locale_of)
            .map(TextOrder::Locale))
    }
}
