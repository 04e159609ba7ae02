//! The sessions of this node, and how to cancel their statements.

use crate::activity::Activity;
use crate::adapter::SessionStart;
use crate::login::Proof;
use crate::login::jwt::JwtProof;
use crate::socket::{ClientSocket, Presence};
use crate::subject::cpu::{SLICE, is_paced, wait_for_turn};
use catalog::Catalog;
use catalog::access::Verifier;
use futures::task::AtomicWaker;
use host::metrics::{IntGauge, gauge};
use host::{Clock, Instant, Rng};
use parking_lot::Mutex;
use plan::memory::Pool;
use repr::error::Result;
use repr::{NodeId, SqlError, SqlState};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;
use tls::Cipher;

/// Maximum number of sessions on one node; more are refused (53300). The HTTP port limits those of
/// its streams itself.
pub const SESSIONS_MAX: usize = 5_000;
/// A pid consists of the node's slot (10 bits) and a counter (21 bits), so that a cancel request
/// that reaches another node can be forwarded.
const COUNTER_BITS: u32 = 21;
const SLOT_MASK: u32 = 0x3ff;

/// A statement that computes for so long without waiting lets another thread take over the other
/// tasks, and looks whether its client is still there. It does so again at this interval.
const COMPUTES_LONG: Duration = Duration::from_millis(20);
const STOP_WITHIN: Duration = Duration::from_secs(2);

/// [`COMPUTES_LONG`], but shorter for a user whose processor time is limited.
fn long_computation() -> Duration {
    if is_paced() { SLICE } else { COMPUTES_LONG }
}

/// The slot (0 to 1,023) in the pids of a node's sessions.
pub fn slot_of_node(node: NodeId) -> u32 {
    (node.0 & u64::from(SLOT_MASK)) as u32
}

/// The slot in a pid.
pub fn slot_of_pid(pid: i32) -> u32 {
    (pid as u32 >> COUNTER_BITS) & SLOT_MASK
}

/// The secret key that a CancelRequest for the session must contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Secret {
    bytes: [u8; Secret::LONG],
    length: usize,
}

impl Secret {
    /// Length in protocol 3.0.
    const SHORT: usize = 4;
    /// Length from protocol 3.2 on, as in PostgreSQL.
    const LONG: usize = 32;

    fn draw(rng: &dyn Rng, long: bool) -> Secret {
        let mut bytes = [0; Secret::LONG];
        for word in bytes.as_chunks_mut::<8>().0 {
            *word = rng.next_u64().to_be_bytes();
        }
        let length = if long { Secret::LONG } else { Secret::SHORT };
        Secret { bytes, length }
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes[..self.length]
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionKey {
    pub pid: i32,
    pub secret: Secret,
    /// Unique within the process.
    pub number: u64,
}

/// Cancels the running statement of a session, or ends the session.
pub struct CancelHandle {
    clock: Arc<dyn Clock>,
    running: AtomicBool,
    cancelled: AtomicBool,
    /// The client has disconnected: the running statement and all later ones are cancelled.
    hung_up: AtomicBool,
    stopping: AtomicBool,
    /// Why the session stops, unless the server shuts down.
    stop_reason: OnceLock<Interrupt>,
    committing: AtomicU32,
    /// The number of running calls of routines.
    calls: AtomicU32,
    times: Mutex<Times>,
    /// The session's memory, and its client.
    attached: OnceLock<(Arc<Pool>, Option<ClientSocket>)>,
    /// The client has sent further requests, which run even if it has left.
    has_more: AtomicBool,
    /// The running statement is a query that changes nothing.
    only_reads: AtomicBool,
    /// Wakes the session's task. Only one task may wait at a time.
    waiter: AtomicWaker,
}

#[derive(Default)]
struct Times {
    /// When the running statement times out.
    deadline: Option<Instant>,
    /// When it will have computed for long; `None` if it has not been checked since it last waited.
    long_at: Option<Instant>,
}

/// Why a statement is cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interrupt {
    Cancelled,
    /// The server is shutting down.
    Shutdown,
    /// The session's JWT is no longer valid.
    Expired,
    /// The transaction has lasted too long.
    TransactionTimeout,
}

impl From<Interrupt> for SqlError {
    fn from(interrupt: Interrupt) -> SqlError {
        match interrupt {
            Interrupt::Cancelled => SqlError::cancelled(),
            Interrupt::Shutdown => SqlError::shutdown(),
            Interrupt::Expired => SqlError::fatal(
                SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
                "terminating connection because its token has expired or is no longer accepted",
            ),
            Interrupt::TransactionTimeout => SqlError::fatal(
                SqlState::TRANSACTION_TIMEOUT,
                "terminating connection due to transaction timeout",
            ),
        }
    }
}

impl CancelHandle {
    pub fn new(clock: Arc<dyn Clock>) -> CancelHandle {
        CancelHandle {
            clock,
            running: AtomicBool::new(false),
            cancelled: AtomicBool::new(false),
            hung_up: AtomicBool::new(false),
            stopping: AtomicBool::new(false),
            stop_reason: OnceLock::new(),
            committing: AtomicU32::new(0),
            calls: AtomicU32::new(0),
            times: Mutex::default(),
            attached: OnceLock::new(),
            has_more: AtomicBool::new(false),
            only_reads: AtomicBool::new(false),
            waiter: AtomicWaker::new(),
        }
    }

    /// Called once, when the session starts.
    pub fn attach(&self, memory: Arc<Pool>, socket: Option<ClientSocket>) {
        self.attached.get_or_init(|| (memory, socket));
    }

    /// Notes whether further requests of the client have been read already.
    pub fn set_has_more(&self, has_more: bool) {
        self.has_more.store(has_more, Ordering::Relaxed);
    }

    /// Notes that nobody needs the running statement once its client has left.
    pub fn set_only_reads(&self) {
        self.only_reads.store(true, Ordering::Relaxed);
    }

    /// Notes that the statement has waited, so that other tasks had their turn.
    pub fn has_waited(&self) {
        self.times.lock().long_at = None;
    }

    /// Lets the statement go on after it has caught its cancellation or timeout.
    pub fn resume(&self) {
        self.cancelled.store(false, Ordering::Release);
        let now = self.clock.now();
        self.times.lock().deadline.take_if(|at| now >= *at);
    }

    #[cold]
    fn computes_long(&self) {
        // A thread that has handed its tasks over gets them back only if no other has taken them.
        host::block_in_place(|| {
            std::thread::yield_now();
            let is_late = || {
                self.times
                    .lock()
                    .deadline
                    .is_some_and(|at| self.clock.now() >= at)
            };
            wait_for_turn(|| {
                self.is_committing() || self.is_cancelled() || self.is_stopping() || is_late()
            });
        });
        self.times.lock().long_at = Some(self.clock.now() + long_computation());
        let Some((_, Some(socket))) = self.attached.get() else {
            return;
        };
        let has_left = !self.has_more.load(Ordering::Relaxed)
            && match socket.presence() {
                Presence::Present => false,
                Presence::Terminated => self.only_reads.load(Ordering::Relaxed),
                Presence::Gone => true,
            };
        if has_left {
            self.hang_up();
        }
    }

    /// Cancels the running statement, if there is one.
    pub fn cancel(&self) {
        if self.running.load(Ordering::Acquire) {
            self.cancelled.store(true, Ordering::Release);
            self.waiter.wake();
        }
    }

    pub fn is_running(&self) -> bool {
        self.running.load(Ordering::Acquire)
    }

    /// Cancels the running statement and all later ones: the client has disconnected.
    pub fn hang_up(&self) {
        self.hung_up.store(true, Ordering::Release);
        self.waiter.wake();
    }

    /// Ends the session, idle or not: the server is shutting down.
    fn stop(&self) {
        self.stopping.store(true, Ordering::Release);
        self.waiter.wake();
    }

    pub(crate) fn stop_for(&self, reason: Interrupt) {
        self.stop_reason.get_or_init(|| reason);
        self.stop();
    }

    /// Why the session is stopping.
    pub fn stop_reason(&self) -> Interrupt {
        self.stop_reason
            .get()
            .copied()
            .unwrap_or(Interrupt::Shutdown)
    }

    /// Fails if the session has to end.
    pub fn check_stopped(&self) -> Result<()> {
        if self.is_stopping() {
            Err(self.stop_reason().into())
        } else {
            Ok(())
        }
    }

    pub fn is_cancelled(&self) -> bool {
        self.cancelled.load(Ordering::Acquire) || self.hung_up.load(Ordering::Acquire)
    }

    /// For work that does not await. Fails if the statement was cancelled or has timed out, or if
    /// the server is shutting down. Work that calls it does not stall the other tasks of its
    /// thread.
    pub fn check(&self) -> Result<()> {
        let now = self.clock.now();
        let (deadline, is_long) = {
            let mut times = self.times.lock();
            let is_long = times.long_at.take_if(|at| now >= *at).is_some();
            times
                .long_at
                .get_or_insert_with(|| now + long_computation());
            (times.deadline, is_long)
        };
        if is_long {
            self.computes_long();
        }
        if self.is_cancelled() {
            return Err(SqlError::cancelled());
        }
        if !self.is_committing() {
            self.check_stopped()?;
        }
        match deadline {
            Some(deadline) if now >= deadline => Err(SqlError::timeout()),
            Some(_) | None => Ok(()),
        }
    }

    /// Resolves when the statement is cancelled or times out, or when the server shuts down.
    pub async fn ended_early(&self) -> SqlError {
        let deadline = self.times.lock().deadline;
        let late = async {
            match deadline {
                Some(deadline) => self.clock.sleep_until(deadline).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            interrupt = self.interrupted() => interrupt.into(),
            () = late => SqlError::timeout(),
        }
    }

    /// Resolves when the statement is cancelled, or when the server shuts down.
    pub async fn interrupted(&self) -> Interrupt {
        let reason = || match (self.is_cancelled(), self.is_stopping()) {
            (true, _) => Some(Interrupt::Cancelled),
            (false, true) => Some(self.stop_reason()),
            (false, false) => None,
        };
        self.wait_for(reason).await
    }

    /// Resolves when the server shuts down.
    pub async fn stopped(&self) {
        self.wait_for(|| self.is_stopping().then_some(())).await;
    }

    /// Resolves when the session has outlasted its token or its transaction's timeout by [`STOP_WITHIN`].
    /// Its task then waits for a client that does not read, and would keep its locks for ever.
    pub async fn overdue(&self) {
        self.wait_for(|| self.stop_reason.get()).await;
        loop {
            self.clock.sleep(STOP_WITHIN).await;
            if !self.is_committing() {
                return;
            }
        }
    }

    pub fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    async fn wait_for<T>(&self, happened: impl Fn() -> Option<T>) -> T {
        std::future::poll_fn(|context| {
            if let Some(happened) = happened() {
                return Poll::Ready(happened);
            }
            self.waiter.register(context.waker());
            // Check again: an event before the waker was registered has not woken the task.
            happened().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// Marks a statement as running until the guard is dropped. `limit` is its timeout. A statement
    /// inside another one, as in DO, also ends with that one.
    pub fn running(self: &Arc<Self>, limit: Option<Duration>) -> RunningGuard {
        self.running_until(limit.map(|limit| self.clock.now() + limit))
    }

    /// As [`CancelHandle::running`], with a deadline.
    pub fn running_until(self: &Arc<Self>, deadline: Option<Instant>) -> RunningGuard {
        let is_outermost = !self.is_running();
        let mut times = self.times.lock();
        let limited = deadline.is_some() && times.deadline.is_none();
        if limited {
            times.deadline = deadline;
        }
        if is_outermost {
            times.long_at = None;
            self.cancelled.store(false, Ordering::Release);
            self.running.store(true, Ordering::Release);
        }
        RunningGuard {
            handle: Arc::clone(self),
            is_outermost,
            limited,
        }
    }

    /// Called before a commit is sent. Until the guard is dropped the statement cannot be
    /// cancelled, because the log decides its outcome.
    pub fn commit(self: &Arc<Self>) -> Committing {
        self.committing.fetch_add(1, Ordering::AcqRel);
        Committing(Arc::clone(self))
    }

    /// Called before a routine runs. It notices by itself that the statement has to end, and may catch
    /// that error. So its callers do not drop it until the guard is gone.
    pub fn call(self: &Arc<Self>) -> Calling {
        self.calls.fetch_add(1, Ordering::AcqRel);
        Calling(Arc::clone(self))
    }

    pub(crate) fn call_depth(&self) -> u32 {
        self.calls.load(Ordering::Acquire)
    }

    pub fn is_committing(&self) -> bool {
        self.committing.load(Ordering::Acquire) > 0
    }
}

impl plan::Interrupt for CancelHandle {
    fn check(&self) -> Result<(), SqlError> {
        if self.is_committing() {
            return Ok(());
        }
        CancelHandle::check(self)
    }

    fn pool(&self) -> Option<&Arc<Pool>> {
        self.attached.get().map(|(memory, _)| memory)
    }
}

pub struct RunningGuard {
    handle: Arc<CancelHandle>,
    is_outermost: bool,
    /// The deadline is its own.
    limited: bool,
}

impl Drop for RunningGuard {
    fn drop(&mut self) {
        if self.limited {
            self.handle.times.lock().deadline = None;
        }
        if self.is_outermost {
            self.handle.running.store(false, Ordering::Release);
            self.handle.cancelled.store(false, Ordering::Release);
        }
        self.handle.only_reads.store(false, Ordering::Relaxed);
    }
}

pub struct Calling(Arc<CancelHandle>);

impl Drop for Calling {
    fn drop(&mut self) {
        self.0.calls.fetch_sub(1, Ordering::AcqRel);
    }
}

pub struct Committing(Arc<CancelHandle>);

impl Drop for Committing {
    fn drop(&mut self) {
        self.0.committing.fetch_sub(1, Ordering::AcqRel);
    }
}

/// The details of a session that other sessions can see.
#[derive(Clone)]
pub struct SessionInfo {
    pub pid: i32,
    pub user: String,
    pub database: String,
    /// Otherwise the node works or polls for the role.
    pub is_client: bool,
    /// `None`: it is not known, or not a network address.
    pub client: Option<SocketAddr>,
    /// Whether the connection uses TLS, and how.
    pub encrypted: bool,
    pub cipher: Option<Cipher>,
    pub activity: Arc<Activity>,
}

/// The key and handles that a session gets when it registers.
pub struct Registration {
    pub key: SessionKey,
    pub handle: Arc<CancelHandle>,
    pub activity: Arc<Activity>,
}

struct Entry {
    secret: Secret,
    handle: Arc<CancelHandle>,
    known: SessionInfo,
    /// The version of the catalog that the login was checked against.
    entered_at: u64,
    is_stream: bool,
    proof: Proof,
    /// The session is ended if its role's password is not one of these.
    accepted: Vec<Option<Verifier>>,
}

impl Entry {
    fn jwt(&self) -> Option<&JwtProof> {
        if let Proof::Jwt(proof) = &self.proof {
            Some(proof)
        } else {
            None
        }
    }

    fn is_valid(&self, catalog: &Catalog) -> bool {
        let Some(role) = catalog.role_by_name(&self.known.user) else {
            return false;
        };
        let details = catalog.access.of(role.id);
        let is_proven = match &self.proof {
            Proof::None => !catalog.access.needs_passwords(),
            Proof::Role => true,
            Proof::Node => return true,
            Proof::Jwt(proof) => {
                return (details.can_login || proof.options.allows_nologin)
                    && proof.holds(catalog, role.id);
            }
            Proof::Token(hash) => catalog.logins.tokens.contains_key(hash),
        };
        details.can_login && is_proven && self.accepted.contains(&details.password)
    }
}

pub struct Sessions {
    entries: Mutex<Registry>,
    rng: Arc<dyn Rng>,
    clock: Arc<dyn Clock>,
    slot: u32,
    open: IntGauge,
}

#[derive(Default)]
struct Registry {
    by_pid: BTreeMap<i32, Entry>,
    /// The number of entries that are HTTP streams.
    streams: usize,
    next: u64,
    stopping: bool,
}

impl Sessions {
    pub fn new(rng: Arc<dyn Rng>, clock: Arc<dyn Clock>, slot: u32) -> Self {
        let open = gauge("clusterd_sessions", "Open SQL sessions.");
        Sessions {
            entries: Mutex::default(),
            rng,
            clock,
            slot,
            open,
        }
    }

    /// `catalog`: what the login was checked against.
    pub fn register(
        &self,
        start: &SessionStart,
        proof: Proof,
        database: &str,
        catalog: &Catalog,
    ) -> Result<Registration> {
        let SessionStart {
            user,
            client,
            long_key,
            ..
        } = start;
        let role = catalog.role_by_name(user);
        let password = role.and_then(|role| catalog.access.of(role.id).password.clone());
        let mut registry = self.entries.lock();
        if !start.is_stream && registry.by_pid.len() - registry.streams >= SESSIONS_MAX {
            return Err(SqlError::fatal(
                SqlState::TOO_MANY_CONNECTIONS,
                "sorry, too many clients already",
            ));
        }
        let (number, pid) = loop {
            registry.next += 1;
            let counter = (registry.next % (1 << COUNTER_BITS)) as u32;
            let pid = ((self.slot << COUNTER_BITS) | counter) as i32;
            if pid != 0 && !registry.by_pid.contains_key(&pid) {
                break (registry.next, pid);
            }
        };
        let key = SessionKey {
            pid,
            secret: Secret::draw(&*self.rng, *long_key),
            number,
        };
        let handle = Arc::new(CancelHandle::new(Arc::clone(&self.clock)));
        if registry.stopping {
            handle.stop();
        }
        let activity = Arc::new(Activity::new(Arc::clone(&self.clock)));
        let known = SessionInfo {
            pid,
            user: user.to_owned(),
            database: database.to_owned(),
            is_client: proof != Proof::Node && !start.is_polling,
            client: *client,
            encrypted: start.encrypted,
            cipher: start.cipher.clone(),
            activity: Arc::clone(&activity),
        };
        registry.streams += usize::from(start.is_stream);
        registry.by_pid.insert(
            pid,
            Entry {
                secret: key.secret,
                handle: Arc::clone(&handle),
                known,
                entered_at: catalog.version,
                is_stream: start.is_stream,
                proof,
                accepted: vec![password],
            },
        );
        self.open.set(registry.by_pid.len() as i64);
        Ok(Registration {
            key,
            handle,
            activity,
        })
    }

    pub fn remove(&self, key: &SessionKey) {
        let mut registry = self.entries.lock();
        let entry = registry.by_pid.remove(&key.pid);
        registry.streams -= usize::from(entry.is_some_and(|entry| entry.is_stream));
        self.open.set(registry.by_pid.len() as i64);
    }

    /// Handles a CancelRequest. A wrong secret is ignored, as the protocol requires.
    pub fn cancel(&self, pid: i32, secret: &[u8]) {
        let registry = self.entries.lock();
        if let Some(entry) = registry.by_pid.get(&pid)
            && entry.secret.as_bytes() == secret
        {
            entry.handle.cancel();
        }
    }

    /// `pg_cancel_backend`.
    pub fn cancel_by_pid(&self, pid: i32) -> bool {
        let registry = self.entries.lock();
        let entry = registry.by_pid.get(&pid);
        if let Some(entry) = entry {
            entry.handle.cancel();
        }
        entry.is_some()
    }

    /// `pg_terminate_backend`.
    pub fn end_by_pid(&self, pid: i32) -> bool {
        let registry = self.entries.lock();
        let entry = registry.by_pid.get(&pid);
        if let Some(entry) = entry {
            entry.handle.stop();
        }
        entry.is_some()
    }

    /// Ends the sessions that use a database.
    pub fn end_in_database(&self, database: &str) {
        let registry = self.entries.lock();
        let entries = registry.by_pid.values();
        let inside = entries.filter(|entry| entry.known.database == database);
        inside.for_each(|entry| entry.handle.stop());
    }

    /// Lets a session that changes the password of its own role, or gives the first superuser one,
    /// go on.
    pub fn accept(&self, key: &SessionKey, password: Option<Verifier>) {
        if let Some(entry) = self.entries.lock().by_pid.get_mut(&key.pid) {
            entry.accepted.push(password);
            if entry.proof == Proof::None {
                entry.proof = Proof::Role;
            }
        }
    }

    /// Ends the sessions of roles that are gone, may no longer log in, or have another password,
    /// and those whose token is gone.
    pub fn follow_roles(&self, catalog: &Catalog) {
        let registry = self.entries.lock();
        for entry in registry.by_pid.values() {
            // The session may have logged in at a newer catalog version.
            if entry.entered_at <= catalog.version && !entry.is_valid(catalog) {
                if entry.jwt().is_some() {
                    entry.handle.stop_for(Interrupt::Expired);
                } else {
                    entry.handle.stop();
                }
            }
        }
    }

    pub(crate) fn end_expired(&self, now_us: u64) {
        let registry = self.entries.lock();
        let expired = registry
            .by_pid
            .values()
            .filter(|entry| entry.jwt().is_some_and(|proof| proof.expires_us <= now_us));
        expired.for_each(|entry| entry.handle.stop_for(Interrupt::Expired));
    }

    pub(crate) fn jwt(&self, key: &SessionKey) -> Option<JwtProof> {
        self.entries.lock().by_pid.get(&key.pid)?.jwt().cloned()
    }

    pub(crate) fn renew(&self, key: &SessionKey, proof: JwtProof) {
        if let Some(entry) = self.entries.lock().by_pid.get_mut(&key.pid) {
            entry.proof = Proof::Jwt(proof);
        }
    }

    /// Ends all sessions, including those that register later.
    pub fn stop(&self) {
        let mut registry = self.entries.lock();
        registry.stopping = true;
        registry.by_pid.values().for_each(|e| e.handle.stop());
    }

    pub fn find(&self, pid: i32) -> Option<SessionInfo> {
        Some(self.entries.lock().by_pid.get(&pid)?.known.clone())
    }

    /// All sessions, by pid.
    pub fn known(&self) -> Vec<SessionInfo> {
        let registry = self.entries.lock();
        let entries = registry.by_pid.values();
        entries.map(|entry| entry.known.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start(long_key: bool) -> SessionStart {
        SessionStart {
            user: "me".to_owned(),
            long_key,
            ..SessionStart::default()
        }
    }

    fn sessions() -> Sessions {
        let clock = Arc::new(host::RealClock::new());
        Sessions::new(Arc::new(host::RealRng), clock, 1)
    }

    #[test]
    fn only_the_right_secret_cancels_and_only_a_running_statement() {
        let sessions = sessions();
        let Registration { key, handle, .. } = sessions
            .register(&start(true), Proof::None, "db", &Catalog::default())
            .unwrap();
        let secret = key.secret.as_bytes();
        assert_eq!(secret.len(), 32);
        sessions.cancel(key.pid, secret);
        assert!(!handle.is_cancelled(), "nothing was running");
        let running = handle.running(None);
        let wrong: Vec<u8> = secret.iter().map(|byte| !byte).collect();
        for other in [&wrong[..], &secret[..4], &secret[..31], &[]] {
            sessions.cancel(key.pid, other);
            assert!(!handle.is_cancelled(), "{other:?}");
        }
        sessions.cancel(key.pid, secret);
        assert!(handle.is_cancelled());
        drop(running);
        assert!(!handle.is_cancelled(), "the next statement starts afresh");
        assert!(handle.check().is_ok());
        let late = handle.running(Some(Duration::ZERO));
        assert_eq!(handle.check().unwrap_err(), SqlError::timeout());
        drop(late);
        assert!(
            handle.check().is_ok(),
            "the time limit belongs to one statement"
        );
        handle.hang_up();
        let _next = handle.running(None);
        assert!(handle.is_cancelled(), "a disconnect cancels the next one");
        sessions.remove(&key);
        assert!(sessions.known().is_empty());
    }

    #[test]
    fn a_waiting_session_hears_of_cancel_and_shutdown() {
        let runtime = tokio::runtime::Builder::new_multi_thread().build().unwrap();
        runtime.block_on(async {
            let sessions = sessions();
            let Registration { key, handle, .. } = sessions
                .register(&start(false), Proof::None, "db", &Catalog::default())
                .unwrap();
            let waiting = {
                let (handle, running) = (Arc::clone(&handle), handle.running(None));
                tokio::spawn(async move {
                    let _running = running;
                    handle.interrupted().await
                })
            };
            sessions.cancel(key.pid, key.secret.as_bytes());
            assert_eq!(waiting.await.unwrap(), Interrupt::Cancelled);
            let idle = tokio::spawn(async move { handle.stopped().await });
            sessions.stop();
            idle.await.unwrap();
            let late = sessions
                .register(&start(false), Proof::None, "db", &Catalog::default())
                .unwrap();
            assert_eq!(late.handle.interrupted().await, Interrupt::Shutdown);
        });
    }
}
