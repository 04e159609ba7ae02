//! POST /api/webhook/database/schema/source: a request becomes rows of a source, on any node. The
//! answer is 200 only after their commit. See docs/reference/webhooks.md.

mod rows;

use super::request::BODY_WITHIN;
use super::{Ready, RouteState, error_body};
use axum::Json;
use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::http::header::{CONTENT_ENCODING, CONTENT_LENGTH, RETRY_AFTER};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use catalog::session::Session;
use catalog::webhook::Check;
use catalog::{Catalog, Item, Origin};
use executor::blocking::block_in_place_if;
use futures::StreamExt;
use host::metrics::{IntCounterVec, counter_vec};
use node::env::Env;
use node::env::WEBHOOK_SESSIONS_FROM;
use node::outcome::unknown_outcome;
use parking_lot::Mutex;
use plan::ScalarExpr;
use planner::statement::plan_webhook_check;
use repr::ShardId;
use repr::{GlobalId, Row, SqlError, SqlState};
use rows::Delivery;
use session::adapter::Adapter;
use session::socket::{ClientSocket, Presence};
use session::transaction::ROW_BYTES;
use state::command::{Token, Write};
use state::{Outcome, Txn};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{Semaphore, oneshot};

const BODY_BYTES_MAX: usize = 2 << 20;
/// Requests at a time on a node. Each holds its body in memory.
const REQUESTS_MAX: usize = 256;
/// Larger bodies are read in `block_in_place`: they could delay the other tasks of the thread.
const INLINE_BODY_BYTES: usize = 32 << 10;

/// State shared by the webhooks of a node.
pub(super) struct Webhooks {
    /// One permit per request, which also takes one of `RouteState::statements` and has to leave
    /// some.
    requests: Arc<Semaphore>,
    sessions: Mutex<Sessions>,
    /// The planned conditions. That of a source never changes.
    checks: Mutex<BTreeMap<GlobalId, Arc<ScalarExpr>>>,
    answers: IntCounterVec,
}

/// ENV remembers one outcome for each session, so each commit in flight needs a session of its own.
#[derive(Default)]
struct Sessions {
    made: u64,
    /// Idle sessions: each one's number, and the sequence number of its last commit.
    free: Vec<(u64, u64)>,
}

/// Ends the work on a request when its sender has left.
struct Sender(Option<ClientSocket>);

impl Sender {
    fn compute<T>(self: &Arc<Self>, body: &[u8], work: impl FnOnce() -> T) -> T {
        let sender: Arc<Sender> = Arc::clone(self);
        block_in_place_if(body.len() > INLINE_BODY_BYTES, || {
            repr::json::limit_exponents(body.len(), || plan::interruptible(sender, work))
        })
    }
}

impl plan::Interrupt for Sender {
    fn check(&self) -> Result<(), SqlError> {
        // Only long work asks, so another thread may take over the other tasks of this one.
        match host::block_in_place(|| self.0.map(ClientSocket::presence)) {
            None | Some(Presence::Present) => Ok(()),
            Some(Presence::Terminated | Presence::Gone) => Err(SqlError::new(
                SqlState::QUERY_CANCELED,
                "the sender has left",
            )),
        }
    }
}

/// Why a request adds no rows.
struct Refusal(StatusCode, SqlError);

impl Refusal {
    fn new(status: StatusCode, sqlstate: SqlState, message: impl Into<String>) -> Refusal {
        Refusal(status, SqlError::new(sqlstate, message.into()))
    }

    fn with_hint(self, hint: &str) -> Refusal {
        Refusal(self.0, self.1.with_hint(hint))
    }

    fn too_large(message: String) -> Refusal {
        Refusal::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            message,
        )
        .with_hint("Send several smaller requests, or use COPY.")
    }
}

/// Not the sender's fault: it should try again.
impl From<SqlError> for Refusal {
    fn from(error: SqlError) -> Refusal {
        Refusal(StatusCode::SERVICE_UNAVAILABLE, error)
    }
}

pub(super) async fn deliver(
    Ready(adapter): Ready,
    State(site): State<RouteState>,
    Path(name): Path<(String, String, String)>,
    request: Request,
) -> Response {
    let mut is_known = false;
    let delivered = try_deliver(&adapter, &site, &name, request, &mut is_known).await;
    let status = delivered
        .as_ref()
        .map_or_else(|refusal| refusal.0, |_| StatusCode::OK);
    // Names that unauthenticated clients make up must not become metrics.
    let source = if is_known {
        format!("{}.{}.{}", name.0, name.1, name.2)
    } else {
        String::new()
    };
    site.webhooks
        .answers
        .with_label_values(&[&source, status.as_str()])
        .inc();
    match delivered {
        Ok(rows) => Json(serde_json::json!({ "rows": rows })).into_response(),
        Err(Refusal(_, error)) if status == StatusCode::SERVICE_UNAVAILABLE => {
            (status, [(RETRY_AFTER, "1")], Json(error_body(&error))).into_response()
        }
        Err(Refusal(_, error)) => (status, Json(error_body(&error))).into_response(),
    }
}

/// Returns the number of new rows.
async fn try_deliver(
    adapter: &Arc<Adapter>,
    site: &RouteState,
    name: &(String, String, String),
    request: Request,
    is_known: &mut bool,
) -> Result<usize, Refusal> {
    let places =
        [&site.webhooks.requests, &site.statements].map(|p| Arc::clone(p).try_acquire_owned());
    if places.iter().any(Result::is_err) {
        return Err(SqlError::new(
            SqlState::TOO_MANY_CONNECTIONS,
            "too many requests are being answered already",
        )
        .into());
    }
    let is_foreign = site.hosts.check(&request).is_err()
        || request
            .headers()
            .get("sec-fetch-site")
            .is_some_and(|from| from == "cross-site");
    let (head, body) = request.into_parts();
    let body = tokio::select! {
        biased;
        body = read_body(&head.headers, body) => body?,
        () = adapter.host().clock.sleep(BODY_WITHIN) => {
            let message = "the body has not arrived in time";
            let status = StatusCode::REQUEST_TIMEOUT;
            return Err(Refusal::new(status, SqlState::QUERY_CANCELED, message));
        }
    };
    // The source or its secret may just have been changed on another node.
    let state = adapter.read_points().join().await?.state;
    let source = find(state.catalog(), name).cloned();
    let Some((source, Some(Origin::Webhook(webhook)))) =
        source.as_ref().map(|item| (item, item.origin()))
    else {
        return Err(Refusal::new(
            StatusCode::NOT_FOUND,
            SqlState::UNDEFINED_TABLE,
            "there is no such webhook",
        ));
    };
    *is_known = true;
    let delivery = Delivery {
        headers: &head.headers,
        body: &body,
    };
    let sender = Arc::new(Sender(head.extensions.get().copied()));
    match &webhook.check {
        Some(check) => {
            let condition = site.webhooks.condition(state.catalog(), source.id, check)?;
            let (outside, now) = (adapter.upstream_context(&state), adapter.now());
            sender.compute(&body, || delivery.check(check, &condition, outside, now))?;
        }
        // Otherwise every web page could have its visitor's browser write to a node on a laptop.
        None if is_foreign => {
            return Err(Refusal::new(
                StatusCode::FORBIDDEN,
                SqlState::INSUFFICIENT_PRIVILEGE,
                "a webhook without CHECK takes no requests for other sites or host names",
            ));
        }
        None => {}
    }
    drop(state);
    let columns = source.columns().unwrap_or_default();
    let rows = sender.compute(&body, || delivery.rows(webhook, columns, adapter.now()))?;
    // A task of its own gives the session back even if the sender leaves.
    let (reply, answer) = oneshot::channel();
    let (webhooks, own, source) = (
        Arc::clone(&site.webhooks),
        Arc::clone(adapter),
        Arc::clone(source),
    );
    let commit = async move {
        let _ = reply.send(webhooks.commit(&own, &source, rows).await);
        drop(places);
    };
    drop(adapter.host().spawn.spawn("webhook", Box::pin(commit)));
    answer
        .await
        .unwrap_or_else(|_| Err(unknown_outcome().into()))
}

fn find<'a>(
    catalog: &'a Catalog,
    (database, schema, name): &(String, String, String),
) -> Option<&'a Arc<Item>> {
    let schema = catalog.schema_by_name(catalog.database_by_name(database)?.id, schema)?;
    catalog.item_by_name(schema.id, name)
}

async fn read_body(headers: &HeaderMap, body: Body) -> Result<Vec<u8>, Refusal> {
    if headers
        .get(CONTENT_ENCODING)
        .is_some_and(|encoding| encoding != "identity")
    {
        return Err(Refusal::new(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            SqlState::FEATURE_NOT_SUPPORTED,
            "compressed bodies are not supported",
        )
        .with_hint("Send it without Content-Encoding."));
    }
    let too_large = || Refusal::too_large(format!("a body has at most {BODY_BYTES_MAX} bytes"));
    let announced = headers
        .get(CONTENT_LENGTH)
        .and_then(|length| length.to_str().ok()?.parse::<u64>().ok());
    if announced.is_some_and(|length| length > BODY_BYTES_MAX as u64) {
        return Err(too_large());
    }
    let (mut pieces, mut bytes) = (body.into_data_stream(), vec![]);
    while let Some(piece) = pieces.next().await {
        let piece = piece.map_err(|_| {
            Refusal::new(
                StatusCode::BAD_REQUEST,
                SqlState::PROTOCOL_VIOLATION,
                "the body is incomplete",
            )
        })?;
        if bytes.len() + piece.len() > BODY_BYTES_MAX {
            return Err(too_large());
        }
        bytes.extend_from_slice(&piece);
    }
    Ok(bytes)
}

/// Turns a large batch into a load, if that is possible. Returns the writes and checks that commit it.
async fn bypass_log(
    env: &Env,
    shard: ShardId,
    writes: Vec<Write>,
) -> (Vec<Write>, Vec<state::command::Check>) {
    let updates = writes.iter().flat_map(|write| &write.updates);
    let bytes: usize = updates.map(|(row, _)| row.byte_len() + ROW_BYTES).sum();
    if env
        .batch_load_bytes(shard, 0)
        .is_none_or(|least| bytes < least)
    {
        return (writes, vec![]);
    }
    let writes = Arc::new(writes);
    match env.write_small_load(shard, Arc::clone(&writes)).await {
        Ok(load) => (vec![], vec![load]),
        Err(error) => {
            tracing::debug!(%error, "a batch of a webhook goes through the log");
            (Arc::unwrap_or_clone(writes), vec![])
        }
    }
}

impl Webhooks {
    pub fn new(requests_max: usize) -> Webhooks {
        Webhooks {
            requests: Arc::new(Semaphore::new(requests_max.min(REQUESTS_MAX))),
            sessions: Mutex::default(),
            checks: Mutex::default(),
            answers: counter_vec(
                "clusterd_webhook_requests_total",
                "Requests to webhooks, by the status of the answer.",
                &["source", "status"],
            ),
        }
    }

    fn condition(
        &self,
        catalog: &Catalog,
        source: GlobalId,
        check: &Check,
    ) -> Result<Arc<ScalarExpr>, SqlError> {
        if let Some(condition) = self.checks.lock().get(&source) {
            return Ok(Arc::clone(condition));
        }
        let condition = Arc::new(plan_webhook_check(catalog, check)?);
        let mut checks = self.checks.lock();
        checks.retain(|id, _| catalog.item(*id).is_some());
        checks.insert(source, Arc::clone(&condition));
        Ok(condition)
    }

    async fn commit(
        &self,
        adapter: &Adapter,
        source: &Item,
        rows: Vec<Row>,
    ) -> Result<usize, Refusal> {
        let (count, Some(shard)) = (rows.len(), source.shard().filter(|_| !rows.is_empty())) else {
            return Ok(0);
        };
        let writes = vec![Write {
            shard,
            updates: rows.into_iter().map(|row| (row, 1)).collect(),
            truncate: false,
        }];
        let (writes, checks) = bypass_log(adapter.env(), shard, writes).await;
        adapter.env().wait_for_flush(&writes).await?;
        let (number, last) = self.sessions.lock().take();
        let txn = Txn {
            token: Token {
                session: Session {
                    gateway: adapter.gateway(),
                    number,
                },
                seq: last + 1,
                base: adapter.env().storage().view().applied(),
            },
            // The columns of a source never change, and a dropped one has no shard.
            schema: vec![],
            catalog_ops: vec![],
            checks,
            writes,
            staged: 0,
        };
        let outcome = adapter.committer().commit(source.cluster(), txn).await;
        self.sessions.lock().free.push((number, last + 1));
        match outcome? {
            Outcome::Committed { .. } => Ok(count),
            // The delivery is there already.
            Outcome::UniqueViolation { .. } => Ok(0),
            Outcome::NoSpace => Err(node::env::leader_full().into()),
            Outcome::TooLarge { limit_bytes } => Err(SqlError::new(
                SqlState::DISK_FULL,
                format!("all tables together hold at most {limit_bytes} bytes"),
            )
            .into()),
            _ => Err(SqlError::conflict().into()),
        }
    }
}

impl Sessions {
    fn take(&mut self) -> (u64, u64) {
        self.free.pop().unwrap_or_else(|| {
            self.made += 1;
            (WEBHOOK_SESSIONS_FROM + self.made, 0)
        })
    }
}
