//! A bank in a PostgreSQL server that a mesh follows with a source, and the checks of its copy.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Instant;

use anyhow::{Context, Result, anyhow, bail, ensure};
use harness::mesh::Mesh;
use harness::postgres::Postgres;
use harness::{Sql, Target};
use rand::rngs::StdRng;
use tokio::task::{JoinSet, block_in_place};
use tokio::time::{sleep, timeout};
use tokio_postgres::Client;

use super::transfers::{CYCLE, SCHEMA, TABLES, Transfers, until_flood};
use super::{ANSWER_WITHIN, PACE, PATIENCE};
use crate::topology::SOURCE_CLUSTER;

/// All sums but `moves` are 0 unless a transaction is seen in halves.
const BALANCE: &str = "create materialized view balance as
  select coalesce(sum(x), 0) as x, coalesce(sum(y), 0) as y, coalesce(sum(z), 0) as z, coalesce(sum(moves), 0) as moves
  from (select n as x, n as y, 0 as z, 0 as moves from a union all select n, 0, 0, 0 from b
    union all select 0, n, added_events, 1 from moves union all select 0, 0, -1, 0 from events) t";
/// Whether the source lacks some seconds of a flood.
const IS_FAR_BEHIND: &str =
    "select coalesce(min(pg_current_wal_lsn() - confirmed_flush_lsn) > 4e6, false)
  from pg_replication_slots";

pub struct UpstreamBank {
    server: Postgres,
    upstream: Client,
    seed: u64,
    floods: bool,
    /// The phases of the load count from here.
    started: Instant,
}

impl UpstreamBank {
    /// Starts the server, and creates the source `money` and the view `balance` in the mesh. With
    /// `floods`, the load alternates between trickles and floods.
    pub async fn start(mesh: &Mesh, seed: u64, floods: bool) -> Result<UpstreamBank> {
        let server = block_in_place(|| Postgres::start(""));
        let upstream = server.client().await;
        upstream.batch_execute(SCHEMA).await?;
        let (sql, port) = (mesh.sql(0).await?, server.port);
        for statement in [
            &format!("create cluster {SOURCE_CLUSTER} (workers 1, replication factor 2)"),
            &format!(
                "create connection pg to postgres (host '127.0.0.1', port {port}, user 'postgres', database 'postgres')"
            ),
            &format!(
                "create source money in cluster {SOURCE_CLUSTER} from postgres connection pg (publication 'money') for all tables"
            ),
            BALANCE,
            // Shows who leads that CLUSTER.
            &format!(
                "create materialized view beside_source in cluster {SOURCE_CLUSTER} as select count(*) from a"
            ),
        ] {
            sql.run(statement)
                .await
                .with_context(|| statement.to_owned())?;
        }
        Ok(UpstreamBank {
            server,
            upstream,
            seed,
            floods,
            started: Instant::now(),
        })
    }

    /// A flooded bank for the option `--source` of other commands, if that is given.
    pub async fn start_if(is_wanted: bool, mesh: &Mesh, seed: u64) -> Result<Option<UpstreamBank>> {
        if !is_wanted {
            return Ok(None);
        }
        UpstreamBank::start(mesh, seed, true).await.map(Some)
    }

    /// Runs `work`. If there is a bank, its load runs meanwhile, and these nodes must end with its rows.
    pub async fn check_beside<T>(
        bank: Option<&UpstreamBank>,
        nodes: Vec<Target>,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let Some(bank) = bank else {
            return work.await;
        };
        let result = bank.run_beside(nodes.clone(), work).await?;
        bank.check_equal(&nodes).await?;
        Ok(result)
    }

    /// Runs `work` while a client writes upstream, and readers of all these nodes check the view.
    /// Call it only once.
    pub async fn run_beside<T>(
        &self,
        nodes: Vec<Target>,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let is_over = Arc::new(AtomicBool::new(false));
        let (mut writer, mut readers) = (JoinSet::new(), JoinSet::new());
        let transfers = Transfers::new(self.seed, self.floods, self.started);
        writer.spawn(write(
            self.server.client().await,
            transfers,
            is_over.clone(),
        ));
        for node in nodes {
            readers.spawn(read(node, is_over.clone()));
        }
        let work = async {
            let result = work.await;
            is_over.store(true, Relaxed);
            result
        };
        let (result, written, reads) = tokio::try_join!(work, total(writer), total(readers))?;
        ensure!(reads > 0, "nobody could read the view");
        println!("{written} upstream transactions and {reads} reads: none in halves");
        Ok(result)
    }

    /// Waits for a random moment at which the source is flooded.
    pub async fn wait_for_flood(&self, rng: &mut StdRng) {
        sleep(until_flood(self.started.elapsed(), rng)).await;
    }

    /// Lets the source follow each kind of flood once.
    pub async fn follow_a_cycle(&self, sql: &Sql) -> Result<()> {
        sleep(CYCLE).await;
        self.catch_up(sql).await
    }

    /// The number of upstream transactions, including the initial rows of `moves`.
    pub async fn moves(&self) -> Result<i64> {
        let last = "select max(id)::bigint from moves";
        Ok(self.upstream.query_one(last, &[]).await?.get(0))
    }

    /// Waits until the view has a transaction that the upstream server does not have yet.
    pub async fn catch_up(&self, sql: &Sql) -> Result<()> {
        let query = format!("select moves > {} from balance", self.moves().await?);
        let is_later = sql.wait_for(&query, PATIENCE, |is_later| is_later == "t");
        if is_later.await.is_ok() {
            return Ok(());
        }
        let statuses = sql
            .rows("select name, status, error, lag_seconds from mz_internal.mz_source_statuses left join mz_internal.mz_source_statistics using (id, name)")
            .await?;
        Err(anyhow!("the source stands still: {}", statuses.line()))
    }

    /// Waits until each of these nodes has the rows of the upstream server, which nobody writes any
    /// more.
    pub async fn check_equal(&self, nodes: &[Target]) -> Result<()> {
        for (table, value, _) in TABLES {
            let query = digest_query(value, table);
            let expected: String = self.upstream.query_one(&query, &[]).await?.get(0);
            for node in nodes {
                let sql = node.connect().await?;
                let equal = sql.wait_for(&query, PATIENCE, |found| found == expected);
                let at = &node.host;
                (equal.await).with_context(|| format!("table {table} differs at {at}"))?;
            }
        }
        println!(
            "{} node(s) have the upstream rows: none lost, none twice",
            nodes.len()
        );
        Ok(())
    }

    /// Reads all tables in full, and checks that they are those that the upstream server had after
    /// one of its transactions. Returns the number of that transaction.
    pub async fn check_prefix(&self, sql: &Sql) -> Result<i64> {
        let digests = TABLES.map(|(table, value, _)| format!("({})", digest_query(value, table)));
        let query = format!("select count(*), {} from moves", digests.join(", "));
        let found = sql.rows(&query).await.context("reading the tables")?.line();
        let (moves, found) = found.split_once('|').context("no digests")?;
        let moves: i64 = moves.parse()?;
        for ((table, value, as_of), found) in TABLES.iter().zip(found.split('|')) {
            let rows = format!("({}) t", as_of.replace("$1", &moves.to_string()));
            let expected = self
                .upstream
                .query_one(&digest_query(value, &rows), &[])
                .await?;
            if found != expected.get::<_, &str>(0) {
                bail!("table {table} is not that of upstream transaction {moves}");
            }
        }
        Ok(moves)
    }
}

fn digest_query(value: &str, rows: &str) -> String {
    format!(
        "select md5(coalesce(string_agg(id || ':' || {value}, ' ' order by id), '')) from {rows}"
    )
}

/// The sum of the tasks' results, or the first error.
async fn total(mut tasks: JoinSet<Result<u64>>) -> Result<u64> {
    let mut total = 0;
    while let Some(count) = tasks.join_next().await {
        total += count??;
    }
    Ok(total)
}

/// Returns the number of its transactions.
async fn write(
    upstream: Client,
    mut transfers: Transfers,
    is_over: Arc<AtomicBool>,
) -> Result<u64> {
    let (mut count, lag) = (0, upstream.prepare(IS_FAR_BEHIND).await?);
    while !is_over.load(Relaxed) {
        let is_far_behind = upstream.query_one(&lag, &[]).await?.get(0);
        let (statements, pause) = transfers.next(is_far_behind);
        upstream.batch_execute(&statements).await?;
        count += 1;
        sleep(pause).await;
    }
    Ok(count)
}

/// Reads the view through one node, whenever that answers. Returns the number of answers.
async fn read(target: Target, is_over: Arc<AtomicBool>) -> Result<u64> {
    let (mut count, mut seen) = (0, 0);
    while !is_over.load(Relaxed) {
        sleep(PACE * 10).await;
        let Ok(Ok(sql)) = timeout(ANSWER_WITHIN, target.connect()).await else {
            continue;
        };
        while !is_over.load(Relaxed)
            && let Ok(Ok(answer)) = timeout(ANSWER_WITHIN, sql.rows("select * from balance")).await
        {
            let line = answer.line();
            let moves = line.strip_prefix("0|0|0|");
            let moves: u64 = moves
                .with_context(|| format!("half a transaction: {line}"))?
                .parse()?;
            ensure!(moves >= seen, "{moves} transactions after {seen}");
            (count, seen) = (count + 1, moves);
            sleep(PACE * 4).await;
        }
    }
    Ok(count)
}
