//! Joins an existing environment with a one-time token.

use crate::data_dir::ClaimedDir;
use crate::hex;
use crate::invitation::{Invitation, JoinFailed, PrintHook, SAY_EVERY, label, settle};
use crate::keys::{KeyFiles, Promise, Record};
use crate::token::Secret;
use crate::wire::{self, Admitted, Authenticated, BootstrapRequest, Candidate, Reply};
use bytes::Bytes;
use host::{BoxFuture, Host, Instant};
use mesh::ca::{self, NodeKey};
use mesh::join::{JoinConnection, JoinHandler, JoinListener, JoinRequest, Role, sha256};
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

/// Pause between two rounds over all addresses.
const ROUND_PAUSE: Duration = Duration::from_millis(500);

/// Runs until a node of the environment has admitted this one. `authority`: hash of the certificate
/// of the environment's authority.
pub(crate) async fn enter(
    host: &Host,
    dir: &mut ClaimedDir,
    socket: UdpSocket,
    invitation: &Invitation,
    (authority, secret): ([u8; 32], Secret),
    say: PrintHook,
) -> Result<(), JoinFailed> {
    let files = KeyFiles::of(host, dir.path())?;
    let key = files.node_key(host)?;
    if let Some(Record { promise, .. }) = files.record(host)? {
        match promise {
            Promise::Join => {}
            Promise::Form(_) => {
                let path = dir.path().to_owned();
                return Err(JoinFailed::OtherPromise { path });
            }
        }
    }
    // After the first request this node may have been admitted, even if the answer is lost.
    let record = Record {
        token: hex::encode(&secret.hash()),
        promise: Promise::Join,
    };
    files.keep_record(host, &record)?;
    let listener = JoinListener::start(socket, &key, host, Arc::new(RefuseAll))?;
    let listener = listener.held_at(invitation.held_at);
    let newcomer = JoiningNode {
        host,
        listener: &listener,
        authority,
        secret,
        public_key: key.public_key(),
        address: &invitation.advertise,
    };
    let entered = newcomer.request_admission(dir, &key, invitation, say).await;
    if matches!(
        entered,
        Err(JoinFailed::Refused { .. } | JoinFailed::AllRefused(_))
    ) {
        files.forget_record(host)?;
    }
    listener.close().await;
    entered
}

/// Refuses all requests: this node is in no environment yet.
struct RefuseAll;

impl JoinHandler for RefuseAll {
    fn answer(&self, _request: JoinRequest) -> BoxFuture<'static, Result<Bytes, String>> {
        let reason = "this node is still waiting to join an environment";
        Box::pin(std::future::ready(Err(reason.to_owned())))
    }
}

struct JoiningNode<'a> {
    host: &'a Host,
    listener: &'a JoinListener,
    authority: [u8; 32],
    secret: Secret,
    public_key: &'a [u8],
    /// The address at which others reach it.
    address: &'a str,
}

/// Why the node at one address has not admitted this one.
enum Denied {
    /// The peer may admit this node later.
    Later(String),
    /// The peer is not a node of the token's environment, but one at another address may be.
    NotAMember(String),
    /// A node of the environment refuses for good, and so would all others.
    Never(String),
}

impl JoiningNode<'_> {
    async fn request_admission(
        &self,
        dir: &mut ClaimedDir,
        key: &NodeKey,
        invitation: &Invitation,
        say: PrintHook,
    ) -> Result<(), JoinFailed> {
        let mut said: Option<Instant> = None;
        loop {
            let (mut later, mut not_members) = (Vec::new(), Vec::new());
            for (address, at) in self.places(invitation, &mut later).await {
                match self.ask(at).await {
                    Ok(admitted) => return settle(self.host, dir, key, &admitted, &address),
                    Err(Denied::Never(reason)) => {
                        return Err(JoinFailed::Refused { address, reason });
                    }
                    Err(Denied::Later(reason)) => later.push(format!("{address}: {reason}")),
                    Err(Denied::NotAMember(reason)) => {
                        not_members.push(format!("{address}: {reason}"))
                    }
                }
            }
            if later.is_empty() {
                return Err(JoinFailed::AllRefused(not_members.join("; ")));
            }
            let now = self.host.clock.now();
            if said.is_none_or(|said| now.since(said) >= SAY_EVERY) {
                said = Some(now);
                later.extend(not_members);
                let reasons = later.join("\n  ");
                say(&format!(
                    "waiting for admission to the environment\n  {reasons}"
                ));
            }
            self.host.clock.sleep(ROUND_PAUSE).await;
        }
    }

    /// All nodes that the user's names stand for, each with its name for the user. Errors of
    /// lookups are added to `troubles`.
    async fn places(
        &self,
        invitation: &Invitation,
        troubles: &mut Vec<String>,
    ) -> Vec<(String, SocketAddr)> {
        let mut places = Vec::new();
        for name in &invitation.addresses {
            match self.listener.look_up(name).await {
                Ok(found) => places.extend(found.into_iter().map(|at| (label(name, at), at))),
                Err(error) => troubles.push(error.to_string()),
            }
        }
        places
    }

    async fn ask(&self, at: SocketAddr) -> Result<Admitted, Denied> {
        let connection = self.listener.dial(at).await;
        let connection = connection.map_err(|error| Denied::Later(error.to_string()))?;
        let authority = self.verify_member(&connection).await?;
        let binding = connection.binding();
        let candidate = Candidate {
            public_key: self.public_key.to_vec(),
            address: self.address.to_owned(),
            wall_us: self.host.clock.wall_us(),
        };
        let said = Authenticated::new(&candidate, binding, &self.secret.hash(), Role::Asking);
        match exchange(&connection, &BootstrapRequest::Join(said)).await? {
            Reply::Admitted(admitted) if admitted.has_authority(&authority) => Ok(admitted),
            Reply::Refused(reason) => Err(Denied::Never(reason)),
            Reply::Busy(reason) => Err(Denied::Later(reason)),
            Reply::Admitted(_) | Reply::Authority(_) | Reply::Met(_) => Err(unexpected()),
        }
    }

    /// The authority's certificate, if the other side is a node of the token's environment.
    async fn verify_member(&self, connection: &JoinConnection) -> Result<Vec<u8>, Denied> {
        let authority = match exchange(connection, &BootstrapRequest::Authority).await? {
            Reply::Authority(authority) => authority,
            Reply::Busy(reason) => return Err(Denied::Later(reason)),
            Reply::Refused(reason) => return Err(Denied::NotAMember(reason)),
            Reply::Admitted(_) | Reply::Met(_) => return Err(unexpected()),
        };
        if sha256(&authority) != self.authority {
            let reason = "the token is for another environment than that of the node";
            connection.reject(reason);
            return Err(Denied::NotAMember(format!(
                "{reason} there, or older than its certificate authority; ask for a new one"
            )));
        }
        let shown = connection.certificate().unwrap_or_default();
        if let Err(error) = ca::verify(&shown, &authority) {
            connection.reject("the node is not certified by the authority that it names");
            return Err(Denied::NotAMember(format!(
                "it is no node of the token's environment: {error}"
            )));
        }
        Ok(authority)
    }
}

async fn exchange(connection: &JoinConnection, ask: &BootstrapRequest) -> Result<Reply, Denied> {
    let answer = connection.ask(&wire::encode(ask)).await;
    let answer = answer.map_err(|error| Denied::Later(error.to_string()))?;
    wire::decode(&answer)
        .map_err(|error| Denied::Later(format!("its answer cannot be read: {error}")))
}

fn unexpected() -> Denied {
    Denied::NotAMember("its answer is unexpected".to_owned())
}
