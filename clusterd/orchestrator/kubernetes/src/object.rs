//! Objects of the API, as JSON. A missing field reads as empty, which is how the API omits defaults.

use crate::release::label;
use base64::prelude::{BASE64_STANDARD, Engine};
use orchestrator::TokenText;
use serde_json::{Value, json};
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Budget,
    Claim,
    ConfigMap,
    Event,
    Node,
    Pod,
    Secret,
    StatefulSet,
}

impl Kind {
    pub fn group_path(self) -> &'static str {
        match self {
            Kind::Budget => "/apis/policy/v1",
            Kind::StatefulSet => "/apis/apps/v1",
            Kind::Claim | Kind::ConfigMap | Kind::Event | Kind::Node | Kind::Pod | Kind::Secret => {
                "/api/v1"
            }
        }
    }
}

/// The name in paths and Roles.
impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Kind::Budget => "poddisruptionbudgets",
            Kind::Claim => "persistentvolumeclaims",
            Kind::ConfigMap => "configmaps",
            Kind::Event => "events",
            Kind::Node => "nodes",
            Kind::Pod => "pods",
            Kind::Secret => "secrets",
            Kind::StatefulSet => "statefulsets",
        })
    }
}

/// Not `Debug`: it may be a Secret.
pub struct Object(pub Value);

impl Object {
    pub fn name(&self) -> &str {
        text(&self.0["metadata"]["name"])
    }

    pub fn uid(&self) -> &str {
        text(&self.0["metadata"]["uid"])
    }

    /// In UTC and whole seconds, so texts compare as their times do.
    pub fn created(&self) -> &str {
        text(&self.0["metadata"]["creationTimestamp"])
    }

    /// Counts the changes of `spec`, from 1.
    pub fn generation(&self) -> u64 {
        self.0["metadata"]["generation"].as_u64().unwrap_or(0)
    }

    pub fn label(&self, key: &str) -> Option<&str> {
        self.0["metadata"]["labels"][key].as_str()
    }

    pub fn annotation(&self, key: &str) -> Option<&str> {
        self.0["metadata"]["annotations"][key].as_str()
    }

    pub fn is_terminating(&self) -> bool {
        !self.0["metadata"]["deletionTimestamp"].is_null()
    }

    /// For a pod.
    pub fn is_ready(&self) -> bool {
        let mut conditions = items(&self.0["status"]["conditions"]);
        !self.is_terminating()
            && conditions.any(|it| it["type"] == "Ready" && it["status"] == "True")
    }

    pub fn is_owned_by(&self, owner: &Object) -> bool {
        items(&self.0["metadata"]["ownerReferences"]).any(|entry| entry["uid"] == owner.uid())
    }

    /// Whether both belong to the same release and environment.
    pub fn has_identity_of(&self, other: &Object) -> bool {
        [label::NAME, label::INSTANCE, label::ENVIRONMENT]
            .iter()
            .all(|key| self.label(key) == other.label(key))
    }

    /// The `ownerReferences` of an object that is deleted with this StatefulSet.
    pub fn as_owner(&self) -> Value {
        let (name, uid) = (self.name(), self.uid());
        json!([{"apiVersion": "apps/v1", "kind": "StatefulSet", "name": name, "uid": uid}])
    }

    /// The keys of a Secret.
    pub fn keys(&self) -> impl Iterator<Item = &String> {
        let data = self.0["data"].as_object();
        data.into_iter().flat_map(|data| data.keys())
    }

    /// An entry of a Secret.
    pub fn token(&self, key: &str) -> Option<TokenText> {
        let bytes = BASE64_STANDARD.decode(text(&self.0["data"][key])).ok()?;
        let token = String::from_utf8_lossy(&bytes).trim().to_owned();
        (!token.is_empty()).then_some(TokenText(token))
    }
}

pub fn secret_value(text: &str) -> Value {
    BASE64_STANDARD.encode(text).into()
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}
