//! Small versions of the other benchmarks, with a fixed amount of work.

use std::io::Write;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::{Sql, Target};

use super::callgrind::{CountedServer, Counts};
use crate::measure::{INSERT, LOOKUP, make_keys, must};
use crate::nexmark::{self, Writer};
use crate::views::many::READERS;
use crate::views::{self, many};

const BUILD_ROWS: usize = 30_000;

#[derive(Clone, Copy)]
pub enum Workload {
    /// So many commits of so many events, with these views.
    Nexmark {
        views: &'static [&'static str],
        commits: u64,
        events: u64,
    },
    /// Inserts a quarter of `lineitem` below Q1, Q3 and Q5.
    Tpch,
    /// Builds these views of `bench views`.
    Builds(&'static [&'static str]),
    /// Writes single rows that many small views read.
    ManyViews,
    Lookups {
        clients: u64,
        protocol: &'static str,
    },
    Inserts,
    /// The default script of pgbench.
    Pgbench,
}

impl Workload {
    /// The instructions, and the number of events, rows or transactions that they are for.
    pub async fn run(self, server: CountedServer) -> Result<(Counts, u64)> {
        let sql = &server.target().connect().await?;
        match self {
            Workload::Nexmark {
                views,
                commits,
                events,
            } => nexmark(server, sql, views, commits, events).await,
            Workload::Tpch => tpch(server, sql).await,
            Workload::Builds(names) => builds(server, sql, names).await,
            Workload::ManyViews => many_views(server, sql).await,
            Workload::Lookups { clients, protocol } => {
                make_keys(sql).await?;
                wait_for(sql, "kvm where k = 1").await?;
                transactions(
                    server,
                    Some(LOOKUP),
                    protocol,
                    clients,
                    4096 + 128 * clients,
                )
                .await
            }
            Workload::Inserts => {
                must(sql, "create table ins (k bigint, v text)").await?;
                transactions(server, Some(INSERT), "simple", 1, 1024).await
            }
            Workload::Pgbench => {
                pgbench(&server.target(), &["-i", "-s1"])?;
                transactions(server, None, "simple", 16, 1024).await
            }
        }
    }
}

async fn wait_for(sql: &Sql, view: &str) -> Result<()> {
    must(sql, &format!("select 1 from {view} limit 1")).await
}

async fn nexmark(
    server: CountedServer,
    sql: &Sql,
    views: &[&str],
    commits: u64,
    events: u64,
) -> Result<(Counts, u64)> {
    must(sql, nexmark::SCHEMA).await?;
    for query in nexmark::queries::all()
        .iter()
        .filter(|query| views.contains(&query.name))
    {
        must(sql, query.create).await?;
    }
    let writer = Writer::new(sql, None).await?;
    let work = async {
        for commit in nexmark::events::commits(1, 0..commits * events, events) {
            writer.write(&commit).await?;
            for view in views {
                wait_for(sql, view).await?;
            }
        }
        Ok(())
    };
    Ok((server.count(work).await?, commits * events))
}

async fn tpch(server: CountedServer, sql: &Sql) -> Result<(Counts, u64)> {
    must(sql, tpch::data::SCHEMA).await?;
    for table in tpch::data::TABLES {
        tpch::data::copy(sql, table, 0.01).await?;
    }
    let part = "from lineitem where l_partkey % 4 = 0";
    must(sql, &format!("create table later as select * {part}")).await?;
    let rows = sql.count(&format!("delete {part}")).await?;
    let views = &tpch::queries::MAINTAINED[..3];
    for (name, query) in views {
        must(sql, &format!("create materialized view {name} as {query}")).await?;
        wait_for(sql, name).await?;
    }
    let work = async {
        must(sql, "insert into lineitem select * from later").await?;
        for (name, _) in views {
            wait_for(sql, name).await?;
        }
        Ok(())
    };
    Ok((server.count(work).await?, rows))
}

async fn builds(server: CountedServer, sql: &Sql, names: &[&str]) -> Result<(Counts, u64)> {
    views::tables::create(sql, BUILD_ROWS).await?;
    let work = async {
        for name in names {
            let view = views::queries::all()
                .into_iter()
                .find(|view| view.name == *name);
            must(
                sql,
                &format!(
                    "create materialized view v_{name} as {}",
                    view.context("no such view")?.query
                ),
            )
            .await?;
            wait_for(sql, &format!("v_{name}")).await?;
        }
        Ok(())
    };
    Ok((server.count(work).await?, BUILD_ROWS as u64))
}

async fn many_views(server: CountedServer, sql: &Sql) -> Result<(Counts, u64)> {
    // The count of one write varies with the time slices that it gets.
    const WRITES: u64 = 40;
    many::create_names(sql).await?;
    many::create(sql, 0..READERS, READERS).await?;
    let work = async {
        for id in 1..=WRITES {
            must(sql, &format!("insert into t0 values (-{id}, 1, -1)")).await?;
            for view in [0, READERS - 2, READERS - 1] {
                wait_for(sql, &format!("m{view}")).await?;
            }
        }
        Ok(())
    };
    Ok((server.count(work).await?, WRITES))
}

async fn transactions(
    server: CountedServer,
    script: Option<&str>,
    protocol: &str,
    clients: u64,
    total: u64,
) -> Result<(Counts, u64)> {
    let (target, mut file) = (server.target(), tempfile::NamedTempFile::new()?);
    let (clients, each, path) = (
        format!("-c{clients}"),
        format!("-t{}", total / clients),
        format!("-f{}", file.path().display()),
    );
    let mut args = vec!["-n", "--random-seed=1", "-M", protocol, &clients, &each];
    if let Some(script) = script {
        file.write_all(script.as_bytes())?;
        args.push(&path);
    }
    // The first statements are planned, and build the system catalog.
    pgbench(&target, &[&args[..], &["-c1", "-t20"]].concat())?;
    let work = async {
        let report = pgbench(&target, &args)?;
        ensure!(
            report.contains(&format!("processed: {total}/{total}")),
            "transactions have failed: {report}"
        );
        Ok(())
    };
    Ok((server.count(work).await?, total))
}

fn pgbench(target: &Target, args: &[&str]) -> Result<String> {
    let Target {
        host,
        port,
        user,
        dbname,
        ..
    } = target;
    let address = format!("host={host} port={port} user={user} dbname={dbname} sslmode=disable");
    let output = Command::new("pgbench")
        .args(args)
        .arg(address)
        .output()
        .context("running pgbench")?;
    ensure!(
        output.status.success(),
        "pgbench: {:.500}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8(output.stdout)?)
}
