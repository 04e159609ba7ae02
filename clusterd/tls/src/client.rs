//! TLS as a client of a node, for the commands that connect to one.

use super::files::{certificates, read};
use super::{TlsError, provider, x509};
use connect::tls::{Authorities, ServerVerifier, server_name};
use rustls::{ClientConfig, version};
use std::io;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::Socket;
use tokio_postgres::tls::{ChannelBinding, MakeTlsConnect, TlsConnect, TlsStream};
use tokio_rustls::{TlsConnector, client};

/// How to connect to nodes by TLS.
#[derive(Clone)]
pub struct Client(Option<Authorities>);

impl Client {
    /// `authority`: a PEM file. A node then has to show a certificate that one of its authorities
    /// has signed for the name by which the node is addressed. Without a file every certificate is
    /// accepted, but the login by password still fails if somebody else than the node holds it.
    ///
    /// # Errors
    /// If the file cannot be used.
    pub fn new(authority: Option<&Path>) -> Result<Client, TlsError> {
        let Some(path) = authority else {
            return Ok(Client(None));
        };
        let trusted = certificates(path, &read(Some(path))?)?;
        Ok(Client(Some(Authorities::new(trusted)?)))
    }

    fn config(self, host: &str) -> Result<ClientConfig, rustls::Error> {
        let verifier = match self.0 {
            None => ServerVerifier::Any,
            Some(authorities) => ServerVerifier::Host(authorities, host.to_owned()),
        };
        Ok(ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&version::TLS13, &version::TLS12])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_no_client_auth())
    }
}

impl MakeTlsConnect<Socket> for Client {
    type Stream = Encrypted;
    type TlsConnect = TlsTarget;
    type Error = io::Error;

    fn make_tls_connect(&mut self, name: &str) -> io::Result<TlsTarget> {
        Ok(TlsTarget {
            client: self.clone(),
            name: name.to_owned(),
        })
    }
}

/// A connection that begins.
pub struct TlsTarget {
    client: Client,
    name: String,
}

impl TlsConnect<Socket> for TlsTarget {
    type Stream = Encrypted;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Encrypted>> + Send>>;

    fn connect(self, stream: Socket) -> Self::Future {
        Box::pin(async move {
            let config = self.client.config(&self.name).map_err(io::Error::other)?;
            let (connector, name) = (
                TlsConnector::from(Arc::new(config)),
                server_name(&self.name),
            );
            connector.connect(name, stream).await.map(Encrypted)
        })
    }
}

/// A connection after its TLS handshake.
pub struct Encrypted(client::TlsStream<Socket>);

impl TlsStream for Encrypted {
    fn channel_binding(&self) -> ChannelBinding {
        end_point(&self.0).map_or_else(ChannelBinding::none, ChannelBinding::tls_server_end_point)
    }
}

/// The hash of the server's certificate, to which a login by SCRAM is bound.
pub fn end_point<S>(stream: &client::TlsStream<S>) -> Option<Vec<u8>> {
    x509::end_point(stream.get_ref().1.peer_certificates()?.first()?)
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
