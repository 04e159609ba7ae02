//! Three nodes in network namespaces, and the conditions of the links between them.

use std::fmt;
use std::path::Path;

use anyhow::{Context, Result};
use harness::Launch;
use harness::mesh::Mesh;
use harness::mesh::link::Link;

use super::Options;

pub const NODES: usize = 3;
pub const NARROW_MBIT_PER_SECOND: f64 = 16.0;

#[derive(Clone, Copy)]
pub struct Condition {
    round_trip_ms: u64,
    loss_percent: u8,
    has_narrow_link: bool,
}

impl Condition {
    /// One node is behind a link of limited bandwidth.
    pub const NARROW: Condition = Condition {
        has_narrow_link: true,
        ..Condition::round_trip_ms(20)
    };

    pub const fn round_trip_ms(round_trip_ms: u64) -> Condition {
        Condition {
            round_trip_ms,
            loss_percent: 0,
            has_narrow_link: false,
        }
    }

    pub fn with_loss(self, loss_percent: u8) -> Condition {
        Condition {
            loss_percent,
            ..self
        }
    }

    pub fn has_loss(self) -> bool {
        self.loss_percent > 0
    }

    /// Sets the links. The node at `follower` gets the narrow link, if there is one.
    pub fn apply(self, mesh: &Mesh, follower: usize) {
        let link =
            Link::round_trip_ms(self.round_trip_ms).loss(f64::from(self.loss_percent) / 100.0);
        mesh.relay().set_all(link);
        if self.has_narrow_link {
            mesh.relay()
                .set_node(follower, link.mbit_per_second(NARROW_MBIT_PER_SECOND));
        }
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ms", self.round_trip_ms)?;
        if self.has_loss() {
            write!(f, ", {} % loss", self.loss_percent)?;
        }
        if self.has_narrow_link {
            write!(f, ", {NARROW_MBIT_PER_SECOND} Mbit/s")?;
        }
        Ok(())
    }
}

/// Forms a mesh whose relay does not delay yet.
pub async fn form(options: &Options, dir: &Path, flags: &[&str]) -> Result<Mesh> {
    let change = |launch| {
        as_deployed(launch)
            .args(flags)
            .ready_within(options.timeout())
    };
    let link = Some(Link::default());
    Ok(Mesh::form_in_namespaces(&options.binary, dir, NODES, link, change).await?)
}

/// Leaves out the wrapper that injects faults, because it costs time for each message.
pub fn as_deployed(launch: Launch) -> Launch {
    launch.without_arg("--fault-injection")
}

/// The place of ENV's leader.
pub async fn leader(mesh: &Mesh) -> Result<usize> {
    let id = mesh.roles(0, None).await?.env_leader;
    mesh.place(id).context("the leader is none of the nodes")
}

/// The places of the two other nodes.
pub fn others(place: usize) -> [usize; 2] {
    [1, 2].map(|step| (place + step) % NODES)
}
