//! Enum types.
//!
//! A label keeps its OID and its place. See [`repr::enumeration`] for how values are stored.

use super::domain::not_composite;
use super::{AlterTypePlan, TypePlan};
use crate::plans::Plan;
use crate::session::SessionView;
use crate::statement::ddl::types::{new_type, with_texts};
use catalog::types::{TypeKind, UserType};
use repr::enumeration::LABEL_BYTES_MAX;
use repr::{EnumKey, EnumLabel, EnumType, EnumValue, GlobalId, Notice, SqlError, SqlState};
use std::sync::Arc;
use syntax::ast::sql::ObjectName;
use syntax::ast::{LabelPlace, TypeChange};

fn check_label(label: &str) -> Result<(), SqlError> {
    if label.len() <= LABEL_BYTES_MAX {
        return Ok(());
    }
    Err(SqlError::new(
        SqlState::INVALID_NAME,
        format!("invalid enum label \"{label}\""),
    )
    .with_detail(format!("Labels must be {LABEL_BYTES_MAX} bytes or less.")))
}

fn too_many() -> SqlError {
    SqlError::new(
        SqlState::PROGRAM_LIMIT_EXCEEDED,
        "an enum type cannot have so many labels at this place",
    )
}

fn no_label(label: &str) -> SqlError {
    SqlError::new(
        SqlState::INVALID_PARAMETER_VALUE,
        format!("\"{label}\" is not an existing enum label"),
    )
}

fn label_exists(label: &str) -> String {
    format!("enum label \"{label}\" already exists")
}

pub(super) fn create_enum(
    session: &SessionView<'_>,
    name: &ObjectName,
    names: &[String],
) -> Result<Plan, SqlError> {
    let (schema, name) = new_type(session, name)?;
    let first = session.catalog.next_id;
    let oid = |n: usize| GlobalId(first + n as u64);
    let mut labels: Vec<EnumLabel> = vec![];
    for (n, label) in names.iter().enumerate() {
        check_label(label)?;
        if names[..n].contains(label) {
            let message =
                "duplicate key value violates unique constraint \"pg_enum_typid_label_index\"";
            return Err(SqlError::new(SqlState::UNIQUE_VIOLATION, message)
                .with_detail(format!("The label \"{label}\" is given twice.")));
        }
        let key = EnumKey::numbered(n).ok_or_else(too_many)?;
        labels.push(EnumLabel {
            oid: oid(n + 2).oid(),
            value: EnumValue::new(&key, label),
        });
    }
    let ty = EnumType {
        oid: oid(0).oid(),
        array_oid: oid(1).oid(),
        name: name.clone(),
        labels,
    };
    let ty = UserType {
        collations: vec![],
        id: oid(0),
        array: oid(1),
        schema,
        name,
        owner: session.role()?.id,
        kind: TypeKind::Enum(Arc::new(ty)),
    };
    Ok(TypePlan::create("CREATE TYPE", ty))
}

/// `None`: there is nothing to do.
pub(super) fn alter_enum(
    session: &SessionView<'_>,
    ty: &UserType,
    labels: &EnumType,
    change: &TypeChange,
    notices: &mut Vec<Notice>,
) -> Result<Option<AlterTypePlan>, SqlError> {
    super::upstream::check_not_followed(session.catalog, ty)?;
    let with = |labels: EnumType| UserType {
        kind: TypeKind::Enum(Arc::new(labels)),
        ..ty.clone()
    };
    match change {
        TypeChange::AddValue {
            label,
            if_not_exists,
            place,
        } => {
            check_label(label)?;
            if labels.position(label).is_some() {
                let message = label_exists(label);
                if !if_not_exists {
                    return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
                }
                notices.push(Notice::info(
                    SqlState::DUPLICATE_OBJECT,
                    format!("{message}, skipping"),
                ));
                return Ok(None);
            }
            let oid = GlobalId(session.catalog.next_id).oid();
            let labels = with_label(labels, label, oid, place)?;
            Ok(Some(AlterTypePlan::of(with(labels))))
        }
        TypeChange::RenameValue { from, to } => {
            check_label(to)?;
            let at = labels.position(from).ok_or_else(|| no_label(from))?;
            if labels.position(to).is_some() {
                return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, label_exists(to)));
            }
            let mut labels = labels.clone();
            let old = labels.labels[at].value.clone();
            labels.labels[at].value = EnumValue::new(&old.key(), to);
            Ok(Some(AlterTypePlan {
                renamed: vec![old.into()],
                ..with_texts(session, with(labels), &from.replace('\'', "''"))?
            }))
        }
        TypeChange::Rename(_) | TypeChange::Owner(_) | TypeChange::SetSchema(_) => {
            Ok(Some(AlterTypePlan::of(ty.clone())))
        }
        TypeChange::Attributes(_) | TypeChange::RenameAttribute { .. } => Err(not_composite(ty)),
        TypeChange::AddConstraint { .. }
        | TypeChange::DropConstraint { .. }
        | TypeChange::RenameConstraint { .. }
        | TypeChange::ValidateConstraint(_)
        | TypeChange::SetDefault(_)
        | TypeChange::SetNotNull(_) => {
            let message = format!("\"{}\" is not a domain", ty.name);
            Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message))
        }
    }
}

/// The type with one more label, whose key is between those of its neighbours.
pub(super) fn with_label(
    ty: &EnumType,
    label: &str,
    oid: u32,
    place: &LabelPlace,
) -> Result<EnumType, SqlError> {
    let position = |label: &String| ty.position(label).ok_or_else(|| no_label(label));
    let at = match place {
        LabelPlace::Last => ty.labels.len(),
        LabelPlace::Before(label) => position(label)?,
        LabelPlace::After(label) => position(label)? + 1,
    };
    let key = |at: usize| ty.labels.get(at).map(|label| label.value.key());
    let lower = at.checked_sub(1).and_then(key);
    let key = match (lower, key(at)) {
        (None, None) => EnumKey::numbered(0),
        (Some(last), None) => EnumKey::after(&last),
        (lower, upper) => EnumKey::between(lower.as_ref(), upper.as_ref()),
    };
    let value = EnumValue::new(&key.ok_or_else(too_many)?, label);
    let mut ty = ty.clone();
    ty.labels.insert(at, EnumLabel { oid, value });
    Ok(ty)
}
