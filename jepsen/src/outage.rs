//! One node, or all nodes of a zone, are killed, frozen or cut off from the others for a while.

use std::fmt;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::mesh::Mesh;
use harness::mesh::pool::{PausedPoolNode, PoolNode};
use tokio::task::block_in_place;

use crate::topology::Topology;

const READY_WITHIN: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, Debug)]
pub enum Fault {
    Kill,
    Freeze,
    CutOff,
}

impl Fault {
    pub const ALL: [Fault; 3] = [Fault::Kill, Fault::Freeze, Fault::CutOff];
}

/// Core nodes and pool nodes that fail together.
pub struct NodeSet {
    pub places: Vec<usize>,
    pool: Vec<PoolNode>,
    /// The remaining core nodes.
    pub other_places: Vec<usize>,
    other_pool: Vec<PoolNode>,
    /// The ids of the nodes that fail.
    ids: Vec<u64>,
}

impl NodeSet {
    /// The core node or pool node with this id.
    pub async fn node(mesh: &Mesh, id: u64) -> Result<NodeSet> {
        NodeSet::select(mesh, |place| mesh.id(place) == id, |node| node.id == id).await
    }

    /// The core nodes at these places.
    pub async fn places(mesh: &Mesh, places: &[usize]) -> Result<NodeSet> {
        NodeSet::select(mesh, |place| places.contains(&place), |_| false).await
    }

    /// All nodes in the zone of the node with this id.
    pub async fn zone_of(mesh: &Mesh, topology: Topology, id: u64) -> Result<NodeSet> {
        let zone = match mesh.place(id) {
            Some(place) => topology.zone(place),
            None => (mesh.pool_nodes().await?.into_iter())
                .find(|node| node.id == id)
                .and_then(|node| node.zone),
        };
        let zone = Some(zone.with_context(|| format!("node {id} has no zone"))?);
        let is_in_zone = |place| topology.zone(place) == zone;
        NodeSet::select(mesh, is_in_zone, |node| node.zone == zone).await
    }

    pub async fn all(mesh: &Mesh) -> Result<NodeSet> {
        NodeSet::select(mesh, |_| true, |_| true).await
    }

    async fn select(
        mesh: &Mesh,
        has_place: impl Fn(usize) -> bool,
        has_pool_node: impl Fn(&PoolNode) -> bool,
    ) -> Result<NodeSet> {
        let (places, other_places): (Vec<_>, _) = (0..mesh.count()).partition(|at| has_place(*at));
        let (pool, other_pool): (Vec<_>, _) = mesh
            .pool_nodes()
            .await?
            .into_iter()
            .partition(has_pool_node);
        let core_ids = places.iter().map(|place| mesh.id(*place));
        let ids = Vec::from_iter(core_ids.chain(pool.iter().map(|node| node.id)));
        ensure!(!ids.is_empty(), "the fault would hit no node");
        Ok(NodeSet {
            places,
            pool,
            other_places,
            other_pool,
            ids,
        })
    }

    /// Cuts all links between these nodes and the others. Pool nodes take no orders, so their links
    /// are cut at the core nodes.
    pub fn cut_off(&self, mesh: &Mesh) -> Result<()> {
        for place in &self.places {
            for other in &self.other_places {
                mesh.cut(*place, *other)?;
            }
        }
        for (places, pool) in [
            (&self.places, &self.other_pool),
            (&self.other_places, &self.pool),
        ] {
            for (place, node) in places
                .iter()
                .flat_map(|at| pool.iter().map(move |n| (at, n)))
            {
                mesh.order(*place, &format!("cut peer={}", node.id))?;
            }
        }
        Ok(())
    }
}

impl fmt::Display for NodeSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = Vec::from_iter(self.ids.iter().map(|id| format!("n{id}")));
        f.write_str(&names.join("+"))
    }
}

/// A fault that has begun.
///
/// The pool nodes among its victims are always frozen. A killed one would be started again at once,
/// so it is killed when the fault ends. A link between two pool nodes cannot be cut, and would relay
/// messages across a partition.
pub struct Outage<'a> {
    fault: Fault,
    nodes: &'a NodeSet,
    frozen_pool: Vec<PausedPoolNode>,
}

impl<'a> Outage<'a> {
    pub fn begin(fault: Fault, nodes: &'a NodeSet, mesh: &mut Mesh) -> Result<Outage<'a>> {
        block_in_place(|| {
            let frozen_pool = nodes.pool.iter().map(PoolNode::pause);
            let frozen_pool = frozen_pool.collect::<Result<_, _>>()?;
            let places = nodes.places.iter().copied();
            match fault {
                Fault::Kill => {
                    // No victim may go on while the end of another is awaited.
                    (places.clone()).for_each(|place| mesh.node(place).signal(libc::SIGKILL));
                    places.for_each(|place| mesh.node_mut(place).kill9());
                }
                Fault::Freeze => places.for_each(|place| mesh.pause(place)),
                Fault::CutOff => nodes.cut_off(mesh)?,
            }
            Ok(Outage {
                fault,
                nodes,
                frozen_pool,
            })
        })
    }

    /// Ends the fault, and waits until all core nodes are ready.
    pub fn end(self, mesh: &mut Mesh) -> Result<()> {
        self.undo(mesh)?;
        Ok(block_in_place(|| mesh.wait_ready(READY_WITHIN))?)
    }

    /// Ends the fault without waiting.
    pub fn undo(mut self, mesh: &mut Mesh) -> Result<()> {
        self.release_pool()?;
        let mut places = self.nodes.places.iter().copied();
        match self.fault {
            Fault::Kill => places.try_for_each(|place| mesh.spawn(place))?,
            Fault::Freeze => places.for_each(|place| mesh.resume(place)),
            Fault::CutOff => block_in_place(|| mesh.heal())?,
        }
        Ok(())
    }

    /// Kills the frozen pool nodes if the fault is a kill, and otherwise lets them go on.
    pub fn release_pool(&mut self) -> Result<()> {
        for node in self.frozen_pool.drain(..) {
            match self.fault {
                Fault::Kill => node.kill9()?,
                Fault::Freeze | Fault::CutOff => drop(node),
            }
        }
        Ok(())
    }
}
