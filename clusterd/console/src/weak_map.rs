//! Finds what several sockets share, as long as one of them holds it.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

pub struct WeakMap<K, V>(Mutex<BTreeMap<K, Weak<V>>>);

impl<K, V> Default for WeakMap<K, V> {
    fn default() -> Self {
        WeakMap(Mutex::default())
    }
}

impl<K: Ord, V> WeakMap<K, V> {
    /// The key's value if it is usable, or else a new one.
    pub fn get_or_insert(
        &self,
        key: K,
        is_usable: impl FnOnce(&Arc<V>) -> bool,
        new: impl FnOnce() -> V,
    ) -> Arc<V> {
        let mut all = self.0.lock();
        all.get(&key)
            .and_then(Weak::upgrade)
            .filter(is_usable)
            .unwrap_or_else(|| {
                all.retain(|_, value| value.strong_count() > 0);
                let value = Arc::new(new());
                all.insert(key, Arc::downgrade(&value));
                value
            })
    }
}
