//! Notes, taken when rows are written, of the keys that the rows refer to or had.

use super::Name;
use super::link::{ForeignKeyValue, Link};
use crate::transaction::Transaction;
use catalog::rules::Action;
use catalog::{Catalog, Item};
use repr::error::Result;
use repr::{Diff, Row, Timestamp};
use std::collections::BTreeMap;

/// A statement's changes so far to the keys that foreign keys involve.
#[derive(Clone, Debug, Default)]
pub struct KeyChanges {
    /// Keys that rows refer to and did not before.
    pub referenced: BTreeMap<Name, FirstUses>,
    /// Keys that rows had and do not have any more.
    pub removed: BTreeMap<Name, Vec<RemovedKey>>,
}

/// Keys with the order in which rows have referred to them first: the first row that violates the
/// foreign key is the one that is reported.
#[derive(Clone, Debug, Default)]
pub struct FirstUses(BTreeMap<Row, usize>);

#[derive(Clone, Debug)]
pub struct RemovedKey {
    pub key: Row,
    /// If the row was updated, the referenced columns of its new version.
    pub new: Option<Row>,
}

impl FirstUses {
    pub fn add(&mut self, key: Row) {
        let place = self.0.len();
        self.0.entry(key).or_insert(place);
    }

    pub fn contains(&self, key: &Row) -> bool {
        self.0.contains_key(key)
    }

    pub fn in_order(self) -> impl Iterator<Item = Row> {
        let mut keys: Vec<(Row, usize)> = self.0.into_iter().collect();
        keys.sort_unstable_by_key(|(_, place)| *place);
        keys.into_iter().map(|(key, _)| key)
    }
}

impl KeyChanges {
    /// Number of keys.
    pub fn count(&self) -> usize {
        let referenced = self.referenced.values().map(|keys| keys.0.len());
        let removed = self.removed.values().map(Vec::len);
        referenced.chain(removed).sum()
    }
}

impl Transaction {
    /// Notes the keys that changes to a table refer to or remove. `updates` are in the order that
    /// `executor::transaction::scratch::write` describes.
    pub fn note_references(
        &mut self,
        catalog: &Catalog,
        table: &Item,
        updates: &[(Row, Diff)],
        truncate: bool,
    ) -> Result<()> {
        let own = catalog.rules.foreign_keys(table.id);
        let own: Vec<Link<'_>> = own
            .filter_map(|key| Link::new(catalog, table.id, key))
            .collect();
        let others = catalog.rules.references_to(table.id);
        let others: Vec<Link<'_>> = others
            .filter_map(|(from, key)| Link::new(catalog, from, key))
            .collect();
        if own.is_empty() && others.is_empty() {
            return Ok(());
        }
        let references = &mut self.references;
        if truncate {
            // All tables that refer to this one are truncated, too, with what others have written
            // to them. But nobody may refer to its rows from now on.
            for link in &others {
                let removed = references.removed.entry(link.constraint());
                removed.or_default().add_all(Timestamp::MAX);
            }
        }
        let is_update = |old: Diff, new: Diff| old < 0 && old.checked_neg() == Some(new);
        let noted = &mut references.noted;
        for (at, (row, diff)) in updates.iter().enumerate() {
            if *diff > 0 {
                let before = at.checked_sub(1).map(|before| &updates[before]);
                let before = before.filter(|(_, old)| is_update(*old, *diff));
                for link in &own {
                    let referred = link.referred(row.as_ref());
                    if before.is_some_and(|(old, _)| link.referred(old.as_ref()) == referred) {
                        continue;
                    }
                    match referred {
                        ForeignKeyValue::Nothing => {}
                        ForeignKeyValue::Key(key) => {
                            references.reads_own |= link.is_to_itself();
                            noted.referenced.entry(link.name()).or_default().add(key);
                        }
                        ForeignKeyValue::Mixed => return Err(link.mixed()),
                    }
                }
            } else if *diff < 0 {
                let after = updates.get(at + 1);
                let after = after.filter(|(_, new)| is_update(*diff, *new));
                for link in &others {
                    let Some(key) = link.key_of(row) else {
                        continue;
                    };
                    // CASCADE also passes on an equal value in another form, such as 1.00 for 1.0.
                    let stays = |new: &Row| {
                        link.key_of(new).as_ref() == Some(&key)
                            && (link.key.on_update != Action::Cascade
                                || link.referenced_values(new) == link.referenced_values(row))
                    };
                    if after.is_some_and(|(new, _)| stays(new)) {
                        continue;
                    }
                    references.reads_own = true;
                    let new = after.map(|(new, _)| link.referenced_values(new));
                    let removed = noted.removed.entry(link.name()).or_default();
                    removed.push(RemovedKey { key, new });
                }
            }
        }
        Ok(())
    }
}
