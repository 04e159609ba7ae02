//! Runs a case in the order of one schedule, or its transactions one after another.
//!
//! After each step the runner waits until every running statement has been answered or waits for a
//! lock, as `pg_blocking_pids` tells. A session that waits yields its turns to the others, and
//! takes them as soon as it has its answer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures::future::LocalBoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use harness::Target;

use super::case::{Case, SESSIONS, Schedule, StepId};
use super::draw::MARK_TABLE;
use super::history::{Ending, Event, History};
use super::session::{Dialect, Outcome, Scope, Session, Statement};
use super::themes::Theme;

/// If no statement is answered for this long, the running ones hang.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(30);
/// The bounds of the pause before the server is asked whether a statement waits. The pause only
/// saves questions; it decides nothing.
const PAUSE_MIN: Duration = Duration::from_micros(500);
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// The outcomes of transactions that ran one after another, and the rows that they left.
pub struct SerialRun {
    pub outcomes: Vec<Vec<Outcome>>,
    pub rows: String,
}

pub struct Runner {
    targets: Vec<Target>,
    dialect: Dialect,
    sessions: Vec<Session>,
    /// Resets and reads the tables, and asks for waits.
    control: Session,
    blocking_pids: tokio_postgres::Statement,
    /// The themes whose tables exist.
    created: BTreeSet<&'static str>,
    /// The number of indexes that the current case has added.
    indexes: usize,
    /// Statements that take back what the last run has done outside of its theme's rows.
    undo: BTreeSet<String>,
    /// A moving average of the time that steps take if they do not wait.
    step_time: Duration,
    /// Whether a follower receives the log late.
    has_lag: bool,
}

impl Runner {
    pub async fn connect(targets: Vec<Target>, dialect: Dialect, has_lag: bool) -> Result<Runner> {
        let control = Session::connect(&targets[0], dialect).await?;
        let schema = "drop schema if exists interleave cascade; create schema interleave";
        control.must(schema).await?;
        control.must(MARK_TABLE).await?;
        let question = control.client().prepare("select pg_blocking_pids($1)");
        Ok(Runner {
            blocking_pids: question.await?,
            sessions: connect_sessions(&targets, dialect).await?,
            targets,
            dialect,
            control,
            created: BTreeSet::new(),
            indexes: 0,
            undo: BTreeSet::new(),
            step_time: PAUSE_MIN,
            has_lag,
        })
    }

    /// Creates the tables and the indexes of a case, and gives the sessions its settings.
    pub async fn prepare(&mut self, case: &Case) -> Result<()> {
        let theme = case.theme();
        for number in 0..std::mem::take(&mut self.indexes) {
            self.control(&format!("drop index drawn_{number}")).await?;
        }
        if self.created.insert(theme.name()) {
            self.control(&theme.schema(self.dialect)).await?;
        }
        self.reset(theme).await?;
        for index in case.indexes() {
            let create = format!("create index drawn_{} on {index}", self.indexes);
            self.control(&create).await?;
            self.indexes += 1;
        }
        self.in_all_sessions(case.access().settings()).await
    }

    pub async fn interleave(&mut self, case: &Case, schedule: &Schedule) -> Result<History> {
        self.reset(case.theme()).await?;
        if self.has_lag {
            // A session that has met a stale state asks for read points first, for up to 256 requests.
            self.reconnect(case).await?;
        }
        if case.is_read_committed() {
            let setting = "set clusterd.isolation = 'read committed'";
            self.in_all_sessions(setting).await?;
        }
        let mut run = Run::new(self, case, schedule);
        run.finish().await?;
        let (events, hung, step_time) = run.into_parts();
        self.step_time = step_time;
        for event in &events {
            self.note_undo(&event.statement, &event.outcome);
        }
        if !hung.is_empty() {
            // Closing the connections ends their statements, which may yet succeed.
            let undo = hung.iter().map(|(_, statement)| statement.undo.clone());
            self.undo.extend(undo.flatten());
            self.reconnect(case).await?;
            return Ok(History::new(events, Ending::Hung(hung)));
        }
        if case.is_read_committed() {
            self.in_all_sessions("reset clusterd.isolation").await?;
        }
        let ending = Ending::State {
            rows: self.rows(case.theme()).await?,
            violations: self.violations(case.theme()).await?,
        };
        Ok(History::new(events, ending))
    }

    /// Runs each transaction until it ends or fails.
    pub async fn serially(
        &mut self,
        theme: &'static Theme,
        transactions: &[Vec<Statement>],
    ) -> Result<SerialRun> {
        self.reset(theme).await?;
        let mut outcomes = Vec::new();
        for statements in transactions {
            let mut answers = Vec::new();
            for statement in statements {
                let outcome = in_time(self.sessions[0].execute(statement)).await;
                let outcome = outcome.with_context(|| format!("alone: {statement}"))?;
                self.note_undo(statement, &outcome);
                let has_ended = statement.scope.ends_transaction(&outcome);
                answers.push(outcome);
                if has_ended {
                    break;
                }
            }
            outcomes.push(answers);
        }
        let rows = self.rows(theme).await?;
        Ok(SerialRun { outcomes, rows })
    }

    async fn reconnect(&mut self, case: &Case) -> Result<()> {
        self.sessions = connect_sessions(&self.targets, self.dialect).await?;
        self.in_all_sessions(case.access().settings()).await
    }

    async fn reset(&mut self, theme: &'static Theme) -> Result<()> {
        for undo in std::mem::take(&mut self.undo) {
            self.control(&undo).await?;
        }
        self.control(theme.reset()).await.map(drop)
    }

    fn note_undo(&mut self, statement: &Statement, outcome: &Outcome) {
        if outcome.state().is_none() {
            self.undo.extend(statement.undo.clone());
        }
    }

    async fn rows(&self, theme: &Theme) -> Result<String> {
        Ok(self.control(theme.state()).await?.summary())
    }

    async fn violations(&self, theme: &Theme) -> Result<Option<String>> {
        let Some(query) = theme.violations() else {
            return Ok(None);
        };
        let found = self.control(query).await?;
        Ok((!found.rows().is_empty()).then(|| found.summary()))
    }

    async fn control(&self, text: &str) -> Result<Outcome> {
        let outcome = in_time(self.control.must(text)).await;
        outcome.with_context(|| format!("while no transaction is open: {text}"))
    }

    async fn in_all_sessions(&self, text: &str) -> Result<()> {
        for session in &self.sessions {
            session.must(text).await?;
        }
        Ok(())
    }

    async fn blockers(&self, session: usize) -> Result<Vec<i32>> {
        let (client, pid) = (self.control.client(), self.sessions[session].pid());
        let ask = async { Ok(client.query_one(&self.blocking_pids, &[&pid]).await?) };
        let row = in_time(ask).await.context("pg_blocking_pids")?;
        Ok(row.try_get(0)?)
    }
}

async fn connect_sessions(targets: &[Target], dialect: Dialect) -> Result<Vec<Session>> {
    let mut sessions = Vec::new();
    for target in targets.iter().cycle().take(SESSIONS.len()) {
        sessions.push(Session::connect(target, dialect).await?);
    }
    Ok(sessions)
}

async fn in_time<T>(answer: impl Future<Output = Result<T>>) -> Result<T> {
    let answer = tokio::time::timeout(ANSWER_TIME_MAX, answer).await;
    answer.with_context(|| format!("no answer within {ANSWER_TIME_MAX:?}"))?
}

/// A step that was sent and is not yet answered.
struct RunningStep {
    id: StepId,
    statement: Statement,
    sent: usize,
    sent_at: Instant,
    waited: bool,
    /// The step was waiting when the server was last asked, and no lock has been released since.
    is_blocked: bool,
}

/// One interleaving in progress.
struct Run<'a> {
    runner: &'a Runner,
    case: &'a Case,
    unsent: Vec<StepId>,
    /// By session.
    running: BTreeMap<usize, RunningStep>,
    answers: FuturesUnordered<LocalBoxFuture<'a, (usize, Result<Outcome>)>>,
    /// The value of each session's latest query.
    last: [i64; SESSIONS.len()],
    events: Vec<Event>,
    clock: usize,
    step_time: Duration,
}

impl<'a> Run<'a> {
    fn new(runner: &'a Runner, case: &'a Case, schedule: &Schedule) -> Run<'a> {
        Run {
            runner,
            case,
            unsent: schedule.steps(),
            running: BTreeMap::new(),
            answers: FuturesUnordered::new(),
            last: [0; SESSIONS.len()],
            events: Vec::new(),
            clock: 0,
            step_time: runner.step_time,
        }
    }

    /// Returns when all steps are answered, or when the running ones hang.
    async fn finish(&mut self) -> Result<()> {
        while self.settle().await? {
            let is_free = |id: &StepId| !self.running.contains_key(&id.session);
            if let Some(turn) = self.unsent.iter().position(is_free) {
                let id = self.unsent.remove(turn);
                self.send(id);
            } else if self.running.is_empty() || !self.receive(ANSWER_TIME_MAX).await? {
                break;
            }
        }
        Ok(())
    }

    fn into_parts(self) -> (Vec<Event>, Vec<(StepId, Statement)>, Duration) {
        let hung = self.running.into_values();
        let hung = hung.map(|step| (step.id, step.statement)).collect();
        (self.events, hung, self.step_time)
    }

    fn send(&mut self, id: StepId) {
        let statement = self.case.step(id).statement(self.last[id.session]);
        let (session, sent) = (&self.runner.sessions[id.session], statement.clone());
        let answer = async move { (id.session, session.execute(&sent).await) };
        self.answers.push(answer.boxed_local());
        self.clock += 1;
        let step = RunningStep {
            id,
            statement,
            sent: self.clock,
            sent_at: Instant::now(),
            waited: false,
            is_blocked: false,
        };
        self.running.insert(id.session, step);
    }

    /// Waits until all running steps wait for locks. False if one neither waits nor ends.
    async fn settle(&mut self) -> Result<bool> {
        let started = Instant::now();
        let mut pause = (self.step_time * 2).clamp(PAUSE_MIN, PAUSE_MAX);
        while self.running.values().any(|step| !step.is_blocked) {
            if self.receive(pause).await? {
                continue;
            }
            if started.elapsed() > ANSWER_TIME_MAX {
                return Ok(false);
            }
            self.ask_for_waits().await?;
            pause = (pause * 2).min(PAUSE_MAX);
        }
        Ok(true)
    }

    /// An answer to a step ends the question. It may take until a lagging follower has caught up, and the
    /// next step would then never meet a stale state.
    async fn ask_for_waits(&mut self) -> Result<()> {
        // The server may still name a session whose transaction has just ended.
        let sessions = self.runner.sessions.iter().enumerate();
        let active: Vec<i32> = sessions
            .filter(|(index, session)| session.is_in_block() || self.running.contains_key(index))
            .map(|(_, session)| session.pid())
            .collect();
        for (session, step) in &mut self.running {
            let blockers = tokio::select! {
                biased;
                Some((session, outcome)) = self.answers.next() => {
                    self.record(session, outcome?);
                    break;
                }
                blockers = self.runner.blockers(*session) => blockers?,
            };
            step.is_blocked = blockers.iter().any(|pid| active.contains(pid));
            step.waited |= step.is_blocked;
        }
        Ok(())
    }

    /// Records the next answer. False if none arrives in time.
    async fn receive(&mut self, within: Duration) -> Result<bool> {
        let next = tokio::time::timeout(within, self.answers.next()).await;
        let Ok(Some((session, outcome))) = next else {
            return Ok(false);
        };
        self.record(session, outcome?);
        Ok(true)
    }

    fn record(&mut self, session: usize, outcome: Outcome) {
        let step = self.running.remove(&session).expect("it was sent");
        if !step.waited {
            self.step_time = (self.step_time * 15 + step.sent_at.elapsed().min(PAUSE_MAX)) / 16;
        }
        let (scope, has_failed) = (step.statement.scope, outcome.state().is_some());
        if scope == Scope::Block && has_failed {
            self.unsent.retain(|id| id.session != session);
        }
        if scope != Scope::Block || has_failed {
            for other in self.running.values_mut() {
                other.is_blocked = false;
            }
        }
        let last = self.last[session];
        self.last[session] = outcome.last_value().unwrap_or(last);
        self.clock += 1;
        self.events.push(Event {
            id: step.id,
            statement: step.statement,
            last,
            sent: step.sent,
            answered: self.clock,
            waited: step.waited,
            outcome,
        });
    }
}
