//! Makes inputs by damaging valid ones.

use std::ops::Range;

const INPUT_BYTES_MAX: usize = 64 << 10;

/// Lengths and counts at their limits, as big-endian and as variable-length integers.
const BINARY_EXTREMES: &[&[u8]] = &[
    b"\0",
    b"\xff",
    b"\x7f\xff",
    b"\0\0\0\0",
    b"\x7f\xff\xff\xff",
    b"\x80\0\0\0",
    b"\xff\xff\xff\xff",
    b"\xfe\xff\xff\xff\x0f",
    b"\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01",
    b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
];

const TEXT_EXTREMES: &str = "0 -1 2147483647 -2147483648 4294967296 9223372036854775807 \
    99999999999999999999999999999999999999999 1e131071 1e-16383 1e2147483648 NaN null \
    ' \" \\ \\u0000 \\ud800 $$ /* ( ) [ ] { } , . ; : * é \u{10ffff} \u{feff}";

/// The pieces that are changed as a whole.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    Byte,
    /// A word or a number, or any other character.
    Token,
}

/// An endless source of inputs that `FUZZ_SEED` determines.
pub struct Mutator {
    unit: Unit,
    samples: Vec<Vec<u8>>,
    seed: u64,
    state: u64,
    made: usize,
}

impl Mutator {
    /// # Panics
    /// If there are no samples.
    pub fn new(unit: Unit, samples: impl IntoIterator<Item: Into<Vec<u8>>>) -> Mutator {
        let samples: Vec<Vec<u8>> = samples.into_iter().map(Into::into).collect();
        assert!(!samples.is_empty(), "no samples");
        let seed = crate::variable("FUZZ_SEED");
        Mutator {
            unit,
            samples,
            seed,
            state: seed,
            made: 0,
        }
    }

    /// A sample with one to three changes.
    pub fn input(&mut self) -> Vec<u8> {
        self.made += 1;
        let mut input = self.sample();
        for _ in 0..=self.below(5) / 2 {
            self.change(&mut input);
            input.truncate(INPUT_BYTES_MAX);
        }
        input
    }

    /// The last input and how to get it again, for a message.
    pub fn describe(&self, input: &[u8]) -> String {
        let (number, seed) = (self.made, self.seed);
        let (scale, text) = (crate::scaled(1), input.escape_ascii().to_string());
        format!("input {number} of FUZZ_SEED={seed} FUZZ_SCALE={scale}: {text:.2000}")
    }

    fn change(&mut self, input: &mut Vec<u8>) {
        let part = self.part(input);
        let new = match self.below(16) {
            0..=2 => vec![],
            3 => return input.truncate(part.start),
            4 => vec![self.below(256) as u8],
            5..=7 => self.extreme(),
            8 | 9 => input[part.clone()].repeat(self.repetitions()),
            // What is repeated on both sides of something nests.
            10 | 11 => {
                let after = self.part(&input[part.end..]);
                let after = part.end + after.start..part.end + after.end;
                let count = self.repetitions();
                input.splice(after.clone(), input[after].repeat(count));
                input[part.clone()].repeat(count)
            }
            kind => {
                let other = self.sample();
                let kept = if kind < 14 { 0 } else { part.len() };
                [&other[self.part(&other)], &input[part.start..][..kept]].concat()
            }
        };
        input.splice(part, new);
    }

    /// Up to six units in a row.
    fn part(&mut self, input: &[u8]) -> Range<usize> {
        let is_word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii();
        let is_inside = |at: usize| is_word(input[at - 1]) && is_word(input[at]);
        let is_bound = |at: &usize| self.unit == Unit::Byte || !is_inside(*at);
        let inner = (1..input.len()).filter(is_bound);
        let bounds: Vec<usize> = [0].into_iter().chain(inner).chain([input.len()]).collect();
        let start = self.below(bounds.len() - 1);
        let most = 1 + self.below(6);
        let end = start + 1 + self.below(most);
        bounds[start]..bounds[end.min(bounds.len() - 1)]
    }

    fn repetitions(&mut self) -> usize {
        [2, 2, 2, 3, 3, 25, 70, 900][self.below(8)]
    }

    fn extreme(&mut self) -> Vec<u8> {
        let all = match self.unit {
            Unit::Byte => BINARY_EXTREMES.to_vec(),
            Unit::Token => TEXT_EXTREMES.split(' ').map(str::as_bytes).collect(),
        };
        all[self.below(all.len())].to_vec()
    }

    fn sample(&mut self) -> Vec<u8> {
        let index = self.below(self.samples.len());
        self.samples[index].clone()
    }

    /// SplitMix64. It is written out so that a seed means the same with every version of every
    /// library.
    fn below(&mut self, bound: usize) -> usize {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.state;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((z ^ (z >> 31)) % bound as u64) as usize
    }
}
