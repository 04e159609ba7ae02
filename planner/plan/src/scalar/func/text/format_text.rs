//! `format(text, ...)`.

use super::check_length;
use super::quote::{quote_ident, quote_literal};
use crate::scalar::eval::EvalCtx;
use crate::scalar::func::{EvalResult, FuncDef};
use repr::{Datum, Level, RowArena, SqlError, SqlState, SqlType};
use std::iter::Peekable;
use std::str::Chars;

pub(crate) static TABLE: &[FuncDef] = &[
    // The planner gives the arguments after the first in their text form; older plans may have them
    // as they are.
    FuncDef::null_aware("text_format", text_format)
        .nullable()
        .erring()
        .by_session(),
    // format(text, VARIADIC text[])
    FuncDef::null_aware("text_format_array", |ctx, ty, a, arena| {
        let mut args = vec![a[0]];
        if let Datum::Array(array) = a[1] {
            args.extend(array.iter());
        }
        text_format(ctx, ty, &args, arena)
    })
    .nullable()
    .erring()
    .since(Level(1)),
];

fn text_format<'a>(
    ctx: &EvalCtx,
    _: &SqlType,
    a: &[Datum<'a>],
    arena: &'a RowArena,
) -> EvalResult<'a> {
    if a[0].is_null() {
        return Ok(Datum::Null);
    }
    let mut formatter = Formatter {
        ctx,
        args: &a[1..],
        next: 0,
        out: String::new(),
    };
    let mut chars = a[0].unwrap_str().chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '%' if chars.next_if_eq(&'%').is_some() => formatter.out.push('%'),
            '%' => formatter.specifier(&mut chars)?,
            other => formatter.out.push(other),
        }
        check_length(formatter.out.len())?;
    }
    Ok(Datum::String(arena.push_string(formatter.out)))
}

struct Formatter<'s, 'a> {
    ctx: &'s EvalCtx,
    args: &'s [Datum<'a>],
    /// The argument that the next specifier without a position takes.
    next: usize,
    out: String,
}

fn unterminated() -> SqlError {
    let mut error = SqlError::new(
        SqlState::INVALID_PARAMETER_VALUE,
        "unterminated format() type specifier",
    );
    error.hint = Some("For a single \"%\" use \"%%\".".to_owned());
    error
}

impl<'a> Formatter<'_, 'a> {
    /// `%[position$][-][width]type`; the percent sign has been read.
    fn specifier(&mut self, chars: &mut Peekable<Chars<'_>>) -> Result<(), SqlError> {
        let mut width = number(chars)?;
        let position = match width {
            Some(n) if chars.next_if_eq(&'$').is_some() => {
                width = None;
                Some(n)
            }
            _ => None,
        };
        let mut left_aligned = false;
        if width.is_none() {
            while chars.next_if_eq(&'-').is_some() {
                left_aligned = true;
            }
            width = if chars.next_if_eq(&'*').is_some() {
                let wanted = self.width_argument(chars)?;
                left_aligned |= wanted < 0;
                Some(wanted.unsigned_abs() as usize)
            } else {
                number(chars)?
            };
        }
        let kind = chars.next().ok_or_else(unterminated)?;
        if !matches!(kind, 's' | 'I' | 'L') {
            let mut error = SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("unrecognized format() type specifier \"{kind}\""),
            );
            error.hint = Some("For a single \"%\" use \"%%\".".to_owned());
            return Err(error);
        }
        let value = self.argument(position)?;
        let text = converted(self.ctx, kind, value)?;
        let width = width.unwrap_or(0);
        check_length(self.out.len() + text.len().max(width))?;
        self.pad(&text, width, left_aligned);
        Ok(())
    }

    fn argument(&mut self, position: Option<usize>) -> Result<Datum<'a>, SqlError> {
        let index = match position {
            Some(0) => {
                return Err(SqlError::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    "format specifies argument 0, but arguments are numbered from 1",
                ));
            }
            Some(n) => n - 1,
            None => self.next,
        };
        self.next = index + 1;
        self.args.get(index).copied().ok_or_else(|| {
            SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                "too few arguments for format()",
            )
        })
    }

    /// The width that `*` or `*n$` takes from an argument.
    fn width_argument(&mut self, chars: &mut Peekable<Chars<'_>>) -> Result<i32, SqlError> {
        let position = number(chars)?;
        if position.is_some() && chars.next_if_eq(&'$').is_none() {
            return Err(SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                "width argument position must be ended by \"$\"",
            ));
        }
        match self.argument(position)? {
            Datum::Null => Ok(0),
            Datum::Int32(n) => Ok(n),
            Datum::String(s) => s.trim().parse().map_err(|_| {
                SqlError::new(
                    SqlState::INVALID_TEXT_REPRESENTATION,
                    format!("invalid input syntax for type integer: \"{s}\""),
                )
            }),
            _ => Err(SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                "width argument must be an integer",
            )),
        }
    }

    fn pad(&mut self, text: &str, width: usize, left_aligned: bool) {
        let missing = width.saturating_sub(text.chars().count());
        if left_aligned {
            self.out.push_str(text);
        }
        self.out.extend(std::iter::repeat_n(' ', missing));
        if !left_aligned {
            self.out.push_str(text);
        }
    }
}

fn converted(ctx: &EvalCtx, kind: char, value: Datum<'_>) -> Result<String, SqlError> {
    let text = match value {
        Datum::Null => {
            return match kind {
                'L' => Ok("NULL".to_owned()),
                'I' => Err(SqlError::new(
                    SqlState::NULL_VALUE_NOT_ALLOWED,
                    "null values cannot be formatted as an SQL identifier",
                )),
                _ => Ok(String::new()),
            };
        }
        other => {
            let mut text = String::new();
            ctx.write_text(other, &mut text);
            text
        }
    };
    Ok(match kind {
        'L' => quote_literal(&text),
        'I' => quote_ident(&text),
        _ => text,
    })
}

/// The most that a width or position can be: more could not be held in memory.
const NUMBER_MAX: usize = crate::scalar::eval::TEXT_BYTES_MAX;

fn number(chars: &mut Peekable<Chars<'_>>) -> Result<Option<usize>, SqlError> {
    let mut value = None;
    while let Some(digit) = chars.next_if(char::is_ascii_digit) {
        let next = value.unwrap_or(0) * 10 + (digit as usize - '0' as usize);
        if next > NUMBER_MAX {
            return Err(SqlError::new(
                SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
                "number is out of range",
            ));
        }
        value = Some(next);
    }
    Ok(value)
}
