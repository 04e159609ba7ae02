//! Fetches the figures of operators from replicas, for EXPLAIN ANALYZE and a system relation.
//!
//! Replicas send them only on request. A gateway asks their nodes directly. Only the dataflow of a
//! query is measured by the CLUSTER's leader, which keeps it until it has the figures. Below
//! feature level 2 a node asks only its own replicas.

use super::error::LeaderResult;
use super::leader_search::{Leader, LeaderSearch};
use super::leadership::Lead;
use super::local_cluster::LocalCluster;
use super::remote_read::{call_until_silent, query_call, read_answer, send_read};
use super::{Clusters, PLACED_WITHIN, Rows, TransientQuery};
use crate::replica::Topology;
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use host::BoxFuture;
use mesh::Message;
use protocol::cluster::{self, CALL_BYTES_MAX};
use protocol::operators::{
    AnalyzeAnswer, AnalyzeCall, DataflowReport, MEASURED_DATAFLOWS_MAX, MeasureCall,
};
use protocol::{Kind, Lane};
use repr::error::Result;
use repr::{ClusterId, Feature, GlobalId, NodeId, ReplicaId};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// How long a replica may take to answer, and to start a dataflow that was just created.
const MEASURE_WITHIN: Duration = Duration::from_secs(2);
/// Pause before replicas are asked again that do not have a dataflow.
const RETRY_EVERY: Duration = Duration::from_millis(20);

/// The figures of a dataflow on one replica.
pub type ReplicaReport = (ReplicaId, DataflowReport);

impl Clusters {
    /// The figures of a dataflow on one of its replicas, if any runs this plan and answers. It does
    /// not wait until the dataflow is built or has caught up.
    pub fn measure(
        &self,
        cluster: ClusterId,
        dataflow: GlobalId,
        plan_hash: u64,
    ) -> BoxFuture<'_, Result<Option<ReplicaReport>>> {
        Box::pin(async move {
            let site = self.site(cluster).await?;
            let clock = &self.shared.host.clock;
            let until = clock.now() + MEASURE_WITHIN;
            loop {
                let report = site.best_report(dataflow, Some(plan_hash)).await;
                if report.is_some() || clock.now() >= until {
                    return Ok(report);
                }
                clock.sleep(RETRY_EVERY).await;
            }
        })
    }

    /// Like [`Clusters::query`], with the figures of the temporary dataflow.
    pub fn analyze(
        &self,
        cluster: ClusterId,
        query: TransientQuery,
    ) -> BoxFuture<'_, Result<(Rows, Option<ReplicaReport>)>> {
        Box::pin(async move {
            let site = self.site(cluster).await?;
            let (site, query) = (&*site, &query);
            let send = |leader| async move {
                match leader {
                    Leader::Here(lead) => site.analyze_here(&lead, query).await,
                    Leader::At(node) => site.analyze_at(node, query).await,
                }
            };
            let answer = LeaderSearch::new(site, PLACED_WITHIN).send(send);
            site.unless_cut_off(answer).await
        })
    }

    /// Requests the figures of all views and indexes from all replicas, for
    /// [`Clusters::reported_operators`].
    pub fn refresh_operator_reports(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let catalog = Arc::clone(self.shared.env.storage().view().catalog());
            let mut asked = vec![];
            for site in self.all_sites() {
                let plans = catalog.dataflows();
                let own = plans.filter(|(_, plan)| plan.cluster == site.cluster);
                let dataflows: Arc<[GlobalId]> = own.map(|(id, _)| id).collect();
                for (replica, _) in site.replicas() {
                    let (site, dataflows) = (Arc::clone(&site), Arc::clone(&dataflows));
                    asked.push(async move { site.reports(replica, &dataflows).await });
                }
            }
            let reports = join_all(asked).await.into_iter().flatten().collect();
            *self.operators.lock() = Arc::new(reports);
        })
    }

    /// The figures of operators according to the replicas' latest reports.
    pub fn reported_operators(&self) -> Arc<Vec<ReplicaReport>> {
        Arc::clone(&self.operators.lock())
    }
}

impl LocalCluster {
    /// Runs and measures a query as the leader.
    pub(super) async fn analyze_here(
        &self,
        lead: &Lead,
        query: &TransientQuery,
    ) -> LeaderResult<(Rows, Option<ReplicaReport>)> {
        let (rows, transient) = lead.query_and_keep(query).await?;
        let report = self.best_report(transient.id, None).await;
        Ok((rows, report.filter(|(_, report)| report.hydrated)))
    }

    async fn analyze_at(
        &self,
        node: NodeId,
        query: &TransientQuery,
    ) -> LeaderResult<(Rows, Option<ReplicaReport>)> {
        let (answer, report) = if self.may_ask_others() {
            let call = AnalyzeCall {
                cluster: self.cluster,
                dataflow: Arc::clone(&query.dataflow),
                ts: query.ts,
                arity: query.arity as u64,
                bytes_max: query.bytes_max,
                catalog_version: query.catalog_version,
            };
            let message = Message::new(Lane::Peek, Kind::ANALYZE, cluster::encode(&call));
            match call_until_silent(&self.shared, node, message).await {
                Ok(AnalyzeAnswer { answer, report }) => {
                    (read_answer(&self.shared, node, answer).await, report)
                }
                Err(failed) => (failed, None),
            }
        } else {
            let call = query_call(self.cluster, query);
            (send_read(&self.shared, node, &call).await, None)
        };
        Ok((answer.into_leader_result()?, report))
    }

    /// The report of a replica that has built the dataflow, preferably of one on this node; else
    /// that of any replica.
    async fn best_report(&self, id: GlobalId, plan_hash: Option<u64>) -> Option<ReplicaReport> {
        let (here, others): (Vec<_>, Vec<_>) = self
            .replicas()
            .into_iter()
            .partition(|(_, node)| *node == self.shared.node);
        let (ids, mut best) = ([id], None);
        for replicas in [here, others] {
            let mut asked = FuturesUnordered::new();
            for (replica, _) in replicas {
                asked.push(self.reports(replica, &ids));
            }
            while let Some(reports) = asked.next().await {
                for (replica, report) in reports {
                    if plan_hash.is_some_and(|hash| hash != report.plan_hash) {
                        continue;
                    }
                    if report.hydrated {
                        return Some((replica, report));
                    }
                    best.get_or_insert((replica, report));
                }
            }
        }
        best
    }

    fn replicas(&self) -> Vec<(ReplicaId, NodeId)> {
        let replicas = self.wanted().borrow().replicas.clone();
        replicas.into_iter().collect()
    }

    /// Collects a replica's reports on these dataflows, until it fails to answer.
    async fn reports(&self, replica: ReplicaId, dataflows: &[GlobalId]) -> Vec<ReplicaReport> {
        let Some(Topology { nodes, .. }) = self.topology(replica) else {
            return vec![];
        };
        let mut all = vec![];
        for dataflows in dataflows.chunks(MEASURED_DATAFLOWS_MAX) {
            let answers = join_all(
                nodes
                    .iter()
                    .map(|node| self.measure_at(*node, replica, dataflows)),
            )
            .await;
            let Some(reports) = combine(answers) else {
                break;
            };
            all.extend(reports.into_iter().map(|report| (replica, report)));
        }
        all
    }

    /// `None`: the replica is not on this node, or does not answer in time.
    pub(super) async fn measure_here(
        &self,
        replica: ReplicaId,
        dataflows: &[GlobalId],
    ) -> Option<Vec<DataflowReport>> {
        let (sender, receiver) = oneshot::channel();
        let reply = Box::new(move |reports| drop(sender.send(reports)));
        self.process(replica)?.handle.measure(dataflows, reply);
        tokio::select! {
            biased;
            reports = receiver => reports.ok(),
            () = self.shared.host.clock.sleep(MEASURE_WITHIN) => None,
        }
    }

    async fn measure_at(
        &self,
        node: NodeId,
        replica: ReplicaId,
        dataflows: &[GlobalId],
    ) -> Option<Vec<DataflowReport>> {
        if node == self.shared.node {
            return self.measure_here(replica, dataflows).await;
        }
        if !self.may_ask_others() {
            return None;
        }
        let call = MeasureCall {
            cluster: self.cluster,
            replica,
            dataflows: dataflows.to_vec(),
        };
        let message = Message::new(Lane::Peek, Kind::MEASURE, cluster::encode(&call));
        let answer = self
            .shared
            .env
            .request_report(node, message, MEASURE_WITHIN);
        cluster::decode(CALL_BYTES_MAX, &answer.await?).ok()
    }

    fn may_ask_others(&self) -> bool {
        self.shared.env.has_feature(Feature::RemoteMonitoring)
    }
}

/// Joins the reports of a replica's processes, for the dataflows that all of them run.
fn combine(by_process: Vec<Option<Vec<DataflowReport>>>) -> Option<Vec<DataflowReport>> {
    let mut by_process = by_process.into_iter();
    let mut all = by_process.next()??;
    for reports in by_process {
        let mut reports = reports?;
        all.retain_mut(|report| {
            let same = reports
                .iter_mut()
                .find(|of| (of.dataflow, of.plan_hash) == (report.dataflow, report.plan_hash));
            let Some(same) = same else { return false };
            report.hydrated &= same.hydrated;
            report.workers.append(&mut same.workers);
            true
        });
    }
    Some(all)
}
