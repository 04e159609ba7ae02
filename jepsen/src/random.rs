//! Random queries over random tables and random changes: every answer several ways.
//!
//! Each query becomes a materialized view (the dataflow). After every change its rows are compared
//! with the one-shot answer of the interpreter (`SET clusterd.execution = 'interpreter'`), now and
//! then with the one-shot answers of the server's own choice and of a dataflow, and with PostgreSQL
//! if there is one. Changes include ALTER TABLE, new indexes and replaced functions. Subscribers
//! come back after some of them, and must then have their query's rows. In the end each query is
//! asked AS OF an earlier time, and must give the answer of that time. A difference is replayed
//! with ever fewer statements, and the shortest script that still shows it is printed with the
//! seed.
//!
//! Errors: the view and the interpreter must both fail or both answer. PostgreSQL may evaluate in
//! another order, so a query that can fail at all counts as agreeing with it when either side
//! fails.

mod dice;
mod expr;
mod function;
mod join;
mod ordered;
mod query;
mod recursion;
mod standard;
mod subquery;
mod subscriber;
mod window;
mod world;

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use harness::sql::error_text;
use harness::{Answer, Launch, Sql, Target, sqlstate};

use dice::Dice;
use query::Query;
use subscriber::Subscriber;
use world::World;

/// Queries that share one set of tables and its changes.
const QUERIES_PER_WORLD: usize = 10;
/// A statement that takes longer has hung.
const STATEMENT_TIMEOUT: &str = "60s";

#[derive(Args)]
pub struct Options {
    /// The server binary; it is started on an empty directory. Or use --subject.
    #[arg(long, conflicts_with = "subject")]
    binary: Option<PathBuf>,
    /// A running server under test, as user@host:port/dbname. Its tables t0, t1, .. and the views
    /// over them are dropped.
    #[arg(long)]
    subject: Option<String>,
    /// A PostgreSQL 15 to compare with, as user@host:port/dbname, in the C locale.
    #[arg(long)]
    reference: Option<String>,
    #[arg(long, default_value_t = 500)]
    queries: usize,
    /// Changes per set of tables.
    #[arg(long, default_value_t = 8)]
    changes: usize,
    #[arg(long)]
    seed: Option<u64>,
    /// The subject is a PostgreSQL: no views are made and no execution is chosen. For testing this
    /// checker.
    #[arg(long)]
    plain: bool,
}

pub async fn run(options: &Options) -> Result<()> {
    let seed = options.seed.unwrap_or_else(rand::random);
    println!(
        "jepsen random: {} queries, seed {seed} (replay with --seed {seed})",
        options.queries
    );
    let directory = tempfile::tempdir()?;
    let server = options
        .binary
        .as_ref()
        .map(|binary| Launch::new(binary, directory.path().join("data")).start())
        .transpose()?;
    let target = match (&server, &options.subject) {
        (Some(server), _) => server.target(),
        (None, Some(text)) => {
            Target::parse(text).context("--subject is not user@host:port/dbname")?
        }
        (None, None) => bail!("give --binary or --subject"),
    };
    let reference = match &options.reference {
        Some(text) => Some(
            connect(
                &Target::parse(text).context("--reference is not user@host:port/dbname")?,
                true,
            )
            .await?,
        ),
        None => None,
    };
    let mut sides = Sides {
        subject: connect(&target, options.plain).await?,
        reference,
        plain: options.plain,
        tally: Tally::default(),
    };
    let started = Instant::now();
    let mut dice = Dice::new(seed);
    let mut worlds = 0;
    while sides.tally.queries < options.queries {
        worlds += 1;
        if let Err(error) = one_world(&mut sides, options, &mut dice).await {
            if let Some(server) = &server {
                println!("the server printed (end):\n{}", server.output_end());
            }
            return Err(error.context(format!("in the tables number {worlds} of seed {seed}")));
        }
    }
    sides.tally.report(started.elapsed().as_secs_f64(), seed)
}

async fn connect(target: &Target, plain: bool) -> Result<Sql> {
    let sql = target.connect().await.context("connecting")?;
    must(
        &sql,
        &format!("set statement_timeout = '{STATEMENT_TIMEOUT}'"),
    )
    .await?;
    if plain {
        must(&sql, "set client_min_messages = error").await?;
        // Compiling the many subqueries would take seconds for a dozen of rows.
        must(&sql, "set jit = off").await?;
    }
    Ok(sql)
}

async fn must(sql: &Sql, text: &str) -> Result<()> {
    sql.run(text)
        .await
        .map_err(|e| anyhow::anyhow!("{text}: {}", error_text(&e)))
}

/// Counts of the comparisons made.
#[derive(Default)]
struct Tally {
    queries: usize,
    comparisons: usize,
    rows: usize,
    empty: usize,
    errors: usize,
    risky_disagreements: usize,
    changes: usize,
    past_reads: usize,
    visits: usize,
    resumptions: usize,
}

impl Tally {
    fn report(&self, seconds: f64, seed: u64) -> Result<()> {
        println!(
            "OK: {} queries, {} comparisons ({} of empty answers, {} of errors, {} left to evaluation order), {} changes, {} reads of the past, {} visits of subscribers ({} resumed), {} rows, {seconds:.1} s, seed {seed}",
            self.queries,
            self.comparisons,
            self.empty,
            self.errors,
            self.risky_disagreements,
            self.changes,
            self.past_reads,
            self.visits,
            self.resumptions,
            self.rows
        );
        ensure!(
            self.visits < 50 || self.resumptions > 0,
            "no subscriber could resume"
        );
        ensure!(
            self.empty * 10 < self.comparisons * 7,
            "most answers were empty: the generator compares nothing"
        );
        Ok(())
    }
}

/// An answer or a SQLSTATE.
type Outcome = Result<Answer, String>;

async fn ask(sql: &Sql, query: &str) -> Result<Outcome> {
    match sql.rows(query).await {
        Ok(answer) => Ok(Ok(answer)),
        Err(error) => {
            let state = sqlstate(&error);
            ensure!(
                state != "connection"
                    && state != "57014"
                    && !state.starts_with("XX")
                    && !state.starts_with("42"),
                "{query}\nended with {}",
                error_text(&error)
            );
            Ok(Err(state))
        }
    }
}

/// Whether two SQLSTATEs of one change agree. If its rows violate several constraints, either may
/// be reported.
fn ends_alike(left: &str, right: &str) -> bool {
    let violates_constraint = |state: &str| state.starts_with("23");
    left == right || (violates_constraint(left) && violates_constraint(right))
}

struct Sides {
    subject: Sql,
    reference: Option<Sql>,
    plain: bool,
    tally: Tally,
}

/// One history, which can be replayed to show a difference.
struct History {
    tables: Vec<String>,
    views: Vec<View>,
    rows: Vec<String>,
    changes: Vec<String>,
    views_first: bool,
}

/// A view that queries read, and later views too.
struct View {
    name: String,
    query: String,
    /// On the subject. PostgreSQL would not maintain it.
    is_materialized: bool,
}

impl View {
    fn ddl(&self, is_maintained: bool) -> String {
        let View { name, query, .. } = self;
        if self.is_materialized && is_maintained {
            format!("create materialized view {name} (k, a, b) as {query}")
        } else if is_maintained {
            format!("create view {name} (k, a, b) as {query}")
        } else {
            format!("create view {name} (k, a, b) as {}", standard::text(query))
        }
    }
}

/// The answers of the queries at one time.
struct PastAnswers {
    time: String,
    /// How many changes were made by then.
    changes: usize,
    answers: Vec<Outcome>,
}

async fn one_world(sides: &mut Sides, options: &Options, dice: &mut Dice) -> Result<()> {
    let mut world = World::new(dice);
    let (mut relations, mut views) = (world.tables.clone(), vec![]);
    for n in 0..dice.range(0, 4) {
        let (view, query) = query::view(format!("v{n}"), &relations, dice);
        views.push(View {
            name: view.name.clone(),
            query,
            is_materialized: dice.chance(30),
        });
        relations.push(view);
    }
    let queries: Vec<Query> = (0..QUERIES_PER_WORLD.min(options.queries - sides.tally.queries))
        .map(|_| query::random(&relations, dice))
        .collect();
    let mut history = History {
        tables: world.tables.iter().map(world::Table::ddl).collect(),
        views,
        rows: world.rows(dice),
        changes: Vec::new(),
        views_first: dice.chance(50),
    };
    sides.tally.queries += queries.len();
    sides.build(&history, &queries).await?;
    let (mut past, remembered) = (None, dice.index(options.changes / 2 + 1));
    let watched = queries
        .iter()
        .filter(|query| !query.risky)
        .take(2)
        .map(|query| query.sql.as_str());
    let watched = watched
        .chain(["select *, shifted(a) from t0"])
        .filter(|_| !sides.plain);
    let mut subscribers = Vec::from_iter(watched.map(Subscriber::new));
    for change in 0..=options.changes {
        if change > 0 {
            let text = world.change(dice);
            sides.apply(&text).await?;
            // A read of the past has today's functions, and these unique indexes rewrite their
            // table.
            past = past.filter(|_| {
                !text.starts_with("create or replace") && !text.starts_with("create unique")
            });
            history.changes.push(text);
            sides.tally.changes += 1;
        }
        for (n, query) in queries.iter().enumerate() {
            if let Some(difference) = sides.compare(n, query, dice.chance(30)).await? {
                let shortest = sides.shorten(history, query).await?;
                bail!(
                    "{difference}\nquery: {}\nshortest script that shows it:\n{shortest}",
                    query.sql
                );
            }
        }
        for subscriber in subscribers.iter_mut().filter(|_| dice.chance(60)) {
            let visit = subscriber.visit(&sides.subject).await;
            sides.tally.resumptions +=
                usize::from(visit.with_context(|| script(&history, &queries[0]))?);
            sides.tally.visits += 1;
        }
        if change == remembered && !sides.plain {
            past = Some(sides.remember(change, &queries).await?);
        }
    }
    match past {
        Some(past) => sides.compare_past(&past, &history, &queries).await,
        None => Ok(()),
    }
}

impl Sides {
    /// The answers of now, which have been compared with PostgreSQL's.
    async fn remember(&self, changes: usize, queries: &[Query]) -> Result<PastAnswers> {
        let time = self.subject.one("select mz_now()").await?;
        let mut answers = vec![];
        for query in queries {
            answers.push(ask(&self.subject, &query.sql).await?);
        }
        Ok(PastAnswers {
            time,
            changes,
            answers,
        })
    }

    async fn compare_past(
        &mut self,
        past: &PastAnswers,
        history: &History,
        queries: &[Query],
    ) -> Result<()> {
        let answers = queries.iter().zip(&past.answers);
        for (query, then) in answers.filter(|(query, _)| !query.risky) {
            let text = format!("select * from ({}) past as of {}", query.sql, past.time);
            // From the tables, which retain their history.
            let found = self.one_shot(&text, "interpreter").await?;
            self.tally.past_reads += 1;
            if let Some(difference) = differ("AS OF", &found, "the answer of that time", then) {
                bail!(
                    "{difference}\nAS OF is the time after {} of the changes in:\n{}",
                    past.changes,
                    script(history, query)
                );
            }
        }
        Ok(())
    }

    /// Tables and views from nothing, on every side.
    async fn build(&self, history: &History, queries: &[Query]) -> Result<()> {
        let reference = self.reference.iter().map(|sql| (sql, false));
        for (sql, is_clusterd) in reference.chain([(&self.subject, !self.plain)]) {
            // Views that read only a function depend on no table.
            must(sql, "drop function if exists near cascade").await?;
            for n in 0..4 {
                must(sql, &format!("drop table if exists t{n} cascade")).await?;
            }
            let retain = if is_clusterd {
                " with (retain history for '10 minutes')"
            } else {
                ""
            };
            for table in &history.tables {
                must(sql, &format!("{table}{retain}")).await?;
            }
            for definition in function::DEFINITIONS {
                must(sql, definition).await?;
            }
            for view in &history.views {
                must(sql, &view.ddl(is_clusterd)).await?;
            }
        }
        if history.views_first {
            self.create_views(queries).await?;
        }
        for row in &history.rows {
            self.apply(row).await?;
        }
        if !history.views_first {
            self.create_views(queries).await?;
        }
        Ok(())
    }

    async fn create_views(&self, queries: &[Query]) -> Result<()> {
        for (n, query) in queries.iter().enumerate().filter(|_| !self.plain) {
            must(
                &self.subject,
                &format!("create materialized view q{n} as {}", query.sql),
            )
            .await?;
        }
        Ok(())
    }

    /// The same change on every side. A change may fail (an overflow), but then everywhere.
    async fn apply(&self, text: &str) -> Result<()> {
        if text.contains(" returning ") {
            return self.apply_returning(text).await;
        }
        let found = self.subject.state(text).await;
        if found != "00000" {
            let _ = self.subject.state("rollback").await;
        }
        if let Some(reference) = &self.reference {
            let right = reference.state(text).await;
            if right != "00000" {
                let _ = reference.state("rollback").await;
            }
            ensure!(
                ends_alike(&found, &right),
                "{text}\nends with {found}, on PostgreSQL with {right}"
            );
        }
        ensure!(
            found != "connection" && !found.starts_with("XX"),
            "{text}\nends with {found}"
        );
        Ok(())
    }

    /// The same, of a single statement that returns rows: the same ones everywhere.
    async fn apply_returning(&self, text: &str) -> Result<()> {
        let found = ask(&self.subject, text).await?;
        let Some(reference) = &self.reference else {
            return Ok(());
        };
        match (&found, &ask(reference, text).await?) {
            (Err(left), Err(right)) if ends_alike(left, right) => Ok(()),
            (left, right) => match differ("this", left, "PostgreSQL", right) {
                None if left.is_ok() => Ok(()),
                difference => bail!("{text}\nreturns something else: {difference:?}"),
            },
        }
    }

    /// Says how the sides differ on a query, or counts that they agree.
    async fn compare(
        &mut self,
        n: usize,
        query: &Query,
        own_choice: bool,
    ) -> Result<Option<String>> {
        let maintained = if self.plain {
            ask(&self.subject, &standard::text(&query.sql)).await?
        } else {
            ask(&self.subject, &format!("select * from q{n}")).await?
        };
        let interpreted = self.one_shot(&query.sql, "interpreter").await?;
        self.tally.comparisons += 1;
        match &interpreted {
            Ok(answer) => {
                self.tally.rows += answer.len();
                self.tally.empty += usize::from(answer.is_empty());
            }
            Err(_) => self.tally.errors += 1,
        }
        if let Some(text) = differ("the view", &maintained, "the interpreter", &interpreted) {
            return Ok(Some(text));
        }
        if own_choice {
            for execution in ["auto", "dataflow"] {
                let other = self.one_shot(&query.sql, execution).await?;
                let name = format!("one-shot {execution}");
                if let Some(text) = differ(&name, &other, "one-shot interpreter", &interpreted)
                    .or_else(|| disordered(query, &other, &interpreted))
                {
                    return Ok(Some(text));
                }
            }
        }
        let Some(reference) = &self.reference else {
            return Ok(None);
        };
        let right = ask(reference, &standard::text(&query.sql)).await?;
        if interpreted.is_err() || right.is_err() {
            ensure!(
                query.risky || interpreted.is_err() == right.is_err(),
                "{}\nthe interpreter: {}, PostgreSQL: {}",
                query.sql,
                show(&interpreted),
                show(&right)
            );
            self.tally.risky_disagreements += usize::from(interpreted.is_err() != right.is_err());
            return Ok(None);
        }
        Ok(
            differ("the interpreter", &interpreted, "PostgreSQL", &right)
                .or_else(|| disordered(query, &interpreted, &right)),
        )
    }

    async fn one_shot(&self, query: &str, execution: &str) -> Result<Outcome> {
        if self.plain {
            return ask(&self.subject, &standard::text(query)).await;
        }
        must(
            &self.subject,
            &format!("set clusterd.execution = '{execution}'"),
        )
        .await?;
        let outcome = ask(&self.subject, query).await;
        must(&self.subject, "reset clusterd.execution").await?;
        outcome
    }

    /// Drops statements from the history as long as the sides still differ on the query; the script
    /// that is left.
    async fn shorten(&mut self, mut history: History, query: &Query) -> Result<String> {
        if !self.differs(&history, query).await {
            return Ok(format!(
                "(the difference did not come back in a replay)\n{}",
                script(&history, query)
            ));
        }
        loop {
            let before = history.rows.len() + history.changes.len();
            for from_changes in [true, false] {
                let mut n = 0;
                while n < if from_changes {
                    history.changes.len()
                } else {
                    history.rows.len()
                } {
                    let list = if from_changes {
                        &mut history.changes
                    } else {
                        &mut history.rows
                    };
                    let taken = list.remove(n);
                    if !self.differs(&history, query).await {
                        let list = if from_changes {
                            &mut history.changes
                        } else {
                            &mut history.rows
                        };
                        list.insert(n, taken);
                        n += 1;
                    }
                }
            }
            if history.rows.len() + history.changes.len() == before {
                return Ok(script(&history, query));
            }
        }
    }

    /// Whether a replay of this history ends in a difference on the query. A replay that fails
    /// shows nothing.
    async fn differs(&mut self, history: &History, query: &Query) -> bool {
        if self
            .build(history, std::slice::from_ref(query))
            .await
            .is_err()
        {
            return false;
        }
        for change in &history.changes {
            if self.apply(change).await.is_err() {
                return false;
            }
        }
        matches!(self.compare(0, query, true).await, Ok(Some(_)))
    }
}

fn script(history: &History, query: &Query) -> String {
    let view = format!("create materialized view q0 as {}", query.sql);
    let views: Vec<String> = history.views.iter().map(|view| view.ddl(true)).collect();
    let mut lines: Vec<&str> = history.tables.iter().map(String::as_str).collect();
    lines.extend(function::DEFINITIONS);
    lines.extend(views.iter().map(String::as_str));
    if history.views_first {
        lines.push(&view);
    }
    lines.extend(history.rows.iter().map(String::as_str));
    if !history.views_first {
        lines.push(&view);
    }
    lines.extend(history.changes.iter().map(String::as_str));
    lines.extend([
        "select * from q0",
        "set clusterd.execution = 'interpreter'",
        &query.sql,
    ]);
    lines.iter().map(|line| format!("{line};\n")).collect()
}

fn show(outcome: &Outcome) -> String {
    match outcome {
        Ok(answer) => format!("{} rows", answer.len()),
        Err(state) => format!("error {state}"),
    }
}

fn differ(left_name: &str, left: &Outcome, right_name: &str, right: &Outcome) -> Option<String> {
    match (left, right) {
        (Ok(a), Ok(b)) => a
            .difference(b)
            .map(|d| format!("{left_name} (<) and {right_name} (>) differ: {d}")),
        // Which of several errors is met first depends on the order of evaluation.
        (Err(_), Err(_)) => None,
        _ => Some(format!(
            "{left_name}: {}, {right_name}: {}",
            show(left),
            show(right)
        )),
    }
}

/// Two answers with the same rows in another order, where the query gives one.
fn disordered(query: &Query, left: &Outcome, right: &Outcome) -> Option<String> {
    let (Ok(a), Ok(b)) = (left, right) else {
        return None;
    };
    (query.ordered && a.canonical_in_order() != b.canonical_in_order())
        .then(|| format!("rows come in another order:\n{a}and\n{b}"))
}
