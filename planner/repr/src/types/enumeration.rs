//! Enum types.

use super::SqlType;
use crate::arena::RowArena;
use crate::array::ArrayDim;
use crate::datum::Datum;
use crate::enumeration::EnumValue;
use crate::{SqlError, SqlState};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

/// An enum type with its labels. It stays the same type when it is renamed or gets more of them, so
/// only the OID is compared.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct EnumType {
    pub oid: u32,
    pub array_oid: u32,
    pub name: String,
    /// In their order.
    pub labels: Vec<EnumLabel>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnumLabel {
    pub oid: u32,
    pub value: EnumValue,
}

impl EnumLabel {
    pub fn name(&self) -> &str {
        self.value.get().label()
    }
}

impl EnumType {
    /// The place of a label in the order.
    pub fn position(&self, label: &str) -> Option<usize> {
        self.labels.iter().position(|known| known.name() == label)
    }

    /// The value that a text means.
    ///
    /// # Errors
    /// 22P02 if there is no such label.
    pub fn parse<'a>(&self, text: &str, arena: &'a RowArena) -> Result<Datum<'a>, SqlError> {
        match self.position(text) {
            Some(at) => Ok(Datum::Enum(self.labels[at].value.get().copied(arena))),
            None => {
                let name = self.quoted_name();
                let message = format!("invalid input value for enum {name}: \"{text}\"");
                Err(SqlError::new(
                    SqlState::INVALID_TEXT_REPRESENTATION,
                    message,
                ))
            }
        }
    }

    /// A value of a type that is made of an older definition of this one, with the labels that it
    /// has now.
    pub fn renewed<'a>(&self, ty: &SqlType, value: Datum<'a>, arena: &'a RowArena) -> Datum<'a> {
        if !ty.mentions(self.oid) {
            return value;
        }
        match (ty, value) {
            (_, Datum::Enum(old)) => {
                let mut labels = self.labels.iter();
                let now = labels.find(|label| label.value.get() == old);
                now.map_or(value, |label| Datum::Enum(label.value.get().copied(arena)))
            }
            (SqlType::Array(element), Datum::Array(array)) => {
                let dims: Vec<ArrayDim> = array.dims().collect();
                let elements = array
                    .iter()
                    .map(|datum| self.renewed(element, datum, arena));
                arena.make_datum(|packer| packer.push_array(&dims, elements))
            }
            (ty, Datum::Record(record)) => {
                let fields = ty.fields().unwrap_or_default().iter().zip(record.iter());
                let fields = fields.map(|(ty, datum)| self.renewed(ty, datum, arena));
                arena.make_datum(|packer| packer.push_record(fields))
            }
            (_, other) => other,
        }
    }

    /// The name as messages show it.
    pub fn quoted_name(&self) -> String {
        super::quoted(&self.name)
    }
}

impl PartialEq for EnumType {
    fn eq(&self, other: &Self) -> bool {
        self.oid == other.oid
    }
}

impl Eq for EnumType {}

impl PartialOrd for EnumType {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for EnumType {
    fn cmp(&self, other: &Self) -> Ordering {
        self.oid.cmp(&other.oid)
    }
}

impl Hash for EnumType {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.oid.hash(state);
    }
}
