//! State of the CLUSTERs according to their leaders, for EXPLAIN and system relations.

use super::local_cluster::LocalCluster;
use super::process_reports::combine_builds;
use super::{Clusters, Shared};
use crate::named;
use catalog::Catalog;
use controller::ExportFrontier;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use host::BoxFuture;
use mesh::Message;
use protocol::cluster::{
    self, BuildProgress, Builds, CALL_BYTES_MAX, ClusterInfo, ClusterInfoCall, ClustersLed,
    LedCluster, LedClusters,
};
use protocol::monitoring::ViewStorageReport;
use protocol::{Kind, Lane};
use raft::{GroupStatus, Progress};
use repr::{ClusterId, GlobalId, NodeId, Timestamp};
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long a query of a system relation waits for other nodes.
const TELL_WITHIN: Duration = Duration::from_millis(500);

impl Clusters {
    /// The state reported by a CLUSTER's leader, if it can be reached.
    pub fn info(&self, cluster: ClusterId) -> BoxFuture<'_, Option<ClusterInfo>> {
        Box::pin(async move {
            let site = self.known_site(cluster)?;
            site.refresh_info().await
        })
    }

    /// Requests reports from the leaders of all CLUSTERs, for [`Clusters::frontiers`],
    /// [`Clusters::leader_reports`] and [`Clusters::reported_replicas`].
    pub fn refresh_leader_reports(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let me = self.shared.node;
            let leaders = self
                .current_reports()
                .await
                .into_iter()
                .map(|info| info.leader);
            let others: BTreeSet<NodeId> = leaders.filter(|leader| *leader != me).collect();
            let progress = self.progress(others.into_iter().collect()).await;
            *self.progress.lock() = progress;
        })
    }

    /// The reports of those leaders that answer now.
    pub(super) async fn current_reports(&self) -> Vec<ClusterInfo> {
        let sites = self.all_sites();
        let asked = sites.into_iter().map(|site| -> BoxFuture<'static, _> {
            Box::pin(async move { site.refresh_info().await })
        });
        futures::future::join_all(asked)
            .await
            .into_iter()
            .flatten()
            .collect()
    }

    /// Requests the progress of dataflows from all nodes with replicas, for
    /// [`Clusters::reported_builds`].
    pub fn refresh_build_reports(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let me = self.shared.node;
            let mut nodes: BTreeSet<NodeId> = BTreeSet::new();
            for site in self.all_sites() {
                nodes.extend(site.wanted().borrow().hosts());
            }
            nodes.remove(&me);
            // Nodes of release 0.1 do not support this request.
            let request = |node| self.shared.request::<Builds>(node, Kind::BUILDS, vec![]);
            let answers = futures::future::join_all(nodes.into_iter().map(request)).await;
            let mut all = self.builds_here().builds;
            all.extend(answers.into_iter().flatten().flat_map(|said| said.builds));
            let state = self.shared.env.storage().view();
            *self.builds.lock() = combine_builds(all, state.members().process_nodes());
        })
    }

    /// The progress of dataflows on each replica, according to the nodes' latest reports.
    pub fn reported_builds(&self) -> Vec<BuildProgress> {
        self.builds.lock().clone()
    }

    /// The progress of views and indexes on this node's replicas.
    pub(super) fn builds_here(&self) -> Builds {
        let mut builds = vec![];
        for site in self.all_sites() {
            builds.extend(site.checkpoint_copies());
            for process in site.processes() {
                let replica = process.topology.replica;
                let uses = process.handle.dataflows();
                builds.extend(
                    uses.iter()
                        .filter(|of| !of.is_temporary)
                        .map(|of| BuildProgress {
                            cluster: site.cluster,
                            replica,
                            dataflow: of.id,
                            hydrated: of.is_complete,
                            read_percent: of.read_percent,
                            bytes: of.bytes,
                        }),
                );
            }
        }
        Builds { builds }
    }

    /// The state of views and indexes on this node's replicas.
    pub fn view_storage_here(&self) -> Vec<ViewStorageReport> {
        self.running_processes()
            .iter()
            .flat_map(|process| process.view_storage())
            .collect()
    }

    /// The progress of replicas according to the leaders' latest reports.
    pub fn reported_replicas(&self) -> Vec<LedCluster> {
        self.progress.lock().values().cloned().collect()
    }

    /// The exports of all CLUSTERs with their frontiers, according to the leaders' latest reports.
    pub fn frontiers(&self) -> Vec<(ClusterId, GlobalId, ExportFrontier)> {
        let mut all = vec![];
        for site in self.all_sites() {
            let said = site.said.lock();
            let exports = said.iter().flat_map(|info| &info.exports);
            all.extend(exports.map(|(id, since, upper)| {
                let (since, upper) = (*since, *upper);
                (site.cluster, *id, ExportFrontier { since, upper })
            }));
        }
        all
    }
}

/// This node's membership in a CLUSTER's group.
pub struct GroupInfo {
    pub cluster: ClusterId,
    pub incarnation: u64,
    pub status: GroupStatus,
    pub progress: Progress,
}

impl Clusters {
    /// The latest reports of the CLUSTERs' leaders.
    pub fn leader_reports(&self) -> Vec<(ClusterId, ClusterInfo)> {
        let sites = self.all_sites();
        let said = sites.iter().filter_map(|site| {
            let info = site.said.lock().clone()?;
            Some((site.cluster, info))
        });
        said.collect()
    }

    /// The CLUSTERs that this node leads, with the incarnations of their groups.
    pub fn led(&self) -> BTreeSet<(ClusterId, u64)> {
        let sites = self.all_sites();
        let led = sites.iter().filter_map(|site| {
            let lead = site.leading()?;
            // A leader without a quorum does not count: either it has a successor, or the group has
            // lost its majority.
            let followed = site.group()?.has_quorum();
            followed.then_some((site.cluster, lead.epoch.incarnation))
        });
        led.collect()
    }

    /// Asks other nodes which CLUSTERs they lead, and returns those that answered.
    pub fn led_by(
        &self,
        nodes: Vec<NodeId>,
    ) -> BoxFuture<'_, BTreeMap<NodeId, BTreeSet<(ClusterId, u64)>>> {
        Box::pin(async move {
            let asks = nodes.into_iter().map(|node| async move {
                let answer = self.shared.request(node, Kind::CLUSTERS_LED, vec![]).await;
                let ClustersLed { led } = answer?;
                Some((node, led.into_iter().collect()))
            });
            let answers = futures::future::join_all(asks).await;
            answers.into_iter().flatten().collect()
        })
    }

    /// The progress of replicas of the CLUSTERs that this node leads.
    pub(super) fn led_here(&self) -> LedClusters {
        let sites = self.all_sites();
        let led = sites.iter().filter_map(|site| {
            let lead = site.leading()?;
            let group = site.group()?;
            // Without a quorum, the information may be outdated.
            let followed = group.has_quorum();
            let members = group.status().borrow().members.clone();
            followed.then(|| lead.progress(members.into_keys().map(NodeId).collect()))
        });
        LedClusters {
            clusters: led.collect(),
        }
    }

    /// Asks this node and others about the CLUSTERs that they lead. If two claim to lead the same
    /// one, the leader of the later term counts.
    pub fn progress(&self, others: Vec<NodeId>) -> BoxFuture<'_, BTreeMap<ClusterId, LedCluster>> {
        Box::pin(async move {
            let request = |node| {
                self.shared
                    .request::<LedClusters>(node, Kind::LED_CLUSTERS, vec![])
            };
            let mut answers = futures::future::join_all(others.into_iter().map(request)).await;
            answers.push(Some(self.led_here()));
            let mut all: BTreeMap<ClusterId, LedCluster> = BTreeMap::new();
            for led in answers.into_iter().flatten().flat_map(|led| led.clusters) {
                let known = all.get(&led.cluster);
                if known.is_none_or(|known| known.epoch < led.epoch) {
                    all.insert(led.cluster, led);
                }
            }
            all
        })
    }

    /// The groups in which this node is a member.
    pub fn groups(&self) -> Vec<GroupInfo> {
        let sites = self.all_sites();
        let groups = sites.iter().filter_map(|site| {
            let group = site.group()?;
            let status = group.status().borrow().clone();
            Some(GroupInfo {
                cluster: site.cluster,
                incarnation: group.incarnation().number,
                status,
                progress: group.progress(),
            })
        });
        groups.collect()
    }
}

impl LocalCluster {
    /// The leader's report. If there is none, the previous one is kept.
    async fn refresh_info(&self) -> Option<ClusterInfo> {
        let info = self.request_info().await;
        if info.is_some() {
            self.said.lock().clone_from(&info);
        }
        info
    }

    /// Requests a report from the leader; if it is unknown, from all voters.
    async fn request_info(&self) -> Option<ClusterInfo> {
        if let Some(lead) = self.leading() {
            return Some(lead.info());
        }
        let known = self.known_leader().filter(|node| *node != self.shared.node);
        if let Some(leader) = known
            && let Some(info) = self.request_info_from(leader).await
        {
            return Some(info);
        }
        let voters = {
            let wanted = self.wanted();
            let wanted = wanted.borrow();
            wanted.group.as_ref().map(|group| group.voters.clone())?
        };
        let me = self.shared.node;
        let others = voters
            .into_iter()
            .filter(|node| *node != me && Some(*node) != known);
        let mut asked: FuturesUnordered<_> =
            others.map(|node| self.request_info_from(node)).collect();
        while let Some(answer) = asked.next().await {
            if let Some(info) = answer {
                self.set_hint(Some(info.leader));
                return Some(info);
            }
        }
        None
    }

    /// `None`: the node does not answer, or does not lead.
    async fn request_info_from(&self, node: NodeId) -> Option<ClusterInfo> {
        let cluster = self.cluster;
        let body = cluster::encode(&ClusterInfoCall { cluster });
        let answer = self.shared.request(node, Kind::CLUSTER_INFO, body).await;
        answer?
    }
}

impl Shared {
    /// Requests information from another node. `None`: it does not answer in time, or this node
    /// cannot decode the answer.
    pub(super) async fn request<T: DeserializeOwned>(
        &self,
        node: NodeId,
        kind: Kind,
        body: Vec<u8>,
    ) -> Option<T> {
        let message = Message::new(Lane::Control, kind, body);
        let answer = self.env.request_report(node, message, TELL_WITHIN).await;
        cluster::decode(CALL_BYTES_MAX, &answer?).ok()
    }
}

/// (since, upper) of an export.
pub fn frontiers_of(
    info: &ClusterInfo,
    export: GlobalId,
) -> (Option<Timestamp>, Option<Timestamp>) {
    let found = info.exports.iter().find(|(id, _, _)| *id == export);
    found.map_or((None, None), |(_, since, upper)| (Some(*since), *upper))
}

/// Describes which leader and replicas answer for a CLUSTER, for EXPLAIN TIMESTAMP.
pub fn describe(catalog: &Catalog, cluster: ClusterId, info: Option<&ClusterInfo>) -> String {
    let cluster = named::cluster(catalog, cluster);
    let Some(info) = info else {
        return format!("cluster {cluster}, whose leader cannot be reached from here");
    };
    let replicas: Vec<_> = info
        .replicas
        .iter()
        .map(|replica| {
            let state = if replica.ready { "" } else { ", not ready" };
            let name = named::replica(catalog, replica.replica);
            format!("{name} on node {}{state}", replica.node.0)
        })
        .collect();
    format!(
        "cluster {cluster}, leader node {}, incarnation {}, term {}, replicas {}",
        info.leader.0,
        info.epoch.incarnation,
        info.epoch.term,
        replicas.join("; ")
    )
}
