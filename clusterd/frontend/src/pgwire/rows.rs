//! Row descriptions and data rows, encoded directly into the connection's buffer.

use bytes::{BufMut, BytesMut};
use copy_format::value::{Style, row_too_long, value};
use plan::scalar::catalog_fns::{self};
use repr::error::Result;
use repr::{Encoding, RelationDesc, Row, RowArena};
use session::statement::params::format_of;

/// RowDescription of these columns.
pub fn describe(desc: &RelationDesc, formats: &[i16], encoding: Encoding, out: &mut BytesMut) {
    framed(b'T', out, |out| {
        out.put_i16(i16::try_from(desc.arity()).unwrap_or(i16::MAX));
        for (i, (name, column)) in desc.columns().enumerate() {
            match encoding.write(name) {
                Ok(name) => out.put_slice(&name),
                Err(_) => out.put_slice(name.as_bytes()),
            }
            out.put_u8(0);
            let origin = desc.origin(i);
            out.put_u32(origin.map_or(0, |origin| origin.relation.oid()));
            out.put_i16(origin.map_or(0, |origin| origin.number));
            out.put_u32(column.ty.oid());
            out.put_i16(column.ty.typlen());
            out.put_i32(column.ty.typmod());
            out.put_i16(format_of(formats, i));
        }
    });
}

/// DataRow of one row.
///
/// # Errors
/// If a format code is unknown, or the row is too long for a message. The buffer is then left
/// unchanged.
pub fn data_row(
    desc: &RelationDesc,
    row: &Row,
    formats: &[i16],
    style: &Style<'_>,
    out: &mut BytesMut,
) -> Result<()> {
    let start = out.len();
    out.extend_from_slice(&[b'D', 0, 0, 0, 0]);
    out.put_i16(i16::try_from(desc.arity()).unwrap_or(i16::MAX));
    for (i, (datum, column)) in row.iter().zip(&desc.types).enumerate() {
        let format = format_of(formats, i);
        let written = match style.names {
            Some(names) if format == 0 && catalog_fns::has_names(&column.ty) => {
                let arena = RowArena::new();
                let (ty, datum) = catalog_fns::with_names(names, &column.ty, datum, &arena);
                value(datum, &ty, format, style, out)
            }
            _ => value(datum, &column.ty, format, style, out),
        };
        if let Err(error) = written {
            out.truncate(start);
            return Err(error);
        }
    }
    let Ok(length) = i32::try_from(out.len() - start - 1) else {
        out.truncate(start);
        return Err(row_too_long());
    };
    out[start + 1..start + 5].copy_from_slice(&length.to_be_bytes());
    Ok(())
}

/// Writes a message of this kind with the body that `body` writes.
pub fn framed(kind: u8, out: &mut BytesMut, body: impl FnOnce(&mut BytesMut)) {
    let start = out.len();
    out.extend_from_slice(&[kind, 0, 0, 0, 0]);
    body(out);
    set_length(out, start);
}

fn set_length(out: &mut BytesMut, start: usize) {
    let length = u32::try_from(out.len() - start - 1).unwrap_or(u32::MAX);
    out[start + 1..start + 5].copy_from_slice(&length.to_be_bytes());
}
