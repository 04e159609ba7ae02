//! A client behind a round-robin balancer: the next operation goes to the next node.

use std::collections::BTreeMap;
use std::future::Future;
use std::num::NonZeroU32;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use harness::sql::error_text;
use harness::{Sql, sqlstate};
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_postgres::Error;

use super::entries::WriteOutcome;
use crate::endpoint::Endpoint;
use crate::history::{Outcome, Recorder};
use crate::release::{FeatureLevel, has_strict_serializable};

/// A single address may be a load balancer. Each client has so many sessions there, to reach
/// several nodes.
const BALANCER_SESSIONS: usize = 3;
/// Sessions through a load balancer are replaced at this age, or a node that has restarted would
/// get no clients again.
const BALANCER_SESSION_AGE_MAX: Duration = Duration::from_secs(10);
/// The upper bits of a session's number are those of its node. Unlike the system relations, this
/// needs no other node.
const NODE_NUMBER: &str = "select pg_backend_pid() >> 21";
/// Pause of a client that no node has accepted.
const RECONNECT_AFTER: Duration = Duration::from_millis(50);
/// The errors that faults may cause. Any other error is a finding.
const STATES_ALLOWED: [&str; 7] = [
    "connection",
    "40001",
    "40003",
    "08007",
    "57014",
    "57P01",
    "57P03",
];

/// The end of a block that writes rows in another order than others do.
pub const DEADLOCK: &str = "40P01";

/// How fast clients work, and what they put up with.
pub struct Policy {
    request_timeout: Duration,
    /// A node that takes no session for so long is passed over, as a balancer would.
    connect_timeout: Duration,
    /// Operations per second of all clients.
    rate: Option<NonZeroU32>,
    faults_are_known: bool,
    states_allowed: &'static [&'static str],
}

impl Policy {
    /// No request may time out, whatever is broken: the longest fault holds for half of the limit.
    pub const OWN_NODES: Policy = Policy {
        request_timeout: Duration::from_secs(30),
        connect_timeout: Duration::from_secs(1),
        rate: None,
        faults_are_known: true,
        states_allowed: &STATES_ALLOWED,
    };

    /// No request may fail, unless its workload provokes the error.
    pub const NO_FAILURES: Policy = Policy {
        states_allowed: &[],
        ..Policy::OWN_NODES
    };

    /// For somebody else's nodes and faults.
    pub fn external(request_timeout: Duration, rate: Option<NonZeroU32>) -> Policy {
        Policy {
            request_timeout,
            connect_timeout: request_timeout / 3,
            rate,
            faults_are_known: false,
            states_allowed: &STATES_ALLOWED,
        }
    }

    /// Whether a request may end so. Everything else is a finding.
    pub fn allows(&self, state: &str) -> bool {
        self.states_allowed.contains(&state) || self.excuses(state)
    }

    /// Whether a fault of unknown kind and length explains this end of a request: silence, or an
    /// error of connections, resources, operators, the system or a time limit.
    pub fn excuses(&self, state: &str) -> bool {
        let classes = ["hung", "08", "53", "57", "58", "25P03", "55P03"];
        !self.faults_are_known && classes.iter().any(|class| state.starts_with(class))
    }
}

/// The state that all clients of a run share.
pub struct Shared {
    pub history: Recorder,
    pub endpoints: Vec<Endpoint>,
    pub policy: Policy,
    pub level: FeatureLevel,
    stopped: watch::Sender<bool>,
    /// When the last operation that has asked for its turn may begin.
    last_turn: Mutex<Instant>,
    counts: Mutex<BTreeMap<String, u64>>,
}

impl Shared {
    pub fn new(
        history: Recorder,
        endpoints: Vec<Endpoint>,
        policy: Policy,
        level: FeatureLevel,
    ) -> Arc<Shared> {
        Arc::new(Shared {
            history,
            endpoints,
            policy,
            level,
            stopped: watch::Sender::new(false),
            last_turn: Mutex::new(Instant::now()),
            counts: Mutex::default(),
        })
    }

    /// Whether clients should go on.
    pub fn is_running(&self) -> bool {
        !*self.stopped.borrow()
    }

    pub fn stop(&self) {
        self.stopped.send_replace(true);
    }

    /// Something that no correct server does. The run fails at its end.
    pub fn finding(&self, text: String) {
        self.history.finding(text);
    }

    fn has_balancer(&self) -> bool {
        self.endpoints.len() == 1
    }

    pub fn sessions_per_client(&self) -> usize {
        if self.has_balancer() {
            BALANCER_SESSIONS
        } else {
            self.endpoints.len()
        }
    }

    pub fn endpoint(&self, place: usize) -> &Endpoint {
        &self.endpoints[place % self.endpoints.len()]
    }

    /// A new session, and the name of its node.
    pub async fn connect(&self, place: usize) -> Result<(Sql, String), Error> {
        let endpoint = self.endpoint(place);
        let sql = endpoint.connect().await?;
        if self.has_balancer()
            && let Ok(number) = sql.one(NODE_NUMBER).await
        {
            return Ok((sql, format!("node {number}")));
        }
        Ok((sql, endpoint.to_string()))
    }

    /// Keeps to the rate. The intervals are random and the order is not fixed: clients that took
    /// turns evenly would rarely overlap with others of their workload.
    async fn wait_turn(&self) {
        let Some(rate) = self.policy.rate else {
            return;
        };
        let wait = {
            let (mut last, now) = (self.last_turn.lock().expect("turns"), Instant::now());
            *last = now.max(*last + Duration::from_secs(1) / rate.get());
            *last - now
        };
        let turn = Instant::now() + wait.mul_f64(rand::random_range(0.0..2.0));
        let _ = timeout_at(turn, self.stopped.subscribe().wait_for(|stopped| *stopped)).await;
    }

    /// Counts how operations ended, for the last lines.
    pub fn count(&self, what: &str, end: &str) {
        self.add(&format!("{what} {end}"), 1);
    }

    /// Adds to a counter for the last lines.
    pub fn add(&self, counter: &str, more: u64) {
        let mut counts = self.counts.lock().expect("counts");
        *counts.entry(counter.to_owned()).or_default() += more;
    }

    /// How often a counter of this kind of operation ended so.
    pub fn counted(&self, what: &str, end: &str) -> u64 {
        let counts = self.counts.lock().expect("counts");
        counts.get(&format!("{what} {end}")).copied().unwrap_or(0)
    }

    pub fn show_counts(&self) -> String {
        let counts = self.counts.lock().expect("counts");
        let shown = counts.iter().map(|(what, n)| format!("{what}: {n}"));
        shown.collect::<Vec<_>>().join(", ")
    }
}

/// Why a statement has no answer.
#[derive(Clone, Debug)]
pub struct Failure {
    /// SQLSTATE; `connection` when it broke, `hung` when nothing came.
    pub state: String,
    pub text: String,
}

impl From<&Error> for Failure {
    fn from(error: &Error) -> Failure {
        Failure {
            state: sqlstate(error),
            text: error_text(error),
        }
    }
}

impl Failure {
    /// The outcome of a commit that ended with this failure.
    pub fn outcome(&self) -> Outcome {
        if self.is_unknown() {
            Outcome::Unknown
        } else {
            Outcome::Fail
        }
    }

    /// Whether a commit that ended so may have happened.
    pub fn is_unknown(&self) -> bool {
        self.ends_session() || self.state.starts_with("08") || self.state == "40003"
    }

    fn ends_session(&self) -> bool {
        self.state == "connection" || self.state == "hung"
    }
}

/// One client with at most one session for each node.
pub struct MultiNodeClient {
    shared: Arc<Shared>,
    /// `None`: that of the endpoints.
    role: Option<String>,
    /// Whether single statements ask for SERIALIZABLE, where that is strict.
    defaults_to_serializable: bool,
    /// Transactions that [`MultiNodeClient::begin`] has begun.
    begun: u64,
    sessions: Vec<Option<Session>>,
    at: usize,
    node: String,
}

struct Session {
    sql: Arc<Sql>,
    node: String,
    expires: Option<Instant>,
    has_strict_serializable: bool,
}

impl Session {
    fn is_usable(&self) -> bool {
        !self.sql.is_closed() && self.expires.is_none_or(|at| Instant::now() < at)
    }
}

impl MultiNodeClient {
    /// A client whose first operation goes to the node at place `first`.
    pub fn new(shared: &Arc<Shared>, first: usize) -> MultiNodeClient {
        MultiNodeClient {
            shared: Arc::clone(shared),
            role: None,
            defaults_to_serializable: false,
            begun: 0,
            sessions: (0..shared.sessions_per_client()).map(|_| None).collect(),
            at: first,
            node: String::new(),
        }
    }

    /// A client that connects as another role.
    pub fn of_role(shared: &Arc<Shared>, first: usize, role: &str) -> MultiNodeClient {
        MultiNodeClient {
            role: Some(role.to_owned()),
            ..MultiNodeClient::new(shared, first)
        }
    }

    /// The same with SERIALIZABLE as the default level, in releases where that is strict.
    pub fn serializable(shared: &Arc<Shared>, first: usize) -> MultiNodeClient {
        MultiNodeClient {
            defaults_to_serializable: true,
            ..MultiNodeClient::new(shared, first)
        }
    }

    /// The session at the next node that takes one; `None` when no node does.
    pub async fn hop(&mut self) -> Option<Arc<Sql>> {
        self.shared.wait_turn().await;
        for _ in 0..self.sessions.len() {
            self.at = (self.at + 1) % self.sessions.len();
            if !self.sessions[self.at]
                .as_ref()
                .is_some_and(Session::is_usable)
            {
                let opened = timeout(self.shared.policy.connect_timeout, self.open()).await;
                self.sessions[self.at] = opened.ok().and_then(Result::ok);
            }
            if let Some(session) = &self.sessions[self.at] {
                self.node.clone_from(&session.node);
                return Some(Arc::clone(&session.sql));
            }
            self.shared.history.request(Err("login"));
        }
        tokio::time::sleep(RECONNECT_AFTER).await;
        None
    }

    /// Hops until a node takes a session; `None` when the run is stopped.
    pub async fn hop_while_running(&mut self) -> Option<Arc<Sql>> {
        while self.shared.is_running() {
            if let Some(sql) = self.hop().await {
                return Some(sql);
            }
        }
        None
    }

    async fn open(&self) -> Result<Session, Error> {
        let (sql, node) = self.shared.connect(self.at).await?;
        let has_strict_serializable = has_strict_serializable(&sql).await?;
        if has_strict_serializable {
            sql.run("set clusterd.stale_read_fallback = off").await?;
            if self.defaults_to_serializable {
                sql.run("set default_transaction_isolation = 'serializable'")
                    .await?;
            }
        }
        if let Some(role) = &self.role {
            sql.run(&format!("set role {role}")).await?;
        }
        let age = BALANCER_SESSION_AGE_MAX.mul_f64(rand::random_range(0.3..1.0));
        let expires = self.shared.has_balancer().then(|| Instant::now() + age);
        Ok(Session {
            sql: Arc::new(sql),
            node,
            expires,
            has_strict_serializable,
        })
    }

    /// The statement that begins a strict transaction in the session of the last hop. Every other
    /// one asks for SERIALIZABLE, unless that is a weaker level in the node's release.
    pub fn begin(&mut self) -> &'static str {
        self.begun += 1;
        let session = self.sessions[self.at].as_ref();
        if self.begun.is_multiple_of(2) && session.is_some_and(|s| s.has_strict_serializable) {
            "begin isolation level serializable"
        } else {
            "begin"
        }
    }

    /// Runs the steps in a strict transaction, which may also end with this SQLSTATE. Returns its
    /// outcome, and the result of the steps if they succeeded. The COMMIT is counted as
    /// "`what` commit".
    pub async fn transaction<T>(
        &mut self,
        what: &str,
        state: &str,
        sql: &Sql,
        steps: impl Future<Output = Result<T, Error>>,
    ) -> (WriteOutcome, Option<T>) {
        let begin = self.begin();
        let steps = async {
            sql.run(begin).await?;
            steps.await
        };
        self.commit_after(what, state, sql, steps).await
    }

    /// The same for steps that begin the transaction themselves.
    pub async fn commit_after<T>(
        &mut self,
        what: &str,
        state: &str,
        sql: &Sql,
        steps: impl Future<Output = Result<T, Error>>,
    ) -> (WriteOutcome, Option<T>) {
        match self.attempt_or(what, state, steps).await {
            Ok(result) => {
                let what = format!("{what} commit");
                let commit = self.attempt_or(&what, state, sql.run("commit")).await;
                (WriteOutcome::of(&commit), Some(result))
            }
            Err(failure) => {
                if failure.state == "08007" && self.shared.level == FeatureLevel::From3 {
                    let (node, text) = (&self.node, failure.text);
                    self.shared
                        .finding(format!("{what} at {node}, before any COMMIT: {text}"));
                }
                self.roll_back(sql).await;
                (WriteOutcome::Refused, None)
            }
        }
    }

    /// Waits for the answer to a statement of the session that [`MultiNodeClient::hop`] gave. An
    /// error that no fault explains is a finding.
    pub async fn attempt<T>(
        &mut self,
        what: &str,
        statement: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Failure> {
        self.attempt_or(what, "", statement).await
    }

    /// The same for a statement that may also end with this SQLSTATE.
    pub async fn attempt_or<T>(
        &mut self,
        what: &str,
        state: &str,
        statement: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Failure> {
        let (shared, begun) = (&self.shared, Instant::now());
        let limit = shared.policy.request_timeout;
        let failure = match timeout(limit, statement).await {
            Ok(Ok(answer)) => {
                shared.count(what, "ok");
                shared.history.request(Ok(begun.elapsed()));
                return Ok(answer);
            }
            Ok(Err(error)) => Failure::from(&error),
            Err(_) => Failure {
                state: "hung".to_owned(),
                text: format!("no answer within {limit:?}"),
            },
        };
        let found = failure.state.as_str();
        shared.count(what, found);
        // A refusal that the workload provokes is the right answer.
        let is_answer = found == state && found != DEADLOCK;
        shared.history.request(if is_answer {
            Ok(begun.elapsed())
        } else {
            Err(found)
        });
        if found != state && !shared.policy.allows(found) {
            shared.finding(format!("{what} at {}: {}", self.node, failure.text));
        }
        if failure.ends_session() {
            self.sessions[self.at] = None;
        }
        Err(failure)
    }

    /// Leaves the session of the last hop, whose state is not known, for good.
    pub fn leave(&mut self) {
        self.sessions[self.at] = None;
    }

    /// Ends a block that has failed, unless its session is gone anyway.
    pub async fn roll_back(&mut self, sql: &Sql) {
        if self.sessions[self.at].is_some()
            && self.attempt("rollback", sql.run("rollback")).await.is_err()
        {
            self.leave();
        }
    }

    /// The node of the last hop.
    pub fn node(&self) -> &str {
        &self.node
    }
}

/// A pause between two operations, so that a run on few cores is not one long queue.
pub async fn think() {
    tokio::time::sleep(Duration::from_millis(2)).await;
}
