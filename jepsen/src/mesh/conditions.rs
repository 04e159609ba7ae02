//! Slow links and slow syncs that last for a whole run, beside the other faults.

use std::path::Path;
use std::time::Duration;

use clap::{Args, ValueEnum, value_parser};
use harness::Launch;
use harness::mesh::link::Link;
use harness::mesh::{Mesh, MeshError};
use tokio::task::JoinSet;

/// An election and the statements that show progress may wait for so many round trips and syncs.
const WAITS_MAX: u32 = 25;
/// With `--sync-hang-ms`, syncs work for so long between two hangs.
const BETWEEN_HANGS: Duration = Duration::from_secs(5);
const MILLIS_MAX: u64 = 60_000;

#[derive(Args, Clone, Copy, Default, PartialEq)]
#[command(next_help_heading = "Conditions of the whole run")]
pub struct Conditions {
    /// The round trip between nodes.
    #[arg(long, value_parser = value_parser!(u64).range(..=MILLIS_MAX))]
    round_trip_ms: Option<u64>,
    /// Each packet takes up to so much longer.
    #[arg(long, default_value_t = 0, value_parser = value_parser!(u64).range(..=MILLIS_MAX))]
    jitter_ms: u64,
    /// The share of packets that are lost.
    #[arg(long, default_value_t = 0, value_parser = value_parser!(u8).range(..100))]
    loss_percent: u8,
    /// The share of packets that later ones overtake.
    #[arg(long, default_value_t = 0, value_parser = value_parser!(u8).range(..100))]
    reorder_percent: u8,
    /// The bandwidth in each direction.
    #[arg(long, value_parser = value_parser!(u32).range(1..))]
    mbit_per_second: Option<u32>,
    /// Each sync takes so much longer.
    #[arg(long, default_value_t = 0, value_parser = value_parser!(u64).range(..=MILLIS_MAX))]
    sync_delay_ms: u64,
    /// After every five seconds, the syncs of one node hang for so long.
    #[arg(long, default_value_t = 0, value_parser = value_parser!(u64).range(..=MILLIS_MAX))]
    sync_hang_ms: u64,
    /// The links that have these conditions. Unless it is `all`, only one node's syncs are slow.
    #[arg(long, value_enum, default_value_t)]
    slow: Scope,
}

/// The links that are slow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Scope {
    #[default]
    All,
    /// The links of one node.
    Node,
    /// The link between two nodes.
    Link,
    /// One direction of that link.
    OneWay,
}

impl Scope {
    /// Sets the links of this scope. It uses as many of the places as it needs.
    pub fn set(self, mesh: &Mesh, [one, other]: [usize; 2], link: Link) {
        match self {
            Scope::All => mesh.relay().set_all(link),
            Scope::Node => mesh.relay().set_node(one, link),
            Scope::Link => mesh.relay().set_between(one, other, link),
            Scope::OneWay => mesh.relay().set_one_way(one, other, link),
        }
    }
}

/// The extra time that nodes get to make progress if a round trip or a sync takes `wait`.
pub fn allowance(wait: Duration) -> Duration {
    WAITS_MAX * wait
}

/// The link between nodes that no option and no fault slows down.
pub fn ordinary_link() -> Result<Link, MeshError> {
    Ok(Link::from_environment()?.unwrap_or_default())
}

impl Conditions {
    pub fn is_slow(&self) -> bool {
        *self != Conditions::default()
    }

    pub fn hangs_syncs(&self) -> bool {
        self.sync_hang_ms > 0
    }

    /// The extra time that nodes get to make progress under these conditions.
    pub fn allowance(&self) -> Result<Duration, MeshError> {
        let wait = self.link()?.round_trip_max() + Duration::from_millis(self.sync_delay_ms);
        Ok(allowance(wait) + Duration::from_millis(self.sync_hang_ms))
    }

    /// Forms a mesh on loopback that [`Conditions::start`] can slow down.
    pub async fn form(
        &self,
        binary: &Path,
        dir: &Path,
        count: usize,
        change: impl Fn(Launch) -> Launch,
    ) -> Result<Mesh, MeshError> {
        if self.is_slow() {
            Mesh::form_over(binary, dir, count, ordinary_link()?, change).await
        } else {
            Mesh::form_with(binary, dir, count, change).await
        }
    }

    /// Slows the mesh down. Syncs hang from time to time until the result is dropped.
    pub fn start(&self, mesh: &Mesh) -> Result<JoinSet<()>, MeshError> {
        let mut hangs = JoinSet::new();
        if self.is_slow() {
            self.set_links(mesh)?;
            self.set_syncs(mesh);
            println!("slow links ({:?}): {}", self.slow, self.link()?);
        }
        if self.hangs_syncs() {
            let (conditions, syncs) = (*self, mesh.syncs().clone());
            let places = (0..mesh.count()).filter(move |place| conditions.has_slow_disk(*place));
            hangs.spawn(async move {
                for place in places.cycle() {
                    tokio::time::sleep(BETWEEN_HANGS).await;
                    syncs.hang(place);
                    tokio::time::sleep(Duration::from_millis(conditions.sync_hang_ms)).await;
                    syncs.delay(place, conditions.sync_delay(place));
                }
            });
        }
        Ok(hangs)
    }

    /// Gives all links the conditions of the run, which ends a fault of links.
    pub fn set_links(&self, mesh: &Mesh) -> Result<(), MeshError> {
        mesh.relay().set_all(ordinary_link()?);
        self.slow.set(mesh, [0, 1], self.link()?);
        Ok(())
    }

    /// Gives all syncs the delay of the run, which ends a fault of syncs.
    pub fn set_syncs(&self, mesh: &Mesh) {
        (0..mesh.count()).for_each(|place| mesh.syncs().delay(place, self.sync_delay(place)));
    }

    fn has_slow_disk(&self, place: usize) -> bool {
        self.slow == Scope::All || place == 0
    }

    fn sync_delay(&self, place: usize) -> Duration {
        Duration::from_millis(self.sync_delay_ms) * u32::from(self.has_slow_disk(place))
    }

    fn link(&self) -> Result<Link, MeshError> {
        let link = self
            .round_trip_ms
            .map_or(ordinary_link()?, Link::round_trip_ms)
            .jitter(Duration::from_millis(self.jitter_ms))
            .loss(f64::from(self.loss_percent) / 100.0)
            .reordering(f64::from(self.reorder_percent) / 100.0);
        Ok(self
            .mbit_per_second
            .map_or(link, |rate| link.mbit_per_second(rate.into())))
    }
}
