//! The arguments of a call by name: from JSON to the text format of the parameters' types.

use crate::json_members::{JsonKind, for_each_member, kind_of, string_of};
use bytes::Bytes;
use planner::callable::{CallParameter, shown_name};
use repr::error::Result;
use repr::{SqlError, SqlState, SqlType};
use serde::Deserialize;
use serde_json::value::RawValue;

/// As in PostgreSQL.
const DIMENSIONS_MAX: usize = 6;

#[derive(Default, Deserialize)]
#[serde(transparent)]
pub(crate) struct Arguments(Option<Box<RawValue>>);

impl Arguments {
    /// The position and the text of each argument, in the order of the parameters.
    pub fn bind(&self, parameters: &[CallParameter]) -> Result<Vec<(usize, Option<Bytes>)>> {
        let mut bound = vec![];
        for (position, value) in self.by_position(parameters)?.into_iter().enumerate() {
            let parameter = &parameters[position];
            let refusal = |what: &str| match parameter.name.as_str() {
                "" => invalid(format!("argument {} {what}", position + 1)),
                name => invalid(format!("argument \"{name}\" {what}")),
            };
            match value {
                None if parameter.has_default => {}
                None => return Err(refusal("is missing")),
                Some(value) if kind_of(value) == JsonKind::Null => bound.push((position, None)),
                Some(value) => {
                    let text = text_of(value, &parameter.ty).ok_or_else(|| {
                        refusal(&format!("must be of type {}", parameter.ty.pg_name()))
                    })?;
                    bound.push((position, Some(text.into())));
                }
            }
        }
        Ok(bound)
    }

    fn by_position(&self, parameters: &[CallParameter]) -> Result<Vec<Option<&RawValue>>> {
        let (mut values, mut positional) = (vec![None; parameters.len()], 0..parameters.len());
        let Some(all) = &self.0 else {
            return Ok(values);
        };
        if !matches!(kind_of(all), JsonKind::Array | JsonKind::Object) {
            return Err(invalid("arguments are an object or an array".to_owned()));
        }
        for_each_member(all, |name, value| {
            let position = match name {
                Some(name) => (parameters
                    .iter()
                    .position(|of| of.name == name && !name.is_empty()))
                .ok_or_else(|| {
                    invalid(format!(
                        "the function has no parameter \"{}\"",
                        shown_name(name)
                    ))
                }),
                None => (positional.next()).ok_or_else(|| {
                    invalid(format!(
                        "the function takes at most {} arguments",
                        parameters.len()
                    ))
                }),
            };
            values[position?] = Some(value);
            Ok(())
        })?;
        Ok(values)
    }

    pub fn bytes(&self) -> usize {
        self.0.as_ref().map_or(0, |all| all.get().len())
    }
}

/// `None` if a value of this kind cannot be one of the type. A string is the text of any type but JSON.
fn text_of(value: &RawValue, ty: &SqlType) -> Option<String> {
    let is_number = matches!(
        ty,
        SqlType::Int16
            | SqlType::Int32
            | SqlType::Int64
            | SqlType::Float32
            | SqlType::Float64
            | SqlType::Numeric(_)
            | SqlType::Oid
    );
    match (kind_of(value), ty) {
        (_, SqlType::Json | SqlType::Jsonb) | (JsonKind::Bool, SqlType::Bool) => {
            Some(value.get().to_owned())
        }
        (JsonKind::String, _) => string_of(value).ok(),
        (JsonKind::Number, _) if is_number => Some(value.get().to_owned()),
        (JsonKind::Array, SqlType::Array(element)) => {
            let mut text = String::new();
            push_array(value, element, 1, &mut text).ok().map(|()| text)
        }
        (_, _) => None,
    }
}

fn push_array(array: &RawValue, ty: &SqlType, dimension: usize, text: &mut String) -> Result<()> {
    let may_nest = dimension < DIMENSIONS_MAX && !matches!(ty, SqlType::Json | SqlType::Jsonb);
    let mut separator = "";
    text.push('{');
    for_each_member(array, |_, element| {
        text.push_str(std::mem::replace(&mut separator, ","));
        match kind_of(element) {
            JsonKind::Null => text.push_str("NULL"),
            JsonKind::Array if may_nest => push_array(element, ty, dimension + 1, text)?,
            _ => {
                let plain = text_of(element, ty)
                    .ok_or_else(|| invalid("an element has another type".to_owned()))?;
                text.extend([
                    "\"",
                    &plain.replace('\\', "\\\\").replace('"', "\\\""),
                    "\"",
                ]);
            }
        }
        Ok(())
    })?;
    text.push('}');
    Ok(())
}

fn invalid(message: String) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}
