//! Functions that return a row for each part of a value.

use super::invalid;
use crate::scalar::eval::EvalCtx;
use repr::format::parse_datum;
use repr::json::{JsonValue, Part, PartKind, Parts};
use repr::{ArrayDim, Datum, JsonbRef, Row, RowArena, SqlError, SqlState, SqlType};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;

/// A function that turns JSON into rows. The first argument is the value, `json` or `jsonb`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum JsonRows {
    /// Key and value of each member; `text`: the value as `->>` returns it.
    Each { text: bool },
    /// Each element.
    Elements { text: bool },
    /// The key of each member.
    Keys,
    /// One row with a column for each of these members, or with `set` one for each element. Members
    /// that are missing have the values of the second argument, a record, if it is given and not
    /// NULL.
    Record {
        columns: Vec<RecordColumn>,
        set: bool,
    },
    /// The items that a path finds; the arguments are those of `jsonb_path_query`.
    Path,
}

/// A column that is made of the member of its name.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RecordColumn {
    pub name: String,
    pub ty: SqlType,
}

/// A value of either type.
#[derive(Clone)]
enum Json<'a> {
    Text(Part<'a>),
    Binary(JsonbRef<'a>),
}

impl<'a> Json<'a> {
    fn of(datum: Datum<'a>) -> Result<Json<'a>, SqlError> {
        Ok(match datum {
            Datum::Jsonb(value) => Json::Binary(value),
            text => Json::Text(Parts::of(text.unwrap_str())?.into_whole()),
        })
    }

    fn kind(&self) -> PartKind {
        match self {
            Json::Text(part) => part.kind,
            Json::Binary(value) => match value.value() {
                JsonValue::Null => PartKind::Null,
                JsonValue::Bool(_) => PartKind::Bool,
                JsonValue::Number(_) => PartKind::Number,
                JsonValue::String(_) => PartKind::String,
                JsonValue::Array(_) => PartKind::Array,
                JsonValue::Object(_) => PartKind::Object,
            },
        }
    }

    /// Key and value of each part; elements have no key.
    fn parts(&self) -> Result<Vec<(Cow<'a, str>, Json<'a>)>, SqlError> {
        match self {
            Json::Text(part) => {
                let mut parts = Parts::of(part.text)?;
                let mut found = vec![];
                while let Some(mut part) = parts.next()? {
                    found.push((std::mem::take(&mut part.key), Json::Text(part)));
                }
                Ok(found)
            }
            Json::Binary(value) => Ok(match value.value() {
                JsonValue::Array(array) => {
                    let elements = array.iter();
                    elements
                        .map(|v| (Cow::Borrowed(""), Json::Binary(v)))
                        .collect()
                }
                JsonValue::Object(object) => {
                    let members = object.iter();
                    members
                        .map(|(k, v)| (Cow::Borrowed(k), Json::Binary(v)))
                        .collect()
                }
                _ => vec![],
            }),
        }
    }

    /// The value as `->>` returns it.
    fn text(&self) -> Option<Cow<'a, str>> {
        match self {
            Json::Text(part) => part.clone().into_text(),
            Json::Binary(value) => match value.value() {
                JsonValue::Null => None,
                JsonValue::String(text) => Some(Cow::Borrowed(text)),
                _ => Some(Cow::Owned(value.to_string())),
            },
        }
    }

    fn datum(&self) -> Datum<'a> {
        match self {
            Json::Text(part) => Datum::String(part.text),
            Json::Binary(value) => Datum::Jsonb(*value),
        }
    }

    fn is_binary(&self) -> bool {
        matches!(self, Json::Binary(_))
    }
}

impl JsonRows {
    /// How many columns a row has.
    pub fn arity(&self) -> usize {
        match self {
            JsonRows::Each { .. } => 2,
            JsonRows::Elements { .. } | JsonRows::Keys | JsonRows::Path => 1,
            JsonRows::Record { columns, .. } => columns.len(),
        }
    }

    /// The rows for these arguments.
    ///
    /// # Errors
    /// If the value is of another kind, or a member cannot be converted to its column's type.
    pub fn eval(&self, ctx: &EvalCtx, args: &[Datum<'_>]) -> Result<Vec<Row>, SqlError> {
        if let JsonRows::Record { columns, set } = self {
            return records(ctx, columns, *set, args);
        }
        if args.iter().any(|arg| arg.is_null()) {
            return Ok(vec![]);
        }
        if *self == JsonRows::Path {
            let arena = RowArena::new();
            let found = super::path::query(ctx, args, &arena)?;
            let rows = found.into_iter();
            return Ok(rows.map(|value| Row::pack_slice(&[value])).collect());
        }
        let value = Json::of(args[0])?;
        self.check(&value)?;
        let parts = value.parts()?.into_iter();
        let shown = |value: &Json<'_>, text: bool, row: &mut repr::RowPacker| {
            if text {
                row.push(value.text().as_deref().map_or(Datum::Null, Datum::String))
            } else {
                row.push(value.datum())
            }
        };
        let mut packer = repr::RowPacker::new();
        Ok(parts
            .map(|(key, value)| {
                match self {
                    JsonRows::Each { text } => {
                        packer.push(Datum::String(&key));
                        shown(&value, *text, &mut packer);
                    }
                    JsonRows::Elements { text } => shown(&value, *text, &mut packer),
                    JsonRows::Keys | JsonRows::Record { .. } | JsonRows::Path => {
                        packer.push(Datum::String(&key));
                    }
                }
                packer.finish_row()
            })
            .collect())
    }

    fn check(&self, value: &Json<'_>) -> Result<(), SqlError> {
        let wanted = match self {
            JsonRows::Elements { .. } => PartKind::Array,
            JsonRows::Each { .. } | JsonRows::Keys | JsonRows::Record { .. } | JsonRows::Path => {
                PartKind::Object
            }
        };
        let kind = value.kind();
        if kind == wanted {
            return Ok(());
        }
        let is_scalar = !matches!(kind, PartKind::Array | PartKind::Object);
        let json = if value.is_binary() { "jsonb" } else { "json" };
        let suffix = match self {
            JsonRows::Each { text: true } | JsonRows::Elements { text: true } => "_text",
            _ => "",
        };
        Err(invalid(match (self, value.is_binary(), is_scalar) {
            (JsonRows::Elements { .. }, true, true) => {
                "cannot extract elements from a scalar".to_owned()
            }
            (JsonRows::Elements { .. }, true, false) => {
                "cannot extract elements from an object".to_owned()
            }
            (JsonRows::Elements { .. }, false, true) => {
                format!("cannot call json_array_elements{suffix} on a scalar")
            }
            (JsonRows::Elements { .. }, false, false) => {
                format!("cannot call json_array_elements{suffix} on a non-array")
            }
            (JsonRows::Each { .. }, true, _) => {
                format!("cannot call jsonb_each{suffix} on a non-object")
            }
            (JsonRows::Each { .. }, false, true) => "cannot deconstruct a scalar".to_owned(),
            (JsonRows::Each { .. }, false, false) => {
                "cannot deconstruct an array as an object".to_owned()
            }
            (_, _, true) => format!("cannot call {json}_object_keys on a scalar"),
            (_, _, false) => format!("cannot call {json}_object_keys on an array"),
        }))
    }
}

fn records(
    ctx: &EvalCtx,
    columns: &[RecordColumn],
    set: bool,
    args: &[Datum<'_>],
) -> Result<Vec<Row>, SqlError> {
    let base: Vec<Datum<'_>> = match args.get(1) {
        Some(Datum::Record(record)) => record.iter().collect(),
        _ => vec![Datum::Null; columns.len()],
    };
    if args[0].is_null() {
        return Ok(if set {
            vec![]
        } else {
            vec![Row::pack_slice(&base)]
        });
    }
    let value = Json::of(args[0])?;
    if !set {
        let kind = match value.kind() {
            PartKind::Object => return Ok(vec![record(ctx, columns, &base, &value)?]),
            PartKind::Array => "an array",
            _ => "a scalar",
        };
        return Err(invalid(format!("cannot call populate_composite on {kind}")));
    }
    let json = if value.is_binary() { "jsonb" } else { "json" };
    let function = match args.len() {
        1 => format!("{json}_to_recordset"),
        _ => format!("{json}_populate_recordset"),
    };
    match (value.kind(), value.is_binary()) {
        (PartKind::Array, _) => {}
        (_, true) => return Err(invalid(format!("cannot call {function} on a non-array"))),
        (PartKind::Object, false) => {
            return Err(invalid(format!("cannot call {function} on an object")));
        }
        (_, false) => return Err(invalid(format!("cannot call {function} on a scalar"))),
    }
    let elements = value.parts()?.into_iter();
    elements
        .map(|(_, element)| match element.kind() {
            PartKind::Object => record(ctx, columns, &base, &element),
            _ => {
                let message = format!("argument of {function} must be an array of objects");
                Err(invalid(message))
            }
        })
        .collect()
}

fn record(
    ctx: &EvalCtx,
    columns: &[RecordColumn],
    base: &[Datum<'_>],
    value: &Json<'_>,
) -> Result<Row, SqlError> {
    let members = value.parts()?;
    let arena = RowArena::new();
    let mut fields = Vec::with_capacity(columns.len());
    for (column, default) in columns.iter().zip(base) {
        // With duplicate keys, the last member wins.
        let member = members.iter().rev().find(|(key, _)| *key == column.name);
        fields.push(match member {
            None => *default,
            Some((_, value)) => converted(ctx, value, &column.name, &column.ty, &arena)?,
        });
    }
    Ok(Row::pack_slice(&fields))
}

fn converted<'a>(
    ctx: &EvalCtx,
    value: &Json<'_>,
    name: &str,
    ty: &SqlType,
    arena: &'a RowArena,
) -> Result<Datum<'a>, SqlError> {
    match (ty, value.kind()) {
        (_, PartKind::Null) => Ok(Datum::Null),
        (SqlType::Composite(ty), PartKind::Object) => {
            let members = value.parts()?;
            let mut fields = vec![];
            for (name, ty) in ty.names.iter().zip(&ty.types) {
                let member = members.iter().rev().find(|(key, _)| key == name);
                fields.push(match member {
                    None => Datum::Null,
                    Some((_, value)) => converted(ctx, value, name, ty, arena)?,
                });
            }
            Ok(arena.make_datum(|packer| packer.push_record(fields)))
        }
        (SqlType::Composite(_), kind) if kind != PartKind::String => {
            let kind = match kind {
                PartKind::Array => "an array",
                _ => "a scalar",
            };
            Err(invalid(format!("cannot call populate_composite on {kind}")))
        }
        (SqlType::Array(element), kind) if kind != PartKind::String => {
            let mut array = Array {
                column: name,
                element,
                ndims: None,
                dims: vec![],
                subscripts: vec![],
                elements: vec![],
            };
            array.add(ctx, value, arena)?;
            let Array { dims, elements, .. } = array;
            let dims: Vec<ArrayDim> = if elements.is_empty() {
                vec![]
            } else {
                dims.into_iter().flatten().map(ArrayDim::new).collect()
            };
            Ok(arena.make_datum(|packer| packer.push_array(&dims, elements)))
        }
        (ty, _) => scalar(ctx, value, ty, arena),
    }
}

fn scalar<'a>(
    ctx: &EvalCtx,
    value: &Json<'_>,
    ty: &SqlType,
    arena: &'a RowArena,
) -> Result<Datum<'a>, SqlError> {
    let text = match (ty, value) {
        (SqlType::Json | SqlType::Jsonb, Json::Text(part)) => Cow::Borrowed(part.text),
        (SqlType::Json | SqlType::Jsonb, Json::Binary(value)) => Cow::Owned(value.to_string()),
        (_, value) => match value.text() {
            Some(text) => text,
            None => return Ok(Datum::Null),
        },
    };
    parse_datum(ty, arena.push_str(&text), &ctx.format, arena)
}

/// An array that is made of JSON arrays inside of each other.
struct Array<'a, 'c> {
    column: &'c str,
    element: &'c SqlType,
    /// Known once the first element that is no array, or an empty array, is met.
    ndims: Option<usize>,
    /// The length of each dimension, once its first array has ended.
    dims: Vec<Option<usize>>,
    /// Where we are.
    subscripts: Vec<usize>,
    elements: Vec<Datum<'a>>,
}

impl<'a> Array<'a, '_> {
    /// Adds one array with all that is inside.
    fn add(
        &mut self,
        ctx: &EvalCtx,
        value: &Json<'_>,
        arena: &'a RowArena,
    ) -> Result<(), SqlError> {
        if value.kind() != PartKind::Array {
            return Err(self.expected_array());
        }
        if self.subscripts.len() == repr::array::ARRAY_DIMS_MAX {
            let message = "number of array dimensions exceeds the maximum allowed (6)";
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        self.subscripts.push(0);
        let depth = self.subscripts.len();
        if self.dims.len() < depth {
            self.dims.push(None);
        }
        let parts = value.parts()?;
        let innermost = parts
            .first()
            .is_none_or(|(_, v)| v.kind() != PartKind::Array);
        if innermost {
            self.ndims.get_or_insert(depth);
        }
        for (i, (_, part)) in parts.iter().enumerate() {
            self.subscripts[depth - 1] = i;
            if self.ndims.is_some_and(|ndims| depth >= ndims) {
                let datum = match part.kind() {
                    PartKind::Null => Datum::Null,
                    _ => converted(ctx, part, self.column, self.element, arena)?,
                };
                self.elements.push(datum);
            } else {
                self.add(ctx, part, arena)?;
            }
        }
        self.subscripts.pop();
        match self.dims[depth - 1].replace(parts.len()) {
            Some(length) if length != parts.len() => Err(SqlError::new(
                SqlState::INVALID_TEXT_REPRESENTATION,
                "malformed JSON array",
            )
            .with_detail("Multidimensional arrays must have sub-arrays with matching dimensions.")),
            _ => Ok(()),
        }
    }

    fn expected_array(&self) -> SqlError {
        let place: String = self.subscripts.iter().map(|i| format!("[{i}]")).collect();
        let hint = match place.as_str() {
            "" => format!("See the value of key \"{}\".", self.column),
            place => format!("See the array element {place} of key \"{}\".", self.column),
        };
        SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, "expected JSON array").with_hint(hint)
    }
}
