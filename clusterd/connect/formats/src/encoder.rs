//! Makes messages from the changes of one timestamp.

mod avro;
mod json;

use std::collections::BTreeMap;

use catalog::Column;
use catalog::topic::{Encoding, Envelope, SinkFormat};
use repr::format::to_text;
use repr::{Datum, Diff, FormatCtx, Row, RowArena, SqlType};

use crate::Error;
use crate::error::excerpt;
use crate::wire::write_schema_id;

/// How much the repetitions of rows may take at one timestamp. One small update can have any
/// multiplicity.
const REPEATED_BYTES_MAX: u128 = 1 << 30;

/// A message for a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub key: Option<Vec<u8>>,
    /// `None` is a tombstone.
    pub value: Option<Vec<u8>>,
}

/// Writes the changes of one relation.
pub struct Encoder {
    columns: Vec<Column>,
    key: Vec<usize>,
    is_debezium: bool,
    key_writer: Writer,
    row_writer: Writer,
    /// The registry ids of the key schema and the value schema.
    ids: (Option<u32>, Option<u32>),
}

/// Writes some columns of a row as a record.
enum Writer {
    Json(json::Writer),
    Avro(avro::Writer),
}

/// The removed and added rows of one key, with their multiplicities.
#[derive(Default)]
struct Change {
    removed: Vec<(Row, u128)>,
    added: Vec<(Row, u128)>,
}

impl Encoder {
    /// Rows have a datum for each of `columns`. Dropped and hidden ones are not written.
    ///
    /// # Errors
    /// If the key or the envelope is not valid.
    pub fn new(columns: &[Column], encoding: &Encoding) -> Result<Encoder, Error> {
        let Encoding {
            key,
            format,
            envelope,
        } = encoding;
        let is_debezium = match envelope {
            Envelope::None => return Err(Error::new("a sink needs ENVELOPE UPSERT or DEBEZIUM")),
            Envelope::Upsert if key.is_empty() => {
                return Err(Error::new("ENVELOPE UPSERT needs a key")
                    .with_hint("Add KEY (column, ...) to the sink."));
            }
            Envelope::Upsert => false,
            Envelope::Debezium => true,
        };
        for (place, at) in key.iter().enumerate() {
            let column = columns.get(*at).filter(|column| !column.is_dropped());
            let column = column.ok_or_else(|| Error::new("a column of the key does not exist"))?;
            if key[..place].contains(at) {
                let name = &column.name;
                return Err(Error::new(format!(
                    "column \"{name}\" appears twice in the key"
                )));
            }
        }
        let shown: Vec<_> = (0..columns.len())
            .filter(|at| !columns[*at].is_dropped())
            .collect();
        let writer = |places: &[usize]| match format {
            SinkFormat::Json | SinkFormat::JsonRequests | SinkFormat::Rows(_) => {
                Writer::Json(json::Writer::new(columns, places))
            }
            SinkFormat::Avro => Writer::Avro(avro::Writer::new(columns, places)),
        };
        Ok(Encoder {
            columns: columns.to_vec(),
            key: key.clone(),
            is_debezium,
            key_writer: writer(key),
            row_writer: writer(&shown),
            ids: (None, None),
        })
    }

    /// Whether JSON has times as in RFC 3339, and `bigint` as strings.
    #[must_use]
    pub fn with_portable_json(mut self, is_portable: bool) -> Encoder {
        for writer in [&mut self.key_writer, &mut self.row_writer] {
            if let Writer::Json(writer) = writer {
                writer.set_portable(is_portable);
            }
        }
        self
    }

    /// For Avro: the schemas to register, that of keys if there are any, and that of values.
    pub fn schemas(&self) -> Option<(Option<String>, String)> {
        let (Writer::Avro(key), Writer::Avro(row)) = (&self.key_writer, &self.row_writer) else {
            return None;
        };
        let value = if self.is_debezium {
            row.event_schema()
        } else {
            row.schema("envelope")
        };
        let key = (!self.key.is_empty()).then(|| key.schema("row").to_string());
        Some((key, value.to_string()))
    }

    /// Takes the ids that the registry has given to [`Encoder::schemas`]. For Avro this must
    /// precede [`Encoder::encode`].
    pub fn set_schema_ids(&mut self, key: Option<u32>, value: u32) {
        self.ids = (key, Some(value));
    }

    /// The messages for all changes of one timestamp, which need not be consolidated. The same
    /// changes give the same messages in the same order.
    ///
    /// The columns of the key are written in their canonical form, so that equal keys (`1.0` and
    /// `1.00`) have equal bytes.
    ///
    /// # Errors
    /// With UPSERT, if the changes show two rows for one key. If Avro cannot hold a value.
    pub fn encode(&self, updates: Vec<(Row, Diff)>) -> Result<Vec<Record>, Error> {
        let mut records = Vec::new();
        let mut repeated_bytes = 0;
        for change in self.changes(updates)?.into_values() {
            let Change { removed, added } = &change;
            match (&removed[..], &added[..], self.is_debezium) {
                ([] | [(_, 1)], [(row, 1)], false) => records.push(self.upsert(row, true)?),
                ([(row, 1)], [], false) => records.push(self.upsert(row, false)?),
                (_, _, false) => return Err(self.not_unique(&change)),
                ([(before, 1)], [(after, 1)], true) if !self.key.is_empty() => {
                    records.push(self.event(Some(before), Some(after))?);
                }
                (_, _, true) => {
                    let removed = removed.iter().map(|(row, times)| (Some(row), None, times));
                    let added = added.iter().map(|(row, times)| (None, Some(row), times));
                    for (before, after, times) in removed.chain(added) {
                        let record = self.event(before, after)?;
                        repeat(record, *times, &mut repeated_bytes, &mut records)?;
                    }
                }
            }
        }
        Ok(records)
    }

    /// Consolidates updates, and groups them by their keys.
    fn changes(&self, updates: Vec<(Row, Diff)>) -> Result<BTreeMap<Row, Change>, Error> {
        let is_canonical = (self.key.iter()).all(|at| !self.columns[*at].ty.needs_key_canonical());
        let mut sums: BTreeMap<Row, i128> = BTreeMap::new();
        for (row, diff) in updates {
            if row.arity() != self.columns.len() {
                return Err(Error::new("a row does not have the columns of the sink"));
            }
            let row = if is_canonical {
                row
            } else {
                self.with_canonical_key(&row)
            };
            *sums.entry(row).or_default() += i128::from(diff);
        }
        let mut changes: BTreeMap<Row, Change> = BTreeMap::new();
        for (row, sum) in sums.into_iter().filter(|(_, sum)| *sum != 0) {
            let key = Row::pack(self.key.iter().map(|at| row.column(*at)));
            let Change { removed, added } = changes.entry(key).or_default();
            if sum < 0 { removed } else { added }.push((row, sum.unsigned_abs()));
        }
        Ok(changes)
    }

    fn with_canonical_key(&self, row: &Row) -> Row {
        let arena = RowArena::new();
        let mut datums = row.unpack();
        for &at in &self.key {
            datums[at] = datums[at].key_canonical(&self.columns[at].ty, &arena);
        }
        Row::pack_slice(&datums)
    }

    fn upsert(&self, row: &Row, is_present: bool) -> Result<Record, Error> {
        let datums = row.unpack();
        let value = is_present.then(|| self.row_writer.message(self.ids.1, &datums));
        Ok(Record {
            key: self.message_key(&datums)?,
            value: value.transpose()?,
        })
    }

    fn event(&self, before: Option<&Row>, after: Option<&Row>) -> Result<Record, Error> {
        let (before, after) = (before.map(Row::unpack), after.map(Row::unpack));
        let (before, after) = (before.as_deref(), after.as_deref());
        let value = match &self.row_writer {
            Writer::Json(writer) => writer.event(before, after),
            Writer::Avro(writer) => {
                let mut out = frame(self.ids.1)?;
                writer.event(before, after, &mut out)?;
                out
            }
        };
        Ok(Record {
            key: self.message_key(after.or(before).expect("an event has a row"))?,
            value: Some(value),
        })
    }

    fn message_key(&self, row: &[Datum<'_>]) -> Result<Option<Vec<u8>>, Error> {
        let key = (!self.key.is_empty()).then(|| self.key_writer.message(self.ids.0, row));
        key.transpose()
    }

    fn not_unique(&self, Change { removed, added }: &Change) -> Error {
        let (row, _) = added.iter().chain(removed).next().expect("a row changes");
        let name = |at: &usize| self.columns[*at].name.as_str();
        let value = |at: &usize| match row.column(*at) {
            Datum::Null => "null".to_owned(),
            datum => excerpt(&to_text(
                &self.columns[*at].ty,
                datum,
                &FormatCtx::default(),
            )),
        };
        let names: Vec<_> = self.key.iter().map(name).collect();
        let values: Vec<_> = self.key.iter().map(value).collect();
        Error::new(format!(
            "more than one row has the key ({})=({})",
            names.join(", "),
            values.join(", ")
        ))
        .with_hint("ENVELOPE UPSERT needs a unique key. Choose another, or use ENVELOPE DEBEZIUM.")
    }
}

impl Writer {
    fn message(&self, id: Option<u32>, row: &[Datum<'_>]) -> Result<Vec<u8>, Error> {
        match self {
            Writer::Json(writer) => Ok(writer.message(row)),
            Writer::Avro(writer) => {
                let mut out = frame(id)?;
                writer.record(row, &mut out)?;
                Ok(out)
            }
        }
    }
}

fn frame(id: Option<u32>) -> Result<Vec<u8>, Error> {
    let id = id.ok_or_else(|| Error::new("the schemas of the sink are not registered"))?;
    let mut out = Vec::new();
    write_schema_id(id, &mut out);
    Ok(out)
}

fn repeat(
    record: Record,
    times: u128,
    repeated_bytes: &mut u128,
    out: &mut Vec<Record>,
) -> Result<(), Error> {
    let Record { key, value } = &record;
    let bytes = size_of::<Record>() + key.iter().chain(value).map(Vec::len).sum::<usize>();
    *repeated_bytes = repeated_bytes.saturating_add((times - 1).saturating_mul(bytes as u128));
    if *repeated_bytes > REPEATED_BYTES_MAX {
        return Err(
            Error::new("the repetitions of rows at one timestamp take more than 1 GiB")
                .with_hint("Count equal rows in the view, with GROUP BY."),
        );
    }
    out.extend(std::iter::repeat_n(record, times as usize));
    Ok(())
}

/// The names of the fields of a record type.
fn field_names(ty: &SqlType) -> Vec<String> {
    match ty {
        SqlType::Composite(composite) => composite.names.clone(),
        _ => (1..=ty.fields().map_or(0, <[_]>::len))
            .map(|number| format!("f{number}"))
            .collect(),
    }
}
