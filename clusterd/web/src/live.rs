//! GET /live: a WebSocket with one session, whose subscriptions advance together.
//!
//! The first message logs the client in. From then on one task answers its requests (`protocol`),
//! and does the work of its `subscriptions`.

mod connection;
mod protocol;
mod statement;
mod subscriptions;

use crate::websocket::{self, WebSocket, violation};
use crate::{Ready, RouteState, check_texts, origins};
use axum::extract::{self, State};
use axum::http::StatusCode;
use axum::http::header::ORIGIN;
use axum::response::{IntoResponse, Response};
use connection::Connection;
use executor::subscribe::live::LivePlans;
use host::{BoxFuture, within};
use protocol::{Reply, Request};
use repr::error::Result;
use session::Session;
use session::adapter::{Adapter, SessionStart};
use session::login::token::{Bearer, invalid_token};
use session::subject::metered;
use std::sync::Arc;
use std::time::Duration;
use subscriptions::Subscriptions;

pub use protocol::Credentials;

const MESSAGE_BYTES_MAX: usize = 256 << 10;
const AUTH_WITHIN: Duration = Duration::from_secs(10);
/// Proxies close silent connections, and scripts cannot see pings.
const HEARTBEAT_AFTER: Duration = Duration::from_secs(10);

/// Decides who the client of a socket is.
pub trait Authenticator: Send + Sync {
    /// Makes the session from the first message.
    fn log_in(
        &self,
        adapter: Arc<Adapter>,
        credentials: Credentials,
    ) -> BoxFuture<'_, Result<Session>>;

    /// Called now and then, for credentials whose end the session does not notice itself.
    fn check(&self, _adapter: &Adapter) -> Result<()> {
        Ok(())
    }
}

/// The address and the credentials of a handshake.
struct Handshake(SessionStart);

impl Authenticator for Handshake {
    fn log_in(
        &self,
        adapter: Arc<Adapter>,
        credentials: Credentials,
    ) -> BoxFuture<'_, Result<Session>> {
        Box::pin(log_in(adapter, self.0.clone(), credentials))
    }
}

pub(super) async fn upgrade(
    Ready(adapter): Ready,
    State(site): State<RouteState>,
    request: extract::Request,
) -> Response {
    let start = match site.start_for_host(&adapter, &request, true) {
        Ok(start) => start,
        Err(refused) => return (StatusCode::FORBIDDEN, refused).into_response(),
    };
    // Browsers let every page open a socket to every site.
    let is_foreign = request.headers().contains_key(ORIGIN) && !origins::is_same_origin(&request);
    if is_foreign && !origins::is_listed(&site, &request) {
        return (
            StatusCode::FORBIDDEN,
            "the page's origin is not in --http-origins\n",
        )
            .into_response();
    }
    let start = SessionStart {
        is_stream: true,
        offers_calls: true,
        needs_token: is_foreign || start.needs_token,
        ..start
    };
    accept(adapter, &site, request, Box::new(Handshake(start)))
}

/// Answers a handshake, and serves the socket. It also accepts a client that it refuses, because a
/// script cannot read the answer to a handshake.
pub fn accept(
    adapter: Arc<Adapter>,
    site: &RouteState,
    request: extract::Request,
    authenticator: Box<dyn Authenticator>,
) -> Response {
    let (permit, plans, host) = (
        site.stream_permit(&request),
        Arc::clone(&site.live_plans),
        adapter.host().clone(),
    );
    websocket::accept(
        &host,
        "live-socket",
        request,
        MESSAGE_BYTES_MAX,
        async move |mut socket| {
            let served = match &permit {
                Ok(_) => serve(&adapter, &mut socket, plans, &*authenticator).await,
                Err(error) => Err(error.clone()),
            };
            let last = served
                .err()
                .map(|error| Reply::failure(None, &error).encode());
            websocket::close(adapter.host(), &mut socket, last).await;
        },
    )
}

/// Credentials in the message take precedence over those of the handshake, which a proxy may add.
async fn log_in(
    adapter: Arc<Adapter>,
    mut start: SessionStart,
    credentials: Credentials,
) -> Result<Session> {
    let Credentials {
        token,
        user,
        password,
        database,
    } = credentials;
    check_texts([user.as_ref(), password.as_ref(), database.as_ref()])?;
    match (token, password) {
        (Some(token), _) => {
            (start.token, start.password, start.needs_token) = (
                Some(Bearer::of(&token).ok_or_else(invalid_token)?),
                None,
                true,
            )
        }
        (None, _) if start.needs_token => return Err(origins::token_needed()),
        (None, Some(password)) => {
            (start.token, start.password, start.user) = (
                None,
                Some(crate::Password(password)),
                user.clone().unwrap_or_default(),
            )
        }
        (None, None) => {}
    }
    let login = adapter.admit_head(&mut start).await?;
    let login = adapter
        .admit_rest(login, &mut start, user, database)
        .await?;
    Session::enter(adapter, login, start)
}

/// `Ok`: the client has left. Work is boxed, so that the task of an idle socket stays small.
async fn serve(
    adapter: &Arc<Adapter>,
    socket: &mut WebSocket,
    plans: Arc<LivePlans>,
    authenticator: &dyn Authenticator,
) -> Result<()> {
    let clock = &*adapter.host().clock;
    let mut connection = Connection::new(socket, clock);
    let Some(mut subscriptions) =
        Box::pin(greet(adapter, &mut connection, plans, authenticator)).await?
    else {
        return Ok(());
    };
    let cancel = Arc::clone(subscriptions.session().cancel());
    let subject = subscriptions.session().subject().cloned();
    let mut heartbeat = clock.sleep(HEARTBEAT_AFTER);
    loop {
        connection.flush().await?;
        if let Some(subject) = &subject {
            subject.turn().await;
        }
        tokio::select! {
            biased;
            () = cancel.stopped() => return cancel.check_stopped(),
            () = &mut heartbeat => {
                authenticator.check(adapter)?;
                Box::pin(keep_alive(adapter, &mut connection)).await?;
                heartbeat = clock.sleep_until(connection.sent_at() + HEARTBEAT_AFTER);
            }
            request = connection.receive() => match request? {
                Some(request) => {
                    let work = Box::pin(answer(request, &mut subscriptions, &mut connection));
                    metered(subject.clone(), work).await?;
                }
                None => return Ok(()),
            },
            work = subscriptions.next_work() => {
                let work = Box::pin(subscriptions.perform(work, &mut connection));
                metered(subject.clone(), work).await?;
            }
        }
    }
}

async fn greet(
    adapter: &Arc<Adapter>,
    connection: &mut Connection<'_>,
    plans: Arc<LivePlans>,
    authenticator: &dyn Authenticator,
) -> Result<Option<Box<Subscriptions>>> {
    let credentials = match within(&*adapter.host().clock, AUTH_WITHIN, connection.receive())
        .await
        .transpose()?
    {
        Some(Some(Request::Auth(credentials))) => credentials,
        Some(None) => return Ok(None),
        Some(Some(_)) | None => return Err(violation("a socket has to begin with auth")),
    };
    adapter.subscriptions().start_turn(adapter.host()).await?;
    let session = authenticator
        .log_in(Arc::clone(adapter), credentials)
        .await?;
    connection.send(ready(&session)).await?;
    Ok(Some(Subscriptions::new(session, plans)))
}

async fn answer(
    request: Request,
    subscriptions: &mut Subscriptions,
    connection: &mut Connection<'_>,
) -> Result<()> {
    match request {
        Request::Subscribe {
            subscriptions: requests,
        } => subscriptions.subscribe(requests, connection).await,
        Request::Unsubscribe { ids } => {
            subscriptions.unsubscribe(&ids);
            Ok(())
        }
        Request::Sync { id } => subscriptions.sync(id).await,
        Request::Auth(Credentials { token, .. }) => {
            subscriptions
                .session()
                .renew_token(&token.unwrap_or_default())
                .await?;
            subscriptions.rebind().await?;
            connection.send(ready(subscriptions.session())).await
        }
    }
}

/// Sends a heartbeat if the socket is silent. A node without a majority closes it instead, so that
/// the client finds another node.
async fn keep_alive(adapter: &Adapter, connection: &mut Connection<'_>) -> Result<()> {
    if adapter.host().clock.now().since(connection.sent_at()) < HEARTBEAT_AFTER {
        return Ok(());
    }
    adapter.read_points().join().await?;
    connection.send(Reply::Heartbeat).await?;
    connection.flush().await
}

fn ready(session: &Session) -> Reply<'static> {
    Reply::Ready {
        expires_in_ms: session.token_lifetime().map(|left| left.as_millis() as u64),
    }
}
