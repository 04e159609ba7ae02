//! Conversions from and to text, by the text forms of each type.

use crate::effort::{effort, unlimited_effort};
use crate::scalar::eval::EvalCtx;
use crate::scalar::func::number::numeric::compact::without_large;
use crate::scalar::func::number::numeric::steps;
use crate::scalar::func::{EvalResult, FuncDef};
use repr::format::{Rules, byte_of_char, char_of_byte, parse_datum_by};
use repr::{ArrayDim, Datum, Level, RowArena, SqlError, SqlType};

pub(crate) static TABLE: &[FuncDef] = &[
    // Any type to text; the text of a boolean is "true", not "t" as in its text format, which only
    // `name` takes.
    FuncDef::strict("cast_to_text", cast_to_text).by_session(),
    // Text to the call's type, modifier included; too long strings are refused.
    FuncDef::fallible("text_to_value", |ctx, ty, a, arena| {
        from_text(Rules::Current, ctx, ty, a, arena)
    })
    .by_session()
    .corrects("cast_from_text", Level(1)),
    // By the rules of level 0, and without numerics of more than 38 digits.
    FuncDef::fallible("cast_from_text", |ctx, ty, a, arena| {
        without_large(from_text(Rules::Level0, ctx, ty, a, arena)?)
    })
    .by_session(),
    // The blanks that pad a character(n) are not part of it as text.
    FuncDef::strict("cast_bpchar_to_text", |_, _, a, _| {
        Ok(Datum::String(a[0].unwrap_str().trim_end_matches(' ')))
    }),
    FuncDef::strict("cast_bpchar_array_to_text", |_, _, a, arena| {
        let array = a[0].unwrap_array();
        let dims: Vec<ArrayDim> = array.dims().collect();
        let unpadded: Vec<Datum<'_>> = array
            .iter()
            .map(|d| match d {
                Datum::String(s) => Datum::String(s.trim_end_matches(' ')),
                other => other,
            })
            .collect();
        Ok(arena.make_datum(|packer| packer.push_array(&dims, unpadded.iter())))
    }),
    // text to "char": its first byte, or that of an octal number after a backslash.
    FuncDef::strict("text_to_byte_char", |_, _, a, arena| {
        let byte = byte_of_char(a[0].unwrap_str());
        Ok(Datum::String(char_of_byte(byte, arena)))
    })
    .corrects("cast_text_to_pgchar", Level(1)),
    FuncDef::strict("cast_char_to_int4", |_, _, a, _| {
        let byte = byte_of_char(a[0].unwrap_str());
        Ok(Datum::Int32(i32::from(byte as i8)))
    })
    .since(Level(1)),
    FuncDef::fallible("cast_int4_to_char", |_, _, a, arena| {
        match i8::try_from(a[0].unwrap_int32()) {
            Ok(code) => Ok(Datum::String(char_of_byte(code as u8, arena))),
            Err(_) => Err(SqlError::out_of_range("\"char\"")),
        }
    })
    .since(Level(1)),
    // name_get(name, n): its byte n, from 0 on; the 64 bytes of a name end in zeros.
    FuncDef::strict("name_get", |_, _, a, arena| {
        let bytes = a[0].unwrap_str().as_bytes();
        Ok(match usize::try_from(a[1].unwrap_int32()) {
            Ok(n) if n < bytes.len() => Datum::String(char_of_byte(bytes[n], arena)),
            Ok(0..64) => Datum::String(""),
            Ok(_) | Err(_) => Datum::Null,
        })
    })
    .nullable()
    .since(Level(1)),
    FuncDef::strict("cast_text_to_pgchar", |_, _, a, _| {
        let text = a[0].unwrap_str();
        Ok(Datum::String(
            &text[..text.chars().next().map_or(0, char::len_utf8)],
        ))
    }),
    FuncDef::strict("cast_text_to_citext", |_, _, a, _| {
        Ok(Datum::Citext(a[0].unwrap_str()))
    })
    .since(Level(2)),
    FuncDef::strict("cast_citext_to_text", |_, _, a, _| {
        Ok(Datum::String(a[0].unwrap_citext()))
    })
    .since(Level(2)),
    FuncDef::strict("cast_uuid_to_bytea", |_, _, a, arena| {
        Ok(Datum::Bytes(arena.push_bytes(&a[0].unwrap_uuid().0)))
    }),
];

fn cast_to_text<'a>(
    ctx: &EvalCtx,
    ty: &SqlType,
    a: &[Datum<'a>],
    arena: &'a RowArena,
) -> EvalResult<'a> {
    Ok(match a[0] {
        Datum::String(_) => a[0],
        Datum::Bool(v) if *ty == SqlType::Name => Datum::String(if v { "t" } else { "f" }),
        Datum::Bool(v) => Datum::String(if v { "true" } else { "false" }),
        other => {
            unlimited_effort(steps::to_text(other))?;
            let mut text = String::new();
            ctx.write_text(other, &mut text);
            Datum::String(arena.push_string(text))
        }
    })
}

fn from_text<'a>(
    rules: Rules,
    ctx: &EvalCtx,
    ty: &SqlType,
    a: &[Datum<'a>],
    arena: &'a RowArena,
) -> EvalResult<'a> {
    let text = a[0].unwrap_str();
    if let SqlType::Numeric(_) = ty {
        effort(steps::from_text(text.len()))?;
    }
    parse_datum_by(rules, ty, text, &ctx.format, arena)
}
