//! PostgreSQL's order of `jsonb`, and keys: Object > Array > Boolean > Number > String > null.
//! Containers with more parts are greater.

use crate::SqlError;
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

use super::value::{JsonValue, JsonbRef};
use super::writer::JsonbWriter;
use crate::arena::RowArena;
use crate::datum::Datum;

impl PartialEq for JsonbRef<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.as_bytes() == other.as_bytes() || self.cmp(other) == Ordering::Equal
    }
}

impl Eq for JsonbRef<'_> {}

impl PartialOrd for JsonbRef<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for JsonbRef<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        // PostgreSQL holds a scalar alone as an array of one element, so that an array without any
        // comes before all scalars.
        match (self.value(), other.value()) {
            (JsonValue::Array(array), _) if array.is_empty() && !other.is_container() => {
                Ordering::Less
            }
            (_, JsonValue::Array(array)) if array.is_empty() && !self.is_container() => {
                Ordering::Greater
            }
            (left, right) => compare(left, right),
        }
    }
}

fn rank(value: JsonValue<'_>) -> u8 {
    match value {
        JsonValue::Null => 0,
        JsonValue::String(_) => 1,
        JsonValue::Number(_) => 2,
        JsonValue::Bool(_) => 3,
        JsonValue::Array(_) => 4,
        JsonValue::Object(_) => 5,
    }
}

fn compare(left: JsonValue<'_>, right: JsonValue<'_>) -> Ordering {
    match (left, right) {
        (JsonValue::String(l), JsonValue::String(r)) => l.cmp(r),
        (JsonValue::Number(l), JsonValue::Number(r)) => l.cmp(&r),
        (JsonValue::Bool(l), JsonValue::Bool(r)) => l.cmp(&r),
        (JsonValue::Array(l), JsonValue::Array(r)) => l.len().cmp(&r.len()).then_with(|| {
            let pairs = l.iter().zip(r.iter());
            first_difference(pairs.map(|(l, r)| compare(l.value(), r.value())))
        }),
        (JsonValue::Object(l), JsonValue::Object(r)) => l.len().cmp(&r.len()).then_with(|| {
            let pairs = l.iter().zip(r.iter());
            first_difference(pairs.map(|((l_key, l), (r_key, r))| {
                l_key.cmp(r_key).then_with(|| compare(l.value(), r.value()))
            }))
        }),
        (l, r) => rank(l).cmp(&rank(r)),
    }
}

fn first_difference(mut orders: impl Iterator<Item = Ordering>) -> Ordering {
    orders
        .find(|order| order.is_ne())
        .unwrap_or(Ordering::Equal)
}

impl Hash for JsonbRef<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let value = self.value();
        rank(value).hash(state);
        match value {
            JsonValue::Null => {}
            JsonValue::Bool(v) => v.hash(state),
            JsonValue::Number(v) => v.hash(state),
            JsonValue::String(v) => v.hash(state),
            JsonValue::Array(v) => {
                v.len().hash(state);
                v.iter().for_each(|element| element.hash(state));
            }
            JsonValue::Object(v) => {
                v.len().hash(state);
                v.iter().for_each(|member| member.hash(state));
            }
        }
    }
}

impl<'a> JsonbRef<'a> {
    /// The representative of all values equal to this one: no number has zeros at the end of its
    /// fraction.
    pub(crate) fn key_canonical(self, arena: &'a RowArena) -> JsonbRef<'a> {
        if self.is_canonical() {
            return self;
        }
        let mut writer = JsonbWriter::new();
        let made = self
            .write_canonical(&mut writer)
            .and_then(|()| writer.finish(arena));
        match made {
            Ok(Datum::Jsonb(canonical)) => canonical,
            // Neither deeper nor larger than this one.
            other => panic!("no canonical form of {self:?}: {other:?}"),
        }
    }

    fn is_canonical(self) -> bool {
        match self.value() {
            JsonValue::Null | JsonValue::Bool(_) | JsonValue::String(_) => true,
            JsonValue::Number(Datum::Numeric(v)) => v.scale() == v.key_canonical().scale(),
            JsonValue::Number(v) => {
                let large = v.to_decimal();
                large.scale() == large.min_scale()
            }
            JsonValue::Array(v) => v.iter().all(JsonbRef::is_canonical),
            JsonValue::Object(v) => v.iter().all(|(_, value)| value.is_canonical()),
        }
    }

    fn write_canonical(self, writer: &mut JsonbWriter) -> Result<(), SqlError> {
        match self.value() {
            JsonValue::Null | JsonValue::Bool(_) | JsonValue::String(_) => writer.value(self),
            JsonValue::Number(Datum::Numeric(v)) => {
                writer.number(Datum::Numeric(v.key_canonical()));
                Ok(())
            }
            JsonValue::Number(v) => {
                let arena = RowArena::new();
                writer.number(v.to_decimal().trim_scale().to_datum(&arena));
                Ok(())
            }
            JsonValue::Array(v) => {
                writer.begin_array()?;
                v.iter().try_for_each(|v| v.write_canonical(writer))?;
                writer.end()
            }
            JsonValue::Object(v) => {
                writer.begin_object()?;
                for (key, value) in v.iter() {
                    writer.key(key)?;
                    value.write_canonical(writer)?;
                }
                writer.end()
            }
        }
    }
}
