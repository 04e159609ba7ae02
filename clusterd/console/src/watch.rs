//! Queries that the page has repeated, because system relations cannot be subscribed to.
//!
//! Equal watches of one role share one execution, so more open consoles cost only more messages. Each
//! watcher waits for a lock. Its holder runs the query with its own login and publishes changed
//! results, which all forward. When the holder leaves, the next takes over.

use crate::job::JobContext;
use crate::protocol::{Query, Reply, RequestId, with_id};
use crate::results::{ResultReader, StatementResult};
use frontend::script::run_repeated;
use repr::RoleId;
use repr::error::Result;
use session::login::Login;
use session::statement::prepared::Prepared;
use session::weak_map::WeakMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

const ROWS_MAX: usize = 100_000;
const INTERVAL_MIN: Duration = Duration::from_millis(500);
const INTERVAL_MAX: Duration = Duration::from_secs(60);

/// These settings override the role's. With stale reads, a node without a majority can still report
/// its state.
const SETTINGS: &[(&str, &str)] = &[
    ("application_name", "console-watch"),
    ("clusterd.isolation", "stale serializable"),
    ("default_transaction_isolation", "serializable"),
    ("default_transaction_read_only", "on"),
    ("statement_timeout", "10s"),
    ("search_path", "pg_catalog"),
    ("timezone", "UTC"),
    ("datestyle", "ISO"),
];

/// The watches of this node.
#[derive(Default)]
pub struct Watches(WeakMap<WatchKey, SharedWatch>);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct WatchKey {
    role: RoleId,
    database: String,
    query: Query,
    interval: Duration,
}

#[derive(Default)]
struct SharedWatch {
    poller: tokio::sync::Mutex<()>,
    /// The last reply, encoded; empty before the first.
    latest: watch::Sender<String>,
}

/// Runs until the job is dropped or the client's ticket is void.
pub async fn serve(
    job: JobContext,
    watches: Arc<Watches>,
    id: RequestId,
    query: Query,
    interval: Duration,
) {
    let client = &job.client;
    let key = WatchKey {
        role: client.role(),
        database: client.database.clone(),
        query,
        interval: interval.clamp(INTERVAL_MIN, INTERVAL_MAX),
    };
    let shared = watches
        .0
        .get_or_insert(key.clone(), |_| true, SharedWatch::default);
    let ended = tokio::select! {
        biased;
        ended = forward(&job, &shared, id) => ended,
        ended = poll(&job, &shared, &key) => ended,
    };
    if let Err(error) = ended {
        job.send(Reply::error(error).to(id)).await;
    }
}

async fn forward(job: &JobContext, shared: &SharedWatch, id: RequestId) -> Result<()> {
    let mut latest = shared.latest.subscribe();
    if !latest.borrow().is_empty() {
        latest.mark_changed();
    }
    // A slow client skips results, and no copy waits for it.
    while latest.changed().await.is_ok()
        && let Ok(slot) = job.outbox.reserve().await
    {
        job.client.local_login()?;
        slot.send(with_id(&latest.borrow_and_update(), id));
    }
    Ok(())
}

/// Returns the errors that concern only this client.
async fn poll(job: &JobContext, shared: &SharedWatch, key: &WatchKey) -> Result<()> {
    let _poller = shared.poller.lock().await;
    let adapter = &job.client.adapter;
    let mut plan = None;
    loop {
        let result = execute(job, job.client.local_login()?, &key.query, &mut plan).await;
        if job.is_cancelled() {
            return Ok(());
        }
        let mut reply = result.map_or_else(Reply::error, Reply::Result).encode();
        let mut memory = None;
        if let Err(error) = adapter.memory().hold(&mut memory, reply.len()) {
            reply = Reply::error(error).encode();
        }
        shared
            .latest
            .send_if_modified(|latest| std::mem::replace(latest, reply) != *latest);
        adapter.host().clock.sleep(key.interval).await;
    }
}

/// Each execution has a new session, so it needs the rights of a new connection.
async fn execute(
    job: &JobContext,
    login: Login,
    query: &Query,
    plan: &mut Option<Arc<Prepared>>,
) -> Result<StatementResult> {
    let mut session = job.attach(job.client.polling_session(login, SETTINGS)?);

    let output = run_repeated(&mut session, &query.sql, &query.params(), plan).await?;
    ResultReader::new(ROWS_MAX).read(&session, output)
}
