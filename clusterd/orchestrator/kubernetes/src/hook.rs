//! The Job that runs before an install, upgrade or rollback.
//!
//! It creates the Secrets without which no core pod starts. If there are to be fewer core nodes, it
//! asks the leader to remove the others, and waits. With plain manifests it runs beside the change
//! of the StatefulSet instead of before it.

use crate::api::{Api, Connection};
use crate::object::{Kind, Object, secret_value};
use crate::release::{FOUNDERS_KEY, Release, annotation, founders, replicas};
use crate::{Cause, Result, error, slots};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub struct Hook {
    /// The number of core nodes after the change.
    pub replicas: u64,
    /// Used only for a new environment.
    pub bootstrap_token: String,
    /// The name of a Secret to create if it is missing, and the password for it.
    pub password: Option<(String, String)>,
    /// How long the removal of nodes may take.
    pub timeout: Duration,
}

impl Hook {
    /// Can be repeated. `report` gets a line for each thing that was done.
    ///
    /// # Errors
    /// If the change must not go on.
    pub async fn run(&self, report: &dyn Fn(&str)) -> Result<()> {
        let server = Api::of_this_pod()?;
        let release = Release::of_this_pod()?;
        let api = &mut server.connect().await?;
        if let Some((name, password)) = &self.password
            && api.get(Kind::Secret, name).await?.is_none()
        {
            let data = json!({"password": secret_value(password)});
            let secret = json!({"metadata": release.metadata(name, None), "data": data});
            api.create(Kind::Secret, secret).await?;
            report(&format!("created the Secret {name}"));
        }
        if self.create_tokens(api, &release).await? {
            report("created the bootstrap token of a new environment");
        } else {
            report("found an earlier deployment: no new environment is formed");
        }
        let Some(core) = api.get(Kind::StatefulSet, &release.0).await? else {
            return Ok(());
        };
        if self.replicas >= replicas(&core) {
            return request_scale_down(api, &core, None).await;
        }
        if release.status(api).await?.is_none() {
            return Err(error("scale down", Cause::NoStatus(replicas(&core))));
        }
        request_scale_down(api, &core, Some(self.replicas)).await?;
        report(&format!(
            "waiting until only {} core nodes are members",
            self.replicas
        ));
        let removed = self.wait_for_removal(&server, &release).await;
        if removed.is_err() {
            request_scale_down(&mut server.connect().await?, &core, None).await?;
        }
        removed
    }

    /// Returns whether it has written a bootstrap token.
    async fn create_tokens(&self, api: &mut Connection, release: &Release) -> Result<bool> {
        let name = release.tokens_name();
        // Before the StatefulSet, which plain manifests may create between the two requests.
        let claims = release.claims(api).await?;
        let core = api.get(Kind::StatefulSet, &release.0).await?;
        let secret = api.get(Kind::Secret, &name).await?;
        let has_started = secret.is_some() || release.status(api).await?.is_some();
        // The leader would take an install with fewer pods for a scale-down, and delete their claims.
        let mut surplus = claims.range(self.replicas..);
        if (core.is_none() || !has_started)
            && let Some((last, _)) =
                surplus.rfind(|(_, claim)| claim.annotation(slots::OWNER).is_some())
        {
            return Err(error("install", Cause::MoreClaims(last.saturating_add(1))));
        }
        let claims: Vec<Object> = claims.into_values().collect();
        let is_new = is_new(core.as_ref(), &claims, has_started);
        let mut data = json!({});
        if is_new {
            for key in secret.iter().flat_map(Object::keys) {
                data[key] = Value::Null;
            }
            for ordinal in 0..founders(self.replicas) {
                data[release.pod_name(ordinal)] = secret_value(&self.bootstrap_token);
            }
        }
        if is_new || secret.is_none() {
            data[FOUNDERS_KEY] = secret_value(&founders(self.replicas).to_string());
        }
        // No owner until a leader runs: after a failed install the token must stay with the empty
        // claims, or no later install could form an environment on them.
        let owner = core
            .as_ref()
            .filter(|core| secret.as_ref().is_some_and(|it| it.is_owned_by(core)));
        let secret = json!({"metadata": release.metadata(&name, owner), "data": data});
        api.ensure(Kind::Secret, secret).await?;
        Ok(is_new)
    }

    /// Outlasts an outage of the API server.
    async fn wait_for_removal(&self, server: &Api, release: &Release) -> Result<()> {
        let start = Instant::now();
        loop {
            sleep(POLL_INTERVAL).await;
            let removed = self.check_removal(server, release).await;
            if removed.is_ok() || start.elapsed() >= self.timeout {
                return removed;
            }
        }
    }

    async fn check_removal(&self, server: &Api, release: &Release) -> Result<()> {
        let status = release.status(&mut server.connect().await?).await?;
        let action = format!("get configmaps/{}", release.status_name());
        let mut status = status.ok_or_else(|| error(action, Cause::Missing))?;
        status
            .members
            .retain(|pod| release.ordinal(pod) >= Some(self.replicas));
        if status.members.is_empty() {
            return Ok(());
        }
        let cause = Cause::StillMembers {
            members: status.members.join(", "),
            problem: status
                .problem
                .unwrap_or_else(|| "see SHOW NODES".to_owned()),
        };
        Err(error("scale down", cause))
    }
}

/// Whether no node can have run yet. Otherwise a bootstrap token would let pods that have lost their
/// volumes form an empty environment under the old name.
fn is_new(core: Option<&Object>, claims: &[Object], has_started: bool) -> bool {
    let Some(core) = core else {
        return claims.is_empty();
    };
    // Plain manifests have just created it, and its pods wait for the Secret.
    !has_started
        && core.generation() == 1
        && core.annotation(annotation::POOL_TEMPLATE).is_some()
        && claims.iter().all(|claim| claim.created() >= core.created())
}

/// `None` withdraws the request.
async fn request_scale_down(api: &mut Connection, core: &Object, kept: Option<u64>) -> Result<()> {
    let request = kept.map(|kept| format!("{kept}@{}", core.generation()));
    let patch = json!({"metadata": {"annotations": {annotation::SCALE_DOWN: request}}});
    api.patch(Kind::StatefulSet, core, patch).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(second: u32, generation: u64, template: Option<&str>) -> Object {
        Object(json!({"metadata": {
            "creationTimestamp": format!("2000-01-01T00:00:{second:02}Z"),
            "generation": generation,
            "annotations": {annotation::POOL_TEMPLATE: template},
        }}))
    }

    #[test]
    fn an_environment_is_formed_only_where_no_node_has_run() {
        let core = object(10, 1, Some("{}"));
        let (older, newer) = ([object(9, 1, None)], [object(10, 1, None)]);
        assert!(is_new(None, &[], false));
        assert!(is_new(Some(&core), &newer, false), "plain manifests");
        assert!(!is_new(None, &older, false), "claims after an uninstall");
        assert!(!is_new(Some(&core), &older, false), "the same, plain");
        assert!(!is_new(Some(&core), &[], true), "all volumes are lost");
        for adopted in [object(10, 1, None), object(10, 2, Some("{}"))] {
            assert!(!is_new(Some(&adopted), &newer, false));
        }
    }
}
