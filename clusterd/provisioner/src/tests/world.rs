//! ENV's state, and what users and nodes do.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bootstrap::Token;
use catalog::ClusterDefinition;
use catalog::session::{Gateway, Session};
use catalog::size::{ClusterSize, ReplicaSize};
use controller::placement::{self, Liveness};
use host::Rng;
use host::sim::SimRng;
use orchestrator::{Slot, SlotTarget, TokenText, Volume};
use repr::{ClusterId, NodeId, ReplicaId};
use state::command::{self, CatalogOp};
use state::{Authority, Batch, Command, NodeOp, NodeStatus, Outcome, State, Txn};

use super::platform::{Platform, Request};
use crate::Health;

const TICK: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, Debug)]
pub enum Event {
    /// Creates the CLUSTER, or replaces its replicas.
    Size {
        replicas: usize,
        processes: u32,
    },
    DropCluster,
    Upgrade,
    LosePoolVolume,
    /// So many slots run, and the others that do get this target.
    Scale(usize, SlotTarget),
    LoseCoreVolume,
    DropCoreNode,
}

#[derive(Clone)]
pub struct World {
    pub state: State,
    pub platform: Platform,
    pub health: Health,
    pub term: u64,
    pub has_faults: bool,
    pub late: Vec<Request>,
    rng: Arc<SimRng>,
    /// The core nodes that an event has given a reason to go.
    expendable: BTreeSet<NodeId>,
}

impl World {
    pub fn new(seed: u64) -> World {
        let mut world = World {
            state: State::new(),
            platform: Platform::default(),
            health: Health::default(),
            term: 0,
            has_faults: false,
            late: vec![],
            rng: Arc::new(SimRng::new(seed)),
            expendable: BTreeSet::new(),
        };
        world.commit(&Command::Init {
            environment: 1,
            generation: 0,
            wall_us: 1,
            superusers: vec!["clusterd".to_owned()],
        });
        world.commit(&Command::Authority(Authority {
            certificate: vec![1],
            key_pem: String::new(),
        }));
        for name in (0..5).map(|n| format!("core-{n}")) {
            let slot = Slot {
                addresses: vec![name.clone()],
                target: SlotTarget::Stopped,
                token: None,
                volume: None,
            };
            world.platform.core.slots.insert(name, slot);
        }
        world.join("core-0", None);
        world.cause(Event::Scale(3, SlotTarget::Stopped));
        world
    }

    pub fn next_term(&mut self) -> u64 {
        self.health.dropping = None;
        self.term += 1;
        self.term
    }

    pub fn fault(&self) -> bool {
        self.has_faults && self.rng.next_u64().is_multiple_of(6)
    }

    pub fn commit(&mut self, command: &Command) -> bool {
        let applied = self.state.apply(self.state.applied() + 1, command);
        matches!(applied.outcomes[..], [Outcome::Committed { .. }])
    }

    pub fn cause(&mut self, event: Event) {
        let Platform {
            services,
            core,
            data,
        } = &mut self.platform;
        match event {
            Event::Size {
                replicas,
                processes,
            } => self.set_size(replicas, processes),
            Event::DropCluster => {
                let sized = self.state.catalog().sizes().map(|(id, _)| id);
                self.change_catalog(sized.map(CatalogOp::DropCluster).collect());
            }
            Event::Upgrade => services.values_mut().for_each(|of| of.is_outdated = true),
            Event::LosePoolVolume => {
                _ = services
                    .keys()
                    .next()
                    .map(|id| data.remove(&id.to_string()))
            }
            Event::Scale(count, target) => {
                for (n, (name, slot)) in core.slots.iter_mut().enumerate() {
                    if n < count {
                        slot.target = SlotTarget::Run;
                    } else if slot.target != SlotTarget::Stopped {
                        slot.target = target;
                        self.expendable.extend(data.get(name));
                    }
                }
            }
            Event::LoseCoreVolume => {
                core.slots.get_mut("core-1").unwrap().volume = None;
                self.expendable.extend(data.remove("core-1"));
            }
            Event::DropCoreNode => {
                if let Some(&node) = data.get("core-2") {
                    self.remove(node);
                }
            }
        }
        self.observe(Duration::ZERO);
    }

    pub fn tick(&mut self) {
        self.commit(&Command::Close {
            wall_us: self.state.last_ts() + TICK.as_micros() as u64,
        });
        if self.fault() && self.fault() {
            self.deliver_late_request();
        }
        if let Some(node) = self.health.dropping.take() {
            assert!(
                self.expendable.contains(&node),
                "{node} is dropped without a reason"
            );
            self.remove(node);
        }
        self.run_slots();
        for (name, token) in self.running() {
            if let Some(Ok(Token::Join { secret, .. })) = token
                .filter(|_| !self.platform.data.contains_key(&name))
                .map(|text| text.0.parse())
                && !self.fault()
            {
                self.join(&name, Some(secret.hash()));
            }
        }
        self.observe(TICK);
        let placed = self
            .state
            .members()
            .placements()
            .values()
            .flat_map(|of| of.replicas.keys());
        let liveness = Liveness {
            unreachable: self.health.silent.clone(),
            level: placed.copied().collect(),
            ..Liveness::default()
        };
        for command in placement::decide(&self.state, &liveness) {
            self.commit(&command);
        }
        for (cluster, placement) in self.state.members().placements() {
            let is_pooled = self.state.catalog().pool_size(*cluster).is_some();
            assert!(
                !placement
                    .voters
                    .iter()
                    .any(|node| self.state.members().is_pool_node(*node))
            );
            assert!(
                placement
                    .replicas
                    .values()
                    .all(|node| self.state.members().is_pool_node(*node) == is_pooled)
            );
        }
    }

    pub fn deliver_late_request(&mut self) -> bool {
        if self.late.is_empty() {
            return false;
        }
        let request = self
            .late
            .swap_remove(self.rng.next_u64() as usize % self.late.len());
        self.platform.handle(request, true, &self.state);
        true
    }

    /// The one manual step: the leader keeps the volume of a node that was removed before it was marked.
    pub fn delete_unmarked_volumes_of_removed_nodes(&mut self) {
        let Platform { core, data, .. } = &mut self.platform;
        for (name, slot) in &mut core.slots {
            let is_removed = data.get(name).is_some_and(|node| {
                self.state.members().nodes()[node].status == NodeStatus::Removed
            });
            if is_removed && slot.volume.take_if(|of| of.owner.is_none()).is_some() {
                data.remove(name);
            }
        }
    }

    /// Whether all that is wanted runs, and nothing else exists.
    pub fn is_settled(&self) -> bool {
        let (
            Platform {
                services,
                core,
                data,
            },
            state,
        ) = (&self.platform, &self.state);
        let clusters = || state.catalog().sizes().map(|(id, _)| id);
        let wanted = BTreeSet::from_iter(clusters().flat_map(|id| state.catalog().services_of(id)));
        let is_placed = |id| {
            state
                .catalog()
                .services_of(id)
                .all(|of| !state.members().replica_nodes(id, of.replica).is_empty())
        };
        let is_active = |name: &String| {
            data.get(name)
                .is_some_and(|node| state.members().nodes()[node].status == NodeStatus::Active)
        };
        let is_in_order = |(name, slot): (_, &Slot)| {
            slot.token.is_none()
                && match slot.target {
                    SlotTarget::Run => {
                        is_active(name) && slot.volume.as_ref().is_some_and(|of| of.owner.is_some())
                    }
                    SlotTarget::Decommission => false,
                    // A volume without a mark is nobody's that the leader knows.
                    SlotTarget::Stopped => slot.volume.as_ref().is_none_or(|of| of.owner.is_none()),
                }
        };
        services.keys().eq(&wanted)
            && state.members().services().keys().eq(&wanted)
            && services
                .iter()
                .all(|(id, of)| !of.is_outdated && is_active(&id.to_string()))
            && clusters().all(is_placed)
            && core.slots.iter().all(is_in_order)
            && self.health.silent.is_empty()
    }

    /// Slots get volumes, and decommissioned ones stop when the leader reports them empty.
    fn run_slots(&mut self) {
        let Platform { core, data, .. } = &mut self.platform;
        for (name, slot) in &mut core.slots {
            match slot.target {
                SlotTarget::Run => {
                    _ = slot.volume.get_or_insert_with(|| Volume {
                        uid: self.state.applied().to_string(),
                        owner: None,
                    })
                }
                SlotTarget::Decommission => {
                    self.expendable.extend(data.get(name));
                    if core
                        .published
                        .as_ref()
                        .is_some_and(|of| !of.members.contains(name))
                    {
                        slot.target = SlotTarget::Stopped;
                    }
                }
                SlotTarget::Stopped => {}
            }
        }
    }

    /// The name and the token of each process.
    fn running(&self) -> Vec<(String, Option<TokenText>)> {
        let services = self
            .platform
            .services
            .iter()
            .filter(|(_, of)| of.is_complete);
        let slots = self
            .platform
            .core
            .slots
            .iter()
            .filter(|(_, of)| of.target != SlotTarget::Stopped && of.volume.is_some());
        services
            .map(|(id, of)| (id.to_string(), of.token.clone()))
            .chain(slots.map(|(name, of)| (name.clone(), of.token.clone())))
            .collect()
    }

    fn observe(&mut self, passed: Duration) {
        let running = Vec::from_iter(
            self.running()
                .iter()
                .filter_map(|(name, _)| self.platform.data.get(name)),
        );
        let members = self
            .state
            .members()
            .core_nodes()
            .chain(self.state.members().pool_nodes());
        let (answering, silent): (BTreeSet<_>, _) = members
            .map(|node| node.id)
            .partition(|node| running.contains(&node));
        let silence = |node| {
            (
                node,
                self.health.silent.get(&node).copied().unwrap_or_default() + passed,
            )
        };
        self.health.silent = silent.into_iter().map(silence).collect();
        self.health.answering = answering;
    }

    fn join(&mut self, name: &str, token_hash: Option<[u8; 32]>) {
        let node = self.state.members().next_node_id();
        let admit = NodeOp::Admit {
            node,
            public_key: node.0.to_le_bytes().into(),
            mesh_addr: name.to_owned(),
            token_hash,
            wall_us: 0,
        };
        if self.commit(&Command::Node(admit)) {
            self.platform.data.insert(name.to_owned(), node);
            self.commit(&Command::Node(NodeOp::Started {
                node,
                incarnation: 1,
                mesh_addr: name.to_owned(),
                sql_addr: String::new(),
                http_addr: String::new(),
                version: String::new(),
            }));
        }
    }

    fn remove(&mut self, node: NodeId) {
        assert!(self.commit(&Command::Node(NodeOp::RemoveIfCopied { node })));
    }

    fn set_size(&mut self, replicas: usize, processes: u32) {
        let catalog = self.state.catalog();
        let known = catalog.sizes().next().map(|(id, _)| id);
        let cluster = known.unwrap_or(ClusterId(catalog.next_id));
        let put = if known.is_some() {
            CatalogOp::UpdateCluster
        } else {
            CatalogOp::CreateCluster
        };
        let size = ReplicaSize {
            name: "s".to_owned(),
            processes,
            workers: 1,
            cpu_millis: 1,
            memory_bytes: 1,
            disk_bytes: 1,
        };
        self.change_catalog(vec![
            put(ClusterDefinition {
                id: cluster,
                name: "c".to_owned(),
                incarnation: 1,
                workers: 1,
                memory_limit_bytes: None,
                replicas: (catalog.next_id + 1..)
                    .take(replicas)
                    .map(ReplicaId)
                    .collect(),
            }),
            CatalogOp::SetProcesses { cluster, processes },
            CatalogOp::SetSize {
                cluster,
                size: Some(ClusterSize {
                    size,
                    is_pooled: true,
                }),
            },
        ]);
    }

    fn change_catalog(&mut self, catalog_ops: Vec<CatalogOp>) {
        let gateway = Gateway {
            node: NodeId(1),
            incarnation: 1,
        };
        let token = command::Token {
            session: Session { gateway, number: 1 },
            seq: self.state.applied(),
            base: self.state.applied(),
        };
        let txns = vec![Txn {
            token,
            schema: vec![],
            catalog_ops,
            checks: vec![],
            writes: vec![],
            staged: 0,
        }];
        assert!(self.commit(&Command::Batch(Batch { wall_us: 0, txns })));
    }
}
