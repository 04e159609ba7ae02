//! Single-row INSERTs through ENV's leader, at a fixed rate.
//!
//! The commits are evenly spaced, and several sessions take turns, so one slow commit does not
//! delay the next ones. No view reads the table.
//!
//! Two meshes that are compared get their commits at the same time: the same work takes less processor
//! time on a busy machine, whose cores need not wake up for it.

use std::time::Duration;

use anyhow::Result;
use futures::future::try_join_all;
use harness::Sql;
use tokio::time::{Instant, sleep_until};

use super::Options;
use super::comparison::Comparison;
use super::testbed::Testbed;
use super::usage::Usage;
use crate::goals::Goals;
use crate::measure::must;

const SESSIONS: usize = 8;
/// The duration of one measurement.
const LOAD: Duration = Duration::from_secs(5);
/// Figures of two meshes are comparable only if both take this share of the offered commits.
const RATE_SHARE_MIN: f64 = 0.9;

pub struct CommitLoad<'a> {
    options: &'a Options,
    testbed: &'a Testbed,
    sessions: Vec<Sql>,
    /// The offered commits per second.
    rate: u32,
    /// The lowest rate of all measurements, in commits per second.
    rate_min: f64,
}

impl<'a> CommitLoad<'a> {
    pub async fn new(
        options: &'a Options,
        testbed: &'a Testbed,
        rate: u32,
    ) -> Result<CommitLoad<'a>> {
        create_table(&testbed.sql).await?;
        let sessions = (0..SESSIONS).map(|_| testbed.mesh.sql(testbed.leader));
        Ok(CommitLoad {
            options,
            testbed,
            sessions: try_join_all(sessions).await?,
            rate,
            rate_min: f64::INFINITY,
        })
    }

    /// Measures the idle mesh and then the load. Returns the difference, and the number of commits.
    pub async fn measure(&mut self) -> Result<(Usage, f64)> {
        let idle = &Usage::idle(self.options, self.testbed).await?;
        let period = Duration::from_secs(1) * SESSIONS as u32 / self.rate;
        let time = self.options.duration(LOAD);
        let work = async {
            let start = Instant::now();
            let sessions = self.sessions.iter().zip(0..).map(|(sql, turn)| {
                let first = start + period * turn / SESSIONS as u32;
                insert_periodically(sql, first, period, start + time)
            });
            Ok(try_join_all(sessions).await?.concat().len() as f64)
        };
        let (usage, commits) = Usage::net(self.testbed, idle, work).await?;
        self.rate_min = self.rate_min.min(commits / usage.seconds);
        Ok((usage, commits))
    }

    /// Records a missed goal if the mesh was too slow for the offered load.
    pub fn check_rate(&self, goals: &mut Goals) {
        let what = format!("commits taken by {} nodes", self.testbed.mesh.count());
        let wanted = RATE_SHARE_MIN * f64::from(self.rate);
        if self.rate_min < wanted {
            let goal = goals.at_least(&what, self.rate_min, wanted, "/s");
            println!("{what}: {:.0}/s, goal {goal}", self.rate_min);
        }
    }
}

/// Loads two meshes at the same time, and compares the microseconds of processor time per commit.
/// `seconds` selects the nodes that count.
pub async fn compare_commits(
    options: &Options,
    testbeds: [&Testbed; 2],
    seconds: impl Fn(&Testbed, &Usage) -> f64,
    goals: &mut Goals,
) -> Result<Comparison> {
    let loads =
        testbeds.map(|testbed| CommitLoad::new(options, testbed, options.commits_per_second));
    let (mut loads, mut time) = (try_join_all(loads).await?, Comparison::default());
    for _ in 0..options.rounds {
        let measured = try_join_all(loads.iter_mut().map(CommitLoad::measure)).await?;
        for (side, (usage, commits)) in measured.iter().enumerate() {
            time.add(side, 1e6 * seconds(testbeds[side], usage) / commits);
        }
    }
    loads.iter().for_each(|load| load.check_rate(goals));
    Ok(time)
}

pub async fn create_table(sql: &Sql) -> Result<()> {
    must(sql, "create table commits (n bigint, body text)").await
}

/// Inserts a row into `commits` at `first` and after each `period`, until `end`. Returns the
/// microseconds of each commit.
pub async fn insert_periodically(
    sql: &Sql,
    first: Instant,
    period: Duration,
    end: Instant,
) -> Result<Vec<f64>> {
    let insert = format!("insert into commits values ($1, '{}')", "x".repeat(88));
    let insert = sql.client().prepare(&insert).await?;
    let (mut due, mut micros) = (first, Vec::new());
    while due.max(Instant::now()) < end {
        sleep_until(due).await;
        let (started, n) = (Instant::now(), i64::try_from(micros.len())?);
        sql.client().execute(&insert, &[&n]).await?;
        micros.push(started.elapsed().as_secs_f64() * 1e6);
        due += period;
    }
    Ok(micros)
}
