//! The random numbers and strings of clauses 2.1.6 and 4.3.2.

use std::ops::RangeInclusive;

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};

const SYLLABLES: [&str; 10] = [
    "BAR", "OUGHT", "ABLE", "PRI", "PRES", "ESE", "ANTI", "CALLY", "ATION", "EING",
];
const ALPHANUMERIC: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
const LETTERS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ";
const DIGITS: &[u8] = b"0123456789";

/// The constants A and C of NURand for one field. All terminals share them.
#[derive(Clone, Copy)]
pub struct Skew {
    a: i32,
    c: i32,
}

impl Skew {
    pub const CUSTOMER_ID: Skew = Skew { a: 1023, c: 259 };
    pub const ITEM_ID: Skew = Skew { a: 8191, c: 7911 };
    /// Clause 2.1.6.1: C differs between the load and the run by 65 to 119, but not by 96 or 112.
    pub const LOADED_NAME: Skew = Skew { a: 255, c: 157 };
    pub const REQUESTED_NAME: Skew = Skew { a: 255, c: 223 };
}

pub struct Random(StdRng);

impl Random {
    pub fn new(seed: u64) -> Random {
        Random(StdRng::seed_from_u64(seed))
    }

    /// An independent generator, so that the draws of one terminal do not depend on the others.
    pub fn fork(&mut self) -> Random {
        Random::new(self.0.random())
    }

    pub fn uniform(&mut self, range: RangeInclusive<i32>) -> i32 {
        self.0.random_range(range)
    }

    pub fn chance(&mut self, percent: i32) -> bool {
        self.uniform(1..=100) <= percent
    }

    /// NURand(A, x, y).
    pub fn non_uniform(&mut self, Skew { a, c }: Skew, range: RangeInclusive<i32>) -> i32 {
        let (x, y) = (*range.start(), *range.end());
        ((self.uniform(0..=a) | self.uniform(range)) + c) % (y - x + 1) + x
    }

    /// The numbers from 1 to `count` in random order.
    pub fn permutation(&mut self, count: i32) -> Vec<i32> {
        let mut numbers: Vec<i32> = (1..=count).collect();
        numbers.shuffle(&mut self.0);
        numbers
    }

    /// An a-string.
    pub fn text(&mut self, length: RangeInclusive<i32>) -> String {
        let length = self.uniform(length);
        self.characters(ALPHANUMERIC, length)
    }

    /// An n-string.
    pub fn digits(&mut self, length: i32) -> String {
        self.characters(DIGITS, length)
    }

    /// Two streets, a city, a state and a zip code, as CSV.
    pub fn address(&mut self) -> String {
        let lines = [(); 3].map(|()| self.text(10..=20)).join(",");
        let state = self.characters(LETTERS, 2);
        format!("{lines},{state},{}11111", self.digits(4))
    }

    /// I_DATA or S_DATA. A tenth of them contain the mark of a brand.
    pub fn product_data(&mut self) -> String {
        const MARK: &str = "ORIGINAL";
        let mut data = self.text(26..=50);
        if self.chance(10) {
            let start = self.0.random_range(0..=data.len() - MARK.len());
            data.replace_range(start..start + MARK.len(), MARK);
        }
        data
    }

    fn characters(&mut self, alphabet: &[u8], length: i32) -> String {
        // One draw for each character would take most of the time of a load.
        let mut bytes = vec![0u8; length as usize];
        self.0.fill(&mut bytes[..]);
        for byte in &mut bytes {
            *byte = alphabet[usize::from(*byte) % alphabet.len()];
        }
        String::from_utf8(bytes).expect("the alphabets are ASCII")
    }
}

/// The last name for a number from 0 to 999.
pub fn last_name(number: i32) -> String {
    let digits = [number / 100, number / 10 % 10, number % 10];
    digits.map(|digit| SYLLABLES[digit as usize]).concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_names_have_a_syllable_for_each_digit() {
        assert_eq!(last_name(371), "PRICALLYOUGHT");
        assert_eq!(last_name(40), "BARPRESBAR");
    }

    #[test]
    fn non_uniform_numbers_stay_in_their_range_and_have_hot_values() {
        let mut random = Random::new(1);
        let mut counts = [0; 3000];
        for _ in 0..30_000 {
            counts[random.non_uniform(Skew::CUSTOMER_ID, 1..=3000) as usize - 1] += 1;
        }
        // Uniform draws would give each value about ten times.
        assert!(counts.iter().any(|&count| count > 300));
    }
}
