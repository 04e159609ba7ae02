//! Foreign keys: what a transaction's writes owe to them.
//!
//! `executor::transaction::scratch::write` notes which keys a statement refers to and which it
//! removes. At the end of the statement `executor::referential::settle_references`
//! carries out the actions of foreign keys (CASCADE and others), which are writes like any other,
//! and then checks the keys, or leaves that to COMMIT if a foreign key is deferred.
//!
//! All this reads the transaction's snapshot. So the commit depends on conditions: nobody has
//! removed a key that the transaction refers to, and nobody has referred to a key that it removes
//! ([`Check::KeyReferenced`], [`Check::KeyRemoved`]).

pub mod link;
pub mod noted;

use super::exclusion::{ExclusionKey, UncheckedExclusions, UncheckedKeys};
use catalog::rules::Deferral;
use catalog::{Catalog, Item, ItemKind};
use link::Link;
use noted::KeyChanges;
use repr::error::ConstraintNames;
use repr::{GlobalId, Row, ShardId, Timestamp};
use state::command::Check;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// If a transaction uses more keys of a table, its conditions do not list them.
pub const KEYS_LISTED_MAX: usize = 1000;

/// Rows that are checked against a new foreign key before other tasks may cancel that.
pub const ROWS_PER_CHECK: usize = 1 << 12;

/// The keys that a transaction's writes have referred to or removed.
#[derive(Clone, Debug, Default)]
pub struct References {
    /// The keys that the running statement has not settled yet.
    noted: KeyChanges,
    deferred: DeferredKeys,
    /// Keys of EXCLUDE constraints that wait for the end of the statement, and those that wait for COMMIT.
    noted_exclusions: UncheckedExclusions,
    deferred_exclusions: UncheckedExclusions,
    /// The noted keys of the statements that have called the running one. Its rollback leaves them alone.
    callers_exclusions: Vec<UncheckedExclusions>,
    modes: Modes,
    /// Conditions for the commit, by table and key constraint.
    referenced: BTreeMap<(ShardId, GlobalId), Keys>,
    removed: BTreeMap<(ShardId, GlobalId), Keys>,
    /// The changes of these conditions, in order, so that they can be taken back.
    uses: Vec<(Side, (ShardId, GlobalId), KeyUse)>,
    /// Whether checks need a state with the transaction's own writes.
    reads_own: bool,
    /// PRIMARY KEY and UNIQUE constraints that are checked at COMMIT.
    unchecked: Arc<BTreeSet<(ShardId, u32)>>,
    were_unchecked: BTreeSet<(GlobalId, GlobalId)>,
}

/// The keys that are checked at COMMIT, by foreign key.
pub type DeferredKeys = BTreeMap<(Side, Name), BTreeSet<Row>>;

/// The modes that SET CONSTRAINTS has set: for all constraints, and for single ones.
#[derive(Clone, Debug, Default)]
pub struct Modes {
    all_deferred: Option<bool>,
    some_deferred: BTreeMap<GlobalId, bool>,
}

/// A foreign key, by its table and its id.
pub type Name = (GlobalId, GlobalId);

/// Which change may leave rows that refer to a key that does not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Side {
    /// The key was removed.
    Removed,
    /// The rows were written.
    Referenced,
}

/// Keys of a table, each with the time at which the transaction has read it.
#[derive(Clone, Debug)]
enum Keys {
    Listed(BTreeMap<Row, Timestamp>),
    /// With the earliest of these times.
    Many(Timestamp),
}

impl Default for Keys {
    fn default() -> Self {
        Keys::Listed(BTreeMap::new())
    }
}

/// A change of [`Keys`].
#[derive(Clone, Debug)]
enum KeyUse {
    Listed(Row),
    /// A key was one too many for the list, which this was.
    Overflowed(Keys),
}

impl Keys {
    fn add(&mut self, key: &Row, since: Timestamp) -> Option<KeyUse> {
        match self {
            Keys::Listed(keys) if keys.contains_key(key) => None,
            Keys::Listed(keys) if keys.len() < KEYS_LISTED_MAX => {
                keys.insert(key.clone(), since);
                Some(KeyUse::Listed(key.clone()))
            }
            Keys::Listed(_) => {
                let listed = self.clone();
                self.add_all(since);
                Some(KeyUse::Overflowed(listed))
            }
            Keys::Many(_) => {
                self.add_all(since);
                None
            }
        }
    }

    fn take_back(&mut self, used: KeyUse) {
        match (used, self) {
            (KeyUse::Listed(key), Keys::Listed(keys)) => _ = keys.remove(&key),
            (KeyUse::Listed(_), Keys::Many(_)) => {}
            (KeyUse::Overflowed(listed), keys) => *keys = listed,
        }
    }

    /// Adds all keys of the table.
    fn add_all(&mut self, since: Timestamp) {
        let earliest = match self {
            Keys::Listed(keys) => keys.values().min().copied(),
            Keys::Many(earliest) => Some(*earliest),
        };
        *self = Keys::Many(earliest.map_or(since, |earliest| earliest.min(since)));
    }

    pub fn contains(&self, key: &Row) -> bool {
        match self {
            Keys::Listed(keys) => keys.contains_key(key),
            Keys::Many(_) => true,
        }
    }

    fn conditions(&self) -> Vec<(Option<Row>, Timestamp)> {
        match self {
            Keys::Listed(keys) => {
                let keys = keys.iter();
                keys.map(|(key, since)| (Some(key.clone()), *since))
                    .collect()
            }
            Keys::Many(since) => vec![(None, *since)],
        }
    }
}

impl References {
    /// The keys that the running statement has not settled yet.
    pub fn noted(&self) -> &KeyChanges {
        &self.noted
    }

    pub fn take_noted(&mut self) -> KeyChanges {
        std::mem::take(&mut self.noted)
    }

    /// Puts back keys that cannot be settled before the statement ends.
    pub fn restore_noted(&mut self, noted: KeyChanges) {
        self.noted = noted;
    }

    pub fn defer(&mut self, side: Side, name: Name, keys: Vec<Row>) {
        self.deferred.entry((side, name)).or_default().extend(keys);
    }

    pub fn note_exclusion_key(&mut self, name: Name, key: ExclusionKey) {
        self.reads_own = true;
        self.noted_exclusions
            .entry(name)
            .or_default()
            .keys
            .insert(key);
    }

    /// Notes that all rows of the constraint have to be checked.
    pub fn note_all_exclusion_keys(&mut self, name: Name) {
        self.noted_exclusions.entry(name).or_default().are_all = true;
    }

    pub fn noted_exclusions(&self) -> &UncheckedExclusions {
        &self.noted_exclusions
    }

    /// A check of neighbours is complete only if no other keys are unchecked. So a caller that has some checks the
    /// returned keys again.
    pub fn take_noted_exclusions(&mut self) -> UncheckedExclusions {
        for (name, keys) in &self.noted_exclusions {
            if let Some(of_caller) = self
                .callers_exclusions
                .iter_mut()
                .find_map(|of| of.get_mut(name))
            {
                of_caller.extend(keys.clone());
            }
        }
        std::mem::take(&mut self.noted_exclusions)
    }

    pub(crate) fn enter_nested(&mut self) {
        self.callers_exclusions
            .push(std::mem::take(&mut self.noted_exclusions));
    }

    pub(crate) fn leave_nested(&mut self) {
        let of_caller = self.callers_exclusions.pop().unwrap_or_default();
        for (name, keys) in std::mem::replace(&mut self.noted_exclusions, of_caller) {
            self.noted_exclusions.entry(name).or_default().extend(keys);
        }
    }

    pub fn defer_exclusion(&mut self, name: Name, keys: UncheckedKeys) {
        self.deferred_exclusions
            .entry(name)
            .or_default()
            .extend(keys);
    }

    /// As [`References::take_due`], for EXCLUDE constraints.
    pub fn take_due_exclusions(
        &mut self,
        constraints: Option<&[GlobalId]>,
        may_be_undone: bool,
    ) -> UncheckedExclusions {
        let is_due =
            |(_, id): &Name, _: &mut UncheckedKeys| constraints.is_none_or(|ids| ids.contains(id));
        let due: UncheckedExclusions = self.deferred_exclusions.extract_if(.., is_due).collect();
        if may_be_undone {
            self.deferred_exclusions.extend(due.clone());
        }
        due
    }

    /// Makes the commit depend on all keys of a constraint, on both sides.
    pub fn use_all_keys(&mut self, constraint: (ShardId, GlobalId), since: Timestamp) {
        for side in [Side::Referenced, Side::Removed] {
            let keys = self.keys(side, constraint);
            let before = KeyUse::Overflowed(keys.clone());
            keys.add_all(since);
            self.uses.push((side, constraint, before));
        }
    }

    /// Whether the commit depends on all keys of a constraint, because they are too many to be listed.
    pub fn uses_all_keys(&self, constraint: (ShardId, GlobalId)) -> bool {
        matches!(self.removed.get(&constraint), Some(Keys::Many(_)))
    }

    pub fn deferred(&self) -> &DeferredKeys {
        &self.deferred
    }

    /// Whether the transaction has deferred a check, or set the mode of a single constraint.
    pub(super) fn has_deferrals(&self) -> bool {
        !self.deferred.is_empty()
            || !self.deferred_exclusions.is_empty()
            || !self.were_unchecked.is_empty()
            || !self.modes.some_deferred.is_empty()
    }

    pub fn take_deferred(&mut self) -> DeferredKeys {
        std::mem::take(&mut self.deferred)
    }

    /// SET CONSTRAINTS, for these constraints or for all.
    pub fn set_deferred(&mut self, constraints: Option<&[GlobalId]>, is_deferred: bool) {
        match constraints {
            None => {
                self.modes.all_deferred = Some(is_deferred);
                self.modes.some_deferred.clear();
            }
            Some(ids) => self
                .modes
                .some_deferred
                .extend(ids.iter().map(|id| (*id, is_deferred))),
        }
    }

    /// Returns the deferred keys of these constraints, or of all, for a check now. They also stay
    /// for COMMIT if a rollback to a savepoint may remove the rows that satisfy them.
    pub fn take_due(
        &mut self,
        constraints: Option<&[GlobalId]>,
        may_be_undone: bool,
    ) -> DeferredKeys {
        let is_due = |id: &GlobalId| constraints.is_none_or(|ids| ids.contains(id));
        let due: DeferredKeys = self
            .deferred
            .extract_if(.., |(_, (_, id)), _| is_due(id))
            .collect();
        if may_be_undone {
            self.deferred.extend(due.clone());
        }
        due
    }

    /// The PRIMARY KEY and UNIQUE constraints that were deferred at any write, each after its
    /// table. ROLLBACK TO may bring their duplicates back.
    pub fn were_unchecked(&self) -> &BTreeSet<(GlobalId, GlobalId)> {
        &self.were_unchecked
    }

    /// Whether the transaction's own writes must be visible to the checks.
    pub fn read_own_writes(&self) -> bool {
        self.reads_own
    }

    /// From now on the checks see the transaction's own writes.
    pub fn find_own_rows(&mut self) {
        self.reads_own = true;
    }

    /// Makes the commit depend on a key that the transaction refers to or removes. Returns whether
    /// the key is listed now, and was not before.
    pub fn use_key(
        &mut self,
        side: Side,
        constraint: (ShardId, GlobalId),
        key: &Row,
        since: Timestamp,
    ) -> bool {
        let used = self.keys(side, constraint).add(key, since);
        let is_new = matches!(used, Some(KeyUse::Listed(_)));
        self.uses.extend(used.map(|used| (side, constraint, used)));
        is_new
    }

    pub(super) fn use_count(&self) -> usize {
        self.uses.len()
    }

    /// Forgets the keys that were noted, and those that were used after the first `count`.
    pub(super) fn forget_uses(&mut self, count: usize) {
        self.noted = KeyChanges::default();
        self.noted_exclusions.clear();
        let later = self.uses.split_off(count.min(self.uses.len()));
        for (side, constraint, used) in later.into_iter().rev() {
            self.keys(side, constraint).take_back(used);
        }
    }

    /// The conditions for the keys of a table's constraint.
    fn keys(&mut self, side: Side, constraint: (ShardId, GlobalId)) -> &mut Keys {
        let all = match side {
            Side::Referenced => &mut self.referenced,
            Side::Removed => &mut self.removed,
        };
        all.entry(constraint).or_default()
    }

    /// The tables whose keys the commit depends on.
    pub fn tables(&self) -> impl Iterator<Item = ShardId> {
        let used = self.referenced.keys().chain(self.removed.keys());
        used.map(|(shard, _)| *shard)
    }

    /// The conditions for the commit. `existed` tells which tables are older than the transaction:
    /// nobody else knows the others.
    pub fn checks(&self, existed: impl Fn(&ShardId) -> bool) -> Vec<Check> {
        let mut checks = vec![];
        for ((shard, constraint), keys) in self.referenced.iter().filter(|((s, _), _)| existed(s)) {
            let keys = keys.conditions().into_iter();
            checks.extend(keys.map(|(key, since)| Check::KeyReferenced {
                shard: *shard,
                constraint: *constraint,
                key,
                since,
            }));
        }
        for ((shard, constraint), keys) in self.removed.iter().filter(|((s, _), _)| existed(s)) {
            let keys = keys.conditions().into_iter();
            checks.extend(keys.map(|(key, since)| Check::KeyRemoved {
                shard: *shard,
                constraint: *constraint,
                key,
                since,
            }));
        }
        checks
    }

    /// The keys of which the transaction's own state may have duplicates.
    pub fn unchecked(&self) -> Arc<BTreeSet<(ShardId, u32)>> {
        Arc::clone(&self.unchecked)
    }

    /// Notes which keys of a table are checked at COMMIT. Called before each write to it.
    ///
    /// A statement that writes `by_row` leaves all DEFERRABLE keys unchecked. Returns whether it has to check some of
    /// them at its end.
    pub fn note_keys(&mut self, item: &Item, by_row: bool) -> bool {
        let ItemKind::Table(table) = &item.kind else {
            return false;
        };
        let mut has_late_check = false;
        for (space, key) in (0..).zip(&table.keys) {
            let of = (table.shard, space);
            let is_late = by_row && self.is_due_after_statement(key.id, key.kind.deferral());
            let is_deferred = is_late || self.is_deferred(key.id, key.kind.deferral());
            has_late_check |= is_late;
            self.were_unchecked
                .extend(is_deferred.then_some((item.id, key.id)));
            if is_deferred != self.unchecked.contains(&of) {
                let unchecked = Arc::make_mut(&mut self.unchecked);
                if is_deferred {
                    unchecked.insert(of)
                } else {
                    unchecked.remove(&of)
                };
            }
        }
        has_late_check
    }

    /// Whether the constraint is DEFERRABLE, and not deferred.
    pub fn is_due_after_statement(&self, constraint: GlobalId, deferral: Deferral) -> bool {
        deferral != Deferral::NotDeferrable && !self.is_deferred(constraint, deferral)
    }

    pub fn is_deferred(&self, constraint: GlobalId, deferral: Deferral) -> bool {
        let set = self.modes.some_deferred.get(&constraint).copied();
        let set = set.or(self.modes.all_deferred);
        match deferral {
            Deferral::NotDeferrable => false,
            Deferral::InitiallyImmediate => set.unwrap_or(false),
            Deferral::InitiallyDeferred => set.unwrap_or(true),
        }
    }

    pub fn modes(&self) -> &Modes {
        &self.modes
    }

    /// Continues after a rollback to a savepoint, which had these modes. Checks deferred to COMMIT
    /// remain: if the rows are gone, nothing refers to their keys.
    pub fn undo(&mut self, modes: Modes) {
        self.noted = KeyChanges::default();
        self.noted_exclusions.clear();
        self.modes = modes;
    }

    pub fn has_removed(&self, link: &Link<'_>, key: &Row) -> bool {
        let removed = self.removed.get(&link.constraint());
        removed.is_some_and(|keys| keys.contains(key))
    }
}

/// Names the table in which a constraint was violated.
pub fn violated(catalog: &Catalog, item: &Item) -> ConstraintNames {
    let schema = catalog.schemas.get(&item.schema);
    ConstraintNames {
        schema: schema.map_or_else(String::new, |s| s.name.clone()),
        table: Some(item.name.clone()),
        datatype: None,
        column: None,
        constraint: None,
    }
}
