//! Building views over loaded tables: how long it takes, who does the work, and what is sent.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use harness::Sql;
use harness::mesh::Mesh;

use super::cluster::{Cluster, total};
use super::{MB, Options};
use crate::goals::Goals;
use crate::measure::{fill, median, must};
use crate::nexmark;
use crate::processor::{compute_time, pin, wait_until_idle};

struct View {
    suite: &'static str,
    name: &'static str,
    create: String,
}

/// Whole hundredths: at some scales between them, the generator repeats keys of `partsupp`.
fn tpch_scale(options: &Options, hundredths: usize) -> f64 {
    options.sized(hundredths) as f64 / 100.0
}

async fn load_tpch(sql: &Sql, scale: f64) -> Result<Vec<View>> {
    must(sql, tpch::data::SCHEMA).await?;
    for table in tpch::data::TABLES {
        tpch::data::copy(sql, table, scale).await?;
    }
    let queries = tpch::queries::ALL
        .into_iter()
        .filter(|(name, _)| ["q3", "q5"].contains(name));
    let views = queries.map(|(name, query)| View {
        suite: "TPC-H",
        name,
        create: format!("create materialized view {name} as {query}"),
    });
    Ok(views.collect())
}

async fn load_nexmark(sql: &Sql, events: usize) -> Result<Vec<View>> {
    nexmark::load(sql, events as u64).await?;
    let queries = nexmark::queries::all()
        .into_iter()
        .filter(|query| ["q4", "q9"].contains(&query.name));
    let views = queries.map(|query| View {
        suite: "Nexmark",
        name: query.name,
        create: query.create.to_owned(),
    });
    Ok(views.collect())
}

/// Waits for the workers of the first `nodes` nodes, and returns how long those of each have run.
async fn times_when_idle(mesh: &Mesh, nodes: usize) -> Result<Vec<Duration>> {
    let pids = (0..nodes).map(|place| mesh.node(place).pid());
    futures::future::try_join_all(pids.clone().map(wait_until_idle)).await?;
    pids.map(compute_time).collect()
}

/// Two nodes have a core each, for all their threads. The third has both, for two workers.
pub async fn speed(options: &Options, dir: &Path, goals: &mut Goals) -> Result<()> {
    let mesh = Mesh::form(&options.binary, dir, 3).await?;
    let sql = mesh.sql(0).await?;
    let (scale, events) = (tpch_scale(options, 30), options.sized(1_000_000));
    let mut views = load_tpch(&sql, scale).await?;
    views.extend(load_nexmark(&sql, events).await?);
    for (place, cores) in [0..1, 1..2, 0..2].into_iter().enumerate() {
        pin(mesh.node(place).pid(), cores)?;
    }
    let clusters = [
        Cluster::create(&mesh, 0..1, 1).await?,
        Cluster::create(&mesh, 0..2, 1).await?,
        Cluster::create(&mesh, 2..3, 2).await?,
    ];
    println!(
        "| building at scale {scale}, {events} events | p = 1 | p = 2 | speedup | goal | w = 2 | speedup (the ceiling) |"
    );
    println!("|---|---|---|---|---|---|---|");
    for View {
        suite,
        name,
        create,
    } in views
    {
        let mut seconds = [vec![], vec![], vec![]];
        let mut answers = Vec::new();
        for round in 0..options.rounds {
            for (cluster, seconds) in clusters.iter().zip(&mut seconds) {
                times_when_idle(&mesh, 3).await?;
                seconds.push(cluster.build(name, &create).await?);
                if round == 0 {
                    answers.push(cluster.sql.rows(&format!("select * from {name}")).await?);
                }
                must(&sql, &format!("drop materialized view {name}")).await?;
            }
        }
        if let Some(difference) = answers[1..]
            .iter()
            .find_map(|answer| answers[0].difference(answer))
        {
            bail!("{suite} {name} differs from that of one worker (<): {difference}");
        }
        let [one, two, workers] = seconds.map(|mut seconds| median(&mut seconds));
        let goal = goals.at_least(&format!("speedup of {suite} {name}"), one / two, 1.3, "x");
        println!(
            "| {suite} {name} | {one:.2} s | {two:.2} s | {:.2}x | {goal} | {workers:.2} s | {:.2}x |",
            one / two,
            one / workers
        );
    }
    Ok(())
}

/// Takes processor time from the kernel: a worker's own clock also runs while it waits for a core.
pub async fn division(options: &Options, dir: &Path, goals: &mut Goals) -> Result<()> {
    let mesh = Mesh::form(&options.binary, dir, 8).await?;
    let scale = tpch_scale(options, 20);
    let views = load_tpch(&mesh.sql(0).await?, scale).await?;
    println!(
        "| the busiest process, TPC-H q3 and q5 at scale {scale} | processor time | of one | goal | arrangements | of one | goal |"
    );
    println!("|---|---|---|---|---|---|---|");
    let mut of_one = None;
    for p in [1, 2, 4, 8] {
        // Earlier CLUSTERs stay, empty: the time of their threads would go with them.
        let cluster = Cluster::create(&mesh, 0..p, 1).await?;
        let before = times_when_idle(&mesh, p).await?;
        for view in &views {
            cluster.build(view.name, &view.create).await?;
        }
        let after = times_when_idle(&mesh, p).await?;
        let times = after
            .iter()
            .zip(before)
            .map(|(after, before)| after.saturating_sub(before));
        let seconds = times.max().unwrap_or_default().as_secs_f64();
        let processes = cluster.processes().await?;
        let bytes = processes.iter().map(|process| process.arrangement_bytes);
        let mb = bytes.max().unwrap_or_default() as f64 / MB;
        let (seconds_of_one, mb_of_one) = *of_one.get_or_insert((seconds, mb));
        let mut cells = |what: &str, share: f64, goal: f64| {
            let figure = share * p as f64;
            let goal = goals.at_most(&format!("{what} with p = {p}"), figure, goal, "/p");
            format!("{figure:.2}/p | {goal}")
        };
        let time = cells("processor time", seconds / seconds_of_one, 1.6);
        let memory = cells("arrangements", mb / mb_of_one, 1.2);
        println!("| p = {p} | {seconds:.2} s | {time} | {mb:.1} MB | {memory} |");
        for view in &views {
            must(
                &cluster.sql,
                &format!("drop materialized view {}", view.name),
            )
            .await?;
        }
    }
    Ok(())
}

/// An index exchanges each row once. Rows enter by range and leave by the hash of a computed
/// key, so half of them change the process.
pub async fn wire(options: &Options, dir: &Path, goals: &mut Goals) -> Result<()> {
    /// A bigint and 96 characters.
    const ROW_BYTES: f64 = 104.0;
    let mesh = Mesh::form(&options.binary, dir, 3).await?;
    let cluster = Cluster::create(&mesh, 0..2, 1).await?;
    let (sql, rows) = (&cluster.sql, options.sized(200_000));
    must(sql, "create table item (k bigint, v text)").await?;
    fill(sql, "item", "x, repeat(md5(x::text), 3)", rows).await?;
    must(sql, "create view keyed as select k << 40 as k, v from item").await?;
    let before = total(&cluster.processes().await?, |p| p.sent_bytes);
    must(sql, "create index on keyed (k)").await?;
    must(sql, "select v from keyed where k = 0").await?;
    let sent = total(&cluster.processes().await?, |p| p.sent_bytes) - before;
    let each = sent / (rows as f64 / 2.0);
    ensure!(each >= ROW_BYTES, "{sent} bytes cannot be half of the rows");
    let goal = goals.at_most("overhead of an update", each - ROW_BYTES, 10.0, " bytes");
    println!("| values of a row | sent per exchanged update | overhead | goal |");
    println!("|---|---|---|---|");
    println!(
        "| {ROW_BYTES} bytes | {each:.1} bytes | {:.1} bytes | {goal} |",
        each - ROW_BYTES
    );
    Ok(())
}
