//! Message types as tables that are quick to read by, and the columns that they give.

use std::collections::BTreeMap;

use prost_reflect::{FieldDescriptor, Kind, MapKey, MessageDescriptor, Value as Reflected};
use repr::{Datum, Row, SqlType};

use crate::logical::{Logical, LogicalTypeSet, Storage};
use crate::part::{Shape, column};
use crate::value::{self, deeper, recursive};
use crate::{Error, debezium};

/// The place of a type in [`Plan::types`].
pub(super) type TypeId = usize;

pub(super) struct Plan {
    /// The first is that of whole messages.
    pub types: Vec<Type>,
    pub numbers: Numbers,
}

/// For each type the number and the place of each field, sorted.
pub(super) type Numbers = Vec<Vec<(u32, usize)>>;

#[derive(Default)]
pub(super) struct Type {
    pub meaning: WellKnownType,
    /// In the order of their declaration.
    pub fields: Vec<Field>,
}

/// The interpretation of a message type: a plain record, or a well-known type.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum WellKnownType {
    #[default]
    Record,
    Timestamp,
    Decimal,
    /// Debezium's, with the scale first.
    VariableScaleDecimal,
    /// Google's, as a string.
    TextDecimal,
    Date,
    Time,
    /// A wrapper, which stands for its only field.
    Wrapper,
    /// The one field that is set.
    Choice,
}

pub(super) struct Field {
    pub name: String,
    pub content: Content,
    pub count: Count,
    /// The logical type of the field's scalars, also inside wrappers.
    pub logical: Option<Logical>,
    /// The declared type, for comparison with a writer's field of the same name.
    declared: String,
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
    pub fn new(
        message: &MessageDescriptor,
        is_event: bool,
        typing: LogicalTypeSet,
    ) -> Result<(Plan, Shape), Error> {
        let mut planner = Planner {
            types: Vec::new(),
            numbers: Vec::new(),
            known: BTreeMap::new(),
            typing,
        };
        let is_needed = |name: &str| !is_event || debezium::is_needed(name);
        planner.add(message, 0, &is_needed)?;
        let plan = Plan {
            types: planner.types,
            numbers: planner.numbers,
        };
        let shape = if is_event {
            plan.after().ok_or_else(debezium::no_after)?
        } else {
            plan.shape(0)
        };
        Ok((plan, shape))
    }

    /// The numbers that a writer's fields of the same names have.
    pub fn numbers_by_name(&self, writer: &MessageDescriptor) -> Result<Numbers, Error> {
        let mut all = vec![None; self.types.len()];
        let mut open = vec![(0, writer.clone())];
        while let Some((id, writer)) = open.pop() {
            if all[id].is_some() {
                continue;
            }
            let mut numbers = Vec::new();
            for (at, field) in self.types[id].fields.iter().enumerate() {
                let Some(written) = writer.get_field_by_name(&field.name) else {
                    // Without `after` an event would pass for a deletion, and without one of its
                    // fields a key for another.
                    if id == 0 {
                        return Err(misfit(field, "the writer's schema lacks it"));
                    }
                    continue;
                };
                let found = declared(&written);
                if found != field.declared {
                    let message = format!("{found} cannot be read as {}", field.declared);
                    return Err(misfit(field, &message));
                }
                if let (Content::Message(inner), Kind::Message(message)) =
                    (&field.content, written.kind())
                {
                    open.push((*inner, message));
                }
                numbers.push((written.number(), at));
            }
            numbers.sort_unstable();
            all[id] = Some(numbers);
        }
        Ok(all.into_iter().map(Option::unwrap_or_default).collect())
    }

    fn after(&self) -> Option<Shape> {
        let event = self
            .types
            .first()
            .filter(|ty| ty.meaning == WellKnownType::Record);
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
        if ty.meaning != WellKnownType::Record {
            let ty = self.scalar_type(&Content::Message(id));
            return Shape::single("data", ty.unwrap_or(SqlType::Jsonb), true);
        }
        let columns = ty.fields.iter().map(|field| {
            let scalar = field
                .logical
                .map(Logical::sql_type)
                .or_else(|| self.scalar_type(&field.content));
            // An empty string is no value of a logical type. It is what a converter leaves of a
            // null.
            let can_be_empty =
                field.logical.is_some() && matches!(field.content, Content::Scalar(Scalar::String));
            let (ty, nullable) = match &field.count {
                Count::Optional(absent) => (scalar, absent.column(0).is_null() || can_be_empty),
                // A google.protobuf.Value can be null.
                Count::Required => (scalar.clone(), scalar.is_none() || can_be_empty),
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
                (WellKnownType::Timestamp, _) => Some(SqlType::Timestamp(None)),
                (
                    WellKnownType::Decimal
                    | WellKnownType::VariableScaleDecimal
                    | WellKnownType::TextDecimal,
                    _,
                ) => Some(SqlType::Numeric(None)),
                (WellKnownType::Date, _) => Some(SqlType::Date),
                (WellKnownType::Time, _) => Some(SqlType::Time),
                (WellKnownType::Wrapper, [only]) => match only.content {
                    Content::Scalar(scalar) => Some(scalar.sql_type()),
                    Content::Enum(_) | Content::Message(_) => None,
                },
                (WellKnownType::Record | WellKnownType::Wrapper | WellKnownType::Choice, _) => None,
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

struct Planner {
    types: Vec<Type>,
    numbers: Numbers,
    typing: LogicalTypeSet,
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
        let meaning = meaning(message, self.typing);
        match self.known.get(name) {
            Some((_, false)) if meaning == WellKnownType::Record => {
                return Err(recursive(name));
            }
            Some((id, _)) => return Ok(*id),
            None => {}
        }
        let id = self.types.len();
        self.types.push(Type::default());
        self.numbers.push(Vec::new());
        self.known.insert(name.to_owned(), (id, false));
        let mut ty = Type {
            meaning,
            ..Type::default()
        };
        let mut fields: Vec<_> = message.fields().collect();
        fields.sort_by(|one, other| one.path().cmp(other.path()));
        for field in fields.iter().filter(|field| is_needed(field.name())) {
            self.numbers[id].push((field.number(), ty.fields.len()));
            ty.fields.push(self.field(field, deeper(depth)?)?);
        }
        self.numbers[id].sort_unstable();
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
            logical: self.logical(field, &content),
            declared: declared(field),
            name,
            content,
            count,
            oneof: field.field_descriptor_proto().oneof_index,
        })
    }

    /// The logical type in the option `confluent.field_meta`.
    fn logical(&self, field: &FieldDescriptor, content: &Content) -> Option<Logical> {
        if self.typing == LogicalTypeSet::Basic {
            return None;
        }
        let content = match content {
            Content::Message(id) => match (self.types[*id].meaning, &self.types[*id].fields[..]) {
                (WellKnownType::Wrapper, [only]) if matches!(only.count, Count::Optional(_)) => {
                    &only.content
                }
                _ => return None,
            },
            Content::Scalar(_) | Content::Enum(_) => content,
        };
        let storage = match content {
            Content::Scalar(Scalar::Int32) => Storage::Int32,
            Content::Scalar(Scalar::Int64) => Storage::Int64,
            Content::Scalar(Scalar::String) => Storage::String,
            Content::Scalar(_) | Content::Enum(_) | Content::Message(_) => return None,
        };
        let option = field
            .parent_pool()
            .get_extension_by_name("confluent.field_meta")?;
        let options = field.options();
        let (_, meta) = options.extensions().find(|(other, _)| *other == option)?;
        let params = meta.as_message()?.get_field_by_name("params")?;
        ["connect.name", "connect.type"]
            .into_iter()
            .find_map(|key| {
                let name = params.as_map()?.get(&MapKey::String(key.to_owned()))?;
                Logical::named(name.as_str()?, storage, self.typing)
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

fn misfit(field: &Field, message: &str) -> Error {
    Error::new(message).in_field(&field.name).with_hint(
        "The message's schema does not fit the table's. Create the table again with a schema that can read all messages.",
    )
}

/// The type of a field as a schema writes it, without packages. Integers of both sizes are stored
/// alike, and reading checks that they fit.
fn declared(field: &FieldDescriptor) -> String {
    let ty = match field.kind() {
        Kind::Message(message) => message.name().to_owned(),
        Kind::Enum(ty) => ty.name().to_owned(),
        Kind::Int32 | Kind::Int64 => "integer".to_owned(),
        scalar => format!("{scalar:?}"),
    };
    if field.is_list() {
        format!("repeated {ty}")
    } else {
        ty
    }
}

/// A schema can define a well-known name in its own way, so the fields are checked as well.
fn meaning(message: &MessageDescriptor, typing: LogicalTypeSet) -> WellKnownType {
    let fields: Vec<_> = message.fields().collect();
    let is_singular = fields.iter().all(|field| !field.is_list());
    match (message.full_name(), fields.len()) {
        ("google.protobuf.Timestamp", 2) => WellKnownType::Timestamp,
        ("confluent.type.Decimal", 3) => WellKnownType::Decimal,
        ("google.protobuf.Value", 6) => WellKnownType::Choice,
        ("google.protobuf.Struct" | "google.protobuf.ListValue", 1)
            if fields[0].kind().as_message().is_some() =>
        {
            WellKnownType::Wrapper
        }
        (name, 1)
            if is_singular && name.starts_with("google.protobuf.") && name.ends_with("Value") =>
        {
            WellKnownType::Wrapper
        }
        _ if typing == LogicalTypeSet::Basic || !is_singular => WellKnownType::Record,
        ("google.type.Date", 3) => WellKnownType::Date,
        ("google.type.TimeOfDay", 4) => WellKnownType::Time,
        ("google.type.Decimal", 1) => WellKnownType::TextDecimal,
        // Kafka Connect defines it inside the first message that uses it.
        (_, 2)
            if message.name() == "VariableScaleDecimal"
                && (fields[0].kind(), fields[1].kind()) == (Kind::Int32, Kind::Bytes) =>
        {
            WellKnownType::VariableScaleDecimal
        }
        _ => WellKnownType::Record,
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
