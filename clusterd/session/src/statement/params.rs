//! The values of a statement's parameters.

use repr::error::Result;
use repr::{Datum, FormatCtx, Row, RowArena, SqlType};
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
    /// Index and text of the quoted literals of a simple query, unless the value is that text.
    pub literals: Vec<(usize, String)>,
    /// The client fetches so many rows first, and may never ask for the others.
    pub fetch_rows: Option<u64>,
}

impl From<Vec<(Row, SqlType)>> for Params {
    fn from(values: Vec<(Row, SqlType)>) -> Self {
        Params {
            values,
            ..Params::default()
        }
    }
}

impl Params {
    /// The same with a value at `index`: the parameter that follows the client's.
    pub fn with(&self, index: usize, values: &[(Datum<'_>, SqlType)]) -> Params {
        let own = self.values.iter().take(index).cloned();
        let of_settings = self.values.iter().skip(index + values.len()).cloned();
        Params {
            values: own
                .chain(
                    values
                        .iter()
                        .map(|(value, ty)| (Row::pack_slice(&[*value]), ty.clone())),
                )
                .chain(of_settings)
                .collect(),
            names: self.names.clone(),
            literals: vec![],
            fetch_rows: self.fetch_rows,
        }
    }

    /// Reads the literals of a simple query again, because DDL has changed the types of their
    /// columns.
    pub fn retyped(&self, types: &[SqlType], format: &FormatCtx) -> Result<Params> {
        let (mut params, arena) = (self.clone(), RowArena::new());
        for (index, ((value, ty), now)) in params.values.iter_mut().zip(types).enumerate() {
            if ty != now && !value.column(0).is_null() {
                let text = match self.literals.iter().find(|(at, _)| *at == index) {
                    Some((_, text)) => text.clone(),
                    None => repr::format::to_text(ty, value.column(0), format),
                };
                *value = Row::pack_slice(&[repr::format::read_datum(now, &text, format, &arena)?]);
            }
            ty.clone_from(now);
        }
        Ok(params)
    }

    /// The values with the labels that enum types have in these types. The statement may have been
    /// planned again since its parameters were read.
    pub fn relabeled(&self, types: &[SqlType]) -> Result<Cow<'_, Params>> {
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

/// The format code of column or parameter `index`. No codes: text. One code: it applies to all.
pub fn format_of(formats: &[i16], index: usize) -> i16 {
    match formats {
        [] => 0,
        [one] => *one,
        many => many.get(index).copied().unwrap_or(0),
    }
}

/// The text of a binary array of an enum type, whatever labels are in it.
pub fn text_of_array(bytes: &[u8]) -> Option<String> {
    let (texts, arena) = (SqlType::Text.array_of(), RowArena::new());
    let mut bytes = bytes.to_vec();
    // The type of the elements comes after the number of dimensions and the flags.
    let element = bytes.get_mut(8..12)?;
    element.copy_from_slice(&SqlType::Text.oid().to_be_bytes());
    let array = repr::format::parse_binary(&texts, &bytes, &arena).ok()?;
    let format = FormatCtx::default();
    Some(repr::format::to_text(&texts, array, &format))
}
