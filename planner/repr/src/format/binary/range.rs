//! Ranges and multiranges in PostgreSQL's binary form: a byte of flags, then each bound with its length.

use super::{Reader, parse_binary, write_sized};
use crate::range::{Cut, Extent, MultirangeRef, RangeRef, extents, make_multirange};
use crate::{Datum, RangeKind, RowArena, SqlError, SqlType};
use bytes::{BufMut, BytesMut};

const EMPTY: u8 = 0x01;
const INCLUDES_LOWER: u8 = 0x02;
const INCLUDES_UPPER: u8 = 0x04;
const NO_LOWER: u8 = 0x08;
const NO_UPPER: u8 = 0x10;

fn read_sized<'a>(
    ty: &SqlType,
    reader: &mut Reader<'a>,
    arena: &'a RowArena,
) -> Result<Datum<'a>, SqlError> {
    let length = reader.u32()? as usize;
    parse_binary(ty, reader.take(length)?, arena)
}

/// `None`: the range is empty.
pub(super) fn read<'a>(
    kind: RangeKind,
    reader: &mut Reader<'a>,
    arena: &'a RowArena,
) -> Result<Option<Extent<'a>>, SqlError> {
    let [flags] = reader.array()?;
    if flags & EMPTY != 0 {
        return Ok(None);
    }
    let mut bound = |absent: u8| match flags & absent {
        0 => read_sized(&kind.subtype(), reader, arena),
        _ => Ok(Datum::Null),
    };
    Extent::of_bounds(
        Cut::lower(bound(NO_LOWER)?, flags & INCLUDES_LOWER != 0),
        Cut::upper(bound(NO_UPPER)?, flags & INCLUDES_UPPER != 0),
    )
}

pub(super) fn read_multirange<'a>(
    kind: RangeKind,
    reader: &mut Reader<'a>,
    arena: &'a RowArena,
) -> Result<Datum<'a>, SqlError> {
    let mut all = vec![];
    for _ in 0..reader.u32()? {
        all.extend(extents(read_sized(&SqlType::Range(kind), reader, arena)?));
    }
    Ok(make_multirange(all, arena))
}

pub(super) fn write(range: RangeRef<'_>, out: &mut BytesMut) {
    let Some(extent) = range.extent() else {
        return out.put_u8(EMPTY);
    };
    let bounds = [extent.lower().value(), extent.upper().value()];
    let flags = [
        (extent.includes_lower(), INCLUDES_LOWER),
        (extent.includes_upper(), INCLUDES_UPPER),
        (bounds[0].is_null(), NO_LOWER),
        (bounds[1].is_null(), NO_UPPER),
    ];
    out.put_u8(
        flags
            .iter()
            .map(|(is_set, flag)| u8::from(*is_set) * flag)
            .sum(),
    );
    for bound in bounds.into_iter().filter(|bound| !bound.is_null()) {
        write_sized(&SqlType::Unknown, bound, out);
    }
}

pub(super) fn write_multirange(multirange: MultirangeRef<'_>, out: &mut BytesMut) {
    out.put_u32(multirange.ranges().count() as u32);
    for range in multirange.ranges() {
        write_sized(&SqlType::Unknown, range, out);
    }
}
