//! Peeks at the leader: from acquiring the hold to the answer or the cancellation.

use super::{Lead, NOT_RUNNING};
use crate::lead::driver::LeadEvent;
use crate::lead::error::{LeaderError, LeaderResult};
use crate::lead::link::Target;
use crate::lead::local_replica::{
    peek_for_replica, peek_with_hold, snapshot_request, take_snapshot,
};
use crate::lead::remote_read::{read_of, send_read, with_query};
use crate::lead::shares::peek_processes;
use crate::lead::{PLACED_WITHIN, PeekRequest, Rows};
use compute::{ReplicaHandle, Snapshot, SnapshotError};
use controller::{HoldError, Next, PeekAttempt, ReadHold, Route};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use host::{BoxFuture, Instant};
use protocol::cluster::PeekCall;
use protocol::{PeekId, PeekResponse, Refusal};
use repr::error::ErrorKind;
use repr::{GlobalId, SqlError, SqlState, Timestamp};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// How long a peek is retried when replicas do not have a dataflow that the controller has created:
/// the error message is still on its way, or the replica is reconnecting.
const RETRY_FOR: Duration = Duration::from_secs(1);
const RETRY_EVERY: Duration = Duration::from_millis(10);
/// How long the first replica may take before the others are asked as well.
const HEDGE: Duration = Duration::from_millis(10);
/// Longest interval between checks for additional replicas.
const LOOK_MAX: Duration = Duration::from_secs(1);

impl Lead {
    /// Reads a maintained arrangement.
    pub async fn peek(&self, request: &PeekRequest) -> LeaderResult<Rows> {
        self.wait_for(request.catalog_version).await?;
        self.peek_with_retries(request).await
    }

    /// Takes a snapshot of a maintained arrangement. `None`: no replica on this node can give one, but
    /// another may answer a peek.
    pub async fn snapshot(&self, request: &PeekRequest) -> LeaderResult<Option<Snapshot>> {
        self.wait_for(request.catalog_version).await?;
        let mut since = None;
        loop {
            let Some((route, handle)) = self.local_replica() else {
                return Ok(None);
            };
            let mut pending = self.begin_peek(request)?;
            let peek = snapshot_request(pending.id, route.epoch, route.after, request);
            let timer = self.shared.peek_seconds.start_timer();
            pending.unanswered = 1;
            let answer = take_snapshot(&handle, &peek).await;
            pending.unanswered = 0;
            drop(pending);
            timer.observe_duration();
            let refusal = match answer {
                Ok(snapshot) => return Ok(Some(snapshot)),
                Err(SnapshotError::Error(error)) => return Err(error.into()),
                Err(SnapshotError::Refused(_)) if self.routes.only().is_none() => return Ok(None),
                Err(SnapshotError::Refused(refusal)) => refusal,
            };
            self.check_retry(refusal, request, &mut since)?;
            self.shared.host.clock.sleep(RETRY_EVERY).await;
        }
    }

    /// A replica of one process on this node that can be asked.
    fn local_replica(&self) -> Option<(Route, ReplicaHandle)> {
        let routes = self.routes.all();
        let targets = self.targets.read();
        routes
            .into_iter()
            .find_map(|route| match targets.get(&route.replica)? {
                Target::Local(handle) => Some((route, handle.clone())),
                Target::Remote(_) | Target::Processes(..) => None,
            })
    }

    /// Retries until there is an answer or a permanent error.
    pub(super) fn peek_with_retries<'a>(
        &'a self,
        request: &'a PeekRequest,
    ) -> BoxFuture<'a, LeaderResult<Rows>> {
        Box::pin(async move {
            let mut since = None;
            loop {
                let timer = self.shared.peek_seconds.start_timer();
                let answer = self.peek_replicas(request).await?;
                timer.observe_duration();
                let refusal = match answer {
                    PeekResponse::Rows(rows) => return Ok(rows.rows),
                    PeekResponse::Error(error) => return Err(error.into()),
                    PeekResponse::Refused(refusal) => refusal,
                };
                self.check_retry(refusal, request, &mut since)?;
                self.shared.host.clock.sleep(RETRY_EVERY).await;
            }
        })
    }

    /// Returns an error if a retry is useless after all replicas have refused.
    fn check_retry(
        &self,
        refusal: Refusal,
        request: &PeekRequest,
        since: &mut Option<Instant>,
    ) -> LeaderResult<()> {
        if self.is_over() {
            return Err(LeaderError::NotLeader(None));
        }
        self.check_has_replicas(request.catalog_version)?;
        let error = match refusal {
            Refusal::HoldLost => {
                let ts = request.ts;
                return Err(
                    SqlError::compacted(format!("timestamp {ts} has been compacted away")).into(),
                );
            }
            Refusal::Busy => {
                let busy = SqlError::new(
                    SqlState::CONFIGURATION_LIMIT_EXCEEDED,
                    "too many reads wait for this cluster",
                );
                return Err(busy.into());
            }
            Refusal::UnknownId => self.not_running(request.export),
            Refusal::StaleEpoch | Refusal::NotLeader | Refusal::Stopping | Refusal::Cancelled => {
                SqlError::new(
                    NOT_RUNNING,
                    "the cluster's replicas do not answer at the moment",
                )
                .with_hint("Try again.")
            }
        };
        let now = self.shared.host.clock.now();
        let known = self.failures.lock().contains_key(&request.export);
        // A replica that has lost a process stays connected for a while, so the read has not waited for a
        // ready one. A core node that does not answer is reported soon.
        let may_lack_process = refusal != Refusal::UnknownId && self.expects_restarts();
        let patience = if may_lack_process {
            PLACED_WITHIN
        } else {
            RETRY_FOR
        };
        if known || now.since(*since.get_or_insert(now)) >= patience {
            return Err(error.into());
        }
        Ok(())
    }

    /// Whether a replica has several processes, or one that an orchestrator starts again.
    fn expects_restarts(&self) -> bool {
        let state = self.shared.env.storage().view();
        self.placed
            .lock()
            .keys()
            .map(|replica| state.members().replica_nodes(self.cluster, *replica))
            .any(|nodes| {
                nodes.len() > 1 || nodes.iter().any(|node| state.members().is_pool_node(*node))
            })
    }

    /// Sends the peek to one replica, and to the others if it is slow or refuses. The first rows or
    /// definite error are the answer; a refusal counts only if all replicas refuse.
    async fn peek_replicas(&self, request: &PeekRequest) -> LeaderResult<PeekResponse> {
        let mut pending = self.begin_peek(request)?;
        if let Some((route, handle)) = self.only_local_replica() {
            let peek = peek_for_replica(pending.id, route.epoch, route.after, request);
            pending.unanswered = 1;
            let answer = peek_with_hold(&self.shared, &handle, peek, request).await;
            pending.unanswered = 0;
            return Ok(answer);
        }
        Box::pin(self.peek_several_replicas(&mut pending, request)).await
    }

    fn begin_peek(&self, request: &PeekRequest) -> LeaderResult<Pending<'_>> {
        Ok(Pending {
            hold: Some(self.hold(request.export, request.ts)?),
            id: self.shared.peek_id(),
            lead: self,
            unanswered: 0,
        })
    }

    /// The only replica, if it is local and no other one could become faster.
    fn only_local_replica(&self) -> Option<(Route, ReplicaHandle)> {
        if !self.built.load(Ordering::Acquire) {
            return None;
        }
        let route = self.routes.only()?;
        match self.targets.read().get(&route.replica)? {
            Target::Local(handle) => Some((route, handle.clone())),
            Target::Remote(_) | Target::Processes(..) => None,
        }
    }

    async fn peek_several_replicas(
        &self,
        pending: &mut Pending<'_>,
        request: &PeekRequest,
    ) -> LeaderResult<PeekResponse> {
        let mut asking = PeekAttempt::new(self.by_nearness(pending.id));
        let mut asked = FuturesUnordered::new();
        let clock = &self.shared.host.clock;
        let mut pause = HEDGE;
        let mut hedge = clock.sleep(pause);
        let mut next = asking.begin();
        loop {
            pending.unanswered = asking.unanswered();
            match next {
                Next::Answer(answer) => return Ok(answer),
                Next::Ask(routes) => {
                    asked.extend(routes.into_iter().map(|route| {
                        let answer = self.peek_replica(pending.id, request, route);
                        async move { (route.replica, answer.await) }
                    }));
                }
                Next::Wait => {}
            }
            next = tokio::select! {
                biased;
                Some((replica, answer)) = asked.next() => asking.answered(replica, answer),
                () = &mut hedge => {
                    pause = (2 * pause).min(LOOK_MAX);
                    hedge = clock.sleep(pause);
                    asking.slow(self.by_nearness(pending.id))
                }
            };
        }
    }

    /// The replicas that can be asked, best first: those that have built everything, and among them
    /// local ones, then those in this node's zone; the rest in an order that distributes the reads.
    fn by_nearness(&self, id: PeekId) -> Vec<Route> {
        let mut routes = self.routes.all();
        if !routes.is_empty() {
            let start = (id.0 % routes.len() as u128) as usize;
            routes.rotate_left(start);
        }
        let targets = self.targets.read();
        let state = self.shared.env.storage().view();
        let (_, hydration) = &*self.hydration.lock();
        routes.sort_by_key(|route| {
            let lags = hydration.get(&route.replica);
            let lags = lags.is_none_or(|of| !of.is_complete());
            let is_here = matches!(
                targets.get(&route.replica),
                Some(Target::Local(_) | Target::Processes(_, Some(_)))
            );
            let hosts = state.members().replica_nodes(self.cluster, route.replica);
            (lags, !is_here, !self.shared.env.are_nearby(hosts))
        });
        routes
    }

    /// Sends the peek to one replica, which is on this node or another.
    fn peek_replica<'a>(
        &self,
        id: PeekId,
        request: &'a PeekRequest,
        route: Route,
    ) -> BoxFuture<'a, PeekResponse> {
        let Route {
            replica,
            epoch,
            after,
        } = route;
        match self.targets.read().get(&replica) {
            Some(Target::Local(handle)) => {
                let peek = peek_for_replica(id, epoch, after, request);
                let (shared, handle) = (Arc::clone(&self.shared), handle.clone());
                Box::pin(async move { peek_with_hold(&shared, &handle, peek, request).await })
            }
            Some(Target::Remote(node)) => {
                let call = PeekCall::Replica {
                    cluster: self.cluster,
                    replica,
                    id,
                    epoch,
                    after,
                    read: read_of(request),
                };
                let call = with_query(call, request);
                let (shared, node) = (Arc::clone(&self.shared), *node);
                Box::pin(async move {
                    let answer = send_read(&shared, node, &call).await;
                    answer.into_replica_response()
                })
            }
            Some(Target::Processes(topology, local)) => {
                let peek = peek_for_replica(id, epoch, after, request);
                let (shared, topology, local) = (
                    Arc::clone(&self.shared),
                    Arc::clone(topology),
                    local.clone(),
                );
                Box::pin(async move {
                    peek_processes(&shared, &topology, local.as_ref(), peek, request).await
                })
            }
            // The replica has been disconnected meanwhile.
            None => Box::pin(std::future::ready(PeekResponse::Refused(Refusal::Stopping))),
        }
    }

    /// Keeps the history at the timestamp of a peek.
    fn hold(&self, export: GlobalId, ts: Timestamp) -> LeaderResult<ReadHold> {
        self.holds.acquire(export, ts).map_err(|error| match error {
            HoldError::Unknown { .. } if self.is_over() => LeaderError::NotLeader(None),
            HoldError::Unknown { .. } => self.not_running(export).into(),
            HoldError::Lost { since, ts, .. } => SqlError::compacted(format!(
                "timestamp {ts} is not valid: history has been compacted up to {since}"
            ))
            .with_hint(
                "Read AS OF a later time, or AS OF AT LEAST this one. RETAIN HISTORY keeps more.",
            )
            .into(),
        })
    }

    fn not_running(&self, export: GlobalId) -> SqlError {
        let failure = self.failures.lock().get(&export).cloned();
        // These errors say which limit was reached or which file is lost, and trying again does not
        // help.
        if let Some(reason) = &failure
            && (reason.kind() == ErrorKind::OutOfMemory
                || matches!(
                    reason.sqlstate,
                    SqlState::DATA_CORRUPTED | SqlState::UNDEFINED_FILE | SqlState::DISK_FULL
                ))
        {
            return reason.clone();
        }
        let error = SqlError::new(
            NOT_RUNNING,
            format!("{export} is not running on its cluster"),
        )
        .with_hint(
            "It is restarted periodically, and whenever something is dropped on its cluster.",
        );
        match failure {
            Some(reason) => error.with_detail(&reason.message),
            None => error,
        }
    }
}

/// A peek that has been sent to replicas. If it is dropped before all of them have answered
/// (because the statement was cancelled or timed out, its connection was lost, or another replica
/// was faster), the replicas are told to cancel it, and the hold is released after that.
struct Pending<'a> {
    id: PeekId,
    hold: Option<ReadHold>,
    lead: &'a Lead,
    /// Number of replicas that have not answered.
    unanswered: usize,
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        if self.unanswered > 0
            && let Some(hold) = self.hold.take()
        {
            let id = self.id;
            // If the leadership has ended, there is nothing to cancel.
            self.lead.events.send(LeadEvent::CancelPeek { id, hold });
        }
    }
}
