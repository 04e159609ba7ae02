//! Signing in and out. The cookie holds a [`Ticket`].

use axum::Json;
use axum::extract::{Request, State};
use axum::http::HeaderMap;
use axum::http::header::{COOKIE, ORIGIN, SET_COOKIE};
use axum::response::{IntoResponse, Response};
use repr::error::Result;
use repr::{SqlError, SqlState};
use serde::Deserialize;
use serde_json::json;
use session::Session;
use session::adapter::{Adapter, SessionStart};
use session::login::ticket::Ticket;
use std::sync::Arc;
use std::time::Duration;
use syntax::ast::Password;
use web::{Ready, RouteState};

const LIFETIME: Duration = Duration::from_secs(12 * 3600);
const BODY_BYTES_MAX: usize = 4096;
const BODY_WITHIN: Duration = Duration::from_secs(5);

#[derive(Deserialize)]
struct Credentials {
    user: Option<String>,
    password: Option<String>,
    database: Option<String>,
}

/// A refusal has status 200, too: for 401 a browser would ask for the password itself.
pub async fn login(
    Ready(adapter): Ready,
    State(site): State<RouteState>,
    request: Request,
) -> Response {
    let headers = request.headers().clone();
    match authenticate(&adapter, &site, request).await {
        Ok((ticket, identity)) => {
            let cookie = cookie(&adapter, &headers, &ticket.encode(), LIFETIME);
            ([(SET_COOKIE, cookie)], Json(identity)).into_response()
        }
        Err(error) => Json(web::error_body(&error)).into_response(),
    }
}

pub async fn logout(Ready(adapter): Ready, headers: HeaderMap) -> Response {
    let cookie = cookie(&adapter, &headers, "", Duration::ZERO);
    ([(SET_COOKIE, cookie)], Json(json!({}))).into_response()
}

/// The ticket in the cookies of a request.
pub fn ticket(adapter: &Adapter, headers: &HeaderMap) -> Result<Ticket> {
    let lists = headers
        .get_all(COOKIE)
        .iter()
        .map(|list| String::from_utf8_lossy(list.as_bytes()));
    let (list, prefix) = (Vec::from_iter(lists).join(";"), cookie_prefix(adapter));
    let value = list
        .split(';')
        .find_map(|cookie| cookie.trim().strip_prefix(&prefix));
    Ticket::decode(value.unwrap_or_default())
}

async fn authenticate(
    adapter: &Arc<Adapter>,
    site: &RouteState,
    request: Request,
) -> Result<(Ticket, serde_json::Value)> {
    // Slow bodies and delayed attempts must leave connections for probes.
    let _permit = site.request_permit()?;
    let anonymous = web::anonymous_start(&request);
    let body = axum::body::to_bytes(request.into_body(), BODY_BYTES_MAX);
    let body = host::within(&*adapter.host().clock, BODY_WITHIN, body).await;
    let credentials = body.and_then(|body| serde_json::from_slice(&body.ok()?).ok());
    let Some(Credentials {
        user,
        password,
        database,
    }) = credentials
    else {
        let message = format!("the request is not a JSON object of at most {BODY_BYTES_MAX} bytes");
        return Err(SqlError::new(SqlState::PROTOCOL_VIOLATION, message));
    };
    let user = user.unwrap_or_else(|| "clusterd".to_owned());
    let mut start = SessionStart {
        user: user.clone(),
        password: password.map(Password),
        database,
        ..anonymous
    };
    let mut login = adapter.login().await?;
    let ticket = Ticket::issue(adapter, &mut login, &mut start, LIFETIME).await?;
    let session = Session::enter(Arc::clone(adapter), login, start)?;
    Ok((
        ticket,
        json!({ "user": user, "database": session.context().database }),
    ))
}

fn cookie(adapter: &Adapter, request: &HeaderMap, value: &str, lifetime: Duration) -> String {
    let is_https = request
        .get(ORIGIN)
        .is_some_and(|origin| origin.as_bytes().starts_with(b"https:"));
    let secure = if is_https { "; Secure" } else { "" };
    let (prefix, seconds) = (cookie_prefix(adapter), lifetime.as_secs());
    format!("{prefix}{value}; Path=/console; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}")
}

/// Environments on different ports of one host share their cookies, so each has its own name.
fn cookie_prefix(adapter: &Adapter) -> String {
    format!(
        "clusterd_{:08x}=",
        adapter.env().storage().view().environment() as u32
    )
}
