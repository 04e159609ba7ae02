//! Orders for connectors. The leader of a CLUSTER sends what [`controller::runners`] decides, and
//! every node keeps the latest ones that it has got.

use super::Clusters;
use super::local_cluster::LocalCluster;
use bytes::Bytes;
use controller::runners::{Runners, SILENT_TICKS};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use mesh::{Message, Refusal};
use protocol::cluster::{self, CALL_BYTES_MAX};
use protocol::runners::{Order, Orders, OrdersAnswer, OrdersCall};
use protocol::{Epoch, Kind, Lane};
use repr::{ClusterId, Feature, GlobalId, NodeId};
use state::{NodeStatus, State};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Nodes without a replica only show the orders. They get changes at once, and a repetition after
/// this many ticks.
const REPEAT_TICKS: u64 = 16;

impl Clusters {
    /// The order by which this node is to run a connector now.
    pub fn order(&self, cluster: ClusterId, connector: GlobalId) -> Option<Order> {
        let site = self.known_site(cluster)?;
        let (node, order) = site.orders.read().of(connector)?;
        (node == self.shared.node && site.has_replica()).then_some(order)
    }

    /// The node that is to run a connector, as far as this one knows.
    pub fn ordered_node(&self, cluster: ClusterId, connector: GlobalId) -> Option<NodeId> {
        let (node, _) = self.known_site(cluster)?.orders.read().of(connector)?;
        Some(node)
    }

    /// Whether a replica of the CLUSTER is placed on any node.
    pub fn has_replicas(&self, cluster: ClusterId) -> bool {
        let site = self.known_site(cluster);
        site.is_some_and(|site| !replicas_of(&site).is_empty())
    }

    /// Changes whenever [`Clusters::order`] may give something else.
    pub fn watch_orders(&self) -> watch::Receiver<()> {
        self.shared.ordered.subscribe()
    }

    pub(super) async fn answer_orders(self: Arc<Self>, body: Bytes) -> Result<Bytes, Refusal> {
        let call = cluster::decode::<OrdersCall>(CALL_BYTES_MAX, &body);
        let call = call.map_err(|error| Refusal::Malformed(error.to_string()))?;
        let answer = match self.known_site(call.cluster) {
            Some(site) => site.obey(call.orders),
            // This node has not applied the creation of the CLUSTER yet.
            None => OrdersAnswer {
                has_replica: false,
                last_ts: 0,
                known: None,
            },
        };
        Ok(cluster::encode(&answer).into())
    }
}

impl LocalCluster {
    /// Whether process 0 of a replica runs here. Connectors run only beside that one.
    fn has_replica(&self) -> bool {
        let hosted = self.hosted_by_id();
        let wanted = self.wanted();
        let wanted = wanted.borrow();
        hosted
            .iter()
            .any(|(id, _)| wanted.replicas.get(id) == Some(&self.shared.node))
    }

    fn obey(&self, orders: Option<Orders>) -> OrdersAnswer {
        let known = orders.is_none().then(|| self.orders.read().clone());
        if let Some(orders) = orders {
            let mut latest = self.orders.write();
            if orders.is_later_than(&latest) {
                *latest = orders;
                self.shared.ordered.send_replace(());
            }
        }
        OrdersAnswer {
            has_replica: self.has_replica(),
            last_ts: self.tables_at(),
            known,
        }
    }

    async fn send_orders(
        &self,
        node: NodeId,
        orders: Option<Orders>,
        within: Duration,
    ) -> Option<OrdersAnswer> {
        if node == self.shared.node {
            return (!self.shared.is_stopping()).then(|| self.obey(orders));
        }
        let cluster = self.cluster;
        let call = cluster::encode(&OrdersCall { cluster, orders });
        let message = Message::new(Lane::Control, Kind::ORDERS, call);
        let answer = self.shared.transport.call(node, message, within).await;
        cluster::decode(CALL_BYTES_MAX, &answer.ok()?).ok()
    }
}

/// Gives orders as the leader of this epoch, until the future is dropped.
pub(super) async fn run(site: &LocalCluster, epoch: Epoch) {
    let storage = site.shared.env.storage();
    let (_, mut catalog) = storage.listen_for(|changes| changes.catalog_changed);
    // A node loses its connectors after about the time in which a leader would lose its office.
    let silence = || site.shared.env.group().leader_wait() / 2;
    let (clock, every) = (&site.shared.host.clock, || silence() / SILENT_TICKS as u32);
    let mut runners = Runners::new(epoch);
    let mut connectors = connectors_of(&storage.view(), site.cluster);
    let mut calls = FuturesUnordered::new();
    // The tick at which each node was last sent the current orders, and the nodes yet to answer.
    let (mut sent, mut awaited) = (BTreeMap::new(), BTreeSet::new());
    let (mut ticks, mut tick) = (0, clock.sleep(every()));
    loop {
        let is_idle =
            connectors.is_empty() && runners.orders().is_none_or(|o| o.runners.is_empty());
        let replicas = replicas_of(site);
        runners.place(replicas.iter().copied());
        if !is_idle && runners.decide(&connectors) {
            sent.clear();
        }
        for node in members_of(&storage.view(), site).filter(|_| !is_idle) {
            let has_replica = replicas.iter().any(|(host, _)| *host == node);
            let pause = if has_replica { 1 } else { REPEAT_TICKS };
            if sent.get(&node).is_none_or(|at| at + pause <= ticks) && awaited.insert(node) {
                sent.insert(node, ticks);
                let answer = site.send_orders(node, runners.orders().cloned(), silence());
                calls.push(async move { (node, answer.await) });
            }
        }
        tokio::select! {
            biased;
            Some((node, answer)) = calls.next() => {
                awaited.remove(&node);
                if let Some(answer) = answer {
                    runners.answered(node, answer, site.tables_at());
                }
            }
            () = &mut tick, if !is_idle => {
                (ticks, tick) = (ticks + 1, clock.sleep(every()));
                runners.tick();
            }
            () = catalog.wait() => {
                drop(catalog.drain());
                connectors = connectors_of(&storage.view(), site.cluster);
                if is_idle {
                    // Nobody was asked meanwhile, so old answers say nothing.
                    runners.place([]);
                    sent.clear();
                    tick = clock.sleep(every());
                }
            }
        }
    }
}

/// Nodes of the previous release do not know orders.
fn connectors_of(state: &State, cluster: ClusterId) -> BTreeSet<GlobalId> {
    let catalog = state.catalog();
    let all = catalog
        .items
        .sources()
        .filter(|_| catalog.level.has(Feature::SourcesOnClusters));
    let here = all.filter(|item| item.connector_cluster() == Some(cluster));
    here.map(|item| item.id).collect()
}

/// The node of each replica, and whether the replica is leaving.
fn replicas_of(site: &LocalCluster) -> Vec<(NodeId, bool)> {
    let wanted = site.wanted();
    let wanted = wanted.borrow();
    let replicas = wanted.replicas.iter();
    replicas
        .map(|(replica, node)| (*node, wanted.leaving.contains_key(replica)))
        .collect()
}

fn members_of(state: &State, site: &LocalCluster) -> impl Iterator<Item = NodeId> + use<> {
    let nodes = state.members().nodes().iter();
    let members = nodes.filter(|(_, node)| node.status != NodeStatus::Removed);
    let members: BTreeSet<NodeId> = members
        .map(|(id, _)| *id)
        .chain([site.shared.node])
        .collect();
    members.into_iter()
}
