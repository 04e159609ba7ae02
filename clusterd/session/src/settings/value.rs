//! The value of a setting, and the memory that it takes.

use plan::memory::{Charge, MemoryAccount};
use repr::error::Result;
use std::ops::Deref;
use std::sync::Arc;

/// Overhead of an entry, on top of its name and value.
pub(super) const ENTRY_BYTES: usize = 128;

/// Transactions and savepoints keep copies of all settings, which share the values.
#[derive(Clone, Debug, Default)]
pub(super) struct Value(Arc<(String, Option<Charge>)>);

impl Value {
    /// A value that a client has given.
    pub fn charged(
        name: &str,
        text: String,
        account: Option<&Arc<MemoryAccount>>,
    ) -> Result<Value> {
        let charge = account.map(|account| account.charge(ENTRY_BYTES + name.len() + text.len()));
        Ok(Value(Arc::new((text, charge.transpose()?))))
    }

    pub fn as_str(&self) -> &str {
        &self.0.0
    }
}

impl From<String> for Value {
    fn from(text: String) -> Value {
        Value(Arc::new((text, None)))
    }
}

impl Deref for Value {
    type Target = str;

    fn deref(&self) -> &str {
        self.as_str()
    }
}
