//! Random migrations of a bank in PostgreSQL, which goes through a source, two views and a sink back
//! into a table, while nodes are killed, frozen and cut off. Nobody touches clusterd's objects.
//!
//! Each upstream transaction counts up a clock, and notes the digest of the view's query before it
//! commits. The sink's table contains the clock, so each read of it has one right digest.

mod migrations;

use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use harness::Sql;
use harness::mesh::Mesh;
use harness::postgres::Postgres;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use tokio::sync::Mutex;
use tokio::task::block_in_place;
use tokio::time::{sleep, timeout};

use super::{PACE, PATIENCE, Victim, node_of};
use crate::outage::{Fault, NodeSet, Outage};
use migrations::{Kind, SCHEMA, Schema};

/// The documented 10 s, and time for the comparison itself.
const NOTICED_WITHIN: Duration = Duration::from_secs(15);

const ENTRIES: &str =
    "select id, n, kind || note as tag from a union all select id + 100, n, '' from b
  union all select 200 + part, n, '' from events union all select -1, n, '' from clock";
const BALANCE: &str = "select id, sum(n) as n, max(tag) as tag from entries group by id";
const STATE: &str = "select max(n) filter (where id = -1), md5(string_agg(concat_ws(':', id, n, tag), ' ' order by id)) from";

#[derive(Args)]
pub struct Options {
    #[arg(long)]
    binary: PathBuf,
    /// Each round has up to three migrations, and half of the rounds have a fault.
    #[arg(long, default_value_t = 60)]
    rounds: usize,
    /// Only these kinds of migrations.
    #[arg(long, value_delimiter = ',')]
    kinds: Vec<Kind>,
    #[arg(long)]
    seed: Option<u64>,
}

struct Bank {
    upstream: Mutex<Sql>,
    /// By the clock: the digest, and whether a migration may still be unnoticed.
    history: RefCell<Vec<(String, bool)>>,
    exempt_until: Cell<Instant>,
    /// The clock in the last right state of the sink's table.
    reached: Cell<usize>,
    is_over: Cell<bool>,
}

pub async fn run(options: &Options) -> Result<()> {
    ensure!(options.rounds > 0, "nothing to check");
    let seed = options.seed.unwrap_or_else(rand::random);
    println!(
        "jepsen upstream: {} rounds, replay with --seed {seed}",
        options.rounds
    );
    let server = block_in_place(|| Postgres::start(""));
    let dir = tempfile::tempdir()?;
    let mut mesh = Mesh::form(&options.binary, dir.path(), 3).await?;
    let done = check(options, seed, &server, &mut mesh).await;
    if done.is_err() {
        println!("the nodes printed (end):\n{}", mesh.output_ends());
    }
    done.with_context(|| format!("seed {seed}"))
}

async fn check(options: &Options, seed: u64, server: &Postgres, mesh: &mut Mesh) -> Result<()> {
    let (upstream, target) = (
        server.target().connect().await?,
        server.target().connect().await?,
    );
    upstream.run(SCHEMA).await?;
    let bank = Bank {
        upstream: Mutex::new(upstream),
        history: RefCell::default(),
        exempt_until: Instant::now().into(),
        reached: 0.into(),
        is_over: false.into(),
    };
    bank.commit("", false).await?;
    set_up(server.port, seed.is_multiple_of(2), &mesh.sql(0).await?).await?;
    let work = async {
        let (mut rng, mut schema, mut deck) =
            (StdRng::seed_from_u64(seed), Schema::default(), vec![]);
        for round in 1..=options.rounds {
            if deck.is_empty() {
                deck = if options.kinds.is_empty() {
                    Kind::all()
                } else {
                    options.kinds.clone()
                };
                deck.shuffle(&mut rng);
            }
            let kinds = deck.split_off(deck.len().saturating_sub(rng.random_range(1..=3)));
            print!("{round}: {kinds:?}");
            bank.round(&kinds, &mut schema, mesh, &mut rng).await?;
        }
        bank.is_over.set(true);
        Ok(())
    };
    let finish = async {
        tokio::try_join!(work, bank.transfer(seed))?;
        bank.until_current().await
    };
    let (right, exempt) = (Cell::new(0), Cell::new(0));
    tokio::select! {
        biased;
        read = bank.read(&target, &right, &exempt) => read?,
        finished = finish => finished?,
    }
    println!(
        "PostgreSQL {}: {} transactions; the table had {} right states, {} before a migration was noticed, and ends equal\nOK",
        target.one("show server_version").await?,
        bank.history.borrow().len(),
        right.get(),
        exempt.get()
    );
    Ok(())
}

async fn set_up(port: u16, adds_columns: bool, sql: &Sql) -> Result<()> {
    for statement in [
        "create cluster ingest (workers 1, replication factor 2)",
        &format!(
            "create connection pg to postgres (host '127.0.0.1', port {port}, user 'postgres', database 'postgres')"
        ),
        &format!(
            "create source money in cluster ingest from postgres connection pg (publication 'money', auto add columns = {adds_columns}) for all tables"
        ),
        "create materialized view beside_source in cluster ingest as select count(*) from a",
        "create index on a (n)",
        &format!("create materialized view entries as {ENTRIES}"),
        &format!("create materialized view balance as {BALANCE}"),
        "create sink s in cluster ingest from balance into postgres connection pg (table 'target') key (id) envelope upsert",
    ] {
        sql.run(statement)
            .await
            .with_context(|| statement.to_owned())?;
    }
    Ok(())
}

impl Bank {
    /// Migrations in one transaction or in several, with a fault before or after them.
    async fn round(
        &self,
        kinds: &[Kind],
        schema: &mut Schema,
        mesh: &mut Mesh,
        rng: &mut StdRng,
    ) -> Result<()> {
        let victims = [
            Victim::Runner,
            Victim::SinkRunner,
            Victim::SourceLeader,
            Victim::ViewLeader,
            Victim::EnvLeader,
        ];
        let victim = victims[rng.random_range(0..victims.len())];
        let fault = Fault::ALL.get(rng.random_range(0..6)).copied();
        let (is_first, together) = (rng.random_bool(0.3), rng.random_range(1..=3));
        println!(
            ", {together} in a transaction, {:?}",
            fault.map(|fault| (fault, victim))
        );
        let id = node_of(victim, mesh, &mesh.sql(0).await?).await?;
        let victims = NodeSet::node(mesh, id).await?;
        let mut outage = None;
        if let Some(fault) = fault.filter(|_| is_first) {
            outage = Some(Outage::begin(fault, &victims, mesh)?);
        }
        for kinds in kinds.chunks(together) {
            let statements = Vec::from_iter(kinds.iter().map(|kind| schema.migrate(*kind)));
            self.commit(
                &statements.join("; "),
                kinds.iter().any(|kind| kind.leaves_no_trace()),
            )
            .await?;
            sleep(Duration::from_millis(rng.random_range(0..600))).await;
        }
        if let Some(fault) = fault.filter(|_| !is_first) {
            outage = Some(Outage::begin(fault, &victims, mesh)?);
        }
        if let Err(error) = self.until_current().await {
            let statuses = "select name, status, error from mz_internal.mz_source_statuses union all select name, status, error from mz_internal.mz_sink_statuses";
            return Err(error.context(
                mesh.sql(victims.other_places[0])
                    .await?
                    .rows(statuses)
                    .await?
                    .line(),
            ));
        }
        // The table was right after the migrations, so they have been noticed.
        self.exempt_until.set(Instant::now());
        if let Some(outage) = outage {
            outage.end(mesh)?;
        }
        mesh.wait_whole(PATIENCE).await?;
        Ok(())
    }

    /// Runs statements, and then a write to each table, as one transaction.
    async fn commit(&self, statements: &str, leaves_no_trace: bool) -> Result<()> {
        let upstream = self.upstream.lock().await;
        let now = self.history.borrow().len();
        let (id, part) = (now % 64, now % 2);
        let sql = format!(
            "begin; {statements}; update clock set n = {now}; update a set n = n - 2 where id = {id};
             update b set n = n + 1 where id = {id}; insert into events values ({now}, {part}, 1)"
        );
        upstream.run(&sql).await.with_context(|| sql.clone())?;
        let state = upstream
            .rows(&format!(
                "with entries as ({ENTRIES}) {STATE} ({BALANCE}) t"
            ))
            .await?;
        if leaves_no_trace {
            self.exempt_until.set(Instant::now() + NOTICED_WITHIN);
        }
        self.history
            .borrow_mut()
            .push((state.line(), Instant::now() < self.exempt_until.get()));
        Ok(upstream.run("commit").await?)
    }

    async fn transfer(&self, seed: u64) -> Result<()> {
        let mut rng = StdRng::seed_from_u64(!seed);
        while !self.is_over.get() {
            let [from, to, amount] = [(); 3].map(|()| rng.random_range(0..64));
            let transfer = format!(
                "update a set n = n - {amount} where id = {from}; update b set n = n + {amount} where id = {to}"
            );
            self.commit(&transfer, false).await?;
            sleep(PACE * 5).await;
        }
        Ok(())
    }

    /// Waits until the sink's table is right, and has all transactions so far.
    async fn until_current(&self) -> Result<()> {
        let last = self.history.borrow().len() - 1;
        let reached = async {
            while self.reached.get() < last {
                sleep(PACE).await;
            }
        };
        timeout(PATIENCE, reached)
            .await
            .context("the sink stands still")
    }

    /// Reads the sink's table until it is wrong, and counts its states.
    async fn read(&self, target: &Sql, right: &Cell<u64>, exempt: &Cell<u64>) -> Result<()> {
        let mut last = String::new();
        loop {
            sleep(PACE).await;
            let state = target
                .rows(&format!("{STATE} target having count(*) > 0"))
                .await?
                .line();
            if state == last {
                continue;
            }
            let wrong = || {
                format!(
                    "the table has a state that the upstream never had: {state:?} after {last:?}"
                )
            };
            let clock = state
                .split('|')
                .next()
                .and_then(|clock| clock.parse::<usize>().ok())
                .with_context(wrong)?;
            let (expected, is_exempt) = self
                .history
                .borrow()
                .get(clock)
                .cloned()
                .with_context(wrong)?;
            ensure!(
                clock >= self.reached.get(),
                "the table has gone back to {state}"
            );
            if state == expected {
                self.reached.set(clock);
                right.set(right.get() + 1);
            } else {
                ensure!(is_exempt, wrong());
                exempt.set(exempt.get() + 1);
            }
            last = state;
        }
    }
}
