//! The names of a record's fields. The type `record` does not have them; they go with the
//! expression. Composite types have their own.

use repr::SqlType;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Names of the fields of a record, or of the records in an array; none where they are not known,
/// and for all other values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldNames(Option<Arc<[Field]>>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Field {
    pub name: String,
    /// The nested field names, if this field is a record.
    pub names: FieldNames,
}

impl FieldNames {
    pub fn new(fields: impl IntoIterator<Item = (String, FieldNames)>) -> FieldNames {
        let fields = fields.into_iter();
        FieldNames(Some(
            fields.map(|(name, names)| Field { name, names }).collect(),
        ))
    }

    /// The field names of a composite type or of an array of one; empty for other types.
    pub fn of_type(ty: &SqlType) -> FieldNames {
        match ty {
            SqlType::Array(element) => FieldNames::of_type(element),
            SqlType::Composite(ty) => {
                let fields = ty.names.iter().zip(&ty.types);
                FieldNames::new(fields.map(|(name, ty)| (name.clone(), FieldNames::of_type(ty))))
            }
            _ => FieldNames::default(),
        }
    }

    /// The field names that a ROW constructor gives: `f1`, `f2`.
    pub fn of_row(fields: impl IntoIterator<Item = FieldNames>) -> FieldNames {
        let fields = (1..).zip(fields);
        FieldNames::new(fields.map(|(number, names)| (format!("f{number}"), names)))
    }

    pub fn are_known(&self) -> bool {
        self.0.is_some()
    }

    pub fn fields(&self) -> &[Field] {
        self.0.as_deref().unwrap_or_default()
    }
}
