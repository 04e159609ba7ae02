//! The columns that an Avro schema gives.

use repr::SqlType;

use super::schema::{Field, Kind, Node, NodeId, Schema};
use crate::part::{Shape, column};
use crate::value::{DEPTH_MAX, deeper, recursive, too_deep};
use crate::{Error, debezium};

/// A column for each field of a record. Any other type is one column.
pub(super) fn shape(schema: &Schema, id: NodeId) -> Shape {
    let (only, nullable) = schema.without_null(id);
    let only = only.filter(|id| !schema.nodes[*id].is_decimal);
    let Some(Kind::Record(fields)) = only.map(|id| schema.kind(id)) else {
        return Shape::single("data", sql_type(schema, id), nullable);
    };
    let columns = fields.iter().map(|field| {
        let (_, nullable) = schema.without_null(field.ty);
        column(&field.name, sql_type(schema, field.ty), nullable)
    });
    Shape::record(columns.collect())
}

/// The schema of Debezium's events without the fields that are not needed, and the columns of the
/// row in them.
pub(super) fn event(whole: &Schema) -> Result<(Schema, Shape), Error> {
    let id = whole.without_null(whole.root).0;
    let Some((id, Kind::Record(fields))) = id.map(|id| (id, whole.kind(id))) else {
        return Err(debezium::no_after());
    };
    let after = fields.iter().find(|field| field.name == debezium::AFTER);
    let shape = after.map(|after| shape(whole, after.ty));
    let shape = shape.filter(|shape| shape.is_record);
    let needed = (fields.iter()).filter(|field| debezium::is_needed(&field.name));
    let mut schema = whole.clone();
    // With its default, a message of some other schema that has no `after` would pass for a
    // deletion.
    let needed = needed.map(|field| Field {
        default: field
            .default
            .clone()
            .filter(|_| field.name != debezium::AFTER),
        ..field.clone()
    });
    schema.nodes[id].kind = Kind::Record(needed.collect());
    Ok((schema, shape.ok_or_else(debezium::no_after)?))
}

/// The name of the type of `source` in Debezium's events. It tells the connector.
pub(super) fn source_name(schema: &Schema) -> Option<&str> {
    let Kind::Record(fields) = schema.kind(schema.without_null(schema.root).0?) else {
        return None;
    };
    let source = fields.iter().find(|field| field.name == debezium::SOURCE)?;
    schema.nodes[schema.without_null(source.ty).0?]
        .name
        .as_deref()
}

fn sql_type(schema: &Schema, id: NodeId) -> SqlType {
    let kind = |id| schema.without_null(id).0.map(|id| schema.kind(id));
    let scalar = |id| match kind(id)? {
        Kind::Record(_) if schema.nodes[schema.without_null(id).0?].is_decimal => {
            Some(SqlType::Numeric(None))
        }
        Kind::Leaf(leaf, _) => Some(leaf.sql_type()),
        Kind::Enum { .. } => Some(SqlType::Text),
        Kind::Null | Kind::Array(_) | Kind::Map(_) | Kind::Union(_) | Kind::Record(_) => None,
    };
    let ty = match kind(id) {
        Some(Kind::Array(items)) => scalar(*items).map(SqlType::array_of),
        _ => scalar(id),
    };
    ty.unwrap_or(SqlType::Jsonb)
}

/// Refuses types that contain themselves or nest too deeply. Code that walks a reader's schema
/// relies on this.
pub(super) fn check_nesting(schema: &Schema) -> Result<(), Error> {
    let mut visits = vec![Visit::Never; schema.nodes.len()];
    height(schema, schema.root, 0, &mut visits).map(drop)
}

#[derive(Clone, Copy)]
enum Visit {
    Never,
    Open,
    Height(usize),
}

fn height(schema: &Schema, id: NodeId, depth: usize, visits: &mut [Visit]) -> Result<usize, Error> {
    let Node { kind, name, .. } = &schema.nodes[id];
    match visits[id] {
        Visit::Never => visits[id] = Visit::Open,
        Visit::Open => return Err(recursive(name.as_deref().unwrap_or_default())),
        Visit::Height(height) if depth + height > DEPTH_MAX => return Err(too_deep()),
        Visit::Height(height) => return Ok(height),
    }
    let parts = match kind {
        Kind::Null | Kind::Leaf(..) | Kind::Enum { .. } => Vec::new(),
        Kind::Array(inner) | Kind::Map(inner) => vec![*inner],
        Kind::Union(branches) => branches.clone(),
        Kind::Record(fields) => fields.iter().map(|field| field.ty).collect(),
    };
    let mut own = 0;
    for part in parts {
        own = own.max(1 + height(schema, part, deeper(depth)?, visits)?);
    }
    visits[id] = Visit::Height(own);
    Ok(own)
}
