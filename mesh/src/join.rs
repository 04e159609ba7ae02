//! The join endpoint, for nodes that have no certificate of the environment yet.
//!
//! The join endpoint has its own ALPN on the mesh's UDP port. Its clients are unauthenticated, and
//! reach nothing but one [`JoinHandler`], with a few short requests. The two sides prove to each
//! other that they know a secret by a [`Binding`]: a keyed hash over key material that TLS derives
//! for this one connection. So a man in the middle, who has two connections, cannot relay a proof,
//! and a recorded one is worthless.
//!
//! Before a node has a certificate it listens with a [`JoinListener`]; afterwards its
//! [`crate::QuicTransport`] serves the join endpoint, too. Both sides check the protocol version
//! first: only the magic and the version can be read by nodes of every version.

mod dial;
mod endpoint;
mod frame;
mod listen;

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use host::BoxFuture;
use ring::hmac;

pub use dial::JoinConnection;
pub(crate) use endpoint::JoinEndpoint;
pub use listen::JoinListener;

/// Limit on one request or answer.
pub const JOIN_BYTES_MAX: usize = 256 << 10;
/// Unauthenticated clients that are connected at a time. With one more, an idle one is
/// disconnected.
pub const UNAUTHENTICATED_MAX: usize = 64;
/// Requests on one connection.
pub(crate) const REQUESTS_MAX: usize = 8;
/// Time limit of a connection, for all its requests. Admitting a node waits for a commit of ENV.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(30);
/// Time for a client to send its next request.
const ASK_WITHIN: Duration = Duration::from_secs(5);
/// Idle timeout of a connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// Key material that TLS derives for one connection: the same on both ends, and on no other
/// connection.
#[derive(Clone, Copy)]
pub struct Binding([u8; 32]);

/// Which end of the connection makes a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Asking,
    Answering,
}

impl Binding {
    const LABEL: &[u8] = b"EXPERIMENTAL clusterd join";

    fn of(connection: &quinn::Connection) -> Option<Binding> {
        let mut bytes = [0; 32];
        let exported = connection.export_keying_material(&mut bytes, Self::LABEL, b"");
        exported.is_ok().then_some(Binding(bytes))
    }

    /// Proves that whoever makes `statement` on this connection knows `secret`.
    pub fn prove(&self, secret: &[u8], role: Role, statement: &[u8]) -> [u8; 32] {
        let mut context = self.context(secret, role);
        context.update(statement);
        let mut proof = [0; 32];
        proof.copy_from_slice(context.sign().as_ref());
        proof
    }

    /// Whether `proof` is what [`Binding::prove`] returned on the other end.
    pub fn verify(&self, secret: &[u8], role: Role, statement: &[u8], proof: &[u8]) -> bool {
        let key = hmac::Key::new(hmac::HMAC_SHA256, secret);
        let mut said = self.prefix(role).to_vec();
        said.extend_from_slice(statement);
        hmac::verify(&key, &said, proof).is_ok()
    }

    fn context(&self, secret: &[u8], role: Role) -> hmac::Context {
        let key = hmac::Key::new(hmac::HMAC_SHA256, secret);
        let mut context = hmac::Context::with_key(&key);
        context.update(&self.prefix(role));
        context
    }

    fn prefix(&self, role: Role) -> [u8; 33] {
        let mut prefix = [0; 33];
        prefix[0] = match role {
            Role::Asking => 1,
            Role::Answering => 2,
        };
        prefix[1..].copy_from_slice(&self.0);
        prefix
    }
}

/// SHA-256. Names secrets and authorities without revealing them.
pub fn sha256(bytes: &[u8]) -> [u8; 32] {
    let digest = ring::digest::digest(&ring::digest::SHA256, bytes);
    let mut hash = [0; 32];
    hash.copy_from_slice(digest.as_ref());
    hash
}

/// A request of an unauthenticated node.
#[derive(Clone)]
pub struct JoinRequest {
    /// The sender's address.
    pub from: SocketAddr,
    pub binding: Binding,
    pub body: Bytes,
}

/// Answers unauthenticated nodes. `Err` is the reason for a refusal, which is sent to the node.
pub trait JoinHandler: Send + Sync {
    fn answer(&self, request: JoinRequest) -> BoxFuture<'static, Result<Bytes, String>>;
}

impl<F> JoinHandler for F
where
    F: Fn(JoinRequest) -> BoxFuture<'static, Result<Bytes, String>> + Send + Sync,
{
    fn answer(&self, request: JoinRequest) -> BoxFuture<'static, Result<Bytes, String>> {
        self(request)
    }
}

/// Why a request was not answered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinError {
    /// There is no answer from that address, or no longer. Retrying may help.
    #[error("{0}")]
    Unreachable(String),
    /// The other side refused. It has not proven who it is.
    #[error("it refuses: {0}")]
    Refused(String),
    /// The other side violates the protocol.
    #[error("{0}")]
    Malformed(String),
}

#[cfg(test)]
mod tests;
