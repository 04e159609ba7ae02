//! Encodes rows as lines of COPY TO, or in its binary format.

use super::{binary, csv, json, text};
use crate::value::{Style, value};
use bytes::BytesMut;
use plan::scalar::catalog_fns::{self, CatalogFns};
use planner::plans::{CopyFormat, CopyHeader, CopyOptions};
use repr::error::Result;
use repr::format::{FormatCtx, text_of, write_text};
use repr::{Datum, RelationDesc, Row, RowArena, SqlError, SqlType};
use std::borrow::Cow;
use std::sync::Arc;

pub struct RowEncoder {
    desc: Arc<RelationDesc>,
    options: CopyOptions,
    context: FormatCtx,
    /// For columns of types such as `regclass`, whose values are written as names.
    pub names: Option<Arc<dyn CatalogFns>>,
    value: String,
    /// A row in binary format.
    binary: BytesMut,
}

impl RowEncoder {
    pub fn new(desc: Arc<RelationDesc>, options: CopyOptions, context: FormatCtx) -> Self {
        let context = match options.format {
            CopyFormat::Text | CopyFormat::Csv | CopyFormat::Binary => context,
            // Programs read these, and know nothing of the session's styles.
            CopyFormat::Json | CopyFormat::Parquet => FormatCtx {
                timezone: context.timezone,
                ..FormatCtx::default()
            },
        };
        RowEncoder {
            desc,
            options,
            context,
            names: None,
            value: String::new(),
            binary: BytesMut::new(),
        }
    }

    pub fn desc(&self) -> &RelationDesc {
        &self.desc
    }

    /// Appends the text of a value that is not NULL.
    pub(super) fn text(&self, ty: &SqlType, datum: Datum<'_>, out: &mut String) {
        let written = match &self.names {
            Some(names) if catalog_fns::has_names(ty) => {
                let arena = RowArena::new();
                let (ty, datum) = catalog_fns::with_names(&**names, ty, datum, &arena);
                write_text(&ty, datum, &self.context, out)
            }
            _ => write_text(ty, datum, &self.context, out),
        };
        written.expect("strings take all text");
    }

    fn is_binary(&self) -> bool {
        self.options.format == CopyFormat::Binary
    }

    /// The format code of all columns in the protocol.
    pub fn format_code(&self) -> i16 {
        self.is_binary().into()
    }

    /// Converts encoded lines to the requested character set. Rows in binary format have it
    /// already.
    ///
    /// # Errors
    /// 22P05 if the character set lacks a character.
    pub fn in_encoding<'l>(&self, line: &'l [u8]) -> Result<Cow<'l, [u8]>> {
        let encoding = self.options.encoding.unwrap_or_default();
        if encoding.is_utf8() || self.is_binary() {
            Ok(Cow::Borrowed(line))
        } else {
            Ok(encoding.write(text_of(line)?)?)
        }
    }

    /// Writes what comes after the last row.
    pub fn trailer(&self, out: &mut Vec<u8>) {
        if self.is_binary() {
            out.extend(binary::TRAILER);
        }
    }

    /// Writes the header of the binary format, or the header line if requested.
    pub fn header(&self, out: &mut Vec<u8>) {
        if self.is_binary() {
            return out.extend(binary::HEADER);
        }
        if self.options.header == CopyHeader::Absent {
            return;
        }
        for (i, name) in self.desc.names.iter().enumerate() {
            // FORCE_QUOTE is about values.
            self.field(i, Some(name), false, out);
        }
        out.push(b'\n');
    }

    /// Writes one row.
    ///
    /// # Errors
    /// If the row cannot be written in binary format: it is too long, or the character set lacks a
    /// character.
    pub fn row(&mut self, row: &Row, out: &mut Vec<u8>) -> Result<()> {
        match self.options.format {
            CopyFormat::Binary => return self.binary_row(row, out),
            CopyFormat::Text | CopyFormat::Csv => self.line(row, out),
            CopyFormat::Json => out.extend_from_slice(json::line(row, self).as_bytes()),
            CopyFormat::Parquet => return Err(SqlError::internal("Parquet has no lines")),
        }
        Ok(())
    }

    fn binary_row(&mut self, row: &Row, out: &mut Vec<u8>) -> Result<()> {
        self.binary.clear();
        let style = Style {
            context: &self.context,
            names: None,
            encoding: self.options.encoding.unwrap_or_default(),
        };
        let columns = i16::try_from(self.desc.arity()).unwrap_or(i16::MAX);
        out.extend(columns.to_be_bytes());
        for (datum, column) in row.iter().zip(&self.desc.types) {
            value(datum, &column.ty, 1, &style, &mut self.binary)?;
        }
        out.extend_from_slice(&self.binary);
        Ok(())
    }

    fn line(&mut self, row: &Row, out: &mut Vec<u8>) {
        let mut value = std::mem::take(&mut self.value);
        for (i, (datum, column)) in row.iter().zip(&self.desc.types).enumerate() {
            if datum.is_null() {
                self.field(i, None, false, out);
                continue;
            }
            value.clear();
            self.text(&column.ty, datum, &mut value);
            let force_quote = self.options.force_quote.contains(&i);
            self.field(i, Some(&value), force_quote, out);
        }
        self.value = value;
        out.push(b'\n');
    }

    fn field(&self, column: usize, value: Option<&str>, force_quote: bool, out: &mut Vec<u8>) {
        let options = &self.options;
        if column > 0 {
            out.push(options.delimiter);
        }
        match (value, options.format) {
            (None, _) => out.extend_from_slice(options.null.as_bytes()),
            (Some(value), CopyFormat::Csv) => {
                let only = self.desc.arity() == 1;
                csv::write(value, options, force_quote, only, out);
            }
            (
                Some(value),
                CopyFormat::Text | CopyFormat::Binary | CopyFormat::Json | CopyFormat::Parquet,
            ) => text::escape(value, options.delimiter, out),
        }
    }
}
