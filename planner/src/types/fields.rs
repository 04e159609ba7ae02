//! The names and collations of a record's fields. The type `record` does not have them; they go with the
//! expression. Composite types have their own.

use super::collation::{Collation, Collations, has_collation};
use repr::{GlobalId, SqlType};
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
    pub collation: Collation,
}

impl FieldNames {
    pub fn new(fields: impl IntoIterator<Item = (String, FieldNames)>) -> FieldNames {
        let fields = fields.into_iter();
        FieldNames(Some(
            fields
                .map(|(name, names)| Field {
                    name,
                    names,
                    collation: Collation::Default,
                })
                .collect(),
        ))
    }

    /// The field names of a composite type or of an array of one; empty for other types.
    pub fn of_type(ty: &SqlType) -> FieldNames {
        match ty {
            SqlType::Array(element) => FieldNames::of_type(element),
            SqlType::Composite(composite) => {
                let fields = composite.names.iter().zip(&composite.types).enumerate();
                let fields = fields.map(|(at, (name, ty))| Field {
                    name: name.clone(),
                    names: FieldNames::of_type(ty),
                    collation: match has_collation(ty) {
                        true => Collation::OfColumn(GlobalId(composite.oid.into()), at),
                        false => Collation::Default,
                    },
                });
                FieldNames(Some(fields.collect()))
            }
            _ => FieldNames::default(),
        }
    }

    /// The field names that a ROW constructor gives: `f1`, `f2`.
    pub fn of_row(fields: impl IntoIterator<Item = FieldNames>) -> FieldNames {
        let fields = (1..).zip(fields);
        FieldNames::new(fields.map(|(number, names)| (format!("f{number}"), names)))
    }

    /// The same fields with these collations.
    #[must_use]
    pub fn collated(mut self, collations: impl IntoIterator<Item = Collation>) -> FieldNames {
        for (collation, field) in collations
            .into_iter()
            .zip(self.0.iter_mut().flat_map(Arc::make_mut))
        {
            field.collation = collation;
        }
        self
    }

    /// The same fields with [resolved](Collations::resolve) collations, which can be compared.
    #[must_use]
    pub fn resolved(&self, collations: Collations<'_>) -> FieldNames {
        let field = |field: &Field| Field {
            name: field.name.clone(),
            names: field.names.resolved(collations),
            collation: collations.resolve(&field.collation),
        };
        FieldNames(
            self.0
                .as_ref()
                .map(|fields| fields.iter().map(field).collect()),
        )
    }

    /// The fields of a value that may be either record. They are unknown unless both have the same names.
    #[must_use]
    pub fn common(&self, other: &FieldNames) -> FieldNames {
        let (own, others) = (self.fields(), other.fields());
        if !self.are_known()
            || !other.are_known()
            || !own
                .iter()
                .map(|of| &of.name)
                .eq(others.iter().map(|of| &of.name))
        {
            return FieldNames::default();
        }
        let field = |(own, other): (&Field, &Field)| Field {
            name: own.name.clone(),
            names: own.names.common(&other.names),
            collation: own.collation.or(&other.collation),
        };
        FieldNames(Some(own.iter().zip(others).map(field).collect()))
    }

    pub fn are_known(&self) -> bool {
        self.0.is_some()
    }

    pub fn fields(&self) -> &[Field] {
        self.0.as_deref().unwrap_or_default()
    }
}
