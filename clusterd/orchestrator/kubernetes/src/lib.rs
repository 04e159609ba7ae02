//! The orchestrator for Kubernetes, and the hook of the Helm chart in `clusterd/package/chart`.
//!
//! The chart creates the StatefulSet of the core nodes, whose pods are the slots. A service is a
//! StatefulSet of one pod, a Secret and a claim, which the core StatefulSet owns.
//!
//! The life of a call: it connects to the API server, reads the objects that it concerns, checks by
//! their labels that they are ours, and writes on the condition that their uids have not changed.
//! Nothing is watched or cached.
//!
//! What this is not: a general client. It works only in a pod, in the pod's namespace.
//!
//! Caveats: a listing consists of several requests, so it is not a snapshot. The names in `release`
//! are shared with the chart, also with that of the next version during an upgrade.

#![forbid(unsafe_code)]
#![allow(
    clippy::disallowed_methods,
    reason = "it waits for a real API server; simulations replace the whole crate"
)]

mod api;
pub mod hook;
mod object;
mod pool;
mod problem;
mod release;
mod slots;

use api::Api;
use orchestrator::{Call, CoreChange, Error, Listing, Orchestrator, Service, ServiceId};
use pool::PoolObjects;
use release::Release;
use slots::Slots;

type Result<T> = std::result::Result<T, Error>;

/// Runs the nodes of one environment in the namespace of this pod.
pub struct Kubernetes {
    api: Api,
    release: Release,
    pool: PoolObjects,
    slots: Slots,
}

impl Kubernetes {
    /// `labels` are added to the objects of pool nodes. Does not use the network.
    ///
    /// # Errors
    /// If this process does not run in a pod of the chart.
    pub fn new(environment: u128, labels: Vec<(String, String)>) -> Result<Kubernetes> {
        let api = Api::of_this_pod()?;
        let release = Release::of_this_pod()?;
        let environment = format!("{environment:032x}");
        Ok(Kubernetes {
            pool: PoolObjects::new(release.clone(), environment.clone(), labels),
            slots: Slots::new(release.clone(), environment),
            api,
            release,
        })
    }
}

impl Orchestrator for Kubernetes {
    fn list(&self) -> Call<'_, Listing> {
        Box::pin(async move {
            let api = &mut self.api.connect().await?;
            let core = self.release.core(api).await?;
            Ok(Listing {
                services: self.pool.list(api, &core).await?,
                core: Some(self.slots.list(api, &core).await?),
            })
        })
    }

    fn apply<'a>(&'a self, service: &'a Service) -> Call<'a, ()> {
        Box::pin(async move {
            let api = &mut self.api.connect().await?;
            let core = self.release.core(api).await?;
            self.pool.apply(api, &core, service).await
        })
    }

    fn delete(&self, id: ServiceId) -> Call<'_, ()> {
        Box::pin(async move { self.pool.delete(&mut self.api.connect().await?, id).await })
    }

    fn change_core<'a>(&'a self, change: &'a CoreChange) -> Call<'a, ()> {
        Box::pin(async move {
            let api = &mut self.api.connect().await?;
            let core = self.release.core(api).await?;
            self.slots.change(api, &core, change).await
        })
    }
}

/// The zone of a Node, if it has one.
///
/// # Errors
/// If this process does not run in a pod that may read the Node.
pub fn zone_of_node(name: &str) -> Call<'_, Option<String>> {
    Box::pin(async move {
        let mut api = Api::of_this_pod()?.connect().await?;
        let node = api.get(object::Kind::Node, name).await?;
        let node = node.ok_or_else(|| error(format!("get nodes/{name}"), Cause::Missing))?;
        let zone = node.label(release::label::ZONE);
        Ok(zone.filter(|zone| !zone.is_empty()).map(str::to_owned))
    })
}

/// The source of an [`Error`].
#[derive(Debug, thiserror::Error)]
enum Cause {
    #[error("it is not set; this works only in a pod of the Helm chart")]
    NoVariable,
    #[error("no answer in time")]
    Timeout,
    #[error("the service account token has expired or is invalid (401 Unauthorized)")]
    Unauthorized,
    #[error("{message} ({status})")]
    Refused {
        status: hyper::StatusCode,
        message: String,
    },
    #[error("an object of this name exists and belongs to somebody else")]
    Foreign,
    #[error("it does not exist, or is being deleted")]
    Missing,
    #[error("its template of pool pods is missing or invalid")]
    Template,
    #[error("no leader has reported the members; upgrade with {0} replicas first")]
    NoStatus(u64),
    #[error("an earlier deployment has left the claims of {0} nodes; set replicas={0}")]
    MoreClaims(u64),
    #[error("the leader has not removed {members} in time: {problem}")]
    StillMembers { members: String, problem: String },
    #[error(
        "{0} is not ready, so a restart would lose the majority; repair it, or set allowDegradedUpgrade=true"
    )]
    Degraded(String),
}

fn error(
    action: impl Into<String>,
    source: impl Into<Box<dyn std::error::Error + Send + Sync>>,
) -> Error {
    Error {
        action: action.into(),
        source: source.into(),
    }
}

fn variable(name: &str) -> Result<String> {
    std::env::var(name).map_err(|_| error(format!("read the variable {name}"), Cause::NoVariable))
}
