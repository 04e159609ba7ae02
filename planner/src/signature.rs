//! Resolves the names and types in the signatures of user-defined functions.

use crate::names::{PathEntry, Relation, is_system_schema};
use crate::session::{PG_CATALOG, SessionView};
use crate::types::DeclaredType;
use catalog::Catalog;
use catalog::functions::{TypeRef, UserFunction};
use repr::{GlobalId, SchemaId, SqlError, SqlState, SqlType};
use std::sync::Arc;
use syntax::ast::sql::DataType;
use syntax::ast::{FunctionName, FunctionType};
use syntax::error::unsupported_feature;
use syntax::name::{Name, quote};
use syntax::parse::ddl::function::invalid;
use syntax::parse::fold;

impl<'a> SessionView<'a> {
    /// The functions of users that a name may mean, in the order of the search path.
    pub fn functions_named(&self, name: &Name) -> Result<Vec<&'a Arc<UserFunction>>, SqlError> {
        let named = || self.catalog.functions.named(&name.name);
        if named().next().is_none() || name.database.as_ref().is_some_and(|d| d != self.database) {
            return Ok(vec![]);
        }
        let schemas: Vec<SchemaId> = match &name.schema {
            Some(schema) if is_system_schema(schema) => vec![],
            Some(schema) => vec![self.usable_schema(schema)?.id],
            None => (self.effective_path().into_iter())
                .filter_map(|entry| match entry {
                    PathEntry::User(schema) => Some(schema.id),
                    PathEntry::System(_) | PathEntry::Temporary(_) => None,
                })
                .collect(),
        };
        let mut found: Vec<&Arc<UserFunction>> = vec![];
        for function in schemas
            .iter()
            .flat_map(|id| named().filter(move |f| f.schema == *id))
        {
            if !found
                .iter()
                .any(|f| f.input_types().eq(function.input_types()))
            {
                found.push(function);
            }
        }
        Ok(found)
    }

    /// The function that a statement names.
    pub fn function(&self, written: &FunctionName) -> Result<&'a Arc<UserFunction>, SqlError> {
        let name = Name::new(&written.name)?;
        let mut found = self.functions_named(&name)?;
        let kind = written.keyword.name().replace("routine", "function");
        let article = if kind == "aggregate" { "an" } else { "a" };
        let mut missing = format!("could not find {article} {kind} named \"{name}\"");
        if let Some(parameters) = &written.parameters {
            let inputs = parameters.iter().filter(|p| p.mode.is_input());
            let types: Vec<TypeRef> = inputs
                .map(|p| self.type_ref(&p.ty))
                .collect::<Result<_, _>>()?;
            found.retain(|f| f.input_types().eq(&types));
            let types = type_list(self.catalog, types.iter());
            missing = format!("{kind} {name}({types}) does not exist");
        } else {
            found.retain(|f| written.keyword.names(&f.kind));
        }
        match found[..] {
            [function] if written.keyword.names(&function.kind) => Ok(function),
            [function] => {
                let message = format!(
                    "{} is not {article} {kind}",
                    described(self.catalog, function)
                );
                Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message))
            }
            [] => Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, missing)),
            _ => {
                let message = format!("{kind} name \"{name}\" is not unique");
                Err(SqlError::new(SqlState::AMBIGUOUS_FUNCTION, message)
                    .with_hint("Specify the argument list to select the function unambiguously."))
            }
        }
    }

    /// A type of a signature. As in PostgreSQL, modifiers are ignored.
    pub(crate) fn type_ref(&self, written: &FunctionType) -> Result<TypeRef, SqlError> {
        let data_type = match written {
            FunctionType::Named(DataType::Trigger) => return Ok(TypeRef::Trigger),
            FunctionType::Named(data_type) => data_type,
            FunctionType::OfColumn(relation, column) => {
                let (relation, column) = (self.resolve(&Name::new(relation)?)?, fold(column));
                let desc = relation.stored_desc()?;
                let Some(at) = desc.position(&column) else {
                    let message = format!("column \"{column}\" does not exist");
                    return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message));
                };
                let domain = self.catalog.rules.domain_of(relation.id(), at);
                return Ok(reference_to(&DeclaredType {
                    ty: desc.types[at].ty.clone(),
                    domain,
                }));
            }
        };
        let declared = self.declared_type(data_type);
        if let DataType::Custom(name, _) = data_type {
            let name = Name::new(name)?;
            if name
                .schema
                .as_ref()
                .is_none_or(|schema| schema == PG_CATALOG)
            {
                match name.name.as_str() {
                    "record" => return Ok(TypeRef::Record),
                    "trigger" => return Ok(TypeRef::Trigger),
                    "refcursor" => return Ok(TypeRef::Cursor),
                    "void" => return Ok(TypeRef::Builtin(SqlType::Void)),
                    "anyelement" => return Ok(TypeRef::Builtin(SqlType::AnyElement)),
                    "anyarray" => return Ok(TypeRef::Builtin(SqlType::AnyArray)),
                    "anyrange" if declared.is_err() => return Ok(TypeRef::AnyRange),
                    "anymultirange" if declared.is_err() => return Ok(TypeRef::AnyMultirange),
                    other @ ("any" | "unknown") => {
                        return Err(invalid(format!("SQL functions cannot use type {other}")));
                    }
                    other
                    @ ("anyenum" | "anynonarray" | "anycompatible" | "anycompatiblearray") => {
                        return Err(unsupported_feature(format!("type {other}"))
                            .with_hint("Use anyelement or anyarray."));
                    }
                    _ => {}
                }
            }
            if declared.is_err()
                && let Ok(Some(Relation::Item(item))) = self.find(&name)
                && item.columns().is_some()
            {
                return Ok(TypeRef::Row(item.id));
            }
        }
        Ok(reference_to(&declared?))
    }
}

pub(crate) fn reference_to(declared: &DeclaredType) -> TypeRef {
    let (element, is_array) = match &declared.ty {
        SqlType::Array(element) => (&**element, true),
        other => (other, false),
    };
    match (declared.domain, element) {
        (Some(id), _) => TypeRef::User {
            id,
            is_array: false,
        },
        (None, SqlType::Enum(_) | SqlType::Composite(_)) => TypeRef::User {
            id: GlobalId(element.oid().into()),
            is_array,
        },
        (None, _) => TypeRef::Builtin(declared.ty.without_typmod()),
    }
}

/// Resolves a type of a signature in this catalog.
pub fn current_type(catalog: &Catalog, ty: &TypeRef) -> DeclaredType {
    match ty {
        TypeRef::Builtin(ty) => ty.clone().into(),
        TypeRef::User { id, is_array } => match catalog.types.get(*id) {
            Some(ty) if *is_array => ty.stored().array_of().into(),
            Some(ty) => DeclaredType {
                ty: ty.stored(),
                domain: ty.as_domain().map(|_| *id),
            },
            None => SqlType::Unknown.into(),
        },
        TypeRef::Row(id) => {
            SqlType::Record(row_fields(catalog, *id).map(|(_, ty)| ty).collect()).into()
        }
        TypeRef::Record | TypeRef::Trigger => SqlType::Record(vec![]).into(),
        TypeRef::Cursor => SqlType::Text.into(),
        TypeRef::AnyRange | TypeRef::AnyMultirange => SqlType::AnyElement.into(),
    }
}

/// The names and types of a relation's columns.
pub(crate) fn row_fields(
    catalog: &Catalog,
    id: GlobalId,
) -> impl Iterator<Item = (String, SqlType)> {
    let columns = catalog.item(id).and_then(|item| item.columns());
    let visible = columns.into_iter().flatten().filter(|c| !c.is_dropped());
    visible.map(|c| (c.name.clone(), c.ty.clone()))
}

/// `f(integer,text)`, for messages.
pub(crate) fn described(catalog: &Catalog, function: &UserFunction) -> String {
    format!(
        "{}({})",
        quote(&function.name),
        type_list(catalog, function.input_types())
    )
}

pub(crate) fn type_list<'t>(catalog: &Catalog, types: impl Iterator<Item = &'t TypeRef>) -> String {
    let name = |ty: &TypeRef| {
        let pseudo_types = [
            (TypeRef::Cursor, "refcursor"),
            (TypeRef::AnyRange, "anyrange"),
            (TypeRef::AnyMultirange, "anymultirange"),
        ];
        if let Some((_, name)) = pseudo_types.into_iter().find(|(known, _)| known == ty) {
            return name.to_owned();
        }
        let current = current_type(catalog, ty);
        let domain = current
            .domain
            .and_then(|id| Some(&catalog.types.get(id)?.name));
        let own = domain.or_else(|| Some(&catalog.item(ty.object()?)?.name));
        own.map_or_else(|| current.ty.base_name(), |name| quote(name))
    };
    types.map(name).collect::<Vec<_>>().join(",")
}

/// `schema.name`, as stored texts call the function.
pub fn full_name(catalog: &Catalog, function: &UserFunction) -> String {
    let schema = catalog.schemas.get(&function.schema);
    format!(
        "{}.{}",
        quote(schema.map_or("?", |s| &s.name)),
        quote(&function.name)
    )
}
