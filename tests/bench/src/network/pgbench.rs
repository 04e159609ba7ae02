//! pgbench on all nodes, with a view and a subscriber: no statement fails, and no leader changes.

use anyhow::{Context, Result};
use futures::future::try_join_all;
use harness::Sql;
use harness::mesh::Mesh;

use super::testbed::{self, Condition};
use super::{Options, Report};
use crate::measure::must;
use crate::oltp::{pgbench, run_pgbench};

const CLIENTS_PER_NODE: &str = "4";
const TOTAL: &str = "select sum(abalance) as total from pgbench_accounts";

pub async fn run(options: &Options, condition: Condition, report: &mut Report<'_>) -> Result<()> {
    let dir = options.scratch()?;
    let mesh = testbed::form(options, dir.path(), &[]).await?;
    let program = options.pg_bin.join("pgbench");
    pgbench(&program, &mesh.node(0).target(), &["-i", "-q"])?;
    let sql = mesh.sql(0).await?;
    must(
        &sql,
        &format!("create materialized view balance as {TOTAL}"),
    )
    .await?;
    must(&sql, "select * from balance").await?;
    let [follower, _] = testbed::others(testbed::leader(&mesh).await?);
    let mut subscriber = Subscriber::start(mesh.sql(follower).await?).await?;

    let terms_before = terms(&mesh)?;
    condition.apply(&mesh, follower);
    let runs = mesh.targets().into_iter().map(|target| {
        let (program, seconds) = (program.clone(), options.pgbench_seconds);
        tokio::task::spawn_blocking(move || {
            run_pgbench(&program, &target, CLIENTS_PER_NODE, seconds)
        })
    });
    let runs: Vec<_> = runs.collect();
    while !runs.iter().all(|run| run.is_finished()) {
        subscriber.fetch().await?;
    }
    let (mut per_second, mut failed) = (0.0, 0.0);
    for totals in try_join_all(runs).await? {
        let totals = totals?;
        per_second += totals.per_second;
        failed += totals.failed;
    }
    let total: i64 = sql.one(TOTAL).await?.parse()?;
    while subscriber.total != total {
        subscriber.fetch().await?;
    }

    let measured = format!("{per_second:.1}/s, {failed} failed");
    report.at_most("pgbench", &measured, failed, 0.0, " failed");
    let elections = terms(&mesh)? - terms_before;
    report.at_most(
        "elections under pgbench",
        &elections.to_string(),
        elections,
        0.0,
        "",
    );
    Ok(())
}

/// The sum of the terms of all Raft groups, at the node where it is highest.
fn terms(mesh: &Mesh) -> Result<f64> {
    (0..mesh.count()).try_fold(0.0, |highest, place| {
        let sum = mesh.metric(place, "clusterd_raft_term");
        Ok(sum
            .context("a node does not report its terms")?
            .max(highest))
    })
}

struct Subscriber {
    sql: Sql,
    /// The value of the view according to the changes so far.
    total: i64,
}

impl Subscriber {
    async fn start(sql: Sql) -> Result<Subscriber> {
        must(&sql, "begin; declare changes cursor for subscribe balance").await?;
        Ok(Subscriber { sql, total: 0 })
    }

    async fn fetch(&mut self) -> Result<()> {
        let changes = self
            .sql
            .rows("fetch all changes with (timeout = '200ms')")
            .await;
        for change in changes.context("the subscriber")?.rows() {
            let [.., Some(diff), Some(total)] = &change[..] else {
                anyhow::bail!("the subscriber got the row {change:?}");
            };
            self.total += diff.parse::<i64>()? * total.parse::<i64>()?;
        }
        Ok(())
    }
}
