//! Write locks: they make the writers of a row wait for each other, instead of failing at commit.
//!
//! They are in the memory of ENV's leader (`manager`, `table`). Its own sessions call it, and other
//! gateways have a `stream` to it. Nothing here is needed for correctness: locks end without notice
//! when the leader changes or a stream breaks, and then the checks at commit decide.
//!
//! A single statement makes no request. Its transaction names its locks, and the leader holds them
//! while the commit is in flight (`CommitLocks`).

mod manager;
mod metrics;
mod stream;
mod table;

pub use metrics::LockMetrics;

use crate::env::Env;
use bytes::Bytes;
use catalog::session::Session;
use host::BoxFuture;
use manager::LockManager;
use mesh::{Message, Refusal, Request, Stream};
use parking_lot::Mutex;
use protocol::write_locks::{AcquireRequest, LockAnswer, LockCommand, LockReport};
use protocol::{Kind, Lane};
use repr::Level;
use state::command::{CatalogOp, Check, Token};
use state::lock::Unlock;
use state::{Outcome, Txn};
use std::sync::{Arc, Weak};
use std::time::Duration;
use stream::LeaderLink;
use tokio::sync::oneshot;

/// The feature level from which nodes understand write locks.
pub const SINCE: Level = Level(2);
/// How often the manager looks at the locks in ENV's state, and whether this node still leads.
const FOLLOW_EVERY: Duration = Duration::from_millis(250);
const REPORT_WITHIN: Duration = Duration::from_secs(2);

pub(super) struct WriteLocks {
    /// While this node leads.
    manager: Mutex<Option<LockManager>>,
    link: Mutex<Option<LeaderLink>>,
    metrics: LockMetrics,
}

impl WriteLocks {
    pub fn new() -> WriteLocks {
        WriteLocks {
            manager: Mutex::default(),
            link: Mutex::default(),
            metrics: LockMetrics::new(),
        }
    }
}

/// Asks for locks. When it returns, this node has applied the commits of their earlier holders.
/// `None`: there is no leader, or it has changed. If the future is dropped, the request waits on
/// until the session's next [`release`].
pub async fn acquire(
    env: &Arc<Env>,
    session: Session,
    request: AcquireRequest,
) -> Option<LockAnswer> {
    let (leader, command) = (env.leader()?, LockCommand::Acquire(request));
    if leader == env.node() {
        let (reply, answer) = oneshot::channel();
        with_manager(env, |manager| {
            manager.execute(session, command, Some(reply))
        });
        return answer.await.ok();
    }
    let (reply, answer) = oneshot::channel();
    {
        let mut link = env.write_locks.link.lock();
        link.take_if(|link| !link.reaches(leader));
        let link = link.get_or_insert_with(|| LeaderLink::open(env, session.gateway, leader));
        link.send(session.number, command, Some(reply));
    }
    let (answer, index) = answer.await.ok()?;
    env.applied_in_time(index).await?.ok()?;
    Some(answer)
}

/// Sends a command that has no answer, to wherever the session may have locks.
pub fn release(env: &Env, session: Session, command: LockCommand) {
    if let Some(link) = &*env.write_locks.link.lock() {
        link.send(session.number, command.clone(), None);
    }
    if let Some(manager) = &mut *env.write_locks.manager.lock() {
        manager.execute(session, command, None);
    }
}

/// The write locks of all nodes; `None` if the leader does not answer.
pub async fn report(env: &Env) -> Option<LockReport> {
    if env.storage.view().catalog().level < SINCE {
        return None;
    }
    let message = Message::new(Lane::Control, Kind::LOCK_REPORT, Bytes::new());
    let answer = env.request_report(env.leader()?, message, REPORT_WITHIN);
    LockReport::decode(&answer.await?).ok()
}

pub fn metrics(env: &Env) -> &LockMetrics {
    &env.write_locks.metrics
}

/// Calls `f` with the manager of this term, if this node leads.
fn with_manager<T>(env: &Env, f: impl FnOnce(&mut LockManager) -> T) -> Option<T> {
    let mut manager = env.write_locks.manager.lock();
    let term = (env.leader() == Some(env.node())).then(|| env.term());
    manager.take_if(|manager| Some(manager.term) != term);
    let term = term?;
    let new = || LockManager::new(term, env.storage.clone(), metrics(env).clone());
    Some(f(manager.get_or_insert_with(new)))
}

/// Registers the handlers for other nodes, and starts the manager's task.
pub(super) fn serve(env: &Arc<Env>) {
    let served = Arc::clone(env);
    let open = move |request: Request, stream: Stream| -> BoxFuture<'static, ()> {
        Box::pin(stream::serve(Arc::clone(&served), request, stream))
    };
    let served = Arc::clone(env);
    let report = move |_: Request| -> BoxFuture<'static, Result<Bytes, Refusal>> {
        let report = with_manager(&served, |manager| manager.report()).unwrap_or_default();
        Box::pin(async move { Ok(report.encode().into()) })
    };
    (env.transport).serve_streams(Lane::Control, Kind::WRITE_LOCKS, Arc::new(open));
    (env.transport).serve_calls(Lane::Control, Kind::LOCK_REPORT, Arc::new(report));
    (env.host.spawn).spawn("write-locks", Box::pin(follow(Arc::downgrade(env))));
}

async fn follow(env: Weak<Env>) {
    while let Some(env) = env.upgrade() {
        if env.write_locks.manager.lock().is_some() {
            with_manager(&env, |manager| manager.follow(&env.storage.view()));
        }
        let clock = Arc::clone(&env.host.clock);
        drop(env);
        clock.sleep(FOLLOW_EVERY).await;
    }
}

/// The locks of the transactions of one log entry, while it is in flight. When it is dropped, the
/// next writers get them, without waiting for a message from the gateways.
pub(super) struct CommitLocks<'a> {
    env: &'a Env,
    /// For each transaction, and whether it ends its session's locks if it commits.
    tokens: Vec<(Token, bool)>,
}

impl<'a> CommitLocks<'a> {
    /// If this node leads, takes the locks that the transactions name: see [`Check::WriteLocks`].
    pub fn take(env: &'a Env, txns: &mut [Txn]) -> CommitLocks<'a> {
        let tokens = with_manager(env, |manager| {
            let admit = |txn: &mut Txn| {
                if let Some(Check::WriteLocks(locks)) = txn.checks.first()
                    && manager.begin_commit(txn.token.session, locks)
                {
                    txn.checks.remove(0);
                }
                let unlocks = |op: &CatalogOp| matches!(op, CatalogOp::Unlock(Unlock::Transaction));
                (
                    txn.token,
                    !txn.writes.is_empty()
                        || txn.loads().next().is_some()
                        || txn.catalog_ops.iter().any(unlocks),
                )
            };
            txns.iter_mut().map(admit).collect()
        });
        CommitLocks {
            env,
            tokens: tokens.unwrap_or_default(),
        }
    }

    pub fn finish(mut self, outcomes: &[Outcome]) {
        for ((_, ends), outcome) in self.tokens.iter_mut().zip(outcomes) {
            *ends &= matches!(outcome, Outcome::Committed { .. });
        }
    }
}

impl Drop for CommitLocks<'_> {
    fn drop(&mut self) {
        if let Some(manager) = &mut *self.env.write_locks.manager.lock() {
            for (token, ends) in &self.tokens {
                manager.finish_commit(token.session, token.seq, *ends);
            }
        }
    }
}
