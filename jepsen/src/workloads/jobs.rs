//! A job queue with SKIP LOCKED. Every client adds jobs and does them, in a transaction or in one
//! statement. No job is done twice, none is lost, and none stays locked.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};

use anyhow::{Context, Result, ensure};
use harness::{Answer, Sql};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::client::{MultiNodeClient, Shared, think};
use super::entries::{NumberedWrites, WriteOutcome};
use super::integers;
use crate::history::parse_value;

pub const SETUP: &str = "
    create table job (id bigserial primary key, seq bigint not null, runs int not null default 0);
    create index on job (runs, id)";

const NEXT_JOB: &str =
    "select id from job where runs = 0 order by id limit 1 for update skip locked";
/// The locks of a node that has failed end within 10 s.
const LOCK_WAITING_JOBS: &str = "begin; set local lock_timeout = '20s';
    select id from job where runs = 0 order by id limit 1000 for update; rollback";

#[derive(Default)]
pub struct Jobs {
    added: NumberedWrites,
    claims: Mutex<Claims>,
}

/// The answers that the workers have got.
#[derive(Default)]
struct Claims {
    /// The ids of the jobs that were acknowledged as done.
    done: BTreeSet<i64>,
    /// Each attempt with an unknown outcome may have done one job.
    unknown: usize,
}

/// Adds and does jobs until the run is stopped.
pub async fn run(shared: Arc<Shared>, jobs: Arc<Jobs>, number: usize, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut hopper = MultiNodeClient::new(&shared, number);
    while shared.is_running() {
        think().await;
        let Some(sql) = hopper.hop().await else {
            continue;
        };
        let (outcome, id) = match rng.random_range(0..4) {
            0 => work_in_transaction(&mut hopper, &sql).await,
            1 => work_in_statement(&mut hopper, &sql).await,
            _ => {
                jobs.add(&mut hopper, &sql).await;
                continue;
            }
        };
        let id = id.filter(|id| !id.is_empty()).as_deref().map(parse_value);
        if let Err(error) = jobs.claims().record(outcome, id) {
            shared.finding(format!("{error} at {}", hopper.node()));
        }
        if outcome == WriteOutcome::Acknowledged && id.is_some() {
            shared.count("job", "done");
        }
    }
}

/// The id is empty if no job was free.
async fn work_in_transaction(
    hopper: &mut MultiNodeClient,
    sql: &Sql,
) -> (WriteOutcome, Option<String>) {
    let steps = async {
        let id = sql.one(NEXT_JOB).await?;
        if !id.is_empty() {
            sql.run(&format!("update job set runs = runs + 1 where id = {id}"))
                .await?;
        }
        Ok(id)
    };
    hopper.transaction("job", "", sql, steps).await
}

async fn work_in_statement(
    hopper: &mut MultiNodeClient,
    sql: &Sql,
) -> (WriteOutcome, Option<String>) {
    let update = format!("update job set runs = runs + 1 where id = ({NEXT_JOB}) returning id");
    let id = hopper.attempt("job", sql.one(&update)).await;
    (WriteOutcome::of(&id), id.ok())
}

impl Jobs {
    fn claims(&self) -> MutexGuard<'_, Claims> {
        self.claims.lock().expect("claims")
    }

    async fn add(&self, hopper: &mut MultiNodeClient, sql: &Sql) {
        let seq = self.added.next();
        let insert = format!("insert into job (seq) values ({seq})");
        let added = hopper.attempt("new job", sql.run(&insert)).await;
        self.added.tell(seq, WriteOutcome::of(&added));
    }

    /// # Errors
    /// If the jobs at the node of this session are not what the clients were told, or are locked.
    pub async fn check(&self, sql: &Sql) -> Result<()> {
        self.added.check(sql, "job").await?;
        let jobs = sql.rows("select id, runs from job where runs > 0").await?;
        self.claims().check(&jobs)?;
        let locked = sql.run(LOCK_WAITING_JOBS).await;
        if locked.is_err() {
            sql.run("rollback").await?;
        }
        locked.context("locking the jobs that wait")
    }
}

impl Claims {
    fn record(&mut self, outcome: WriteOutcome, id: Option<i64>) -> Result<()> {
        match (outcome, id) {
            (WriteOutcome::Acknowledged, Some(id)) => {
                ensure!(self.done.insert(id), "job {id} was done a second time");
            }
            (WriteOutcome::Unknown, _) => self.unknown += 1,
            (WriteOutcome::Acknowledged, None) | (WriteOutcome::Refused, _) => {}
        }
        Ok(())
    }

    /// `jobs` has the id and the runs of each job that has run.
    fn check(&self, jobs: &Answer) -> Result<()> {
        let mut run = BTreeSet::new();
        for row in jobs.rows() {
            let [id, runs] = integers(row)?;
            ensure!(runs == 1, "job {id} was done {runs} times");
            run.insert(id);
        }
        let undone: Vec<_> = self.done.difference(&run).collect();
        ensure!(undone.is_empty(), "LOST: the work on the jobs {undone:?}");
        let unclaimed: Vec<_> = run.difference(&self.done).collect();
        ensure!(
            unclaimed.len() <= self.unknown,
            "no worker has got the jobs {unclaimed:?}, which are done; {} outcomes are unknown",
            self.unknown
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workloads::answer;

    #[test]
    fn each_job_is_done_once_by_a_worker_that_knows_it() -> Result<()> {
        let mut claims = Claims::default();
        claims.record(WriteOutcome::Refused, Some(1))?;
        claims.record(WriteOutcome::Acknowledged, Some(1))?;
        claims.record(WriteOutcome::Unknown, None)?;
        assert!(claims.record(WriteOutcome::Acknowledged, Some(1)).is_err());
        claims.check(&answer("1|1"))?;
        claims.check(&answer("1|1 2|1"))?;
        for wrong in ["1|2", "2|1", "1|1 2|1 3|1"] {
            assert!(claims.check(&answer(wrong)).is_err(), "{wrong}");
        }
        Ok(())
    }
}
