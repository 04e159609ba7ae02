//! Integers, floats and byte strings.

use crate::tag;
use repr::short_bytes::find_either;
use repr::short_bytes::{append, append_tagged};
use std::borrow::Cow;

const TERMINATOR: u8 = 0x00;
const ESCAPE: u8 = 0x01;

/// The tag `zero_tag + n`, then the `n` significant bytes, big-endian.
#[inline]
pub fn push_unsigned(zero_tag: u8, value: u64, out: &mut Vec<u8>) {
    let length = significant_bytes(value);
    push_low_bytes(zero_tag + length, value, length, out);
}

/// As [`push_unsigned`], but a negative value drops its leading `0xFF` bytes and has the tag
/// `zero_tag - 1 - n`: the longer it is, the earlier it sorts.
#[inline(always)]
pub fn push_signed(zero_tag: u8, value: i64, out: &mut Vec<u8>) {
    let (tag, length) = signed_header(zero_tag, value);
    push_low_bytes(tag, value.cast_unsigned(), length, out);
}

/// The tag, and the number of low bytes that follow it.
#[inline(always)]
pub fn signed_header(zero_tag: u8, value: i64) -> (u8, u8) {
    let bits = value.cast_unsigned();
    let length = significant_bytes(if value < 0 { !bits } else { bits });
    let tag = if value < 0 {
        zero_tag - 1 - length
    } else {
        zero_tag + length
    };
    (tag, length)
}

#[inline]
fn significant_bytes(bits: u64) -> u8 {
    8 - (bits.leading_zeros() / 8) as u8
}

#[inline(always)]
fn push_low_bytes(tag: u8, bits: u64, length: u8, out: &mut Vec<u8>) {
    let body = bits.wrapping_shl(8 * u32::from(8 - length)).to_be_bytes();
    append_tagged(out, tag, body, length.into());
}

/// The IEEE 754 bits: inverted below zero, otherwise with the sign bit set, which also makes -0
/// equal to 0. Every NaN is all ones.
#[inline(never)]
pub fn push_float32(value: f32, out: &mut Vec<u8>) {
    let bits = if value.is_nan() {
        u32::MAX
    } else if value < 0.0 {
        !value.to_bits()
    } else {
        value.to_bits() | (1 << 31)
    };
    out.push(tag::FLOAT32);
    out.extend_from_slice(&bits.to_be_bytes());
}

/// As [`push_float32`].
#[inline(never)]
pub fn push_float64(value: f64, out: &mut Vec<u8>) {
    let bits = if value.is_nan() {
        u64::MAX
    } else if value < 0.0 {
        !value.to_bits()
    } else {
        value.to_bits() | (1 << 63)
    };
    out.push(tag::FLOAT64);
    out.extend_from_slice(&bits.to_be_bytes());
}

/// The tag, the bytes and `00`. The byte `00` is escaped as `01 01`, and `01` as `01 02`. The
/// common escape `00 FF` would make the encoding of "a" a prefix of that of "a\0".
#[inline]
pub fn push_bytes(tag: u8, bytes: &[u8], out: &mut Vec<u8>) {
    out.push(tag);
    if plain_length(bytes) == bytes.len() {
        append(out, bytes);
    } else {
        push_escaped(bytes, out);
    }
    out.push(TERMINATOR);
}

/// The number of bytes before the first terminator or escape.
#[inline]
fn plain_length(bytes: &[u8]) -> usize {
    find_either(TERMINATOR, ESCAPE, bytes, 0)
}

#[inline(never)]
fn push_escaped(bytes: &[u8], out: &mut Vec<u8>) {
    for &byte in bytes {
        if byte <= ESCAPE {
            out.extend_from_slice(&[ESCAPE, byte + 1]);
        } else {
            out.push(byte);
        }
    }
}

/// Removes the body that [`push_unsigned`] wrote after `tag` from the start of `bytes`.
#[inline]
pub fn take_unsigned(zero_tag: u8, tag: u8, bytes: &mut &[u8]) -> Option<u64> {
    take_low_bytes(0, tag - zero_tag, bytes)
}

/// As [`take_unsigned`], for [`push_signed`].
#[inline]
pub fn take_signed(zero_tag: u8, tag: u8, bytes: &mut &[u8]) -> Option<i64> {
    let bits = if tag < zero_tag {
        take_low_bytes(u64::MAX, zero_tag - 1 - tag, bytes)
    } else {
        take_low_bytes(0, tag - zero_tag, bytes)
    };
    bits.map(u64::cast_signed)
}

#[inline]
fn take_low_bytes(high_bits: u64, length: u8, bytes: &mut &[u8]) -> Option<u64> {
    let low = bytes.split_off(..usize::from(length))?;
    Some((low.iter()).fold(high_bits, |bits, byte| bits << 8 | u64::from(*byte)))
}

/// Removes the body that [`push_bytes`] wrote from the start of `bytes`.
#[inline]
pub fn take_bytes<'a>(bytes: &mut &'a [u8]) -> Option<Cow<'a, [u8]>> {
    let plain = plain_length(bytes);
    let length = plain + bytes[plain..].iter().position(|byte| *byte == TERMINATOR)?;
    let body = &bytes[..length];
    *bytes = &bytes[length + 1..];
    if plain < length {
        unescaped(body).map(Cow::Owned)
    } else {
        Some(Cow::Borrowed(body))
    }
}

#[inline(never)]
fn unescaped(body: &[u8]) -> Option<Vec<u8>> {
    let mut plain = Vec::with_capacity(body.len());
    let mut bytes = body.iter();
    while let Some(&byte) = bytes.next() {
        plain.push(if byte == ESCAPE {
            bytes.next()? - 1
        } else {
            byte
        });
    }
    Some(plain)
}
