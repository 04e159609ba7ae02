//! Puts nested values together from their leaf columns, as JSON (parquet-format, "Nested Encoding"
//! and "Logical Types").

use std::ops::Range;

use parquet::basic::{ConvertedType, LogicalType, Repetition};
use parquet::schema::types::Type;
use repr::SqlType;
use repr::json::escape_into;

use super::arrow::IntegerMeaning;
use super::column::Column;
use super::limits::too_large;
use super::scalar::{Form, Scalar};
use crate::Error;
use crate::error::damaged;

/// As for a line of the other formats.
const VALUE_BYTES_MAX: usize = 64 << 20;

/// A field of the schema. `leaves` are positions among the columns that are read.
pub(super) enum Shape {
    Leaf(usize, Scalar),
    /// NULL below the definition level.
    Optional {
        definition: i16,
        leaves: Range<usize>,
        value: Box<Shape>,
    },
    Struct(Vec<(String, Shape)>),
    /// A list, or with keys a map. Empty below the definition level.
    Repeated {
        levels: Levels,
        leaves: Range<usize>,
        key: Option<Box<Shape>>,
        value: Box<Shape>,
    },
}

#[derive(Clone, Copy, Default)]
pub(super) struct Levels {
    definition: i16,
    repetition: i16,
}

impl Shape {
    /// `above`: the levels of the parent. `next`: the position of the next leaf.
    pub fn of(field: &Type, above: Levels, next: &mut usize) -> Result<Shape, Error> {
        match repetition(field)? {
            Repetition::REQUIRED => Shape::present(field, above, next),
            Repetition::OPTIONAL => {
                let (first, definition) = (*next, above.definition + 1);
                let levels = Levels {
                    definition,
                    ..above
                };
                let value = Box::new(Shape::present(field, levels, next)?);
                Ok(Shape::Optional {
                    definition,
                    leaves: first..*next,
                    value,
                })
            }
            Repetition::REPEATED => Shape::repeated(above, next, |levels, next| {
                Ok((None, Shape::present(field, levels, next)?))
            }),
        }
    }

    fn repeated(
        above: Levels,
        next: &mut usize,
        entry: impl FnOnce(Levels, &mut usize) -> Result<(Option<Shape>, Shape), Error>,
    ) -> Result<Shape, Error> {
        let first = *next;
        let levels = Levels {
            definition: above.definition + 1,
            repetition: above.repetition + 1,
        };
        let (key, value) = entry(levels, next)?;
        Ok(Shape::Repeated {
            levels,
            leaves: first..*next,
            key: key.map(Box::new),
            value: Box::new(value),
        })
    }

    /// One value of the field, whatever its repetition is.
    fn present(field: &Type, levels: Levels, next: &mut usize) -> Result<Shape, Error> {
        if field.is_primitive() {
            *next += 1;
            return Ok(Shape::Leaf(*next - 1, Scalar::of(field)));
        }
        let info = field.get_basic_info();
        if matches!(info.logical_type_ref(), Some(LogicalType::Variant(_))) {
            return Err(Error::Unsupported("Parquet's type VARIANT".to_owned()));
        }
        let fields = field.get_fields();
        let entry = match fields {
            [] => return Err(damaged("a group has no fields")),
            [only] if repetition(only)? == Repetition::REPEATED => Some(only),
            _ => None,
        };
        let inner = entry.filter(|entry| entry.is_group());
        let inner = inner.map_or(&[][..], |entry| entry.get_fields());
        match (info.converted_type(), entry, inner) {
            (ConvertedType::MAP | ConvertedType::MAP_KEY_VALUE, _, [key, value]) => {
                Shape::repeated(levels, next, |levels, next| {
                    let key = Shape::of(key, levels, next)?;
                    Ok((Some(key), Shape::of(value, levels, next)?))
                })
            }
            // In the lists of older writers, which have these names, the entry is the element.
            (ConvertedType::LIST, Some(entry), [element])
                if entry.name() != "array"
                    && entry.name() != format!("{}_tuple", field.name())
                    && repetition(element)? != Repetition::REPEATED =>
            {
                Shape::repeated(levels, next, |levels, next| {
                    Ok((None, Shape::of(element, levels, next)?))
                })
            }
            (ConvertedType::LIST, Some(entry), _) => Shape::of(entry, levels, next),
            _ => {
                let mut members = vec![];
                for field in fields {
                    members.push((field.name().to_owned(), Shape::of(field, levels, next)?));
                }
                Ok(Shape::Struct(members))
            }
        }
    }

    /// Gives plain integers their meaning where they go into dates, times or intervals. Other types
    /// get the number. `counts`: by the positions of leaves.
    pub fn count_for(&mut self, ty: &SqlType, counts: &[IntegerMeaning]) {
        match (self, ty) {
            (Shape::Optional { value, .. }, _) => value.count_for(ty, counts),
            (Shape::Repeated { value, .. }, SqlType::Array(element)) => {
                // A list of lists is an array with several dimensions.
                value.count_for(ty, counts);
                value.count_for(element, counts);
            }
            (Shape::Struct(members), SqlType::Composite(ty)) => {
                for (key, value) in members {
                    let mut fields = ty.names.iter().zip(&ty.types);
                    if let Some((_, ty)) = fields.find(|(name, _)| name.eq_ignore_ascii_case(key)) {
                        value.count_for(ty, counts);
                    }
                }
            }
            (Shape::Leaf(leaf, scalar @ Scalar::Plain), _) => match (ty, counts[*leaf]) {
                (SqlType::Interval | SqlType::IntervalOf(_), count) => {
                    *scalar = Scalar::Counted(count);
                }
                // A number such as 20240229 is the text of a date.
                (_, IntegerMeaning::Unknown) => {}
                (
                    SqlType::Date
                    | SqlType::Time
                    | SqlType::TimeDigits(_)
                    | SqlType::Timestamp(_)
                    | SqlType::TimestampTz(_),
                    count,
                ) => *scalar = Scalar::Counted(count),
                _ => {}
            },
            (Shape::Leaf(..) | Shape::Struct(_) | Shape::Repeated { .. }, _) => {}
        }
    }

    /// The shape of the next value. `None` if that is NULL: it has been read then.
    pub fn unless_null(&self, columns: &mut [Column]) -> Result<Option<&Shape>, Error> {
        match self {
            Shape::Optional {
                definition,
                leaves,
                value,
            } => Ok(is_defined(*definition, &mut columns[leaves.clone()])?.then_some(value)),
            Shape::Leaf(..) | Shape::Struct(_) | Shape::Repeated { .. } => Ok(Some(self)),
        }
    }

    /// Appends the next value as JSON. `name`: of the column, for errors.
    pub fn write(&self, name: &str, columns: &mut [Column], out: &mut String) -> Result<(), Error> {
        match self {
            Shape::Optional { .. } => match self.unless_null(columns)? {
                Some(value) => value.write(name, columns, out)?,
                None => out.push_str("null"),
            },
            Shape::Leaf(leaf, scalar) => {
                let start = out.len();
                let form = scalar.write(columns[*leaf].take()?, out);
                if form.map_err(|problem| invalid(name, problem))? == Form::Quoted {
                    quote_from(start, out);
                }
            }
            Shape::Struct(members) => {
                for (i, (key, value)) in members.iter().enumerate() {
                    out.push(if i == 0 { '{' } else { ',' });
                    escape_into(key, out).expect("strings take all text");
                    out.push(':');
                    value.write(name, columns, out)?;
                }
                out.push('}');
            }
            Shape::Repeated {
                levels,
                leaves,
                key,
                value,
            } => {
                out.push(if key.is_some() { '{' } else { '[' });
                let mut more = is_defined(levels.definition, &mut columns[leaves.clone()])?;
                while more {
                    if let Some(key) = key {
                        let start = out.len();
                        key.write(name, columns, out)?;
                        if !out[start..].starts_with('"') {
                            quote_from(start, out);
                        }
                        out.push(':');
                    }
                    value.write(name, columns, out)?;
                    more = columns[leaves.start].repetition() == levels.repetition;
                    out.extend(more.then_some(','));
                }
                out.push(if key.is_some() { '}' } else { ']' });
            }
        }
        if out.len() > VALUE_BYTES_MAX {
            Err(too_large("the size of a value in bytes", VALUE_BYTES_MAX))
        } else {
            Ok(())
        }
    }
}

/// Whether the next value reaches a definition level. If not, it has one entry in each leaf, which
/// is read.
fn is_defined(definition: i16, leaves: &mut [Column]) -> Result<bool, Error> {
    if leaves[0].definition()? >= definition {
        return Ok(true);
    }
    leaves.iter_mut().try_for_each(Column::skip)?;
    Ok(false)
}

fn repetition(field: &Type) -> Result<Repetition, Error> {
    let info = field.get_basic_info();
    let found = info.has_repetition().then(|| info.repetition());
    found.ok_or_else(|| damaged("a field has no repetition"))
}

/// Turns the end of a text into a JSON string.
fn quote_from(start: usize, out: &mut String) {
    let text = out.split_off(start);
    escape_into(&text, out).expect("strings take all text");
}

pub(super) fn invalid(column: &str, problem: &'static str) -> Error {
    let column = column.to_owned();
    Error::Value { column, problem }
}
