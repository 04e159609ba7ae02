//! Qualified names, and identifiers as text.

use crate::ast;
use crate::ast::sql::{Ident, ObjectName, ObjectNamePart};
use crate::parse::fold;
use repr::{SqlError, SqlState};

pub fn invalid_name() -> SqlError {
    SqlError::new(SqlState::INVALID_NAME, "invalid name syntax")
}

/// The identifiers of a dotted name, folded unless quoted.
pub fn split_name(text: &str) -> Result<Vec<String>, SqlError> {
    let mut parts = vec![];
    let mut rest = text.trim();
    loop {
        let part;
        (part, rest) = match rest.strip_prefix('"') {
            Some(quoted) => quoted_identifier(quoted)?,
            None => {
                let end = rest
                    .find(|c: char| c == '.' || c == '"' || c.is_whitespace())
                    .unwrap_or(rest.len());
                (rest[..end].to_lowercase(), &rest[end..])
            }
        };
        if part.is_empty() {
            return Err(invalid_name());
        }
        parts.push(part);
        match rest.trim_start() {
            "" => return Ok(parts),
            more => {
                rest = more
                    .strip_prefix('.')
                    .ok_or_else(invalid_name)?
                    .trim_start()
            }
        }
    }
}

/// The identifier up to its closing quote, and what follows.
fn quoted_identifier(text: &str) -> Result<(String, &str), SqlError> {
    let mut name = String::new();
    let mut rest = text;
    loop {
        let (before, after) = rest.split_once('"').ok_or_else(invalid_name)?;
        name.push_str(before);
        match after.strip_prefix('"') {
            Some(more) => {
                name.push('"');
                rest = more;
            }
            None => return Ok((name, after)),
        }
    }
}

/// The parts of a name, case folded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name {
    pub database: Option<String>,
    pub schema: Option<String>,
    pub name: String,
    /// The first character, and the one after the last; 0 if unknown.
    pub position: usize,
    pub end: usize,
}

impl Name {
    pub fn new(name: &ObjectName) -> Result<Name, SqlError> {
        let mut parts = vec![];
        for part in &name.0 {
            match part {
                ObjectNamePart::Identifier(ident) => parts.push(ident),
                ObjectNamePart::Function(_) => return Err(improper(&name.to_string())),
            }
        }
        Name::from_idents(&parts)
    }

    pub fn from_idents(parts: &[&Ident]) -> Result<Name, SqlError> {
        let position = parts.first().map_or(0, |i| ast::position(i.span));
        let folded: Vec<String> = parts.iter().map(|i| fold(i)).collect();
        Ok(Name {
            position,
            end: parts.last().map_or(0, |i| i.span.end.column as usize),
            ..Name::from_folded(&folded).map_err(|error| error.at(position))?
        })
    }

    /// A name without a place in the text.
    pub fn from_folded(folded: &[String]) -> Result<Name, SqlError> {
        let (database, schema, name) = match folded {
            [name] => (None, None, name),
            [schema, name] => (None, Some(schema), name),
            [database, schema, name] => (Some(database), Some(schema), name),
            _ => return Err(improper(&folded.join("."))),
        };
        Ok(Name {
            database: database.cloned(),
            schema: schema.cloned(),
            name: name.clone(),
            position: 0,
            end: 0,
        })
    }
}

impl std::fmt::Display for Name {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if let Some(schema) = &self.schema {
            write!(f, "{schema}.")?;
        }
        f.write_str(&self.name)
    }
}

fn improper(name: &str) -> SqlError {
    SqlError::new(
        SqlState::SYNTAX_ERROR,
        format!("improper relation name (too many dotted names): {name}"),
    )
}

/// An identifier as it must be written in SQL: the same text that `quote_ident` gives.
pub fn quote(name: &str) -> String {
    plan::scalar::func::quote_ident(name)
}
