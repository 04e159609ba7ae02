//! Requests of web pages from other origins.
//!
//! A browser sends such requests for any page, from the visitor's address and with the credentials
//! that it has stored. So an origin has to be listed in `--http-origins`, and its requests need a
//! token, which only the page itself can add.

use crate::{RouteState, credentials, error_body};
use axum::Json;
use axum::extract::{Request, State};
use axum::http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, HOST, ORIGIN, RETRY_AFTER, VARY,
    WWW_AUTHENTICATE,
};
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use repr::{SqlError, SqlState};

/// Marks the requests of pages from other origins.
#[derive(Clone, Copy)]
pub(crate) struct CrossOrigin;

/// Whether the request comes from a page of this node.
pub fn is_same_origin<B>(request: &Request<B>) -> bool {
    let header = |name| request.headers().get(name)?.to_str().ok();
    let origin = header(ORIGIN).and_then(|origin| origin.split_once("://"));
    let (Some((scheme, authority)), Some(host)) = (origin, header(HOST)) else {
        return false;
    };
    // A proxy may have ended the page's TLS.
    let fits = scheme == "https" || scheme == "http" && !crate::anonymous_start(request).encrypted;
    fits && authority.eq_ignore_ascii_case(host)
}

/// Whether the request comes from a page of an origin in `--http-origins`.
pub(crate) fn is_listed<B>(site: &RouteState, request: &Request<B>) -> bool {
    let origin = request.headers().get(ORIGIN);
    origin.is_some_and(|origin| {
        site.origins
            .iter()
            .any(|listed| listed.as_bytes().eq_ignore_ascii_case(origin.as_bytes()))
    })
}

pub(crate) fn token_needed() -> SqlError {
    SqlError::fatal(
        SqlState::INVALID_PASSWORD,
        "a page of another origin needs a token",
    )
}

/// Answers preflight requests of listed origins, and lets their pages read the responses.
pub(crate) async fn cors(
    State(site): State<RouteState>,
    mut request: Request,
    next: Next,
) -> Response {
    if !is_listed(&site, &request) || is_same_origin(&request) {
        return next.run(request).await;
    }
    let origin = request.headers()[ORIGIN].clone();
    let response = if request.method() == Method::OPTIONS {
        let allowed = [
            (ACCESS_CONTROL_ALLOW_METHODS, "GET, POST"),
            (
                ACCESS_CONTROL_ALLOW_HEADERS,
                "authorization, content-type, last-event-id, traceparent, tracestate, baggage",
            ),
            (ACCESS_CONTROL_MAX_AGE, "600"),
        ];
        (StatusCode::NO_CONTENT, allowed).into_response()
    } else if credentials(request.headers()).is_some_and(|start| start.token.is_some()) {
        request.extensions_mut().insert(CrossOrigin);
        next.run(request).await
    } else {
        (
            StatusCode::UNAUTHORIZED,
            [(WWW_AUTHENTICATE, "Bearer")],
            Json(error_body(&token_needed())),
        )
            .into_response()
    };
    (
        [
            (ACCESS_CONTROL_ALLOW_ORIGIN, origin),
            (VARY, ORIGIN.into()),
            (ACCESS_CONTROL_EXPOSE_HEADERS, RETRY_AFTER.into()),
        ],
        response,
    )
        .into_response()
}
