//! The objects of pool nodes.
//!
//! A service is a Secret, a claim and a StatefulSet of the same name. The disruption budget of a
//! CLUSTER is owned by all its StatefulSets, so Kubernetes deletes it with the last one.

use crate::api::Connection;
use crate::object::{Kind, Object, secret_value};
use crate::release::{Release, annotation, label, replicas};
use crate::{Cause, Result, error, problem};
use orchestrator::{Service, ServiceId, ServiceStatus};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

const TOKEN_KEY: &str = "token";
/// Number of digits of the environment's id in object names. The name of a StatefulSet may have
/// only 52 characters.
const ID_DIGITS: usize = 6;

pub struct PoolObjects {
    release: Release,
    environment: String,
    labels: Vec<(String, String)>,
}

impl PoolObjects {
    pub fn new(
        release: Release,
        environment: String,
        labels: Vec<(String, String)>,
    ) -> PoolObjects {
        PoolObjects {
            release,
            environment,
            labels,
        }
    }

    pub async fn list(
        &self,
        api: &mut Connection,
        core: &Object,
    ) -> Result<BTreeMap<ServiceId, ServiceStatus>> {
        let sets = self.by_service(api, Kind::StatefulSet).await?;
        let secrets = self.by_service(api, Kind::Secret).await?;
        let claims = self.by_service(api, Kind::Claim).await?;
        let pods = api.list(Kind::Pod, &self.query()).await?;
        let budgets = api.list(Kind::Budget, &self.query()).await?;
        let kinds = [&sets, &secrets, &claims];
        let ids: BTreeSet<ServiceId> = kinds.iter().flat_map(|kind| kind.keys().copied()).collect();
        let mut services = BTreeMap::new();
        for id in ids {
            let mut status = ServiceStatus {
                token: secrets.get(&id).and_then(|secret| secret.token(TOKEN_KEY)),
                zone: kinds
                    .iter()
                    .find_map(|kind| kind.get(&id)?.label(label::PREFERRED_ZONE))
                    .map(str::to_owned),
                ..ServiceStatus::default()
            };
            if let Some(set) = sets.get(&id) {
                status.is_complete = budgets.iter().any(|budget| budget.is_owned_by(set))
                    && kinds
                        .iter()
                        .all(|kind| kind.get(&id).is_some_and(|it| it.is_owned_by(core)));
                status.is_outdated = is_outdated(set, core);
                status.problem = match pods.iter().find(|pod| pod.is_owned_by(set)) {
                    Some(pod) => problem::of_pod(pod),
                    None => problem::of_missing_pod(api, set).await,
                };
            }
            services.insert(id, status);
        }
        Ok(services)
    }

    pub async fn apply(
        &self,
        api: &mut Connection,
        core: &Object,
        service: &Service,
    ) -> Result<()> {
        let metadata = self.service_metadata(core, service);
        let (claim, set) = self
            .instantiate(core, service, &metadata)
            .ok_or_else(|| error(format!("use statefulsets/{}", core.name()), Cause::Template))?;
        let mut secret = json!({"metadata": metadata});
        if let Some(token) = &service.token {
            secret["data"] = json!({TOKEN_KEY: secret_value(&token.0)});
        }
        let secret = api.ensure(Kind::Secret, secret).await?;
        api.ensure(Kind::Claim, claim).await?;
        let set = api.ensure(Kind::StatefulSet, set).await?;
        if service.token.is_some() {
            api.refresh_mount(&set, &format!("{}-0", set.name()), &secret)
                .await;
        }
        api.ensure(Kind::Budget, self.budget(&set, service))
            .await
            .map(drop)
    }

    pub async fn delete(&self, api: &mut Connection, id: ServiceId) -> Result<()> {
        let query = format!(
            "{}&fieldSelector=metadata.name={}",
            self.query(),
            self.name(id)
        );
        for kind in [Kind::StatefulSet, Kind::Claim, Kind::Secret] {
            for object in api.list(kind, &query).await? {
                api.delete(kind, &object).await?;
            }
        }
        Ok(())
    }

    async fn by_service(
        &self,
        api: &mut Connection,
        kind: Kind,
    ) -> Result<BTreeMap<ServiceId, Object>> {
        let objects = api.list(kind, &self.query()).await?.into_iter();
        let identified = objects.filter_map(|object| {
            let id = ServiceId::parse(object.label(label::SERVICE)?)?;
            // A user's copy has the same labels.
            (object.name() == self.name(id)).then_some((id, object))
        });
        Ok(identified.collect())
    }

    fn query(&self) -> String {
        let instance = format!("{}={}", label::INSTANCE, self.release.0);
        format!(
            "labelSelector={instance},{}={}",
            label::ENVIRONMENT,
            self.environment
        )
    }

    fn selector(&self, key: &str, value: String) -> Value {
        json!({"matchLabels": {
            label::INSTANCE: self.release.0,
            label::ENVIRONMENT: self.environment,
            key: value,
        }})
    }

    fn name(&self, suffix: impl std::fmt::Display) -> String {
        format!(
            "{}-{}-{suffix}",
            self.release.0,
            &self.environment[..ID_DIGITS]
        )
    }

    fn metadata(&self, name: &str, owner: &Object, service: &Service) -> Value {
        let mut metadata = self.release.metadata(name, Some(owner));
        let labels = &mut metadata["labels"];
        labels["app.kubernetes.io/component"] = "pool".into();
        labels["clusterd/role"] = "pool".into();
        labels[label::ENVIRONMENT] = self.environment.as_str().into();
        labels[label::CLUSTER] = service.cluster.0.to_string().into();
        for (key, value) in &self.labels {
            if labels[key].is_null() {
                labels[key] = value.as_str().into();
            }
        }
        metadata
    }

    fn service_metadata(&self, core: &Object, service: &Service) -> Value {
        let mut metadata = self.metadata(&self.name(service.id), core, service);
        metadata["labels"][label::SERVICE] = service.id.to_string().into();
        if let Some(zone) = &service.zone {
            metadata["labels"][label::PREFERRED_ZONE] = zone.as_str().into();
        }
        metadata
    }

    /// The claim and the StatefulSet, or `None` if the chart's template lacks a part.
    fn instantiate(
        &self,
        core: &Object,
        service: &Service,
        metadata: &Value,
    ) -> Option<(Value, Value)> {
        let template: Value =
            serde_json::from_str(core.annotation(annotation::POOL_TEMPLATE)?).ok()?;
        let mut claim = template["claim"].as_object()?.clone();
        let storage = json!({"requests": {"storage": service.disk_bytes.to_string()}});
        claim.insert("resources".to_owned(), storage);
        let mut set = json!({
            "metadata": metadata,
            "spec": {
                "replicas": 1,
                "serviceName": format!("{}-pool", self.release.0),
                "selector": self.selector(label::SERVICE, service.id.to_string()),
                "template": pod(template["pod"].clone(), service, metadata)?,
            },
        });
        let revision = core.annotation(annotation::POOL_REVISION)?;
        set["metadata"]["annotations"] = json!({annotation::POOL_REVISION: revision});
        Some((json!({"metadata": metadata, "spec": claim}), set))
    }

    fn budget(&self, set: &Object, service: &Service) -> Value {
        json!({
            "metadata": self.metadata(&self.name(service.cluster), set, service),
            "spec": {
                "maxUnavailable": 1,
                "unhealthyPodEvictionPolicy": "AlwaysAllow",
                "selector": self.selector(label::CLUSTER, service.cluster.0.to_string()),
            },
        })
    }
}

fn pod(mut template: Value, service: &Service, metadata: &Value) -> Option<Value> {
    let labels = template.pointer_mut("/metadata/labels")?.as_object_mut()?;
    labels.extend(metadata["labels"].as_object()?.clone());
    let volumes = template.pointer_mut("/spec/volumes")?.as_array_mut()?;
    volumes.extend([
        json!({"name": "data", "persistentVolumeClaim": {"claimName": metadata["name"]}}),
        json!({"name": "token", "secret": {"secretName": metadata["name"]}}),
    ]);
    let container = template.pointer_mut("/spec/containers/0")?;
    let args = container.get_mut("args")?.as_array_mut()?;
    args.extend(service.args.iter().map(|arg| json!(arg)));
    // No limit of CPU: a throttled node misses heartbeats, and its workers bound its use.
    let memory = service.memory_bytes.to_string();
    container["resources"] = json!({
        "requests": {"cpu": format!("{}m", service.cpu_millis), "memory": memory},
        "limits": {"memory": memory},
    });
    if let Some(zone) = &service.zone {
        prefer_zone(&mut template["spec"], zone, service.processes);
    }
    Some(template)
}

/// It is only a preference, so that a zone without room does not keep a replica from running.
fn prefer_zone(spec: &mut Value, zone: &str, processes: u32) {
    // This constraint keeps replicas apart if a zone has no room, but also the processes of one.
    if processes > 1
        && let Some(Value::Array(constraints)) = spec.get_mut("topologySpreadConstraints")
    {
        constraints.retain(|constraint| constraint["topologyKey"] != label::ZONE);
    }
    let in_zone = json!({"key": label::ZONE, "operator": "In", "values": [zone]});
    spec["affinity"]["nodeAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"] =
        json!([{"weight": 100, "preference": {"matchExpressions": [in_zone]}}]);
}

fn is_outdated(set: &Object, core: &Object) -> bool {
    let status = &core.0["status"];
    let is_rolled_out = status["observedGeneration"] == core.generation()
        && status["currentRevision"] == status["updateRevision"]
        && status["updatedReplicas"] == replicas(core);
    is_rolled_out
        && set.annotation(annotation::POOL_REVISION) != core.annotation(annotation::POOL_REVISION)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_replicas_of_several_processes_lose_the_spreading_over_zones() {
        let mut spec = json!({
            "topologySpreadConstraints": [{"topologyKey": "host"}, {"topologyKey": label::ZONE}],
            "affinity": {"podAntiAffinity": {}},
        });
        prefer_zone(&mut spec, "b", 1);
        assert_eq!(
            spec["topologySpreadConstraints"][1]["topologyKey"],
            label::ZONE
        );
        prefer_zone(&mut spec, "b", 2);
        assert_eq!(
            spec["topologySpreadConstraints"],
            json!([{"topologyKey": "host"}])
        );
        assert!(spec["affinity"]["podAntiAffinity"].is_object());
        assert!(
            spec["affinity"]["nodeAffinity"]
                .to_string()
                .contains(r#""values":["b"]"#)
        );
    }

    #[test]
    fn services_are_outdated_only_after_the_core_is_upgraded() {
        let set = |revision: &str| {
            Object(json!({
                "metadata": {"generation": 2, "annotations": {annotation::POOL_REVISION: revision}},
                "spec": {"replicas": 3},
                "status": {
                    "observedGeneration": 2, "updatedReplicas": 3,
                    "currentRevision": "b", "updateRevision": "b",
                },
            }))
        };
        assert!(is_outdated(&set("old"), &set("new")));
        assert!(!is_outdated(&set("new"), &set("new")));
        for field in ["observedGeneration", "updatedReplicas", "currentRevision"] {
            let mut rolling = set("new");
            rolling.0["status"][field] = 1.into();
            assert!(!is_outdated(&set("old"), &rolling), "{field}");
        }
    }
}
