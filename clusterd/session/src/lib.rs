//! The state of SQL sessions: [`Session`] for one client, [`adapter::Adapter`] for what the
//! sessions of a node share.
//!
//! What this is: settings, rights, the open [`transaction`], prepared statements, portals and
//! cursors ([`statement`]), and the [`login`] that creates a session. Code that needs only one of
//! these parts is a method of that part.
//!
//! What this is not: nothing here plans or runs a statement. Statements are functions in the crates
//! `executor` and `ddl` over an [`Attempt`], which borrows the parts of a session that they need.
//! Only `frontend` and the other entry points have the [`Session`] itself.
//!
//! The life of a session: [`Session::start`] authenticates the client and adds the session to the
//! [`registry`]. Each statement then reads and changes its parts. Dropping the session unregisters
//! it.
//!
//! Each session runs its statements in its own task. Nothing else depends on its state: if the task
//! ends at any point, only unacknowledged work is lost.

pub mod activity;
pub mod adapter;
mod attempt;
pub mod audit;
pub mod context;
pub(crate) mod ended;
pub mod limits;
pub mod locks;
pub mod login;
pub mod messages;
pub mod monitoring;
pub mod numbers;
pub mod registry;
pub mod request;
pub mod rights;
pub mod routines;
pub mod running;
pub mod secrecy;
pub mod settings;
pub mod socket;
pub mod statement;
pub mod subject;
pub mod task;
pub mod transaction;
mod transaction_timer;
pub mod weak_map;

use crate::adapter::{Adapter, SessionStart};
use activity::Activity;
use adapter::notification_hub::Inbox;
use adapter::temp_files::TempSpace;
pub use attempt::Attempt;
use catalog::Subject;
use catalog::collation::DEFAULT_COLLATION_SETTING;
use catalog::grants::Privileges;
use catalog::settings::SettingsOf;
use context::Context;
use locks::durable::DurableLocks;
use locks::held::HeldLocks;
use login::Login;
use messages::Messages;
use monitoring::reports::Reports;
use monitoring::statements::SessionEntries;
use numbers::SessionNumbers;
pub use pgwire::messages::response::TransactionStatus;
use plan::memory::{MemoryAccount, Pool};
use planner::statement::rights::Authorizer;
use registry::{CancelHandle, Registration, SessionKey};
use repr::error::{ErrorKind, Result};
use repr::format::FormatCtx;
use repr::{Notice, SqlError, SqlState, Timestamp};
use request::Request;
use rights::{is_identity, may_set_role};
use routines::CallStack;
use running::RunningStatement;
use settings::Settings;
use statement::compiled::CachedMfp;
use statement::control::ControlPlans;
use statement::cursor::Cursors;
use statement::portal::{Portals, close_portals};
use statement::prepared::Statements;
use std::sync::Arc;
use std::time::Duration;
use subject::{Resource, SubjectPermit};
use transaction::{Transaction, TransactionBlock};
use transaction_timer::TransactionTimer;

/// The state of one client's session.
pub struct Session {
    adapter: Arc<Adapter>,
    cancel: Arc<CancelHandle>,
    /// The pool from which the session's statements reserve memory.
    memory: Arc<Pool>,
    context: Context,
    txn: Transaction,
    messages: Messages,
    parts: SessionParts,

    statistics: SessionEntries,
    portals: Portals,
}

/// The parts of a session that an [`Attempt`] uses, and that outlast it even if it is dropped.
struct SessionParts {
    key: SessionKey,
    activity: Arc<Activity>,
    client: String,
    token_seq: u64,
    last_commit: Timestamp,
    request: Request,
    running: RunningStatement,
    calls: CallStack,
    /// Deadline of the current or last statement (`statement_timeout`).
    ends_at: Option<host::Instant>,
    numbers: SessionNumbers,
    held_locks: HeldLocks,
    durable_locks: DurableLocks,
    /// `None` until the session listens or waits for a lock in the log.
    inbox: Option<Arc<Inbox>>,
    /// Empty unless a query of system relations is being computed.
    reports: Reports,
    statements: Statements,
    controls: ControlPlans,
    cursors: Cursors,
    last_block: Option<CachedMfp>,
    /// The memory of settings, prepared statements and portals.
    kept: Arc<MemoryAccount>,
    temp_space: Arc<TempSpace>,
    timer: TransactionTimer,
    /// The user whose limits apply, after a login by JWT.
    subject: Option<Arc<subject::Subject>>,
    _permit: Option<SubjectPermit>,
}

impl Session {
    /// Checks role, password and database against a read point, and registers the session.
    pub async fn start(adapter: Arc<Adapter>, start: SessionStart) -> Result<Session> {
        let login = adapter.admit(&start).await?;
        Session::enter(adapter, login, start)
    }

    /// As [`Session::start`], for a client that has already authenticated.
    pub fn enter(adapter: Arc<Adapter>, login: Login, start: SessionStart) -> Result<Session> {
        let catalog = Arc::clone(&login.catalog);
        let role = login.role(&start.user)?;
        let details = catalog.access.of(role.id);
        let is_client = login.proof != login::Proof::Node;
        if is_client
            && adapter
                .env()
                .storage()
                .view()
                .members()
                .is_pool_node(adapter.env().node())
        {
            let error =
                SqlError::fatal(SqlState::CANNOT_CONNECT_NOW, "a pool node takes no clients");
            return Err(error.with_hint("Connect to a core node."));
        }
        if is_client && !start.is_polling {
            login::check_may_enter(&adapter, &login, &start.user, &details)
                .map_err(|error| login.refusal(error))?;
        }
        let subject = login.subject().cloned();
        if !start.offers_calls
            && subject
                .as_ref()
                .is_some_and(|of| of.options().function_schemas.is_some())
        {
            return Err(login::jwt::only_functions().into_fatal());
        }
        let counted = subject.as_ref().filter(|_| !start.is_request);
        let permit = counted
            .map(|of| of.permit(Resource::Session))
            .transpose()
            .map_err(SqlError::into_fatal)?;
        let database = login::database_of(&catalog, &start).to_owned();
        if catalog.database_by_name(&database).is_none() {
            let names: Vec<_> = catalog
                .databases
                .values()
                .map(|d| d.name.as_str())
                .collect();
            let message = format!("database \"{database}\" does not exist");
            let error = SqlError::fatal(SqlState::INVALID_CATALOG_NAME, message)
                .with_hint(format!("Connect to one of: {}.", names.join(", ")));
            return Err(login.refusal(error));
        }
        let of_database = catalog.database_by_name(&database).map(|d| d.id);
        if let Some(id) = of_database.filter(|_| is_client) {
            if catalog.logins.closed.contains(&id) {
                let message =
                    format!("database \"{database}\" is not currently accepting connections");
                return Err(login.refusal(SqlError::fatal(
                    SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                    message,
                )));
            }
            let guard = Authorizer::of(&catalog, &start.user)?;
            if guard
                .check(Subject::Database(id), Privileges::CONNECT)
                .is_err()
            {
                let message = format!("permission denied for database \"{database}\"");
                let detail = "User does not have CONNECT privilege.";
                return Err(
                    SqlError::fatal(SqlState::INSUFFICIENT_PRIVILEGE, message).with_detail(detail)
                );
            }
        }
        let mut settings = Settings::new(&start.user).with_connection(start.port, start.tcp);
        settings.set_superuser(role.superuser, false);
        if adapter.config().no_view_matching {
            settings.set_base("clusterd.view_matching", "off")?;
        }
        let claims = login.jwt().map(|proof| &proof.claims);
        if claims.is_some() {
            settings.set_jwt_limits();
        }
        let collation = of_database.and_then(|id| catalog.default_collation(id));
        settings.set_defaults(collation.map(|name| (DEFAULT_COLLATION_SETTING, name)));
        let mut messages = Messages::default();
        // Apply defaults from the most general to the most specific, then the client's start-up
        // parameters. Later values win.
        let general = |database, role| {
            let of = SettingsOf { database, role };
            catalog.settings.get(&of).into_iter().flatten()
        };
        let of_role = general(None, None)
            .chain(general(of_database, None))
            .chain(&details.settings)
            .chain(general(of_database, Some(role.id)))
            .filter(|(name, _)| is_client && *name != DEFAULT_COLLATION_SETTING)
            .map(|(n, v)| (n, v, true));
        let asked = start.settings.iter().map(|(n, v)| (n, v, false));
        for (name, value, is_of_role) in of_role.chain(asked) {
            let is_allowed = if claims.is_some() && !is_of_role {
                settings.check_jwt_may_set(name, value)
            } else if is_identity(name) {
                may_set_role(&catalog, &start.user, &database, value)
            } else {
                Ok(())
            };
            match is_allowed.and_then(|()| settings.set_base(name, value)) {
                Ok(()) => {}
                Err(error)
                    if error.kind() == ErrorKind::UndefinedObject || settings::is_missing(name) =>
                {
                    messages.notice(Notice::warning(
                        SqlState::UNDEFINED_OBJECT,
                        format!("{}: ignored", error.message),
                    ));
                }
                // Otherwise a role could lock itself out.
                Err(error) if is_of_role => {
                    messages.notice(Notice::warning(
                        SqlState::INVALID_PARAMETER_VALUE,
                        error.message.clone(),
                    ));
                }
                Err(error) => return Err(error),
            }
        }
        settings.begin_replication_role(role.superuser);
        if let Some(claims) = claims {
            settings.set_claims(claims);
        }
        let Registration {
            key,
            handle: cancel,
            activity,
        } = adapter
            .sessions()
            .register(&start, login.proof, &database, &catalog)?;
        // The role may have changed since the login was checked.
        let latest = Arc::clone(adapter.env().storage().view().catalog());
        if !login::has_same_logins(&latest, &catalog) {
            adapter.sessions().follow_roles(&latest);
        }
        settings.set_notification_hub(Arc::clone(adapter.notification_hub()), key.number);
        settings.node_started_at = adapter.started_at();
        let memory = subject.as_ref().map_or_else(
            || adapter.memory().part(),
            |of| of.memory_for(settings.memory_bytes_max()),
        );
        let kept = MemoryAccount::new(&memory);
        settings.charge_to(Arc::clone(&kept));
        cancel.attach(Arc::clone(&memory), start.socket);
        let session = catalog::session::Session {
            gateway: adapter.gateway(),
            number: key.number,
        };
        let client = start
            .client
            .map(|client| client.ip().to_canonical().to_string());
        let client = client.unwrap_or_default();
        let mut context = Context::new(session, key.pid, start.user, database, settings);
        if !is_client {
            context.set_of_server();
        }
        let parts = SessionParts {
            key,
            activity,
            client,
            token_seq: 0,
            last_commit: 0,
            request: Request::default(),
            running: RunningStatement::default(),
            calls: CallStack::default(),
            ends_at: None,
            numbers: SessionNumbers::default(),
            held_locks: HeldLocks::default(),
            durable_locks: DurableLocks::default(),
            inbox: None,
            reports: Reports::default(),
            statements: Statements::default(),
            controls: ControlPlans::default(),
            cursors: Cursors::default(),
            last_block: None,
            kept,
            temp_space: TempSpace::new(adapter.temp_dir()),
            timer: TransactionTimer::default(),
            subject,
            _permit: permit,
        };
        let mut session = Session {
            adapter,
            cancel,
            memory,
            context,
            txn: Transaction::new(TransactionBlock::Auto, false),
            messages,
            parts,

            statistics: SessionEntries::new(!start.is_polling),

            portals: Portals::default(),
        };
        monitoring::statements::follow_settings(&mut session);
        Ok(session)
    }

    /// Ends the session and rolls back its open transaction.
    pub async fn close(self) {
        drop(self);
    }

    pub fn subject(&self) -> Option<&Arc<subject::Subject>> {
        self.parts.subject.as_ref()
    }

    pub fn key(&self) -> &SessionKey {
        &self.parts.key
    }

    pub fn settings(&self) -> &Settings {
        &self.context.settings
    }

    pub fn status(&self) -> TransactionStatus {
        match self.txn.status().block() {
            TransactionBlock::Explicit if self.txn.status().has_failed() => {
                TransactionStatus::Error
            }
            TransactionBlock::Explicit => TransactionStatus::Transaction,
            TransactionBlock::Auto | TransactionBlock::Implicit => TransactionStatus::Idle,
        }
    }

    /// Shows `query` in pg_stat_activity as the running statement.
    pub fn set_active(&self, query: &str) {
        self.parts.activity.set_active(query);
    }

    /// Shows the session in pg_stat_activity as idle. Returns the transaction status for
    /// ReadyForQuery.
    pub fn set_idle(&self) -> TransactionStatus {
        let status = self.status();
        self.parts.activity.set_idle(status);
        status
    }

    pub fn idle_limit(&self) -> Option<Duration> {
        match self.txn.status().block() {
            TransactionBlock::Explicit => self.context.settings.idle_in_transaction_timeout(),
            TransactionBlock::Auto | TransactionBlock::Implicit => {
                self.context.settings.idle_timeout()
            }
        }
    }

    /// The error that ends a session at its idle timeout.
    pub fn idle_too_long(&self) -> SqlError {
        match self.txn.status().block() {
            TransactionBlock::Explicit => SqlError::fatal(
                SqlState::IDLE_IN_TRANSACTION_SESSION_TIMEOUT,
                "terminating connection due to idle-in-transaction timeout",
            ),
            TransactionBlock::Auto | TransactionBlock::Implicit => SqlError::fatal(
                SqlState::IDLE_SESSION_TIMEOUT,
                "terminating connection due to idle-session timeout",
            ),
        }
    }

    pub fn format_context(&self) -> FormatCtx {
        self.context.eval.format
    }

    /// Ends the transaction block and returns to autocommit mode.
    pub fn end_block(&mut self, committed: bool) {
        self.attempt().end_block(committed);
        close_portals(&mut self.portals);
    }
}

/// Cleans up however the session ends, even if an HTTP client disconnects or the task panics. A
/// lease that remained would prevent the compaction of history.
impl Drop for Session {
    fn drop(&mut self) {
        self.attempt().withdraw_snapshots();
        self.attempt().release_locks();
        self.adapter.leases().close(self.parts.key.number);
        if self.parts.inbox.is_some() {
            self.adapter.notification_hub().close(self.parts.key.number);
        }
        if self.parts.token_seq > 0 {
            self.adapter.end_session(self.parts.key.number);
        }
        self.adapter.sessions().remove(&self.parts.key);
    }
}

impl Session {
    /// A simple query destroys the unnamed statement and portal.
    pub fn close_unnamed(&mut self) {
        self.parts.statements.remove("");
        self.portals.remove("");
    }

    /// Takes the notices that the client has asked for.
    pub fn take_notices(&mut self) -> Vec<Notice> {
        self.messages.take_notices(&self.context.settings)
    }

    pub fn note_commit(&mut self, ts: Timestamp) {
        self.attempt().note_commit(ts);
    }

    pub fn last_commit(&self) -> Timestamp {
        self.parts.last_commit
    }

    pub fn inbox(&self) -> Option<&Arc<Inbox>> {
        self.parts.inbox.as_ref()
    }

    pub fn adapter(&self) -> &Arc<Adapter> {
        &self.adapter
    }

    pub fn cancel(&self) -> &Arc<CancelHandle> {
        &self.cancel
    }

    pub fn memory(&self) -> &Arc<Pool> {
        &self.memory
    }

    pub fn context(&self) -> &Context {
        &self.context
    }

    pub fn context_mut(&mut self) -> &mut Context {
        &mut self.context
    }

    pub fn txn(&self) -> &Transaction {
        &self.txn
    }

    pub fn txn_mut(&mut self) -> &mut Transaction {
        &mut self.txn
    }

    pub fn messages(&self) -> &Messages {
        &self.messages
    }

    pub fn messages_mut(&mut self) -> &mut Messages {
        &mut self.messages
    }

    pub fn controls(&self) -> &ControlPlans {
        &self.parts.controls
    }

    pub fn controls_mut(&mut self) -> &mut ControlPlans {
        &mut self.parts.controls
    }

    pub fn portals(&self) -> &Portals {
        &self.portals
    }

    pub fn portals_mut(&mut self) -> &mut Portals {
        &mut self.portals
    }

    pub fn activity(&self) -> &Arc<Activity> {
        &self.parts.activity
    }

    pub fn kept(&self) -> &Arc<MemoryAccount> {
        &self.parts.kept
    }

    pub fn request(&self) -> &Request {
        &self.parts.request
    }

    pub fn request_mut(&mut self) -> &mut Request {
        &mut self.parts.request
    }

    pub fn numbers(&self) -> &SessionNumbers {
        &self.parts.numbers
    }

    pub fn numbers_mut(&mut self) -> &mut SessionNumbers {
        &mut self.parts.numbers
    }

    pub fn held_locks_mut(&mut self) -> &mut HeldLocks {
        &mut self.parts.held_locks
    }

    pub fn durable_locks(&self) -> &DurableLocks {
        &self.parts.durable_locks
    }

    pub fn statements(&self) -> &Statements {
        &self.parts.statements
    }

    pub fn statements_mut(&mut self) -> &mut Statements {
        &mut self.parts.statements
    }

    pub fn cursors(&self) -> &Cursors {
        &self.parts.cursors
    }

    pub fn cursors_mut(&mut self) -> &mut Cursors {
        &mut self.parts.cursors
    }
}
