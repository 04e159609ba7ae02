//! The faults injected while clients work. Each fault is checked while it lasts and then healed:
//! nodes that can make progress must do so soon, and the others must return errors.

mod clocks;
pub mod processes;
pub mod set_back;
mod slowness;
mod wipe;
mod zones;

use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::ValueEnum;
use harness::mesh::Mesh;
use harness::mesh::roles::Roles;
use harness::{Target, sqlstate};
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;

use super::conditions::{Conditions, Scope};
use crate::outage::{Fault, NodeSet};
use crate::release::{begin_stale, has_strict_serializable};
use crate::topology::Topology;
use crate::workloads::client::Shared;

/// The CLUSTER that serves this view is the one whose leader is hit.
const VIEW: &str = "account_view";
/// How long a node may take to start and catch up.
const READY_WITHIN: Duration = Duration::from_secs(60);
/// A node must refuse a request that it cannot answer within this time.
const REFUSED_WITHIN: Duration = Duration::from_secs(10);
/// A node that hears from nobody may take so much longer to refuse than the others to go on.
const ALONE_FOR: Duration = Duration::from_secs(1);
/// How long the question who leads may remain open before a fault.
const LEADERS_WITHIN: Duration = Duration::from_secs(20);
/// How often one node may turn out to lead both ENV and the CLUSTER.
const PARTINGS_MAX: usize = 10;
/// A group has at most five voters and a part three copies, however many nodes there are.
const MINORITY_MAX: usize = 2;
/// One try of a statement that may have to be made again.
const TRY_WITHIN: Duration = Duration::from_secs(5);

/// Kinds of faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Nemesis {
    /// SIGKILL for the node that leads ENV.
    KillEnv,
    /// SIGKILL for the node that leads the CLUSTER of the views.
    KillCluster,
    /// SIGKILL for any node.
    KillAny,
    /// SIGKILL for all nodes at once.
    KillAll,
    /// SIGSTOP for ENV's leader, 0.5 to 5 s.
    PauseEnv,
    /// SIGSTOP for the CLUSTER's leader.
    PauseCluster,
    /// SIGSTOP for any gateway.
    PauseAny,
    /// A minority is cut off, ENV's leader in it every other time.
    Minority,
    /// Nothing passes from one node to all others, or from all others to it.
    OneWay,
    /// Two sides that both see one node, and not each other.
    Bridge,
    /// The CLUSTER's leader and ENV's leader do not see each other.
    ClusterFromEnv,
    /// Messages between all nodes are late, overtake each other, come twice, and some are lost.
    Noise,
    /// SIGTERM for one node after the other; each must end with status 0.
    Rolling,
    /// SIGKILL for any node, whose disk is lost: it is refused as it was, removed, and replaced by
    /// a new one.
    Wipe,
    /// SIGKILL for a minority, whose disks are set back to copies of some seconds before. At the
    /// end of such a run, after everything was judged, all disks are set back.
    SetBack,
    /// The clock of ENV's leader is set wrong by up to three hours, or drifts.
    ClockEnv,
    /// That of the CLUSTER's leader.
    ClockCluster,
    /// That of any node.
    ClockAny,
    /// With --processes: to another number of processes and back, sometimes with a SIGKILL.
    Resize,
    /// With --processes: all nodes change to another build, replica by replica.
    Upgrade,
    /// With --zones: SIGKILL for all nodes of a zone, half of the time that of ENV's leader.
    KillZone,
    /// With --zones: SIGSTOP for them.
    PauseZone,
    /// With --zones: they are cut off from the other zones.
    CutZone,
    /// The links of one node, one link, or one direction of it: a delay, and at random jitter, loss,
    /// reordering and limited bandwidth.
    SlowLink,
    /// The same for all links.
    SlowNetwork,
    /// All round trips jump to 400 ms, and back.
    DelayJump,
    /// The syncs of one node, or of all, take up to 150 ms longer.
    SlowSyncs,
    /// The syncs of ENV's leader hang.
    HangEnv,
    /// The syncs of the CLUSTER's leader hang.
    HangCluster,
    /// The syncs of any node hang.
    HangAny,
}

impl Nemesis {
    /// Whether it is among the faults of a run that names none.
    pub fn is_default(self, has_processes: bool, has_zones: bool) -> bool {
        match self {
            Nemesis::KillEnv
            | Nemesis::KillCluster
            | Nemesis::KillAny
            | Nemesis::KillAll
            | Nemesis::PauseEnv
            | Nemesis::PauseCluster
            | Nemesis::PauseAny
            | Nemesis::Minority
            | Nemesis::OneWay
            | Nemesis::Bridge
            | Nemesis::ClusterFromEnv
            | Nemesis::Noise => true,
            Nemesis::Rolling
            | Nemesis::Wipe
            | Nemesis::SetBack
            | Nemesis::ClockEnv
            | Nemesis::ClockCluster
            | Nemesis::ClockAny => !has_processes,
            Nemesis::Resize | Nemesis::Upgrade => has_processes,
            Nemesis::KillZone | Nemesis::PauseZone | Nemesis::CutZone => has_zones,
            Nemesis::SlowLink
            | Nemesis::SlowNetwork
            | Nemesis::DelayJump
            | Nemesis::SlowSyncs
            | Nemesis::HangEnv
            | Nemesis::HangCluster
            | Nemesis::HangAny => false,
        }
    }

    /// Whether it slows down links or syncs.
    pub fn is_slowness(self) -> bool {
        self.delays_syncs()
            || matches!(
                self,
                Nemesis::SlowLink | Nemesis::SlowNetwork | Nemesis::DelayJump
            )
    }

    pub fn delays_syncs(self) -> bool {
        matches!(
            self,
            Nemesis::SlowSyncs | Nemesis::HangEnv | Nemesis::HangCluster | Nemesis::HangAny
        )
    }
}

/// Between faults every node runs.
pub fn check_alive(mesh: &mut Mesh) -> Result<()> {
    for place in 0..mesh.count() {
        ensure!(
            mesh.node_mut(place).is_alive(),
            "the node at place {place} has ended by itself"
        );
    }
    Ok(())
}

/// The context in which a fault runs.
pub struct Field<'a> {
    pub mesh: &'a mut Mesh,
    pub shared: Arc<Shared>,
    pub rng: StdRng,
    /// Within this time nodes with a majority must answer again.
    pub recover_max: Duration,
    pub conditions: Conditions,
    pub topology: Topology,
    /// The duration of a fault that slows down links or syncs.
    pub slow_time: Duration,
    pub pulses: u64,
    /// Shortens pauses and partitions.
    pub time_divisor: u32,
    /// The number of processes per replica, if the run sets it.
    pub processes: Option<usize>,
    /// The build that the nodes do not run at present.
    pub other_build: Option<PathBuf>,
    /// The present fault may stall both replicas, so only tables have to answer.
    pub views_may_stall: bool,
}

impl Field<'_> {
    /// One fault from its beginning to its end, after [`Field::wait_recovered`]; in
    /// words what was done.
    ///
    /// # Errors
    /// If a node does not start again or does not end as it should, or no leader is found: the run
    /// cannot go on.
    pub async fn strike(&mut self, nemesis: Nemesis) -> Result<String> {
        let (env, cluster) = self.leaders().await?;
        let any = self.rng.random_range(0..self.mesh.count());
        match nemesis {
            Nemesis::KillEnv => self.kill(&[env]).await,
            Nemesis::KillCluster => self.kill(&[cluster]).await,
            Nemesis::KillAny => self.kill(&[any]).await,
            Nemesis::KillAll => self.kill(&self.all()).await,
            Nemesis::PauseEnv => self.pause(env).await,
            Nemesis::PauseCluster => self.pause(cluster).await,
            Nemesis::PauseAny => self.pause(any).await,
            Nemesis::Minority => self.minority(env).await,
            Nemesis::OneWay => {
                let place = self.choose(&[env, cluster, any]);
                self.one_way(place).await
            }
            Nemesis::Bridge => self.bridge().await,
            Nemesis::ClusterFromEnv => self.cluster_from_env(env, cluster).await,
            Nemesis::Noise => self.noise().await,
            Nemesis::Rolling => self.rolling().await,
            Nemesis::Wipe => self.wipe(any).await,
            Nemesis::SetBack => self.set_back().await,
            Nemesis::ClockEnv => self.wrong_clock(env).await,
            Nemesis::ClockCluster => self.wrong_clock(cluster).await,
            Nemesis::ClockAny => self.wrong_clock(any).await,
            Nemesis::Resize => self.resize(any).await,
            Nemesis::Upgrade => self.upgrade().await,
            Nemesis::KillZone => self.lose_zone(Fault::Kill, [env, any]).await,
            Nemesis::PauseZone => self.lose_zone(Fault::Freeze, [env, any]).await,
            Nemesis::CutZone => self.lose_zone(Fault::CutOff, [env, any]).await,
            Nemesis::SlowLink => {
                let scope = self.choose(&[Scope::Node, Scope::Link, Scope::OneWay]);
                let place = self.choose(&[env, cluster, any]);
                self.slow_links(scope, place).await
            }
            Nemesis::SlowNetwork => self.slow_links(Scope::All, any).await,
            Nemesis::DelayJump => self.delay_jump().await,
            Nemesis::SlowSyncs => self.slow_syncs(any).await,
            Nemesis::HangEnv => self.hang_syncs(env).await,
            Nemesis::HangCluster => self.hang_syncs(cluster).await,
            Nemesis::HangAny => self.hang_syncs(any).await,
        }
    }

    /// Waits until the loss of any node is survived again.
    pub async fn wait_recovered(&mut self) -> Result<()> {
        check_alive(self.mesh)?;
        if let Some(count) = self.processes {
            processes::wait_hydrated(self.mesh, count).await?;
        }
        self.views_may_stall = false;
        self.topology.wait_whole(self.mesh, READY_WITHIN).await
    }

    /// How many nodes may fail together. Two could have a process of each replica.
    fn minority_size(&self) -> usize {
        match self.processes {
            Some(_) => 1,
            None => MINORITY_MAX.min((self.mesh.count() - 1) / 2),
        }
    }

    fn choose<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.rng.random_range(0..choices.len())].clone()
    }

    pub fn all(&self) -> Vec<usize> {
        (0..self.mesh.count()).collect()
    }

    fn others(&self, without: &[usize]) -> Vec<usize> {
        let others = self.all().into_iter();
        others.filter(|place| !without.contains(place)).collect()
    }

    /// Places of ENV's leader and of the CLUSTER's.
    pub async fn leaders(&self) -> Result<(usize, usize)> {
        self.leaders_seen_by(&self.all()).await
    }

    async fn leaders_seen_by(&self, places: &[usize]) -> Result<(usize, usize)> {
        let started = Instant::now();
        let mut last = String::new();
        while started.elapsed() < LEADERS_WITHIN {
            for &place in places {
                let asked = self.mesh.roles(place, Some(VIEW));
                match tokio::time::timeout(TRY_WITHIN, asked).await {
                    Ok(Ok(roles)) => return self.places(&roles),
                    Ok(Err(error)) => last = error.to_string(),
                    Err(_) => last = format!("place {place} did not answer"),
                }
            }
        }
        bail!("nobody knows who leads: {last}")
    }

    fn places(&self, roles: &Roles) -> Result<(usize, usize)> {
        let place = |id: u64| {
            self.mesh
                .place(id)
                .with_context(|| format!("node {id} is not one of these"))
        };
        let cluster = roles.cluster_leader.context("no leader of the CLUSTER")?;
        Ok((place(roles.env_leader)?, place(cluster)?))
    }

    async fn kill(&mut self, places: &[usize]) -> Result<String> {
        check_alive(self.mesh)?;
        for place in places {
            tokio::task::block_in_place(|| self.mesh.node_mut(*place).kill9());
        }
        let killed = Instant::now();
        let others = self.others(places);
        let went_on = self.go_on(&others, killed).await?;
        for place in places {
            self.mesh.spawn(*place)?;
        }
        let spawned = Instant::now();
        self.wait_ready()?;
        Ok(format!(
            "killed {}, the others went on after {went_on}, it was ready {} after its start",
            self.names(places),
            shown(spawned.elapsed())
        ))
    }

    async fn pause(&mut self, place: usize) -> Result<String> {
        let time = Duration::from_millis(self.rng.random_range(500..5000)) / self.time_divisor;
        self.mesh.pause(place);
        let paused = Instant::now();
        let others = self.others(&[place]);
        let went_on = self.go_on(&others, paused).await;
        tokio::time::sleep(time.saturating_sub(paused.elapsed())).await;
        self.mesh.resume(place);
        let resumed = Instant::now();
        let whole = self.go_on(&self.all(), resumed).await?;
        Ok(format!(
            "paused {} for {}, the others went on after {}, all after another {whole}",
            self.names(&[place]),
            shown(time),
            went_on?
        ))
    }

    async fn minority(&mut self, env: usize) -> Result<String> {
        let size = self.minority_size();
        let with_leader = self.rng.random_bool(0.5);
        let mut side = self.others(&[env]);
        side.shuffle(&mut self.rng);
        side.truncate(size);
        if with_leader {
            side[0] = env;
        }
        let majority = self.others(&side);
        NodeSet::places(self.mesh, &side)
            .await?
            .cut_off(self.mesh)?;
        let cut = Instant::now();
        let went_on = self.go_on(&majority, cut).await?;
        let limit = self.recover_max + ALONE_FOR;
        let mut refused = Duration::ZERO;
        for place in &side {
            refused = refused.max(self.minority_says_so(*place, limit).await);
        }
        self.hold(cut).await;
        let healed = self.heal().await?;
        let leader = if with_leader {
            ", ENV's leader among them"
        } else {
            ""
        };
        Ok(format!(
            "cut off {}{leader}; the majority went on after {went_on}, the minority refused within {}; healed, all after {healed}",
            self.names(&side),
            shown(refused)
        ))
    }

    /// A node without a majority refuses strict statements with a reason, lets clients in, and
    /// still answers stale reads. How long the refusal took.
    async fn minority_says_so(&self, place: usize, limit: Duration) -> Duration {
        let target = &self.mesh.node(place).target();
        let asked = Instant::now();
        let refused = tokio::time::timeout(limit, strict_refusal(target)).await;
        let took = asked.elapsed();
        match refused {
            Err(_) => self.shared.finding(format!(
                "the cut-off place {place} has not refused a strict statement within {}",
                shown(limit)
            )),
            Ok(Err(reason)) => self
                .shared
                .finding(format!("the cut-off place {place}: {reason}")),
            Ok(Ok(state)) => self.shared.count("strict statement in a minority", &state),
        }
        let read = tokio::time::timeout(REFUSED_WITHIN, stale_read(target)).await;
        match read {
            Ok(Ok(())) => self.shared.count("stale read in a minority", "ok"),
            // Only nodes that have a replica can read its views; with three nodes each has one.
            // The last copy of a new part is made after the part has been committed.
            Ok(Err((state, text)))
                if state == "57P03"
                    && (self.mesh.count() > 3
                        || text.contains("which stores rows of the table")) =>
            {
                self.shared.count("stale read in a minority", &state);
            }
            Ok(Err((_, text))) => self.shared.finding(format!(
                "the cut-off place {place} refuses a stale read: {text}"
            )),
            Err(_) => self
                .shared
                .finding(format!("the cut-off place {place} lets a stale read wait")),
        }
        took
    }

    /// A node that sees some of the others, and perhaps not the one that leads: it answers, or says
    /// that it cannot.
    async fn answers_or_says_so(&self, place: usize) {
        const WHAT: &str = "strict statement of a node that does not see all";
        let target = self.mesh.node(place).target();
        let asked = strict_read(&target);
        match tokio::time::timeout(REFUSED_WITHIN, asked).await {
            Ok(Ok(())) => self.shared.count(WHAT, "ok"),
            Ok(Err((state, _))) if state == "57P03" => self.shared.count(WHAT, &state),
            Ok(Err((_, text))) => self.shared.finding(format!(
                "place {place}, which does not see all others, fails: {text}"
            )),
            Err(_) => self.shared.finding(format!(
                "place {place}, which does not see all others, lets a strict SELECT wait"
            )),
        }
    }

    async fn one_way(&mut self, place: usize) -> Result<String> {
        let deaf = self.rng.random_bool(0.5);
        // A pool node would relay the messages.
        let direction = if deaf { "in" } else { "out" };
        for node in self.mesh.pool_nodes().await? {
            let order = format!("cut peer={} direction={direction}", node.id);
            self.mesh.order(place, &order)?;
        }
        for other in self.others(&[place]) {
            if deaf {
                self.mesh.cut_one_way(other, place)?
            } else {
                self.mesh.cut_one_way(place, other)?
            }
        }
        let cut = Instant::now();
        let went_on = self.go_on(&self.others(&[place]), cut).await?;
        self.hold(cut).await;
        let healed = self.heal().await?;
        let how = if deaf {
            "hears nobody"
        } else {
            "is heard by nobody"
        };
        Ok(format!(
            "{} {how}; the others went on after {went_on}; healed, all after {healed}",
            self.names(&[place])
        ))
    }

    async fn bridge(&mut self) -> Result<String> {
        let mut places = self.all();
        places.shuffle(&mut self.rng);
        let (between, sides) = (places[0], &places[1..]);
        let (left, right) = sides.split_at(sides.len() / 2);
        for one in left {
            for other in right {
                self.mesh.cut(*one, *other)?;
            }
        }
        // Streams between processes do not move to a relay: they wait for their link.
        self.views_may_stall = self.processes.is_some();
        let went_on = self.torn(&[between]).await?;
        Ok(format!(
            "{} and {} see only {}; {went_on}",
            self.names(left),
            self.names(right),
            self.names(&[between])
        ))
    }

    async fn cluster_from_env(&mut self, mut env: usize, mut cluster: usize) -> Result<String> {
        // Where one node has both parts, others get them first; that it is one node again is a
        // matter of chance.
        let mut killed = 0;
        while env == cluster {
            ensure!(
                killed < PARTINGS_MAX,
                "ENV and the CLUSTER always have the same leader"
            );
            self.kill(&[cluster]).await?;
            killed += 1;
            self.wait_recovered().await?;
            (env, cluster) = self.leaders().await?;
        }
        self.mesh.cut(env, cluster)?;
        let went_on = self.torn(&self.others(&[env, cluster])).await?;
        Ok(format!(
            "the CLUSTER's leader {} and ENV's {} do not see each other; {went_on}",
            self.names(&[cluster]),
            self.names(&[env])
        ))
    }

    /// Some nodes do not see each other, while `whole` see all. Messages go round, so nobody may
    /// notice for long. Every other time they may not: then some majority exists around the nodes
    /// that see all; who is in it, the nodes decide.
    async fn torn(&mut self, whole: &[usize]) -> Result<String> {
        let cut = Instant::now();
        let how = if self.rng.random_bool(0.5) {
            let went_on = self.go_on(&self.all(), cut).await?;
            format!("all went on after {went_on}")
        } else {
            for place in self.all() {
                self.mesh.order(place, "detours off")?;
            }
            self.views_may_stall = self.processes.is_some();
            let went_on = self.go_on(whole, cut).await?;
            let others = self.others(whole).into_iter();
            futures::future::join_all(others.map(|place| self.answers_or_says_so(place))).await;
            let whole = self.names(whole);
            format!("without detours {whole} went on after {went_on}")
        };
        self.hold(cut).await;
        let healed = self.heal().await?;
        Ok(format!("{how}; healed, all after {healed}"))
    }

    async fn noise(&mut self) -> Result<String> {
        let begun = Instant::now();
        for place in self.all() {
            self.mesh
                .order(place, "set lost=0.005 twice=0.05 delay_ms=0..8")?;
        }
        self.hold(begun).await;
        let healed = self.heal().await?;
        Ok(format!(
            "noise on every link for {}; healed, all after {healed}",
            shown(begun.elapsed())
        ))
    }

    async fn rolling(&mut self) -> Result<String> {
        let begun = Instant::now();
        for place in self.all() {
            self.terminate(place)?;
            self.mesh.spawn(place)?;
            self.wait_ready()?;
        }
        Ok(format!(
            "restarted every node in {}",
            shown(begun.elapsed())
        ))
    }

    fn terminate(&mut self, place: usize) -> Result<()> {
        check_alive(self.mesh)?;
        let node = self.mesh.node_mut(place);
        let status = tokio::task::block_in_place(|| node.terminate());
        let status = status.context("SIGTERM did not end the node within its time")?;
        ensure!(
            status.success(),
            "after SIGTERM the node at place {place} ended with {status}:\n{}",
            self.mesh.node(place).output_end()
        );
        Ok(())
    }

    fn wait_ready(&mut self) -> Result<()> {
        tokio::task::block_in_place(|| self.mesh.wait_ready(READY_WITHIN))?;
        Ok(())
    }

    /// Lets a fault that began then hold for some seconds.
    async fn hold(&mut self, since: Instant) {
        let time = Duration::from_millis(self.rng.random_range(2000..6000)) / self.time_divisor;
        tokio::time::sleep(time.saturating_sub(since.elapsed())).await;
    }

    async fn heal(&mut self) -> Result<String> {
        // A partition that dropped no packets has tested nothing.
        if let Some(namespaces) = self.mesh.namespaces() {
            let dropped = namespaces.dropped()?;
            ensure!(dropped > 0, "the kernel has dropped nothing");
            self.shared.add("packets dropped by the kernel", dropped);
        }
        tokio::task::block_in_place(|| self.mesh.heal())?;
        self.views_may_stall = false;
        let healed = Instant::now();
        self.go_on(&self.all(), healed).await
    }

    /// Waits until each of these nodes has done a write and two strict reads begun after `since`; a
    /// finding if that took too long.
    async fn go_on(&mut self, places: &[usize], since: Instant) -> Result<String> {
        Ok(shown(
            self.go_on_within(places, since, self.recover_max).await?,
        ))
    }

    async fn go_on_within(
        &mut self,
        places: &[usize],
        since: Instant,
        within: Duration,
    ) -> Result<Duration> {
        let limit = within.max(READY_WITHIN);
        let mut longest = Duration::ZERO;
        let pulses = places.iter().map(|place| {
            self.pulses += 1;
            let (target, number) = (self.mesh.node(*place).target(), self.pulses);
            tokio::spawn(tokio::time::timeout(
                limit,
                pulse_until_done(target, number, !self.views_may_stall, since),
            ))
        });
        for (place, pulse) in places.iter().zip(pulses.collect::<Vec<_>>()) {
            let Ok((took, last)) = pulse.await.context("a pulse")? else {
                bail!("place {place} does not go on at all");
            };
            longest = longest.max(took);
            if took > within {
                let ended = last.unwrap_or_default();
                self.shared.finding(format!(
                    "place {place} went on only after {}; its last failure: {ended}",
                    shown(took)
                ));
            }
        }
        Ok(longest)
    }

    fn names(&self, places: &[usize]) -> String {
        let names = places
            .iter()
            .map(|place| format!("n{}", self.mesh.id(*place)));
        names.collect::<Vec<_>>().join("+")
    }
}

fn shown(time: Duration) -> String {
    format!("{:.2} s", time.as_secs_f64())
}

/// Tries until a new session has written and read; the time since `since`, and the failure before
/// that.
async fn pulse_until_done(
    target: Target,
    number: u64,
    reads_view: bool,
    since: Instant,
) -> (Duration, Option<String>) {
    let mut last = None;
    loop {
        let step = Mutex::new("connect");
        match tokio::time::timeout(TRY_WITHIN, pulse(&target, number, reads_view, &step)).await {
            Ok(Ok(())) => return (since.elapsed(), last),
            Ok(Err(state)) => last = Some(state),
            Err(_) => {
                let step = *step.lock().expect("nobody panics with it");
                last = Some(format!("no answer within {}: {step}", shown(TRY_WITHIN)));
            }
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// A write, a query, and the read of a view. `step`: the one that was begun last.
async fn pulse(
    target: &Target,
    number: u64,
    reads_view: bool,
    step: &Mutex<&'static str>,
) -> Result<(), String> {
    let text = |error: tokio_postgres::Error| harness::sql::error_text(&error);
    let begin = |name| *step.lock().expect("nobody panics with it") = name;
    let sql = target.connect().await.map_err(text)?;
    begin("insert");
    sql.run(&format!("insert into pulse values ({number})"))
        .await
        .map_err(text)?;
    begin("query");
    sql.rows("select count(*) from pulse").await.map_err(text)?;
    if !reads_view {
        return Ok(());
    }
    begin("view");
    sql.rows("select total from account_total")
        .await
        .map_err(text)?;
    Ok(())
}

/// A strict SELECT in a new session; if it fails, with which SQLSTATE and text.
async fn strict_read(target: &Target) -> Result<(), (String, String)> {
    let text = |error: &tokio_postgres::Error| harness::sql::error_text(error);
    let failed = |error: tokio_postgres::Error| (sqlstate(&error), text(&error));
    let sql = target.connect().await;
    // Clients are let in, whatever the node can do for them.
    let sql = sql.map_err(|error| ("no session".to_owned(), text(&error)))?;
    // No CLUSTER has to help: a leader of one that lives and is out of reach is waited for.
    sql.run("select * from account limit 1")
        .await
        .map_err(failed)
}

/// The SQLSTATE with which a new session is refused a strict statement. While the cut holds,
/// success is impossible.
async fn strict_refusal(target: &Target) -> Result<String, String> {
    match strict_read(target).await {
        Ok(()) => Err("answers a strict SELECT".to_owned()),
        Err((state, _)) if state == "57P03" => Ok(state),
        Err((_, text)) => Err(format!("refuses a strict SELECT with {text}")),
    }
}

/// Stale reads in a new session; if they fail, with which SQLSTATE and text.
async fn stale_read(target: &Target) -> Result<(), (String, String)> {
    let state = |error: tokio_postgres::Error| (sqlstate(&error), harness::sql::error_text(&error));
    let sql = target.connect().await.map_err(state)?;
    let begin = begin_stale(has_strict_serializable(&sql).await.map_err(state)?);
    sql.run(begin).await.map_err(state)?;
    // Read data that the gateway holds, then data that its replica holds. Any other query needs the
    // CLUSTER's leader.
    sql.rows("select balance from account where id = 3")
        .await
        .map_err(state)?;
    sql.rows("select total from account_total")
        .await
        .map_err(state)?;
    sql.run("commit").await.map_err(state)
}
