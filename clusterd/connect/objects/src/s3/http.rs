//! HTTP with one endpoint, and what its errors mean.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use reqwest::StatusCode;
use reqwest::Url;
use reqwest::redirect::Policy;

use super::Login;
use super::REQUEST_BYTES_MAX;
use crate::Error;

const CONNECT_WITHIN: Duration = Duration::from_secs(10);
/// Objects are read in ranges, and a page of a listing is smaller.
const RESPONSE_BYTES_MAX: usize = 2 * REQUEST_BYTES_MAX;

/// A client that connects only to the addresses that the guard has seen.
#[derive(Clone, Debug)]
pub(super) struct Pinned {
    client: reqwest::Client,
    /// An attempt without progress for this long is repeated.
    stalled_after: Duration,
    /// Until the endpoint has answered once, a refused connection means that it is wrong.
    has_answered: Arc<AtomicBool>,
}

impl Pinned {
    pub async fn to(endpoint: &Url, login: &Login) -> Result<Pinned, Error> {
        let host = endpoint.host_str().unwrap_or_default();
        let port = endpoint.port_or_known_default().unwrap_or_default();
        let addresses = login
            .guard
            .addresses(host.trim_matches(['[', ']']), port)
            .await;
        let addresses = addresses.map_err(|error| Error::Address(Box::new(error)))?;
        // The client takes the provider of the process. An error means that there is one already.
        let _ = connect::tls::crypto_provider().install_default();
        let mut builder = reqwest::Client::builder()
            .resolve_to_addrs(host, &addresses)
            .redirect(Policy::none())
            .no_proxy()
            .connect_timeout(CONNECT_WITHIN)
            .timeout(login.timeout());
        if endpoint.scheme() == "http" && login.web_identity.is_none() {
            // The machine then need not have root certificates.
            builder = builder.tls_certs_only([]);
        }
        let client = builder.build().map_err(|error| Error::Request {
            url: endpoint.to_string(),
            cause: root_cause(&error),
        })?;
        Ok(Pinned {
            client,
            stalled_after: login.timeout() / 4,
            has_answered: Arc::default(),
        })
    }

    /// Sends a request, and waits for the head of its answer.
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // The progress of an upload cannot be seen, so the largest gets three times as long.
        let size = request.body().content_length() as f64 / REQUEST_BYTES_MAX as f64;
        let limit = self.stalled_after.mul_f64(1.0 + 2.0 * size);
        let answer = unless_stalled(limit, HttpService::call(&self.client, request)).await?;
        let has_answered = self
            .has_answered
            .fetch_or(answer.is_ok(), Ordering::Relaxed);
        answer.map_err(|error| match error.kind() {
            HttpErrorKind::Connect if !has_answered => {
                HttpError::new(HttpErrorKind::Unknown, error)
            }
            _ => error,
        })
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the request has stalled")]
struct Stalled;

/// Whether the last attempt of a request got no answer.
pub(super) fn has_stalled(error: &object_store::Error) -> bool {
    root_cause(error) == Stalled.to_string()
}

/// The error is of a kind that the client always retries: each of our requests may arrive twice.
#[allow(
    clippy::disallowed_methods,
    reason = "the S3 client and its retries run on tokio's clock"
)]
async fn unless_stalled<T>(limit: Duration, step: impl Future<Output = T>) -> Result<T, HttpError> {
    let stalled = |_| HttpError::new(HttpErrorKind::Request, Stalled);
    tokio::time::timeout(limit, step).await.map_err(stalled)
}

impl HttpConnector for Pinned {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

impl HttpService for Pinned {
    /// Receives the whole answer, to limit its size.
    fn call<'s, 'f>(
        &'s self,
        request: HttpRequest,
    ) -> BoxFuture<'f, Result<HttpResponse, HttpError>>
    where
        's: 'f,
    {
        Box::pin(async move {
            let (mut head, body) = self.send(request).await?.into_parts();
            let (mut pieces, mut bytes) = (body.bytes_stream(), vec![]);
            while let Some(piece) = unless_stalled(self.stalled_after, pieces.next()).await? {
                let piece = piece.map_err(|e| HttpError::new(HttpErrorKind::Interrupted, e))?;
                bytes.extend_from_slice(&piece);
                if bytes.len() > RESPONSE_BYTES_MAX {
                    let error = std::io::Error::other("the answer is too long");
                    return Err(HttpError::new(HttpErrorKind::Decode, error));
                }
            }
            // S3 sends this with status 400, and the client retries by the status alone.
            if head.status == StatusCode::BAD_REQUEST
                && code_of(&String::from_utf8_lossy(&bytes))
                    .is_some_and(|code| code == "RequestTimeout")
            {
                head.status = StatusCode::REQUEST_TIMEOUT;
            }
            Ok(HttpResponse::from_parts(head, Bytes::from(bytes).into()))
        })
    }
}

/// Keeps only the status and the code of a response: its text may repeat the session token.
pub(super) fn failure(error: &object_store::Error, url: String) -> Error {
    let cause = root_cause(error);
    let status = cause.strip_prefix("Server returned non-2xx status code: ");
    let status = status.and_then(|rest| rest.split(':').next());
    let is_answer = cause.starts_with("Server returned");
    if cause.starts_with("Received redirect") || status.is_some_and(|s| s.starts_with('3')) {
        return Error::Redirected { url };
    }
    let code = match (code_of(&cause), status) {
        (Some(code), _) => code,
        (None, Some(status)) => status.to_owned(),
        (None, None) if is_answer => "the server reported an error".to_owned(),
        (None, None) => cause.clone(),
    };
    match status.and_then(|status| status.get(..3)) {
        Some("401" | "403") => Error::Denied { url, code },
        Some("404") if code == "NoSuchBucket" => Error::NoBucket { url },
        _ if matches!(error, object_store::Error::NotFound { .. }) => Error::NoObject { url },
        _ => Error::Request { url, cause: code },
    }
}

/// The code in an error document of S3.
pub(super) fn code_of(text: &str) -> Option<String> {
    let (code, _) = text.split_once("<Code>")?.1.split_once("</Code>")?;
    let is_code = code.len() <= 64 && code.bytes().all(|b| b.is_ascii_alphanumeric());
    is_code.then(|| code.to_owned())
}

pub(super) fn root_cause(mut error: &dyn std::error::Error) -> String {
    while let Some(cause) = error.source() {
        error = cause;
    }
    error.to_string()
}
