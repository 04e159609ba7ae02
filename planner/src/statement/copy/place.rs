//! The file or the objects that a COPY reads or writes.

use super::options::{invalid, refused};
use crate::plans::CopyFormat;
use crate::session::SessionView;
use crate::statement::bytes_of;
use crate::statement::connector::external::connection_to;
use crate::statement::rights::{Authorizer, check_superuser};
use catalog::Subject;
use catalog::external::System;
use catalog::grants::Privileges;
use repr::{GlobalId, SqlError};
use std::ops::RangeInclusive;
use syntax::ast::{Copy, CopyDirection, CopySource, OptionValue, WithOption};
use syntax::error::unsupported_feature;

pub(super) const PLACE_OPTIONS: [&str; 4] = ["aws connection", "files", "pattern", "max file size"];

const FILE_BYTES_DEFAULT: u64 = 256 << 20;
/// An upload has at most 10,000 parts.
const FILE_BYTES: RangeInclusive<u64> = 1 << 10..=64 << 30;
/// Each key of a listing is compared with all of it.
const PATTERN_BYTES_MAX: usize = 256;

/// Where the data of a COPY is, if not with the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyPlace {
    /// A path, or `s3://bucket/key`.
    pub address: String,
    /// For S3. Without it, the address is a path of the session's node.
    pub connection: Option<GlobalId>,
    /// Names below the address.
    pub files: Vec<String>,
    pub pattern: Option<CopyPattern>,
    /// An export to S3 begins another file at this size.
    pub file_bytes_max: u64,
}

pub(super) fn copy_place(
    session: &SessionView<'_>,
    copy: &Copy,
    format: CopyFormat,
) -> Result<Option<Box<CopyPlace>>, SqlError> {
    let (address, from) = match &copy.direction {
        CopyDirection::From(address) => (address, true),
        CopyDirection::To(address) => (address, false),
        CopyDirection::FromStdin | CopyDirection::ToStdout | CopyDirection::Program => {
            return check_streamed(copy, format).map(|()| None);
        }
    };
    if matches!(copy.source, CopySource::Subscribe(_)) {
        let error = unsupported_feature("COPY of SUBSCRIBE to a file or to S3");
        return Err(error.with_hint("Use COPY TO STDOUT, or a sink."));
    }
    let is_s3 = address.starts_with("s3://");
    if let Some((scheme, _)) = address.split_once("://").filter(|_| !is_s3) {
        let error = unsupported_feature(format!("COPY with an address in {scheme}://"));
        return Err(error.with_hint("Give a path or s3://bucket/key."));
    }
    let find = |name: &str, is_allowed: bool, with: &str| match copy
        .options
        .iter()
        .find(|option| option.name == name)
    {
        Some(_) if !is_allowed => Err(only_with(name, with)),
        found => Ok(found),
    };
    let connection = find("aws connection", is_s3, "S3")?;
    let files = find("files", from, "COPY FROM")?;
    let pattern = find("pattern", from, "COPY FROM")?;
    let size = find("max file size", is_s3 && !from, "COPY TO S3")?;
    if files.is_some() && pattern.is_some() {
        return Err(invalid("COPY takes either FILES or PATTERN"));
    }
    let connection = match connection.and_then(|option| option.value.as_ref()) {
        Some(OptionValue::Name(name)) => Some(connection_to(session, System::Aws, name)?.id),
        _ if is_s3 => {
            return Err(invalid("COPY with S3 needs the option AWS CONNECTION")
                .with_hint("Make one with CREATE CONNECTION name TO AWS (...)."));
        }
        _ => {
            let action = if from {
                "COPY from a file"
            } else {
                "COPY to a file"
            };
            let hint = "Anyone can COPY to stdout or from stdin, and use psql's \\copy.";
            check_superuser(session, action).map_err(|e| e.with_hint(hint))?;
            None
        }
    };
    Ok(Some(Box::new(CopyPlace {
        address: address.clone(),
        connection,
        files: files.map_or(Ok(vec![]), file_names)?,
        pattern: pattern.map(|o| CopyPattern::new(text(o))).transpose()?,
        file_bytes_max: size.map_or(Ok(FILE_BYTES_DEFAULT), file_bytes)?,
    })))
}

impl Authorizer<'_> {
    /// Files are for superusers, which was checked when the statement was planned.
    pub(crate) fn check_place(&self, place: Option<&CopyPlace>) -> Result<(), SqlError> {
        match place.and_then(|place| place.connection) {
            Some(connection) => self.check(Subject::External(connection), Privileges::USAGE),
            None => Ok(()),
        }
    }
}

fn check_streamed(copy: &Copy, format: CopyFormat) -> Result<(), SqlError> {
    let mut names = copy.options.iter().map(|option| option.name.as_str());
    match names.find(|name| PLACE_OPTIONS.contains(name)) {
        Some(name) => Err(only_with(name, "a file or S3")),
        None if format == CopyFormat::Parquet => Err(only_with("format parquet", "a file or S3")),
        None => Ok(()),
    }
}

fn only_with(option: &str, with: &str) -> SqlError {
    refused(format!(
        "COPY {} available only with {with}",
        option.to_uppercase()
    ))
}

fn text(option: &WithOption) -> &str {
    let value = option.value.as_ref().and_then(OptionValue::as_str);
    value.unwrap_or_default()
}

fn file_names(option: &WithOption) -> Result<Vec<String>, SqlError> {
    let wrong = || invalid("FILES must be a list of names in quotes, such as ('a.csv', 'b.csv')");
    let Some(OptionValue::List(values)) = &option.value else {
        return Err(wrong());
    };
    let mut names: Vec<String> = vec![];
    for value in values {
        match value {
            OptionValue::String(name) if names.contains(name) => {
                return Err(invalid(format!("FILES names \"{name}\" more than once")));
            }
            OptionValue::String(name) if !name.is_empty() => names.push(name.clone()),
            _ => return Err(wrong()),
        }
    }
    Ok(names)
}

fn file_bytes(option: &WithOption) -> Result<u64, SqlError> {
    let bytes = bytes_of(text(option)).filter(|bytes| FILE_BYTES.contains(bytes));
    bytes.ok_or_else(|| invalid("MAX FILE SIZE must be a size from '1kB' to '64GB'"))
}

/// A pattern of names: `*` is any text, also with slashes, `?` any character, `[a-f]` and `[!a-f]`
/// one of a set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyPattern(Vec<Part>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Text,
    /// `**/`: nothing, or a text that ends with a slash.
    Folders,
    One {
        of: Vec<RangeInclusive<char>>,
        is_negated: bool,
    },
}

impl CopyPattern {
    fn new(text: &str) -> Result<CopyPattern, SqlError> {
        let wrong = || {
            invalid(format!("invalid PATTERN \"{text}\"")).with_hint(format!(
                "A pattern has 1 to {PATTERN_BYTES_MAX} bytes, and may use *, ? and [a-z]."
            ))
        };
        if !(1..=PATTERN_BYTES_MAX).contains(&text.len()) {
            return Err(wrong());
        }
        let chars: Vec<char> = text.chars().collect();
        let (mut parts, mut rest) = (vec![], &chars[..]);
        let one = |of, is_negated| Part::One { of, is_negated };
        loop {
            let (part, after) = match rest {
                [] => return Ok(CopyPattern(parts)),
                ['*', '*', '/', after @ ..] => (Part::Folders, after),
                ['*', after @ ..] => (Part::Text, after),
                ['?', after @ ..] => (one(vec![], true), after),
                ['[', after @ ..] => {
                    let set = after.strip_prefix(&['!']).unwrap_or(after);
                    // A bracket at the start of the set is a member.
                    let end = set.iter().skip(1).position(|c| *c == ']');
                    let end = end.ok_or_else(wrong)? + 1;
                    (
                        one(ranges(&set[..end]), set.len() < after.len()),
                        &set[end + 1..],
                    )
                }
                [c, after @ ..] => (one(ranges(&[*c]), false), after),
            };
            parts.push(part);
            rest = after;
        }
    }

    pub fn matches(&self, name: &str) -> bool {
        let name: Vec<char> = name.chars().collect();
        // For each length: whether the parts so far match that much of the name.
        let mut reached = vec![false; name.len() + 1];
        reached[0] = true;
        for part in &self.0 {
            let (mut any_before, mut just_before) = (false, false);
            for (length, is_reached) in reached.iter_mut().enumerate() {
                let (was, last) = (*is_reached, name[..length].last());
                *is_reached = match part {
                    Part::Text => was || any_before,
                    Part::Folders => was || any_before && last == Some(&'/'),
                    Part::One { of, is_negated } => {
                        let fits = |c| of.iter().any(|range| range.contains(c)) != *is_negated;
                        just_before && last.is_some_and(fits)
                    }
                };
                (any_before, just_before) = (any_before || was, was);
            }
        }
        reached[name.len()]
    }
}

fn ranges(mut set: &[char]) -> Vec<RangeInclusive<char>> {
    let mut ranges = vec![];
    loop {
        let (range, rest) = match set {
            [] => return ranges,
            [first, '-', last, rest @ ..] => (*first..=*last, rest),
            [only, rest @ ..] => (*only..=*only, rest),
        };
        ranges.push(range);
        set = rest;
    }
}
