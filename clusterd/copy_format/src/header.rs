//! Finds columns among the names of a header line.

use super::detect::SAMPLE_BYTES;
use super::{csv, text};
use planner::plans::{CopyFormat, CopyOptions};
use std::borrow::Cow;
use std::collections::HashMap;

pub(super) const BYTE_ORDER_MARK: &str = "\u{feff}";

/// The fields of a line with this delimiter, without the spaces around them. Empty if it is
/// malformed.
pub(super) fn fields(line: &str, delimiter: u8, options: &CopyOptions) -> Vec<String> {
    let line = line.trim_start_matches(BYTE_ORDER_MARK);
    if options.format == CopyFormat::Csv {
        let fields = csv::split_as(
            line,
            delimiter,
            options.quote,
            options.escape,
            Some(&mut drop),
        );
        let fields = fields.unwrap_or_default().into_iter();
        return fields.map(|field| field.value.trim().to_owned()).collect();
    }
    let mut fields = vec![];
    if text::split(line, delimiter, &options.null, &mut fields).is_err() {
        return vec![];
    }
    let trimmed = |field: Option<Cow<'_, str>>| field.unwrap_or_default().trim().to_owned();
    fields.into_iter().map(trimmed).collect()
}

/// A name without letter case and separators.
pub(super) fn letters(name: &str) -> impl Iterator<Item = char> {
    name.chars()
        .filter(|c| !matches!(c, ' ' | '_' | '-' | '\r' | '\n'))
        .flat_map(char::to_lowercase)
}

/// For each column the field with its name. An exact name comes first, then one in another case,
/// then one with other separators, as `Order ID` for `order_id`. No field counts twice.
pub(super) fn places(fields: &[String], columns: &[String]) -> Vec<Option<usize>> {
    let forms: [fn(&str) -> String; 3] = [str::to_owned, str::to_lowercase, |name| {
        letters(name).collect()
    }];
    let (mut places, mut is_taken) = (vec![None; columns.len()], vec![false; fields.len()]);
    for form in forms {
        let missing = (0..columns.len()).filter(|column| places[*column].is_none());
        let mut missing: HashMap<String, usize> =
            missing.rev().map(|at| (form(&columns[at]), at)).collect();
        for (at, field) in fields.iter().enumerate() {
            if missing.is_empty() || is_taken[at] || field.is_empty() {
                continue;
            }
            if let Some(column) = missing.remove(&form(field)) {
                (places[column], is_taken[at]) = (Some(at), true);
            }
        }
    }
    places
}

/// A warning if the header that COPY skips has columns in other places than COPY reads them from.
pub(super) fn other_order(line: &str, options: &CopyOptions, columns: &[String]) -> Option<String> {
    if line.len() > SAMPLE_BYTES {
        return None;
    }
    let fields = fields(line, options.delimiter, options);
    let places = places(&fields, columns).into_iter().enumerate();
    let moved = places.filter_map(|(column, at)| at.filter(|at| *at != column));
    let at = moved.min().filter(|_| fields.len() == columns.len())?;
    Some(format!(
        "the header has the columns in another order: field \"{}\" is loaded into column \"{}\". List the columns in the order of the header, or add the option DETECT.",
        fields[at], columns[at]
    ))
}
