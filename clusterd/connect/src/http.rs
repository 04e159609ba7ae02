//! Fetches a small document whose origin matters, such as the keys of a token issuer. So the server
//! needs a certificate that the system trusts, unless it is on this machine. Redirects are not followed.

use crate::{AddressFilter, tls};
use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::header::{ACCEPT, CONNECTION, HOST, USER_AGENT};
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use rustls::crypto::ring::default_provider;
use rustls::{ClientConfig, RootCertStore};
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

const BODY_BYTES_MAX: usize = 1 << 20;

#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    #[error("the URL is not valid")]
    Url,
    #[error("a server on another machine needs https")]
    Unencrypted,
    #[error("the server answers with status {0}")]
    Status(StatusCode),
    #[error(transparent)]
    Address(#[from] crate::Error),
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Tls(#[from] rustls::Error),
    #[error(transparent)]
    Protocol(#[from] hyper::Error),
    #[error("reading the answer failed: {0}")]
    Body(#[source] Box<dyn std::error::Error + Send + Sync>),
}

/// The body of the answer to a GET. The caller limits the time.
pub async fn get(url: &str, guard: &AddressFilter) -> Result<Bytes, HttpError> {
    let url: Uri = url.parse().map_err(|_| HttpError::Url)?;
    let (Some(scheme @ ("http" | "https")), Some(authority)) = (url.scheme_str(), url.authority())
    else {
        return Err(HttpError::Url);
    };
    let (host, is_encrypted) = (authority.host().trim_matches(['[', ']']), scheme == "https");
    let addresses = guard
        .addresses(
            host,
            url.port_u16()
                .unwrap_or(if is_encrypted { 443 } else { 80 }),
        )
        .await?;
    if !is_encrypted && !addresses.iter().all(|address| address.ip().is_loopback()) {
        return Err(HttpError::Unencrypted);
    }
    let request = Request::get(url.path_and_query().map_or("/", |path| path.as_str()))
        .header(HOST, authority.as_str())
        .header(ACCEPT, "application/json")
        .header(USER_AGENT, "clusterd")
        .header(CONNECTION, "close")
        .body(Empty::new())
        .map_err(|_| HttpError::Url)?;
    let stream = TcpStream::connect(&addresses[..]).await?;
    if !is_encrypted {
        return exchange(stream, request).await;
    }
    let connector = TlsConnector::from(Arc::new(host::block_in_place(trusting_the_system)?));
    exchange(
        connector.connect(tls::server_name(host), stream).await?,
        request,
    )
    .await
}

fn trusting_the_system() -> Result<ClientConfig, rustls::Error> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    let config = ClientConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()?;
    Ok(config.with_root_certificates(roots).with_no_client_auth())
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    request: Request<Empty<Bytes>>,
) -> Result<Bytes, HttpError> {
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let answer = async move {
        let response = sender.send_request(request).await?;
        if response.status() != StatusCode::OK {
            return Err(HttpError::Status(response.status()));
        }
        Ok(Limited::new(response.into_body(), BODY_BYTES_MAX)
            .collect()
            .await
            .map_err(HttpError::Body)?
            .to_bytes())
    };
    // The connection ends with its sender, and passes its errors on to the answer.
    tokio::join!(answer, connection).0
}
