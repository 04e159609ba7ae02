//! The Job that runs before an install, upgrade or rollback.
//!
//! The hook creates the Secrets without which no core pod starts. If there are to be fewer core
//! nodes, it asks the leader to remove the others, and waits. With plain manifests it runs beside
//! the change of the StatefulSet instead of before it.

use crate::api::{Api, Connection};
use crate::object::{Kind, Object, secret_value};
use crate::release::{FOUNDERS_KEY, Release, annotation, founders, replicas};
use crate::{Cause, Result, error, slots};
use hyper::StatusCode;
use orchestrator::Error;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// How long an overloaded or restarting API server is waited for.
const RETRY_WITHIN: Duration = Duration::from_secs(60);

pub struct Hook {
    /// The number of core nodes after the change.
    pub replicas: u64,
    /// Used only for a new environment.
    pub bootstrap_token: String,
    /// The name of a Secret to create if it is missing, and the password for it.
    pub password: Option<(String, String)>,
    /// Whether the change has to wait while the restart of a pod would lose the majority.
    pub keeps_majority: bool,
    /// How long that and the removal of nodes may take.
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
        let deadline = Instant::now() + self.timeout;
        let prepare = async || {
            self.prepare(&mut server.connect().await?, &release, report)
                .await
        };
        let Some(core) = with_retries(prepare).await? else {
            return Ok(());
        };
        if self.keeps_majority {
            let check = async || {
                self.check_majority(&mut server.connect().await?, &release, &core)
                    .await
            };
            repeat_until(deadline, |_| true, check).await?;
        }
        let request = async |kept| {
            with_retries(async || {
                request_scale_down(&mut server.connect().await?, &core, kept).await
            })
            .await
        };
        if self.replicas >= replicas(&core) {
            return request(None).await;
        }
        request(Some(self.replicas)).await?;
        report(&format!(
            "waiting until only {} core nodes are members",
            self.replicas
        ));
        let removed = repeat_until(
            deadline,
            |_| true,
            async || self.check_removal(&server, &release).await,
        )
        .await;
        if removed.is_err() {
            request(None).await?;
        }
        removed
    }

    /// Creates the Secrets, and returns the StatefulSet if there is one.
    async fn prepare(
        &self,
        api: &mut Connection,
        release: &Release,
        report: &dyn Fn(&str),
    ) -> Result<Option<Object>> {
        if let Some((name, password)) = &self.password {
            let data = json!({"password": secret_value(password)});
            let secret = Object(json!({"metadata": release.metadata(name, None), "data": data}));
            match api.get(Kind::Secret, name).await? {
                None => {
                    api.create(Kind::Secret, secret.0).await?;
                    report(&format!("created the Secret {name}"));
                }
                // Release 0.3.0 has created it without annotations, and its chart permits no patch.
                Some(found) if found.has_identity_of(&secret) => {
                    let patch =
                        json!({"metadata": {"annotations": secret.0["metadata"]["annotations"]}});
                    match api.patch(Kind::Secret, &found, patch).await {
                        Err(error) if is_transient(&error) => return Err(error),
                        Err(error) => report(&error.to_string()),
                        Ok(_) => {}
                    }
                }
                Some(_) => {}
            }
        }
        if self.create_tokens(api, release).await? {
            report("created the bootstrap token of a new environment");
        } else {
            report("found an earlier deployment: no new environment is formed");
        }
        let core = api.get(Kind::StatefulSet, &release.0).await?;
        if let Some(now) = core.as_ref().map(replicas)
            && self.replicas < now
            && release.status(api).await?.is_none()
        {
            return Err(error("scale down", Cause::NoStatus(now)));
        }
        Ok(core)
    }

    async fn check_majority(
        &self,
        api: &mut Connection,
        release: &Release,
        core: &Object,
    ) -> Result<()> {
        let pods = api
            .list(Kind::Pod, &format!("labelSelector=app={}", release.0))
            .await?;
        let status = release.status(api).await?;
        let kept = (0..self.replicas.min(replicas(core))).map(|ordinal| release.pod_name(ordinal));
        let members: Vec<String> = kept
            .filter(|pod| {
                status
                    .as_ref()
                    .is_none_or(|status| status.members.contains(pod))
            })
            .collect();
        let is_ready = |name: &String| pods.iter().any(|pod| pod.name() == name && pod.is_ready());
        match blocks_restarts(&members.iter().map(is_ready).collect::<Vec<_>>()) {
            Some(down) => Err(error("upgrade", Cause::Degraded(members[down].clone()))),
            None => Ok(()),
        }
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

/// A member that is down, if a rolling update would lose the majority because of it.
///
/// The update restarts the last pod first, whatever the state of the others, and waits for it. So
/// that pod may be down, as after a failed upgrade. If the majority is lost already, the change may
/// be the repair.
fn blocks_restarts(are_ready: &[bool]) -> Option<usize> {
    let (is_last_ready, others) = are_ready.split_last()?;
    // At most five nodes vote.
    let tolerated = others.len().min(4) / 2;
    let down = others.iter().filter(|is_ready| !**is_ready).count();
    let has_majority = 2 * (down + usize::from(!is_last_ready)) < are_ready.len();
    others
        .iter()
        .position(|is_ready| !is_ready)
        .filter(|_| has_majority && down >= tolerated)
}

async fn with_retries<T>(step: impl AsyncFn() -> Result<T>) -> Result<T> {
    repeat_until(Instant::now() + RETRY_WITHIN, is_transient, step).await
}

async fn repeat_until<T>(
    deadline: Instant,
    may_pass: fn(&Error) -> bool,
    step: impl AsyncFn() -> Result<T>,
) -> Result<T> {
    loop {
        match step().await {
            Err(error) if may_pass(&error) && Instant::now() < deadline => {
                sleep(POLL_INTERVAL).await
            }
            result => return result,
        }
    }
}

fn is_transient(error: &Error) -> bool {
    let cause = error.source.downcast_ref();
    if let Some(Cause::Refused { status, .. }) = cause {
        return status.is_server_error()
            || [StatusCode::TOO_MANY_REQUESTS, StatusCode::CONFLICT].contains(status);
    }
    // Errors without a cause of ours are those of the connection.
    matches!(cause, None | Some(Cause::Timeout))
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

    #[test]
    fn an_upgrade_waits_only_if_it_would_lose_a_majority() {
        for (pods, expected) in [
            ("+++", None),
            ("-++", Some(0)),
            ("++-", None),
            ("---", None),
            ("+", None),
            ("+-++", Some(1)),
            ("-++++", None),
            ("+--++", Some(1)),
        ] {
            let are_ready: Vec<bool> = pods.chars().map(|pod| pod == '+').collect();
            assert_eq!(blocks_restarts(&are_ready), expected, "{pods}");
        }
    }

    #[tokio::test]
    async fn throttling_and_server_errors_are_retried_but_a_refusal_is_not() {
        let answers = std::cell::RefCell::new([429, 503, 403].into_iter());
        let ended = with_retries::<()>(async || {
            let status = StatusCode::from_u16(answers.borrow_mut().next().unwrap()).unwrap();
            Err(error(
                "get",
                Cause::Refused {
                    status,
                    message: String::new(),
                },
            ))
        });
        assert!(ended.await.unwrap_err().to_string().contains("403"));
    }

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
