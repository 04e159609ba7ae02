//! The JSON messages on the socket. They are private to the page, which has the same types.

use crate::results::{StatementResult, shorten};
use bytes::Bytes;
use repr::SqlError;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use web::feed::{Change, ColumnOrder};
use web::values::MessageMemory;

/// Chosen by the page, and repeated in each reply.
pub type RequestId = u64;

#[derive(Deserialize)]
#[serde(
    tag = "type",
    rename_all = "camelCase",
    rename_all_fields = "camelCase"
)]
pub enum Request {
    /// Repeats a query. Each `Result` or `Error` differs from the one before.
    Watch {
        id: RequestId,
        #[serde(flatten)]
        query: Query,
        every_ms: u64,
        /// By default that of the socket.
        database: Option<String>,
    },
    /// Answered by `Start`, then `Changes` and `Progress`, until `End` or `Error`.
    Subscribe { id: RequestId, sql: String },
    /// Runs one statement in a session of its own. Answered by `Result` or `Error`.
    Query {
        id: RequestId,
        #[serde(flatten)]
        query: Query,
    },
    /// Ends one of the above. Replies that are on their way still arrive.
    Stop { id: RequestId },
    /// Runs statements in the editor's session. The next must wait for `Done`.
    Run { id: RequestId, sql: String },
    /// Cancels the run.
    Cancel,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub struct Query {
    pub sql: String,
    #[serde(default)]
    params: Vec<Option<String>>,
}

impl Query {
    pub fn params(&self) -> Vec<Option<Bytes>> {
        self.params
            .iter()
            .map(|text| text.clone().map(Bytes::from))
            .collect()
    }
}

#[derive(Serialize)]
#[serde(
    tag = "type",
    rename_all = "camelCase",
    rename_all_fields = "camelCase"
)]
pub enum Reply {
    /// The first message, unless that is `Closed`.
    Hello {
        user: String,
        database: String,
        node: u64,
        version: &'static str,
        sql_port: Option<u16>,
    },
    /// Lets the page notice a silent node: scripts cannot see pings.
    Heartbeat,
    /// The last message.
    Closed(Value),
    Result(StatementResult),
    Error(Value),
    Start {
        columns: Vec<Value>,
        order: Vec<ColumnOrder>,
    },
    Changes {
        changes: Vec<Change>,
        #[serde(skip)]
        _memory: MessageMemory,
    },
    Progress {
        timestamp: String,
    },
    End,
    Started {
        pid: i32,
    },
    Notice {
        severity: &'static str,
        message: String,
        detail: Option<String>,
        hint: Option<String>,
    },
    Done {
        transaction: &'static str,
    },
}

impl Reply {
    /// An error may quote a huge value.
    pub fn error(mut error: SqlError) -> Reply {
        shorten([&mut error.message]);
        shorten(&mut error.detail);
        shorten(&mut error.hint);
        Reply::Error(web::error_body(&error))
    }

    pub fn closed(error: &SqlError) -> Reply {
        Reply::Closed(web::error_body(error))
    }

    pub fn encode(&self) -> String {
        serde_json::to_string(self).expect("replies are objects")
    }

    pub fn to(&self, id: RequestId) -> String {
        with_id(&self.encode(), id)
    }
}

/// Adds the id to an encoded reply, which many sockets may share.
pub fn with_id(reply: &str, id: RequestId) -> String {
    format!("{{\"id\":{id},{}", &reply[1..])
}
