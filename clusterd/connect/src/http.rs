//! A client of HTTP/1.1 servers. It does not follow redirects, and its callers limit the time.

use crate::tls::crypto_provider;
use crate::{AddressFilter, Tls, TlsMode, tls};
use bytes::Bytes;
use futures::future::{Fuse, FutureExt};
use host::BoxFuture;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::header::CACHE_CONTROL;
use hyper::header::{ACCEPT, HOST, USER_AGENT};
use hyper::http::request::Builder;
use hyper::{Method, Request, Response, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use rustls::{ClientConfig, RootCertStore};
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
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

/// Fetches a small document whose origin matters, such as the keys of a token issuer. So the server
/// needs a certificate that the system trusts, unless it is on this machine.
pub fn get<'a>(
    url: &'a str,
    guard: &'a AddressFilter,
) -> BoxFuture<'a, Result<Document, HttpError>> {
    Box::pin(async move {
        let url = HttpUrl::parse(url)?;
        let addresses = url.addresses(guard).await?;
        if !url.is_encrypted && !addresses.iter().all(|address| address.ip().is_loopback()) {
            return Err(HttpError::Unencrypted);
        }
        let mut connection = url.connect(&addresses, None).await?;
        let response = connection
            .send(
                url.request(Method::GET).header(ACCEPT, "application/json"),
                Bytes::new(),
            )
            .await?;
        if response.status() != StatusCode::OK {
            return Err(HttpError::Status(response.status()));
        }
        let directives = response.headers().get_all(CACHE_CONTROL).iter();
        let max_age = directives
            .filter_map(|value| value.to_str().ok())
            .flat_map(|value| value.split(','))
            .find_map(|directive| {
                directive
                    .trim()
                    .to_ascii_lowercase()
                    .strip_prefix("max-age=")?
                    .parse()
                    .ok()
            });
        Ok(Document {
            max_age: max_age.map(Duration::from_secs),
            body: connection.read_body(response).await?,
        })
    })
}

/// The answer to a GET.
pub struct Document {
    pub body: Bytes,
    /// For how long the server allows it to be cached.
    pub max_age: Option<Duration>,
}

/// A URL with the scheme `http` or `https`, and without a user. It may contain a secret.
pub struct HttpUrl {
    is_encrypted: bool,
    host: String,
    port: u16,
    authority: String,
    path: String,
}

impl HttpUrl {
    pub fn parse(text: &str) -> Result<HttpUrl, HttpError> {
        let url: Uri = text.parse().map_err(|_| HttpError::Url)?;
        let (Some(scheme @ ("http" | "https")), Some(authority)) =
            (url.scheme_str(), url.authority())
        else {
            return Err(HttpError::Url);
        };
        let is_encrypted = scheme == "https";
        let port = match authority.as_str().strip_prefix(authority.host()) {
            Some("") => Some(if is_encrypted { 443 } else { 80 }),
            rest => rest.and_then(|rest| rest.strip_prefix(':')?.parse().ok()),
        };
        Ok(HttpUrl {
            is_encrypted,
            host: authority.host().trim_matches(['[', ']']).to_owned(),
            port: port.ok_or(HttpError::Url)?,
            authority: authority.to_string(),
            path: url
                .path_and_query()
                .map_or("/".to_owned(), ToString::to_string),
        })
    }

    pub async fn addresses(&self, guard: &AddressFilter) -> Result<Vec<SocketAddr>, HttpError> {
        Ok(guard.addresses(&self.host, self.port).await?)
    }

    /// Without `authorities` in PEM form, those of the system verify the server.
    pub async fn connect(
        &self,
        addresses: &[SocketAddr],
        authorities: Option<&[u8]>,
    ) -> Result<HttpConnection, HttpError> {
        let stream = TcpStream::connect(addresses).await?;
        stream.set_nodelay(true)?;
        if !self.is_encrypted {
            return HttpConnection::over(stream).await;
        }
        let config = match authorities {
            Some(pem) => tls::config(
                &Tls {
                    mode: TlsMode::VerifyFull,
                    root_certificates: Some(pem.to_vec()),
                    ..Tls::default()
                },
                &self.host,
            )?,
            None => host::block_in_place(trusting_the_system)?,
        };
        HttpConnection::over(
            TlsConnector::from(Arc::new(config))
                .connect(tls::server_name(&self.host), stream)
                .await?,
        )
        .await
    }

    pub fn request(&self, method: Method) -> Builder {
        Request::builder()
            .method(method)
            .uri(&self.path)
            .header(HOST, &self.authority)
            .header(USER_AGENT, "clusterd")
    }
}

fn trusting_the_system() -> Result<ClientConfig, rustls::Error> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    let config = ClientConfig::builder_with_provider(Arc::new(crypto_provider()))
        .with_safe_default_protocol_versions()?;
    Ok(config.with_root_certificates(roots).with_no_client_auth())
}

/// It has no task, and works only during its methods.
pub struct HttpConnection {
    sender: SendRequest<Full<Bytes>>,
    driver: Fuse<BoxFuture<'static, hyper::Result<()>>>,
}

impl HttpConnection {
    async fn over(
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    ) -> Result<HttpConnection, HttpError> {
        let (sender, driver) = handshake(TokioIo::new(stream)).await?;
        Ok(HttpConnection {
            sender,
            driver: driver.boxed().fuse(),
        })
    }

    /// The body of the answer has to be read before the next request.
    pub async fn send(
        &mut self,
        request: Builder,
        body: Bytes,
    ) -> Result<Response<Incoming>, HttpError> {
        let request = request.body(Full::new(body)).map_err(|_| HttpError::Url)?;
        drive(&mut self.driver, self.sender.ready()).await?;
        Ok(drive(&mut self.driver, self.sender.send_request(request)).await?)
    }

    pub async fn read_body(&mut self, response: Response<Incoming>) -> Result<Bytes, HttpError> {
        let body = drive(
            &mut self.driver,
            Limited::new(response.into_body(), BODY_BYTES_MAX)
                .collect()
                .boxed(),
        )
        .await;
        Ok(body.map_err(HttpError::Body)?.to_bytes())
    }
}

/// The driver passes its errors on to the work.
async fn drive<T>(
    driver: &mut Fuse<BoxFuture<'static, hyper::Result<()>>>,
    work: impl Future<Output = T>,
) -> T {
    let mut work = pin!(work);
    tokio::select! {
        biased;
        done = &mut work => done,
        _ = driver => work.await,
    }
}
