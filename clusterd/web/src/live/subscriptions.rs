//! The subscriptions of one socket, which advance together.
//!
//! A subscription starts in a task of its own, and joins the running ones with the others of its
//! request. A *round* brings all running subscriptions to one timestamp, and ends with `progress`.
//! One that is interrupted starts again, and there is no round until it is back, because the client
//! still shows its old rows.

use super::connection::Connection;
use super::protocol::{Change, Id, Reply, SubscriptionRequest};
use super::statement::Statement;
use crate::values;
use crate::values::MessageMemory;
use crate::websocket::violation;
use executor::recency::wait_for_sources;
use executor::subscribe::live::{FIRST_ROWS_BYTES_MAX, LivePlans, LiveQuery, Started};
use executor::subscribe::{Interruption, Subscriber};
use fault_injection::Bug;
use futures::FutureExt;
use planner::plans::ResumeToken;
use planner::statement::rights::Needs;
use repr::error::Result;
use repr::{Diff, Row, SqlError, SqlState, Timestamp};
use session::Session;
use session::adapter::lease::SubscriptionLease;
use session::adapter::read_point::{ReadPoint, latest_state};
use session::subject::metered;
use session::task::OwnedTask;
use session::transaction::TransactionBlock;
use std::future::{pending, poll_fn};
use std::sync::Arc;
use std::task::Poll;

const SUBSCRIPTIONS_MAX: usize = 100;
/// The texts and parameters of all subscriptions together.
const REQUEST_BYTES_MAX: usize = 1 << 20;
const SYNCS_MAX: usize = 1000;
/// A message with changes is sent when its rows have this size.
const MESSAGE_BYTES: usize = 16 << 10;

pub struct Subscriptions {
    session: Session,
    subscriber: Arc<Subscriber>,
    plans: Arc<LivePlans>,
    running: Vec<(Statement, LiveQuery)>,
    starting: Vec<Starting>,
    /// Subscriptions that have to be started again.
    interrupted: Vec<Statement>,
    /// The read point of each `sync` that has no answer yet.
    syncs: Vec<(Id, Timestamp)>,
    /// The timestamp of the last `progress`, and whether the client waits for the next one.
    progress: Timestamp,
    owes_progress: bool,
    /// Keeps the history from the last `progress` on, so that the client can resume on another
    /// node.
    lease: Option<SubscriptionLease>,
    requests: u64,
}

struct Starting {
    statement: Statement,
    group: Group,
    state: StartState,
}

/// Subscriptions that join together.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Group {
    Request(u64),
    Restart,
}

enum StartState {
    Pending(OwnedTask<Result<Started, Interruption>>),
    Done(Box<Result<Started, Interruption>>),
}

/// Something that the subscriptions are ready for.
pub struct Work(WorkKind);

enum WorkKind {
    Join(Group),
    Restart,
    Round(Timestamp),
}

impl Subscriptions {
    pub fn new(mut session: Session, plans: Arc<LivePlans>) -> Box<Subscriptions> {
        session.memory().set_bytes_max(
            session
                .settings()
                .memory_bytes_max()
                .unwrap_or(2 * FIRST_ROWS_BYTES_MAX),
        );
        session.set_idle();
        let timeout = session.settings().statement_timeout();
        let subscriber = Subscriber::new(&session.attempt(), timeout);
        Box::new(Subscriptions {
            session,
            subscriber,
            plans,
            running: vec![],
            starting: vec![],
            interrupted: vec![],
            syncs: vec![],
            progress: 0,
            owes_progress: false,
            lease: None,
            requests: 0,
        })
    }

    pub fn session(&mut self) -> &mut Session {
        &mut self.session
    }

    pub async fn subscribe(
        &mut self,
        requests: Vec<SubscriptionRequest>,
        connection: &mut Connection<'_>,
    ) -> Result<()> {
        let mut point = self.start_point().await?;
        self.requests += 1;
        for mut request in requests {
            let (id, resume) = (request.id, request.resume.take());
            if self.statements().any(|statement| statement.id() == id) {
                return Err(violation(format!("the id {id} is in use")));
            }
            let token = resume.and_then(|resume| {
                format!("{}-{}", resume.timestamp, resume.token)
                    .parse()
                    .ok()
            });
            match self.admit(request, &mut point).await {
                Ok(statement) => {
                    self.start(statement, Group::Request(self.requests), token, &point)
                }
                Err(error) => connection.send(Reply::failure(Some(id), &error)).await?,
            }
            tokio::task::coop::consume_budget().await;
        }
        self.forget_recency();
        Ok(())
    }

    pub fn unsubscribe(&mut self, ids: &[Id]) {
        self.running
            .retain(|(statement, _)| !ids.contains(&statement.id()));
        self.starting.retain(|of| !ids.contains(&of.statement.id()));
        self.interrupted
            .retain(|statement| !ids.contains(&statement.id()));
    }

    pub async fn sync(&mut self, id: Id) -> Result<()> {
        if self.syncs.len() >= SYNCS_MAX {
            return Err(violation(format!(
                "more than {SYNCS_MAX} syncs have no answer yet"
            )));
        }
        if self.session.settings().real_time_recency() {
            let needs = Vec::from_iter(
                self.running
                    .iter()
                    .map(|(_, query)| query.plan().needs.clone()),
            );
            for needs in &needs {
                self.wait_for_sources(needs).await?;
            }
            self.forget_recency();
        }
        let adapter = self.session.adapter();
        let point = if Bug::SyncWithoutReadPoint.is_active() {
            latest_state(adapter)
        } else {
            adapter.read_points().join().await?
        };
        self.syncs.push((id, point.ts));
        Ok(())
    }

    /// After the session's claims have changed, starts the subscriptions again that depend on them.
    pub async fn rebind(&mut self) -> Result<()> {
        let point = self.start_point().await?;
        for Starting {
            statement, group, ..
        } in std::mem::take(&mut self.starting)
        {
            self.start(statement, group, None, &point);
        }
        let changed = self.running.extract_if(.., |(statement, query)| {
            let bound = statement.bind(&mut self.session, &self.plans, &point);
            !bound.is_ok_and(|bound| query.is_same(&bound))
        });
        self.interrupted
            .extend(changed.map(|(statement, _)| statement));
        Ok(())
    }

    /// Cancel-safe.
    pub async fn next_work(&mut self) -> Work {
        if !self.interrupted.is_empty() {
            return Work(WorkKind::Restart);
        }
        let Subscriptions {
            session,
            subscriber,
            running,
            starting,
            syncs,
            progress,
            owes_progress,
            lease,
            ..
        } = self;
        lease.take_if(|_| running.is_empty());
        let clock = Arc::clone(&session.adapter().host().clock);
        let is_restarting = starting.iter().any(|of| of.group == Group::Restart);
        let round = async {
            let wanted = syncs
                .first()
                .map(|(_, time)| *time)
                .or(owes_progress.then_some(0));
            if is_restarting || wanted.is_none() && running.is_empty() {
                return pending().await;
            }
            let reached = running
                .iter()
                .map(|(_, query)| query.upper() - 1)
                .fold(*progress, Timestamp::max);
            let time = match wanted {
                Some(time) => time.max(reached),
                None => {
                    subscriber
                        .next_time(reached + 1, || {
                            running
                                .iter()
                                .filter_map(|(_, query)| query.first_hit())
                                .min()
                        })
                        .await
                }
            };
            if let Some(until) = running
                .iter()
                .filter_map(|(_, query)| query.rests_until())
                .max()
            {
                clock.sleep_until(until).await;
            }
            for (_, query) in running.iter() {
                if query.reach(time).await.is_err() {
                    break;
                }
            }
            time
        };
        Work(tokio::select! {
            biased;
            group = complete_group(starting) => WorkKind::Join(group),
            time = round => WorkKind::Round(time),
        })
    }

    pub async fn perform(
        &mut self,
        Work(work): Work,
        connection: &mut Connection<'_>,
    ) -> Result<()> {
        match work {
            WorkKind::Round(time) => self.round(time, connection).await,
            WorkKind::Join(group) => self.join(group, connection).await,
            WorkKind::Restart => {
                let point = self.start_point().await?;
                for statement in std::mem::take(&mut self.interrupted) {
                    self.start(statement, Group::Restart, None, &point);
                }
                Ok(())
            }
        }
    }

    /// Brings all running subscriptions to the newest time that their streams have, at least to
    /// `time`.
    async fn round(&mut self, time: Timestamp, connection: &mut Connection<'_>) -> Result<()> {
        let mut until = {
            let (point, attempt) = (latest_state(self.session.adapter()), self.session.attempt());
            for (_, query) in &self.running {
                query.plan().verify(&attempt, &point);
            }
            point.ts + 1
        };

        for position in 0..self.running.len() {
            match self.running[position].1.reach(time).await {
                Ok(upper) => until = until.min(upper),
                Err(interruption) => {
                    return self.interrupt(position, interruption, connection).await;
                }
            }
        }
        let advanced = if Bug::ProgressPassesRefresh.is_active()
            && self
                .running
                .iter()
                .all(|(_, query)| query.first_hit().is_some())
        {
            self.running.len().min(1)
        } else {
            self.running.len()
        };
        for position in 0..advanced {
            let (statement, query) = &mut self.running[position];
            if let Err(interruption) =
                advance(&self.session, statement.id(), query, until, connection).await?
            {
                return self.interrupt(position, interruption, connection).await;
            }
        }
        (self.progress, self.owes_progress) = (until - 1, false);
        let leases = self.session.adapter().leases();
        self.lease
            .get_or_insert_with(|| leases.subscribe(until - 1))
            .raise(until - 1);
        let synced = self
            .syncs
            .extract_if(.., |(_, time)| *time < until)
            .map(|(id, _)| id)
            .collect();
        connection
            .send(Reply::Progress {
                timestamp: self.progress.to_string(),
                synced,
            })
            .await
    }

    async fn interrupt(
        &mut self,
        position: usize,
        interruption: Interruption,
        connection: &mut Connection<'_>,
    ) -> Result<()> {
        let (statement, query) = self.running.remove(position);
        self.owes_progress = true;
        self.fail_or_restart(statement, &query, interruption, connection)
            .await
    }

    async fn fail_or_restart(
        &mut self,
        statement: Statement,
        query: &LiveQuery,
        interruption: Interruption,
        connection: &mut Connection<'_>,
    ) -> Result<()> {
        match interruption {
            // Under a newer catalog, the error may be that of a definition which was replaced.
            Interruption::Failed(error)
                if check(&self.session, query).is_ok() && !query.may_avoid(&error) =>
            {
                connection.send(statement.failure(error)).await?
            }
            Interruption::Failed(_) | Interruption::Outdated | Interruption::Unavailable(_) => {
                self.interrupted.push(statement)
            }
        }
        Ok(())
    }

    /// Sends the first rows of a group. The next `progress` covers them.
    async fn join(&mut self, group: Group, connection: &mut Connection<'_>) -> Result<()> {
        let joining = Vec::from_iter(self.starting.extract_if(.., |of| of.group == group));
        self.starting.shrink_to_fit();
        self.running.reserve_exact(joining.len());
        for Starting {
            statement, state, ..
        } in joining
        {
            let StartState::Done(outcome) = state else {
                unreachable!("the group is complete")
            };
            let id = statement.id();
            match *outcome {
                Ok(Started {
                    query,
                    rows,
                    is_resumed,
                    fingerprint,
                    memory: _memory,
                }) => {
                    let plan = query.plan();
                    connection
                        .send(Reply::Start {
                            id,
                            columns: values::columns(&plan.desc),
                            order: &plan.order_by,
                            resumed: is_resumed,
                            token: fingerprint.to_string(),
                        })
                        .await?;
                    match send_rows(&self.session, id, &query, &rows, connection).await? {
                        Ok(()) => self.running.push((statement, query)),
                        Err(interruption) => {
                            self.fail_or_restart(statement, &query, interruption, connection)
                                .await?
                        }
                    }
                    // The socket's buffer never shrinks, so it should not hold a whole page.
                    connection.flush().await?;
                    self.owes_progress = true;
                }
                Err(Interruption::Outdated) => self.interrupted.push(statement),
                Err(Interruption::Unavailable(error) | Interruption::Failed(error)) => {
                    connection.send(statement.failure(error)).await?
                }
            }
        }
        Ok(())
    }

    fn start(
        &mut self,
        mut statement: Statement,
        group: Group,
        token: Option<ResumeToken>,
        point: &ReadPoint,
    ) {
        let state = match statement.bind(&mut self.session, &self.plans, point) {
            Ok(bound) => {
                let work = bound.start(Arc::clone(&self.subscriber), token, point.ts);
                let work = Box::pin(metered(self.session.subject().cloned(), work));
                StartState::Pending(OwnedTask::spawn(
                    self.session.adapter().host(),
                    "live-start",
                    work,
                ))
            }
            Err(error) => StartState::Done(Box::new(Err(Interruption::Failed(error)))),
        };
        self.starting.push(Starting {
            statement,
            group,
            state,
        });
    }

    async fn start_point(&mut self) -> Result<ReadPoint> {
        let adapter = self.session.adapter();
        adapter.subscriptions().start_turn(adapter.host()).await?;
        adapter.read_points().join().await
    }

    /// With `real_time_recency`, this waits for the sources of the query, and moves `point` past them.
    async fn admit(
        &mut self,
        request: SubscriptionRequest,
        point: &mut ReadPoint,
    ) -> Result<Statement> {
        let mut statement = self.within_limits(Statement::new(&self.session, request)?)?;
        if self.session.settings().real_time_recency()
            && let Ok(bound) = statement.bind(&mut self.session, &self.plans, point)
            && self.wait_for_sources(&bound.plan().needs).await?
        {
            *point = self.session.adapter().read_points().join().await?;
        }
        Ok(statement)
    }

    /// Returns whether it has waited.
    async fn wait_for_sources(&mut self, needs: &Needs) -> Result<bool> {
        let catalog = Arc::clone(latest_state(self.session.adapter()).state.catalog());
        wait_for_sources(&mut self.session.attempt(), needs, &catalog).await
    }

    /// The next message has to wait for the sources again.
    fn forget_recency(&mut self) {
        self.session
            .attempt()
            .reset_transaction(TransactionBlock::Auto);
    }

    fn within_limits(&self, new: Statement) -> Result<Statement> {
        let message = if self.statements().count() >= SUBSCRIPTIONS_MAX {
            format!("a socket can have at most {SUBSCRIPTIONS_MAX} subscriptions")
        } else if self
            .statements()
            .chain([&new])
            .map(Statement::bytes)
            .sum::<usize>()
            > REQUEST_BYTES_MAX
        {
            format!(
                "the queries and parameters of a socket can have at most {REQUEST_BYTES_MAX} bytes"
            )
        } else {
            return Ok(new);
        };
        Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message))
    }

    fn statements(&self) -> impl Iterator<Item = &Statement> {
        let running = self.running.iter().map(|(statement, _)| statement);
        running
            .chain(self.starting.iter().map(|of| &of.statement))
            .chain(&self.interrupted)
    }
}

impl Drop for Subscriptions {
    fn drop(&mut self) {
        self.subscriber.hang_up();
    }
}

/// Waits until all subscriptions of some group have their first rows, or have failed. Cancel-safe.
async fn complete_group(starting: &mut [Starting]) -> Group {
    poll_fn(|context| {
        for Starting { state, .. } in starting.iter_mut() {
            if let StartState::Pending(task) = state
                && let Poll::Ready(outcome) = task.poll_unpin(context)
            {
                *state =
                    StartState::Done(Box::new(outcome.unwrap_or_else(|error| Err(error.into()))));
            }
        }
        let is_complete = |group: &Group| {
            starting
                .iter()
                .all(|of| of.group != *group || matches!(of.state, StartState::Done(_)))
        };
        starting
            .iter()
            .map(|of| of.group)
            .find(is_complete)
            .map_or(Poll::Pending, Poll::Ready)
    })
    .await
}

/// The outer error ends the socket.
type Sent = Result<Result<(), Interruption>>;

/// Sends the changes before `until`.
async fn advance(
    session: &Session,
    id: Id,
    query: &mut LiveQuery,
    until: Timestamp,
    connection: &mut Connection<'_>,
) -> Sent {
    let mut outcome = check(session, query);
    while outcome.is_ok() {
        outcome = match query.step(until).await {
            Ok(Some(step)) => send_rows(session, id, query, &step.changes, connection).await?,
            Ok(None) => break,
            Err(interruption) => Err(interruption),
        };
    }
    Ok(outcome)
}

/// Checks the rights before each message, because the one before may have waited long for the
/// client.
async fn send_rows(
    session: &Session,
    id: Id,
    query: &LiveQuery,
    rows: &[(Row, Diff)],
    connection: &mut Connection<'_>,
) -> Sent {
    let (desc, format, mut rows) = (&query.plan().desc, session.format_context(), rows.iter());
    while rows.len() > 0 {
        session.cancel().check_stopped()?;
        if let Err(interruption) = check(session, query) {
            return Ok(Err(interruption));
        }
        let names = session
            .context()
            .names_for(desc, latest_state(session.adapter()).state.catalog());
        let (mut changes, mut memory) = (vec![], MessageMemory::new(session.adapter()));
        while memory.json_bytes() + changes.len() * size_of::<Change>() < MESSAGE_BYTES
            && let Some((row, diff)) = rows.next()
        {
            let cells = memory.cells(row, desc, names.as_deref(), &format);
            let key = query
                .plan()
                .sort_key(row)
                .map(|key| memory.count(Some(key)))
                .transpose();
            match cells.and_then(|cells| Ok((cells, key?.flatten()))) {
                Ok((row, key)) => changes.push(Change {
                    diff: *diff,
                    row,
                    key,
                }),
                Err(error) => return Ok(Err(Interruption::Failed(error))),
            }
        }
        connection.send(Reply::Changes { id, changes }).await?;
    }
    Ok(Ok(()))
}

fn check(session: &Session, query: &LiveQuery) -> Result<(), Interruption> {
    query.check(latest_state(session.adapter()).state.catalog())
}
