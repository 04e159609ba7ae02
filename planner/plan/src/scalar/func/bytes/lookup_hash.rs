//! `hashtext`: PostgreSQL's hash of a text, which applications use as the key of an advisory lock.
//!
//! The hash is Bob Jenkins' lookup3 (public domain) over the bytes, read as little-endian words.

use crate::scalar::func::FuncDef;
use repr::{Datum, Level};

pub(crate) static TABLE: &[FuncDef] = &[
    FuncDef::strict("hashtext", |_, _, a, _| {
        let (low, _) = hash(a[0].unwrap_str().as_bytes(), 0);
        Ok(Datum::Int32(low as i32))
    })
    .since(Level(1)),
    FuncDef::strict("hashtextextended", |_, _, a, _| {
        let (low, high) = hash(a[0].unwrap_str().as_bytes(), a[1].unwrap_int64() as u64);
        Ok(Datum::Int64(
            (u64::from(high) << 32 | u64::from(low)) as i64,
        ))
    })
    .since(Level(1)),
];

/// The low and the high half.
fn hash(bytes: &[u8], seed: u64) -> (u32, u32) {
    // The constant that PostgreSQL adds is its own.
    let start = 0x9e37_79b9_u32
        .wrapping_add(bytes.len() as u32)
        .wrapping_add(3_923_095);
    let mut state = [start; 3];
    if seed != 0 {
        state[0] = state[0].wrapping_add((seed >> 32) as u32);
        state[1] = state[1].wrapping_add(seed as u32);
        mix(&mut state);
    }
    let (blocks, rest) = bytes.as_chunks();
    for block in blocks {
        add(&mut state, block);
        mix(&mut state);
    }
    // The lowest byte of the last word is left to the length.
    let mut last = [0; 12];
    for (at, byte) in rest.iter().enumerate() {
        last[if at < 8 { at } else { at + 1 }] = *byte;
    }
    add(&mut state, &last);
    finish(&mut state);
    (state[2], state[1])
}

fn add(state: &mut [u32; 3], block: &[u8; 12]) {
    for (word, bytes) in state.iter_mut().zip(block.as_chunks().0) {
        *word = word.wrapping_add(u32::from_le_bytes(*bytes));
    }
}

fn mix([a, b, c]: &mut [u32; 3]) {
    let step = |x: &mut u32, y: &mut u32, z: &mut u32, bits: u32| {
        *x = x.wrapping_sub(*z) ^ z.rotate_left(bits);
        *z = z.wrapping_add(*y);
    };
    step(a, b, c, 4);
    step(b, c, a, 6);
    step(c, a, b, 8);
    step(a, b, c, 16);
    step(b, c, a, 19);
    step(c, a, b, 4);
}

fn finish([a, b, c]: &mut [u32; 3]) {
    let step = |x: &mut u32, y: u32, bits: u32| *x = (*x ^ y).wrapping_sub(y.rotate_left(bits));
    step(c, *b, 14);
    step(a, *c, 11);
    step(b, *a, 25);
    step(c, *b, 16);
    step(a, *c, 4);
    step(b, *a, 14);
    step(c, *b, 24);
}
