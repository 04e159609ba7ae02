//! The names, labels and annotations that this crate shares with the chart.

use crate::api::Connection;
use crate::object::{Kind, Object, text};
use crate::{Cause, Result, error, variable};
use orchestrator::CoreStatus;
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub mod label {
    pub const NAME: &str = "app.kubernetes.io/name";
    pub const INSTANCE: &str = "app.kubernetes.io/instance";
    pub const ENVIRONMENT: &str = "clusterd/environment";
    pub const SERVICE: &str = "clusterd/service-id";
    pub const CLUSTER: &str = "clusterd/cluster-id";
    /// The zone that the leader has chosen for a service.
    pub const PREFERRED_ZONE: &str = "clusterd/preferred-zone";
    /// The zone of a Node.
    pub const ZONE: &str = "topology.kubernetes.io/zone";
}

/// Annotations of the core StatefulSet. There they change atomically with the template of its pods.
pub mod annotation {
    /// JSON: `pod` is the template of pool pods, and `claim` the `spec` of their claims.
    pub const POOL_TEMPLATE: &str = "clusterd/pool-template";
    /// A hash of that. The StatefulSet of a service has the one from which it was made.
    pub const POOL_REVISION: &str = "clusterd/pool-revision";
    /// `REPLICAS@GENERATION`, written by the hook. Any change of the `spec` makes it void.
    pub const SCALE_DOWN: &str = "clusterd/scale-down";
}

/// The key of `--bootstrap-expect` in the Secret of tokens. No core pod starts without it.
pub const FOUNDERS_KEY: &str = "founders";

/// A Helm release, by the name that it shares with its core StatefulSet.
#[derive(Clone)]
pub struct Release(pub String);

impl Release {
    pub fn of_this_pod() -> Result<Release> {
        variable("CORE_STATEFULSET").map(Release)
    }

    pub fn pod_name(&self, ordinal: u64) -> String {
        format!("{}-{ordinal}", self.0)
    }

    pub fn ordinal(&self, pod: &str) -> Option<u64> {
        let ordinal = pod.rsplit_once('-')?.1.parse().ok()?;
        (self.pod_name(ordinal) == pod).then_some(ordinal)
    }

    pub fn tokens_name(&self) -> String {
        format!("{}-tokens", self.0)
    }

    pub fn status_name(&self) -> String {
        format!("{}-status", self.0)
    }

    pub fn metadata(&self, name: &str, owner: Option<&Object>) -> Value {
        json!({
            "name": name,
            "labels": {
                label::NAME: "clusterd",
                label::INSTANCE: self.0,
                "app.kubernetes.io/managed-by": "clusterd",
            },
            "ownerReferences": owner.map(Object::as_owner),
            // Argo CD takes an object with the label of the instance for one that has left the
            // chart.
            "annotations": {
                "argocd.argoproj.io/sync-options": "Prune=false,Delete=false",
                "argocd.argoproj.io/compare-options": "IgnoreExtraneous",
            },
        })
    }

    /// Fails during an uninstall, when missing pods must not be taken for a scale-down.
    pub async fn core(&self, api: &mut Connection) -> Result<Object> {
        let core = api.get(Kind::StatefulSet, &self.0).await?;
        core.filter(|core| !core.is_terminating())
            .ok_or_else(|| error(format!("get statefulsets/{}", self.0), Cause::Missing))
    }

    /// The claims of core pods, by ordinal.
    pub async fn claims(&self, api: &mut Connection) -> Result<BTreeMap<u64, Object>> {
        let query = format!("labelSelector=app={}", self.0);
        let claims = api.list(Kind::Claim, &query).await?.into_iter();
        let numbered =
            |claim: Object| Some((self.ordinal(claim.name().strip_prefix("data-")?)?, claim));
        Ok(claims.filter_map(numbered).collect())
    }

    pub async fn status(&self, api: &mut Connection) -> Result<Option<CoreStatus>> {
        let map = api.get(Kind::ConfigMap, &self.status_name()).await?;
        Ok(map.and_then(|map| {
            let data = &map.0["data"];
            let members = data["members"].as_str()?.split_whitespace();
            Some(CoreStatus {
                members: members.map(str::to_owned).collect(),
                problem: data["problem"].as_str().map(str::to_owned),
                authority_pem: text(&data["ca.crt"]).to_owned(),
            })
        }))
    }

    pub async fn publish(
        &self,
        api: &mut Connection,
        core: &Object,
        status: &CoreStatus,
    ) -> Result<()> {
        let CoreStatus {
            members,
            problem,
            authority_pem,
        } = status;
        let map = json!({
            "metadata": self.metadata(&self.status_name(), Some(core)),
            "data": {"members": members.join(" "), "problem": problem, "ca.crt": authority_pem},
        });
        api.ensure(Kind::ConfigMap, map).await.map(drop)
    }
}

pub fn replicas(set: &Object) -> u64 {
    set.0["spec"]["replicas"].as_u64().unwrap_or(1)
}

/// How many of `replicas` core nodes form the environment. The others join it.
pub fn founders(replicas: u64) -> u64 {
    replicas.clamp(1, 3)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pods_of_a_release_with_a_similar_name_have_no_ordinal() {
        let release = Release("db".to_owned());
        assert_eq!(release.ordinal("db-12"), Some(12));
        for other in ["db-1-2", "db2-1", "db-01", "db-+1", "db-", FOUNDERS_KEY] {
            assert_eq!(release.ordinal(other), None, "{other}");
        }
    }
}
