//! The counters behind `pg_stat_statements`.
//!
//! A plan keeps the id of its statement, and a session keeps weak pointers to the entries that it
//! has used. So repeating a statement takes no lock and allocates nothing: it adds to atomics.
//! Eviction and reset drop the entry, and the next execution makes a new one.

use crate::statement::copy::CopyRows;
use crate::statement::output::Output;
use crate::statement::prepared::Source;
use crate::{Session, secrecy};
use parking_lot::Mutex;
use protocol::monitoring::{CostlyQuery, QueryExample, StatementKey, StatementReport};
use repr::{DatabaseId, RoleId};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;
use syntax::ast::Statement;
use syntax::normalize::{fingerprint, normalize};

const SHARDS: usize = 16;
/// With [`QUERY_BYTES_MAX`], this lets all entries of a node fit into one message.
const SHARD_ENTRIES_MAX: usize = 128;
const QUERY_BYTES_MAX: usize = 2048;
/// Statements that differ only later, mostly long lists of values, count as one.
const COMPARED_BYTES_MAX: usize = 16 << 10;
/// The longest query that is kept for the advice on views.
const EXAMPLE_BYTES_MAX: usize = 8 << 10;
/// The number of queries that get such advice.
pub const COSTLY_QUERIES: usize = 20;
/// How many entries a session points to.
const SESSION_ENTRIES_MAX: usize = 256;

/// The entries of a node.
#[derive(Default)]
pub(super) struct StatementTable([Mutex<Shard>; SHARDS]);

type Shard = BTreeMap<StatementKey, Arc<Entry>>;

#[derive(Default)]
struct Entry {
    query: Box<str>,
    /// For a query that aggregates: its first text, because `query` has lost the constants.
    example: Option<QueryExample>,
    calls: AtomicU64,
    /// Calls that no longer protect it from eviction.
    aged_calls: AtomicU64,
    rows: AtomicU64,
    total_ns: AtomicU64,
    min_ns: AtomicU64,
    max_ns: AtomicU64,
    /// The bits of an `f64`.
    squares: AtomicU64,
}

/// A session's way to its entries.
#[derive(Default)]
pub(crate) struct SessionEntries {
    is_counted: bool,

    /// The generation of the settings from which `owner` follows.
    generation: Option<u64>,
    /// `None`: its statements are not counted.
    owner: Option<(RoleId, DatabaseId)>,
    entries: BTreeMap<StatementKey, Weak<Entry>>,
}

impl SessionEntries {
    pub(crate) fn new(is_counted: bool) -> Self {
        SessionEntries {
            is_counted,
            ..Self::default()
        }
    }
}

/// Called before a client's statement runs.
pub fn begin(session: &mut Session, source: &Source) {
    follow_settings(session);
    session.parts.activity.begin_statement(query_id(source));
}

/// Counts a client's statement. As in PostgreSQL, one that has failed, and so has no `output`, gets
/// no entry, and EXECUTE counts for the statement that it runs.
pub fn finish(session: &mut Session, source: &Source, took: Duration, output: Option<&mut Output>) {
    let owner = session.statistics.owner;
    follow_settings(session);
    let Some((role, database)) = owner else {
        return;
    };
    let monitor = session.adapter.monitor();
    monitor.history.count_statement(took);
    let Some(output) = output else { return };
    let executed = match &*source.statement {
        Statement::Execute { name, .. } => session
            .parts
            .statements
            .get(&syntax::parse::fold(name))
            .ok(),
        Statement::Prepare(_) | Statement::Deallocate { .. } => return,
        _ => None,
    };
    let source = executed
        .as_ref()
        .map_or(source, |prepared| &prepared.source);
    let key = StatementKey {
        query_id: query_id(source),
        role,
        database,
    };
    let known = &mut session.statistics.entries;
    let entry = known.get(&key).and_then(Weak::upgrade).unwrap_or_else(|| {
        if known.len() >= SESSION_ENTRIES_MAX {
            known.clear();
        }
        let example = || example(source, session.context.path_setting());
        let entry = monitor.statements.entry(key, compared(source), example);
        known.insert(key, Arc::downgrade(&entry));
        entry
    });
    entry.rows.fetch_add(row_count(output, &entry), Relaxed);
    entry.add_call(took);
}

/// Notes the session's role and application, if its settings have changed.
pub(crate) fn follow_settings(session: &mut Session) {
    let context = &session.context;
    let generation = Some(context.settings.generation());
    if std::mem::replace(&mut session.statistics.generation, generation) == generation {
        return;
    }
    let application = context.settings.known("application_name");
    session.parts.activity.set_application(application);
    let state = session.adapter.env().storage().view();
    let role = state.catalog().role_by_name(context.role());
    let owner = role.zip(state.catalog().database_by_name(&context.database));
    let owner = owner.filter(|_| session.statistics.is_counted);
    session.statistics.owner = owner.map(|(role, database)| (role.id, database.id));
}

fn example(source: &Source, search_path: &[String]) -> Option<QueryExample> {
    let is_kept = matches!(*source.statement, Statement::Query(_))
        && source.text.len() <= EXAMPLE_BYTES_MAX
        && planner::statement::advice::may_aggregate(&source.text);
    is_kept.then(|| QueryExample {
        text: source.text.to_string(),
        declared: source.declared.clone(),
        search_path: search_path.to_vec(),
    })
}

fn query_id(source: &Source) -> i64 {
    *source
        .query_id
        .get_or_init(|| xxhash_rust::xxh3::xxh3_64(&fingerprint(compared(source))) as i64)
}

fn compared(source: &Source) -> &str {
    let text = &source.text[..source.text.floor_char_boundary(COMPARED_BYTES_MAX)];
    // In these, what looks like the definition of a role is inside a constant, which is removed anyway.
    let is_dml = matches!(
        *source.statement,
        Statement::Query(_)
            | Statement::Insert(_)
            | Statement::Update(_)
            | Statement::Delete(_)
            | Statement::With(_)
            | Statement::Merge(_)
    );
    if is_dml { text } else { secrecy::stored(text) }
}

/// Counts the rows that are known now. Rows that are computed while they are sent are added later.
fn row_count(output: &mut Output, entry: &Arc<Entry>) -> u64 {
    let rows = match output {
        Output::Complete(tag) => {
            return tag
                .rsplit_once(' ')
                .and_then(|(_, count)| count.parse().ok())
                .unwrap_or(0);
        }
        Output::Rows(rows) => rows,
        Output::CopyOut(copy) => match &mut copy.source {
            CopyRows::Rows(rows) => rows,
            CopyRows::Subscribe(_) => return 0,
        },
        Output::Empty | Output::CopyIn(_) | Output::Backup(_) | Output::Subscribe(_) => return 0,
    };
    rows.count_scanned(|| RowCounter {
        entry: Arc::downgrade(entry),
        rows: 0,
    });
    rows.remaining().len() as u64
}

/// Adds its rows to an entry when it is dropped.
pub(crate) struct RowCounter {
    entry: Weak<Entry>,
    pub rows: u64,
}

impl Drop for RowCounter {
    fn drop(&mut self) {
        if let Some(entry) = self.entry.upgrade() {
            entry.rows.fetch_add(self.rows, Relaxed);
        }
    }
}

impl Entry {
    fn add_call(&self, took: Duration) {
        let ns = took.as_nanos() as u64;
        self.total_ns.fetch_add(ns, Relaxed);
        self.min_ns.fetch_min(ns, Relaxed);
        self.max_ns.fetch_max(ns, Relaxed);
        let add = |bits| Some((f64::from_bits(bits) + (ns as f64).powi(2)).to_bits());
        let _ = self.squares.try_update(Relaxed, Relaxed, add);
        self.calls.fetch_add(1, Relaxed);
    }
}

impl StatementTable {
    fn entry(
        &self,
        key: StatementKey,
        text: &str,
        example: impl FnOnce() -> Option<QueryExample>,
    ) -> Arc<Entry> {
        let shard = &self.0[key.query_id as usize % SHARDS];
        if let Some(entry) = shard.lock().get(&key) {
            return Arc::clone(entry);
        }
        let query = normalize(text);
        let new = Arc::new(Entry {
            query: query[..query.floor_char_boundary(QUERY_BYTES_MAX)].into(),
            example: example(),
            min_ns: AtomicU64::new(u64::MAX),
            ..Entry::default()
        });
        let mut shard = shard.lock();
        if shard.len() >= SHARD_ENTRIES_MAX {
            evict(&mut shard);
        }
        Arc::clone(shard.entry(key).or_insert(new))
    }

    pub(super) fn reset(&self) {
        self.0.iter().for_each(|shard| shard.lock().clear());
    }

    pub(super) fn costly_queries(&self) -> Vec<CostlyQuery> {
        let entries = self.0.iter().flat_map(|shard| shard.lock().clone());
        let mut entries = Vec::from_iter(entries.filter(|(_, entry)| entry.example.is_some()));
        entries.sort_by_cached_key(|(_, entry)| std::cmp::Reverse(entry.total_ns.load(Relaxed)));
        let costly = entries.into_iter().take(COSTLY_QUERIES);
        Vec::from_iter(costly.filter_map(|(key, entry)| {
            Some(CostlyQuery {
                key,
                total_ns: entry.total_ns.load(Relaxed),
                example: entry.example.clone()?,
            })
        }))
    }

    pub(super) fn report(&self) -> Vec<StatementReport> {
        let entries = self.0.iter().flat_map(|shard| shard.lock().clone());
        let reports = entries.map(|(key, entry)| StatementReport {
            key,
            query: entry.query.to_string(),
            calls: entry.calls.load(Relaxed),
            rows: entry.rows.load(Relaxed),
            total_ns: entry.total_ns.load(Relaxed),
            min_ns: entry.min_ns.load(Relaxed),
            max_ns: entry.max_ns.load(Relaxed),
            squares: f64::from_bits(entry.squares.load(Relaxed)),
        });
        reports.filter(|report| report.calls > 0).collect()
    }
}

/// Removes the quarter with the fewest calls. Calls lose weight each time, or the statements of an
/// earlier workload would stay for ever.
fn evict(shard: &mut Shard) {
    let mut by_usage = vec![];
    for (key, entry) in &*shard {
        let usage = entry.calls.load(Relaxed) - entry.aged_calls.load(Relaxed);
        entry.aged_calls.fetch_add(usage.div_ceil(8), Relaxed);
        by_usage.push((usage, *key));
    }
    by_usage.sort_unstable();
    for (_, key) in &by_usage[..by_usage.len() / 4] {
        shard.remove(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_statements_is_bounded_and_spares_frequent_ones() {
        let table = StatementTable::default();
        for query_id in (1..=10_000).flat_map(|rare| [0, rare]) {
            let key = StatementKey {
                query_id,
                role: RoleId(1),
                database: DatabaseId(1),
            };
            table.entry(key, "select", || None).add_call(Duration::ZERO);
        }
        let report = table.report();
        assert!(report.len() <= SHARDS * SHARD_ENTRIES_MAX);
        assert_eq!((report[0].key.query_id, report[0].calls), (0, 10_000));
    }
}
