//! Names the likely cause of an error in the data of COPY FROM. Only errors pay for it.

use super::detect::is_blank;
use super::header::{self, BYTE_ORDER_MARK};
use planner::plans::{CopyFormat, CopyHeader, CopyOptions};
use repr::SqlType;
use repr::format::DateOrder;

/// Longer lines are not searched for a cause.
const LINE_BYTES_MAX: usize = 256 << 10;
/// How other programs write that a value is missing.
const NULLS: [&str; 8] = ["", "-", "\\N", "#N/A", "N/A", "NA", "None", "NULL"];

pub(super) const USE_JSON: &str = "The data looks like JSON. Use FORMAT json, which reads an array of objects, or one object from each line.";

/// A line that could not be loaded.
pub(super) struct BadLine<'a> {
    pub text: &'a str,
    pub options: &'a CopyOptions,
    pub columns: &'a [String],
    /// Whether no line of the file comes before it, and whether no row does.
    pub is_first_line: bool,
    pub is_first_row: bool,
}

impl BadLine<'_> {
    /// A hint if the line as a whole is not what COPY expects.
    pub fn hint(&self) -> Option<String> {
        if self.options.format == CopyFormat::Json {
            let line = self.text.trim();
            let hint = "FORMAT json reads one whole object from each line, or an array of objects.";
            return (!line.starts_with('{') || !line.ends_with('}')).then(|| hint.to_owned());
        }
        if self.is_first_row && self.is_json() {
            return Some(USE_JSON.to_owned());
        }
        if self.options.detect.is_some() || self.text.len() > LINE_BYTES_MAX {
            return None;
        }
        if is_blank(self.text, self.options.delimiter) {
            return Some(
                "The line is blank. Remove it, or add the option DETECT, which skips blank lines."
                    .to_owned(),
            );
        }
        let fields = self.fields(self.options.delimiter);
        let of_line = self
            .other_delimiter(&fields)
            .or_else(|| self.misplaced(&fields).map(str::to_owned));
        of_line.or_else(|| {
            let hint = "The data begins with a byte order mark. Save it without one, or add the option DETECT.";
            self.text.starts_with(BYTE_ORDER_MARK).then(|| hint.to_owned())
        })
    }

    fn fields(&self, delimiter: u8) -> Vec<String> {
        header::fields(self.text, delimiter, self.options)
    }

    fn is_json(&self) -> bool {
        let line = self.text.trim_start_matches(BYTE_ORDER_MARK).trim();
        let object = line.strip_prefix('[').unwrap_or(line).trim_start();
        let keys = object.strip_prefix('{').map(str::trim_start);
        let has_keys = keys.is_some_and(|keys| keys.starts_with('"') && keys.contains("\":"));
        matches!(line, "[" | "{" | "[{")
            || (has_keys && line.trim_end_matches(',').ends_with(['}', ']']))
    }

    fn other_delimiter(&self, fields: &[String]) -> Option<String> {
        let width = self.columns.len();
        // A text file with quotes is most likely CSV.
        let as_csv = CopyOptions {
            format: CopyFormat::Csv,
            ..self.options.clone()
        };
        let counts = CopyOptions::DELIMITERS.into_iter();
        let counts = counts.filter(|other| *other != self.options.delimiter);
        let (count, other) = counts
            .map(|other| (header::fields(self.text, other, &as_csv).len(), other))
            .max_by_key(|(count, _)| (*count == width, *count))?;
        let is_better = count == width || count > fields.len().max(2);
        if fields.len() == width || count == 1 || !is_better || self.text.starts_with("sep=") {
            return None;
        }
        let (name, option) = match other {
            b',' => ("commas", "','"),
            b';' => ("semicolons", "';'"),
            b'\t' => ("tabs", "E'\\t'"),
            _ => ("vertical bars", "'|'"),
        };
        Some(format!(
            "The fields seem to be separated by {name}. Use FORMAT csv with DELIMITER {option}, or the option DETECT."
        ))
    }

    /// A header or a title that is read as a row.
    fn misplaced(&self, fields: &[String]) -> Option<&'static str> {
        let named = header::places(fields, self.columns)
            .into_iter()
            .flatten()
            .count();
        let is_header = named * 2 > self.columns.len();
        let filled = fields.iter().filter(|field| !field.is_empty()).count();
        let is_words = fields
            .first()
            .is_some_and(|first| first.contains(char::is_alphabetic));
        if is_header && self.is_first_line {
            return Some(match self.options.header {
                CopyHeader::Absent => {
                    "The first line names the columns. Add the option HEADER, or DETECT, which finds columns by their names."
                }
                CopyHeader::Present | CopyHeader::Match => {
                    "In place of HEADER MATCH, the option DETECT finds columns by their names in any order and letter case."
                }
            });
        }
        if is_header {
            return Some(
                "This line is the header, so a title or other lines stand above it. Remove them, or add the option DETECT, which skips them.",
            );
        }
        let is_title = self.is_first_row && is_words && filled <= 2 && filled < self.columns.len();
        is_title.then_some("This line may be a title above the header. Remove it, or add the option DETECT, which skips titles.")
    }
}

/// A hint for a line that is not valid in its character set.
pub(super) fn of_encoding(line: &[u8], format: CopyFormat) -> Option<&'static str> {
    match line {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => Some("The data is in UTF-16. Save it as UTF-8."),
        [b'P', b'K', 3, 4, ..] => {
            Some("The data is a spreadsheet or a ZIP archive. Save it as CSV.")
        }
        [b'P', b'A', b'R', b'1', ..] => Some("The data is a Parquet file. Use FORMAT parquet."),
        _ if line.contains(&0) || format == CopyFormat::Json => None,
        _ => Some("Name the character set of the data, as with ENCODING 'WIN1252'."),
    }
}

/// A hint for a text that is not a value of its column.
pub(super) fn of_value(
    text: &str,
    ty: &SqlType,
    order: DateOrder,
    options: &CopyOptions,
) -> Option<String> {
    let text = text.trim();
    let has_null_option = matches!(options.format, CopyFormat::Text | CopyFormat::Csv);
    if options.format == CopyFormat::Csv && text == options.null {
        return Some(
            "In quotes this is a value, not NULL. List the column in FORCE_NULL.".to_owned(),
        );
    }
    if has_null_option
        && text != options.null
        && NULLS.iter().any(|null| null.eq_ignore_ascii_case(text))
    {
        return Some(format!(
            "If this stands for a missing value, add the option NULL '{text}'."
        ));
    }
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    let hint = match ty {
        _ if has_date(ty) => match day_and_month(text) {
            Some((13..=31, 1..=12)) if order != DateOrder::Dmy => {
                "Perhaps you need a different \"datestyle\" setting. The day seems to come first: SET datestyle = 'ISO, DMY'."
            }
            Some((1..=12, 13..=31)) if order != DateOrder::Mdy => {
                "Perhaps you need a different \"datestyle\" setting. The month seems to come first: SET datestyle = 'ISO, MDY'."
            }
            None if text.len() == 5 && is_digits(text) => {
                "This looks like a spreadsheet's number for a date. Format the cells as dates before saving."
            }
            Some(_) | None => return None,
        },
        SqlType::Int16
        | SqlType::Int32
        | SqlType::Int64
        | SqlType::Float32
        | SqlType::Float64
        | SqlType::Numeric(_) => {
            let digits = text.replace([',', '.', '\'', '-', ' ', '\u{a0}', '\u{202f}'], "");
            let is_grouped = text.contains([',', '\'', ' ', '\u{a0}', '\u{202f}']);
            if !is_grouped || !is_digits(&digits) {
                return None;
            }
            "Numbers need a decimal point instead of a decimal comma, and no thousands separators. Save them that way, or load them as text and use replace()."
        }
        _ => return None,
    };
    Some(hint.to_owned())
}

/// A warning for a date whose day and month could be swapped.
pub(super) fn ambiguous_date(text: &str, ty: &SqlType, order: DateOrder) -> Option<String> {
    let (first, second) = has_date(ty).then(|| day_and_month(text))??;
    let part = match order {
        DateOrder::Mdy => "month",
        DateOrder::Dmy => "day",
        DateOrder::Ymd => return None,
    };
    (first != second && first.max(second) <= 12).then(|| {
        format!("dates such as \"{text:.40}\" are read with the {part} first, as the setting datestyle says")
    })
}

fn has_date(ty: &SqlType) -> bool {
    matches!(
        ty,
        SqlType::Date | SqlType::Timestamp(_) | SqlType::TimestampTz(_)
    )
}

/// The first two numbers of a date whose year comes last.
fn day_and_month(text: &str) -> Option<(u8, u8)> {
    let mut parts = text.trim().splitn(3, ['/', '.', '-']);
    let mut number = || {
        parts
            .next()
            .filter(|part| part.len() <= 2)?
            .parse::<u8>()
            .ok()
    };
    let numbers = (number()?, number()?);
    parts.next().map(|_| numbers)
}
