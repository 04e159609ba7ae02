//! A sink beside a client that writes the same rows itself, and reads that wait for their source.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use harness::Sql;

use super::{LAST, Options, PATIENCE, Servers};
use crate::goals::Goals;
use crate::measure::{median, must, percentile};

const EMPTY_MIRROR: &str =
    "drop table if exists mirror; create table mirror (like big including all)";
const UPSERT: &str = "insert into mirror select i, a, b::numeric, t::timestamptz, v
    from unnest($1::int[], $2::int[], $3::text[], $4::text[], $5::text[]) s (i, a, b, t, v)
    on conflict (id) do update set (a, b, t, v) = (excluded.a, excluded.b, excluded.t, excluded.v)";
/// The rows of one UPDATE in clusterd, and of one upsert in PostgreSQL.
const BATCH_ROWS: usize = 1000;
const RECENT_READS: usize = 10_000;

pub(super) async fn measure(
    servers: &Servers,
    options: &Options,
    dir: &Path,
    goals: &mut Goals,
) -> Result<()> {
    let target = &servers.targets[1];
    for statement in [
        &format!(
            "create connection target to postgres (host '{}', port {}, user '{}', database '{}')",
            target.host, target.port, target.user, target.dbname
        ),
        "create table own (like big including all)",
        "insert into own table big",
    ] {
        must(&servers.clusterd, statement).await?;
    }
    let changed = options.rows.min(10 * options.transactions);
    let mut seconds = [const { vec![] }; 4];
    for _ in 0..options.rounds {
        let round = [
            direct(servers, options, &dir.join("rows"), changed).await?,
            through_sink(servers, changed).await?,
        ];
        seconds
            .iter_mut()
            .zip(round.as_flattened())
            .for_each(|(all, one)| all.push(*one));
    }
    let [copy, upserts, first, changes] = seconds.map(|mut all| median(&mut all));
    for (what, direct, sink) in [
        ("a sink's first copy", copy, first),
        (
            &format!("{changed} changes through a sink"),
            upserts,
            changes,
        ),
    ] {
        println!(
            "| {what} | {direct:.2} s | {sink:.2} s | {:.2}x | {} |",
            direct / sink,
            goals.at_least(what, direct / sink, 0.8, "x")
        );
    }
    let delays = [
        (
            "from an upstream commit into the target",
            round_trips(servers, options.commits).await?,
            10.0,
        ),
        (
            "a read with real_time_recency after a write; none missed",
            recent_reads(servers).await?,
            20.0,
        ),
    ];
    for (what, mut ms, goal) in delays {
        let [p50, p99] = [50, 99].map(|percent| percentile(&mut ms, percent));
        println!(
            "| {what} | | p50 {p50:.2} ms, p99 {p99:.2} ms | | {} |",
            goals.at_most(what, p50, goal, " ms")
        );
    }
    Ok(())
}

/// The seconds of psql's `\copy` and of batched upserts.
async fn direct(
    servers: &Servers,
    options: &Options,
    file: &Path,
    changed: usize,
) -> Result<[f64; 2]> {
    let (target, sql) = (&servers.targets[1], &servers.subscriber);
    let psql = |copy: &str| {
        let url = format!(
            "postgresql://{}@{}:{}/{}",
            target.user, target.host, target.port, target.dbname
        );
        let status = Command::new(options.pg_bin.join("psql"))
            .args(["-qXc", &format!("\\copy {copy} '{}'", file.display()), &url])
            .status()?;
        ensure!(status.success(), "psql has failed");
        Ok(())
    };
    psql("(table big order by id) to")?;
    must(sql, EMPTY_MIRROR).await?;
    must(sql, "checkpoint").await?;
    let began = Instant::now();
    psql("mirror from")?;
    let copy = began.elapsed();
    let batches = format!("select array_agg(id), array_agg(a + 1), array_agg(b::text), array_agg(t::text), array_agg(v)
        from big where id < {changed} group by id / {BATCH_ROWS} order by min(id)");
    let (batches, upsert) = (
        sql.client().query(&batches, &[]).await?,
        sql.client().prepare(UPSERT).await?,
    );
    let began = Instant::now();
    for batch in batches {
        let ([id, a], [b, t, v]) = (
            [0, 1].map(|at| batch.get::<_, Vec<i32>>(at)),
            [2, 3, 4].map(|at| batch.get::<_, Vec<&str>>(at)),
        );
        sql.client()
            .execute(&upsert, &[&id, &a, &b, &t, &v])
            .await?;
    }
    Ok([copy, began.elapsed()].map(|time| time.as_secs_f64()))
}

/// The seconds of a sink's first copy, and of catching up with changes. They are made while the
/// sink cannot log in, so that their own cost does not count.
async fn through_sink(servers: &Servers, changed: usize) -> Result<[f64; 2]> {
    let (sql, target) = (&servers.clusterd, &servers.subscriber);
    must(target, EMPTY_MIRROR).await?;
    must(target, "checkpoint").await?;
    let copy = time_until_sent(servers, "create sink out from own into postgres connection target (table 'mirror') key (id) envelope upsert").await?;
    must(
        sql,
        "alter connection target set (database 'none') with (validate = false)",
    )
    .await?;
    sql.wait_for(
        "select status from mz_internal.mz_sink_statuses",
        PATIENCE,
        |status| status == "stalled",
    )
    .await?;
    for first in (0..changed).step_by(BATCH_ROWS) {
        must(
            sql,
            &format!(
                "update own set a = a + 1 where id >= {first} and id < {}",
                changed.min(first + BATCH_ROWS)
            ),
        )
        .await?;
    }
    let changes = time_until_sent(
        servers,
        &format!(
            "alter connection target set (database '{}')",
            servers.targets[1].dbname
        ),
    )
    .await?;
    let sums = "select count(*) || ' ' || sum(a) from";
    ensure!(
        sql.one(&format!("{sums} own")).await? == target.one(&format!("{sums} mirror")).await?,
        "the sink's table differs"
    );
    must(sql, "drop sink out").await?;
    Ok([copy, changes])
}

async fn time_until_sent(servers: &Servers, statement: &str) -> Result<f64> {
    let sent = format!(
        "select max(upper) > {} from clusterd_sink_progress",
        servers.clusterd.one("select mz_now()").await?
    );
    let began = Instant::now();
    must(&servers.clusterd, statement).await?;
    poll(&servers.subscriber, &sent, Duration::from_millis(10)).await?;
    Ok(began.elapsed().as_secs_f64())
}

async fn poll(sql: &Sql, condition: &str, pause: Duration) -> Result<()> {
    let began = Instant::now();
    while !sql.one(condition).await.is_ok_and(|holds| holds == "t") {
        ensure!(began.elapsed() < PATIENCE, "never true: {condition}");
        // The timers of tokio count milliseconds.
        std::thread::sleep(pause);
    }
    Ok(())
}

/// Milliseconds from the acknowledgement of a commit until a view's new row is in the target.
async fn round_trips(servers: &Servers, commits: usize) -> Result<Vec<f64>> {
    must(
        &servers.clusterd,
        "create materialized view newest as select id, max(n) as n from last group by id",
    )
    .await?;
    time_until_sent(servers, "create sink back from newest into postgres connection target (table 'newest') key (id) envelope upsert").await?;
    let mut ms = vec![];
    for _ in 0..commits {
        let n = servers
            .upstream
            .one("update last set n = n + 1 returning n")
            .await?;
        let began = Instant::now();
        poll(
            &servers.subscriber,
            &format!("select n = {n} from newest"),
            Duration::from_micros(200),
        )
        .await?;
        ms.push(began.elapsed().as_secs_f64() * 1e3);
    }
    must(&servers.clusterd, "drop sink back").await?;
    Ok(ms)
}

/// Milliseconds of reads that follow a write at once. Every other write is not flushed when it is
/// acknowledged, and every third is followed by one that is not published.
async fn recent_reads(servers: &Servers) -> Result<Vec<f64>> {
    must(&servers.clusterd, "set real_time_recency = on").await?;
    let mut ms = vec![];
    for read in 0..RECENT_READS {
        must(
            &servers.upstream,
            &format!("set synchronous_commit = {}", read % 2 == 0),
        )
        .await?;
        let written = servers
            .upstream
            .one("update last set n = n + 1 returning n")
            .await?;
        if read % 3 == 0 {
            must(
                &servers.upstream,
                &format!("comment on table last is '{read}'"),
            )
            .await?;
        }
        let began = Instant::now();
        ensure!(
            servers.clusterd.one(LAST).await? == written,
            "read {read} has missed a write"
        );
        ms.push(began.elapsed().as_secs_f64() * 1e3);
    }
    Ok(ms)
}
