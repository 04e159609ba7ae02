//! The option DETECT: finds out from the beginning of a file how it is laid out.
//!
//! Detection splits each of the first lines with each delimiter. The first line that names all
//! columns is the header, and the lines above it are skipped. If no line looks like a header, the
//! file has none: the delimiter is the one that gives most lines a field for each column, and
//! nothing is skipped, because a title cannot be told from a damaged row.

use super::adjustments::Adjustment;
use super::header::{self, BYTE_ORDER_MARK};
use super::hints::USE_JSON;
use planner::plans::{CopyFormat, CopyHeader, CopyOptions};
use repr::error::Result;
use repr::{Notice, SqlError, SqlState};
use std::borrow::Cow;

/// How much of a file is looked at.
pub(super) const SAMPLE_BYTES: usize = 256 << 10;
const SAMPLE_LINES: usize = 100;
/// Maximum number of fields that a message names.
const NAMES_SHOWN: usize = 20;

/// Where the values of a file are.
pub(super) struct Layout {
    pub delimiter: u8,
    /// Number of bytes before the first row.
    pub skipped_bytes: usize,
    pub skipped_lines: u64,
    /// For each column its field.
    pub places: Vec<usize>,
    /// The names of the fields that each row has. More may follow if they are empty.
    pub names: Vec<String>,
    /// The number of fields in the header, with empty ones at its end.
    pub width: usize,
    header: Option<String>,
}

impl Layout {
    /// Whether a line has the names of the header, in any order and spelling.
    pub fn resembles_header(&self, line: &str) -> bool {
        let is_name = |field: &str| {
            let field = field.trim_matches(['"', ' ']);
            self.names
                .iter()
                .any(|name| header::letters(name).eq(header::letters(field)))
        };
        self.header.is_some() && line.split(char::from(self.delimiter)).all(is_name)
    }

    /// Why a line is skipped, if it is.
    pub fn skips(&self, line: &str) -> Option<Adjustment> {
        if !is_blank(line, self.delimiter) {
            let is_header =
                self.header.as_deref() == Some(line.trim_start_matches(BYTE_ORDER_MARK));
            is_header.then_some(Adjustment::RepeatedHeader)
        } else if self.width == 1 || line.contains(char::from(self.delimiter)) {
            Some(Adjustment::OnlyDelimiters)
        } else {
            Some(Adjustment::BlankLine)
        }
    }
}

pub(super) fn is_blank(line: &str, delimiter: u8) -> bool {
    let mut all = line.chars();
    all.all(|c| c.is_whitespace() || c == char::from(delimiter))
}

/// The options and target columns against which a file's layout is detected.
pub(super) struct Detector<'a> {
    pub options: &'a CopyOptions,
    pub delimiters: &'a [u8],
    pub columns: &'a [String],
    /// Whether a text is a value of the column with this position.
    pub fits: &'a dyn Fn(usize, &str) -> bool,
}

struct Line<'a> {
    text: Cow<'a, str>,
    /// Where the next one begins.
    end: usize,
}

/// A line as a header.
struct Candidate {
    line: usize,
    delimiter: u8,
    fields: Vec<String>,
    places: Vec<Option<usize>>,
    found: usize,
}

impl Detector<'_> {
    /// `data`: all of a file, or more than `SAMPLE_BYTES` of it.
    pub fn layout(&self, data: &[u8], notices: &mut Vec<Notice>) -> Result<Layout> {
        let start = if data.starts_with(BYTE_ORDER_MARK.as_bytes()) {
            BYTE_ORDER_MARK.len()
        } else {
            0
        };
        let quote = (self.options.format == CopyFormat::Csv).then_some(self.options.quote);
        let lines = lines(data, start, quote);
        let first = lines.iter().position(|line| !line.text.trim().is_empty());
        if self.columns.len() > 1 && first.is_some_and(|first| is_json(&lines[first..])) {
            return Err(
                SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, "DETECT does not read JSON")
                    .with_hint(USE_JSON),
            );
        }
        let is_likely = |best: &Candidate| Some(best.line) == first || best.found > 1;
        match self.best(&lines) {
            Some(best) if best.found == self.columns.len() => self.below(best, &lines, notices),
            Some(best) if is_likely(&best) => Err(self.incomplete(&best)),
            _ if first.is_some() && self.options.header == CopyHeader::Present => {
                let message = format!("none of the first {SAMPLE_LINES} lines names the columns");
                Err(SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, message).with_hint(format!(
                    "Expected a header with: {}. Without DETECT, HEADER skips the first line, whatever it says.",
                    listed(self.columns)
                )))
            }
            _ => {
                let message =
                    "no header was found: the fields are loaded in the order of the columns";
                notices.extend(first.map(|_| Notice::plain(message)));
                self.without_header(&lines, start)
            }
        }
    }

    /// The first of the lines that name most columns, if any names one.
    fn best(&self, lines: &[Line<'_>]) -> Option<Candidate> {
        let mut best: Option<Candidate> = None;
        for (line, Line { text, .. }) in lines.iter().enumerate() {
            for delimiter in self.delimiters.iter().copied() {
                let fields = header::fields(text, delimiter, self.options);
                let places = header::places(&fields, self.columns);
                let found = places.iter().flatten().count();
                if found > best.as_ref().map_or(0, |best| best.found) {
                    best = Some(Candidate {
                        line,
                        delimiter,
                        fields,
                        places,
                        found,
                    });
                }
                if found == self.columns.len() {
                    return best;
                }
            }
        }
        best
    }

    fn below(
        &self,
        header: Candidate,
        lines: &[Line<'_>],
        notices: &mut Vec<Notice>,
    ) -> Result<Layout> {
        let (line, delimiter) = (header.line, header.delimiter);
        let places: Vec<usize> = header.places.into_iter().flatten().collect();
        let width = header.fields.len();
        let names = without_empty_end(header.fields);
        let others = (0..names.len()).filter(|at| !places.contains(at));
        let others: Vec<String> = others.map(|at| names[at].clone()).collect();
        if let Some(at) = places.iter().find(|at| others.contains(&names[**at])) {
            let message = format!("the header has several fields \"{}\"", names[*at]);
            return Err(SqlError::new(SqlState::AMBIGUOUS_COLUMN, message));
        }
        let is_row = |above: &Line<'_>| {
            let fields = header::fields(&above.text, delimiter, self.options);
            // A spreadsheet pads a title with delimiters, so most fields must have a value.
            let values = fields.iter().filter(|field| !field.is_empty()).count();
            let fits = |(column, at): (usize, &usize)| self.is_value(column, &fields[*at]);
            has_width(&fields, names.len())
                && 2 * values > names.len()
                && places.iter().enumerate().all(fits)
        };
        let above = &lines[..line];
        if let Some(row) = above.iter().position(is_row) {
            let message = format!(
                "line {} may be a row, but stands above the header in line {}",
                row + 1,
                line + 1
            );
            return Err(SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, message)
                .with_hint("Remove it, or move it below the header."));
        }
        if !above.is_empty() {
            let message = format!(
                "the header is in line {}: the lines above it are skipped",
                line + 1
            );
            notices.push(Notice::plain(message));
        }
        if !others.is_empty() {
            let message = format!(
                "fields that are not among the columns are ignored: {}",
                listed(&others)
            );
            notices.push(Notice::warning(SqlState::WARNING, message));
        }
        Ok(Layout {
            delimiter,
            skipped_bytes: lines[line].end,
            skipped_lines: line as u64 + 1,
            places,
            names,
            width,
            header: Some(lines[line].text.to_string()),
        })
    }

    fn incomplete(&self, header: &Candidate) -> SqlError {
        let with = |is_found: bool| -> Vec<String> {
            let columns = self.columns.iter().zip(&header.places);
            let columns = columns.filter(|(_, place)| place.is_some() == is_found);
            columns.map(|(name, _)| name.clone()).collect()
        };
        let message = format!(
            "the header in line {} has no field for column \"{}\"",
            header.line + 1,
            with(false)[0]
        );
        SqlError::new(SqlState::UNDEFINED_COLUMN, message).with_hint(format!(
            "List the columns to load, and the others get their defaults: COPY ... ({}) FROM ... The header has: {}.",
            listed(&with(true)),
            listed(&header.fields)
        ))
    }

    fn is_value(&self, column: usize, field: &str) -> bool {
        field.is_empty() || (self.fits)(column, field)
    }

    /// How many lines have a field for each column with this delimiter, and how many of them have
    /// only values of the columns' types.
    fn count_rows(&self, lines: &[Line<'_>], delimiter: u8) -> (usize, usize) {
        let width = self.columns.len();
        let (mut rows, mut typed) = (0, 0);
        for line in lines {
            let fields = header::fields(&line.text, delimiter, self.options);
            if has_width(&fields, width) {
                rows += 1;
                typed += usize::from((0..width).all(|at| self.is_value(at, &fields[at])));
            }
        }
        (rows, typed)
    }

    fn without_header(&self, lines: &[Line<'_>], start: usize) -> Result<Layout> {
        let width = self.columns.len();
        // Any delimiter that does not occur would fit a single column.
        let delimiters = self.delimiters.iter().filter(|_| width > 1);
        let mut ranked: Vec<_> = delimiters
            .map(|d| (self.count_rows(lines, *d), *d))
            .collect();
        ranked.sort_by_key(|(counts, _)| std::cmp::Reverse(*counts));
        if let [(counts, first), (other_counts, second), ..] = ranked[..]
            && counts == other_counts
            && counts.1 > 0
        {
            let [first, second] = [first, second].map(|d| char::from(d).escape_default());
            let message = format!("the delimiter may be '{first}' or '{second}'");
            return Err(SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, message)
                .with_hint("Name it with DELIMITER."));
        }
        Ok(Layout {
            delimiter: ranked.first().map_or(self.options.delimiter, |best| best.1),
            skipped_bytes: start,
            skipped_lines: 0,
            places: (0..width).collect(),
            names: self.columns.to_vec(),
            width,
            header: None,
        })
    }
}

/// The first whole lines. A line break within quotes ends none, as in a cell of a header that
/// wraps.
fn lines(data: &[u8], mut start: usize, quote: Option<u8>) -> Vec<Line<'_>> {
    let (sample, mut lines) = (&data[..data.len().min(SAMPLE_BYTES)], vec![]);
    while start < sample.len() && lines.len() < SAMPLE_LINES {
        let at = match line_length(&sample[start..], quote) {
            Some(length) => start + length,
            None if sample.len() == data.len() => data.len(),
            None => break,
        };
        let text = String::from_utf8_lossy(&data[start..at]);
        start = data
            .len()
            .min(at + 1 + usize::from(data[at..].starts_with(b"\r\n")));
        lines.push(Line { text, end: start });
    }
    lines
}

/// The delimiter is not known yet, and a title may have a single quote. So quotes count only in
/// pairs, with nothing but a separator before and after.
fn line_length(text: &[u8], quote: Option<u8>) -> Option<usize> {
    let is_separator = |byte: &u8| b",;\t|\r\n".contains(byte);
    let mut at = 0;
    loop {
        let byte = *text.get(at)?;
        if matches!(byte, b'\n' | b'\r') {
            return Some(at);
        }
        if Some(byte) == quote
            && text[..at].last().is_none_or(is_separator)
            && let Some(inside) = memchr::memchr(byte, &text[at + 1..])
            && text.get(at + inside + 2).is_none_or(is_separator)
        {
            at += inside + 1;
        }
        at += 1;
    }
}

/// A line such as `[1],` may also be two fields. Then the next one decides.
fn is_json(lines: &[Line<'_>]) -> bool {
    let value = lines[0].text.trim().strip_suffix(',');
    let is_ambiguous = value.is_some_and(|value| repr::json::check_text(value).is_ok());
    lines
        .iter()
        .take(1 + usize::from(is_ambiguous))
        .all(|line| begins_json(&line.text))
}

/// Whether a line is a JSON object or array, or the first line of one.
fn begins_json(line: &str) -> bool {
    let line = line.trim().trim_end_matches(',');
    let is_closed_by = |end| repr::json::check_text(&format!("{line}{end}")).is_ok();
    line.starts_with(['{', '[']) && ["", "}", "]", "}]", "]}"].into_iter().any(is_closed_by)
}

/// Whether there are `width` fields. Empty ones may follow.
fn has_width(fields: &[String], width: usize) -> bool {
    let more = fields.get(width..);
    more.is_some_and(|more| more.iter().all(String::is_empty))
}

fn without_empty_end(mut fields: Vec<String>) -> Vec<String> {
    while fields.pop_if(|last| last.is_empty()).is_some() {}
    fields
}

fn listed(names: &[String]) -> String {
    let shown = names
        .iter()
        .take(NAMES_SHOWN)
        .map(|name| format!("\"{name:.63}\""));
    let more = (names.len() > NAMES_SHOWN).then(|| "...".to_owned());
    shown.chain(more).collect::<Vec<_>>().join(", ")
}
