//! Checking bytes that came from outside before they are trusted as `jsonb`.

use super::value::{
    ARRAY, ARRAY_END, FALSE, NULL, OBJECT, OBJECT_END, STRING, TRUE, key_order, number,
};
use super::{JSON_DEPTH_MAX, JSONB_BYTES_MAX};
use crate::datum::Datum;
use crate::row::{RowRef, is_numeric};

/// Checks that the bytes are exactly what a writer makes for some value.
pub(crate) fn validate(bytes: &[u8]) -> Result<(), &'static str> {
    value(bytes, 0)
}

fn value(bytes: &[u8], depth: usize) -> Result<(), &'static str> {
    let (tag, body) = bytes.split_first().ok_or("jsonb value is empty")?;
    match *tag {
        NULL | FALSE | TRUE if body.is_empty() => Ok(()),
        NULL | FALSE | TRUE => Err("jsonb constant has a body"),
        STRING => text(body).map(|_| ()),
        tag @ ARRAY..=ARRAY_END => parts(body, tag - ARRAY, 1, depth),
        tag @ OBJECT..=OBJECT_END => parts(body, tag - OBJECT, 2, depth),
        // Any other datum could have the next one inside.
        _ if !is_numeric(bytes) => Err("jsonb has an unknown tag"),
        _ => {
            let row = RowRef::from_bytes(bytes).map_err(|_| "jsonb number is malformed")?;
            let mut datums = row.iter();
            match (datums.next(), datums.next()) {
                (Some(Datum::Numeric(_) | Datum::Decimal(_)), None) => Ok(()),
                _ => Err("jsonb has more than a number"),
            }
        }
    }
}

fn text(bytes: &[u8]) -> Result<&str, &'static str> {
    // Neither text nor jsonb has this character.
    if bytes.contains(&0) {
        return Err("jsonb string has a NUL");
    }
    std::str::from_utf8(bytes).map_err(|_| "jsonb string is not UTF-8")
}

fn parts(body: &[u8], width: u8, parts_each: usize, depth: usize) -> Result<(), &'static str> {
    const SHORT: &str = "jsonb container is cut short";
    if depth == JSON_DEPTH_MAX {
        return Err("jsonb nests too deeply");
    }
    let count_at = body.len().checked_sub(1 << width).ok_or(SHORT)?;
    let (rest, count) = body.split_at(count_at);
    let count = number(count, 0, width);
    // Up to 2^32 elements of two parts and four bytes: no overflow.
    let ends_at = rest.len().checked_sub((count * parts_each) << width);
    let (parts, ends) = rest.split_at(ends_at.ok_or(SHORT)?);
    let least = match parts.len() {
        0..=0xff => 0,
        0x100..=0xffff => 1,
        0x1_0000..=JSONB_BYTES_MAX => 2,
        _ => return Err("jsonb container is too large"),
    };
    if width != least {
        return Err("jsonb container has numbers of the wrong width");
    }
    let mut start = 0;
    let mut last_key: Option<&str> = None;
    for index in 0..count * parts_each {
        let end = number(ends, index, width);
        let part = parts.get(start..end).ok_or("jsonb part ends in no place")?;
        start = end;
        if parts_each == 2 && index % 2 == 0 {
            let key = text(part)?;
            if last_key.is_some_and(|last| key_order(last, key).is_ge()) {
                return Err("jsonb keys are not in order");
            }
            last_key = Some(key);
        } else {
            value(part, depth + 1)?;
        }
    }
    if start == parts.len() {
        Ok(())
    } else {
        Err("jsonb container has bytes that belong to no part")
    }
}
