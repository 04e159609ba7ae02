//! Finds a value that several sessions share, as long as one of them holds it.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

pub struct WeakMap<K, V>(Mutex<Entries<K, V>>);

struct Entries<K, V> {
    all: BTreeMap<K, Weak<V>>,
    /// The number of entries at which those of dropped values are removed.
    sweep_at: usize,
}

impl<K, V> Default for WeakMap<K, V> {
    fn default() -> Self {
        WeakMap(Mutex::new(Entries {
            all: BTreeMap::new(),
            sweep_at: 0,
        }))
    }
}

impl<K: Ord, V> WeakMap<K, V> {
    pub fn get(&self, key: &K) -> Option<Arc<V>> {
        self.0.lock().all.get(key)?.upgrade()
    }

    /// The key's value if it is usable, or else a new one.
    pub fn get_or_insert(
        &self,
        key: K,
        is_usable: impl FnOnce(&Arc<V>) -> bool,
        new: impl FnOnce() -> V,
    ) -> Arc<V> {
        let Entries { all, sweep_at } = &mut *self.0.lock();
        if let Some(value) = all.get(&key).and_then(Weak::upgrade).filter(is_usable) {
            return value;
        }
        if all.len() >= *sweep_at {
            all.retain(|_, value| value.strong_count() > 0);
            *sweep_at = 2 * all.len();
        }
        let value = Arc::new(new());
        all.insert(key, Arc::downgrade(&value));
        value
    }
}
