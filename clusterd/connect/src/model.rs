//! The database's side as a model in memory, for tests of connectors. It checks what it is given.

mod clock;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use host::BoxFuture;
use repr::format::to_text;
use repr::{Datum, Diff, FormatCtx, Row, RowArena, SqlType};
use tokio::sync::watch;

use crate::{Claim, Failure, TableChanges, TableId, Target, TargetError};

pub use clock::fast_clock;

/// The form of a table.
#[derive(Clone, Debug)]
pub struct Table {
    pub types: Vec<SqlType>,
    /// Empty: it has no key.
    pub key: Vec<usize>,
}

/// Rows by their canonical keys, or by numbers.
type Rows = BTreeMap<Row, Row>;

/// The tables of a source.
pub struct Database {
    tables: BTreeMap<TableId, Table>,
    state: Mutex<State>,
    /// Counts commits, so that tasks can wait for them.
    commits: watch::Sender<u64>,
}

#[derive(Default)]
struct State {
    progress: Claim,
    /// Why tables were given up.
    failures: BTreeMap<TableId, String>,
    rows: BTreeMap<TableId, Rows>,
    staged: Vec<TableChanges>,
    /// The rows after the pieces of a transaction, if there are any.
    pending: Option<BTreeMap<TableId, Rows>>,
    /// The number of the last claim.
    claims: u64,
}

/// Runs at a step of a runner. The runner waits for the returned future.
pub type Hook = Arc<dyn Fn(Step) -> BoxFuture<'static, Result<(), TargetError>> + Send + Sync>;

/// A step of a runner in the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Claim,
    Verify,
    Lookup,
    Stage,
    /// Before a commit takes effect.
    Commit,
    /// After it has.
    Committed,
}

/// One runner's access to the database.
pub struct ModelTarget {
    database: Arc<Database>,
    claim: AtomicU64,
    hook: Hook,
}

impl Database {
    pub fn new(tables: BTreeMap<TableId, Table>) -> Arc<Database> {
        Arc::new(Database {
            tables,
            state: Mutex::default(),
            commits: watch::Sender::new(0),
        })
    }

    /// For a runner that nothing disturbs.
    pub fn access(self: &Arc<Self>) -> Arc<ModelTarget> {
        self.access_with(Arc::new(|_| Box::pin(async { Ok(()) })))
    }

    pub fn access_with(self: &Arc<Self>, hook: Hook) -> Arc<ModelTarget> {
        Arc::new(ModelTarget {
            database: self.clone(),
            claim: AtomicU64::new(0),
            hook,
        })
    }

    pub fn position(&self) -> Option<String> {
        self.state().progress.position.clone()
    }

    /// Sets the position to another one.
    pub fn set_position(&self, position: String) {
        self.state().progress.position = Some(position);
    }

    /// Why a table was given up.
    pub fn failure(&self, id: TableId) -> Option<String> {
        self.state().failures.get(&id).cloned()
    }

    pub fn is_copied(&self, id: TableId) -> bool {
        self.state().progress.copied.contains(&id)
    }

    /// The rows of a table as text, sorted.
    pub fn text(&self, id: TableId) -> Vec<Vec<Option<String>>> {
        let types = &self.tables[&id].types;
        let settings = FormatCtx::default();
        let state = self.state();
        let rows = state
            .rows
            .get(&id)
            .into_iter()
            .flat_map(|rows| rows.values());
        let text = |row: &Row| {
            let value = |(datum, ty): (Datum<'_>, &SqlType)| {
                (!datum.is_null()).then(|| to_text(ty, datum, &settings))
            };
            row.iter().zip(types).map(value).collect()
        };
        let mut rows: Vec<Vec<Option<String>>> = rows.map(text).collect();
        rows.sort();
        rows
    }

    /// Waits until a condition holds after a commit.
    pub async fn until(&self, condition: impl Fn() -> bool) {
        let mut commits = self.commits.subscribe();
        while !condition() {
            commits.changed().await.expect("the sender lives");
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no panic while locked")
    }
}

fn apply(
    all: &mut BTreeMap<TableId, Rows>,
    tables: &BTreeMap<TableId, Table>,
    changes: TableChanges,
) {
    let TableChanges {
        table,
        truncate,
        rows,
    } = changes;
    let stored = all.entry(table).or_default();
    if truncate {
        stored.clear();
    }
    let definition = &tables[&table];
    if definition.key.is_empty() {
        return apply_without_key(stored, rows);
    }
    let (removed, added): (Vec<_>, Vec<_>) = rows.into_iter().partition(|(_, diff)| *diff < 0);
    for (row, diff) in removed {
        assert_eq!(diff, -1);
        let old = stored.remove(&key(definition, &row));
        assert_eq!(old, Some(row), "a removed row is one of the table");
    }
    for (row, diff) in added {
        assert_eq!(diff, 1);
        let old = stored.insert(key(definition, &row), row);
        assert_eq!(old, None, "a new row has a new key");
    }
}

fn apply_without_key(stored: &mut Rows, updates: Vec<(Row, Diff)>) {
    let mut rows = Vec::from_iter(std::mem::take(stored).into_values());
    for (row, diff) in updates {
        for _ in diff..0 {
            let at = rows.iter().position(|other| *other == row);
            rows.swap_remove(at.expect("a removed row is one of the table"));
        }
        rows.extend((0..diff).map(|_| row.clone()));
    }
    *stored = (0..)
        .map(|number| Row::pack_slice(&[Datum::Int64(number)]))
        .zip(rows)
        .collect();
}

fn key(table: &Table, row: &Row) -> Row {
    let arena = RowArena::new();
    let datums = row.unpack();
    let canonical = |at: &usize| datums[*at].key_canonical(&table.types[*at], &arena);
    Row::pack(table.key.iter().map(canonical))
}

impl ModelTarget {
    /// The state, if this runner is still the one.
    fn own(&self) -> Result<MutexGuard<'_, State>, TargetError> {
        let state = self.database.state();
        if state.claims == self.claim.load(Ordering::Relaxed) {
            Ok(state)
        } else {
            Err(TargetError::Deposed)
        }
    }
}

impl Target for ModelTarget {
    fn claim(&self) -> BoxFuture<'_, Result<Claim, TargetError>> {
        Box::pin(async {
            (self.hook)(Step::Claim).await?;
            let mut state = self.database.state();
            state.claims += 1;
            state.staged.clear();
            state.pending = None;
            self.claim.store(state.claims, Ordering::Relaxed);
            Ok(state.progress.clone())
        })
    }

    fn verify_claim(&self) -> BoxFuture<'_, Result<(), TargetError>> {
        Box::pin(async {
            (self.hook)(Step::Verify).await?;
            self.own().map(drop)
        })
    }

    fn lookup<'a>(
        &'a self,
        table: TableId,
        keys: &'a [Row],
    ) -> BoxFuture<'a, Result<Vec<Option<Row>>, TargetError>> {
        Box::pin(async move {
            (self.hook)(Step::Lookup).await?;
            let state = self.own()?;
            let rows = state.pending.as_ref().unwrap_or(&state.rows).get(&table);
            let find = |key| rows.and_then(|rows| rows.get(key).cloned());
            Ok(keys.iter().map(find).collect())
        })
    }

    fn count_rows<'a>(
        &'a self,
        table: TableId,
        rows: &'a [Row],
    ) -> BoxFuture<'a, Result<Vec<Diff>, TargetError>> {
        Box::pin(async move {
            (self.hook)(Step::Lookup).await?;
            let state = self.own()?;
            let stored = state.pending.as_ref().unwrap_or(&state.rows).get(&table);
            let all = || stored.into_iter().flat_map(Rows::values);
            Ok(rows
                .iter()
                .map(|row| all().filter(|other| *other == row).count() as Diff)
                .collect())
        })
    }

    fn stage_piece(&self, changes: Vec<TableChanges>) -> BoxFuture<'_, Result<(), TargetError>> {
        Box::pin(async move {
            (self.hook)(Step::Stage).await?;
            let state = &mut *self.own()?;
            let rows = state.pending.get_or_insert_with(|| state.rows.clone());
            for change in changes {
                apply(rows, &self.database.tables, change);
            }
            Ok(())
        })
    }

    fn stage(&self, changes: Vec<TableChanges>) -> BoxFuture<'_, Result<(), TargetError>> {
        Box::pin(async move {
            (self.hook)(Step::Stage).await?;
            let mut state = self.own()?;
            for change in changes {
                if change.truncate {
                    state.staged.retain(|staged| staged.table != change.table);
                }
                state.staged.push(change);
            }
            Ok(())
        })
    }

    fn unstage(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Ok(mut state) = self.own() {
                state.staged.clear();
                state.pending = None;
            }
        })
    }

    fn give_up<'a>(
        &'a self,
        tables: &'a [TableId],
        why: &'a Failure,
    ) -> BoxFuture<'a, Result<(), TargetError>> {
        Box::pin(async move {
            let mut state = self.own()?;
            for id in tables {
                state.progress.copied.remove(id);
                state.progress.failed.insert(*id);
                state.failures.insert(*id, why.message.clone());
            }
            self.database.commits.send_modify(|commits| *commits += 1);
            Ok(())
        })
    }

    fn commit(
        &self,
        changes: Vec<TableChanges>,
        position: String,
        copied: Vec<TableId>,
    ) -> BoxFuture<'_, Result<(), TargetError>> {
        Box::pin(async move {
            (self.hook)(Step::Commit).await?;
            {
                let mut state = self.own()?;
                // Positions of other systems have no order that the model knows.
                let lsn = |text: &str| text.parse().ok().map(|at: crate::Position| at.lsn);
                assert!(state.progress.position.as_deref().and_then(lsn) <= lsn(&position));
                if let Some(rows) = state.pending.take() {
                    state.rows = rows;
                }
                let staged = std::mem::take(&mut state.staged);
                for change in staged.into_iter().chain(changes) {
                    apply(&mut state.rows, &self.database.tables, change);
                }
                state.progress.position = Some(position);
                state.progress.failed.retain(|id| !copied.contains(id));
                state.progress.copied.extend(copied);
            }
            self.database.commits.send_modify(|commits| *commits += 1);
            (self.hook)(Step::Committed).await
        })
    }
}
