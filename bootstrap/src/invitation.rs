//! The settings, errors and last step that forming an environment and entering one have in common.

use crate::data_dir::{ClaimedDir, Identity};
use crate::error::OpenError;
use crate::formation::Failure;
use crate::keys::KeyFiles;
use crate::token::TokenError;
use crate::wire::Admitted;
use host::Host;
use mesh::ca::{self, NodeKey};
use mesh::{EnvironmentId, NodeName, StartError};
use repr::{Level, NodeId};
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// How often the user is told what a node waits for.
pub(crate) const SAY_EVERY: Duration = Duration::from_secs(3);

/// The user's settings about other nodes.
#[derive(Clone, Debug, Default)]
pub struct Invitation {
    /// Addresses of other nodes, as `host:port`; empty for an environment of its own.
    pub addresses: Vec<String>,
    /// Number of founders of a new environment.
    pub expect: Option<u32>,
    pub token: Option<String>,
    /// The address at which others reach this node.
    pub advertise: String,
    /// The feature level at which this node was told to stay.
    pub held_at: Option<Level>,
}

/// Prints a message for the user, while there is no log yet.
pub type PrintHook = Arc<dyn Fn(&str) + Send + Sync>;

/// Why a node did not become a member of an environment.
#[derive(Debug, thiserror::Error)]
pub enum JoinFailed {
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error("--join-token: {0}")]
    Token(#[from] TokenError),
    #[error(
        "{path} holds no environment, and --join needs a --join-token to be let into one: clusterd token new makes one for the founders of a new environment, \
         clusterd token new --sql-addr one for a node that joins a running one"
    )]
    NoToken { path: PathBuf },
    #[error(
        "this token creates a new environment: set --bootstrap-expect to the number of founding nodes, the same on each"
    )]
    NoExpect,
    #[error(
        "--bootstrap-expect is {expect}, but must be more than half of the {addresses} nodes in --join; otherwise two environments could form. Preferably use {addresses}"
    )]
    Halves { expect: u32, addresses: usize },
    #[error(
        "the token lets one node into an environment that exists; --bootstrap-expect is for founders of a new one"
    )]
    Expect,
    #[error(
        "{path} has agreed to form an environment with other founders, with another token or --bootstrap-expect. Start it with those, or choose an empty directory with --data-dir"
    )]
    OtherPromise { path: PathBuf },
    #[error("no environment is formed: {0}")]
    NotFormed(String),
    #[error("the node at {address} does not let this one in: {reason}")]
    Refused { address: String, reason: String },
    #[error("no node lets this one in: {0}")]
    AllRefused(String),
    #[error("the node at {address} has sent a certificate that is not for this node: {reason}")]
    Certificate { address: String, reason: String },
    #[error(transparent)]
    Listen(#[from] StartError),
    #[error("cannot use the mesh port: {0}")]
    Socket(#[from] io::Error),
}

impl From<Failure> for JoinFailed {
    fn from(failure: Failure) -> JoinFailed {
        JoinFailed::NotFormed(failure.to_string())
    }
}

/// The name under which the user is told of the node at `at`, one of those that `name` stands for.
pub(crate) fn label(name: &str, at: SocketAddr) -> String {
    let at = at.to_string();
    if name == at {
        at
    } else {
        format!("{name} ({at})")
    }
}

/// Stores the identity that the node at `address` has sent for this node, if its certificate is
/// valid.
pub(crate) fn settle(
    host: &Host,
    dir: &mut ClaimedDir,
    key: &NodeKey,
    admitted: &Admitted,
    address: &str,
) -> Result<(), JoinFailed> {
    let wrong = |reason: &str| JoinFailed::Certificate {
        address: address.to_owned(),
        reason: reason.to_owned(),
    };
    let name = NodeName {
        environment: EnvironmentId(admitted.environment),
        node: admitted.node,
    };
    let certified = ca::verify(&admitted.certificate, &admitted.authority);
    let certified = certified.map_err(|error| wrong(&error.to_string()))?;
    if certified.name != name || name.environment.0 == 0 || name.node == NodeId(0) {
        return Err(wrong("it names another node"));
    }
    if certified.public_key != key.public_key() {
        return Err(wrong("it is for another key"));
    }
    let files = KeyFiles::of(host, dir.path())?;
    files.certify(
        host,
        &admitted.authority,
        &admitted.certificate,
        &admitted.peers(),
    )?;
    let identity = Identity::certified(admitted.environment, admitted.node, admitted.generation());
    dir.settle(host, identity)?;
    Ok(())
}
