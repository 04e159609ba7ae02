//! The JSON messages of GET /live. docs/reference/live.md describes them.

use crate::error_body;
use crate::subscribe::is_transient;
use plan::mir::ColumnOrder;
use repr::SqlError;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Chosen by the client.
pub type Id = u64;

/// The time after which a client should repeat a request that may succeed later.
const RETRY_MS: u64 = 1000;

#[derive(Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Request {
    Auth(Credentials),
    Subscribe {
        subscriptions: Vec<SubscriptionRequest>,
    },
    Unsubscribe {
        ids: Vec<Id>,
    },
    Sync {
        id: Id,
    },
}

#[derive(Deserialize)]
pub struct Credentials {
    pub token: Option<String>,
    pub user: Option<String>,
    pub password: Option<String>,
    pub database: Option<String>,
}

#[derive(Deserialize)]
pub struct SubscriptionRequest {
    pub id: Id,
    pub query: String,
    #[serde(default)]
    pub params: Vec<Value>,
    pub resume: Option<Resume>,
}

/// The token of a `start`, and the timestamp of the last `progress` after it.
#[derive(Deserialize)]
pub struct Resume {
    pub token: String,
    pub timestamp: String,
}

#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Reply<'a> {
    Ready {
        #[serde(skip_serializing_if = "Option::is_none")]
        expires_in_ms: Option<u64>,
    },
    Start {
        id: Id,
        columns: Vec<Value>,
        order: &'a [ColumnOrder],
        resumed: bool,
        token: String,
    },
    Changes {
        id: Id,
        changes: Vec<Change>,
    },
    Progress {
        /// As text, because JavaScript's numbers are too short.
        timestamp: String,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        synced: Vec<Id>,
    },
    /// Without an id it is the last message of the socket.
    Failure {
        #[serde(skip_serializing_if = "Option::is_none")]
        id: Option<Id>,
        error: Value,
        #[serde(skip_serializing_if = "Option::is_none")]
        retry_ms: Option<u64>,
    },
    Heartbeat,
}

#[derive(Serialize)]
pub struct Change {
    pub diff: i64,
    pub row: Vec<Option<String>>,
}

impl Reply<'_> {
    pub fn failure(id: Option<Id>, error: &SqlError) -> Reply<'static> {
        crate::count_error(error);
        let may_pass = is_transient(error) && error.sqlstate != repr::SqlState::PROTOCOL_VIOLATION
            || error.is_compacted();
        Reply::Failure {
            id,
            error: error_body(error)["error"].take(),
            retry_ms: may_pass.then_some(RETRY_MS),
        }
    }

    pub fn encode(&self) -> String {
        serde_json::to_string(self).expect("replies are objects")
    }
}
