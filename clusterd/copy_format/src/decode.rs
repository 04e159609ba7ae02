//! Decodes the data of COPY FROM into rows of a table.

use super::adjustments::{Adjustment, Adjustments};
use super::compression::Signature;
use super::detect::{Detector, Layout, SAMPLE_BYTES};
use super::hints::{self, BadLine};
use super::json_array::{self, Elements, JsonFraming, Next};
use super::line_end::{Found, LineEnds, Stray};
use super::origins::Origins;
use super::{binary, csv, header, json, text};
use crate::value::is_text;
use node::env::commit::{TRANSACTION_BYTES_MAX, transaction_too_large};
use plan::ScalarExpr;
use plan::memory::{Pool, Reservation};
use plan::scalar::{EvalCtx, catalog_fns};
use planner::plans::{CopyFormat, CopyFromPlan, CopyHeader, CopyOptions};
use repr::encoding::Reader;
use repr::error::Result;
use repr::format::{parse_binary, read_datum, text_of};
use repr::{
    Datum, Encoding, Notice, RelationDesc, Row, RowArena, RowPacker, SqlError, SqlState, SqlType,
};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Maximum length of a line.
const LINE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// A row and the line that it was read from.
pub struct DecodedRow {
    pub row: Row,
    pub line: u64,
    /// False if no column is NULL, so that NOT NULL constraints need no check.
    pub may_have_null: bool,
}

impl DecodedRow {
    /// Adds the line to an error about this row.
    pub fn locate(&self, mut error: SqlError, origins: &Origins) -> SqlError {
        error.context = Some(origins.context(self.line));
        error
    }
}

/// How the current file is read.
enum InputLayout {
    /// The layout depends on the start of the input, which has not arrived yet.
    Unknown,
    /// As the options say.
    Given,
    Detected(Layout),
    JsonArray(Elements),
}

/// Splits the data into lines, or the rows of the binary format, and parses each as it arrives.
/// Decoding ends at the first error.
pub struct LineDecoder {
    origins: Origins,
    desc: RelationDesc,
    options: CopyOptions,
    /// Computes the table's row from the columns of the data. `None` if they are the same.
    row: Option<Vec<ScalarExpr>>,
    selection: Option<ScalarExpr>,
    ctx: EvalCtx,
    /// Converts the data to UTF-8.
    reader: Reader,
    buffer: Vec<u8>,
    /// How far `buffer` has been searched for the end of its first line: `record` is used in CSV
    /// format, `searched` (in bytes) in text format, `row_scan` in binary format.
    record: csv::RecordScan,
    searched: usize,
    row_scan: binary::RowScan,
    ends: LineEnds,
    /// Counts through all files.
    line: u64,
    /// Number of lines in earlier files.
    lines_before: u64,
    form: InputLayout,
    header_done: bool,
    /// Whether a row of the current file was read.
    has_rows: bool,
    notices: Vec<Notice>,
    adjustments: Adjustments,
    signature: Signature,
    /// DETECT warns of the first ambiguous date.
    checks_dates: bool,
    /// The end marker was read. Data that a client sends after `\.` is ignored. In a file, with
    /// DETECT and in binary format, more data is an error.
    ended: bool,
    rows: Vec<DecodedRow>,
    /// How many of them [`LineDecoder::new_rows`] has returned.
    seen: usize,
    excluded: u64,
    /// Size of `rows`. The limit for transactions is checked while data arrives, not only at the
    /// end.
    bytes: usize,
    pool: Arc<Pool>,
    memory: Option<Reservation>,
    packer: RowPacker,
    arena: RowArena,
}

impl LineDecoder {
    pub fn new(plan: &CopyFromPlan, table: &str, ctx: EvalCtx, pool: &Arc<Pool>) -> Self {
        let identity = plan.row.len() == plan.desc.types.len()
            && plan
                .row
                .iter()
                .enumerate()
                .all(|(i, e)| *e == ScalarExpr::Column(i));
        LineDecoder {
            origins: Origins::new(table, plan.options.format),
            desc: plan.desc.clone(),
            options: plan.options.clone(),
            row: (!identity).then(|| plan.row.clone()),
            selection: plan.selection.clone(),
            ctx,
            reader: plan.options.encoding.unwrap_or_default().reader(),
            buffer: vec![],
            record: csv::RecordScan::default(),
            searched: 0,
            row_scan: binary::RowScan::default(),
            ends: LineEnds::default(),
            line: 0,
            lines_before: 0,
            form: InputLayout::Unknown,
            header_done: !has_header(&plan.options),
            has_rows: false,
            notices: vec![],
            adjustments: Adjustments::default(),
            signature: Signature::default(),
            checks_dates: plan.options.detect.is_some(),
            ended: false,
            rows: vec![],
            seen: 0,
            excluded: 0,
            bytes: 0,
            pool: Arc::clone(pool),
            memory: None,
            packer: RowPacker::new(),
            arena: RowArena::new(),
        }
    }

    /// Begins with the next file. The one before must have had its [`LineDecoder::end`].
    pub fn begin_file(&mut self, name: &str) {
        self.origins.begin_file(name, self.line);
        self.reader = self.options.encoding.unwrap_or_default().reader();
        self.buffer.clear();
        (self.record, self.row_scan, self.ends, self.signature) = Default::default();
        (self.searched, self.ended) = (0, false);
        self.header_done = !has_header(&self.options);
        (self.lines_before, self.form, self.has_rows) = (self.line, InputLayout::Unknown, false);
    }

    /// Takes the notices about the data that have accumulated since the last call.
    pub fn take_notices(&mut self) -> Vec<Notice> {
        std::mem::take(&mut self.notices)
    }

    /// The columns of the data.
    pub fn desc(&self) -> &RelationDesc {
        &self.desc
    }

    /// Takes a row that another reader has split into values, or that reader's error.
    pub fn push_values(&mut self, values: Result<Vec<json::Value<'_>>>) -> Result<()> {
        self.line += 1;
        self.decode_values(values)?;
        self.pool.hold(&mut self.memory, self.bytes)
    }

    /// Adds the current file to an error that is not about a line.
    pub fn locate_file(&self, mut error: SqlError) -> SqlError {
        error
            .context
            .get_or_insert_with(|| self.origins.file_context());
        error
    }

    /// Decodes the next piece of data.
    pub fn push(&mut self, bytes: &[u8]) -> Result<()> {
        self.signature.check(bytes)?;
        self.read(bytes, false)?;
        self.drain(false)?;
        self.pool.hold(&mut self.memory, self.bytes)?;
        Ok(())
    }

    /// Decodes what is left at the end of the data.
    pub fn end(&mut self) -> Result<()> {
        self.read(&[], true)?;
        self.drain(true)?;
        if !self.header_done && !self.ended {
            self.line += 1;
            self.check_header("")?;
            self.header_done = true;
        }
        let place = |line| self.origins.context(self.lines_before + line);
        self.notices
            .extend(std::mem::take(&mut self.adjustments).into_notices(place));
        Ok(())
    }

    /// The rows that have been decoded since the last call.
    pub fn new_rows(&mut self) -> (&mut [DecodedRow], &Origins) {
        let from = std::mem::replace(&mut self.seen, self.rows.len());
        (&mut self.rows[from..], &self.origins)
    }

    /// The number of rows that WHERE has excluded.
    pub fn excluded(&self) -> u64 {
        self.excluded
    }

    /// The size of the rows that have not been taken.
    pub fn held_bytes(&self) -> usize {
        self.bytes
    }

    pub fn take_rows(&mut self) -> (Vec<DecodedRow>, &Origins) {
        (self.seen, self.bytes, self.memory) = (0, 0, None);
        (std::mem::take(&mut self.rows), &self.origins)
    }

    pub fn into_rows(self) -> (Vec<DecodedRow>, Origins) {
        (self.rows, self.origins)
    }

    fn read(&mut self, bytes: &[u8], last: bool) -> Result<()> {
        if self.options.format == CopyFormat::Binary {
            // Only texts in it have a character set.
            self.buffer.extend_from_slice(bytes);
            return Ok(());
        }
        let Err(error) = self.reader.read(bytes, last, &mut self.buffer) else {
            return Ok(());
        };
        // An error in an earlier line comes first.
        let buffer = std::mem::take(&mut self.buffer);
        let start = self.find_form(&buffer, true)?;
        self.buffer = buffer;
        self.buffer.drain(..start);
        self.drain(false)?;
        self.line += 1;
        Err(self.locate(error, None))
    }

    fn drain(&mut self, complete: bool) -> Result<()> {
        let buffer = std::mem::take(&mut self.buffer);
        let used = match self.options.format {
            CopyFormat::Binary => self.drain_rows(&buffer, complete)?,
            CopyFormat::Text | CopyFormat::Csv | CopyFormat::Json => {
                let start = self.find_form(&buffer, complete)?;
                start
                    + match self.form {
                        InputLayout::Unknown => 0,
                        InputLayout::Given | InputLayout::Detected(_) => {
                            self.drain_lines(&buffer[start..], complete)?
                        }
                        InputLayout::JsonArray(_) => {
                            self.drain_elements(&buffer[start..], complete)?
                        }
                    }
            }
            // Parquet rows come through `push_values`.
            CopyFormat::Parquet => 0,
        };
        if self.ended
            && (self.origins.has_files() || self.options.detect.is_some())
            && used < buffer.len()
        {
            self.line += 1;
            let error = SqlError::new(
                SqlState::BAD_COPY_FILE_FORMAT,
                "data after the end-of-data marker",
            );
            return Err(self.locate(error, None));
        }
        if self.ended {
            return Ok(());
        }
        self.buffer = buffer;
        self.buffer.drain(..used);
        if self.buffer.len() > LINE_BYTES_MAX {
            self.line += 1;
            return Err(self.locate(
                SqlError::new(
                    SqlState::PROGRAM_LIMIT_EXCEEDED,
                    format!("a line is longer than {LINE_BYTES_MAX} bytes"),
                ),
                None,
            ));
        }
        Ok(())
    }

    /// Looks at the beginning of the data, if enough has arrived. Returns how many bytes to skip.
    fn find_form(&mut self, buffer: &[u8], complete: bool) -> Result<usize> {
        if !matches!(self.form, InputLayout::Unknown) {
            return Ok(0);
        }
        if self.options.format == CopyFormat::Json {
            match json_array::beginning(buffer) {
                JsonFraming::Unknown if !complete => {}
                JsonFraming::Unknown | JsonFraming::Lines => self.form = InputLayout::Given,
                JsonFraming::Array(start) => {
                    self.origins.count_elements();
                    self.form = InputLayout::JsonArray(Elements::default());
                    return Ok(start);
                }
            }
            return Ok(0);
        }
        let Some(delimiters) = &self.options.detect else {
            self.form = InputLayout::Given;
            return Ok(0);
        };
        if !complete && buffer.len() <= SAMPLE_BYTES {
            return Ok(0);
        }
        let fits = |column: usize, text: &str| {
            let (field, ty) = (Some(Cow::Borrowed(text)), &self.desc.types[column].ty);
            Field::parse(&field, ty, &self.ctx, Encoding::default(), &self.arena).is_ok()
        };
        let detector = Detector {
            options: &self.options,
            delimiters,
            columns: &self.desc.names,
            fits: &fits,
        };
        let layout = detector.layout(buffer, &mut self.notices)?;
        let start = layout.skipped_bytes;
        self.line += layout.skipped_lines;
        self.record = csv::RecordScan::lenient(layout.delimiter);
        (self.form, self.ends) = (InputLayout::Detected(layout), LineEnds::mixed());
        self.header_done = true;
        Ok(start)
    }

    /// Decodes the complete elements of a JSON array. Returns how many bytes they took.
    fn drain_elements(&mut self, buffer: &[u8], complete: bool) -> Result<usize> {
        let mut rest = buffer;
        while let InputLayout::JsonArray(elements) = &mut self.form {
            let object = match elements.next(rest, complete) {
                Ok(Next::Incomplete(used)) => {
                    rest = &rest[used..];
                    break;
                }
                Ok(Next::Object(object)) => Ok(object),
                Err(error) => Err(error),
            };
            self.line += 1;
            let object = object.map_err(|e| self.locate(e, None))?;
            self.accept(self.text_of(&rest[object.clone()])?, &mut vec![])?;
            rest = &rest[object.end..];
        }
        Ok(buffer.len() - rest.len())
    }

    fn text_of<'a>(&self, line: &'a [u8]) -> Result<&'a str> {
        // This is several times as fast as the check below, which only has to make the error.
        let valid = valid_text(line);
        if valid.len() == line.len() {
            return Ok(valid);
        }
        text_of(line).map_err(|mut error| {
            error.hint = hints::of_encoding(line, self.options.format).map(str::to_owned);
            self.locate(error, None)
        })
    }

    /// Adds the likely cause to an error about the data in a line.
    fn explain(&self, mut error: SqlError, text: &str, is_first_line: bool) -> SqlError {
        let line = BadLine {
            text,
            options: &self.options,
            columns: &self.desc.names,
            is_first_line,
            is_first_row: !self.has_rows,
        };
        if error.sqlstate.class() == SqlState::DATA_EXCEPTION {
            error.hint = line.hint().or(error.hint.clone());
        }
        error
    }

    /// Decodes the complete rows of binary data. Returns how many bytes they took.
    fn drain_rows(&mut self, buffer: &[u8], complete: bool) -> Result<usize> {
        let mut start = 0;
        if !self.header_done {
            let Some(length) = binary::header(buffer, complete)? else {
                return Ok(0);
            };
            start = length;
            self.header_done = true;
        }
        while !self.ended {
            let columns = self.desc.types.len();
            let next = self.row_scan.next(&buffer[start..], columns, complete);
            let next = next.map_err(|(column, error)| {
                self.line += 1;
                let place = column.map(|column| self.column_place(column));
                self.locate(error, place)
            })?;
            match next {
                None => return Ok(start),
                Some(binary::Next::Row(length)) => {
                    self.line += 1;
                    self.decode(&binary::fields(&buffer[start..start + length]))?;
                    start += length;
                }
                Some(binary::Next::End) => {
                    start = buffer.len().min(start + binary::TRAILER.len());
                    self.ended = true;
                }
            }
        }
        if start < buffer.len() {
            self.line += 1;
            let error = SqlError::new(
                SqlState::BAD_COPY_FILE_FORMAT,
                "received copy data after EOF marker",
            );
            return Err(self.locate(error, None));
        }
        Ok(start)
    }

    /// Decodes the complete lines. Returns how many bytes they took.
    fn drain_lines(&mut self, buffer: &[u8], complete: bool) -> Result<usize> {
        let mut start = 0;
        let mut fields = vec![];
        // All lines are checked at once, but only when the first is complete: a long line arrives
        // in many pieces.
        let mut valid = None;
        while !self.ended && start < buffer.len() {
            let (length, end) = match self.line_end(&buffer[start..], complete) {
                Ok(Some(found)) => found,
                Ok(None) => break,
                Err(stray) => {
                    self.line += 1;
                    return Err(self.locate(stray.error(self.options.format), None));
                }
            };
            let line = &buffer[start..start + length];
            let is_first_line = self.line == self.lines_before;
            self.line += 1;
            if self.options.format == CopyFormat::Csv {
                // A record may span several lines.
                self.line += memchr::memchr_iter(b'\n', line).count() as u64;
            }
            let valid = *valid.get_or_insert_with(|| valid_text(buffer));
            let line = match valid.get(start..start + length) {
                Some(line) => line,
                None => self.text_of(line)?,
            };
            self.ended = self.is_end_marker(line, end > 0);
            if !self.ended {
                self.accept(line, &mut fields)
                    .map_err(|e| self.explain(e, line, is_first_line))?;
            }
            start += length + end;
        }
        Ok(start)
    }

    fn is_end_marker(&self, line: &str, has_line_end: bool) -> bool {
        line == "\\."
            && match self.options.format {
                CopyFormat::Text => true,
                // A file needs no marker, and this line may be a value.
                CopyFormat::Csv => has_line_end && !self.origins.has_files(),
                CopyFormat::Json | CopyFormat::Binary | CopyFormat::Parquet => false,
            }
    }

    fn note(&mut self, adjustment: Adjustment) {
        self.adjustments
            .note(adjustment, self.line - self.lines_before);
    }

    /// The length of the first line and of its line end. `None` if the line is incomplete.
    fn line_end(&mut self, bytes: &[u8], complete: bool) -> Result<Option<(usize, usize)>, Stray> {
        if self.options.format == CopyFormat::Csv {
            let CopyOptions { quote, escape, .. } = self.options;
            return self
                .record
                .end(&mut self.ends, bytes, quote, escape, complete);
        }
        let mut at = std::mem::take(&mut self.searched);
        if self.options.format == CopyFormat::Json {
            // A carriage return is white space there.
            let found = memchr::memchr(b'\n', &bytes[at..]).map(|found| (at + found, 1));
            let found = found.or(complete.then_some((bytes.len(), 0)));
            self.searched = if found.is_none() { bytes.len() } else { 0 };
            return Ok(found);
        }
        loop {
            let Some(found) = memchr::memchr3(b'\n', b'\r', b'\\', &bytes[at..]) else {
                at = bytes.len();
                break;
            };
            at += found;
            if bytes[at] != b'\\' {
                match self.ends.look(bytes, at, complete) {
                    Found::End(length) => return Ok(Some((at, length))),
                    Found::Unknown => break,
                    Found::Stray(stray) => return Err(stray),
                }
            }
            if at + 1 == bytes.len() {
                // The escaped byte has not arrived yet.
                break;
            }
            // Skips one escaped byte. The line end after `\.` is not escaped.
            at += 2;
        }
        if complete && !bytes.is_empty() {
            return Ok(Some((bytes.len(), 0)));
        }
        self.searched = at;
        Ok(None)
    }

    /// Decodes one line. `fields` is a buffer that is reused for each line.
    fn accept<'a>(&mut self, line: &'a str, fields: &mut Vec<Option<Cow<'a, str>>>) -> Result<()> {
        let format = self.options.format;
        if format == CopyFormat::Json {
            let members = json::split(line, &self.desc.names).map_err(|e| self.locate(e, None))?;
            let Some(members) = members else {
                return Ok(());
            };
            if members.may_be_misnamed {
                self.note(Adjustment::UnknownKey);
            }
            return self.decode_values(Ok(members.values));
        }
        if !std::mem::replace(&mut self.header_done, true) {
            return self.check_header(line);
        }
        if line.is_empty() && self.desc.types.is_empty() {
            // A row without columns.
            return self.decode::<Option<Cow<'_, str>>>(&[]);
        }
        if let InputLayout::Detected(layout) = &self.form {
            if let Some(reason) = layout.skips(line) {
                self.note(reason);
                return Ok(());
            }
            let mut made = BTreeSet::from_iter(
                layout
                    .resembles_header(line)
                    .then_some(Adjustment::OtherHeader),
            );
            let fields =
                self.detected_fields(layout, line, &mut |adjustment| made.extend([adjustment]));
            made.into_iter()
                .for_each(|adjustment| self.note(adjustment));
            let fields = fields.map_err(|e| self.locate(e, None))?;
            self.check_dates(&fields);
            return self.decode(&fields);
        }
        let split = if format == CopyFormat::Csv {
            self.csv_fields(line, fields)
        } else {
            text::split(line, self.options.delimiter, &self.options.null, fields)
        };
        split.map_err(|e| self.locate(e, None))?;
        self.check_count(fields)?;
        self.decode(fields)
    }

    /// Replaces `fields` by the values of a CSV record.
    fn csv_fields<'a>(&self, line: &'a str, fields: &mut Vec<Option<Cow<'a, str>>>) -> Result<()> {
        let CopyOptions {
            delimiter,
            quote,
            escape,
            ..
        } = self.options;
        fields.clear();
        let add = |text, quoted| {
            let is_value = self.is_value(fields.len(), text, quoted);
            fields.push(is_value.then_some(Cow::Borrowed(text)));
        };
        if csv::split_plain(line, delimiter, quote, escape, add).is_some() {
            return Ok(());
        }
        fields.clear();
        for field in csv::split(line, delimiter, quote, escape)? {
            let is_value = self.is_value(fields.len(), &field.value, field.quoted);
            fields.push(is_value.then_some(Cow::Owned(field.value)));
        }
        Ok(())
    }

    /// The values of a line, in the order of the columns.
    fn detected_fields<'a>(
        &self,
        layout: &Layout,
        line: &'a str,
        note: &mut dyn FnMut(Adjustment),
    ) -> Result<Vec<Option<Cow<'a, str>>>> {
        let CopyOptions { quote, escape, .. } = self.options;
        let mut fields = vec![];
        if self.options.format == CopyFormat::Csv {
            let record = csv::split_as(line, layout.delimiter, quote, escape, Some(note))?;
            let mut columns = vec![usize::MAX; record.len().max(layout.names.len())];
            for (column, at) in layout.places.iter().enumerate() {
                columns[*at] = column;
            }
            let value = |(field, column): (csv::Field, usize)| {
                // Some programs quote every field, also a missing number.
                let is_missing = field.value.is_empty()
                    && self
                        .desc
                        .types
                        .get(column)
                        .is_some_and(|column| !has_empty_value(&column.ty));
                let is_value = self.is_value(column, &field.value, field.quoted);
                if is_missing && is_value {
                    note(Adjustment::EmptyAsNull);
                }
                (is_value && !is_missing).then_some(Cow::Owned(field.value))
            };
            fields.extend(record.into_iter().zip(columns).map(value));
        } else {
            text::split(line, layout.delimiter, &self.options.null, &mut fields)?;
        }
        if fields.len() > layout.width {
            note(Adjustment::ExtraFields);
        }
        let is_empty =
            |field: &mut Option<Cow<'_, str>>| field.as_deref().is_none_or(str::is_empty);
        while fields.len() > layout.names.len() && fields.pop_if(is_empty).is_some() {}
        count_fits(fields.len(), &layout.names)?;
        Ok(layout.places.iter().map(|at| fields[*at].take()).collect())
    }

    fn check_dates(&mut self, fields: &[Option<Cow<'_, str>>]) {
        if !self.checks_dates {
            return;
        }
        let order = self.ctx.format.date_order;
        let mut values = fields.iter().zip(&self.desc.types);
        let found = values
            .find_map(|(text, column)| hints::ambiguous_date(text.as_deref()?, &column.ty, order));
        self.checks_dates = found.is_none();
        self.notices
            .extend(found.map(|message| Notice::warning(SqlState::WARNING, message)));
    }

    /// Whether a CSV field is a value and not NULL.
    fn is_value(&self, column: usize, text: &str, quoted: bool) -> bool {
        let options = &self.options;
        if text != options.null {
            return true;
        }
        if quoted {
            !options.force_null.contains(&column)
        } else {
            options.force_not_null.contains(&column)
        }
    }

    fn check_header(&mut self, line: &str) -> Result<()> {
        if self.options.header != CopyHeader::Match {
            let warning = header::other_order(line, &self.options, &self.desc.names);
            self.notices
                .extend(warning.map(|message| Notice::warning(SqlState::WARNING, message)));
            return Ok(());
        }
        let refuse = |message: String| {
            let shown: String = line.chars().take(100).collect();
            let error = SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, message);
            Err(self.locate(error, Some(format!(": \"{shown}\""))))
        };
        let names: Vec<Option<String>> = match self.options.format {
            CopyFormat::Csv => csv::split(
                line,
                self.options.delimiter,
                self.options.quote,
                self.options.escape,
            )?
            .into_iter()
            .map(|f| (f.quoted || f.value != self.options.null).then_some(f.value))
            .collect(),
            CopyFormat::Text | CopyFormat::Binary | CopyFormat::Json | CopyFormat::Parquet => {
                let (mut fields, null) = (vec![], &self.options.null);
                text::split(line, self.options.delimiter, null, &mut fields)?;
                let fields = fields.into_iter();
                fields.map(|field| field.map(Cow::into_owned)).collect()
            }
        };
        if names.len() != self.desc.names.len() {
            return refuse(format!(
                "wrong number of fields in header line: got {}, expected {}",
                names.len(),
                self.desc.names.len()
            ));
        }
        for (i, (found, expected)) in names.iter().zip(&self.desc.names).enumerate() {
            let found = match found {
                Some(found) if found == expected => continue,
                Some(found) => format!("\"{found}\""),
                None => format!("null value (\"{}\")", self.options.null),
            };
            return refuse(format!(
                "column name mismatch in header line field {}: got {found}, expected \"{expected}\"",
                i + 1
            ));
        }
        Ok(())
    }

    fn check_count(&self, fields: &[Option<Cow<'_, str>>]) -> Result<()> {
        count_fits(fields.len(), &self.desc.names).map_err(|e| self.locate(e, None))
    }

    fn decode_values(&mut self, values: Result<Vec<json::Value<'_>>>) -> Result<()> {
        let values = values.map_err(|e| self.locate(e, None))?;
        let mut fields = Vec::with_capacity(values.len());
        for (i, (value, column)) in values.into_iter().zip(&self.desc.types).enumerate() {
            let text = value.into_text(&column.ty);
            fields.push(text.map_err(|e| self.locate(e, Some(self.column_place(i))))?);
        }
        self.check_dates(&fields);
        self.decode(&fields)
    }

    fn decode<F: Field>(&mut self, fields: &[F]) -> Result<()> {
        let row = self.parse_row(fields);
        self.packer.clear();
        self.arena.clear();
        self.has_rows |= row.is_ok();
        match row {
            Ok(Some(row)) => {
                self.bytes += row.row.byte_len() + 16;
                if self.bytes > TRANSACTION_BYTES_MAX {
                    return Err(self.locate(transaction_too_large(), None));
                }
                self.rows.push(row);
                Ok(())
            }
            Ok(None) => {
                self.excluded += 1;
                Ok(())
            }
            Err((column, mut error)) => {
                if let Some(text) = fields.get(column).and_then(Field::text) {
                    let (ty, order) = (&self.desc.types[column].ty, self.ctx.format.date_order);
                    error.hint =
                        hints::of_value(text, ty, order, &self.options).or(error.hint.clone());
                }
                let shown = fields.get(column).and_then(Field::shown);
                let place = shown.map(|shown| self.column_place(column) + &shown);
                Err(self.locate(error, place))
            }
        }
    }

    /// Computes the table's row; `None` if WHERE excludes it. An error comes with the column of the
    /// data.
    fn parse_row<F: Field>(
        &mut self,
        fields: &[F],
    ) -> Result<Option<DecodedRow>, (usize, SqlError)> {
        let line = self.line;
        let decoded = |row, may_have_null| DecodedRow {
            row,
            line,
            may_have_null,
        };
        let (arena, packer) = (&self.arena, &mut self.packer);
        let encoding = self.options.encoding.unwrap_or_default();
        if self.row.is_none() && self.selection.is_none() {
            // Lines and their escapes have been checked for zero bytes. Values of JSON have not.
            let is_checked = matches!(self.options.format, CopyFormat::Text | CopyFormat::Csv);
            let mut has_null = false;
            for (i, field) in fields.iter().enumerate() {
                let ty = &self.desc.types[i].ty;
                let text = field.text().filter(|_| is_checked);
                if text.and_then(|text| push_plain(ty, text, packer)).is_none() {
                    let datum =
                        (field.parse(ty, &self.ctx, encoding, arena)).map_err(|e| (i, e))?;
                    has_null |= datum.is_null();
                    packer.push(datum);
                }
            }
            return Ok(Some(decoded(packer.finish_row(), has_null)));
        }
        let mut datums = Vec::with_capacity(fields.len());
        for (i, field) in fields.iter().enumerate() {
            let parsed = field.parse(&self.desc.types[i].ty, &self.ctx, encoding, arena);
            datums.push(parsed.map_err(|e| (i, e))?);
        }
        if self.row.is_some() {
            // Defaults may draw another value for each line.
            datums.push(Datum::Int64(self.line as i64));
        }
        project(
            self.row.as_deref(),
            self.selection.as_ref(),
            &datums,
            &self.ctx,
            arena,
        )
        .map(|row| row.map(|row| decoded(row, true)))
        .map_err(|e| (usize::MAX, e))
    }

    fn column_place(&self, column: usize) -> String {
        format!(", column {}", self.desc.names[column])
    }

    /// Adds a context such as `COPY t, line 3, column v: "x"`. `place` comes after the line.
    fn locate(&self, mut error: SqlError, place: Option<String>) -> SqlError {
        let mut context = self.origins.context(self.line);
        context.push_str(&place.unwrap_or_default());
        error.context = Some(match error.context.clone() {
            Some(inner) => format!("{inner}\n{context}"),
            None => context,
        });
        error
    }
}

/// The longest beginning that is UTF-8 and has no zero byte.
fn valid_text(bytes: &[u8]) -> &str {
    let bytes = &bytes[..memchr::memchr(0, bytes).unwrap_or(bytes.len())];
    repr::short_bytes::as_text(bytes)
        .unwrap_or_else(|| bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid()))
}

/// Appends the value of a text without zero bytes, if it is of the most common kinds. `None`: the
/// type's own parser has to read or refuse it.
#[inline(always)]
fn push_plain(ty: &SqlType, text: &str, packer: &mut RowPacker) -> Option<()> {
    match ty {
        SqlType::Text => packer.push_inline(&Datum::String(text)),
        SqlType::Int64 => packer.push_inline(&Datum::Int64(text.parse().ok()?)),
        SqlType::Timestamp(None) => {
            packer.push_inline(&Datum::Timestamp(repr::format::parse_iso_moment(text)?.0))
        }
        SqlType::Int32 => packer.push_inline(&Datum::Int32(text.parse().ok()?)),
        _ => return None,
    }
    Some(())
}

/// Whether a line has a field for each of these names.
fn count_fits(count: usize, names: &[String]) -> Result<()> {
    let message = match names.get(count) {
        Some(name) => format!("missing data for column \"{name}\""),
        None if count > names.len() => "extra data after last expected column".to_owned(),
        None => return Ok(()),
    };
    Err(SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, message))
}

/// Whether the empty text is a value of the type.
fn has_empty_value(ty: &SqlType) -> bool {
    matches!(
        ty,
        SqlType::Text
            | SqlType::Varchar(_)
            | SqlType::Char(_)
            | SqlType::Name
            | SqlType::Citext
            | SqlType::VarBit(_)
            | SqlType::Bytea
            | SqlType::Enum(_)
    )
}

fn has_header(options: &CopyOptions) -> bool {
    options.header != CopyHeader::Absent || options.format == CopyFormat::Binary
}

/// A value in the data.
trait Field {
    fn parse<'a>(
        &'a self,
        ty: &SqlType,
        ctx: &EvalCtx,
        encoding: Encoding,
        arena: &'a RowArena,
    ) -> Result<Datum<'a>>;

    /// The text after the column's name in an error's context; `None` if the context does not name
    /// the column.
    fn shown(&self) -> Option<String>;

    fn text(&self) -> Option<&str>;
}

/// Text, which has been converted to UTF-8.
impl Field for Option<Cow<'_, str>> {
    fn parse<'a>(
        &'a self,
        ty: &SqlType,
        ctx: &EvalCtx,
        _: Encoding,
        arena: &'a RowArena,
    ) -> Result<Datum<'a>> {
        match self.as_deref() {
            None => Ok(Datum::Null),
            Some(text) => match &ctx.catalog {
                Some(names) if catalog_fns::has_names(ty) => {
                    Ok(catalog_fns::parse_named(&**names, ty, text, arena)?)
                }
                _ => Ok(read_datum(ty, text, &ctx.format, arena)?),
            },
        }
    }

    fn shown(&self) -> Option<String> {
        let shown: String = self.as_deref()?.chars().take(100).collect();
        Some(format!(": \"{shown}\""))
    }

    fn text(&self) -> Option<&str> {
        self.as_deref()
    }
}

impl Field for Option<&[u8]> {
    fn parse<'a>(
        &'a self,
        ty: &SqlType,
        _: &EvalCtx,
        encoding: Encoding,
        arena: &'a RowArena,
    ) -> Result<Datum<'a>> {
        match self {
            None => Ok(Datum::Null),
            Some(bytes) if !encoding.is_utf8() && is_text(ty) => {
                let text = arena.push_string(encoding.read(bytes)?.into_owned());
                Ok(parse_binary(ty, text.as_bytes(), arena)?)
            }
            Some(bytes) => Ok(parse_binary(ty, bytes, arena)?),
        }
    }

    fn shown(&self) -> Option<String> {
        Some(String::new())
    }

    fn text(&self) -> Option<&str> {
        None
    }
}

/// Computes the table's row; `None` if WHERE excludes it.
fn project(
    row: Option<&[ScalarExpr]>,
    selection: Option<&ScalarExpr>,
    datums: &[Datum<'_>],
    ctx: &EvalCtx,
    arena: &RowArena,
) -> Result<Option<Row>> {
    let packed = match row {
        None => Row::pack_slice(datums),
        Some(exprs) => {
            let evaluate = || exprs.iter().map(|e| e.eval(ctx, datums, arena)).collect();
            let values: Vec<Datum<'_>> = plan::guarded(evaluate)?;
            Row::pack_slice(&values)
        }
    };
    let keep = match selection {
        None => true,
        Some(predicate) => {
            let (columns, arena) = (packed.unpack(), RowArena::new());
            plan::guarded(|| predicate.eval(ctx, &columns, &arena))? == Datum::Bool(true)
        }
    };
    Ok(keep.then_some(packed))
}
