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
//! Tables and materialized views have random indexes. After every change some new queries of the
//! kinds that indexes serve are asked once. Each query and the changes have a random [`AccessPath`].
//!
//! Errors: the view and the interpreter must both fail or both answer. PostgreSQL may evaluate in
//! another order, so a query that can fail at all counts as agreeing with it when either side
//! fails. The server's own choice skips rows that a join does not need, and their errors. So it may
//! answer where the interpreter divides by zero, but only if PostgreSQL gives the same answer.

pub mod dice;
mod document;
mod expr;
mod function;
mod index;
mod join;
mod ordered;
mod query;
mod read;
mod recursion;
mod standard;
mod subquery;
mod subscriber;
mod text;
mod watchers;
mod window;
mod world;

use std::path::PathBuf;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use harness::sql::error_text;
use harness::{Answer, Launch, Sql, Target, sqlstate};

use crate::access_path::AccessPath;
use crate::parts::Parts;
use dice::Dice;
use query::Query;
use read::IndexedRelation;
use subscriber::Subscriber;
use watchers::Watchers;
use world::{Table, World};

/// Queries that share one set of tables and its changes.
const QUERIES_PER_WORLD: usize = 10;
/// The ways to ask a query once that are compared with the interpreter.
const EXECUTIONS: [&str; 2] = ["auto", "dataflow"];
/// With `--parts`, a table moves to disk after a few rows.
const TAIL_BYTES: usize = 1 << 10;
/// A statement that takes longer has hung.
const STATEMENT_TIMEOUT: &str = "60s";
const DIVISION_BY_ZERO: &str = "22012";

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
    /// Queries for each set of tables whose subscribers stay connected, beside as many reads for
    /// indexes. Needs --binary.
    #[arg(long, default_value_t = 0, requires = "binary")]
    watched: usize,
    /// Changes per set of tables.
    #[arg(long, default_value_t = 8)]
    changes: usize,
    /// Queries of the kinds that indexes serve, after each change.
    #[arg(long, default_value_t = 5)]
    reads: usize,
    #[command(flatten)]
    parts: Parts,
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
    let start = |binary| {
        let launch = Launch::new(binary, directory.path().join("data"));
        options.parts.launch(launch, TAIL_BYTES).start()
    };
    let server = options.binary.as_ref().map(start).transpose()?;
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
        watchers: match server.as_ref().filter(|_| options.watched > 0) {
            Some(server) => Some(Watchers::new(server, seed).await?),
            None => None,
        },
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
    if let Some(server) = &server {
        options.parts.observe(server);
        sides
            .watchers
            .iter()
            .try_for_each(|watchers| watchers.report(server))?;
    }
    options.parts.check()?;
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
    reads: usize,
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
            "OK: {} queries, {} reads for indexes, {} comparisons ({} of empty answers, {} of errors, {} left to evaluation order), {} changes, {} reads of the past, {} visits of subscribers ({} resumed), {} rows, {seconds:.1} s, seed {seed}",
            self.queries,
            self.reads,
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
    watchers: Option<Watchers>,
}

/// One history, which can be replayed to show a difference.
struct History {
    tables: Vec<String>,
    views: Vec<View>,
    /// Only clusterd has these indexes.
    indexes: Vec<String>,
    rows: Vec<String>,
    changes: Vec<String>,
    /// How the changes find their rows.
    access: AccessPath,
    views_first: bool,
    indexes_first: bool,
    /// Some kinds of indexes are built in another way if their table retains its history.
    is_retained: bool,
}

impl History {
    /// The clause that ends CREATE TABLE on clusterd.
    fn retention(&self) -> &'static str {
        if self.is_retained {
            " with (retain history for '10 minutes')"
        } else {
            ""
        }
    }

    /// The lists of statements that a shorter history may lack some of.
    fn lists(&mut self) -> [&mut Vec<String>; 3] {
        [&mut self.changes, &mut self.indexes, &mut self.rows]
    }
}

/// A view that queries read, and later views too.
struct View {
    /// The name with the list of columns.
    head: String,
    query: String,
    /// On the subject. PostgreSQL would not maintain it.
    is_materialized: bool,
}

impl View {
    fn new(view: &Table, query: String, is_materialized: bool) -> View {
        View {
            head: format!("{} ({})", view.name, view.column_names()),
            query,
            is_materialized,
        }
    }

    fn ddl(&self, is_maintained: bool) -> String {
        let View { head, query, .. } = self;
        if self.is_materialized && is_maintained {
            format!("create materialized view {head} as {query}")
        } else if is_maintained {
            format!("create view {head} as {query}")
        } else {
            format!("create view {head} as {}", standard::text(query))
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
    let mut indexed = Vec::new();
    for table in &world.tables {
        indexed.push(IndexedRelation::new(table.clone(), 1, dice));
    }
    for n in 0..dice.range(0, 4) {
        let (view, query) = query::view(format!("v{n}"), &relations, dice);
        let is_materialized = dice.chance(30);
        views.push(View::new(&view, query, is_materialized));
        if is_materialized {
            indexed.push(IndexedRelation::new(view.clone(), 2, dice));
        }
        relations.push(view);
    }
    let (copy, query) = query::copy("copied".to_owned(), &world.large, dice);
    views.push(View::new(&copy, query, true));
    for relation in [copy, world.large.clone()] {
        indexed.push(IndexedRelation::new(relation, 4, dice));
    }
    let queries: Vec<Query> = (0..QUERIES_PER_WORLD.min(options.queries - sides.tally.queries))
        .map(|_| query::random(&relations, dice))
        .collect();
    let mut history = History {
        tables: Vec::from_iter(world.tables.iter().chain([&world.large]).map(Table::ddl)),
        views,
        indexes: indexed
            .iter()
            .flat_map(IndexedRelation::index_ddl)
            .collect(),
        rows: world.rows(dice),
        changes: Vec::new(),
        access: *dice.pick(&AccessPath::ALL),
        views_first: dice.chance(50),
        indexes_first: dice.chance(50),
        is_retained: dice.chance(65),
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
    if let Some(watchers) = &mut sides.watchers {
        let reads =
            Vec::from_iter((0..options.watched).map(|_| read::random(&indexed, watchers.dice())));
        let safe = reads
            .iter()
            .chain(&queries)
            .filter(|query| !query.risky)
            .take(2 * options.watched);
        let linear = watchers.linear_queries(&world.table_names());
        watchers
            .watch(safe.map(|query| query.sql.clone()).chain(linear).collect())
            .await?;
    }
    for change in 0..=options.changes {
        if change > 0 {
            let text = world.change(dice);
            sides.change(&text, history.access).await?;
            // A read of the past has today's functions, and these unique indexes rewrite their
            // table.
            past = past.filter(|_| {
                !text.starts_with("create or replace") && !text.starts_with("create unique")
            });
            history.changes.push(text.clone());
            sides.tally.changes += 1;
            if let Some(watchers) = &mut sides.watchers {
                let tables = world.table_names();
                let checked = async {
                    watchers.check(&text).await?;
                    watchers.change_policy(&sides.subject, &tables).await
                };
                checked
                    .await
                    .with_context(|| script(&history, &queries[0]))?;
            }
        }
        let reads = Vec::from_iter((0..options.reads).map(|_| read::random(&indexed, dice)));
        sides.tally.reads += reads.len();
        let maintained = queries
            .iter()
            .enumerate()
            .map(|(n, query)| (Some(n), query));
        for (view, query) in maintained.chain(reads.iter().map(|read| (None, read))) {
            let executions: &[&str] = match view {
                None => &["auto"],
                Some(_) if dice.chance(30) => &EXECUTIONS,
                Some(_) => &[],
            };
            let compared = sides.compare(view, query, executions).await;
            if let Some(difference) = compared.with_context(|| script(&history, query))? {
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
        if change == remembered && history.is_retained && !sides.plain {
            past = Some(sides.remember(change, &queries).await?);
        }
    }
    sides.watchers.iter_mut().for_each(Watchers::leave);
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
            let found = self.one_shot(&text, "interpreter", query.access).await?;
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
            for n in 0..5 {
                must(sql, &format!("drop table if exists t{n} cascade")).await?;
            }
            for definition in text::DEFINITIONS {
                must(sql, definition).await?;
            }
            let retain = if is_clusterd { history.retention() } else { "" };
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
        if history.indexes_first {
            self.create_indexes(history).await?;
        }
        if history.views_first {
            self.create_views(queries).await?;
        }
        for row in &history.rows {
            self.apply(row).await?;
        }
        if !history.indexes_first {
            self.create_indexes(history).await?;
        }
        if !history.views_first {
            self.create_views(queries).await?;
        }
        Ok(())
    }

    async fn create_indexes(&self, history: &History) -> Result<()> {
        for index in history.indexes.iter().filter(|_| !self.plain) {
            must(&self.subject, index).await?;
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

    async fn change(&self, text: &str, access: AccessPath) -> Result<()> {
        must(&self.subject, access.settings()).await?;
        self.apply(text).await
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

    /// Says how the sides differ on a query, or counts that they agree. `view` is the number of the
    /// materialized view of the query.
    async fn compare(
        &mut self,
        view: Option<usize>,
        query: &Query,
        executions: &[&str],
    ) -> Result<Option<String>> {
        let maintained = match view {
            Some(n) if !self.plain => {
                Some(ask(&self.subject, &format!("select * from q{n}")).await?)
            }
            Some(_) | None => None,
        };
        let interpreted = self
            .one_shot(&query.sql, "interpreter", query.access)
            .await?;
        self.tally.comparisons += 1;
        match &interpreted {
            Ok(answer) => {
                self.tally.rows += answer.len();
                self.tally.empty += usize::from(answer.is_empty());
            }
            Err(_) => self.tally.errors += 1,
        }
        if let Some(maintained) = &maintained
            && let Some(text) = differ("the view", maintained, "the interpreter", &interpreted)
        {
            return Ok(Some(text));
        }
        for execution in executions {
            let other = self.one_shot(&query.sql, execution, query.access).await?;
            if *execution == "auto"
                && query.risky
                && interpreted
                    .as_ref()
                    .is_err_and(|state| state == DIVISION_BY_ZERO)
                && self.is_answer_of_reference(query, &other).await?
            {
                continue;
            }
            let name = format!("one-shot {execution}");
            if let Some(text) = differ(&name, &other, "one-shot interpreter", &interpreted)
                .or_else(|| disordered(query, &other, &interpreted))
            {
                return Ok(Some(text));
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

    /// Whether the outcome is no error, and there is a PostgreSQL that returns the same.
    async fn is_answer_of_reference(&self, query: &Query, outcome: &Outcome) -> Result<bool> {
        let (Some(reference), Ok(answer)) = (&self.reference, outcome) else {
            return Ok(false);
        };
        let right = ask(reference, &standard::text(&query.sql)).await?;
        Ok(disordered(query, outcome, &right).is_none()
            && right.is_ok_and(|right| answer.difference(&right).is_none()))
    }

    async fn one_shot(&self, query: &str, execution: &str, access: AccessPath) -> Result<Outcome> {
        if self.plain {
            return ask(&self.subject, &standard::text(query)).await;
        }
        must(
            &self.subject,
            &format!(
                "set clusterd.execution = '{execution}'; {}",
                access.settings()
            ),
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
            let mut is_shorter = false;
            for list in 0..history.lists().len() {
                let mut n = 0;
                while n < history.lists()[list].len() {
                    let taken = history.lists()[list].remove(n);
                    if self.differs(&history, query).await {
                        is_shorter = true;
                    } else {
                        history.lists()[list].insert(n, taken);
                        n += 1;
                    }
                }
            }
            if !is_shorter {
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
            if self.change(change, history.access).await.is_err() {
                return false;
            }
        }
        matches!(self.compare(Some(0), query, &EXECUTIONS).await, Ok(Some(_)))
    }
}

fn script(history: &History, query: &Query) -> String {
    let view = format!("create materialized view q0 as {}", query.sql);
    let views: Vec<String> = history.views.iter().map(|view| view.ddl(true)).collect();
    let retained = |table| format!("{table}{}", history.retention());
    let tables = Vec::from_iter(history.tables.iter().map(retained));
    let indexes = history.indexes.iter().map(String::as_str);
    let mut lines = Vec::from(text::DEFINITIONS);
    lines.extend(tables.iter().map(String::as_str));
    lines.extend(function::DEFINITIONS);
    lines.extend(views.iter().map(String::as_str));
    if history.indexes_first {
        lines.extend(indexes.clone());
    }
    if history.views_first {
        lines.push(&view);
    }
    lines.extend(history.rows.iter().map(String::as_str));
    if !history.indexes_first {
        lines.extend(indexes);
    }
    if !history.views_first {
        lines.push(&view);
    }
    lines.push(history.access.settings());
    lines.extend(history.changes.iter().map(String::as_str));
    lines.extend([
        "select * from q0",
        query.access.settings(),
        &query.sql,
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
