//! Foreign keys: what a transaction's writes owe to them.
//!
//! `Session::write` notes which keys a statement refers to and which it removes. At the end of the
//! statement [`Session::settle_references`] carries out the actions of foreign keys (CASCADE and
//! others), which are writes like any other, and then checks the keys, or leaves that to COMMIT if
//! a foreign key is deferred.
//!
//! All this reads the transaction's snapshot. So the commit depends on conditions: nobody has
//! removed a key that the transaction refers to, and nobody has referred to a key that it removes
//! ([`Check::KeyReferenced`], [`Check::KeyRemoved`]).

mod actions;
mod link;
mod noted;

use crate::adapter::run::output::Output;
use crate::adapter::session::Session;
use crate::adapter::session::context::Context;
use crate::adapter::transaction::Block;
use crate::adapter::transaction::Transaction;
use crate::adapter::transaction::read_point::ReadPoint;
use crate::adapter::transaction::rejection::{self, values_text};
use crate::adapter::transaction::scratch::show_writes;
use catalog::rules::{Deferral, ForeignKey};
use catalog::{Item, ItemKind};
use link::{Link, Referred};
use noted::Noted;
use repr::error::Result;
use repr::{GlobalId, Notice, Row, ShardId, SqlError, SqlState, Timestamp};
use state::Outcome;
use state::command::Check;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// If a transaction uses more keys of a table, its conditions do not list them.
const KEYS_LISTED_MAX: usize = 1000;

/// Rows that are checked against a new foreign key before other tasks may cancel that.
const ROWS_PER_CHECK: usize = 1 << 12;

/// The keys that a transaction's writes have referred to or removed.
#[derive(Clone, Debug, Default)]
pub struct References {
    /// By the running statement.
    noted: Noted,
    /// To be checked at COMMIT.
    deferred: BTreeMap<(Side, Name), BTreeSet<Row>>,
    modes: Modes,
    /// Conditions for the commit, by table and key constraint.
    referenced: BTreeMap<(ShardId, GlobalId), Keys>,
    removed: BTreeMap<(ShardId, GlobalId), Keys>,
    /// Whether checks need a state with the transaction's own writes.
    reads_own: bool,
    /// PRIMARY KEY and UNIQUE constraints that are checked at COMMIT.
    unchecked: Arc<BTreeSet<(ShardId, u32)>>,
    /// Those that were so at any write, each after its table: ROLLBACK TO may bring duplicates back.
    were_unchecked: BTreeSet<(GlobalId, GlobalId)>,
}

/// What SET CONSTRAINTS has said: for all constraints, and for single ones.
#[derive(Clone, Debug, Default)]
pub struct Modes {
    all_deferred: Option<bool>,
    some_deferred: BTreeMap<GlobalId, bool>,
}

/// A foreign key, by its table and its id.
type Name = (GlobalId, GlobalId);

/// Which change may leave rows that refer to a key that does not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Side {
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

impl Keys {
    fn add(&mut self, key: Row, since: Timestamp) {
        match self {
            Keys::Listed(keys) if keys.len() < KEYS_LISTED_MAX || keys.contains_key(&key) => {
                keys.entry(key).or_insert(since);
            }
            Keys::Listed(_) | Keys::Many(_) => self.add_all(since),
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

    fn contains(&self, key: &Row) -> bool {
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
    /// Whether the transaction's own writes must be visible to the checks.
    pub fn read_own_writes(&self) -> bool {
        self.reads_own
    }

    /// From now on the checks see the transaction's own writes.
    pub fn find_own_rows(&mut self) {
        self.reads_own = true;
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
    pub fn note_keys(&mut self, item: &Item) {
        let ItemKind::Table(table) = &item.kind else {
            return;
        };
        for (space, key) in (0..).zip(&table.keys) {
            let of = (table.shard, space);
            let is_deferred = self.is_deferred(key.id, key.kind.deferral());
            self.were_unchecked
                .extend(is_deferred.then_some((item.id, key.id)));
            if is_deferred != self.unchecked.contains(&of) {
                let unchecked = Arc::make_mut(&mut self.unchecked);
                match is_deferred {
                    true => unchecked.insert(of),
                    false => unchecked.remove(&of),
                };
            }
        }
    }

    fn is_deferred(&self, constraint: GlobalId, deferral: Deferral) -> bool {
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

    /// Goes on after a rollback to a savepoint, which had these modes. What is left to COMMIT
    /// remains: if the rows are gone, nothing refers to their keys.
    pub fn undo(&mut self, modes: Modes) {
        self.noted = Noted::default();
        self.modes = modes;
    }

    fn has_removed(&self, link: &Link<'_>, key: &Row) -> bool {
        let removed = self.removed.get(&link.constraint());
        removed.is_some_and(|keys| keys.contains(key))
    }
}

/// Ends a statement: carries out the actions of foreign keys and checks the keys that the
/// statement has referred to or removed.
pub(crate) fn settle_references(session: &mut Session, point: &ReadPoint) -> Result<()> {
    match session.txn.references.noted.count() {
        0 => Ok(()),
        count if count > KEYS_LISTED_MAX => host::turn::block_in_place(|| settle(session, point)),
        _ => settle(session, point),
    }
}

fn settle(session: &mut Session, point: &ReadPoint) -> Result<()> {
    let mut owed: BTreeMap<(Side, Name), Vec<Row>> = BTreeMap::new();
    // Actions write rows, which may lead to further actions.
    while session.txn.references.noted.count() > 0 {
        let noted = std::mem::take(&mut session.txn.references.noted);
        for (name, keys) in noted.referenced {
            let owed = owed.entry((Side::Referenced, name)).or_default();
            owed.extend(keys.in_order());
        }
        for (name, keys) in noted.removed {
            let left = actions::act(session, name, keys, point)?;
            owed.entry((Side::Removed, name)).or_default().extend(left);
        }
    }
    let catalog = Arc::clone(session.txn.view(point).0.catalog());
    for ((side, name), keys) in owed {
        let Some(link) = Link::named(&catalog, name) else {
            continue;
        };
        // Outside of a block the statement ends with its commit.
        let references = &mut session.txn.references;
        if session.txn.block != Block::Auto
            && references.is_deferred(link.key.id, link.key.deferral)
        {
            let deferred = references.deferred.entry((side, name));
            deferred.or_default().extend(keys);
            continue;
        }
        for key in keys {
            check_key(session, &link, &key, side, point)?;
        }
    }
    Ok(())
}

/// Checks the keys that were left to COMMIT.
pub(crate) fn settle_deferred(session: &mut Session) -> Result<()> {
    let Some(point) = session.txn.read_point.clone() else {
        return Ok(());
    };
    settle_references(session, &point)?;
    let deferred = std::mem::take(&mut session.txn.references.deferred);
    check_deferred(session, deferred, &point)
}

fn check_deferred(
    session: &mut Session,
    deferred: BTreeMap<(Side, Name), BTreeSet<Row>>,
    point: &ReadPoint,
) -> Result<()> {
    if deferred.is_empty() {
        return Ok(());
    }
    let catalog = Arc::clone(session.txn.view(point).0.catalog());
    for ((side, name), keys) in deferred {
        // The table or the foreign key may have been dropped since.
        let Some(link) = Link::named(&catalog, name) else {
            continue;
        };
        for key in keys {
            check_key(session, &link, &key, side, point)?;
        }
    }
    Ok(())
}

/// Checks that the transaction has not left duplicates of these keys, or of any.
fn check_unchecked(session: &Session, keys: Option<&[GlobalId]>, point: &ReadPoint) -> Result<()> {
    let (state, ts) = session.txn.view(point);
    let deferred = session.txn.references.were_unchecked.iter();
    for (table, key) in deferred.filter(|(_, key)| keys.is_none_or(|keys| keys.contains(key))) {
        // The table or the constraint may have been dropped since.
        let Some(ItemKind::Table(table)) = state.catalog().item(*table).map(|item| &item.kind)
        else {
            continue;
        };
        let space = table.keys.iter().position(|known| known.id == *key);
        let (Some(shard), Some(space)) = (state.shard(table.shard), space) else {
            continue;
        };
        for row in session.txn.rows_added_to(table.shard) {
            session.cancel.check()?;
            let Some(key) = shard.key_spaces()[space].key(row.as_ref()) else {
                continue;
            };
            let mut count = 0;
            shard.lookup(space, key.as_ref(), ts, |_, diff| count += diff);
            if count > 1 {
                let (shard, space) = (table.shard, space as u32);
                let found = Outcome::UniqueViolation { shard, space, key };
                return Err(rejection::rejection(
                    &session.context,
                    &session.txn,
                    found,
                    state,
                ));
            }
        }
    }
    Ok(())
}

/// SET CONSTRAINTS: for these keys and foreign keys, or for all.
pub(crate) fn set_constraints(
    session: &mut Session,
    keys: Option<&[GlobalId]>,
    deferred: bool,
    point: &ReadPoint,
) -> Result<Output> {
    if session.txn.block == Block::Auto {
        let message = "SET CONSTRAINTS can only be used in transaction blocks";
        session.messages.notice(Notice::warning(
            SqlState::NO_ACTIVE_SQL_TRANSACTION,
            message,
        ));
    }
    let may_be_undone = session.txn.savepoints.are_open();
    let references = &mut session.txn.references;
    match keys {
        None => {
            references.modes.all_deferred = Some(deferred);
            references.modes.some_deferred.clear();
        }
        Some(keys) => {
            let keys = keys.iter().map(|key| (*key, deferred));
            references.modes.some_deferred.extend(keys);
        }
    }
    if !deferred {
        let all = std::mem::take(&mut references.deferred).into_iter();
        let (now, mut later): (BTreeMap<_, _>, BTreeMap<_, _>) =
            all.partition(|((_, (_, id)), _)| keys.is_none_or(|keys| keys.contains(id)));
        if may_be_undone {
            // A rollback to a savepoint may remove what satisfies them now.
            later.extend(now.clone());
        }
        references.deferred = later;
        check_deferred(session, now, point)?;
        check_unchecked(session, keys, point)?;
    }
    Ok(Output::Complete("SET CONSTRAINTS".to_owned()))
}

/// Checks that rows refer to this key only if it exists, and makes the commit depend on it.
fn check_key(
    session: &mut Session,
    link: &Link<'_>,
    key: &Row,
    side: Side,
    point: &ReadPoint,
) -> Result<()> {
    session.cancel.check()?;
    let (state, ts) = session.txn.view(point);
    let state = Arc::clone(state);
    let exists = link.exists(&state, key, ts);
    if side == Side::Removed {
        return match exists || link.rows(&state, key, ts, &session.cancel)?.is_empty() {
            true => Ok(()),
            false => Err(dangling(&session.context, link, key, side)),
        };
    }
    if exists {
        depend_on(&mut session.txn, link, key, point, point.ts);
        return Ok(());
    }
    // The rows may be gone again.
    if session.txn.is_read_back() && link.rows(&state, key, ts, &session.cancel)?.is_empty() {
        return Ok(());
    }
    // Another transaction may have inserted the key after this one began. PostgreSQL accepts
    // that, too.
    let latest = session.adapter.env.storage().view();
    let is_known = link.is_known(point.state.catalog());
    if is_known
        && !session.txn.references.has_removed(link, key)
        && link.exists(&latest, key, latest.last_ts())
    {
        depend_on(&mut session.txn, link, key, point, latest.last_ts());
        return Ok(());
    }
    // A duplicate key would have been noticed before this.
    show_writes(&session.context, &mut session.txn, point)?;
    Err(dangling(&session.context, link, key, side))
}

/// Makes the commit depend on a key that exists at `since`.
fn depend_on(
    txn: &mut Transaction,
    link: &Link<'_>,
    key: &Row,
    point: &ReadPoint,
    since: Timestamp,
) {
    // The table must still have the same keys.
    if let Some(parent) = point.state.catalog().item(link.parent.id) {
        txn.schema.insert(parent.id, parent.version);
    }
    if link.is_known(point.state.catalog()) {
        let keys = txn.references.referenced.entry(link.constraint());
        keys.or_default().add(key.clone(), since);
    } else {
        // Others do not know the foreign key yet, so they do not tell which keys they remove.
        let (shard, space) = link.key_space();
        txn.reads.keys.insert((shard, space, key.clone()));
    }
}

/// Checks that all rows of a table keep a new foreign key.
pub(crate) fn check_references(
    session: &mut Session,
    table: GlobalId,
    key: &ForeignKey,
    point: &ReadPoint,
) -> Result<()> {
    let (state, ts) = session.txn.view(point);
    let state = Arc::clone(state);
    let link = Link::new(state.catalog(), table, key).ok_or_else(SqlError::conflict)?;
    let shards = [link.child_table.shard, link.parent_table.shard];
    session.txn.reads.shards.extend(shards);
    let rows = state.shard(link.child_table.shard);
    let mut rows = rows.ok_or_else(SqlError::conflict)?.cursor(ts);
    host::turn::block_in_place(|| {
        for number in 0usize.. {
            if number.is_multiple_of(ROWS_PER_CHECK) {
                session.cancel.check()?;
            }
            let Some((row, _)) = rows.next() else {
                break;
            };
            match link.referred(row) {
                Referred::Key(key) if !link.exists(&state, &key, ts) => {
                    return Err(dangling(&session.context, &link, &key, Side::Referenced));
                }
                Referred::Mixed => return Err(link.mixed()),
                Referred::Key(_) | Referred::Nothing => {}
            }
        }
        Ok(())
    })
}

/// The error (23503) for rows that refer to a key that does not exist.
fn dangling(context: &Context, link: &Link<'_>, key: &Row, side: Side) -> SqlError {
    let (child, parent, name) = (&link.child.name, &link.parent.name, &link.key.name);
    let key = values_text(context, link.columns(side), &link.in_order(key));
    let (message, detail) = match side {
        Side::Referenced => (
            format!(
                "insert or update on table \"{child}\" violates foreign key constraint \"{name}\""
            ),
            format!("Key {key} is not present in table \"{parent}\"."),
        ),
        Side::Removed => (
            format!(
                "update or delete on table \"{parent}\" violates foreign key constraint \"{name}\" on table \"{child}\""
            ),
            format!("Key {key} is still referenced from table \"{child}\"."),
        ),
    };
    SqlError::new(SqlState::FOREIGN_KEY_VIOLATION, message)
        .with_detail(detail)
        .with_violated(link.violated())
}
