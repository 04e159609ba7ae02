//! GET /subscribe: the changes of a query as server-sent events. The format is described in
//! docs/reference/http.md, "Subscriptions over HTTP".
//!
//! Only `progress` events have an id: the last timestamp whose changes were all sent. A client that
//! comes back with it, on any node, gets the changes after that. If they were compacted meanwhile,
//! it gets a snapshot again and is told so.

use super::serve::ActiveRequest;
use super::{Ready, Site, error_body, refusal, session_start, values};
use axum::body::Body;
use axum::extract::{Query, Request, State};
use axum::http::StatusCode;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use executor::introspection::latest_names;
use executor::prepare;
use frontend::pgwire::errors::count_error;
use frontend::script::run_simple;
use repr::error::Result;
use repr::{Datum, Row, SqlError, SqlState, Timestamp};
use serde::Deserialize;
use serde_json::json;
use session::Session;
use session::statement::output::Output;
use session::statement::subscription::Subscription;
use std::convert::Infallible;
use std::sync::Arc;
use syntax::ast::sql::{Expr, Value};
use syntax::ast::{AsOf, OptionValue, Statement, WithOption};
use syntax::parse::Parsed;
use tokio::sync::mpsc;

/// An event with changes is sent when it has this size, or when no more are at hand.
const EVENT_BYTES: usize = 64 * 1024;
/// The columns of a subscription before those of its query: timestamp, whether it is progress,
/// count.
const OWN_COLUMNS: usize = 3;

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
    if let Err(refused) = site.hosts.check(&request) {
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
    let places = [&site.subscriptions, &site.statements].map(|p| Arc::clone(p).try_acquire_owned());
    if places.iter().any(Result::is_err) {
        return refusal(&SqlError::new(
            SqlState::TOO_MANY_CONNECTIONS,
            "too many subscriptions over HTTP",
        ));
    }
    let opened = async {
        let mut start = session_start(&request);
        let login = adapter.admit_head(&mut start).await?;
        let login = adapter
            .admit_rest(login, &mut start, asked.user, asked.database)
            .await?;
        let session = Session::enter(Arc::clone(&adapter), login, start)?;
        Feed::open(session, &asked.query, last_event(&request)?).await
    };
    let feed = match opened.await {
        Ok(feed) => feed,
        Err(error) => return refusal(&error),
    };
    // A task of its own ends the session even if the client reads nothing.
    let (events, mut sent) = mpsc::channel(1);
    let busy = request.extensions().get::<Arc<ActiveRequest>>().cloned();
    let work = async move {
        feed.run(events).await;
        drop((places, busy));
    };
    drop(
        adapter
            .host
            .spawn
            .spawn("http-subscription", Box::pin(work)),
    );
    let body = futures::stream::poll_fn(move |context| {
        let next = sent.poll_recv(context);
        next.map(|event| event.map(Ok::<Bytes, Infallible>))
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

/// A subscription, and the session that it runs in.
struct Feed {
    session: Session,
    subscription: Subscription,
    /// Whether it goes on where the client has stopped.
    resumed: bool,
    /// Its first row, which shows that it has begun.
    first: Option<Row>,
}

impl Feed {
    async fn open(mut session: Session, text: &str, after: Option<Timestamp>) -> Result<Feed> {
        session.set_active(text);
        // An id of the future is from another environment. The stream would be silent until then.
        let now = session.adapter.read_points.join().await?.ts;
        let after = after.filter(|after| *after <= now);
        let mut begun = begin(&mut session, text, after).await;
        let is_compacted =
            after.is_some() && begun.as_ref().is_err_and(|error| error.is_compacted());
        if is_compacted {
            begun = begin(&mut session, text, None).await;
        }
        let (subscription, first) = begun?;
        Ok(Feed {
            session,
            subscription,
            resumed: after.is_some() && !is_compacted,
            first,
        })
    }

    /// Until the subscription or its session ends, or the client leaves.
    async fn run(mut self, events: mpsc::Sender<Bytes>) {
        let cancel = Arc::clone(&self.session.cancel);
        let _running = cancel.running(None);
        let ended = tokio::select! {
            biased;
            interrupt = cancel.interrupted() => Err(interrupt.into()),
            () = events.closed() => return,
            ended = self.send_all(&events) => ended,
        };
        drop(self);
        let last = match ended {
            Ok(()) => event("end", &json!({})),
            Err(error) => {
                count_error(&error);
                event("failure", &error_body(&error))
            }
        };
        let _ = events.send(last.into()).await;
    }

    async fn send_all(&mut self, events: &mpsc::Sender<Bytes>) -> Result<()> {
        // If the client has left, `run` notices it.
        let send = async |text: String| drop(events.send(text.into()).await);
        let desc = Arc::clone(&self.subscription.desc);
        let columns = &values::columns(&desc)[OWN_COLUMNS..];
        let start = json!({ "columns": columns, "resumed": self.resumed });
        send(event("start", &start)).await;
        let mut next = self.first.take();
        while next.is_some() {
            let names = latest_names(&self.session, &desc);
            let (mut changes, mut bytes, mut complete) = (vec![], 0, None);
            // `Some(None)` after the last row.
            let mut at_hand = Some(next);
            while let Some(Some(row)) = &at_hand {
                let mut own = row.iter();
                match (own.next(), own.next(), own.next()) {
                    (Some(Datum::MzTimestamp(upper)), Some(Datum::Bool(true)), _) => {
                        complete = self.subscription.complete_through(upper);
                    }
                    (Some(Datum::MzTimestamp(time)), _, Some(Datum::Int64(diff))) => {
                        let cells = &values::cells(row, &desc, names.as_deref())[OWN_COLUMNS..];
                        changes.push(
                            json!({ "timestamp": time.to_string(), "diff": diff, "row": cells }),
                        );
                        bytes += row.byte_len();
                    }
                    _ => return Err(SqlError::internal("a change without its timestamp")),
                }
                at_hand = if complete.is_none() && bytes < EVENT_BYTES {
                    self.subscription.next_at_hand().transpose()?
                } else {
                    None
                };
            }
            let mut text = String::new();
            if !changes.is_empty() {
                text += &event("changes", &changes.into());
            }
            if let Some(time) = complete {
                let progress = event("progress", &json!({ "timestamp": time.to_string() }));
                text += &format!("id: {time}\n{progress}");
            }
            if !text.is_empty() {
                send(text).await;
            }
            next = self.subscription.next().await?;
        }
        Ok(())
    }
}

/// Starts the SUBSCRIBE in `text` with progress, and waits for its first row. `after`: without a
/// snapshot, from that time on.
async fn begin(
    session: &mut Session,
    text: &str,
    after: Option<Timestamp>,
) -> Result<(Subscription, Option<Row>)> {
    let refused = || {
        SqlError::new(
            SqlState::SYNTAX_ERROR,
            "the query has to be one SUBSCRIBE statement",
        )
        .with_hint("Other statements go to POST /sql.")
    };
    let [mut parsed] =
        <[Parsed; 1]>::try_from(prepare::parse(session, text)?).map_err(|_| refused())?;
    let Statement::Subscribe(subscribe) = Arc::make_mut(&mut parsed.statement) else {
        return Err(refused());
    };
    // The last of equal options counts.
    let option = |name: &str, value: bool| WithOption {
        name: name.to_owned(),
        value: Some(OptionValue::Word(value.to_string())),
    };
    subscribe.options.push(option("progress", true));
    if let Some(time) = after {
        subscribe.options.push(option("snapshot", false));
        subscribe.as_of = Some(AsOf {
            at_least: false,
            expr: Expr::value(Value::Number(time.to_string(), false)),
        });
    }
    let Output::Subscribe(mut subscription) = run_simple(session, parsed).await? else {
        return Err(refused());
    };
    let _running = session.cancel.running(None);
    let first = tokio::select! {
        biased;
        interrupt = session.cancel.interrupted() => return Err(interrupt.into()),
        first = subscription.next() => first?,
    };
    Ok((*subscription, first))
}

/// JSON has no line breaks, so the data is one line.
fn event(kind: &str, data: &serde_json::Value) -> String {
    format!("event: {kind}\ndata: {data}\n\n")
}
