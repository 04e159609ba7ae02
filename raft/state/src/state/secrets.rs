//! Applies changes of keys, and stores the secrets of the catalog that were encrypted again.

use std::sync::Arc;

use catalog::external::{External, ExternalKind, Sealed};
use repr::GlobalId;

use super::State;
use crate::command::Outcome;
use crate::keys::{KeyHash, KeyOp};

impl State {
    /// The secrets that are encrypted with an earlier key than the one in use.
    pub fn secrets_to_reseal(&self) -> impl Iterator<Item = (&External, &Sealed)> {
        let current = self.members.keys().current;
        let secrets = self.catalog.externals.iter();
        let secrets = secrets.filter_map(|external| Some((&**external, external.as_secret()?)));
        secrets.filter(move |(_, value)| value.key != Sealed::LOST && value.key < current)
    }

    /// Gives a restored environment its first key for secrets, and the values that are encrypted
    /// with it.
    pub fn restore_secrets(&mut self, key: KeyHash, values: Vec<(GlobalId, Sealed)>) {
        self.members.set_first_key(key);
        for (id, value) in values {
            self.replace_secret(id, value);
        }
    }

    /// The catalog keeps its version, because no statement can tell the difference.
    fn replace_secret(&mut self, id: GlobalId, value: Sealed) {
        let Some(old) = self.catalog.externals.get(id) else {
            return;
        };
        let new = External {
            kind: ExternalKind::Secret(value),
            ..External::clone(old)
        };
        Arc::make_mut(&mut Arc::make_mut(&mut self.catalog).externals).put(Arc::new(new));
    }

    pub(super) fn key_op(&mut self, op: &KeyOp) -> Outcome {
        if let KeyOp::ResealSecret { id, old, new } = op {
            let value = self.catalog.externals.get(*id).and_then(|e| e.as_secret());
            if value.is_some_and(|value| value.fingerprint() == *old) {
                self.replace_secret(*id, new.clone());
            }
        }
        match self.members.key_op(op, self.last_ts) {
            Ok(()) => Outcome::Committed { ts: self.last_ts },
            Err(reason) => Outcome::Invalid { reason },
        }
    }
}
