//! PostgreSQL's system information functions that need no catalog.

use super::{EvalResult, FuncDef};
use crate::scalar::catalog_fns::{RegKind, catalog};
use crate::scalar::eval::EvalCtx;
use repr::{Datum, Decimal, Level, RowArena, SqlError, SqlState, SqlType};

pub(super) static TABLE: &[FuncDef] = &[
    FuncDef::null_aware("format_type", format_type).nullable(),
    // The same with the types that users have made, and those of the rows of relations.
    FuncDef::null_aware("format_type_named", |ctx, ty, a, arena| {
        let name = format_type(ctx, ty, a, arena)?;
        match (a[0], name) {
            (Datum::Oid(oid), Datum::String(UNKNOWN_TYPE)) => {
                let own = catalog(ctx)?.display(RegKind::Type, oid);
                Ok(own.map_or(name, |own| Datum::String(arena.push_string(own))))
            }
            (_, _) => Ok(name),
        }
    })
    .nullable()
    .erring()
    .reading_catalog()
    .since(Level(1)),
    FuncDef::strict("PG_encoding_to_char", |_, _, a, _| {
        Ok(Datum::String(if a[0].unwrap_int32() == UTF8 {
            "UTF8"
        } else {
            ""
        }))
    }),
    FuncDef::strict("PG_char_to_encoding", |_, _, a, _| {
        let letters: String = a[0]
            .unwrap_str()
            .chars()
            .filter(char::is_ascii_alphanumeric)
            .collect();
        let known = letters.eq_ignore_ascii_case("utf8") || letters.eq_ignore_ascii_case("unicode");
        Ok(Datum::Int32(if known { UTF8 } else { -1 }))
    }),
    FuncDef::strict("pg_size_pretty", |_, _, a, arena| {
        Ok(Datum::String(
            arena.push_string(size_pretty(a[0].unwrap_int64())),
        ))
    }),
    FuncDef::fallible("pg_size_bytes", |_, _, a, _| {
        Ok(Datum::Int64(size_bytes(a[0].unwrap_str())?))
    })
    .since(Level(1)),
];

/// The name shown for a type that does not exist.
const UNKNOWN_TYPE: &str = "???";

/// PostgreSQL's number of the encoding UTF8.
const UTF8: i32 = 6;

/// `format_type(oid, typmod)` for built-in types; a NULL modifier leaves even the default one out.
fn format_type<'a>(
    _: &EvalCtx,
    _: &SqlType,
    a: &[Datum<'a>],
    arena: &'a RowArena,
) -> EvalResult<'a> {
    let Datum::Oid(oid) = a[0] else {
        return Ok(Datum::Null);
    };
    if oid == 0 {
        return Ok(Datum::String("-"));
    }
    let typmod = match a[1] {
        Datum::Null => None,
        typmod => Some(typmod.unwrap_int32()),
    };
    let Some(ty) = SqlType::from_oid(oid, typmod.unwrap_or(-1)) else {
        return Ok(Datum::String(UNKNOWN_TYPE));
    };
    let name = if typmod.is_some() {
        ty.pg_name()
    } else {
        ty.base_name()
    };
    Ok(Datum::String(arena.push_string(name)))
}

fn size_pretty(bytes: i64) -> String {
    const UNITS: &[&str] = &["kB", "MB", "GB", "TB", "PB"];
    // Each unit is used below 10 * 1024 of it (twice that, as one bit more is kept for rounding).
    if bytes.unsigned_abs() < 10 * 1024 {
        return format!("{bytes} bytes");
    }
    let mut halves = bytes >> 9;
    for (i, unit) in UNITS.iter().enumerate() {
        if halves.unsigned_abs() < 20 * 1024 - 1 || i == UNITS.len() - 1 {
            return format!("{} {unit}", half_rounded(halves));
        }
        halves >>= 10;
    }
    unreachable!("the last unit takes any size")
}

/// `10 MB` in bytes.
fn size_bytes(text: &str) -> Result<i64, SqlError> {
    const UNITS: &[&str] = &["bytes", "kB", "MB", "GB", "TB", "PB"];
    let invalid = || {
        SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("invalid size: \"{text}\""),
        )
    };
    let size = text.trim_ascii();
    let digits = |from: usize| {
        let rest = &size[from..];
        from + rest.len() - rest.trim_start_matches(|c: char| c.is_ascii_digit()).len()
    };
    let sign = usize::from(size.starts_with(['+', '-']));
    let mut end = digits(sign);
    let mut has_digits = end > sign;
    if size[end..].starts_with('.') {
        let fraction = digits(end + 1);
        has_digits |= fraction > end + 1;
        end = fraction;
    }
    if !has_digits {
        return Err(invalid());
    }
    // The `e` of an exponent has a number behind it.
    if size[end..].starts_with(['e', 'E']) {
        let signed = end + 1 + usize::from(size[end + 1..].starts_with(['+', '-']));
        let exponent = digits(signed);
        end = if exponent > signed { exponent } else { end };
    }
    let (number, unit) = (&size[..end], size[end..].trim_ascii());
    let power = match unit {
        "" => 0,
        unit => {
            let known = UNITS
                .iter()
                .position(|known| known.eq_ignore_ascii_case(unit));
            known.ok_or_else(|| {
                invalid()
                    .with_detail(format!("Invalid size unit: \"{unit}\"."))
                    .with_hint(
                        "Valid units are \"bytes\", \"kB\", \"MB\", \"GB\", \"TB\", and \"PB\".",
                    )
            })?
        }
    };
    let number = Decimal::parse(number).map_err(|_| invalid())?;
    let factor = Decimal::new((1i64 << (10 * power)).into(), 0)?;
    Ok(number.checked_mul(&factor)?.to_whole().to_i64()?)
}

fn half_rounded(x: i64) -> i64 {
    (x + if x < 0 { -1 } else { 1 }) / 2
}
