//! The tables of a source, as its runner sees them. A sink has none, and commits only its position.
//!
//! The source is a relation whose rows record its position and its runner ([`Progress`]). Each
//! commit replaces them together with the rows of the tables, on condition that nobody else has
//! written them since. So a runner that was deposed, and does not know it, changes nothing.
//!
//! A runner that does not learn the outcome of a commit counts as deposed. The claim of the next
//! one either sees that commit or makes it fail.

use super::RunnerSpec;
use super::loads::Loads;
use super::migration::Migrator;
use super::pending::PendingWrites;
use super::report::status_name;
use super::streaming::StreamingLoads;
use super::table_rows::TableRows;
use catalog::session::Session;
use catalog::{Item, Origin};
use connect::{
    Claim, Failure, Gathering, State as Stage, Status, TableChanges, TableId, Target, TargetError,
};
use connector_config::runner::RunnerId;
use executor::transaction::stage::into_chunks;
use fault_injection::Bug;
use host::BoxFuture;
use node::env::chunks::ChunkSender;
use node::env::transfer::replicate_with_third_copy;
use node::outcome::unknown_outcome;
use repr::error::ErrorKind;
use repr::{ClusterId, Diff, GlobalId, PgTimestamp, Row, ShardId, SqlError, SqlState, Timestamp};
use session::adapter::Adapter;
use state::command::{CatalogOp, Check, Command, Token, Write};
use state::progress::{Progress, SourceProgress, TableProgress};
use state::state::STORED_BYTES_MAX;
use state::{Outcome, State, Txn};
use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::{Mutex, oneshot, watch};

/// An error in the row of a source is cut to this length: it may quote a value.
const ERROR_BYTES_MAX: usize = 2000;

/// How long a large commit waits for its node to notice that its buffers were freed.
const MEMORY_WAIT_MAX: Duration = Duration::from_secs(10);

const SLOT_HINT: &str = "The upstream server first waits for all transactions that are writing. See pg_stat_activity there.";

pub(super) struct Tables {
    adapter: Arc<Adapter>,
    source: GlobalId,
    cluster: Option<ClusterId>,
    shard: ShardId,
    name: String,
    pub is_sink: bool,
    /// All tables of the source, each with the copy that it is to have.
    copies: BTreeMap<GlobalId, u64>,
    /// See [`RunnerSpec::version`].
    version: Option<u64>,
    /// Whether a table is complete with its first commit. A topic is read in many.
    copies_at_once: bool,
    migrator: Migrator,
    runner: RunnerId,
    status: watch::Receiver<Status>,
    /// Rows and bytes per second.
    rates: parking_lot::Mutex<(u64, u64)>,
    /// Locked during each commit, so that the runner has one in flight.
    known: Mutex<RunnerState>,
    loads: parking_lot::Mutex<Loads>,
    streaming: StreamingLoads,
    pending: Arc<Mutex<PendingWrites>>,
}

/// The runner's view of its claim, its progress and its staged chunks.
#[derive(Default)]
struct RunnerState {
    is_claimed: bool,
    /// The rows of the source.
    progress: Progress,
    /// The time of the last commit of `progress`, as far as the runner knows.
    since: Timestamp,
    /// The sequence number of the runner's last token.
    seq: u64,
    /// Whether ENV knows the session that stages chunks.
    has_copy_session: bool,
    /// The token of the next commit of rows and the number of its chunks, if any was sent.
    staged: Option<(Token, u32)>,
    /// Receives the result of staging all chunks sent so far.
    sending: Option<oneshot::Receiver<Result<(), NotStaged>>>,
}

#[derive(Clone)]
enum NotStaged {
    Error(SqlError),
    Refused(Outcome),
}

/// A commit.
#[derive(Default)]
struct Step {
    position: Option<String>,
    /// The new progress of the source's tables; `None`: unchanged.
    tables: Option<BTreeMap<GlobalId, TableProgress>>,
    catalog_ops: Vec<CatalogOp>,
    writes: Vec<Write>,
    loads: Vec<Check>,
    staged: Option<(Token, u32)>,
}

fn failure(error: SqlError) -> TargetError {
    match error.kind() {
        kind if kind.is_no_space() => TargetError::Full(Box::new(error)),
        // A single row is larger than an entry.
        _ if error.sqlstate == SqlState::PROGRAM_LIMIT_EXCEEDED => {
            TargetError::Refused(Box::new(error))
        }
        _ => TargetError::Unavailable(Box::new(error)),
    }
}

/// The time of a commit, or what its outcome means for the runner.
fn committed(outcome: Outcome) -> Result<Timestamp, TargetError> {
    let refused = |why: String| {
        TargetError::Refused(Box::new(SqlError::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            why,
        )))
    };
    Err(match outcome {
        Outcome::Committed { ts } => return Ok(ts),
        Outcome::Conflict { .. } | Outcome::TokenExpired | Outcome::CatalogMoved => {
            TargetError::Deposed
        }
        Outcome::NotLocked(_) => failure(SqlError::new(
            SqlState::LOCK_NOT_AVAILABLE,
            "a session has locked rows",
        )),
        Outcome::NoSpace => failure(node::env::leader_full()),
        Outcome::TooLarge { limit_bytes } if limit_bytes == state::state::STAGED_BYTES_MAX => {
            refused(format!(
                "a transaction can write at most {limit_bytes} bytes"
            ))
        }
        Outcome::TooLarge { limit_bytes } => {
            let what = if limit_bytes == STORED_BYTES_MAX {
                "tables"
            } else {
                "open transactions"
            };
            let message = format!("all {what} together hold at most {limit_bytes} bytes");
            failure(SqlError::new(SqlState::DISK_FULL, message))
        }
        Outcome::UniqueViolation { .. } => refused("a key would occur twice".to_owned()),
        Outcome::Invalid { reason } => refused(reason),
        other @ (Outcome::NameTaken { .. }
        | Outcome::Reserved(_)
        | Outcome::Stale { .. }
        | Outcome::SequenceMoved { .. }) => refused(format!("unexpected outcome {other:?}")),
    })
}

pub(super) fn cut(mut text: String) -> String {
    text.truncate(text.floor_char_boundary(ERROR_BYTES_MAX));
    text
}

impl Tables {
    pub fn new(
        adapter: &Arc<Adapter>,
        source: &Item,
        made_for: &RunnerSpec,
        runner: RunnerId,
        status: watch::Receiver<Status>,
    ) -> Tables {
        Tables {
            adapter: Arc::clone(adapter),
            source: source.id,
            cluster: source.cluster(),
            streaming: StreamingLoads::new(adapter.env(), source.id),
            shard: source.shard().expect("a source has a shard"),
            name: made_for.name.clone(),
            is_sink: source.sink().is_some(),
            copies: made_for.copies.clone(),
            version: made_for.version,
            copies_at_once: !matches!(source.origin(), Some(Origin::Kafka(_))),
            migrator: Migrator::new(adapter, source.id, source.version),
            runner,
            status,
            rates: parking_lot::Mutex::default(),
            known: Mutex::default(),
            loads: parking_lot::Mutex::default(),
            pending: Arc::new(Mutex::new(PendingWrites::new(
                adapter.env().files(),
                adapter.clusters().memory_limit_bytes(),
            ))),
        }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn set_rates(&self, rates: (u64, u64)) {
        *self.rates.lock() = rates;
    }

    pub async fn failed_count(&self) -> usize {
        let known = self.known.lock().await;
        let tables = known.progress.tables.values();
        tables.filter(|table| table.error.is_some()).count()
    }

    pub async fn watch_upstream(&self) -> Infallible {
        self.migrator.watch(self, self.status.clone()).await
    }

    /// Shows the present reasons of the tables that are blocked already.
    pub async fn update_blocked(
        &self,
        mut failures: Vec<(TableId, Failure)>,
    ) -> Result<(), TargetError> {
        let mut known = self.known.lock().await;
        failures.retain(|(id, why)| {
            let table = known.progress.tables.get(id);
            table.is_some_and(|table| {
                table.is_blocked && table.error != Some(cut(why.message.clone()))
            })
        });
        if failures.is_empty() {
            return Ok(());
        }
        self.fail(&mut known, &failures).await
    }

    async fn fail(
        &self,
        known: &mut RunnerState,
        failures: &[(TableId, Failure)],
    ) -> Result<(), TargetError> {
        let step = Step {
            tables: Some(self.table_rows(known).failed(failures)),
            // This only gives the catalog a new version: plans remember that their tables were complete.
            catalog_ops: vec![CatalogOp::DropItems(vec![])],
            ..known.step()
        };
        self.send(known, step).await?;
        for same in failures.chunk_by(|a, b| a.1 == b.1) {
            let (_, why) = &same[0];
            let (error, hint) = (cut(why.message.clone()), why.hint.as_deref());
            tracing::error!(
                source = self.name,
                error,
                hint,
                "a table of a source has failed"
            );
        }
        Ok(())
    }

    /// Shows the status in the row of the source, as every commit does.
    pub async fn show(&self) -> Result<(), TargetError> {
        let mut known = self.known.lock().await;
        let step = known.step();
        if !known.is_claimed || known.progress.source == Some(self.row(step.position.clone())) {
            return Ok(());
        }
        self.send(&mut known, step).await
    }

    fn row(&self, position: Option<String>) -> SourceProgress {
        let status = self.status.borrow();
        let (rows_per_second, bytes_per_second) = *self.rates.lock();
        let behind_since = status.behind_since(self.adapter.host().clock.wall_us());
        let behind_since = behind_since.and_then(|us| i64::try_from(us).ok());
        let waits = (status.state == Stage::CreatingSlot).then(|| SLOT_HINT.to_owned());
        let warning = status.standby.role().warning().map(str::to_owned);
        SourceProgress {
            status: status_name(status.state).to_owned(),
            error: status.error.clone().map(cut),
            hint: status.hint.clone().map(cut).or(waits).or(warning),
            position,
            runner: self.runner.to_string(),
            rows: status.rows,
            bytes: status.bytes,
            rows_per_second,
            bytes_per_second,
            lag_bytes: status.lag_bytes,
            behind_since: behind_since.and_then(|us| PgTimestamp::from_unix_micros(us).ok()),
        }
    }

    fn token(&self, known: &mut RunnerState, session: Session) -> Token {
        known.seq += 1;
        Token {
            session,
            seq: known.seq,
            base: self.adapter.env().storage().view().applied(),
        }
    }

    /// Runs a request to ENV on the threads of sessions. A lone request does Raft's work on the
    /// thread that waits for it, and that must not be one that runners keep busy.
    pub async fn at_env<
        T: Send + 'static,
        F: Future<Output = Result<T, SqlError>> + Send + 'static,
    >(
        &self,
        request: impl FnOnce(Arc<Adapter>) -> F,
    ) -> Result<T, SqlError> {
        let (reply, answer) = oneshot::channel();
        let request = request(Arc::clone(&self.adapter));
        let task = async move { drop(reply.send(request.await)) };
        drop(
            self.adapter
                .host()
                .spawn
                .spawn("source-request", Box::pin(task)),
        );
        answer.await.unwrap_or_else(|_| Err(unknown_outcome()))
    }

    /// The state with every commit that was acknowledged before this call.
    async fn latest(&self) -> Result<Arc<State>, TargetError> {
        let point = self.at_env(|adapter| async move { adapter.read_points().join().await });
        Ok(point.await.map_err(failure)?.state)
    }

    async fn send_txn(&self, txn: Txn) -> Result<Timestamp, TargetError> {
        let cluster = self.cluster;
        match self
            .at_env(|adapter| async move { adapter.committer().commit(cluster, txn).await })
            .await
        {
            Ok(outcome) => committed(outcome),
            Err(error) if error.kind() == ErrorKind::UnknownOutcome => Err(TargetError::Deposed),
            Err(error) => Err(failure(error)),
        }
    }

    /// Commits an empty transaction in the staging session, so that ENV drops its staged chunks.
    async fn commit_nothing(&self, known: &mut RunnerState) -> Result<Timestamp, TargetError> {
        let empty = Txn {
            token: self.token(known, self.runner.copy_session()),
            schema: vec![],
            catalog_ops: vec![],
            checks: vec![],
            writes: vec![],
            staged: 0,
        };
        self.send_txn(empty).await
    }

    /// The state with the runner's last commit, which this node may not have applied yet.
    async fn own_state(&self) -> Result<Arc<State>, TargetError> {
        let (since, env) = (self.known.lock().await.since, self.adapter.env());
        env.wait_for_time(since).await.map_err(failure)?;
        Ok(env.storage().view())
    }

    /// Works on the pending writes on another thread. That may take minutes, during which the runner
    /// has to answer its upstream server.
    async fn with_pending<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut PendingWrites, &State) -> Result<T, SqlError> + Send + 'static,
    ) -> Result<T, TargetError> {
        let mut pending = Arc::clone(&self.pending).lock_owned().await;
        let state = self.own_state().await?;
        let work = move || work(&mut pending, &state);
        node::env::transfer::blocking(self.adapter.env(), work)
            .await
            .map_err(failure)
    }

    /// The writes of the changes that do not stay pending.
    async fn writes(&self, changes: Vec<TableChanges>) -> Result<Vec<Write>, TargetError> {
        let (state, mut writes) = (self.adapter.env().storage().view(), vec![]);
        for changes in changes {
            let write = write_of(&state, changes)?;
            if self.pending.lock().await.wants(&state, &write) {
                self.with_pending(|pending, state| pending.add(state, write))
                    .await?;
            } else {
                writes.push(write);
            }
        }
        Ok(writes)
    }

    /// Divides the last changes of a commit and the pending writes. Returns the writes for the log, and
    /// the streaming loads; other loads are in `self.loads`.
    async fn divide(
        &self,
        changes: Vec<TableChanges>,
    ) -> Result<(Vec<Write>, Vec<Check>), TargetError> {
        let mut writes = self.writes(changes).await?;
        let has_pending = !self.pending.lock().await.is_empty();
        let mut spilled = vec![];
        if has_pending {
            for (write, load) in self.with_pending(PendingWrites::finish).await? {
                spilled.extend((!load.is_empty()).then_some((write.shard, load)));
                writes.push(write);
            }
        }
        let may_load = |shard| {
            !self.loads.lock().has_writes_to(shard) && spilled.iter().all(|(id, _)| *id != shard)
        };
        let streamed = self.streaming.take_loads(&mut writes, may_load).await;
        let mut writes = self.divert(writes).await?;
        for (shard, load) in spilled {
            self.loads.lock().add(shard, load);
        }
        if has_pending && !self.loads.lock().is_empty() {
            self.stage_beside_loads(std::mem::take(&mut writes)).await?;
        }
        Ok((writes, streamed))
    }

    /// A node that is short of memory refuses rows for the log, and the work on large loads may cause
    /// that in every attempt. So beside loads, the rows are staged first, once memory is free again.
    async fn stage_beside_loads(&self, writes: Vec<Write>) -> Result<(), TargetError> {
        let env = self.adapter.env();
        let clock = &*self.adapter.host().clock;
        let began = clock.now();
        while env.memory_low().load(Ordering::Relaxed) && clock.now().since(began) < MEMORY_WAIT_MAX
        {
            clock.sleep(MEMORY_WAIT_MAX / 100).await;
        }
        self.send_chunks(into_chunks(writes)).await
    }

    /// Moves the rows of large writes into loads. Returns the rest when the log can take it.
    async fn divert(&self, mut writes: Vec<Write>) -> Result<Vec<Write>, TargetError> {
        let env = self.adapter.env();
        for write in &mut writes {
            let (state, config) = (env.storage().view(), env.files().config());
            let diverted = self.loads.lock().divert(&state, config, write);
            diverted.map_err(failure)?;
        }
        env.wait_for_flush(&writes).await.map_err(failure)?;
        Ok(writes)
    }

    /// Sends chunks of the next commit, after those of earlier calls. The chunks wait on the
    /// threads of sessions, so ENV is kept busy while the runner decodes more rows.
    async fn send_chunks(&self, chunks: VecDeque<Vec<Write>>) -> Result<(), TargetError> {
        if chunks.iter().all(Vec::is_empty) {
            return Ok(());
        }
        let mut known = self.known.lock().await;
        if !known.has_copy_session {
            // The token of a session that ENV does not know expires when many other sessions end.
            self.commit_nothing(&mut known).await?;
            known.has_copy_session = true;
        }
        let (token, first) = match known.staged {
            Some(staged) => staged,
            None => (self.token(&mut known, self.runner.copy_session()), 0),
        };
        known.staged = Some((token, first + chunks.len() as u32));
        let (arrived, sending) = oneshot::channel();
        let earlier = known.sending.replace(sending);
        drop(known);
        let cluster = self.cluster;
        let sent = self.at_env(|adapter| async move {
            if let Some(earlier) = earlier
                && let Ok(Err(refusal)) = earlier.await
            {
                let _ = arrived.send(Err(refusal.clone()));
                return Ok(Err(refusal));
            }
            let sent = propose_chunks(&adapter, cluster, token, first, chunks).await;
            let _ = arrived.send(sent.clone());
            Ok(sent)
        });
        match sent.await.map_err(failure)? {
            Ok(()) => Ok(()),
            Err(NotStaged::Error(error)) => Err(failure(error)),
            Err(NotStaged::Refused(outcome)) => committed(outcome).map(drop),
        }
    }

    /// Replaces the rows of the source, with everything else that belongs to the step.
    async fn send(&self, known: &mut RunnerState, step: Step) -> Result<(), TargetError> {
        let Step {
            position,
            tables,
            catalog_ops,
            mut writes,
            loads: mut checks,
            staged,
        } = step;
        let row = self.row(position);
        let is_unsettled = |table: &TableProgress| table.gaps.is_unsettled();
        let tables = tables.or_else(|| {
            let mut tables = known.progress.tables.values();
            tables
                .any(is_unsettled)
                .then(|| self.table_rows(known).finish())
        });
        let mut updates: Vec<(Row, Diff)> = vec![(row.to_row(), 1)];
        updates.extend(known.progress.source.iter().map(|old| (old.to_row(), -1)));
        if let Some(tables) = &tables {
            for (rows, diff) in [(&known.progress.tables, -1), (tables, 1)] {
                updates.extend(rows.iter().map(|(id, table)| (table.to_row(*id), diff)));
            }
        }
        writes.push(Write {
            shard: self.shard,
            updates,
            truncate: false,
        });
        let (token, staged) = staged.unwrap_or_else(|| (self.token(known, self.runner.session), 0));
        checks.push(Check::ShardUnchanged {
            shard: self.shard,
            since: known.since,
        });
        let txn = Txn {
            token,
            schema: Vec::from_iter(self.version.map(|version| (self.source, version))),
            catalog_ops,
            checks,
            writes,
            staged,
        };
        known.since = self.send_txn(txn).await?;
        known.progress.source = Some(row);
        if let Some(tables) = tables {
            known.progress.tables = tables;
        }
        Ok(())
    }

    /// The rows of the source's tables, for the next commit.
    fn table_rows(&self, known: &RunnerState) -> TableRows<'_> {
        let level = self.adapter.env().storage().view().catalog().level;
        TableRows::new(&known.progress, &self.copies, known.since, level)
    }

    /// Ends the sessions of a runner on another node. If that node is dead, the runner's staged
    /// chunks would otherwise remain.
    async fn end_sessions(&self, earlier: RunnerId) {
        let sessions = vec![earlier.session, earlier.copy_session()];
        let command = Command::EndSessions { sessions };
        // If this fails, the sessions end when their node restarts.
        let _ = self
            .at_env(|adapter| async move { adapter.env().propose(&command).await })
            .await;
    }
}

impl RunnerState {
    /// A step that changes nothing.
    fn step(&self) -> Step {
        let source = self.progress.source.as_ref();
        Step {
            position: source.and_then(|source| source.position.clone()),
            ..Step::default()
        }
    }
}

async fn propose_chunks(
    adapter: &Adapter,
    cluster: Option<ClusterId>,
    token: Token,
    first: u32,
    chunks: VecDeque<Vec<Write>>,
) -> Result<(), NotStaged> {
    let mut sender = ChunkSender::new(adapter.committer(), cluster, token, first, chunks);
    while let Some(outcome) = sender.stage_next().await {
        match outcome.map_err(NotStaged::Error)? {
            // A later chunk may delete the other row: the commit decides.
            None | Some(Outcome::UniqueViolation { .. }) => {}
            Some(outcome) => return Err(NotStaged::Refused(outcome)),
        }
    }
    Ok(())
}

fn write_of(state: &State, changes: TableChanges) -> Result<Write, TargetError> {
    Ok(Write {
        shard: shard_of(state, changes.table)?,
        updates: changes.rows,
        truncate: changes.truncate,
    })
}

fn shard_of(state: &State, table: TableId) -> Result<ShardId, TargetError> {
    let shard = state.catalog().item(table).and_then(|item| item.shard());
    // The table was dropped, so another runner is about to start.
    shard.ok_or(TargetError::Deposed)
}

impl Drop for Tables {
    fn drop(&mut self) {
        if self.known.get_mut().seq > 0 {
            self.adapter.end_session(self.runner.session.number);
            self.adapter.end_session(self.runner.copy_session().number);
        }
    }
}

impl Target for Tables {
    fn claim(&self) -> BoxFuture<'_, Result<Claim, TargetError>> {
        Box::pin(async move {
            let mut known = self.known.lock().await;
            let state = self.latest().await?;
            if connector_config::copies(state.catalog(), self.source) != self.copies {
                return Err(TargetError::Deposed);
            }
            known.progress = Progress::read(&state, self.shard);
            known.since = state
                .shard(self.shard)
                .ok_or(TargetError::Deposed)?
                .last_write();
            drop(state);
            let earlier = known.progress.source.as_ref();
            let earlier = earlier.and_then(|source| RunnerId::parse(&source.runner));
            if let Some(earlier) = earlier.filter(|earlier| earlier.era == self.runner.era) {
                if earlier.is_later_than(&self.runner) {
                    return Err(TargetError::Deposed);
                }
                // Ending its sessions makes the earlier runner's commits fail. If one came in
                // between, the claim fails once.
                if earlier.session.gateway.node != self.adapter.gateway().node {
                    self.end_sessions(earlier).await;
                }
            }
            let mut step = known.step();
            let (tables, claim) = self.table_rows(&known).claimed(step.position.clone());
            step.tables = Some(tables);
            self.send(&mut known, step).await?;
            known.is_claimed = true;
            Ok(claim)
        })
    }

    fn verify_claim(&self) -> BoxFuture<'_, Result<(), TargetError>> {
        Box::pin(async move {
            let source = Progress::read(&*self.latest().await?, self.shard).source;
            if source.is_some_and(|source| source.runner == self.runner.to_string()) {
                Ok(())
            } else {
                Err(TargetError::Deposed)
            }
        })
    }

    fn lookup<'a>(
        &'a self,
        table: TableId,
        keys: &'a [Row],
    ) -> BoxFuture<'a, Result<Vec<Option<Row>>, TargetError>> {
        Box::pin(async move {
            let state = self.own_state().await?;
            let pending = self.pending.lock().await;
            pending
                .lookup(&state, shard_of(&state, table)?, keys)
                .map_err(failure)
        })
    }

    fn count_rows<'a>(
        &'a self,
        table: TableId,
        rows: &'a [Row],
    ) -> BoxFuture<'a, Result<Vec<Diff>, TargetError>> {
        Box::pin(async move {
            let state = self.own_state().await?;
            let pending = self.pending.lock().await;
            pending
                .count_rows(&state, shard_of(&state, table)?, rows)
                .map_err(failure)
        })
    }

    fn stage_piece(&self, changes: Vec<TableChanges>) -> BoxFuture<'_, Result<(), TargetError>> {
        Box::pin(async move {
            for changes in changes {
                let write = write_of(&self.adapter.env().storage().view(), changes)?;
                self.with_pending(|pending, state| pending.add(state, write))
                    .await?;
            }
            Ok(())
        })
    }

    fn stage(&self, changes: Vec<TableChanges>) -> BoxFuture<'_, Result<(), TargetError>> {
        Box::pin(async move {
            let writes = self.divert(self.writes(changes).await?).await?;
            self.send_chunks(into_chunks(writes)).await
        })
    }

    fn unstage(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            *self.loads.lock() = Loads::default();
            self.pending.lock().await.clear();
            let mut known = self.known.lock().await;
            if let Some(sending) = known.sending.take() {
                // Calls that were dropped may still be sending.
                let _ = sending.await;
            }
            if known.staged.take().is_none() {
                return;
            }
            // If this fails, the chunks are dropped with the next ones, or with the session.
            let _ = self.commit_nothing(&mut known).await;
        })
    }

    fn commit(
        &self,
        changes: Vec<TableChanges>,
        position: String,
        copied: Vec<TableId>,
    ) -> BoxFuture<'_, Result<(), TargetError>> {
        Box::pin(async move {
            let (writes, streamed) = self.divide(changes).await?;
            let (loads, env) = (std::mem::take(&mut *self.loads.lock()), self.adapter.env());
            let (mut chunks, files) = (into_chunks(writes), Arc::clone(env.files()));
            let mut loads = if loads.is_empty() {
                vec![]
            } else {
                node::env::transfer::blocking(env, move || loads.finish(&files))
                    .await
                    .map_err(failure)?
            };
            // The first copy of a table is rare and large, so it does not wait for a third node.
            for check in loads.iter_mut().filter(|_| copied.is_empty()) {
                if let Check::Loaded(load) = check {
                    let parts = load.forest.parts().cloned().collect();
                    replicate_with_third_copy(env, load.shard, parts, &mut load.holders)
                        .await
                        .map_err(failure)?;
                }
            }
            let writes = chunks.pop_back().unwrap_or_default();
            self.send_chunks(chunks).await?;
            let mut known = self.known.lock().await;
            if !streamed.is_empty() && Bug::PositionApartFromLoad.is_active() {
                let early = Step {
                    position: Some(position.clone()),
                    ..Step::default()
                };
                self.send(&mut known, early).await?;
            }
            loads.extend(streamed);
            let step = Step {
                position: Some(position),
                tables: (!copied.is_empty())
                    .then(|| self.table_rows(&known).copied(&copied, self.copies_at_once)),
                catalog_ops: vec![],
                writes,
                loads,
                staged: known.staged,
            };
            self.send(&mut known, step).await?;
            known.staged = None;
            Ok(())
        })
    }

    fn gathering(&self) -> Option<Gathering> {
        self.streaming.gathering()
    }

    fn give_up<'a>(
        &'a self,
        tables: &'a [TableId],
        why: &'a Failure,
    ) -> BoxFuture<'a, Result<(), TargetError>> {
        Box::pin(async move {
            let failures = self.migrator.report(self, tables, why).await?;
            self.fail(&mut *self.known.lock().await, &failures).await
        })
    }

    fn caught_up(&self) -> BoxFuture<'_, Result<(), TargetError>> {
        Box::pin(async move {
            let mut known = self.known.lock().await;
            let tables = self.table_rows(&known).caught_up();
            if tables == known.progress.tables {
                return Ok(());
            }
            let step = Step {
                tables: Some(tables),
                ..known.step()
            };
            self.send(&mut known, step).await
        })
    }
}
