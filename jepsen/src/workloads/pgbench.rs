//! The transaction of pgbench's default script: it changes an account, a teller and the only
//! branch, and logs the amount. All three kinds of balances add up to the logged amounts.

use std::sync::Arc;

use anyhow::{Result, ensure};
use harness::{Answer, Sql};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::client::{MultiNodeClient, Shared, think};
use super::entries::NumberedWrites;
use super::integers;

pub const SETUP: &str = "
    create table pgbench_branches (bid int primary key, bbalance bigint not null);
    create table pgbench_tellers (tid int primary key, tbalance bigint not null);
    create table pgbench_accounts (aid int primary key, abalance bigint not null);
    create table pgbench_history (seq bigint, tid int, aid int, delta int, mtime timestamp);
    insert into pgbench_branches values (1, 0);
    insert into pgbench_tellers select x, 0 from generate_series(1, 10) x;
    insert into pgbench_accounts select x, 0 from generate_series(1, 1000) x";

/// As many as `SETUP` makes.
const TELLERS: u32 = 10;
const ACCOUNTS: u32 = 1000;

const SUMS: &str = "select (select coalesce(sum(delta), 0) from pgbench_history),
    (select sum(abalance) from pgbench_accounts), (select sum(tbalance) from pgbench_tellers),
    (select sum(bbalance) from pgbench_branches)";

/// Runs transactions until the run is stopped.
pub async fn run(shared: Arc<Shared>, payments: Arc<NumberedWrites>, number: usize, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut hopper = MultiNodeClient::new(&shared, number);
    while shared.is_running() {
        think().await;
        let Some(sql) = hopper.hop().await else {
            continue;
        };
        let (seq, delta) = (payments.next(), rng.random_range(-5000..=5000));
        let (aid, tid) = (
            rng.random_range(1..=ACCOUNTS),
            rng.random_range(1..=TELLERS),
        );
        let statements = [
            format!("update pgbench_accounts set abalance = abalance + {delta} where aid = {aid}"),
            format!("select abalance from pgbench_accounts where aid = {aid}"),
            format!("update pgbench_tellers set tbalance = tbalance + {delta} where tid = {tid}"),
            format!("update pgbench_branches set bbalance = bbalance + {delta} where bid = 1"),
            format!(
                "insert into pgbench_history values ({seq}, {tid}, {aid}, {delta}, current_timestamp)"
            ),
        ];
        let steps = async {
            for statement in &statements {
                sql.run(statement).await?;
            }
            Ok(())
        };
        let (outcome, _) = hopper.transaction("pgbench", "", &sql, steps).await;
        payments.tell(seq, outcome);
    }
}

/// # Errors
/// If the node of this session lacks an acknowledged transaction, or a part of one.
pub async fn check(sql: &Sql, payments: &NumberedWrites) -> Result<()> {
    payments.check(sql, "pgbench_history").await?;
    check_sums(&sql.rows(SUMS).await?)
}

fn check_sums(sums: &Answer) -> Result<()> {
    let [logged, balances @ ..] = integers::<4>(&sums.rows().concat())?;
    ensure!(
        balances == [logged; 3],
        "accounts, tellers and branches have {balances:?} after payments of {logged}"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workloads::answer;

    #[test]
    fn a_lost_update_shows_in_the_sums() {
        assert!(check_sums(&answer("-7|-7|-7|-7")).is_ok());
        assert!(check_sums(&answer("9|9|9|4")).is_err());
    }
}
