//! Failed syncs and losses of power on several nodes, which share one disk.
//!
//! Each round:
//! 1. The disk refuses the logs of one zone, or without zones that of one node. Every other round
//!    this hits ENV's leader. Sessions write through another node until the victims have ended by
//!    themselves.
//! 2. The disk works again, and the victims are started.
//! 3. Sessions write through the next node. All nodes are killed at once, and the disk loses power.
//! 4. All nodes are started over what the disk has.
//!
//! After both starts every node must show each row that was acknowledged or read. A source must go on,
//! and must end with the upstream rows: it cannot get a lost commit again once it has confirmed it.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::mesh::Mesh;
use harness::{Launch, files};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::disk::Disk;
use super::rows::{self, Rows};
use super::{END_WITH_THIS, END_WITHIN, LOAD_MS, Options, ROWS, SYNC_FAILED, TAIL_BYTES};
use crate::outage::{Fault, NodeSet, Outage};
use crate::source::bank::UpstreamBank;

/// The victims must have ended after sessions have written for so long.
const REFUSED_WITHIN: Duration = Duration::from_secs(60);
const READY_WITHIN: Duration = Duration::from_secs(120);

pub async fn check(options: &Options, seed: u64, disk: &Disk) -> Result<()> {
    let (binary, dir, locate) = (&options.binary, disk.path(), options.topology.launcher());
    let change = |launch: Launch| {
        let launch = launch.wrapper(&END_WITH_THIS);
        locate((options.parts).launch_in_mesh(launch, TAIL_BYTES, options.source))
    };
    let mesh = (options.conditions)
        .form(binary, &dir, options.nodes, change)
        .await?;
    let mut rng = StdRng::seed_from_u64(seed);
    let mut check = MeshCheck {
        options,
        disk,
        mesh,
        rows: Rows::in_mesh(rng.random()),
        rng,
    };
    if let Err(error) = check.run(seed).await {
        println!("the nodes printed (end):\n{}", check.mesh.output_ends());
        drop(check);
        println!("their files are kept at {}", disk.keep()?.display());
        return Err(error);
    }
    println!(
        "OK: {} failed syncs and losses of power on {} nodes, {} rows acknowledged or read, none lost; seed {seed}",
        options.rounds,
        options.nodes,
        check.rows.kept()
    );
    Ok(())
}

struct MeshCheck<'a> {
    options: &'a Options,
    disk: &'a Disk,
    mesh: Mesh,
    rows: Rows,
    rng: StdRng,
}

impl MeshCheck<'_> {
    async fn run(&mut self, seed: u64) -> Result<()> {
        let (options, nodes) = (self.options, self.mesh.targets());
        for statement in rows::SETUP {
            self.mesh.sql(0).await?.run(statement).await?;
        }
        let bank = UpstreamBank::start_if(options.source, &self.mesh, seed).await?;
        options.topology.start_pool(&self.mesh).await?;
        let _hangs = options.conditions.start(&self.mesh)?;
        let rounds = async {
            for round in 1..=options.rounds {
                let done = self.round(round, bank.as_ref()).await;
                done.with_context(|| format!("round {round}"))?;
            }
            Ok(())
        };
        UpstreamBank::check_beside(bank.as_ref(), nodes, rounds).await?;
        options.parts.check()?;
        options.offloading.check()
    }

    async fn round(&mut self, round: usize, bank: Option<&UpstreamBank>) -> Result<()> {
        self.settle(bank).await?;
        let id = if round % 2 == 1 {
            self.mesh.roles(0, None).await?.env_leader
        } else {
            self.mesh.id(self.rng.random_range(0..self.mesh.count()))
        };
        let victims = if self.options.topology.has_zones() {
            NodeSet::zone_of(&self.mesh, self.options.topology, id).await?
        } else {
            NodeSet::node(&self.mesh, id).await?
        };
        let bytes = self.fail_syncs(&victims).await?;
        self.settle(bank).await.context("after failed syncs")?;

        if let Some(bank) = bank {
            bank.wait_for_flood(&mut self.rng).await;
        }
        self.lose_power(round % self.mesh.count()).await?;
        self.settle(bank).await.context("after a loss of power")?;
        println!(
            "round {round}: syncs failed at the core nodes of {victims}, with {} KiB of their logs in memory only; {} rows there after a loss of power",
            bytes / 1024,
            self.rows.kept()
        );
        Ok(())
    }

    /// Waits until the mesh is whole and the source goes on, and compares the rows of every node.
    async fn settle(&mut self, bank: Option<&UpstreamBank>) -> Result<()> {
        self.options
            .topology
            .wait_whole(&self.mesh, READY_WITHIN)
            .await?;
        for place in 0..self.mesh.count() {
            let compared = self.rows.compare(&self.mesh.sql(place).await?).await;
            compared.with_context(|| format!("place {place}"))?;
        }
        if let Some(bank) = bank {
            bank.catch_up(&self.mesh.sql(0).await?).await?;
        }
        self.observe().await
    }

    async fn observe(&self) -> Result<()> {
        self.options.parts.observe_mesh(&self.mesh);
        self.options.offloading.observe(&self.mesh).await
    }

    /// Lets the disk refuse the logs of these core nodes until they have ended, and starts them again.
    /// Returns the bytes of their logs that were in memory only.
    async fn fail_syncs(&mut self, victims: &NodeSet) -> Result<usize> {
        // A block that a node writes meanwhile could be mistaken for an unwritten one.
        let all = NodeSet::all(&self.mesh).await?;
        let frozen = Outage::begin(Fault::Freeze, &all, &mut self.mesh)?;
        let refuse = |place: &usize| {
            let (segment, _) = files::log_end(self.mesh.node(*place).data_dir())?;
            self.disk.refuse(&segment)
        };
        let refused: Vec<_> = victims.places.iter().map(refuse).collect::<Result<_>>()?;
        frozen.undo(&mut self.mesh)?;

        let gateway = self.mesh.node(victims.other_places[0]).target();
        let started = Instant::now();
        for place in &victims.places {
            while self.mesh.node_mut(*place).is_alive() {
                ensure!(
                    started.elapsed() < REFUSED_WITHIN,
                    "the node at place {place} does not end"
                );
                self.rows.write(&gateway, ROWS.end).await?;
            }
            ensure!(
                self.mesh.node(*place).wait_output(SYNC_FAILED, END_WITHIN),
                "the node at place {place} has ended, but not because a sync failed"
            );
        }
        let mut bytes = 0;
        for refused in &refused {
            let pages = self.disk.only_in_memory(refused)?;
            ensure!(!pages.is_empty(), "the disk has all of a log");
            bytes += pages.len();
        }
        self.disk.accept()?;
        for place in &victims.places {
            self.mesh.spawn(*place)?;
        }
        self.mesh.wait_ready(READY_WITHIN)?;
        Ok(bytes)
    }

    /// Kills all nodes while sessions write through one, and starts them over what the disk has.
    async fn lose_power(&mut self, gateway: usize) -> Result<()> {
        self.observe().await?;
        let all = NodeSet::all(&self.mesh).await?;
        let gateway = self.mesh.node(gateway).target();
        let load = Duration::from_millis(self.rng.random_range(LOAD_MS))
            + self.options.conditions.allowance()?;
        let kill = async {
            tokio::time::sleep(load).await;
            Outage::begin(Fault::Kill, &all, &mut self.mesh)
        };
        let (written, killed) = tokio::join!(self.rows.write(&gateway, usize::MAX), kill);
        written?;
        let mut killed = killed?;
        killed.release_pool()?;
        self.disk.lose_power()?;
        killed.end(&mut self.mesh)
    }
}
