//! Rates under pgbench, beside a PostgreSQL primary with two standbys on the same links.
//!
//! A commit of PostgreSQL waits for one standby, so both systems acknowledge it when two of three disks have it. Its
//! clients all use the primary, because a standby may show old data. Those of clusterd use the leader, or are spread
//! over all nodes as by a load balancer.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::{Context, Result};
use harness::Target;

use super::testbed::{self, Condition};
use super::{Options, Report};
use crate::measure::{INSERT, LOOKUP, make_keys, median, must, pgbench};
use crate::oltp::{self, run_pgbench};
use crate::postgres::Postgres;

#[derive(Clone, Copy)]
enum ClientPlacement {
    Leader,
    Spread,
}

/// Each with its script unless that is pgbench's own, and its clients.
const WORKLOADS: [(&str, Option<&str>, usize, ClientPlacement); 7] = [
    ("INSERT", Some(INSERT), 1, ClientPlacement::Leader),
    ("INSERT", Some(INSERT), 63, ClientPlacement::Spread),
    ("pgbench", None, 18, ClientPlacement::Leader),
    ("pgbench", None, 18, ClientPlacement::Spread),
    ("lookup", Some(LOOKUP), 1, ClientPlacement::Leader),
    ("lookup", Some(LOOKUP), 63, ClientPlacement::Leader),
    ("lookup", Some(LOOKUP), 63, ClientPlacement::Spread),
];

pub async fn run(options: &Options, condition: Condition, report: &mut Report<'_>) -> Result<()> {
    let dir = options.scratch()?;
    // PostgreSQL runs as another user and has to reach its directory.
    std::fs::set_permissions(dir.path(), PermissionsExt::from_mode(0o755))?;
    let mesh = testbed::form(options, dir.path(), &[]).await?;
    let namespaces = mesh.namespaces().context("the mesh has no namespaces")?;
    let postgres = Postgres::start_replicated(&options.pg_bin, dir.path(), namespaces)?;
    let (primary, program) = (postgres[0].target(), options.pg_bin.join("pgbench"));
    for target in [&primary, &mesh.node(0).target()] {
        let sql = target.connect().await?;
        make_keys(&sql).await?;
        must(&sql, "create table ins (k bigint, v text)").await?;
        oltp::pgbench(&program, target, &["-i", "-q", "-s", "10"])?;
        must(&sql, "analyze").await?;
    }
    let [follower, _] = testbed::others(testbed::leader(&mesh).await?);
    condition.apply(&mesh, follower);

    let file = dir.path().join("script.sql");
    for (name, script, clients, placement) in WORKLOADS {
        std::fs::write(&file, script.unwrap_or_default())?;
        let (nodes, place) = match placement {
            ClientPlacement::Leader => {
                let leader = mesh.node(testbed::leader(&mesh).await?);
                (vec![leader.target()], "at the leader")
            }
            ClientPlacement::Spread => (mesh.targets(), "spread"),
        };
        let load = PgbenchRun {
            program: &program,
            script: script.map(|_| &*file),
            clients,
            seconds: options.seconds,
        };
        let (mut ours, mut theirs) = (vec![], vec![]);
        for _ in 0..options.rounds {
            theirs.push(load.rate(std::slice::from_ref(&primary))?);
            ours.push(load.rate(&nodes)?);
        }
        let (ours, theirs) = (median(&mut ours), median(&mut theirs));
        let (what, ratio) = (
            format!("{name}, {clients} client(s) {place}"),
            ours / theirs,
        );
        let measured = format!("{ours:.0}/s, PostgreSQL {theirs:.0}/s: {ratio:.2}x");
        report.print(&what, &measured, "");
    }
    Ok(())
}

struct PgbenchRun<'a> {
    program: &'a Path,
    script: Option<&'a Path>,
    clients: usize,
    seconds: u64,
}

impl PgbenchRun<'_> {
    /// The transactions a second of all clients, which are divided among the targets.
    fn rate(&self, targets: &[Target]) -> Result<f64> {
        let (clients, seconds) = (self.clients / targets.len(), self.seconds);
        let rate_at = |target| match self.script {
            Some(script) => pgbench(self.program, target, script, "simple", clients, seconds),
            None => run_pgbench(self.program, target, &clients.to_string(), seconds)
                .map(|totals| totals.per_second),
        };
        std::thread::scope(|scope| {
            let start = |target| scope.spawn(move || rate_at(target));
            let runs = Vec::from_iter(targets.iter().map(start));
            let rates = runs.into_iter().map(|run| run.join());
            rates.map(|rate| rate.expect("a run does not panic")).sum()
        })
    }
}
