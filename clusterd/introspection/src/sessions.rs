//! The sessions of all nodes: what they run and wait for, and how to cancel it.
//!
//! Sessions are not part of a transaction's snapshot, so names and privileges are the latest ones.

use super::node::number;
use catalog::access::READ_ALL_STATS;
use catalog::{Catalog, ItemKind};
use planner::statement::rights::Authorizer;
use protocol::monitoring::{SessionReport, Wait};
use repr::error::Result;
use repr::{Datum, GlobalId, NodeId, Notice, PgTimestamp, RoleId, SqlState};
use session::Attempt;
use session::monitoring::reports::{self, NoAnswer, Reports};
use session::rights::check_cancels;
use state::lock::LockObject;
use std::collections::BTreeMap;
use std::time::Duration;
use system_catalog::environment::database_oid;
use system_catalog::table::Table;

/// Stands for a text that the role may not see.
pub(super) const HIDDEN: &str = "<insufficient privilege>";

/// `pg_cancel_backend` and `pg_terminate_backend`.
pub async fn signal(attempt: &mut Attempt<'_>, pid: i32, terminate: bool) -> Result<bool> {
    attempt.context.settings.check_no_jwt("signal sessions")?;
    let adapter = attempt.adapter;
    let signalled = match reports::find_session(adapter, pid).await {
        Ok(Some((node, other))) => {
            check_cancels(adapter, attempt.context, &other.user, terminate)?;
            reports::signal(adapter, node, pid, terminate).await
        }
        Ok(None) => Ok(false),
        Err(silent) => Err(silent),
    };
    // Only warnings, as in PostgreSQL: a query that signals many sessions goes on.
    let message = match signalled {
        Ok(true) => return Ok(true),
        Ok(false) => format!("PID {pid} is not a PostgreSQL server process"),
        Err(NoAnswer(NodeId(node))) => {
            format!("could not send signal to process {pid}: node {node} does not answer")
        }
    };
    attempt
        .messages
        .notice(Notice::warning(SqlState::WARNING, message));
    Ok(false)
}

/// The queries of other roles may contain their data.
pub(super) fn may_see(guard: &Authorizer<'_>, role: Option<RoleId>) -> bool {
    guard.has(READ_ALL_STATS) || role.is_some_and(|role| guard.has(role))
}

pub(super) fn role_of(session: &SessionReport, catalog: &Catalog) -> Option<RoleId> {
    Some(catalog.role_by_name(&session.user)?.id)
}

pub(super) fn pg_stat_activity(attempt: &Attempt<'_>, table: &mut Table) -> Result<()> {
    let state = attempt.adapter.env().storage().view();
    let catalog = state.catalog();
    let guard = Authorizer::of(catalog, attempt.context.role())?;
    let time = |time: Option<PgTimestamp>| time.map_or(Datum::Null, Datum::TimestampTz);
    let mut awaited = BTreeMap::new();
    for entry in state.locks().entries() {
        if !entry.granted {
            awaited.insert(entry.pid, entry.object);
        }
    }
    awaited.extend(
        attempt
            .reports()
            .locks
            .waits
            .iter()
            .map(|wait| (wait.pid, wait.lock.object)),
    );
    for (_, of) in &attempt.reports().sessions {
        let (role, database) = (role_of(of, catalog), catalog.database_by_name(&of.database));
        let address = of
            .client
            .map(|client| client.ip().to_canonical().to_string());
        let mut row = vec![
            (
                "datid",
                database.map_or(Datum::Null, |d| Datum::Oid(database_oid(d.id))),
            ),
            ("datname", Datum::String(&of.database)),
            ("pid", Datum::Int32(of.pid)),
            (
                "usesysid",
                role.map_or(Datum::Null, |role| Datum::Oid(role.0 as u32)),
            ),
            ("usename", Datum::String(&of.user)),
            ("application_name", Datum::String(&of.application)),
            ("backend_type", Datum::String("client backend")),
        ];
        if may_see(&guard, role) {
            // PostgreSQL has -1 for clients that have not come over a network.
            let port = of.client.map_or(-1, |client| client.port().into());
            let (class, event) = wait_event(of.wait.as_ref(), awaited.get(&of.pid)).unzip();
            row.extend([
                ("query", Datum::String(&of.query)),
                ("query_id", of.query_id.map_or(Datum::Null, Datum::Int64)),
                (
                    "client_addr",
                    address.as_deref().map_or(Datum::Null, Datum::String),
                ),
                ("client_port", Datum::Int32(port)),
                ("backend_start", Datum::TimestampTz(of.backend_start)),
                (
                    "xact_start",
                    time(attempt.reports().transaction_starts.get(&of.pid).copied()),
                ),
                ("query_start", time(of.query_start)),
                ("state_change", time(of.state_change)),
                ("state", Datum::String(&of.state)),
                ("wait_event_type", class.map_or(Datum::Null, Datum::String)),
                ("wait_event", event.map_or(Datum::Null, Datum::String)),
            ]);
        } else {
            row.push(("query", Datum::String(HIDDEN)));
        }
        table.add(&row);
    }
    Ok(())
}

fn wait_event(
    wait: Option<&Wait>,
    lock: Option<&LockObject>,
) -> Option<(&'static str, &'static str)> {
    Some(match wait {
        Some(Wait::Client) => ("Client", "ClientRead"),
        Some(Wait::Sleep) => ("Timeout", "PgSleep"),
        Some(Wait::Peek(_)) => ("IPC", "Peek"),
        Some(Wait::Dataflow { .. }) => ("IPC", "Dataflow"),
        None => ("Lock", super::locks::lock_type(lock?)),
    })
}

pub(super) fn pg_stat_ssl(reports: &Reports, table: &mut Table) {
    for (_, of) in &reports.sessions {
        let mut row = vec![
            ("pid", Datum::Int32(of.pid)),
            ("ssl", Datum::Bool(of.encrypted)),
        ];
        if let Some((version, name, bits)) = &of.cipher {
            row.push(("version", Datum::String(version)));
            row.push(("cipher", Datum::String(name)));
            row.push(("bits", Datum::Int32(*bits)));
        }
        table.add(&row);
    }
}

pub(super) fn pg_stat_gssapi(reports: &Reports, table: &mut Table) {
    for (_, of) in &reports.sessions {
        table.add(&[
            ("pid", Datum::Int32(of.pid)),
            ("gss_authenticated", Datum::FALSE),
            ("encrypted", Datum::FALSE),
        ]);
    }
}

pub(super) fn session_activity(attempt: &Attempt<'_>, table: &mut Table) -> Result<()> {
    let state = attempt.adapter.env().storage().view();
    let catalog = state.catalog();
    let guard = Authorizer::of(catalog, attempt.context.role())?;
    let mut causes = WaitCauses {
        catalog,
        lags: &attempt.reports().lags,
        hydrated: BTreeMap::new(),
        blockers: BTreeMap::new(),
    };
    for (pid, other) in state.locks().waits() {
        causes.blockers.entry(pid).or_default().push(other);
    }
    for wait in &attempt.reports().locks.waits {
        causes
            .blockers
            .entry(wait.pid)
            .or_default()
            .extend(&wait.blocked_by);
    }
    for build in attempt.adapter.clusters().reported_builds() {
        *causes.hydrated.entry(build.dataflow).or_default() |= build.hydrated;
    }
    for (node, of) in &attempt.reports().sessions {
        let cause = causes
            .of_session(of)
            .filter(|_| may_see(&guard, role_of(of, catalog)));
        table.add(&[
            ("pid", Datum::Int32(of.pid)),
            ("node_id", number(node.0)),
            (
                "waiting_for",
                cause.as_deref().map_or(Datum::Null, Datum::String),
            ),
        ]);
    }
    Ok(())
}

/// Completes the sentence "Waiting for ...".
struct WaitCauses<'a> {
    catalog: &'a Catalog,
    lags: &'a BTreeMap<GlobalId, Duration>,
    /// Whether any replica has built a dataflow.
    hydrated: BTreeMap<GlobalId, bool>,
    /// The sessions that hold the lock that a session waits for, or are ahead of it in the queue.
    blockers: BTreeMap<i32, Vec<i32>>,
}

impl WaitCauses<'_> {
    fn of_session(&self, session: &SessionReport) -> Option<String> {
        match &session.wait {
            Some(Wait::Client | Wait::Sleep) => None,
            Some(Wait::Peek(id)) => self.delayed(*id).or_else(|| self.name(*id)),
            Some(Wait::Dataflow { cluster, imports }) => {
                imports.iter().find_map(|id| self.delayed(*id)).or_else(|| {
                    let name = &self.catalog.clusters.get(cluster)?.name;
                    Some(format!("cluster {name}, which computes the query"))
                })
            }
            None => {
                // A blocker that waits itself may only be ahead in the queue.
                let blockers = self.blockers.get(&session.pid)?.iter();
                let holder = blockers.min_by_key(|pid| self.blockers.contains_key(pid))?;
                Some(format!("a lock that session {holder} holds"))
            }
        }
    }

    /// An object and why it cannot answer; `None` if it is current.
    fn delayed(&self, id: GlobalId) -> Option<String> {
        let why = match self.hydrated.get(&self.catalog.dataflow_of(id)) {
            None => "no replica runs yet".to_owned(),
            Some(false) => "is being built".to_owned(),
            Some(true) => {
                let lag = self.lags.get(&id).filter(|lag| !lag.is_zero())?;
                format!("is {} s behind", lag.as_secs().max(1))
            }
        };
        Some(format!("{}, which {why}", self.name(id)?))
    }

    fn name(&self, id: GlobalId) -> Option<String> {
        let item = self.catalog.item(id)?;
        let kind = if matches!(item.kind, ItemKind::Index(_)) {
            "index"
        } else {
            "materialized view"
        };
        Some(format!("{kind} {}", item.name))
    }
}
