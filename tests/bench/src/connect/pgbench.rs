//! pgbench writes upstream, and views here have to be equal soon after it has stopped.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::{PATIENCE, SOURCE, STATUS, Servers};
use crate::goals::Goals;
use crate::measure::{load_average, must};

/// The first two sum before they join. Each transaction changes the balance of a branch and of a
/// teller, and a join with their single accounts or moves would have to replace all those rows:
/// 100,000 for a branch.
const VIEWS: [(&str, &str); 3] = [
    (
        "by_branch",
        "select bid, bbalance, accounts from pgbench_branches join (select bid, sum(abalance) as accounts from pgbench_accounts group by 1) a using (bid)",
    ),
    (
        "by_teller",
        "select tid, tbalance, moves, delta from pgbench_tellers join (select tid, count(*) as moves, sum(delta) as delta from pgbench_history group by 1) h using (tid)",
    ),
    (
        "by_home",
        "select a.bid, count(*) as moves, sum(a.abalance) as balances from pgbench_history h join pgbench_accounts a using (aid) group by 1",
    ),
];
/// Each transaction adds the same amount to all four.
const SUMS: &str =
    "select (select sum(bbalance) from by_branch), (select sum(accounts) from by_branch),
    (select sum(tbalance) from by_teller), (select sum(delta) from by_teller)";
const LOOK_EVERY: Duration = Duration::from_millis(100);

pub(super) async fn run(servers: &Servers, pg_bin: &Path, seconds: u64) -> Result<()> {
    let Servers {
        upstream, clusterd, ..
    } = servers;
    let pgbench = |arguments: &[&str]| {
        let target = &servers.targets[0];
        let mut command = Command::new(pg_bin.join("pgbench"));
        command.args([
            "-h",
            &target.host,
            "-p",
            &target.port.to_string(),
            "-U",
            &target.user,
        ]);
        command
            .args(arguments)
            .arg(&target.dbname)
            .stdout(Stdio::null());
        command
    };
    ensure!(
        pgbench(&["-i", "-q", "-s", "10"])
            .output()?
            .status
            .success(),
        "pgbench -i has failed"
    );
    must(upstream, "alter table pgbench_history add id bigserial primary key; create publication p for all tables").await?;
    ensure!(pgbench(&["-n"]).status()?.success(), "pgbench has failed");
    must(clusterd, SOURCE).await?;
    clusterd
        .wait_for(STATUS, PATIENCE, |status| status == "running")
        .await?;
    for (name, query) in VIEWS {
        must(
            clusterd,
            &format!("create materialized view {name} as {query}"),
        )
        .await?;
        must(clusterd, &format!("select count(*) from {name}")).await?;
    }
    let mut load = pgbench(&["-n", "-c", "4", "-T", &seconds.to_string()]).spawn()?;
    let mut ended =
        tokio::task::spawn_blocking(move || load.wait().map(|status| (status, Instant::now())));
    let mut looks = 0;
    let (status, stopped) = loop {
        tokio::select! {
            biased;
            ended = &mut ended => break ended??,
            () = tokio::time::sleep(LOOK_EVERY) => {}
        }
        let sums = clusterd.rows(SUMS).await?.line();
        let mut all = sums.split(['|', ' ']).filter(|sum| !sum.is_empty());
        let first = all.next();
        ensure!(
            all.map(|sum| Some(sum) == first).eq([true; 3]),
            "the views show half a transaction: {sums}"
        );
        looks += 1;
    };
    ensure!(status.success(), "pgbench: {status}");
    // The upstream server needs seconds for the queries of the views, so first only the end is
    // awaited.
    let moves = upstream.one("select max(id) from pgbench_history").await?;
    let arrived = "select least((select sum(moves) from by_teller), (select sum(moves) from by_home)) from by_branch limit 1";
    clusterd
        .wait_for(arrived, PATIENCE, |count| count == moves)
        .await?;
    let mut found = vec![];
    for (name, _) in VIEWS {
        found.push(
            clusterd
                .rows(&format!("select * from {name} order by 1"))
                .await?
                .line(),
        );
    }
    let took = stopped.elapsed().as_secs_f64();
    for ((name, query), found) in VIEWS.into_iter().zip(found) {
        let expected = upstream.rows(&format!("{query} order by 1")).await?.line();
        ensure!(
            found == expected,
            "{name} has {found}, upstream has {expected}"
        );
    }
    let mut goals = Goals::default();
    let goal = goals.at_most("until the views are equal", took, 1.0, " s");
    println!(
        "{moves} transactions in {seconds} s; {looks} reads saw whole ones; load average {}",
        load_average()
    );
    println!("the views were equal {took:.3} s after the last one ({goal})");
    goals.finish()
}
