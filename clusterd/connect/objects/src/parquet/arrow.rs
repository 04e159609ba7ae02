//! Reads the Arrow schema that writers add to a file, to interpret integers for which Parquet has
//! no type: durations, and times in units that Parquet lacks.
//!
//! The schema is a FlatBuffer (`Message.fbs` and `Schema.fbs` of Arrow) in base64. Its fields
//! without children are the leaf columns of the file, in their order. Arrow's own reader would
//! bring a dozen crates for these few numbers.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use parquet::file::metadata::FileMetaData;

use super::limits::DEPTH_MAX;

const KEY: &str = "ARROW:schema";
/// Numbers in the union `Type`.
const DATE: u8 = 8;
const TIME: u8 = 9;
const TIMESTAMP: u8 = 10;
const DURATION: u8 = 18;
const MILLISECOND: u16 = 1;

/// The meaning of the integers in a leaf column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IntegerMeaning {
    /// Arrow has written the file, and its schema is missing or damaged.
    Unknown,
    /// Nothing: they are numbers.
    Number,
    Duration {
        per_second: i64,
    },
    SecondsOfDay,
    /// Since 1970.
    Seconds {
        is_utc: bool,
    },
    DateMillis,
}

/// One for each leaf column.
pub(super) fn counts(meta: &FileMetaData) -> Vec<IntegerMeaning> {
    let leaves = meta.schema_descr().num_columns();
    let mut pairs = meta.key_value_metadata().into_iter().flatten();
    let schema = pairs.find(|pair| pair.key == KEY);
    let counts = schema.and_then(|pair| read(pair.value.as_deref()?, leaves));
    let is_of_arrow = schema.is_some() || meta.created_by().is_some_and(|by| by.contains("arrow"));
    let other = if is_of_arrow {
        IntegerMeaning::Unknown
    } else {
        IntegerMeaning::Number
    };
    counts.unwrap_or_else(|| vec![other; leaves])
}

/// `None` if the schema is damaged, or that of other columns.
fn read(text: &str, leaves: usize) -> Option<Vec<IntegerMeaning>> {
    let bytes = STANDARD.decode(text).ok()?;
    // A marker, which old writers leave out, and the length.
    let bytes = bytes.strip_prefix(&[0xff; 4]).unwrap_or(&bytes).get(4..)?;
    let message = FlatBufferCursor { bytes, at: 0 }.follow()?;
    let schema = message.field(2)?.follow()?;
    let mut counts = vec![];
    add_leaves(schema.field(1)?.follow()?, 0, leaves, &mut counts)?;
    (counts.len() == leaves).then_some(counts)
}

/// `fields`: a vector of the table `Field`.
fn add_leaves(
    fields: FlatBufferCursor<'_>,
    depth: usize,
    leaves: usize,
    counts: &mut Vec<IntegerMeaning>,
) -> Option<()> {
    for index in 0..fields.number()? {
        // Offsets may point to one field many times.
        if depth > DEPTH_MAX || counts.len() >= leaves {
            return None;
        }
        let field = fields
            .plus(index.checked_add(1)?.checked_mul(4)?)?
            .follow()?;
        match field.field(5).and_then(FlatBufferCursor::follow) {
            Some(children) if children.number()? > 0 => {
                add_leaves(children, depth + 1, leaves, counts)?;
            }
            Some(_) | None => counts.push(count(field)?),
        }
    }
    Some(())
}

fn count(field: FlatBufferCursor<'_>) -> Option<IntegerMeaning> {
    let [kind] = field.field(2)?.array()?;
    let ty = field.field(3)?.follow()?;
    // A field with its default value is left out.
    let unit = |default| match ty.field(0) {
        Some(unit) => unit.array().map(u16::from_le_bytes),
        None => Some(default),
    };
    Some(match kind {
        DURATION => IntegerMeaning::Duration {
            per_second: 1000i64.pow(unit(MILLISECOND).filter(|unit| *unit <= 3)?.into()),
        },
        TIME if unit(MILLISECOND)? == 0 => IntegerMeaning::SecondsOfDay,
        TIMESTAMP if unit(0)? == 0 => IntegerMeaning::Seconds {
            is_utc: ty.field(1).is_some(),
        },
        DATE if unit(MILLISECOND)? == MILLISECOND => IntegerMeaning::DateMillis,
        _ => IntegerMeaning::Number,
    })
}

/// A place in a FlatBuffer.
#[derive(Clone, Copy)]
struct FlatBufferCursor<'a> {
    bytes: &'a [u8],
    at: usize,
}

impl<'a> FlatBufferCursor<'a> {
    fn array<const N: usize>(self) -> Option<[u8; N]> {
        self.bytes.get(self.at..)?.first_chunk().copied()
    }

    fn number(self) -> Option<usize> {
        u32::from_le_bytes(self.array()?).try_into().ok()
    }

    fn plus(self, bytes: usize) -> Option<FlatBufferCursor<'a>> {
        let at = self.at.checked_add(bytes)?;
        Some(FlatBufferCursor { at, ..self })
    }

    /// Where the offset here points.
    fn follow(self) -> Option<FlatBufferCursor<'a>> {
        self.plus(self.number()?)
    }

    /// A field of the table here. The table points to a list of offsets, which begins with two
    /// sizes.
    fn field(self, index: usize) -> Option<FlatBufferCursor<'a>> {
        let back = isize::try_from(i32::from_le_bytes(self.array()?)).ok()?;
        let at = self.at.checked_add_signed(back.checked_neg()?)?;
        let short = |bytes| {
            let place = FlatBufferCursor { at, ..self }.plus(bytes)?;
            Some(usize::from(u16::from_le_bytes(place.array()?)))
        };
        let entry = 4 + 2 * index;
        if entry >= short(0)? {
            return None;
        }
        self.plus(short(entry).filter(|offset| *offset > 0)?)
    }
}
