//! The options of COPY, checked in PostgreSQL's order and with its messages.

use super::place::PLACE_OPTIONS;
use crate::plans::{CopyFormat, CopyHeader, CopyOptions};
use repr::{Encoding, RelationDesc, SqlError, SqlState};
use syntax::ast::{OptionValue, WithOption};
use syntax::similar::did_you_mean;

/// The relation or query result that is copied.
#[derive(Clone, Copy)]
pub(super) struct CopySubject<'a> {
    pub desc: &'a RelationDesc,
    /// The name and all columns of the relation, if it is one.
    pub relation: Option<(&'a str, &'a RelationDesc)>,
}

pub(super) fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

pub(super) fn refused(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
}

fn malformed(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, message)
}

pub(super) fn copy_options(
    options: &[WithOption],
    copied: CopySubject<'_>,
    from: bool,
) -> Result<CopyOptions, SqlError> {
    check_names(options)?;
    let find = |name: &str| options.iter().find(|o| o.name == name);
    let text = |name: &str| {
        let value = find(name).and_then(|option| option.value.as_ref());
        value.and_then(OptionValue::as_str)
    };
    let detects = match find("detect").map(WithOption::as_bool) {
        None => false,
        Some(Some(detects)) => detects,
        Some(None) => return Err(malformed("detect requires a Boolean value")),
    };
    let format = match text("format").map(str::to_lowercase).as_deref() {
        None if detects => CopyFormat::Csv,
        None | Some("text") => CopyFormat::Text,
        Some("csv") => CopyFormat::Csv,
        Some("binary") => CopyFormat::Binary,
        Some("json") => CopyFormat::Json,
        Some("parquet") => CopyFormat::Parquet,
        Some(other) => return Err(invalid(format!("COPY format \"{other}\" not recognized"))),
    };
    if matches!(format, CopyFormat::Json | CopyFormat::Parquet) {
        check_by_names(format, options, copied.desc)?;
    }
    let freeze = match find("freeze").map(WithOption::as_bool) {
        None => false,
        Some(Some(freeze)) => freeze,
        Some(None) => return Err(malformed("freeze requires a Boolean value")),
    };
    let header = find("header").map_or(Ok(CopyHeader::Absent), |o| header(o, from))?;
    let encoding = match find("encoding") {
        None => None,
        Some(_) => Some(encoding(text("encoding").unwrap_or_default(), from)?),
    };
    let lists = ["force_quote", "force_not_null", "force_null"];
    for option in lists.iter().filter_map(|name| find(name)) {
        check_list(option)?;
    }
    if format == CopyFormat::Binary {
        for name in ["delimiter", "null"] {
            if find(name).is_some() {
                let name = name.to_uppercase();
                return Err(malformed(format!("cannot specify {name} in BINARY mode")));
            }
        }
    }
    let csv = format == CopyFormat::Csv;
    let delimiter = byte(
        text("delimiter"),
        if csv { b',' } else { b'\t' },
        "delimiter",
    )?;
    let null = text("null")
        .unwrap_or(if csv { "" } else { "\\N" })
        .to_owned();
    check_separators(format, delimiter, &null)?;
    if format == CopyFormat::Binary && header != CopyHeader::Absent {
        return Err(refused("cannot specify HEADER in BINARY mode"));
    }
    let csv_only = |name: &str| match find(name) {
        Some(_) if !csv => {
            let name = name.replace('_', " ");
            Err(refused(format!("COPY {name} available only in CSV mode")))
        }
        Some(_) | None => Ok(()),
    };
    csv_only("quote")?;
    let quote = byte(text("quote"), b'"', "quote")?;
    if csv && delimiter == quote {
        return Err(invalid("COPY delimiter and quote must be different"));
    }
    csv_only("escape")?;
    let escape = byte(text("escape"), quote, "escape")?;
    for name in lists {
        csv_only(name)?;
        let (of_from, direction) = match name {
            "force_quote" => (false, "TO"),
            _ => (true, "FROM"),
        };
        if find(name).is_some() && from != of_from {
            let name = name.replace('_', " ");
            let message = format!("COPY {name} only available using COPY {direction}");
            return Err(refused(message));
        }
    }
    if format != CopyFormat::Binary && null.as_bytes().contains(&delimiter) {
        let message = "COPY delimiter must not appear in the NULL specification";
        return Err(refused(message));
    }
    if csv && null.as_bytes().contains(&quote) {
        let message = "CSV quote character must not appear in the NULL specification";
        return Err(refused(message));
    }
    if detects {
        check_detect(format, header, copied.desc, from)?;
    }
    let detect = detects.then(|| match find("delimiter") {
        Some(_) => vec![delimiter],
        None => {
            let others = CopyOptions::DELIMITERS
                .into_iter()
                .filter(|other| *other != delimiter);
            let others = others.filter(|other| *other != quote && !null.as_bytes().contains(other));
            [delimiter].into_iter().chain(others).collect()
        }
    });
    Ok(CopyOptions {
        format,
        encoding,
        header,
        delimiter,
        null,
        quote,
        escape,
        force_quote: columns(find("force_quote"), copied)?,
        force_not_null: columns(find("force_not_null"), copied)?,
        force_null: columns(find("force_null"), copied)?,
        freeze,
        detect,
    })
}

fn check_detect(
    format: CopyFormat,
    header: CopyHeader,
    desc: &RelationDesc,
    from: bool,
) -> Result<(), SqlError> {
    if !from {
        return Err(refused("COPY detect only available using COPY FROM"));
    }
    if format == CopyFormat::Binary {
        return Err(malformed("cannot specify DETECT in BINARY mode"));
    }
    if header == CopyHeader::Match {
        return Err(malformed("cannot specify DETECT with HEADER MATCH"));
    }
    match desc.arity() {
        0 => Err(refused("COPY with DETECT needs a column")),
        _ => Ok(()),
    }
}

/// JSON and Parquet are UTF-8, and find columns by their names.
fn check_by_names(
    format: CopyFormat,
    options: &[WithOption],
    desc: &RelationDesc,
) -> Result<(), SqlError> {
    let mode = format.name().to_uppercase();
    let is_of_lines = |option: &&WithOption| match option.name.as_str() {
        "header" => option.as_bool() != Some(false),
        name => ["delimiter", "null", "encoding"].contains(&name),
    };
    if let Some(option) = options.iter().find(is_of_lines) {
        let name = option.name.to_uppercase();
        return Err(malformed(format!("cannot specify {name} in {mode} mode")));
    }
    if format == CopyFormat::Parquet && desc.arity() == 0 {
        return Err(refused("COPY in PARQUET mode needs a column"));
    }
    let mut names = desc.names.iter().enumerate();
    match names.find(|(i, name)| desc.names[..*i].contains(name)) {
        None => Ok(()),
        Some((_, name)) => {
            let message = format!("column \"{name}\" specified more than once");
            let hint = format!("In {mode} mode, each column needs a name of its own.");
            Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message).with_hint(hint))
        }
    }
}

fn check_names(options: &[WithOption]) -> Result<(), SqlError> {
    for (i, option) in options.iter().enumerate() {
        let name = option.name.as_str();
        match name {
            "header" | "freeze" | "detect" => {}
            name if PLACE_OPTIONS.contains(&name) => {}
            "format" | "delimiter" | "null" | "quote" | "escape" | "force_quote"
            | "force_not_null" | "force_null" | "encoding" => {
                if option.value.is_none() {
                    return Err(malformed(format!("{name} requires a parameter")));
                }
            }
            other => {
                let error = malformed(format!("option \"{other}\" not recognized"));
                let known = "format header freeze delimiter null quote escape force_quote force_not_null force_null encoding detect";
                return Err(did_you_mean(
                    error,
                    other,
                    known.split(' ').chain(PLACE_OPTIONS),
                ));
            }
        }
        if options[..i].iter().any(|before| before.name == name) {
            return Err(malformed("conflicting or redundant options"));
        }
    }
    Ok(())
}

fn header(option: &WithOption, from: bool) -> Result<CopyHeader, SqlError> {
    let word = option.value.as_ref().and_then(OptionValue::as_str);
    let matches = word.is_some_and(|word| word.eq_ignore_ascii_case("match"));
    match option.as_bool() {
        Some(true) => Ok(CopyHeader::Present),
        Some(false) => Ok(CopyHeader::Absent),
        None if matches && from => Ok(CopyHeader::Match),
        None if matches => Err(refused("cannot use \"match\" with HEADER in COPY TO")),
        None => Err(malformed("header requires a Boolean value or \"match\"")),
    }
}

fn encoding(name: &str, from: bool) -> Result<Encoding, SqlError> {
    let Some(found) = Encoding::by_name(name) else {
        return Err(invalid(
            "argument to option \"encoding\" must be a valid encoding name",
        ));
    };
    found.map_err(|name| {
        let (source, destination) = if from {
            (name, "UTF8")
        } else {
            ("UTF8", name)
        };
        SqlError::new(
            SqlState::UNDEFINED_FUNCTION,
            format!(
                "default conversion function for encoding \"{source}\" to \"{destination}\" does not exist"
            ),
        )
    })
}

/// An option that is one character of one byte.
fn byte(value: Option<&str>, default: u8, name: &str) -> Result<u8, SqlError> {
    match value.map(str::as_bytes) {
        None => Ok(default),
        Some([b]) => Ok(*b),
        Some(_) => Err(refused(format!(
            "COPY {name} must be a single one-byte character"
        ))),
    }
}

fn check_separators(format: CopyFormat, delimiter: u8, null: &str) -> Result<(), SqlError> {
    if matches!(delimiter, b'\r' | b'\n') {
        return Err(invalid(
            "COPY delimiter cannot be newline or carriage return",
        ));
    }
    if null.contains(['\r', '\n']) {
        return Err(invalid(
            "COPY null representation cannot use newline or carriage return",
        ));
    }
    if format == CopyFormat::Text && b"\\.abcdefghijklmnopqrstuvwxyz0123456789".contains(&delimiter)
    {
        let delimiter = delimiter as char;
        return Err(invalid(format!("COPY delimiter cannot be \"{delimiter}\"")));
    }
    Ok(())
}

/// Only FORCE_QUOTE can name all columns at once.
fn check_list(option: &WithOption) -> Result<(), SqlError> {
    match &option.value {
        Some(OptionValue::List(_)) => Ok(()),
        Some(OptionValue::Word(word)) if word == "*" && option.name == "force_quote" => Ok(()),
        Some(_) | None => Err(invalid(format!(
            "argument to option \"{}\" must be a list of column names",
            option.name
        ))),
    }
}

/// Positions of the columns that an option lists; `*` means all.
fn columns(option: Option<&WithOption>, copied: CopySubject<'_>) -> Result<Vec<usize>, SqlError> {
    let Some((option, value)) = option.and_then(|o| Some((o, o.value.as_ref()?))) else {
        return Ok(vec![]);
    };
    let OptionValue::List(names) = value else {
        return Ok((0..copied.desc.arity()).collect());
    };
    let mut positions = vec![];
    for name in names {
        let name = name.as_str().unwrap_or_default();
        let Some(position) = copied.desc.position(name) else {
            return Err(missing(&option.name, name, copied));
        };
        if positions.contains(&position) {
            let message = format!("column \"{name}\" specified more than once");
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        }
        positions.push(position);
    }
    Ok(positions)
}

fn missing(option: &str, name: &str, copied: CopySubject<'_>) -> SqlError {
    match copied.relation {
        None => SqlError::new(
            SqlState::UNDEFINED_COLUMN,
            format!("column \"{name}\" does not exist"),
        ),
        Some((_, all)) if all.position(name).is_some() => {
            let option = option.to_uppercase();
            let message = format!("{option} column \"{name}\" not referenced by COPY");
            SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message)
        }
        Some((relation, _)) => {
            let message = format!("column \"{name}\" of relation \"{relation}\" does not exist");
            SqlError::new(SqlState::UNDEFINED_COLUMN, message)
        }
    }
}
