//! Turns the default of a field into Avro's binary form, so that it is read like any other value.

use serde_json::Value as Json;

use super::leaf::Physical;
use super::schema::{Kind, NodeId, Schema};
use crate::value::Budget;
use crate::wire::{write_bytes, write_zigzag};

/// `None` if the default is not of the type, or the budget is spent.
pub(super) fn encode(
    schema: &Schema,
    id: NodeId,
    json: &Json,
    budget: &mut Budget,
    out: &mut Vec<u8>,
) -> Option<()> {
    budget.spend(json.as_str().map_or(0, str::len)).ok()?;
    match schema.kind(id) {
        Kind::Null => json.as_null()?,
        Kind::Leaf(leaf, _) => encode_leaf(leaf.physical, json, out)?,
        Kind::Enum { symbols, .. } => {
            write_zigzag(symbols.iter().position(|one| json == one)? as i64, out);
        }
        Kind::Array(items) => {
            for item in json.as_array()? {
                write_zigzag(1, out);
                encode(schema, *items, item, budget, out)?;
            }
            out.push(0);
        }
        Kind::Map(values) => {
            for (key, value) in json.as_object()? {
                budget.spend(key.len()).ok()?;
                write_zigzag(1, out);
                write_bytes(key.as_bytes(), out);
                encode(schema, *values, value, budget, out)?;
            }
            out.push(0);
        }
        Kind::Union(branches) => {
            let start = out.len();
            branches.iter().zip(0..).find_map(|(branch, index)| {
                out.truncate(start);
                write_zigzag(index, out);
                encode(schema, *branch, json, budget, out)
            })?;
        }
        Kind::Record(fields) => {
            let members = json.as_object()?;
            for field in fields {
                let value = members.get(&field.name).or(field.default.as_ref())?;
                encode(schema, field.ty, value, budget, out)?;
            }
        }
    }
    Some(())
}

fn encode_leaf(physical: Physical, json: &Json, out: &mut Vec<u8>) -> Option<()> {
    // Each character stands for one byte.
    let bytes = || -> Option<Vec<u8>> {
        let characters = json.as_str()?.chars();
        characters.map(|one| u8::try_from(one).ok()).collect()
    };
    let float = || json.as_f64().or_else(|| json.as_str()?.parse().ok());
    match physical {
        Physical::Boolean => out.push(json.as_bool()?.into()),
        Physical::Int => write_zigzag(i32::try_from(json.as_i64()?).ok()?.into(), out),
        Physical::Long => write_zigzag(json.as_i64()?, out),
        Physical::Float => out.extend((float()? as f32).to_le_bytes()),
        Physical::Double => out.extend(float()?.to_le_bytes()),
        Physical::Bytes => write_bytes(&bytes()?, out),
        Physical::String => write_bytes(json.as_str()?.as_bytes(), out),
        Physical::Fixed(size) => out.extend(bytes().filter(|bytes| bytes.len() as u64 == size)?),
    }
    Some(())
}
