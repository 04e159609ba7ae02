//! An Avro schema as a graph of types, and its parser.

use std::collections::{BTreeMap, BTreeSet};

use repr::SqlType;
use serde_json::Value as Json;

use super::leaf::{Leaf, Physical};
use crate::debezium::VARIABLE_SCALE_DECIMAL;
use crate::error::excerpt;
use crate::logical::LogicalTypeSet;
use crate::{Error, Registered};

/// The place of a type in [`Schema::nodes`].
pub(super) type NodeId = usize;

#[derive(Clone)]
pub(super) struct Schema {
    pub nodes: Vec<Node>,
    pub root: NodeId,
}

#[derive(Clone)]
pub(super) struct Node {
    pub kind: Kind,
    /// The full name of a record, an enum or a fixed.
    pub name: Option<String>,
    pub aliases: Vec<String>,
    /// Whether the type is a record of a scale and digits that stands for one number.
    pub is_decimal: bool,
}

#[derive(Clone)]
pub(super) enum Kind {
    Null,
    /// With its definition.
    Leaf(Leaf, Json),
    Enum {
        symbols: Vec<String>,
        default: Option<String>,
    },
    Array(NodeId),
    Map(NodeId),
    /// No branch is a union.
    Union(Vec<NodeId>),
    Record(Vec<Field>),
}

#[derive(Clone)]
pub(super) struct Field {
    pub name: String,
    pub aliases: Vec<String>,
    pub ty: NodeId,
    pub default: Option<Json>,
}

impl Schema {
    pub fn parse(registered: &Registered, typing: LogicalTypeSet) -> Result<Schema, Error> {
        registered.check_size()?;
        let mut parser = Parser {
            nodes: Vec::new(),
            names: BTreeMap::new(),
            typing,
        };
        let mut seen = BTreeSet::new();
        for (name, text) in &registered.references {
            // Two references may depend on the same third.
            if seen.insert(text) {
                let parsed = parser.document(text);
                parsed.map_err(|error| error.within(format_args!("reference \"{name}\"")))?;
            }
        }
        let root = parser.document(&registered.text)?;
        Ok(Schema {
            nodes: parser.nodes,
            root,
        })
    }

    pub fn kind(&self, id: NodeId) -> &Kind {
        &self.nodes[id].kind
    }

    /// The type's only non-null branch, if there is exactly one, and whether the type is nullable.
    pub fn without_null(&self, id: NodeId) -> (Option<NodeId>, bool) {
        let branches = match self.kind(id) {
            Kind::Union(branches) => branches.as_slice(),
            _ => std::slice::from_ref(&id),
        };
        let is_null = |id: &NodeId| matches!(self.kind(*id), Kind::Null);
        let mut others = branches.iter().copied().filter(|id| !is_null(id));
        let only = others.next().filter(|_| others.next().is_none());
        (only, branches.iter().any(is_null))
    }
}

impl Node {
    /// The name without its namespace.
    pub fn short_name(&self) -> Option<&str> {
        self.name.as_deref().map(short)
    }

    /// For messages.
    pub fn describe(&self) -> String {
        let name = excerpt(self.name.as_deref().unwrap_or_default());
        match &self.kind {
            Kind::Null => "null".to_owned(),
            Kind::Leaf(leaf, _) => leaf.describe(),
            Kind::Enum { .. } => format!("enum {name}"),
            Kind::Array(_) => "array".to_owned(),
            Kind::Map(_) => "map".to_owned(),
            Kind::Union(_) => "union".to_owned(),
            Kind::Record(_) => format!("record {name}"),
        }
    }
}

pub(super) fn short(name: &str) -> &str {
    name.rsplit_once('.').map_or(name, |(_, short)| short)
}

pub(super) fn invalid(what: impl AsRef<str>) -> Error {
    Error::new(format!("invalid Avro schema: {}", excerpt(what.as_ref())))
}

/// Recurses only as deep as the JSON nests, which the JSON parser limits.
struct Parser {
    nodes: Vec<Node>,
    names: BTreeMap<String, NodeId>,
    typing: LogicalTypeSet,
}

impl Parser {
    fn document(&mut self, text: &str) -> Result<NodeId, Error> {
        let json = serde_json::from_str(text).map_err(|error| invalid(error.to_string()))?;
        self.ty(&json, "")
    }

    fn ty(&mut self, json: &Json, namespace: &str) -> Result<NodeId, Error> {
        let name = match json {
            Json::Array(branches) => return self.union(branches, namespace),
            Json::String(name) => name,
            _ => match required(json, "type")? {
                Json::String(name) => name,
                inner => return self.ty(inner, namespace),
            },
        };
        let kind = match name.as_str() {
            "null" => Kind::Null,
            "array" if json.is_object() => {
                Kind::Array(self.ty(required(json, "items")?, namespace)?)
            }
            "map" if json.is_object() => Kind::Map(self.ty(required(json, "values")?, namespace)?),
            "record" | "error" | "enum" | "fixed" if json.is_object() => {
                return self.named(name, json, namespace);
            }
            _ => match Physical::named(name) {
                Some(physical) => Kind::Leaf(Leaf::new(physical, json, self.typing)?, json.clone()),
                None => return self.find(name, namespace),
            },
        };
        Ok(self.push(kind))
    }

    fn push(&mut self, kind: Kind) -> NodeId {
        self.nodes.push(Node {
            kind,
            name: None,
            aliases: Vec::new(),
            is_decimal: false,
        });
        self.nodes.len() - 1
    }

    fn find(&self, name: &str, namespace: &str) -> Result<NodeId, Error> {
        let found = self.names.get(&full_name(name, namespace));
        let found = found.or_else(|| self.names.get(name)).copied();
        found.ok_or_else(|| invalid(format!("unknown type \"{name}\"")))
    }

    fn union(&mut self, branches: &[Json], namespace: &str) -> Result<NodeId, Error> {
        let branches = branches.iter().map(|branch| self.ty(branch, namespace));
        let branches = branches.collect::<Result<Vec<_>, _>>()?;
        let is_union = |id: &NodeId| matches!(self.nodes[*id].kind, Kind::Union(_));
        if branches.iter().any(is_union) {
            Err(invalid("a union contains a union"))
        } else {
            Ok(self.push(Kind::Union(branches)))
        }
    }

    fn named(&mut self, ty: &str, json: &Json, namespace: &str) -> Result<NodeId, Error> {
        let namespace = json["namespace"].as_str().unwrap_or(namespace);
        let name = full_name(&name(required(json, "name")?)?, namespace);
        // The name is known before the fields, which may use it.
        let id = self.push(Kind::Null);
        if self.names.insert(name.clone(), id).is_some() {
            return Err(invalid(format!("type \"{name}\" is defined twice")));
        }
        let kind = match ty {
            "enum" => Kind::Enum {
                symbols: names(required(json, "symbols")?)?,
                default: json.get("default").map(self::name).transpose()?,
            },
            "fixed" => {
                let size = required(json, "size")?.as_u64();
                let size = size.ok_or_else(|| invalid("\"size\" is not a number of bytes"))?;
                Kind::Leaf(
                    Leaf::new(Physical::Fixed(size), json, self.typing)?,
                    json.clone(),
                )
            }
            _ => {
                let namespace = name.rsplit_once('.').map_or("", |(namespace, _)| namespace);
                Kind::Record(self.fields(required(json, "fields")?, namespace)?)
            }
        };
        let is_decimal = self.typing != LogicalTypeSet::Basic
            && (name == VARIABLE_SCALE_DECIMAL || json["connect.name"] == VARIABLE_SCALE_DECIMAL)
            && matches!(&kind, Kind::Record(fields) if self.are_scale_and_digits(fields));
        self.nodes[id] = Node {
            is_decimal,
            kind,
            name: Some(name),
            aliases: aliases(json)?,
        };
        Ok(id)
    }

    fn are_scale_and_digits(&self, fields: &[Field]) -> bool {
        let is = |field: &Field, name: &str, ty: SqlType| {
            field.name == name
                && matches!(&self.nodes[field.ty].kind, Kind::Leaf(leaf, _) if leaf.sql_type() == ty)
        };
        matches!(fields, [scale, digits] if is(scale, "scale", SqlType::Int32) && is(digits, "value", SqlType::Bytea))
    }

    fn fields(&mut self, json: &Json, namespace: &str) -> Result<Vec<Field>, Error> {
        let mut seen = BTreeSet::new();
        let mut fields = Vec::new();
        for json in list(json)? {
            let name = name(required(json, "name")?)?;
            if !seen.insert(name.clone()) {
                return Err(invalid(format!("field \"{name}\" is defined twice")));
            }
            fields.push(Field {
                name,
                aliases: aliases(json)?,
                ty: self.ty(required(json, "type")?, namespace)?,
                default: json.get("default").cloned(),
            });
        }
        Ok(fields)
    }
}

fn full_name(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() {
        name.to_owned()
    } else {
        format!("{namespace}.{name}")
    }
}

fn required<'a>(json: &'a Json, attribute: &str) -> Result<&'a Json, Error> {
    (json.get(attribute)).ok_or_else(|| invalid(format!("\"{attribute}\" is missing in {json}")))
}

fn list(json: &Json) -> Result<&Vec<Json>, Error> {
    (json.as_array()).ok_or_else(|| invalid(format!("{json} is not an array")))
}

/// Registries accept more names than the specification does. Any that can be SQL text will do.
fn name(json: &Json) -> Result<String, Error> {
    match json.as_str() {
        Some(name) if !name.is_empty() && !name.contains('\0') => Ok(name.to_owned()),
        _ => Err(invalid(format!("{json} is not a name"))),
    }
}

fn names(json: &Json) -> Result<Vec<String>, Error> {
    list(json)?.iter().map(name).collect()
}

fn aliases(json: &Json) -> Result<Vec<String>, Error> {
    json.get("aliases").map_or(Ok(Vec::new()), names)
}
