//! A start with as many parts as 10 TB have. A start reads no part, so tiny ones stand in for them:
//! each load writes one for each key of its table.

use std::time::Instant;

use anyhow::{Result, ensure};

use super::subject::Subject;
use super::{Options, at_most};
use crate::goals::Goals;
use crate::measure::must;

const PARTS: usize = 10_000_000_000_000 / (64 << 20);
const KEYS: usize = 100;
/// For each table. More would be merged.
const LOADS: usize = 3;

pub async fn run(options: &Options, goals: &mut Goals) -> Result<()> {
    let mut subject = Subject::clusterd_with(options, &["--tail-bytes", "256"]).await?;
    let columns = Vec::from_iter((0..KEYS).map(|key| format!("k{key} int unique"))).join(", ");
    let values = ["n"; KEYS].join(", ");
    for table in 0..PARTS.div_ceil(KEYS * LOADS) {
        must(&subject.sql, &format!("create table t{table} ({columns})")).await?;
        for load in 0..LOADS {
            must(
                &subject.sql,
                &format!(
                    "insert into t{table} select {values} from generate_series({load}0, {load}9) n"
                ),
            )
            .await?;
        }
    }
    let parts = subject
        .sql
        .one("select sum(parts) from mz_internal.mz_table_storage")
        .await?;
    ensure!(parts.parse::<usize>()? >= PARTS, "only {parts} parts");
    let killed = Instant::now();
    subject.restart().await?;
    let found = subject.sql.one("select k1 from t0 where k0 = 7").await?;
    ensure!(found == "7", "a wrong row after kill -9");
    let what = format!("first SELECT after kill -9, with {parts} parts");
    at_most(goals, &what, killed.elapsed().as_secs_f64(), 5.0, " s");
    Ok(())
}
