//! TLS for the relay. It uses OpenSSL as librdkafka does for the other clients, so that all of them
//! accept the same certificates and keys.

use std::io;
use std::net::IpAddr;
use std::pin::Pin;

use connect::Tls;
use openssl::error::ErrorStack;
use openssl::pkey::PKey;
use openssl::ssl::{Ssl, SslContext, SslMethod, SslMode, SslVerifyMode};
use openssl::x509::{X509, X509VerifyResult};
use tokio::net::TcpStream;
use tokio_openssl::SslStream;

use super::relay::unusable;

#[derive(Clone)]
pub(super) struct Encryption(SslContext);

impl Encryption {
    pub(super) fn new(tls: &Tls) -> Result<Encryption, ErrorStack> {
        let mut context = SslContext::builder(SslMethod::tls_client())?;
        context.set_verify(SslVerifyMode::PEER);
        // A write that had to wait may come back with another buffer.
        context.set_mode(SslMode::ACCEPT_MOVING_WRITE_BUFFER | SslMode::ENABLE_PARTIAL_WRITE);
        match &tls.root_certificates {
            Some(pem) => {
                for root in X509::stack_from_pem(pem)? {
                    context.cert_store_mut().add_cert(root)?;
                }
            }
            None => context.set_default_verify_paths()?,
        }
        if let (Some(chain), Some(key)) = (&tls.client_certificate, &tls.client_key) {
            let (own, chain) = (X509::from_pem(chain)?, X509::stack_from_pem(chain)?);
            context.set_certificate(&own)?;
            for issuer in chain.into_iter().skip(1) {
                context.add_extra_chain_cert(issuer)?;
            }
            // Without a passphrase OpenSSL would ask the terminal for that of an encrypted key.
            let key = PKey::private_key_from_pem_passphrase(key, b"")?;
            context.set_private_key(&key)?;
        }
        Ok(Encryption(context.build()))
    }

    /// Succeeds only if the broker proves that it is `host`.
    pub(super) async fn connect(
        &self,
        host: &str,
        stream: TcpStream,
    ) -> io::Result<SslStream<TcpStream>> {
        let mut ssl = Ssl::new(&self.0)?;
        // Certificates have names without the last dot, and addresses without a zone.
        let name = host.strip_suffix('.').unwrap_or(host);
        let address = name.split_once('%').map_or(name, |(address, _)| address);
        match address.parse::<IpAddr>() {
            Ok(address) => ssl.param_mut().set_ip(address)?,
            // OpenSSL would check no name at all.
            Err(_) if name.is_empty() => return Err(unusable("the broker has no name")),
            Err(_) => {
                ssl.set_hostname(name)?;
                ssl.param_mut().set_host(name)?;
            }
        }
        let mut stream = SslStream::new(ssl, stream)?;
        let connected = Pin::new(&mut stream).connect().await;
        match (connected, stream.ssl().verify_result()) {
            (Ok(()), _) => Ok(stream),
            (Err(error), X509VerifyResult::OK) => Err(io::Error::other(error)),
            (Err(_), why) => Err(unusable(format!("certificate verify failed: {why}"))),
        }
    }
}
