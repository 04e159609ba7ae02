//! The forms in which a sink sends values.
//!
//! The binary form is cheaper on both sides, but a column takes only that of its own type. All other
//! values are sent as text, which the server converts.

use std::fmt::{self, Write};

use bytes::{BufMut, BytesMut};
use repr::format::{write_binary, write_text};
use repr::{Datum, FormatCtx, SqlType};

/// Encodes the values of one column.
pub(super) struct ColumnEncoder {
    ty: SqlType,
    is_binary: bool,
    format: FormatCtx,
}

impl ColumnEncoder {
    pub fn new(ty: &SqlType, server_oid: u32) -> ColumnEncoder {
        // The binary forms of these types are the same on every server, and contain no OIDs.
        let is_portable = matches!(
            ty,
            SqlType::Bool
                | SqlType::Int16
                | SqlType::Int32
                | SqlType::Int64
                | SqlType::Float32
                | SqlType::Float64
                | SqlType::Numeric(_)
                | SqlType::Text
                | SqlType::Varchar(_)
                | SqlType::Bytea
                | SqlType::Date
                | SqlType::Timestamp(_)
                | SqlType::TimestampTz(_)
                | SqlType::Interval
                | SqlType::Uuid
                | SqlType::Jsonb
        );
        ColumnEncoder {
            ty: ty.clone(),
            is_binary: is_portable && ty.oid() == server_oid,
            format: FormatCtx::default(),
        }
    }

    pub fn is_binary(&self) -> bool {
        self.is_binary
    }

    /// The type of the fields that [`ColumnEncoder::write_field`] writes.
    pub fn field_type(&self) -> &SqlType {
        if self.is_binary {
            &self.ty
        } else {
            &SqlType::Text
        }
    }

    /// Writes a length and a value, for an array or a binary COPY.
    pub fn write_field(&self, datum: Datum<'_>, out: &mut BytesMut) {
        out.put_i32(-1);
        if datum.is_null() {
            return;
        }
        let start = out.len();
        if self.is_binary {
            write_binary(&self.ty, datum, out);
        } else {
            write_text(&self.ty, datum, &self.format, out).expect("memory takes all text");
        }
        let length = ((out.len() - start) as u32).to_be_bytes();
        out[start - length.len()..start].copy_from_slice(&length);
    }

    /// Writes a value in the text format of COPY.
    pub fn write_escaped(&self, datum: Datum<'_>, out: &mut BytesMut) {
        if datum.is_null() {
            out.put_slice(b"\\N");
        } else {
            write_text(&self.ty, datum, &self.format, &mut CopyEscaper(out))
                .expect("memory takes all text");
        }
    }
}

struct CopyEscaper<'a>(&'a mut BytesMut);

impl Write for CopyEscaper<'_> {
    fn write_str(&mut self, mut text: &str) -> fmt::Result {
        while let Some(at) = text
            .bytes()
            .position(|byte| matches!(byte, b'\\' | b'\t' | b'\n' | b'\r'))
        {
            write!(
                self.0,
                "{}{}",
                &text[..at],
                text.as_bytes()[at].escape_ascii()
            )?;
            text = &text[at + 1..];
        }
        self.0.write_str(text)
    }
}
