//! TLS of the SQL and HTTP ports: the certificate that this node shows, and which client
//! certificates it accepts.
//!
//! The certificate comes from files, or the node issues it to itself with the key of the
//! environment's server authority. Until that authority is known, the node shows a self-signed one,
//! so that clients which do not verify it can always connect. [`Tls`] replaces the certificate
//! while connections are open; each connection keeps the one that it began with.
//!
//! The life of a connection: a port passes the socket to [`Tls`], which runs the handshake with the
//! current certificate and returns an [`Encrypted`] stream.
//!
//! What this is not: nodes authenticate each other by certificates of another authority (crate
//! `mesh`).

#![forbid(unsafe_code)]

pub mod client;
mod client_verifier;
mod files;
pub mod issue;
pub mod pre_auth_stream;
mod server_name;
mod x509;

pub use files::Files;

use arc_swap::ArcSwap;
use client_verifier::ClientVerifier;
use connect::tls::Authorities;
use files::{Content, Pair};
use host::metrics::{Gauge, gauge_f64};
use parking_lot::Mutex;
use pre_auth_stream::PreAuthStream;
use rustls::crypto::CryptoProvider;
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ServerConfig, version};
use state::Authority;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// The first byte of a TLS connection: the type of a handshake record.
const HANDSHAKE: u8 = 0x16;
/// The ALPN name of the Postgres protocol.
pub const POSTGRESQL: &[u8] = b"postgresql";
const HTTP: &[u8] = b"http/1.1";

/// Why a certificate cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("reading {path}")]
    Read {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("{path} contains no {what} in PEM form")]
    Pem { path: PathBuf, what: &'static str },
    #[error("the certificate and the key cannot be used together")]
    Pair(#[source] rustls::Error),
    #[error("{path} contains a certificate that is not one of an authority")]
    ClientAuthority {
        path: PathBuf,
        #[source]
        source: rustls::Error,
    },
    #[error("setting up TLS failed")]
    Config(#[from] rustls::Error),
    #[error("verifying client certificates is not possible")]
    Verifier(#[from] rustls::server::VerifierBuilderError),
    #[error("issuing a certificate failed")]
    Issue(#[from] rcgen::Error),
}

/// The ports of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    Sql,
    Http,
}

/// The certificates of a node's ports.
pub struct Tls {
    files: Files,
    /// The names and addresses in an issued certificate.
    names: Vec<String>,
    inputs: Mutex<Inputs>,
    in_use: ArcSwap<InUse>,
    expires: Gauge,
}

/// The inputs from which [`InUse`] is built.
struct Inputs {
    key: Arc<CertifiedKey>,
    clients: Option<Arc<dyn ClientCertVerifier>>,
    /// When `key` need not be replaced, in seconds since the Unix epoch. Empty if an issued one
    /// should replace it.
    good_at: Range<u64>,
    /// The certificate of the authority with which `key` was issued.
    issuer: Vec<u8>,
    /// The files when they were read last, or why they could not be read.
    seen: Result<Content, String>,
}

/// The TLS configuration for new connections.
struct InUse {
    sql: TlsAcceptor,
    http: TlsAcceptor,
    end_point: Option<Arc<[u8]>>,
}

impl Tls {
    /// Reads the files. Without a certificate among them, uses a self-signed one until
    /// [`Tls::issue`] is called. `now` is in seconds since the Unix epoch.
    ///
    /// # Errors
    /// If a file cannot be used.
    pub fn open(files: Files, names: Vec<String>, now: u64) -> Result<Tls, TlsError> {
        let content = files.read()?;
        let key = match files.pair(&content)? {
            Some(pair) => certified(pair)?,
            None => certified(issue::self_signed(&names, now)?)?,
        };
        let inputs = Inputs {
            key: Arc::new(key),
            clients: clients(&files, &content)?,
            good_at: 0..0,
            issuer: vec![],
            seen: Ok(content),
        };
        let expires = gauge_f64(
            "clusterd_tls_certificate_expires_seconds",
            "When the certificate of the SQL and HTTP ports expires, in seconds since the Unix epoch.",
        );
        let in_use = InUse::new(&inputs)?;
        let tls = Tls {
            files,
            names,
            in_use: ArcSwap::from_pointee(in_use),
            expires,
            inputs: Mutex::new(inputs),
        };
        tls.report(&tls.inputs.lock());
        Ok(tls)
    }

    /// Whether this node issues its certificate itself.
    pub fn issues(&self) -> bool {
        !self.files.have_certificate()
    }

    /// Issues a certificate, unless there is one from a file or the last one is still good.
    /// `environment` is the authority's.
    ///
    /// # Errors
    /// If the authority's key cannot be used.
    pub fn issue(
        &self,
        environment: u128,
        authority: &Authority,
        now: u64,
    ) -> Result<(), TlsError> {
        let mut inputs = self.inputs.lock();
        let is_good = inputs.good_at.contains(&now) && inputs.issuer == authority.certificate;
        if !self.issues() || is_good {
            return Ok(());
        }
        let pair = issue::issue(environment, authority, &self.names, now)?;
        inputs.key = Arc::new(certified(pair)?);
        inputs.good_at = issue::good_at(now);
        inputs.issuer.clone_from(&authority.certificate);
        self.replace(&inputs)
    }

    /// Reads the files again, and uses them if they have changed. If they cannot be used, for
    /// example because one is being written, everything stays as it is.
    pub fn reload(&self) {
        let mut inputs = self.inputs.lock();
        let content = self.files.read();
        let seen = match &content {
            Ok(content) => Ok(content.clone()),
            Err(error) => Err(in_full(error)),
        };
        if seen == inputs.seen {
            return;
        }
        inputs.seen = seen;
        match content.and_then(|content| self.take(&mut inputs, &content)) {
            Ok(()) => tracing::info!("the TLS certificates were read again"),
            Err(error) => tracing::warn!(
                error = in_full(&error),
                "the TLS certificates have changed and cannot be used: the previous ones stay in use"
            ),
        }
    }

    fn take(&self, inputs: &mut Inputs, content: &Content) -> Result<(), TlsError> {
        let key = self.files.pair(content)?.map(certified).transpose()?;
        let clients = clients(&self.files, content)?;
        if let Some(key) = key {
            inputs.key = Arc::new(key);
        }
        inputs.clients = clients;
        self.replace(inputs)
    }

    fn replace(&self, inputs: &Inputs) -> Result<(), TlsError> {
        self.in_use.store(Arc::new(InUse::new(inputs)?));
        self.report(inputs);
        Ok(())
    }

    fn report(&self, inputs: &Inputs) {
        let expires = inputs.key.cert.first().and_then(|der| x509::expires(der));
        self.expires.set(expires.unwrap_or_default() as f64);
    }

    /// The TLS handshake with a client.
    ///
    /// # Errors
    /// If the client disconnects, refuses the certificate, or shows one that is not accepted.
    pub async fn accept(&self, mut stream: PreAuthStream, port: Port) -> io::Result<Encrypted> {
        server_name::mask(&mut stream).await?;
        let in_use = self.in_use.load_full();
        let acceptor = match port {
            Port::Sql => &in_use.sql,
            Port::Http => &in_use.http,
        };
        Ok(Encrypted {
            stream: acceptor.accept(stream).await?,
            end_point: in_use.end_point.clone(),
        })
    }
}

impl InUse {
    fn new(inputs: &Inputs) -> Result<InUse, TlsError> {
        let end_point = inputs.key.cert.first().and_then(|der| x509::end_point(der));
        let acceptor = |protocol, clients| config(&inputs.key, protocol, clients);
        Ok(InUse {
            sql: acceptor(POSTGRESQL, inputs.clients.clone())?,
            // Browsers would ask their users to choose a certificate.
            http: acceptor(HTTP, None)?,
            end_point: end_point.map(Arc::from),
        })
    }
}

fn config(
    key: &Arc<CertifiedKey>,
    protocol: &[u8],
    clients: Option<Arc<dyn ClientCertVerifier>>,
) -> Result<TlsAcceptor, TlsError> {
    let config = ServerConfig::builder_with_provider(server_name::provider())
        .with_protocol_versions(&[&version::TLS13, &version::TLS12])?;
    let config = match clients {
        Some(clients) => config.with_client_cert_verifier(clients),
        None => config.with_no_client_auth(),
    };
    let key = SingleCertAndKey::from(Arc::clone(key));
    let mut config = config.with_cert_resolver(Arc::new(key));
    config.alpn_protocols = vec![protocol.to_vec()];
    // Sessions are not resumed, as in PostgreSQL: connections are long, and each checks the
    // client's certificate.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(TlsAcceptor::from(Arc::new(config)))
}

/// The algorithms of TLS.
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(connect::tls::crypto_provider())
}

fn certified(pair: Pair) -> Result<CertifiedKey, TlsError> {
    let Pair { chain, key } = pair;
    connect::tls::certified(chain, key).map_err(TlsError::Pair)
}

/// Verifies the certificates of clients that have one, if there is an authority for them.
fn clients(
    files: &Files,
    content: &Content,
) -> Result<Option<Arc<dyn ClientCertVerifier>>, TlsError> {
    let Some((path, authorities)) = files.client_authorities(content)? else {
        return Ok(None);
    };
    let authorities =
        Authorities::new(authorities).map_err(|source| TlsError::ClientAuthority {
            path: path.to_owned(),
            source,
        })?;
    Ok(Some(Arc::new(ClientVerifier::new(authorities)?)))
}

/// An error with its causes.
fn in_full(error: &TlsError) -> String {
    let causes = std::iter::successors(Some(error as &dyn std::error::Error), |e| e.source());
    let causes: Vec<String> = causes.map(ToString::to_string).collect();
    causes.join(": ")
}

/// Whether the client begins with a TLS handshake. Waits for its first byte, and leaves it unread.
///
/// # Errors
/// If the client disconnects.
pub async fn begins_with_handshake(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    match stream.peek(&mut first).await? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        _ => Ok(first[0] == HANDSHAKE),
    }
}

/// How a connection is encrypted.
#[derive(Clone, Debug)]
pub struct Cipher {
    pub version: &'static str,
    pub name: String,
    pub bits: i32,
}

/// A connection after its TLS handshake.
pub struct Encrypted {
    stream: TlsStream<PreAuthStream>,
    end_point: Option<Arc<[u8]>>,
}

impl Encrypted {
    pub fn tcp(&self) -> &TcpStream {
        self.stream.get_ref().0.tcp()
    }

    /// See [`PreAuthStream::unlimit`].
    pub fn unlimit(&mut self) {
        self.stream.get_mut().0.unlimit();
    }

    /// The version of TLS and the cipher suite, by PostgreSQL's names, and the bits of the cipher's
    /// key.
    pub fn cipher(&self) -> Option<Cipher> {
        let suite = self.stream.get_ref().1.negotiated_cipher_suite()?;
        let name = suite.suite().as_str()?.replace("TLS13_", "TLS_");
        Some(Cipher {
            version: if suite.tls13().is_some() {
                "TLSv1.3"
            } else {
                "TLSv1.2"
            },
            bits: if name.contains("AES_128") { 128 } else { 256 },
            name,
        })
    }

    /// Whether the client has asked for this protocol by its ALPN name.
    pub fn speaks(&self, protocol: &[u8]) -> bool {
        self.stream.get_ref().1.alpn_protocol() == Some(protocol)
    }

    /// The channel binding `tls-server-end-point` (RFC 5929): a hash of the certificate that this
    /// node has shown. `None` if it is not defined for the certificate.
    pub fn end_point(&self) -> Option<&[u8]> {
        self.end_point.as_deref()
    }

    /// The common name in the client's certificate, which was verified.
    pub fn client_name(&self) -> Option<String> {
        let certificates = self.stream.get_ref().1.peer_certificates()?;
        x509::common_name(certificates.first()?)
    }
}

impl Drop for Encrypted {
    /// Tells the client that nothing follows: otherwise it could not distinguish the end from an
    /// interrupted connection. Does not wait for a client that reads nothing.
    fn drop(&mut self) {
        let (limited, tls) = self.stream.get_mut();
        tls.send_close_notify();
        let mut tcp = NonBlockingWriter(limited.tcp());
        while tls.wants_write() && tls.write_tls(&mut tcp).is_ok_and(|sent| sent > 0) {}
    }
}

/// Writes only what the socket takes without waiting.
struct NonBlockingWriter<'a>(&'a TcpStream);

impl io::Write for NonBlockingWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl AsyncRead for Encrypted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

/// Written data may wait in a buffer of the TLS library until it is flushed.
impl AsyncWrite for Encrypted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
