//! Blocks that count the rows of a range, or of a key of a view, and insert a row with that count.
//! They write no common row, so only the checks of their predicates order them. In any serial order
//! the rows of a range have the counts 0, 1, 2 and so on; a missed phantom repeats one.

use std::sync::Arc;

use anyhow::{Result, ensure};
use harness::Sql;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::client::{MultiNodeClient, Shared, think};

pub const SETUP: &str = "
    create table voucher (bucket int, position int, seen bigint);
    create materialized view voucher_count as select bucket, count(*) as n from voucher group by bucket";

const BUCKETS: u32 = 2;
/// Positions of one bucket.
const WIDTH: u32 = 4;

pub async fn run(shared: Arc<Shared>, number: usize, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut hopper = MultiNodeClient::new(&shared, number);
    while shared.is_running() {
        think().await;
        let Some(sql) = hopper.hop().await else {
            continue;
        };
        let position = rng.random_range(0..BUCKETS * WIDTH);
        let bucket = position / WIDTH;
        let query = if rng.random() {
            let (from, to) = (bucket * WIDTH, (bucket + 1) * WIDTH);
            format!("select count(*) from voucher where position >= {from} and position < {to}")
        } else {
            format!("select n from voucher_count where bucket = {bucket}")
        };
        let begin = hopper.begin();
        let steps = async {
            sql.run(begin).await?;
            let seen = sql.rows(&query).await?.line();
            // The view has no row for an empty bucket.
            sql.run(&format!(
                "insert into voucher values ({bucket}, {position}, {seen:0>1})"
            ))
            .await?;
            sql.run("commit").await
        };
        if hopper
            .attempt("block with a predicate", steps)
            .await
            .is_err()
        {
            hopper.roll_back(&sql).await;
        }
    }
}

/// # Errors
/// If the rows at the node of this session are too few, or have no serial order.
pub async fn check(shared: &Shared, sql: &Sql) -> Result<()> {
    let rows: u64 = sql.one("select count(*) from voucher").await?.parse()?;
    let committed = shared.counted("block with a predicate", "ok");
    ensure!(
        rows >= committed,
        "{rows} rows after {committed} acknowledged inserts"
    );
    let query =
        "select bucket, count(*), count(distinct seen), max(seen) + 1 from voucher group by 1";
    let buckets = sql.rows(query).await?;
    ensure!(
        buckets
            .rows()
            .iter()
            .all(|row| row[1] == row[2] && row[1] == row[3]),
        "a phantom was missed; bucket, rows, different counts, next count:\n{buckets}"
    );
    Ok(())
}
