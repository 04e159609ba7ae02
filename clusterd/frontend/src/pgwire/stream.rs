//! The connection to a client: plain TCP, or TLS.

use bytes::BytesMut;
use parking_lot::Mutex;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tls::pre_auth_stream::PreAuthStream;
use tls::{Cipher, Encrypted};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

/// A connection to a client.
pub enum Stream {
    Plain(PreAuthStream),
    Tls(Box<Encrypted>),
}

impl Stream {
    pub fn tcp(&self) -> &TcpStream {
        match self {
            Stream::Plain(stream) => stream.tcp(),
            Stream::Tls(stream) => stream.tcp(),
        }
    }

    /// See [`PreAuthStream::unlimit`].
    pub fn unlimit(&mut self) {
        match self {
            Stream::Plain(stream) => stream.unlimit(),
            Stream::Tls(stream) => stream.unlimit(),
        }
    }

    /// The channel binding `tls-server-end-point` (RFC 5929): a hash of the certificate that this
    /// node has shown. `None` without TLS, or if it is not defined for the certificate.
    pub fn channel_binding(&self) -> Option<Vec<u8>> {
        match self {
            Stream::Plain(_) => None,
            Stream::Tls(stream) => stream.end_point().map(<[u8]>::to_vec),
        }
    }

    /// The common name in the client's certificate, if it has shown one that `--tls-client-ca`
    /// verifies.
    pub fn client_name(&self) -> Option<String> {
        match self {
            Stream::Plain(_) => None,
            Stream::Tls(stream) => stream.client_name(),
        }
    }

    pub fn cipher(&self) -> Option<Cipher> {
        match self {
            Stream::Plain(_) => None,
            Stream::Tls(stream) => stream.cipher(),
        }
    }

    /// Both halves belong to the same task.
    pub fn into_split(self) -> (Reader, Socket) {
        match self {
            Stream::Plain(stream) => {
                let (reader, socket) = stream.into_tcp().into_split();
                (Reader::Plain(reader), Socket::Plain(socket))
            }
            Stream::Tls(stream) => {
                let shared = Arc::new(Mutex::new(*stream));
                (Reader::Tls(Arc::clone(&shared)), Socket::Tls(shared))
            }
        }
    }
}

/// The receiving half of a connection.
pub enum Reader {
    Plain(OwnedReadHalf),
    /// One task has both halves, so it never waits for the lock.
    Tls(Arc<Mutex<Encrypted>>),
}

impl Reader {
    /// Calls `action` with the TCP connection.
    pub fn with_tcp<T>(&self, action: impl FnOnce(&TcpStream) -> T) -> T {
        match self {
            Reader::Plain(reader) => action(reader.as_ref()),
            Reader::Tls(shared) => action(shared.lock().tcp()),
        }
    }

    /// Waits until the client sends something or closes the connection, and returns whether it has
    /// closed it. May append to `input` what the client has sent. Cancel safe.
    pub async fn is_at_end(&mut self, input: &mut BytesMut) -> bool {
        let received = match self {
            Reader::Plain(reader) => reader.peek(&mut [0]).await,
            // Only decrypted data shows whether the client has ended the connection.
            Reader::Tls(_) => self.read_buf(input).await,
        };
        matches!(received, Ok(0) | Err(_))
    }
}

/// The sending half of a connection.
pub enum Socket {
    Plain(OwnedWriteHalf),
    Tls(Arc<Mutex<Encrypted>>),
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_read(context, buffer),
            Stream::Tls(stream) => Pin::new(&mut **stream).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_write(context, bytes),
            Stream::Tls(stream) => Pin::new(&mut **stream).poll_write(context, bytes),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_write_vectored(context, parts),
            Stream::Tls(stream) => Pin::new(&mut **stream).poll_write_vectored(context, parts),
        }
    }

    fn is_write_vectored(&self) -> bool {
        matches!(self, Stream::Plain(_))
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_flush(context),
            Stream::Tls(stream) => Pin::new(&mut **stream).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).poll_shutdown(context),
            Stream::Tls(stream) => Pin::new(&mut **stream).poll_shutdown(context),
        }
    }
}

impl AsyncRead for Reader {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Reader::Plain(reader) => Pin::new(reader).poll_read(context, buffer),
            Reader::Tls(shared) => Pin::new(&mut *shared.lock()).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Socket::Plain(socket) => Pin::new(socket).poll_write(context, bytes),
            Socket::Tls(shared) => Pin::new(&mut *shared.lock()).poll_write(context, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Socket::Plain(socket) => Pin::new(socket).poll_flush(context),
            Socket::Tls(shared) => Pin::new(&mut *shared.lock()).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Socket::Plain(socket) => Pin::new(socket).poll_shutdown(context),
            Socket::Tls(shared) => Pin::new(&mut *shared.lock()).poll_shutdown(context),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, DnType, KeyPair};
    use ring::digest::{SHA256, digest};

    use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName};
    use rustls::{ClientConfig, RootCertStore};
    use tls::{Files, Port, Tls};
    use tokio::io::AsyncWriteExt;
    use tokio::net::TcpListener;
    use tokio_rustls::TlsConnector;

    /// A certificate that is its own authority.
    fn certificate(name: &str) -> (KeyPair, rcgen::Certificate) {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        let certificate = params.self_signed(&key).unwrap();
        (key, certificate)
    }

    #[tokio::test]
    async fn both_sides_are_known_after_a_handshake() {
        let dir = tempfile::tempdir().unwrap();
        let file = |name: &str, text: String| {
            let path = dir.path().join(name);
            std::fs::write(&path, text).unwrap();
            Some(path)
        };
        let ((key, server), (client_key, client)) = (certificate("server"), certificate("ann"));
        let files = Files {
            certificate: file("certificate", server.pem()),
            key: file("key", key.serialize_pem()),
            client_authorities: file("clients", client.pem()),
        };
        let tls = Tls::open(files, vec![], 0).unwrap();

        let mut roots = RootCertStore::empty();
        roots.add(server.der().clone()).unwrap();
        let own_key = PrivatePkcs8KeyDer::from(client_key.serialize_der());
        let own: Vec<CertificateDer<'static>> = vec![client.der().clone()];
        let config = ClientConfig::builder_with_provider(tls::provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_client_auth_cert(own, own_key.into())
            .unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let at = listener.local_addr().unwrap();
        let client = tokio::spawn(async move {
            let stream = TcpStream::connect(at).await.unwrap();
            let name = ServerName::try_from("localhost").unwrap();
            let connector = TlsConnector::from(Arc::new(config));
            let mut stream = connector.connect(name, stream).await.unwrap();
            stream.write_all(b"hello").await.unwrap();
            let mut answer = vec![];
            // Without the server's farewell this would be an error.
            stream.read_to_end(&mut answer).await.unwrap();
            answer
        });
        let (stream, _) = listener.accept().await.unwrap();
        let stream = tls
            .accept(PreAuthStream::new(stream), Port::Sql)
            .await
            .unwrap();
        let stream = Stream::Tls(Box::new(stream));
        let hash = digest(&SHA256, server.der()).as_ref().to_vec();
        assert_eq!(stream.channel_binding(), Some(hash));
        assert_eq!(stream.client_name().as_deref(), Some("ann"));

        let (mut reader, mut socket) = stream.into_split();
        let mut input = BytesMut::new();
        assert!(!reader.is_at_end(&mut input).await);
        assert_eq!(&input[..], b"hello");
        socket.write_all(b"bye").await.unwrap();
        socket.flush().await.unwrap();
        drop((reader, socket));
        assert_eq!(client.await.unwrap(), b"bye");
    }
}
