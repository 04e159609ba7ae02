//! The columns of a table: those that only the key has, those of the value, then what else is
//! included.

use std::collections::BTreeSet;

use catalog::Column;
use catalog::topic::{Decoding, Envelope, Included};
use repr::SqlType;

use crate::Error;
use crate::part::{Part, Role, Shape, column, has_long_times};

/// As in PostgreSQL.
const COLUMNS_MAX: usize = 1600;
/// Longer names are cut, as they are in statements.
const NAME_BYTES_MAX: usize = 63;

/// The form of a table that reads a topic.
#[derive(Clone, Debug, PartialEq)]
pub struct Layout {
    pub columns: Vec<Column>,
    /// The primary key. Empty for [`Envelope::None`].
    pub key: Vec<usize>,
}

/// The table that a decoding gives.
///
/// # Errors
/// If the decoding is not valid or not supported.
pub fn layout(decoding: &Decoding) -> Result<Layout, Error> {
    Ok(ColumnSources::new(decoding)?.layout)
}

/// Where each column of a table comes from.
pub(crate) struct ColumnSources {
    pub layout: Layout,
    /// `None` if no column needs it.
    pub key: Option<Key>,
    pub value: Part,
    /// The column of the value's first field.
    pub value_at: usize,
    /// The last columns.
    pub metadata: Vec<Included>,
}

pub(crate) struct Key {
    pub part: Part,
    /// Whether several fields go into one `jsonb` column, because the key has a name of its own.
    pub is_bundled: bool,
    /// The column of each field, or of the bundle.
    pub columns: Vec<usize>,
}

impl ColumnSources {
    pub fn new(decoding: &Decoding) -> Result<ColumnSources, Error> {
        let Decoding {
            key: _,
            value,
            envelope,
            included,
        } = decoding;
        let is_keyed = *envelope != Envelope::None;
        let role = match envelope {
            Envelope::None => Role::Plain,
            Envelope::Upsert => Role::UpsertValue,
            Envelope::Debezium => Role::DebeziumValue,
        };
        let has_long_times = has_long_times(value, role);
        let value = Part::new(value, role, has_long_times)?;
        let (mut columns, key) = match key_part(decoding, has_long_times)? {
            Some((part, alias)) => {
                let (own, key) = place_key(part, alias, &value.shape, is_keyed);
                (own, Some(key))
            }
            None => (Vec::new(), None),
        };
        let value_at = columns.len();
        columns.extend(value.shape.columns.iter().cloned());
        let primary = match &key {
            Some(key) if is_keyed => key.columns.clone(),
            _ => Vec::new(),
        };
        for (at, column) in columns.iter_mut().enumerate() {
            column.nullable = !is_keyed || (column.nullable && !primary.contains(&at));
        }
        let mut metadata = Vec::new();
        for (what, alias) in included {
            if let Some(column) = metadata_column(what, alias.as_deref()) {
                columns.push(column);
                metadata.push(what.clone());
            }
        }
        check_names(&mut columns)?;
        Ok(ColumnSources {
            layout: Layout {
                columns,
                key: primary,
            },
            key,
            value,
            value_at,
            metadata,
        })
    }
}

/// The reader of keys and their alias, if keys are needed.
fn key_part(
    decoding: &Decoding,
    has_long_times: bool,
) -> Result<Option<(Part, Option<&str>)>, Error> {
    let mut mentions = (decoding.included.iter()).filter(|(what, _)| *what == Included::Key);
    let mention = mentions.next();
    if mentions.next().is_some() {
        return Err(Error::new("INCLUDE KEY is given more than once"));
    }
    let (needed_by, role) = match decoding.envelope {
        Envelope::None => (mention.map(|_| "INCLUDE KEY"), Role::Plain),
        Envelope::Upsert => (Some("ENVELOPE UPSERT"), Role::Plain),
        Envelope::Debezium => (Some("ENVELOPE DEBEZIUM"), Role::DebeziumKey),
    };
    let part = decoding
        .key
        .as_ref()
        .map(|format| Part::new(format, role, has_long_times));
    let part = part.transpose().map_err(|error| error.within("key"))?;
    match (needed_by, part) {
        (None, _) => Ok(None),
        (Some(clause), None) => Err(Error::new(format!("{clause} needs a format for keys"))
            .with_hint("Write KEY FORMAT ... VALUE FORMAT ...")),
        (Some(_), Some(part)) if part.shape.columns.is_empty() => {
            Err(Error::new("the key has no fields"))
        }
        (Some(_), Some(part)) => Ok(Some((
            part,
            mention.and_then(|(_, alias)| alias.as_deref()),
        ))),
    }
}

/// Finds the columns of a key. Also returns those that it does not share with the value.
fn place_key(part: Part, alias: Option<&str>, value: &Shape, is_keyed: bool) -> (Vec<Column>, Key) {
    let Shape { columns, is_record } = &part.shape;
    let name = alias.or((!is_record).then_some("key"));
    let is_bundled = name.is_some() && columns.len() > 1;
    let fields = match name {
        Some(name) if is_bundled => vec![column(name, SqlType::Jsonb, false)],
        Some(name) => vec![column(name, columns[0].ty.clone(), false)],
        None => columns.clone(),
    };
    let may_share = is_keyed && name.is_none() && value.is_record;
    let twin = |field: &Column| {
        let is_twin = |other: &Column| other.name == field.name && other.ty == field.ty;
        value.columns.iter().position(is_twin).filter(|_| may_share)
    };
    let own_count = fields.iter().filter(|field| twin(field).is_none()).count();
    let (mut own, mut columns) = (Vec::new(), Vec::new());
    for field in fields {
        match twin(&field) {
            Some(at) => columns.push(own_count + at),
            None => {
                columns.push(own.len());
                own.push(field);
            }
        }
    }
    let key = Key {
        part,
        is_bundled,
        columns,
    };
    (own, key)
}

fn metadata_column(what: &Included, alias: Option<&str>) -> Option<Column> {
    let (name, ty, nullable) = match what {
        Included::Key => return None,
        Included::Partition => ("partition", SqlType::Int32, false),
        Included::Offset => ("offset", SqlType::Int64, false),
        Included::Timestamp => ("timestamp", SqlType::Timestamp(None), true),
        Included::Headers => ("headers", SqlType::Jsonb, false),
        Included::Header { name, is_bytes } => {
            if *is_bytes {
                (name.as_str(), SqlType::Bytea, true)
            } else {
                (name.as_str(), SqlType::Text, true)
            }
        }
    };
    Some(column(alias.unwrap_or(name), ty, nullable))
}

fn check_names(columns: &mut [Column]) -> Result<(), Error> {
    if columns.is_empty() {
        return Err(Error::new("the messages have no fields"));
    }
    if columns.len() > COLUMNS_MAX {
        return Err(Error::unsupported(format!(
            "tables can have at most {COLUMNS_MAX} columns"
        )));
    }
    let mut seen = BTreeSet::new();
    for Column { name, .. } in columns {
        name.truncate(name.floor_char_boundary(NAME_BYTES_MAX));
        if name.is_empty() || name.contains('\0') {
            return Err(Error::new(format!("\"{name}\" is not a valid column name")));
        }
        if !seen.insert(name.clone()) {
            return Err(
                Error::new(format!("column \"{name}\" specified more than once"))
                    .with_hint("Rename an included column, as in INCLUDE KEY AS name."),
            );
        }
    }
    Ok(())
}
