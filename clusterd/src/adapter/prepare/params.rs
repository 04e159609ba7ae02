//! The values of a statement's parameters.

use crate::adapter::prepare;
use crate::adapter::session::Session;
use crate::adapter::session::context::Context;
use crate::adapter::transaction::Transaction;
use crate::adapter::transaction::read_point::ReadPoint;
use bytes::Bytes;
use plan::scalar::catalog_fns::{self, has_names};
use repr::error::Result;
use repr::{FormatCtx, Row, RowArena, SqlError, SqlState, SqlType};
use std::borrow::Cow;
use std::ops::Deref;
use std::sync::Arc;

/// The values of a statement's parameters.
#[derive(Clone, Debug, Default)]
pub struct Params {
    pub values: Vec<(Row, SqlType)>,
    /// Index and text of parameters that name a catalog object, such as a `regclass`, or that are
    /// no label which this node knows of an enum type. The name is resolved at the statement's read
    /// point; until then the value is NULL.
    pub names: Vec<(usize, String)>,
}

impl From<Vec<(Row, SqlType)>> for Params {
    fn from(values: Vec<(Row, SqlType)>) -> Self {
        Params {
            values,
            names: vec![],
        }
    }
}

impl Params {
    /// The values with the labels that enum types have in these types. The statement may have been
    /// planned again since its parameters were read.
    pub(crate) fn relabeled(&self, types: &[SqlType]) -> Result<Cow<'_, Params>> {
        let is_stale = |ty: &SqlType, now: &SqlType| {
            // Most types have no labels.
            ty.as_enum().is_some() && {
                let (ty, now) = (ty.enums(), now.enums());
                ty.len() == now.len() && ty.iter().zip(now).any(|(ty, now)| !Arc::ptr_eq(ty, now))
            }
        };
        let mut both = self.values.iter().zip(types);
        if !both.any(|((_, ty), now)| is_stale(ty, now)) {
            return Ok(Cow::Borrowed(self));
        }
        let mut params = self.clone();
        for ((value, ty), now) in params.values.iter_mut().zip(types) {
            if is_stale(ty, now) && !value.column(0).is_null() {
                let (format, arena) = (FormatCtx::default(), RowArena::new());
                let text = repr::format::to_text(ty, value.column(0), &format);
                let datum = repr::format::read_datum(now, &text, &format, &arena)?;
                *value = Row::pack_slice(&[datum]);
            }
            ty.clone_from(now);
        }
        Ok(Cow::Owned(params))
    }
}

impl Deref for Params {
    type Target = [(Row, SqlType)];

    fn deref(&self) -> &Self::Target {
        &self.values
    }
}

pub(crate) fn decode_params(
    session: &Session,
    types: &[SqlType],
    formats: &[i16],
    values: &[Option<Bytes>],
) -> Result<Params> {
    let arena = RowArena::new();
    let encoding = session.context.settings.client_encoding();
    let mut params = Params::default();
    for (i, (value, ty)) in values.iter().zip(types).enumerate() {
        let text;
        let datum = match value {
            None => repr::Datum::Null,
            Some(bytes) => match format_of(formats, i) {
                0 => {
                    text = encoding.read(bytes)?;
                    if has_names(ty) {
                        params.names.push((i, text.into_owned()));
                        repr::Datum::Null
                    } else {
                        let format = &prepare::planner(session).input_format();
                        match repr::format::read_datum(ty, &text, format, &arena) {
                            Err(_) if ty.as_enum().is_some() => {
                                params.names.push((i, text.to_string()));
                                repr::Datum::Null
                            }
                            datum => datum?,
                        }
                    }
                }
                1 if is_text(ty) => {
                    text = encoding.read(bytes)?;
                    match repr::format::parse_binary(ty, text.as_bytes(), &arena) {
                        Err(_) if matches!(ty, SqlType::Enum(_)) => {
                            params.names.push((i, text.to_string()));
                            repr::Datum::Null
                        }
                        datum => datum?,
                    }
                }
                1 => match repr::format::parse_binary(ty, bytes, &arena) {
                    Err(error)
                        if ty.as_enum().is_some()
                            && error.sqlstate == SqlState::INVALID_TEXT_REPRESENTATION =>
                    {
                        params.names.push((i, text_of_array(bytes).ok_or(error)?));
                        repr::Datum::Null
                    }
                    datum => datum?,
                },
                code => {
                    return Err(SqlError::new(
                        SqlState::INVALID_PARAMETER_VALUE,
                        format!("unsupported format code: {code}"),
                    ));
                }
            },
        };
        params.values.push((Row::pack_slice(&[datum]), ty.clone()));
    }
    Ok(params)
}

/// Replaces parameters that are object names by what the names refer to at the read point.
pub(crate) fn named_params<'p>(
    context: &Context,
    txn: &mut Transaction,
    params: &'p Params,
    point: &ReadPoint,
) -> Result<Cow<'p, Params>> {
    if params.names.is_empty() {
        return Ok(Cow::Borrowed(params));
    }
    txn.reads.catalog = true;
    let functions = context.catalog_functions(txn.view(point).0.catalog());
    let mut values = params.values.clone();
    for (n, name) in &params.names {
        let (value, ty) = &mut values[*n];
        let arena = RowArena::new();
        let datum = catalog_fns::parse_named(&*functions, ty, name, &arena)?;
        *value = Row::pack_slice(&[datum]);
    }
    Ok(Cow::Owned(Params::from(values)))
}

/// The format code of column or parameter `index`. No codes: text. One code: it applies to all.
pub fn format_of(formats: &[i16], index: usize) -> i16 {
    match formats {
        [] => 0,
        [one] => *one,
        many => many.get(index).copied().unwrap_or(0),
    }
}

/// The text of a binary array of an enum type, whatever labels are in it.
fn text_of_array(bytes: &[u8]) -> Option<String> {
    let (texts, arena) = (SqlType::Text.array_of(), RowArena::new());
    let mut bytes = bytes.to_vec();
    // The type of the elements comes after the number of dimensions and the flags.
    let element = bytes.get_mut(8..12)?;
    element.copy_from_slice(&SqlType::Text.oid().to_be_bytes());
    let array = repr::format::parse_binary(&texts, &bytes, &arena).ok()?;
    let format = FormatCtx::default();
    Some(repr::format::to_text(&texts, array, &format))
}

/// Whether the binary format of the type is text, too.
pub(crate) fn is_text(ty: &SqlType) -> bool {
    matches!(
        ty,
        SqlType::Text
            | SqlType::Varchar(_)
            | SqlType::Char(_)
            | SqlType::Name
            | SqlType::Json
            | SqlType::Jsonb
            | SqlType::JsonPath
            | SqlType::Enum(_)
    )
}
