//! The pods of the core StatefulSet, with their claims and tokens.

use crate::Result;
use crate::api::Connection;
use crate::object::{Kind, Object, secret_value, text};
use crate::release::{FOUNDERS_KEY, Release, annotation, founders, label, replicas};
use orchestrator::{Core, CoreChange, Slot, SlotTarget, TokenText, Volume};
use serde_json::json;
use std::collections::BTreeSet;

/// The annotation of a claim with the node that has its data there.
pub const OWNER: &str = "clusterd/node";

pub struct Slots {
    release: Release,
    environment: String,
}

impl Slots {
    pub fn new(release: Release, environment: String) -> Slots {
        Slots {
            release,
            environment,
        }
    }

    pub async fn list(&self, api: &mut Connection, core: &Object) -> Result<Core> {
        let release = &self.release;
        let namespace = text(&core.0["metadata"]["namespace"]);
        let claims = release.claims(api).await?;
        let tokens = api.get(Kind::Secret, &release.tokens_name()).await?;
        let published = release.status(api).await?;
        // A member stays listed if somebody has scaled down and deleted its claim too.
        let members = published.iter().flat_map(|status| &status.members);
        let names = tokens.iter().flat_map(Object::keys).chain(members);
        let mut ordinals: BTreeSet<u64> = names.filter_map(|name| release.ordinal(name)).collect();
        ordinals.extend((0..replicas(core)).chain(claims.keys().copied()));
        let slots = ordinals.into_iter().map(|ordinal| {
            let name = release.pod_name(ordinal);
            let slot = Slot {
                // The second is that of the manifests of release 0.2.0.
                addresses: vec![
                    format!("{name}.{}-mesh.{namespace}.svc:2100", release.0),
                    format!("{name}.{}-mesh:2100", release.0),
                ],
                target: target(core, ordinal),
                token: tokens.as_ref().and_then(|tokens| tokens.token(&name)),
                volume: claims.get(&ordinal).map(volume),
            };
            (name, slot)
        });
        // Publishing again repairs the Secret.
        let is_intact = tokens
            .as_ref()
            .is_some_and(|tokens| tokens.is_owned_by(core));
        Ok(Core {
            slots: slots.collect(),
            published: published.filter(|_| is_intact),
        })
    }

    pub async fn change(
        &self,
        api: &mut Connection,
        core: &Object,
        change: &CoreChange,
    ) -> Result<()> {
        match change {
            CoreChange::SetToken { slot, token } => {
                let secret = self.write_tokens(api, core, Some((slot, token))).await?;
                api.refresh_mount(core, slot, &secret).await;
            }
            CoreChange::SetVolumeOwner { slot, uid, owner } => {
                if let Some(claim) = claim(api, slot, uid).await? {
                    let patch = json!({"metadata": {
                        "labels": {label::ENVIRONMENT: self.environment},
                        "annotations": {OWNER: owner},
                    }});
                    api.patch(Kind::Claim, &claim, patch).await?;
                }
            }
            CoreChange::DeleteVolume { slot, uid } => {
                // Read before the claim, so that it cannot be the pod of a later claim.
                let pod = api.get(Kind::Pod, slot).await?;
                if let Some(claim) = claim(api, slot, uid).await? {
                    api.delete(Kind::Claim, &claim).await?;
                    // The claim stays while a pod uses it.
                    if let Some(pod) = pod.filter(|pod| pod.is_owned_by(core)) {
                        api.delete(Kind::Pod, &pod).await?;
                    }
                }
            }
            CoreChange::Publish(status) => {
                self.release.publish(api, core, status).await?;
                self.write_tokens(api, core, None).await?;
            }
        }
        Ok(())
    }

    /// Also creates the Secret if it was deleted, and gives it the owner that the hook could not know.
    async fn write_tokens(
        &self,
        api: &mut Connection,
        core: &Object,
        entry: Option<(&String, &Option<TokenText>)>,
    ) -> Result<Object> {
        let mut data = json!({FOUNDERS_KEY: secret_value(&founders(replicas(core)).to_string())});
        if let Some((slot, token)) = entry {
            data[slot] = token.as_ref().map(|token| secret_value(&token.0)).into();
        }
        let metadata = self
            .release
            .metadata(&self.release.tokens_name(), Some(core));
        api.ensure(Kind::Secret, json!({"metadata": metadata, "data": data}))
            .await
    }
}

fn volume(claim: &Object) -> Volume {
    Volume {
        uid: claim.uid().to_owned(),
        owner: claim.annotation(OWNER).map(str::to_owned),
    }
}

async fn claim(api: &mut Connection, slot: &str, uid: &str) -> Result<Option<Object>> {
    let claim = api.get(Kind::Claim, &format!("data-{slot}")).await?;
    Ok(claim.filter(|claim| claim.uid() == uid))
}

fn target(core: &Object, ordinal: u64) -> SlotTarget {
    // Zero replicas suspend the environment: a leader that is the last to stop must remove nobody.
    if (1..=ordinal).contains(&replicas(core)) {
        SlotTarget::Stopped
    } else if scale_down(core).is_some_and(|kept| ordinal >= kept) {
        SlotTarget::Decommission
    } else {
        SlotTarget::Run
    }
}

fn scale_down(core: &Object) -> Option<u64> {
    let (kept, generation) = core.annotation(annotation::SCALE_DOWN)?.split_once('@')?;
    let is_current = generation.parse() == Ok(core.generation());
    kept.parse().ok().filter(|&kept| is_current && kept > 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use SlotTarget::{Decommission, Run, Stopped};

    fn targets(replicas: u64, request: &str) -> [SlotTarget; 3] {
        let core = Object(json!({
            "metadata": {"generation": 7, "annotations": {annotation::SCALE_DOWN: request}},
            "spec": {"replicas": replicas},
        }));
        [0, 1, 2].map(|ordinal| target(&core, ordinal))
    }

    #[test]
    fn only_a_current_request_decommissions() {
        assert_eq!(targets(2, "1@7"), [Run, Decommission, Stopped]);
        for void in ["1@6", "0@7", "1", "x@7", ""] {
            assert_eq!(targets(2, void), [Run, Run, Stopped], "{void}");
        }
    }

    #[test]
    fn scaling_to_zero_removes_no_node() {
        assert_eq!(targets(0, ""), [Run; 3]);
    }
}
