//! HTTP: liveness, readiness, metrics, webhooks, and SQL for tools that do not speak the Postgres
//! protocol.
//!
//! The life of POST /sql: [`serve`] accepts the connection, and [`router`] chooses the handler. The
//! handler authenticates the client, starts a session, runs the statements with `frontend::script`,
//! and sends the results as JSON (`answer`).
//!
//! What this is not: it neither plans nor executes statements (crates `frontend` and `executor`),
//! and binds no port (crate `server`).

#![forbid(unsafe_code)]

mod answer;
mod call;
pub mod faults;
pub mod feed;
pub mod forwarded;
mod hosts;
mod json_members;
pub mod live;
mod machine;
mod origins;
mod request;
pub mod serve;
pub mod serving;
mod subscribe;
pub mod values;
mod webhook;
pub mod websocket;

use crate::serving::StartupStatus;
use answer::Answer;
use json_members::{JsonKind, for_each_member, kind_of, string_of};
use serde_json::value::RawValue;

use axum::extract::{DefaultBodyLimit, FromRequestParts, RawQuery, Request, State};
use axum::http::StatusCode;
use axum::http::header::{AUTHORIZATION, HeaderMap, RETRY_AFTER, WWW_AUTHENTICATE};
use axum::http::request::Parts;
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use executor::subscribe::live::LivePlans;
use frontend::pgwire::errors::count_error;
use frontend::proxy::Endpoints;
use frontend::script::run_request;
use frontend::script::run_request_with;
use hosts::Hosts;
use repr::error::{Cause, ErrorKind};
use repr::format::checked_text;
use repr::{SqlError, SqlState};
use request::AdmittedRequest;
use serde::Deserialize;
use session::adapter::{Adapter, SessionStart};
use session::login::token::{Bearer, invalid_token};
use session::subject::paced;
use std::sync::Arc;

use syntax::ast::Password;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

pub use origins::is_same_origin;

/// Maximum size of the body of POST /sql.
const BODY_BYTES_MAX: usize = 16 * 1024 * 1024;

/// State shared by the routes.
#[derive(Clone)]
pub struct RouteState {
    serving: StartupStatus,
    /// The host names for which POST /sql answers.
    hosts: Arc<Hosts>,
    /// One permit per running POST /sql. Fewer than connections, so that probes and metrics are
    /// always served.
    statements: Arc<Semaphore>,
    /// One permit per socket or stream of events.
    subscriptions: Arc<Semaphore>,
    webhooks: Arc<webhook::Webhooks>,
    /// The origins whose pages may send requests with a token.
    origins: Arc<[String]>,
    live_plans: Arc<LivePlans>,
}

/// Extracts the adapter for requests that need one; returns 503 while there is none.
pub struct Ready(pub Arc<Adapter>);

impl FromRequestParts<RouteState> for Ready {
    type Rejection = (StatusCode, String);

    async fn from_request_parts(
        _parts: &mut Parts,
        site: &RouteState,
    ) -> Result<Ready, Self::Rejection> {
        let serving = &site.serving;
        let starting = || {
            let text = format!("starting: {}\n", serving.stage());
            (StatusCode::SERVICE_UNAVAILABLE, text)
        };
        serving.adapter().map(Ready).ok_or_else(starting)
    }
}

/// The permit that a long response holds. Meanwhile its connection counts as a stream, and leaves
/// its place to other requests.
pub struct StreamPermit {
    _permit: OwnedSemaphorePermit,
    _connection: Option<serve::StreamingConnection>,
}

impl RouteState {
    /// `hosts`: additional names under which POST /sql answers on loopback. `connections_max`:
    /// connection limit of the HTTP port, apart from its streams.
    pub fn new(
        serving: StartupStatus,
        hosts: Vec<String>,
        origins: Vec<String>,
        connections_max: usize,
        streams_max: usize,
    ) -> RouteState {
        RouteState {
            serving,
            hosts: Arc::new(Hosts::new(hosts)),
            statements: Arc::new(Semaphore::new(connections_max - connections_max / 4)),
            subscriptions: Arc::new(Semaphore::new(streams_max)),
            origins: origins.into(),
            live_plans: Arc::default(),
            webhooks: Arc::new(webhook::Webhooks::new(connections_max / 2)),
        }
    }

    /// # Errors
    /// The reason, if the request is for a host name that may result from DNS rebinding.
    pub fn check_host<B>(&self, request: &Request<B>) -> Result<(), String> {
        self.hosts.check(request)
    }

    /// The credentials and address of a request that may have a token. Once there is a JWT rule, such a
    /// request may name any host: DNS rebinding gives a page no token. `token_may_follow`: in a message.
    ///
    /// # Errors
    /// As [`RouteState::check_host`].
    fn start_for_host<B>(
        &self,
        adapter: &Adapter,
        request: &Request<B>,
        token_may_follow: bool,
    ) -> Result<SessionStart, String> {
        let mut start = session_start(request);
        if let Err(refused) = self.check_host(request) {
            if !(token_may_follow || start.token.is_some())
                || !adapter
                    .env()
                    .storage()
                    .view()
                    .catalog()
                    .logins
                    .has_jwt_rule()
            {
                return Err(refused);
            }
            start.needs_token = true;
        }
        Ok(start)
    }

    /// # Errors
    /// If too many requests run statements.
    pub fn request_permit(&self) -> Result<OwnedSemaphorePermit, SqlError> {
        Arc::clone(&self.statements)
            .try_acquire_owned()
            .map_err(|_| {
                SqlError::new(
                    SqlState::TOO_MANY_CONNECTIONS,
                    "too many requests are being answered already",
                )
            })
    }

    /// # Errors
    /// If there are too many streams.
    pub fn stream_permit<B>(&self, request: &Request<B>) -> Result<StreamPermit, SqlError> {
        let stream = Arc::clone(&self.subscriptions)
            .try_acquire_owned()
            .map_err(|_| {
                SqlError::new(
                    SqlState::TOO_MANY_CONNECTIONS,
                    "too many subscriptions over HTTP",
                )
                .with_detail("The limit of open files (ulimit -n) and the memory limit decide how many a node takes.")
            })?;
        Ok(StreamPermit {
            _permit: stream,
            _connection: request
                .extensions()
                .get::<Arc<serve::ActiveRequest>>()
                .map(|request| request.begin_stream()),
        })
    }
}

pub fn router(site: RouteState) -> Router {
    Router::new()
        .route("/sql", post(sql))
        .route("/call", post(call::call))
        .route("/subscribe", get(subscribe::subscribe))
        .layer(from_fn_with_state(site.clone(), origins::cors))
        .route("/live", get(live::upgrade))
        .route("/livez", get(|| async { "ok\n" }))
        .route("/readyz", get(readyz))
        .route("/metrics", get(metrics))
        .route(
            "/api/webhook/{database}/{schema}/{source}",
            post(webhook::deliver),
        )
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
        .with_state(site)
}

/// 200 when the node is ready, see [`Adapter::readiness`]; otherwise 503 with the reason. With
/// `?hydrated`, all views and indexes of the node's replicas must have been built as well; with
/// `?caught-up`, only those that another node has built.
async fn readyz(Ready(adapter): Ready, RawQuery(query): RawQuery) -> Response {
    let asks = |name: &str| {
        let mut options = query.iter().flat_map(|query| query.split('&'));
        options.any(|option| option.strip_suffix("=true").unwrap_or(option) == name)
    };
    let ready = match adapter.readiness().await {
        Ok(()) if asks("leader") && !adapter.env().group().is_leader() => {
            Err("not the leader".to_owned())
        }
        ready => ready,
    };
    let clusters = adapter.clusters();
    let missing = match ready {
        Ok(()) if asks("hydrated") => clusters.unbuilt_here(),
        Ok(()) if asks("caught-up") => clusters.behind_others().await,
        Ok(()) | Err(_) => 0,
    };
    let built = || match missing {
        0 => Ok(()),
        missing => Err(format!(
            "not ready: {missing} views and indexes are being built"
        )),
    };
    match ready.and_then(|()| built()) {
        Ok(()) => (StatusCode::OK, "ready\n").into_response(),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")).into_response(),
    }
}

/// Metrics name users' objects, so they require a login. A starting node cannot check logins yet.
async fn metrics(Ready(adapter): Ready, request: Request) -> Response {
    if let Err(error) = adapter.admit_here(session_start(&request)).await {
        return refusal(&error);
    }
    adapter.clusters().report();
    machine::report(&*adapter.host().disk, &adapter.config().data_dir);
    mesh::metrics::publish(&adapter.env().transport().stats());
    (
        [("content-type", "text/plain; version=0.0.4")],
        host::metrics::render(),
    )
        .into_response()
}

#[derive(Deserialize)]
struct SqlRequest {
    query: String,
    /// Values of `$1` and so on; then `query` must be a single statement.
    params: Option<Box<RawValue>>,
    user: Option<String>,
    database: Option<String>,
}

/// Runs the statements of `query` in a new session. The format is described in
/// docs/reference/http.md, "Over HTTP".
async fn sql(Ready(adapter): Ready, State(site): State<RouteState>, request: Request) -> Response {
    let (mut admitted, body) =
        match AdmittedRequest::read::<SqlRequest>(&adapter, &site, request, false).await {
            Ok(admitted) => admitted,
            Err(refusal) => return *refusal,
        };
    let subject = admitted.subject();
    let work = async {
        check_texts([
            Some(&body.query),
            body.user.as_ref(),
            body.database.as_ref(),
        ])?;
        let (login, start) = admitted.log_in(&adapter, body.user, body.database).await?;
        let outputs = match body.params {
            None => run_request(&adapter, login, start, &body.query).await?,
            Some(params) => {
                let params = parameters(&params)?;
                run_request_with(&adapter, login, start, &body.query, params).await?
            }
        };
        Ok(Answer::new(outputs)?
            .respond(adapter.host(), admitted.into_permits())
            .await)
    };
    paced(subject, std::pin::pin!(work))
        .await
        .unwrap_or_else(|error| refusal(&error))
}

fn refusal(error: &SqlError) -> Response {
    count_error(error);
    error_response(error)
}

/// JSON and URLs can contain NUL, which must not get into logs and system relations either.
fn check_texts(texts: [Option<&String>; 3]) -> Result<(), SqlError> {
    texts
        .into_iter()
        .flatten()
        .try_for_each(|text| checked_text(text).map(drop))
}

fn error_response(error: &SqlError) -> Response {
    let body = Json(error_body(error));
    if let Some(Cause::RetryAfter(seconds)) = error.cause {
        let status = match error.sqlstate == SqlState::CONFIGURATION_LIMIT_EXCEEDED {
            true => StatusCode::TOO_MANY_REQUESTS,
            false => StatusCode::SERVICE_UNAVAILABLE,
        };
        return (status, [(RETRY_AFTER, seconds)], body).into_response();
    }
    match error.kind() {
        // A Basic challenge would make a browser ask its user for a password.
        ErrorKind::WrongPassword if error.message == invalid_token().message => {
            let ask = [(
                WWW_AUTHENTICATE,
                "Bearer realm=\"clusterd\", error=\"invalid_token\"",
            )];
            (StatusCode::UNAUTHORIZED, ask, body).into_response()
        }
        ErrorKind::WrongPassword => {
            let ask = [(
                WWW_AUTHENTICATE,
                "Basic realm=\"clusterd\", charset=\"UTF-8\", Bearer realm=\"clusterd\"",
            )];
            (StatusCode::UNAUTHORIZED, ask, body).into_response()
        }
        ErrorKind::TooManyClients => (StatusCode::SERVICE_UNAVAILABLE, body).into_response(),
        _ => (StatusCode::BAD_REQUEST, body).into_response(),
    }
}

/// From where a request comes.
pub fn anonymous_start<B>(request: &Request<B>) -> SessionStart {
    let ends = request.extensions().get::<Endpoints>();
    SessionStart {
        client: ends.map(|ends| ends.client),
        encrypted: request.extensions().get::<serve::OverTls>().is_some(),
        is_proxied: hosts::is_proxied(request),
        ..SessionStart::default()
    }
}

/// The credentials and address of a request's client.
fn session_start<B>(request: &Request<B>) -> SessionStart {
    let SessionStart {
        user,
        password,
        token,
        ..
    } = credentials(request.headers()).unwrap_or_default();
    SessionStart {
        user,
        password,
        token,
        needs_token: request.extensions().get::<origins::CrossOrigin>().is_some(),
        ..anonymous_start(request)
    }
}

/// Role and password of `Authorization: Basic`, or the token of `Authorization: Bearer`.
fn credentials(headers: &HeaderMap) -> Option<SessionStart> {
    let text = String::from_utf8_lossy(headers.get(AUTHORIZATION)?.as_bytes());
    let (scheme, encoded) = text.split_once(char::is_whitespace).unwrap_or((&text, ""));
    if scheme.eq_ignore_ascii_case("bearer") {
        // A malformed token must not pass for none, which the node may trust.
        let malformed = Bearer::Jwt(Password(String::new()));
        return Some(SessionStart {
            token: Some(Bearer::of(encoded.trim()).unwrap_or(malformed)),
            ..SessionStart::default()
        });
    }
    let decoded = STANDARD.decode(encoded.trim()).ok()?;
    let decoded = String::from_utf8(decoded).ok()?;
    checked_text(&decoded).ok()?;
    let (user, password) = decoded.split_once(':')?;
    scheme.eq_ignore_ascii_case("basic").then(|| SessionStart {
        user: user.to_owned(),
        password: Some(Password(password.to_owned())),
        ..SessionStart::default()
    })
}

/// The parameters in their text format.
fn parameters(list: &RawValue) -> Result<Vec<Option<Bytes>>, SqlError> {
    let invalid = |message: &str| SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message);
    if kind_of(list) != JsonKind::Array {
        return Err(invalid("params is an array"));
    }
    let mut all = vec![];
    for_each_member(list, |_, value| {
        if all.len() == usize::from(u16::MAX) {
            return Err(invalid(&format!(
                "a statement has at most {} parameters",
                u16::MAX
            )));
        }
        all.push(match kind_of(value) {
            JsonKind::Null => None,
            JsonKind::String => Some(string_of(value)?.into()),
            JsonKind::Bool | JsonKind::Number => Some(value.get().to_owned().into()),
            JsonKind::Array | JsonKind::Object => {
                return Err(
                    invalid("a parameter is a string, a number, true, false or null")
                        .with_hint("Write an array as text: \"{1,2}\"."),
                );
            }
        });
        Ok(())
    })?;
    Ok(all)
}

pub fn error_body(error: &SqlError) -> serde_json::Value {
    let [detail, hint] = [&error.detail, &error.hint].map(|text| text.as_deref().map(error_text));
    let mut fields = serde_json::json!({
        "code": error.sqlstate, "message": error_text(&error.message), "detail": detail, "hint": hint,
        "position": error.position,
    });
    if let Some(context) = &error.context {
        fields["context"] = error_text(context).into();
    }
    serde_json::json!({ "error": fields })
}

/// An error may quote a huge value, and no memory limit counts its JSON.
fn error_text(text: &str) -> String {
    const BYTES_MAX: usize = 64 << 10;
    let (kept, rest) = text.split_at(text.floor_char_boundary(BYTES_MAX));
    [kept, if rest.is_empty() { "" } else { "…" }].concat()
}
