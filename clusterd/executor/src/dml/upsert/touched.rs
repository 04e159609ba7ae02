//! What an INSERT ... ON CONFLICT has done to keys so far.

use std::collections::HashMap;

use parts::SpillingCounts;
use repr::error::Result;
use repr::{Diff, Row};

/// A key space of the table, and a key in it.
pub(super) type Key = (u32, Row);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Touched {
    /// The row that had the key now has another one.
    Free = 1,
    /// The statement has inserted or updated the row with this key.
    Taken = 2,
}

pub(super) struct TouchedKeys {
    current: HashMap<Key, Touched>,
    /// Those of the earlier chunks of a load, each with its [`Touched`] as its count.
    earlier: Option<SpillingCounts>,
}

impl TouchedKeys {
    pub fn new(earlier: Option<SpillingCounts>) -> TouchedKeys {
        TouchedKeys {
            current: HashMap::new(),
            earlier,
        }
    }

    pub fn is_load(&self) -> bool {
        self.earlier.is_some()
    }

    /// Must be called for a key before [`TouchedKeys::get`].
    pub fn fetch(&mut self, key: &Key) -> Result<Option<Touched>> {
        if let Some(earlier) = &self.earlier {
            let count = earlier.get(&encode(key))?;
            if let Some(how) = [Touched::Free, Touched::Taken]
                .into_iter()
                .find(|how| *how as Diff == count)
            {
                self.current.entry(key.clone()).or_insert(how);
            }
        }
        Ok(self.get(key))
    }

    pub fn get(&self, key: &Key) -> Option<Touched> {
        self.current.get(key).copied()
    }

    pub fn set(&mut self, key: Key, how: Touched) {
        self.current.insert(key, how);
    }

    /// What the next chunk starts from.
    pub fn finish(mut self) -> Result<Option<SpillingCounts>> {
        if let Some(all) = &mut self.earlier {
            // Sorted, so that simulations repeat.
            let mut keys = Vec::from_iter(
                self.current
                    .iter()
                    .map(|(key, how)| (encode(key), *how as Diff)),
            );
            keys.sort_unstable();
            for (key, how) in keys {
                all.add(&key, how - all.get(&key)?)?;
            }
        }
        Ok(self.earlier)
    }
}

fn encode((space, key): &Key) -> Vec<u8> {
    [&space.to_be_bytes(), key.as_bytes()].concat()
}
