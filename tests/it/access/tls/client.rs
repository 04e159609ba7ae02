//! A client that verifies the node, as libpq does with `sslmode=verify-full`.

use std::future::Future;
use std::io;
use std::net::{Shutdown, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use harness::Target;
use harness::certificates::AnyCertificate;
use harness::certificates::crypto_provider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio_postgres::config::{SslMode, SslNegotiation};
use tokio_postgres::tls::{ChannelBinding, TlsConnect, TlsStream};
use tokio_postgres::{CancelToken, Client, Error, SimpleQueryMessage};
use tokio_rustls::{TlsConnector, client};

use super::files::Pair;

/// How to connect. Clones share the last connection.
#[derive(Clone)]
pub struct Tls {
    config: ClientConfig,
    name: ServerName<'static>,
    negotiation: SslNegotiation,
    last: Arc<Mutex<Option<std::net::TcpStream>>>,
}

/// The only value that a statement returns.
pub async fn value(sql: &Client, statement: &str) -> String {
    let messages = sql.simple_query(statement).await.expect("an answer");
    let value = messages.iter().find_map(|message| match message {
        SimpleQueryMessage::Row(row) => row.get(0),
        _ => None,
    });
    value.expect("a row").to_owned()
}

impl Tls {
    /// Verifies that one of these authorities has signed the node's certificate.
    pub fn trusting(pem: &str) -> Tls {
        let mut roots = RootCertStore::empty();
        for root in CertificateDer::pem_slice_iter(pem.as_bytes()) {
            roots.add(root.expect("a certificate")).expect("a root");
        }
        let config = ClientConfig::builder_with_provider(Arc::new(crypto_provider()))
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_root_certificates(roots)
            .with_no_client_auth();
        Tls {
            config,
            name: ServerName::try_from("localhost").expect("a name"),
            negotiation: SslNegotiation::Postgres,
            last: Arc::default(),
        }
    }

    /// Verifies nothing, as libpq does with `sslmode=require`.
    pub fn trusting_all() -> Tls {
        let mut tls = Tls::trusting("");
        let any = Arc::new(AnyCertificate);
        tls.config.dangerous().set_certificate_verifier(any);
        tls
    }

    /// Expects this name in the certificate.
    pub fn named(&self, name: &str) -> Tls {
        let name = ServerName::try_from(name.to_owned()).expect("a name");
        Tls {
            name,
            ..self.clone()
        }
    }

    pub fn negotiated(&self, negotiation: SslNegotiation) -> Tls {
        Tls {
            negotiation,
            ..self.clone()
        }
    }

    /// Offers these protocols by their ALPN names.
    pub fn speaking(&self, protocols: &[&str]) -> Tls {
        let mut tls = self.clone();
        tls.config.alpn_protocols = protocols
            .iter()
            .map(|name| name.as_bytes().into())
            .collect();
        tls
    }

    /// Shows a certificate of its own.
    pub fn showing(&self, pair: &Pair) -> Tls {
        let key = PrivateKeyDer::from_pem_slice(pair.key.as_bytes()).expect("a key");
        let certificate = CertificateDer::from_pem_slice(pair.certificate.as_bytes());
        let chain = vec![certificate.expect("a certificate")];
        let provider = crypto_provider();
        let own = rustls::sign::CertifiedKey::from_der(chain, key, &provider).expect("a pair");
        let mut tls = self.clone();
        tls.config.client_auth_cert_resolver = Arc::new(rustls::sign::SingleCertAndKey::from(own));
        tls
    }

    async fn tcp(&self, at: SocketAddr) -> TcpStream {
        let stream = std::net::TcpStream::connect(at).expect("a connection");
        stream.set_nonblocking(true).expect("a socket");
        let copy = stream.try_clone().expect("a copy");
        *self.last.lock().expect("a lock") = Some(copy);
        TcpStream::from_std(stream).expect("a socket")
    }

    /// Opens a session.
    pub async fn connect(&self, at: SocketAddr) -> Result<Client, Error> {
        let mut config = Target::clusterd(at).config();
        config
            .ssl_mode(SslMode::Require)
            .ssl_negotiation(self.negotiation);
        let stream = self.tcp(at).await;
        let (client, connection) = config.connect_raw(stream, self.clone()).await?;
        tokio::spawn(connection);
        // With TLS 1.3 the client learns only now that its certificate is refused.
        client.batch_execute("select 1").await?;
        Ok(client)
    }

    pub async fn cancel(&self, token: &CancelToken, at: SocketAddr) {
        let stream = self.tcp(at).await;
        let sent = token.cancel_query_raw(stream, self.clone()).await;
        sent.expect("the request is sent");
    }

    /// This side of the last connection.
    pub fn local_addr(&self) -> Option<SocketAddr> {
        let last = self.last.lock().expect("a lock");
        last.as_ref().and_then(|stream| stream.local_addr().ok())
    }

    /// Ends the last connection without saying so by TLS, as when the process is killed.
    pub fn hang_up(&self) {
        let last = self.last.lock().expect("a lock").take();
        let last = last.expect("a connection");
        last.shutdown(Shutdown::Both).expect("it was open");
    }

    /// The answer of the HTTP port.
    pub async fn get(&self, at: SocketAddr, path: &str) -> String {
        let stream = self.tcp(at).await;
        let mut stream = self.clone().connect_to(stream).await.expect("a handshake");
        let request =
            format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.expect("sent");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.expect("an answer");
        answer
    }

    async fn connect_to(self, stream: TcpStream) -> io::Result<Encrypted> {
        let connector = TlsConnector::from(Arc::new(self.config));
        connector.connect(self.name, stream).await.map(Encrypted)
    }
}

impl TlsConnect<TcpStream> for Tls {
    type Stream = Encrypted;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Encrypted>> + Send>>;

    fn connect(self, stream: TcpStream) -> Self::Future {
        Box::pin(self.connect_to(stream))
    }
}

pub struct Encrypted(client::TlsStream<TcpStream>);

impl TlsStream for Encrypted {
    fn channel_binding(&self) -> ChannelBinding {
        ChannelBinding::none()
    }
}

impl AsyncRead for Encrypted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl AsyncWrite for Encrypted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
