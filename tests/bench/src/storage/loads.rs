//! Single large loads: one that fails at its end, lineitem, and a source's first copy.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use futures::SinkExt;
use harness::sqlstate;

use super::rows::{self, CHUNK_BYTES, SUMS, Sums};
use super::subject::{PART_BYTES_WRITTEN, PATIENCE, Phase, Subject, print_header};
use super::{Options, at_least, at_most};
use crate::connect::{SOURCE, create_connection, dump};
use crate::goals::Goals;
use crate::measure::must;

const DELETED_WITHIN: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(50);
/// lineitem as CSV at scale factor 1.
const LINEITEM_GIGABYTES: f64 = 0.77;
const STATUS: &str = "select status, error from mz_internal.mz_source_statuses where name = 's'";

pub async fn duplicate(options: &Options, goals: &mut Goals) -> Result<()> {
    let subject = Subject::clusterd(options).await?;
    let (sql, rows) = (&subject.sql, options.rows());
    rows::create(sql, "big").await?;
    let copy = async {
        match rows::copy(sql, rows::keys(rows).chain([rows / 2 * 2])).await {
            Ok(_) => bail!("the duplicate was accepted"),
            Err(error) if sqlstate(&error) == "23505" => Ok(rows as u64 + 1),
            Err(error) => Err(error.into()),
        }
    };
    print_header();
    subject.phase("COPY refused with 23505", copy).await?;
    let refused = Instant::now();
    let left = sql.one("select count(*) from big").await?;
    ensure!(left == "0", "{left} rows are left");
    let written = subject.metric(PART_BYTES_WRITTEN)?;
    ensure!(written > 0.0, "no part was written; raise --gigabytes");
    while !subject.part_files()?.is_empty() && refused.elapsed() < DELETED_WITHIN {
        tokio::time::sleep(POLL).await;
    }
    let what = format!(
        "files left of {:.0} MB after {:.1?}",
        written / 1e6,
        refused.elapsed()
    );
    at_most(goals, &what, subject.part_files()?.len() as f64, 0.0, "");
    Ok(())
}

pub async fn lineitem(options: &Options, goals: &mut Goals) -> Result<()> {
    // Written beforehand, because this generator would take a core from the server.
    let mut csv = BufWriter::new(tempfile::tempfile()?);
    for line in tpch::data::csv("lineitem", options.gigabytes / LINEITEM_GIGABYTES) {
        writeln!(csv, "{line}")?;
    }
    let csv = csv.into_inner()?;
    csv.sync_data()?;
    print_header();
    let ours = copy_lineitem(Subject::clusterd(options).await?, &csv).await?;
    if !options.no_postgres {
        let theirs = copy_lineitem(Subject::postgres(options, "").await?, &csv).await?;
        let ratio = ours.rows_per_second / theirs.rows_per_second;
        at_least(
            goals,
            "COPY of lineitem, rate against PostgreSQL",
            ratio,
            0.8,
            "x",
        );
    }
    Ok(())
}

async fn copy_lineitem(subject: Subject, csv: &File) -> Result<Phase> {
    must(&subject.sql, tpch::data::SCHEMA).await?;
    let copy = async {
        let statement = "copy lineitem from stdin with (format csv)";
        let sink = subject.sql.client().copy_in(statement).await?;
        futures::pin_mut!(sink);
        let bytes = csv.metadata()?.len();
        for offset in (0..bytes).step_by(CHUNK_BYTES) {
            let mut chunk = vec![0; CHUNK_BYTES.min((bytes - offset) as usize)];
            csv.read_exact_at(&mut chunk, offset)?;
            sink.send(Bytes::from(chunk)).await?;
        }
        Ok(sink.finish().await?)
    };
    subject.phase("COPY of lineitem", copy).await
}

pub async fn source(options: &Options, goals: &mut Goals) -> Result<()> {
    let upstream = Subject::postgres(options, "-c wal_level=logical").await?;
    rows::create(&upstream.sql, "big").await?;
    let rows = rows::copy(&upstream.sql, rows::keys(options.rows())).await?;
    // Without VACUUM the first reader would pay for setting the hint bits.
    for statement in [
        "create publication p for all tables",
        "vacuum",
        "checkpoint",
    ] {
        must(&upstream.sql, statement).await?;
    }
    print_header();
    let ours = first_copy(Subject::clusterd(options).await?, &upstream, rows).await?;
    if !options.no_postgres {
        let subject = Subject::postgres(options, "").await?;
        let targets = [upstream.target.clone(), subject.target.clone()];
        let copy = async { dump(&options.pg_bin, &targets).map(|()| rows) };
        let theirs = subject.phase("pg_dump into psql", copy).await?;
        at_least(
            goals,
            "first copy, rate against pg_dump",
            theirs.seconds / ours.seconds,
            1.0,
            "x",
        );
    }
    Ok(())
}

async fn first_copy(subject: Subject, upstream: &Subject, rows: u64) -> Result<Phase> {
    let sql = &subject.sql;
    create_connection(sql, &upstream.target).await?;
    let copy = async {
        must(sql, SOURCE).await?;
        let began = Instant::now();
        loop {
            let status = sql.rows(STATUS).await?.line();
            ensure!(
                status.ends_with("|NULL") && began.elapsed() < PATIENCE,
                "the source is {status}"
            );
            if status == "running|NULL" {
                return Ok(rows);
            }
            tokio::time::sleep(POLL).await;
        }
    };
    let phase = subject.phase("first copy of a source", copy).await?;
    Sums::of(rows::keys(rows as i64)).check(sql, SUMS).await?;
    Ok(phase)
}
