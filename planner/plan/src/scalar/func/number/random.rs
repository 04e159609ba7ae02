//! `random()`.
//!
//! A plan is a function of its input, wherever and however often it is evaluated. So the statement
//! draws one number for each call in its text ([`crate::scalar::Unmaterializable::Random`]), and
//! the call is a function of that number and of the row.

use crate::scalar::func::{EvalResult, FuncDef};
use repr::{Datum, Row};

pub(crate) static TABLE: &[FuncDef] =
    // random_of(number drawn, columns of the row ...): float8, at least 0 and below 1.
    &[FuncDef::null_aware("random_of", |_, _, a, _| random_of(a))];

fn random_of<'a>(a: &[Datum<'a>]) -> EvalResult<'a> {
    let (drawn, columns) = (a[0].unwrap_int64(), &a[1..]);
    let row = Row::pack_slice(columns);
    let mut state = mix(drawn as u64);
    for chunk in row.as_bytes().chunks(8) {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        state = mix(state ^ u64::from_le_bytes(word));
    }
    // As many bits as a float8 holds exactly.
    const BITS: u32 = 53;
    let fraction = (state >> (u64::BITS - BITS)) as f64 / (1u64 << BITS) as f64;
    Ok(Datum::from(fraction))
}

/// One step of SplitMix64, whose output is uniform over its input.
fn mix(word: u64) -> u64 {
    let mut z = word.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}
