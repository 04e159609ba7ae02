//! Records as text: `(1,"a b",)`.

use super::{FormatCtx, Rules, parse_datum_by, to_text};
use crate::arena::RowArena;
use crate::array::RecordRef;
use crate::datum::Datum;
use crate::types::SqlType;
use crate::{SqlError, SqlState};
use std::fmt;

pub(super) fn is_blank(c: char) -> bool {
    c.is_ascii_whitespace() || c == '\x0b'
}

/// Reads the value of a composite type with fields of these types.
pub(super) fn parse<'a>(
    rules: Rules,
    types: &[SqlType],
    text: &'a str,
    ctx: &FormatCtx,
    arena: &'a RowArena,
) -> Result<Datum<'a>, SqlError> {
    let malformed = |detail: &str| {
        let message = format!("malformed record literal: \"{text}\"");
        SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message).with_detail(detail)
    };
    let start = text.trim_start_matches(is_blank).strip_prefix('(');
    let mut rest = start.ok_or_else(|| malformed("Missing left parenthesis."))?;
    let mut fields = Vec::with_capacity(types.len());
    for (index, ty) in types.iter().enumerate() {
        if index > 0 {
            let next = rest.strip_prefix(',');
            rest = next.ok_or_else(|| malformed("Too few columns."))?;
        }
        // Nothing at all is NULL; an empty string has quotes.
        if rest.starts_with([',', ')']) {
            fields.push(Datum::Null);
            continue;
        }
        let (field, after) =
            take_field(rest, &[',', ')']).ok_or_else(|| malformed("Unexpected end of input."))?;
        rest = after;
        let field = arena.push_string(field);
        fields.push(parse_datum_by(rules, ty, field, ctx, arena)?);
    }
    let after = rest.strip_prefix(')');
    let after = after.ok_or_else(|| malformed("Too many columns."))?;
    if !after.trim_start_matches(is_blank).is_empty() {
        return Err(malformed("Junk after right parenthesis."));
    }
    Ok(arena.make_datum(|packer| packer.push_record(fields)))
}

/// The text of a field without its quotes, and what follows it; `None` if the field does not end.
/// Quotes may begin and end anywhere in it.
pub(super) fn take_field<'t>(text: &'t str, ends: &[char]) -> Option<(String, &'t str)> {
    let (mut field, mut is_quoted) = (String::new(), false);
    let mut chars = text.char_indices().peekable();
    while let Some((at, c)) = chars.next() {
        match c {
            _ if !is_quoted && ends.contains(&c) => return Some((field, &text[at..])),
            '\\' => field.push(chars.next()?.1),
            '"' if is_quoted && chars.next_if(|(_, next)| *next == '"').is_some() => {
                field.push('"');
            }
            '"' => is_quoted = !is_quoted,
            c => field.push(c),
        }
    }
    None
}

pub(super) fn write(
    ty: &SqlType,
    record: RecordRef<'_>,
    ctx: &FormatCtx,
    out: &mut dyn fmt::Write,
) -> fmt::Result {
    let types = ty.fields().unwrap_or_default();
    out.write_str("(")?;
    for (index, field) in record.iter().enumerate() {
        if index > 0 {
            out.write_str(",")?;
        }
        if field.is_null() {
            continue;
        }
        let ty = types.get(index).unwrap_or(&SqlType::Unknown);
        write_field(&to_text(ty, field, ctx), out)?;
    }
    out.write_str(")")
}

pub(super) fn write_field(text: &str, out: &mut dyn fmt::Write) -> fmt::Result {
    let special = |c: char| is_blank(c) || matches!(c, '"' | '\\' | '(' | ')' | ',');
    if !text.is_empty() && !text.contains(special) {
        return out.write_str(text);
    }
    out.write_str("\"")?;
    for c in text.chars() {
        if matches!(c, '"' | '\\') {
            out.write_char(c)?;
        }
        out.write_char(c)?;
    }
    out.write_str("\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_read_as_in_postgresql() {
        let (types, ctx) = ([SqlType::Text, SqlType::Int32], FormatCtx::default());
        let ty = SqlType::Record(types.to_vec());
        let read = |text: &str| {
            let arena = RowArena::new();
            match parse(Rules::Current, &types, text, &ctx, &arena) {
                Ok(record) => to_text(&ty, record, &ctx),
                Err(error) => error.to_string(),
            }
        };
        for (text, expected) in [
            ("(a,1)", "(a,1)"),
            (" ( a b , 1 ) ", "(\" a b \",1)"),
            ("(,)", "(,)"),
            ("(\"\",)", "(\"\",)"),
            (r#"(x"a,b"y\),1)"#, r#"("xa,by)",1)"#),
            (r#"("a""b\"c\\",-3)"#, r#"("a""b""c\\",-3)"#),
        ] {
            assert_eq!(read(text), expected, "{text}");
        }
        for text in [
            "", "a", "(a", "(a)", "(a,1", "(a,1,2)", "(a,1) b", "(\"a,1)", "(a\\",
        ] {
            assert!(read(text).contains("malformed record literal"), "{text}");
        }
        assert!(read("(a,b)").contains("integer"));
    }
}
