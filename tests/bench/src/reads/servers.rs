//! PostgreSQL and the nodes of clusterd, with one session at each side.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;

use anyhow::Result;
use clap::ValueEnum;
use harness::mesh::Mesh;
use harness::{Launch, Server, Sql};
use tempfile::TempDir;

use super::Options;
use crate::measure::must;
use crate::postgres::Postgres;
use crate::scale::Cluster;

const BLOCK_READS: &str = "clusterd_part_block_reads_total";
const FETCH_ROUNDS: &str = "clusterd_query_fetch_rounds_total";
/// The tables have about ten times as many bytes for each order, without their indexes.
const SMALL_CACHE_BYTES_PER_ORDER: usize = 8;

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub enum Topology {
    /// One node.
    Local,
    /// One node whose tables are on disk, and ten times as large as its cache.
    Disk,
    /// Three nodes; the gateway has no replica of the views.
    Remote,
    /// Three nodes; the gateway has one of the two processes of the replica.
    Processes,
}

/// The processes come before their directory, so that they are dropped first.
pub struct Servers {
    sessions: [Sql; 2],
    nodes: Nodes,
    _postgres: Postgres,
    _directory: TempDir,
}

enum Nodes {
    One(Box<Server>),
    Three(Box<Mesh>),
}

impl Servers {
    pub async fn start(options: &Options, orders: usize) -> Result<Servers> {
        let directory = match &options.dir {
            Some(dir) => tempfile::tempdir_in(dir)?,
            None => tempfile::tempdir()?,
        };
        // PostgreSQL runs as another user and has to reach its directory.
        std::fs::set_permissions(directory.path(), Permissions::from_mode(0o755))?;
        let postgres = Postgres::start(&options.pg_bin, &directory.path().join("pg"))?;
        let data = directory.path().join("clusterd");
        let replica_places = match options.topology {
            Topology::Local | Topology::Disk => None,
            Topology::Remote => Some(1..2),
            Topology::Processes => Some(0..2),
        };
        let (nodes, sql) = if let Some(places) = replica_places {
            let mesh = Mesh::form(&options.binary, &data, 3).await?;
            let sql = Cluster::create(&mesh, places, 1).await?.sql;
            // Building the views of millions of orders takes minutes.
            must(&sql, "reset statement_timeout").await?;
            (Nodes::Three(Box::new(mesh)), sql)
        } else {
            let mut launch = Launch::new(&options.binary, data).alone();
            if options.topology == Topology::Disk {
                let bytes = (orders * SMALL_CACHE_BYTES_PER_ORDER).to_string();
                launch = launch.args(&["--tail-bytes", &bytes, "--cache-bytes", &bytes]);
            }
            let server = launch.start()?;
            let sql = server.target().connect().await?;
            (Nodes::One(Box::new(server)), sql)
        };
        Ok(Servers {
            sessions: [postgres.target().connect().await?, sql],
            nodes,
            _postgres: postgres,
            _directory: directory,
        })
    }

    /// The session at PostgreSQL, and that at clusterd.
    pub fn sessions(&self) -> &[Sql; 2] {
        &self.sessions
    }

    /// Since the gateway started: the blocks of parts that it has used, those of them that its cache
    /// lacked, and its round trips to views on other nodes.
    pub fn counters(&self) -> Result<[f64; 3]> {
        let gateway = match &self.nodes {
            Nodes::One(server) => server,
            Nodes::Three(mesh) => mesh.node(0),
        };
        let series = gateway.metrics()?;
        let counters = [
            (BLOCK_READS, ""),
            (BLOCK_READS, "\"disk\""),
            (FETCH_ROUNDS, ""),
        ];
        Ok(counters.map(|(metric, label)| {
            let all = series.iter();
            let own = all.filter(|(name, _)| name.starts_with(metric) && name.contains(label));
            own.fold(0.0, |sum, (_, count)| sum + count)
        }))
    }
}
