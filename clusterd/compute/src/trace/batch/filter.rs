//! A Bloom filter of a batch's keys.
//!
//! A trace has many batches, and most keys are in one of them or in none. The filter spares the search of the
//! others. All bits of a key lie in one word, so a test reads one cache line.

use xxhash_rust::xxh3::xxh3_64;

/// With this many bits for each key, about one absent key in 40 passes.
const BITS_PER_KEY: usize = 10;
/// The bits that a key sets in its word.
const BITS_SET: u32 = 4;
/// Fresh memory takes the system long to provide, so a large filter is cleared in pieces of this size.
const PIECE_WORDS: usize = 1 << 17;

pub struct KeyFilter {
    words: Vec<u64>,
    /// The number of words when all have been cleared.
    len: usize,
}

/// The hash of a key, which serves for the filters of all batches.
#[derive(Clone, Copy)]
pub struct KeyHash {
    hash: u64,
    bits: u64,
}

impl KeyHash {
    #[inline]
    pub fn new(key: &[u8]) -> KeyHash {
        let hash = xxh3_64(key);
        let bit = |number: u32| 1 << ((hash >> (6 * number)) % 64);
        let bits = (0..BITS_SET).fold(0, |bits, number| bits | bit(number));
        KeyHash { hash, bits }
    }
}

impl KeyFilter {
    /// A filter for at most this many keys. It can be used once [`KeyFilter::prepare`] has returned true.
    pub fn new(keys: usize) -> KeyFilter {
        let len = keys * BITS_PER_KEY / 64 + 1;
        let words = Vec::with_capacity(len);
        KeyFilter { words, len }
    }

    /// Clears a further piece, if any is left. Returns whether the filter is complete.
    pub fn prepare(&mut self) -> bool {
        (self.words).resize(self.len.min(self.words.len() + PIECE_WORDS), 0);
        self.words.len() == self.len
    }

    #[inline]
    pub fn insert(&mut self, key: KeyHash) {
        let word = self.word_of(key);
        self.words[word] |= key.bits;
    }

    /// False only if the key has not been inserted.
    #[inline]
    pub fn may_have(&self, key: KeyHash) -> bool {
        self.words[self.word_of(key)] & key.bits == key.bits
    }

    pub fn heap_bytes(&self) -> usize {
        size_of_val(&*self.words)
    }

    /// The high bits of the hash choose the word, and the low ones the bits in it.
    #[inline]
    fn word_of(&self, key: KeyHash) -> usize {
        ((u128::from(key.hash) * self.len as u128) >> 64) as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_inserted_keys_pass_and_few_others() {
        const KEYS: usize = 1_000_000;
        let key = |n: usize| KeyHash::new(&n.to_be_bytes());
        let mut filter = KeyFilter::new(KEYS);
        assert_eq!([filter.prepare(), filter.prepare()], [false, true]);
        (0..KEYS).for_each(|n| filter.insert(key(n)));
        assert!((0..KEYS).all(|n| filter.may_have(key(n))));
        let passed = (KEYS..2 * KEYS).filter(|n| filter.may_have(key(*n)));
        assert!(passed.count() < KEYS / 30);
    }
}
