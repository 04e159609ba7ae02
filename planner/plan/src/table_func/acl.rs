//! Access privileges, written as PostgreSQL does: `grantee=privileges/grantor`.

use super::TableRows;
use crate::scalar::catalog_fns::{RegKind, catalog};
use crate::scalar::eval::EvalCtx;
use crate::scalar::func::quote_ident;
use repr::{Datum, Diff, Row, SqlError, SqlState};

/// The letters of privileges (PostgreSQL 15, 5.7).
const PRIVILEGES: [(char, &str); 14] = [
    ('a', "INSERT"),
    ('r', "SELECT"),
    ('w', "UPDATE"),
    ('d', "DELETE"),
    ('D', "TRUNCATE"),
    ('x', "REFERENCES"),
    ('t', "TRIGGER"),
    ('X', "EXECUTE"),
    ('U', "USAGE"),
    ('C', "CREATE"),
    ('T', "TEMPORARY"),
    ('c', "CONNECT"),
    ('s', "SET"),
    ('A', "ALTER SYSTEM"),
];

/// A row for each privilege of each element: grantor, grantee (0: everybody), privilege, whether it
/// may be granted on.
pub(super) fn exploded(ctx: &EvalCtx, items: Datum<'_>) -> Result<TableRows, SqlError> {
    let mut rows: Vec<(Row, Diff)> = vec![];
    for item in items.unwrap_array().iter() {
        let Datum::String(text) = item else {
            return Err(SqlError::new(
                SqlState::NULL_VALUE_NOT_ALLOWED,
                "ACL arrays must not contain null values",
            ));
        };
        let refused = || {
            SqlError::new(
                SqlState::INVALID_TEXT_REPRESENTATION,
                format!("invalid ACL item: \"{text}\""),
            )
        };
        let (grantee, rest) = name(text).ok_or_else(refused)?;
        let (letters, grantor) = rest
            .strip_prefix('=')
            .and_then(|rest| rest.split_once('/'))
            .ok_or_else(refused)?;
        let (grantor, end) = name(grantor).ok_or_else(refused)?;
        if !end.is_empty() {
            return Err(refused());
        }
        let grantee = match grantee.as_str() {
            "" => 0,
            role => role_oid(ctx, role)?,
        };
        let grantor = role_oid(ctx, &grantor)?;
        let mut letters = letters.chars().peekable();
        while let Some(letter) = letters.next() {
            let known = PRIVILEGES.iter().find(|(l, _)| *l == letter);
            let (_, privilege) = known.ok_or_else(refused)?;
            let is_grantable = letters.next_if_eq(&'*').is_some();
            let row = Row::pack_slice(&[
                Datum::Oid(grantor),
                Datum::Oid(grantee),
                Datum::String(privilege),
                Datum::Bool(is_grantable),
            ]);
            rows.push((row, 1));
        }
    }
    Ok(Box::new(rows.into_iter()))
}

/// The role's name at the start, which is quoted if it has other characters than letters, and what
/// follows.
fn name(text: &str) -> Option<(String, &str)> {
    let Some(mut rest) = text.strip_prefix('"') else {
        let end = text.find(['=', '/']).unwrap_or(text.len());
        return Some((text[..end].to_owned(), &text[end..]));
    };
    let mut name = String::new();
    loop {
        let (before, after) = rest.split_once('"')?;
        name.push_str(before);
        match after.strip_prefix('"') {
            Some(more) => {
                name.push('"');
                rest = more;
            }
            None => return Some((name, after)),
        }
    }
}

fn role_oid(ctx: &EvalCtx, name: &str) -> Result<u32, SqlError> {
    catalog(ctx)?.lookup(RegKind::Role, &quote_ident(name))
}
