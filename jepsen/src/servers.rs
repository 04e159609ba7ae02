//! The servers of one job of `interleave` or `routines`.

use std::path::Path;

use anyhow::{Context, Result};
use harness::mesh::Mesh;
use harness::{Launch, Server, Target};
use tempfile::TempDir;

/// A file system in memory: the checkers commit often, and nothing here depends on a sync.
const MEMORY_DIRECTORY: &str = "/dev/shm";

/// The processes come before their directory, so that they are dropped first.
pub enum Servers {
    One {
        server: Box<Server>,
        _directory: TempDir,
    },
    Several {
        mesh: Box<Mesh>,
        _directory: TempDir,
    },
    Running(Target),
}

impl Servers {
    pub async fn start(binary: &Path, nodes: usize, bug: Option<&str>) -> Result<Servers> {
        let directory = tempfile::tempdir_in(MEMORY_DIRECTORY).or_else(|_| tempfile::tempdir())?;
        let plant = |launch: Launch| match bug {
            Some(bug) => launch.env("CLUSTERD_PLANTED", bug),
            None => launch,
        };
        Ok(if nodes == 1 {
            let launch = plant(Launch::new(binary, directory.path().join("data")));
            Servers::One {
                server: Box::new(launch.start()?),
                _directory: directory,
            }
        } else {
            Servers::Several {
                mesh: Box::new(Mesh::form_with(binary, directory.path(), nodes, plant).await?),
                _directory: directory,
            }
        })
    }

    /// The other follower forms the majority, so commits are acknowledged before this one has them.
    pub async fn delay_follower(&self, millis: u32) -> Result<()> {
        let mesh = self.mesh().filter(|mesh| mesh.count() == 3);
        let mesh = mesh.context("--lag needs --nodes 3")?;
        let leader = mesh.roles(0, None).await?.env_leader;
        let follower = usize::from(mesh.id(1) != leader);
        let order = format!("set lane=raft direction=in delay_ms={millis}..{millis}");
        Ok(mesh.order(follower, &order)?)
    }

    pub fn running(address: &str) -> Result<Servers> {
        let target = Target::parse(address).context("--postgres is not user@host:port/dbname")?;
        Ok(Servers::Running(target))
    }

    pub fn targets(&self) -> Vec<Target> {
        match self {
            Servers::One { server, .. } => vec![server.target()],
            Servers::Several { mesh, .. } => mesh.targets(),
            Servers::Running(target) => vec![target.clone()],
        }
    }

    pub fn mesh(&self) -> Option<&Mesh> {
        match self {
            Servers::Several { mesh, .. } => Some(mesh),
            Servers::One { .. } | Servers::Running(_) => None,
        }
    }

    pub fn output_end(&self) -> String {
        match self {
            Servers::One { server, .. } => server.output_end(),
            Servers::Several { mesh, .. } => mesh.output_ends(),
            Servers::Running(_) => "(see the log of PostgreSQL)".to_owned(),
        }
    }
}
