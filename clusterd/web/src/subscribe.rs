//! GET /subscribe: the changes of a query as server-sent events. The format is described in
//! docs/reference/http.md, "Subscriptions over HTTP".
//!
//! Only `progress` events have an id: the last timestamp whose changes were all sent. A client that
//! comes back with it, on any node, gets the changes after that. If they were compacted meanwhile,
//! it gets a snapshot again and is told so.

use super::feed::{Event, EventFeed};
use super::{Ready, Site, error_body, refusal, session_start};
use axum::body::Body;
use axum::extract::{Query, Request, State};
use axum::http::StatusCode;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use repr::error::Result;
use repr::{SqlError, SqlState, Timestamp};
use serde::Deserialize;
use serde_json::json;
use session::Session;
use std::convert::Infallible;
use std::sync::Arc;
use tokio::sync::mpsc;

#[derive(Deserialize)]
pub(super) struct SubscribeParams {
    query: String,
    user: Option<String>,
    database: Option<String>,
}

pub(super) async fn subscribe(
    Ready(adapter): Ready,
    State(site): State<Site>,
    Query(asked): Query<SubscribeParams>,
    request: Request,
) -> Response {
    let (request, _) = request.into_parts();
    let request = Request::from_parts(request, ());
    if let Err(refused) = site.check_host(&request) {
        return (StatusCode::FORBIDDEN, refused).into_response();
    }
    // Unlike a POST of JSON, every web page can have its visitor's browser send a GET.
    let origin = request.headers().get("sec-fetch-site");
    if origin.is_some_and(|origin| origin == "cross-site") {
        return (
            StatusCode::FORBIDDEN,
            "pages of other sites cannot subscribe\n",
        )
            .into_response();
    }
    let permit = match site.stream_permit(&request) {
        Ok(permit) => permit,
        Err(error) => return refusal(&error),
    };
    let opened = async {
        let mut start = session_start(&request);
        let login = adapter.admit_head(&mut start).await?;
        let login = adapter
            .admit_rest(login, &mut start, asked.user, asked.database)
            .await?;
        let session = Session::enter(Arc::clone(&adapter), login, start)?;
        EventFeed::open(session, &asked.query, last_event(&request)?).await
    };
    let feed = match opened.await {
        Ok(feed) => feed,
        Err(error) => return refusal(&error),
    };
    // A task of its own ends the session even if the client reads nothing.
    let (events, mut sent) = mpsc::channel(1);
    let work = async move {
        feed.run(events).await;
        drop(permit);
    };
    drop(
        adapter
            .host
            .spawn
            .spawn("http-subscription", Box::pin(work)),
    );
    let body = futures::stream::poll_fn(move |context| {
        let next = sent.poll_recv(context);
        next.map(|event| event.map(encode).map(Ok::<_, Infallible>))
    });
    let head = [
        (CONTENT_TYPE, "text/event-stream"),
        (CACHE_CONTROL, "no-store"),
    ];
    (head, Body::from_stream(body)).into_response()
}

fn last_event(request: &Request<()>) -> Result<Option<Timestamp>> {
    let Some(id) = request.headers().get("last-event-id") else {
        return Ok(None);
    };
    let time = id.to_str().ok().and_then(|id| id.parse().ok());
    let invalid = || {
        SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            "Last-Event-ID is not the id of a progress event",
        )
    };
    time.map(Some).ok_or_else(invalid)
}

fn encode(next: Event) -> String {
    match next {
        Event::Start {
            columns,
            order: _,
            resumed,
        } => event("start", &json!({ "columns": columns, "resumed": resumed })),
        Event::Changes(changes) => event("changes", &json!(changes)),
        Event::Progress(time) => {
            let progress = event("progress", &json!({ "timestamp": time.to_string() }));
            format!("id: {time}\n{progress}")
        }
        Event::End => event("end", &json!({})),
        Event::Failure(error) => event("failure", &error_body(&error)),
    }
}

/// JSON has no line breaks, so the data is one line.
fn event(kind: &str, data: &serde_json::Value) -> String {
    format!("event: {kind}\ndata: {data}\n\n")
}
