//! The keys that an INSERT ... ON CONFLICT has touched so far.

use std::collections::HashMap;

use parts::SpillingCounts;
use repr::error::Result;
use repr::{Diff, Row};

/// A key space of the table, and a key in it.
pub(super) type ArbiterKey = (u32, Row);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyState {
    /// The row that had the key now has another one.
    Free = 1,
    /// The statement has inserted or updated the row with this key.
    Taken = 2,
}

pub(super) struct TouchedKeys {
    current: HashMap<ArbiterKey, KeyState>,
    /// The keys of the earlier chunks of a load, each with its [`KeyState`] as its count.
    earlier: Option<SpillingCounts>,
    /// The counts that were read from `earlier`.
    fetched: HashMap<ArbiterKey, Diff>,
}

impl TouchedKeys {
    pub fn new(earlier: Option<SpillingCounts>) -> TouchedKeys {
        TouchedKeys {
            current: HashMap::new(),
            earlier,
            fetched: HashMap::new(),
        }
    }

    pub fn is_load(&self) -> bool {
        self.earlier.is_some()
    }

    /// Must be called for a key before [`TouchedKeys::get`].
    pub fn fetch(&mut self, key: &ArbiterKey) -> Result<Option<KeyState>> {
        if let Some(earlier) = &self.earlier {
            let count = earlier.get(&encode(key))?;
            self.fetched.insert(key.clone(), count);
            if let Some(how) = [KeyState::Free, KeyState::Taken]
                .into_iter()
                .find(|how| *how as Diff == count)
            {
                self.current.entry(key.clone()).or_insert(how);
            }
        }
        Ok(self.get(key))
    }

    pub fn get(&self, key: &ArbiterKey) -> Option<KeyState> {
        self.current.get(key).copied()
    }

    pub fn set(&mut self, key: ArbiterKey, how: KeyState) {
        self.current.insert(key, how);
    }

    /// Returns the keys touched so far, for the next chunk.
    pub fn finish(mut self) -> Result<Option<SpillingCounts>> {
        if let Some(all) = &mut self.earlier {
            // Sorted, so that simulations repeat.
            let mut keys = Vec::from_iter(
                self.current
                    .iter()
                    .map(|(key, how)| (encode(key), *how as Diff, self.fetched.get(key).copied())),
            );
            keys.sort_unstable();
            for (key, how, fetched) in keys {
                let count = fetched.map_or_else(|| all.get(&key), Ok)?;
                all.add(&key, how - count)?;
            }
        }
        Ok(self.earlier)
    }
}

fn encode((space, key): &ArbiterKey) -> Vec<u8> {
    [&space.to_be_bytes(), key.as_bytes()].concat()
}
