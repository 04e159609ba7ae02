//! Subscribers that stay connected while rows, definitions and policies change: a socket and a
//! session with cursors for each method of computing changes. There is one change between two
//! checks, so at each progress message a subscriber must have the interpreter's answer from before
//! or after that change.

use std::net::SocketAddr;

use anyhow::{Context, Result, bail, ensure};
use harness::live::{Change, LiveClient, RowCounts};
use harness::{Answer, Server, Sql, Target, sqlstate};
use serde_json::json;

use super::dice::Dice;
use super::must;

/// Values of `clusterd.execution`: deltas where possible, only refreshes, and only dataflows.
const EXECUTIONS: [&str; 3] = ["auto", "interpreter", "dataflow"];
/// Each method has to run at least once in so many comparisons.
const COMPARISONS_PER_RUN_MAX: f64 = 200.0;
/// The SQLSTATE with which a changed definition or policy may end a SUBSCRIBE.
const DEFINITION_CHANGED: &str = "0A000";

/// An expression over a setting, which becomes a parameter of a socket's plan.
const OWN_VALUE: &str = "coalesce(current_setting('app.unset', true), '1')::int";

pub struct Watchers {
    target: Target,
    http: SocketAddr,
    /// Computes the answers with the rights of the subscribers.
    interpreter: Sql,
    queries: Vec<String>,
    answers: Vec<Answer>,
    watchers: Vec<Watcher>,
    dice: Dice,
    /// The changes of policies on the current tables.
    policies: Vec<String>,
    comparisons: usize,
}

struct Watcher {
    execution: &'static str,
    socket: LiveClient,
    session: Sql,
    cursors: Vec<Cursor>,
}

#[derive(Clone, Default)]
struct Cursor {
    rows: RowCounts,
    upper: u64,
}

impl Watchers {
    pub async fn new(server: &Server, seed: u64) -> Result<Watchers> {
        let interpreter = server.target().connect().await?;
        must(&interpreter, "create role watcher in role pg_read_all_data").await?;
        for execution in EXECUTIONS {
            must(&interpreter, &format!("create role watcher_{execution} login in role watcher; alter role watcher_{execution} set clusterd.execution = '{execution}'")).await?;
        }
        must(
            &interpreter,
            "set role watcher; set clusterd.execution = 'interpreter'",
        )
        .await?;
        Ok(Watchers {
            target: server.target(),
            http: server.http_addr(),
            interpreter,
            queries: vec![],
            answers: vec![],
            watchers: vec![],
            dice: Dice::new(!seed),
            policies: vec![],
            comparisons: 0,
        })
    }

    /// Apart from the run's own, so that a seed gives the same tables and queries without
    /// subscribers.
    pub fn dice(&mut self) -> &mut Dice {
        &mut self.dice
    }

    /// Queries whose changes can be computed as deltas, which few random queries allow.
    pub fn linear_queries(&mut self, tables: &[&str]) -> Vec<String> {
        let mut queries = vec![];
        for (place, table) in tables.iter().enumerate() {
            let other = tables[(place + 1 + self.dice.index(tables.len() - 1)) % tables.len()];
            let (column, rest) = (*self.dice.pick(&["k", "a"]), self.dice.range(0, 3));
            queries.extend([
                format!("select {column} from {table} where k % 3 <> {rest}"),
                format!("select l.k, r.a from {table} l join {other} r on l.{column} = r.k"),
                format!("select l.k, l.a, r.k from {table} l join {other} r on l.{column} % 3 = r.a % 3 where r.k % 2 = {OWN_VALUE}"),
            ]);
        }
        queries
    }

    /// Ends the subscriptions, before their tables are dropped.
    pub fn leave(&mut self) {
        (self.watchers, self.policies) = (vec![], vec![]);
    }

    /// Subscribes to these queries instead of the earlier ones.
    pub async fn watch(&mut self, queries: Vec<String>) -> Result<()> {
        (self.queries, self.answers, self.watchers) = (vec![], vec![], vec![]);
        for query in queries {
            if let Ok(answer) = self.interpreter.rows(&query).await {
                self.queries.push(query);
                self.answers.push(answer);
            }
        }
        for execution in EXECUTIONS {
            let mut socket =
                LiveClient::connect(self.http, json!({ "user": format!("watcher_{execution}") }))
                    .await?;
            socket
                .subscribe(&Vec::from_iter(
                    self.queries.iter().map(|query| (query.as_str(), json!([]))),
                ))
                .await?;
            socket
                .sync()
                .await
                .with_context(|| format!("subscribing with {execution} to {:#?}", self.queries))?;
            let (session, cursors) = declare(&self.target, execution, &self.queries).await?;
            self.watchers.push(Watcher {
                execution,
                socket,
                session,
                cursors,
            });
        }
        Ok(())
    }

    /// Compares all subscribers after this change.
    pub async fn check(&mut self, change: &str) -> Result<()> {
        let mut after = vec![];
        for query in &self.queries {
            after.extend(self.interpreter.rows(query).await);
        }
        // A subscription keeps the functions that it has begun with, and ends with an error of its
        // query.
        if change.starts_with("create or replace") || after.len() < self.queries.len() {
            return self.watch(self.queries.clone()).await;
        }
        let now = self.interpreter.one("select mz_now()").await?.parse()?;
        let expected = Expected {
            queries: &self.queries,
            before: &self.answers,
            after: &after,
            now,
        };
        for watcher in &mut self.watchers {
            let execution = watcher.execution;
            let context = |kind| {
                format!(
                    "a {kind} with execution {execution}, after: {change}\npolicies: {:#?}",
                    self.policies
                )
            };
            watcher
                .check_socket(&expected)
                .await
                .with_context(|| context("socket"))?;
            match watcher.check_cursors(&expected).await {
                Err(error)
                    if ["alter", "drop policy"]
                        .iter()
                        .any(|ddl| change.starts_with(ddl))
                        && error.downcast_ref().map(sqlstate).as_deref()
                            == Some(DEFINITION_CHANGED) =>
                {
                    (watcher.session, watcher.cursors) =
                        declare(&self.target, execution, &self.queries).await?;
                }
                checked => checked.with_context(|| context("cursor"))?,
            }
            self.comparisons += 2 * self.queries.len();
        }
        self.answers = after;
        Ok(())
    }

    /// Now and then gives one of these tables another policy, which may read the first one.
    pub async fn change_policy(&mut self, owner: &Sql, tables: &[&str]) -> Result<()> {
        if !self.dice.chance(25) {
            return Ok(());
        }
        let (first, table, rest) = (
            tables[0],
            *self.dice.pick(&tables[1..]),
            self.dice.range(0, 3),
        );
        let conditions = [
            format!("k % 3 <> {rest}"),
            format!("k in (select k from {first})"),
            format!("not exists (select from {first} m where m.k = {table}.k + {rest})"),
            format!("k in (select k from {first} where k % 3 <> {OWN_VALUE})"),
            "true".to_owned(),
        ];
        let change = format!(
            "drop policy if exists random on {table}; alter table {table} enable row level security; create policy random on {table} using ({})",
            self.dice.pick(&conditions)
        );
        must(owner, &change).await?;
        self.policies.push(change.clone());
        self.check(&change).await
    }

    /// Fails if a method has hardly run, because then a fallback has given the answers.
    pub fn report(&self, server: &Server) -> Result<()> {
        let metrics = server.metrics()?;
        let [deltas, refreshes] = ["delta", "refresh"].map(|method| {
            metrics
                .get(&format!(
                    "clusterd_subscription_runs_total{{method=\"{method}\"}}"
                ))
                .copied()
                .unwrap_or(0.0)
        });
        println!(
            "{} comparisons of connected subscribers, with {deltas} deltas and {refreshes} refreshes",
            self.comparisons
        );
        ensure!(
            self.comparisons < 1000
                || deltas.min(refreshes) * COMPARISONS_PER_RUN_MAX >= self.comparisons as f64,
            "subscribers have not used each method"
        );
        Ok(())
    }
}

async fn declare(
    target: &Target,
    execution: &str,
    queries: &[String],
) -> Result<(Sql, Vec<Cursor>)> {
    let session = target
        .connect_as(&format!("watcher_{execution}"), None)
        .await?;
    must(&session, "begin read only").await?;
    for (id, query) in queries.iter().enumerate() {
        must(
            &session,
            &format!("declare c{id} cursor for subscribe ({query}) with (progress)"),
        )
        .await?;
    }
    Ok((session, vec![Cursor::default(); queries.len()]))
}

struct Expected<'a> {
    queries: &'a [String],
    before: &'a [Answer],
    after: &'a [Answer],
    /// A time after the change.
    now: u64,
}

impl Expected<'_> {
    /// Checks the rows that some queries have together at a time.
    fn check(&self, time: u64, rows: &[(usize, Answer)]) -> Result<()> {
        let differing = |answers: &[Answer]| {
            rows.iter()
                .find_map(|(id, rows)| Some((*id, rows.difference(&answers[*id])?)))
        };
        match differing(self.after).filter(|_| time >= self.now || differing(self.before).is_some())
        {
            Some((id, difference)) => bail!(
                "the subscriber (<) and the interpreter (>) differ: {difference}\nquery: {}",
                self.queries[id]
            ),
            None => Ok(()),
        }
    }
}

impl Watcher {
    async fn check_socket(&mut self, expected: &Expected<'_>) -> Result<()> {
        self.socket.request_sync().await?;
        loop {
            let progress = self
                .socket
                .progress()
                .await
                .with_context(|| format!("{:#?}", expected.queries))?;
            expected.check(
                progress.timestamp,
                &Vec::from_iter((0..expected.queries.len()).map(|id| (id, self.socket.rows(id)))),
            )?;
            if progress.is_synced {
                return Ok(());
            }
        }
    }

    async fn check_cursors(&mut self, expected: &Expected<'_>) -> Result<()> {
        for (id, cursor) in self.cursors.iter_mut().enumerate() {
            let (mut pending, query) = (vec![], || expected.queries[id].clone());
            while cursor.upper <= expected.now || !pending.is_empty() {
                let fetched = self
                    .session
                    .rows(&format!("fetch all c{id}"))
                    .await
                    .with_context(query)?;
                // A constant query ends without a progress row.
                if fetched.is_empty() {
                    cursor.upper = u64::MAX;
                    cursor.rows.apply(std::mem::take(&mut pending))?;
                }
                for row in fetched.rows() {
                    match &row[..] {
                        [_, _, Some(diff), row @ ..] => pending.push(Change {
                            key: None,
                            diff: diff.parse()?,
                            row: row.to_vec(),
                        }),
                        [Some(upper), ..] => {
                            cursor.upper = upper.parse()?;
                            cursor
                                .rows
                                .apply(std::mem::take(&mut pending))
                                .with_context(query)?;
                            expected.check(cursor.upper - 1, &[(id, cursor.rows.answer())])?;
                        }
                        _ => bail!("a row of SUBSCRIBE has no timestamp"),
                    }
                }
            }
            expected.check(expected.now, &[(id, cursor.rows.answer())])?;
        }
        Ok(())
    }
}
