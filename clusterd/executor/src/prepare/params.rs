//! Decodes the values of parameters, and looks up those that name objects.

use crate::prepare;
use bytes::Bytes;
use copy_format::value::is_text;
use plan::scalar::catalog_fns::{self, has_names};
use repr::error::Result;
use repr::{Row, RowArena, SqlError, SqlState, SqlType};
use session::Attempt;
use session::adapter::read_point::ReadPoint;
use session::context::Context;
use session::statement::params::{Params, format_of, text_of_array};
use session::transaction::Transaction;
use session::transaction::reads::Read;
use std::borrow::Cow;

pub fn decode_params(
    attempt: &Attempt<'_>,
    types: &[SqlType],
    formats: &[i16],
    values: &[Option<Bytes>],
) -> Result<Params> {
    let arena = RowArena::new();
    let encoding = attempt.context.settings.client_encoding();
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
                        let format = &prepare::preparer(attempt).input_format();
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
pub fn named_params<'p>(
    context: &Context,
    txn: &mut Transaction,
    params: &'p Params,
    point: &ReadPoint,
) -> Result<Cow<'p, Params>> {
    if params.names.is_empty() {
        return Ok(Cow::Borrowed(params));
    }
    txn.read(Read::Catalog);
    let functions = context.catalog_functions(txn.snapshot().view(point).0.catalog());
    let mut values = params.values.clone();
    for (n, name) in &params.names {
        let (value, ty) = &mut values[*n];
        let arena = RowArena::new();
        let datum = catalog_fns::parse_named(&*functions, ty, name, &arena)?;
        *value = Row::pack_slice(&[datum]);
    }
    Ok(Cow::Owned(Params::from(values)))
}
