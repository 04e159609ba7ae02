//! Names of types, including those that users have made.

use super::name::{access_privileges, resolve_type};
use crate::mir::level::check_type;
use crate::names::{PathEntry, Relation, is_system_schema};
use crate::query::mentions::note_type;
use crate::query::{QueryContext, needs};
use crate::session::SessionView;
use catalog::Catalog;
use catalog::types::{TypeKind, UserType};
use repr::{Feature, GlobalId, SqlError, SqlState, SqlType};
use std::sync::Arc;
use syntax::ast::sql::{ArrayElemTypeDef, DataType};
use syntax::error::unsupported_feature;
use syntax::name::{Name, quote};
use syntax::parse::fold;
use syntax::similar::closest_of_many;

/// A resolved type name.
#[derive(Clone, Debug, PartialEq)]
pub struct DeclaredType {
    pub ty: SqlType,
    /// The domain whose conditions the values have to keep. `ty` is its base type then.
    pub domain: Option<GlobalId>,
}

impl From<SqlType> for DeclaredType {
    fn from(ty: SqlType) -> DeclaredType {
        DeclaredType { ty, domain: None }
    }
}

impl DeclaredType {
    fn of(ty: &UserType) -> DeclaredType {
        match &ty.kind {
            TypeKind::Enum(_) | TypeKind::Composite(_) => ty.stored().into(),
            TypeKind::Domain(domain) => DeclaredType {
                ty: domain.base.clone(),
                domain: Some(ty.id),
            },
        }
    }

    /// The type where domains cannot be used.
    ///
    /// # Errors
    /// 0A000 if it is a domain.
    pub fn plain(self) -> Result<SqlType, SqlError> {
        match self.domain {
            None if !self.ty.has_domain() => Ok(self.ty),
            None | Some(_) => Err(unsupported_feature("a domain in this place")
                .with_hint("Use its base type, and cast the value to the domain.")),
        }
    }

    fn array(self) -> Result<DeclaredType, SqlError> {
        match (self.domain, self.ty) {
            (Some(_), _) => Err(unsupported_feature("an array of a domain")
                .with_hint("Use an array of its base type, with a CHECK constraint.")),
            (None, element) if element.has_domain() => {
                let what = format!(
                    "an array of {}, which has attributes of a domain",
                    element.base_name()
                );
                Err(unsupported_feature(what)
                    .with_hint("Give the attributes the base type of the domain."))
            }
            // The number of dimensions is not part of a type.
            (None, array @ SqlType::Array(_)) => Ok(array.into()),
            (None, element) => Ok(element.array_of().into()),
        }
    }
}

impl<'a> SessionView<'a> {
    /// The user's type that a name means, if there is one.
    ///
    /// # Errors
    /// If there is no such schema.
    pub fn find_type(&self, name: &Name) -> Result<Option<&'a Arc<UserType>>, SqlError> {
        self.check_database(name)?;
        let types = &self.catalog.types;
        match &name.schema {
            Some(schema) if is_system_schema(schema) => Ok(None),
            Some(schema) => {
                let schema = self
                    .usable_schema(schema)
                    .map_err(|e| e.at(name.position))?;
                Ok(types.by_name(schema.id, &name.name))
            }
            None => {
                let found = self
                    .effective_path()
                    .into_iter()
                    .find_map(|entry| match entry {
                        PathEntry::System(_) => None,
                        PathEntry::User(schema) | PathEntry::Temporary(schema) => {
                            types.by_name(schema.id, &name.name)
                        }
                    });
                Ok(found)
            }
        }
    }

    /// Resolves a type name.
    ///
    /// # Errors
    /// If there is no such type.
    pub fn declared_type(&self, data_type: &DataType) -> Result<DeclaredType, SqlError> {
        let found = self.type_noting(data_type, &mut |_, _| {});
        found.map_err(|error| self.unless_rows(data_type, error))
    }

    /// Names the type that a missing one resembles.
    fn with_similar(&self, missing: &str, error: SqlError) -> SqlError {
        let own = self.catalog.types.iter().map(|ty| ty.name.as_str());
        let builtin: Vec<String> = SqlType::all().map(SqlType::typname).collect();
        let words = [
            "int", "integer", "smallint", "bigint", "boolean", "decimal", "real",
        ];
        let builtin = builtin.iter().map(String::as_str);
        let known = words.into_iter().chain(builtin).chain(own);
        match closest_of_many(missing, known) {
            Some(similar) if error.hint.is_none() => {
                error.with_hint(format!("Perhaps you meant the type \"{similar}\"."))
            }
            Some(_) | None => error,
        }
    }

    /// The error of a type that does not exist. Each relation has a type of its rows, which columns
    /// cannot have here.
    fn unless_rows(&self, data_type: &DataType, error: SqlError) -> SqlError {
        let element = match data_type {
            DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) => element.as_ref(),
            other => other,
        };
        let DataType::Custom(name, _) = element else {
            return error;
        };
        let relation = Name::new(name).and_then(|name| self.find(&name));
        match relation {
            Ok(Some(Relation::Item(_))) if error.is_missing_object() => {
                unsupported_feature("the type of a relation's rows in this place")
                    .with_hint("Use CREATE TYPE ... AS to make a type with the same columns.")
                    .at(error.position.unwrap_or(0))
            }
            _ if error.is_missing_object() => {
                match name.0.last().and_then(|part| part.as_ident()) {
                    Some(ident) => self.with_similar(&fold(ident), error),
                    None => error,
                }
            }
            _ => error,
        }
    }

    /// The same for places where domains cannot be used.
    ///
    /// # Errors
    /// If there is no such type, or it is a domain.
    pub fn plain_type(&self, data_type: &DataType) -> Result<SqlType, SqlError> {
        self.declared_type(data_type)?.plain()
    }

    fn builtin_type(&self, data_type: &DataType) -> Result<SqlType, SqlError> {
        let ty = resolve_type(data_type)?;
        // Types of level 1 are checked where they are stored or sent.
        check_type(&ty, self.catalog.level.max(Feature::UserTypes.level()))?;
        Ok(ty)
    }

    /// Calls `note` with the name of each type of a user.
    fn type_noting(
        &self,
        data_type: &DataType,
        note: &mut dyn FnMut(&Name, &UserType),
    ) -> Result<DeclaredType, SqlError> {
        if let DataType::Custom(name, _) = data_type
            && name.0.len() == 3
        {
            self.check_database(&Name::new(name)?)?;
        }
        if self.catalog.types.is_empty() {
            return self.builtin_type(data_type).map(DeclaredType::from);
        }
        match data_type {
            DataType::Array(
                ArrayElemTypeDef::SquareBracket(element, _)
                | ArrayElemTypeDef::Qualified(element, _)
                | ArrayElemTypeDef::AngleBracket(element)
                | ArrayElemTypeDef::Parenthesis(element),
            ) => self.type_noting(element, note)?.array(),
            DataType::Custom(name, modifiers) => {
                let builtin = self.builtin_type(data_type);
                let Ok(name) = Name::new(name) else {
                    return builtin.map(DeclaredType::from);
                };
                // Built-in types are searched first, except those that a user's type may replace: the types
                // of extensions, and ranges, whose names users of older releases may have taken.
                let yields = syntax::extension::has_type(&name.name)
                    || crate::func::range::is_type_name(&name.name);
                if builtin.is_ok() && !yields {
                    return builtin.map(DeclaredType::from);
                }
                if let Some(ty) = self.find_type(&name)? {
                    if !modifiers.is_empty() {
                        let message =
                            format!("type modifier is not allowed for type \"{}\"", ty.name);
                        return Err(
                            SqlError::new(SqlState::SYNTAX_ERROR, message).at(name.position)
                        );
                    }
                    note(&name, ty);
                    return Ok(DeclaredType::of(ty));
                }
                // Arrays have names of their own.
                let element = name.name.strip_prefix('_').map(|element| Name {
                    name: element.to_owned(),
                    ..name.clone()
                });
                let element = element.map(|name| self.find_type(&name)).transpose()?;
                match element.flatten() {
                    Some(ty) => DeclaredType::of(ty).array(),
                    None => builtin.map(DeclaredType::from),
                }
            }
            other => self.builtin_type(other).map(DeclaredType::from),
        }
    }
}

/// Resolves a type name, and records the result if the text is to be stored.
///
/// # Errors
/// If there is no such type.
pub fn declared_type(
    qcx: &QueryContext<'_>,
    data_type: &DataType,
) -> Result<DeclaredType, SqlError> {
    let catalog = qcx.session.catalog;
    let found = needs::names(qcx).type_noting(data_type, &mut |name, ty| {
        note_type(qcx, name, ty.id, full_name(catalog, ty));
    });
    found.map_err(|error| qcx.session.unless_rows(data_type, error))
}

/// The type that a value is cast to. Access privileges are text in the catalog: a cast to their
/// type keeps it.
pub(crate) fn cast_target(
    qcx: &QueryContext<'_>,
    data_type: &DataType,
) -> Result<DeclaredType, SqlError> {
    match access_privileges(data_type) {
        Some(ty) => Ok(ty.into()),
        None => declared_type(qcx, data_type),
    }
}

/// `schema.name`, both quoted where needed.
pub fn full_name(catalog: &Catalog, ty: &UserType) -> String {
    let schema = catalog.schemas.get(&ty.schema);
    let schema = schema.map_or("?", |schema| schema.name.as_str());
    format!("{}.{}", quote(schema), quote(&ty.name))
}

/// A type as SQL names it for every session: users' types with their schema.
pub fn type_sql(catalog: &Catalog, ty: &SqlType) -> String {
    match ty {
        SqlType::Array(element) => format!("{}[]", type_sql(catalog, element)),
        SqlType::Enum(_) | SqlType::Composite(_) => {
            match catalog.types.get(GlobalId(u64::from(ty.oid()))) {
                Some(ty) => full_name(catalog, ty),
                None => ty.pg_name(),
            }
        }
        other => other.pg_name(),
    }
}

/// The last part of a type's name, which names a column of that type.
pub(crate) fn written_name(data_type: &DataType) -> Option<String> {
    match data_type {
        DataType::Array(
            ArrayElemTypeDef::SquareBracket(element, _) | ArrayElemTypeDef::Qualified(element, _),
        ) => written_name(element),
        DataType::Custom(name, _) => Name::new(name).ok().map(|name| name.name),
        _ => None,
    }
}
