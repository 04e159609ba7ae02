//! The console: a page that every node serves from the binary, and its connection to the node.
//!
//! The page (`ui/`, bundled in `dist/`) signs in (`auth`) and opens one WebSocket (`socket`). Over
//! that it runs the editor's statements (`editor`), subscribes (`subscribe`), and has queries
//! repeated (`watch`). `protocol` lists the messages.
//!
//! What this is not: it knows no facts about the environment. The page gets them all by SQL, in
//! ordinary sessions of the signed-in role.
#![forbid(unsafe_code)]

mod assets;
mod auth;
mod client;
mod dispatch;
mod editor;
mod job;
mod protocol;
mod results;
mod socket;
mod subscribe;
mod watch;

use axum::extract::{Request, State};
use axum::http::header::{CACHE_CONTROL, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Router};
use std::sync::Arc;
use web::RouteState;

pub fn router(site: RouteState) -> Router {
    Router::new()
        .route("/console/login", post(auth::login))
        .route("/console/logout", post(auth::logout))
        .route("/console/socket", get(socket::upgrade))
        .route("/console/live", get(subscribe::live))
        .route_layer(from_fn(check_origin))
        .route("/", get(assets::page))
        .route("/console/{name}", get(assets::file))
        .route_layer(from_fn_with_state(site.clone(), protect))
        .route_layer(Extension(Arc::<watch::Watches>::default()))
        .with_state(site)
}

/// Checks the host name, and adds the headers that all responses need.
async fn protect(State(site): State<RouteState>, request: Request, next: Next) -> Response {
    let mut response = match site.check_host(&request) {
        Ok(()) => next.run(request).await,
        Err(reason) => (StatusCode::FORBIDDEN, reason).into_response(),
    };
    for (name, value) in [
        (CACHE_CONTROL, "no-store"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "same-origin"),
    ] {
        response
            .headers_mut()
            .entry(name)
            .or_insert(HeaderValue::from_static(value));
    }
    response
}

/// SameSite is not enough: a browser also sends the cookie for pages on other ports and subdomains.
async fn check_origin(request: Request, next: Next) -> Response {
    if web::is_same_origin(&request) {
        return next.run(request).await;
    }
    let reason =
        "the Origin header does not match the Host header; a proxy must pass both unchanged\n";
    (StatusCode::FORBIDDEN, reason).into_response()
}
