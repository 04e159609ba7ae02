//! GET /subscribe: the changes of a query as server-sent events. The format is described in
//! docs/reference/http.md, "Subscriptions over HTTP".
//!
//! Only `progress` events have an id, a [`ResumeToken`]. A client that comes back with it, on any
//! node, gets the changes after that. If they no longer fit its rows, it gets a snapshot again and
//! is told so.

use super::feed::{Event, EventFeed};
use super::{Ready, RouteState, check_texts, error_body, error_response, refusal, session_start};
use crate::origins;
use crate::values::MessageMemory;
use axum::body::Body;
use axum::extract::{Query, Request, State};
use axum::http::StatusCode;
use axum::http::header::ACCEPT;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use frontend::pgwire::errors::count_error;
use futures::{Stream, StreamExt, stream};
use planner::plans::ResumeToken;
use repr::Feature;
use repr::error::Result;
use repr::{SqlError, SqlState};
use serde::{Deserialize, Serialize};
use serde_json::json;
use session::Session;
use session::adapter::Adapter;
use session::adapter::SessionStart;
use session::subject::paced;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;

/// Proxies close connections that are silent for a minute.
const KEEP_ALIVE_EVERY: Duration = Duration::from_secs(10);
/// An error of the first rows that comes within this time decides the status, except for browsers.
const STATUS_WITHIN: Duration = Duration::from_secs(1);
/// The time after which a browser connects again.
const RETRY_MS: u32 = 1000;

#[derive(Deserialize)]
pub(super) struct SubscribeParams {
    query: String,
    user: Option<String>,
    database: Option<String>,
    /// A page cannot give a new EventSource a header.
    last_event_id: Option<String>,
}

pub(super) async fn subscribe(
    ready: Result<Ready, (StatusCode, String)>,
    State(site): State<RouteState>,
    Query(asked): Query<SubscribeParams>,
    request: Request,
) -> Response {
    let (request, _) = request.into_parts();
    let request = Request::from_parts(request, ());
    let start = match &ready {
        Ok(Ready(adapter)) => site.start_for_host(adapter, &request, false),
        Err(_) => site.check_host(&request).map(|()| session_start(&request)),
    };
    let start = match start {
        Ok(start) => SessionStart {
            is_stream: true,
            ..start
        },
        Err(refused) => return (StatusCode::FORBIDDEN, refused).into_response(),
    };
    // Unlike a POST of JSON, every web page can have its visitor's browser send a GET.
    let origin = request.headers().get("sec-fetch-site");
    if origin.is_some_and(|origin| origin == "cross-site") && !origins::is_listed(&site, &request) {
        return (
            StatusCode::FORBIDDEN,
            "pages of other sites cannot subscribe\n",
        )
            .into_response();
    }
    // An EventSource gives up for good after any other status than 200.
    let mut accepted = request
        .headers()
        .get_all(ACCEPT)
        .iter()
        .filter_map(|types| types.to_str().ok());
    let is_event_source =
        accepted.any(|types| types.to_ascii_lowercase().contains("text/event-stream"));
    let adapter = match ready {
        Ok(Ready(adapter)) => adapter,
        Err((_, stage)) if is_event_source => {
            return retry_later(SqlError::new(
                SqlState::CANNOT_CONNECT_NOW,
                stage.trim_end(),
            ));
        }
        Err(starting) => return starting.into_response(),
    };
    let mut events = match open(&adapter, &site, asked, start, &request).await {
        Ok(events) => events,
        Err(error) if is_event_source && is_transient(&error) => return retry_later(error),
        Err(error) => return refusal(&error),
    };
    let wait = if is_event_source {
        Duration::ZERO
    } else {
        STATUS_WITHIN
    };
    let first = tokio::select! {
        biased;
        first = events.recv(), if !is_event_source => first,
        () = adapter.host().clock.sleep(wait) => None,
    };
    if let Some(Event::Failure(error)) = &first {
        return error_response(error);
    }
    let rest = stream::unfold((events, adapter), async |(mut events, adapter)| {
        let text = tokio::select! {
            biased;
            event = events.recv() => encode(for_all_nodes(event?, &adapter)),
            () = adapter.host().clock.sleep(KEEP_ALIVE_EVERY) => ": keep-alive\n\n".into(),
        };
        Some((text, (events, adapter)))
    });
    event_stream(stream::iter(first.map(encode)).chain(rest))
}

async fn open(
    adapter: &Arc<Adapter>,
    site: &RouteState,
    asked: SubscribeParams,
    mut start: SessionStart,
    request: &Request<()>,
) -> Result<mpsc::Receiver<Event>> {
    let permit = site.stream_permit(request)?;
    check_texts([
        Some(&asked.query),
        asked.user.as_ref(),
        asked.database.as_ref(),
    ])?;
    adapter.subscriptions().start_turn(adapter.host()).await?;

    let login = adapter.admit_head(&mut start).await?;
    let login = adapter
        .admit_rest(login, &mut start, asked.user, asked.database)
        .await?;
    let session = Session::enter(Arc::clone(adapter), login, start)?;
    let header = request
        .headers()
        .get("last-event-id")
        .map(|id| String::from_utf8_lossy(id.as_bytes()).into_owned());
    let after = header.or(asked.last_event_id).filter(|id| !id.is_empty());
    let subject = session.subject().cloned();
    let feed = EventFeed::open(
        session,
        &asked.query,
        after.map(|id| id.parse()).transpose()?,
    );
    let feed = paced(subject.clone(), Box::pin(feed)).await?;
    // A task of its own ends the session even if the client reads nothing.
    let (events, sent) = mpsc::channel(1);
    let work = async move {
        paced(subject, Box::pin(feed.run(events))).await;
        drop(permit);
    };
    drop(
        adapter
            .host()
            .spawn
            .spawn("http-subscription", Box::pin(work)),
    );
    Ok(sent)
}

/// Whether the same request may succeed later, or on another node.
pub(crate) fn is_transient(error: &SqlError) -> bool {
    ["08", "40", "53", "55", "57", "58"]
        .iter()
        .any(|class| error.sqlstate.as_str().starts_with(class))
}

fn retry_later(error: SqlError) -> Response {
    count_error(&error);
    event_stream(stream::iter([encode(Event::Failure(error))]))
}

fn event_stream(events: impl Stream<Item = Bytes> + Send + 'static) -> Response {
    let head = [
        ("content-type", "text/event-stream"),
        ("cache-control", "no-store"),
        // Otherwise nginx holds events back until its buffer is full.
        ("x-accel-buffering", "no"),
    ];
    (head, Body::from_stream(events.map(Ok::<_, Infallible>))).into_response()
}

/// Nodes of release 0.3.0 refuse an id with a fingerprint.
fn for_all_nodes(mut event: Event, adapter: &Adapter) -> Event {
    if let Event::Progress(ResumeToken { fingerprint, .. }) = &mut event
        && !adapter.env().has_feature(Feature::ResumeFingerprints)
    {
        *fingerprint = None;
    }
    event
}

/// An event whose memory stays counted until the connection has written it.
struct CountedEvent {
    text: Vec<u8>,
    _memory: MessageMemory,
}

impl AsRef<[u8]> for CountedEvent {
    fn as_ref(&self) -> &[u8] {
        &self.text
    }
}

fn encode(next: Event) -> Bytes {
    let text = match next {
        Event::Start {
            columns,
            order: _,
            resumed,
        } => event("start", &json!({ "columns": columns, "resumed": resumed })),
        Event::Changes(changes, memory) => {
            return Bytes::from_owner(CountedEvent {
                text: event("changes", &changes),
                _memory: memory,
            });
        }
        Event::Progress(token) => {
            let progress = event("progress", &json!({ "timestamp": token.time.to_string() }));
            [format!("id: {token}\n").into_bytes(), progress].concat()
        }
        Event::End => event("end", &json!({})),
        Event::Failure(error) => {
            let failure = event("failure", &error_body(&error));
            [format!("retry: {RETRY_MS}\n").into_bytes(), failure].concat()
        }
    };
    text.into()
}

/// JSON has no line breaks, so the data is one line.
fn event(kind: &str, data: &impl Serialize) -> Vec<u8> {
    let mut text = format!("event: {kind}\ndata: ").into_bytes();
    serde_json::to_writer(&mut text, data).expect("events have a form in JSON");
    text.extend_from_slice(b"\n\n");
    text
}
