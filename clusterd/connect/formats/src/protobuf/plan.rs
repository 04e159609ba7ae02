//! Message types as tables that are quick to read by, and the columns that they give.

use std::collections::BTreeMap;

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor, Value as Reflected};
use repr::{Datum, Row, SqlType};

use crate::part::{Shape, column};
use crate::value::{self, deeper, recursive};
use crate::{Error, debezium};

/// The place of a type in [`Plan::types`].
pub(super) type TypeId = usize;

pub(super) struct Plan {
    /// The first is that of whole messages.
    pub types: Vec<Type>,
}

#[derive(Default)]
pub(super) struct Type {
    pub meaning: Meaning,
    /// In the order of their declaration.
    pub fields: Vec<Field>,
    /// The number and the place of each field, sorted.
    pub numbers: Vec<(u32, usize)>,
}

/// What well-known types stand for.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Meaning {
    #[default]
    Record,
    Timestamp,
    Decimal,
    /// Its only field.
    Wrapper,
    /// The one field that is set.
    Choice,
}

pub(super) struct Field {
    pub name: String,
    pub content: Content,
    pub count: Count,
    /// The index of its `oneof`.
    pub oneof: Option<i32>,
}

pub(super) enum Count {
    /// With a row whose datum is the value when it is absent.
    Optional(Row),
    Required,
    List,
    Map,
}

pub(super) enum Content {
    Scalar(Scalar),
    Enum(BTreeMap<i32, String>),
    Message(TypeId),
}

#[derive(Clone, Copy)]
pub(super) enum Scalar {
    Double,
    Float,
    Int32,
    Int64,
    Uint32,
    Uint64,
    Sint32,
    Sint64,
    Fixed32,
    Fixed64,
    Sfixed32,
    Sfixed64,
    Bool,
    String,
    Bytes,
}

impl Plan {
    pub fn new(message: &MessageDescriptor, is_event: bool) -> Result<(Plan, Shape), Error> {
        let mut planner = Planner::default();
        let is_needed = |name: &str| !is_event || debezium::is_needed(name);
        planner.add(message, 0, &is_needed)?;
        let plan = Plan {
            types: planner.types,
        };
        let shape = match is_event {
            true => plan.after().ok_or_else(debezium::no_after)?,
            false => plan.shape(0),
        };
        Ok((plan, shape))
    }

    fn after(&self) -> Option<Shape> {
        let event = self
            .types
            .first()
            .filter(|ty| ty.meaning == Meaning::Record);
        let mut fields = event?.fields.iter();
        let after = fields.find(|field| field.name == debezium::AFTER)?;
        match (&after.content, &after.count) {
            (Content::Message(id), Count::Optional(_) | Count::Required) => {
                Some(self.shape(*id)).filter(|shape| shape.is_record)
            }
            _ => None,
        }
    }

    fn shape(&self, id: TypeId) -> Shape {
        let ty = &self.types[id];
        if ty.meaning != Meaning::Record {
            let ty = self.scalar_type(&Content::Message(id));
            return Shape::single("data", ty.unwrap_or(SqlType::Jsonb), true);
        }
        let columns = ty.fields.iter().map(|field| {
            let scalar = self.scalar_type(&field.content);
            let (ty, nullable) = match &field.count {
                Count::Optional(absent) => (scalar, absent.column(0).is_null()),
                // A google.protobuf.Value can be null.
                Count::Required => (scalar.clone(), scalar.is_none()),
                Count::List => (scalar.map(SqlType::array_of), false),
                Count::Map => (None, false),
            };
            column(&field.name, ty.unwrap_or(SqlType::Jsonb), nullable)
        });
        Shape::record(columns.collect())
    }

    /// `None` for what has parts.
    fn scalar_type(&self, content: &Content) -> Option<SqlType> {
        match content {
            Content::Scalar(scalar) => Some(scalar.sql_type()),
            Content::Enum(_) => Some(SqlType::Text),
            Content::Message(id) => match (self.types[*id].meaning, &self.types[*id].fields[..]) {
                (Meaning::Timestamp, _) => Some(SqlType::Timestamp(None)),
                (Meaning::Decimal, _) => Some(SqlType::Numeric(None)),
                (Meaning::Wrapper, [only]) => match only.content {
                    Content::Scalar(scalar) => Some(scalar.sql_type()),
                    Content::Enum(_) | Content::Message(_) => None,
                },
                (Meaning::Record | Meaning::Wrapper | Meaning::Choice, _) => None,
            },
        }
    }
}

impl Scalar {
    fn sql_type(self) -> SqlType {
        match self {
            Scalar::Double => SqlType::Float64,
            Scalar::Float => SqlType::Float32,
            Scalar::Int32 | Scalar::Sint32 | Scalar::Sfixed32 => SqlType::Int32,
            Scalar::Int64 | Scalar::Sint64 | Scalar::Sfixed64 => SqlType::Int64,
            Scalar::Uint32 | Scalar::Fixed32 => SqlType::Int64,
            Scalar::Uint64 | Scalar::Fixed64 => SqlType::Numeric(None),
            Scalar::Bool => SqlType::Bool,
            Scalar::String => SqlType::Text,
            Scalar::Bytes => SqlType::Bytea,
        }
    }
}

#[derive(Default)]
struct Planner {
    types: Vec<Type>,
    /// By full names. With whether all of its fields are planned.
    known: BTreeMap<String, (TypeId, bool)>,
}

impl Planner {
    fn add(
        &mut self,
        message: &MessageDescriptor,
        depth: usize,
        is_needed: &dyn Fn(&str) -> bool,
    ) -> Result<TypeId, Error> {
        let name = message.full_name();
        let meaning = meaning(message);
        match self.known.get(name) {
            Some((_, false)) if meaning == Meaning::Record => {
                return Err(recursive(name));
            }
            Some((id, _)) => return Ok(*id),
            None => {}
        }
        let id = self.types.len();
        self.types.push(Type::default());
        self.known.insert(name.to_owned(), (id, false));
        let mut ty = Type {
            meaning,
            ..Type::default()
        };
        let mut fields: Vec<_> = message.fields().collect();
        fields.sort_by(|one, other| one.path().cmp(other.path()));
        for field in fields.iter().filter(|field| is_needed(field.name())) {
            ty.numbers.push((field.number(), ty.fields.len()));
            ty.fields.push(self.field(field, deeper(depth)?)?);
        }
        ty.numbers.sort_unstable();
        self.types[id] = ty;
        self.known.insert(name.to_owned(), (id, true));
        Ok(id)
    }

    fn field(&mut self, field: &FieldDescriptor, depth: usize) -> Result<Field, Error> {
        let name = value::text(field.name().as_bytes())?.to_owned();
        if field.is_group() {
            return Err(Error::unsupported("Protobuf groups are not supported").in_field(&name));
        }
        let content = self.content(field.kind(), depth)?;
        let count = if field.is_map() {
            Count::Map
        } else if field.is_list() {
            Count::List
        } else if field.is_required() {
            Count::Required
        } else {
            Count::Optional(absent(field, &content).map_err(|error| error.in_field(&name))?)
        };
        Ok(Field {
            name,
            content,
            count,
            oneof: field.field_descriptor_proto().oneof_index,
        })
    }

    fn content(&mut self, kind: Kind, depth: usize) -> Result<Content, Error> {
        Ok(Content::Scalar(match kind {
            Kind::Message(message) => {
                return self.add(&message, depth, &|_| true).map(Content::Message);
            }
            Kind::Enum(ty) => {
                let mut names = BTreeMap::new();
                for symbol in &ty.enum_descriptor_proto().value {
                    let name = value::text(symbol.name().as_bytes())?;
                    names.entry(symbol.number()).or_insert(name.to_owned());
                }
                return Ok(Content::Enum(names));
            }
            Kind::Double => Scalar::Double,
            Kind::Float => Scalar::Float,
            Kind::Int32 => Scalar::Int32,
            Kind::Int64 => Scalar::Int64,
            Kind::Uint32 => Scalar::Uint32,
            Kind::Uint64 => Scalar::Uint64,
            Kind::Sint32 => Scalar::Sint32,
            Kind::Sint64 => Scalar::Sint64,
            Kind::Fixed32 => Scalar::Fixed32,
            Kind::Fixed64 => Scalar::Fixed64,
            Kind::Sfixed32 => Scalar::Sfixed32,
            Kind::Sfixed64 => Scalar::Sfixed64,
            Kind::Bool => Scalar::Bool,
            Kind::String => Scalar::String,
            Kind::Bytes => Scalar::Bytes,
        }))
    }
}

/// A schema can define a well-known name in its own way, so the fields are checked as well.
fn meaning(message: &MessageDescriptor) -> Meaning {
    let fields: Vec<_> = message.fields().collect();
    let is_singular = fields.iter().all(|field| !field.is_list());
    match (message.full_name(), fields.len()) {
        ("google.protobuf.Timestamp", 2) => Meaning::Timestamp,
        ("confluent.type.Decimal", 3) => Meaning::Decimal,
        ("google.protobuf.Value", 6) => Meaning::Choice,
        ("google.protobuf.Struct" | "google.protobuf.ListValue", 1)
            if fields[0].kind().as_message().is_some() =>
        {
            Meaning::Wrapper
        }
        (name, 1)
            if is_singular && name.starts_with("google.protobuf.") && name.ends_with("Value") =>
        {
            Meaning::Wrapper
        }
        _ => Meaning::Record,
    }
}

/// NULL if the schema tells an absent field from one with its default, and declares no default.
fn absent(field: &FieldDescriptor, content: &Content) -> Result<Row, Error> {
    let proto = field.field_descriptor_proto();
    let has_default = proto.default_value.is_some() && proto.oneof_index.is_none();
    if field.supports_presence() && !has_default && !field.parent_message().is_map_entry() {
        return Ok(Row::pack([Datum::Null]));
    }
    let default = field.default_value();
    let datum = match (&default, content) {
        (Reflected::Bool(value), _) => Datum::Bool(*value),
        (Reflected::I32(value), _) => Datum::Int32(*value),
        (Reflected::I64(value), _) => Datum::Int64(*value),
        (Reflected::U32(value), _) => Datum::Int64((*value).into()),
        (Reflected::U64(value), _) => value::integer((*value).into()),
        (Reflected::F32(value), _) => Datum::Float32(*value),
        (Reflected::F64(value), _) => Datum::Float64(*value),
        (Reflected::String(text), _) => Datum::String(value::text(text.as_bytes())?),
        (Reflected::Bytes(bytes), _) => Datum::Bytes(bytes),
        (Reflected::EnumNumber(number), Content::Enum(names)) => {
            (names.get(number)).map_or(Datum::Null, |name| Datum::String(name))
        }
        _ => Datum::Null,
    };
    Ok(Row::pack([datum]))
}
