//! Statements that need the whole table at once.

use anyhow::{Result, ensure};

use super::subject::{Subject, print_header};
use super::{Options, rows};

/// Each answers with the number of rows.
const QUERIES: [(&str, &str); 3] = [
    (
        "sort",
        "select count(body) + 1 from (select body from big order by tag offset 1) s",
    ),
    (
        "grouping",
        "select count(*) from (select from big group by tag, body) s",
    ),
    (
        "join",
        "select count(*) from big a join big b on a.tag = b.tag and a.body >= b.body",
    ),
];
const WRITES: [(&str, &str); 2] = [
    (
        "ON CONFLICT DO UPDATE",
        "insert into big select * from big on conflict (id) do update set amount = excluded.amount + 1",
    ),
    (
        "MERGE",
        "merge into big using (select id from big) s on big.id = s.id when matched then update set amount = 0",
    ),
];

pub async fn run(options: &Options) -> Result<()> {
    print_header();
    measure(Subject::clusterd(options).await?, options).await?;
    if !options.no_postgres {
        measure(
            Subject::postgres(options, "-c work_mem=256MB").await?,
            options,
        )
        .await?;
    }
    Ok(())
}

async fn measure(subject: Subject, options: &Options) -> Result<()> {
    let sql = &subject.sql;
    rows::create(sql, "big").await?;
    let rows = rows::copy(sql, rows::keys(options.rows())).await?;
    subject.settle().await?;
    let all = |found: u64| {
        ensure!(found == rows, "{found} of {rows} rows");
        Ok(rows)
    };
    for (what, query) in QUERIES {
        subject
            .phase(what, async { all(sql.one(query).await?.parse()?) })
            .await?;
    }
    for (what, statement) in WRITES {
        subject
            .phase(what, async { all(sql.count(statement).await?) })
            .await?;
        subject.settle().await?;
    }
    Ok(())
}
