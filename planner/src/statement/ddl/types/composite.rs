//! Composite types: records whose fields have names.
//!
//! Composite values are stored as records, field by field. So a field cannot be added or removed
//! while a column has the type.

use super::usage::users;
use super::{AlterTypePlan, TypePlan, collation_in_type};
use crate::plans::Plan;
use crate::session::SessionView;
use crate::statement::ddl::create_as::is_pseudo;
use crate::statement::ddl::sequence::column::serial_type;
use crate::statement::ddl::table::COLUMNS_MAX;
use crate::statement::ddl::types::{new_type, with_texts};
use crate::statement::query::item_kind;
use crate::types::DeclaredType;
use catalog::collation::DeclaredCollation;
use catalog::functions::BodyForm;
use catalog::types::{TypeKind, UserType};
use plan::scalar::catalog_fns::has_names;
use repr::{CompositeType, GlobalId, Notice, SqlError, SqlState, SqlType};
use std::sync::Arc;
use syntax::ast::sql::{DataType, Ident, ObjectName};
use syntax::ast::{Attribute, AttributeChange, TypeChange, position};
use syntax::error::unsupported_feature;
use syntax::name::quote;
use syntax::parse::fold;

/// How deep composite types contain each other. Rows may nest a little deeper.
const DEPTH_MAX: usize = 16;

/// The fields of an attribute, at all levels. They may multiply with each level, and much goes
/// through all of them.
const NESTED_FIELDS_MAX: usize = 10_000;

fn nested_fields(ty: &SqlType) -> usize {
    plan::budget::checkpoint();
    match ty {
        SqlType::Array(element) => nested_fields(element),
        other => {
            let fields = other.fields().unwrap_or_default().iter();
            fields.map(|field| nested_fields(field) + 1).sum()
        }
    }
}

fn depth(ty: &SqlType) -> usize {
    match ty {
        SqlType::Array(element) => depth(element) + 1,
        other => {
            let fields = other.fields().unwrap_or_default().iter();
            fields.map(|field| depth(field) + 1).max().unwrap_or(0)
        }
    }
}

pub(super) fn create_composite(
    session: &SessionView<'_>,
    name: &ObjectName,
    attributes: &[Attribute],
) -> Result<Plan, SqlError> {
    let (schema, name) = new_type(session, name)?;
    let first = session.catalog.next_id;
    let [id, array, relation] = [0, 1, 2].map(|n| GlobalId(first + n));
    let mut ty = CompositeType {
        oid: id.oid(),
        array_oid: array.oid(),
        relation: relation.oid(),
        name: name.clone(),
        names: vec![],
        types: vec![],
        domains: vec![],
    };
    let mut collations = vec![];
    for attribute @ Attribute { name, .. } in attributes {
        let field = fold(name);
        if ty.position(&field).is_some() {
            let message = format!("column \"{field}\" specified more than once");
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message).at(position(name.span)));
        }
        collations.push(add_attribute(session, &mut ty, attribute)?);
    }
    let ty = UserType {
        id,
        array,
        schema,
        name,
        owner: session.role()?.id,
        kind: TypeKind::Composite(Arc::new(ty)),
        collations: without_defaults(collations),
    };
    Ok(TypePlan::create("CREATE TYPE", ty))
}

type FieldCollations = Vec<Option<DeclaredCollation>>;

/// The list in the form in which it is read from a snapshot.
fn without_defaults(collations: FieldCollations) -> FieldCollations {
    if collations.iter().any(Option::is_some) {
        collations
    } else {
        vec![]
    }
}

/// Returns the collation of the new field.
fn add_attribute(
    session: &SessionView<'_>,
    ty: &mut CompositeType,
    Attribute {
        name,
        data_type,
        collation,
    }: &Attribute,
) -> Result<Option<DeclaredCollation>, SqlError> {
    let DeclaredType { ty: field, domain } = attribute_type(session, name, data_type)?;
    let collation = collation_in_type(session, &field, domain, collation.as_ref())?;
    if ty.names.len() == COLUMNS_MAX {
        let message = format!("tables can have at most {COLUMNS_MAX} columns");
        return Err(SqlError::new(SqlState::TOO_MANY_COLUMNS, message));
    }
    ty.names.push(fold(name));
    ty.types.push(field);
    ty.domains.push(domain.map_or(0, GlobalId::oid));
    Ok(collation)
}

fn attribute_type(
    session: &SessionView<'_>,
    name: &Ident,
    data_type: &DataType,
) -> Result<DeclaredType, SqlError> {
    let at = position(name.span);
    if serial_type(data_type).is_some() {
        let ty = data_type.to_string().to_lowercase();
        return Err(SqlError::type_not_found(&ty).at(at));
    }
    let declared = session.declared_type(data_type);
    let declared = declared.map_err(|e| e.at(at))?;
    let (ty, level) = (&declared.ty, session.catalog.level);
    crate::mir::level::check_type(ty, level).map_err(|e| e.at(at))?;
    if is_pseudo(ty) {
        let (name, ty) = (fold(name), ty.base_name());
        let message = format!("column \"{name}\" has pseudo-type {ty}");
        return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message));
    }
    // Values of types such as `regclass` need the catalog for input and output.
    if has_names(ty) {
        let what = format!("an attribute of type {ty}");
        return Err(unsupported_feature(what)
            .at(at)
            .with_hint("Use the type oid or text, and cast the attribute."));
    }
    if nested_fields(ty) > NESTED_FIELDS_MAX {
        let message = format!("an attribute has more than {NESTED_FIELDS_MAX} nested fields");
        return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message).at(at));
    }
    if depth(ty) >= DEPTH_MAX {
        let message = format!("composite types nest deeper than {DEPTH_MAX} levels");
        return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, message).at(at));
    }
    Ok(declared)
}

pub(super) fn alter_composite(
    session: &SessionView<'_>,
    ty: &UserType,
    old: &CompositeType,
    change: &TypeChange,
    notices: &mut Vec<Notice>,
) -> Result<AlterTypePlan, SqlError> {
    let mut collations = ty.collations.clone();
    let changed = match change {
        TypeChange::RenameAttribute { from, to } => {
            return renamed_attribute(session, ty, old, from, to);
        }
        TypeChange::Attributes(changes) => {
            let mut new = old.clone();
            collations.resize(old.names.len(), None);
            for change in changes {
                change_attribute(session, &mut new, &mut collations, change, notices)?;
            }
            collations = without_defaults(collations);
            // A notice may be all that comes of it.
            if new.names != old.names
                || new.types != old.types
                || new.domains != old.domains
                || collations != ty.collations
            {
                check_unstored(session, ty)?;
            }
            new
        }
        TypeChange::Rename(_) | TypeChange::Owner(_) | TypeChange::SetSchema(_) => old.clone(),
        TypeChange::AddValue { .. } | TypeChange::RenameValue { .. } => {
            let message = format!("{} is not an enum", quote(&ty.name));
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        TypeChange::AddConstraint { .. }
        | TypeChange::DropConstraint { .. }
        | TypeChange::RenameConstraint { .. }
        | TypeChange::ValidateConstraint(_)
        | TypeChange::SetDefault(_)
        | TypeChange::SetNotNull(_) => {
            let message = format!("\"{}\" is not a domain", ty.name);
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
    };
    Ok(AlterTypePlan::of(UserType {
        kind: TypeKind::Composite(Arc::new(changed)),
        collations,
        ..ty.clone()
    }))
}

fn change_attribute(
    session: &SessionView<'_>,
    ty: &mut CompositeType,
    collations: &mut FieldCollations,
    change: &AttributeChange,
    notices: &mut Vec<Notice>,
) -> Result<(), SqlError> {
    let missing = |name: &str| {
        let message = format!(
            "column \"{name}\" of relation \"{}\" does not exist",
            ty.name
        );
        SqlError::new(SqlState::UNDEFINED_COLUMN, message)
    };
    match change {
        AttributeChange::Add(attribute @ Attribute { name, .. }) => {
            let field = fold(name);
            if ty.position(&field).is_some() {
                return Err(attribute_exists(ty, &field));
            }
            collations.push(add_attribute(session, ty, attribute)?);
        }
        AttributeChange::Drop { name, if_exists } => {
            let name = fold(name);
            match ty.position(&name) {
                Some(at) => {
                    ty.names.remove(at);
                    ty.types.remove(at);
                    ty.domains.remove(at);
                    collations.remove(at);
                }
                None if *if_exists => {
                    let message = format!("{}, skipping", missing(&name).message);
                    notices.push(Notice::plain(message));
                }
                None => return Err(missing(&name)),
            }
        }
        AttributeChange::Retype(Attribute {
            name,
            data_type,
            collation,
        }) => {
            let field = fold(name);
            let at = ty.position(&field).ok_or_else(|| missing(&field))?;
            let declared = attribute_type(session, name, data_type)?;
            collations[at] =
                collation_in_type(session, &declared.ty, declared.domain, collation.as_ref())?;
            ty.types[at] = declared.ty;
            ty.domains[at] = declared.domain.map_or(0, GlobalId::oid);
        }
    }
    // A type that was made of this one may be an attribute now.
    if ty.types.iter().any(|field| field.mentions(ty.oid)) {
        let message = format!(
            "composite type {} cannot be made a member of itself",
            quote(&ty.name)
        );
        Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message))
    } else {
        Ok(())
    }
}

/// Refuses to change what values consist of while something may contain some.
fn check_unstored(session: &SessionView<'_>, ty: &UserType) -> Result<(), SqlError> {
    let catalog = session.catalog;
    // A body that is a string is planned for each call.
    let is_planned_anew = |id| {
        catalog
            .functions
            .get(id)
            .is_some_and(|of| of.body.form == BodyForm::String)
    };
    let Some((user, _)) = users(catalog, ty)
        .into_iter()
        .find(|(user, _)| !is_planned_anew(*user))
    else {
        return Ok(());
    };
    let name = quote(&ty.name);
    let what = match (catalog.item(user), catalog.types.get(user)) {
        (Some(item), _) => {
            let columns = item.columns().unwrap_or_default().iter();
            let mut columns = columns.filter(|column| !column.is_dropped());
            match columns.find(|column| column.ty.mentions(ty.id.oid())) {
                Some(column) => format!("column \"{}.{}\"", item.name, column.name),
                None => format!("{} \"{}\"", item_kind(item).name(), item.name),
            }
        }
        (None, Some(other)) => format!("type \"{}\"", other.name),
        (None, None) => "another object".to_owned(),
    };
    let message = format!("cannot alter type {name} because {what} uses it");
    Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_hint(
            "Create another type with the attributes, and change the column by ALTER COLUMN ... TYPE ... USING ROW(...).",
        ))
}

fn renamed_attribute(
    session: &SessionView<'_>,
    ty: &UserType,
    old: &CompositeType,
    from: &Ident,
    to: &Ident,
) -> Result<AlterTypePlan, SqlError> {
    let (from, to) = (fold(from), fold(to));
    let Some(at) = old.position(&from) else {
        let message = format!("column \"{from}\" does not exist");
        return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message));
    };
    if old.position(&to).is_some() {
        return Err(attribute_exists(old, &to));
    }
    let mut new = old.clone();
    new.names[at] = to;
    let new = UserType {
        kind: TypeKind::Composite(Arc::new(new)),
        ..ty.clone()
    };
    Ok(AlterTypePlan {
        renamed: vec![from.clone().into_bytes()],
        ..with_texts(session, new, &from)?
    })
}

fn attribute_exists(ty: &CompositeType, name: &str) -> SqlError {
    let message = format!(
        "column \"{name}\" of relation \"{}\" already exists",
        ty.name
    );
    SqlError::new(SqlState::DUPLICATE_COLUMN, message)
}
