//! Which parts this process may still read or commit.
//!
//! States, cursors and transactions all hold an `Arc<Part>`. So a weak reference tells whether a part
//! is in use, and readers register nowhere.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, Weak};

use parts::{Part, PartId};

use crate::listen::lock;

#[derive(Default)]
pub struct Pins(Mutex<Table>);

#[derive(Default)]
struct Table {
    next: Option<PartId>,
    /// The writer, the log and each snapshot make a `Part` of their own.
    users: BTreeMap<PartId, Vec<Weak<dyn Send + Sync>>>,
}

impl Pins {
    /// New parts are numbered from this one on.
    pub fn start_at(&self, first: PartId) {
        lock(&self.0).next = Some(first);
    }

    /// An id that is in use while the other result is kept.
    pub(super) fn allocate(&self) -> Option<(PartId, Arc<()>)> {
        let (mut table, user) = (lock(&self.0), Arc::new(()));
        let id = table.next?;
        table.next = Some(PartId {
            number: id.number + 1,
            ..id
        });
        table
            .users
            .entry(id)
            .or_default()
            .push(Arc::<()>::downgrade(&user));
        Some((id, user))
    }

    /// Must be called before a state with these parts is published.
    pub fn watch<'p>(&self, parts: impl IntoIterator<Item = &'p Arc<Part>>) {
        for part in parts {
            lock(&self.0)
                .users
                .entry(part.id)
                .or_default()
                .push(Arc::<Part>::downgrade(part));
        }
    }

    pub fn is_in_use(&self, id: PartId) -> bool {
        lock(&self.0)
            .users
            .get(&id)
            .is_some_and(|users| users.iter().any(|user| user.strong_count() > 0))
    }

    /// Forgets the parts that are no longer in use.
    pub(super) fn prune(&self) {
        let mut table = lock(&self.0);
        table.users.retain(|_, users| {
            users.retain(|user| user.strong_count() > 0);
            !users.is_empty()
        });
    }

    /// The id of this process's next part, and its earlier ones that are in use.
    pub fn own(&self) -> Option<(PartId, BTreeSet<PartId>)> {
        self.prune();
        let table = lock(&self.0);
        let next = table.next?;
        Some((
            next,
            table
                .users
                .range(PartId { number: 0, ..next }..next)
                .map(|(id, _)| *id)
                .collect(),
        ))
    }
}
