//! A write that ten views read, without other views and among many that read other tables; a write that
//! many views read.

use std::ops::Range;

use anyhow::{Result, ensure};
use harness::Sql;

use super::GROWTH_MAX;
use super::cost::Meter;
use crate::goals::Goals;
use crate::measure::{fill, load_average, must};

/// The views of each table. Only the first table is written.
const VIEWS_PER_TABLE: usize = 10;
const ROWS: usize = 200;
/// The views of the table that many read.
pub const READERS: usize = 200;

pub async fn run(sql: &Sql, meter: &Meter, views: usize, goals: &mut Goals) -> Result<()> {
    ensure!(views > VIEWS_PER_TABLE, "too few views to compare");
    create_names(sql).await?;
    let mut costs = Vec::new();
    for more in [0..VIEWS_PER_TABLE, VIEWS_PER_TABLE..views] {
        create(sql, more, VIEWS_PER_TABLE).await?;
        let write = |n| format!("insert into t0 values ({}, 1, -1)", ROWS + n);
        let read = format!("select 1 from m{} limit 1", VIEWS_PER_TABLE - 1);
        costs.push(meter.update_ms(sql, &write, &read).await?);
        must(sql, &format!("delete from t0 where id > {ROWS}")).await?;
    }
    let (alone, among) = (costs[0], costs[1]);
    let (ratio, load) = (among / alone, load_average());
    let goal = goals.at_most("many views", ratio, GROWTH_MAX, "x");
    println!("| what | alone | among {views} views | ratio | goal | load average |");
    println!("|---|---|---|---|---|---|");
    println!(
        "| a write that {VIEWS_PER_TABLE} views read | {alone:.2} ms | {among:.2} ms \
         | {ratio:.1}x | {goal} | {load} |"
    );
    Ok(())
}

/// A write that [`READERS`] views read, in a schema of its own.
pub async fn run_readers(sql: &Sql, meter: &Meter) -> Result<()> {
    must(sql, "create schema readers; set search_path = readers").await?;
    create_names(sql).await?;
    create(sql, 0..READERS, READERS).await?;
    let write = |n| format!("insert into t0 values ({}, 1, -1)", ROWS + n);
    // The last view may be complete before the others, whose work then counts for the next write.
    let read = format!("select 1 from m{} limit 1", READERS - 1);
    let cost = meter.update_ms(sql, &write, &read).await?;
    println!("\nA write that {READERS} views read: {cost:.2} ms");
    Ok(())
}

/// Creates the table that half of the views join.
pub async fn create_names(sql: &Sql) -> Result<()> {
    must(sql, "create table names (k int primary key, name text)").await?;
    fill(sql, "names", "x, 'name ' || x", 20).await
}

/// Creates these views with their tables, and waits until they are built.
pub async fn create(sql: &Sql, views: Range<usize>, per_table: usize) -> Result<()> {
    for first in views.clone().step_by(per_table) {
        let table = format!("t{}", first / per_table);
        let columns = "id int primary key, k int, v int";
        must(sql, &format!("create table {table} ({columns})")).await?;
        fill(sql, &table, "x, x % 20, x", ROWS).await?;
        let view = |n: usize| {
            let (outputs, join) = [
                ("k, count(*), max(v)", ""),
                ("name, sum(v)", "join names using (k)"),
            ][n % 2];
            let query = format!("select {outputs} from {table} {join} where v <> {n} group by 1");
            format!("create materialized view m{n} as {query};")
        };
        let last = views.end.min(first + per_table);
        must(sql, &(first..last).map(view).collect::<String>()).await?;
    }
    for n in views {
        must(sql, &format!("select 1 from m{n} limit 1")).await?;
    }
    Ok(())
}
