//! Fixed cases for three nodes, in which nodes stop between two steps of a locking transaction.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::mesh::Mesh;

use super::finding::{Finding, Rule};
use super::session::{Dialect, LOCK_NOT_AVAILABLE, Outcome, Scope, Session};
use super::step::Step;
use super::themes::COUNTERS;

/// A case that takes longer hangs.
const CASE_TIME_MAX: Duration = Duration::from_secs(90);
const CANNOT_CONNECT_NOW: &str = "57P03";
const LOCK: &str = "select n from counter where id = 1 for update";

#[derive(Clone, Copy)]
pub enum Outage {
    /// The lock of a locking clause outlasts the leader that has granted it.
    Failover,
    /// The lock survives even if its holder is on that leader, so that only the log records it.
    SilentHolder,
    /// Without a majority, a locking clause gets 57P03. 08007 would claim that a commit was sent.
    LostMajority,
}

impl Outage {
    pub const ALL: [Outage; 3] = [Outage::Failover, Outage::SilentHolder, Outage::LostMajority];

    pub fn name(self) -> &'static str {
        match self {
            Outage::Failover => "failover",
            Outage::SilentHolder => "silent-holder",
            Outage::LostMajority => "lost-majority",
        }
    }

    /// Runs the case on a new environment of three nodes, and leaves some of them paused.
    pub async fn check(self, mesh: &Mesh) -> Result<Option<Finding>> {
        let case = async {
            let session = connect(mesh, 0).await?;
            session.must("create schema interleave").await?;
            session.must(&COUNTERS.schema(Dialect::Clusterd)).await?;
            session.must(COUNTERS.reset()).await?;
            let leader = mesh.roles(0, None).await?.env_leader;
            let leader = mesh.place(leader).context("the leader is unknown")?;
            let followers = [(leader + 1) % 3, (leader + 2) % 3];
            match self {
                Outage::Failover => failover(mesh, leader, followers).await,
                Outage::SilentHolder => silent_holder(mesh, leader, followers[0]).await,
                Outage::LostMajority => lost_majority(mesh, leader, followers).await,
            }
        };
        Ok(match tokio::time::timeout(CASE_TIME_MAX, case).await {
            Ok(unmet) => unmet?.map(|demand| Finding::new(Rule::Expectation, demand)),
            Err(_) => Some(Finding::new(Rule::Termination, "the case does not end")),
        })
    }
}

async fn failover(mesh: &Mesh, leader: usize, followers: [usize; 2]) -> Result<Option<String>> {
    let holder = connect(mesh, followers[0]).await?;
    let rival = connect(mesh, followers[1]).await?;
    let locked = in_block(&holder, LOCK).await?;
    ensure!(locked.state().is_none(), "{LOCK}: {locked}");
    // With its snapshot taken, the rival's request is among the first that the next leader gets.
    in_block(&rival, "select n from counter where id = 2").await?;
    mesh.pause(leader);
    let attempt = Step::new(format!("{LOCK} nowait")).in_scope(Scope::Savepoint);
    let started = Instant::now();
    loop {
        let outcome = rival.execute(&attempt.statement(0)).await?;
        match outcome.state() {
            Some(LOCK_NOT_AVAILABLE) => {
                let roles = mesh.roles(followers[1], None).await;
                if roles.is_ok_and(|roles| roles.env_leader != mesh.id(leader)) {
                    break;
                }
            }
            Some(CANNOT_CONNECT_NOW) => {}
            Some(_) | None => {
                let elapsed = started.elapsed();
                return Ok(Some(format!(
                    "{elapsed:.1?} after the leader has stopped, a second `{LOCK} nowait` must \
                     give 55P03, not {outcome}"
                )));
            }
        }
    }
    let update = Step::new("update counter set n = n + 1 where id = 1");
    for step in [update, Step::commit()] {
        let outcome = holder.execute(&step.statement(0)).await?;
        if outcome.state().is_some() {
            return Ok(Some(format!("the holder must commit, but gets {outcome}")));
        }
    }
    Ok(None)
}

async fn silent_holder(mesh: &Mesh, leader: usize, follower: usize) -> Result<Option<String>> {
    let (holder, rival) = (connect(mesh, leader).await?, connect(mesh, follower).await?);
    let locked = in_block(&holder, LOCK).await?;
    ensure!(locked.state().is_none(), "{LOCK}: {locked}");
    // Longer than the next leader holds requests back, and shorter than the holder's session lasts.
    rival.must("set lock_timeout = '1s'").await?;
    mesh.pause(leader);
    while rival.send("select from counter").await?.state() == Some(CANNOT_CONNECT_NOW) {}
    let outcome = in_block(&rival, "update counter set n = 0 where id = 1").await?;
    let has_waited = outcome.state() == Some(LOCK_NOT_AVAILABLE);
    Ok(
        (!has_waited)
            .then(|| format!("an UPDATE of the locked row must wait, but gives {outcome}")),
    )
}

async fn lost_majority(
    mesh: &Mesh,
    leader: usize,
    followers: [usize; 2],
) -> Result<Option<String>> {
    let session = connect(mesh, leader).await?;
    in_block(&session, "select n from counter where id = 2").await?;
    for follower in followers {
        mesh.pause(follower);
    }
    let outcome = session.send(LOCK).await?;
    let is_refused = outcome.state() == Some(CANNOT_CONNECT_NOW);
    Ok((!is_refused).then(|| format!("`{LOCK}` must give 57P03, not {outcome}")))
}

async fn connect(mesh: &Mesh, place: usize) -> Result<Session> {
    Session::connect(&mesh.targets()[place], Dialect::Clusterd).await
}

async fn in_block(session: &Session, text: &str) -> Result<Outcome> {
    session.execute(&Step::new(text).statement(0)).await
}
