//! The JSON messages of GET /live. docs/reference/live.md describes them.

use crate::call::Arguments;
use crate::error_body;
use crate::subscribe::is_transient;
use plan::mir::ColumnOrder;
use repr::SqlError;
use repr::error::Cause;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

/// Chosen by the client.
pub type Id = u64;

/// The time after which a client should repeat a request that may succeed later.
const RETRY_MS: u64 = 1000;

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

impl Request {
    /// Reads the type first, because serde's tagged enums cannot keep arguments as text.
    pub fn parse(text: &str) -> serde_json::Result<Request> {
        #[derive(Deserialize)]
        #[serde(tag = "type", rename_all = "snake_case")]
        enum Head {
            Auth(Credentials),
            Subscribe {},
            Unsubscribe { ids: Vec<Id> },
            Sync { id: Id },
        }
        #[derive(Deserialize)]
        struct Subscribe {
            subscriptions: Vec<SubscriptionRequest>,
        }
        Ok(match serde_json::from_str(text)? {
            Head::Auth(credentials) => Request::Auth(credentials),
            Head::Subscribe {} => Request::Subscribe {
                subscriptions: serde_json::from_str::<Subscribe>(text)?.subscriptions,
            },
            Head::Unsubscribe { ids } => Request::Unsubscribe { ids },
            Head::Sync { id } => Request::Sync { id },
        })
    }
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
    pub query: Option<String>,
    pub params: Option<Box<RawValue>>,
    pub function: Option<String>,
    #[serde(default)]
    pub args: Arguments,
    /// Whether changes have sort keys.
    #[serde(default)]
    pub sort_keys: bool,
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
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
}

impl Reply<'_> {
    pub fn failure(id: Option<Id>, error: &SqlError) -> Reply<'static> {
        crate::count_error(error);
        let may_pass = is_transient(error) && error.sqlstate != repr::SqlState::PROTOCOL_VIOLATION
            || error.is_compacted();
        Reply::Failure {
            id,
            error: error_body(error)["error"].take(),
            retry_ms: match error.cause {
                Some(Cause::RetryAfter(seconds)) => Some(1000 * u64::from(seconds)),
                _ => may_pass.then_some(RETRY_MS),
            },
        }
    }

    pub fn encode(&self) -> String {
        serde_json::to_string(self).expect("replies are objects")
    }
}
