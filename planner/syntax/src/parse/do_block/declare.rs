//! DECLARE.

use super::{Body, one};
use crate::ast::{Declaration, VariableType};
use crate::error::unsupported_feature;
use crate::parse::Parse;
use crate::parse::Parsed;
use repr::{SqlError, SqlState};
use sqlparser::tokenizer::Token;

impl Body<'_> {
    /// Parses the declarations between DECLARE and BEGIN.
    pub(super) fn declarations(&mut self) -> Parse<Vec<Declaration>> {
        let mut declared: Vec<Declaration> = vec![];
        while !self.is(self.at, "BEGIN") {
            // DECLARE may be repeated.
            if self.accept("DECLARE") {
                continue;
            }
            let declaration = self.declaration()?;
            if declared.iter().any(|other| other.name == declaration.name) {
                let message = format!("duplicate declaration at or near \"{}\"", declaration.name);
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
            }
            declared.push(declaration);
        }
        Ok(declared)
    }

    fn declaration(&mut self) -> Parse<Declaration> {
        let name = self.name()?;
        let is_constant = self.accept("CONSTANT");
        for word in ["ALIAS", "CURSOR", "REFCURSOR", "NO", "SCROLL"] {
            if self.is(self.at, word) {
                return Err(unsupported_feature(format!("{word} in DECLARE")));
            }
        }
        let ty = self.variable_type()?;
        if self.accept("COLLATE") {
            self.name()?;
        }
        let not_null = self.accept("NOT");
        if not_null {
            self.expect("NULL")?;
        }
        let has_value =
            self.take(&Token::Assignment) || self.take(&Token::Eq) || self.accept("DEFAULT");
        let value = if has_value {
            Some(self.value(&[])?)
        } else {
            self.semicolon()?;
            None
        };
        if not_null && value.is_none() {
            let message = format!(
                "variable \"{name}\" must have a default value, since it's declared NOT NULL"
            );
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
        }
        Ok(Declaration {
            name,
            ty,
            is_constant,
            not_null,
            value,
        })
    }

    fn variable_type(&mut self) -> Parse<VariableType> {
        if self.accept("RECORD") {
            return Ok(VariableType::Record);
        }
        let from = self.at;
        self.skip(|body, depth| {
            let mut ends = ["NOT", "DEFAULT", "COLLATE"].iter();
            let has_value = body.ends(&Token::Assignment) || body.ends(&Token::Eq);
            depth == 0 && (has_value || ends.any(|word| body.is(body.at, word)))
        });
        let text = self.text_from(from);
        if text.is_empty() {
            return Err(self.unexpected());
        }
        let copied = text.split_once('%');
        let copied = copied.map(|(name, what)| (name.trim(), what.trim().to_lowercase()));
        match copied {
            None => Ok(VariableType::Scalar {
                like: one(&format!("SELECT CAST(NULL AS {text})"))?,
                written: text.to_owned(),
            }),
            Some((table, what)) if what == "rowtype" => Ok(VariableType::Row {
                like: one(&format!("SELECT * FROM {table} LIMIT 0"))?,
                declared: type_names(table, "attnum > 0 AND NOT attisdropped")?,
            }),
            Some((column, what)) if what == "type" => {
                let Some((table, column)) = column.rsplit_once('.') else {
                    return Err(unsupported_feature(
                        "the type of another variable in DECLARE",
                    ));
                };
                let name = column.replace('\'', "''");
                Ok(VariableType::Column {
                    like: one(&format!("SELECT {column} FROM {table} LIMIT 0"))?,
                    declared: type_names(
                        table,
                        &format!("attname = (pg_catalog.parse_ident('{name}'))[1]"),
                    )?,
                })
            }
            Some(_) => Err(self.unexpected()),
        }
    }
}

/// A query for the declared types of the columns that pass a condition on `pg_attribute`.
fn type_names(table: &str, condition: &str) -> Parse<Parsed> {
    let table = table.replace('\'', "''");
    one(&format!(
        "SELECT ARRAY(SELECT pg_catalog.format_type(atttypid, atttypmod) FROM pg_catalog.pg_attribute \
         WHERE attrelid = '{table}'::regclass AND {condition} ORDER BY attnum)"
    ))
}
