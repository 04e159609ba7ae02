//! SIMILAR TO: SQL's patterns, written as regular expressions.

use super::regex::Rules;
use crate::scalar::eval::EvalCtx;
use crate::scalar::func::{EvalResult, FuncDef};
use repr::{Datum, Level, RowArena, SqlError, SqlState, SqlType};

pub(crate) static TABLE: &[FuncDef] = &[
    // similar_to_escape(pattern [, escape]): the regular expression that matches the same texts.
    FuncDef::fallible("similar_to_escape", similar_to_escape).since(Level(1)),
    // substring(text similar pattern escape escape): the part between the quotes.
    FuncDef::fallible("textsimilarsubstr", |ctx, ty, a, arena| {
        let pattern = similar_to_escape(ctx, ty, &a[1..], arena)?;
        super::regex::substring(&[a[0], pattern], Rules::Preferred)
    })
    .nullable()
    .since(Level(1)),
];

fn similar_to_escape<'a>(
    _: &EvalCtx,
    _: &SqlType,
    a: &[Datum<'a>],
    arena: &'a RowArena,
) -> EvalResult<'a> {
    let mut escape = a.get(1).map_or("\\", |escape| escape.unwrap_str()).chars();
    let escape_char = escape.next();
    if escape.next().is_some() {
        return Err(
            SqlError::new(SqlState::INVALID_ESCAPE_SEQUENCE, "invalid escape string")
                .with_hint("Escape string must be empty or one character."),
        );
    }
    Ok(Datum::String(
        arena.push_string(translate(a[0].unwrap_str(), escape_char)?),
    ))
}

fn translate(pattern: &str, escape: Option<char>) -> Result<String, SqlError> {
    let mut out = "^(?:".to_owned();
    // How many of the quotes that mark the wanted part of a text were there.
    let mut quotes = 0;
    let mut in_brackets = false;
    let mut chars = pattern.chars();
    while let Some(c) = chars.next() {
        match c {
            _ if Some(c) == escape => match chars.next() {
                Some('"') if !in_brackets => {
                    // The first part matches as little as it can, the wanted one as much.
                    out.push_str(match quotes {
                        0 => "){1,1}?(",
                        1 => "){1,1}(?:",
                        _ => {
                            let message = "SQL regular expression may not contain more than two escape-double-quote separators";
                            return Err(SqlError::new(SqlState::INVALID_USE_OF_ESCAPE_CHARACTER, message));
                        }
                    });
                    quotes += 1;
                }
                Some(literal) => out.extend(['\\', literal]),
                None => {}
            },
            ']' if in_brackets => {
                out.push(c);
                in_brackets = false;
            }
            '\\' => out.push_str("\\\\"),
            _ if in_brackets => out.push(c),
            '[' => {
                out.push(c);
                in_brackets = true;
            }
            '%' => out.push_str(".*"),
            '_' => out.push('.'),
            '(' => out.push_str("(?:"),
            '.' | '^' | '$' => out.extend(['\\', c]),
            _ => out.push(c),
        }
    }
    out.push_str(")$");
    Ok(out)
}
