//! The lock manager, in which all sessions wait: for rows, tables, sequences, advisory keys, turns
//! and commit gates.
//!
//! The manager is in the memory of ENV's leader (`manager`, `table`, `queue`). The leader's own
//! sessions call it, and other gateways have a `stream` to it. Locks only order transactions, and
//! the checks at commit decide, so a lock may be lost at any time. Gateways tell a new leader of
//! their locks (`granted`), but those of a gateway that is slow or cut off end without notice.
//! Locks on which clients rely are also in the log, and the manager follows the log for them.
//!
//! Two kinds of locks need no round trip. A commit names its locks, and the leader holds them while
//! the commit is in flight (`commits`). A gateway grants writers' locks on relations itself
//! (`delegated`).

mod commits;
mod delegated;
mod granted;
mod manager;
mod metrics;
mod queue;
mod stream;
mod table;

pub(super) use commits::CommitLocks;
pub use metrics::LockMetrics;

use crate::env::Env;
use bytes::Bytes;
use catalog::session::Gateway;
use catalog::session::Session;
use futures::future::join_all;
use granted::GrantedLocks;
use host::BoxFuture;
use manager::LockManager;
use mesh::{Message, Refusal, Request, Stream};
use parking_lot::Mutex;
use protocol::locks::Acquisition;
use protocol::locks::{
    AcquireRequest, DelegatedLock, GATEWAY_SESSION, LockAnswer, LockCommand, LockReport,
};
use protocol::{Kind, Lane};
use repr::NodeId;
use repr::{Feature, Level};
use state::NodeStatus;
use state::lock::Lock;
use std::collections::BTreeSet;
use std::sync::OnceLock;
use std::sync::{Arc, Weak};
use std::time::Duration;
use stream::LeaderLink;
use tokio::sync::{Notify, oneshot};

/// How often the manager ends expired locks, and a gateway replaces a broken stream. A round trip
/// is added, because all that the manager limits in ticks takes a few of them.
const TICK: Duration = Duration::from_millis(250);
const REPORT_WITHIN: Duration = Duration::from_secs(2);

/// This node's part of the lock manager.
pub(super) struct NodeLocks {
    /// While this node leads.
    manager: Mutex<Option<LockManager>>,
    link: Mutex<Option<LeaderLink>>,
    /// Locked after `manager` and `link`.
    granted: Mutex<GrantedLocks>,
    /// Set when this node begins to take sessions.
    gateway: OnceLock<Gateway>,
    /// The last other node that has led ENV.
    last_leader: Mutex<Option<NodeId>>,
    /// Notified when a session begins to wait while there are locks in the log.
    waits_for_log: Arc<Notify>,
    metrics: LockMetrics,
}

impl NodeLocks {
    pub fn new() -> NodeLocks {
        NodeLocks {
            manager: Mutex::default(),
            link: Mutex::default(),
            granted: Mutex::default(),
            gateway: OnceLock::new(),
            last_leader: Mutex::default(),
            waits_for_log: Arc::default(),
            metrics: LockMetrics::new(),
        }
    }
}

/// Asks for locks. When it returns, this node has applied the commits of their earlier holders.
/// `None`: there is no leader, or it has changed. If the future is dropped, the request waits on
/// until the session's next [`release`].
pub fn acquire(
    env: &Arc<Env>,
    session: Session,
    request: AcquireRequest,
) -> BoxFuture<'_, Option<LockAnswer>> {
    Box::pin(async move {
        let (leader, term) = (env.leader()?, env.term());
        // A lone voter has no successor.
        let kept = (!env.group.is_readable_alone()).then(|| request.clone());
        let (answer, index) = if leader == env.node() {
            let (reply, answer) = oneshot::channel();
            with_manager(env, |manager| {
                manager.execute(session, LockCommand::Acquire(request), Some(reply))
            });
            (answer.await.ok()?, None)
        } else {
            let (reply, answer) = oneshot::channel();
            with_link(env, session.gateway, leader, |link| {
                link.send(session.number, LockCommand::Acquire(request), Some(reply))
            });
            answer
                .await
                .map(|(answer, index)| (answer, Some(index)))
                .ok()?
        };
        if let Some(AcquireRequest {
            pid,
            token_seq,
            wanted,
            ..
        }) = kept
        {
            let granted = match (&wanted, &answer) {
                (
                    Acquisition::Wait(locks)
                    | Acquisition::Require(locks)
                    | Acquisition::Yield(locks),
                    LockAnswer::Granted,
                ) => {
                    vec![locks]
                }
                (Acquisition::Try { choices, .. }, LockAnswer::Chosen(chosen)) => {
                    chosen.iter().filter_map(|at| choices.get(*at)).collect()
                }
                // Expiring locks are among these: the next leader would not know their time.
                (_, _) => vec![],
            };
            env.locks.granted.lock().add(
                session.number,
                pid,
                token_seq,
                granted.into_iter().flatten(),
            );
            // The next leader may have been told of this node's locks just before.
            if env.term() != term {
                return None;
            }
        }
        if let Some(index) = index {
            env.group.note_use();
            env.applied_in_time(index).await?.ok()?;
        }
        Some(answer)
    })
}

/// Calls `f` with a stream to the leader. A new stream begins with the locks that this node's
/// sessions have.
fn with_link(env: &Arc<Env>, gateway: Gateway, leader: NodeId, f: impl FnOnce(&LeaderLink)) {
    let mut link = env.locks.link.lock();
    link.take_if(|link| !link.reaches(leader, env.term()));
    f(link.get_or_insert_with(|| {
        let link = LeaderLink::open(env, gateway, leader);
        for (session, command) in env.locks.granted.lock().restoring() {
            link.send(session, command, None);
        }
        link.send(GATEWAY_SESSION, LockCommand::ReleaseAll, None);
        link
    }));
}

/// From now on this node tells each new leader of the locks that this gateway's sessions have.
pub fn register_gateway(env: &Env, gateway: Gateway) {
    env.locks.gateway.get_or_init(|| gateway);
}

/// Grants writers' locks on relations that the manager has delegated to this gateway. Returns false
/// if the session has to [`acquire`] them.
pub fn acquire_delegated(
    env: &Env,
    session: Session,
    pid: i32,
    token_seq: u64,
    locks: &[Lock],
) -> bool {
    let Some(leader) = env.leader().filter(|leader| *leader != env.node()) else {
        return false;
    };
    let state = env.storage.view();
    let holder = |lock: &Lock| DelegatedLock {
        session: session.number,
        pid,
        token_seq,
        mode: lock.mode,
    };
    let link = env.locks.link.lock();
    let is_granted = state.catalog().level.has(Feature::TableLocks)
        && locks.iter().all(Lock::is_delegable)
        && link.as_ref().is_some_and(|link| {
            link.reaches(leader, env.term()) && link.grant(locks, state.applied(), holder)
        });
    if is_granted {
        env.locks
            .granted
            .lock()
            .add(session.number, pid, token_seq, locks);
    }
    is_granted
}

/// Sends a command that has no answer, to wherever the session may have locks.
pub fn release(env: &Env, session: Session, command: LockCommand) {
    env.locks.granted.lock().release(session.number, &command);
    if let Some(link) = &*env.locks.link.lock() {
        link.send(session.number, command.clone(), None);
    }
    if let Some(manager) = &mut *env.locks.manager.lock() {
        manager.execute(session, command, None);
    }
}

/// The manager's locks and waits, and if `with_delegated`, the locks that gateways have granted
/// themselves. Nodes that do not answer are left out.
pub fn report(env: &Env, with_delegated: bool) -> BoxFuture<'_, LockReport> {
    Box::pin(async move {
        let nodes: Vec<NodeId> = {
            let state = env.storage.view();
            let nodes = state.members().core_nodes().filter(|node| {
                state.catalog().level.has(Feature::LockManager)
                    && (Some(node.id) == env.leader()
                        || with_delegated && node.status != NodeStatus::Removed)
            });
            nodes.map(|node| node.id).collect()
        };
        let reports = nodes.into_iter().map(|node| async move {
            let message = Message::new(Lane::Control, Kind::LOCK_REPORT, Bytes::new());
            LockReport::decode(&env.request_report(node, message, REPORT_WITHIN).await?).ok()
        });
        let mut all = LockReport::default();
        for LockReport { held, waits } in join_all(reports).await.into_iter().flatten() {
            all.held.extend(held);
            all.waits.extend(waits);
        }
        // A lock may have passed from its gateway to the manager between their answers.
        all.held.sort_unstable();
        all.held.dedup();
        all
    })
}

fn own_report(env: &Env) -> LockReport {
    with_manager(env, |manager| manager.report())
        .or_else(|| env.locks.link.lock().as_ref().map(LeaderLink::report))
        .unwrap_or_default()
}

pub fn metrics(env: &Env) -> &LockMetrics {
    &env.locks.metrics
}

/// Calls `f` with the manager of this term, if this node leads.
fn with_manager<T>(env: &Env, f: impl FnOnce(&mut LockManager) -> T) -> Option<T> {
    let mut manager = env.locks.manager.lock();
    let term = (env.leader() == Some(env.node())).then(|| env.term());
    manager.take_if(|manager| Some(manager.term()) != term);
    let term = term?;
    let manager = manager.get_or_insert_with(|| new_manager(env, term));
    manager.follow_log();
    Some(f(manager))
}

/// A manager that knows the locks of this node's sessions. After a failover, it waits for those of
/// the others.
fn new_manager(env: &Env, term: u64) -> LockManager {
    let (state, last_leader) = (env.storage.view(), *env.locks.last_leader.lock());
    // The last leader has probably stopped, and older releases do not restore locks. A node that is
    // held at a lower level says so after its release.
    let restores = |version: &str| {
        Level::of_version(version.split('+').next().unwrap_or(version)).has(Feature::TableLocks)
    };
    let gateways = state.members().core_nodes().filter(|node| {
        last_leader.is_some_and(|last| last != node.id)
            && node.status != NodeStatus::Removed
            && restores(&node.version)
    });
    let awaited: BTreeSet<NodeId> = gateways
        .map(|node| node.id)
        .filter(|_| state.catalog().level.has(Feature::LockManager))
        .collect();
    let waits_for_log = Arc::clone(&env.locks.waits_for_log);
    let mut manager = LockManager::new(
        term,
        awaited,
        env.storage.clone(),
        metrics(env).clone(),
        waits_for_log,
    );
    if let Some(&gateway) = env.locks.gateway.get() {
        for (number, command) in env.locks.granted.lock().restoring() {
            manager.execute(Session { gateway, number }, command, None);
        }
    }
    manager
}

/// Opens a stream if the leader has changed or the last one has broken, which restores this node's
/// locks.
fn keep_link(env: &Arc<Env>) {
    let state = env.storage.view();
    if let Some(leader) = env.leader().filter(|leader| *leader != env.node())
        && let Some(&gateway) = env.locks.gateway.get()
        && state.catalog().level.has(Feature::LockManager)
        && !state.members().is_pool_node(env.node())
    {
        with_link(env, gateway, leader, |_| {});
    }
}

/// Tells each new leader of this node's locks at once.
async fn follow_leaders(env: Weak<Env>) {
    let Some(mut status) = env.upgrade().map(|env| env.group.status()) else {
        return;
    };
    let mut known = None;
    loop {
        let next = status.wait_for(|status| {
            status.leader.is_some() && Some((status.term, status.leader)) != known
        });
        known = next.await.ok().map(|status| (status.term, status.leader));
        let (Some(env), Some((_, Some(leader)))) = (env.upgrade(), known) else {
            return;
        };
        if NodeId(leader) != env.node() {
            *env.locks.last_leader.lock() = Some(NodeId(leader));
            keep_link(&env);
        } else if with_manager(&env, |manager| manager.is_restoring()) == Some(true) {
            // The next holder of a row must see the commits of the last term.
            let _ = env.group.read_index().await;
            with_manager(&env, |manager| manager.has_restored(env.node()));
        }
    }
}

/// Registers the handlers for other nodes, and starts the manager's task.
pub(super) fn serve(env: &Arc<Env>) {
    let served = Arc::clone(env);
    let open = move |request: Request, stream: Stream| -> BoxFuture<'static, ()> {
        Box::pin(stream::serve(Arc::clone(&served), request, stream))
    };
    let served = Arc::clone(env);
    let report = move |_: Request| -> BoxFuture<'static, Result<Bytes, Refusal>> {
        let report = own_report(&served);
        Box::pin(async move { Ok(report.encode().into()) })
    };
    (env.transport).serve_streams(Lane::Control, Kind::WRITE_LOCKS, Arc::new(open));
    (env.transport).serve_calls(Lane::Control, Kind::LOCK_REPORT, Arc::new(report));
    (env.host.spawn).spawn("locks-tick", Box::pin(tick(Arc::downgrade(env))));
    (env.host.spawn).spawn(
        "locks-leaders",
        Box::pin(follow_leaders(Arc::downgrade(env))),
    );
    let followed = follow_log(Arc::downgrade(env), Arc::clone(&env.locks.waits_for_log));
    (env.host.spawn).spawn("locks-log", Box::pin(followed));
}

async fn tick(env: Weak<Env>) {
    while let Some(env) = env.upgrade() {
        let pause = TICK + env.group.round_trip();
        if env.locks.manager.lock().is_some() {
            with_manager(&env, |manager| manager.tick(pause));
        }
        keep_link(&env);
        let clock = Arc::clone(&env.host.clock);
        drop(env);
        clock.sleep(pause).await;
    }
}

/// Shows the manager each applied entry while sessions wait. Not only commits end locks in the log,
/// but also the end of a session or of a node.
async fn follow_log(env: Weak<Env>, waits_for_log: Arc<Notify>) {
    let Some(mut applied) = env.upgrade().map(|env| env.storage.watch_applied()) else {
        return;
    };
    while let Some(env) = env.upgrade() {
        let has_waiters = with_manager(&env, |manager| manager.waits_for_log()) == Some(true);
        drop(env);
        if !has_waiters {
            waits_for_log.notified().await;
        } else if applied.changed().await.is_err() {
            return;
        }
    }
}
