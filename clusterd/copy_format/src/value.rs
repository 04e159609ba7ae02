//! One value in the text or binary form of the Postgres protocol.

use bytes::{BufMut, BytesMut};
use plan::scalar::catalog_fns::CatalogFns;
use repr::error::Result;
use repr::format::{FormatCtx, text_of, write_binary, write_text};
use repr::{Datum, Encoding, SqlError, SqlState, SqlType};

/// How values are written.
pub struct Style<'a> {
    pub context: &'a FormatCtx,
    /// Translates OIDs of types such as `regclass` to names, for text format. `None`: they are sent
    /// as numbers.
    pub names: Option<&'a dyn CatalogFns>,
    pub encoding: Encoding,
}

/// The protocol limits a message to 2 GiB.
pub fn row_too_long() -> SqlError {
    SqlError::new(
        SqlState::PROGRAM_LIMIT_EXCEEDED,
        "a row is longer than 2 GiB",
    )
}

/// Writes a value with its length, in this format.
pub fn value(
    datum: Datum<'_>,
    ty: &SqlType,
    format: i16,
    style: &Style<'_>,
    out: &mut BytesMut,
) -> Result<()> {
    if datum.is_null() {
        out.put_i32(-1);
        return Ok(());
    }
    let at = out.len();
    out.put_i32(0);
    match format {
        0 => write_text(ty, datum, style.context, out)
            .map_err(|_| SqlError::internal("formatting a value as text failed"))?,
        1 => write_binary(ty, datum, out),
        code => {
            return Err(SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("unsupported format code: {code}"),
            ));
        }
    }
    if !style.encoding.is_utf8() && (format == 0 || is_text(ty)) {
        let text = out.split_off(at + 4);
        out.put_slice(&style.encoding.write(text_of(&text)?)?);
    }
    let length = i32::try_from(out.len() - at - 4).map_err(|_| row_too_long())?;
    out[at..at + 4].copy_from_slice(&length.to_be_bytes());
    Ok(())
}

/// Whether the binary format of the type is text, too.
pub fn is_text(ty: &SqlType) -> bool {
    matches!(
        ty,
        SqlType::Text
            | SqlType::Varchar(_)
            | SqlType::Char(_)
            | SqlType::Name
            | SqlType::Citext
            | SqlType::Json
            | SqlType::Jsonb
            | SqlType::JsonPath
            | SqlType::Enum(_)
    )
}
