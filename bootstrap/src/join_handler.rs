//! The join endpoint of a member: answers nodes without a certificate.

use crate::apart::too_far_ahead;
use crate::data_dir::DataDir;
use crate::error::OpenError;
use crate::hex;
use crate::keys::{KeyFiles, Peers, Promise};
use crate::rate_limiter::AddressRateLimiter;
use crate::wire::{
    self, Admitted, Authenticated, BootstrapRequest, Candidate, FounderHello, MeetReply, Reply,
};
use bytes::Bytes;
use fault_injection::Bug;
use host::{BoxFuture, Clock, Host};
use mesh::ca;
use mesh::join::{Binding, JoinHandler, JoinRequest, Role};
use mesh::{Generation, LogLimit};
use repr::NodeId;
use std::net::IpAddr;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;
use tokio::sync::Semaphore;

/// Admissions at a time: each is a request to ENV.
const ADMISSIONS_MAX: usize = 8;
/// Requests for admission that one address may send at once. A node that has to wait sends two a
/// second.
const ADMISSION_BURST: u32 = 16;
const ADMISSION_EVERY: Duration = Duration::from_millis(250);
/// Requests of founders that one address may send at once. Each founder sends four a second.
const MEETING_BURST: u32 = 128;
const MEETING_EVERY: Duration = Duration::from_millis(16);

/// Decides which nodes are admitted to the environment. ENV does, by its log.
pub trait Admission: Send + Sync {
    /// Admits the applicant if it knows a valid token. An applicant whose key was admitted before
    /// gets the same answer again.
    fn admit(&self, applicant: Applicant) -> BoxFuture<'static, Result<Admitted, Refused>>;

    /// The environment's clock, in microseconds since the Unix epoch.
    fn wall_us(&self) -> u64;
}

/// A node that asks for admission.
pub struct Applicant {
    pub public_key: Vec<u8>,
    /// The address at which others reach it, as it says.
    pub address: String,
    said: Authenticated,
    binding: Binding,
}

impl Applicant {
    /// Whether the applicant knows the secret of which this is the hash.
    pub fn knows(&self, hash: &[u8; 32]) -> bool {
        self.said.is_proven(self.binding, hash, Role::Asking)
    }
}

/// Why a node was not admitted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// For good: the token is unknown, used or has expired, or the node was removed.
    #[error("{0}")]
    Never(String),
    /// ENV cannot decide now.
    #[error("{0}")]
    Later(String),
}

/// Answers the requests of a member's join endpoint.
pub struct MemberJoinHandler {
    environment: u128,
    generation: Generation,
    /// The authorities when this node started.
    authority: Vec<u8>,
    /// The authority of the certificate that this node shows.
    shown: RwLock<Vec<u8>>,
    peers: Peers,
    /// Hash of the token with which this node has founded the environment, if it has.
    founded_with: Option<Vec<u8>>,
    admission: RwLock<Option<Arc<dyn Admission>>>,
    clock: Arc<dyn Clock>,
    admissions: Arc<Semaphore>,
    admission_pace: AddressRateLimiter,
    meeting_pace: AddressRateLimiter,
    log_limit: Arc<LogLimit>,
}

impl MemberJoinHandler {
    /// Founders are given their certificates at once; other nodes have to wait for
    /// [`MemberJoinHandler::admit_with`].
    ///
    /// # Errors
    /// If a file cannot be read.
    pub fn new(host: &Host, data_dir: &DataDir) -> Result<Arc<MemberJoinHandler>, OpenError> {
        let files = KeyFiles::of(host, data_dir.path())?;
        let identity = data_dir.identity();
        let founded_with = files.record(host)?.and_then(|record| match record.promise {
            Promise::Form(_) => hex::decode(&record.token).ok(),
            Promise::Join => None,
        });
        let (authority, own) = (
            files.authority_certificate(host)?,
            files.own_certificate(host)?,
        );
        let mut shown = ca::split_certificates(&authority).into_iter();
        let shown = shown.find(|authority| ca::verify(&own, authority).is_ok());
        Ok(Arc::new(MemberJoinHandler {
            environment: identity.environment_id(),
            generation: identity.generation(),
            shown: RwLock::new(shown.unwrap_or_default()),
            authority,
            peers: files.peers(host)?,
            founded_with,
            admission: RwLock::default(),
            clock: host.clock.clone(),
            admissions: Arc::new(Semaphore::new(ADMISSIONS_MAX)),
            admission_pace: AddressRateLimiter::new(ADMISSION_BURST, ADMISSION_EVERY),
            meeting_pace: AddressRateLimiter::new(MEETING_BURST, MEETING_EVERY),
            log_limit: Arc::default(),
        }))
    }

    /// From now on nodes with a join token are admitted.
    pub fn admit_with(&self, admission: Arc<dyn Admission>) {
        let mut open = self
            .admission
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        *open = Some(admission);
    }

    /// This node shows a certificate of `authority` (DER) from now on.
    pub fn show(&self, authority: &[u8]) {
        let mut shown = self.shown.write().unwrap_or_else(PoisonError::into_inner);
        *shown = authority.to_vec();
    }

    fn shown(&self) -> Vec<u8> {
        let shown = self.shown.read();
        shown.unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn meet(&self, from: IpAddr, said: &Authenticated, binding: Binding) -> Result<Reply, String> {
        if !self.meeting_pace.admits(from, self.clock.now()) {
            return Ok(too_busy());
        }
        let Some(hash) = &self.founded_with else {
            return Err("this node is in an environment, and it has not formed it with a token: ask one of its nodes for a token to join it, with clusterd token new --sql-addr".to_owned());
        };
        if !said.is_proven(binding, hash, Role::Asking) {
            return Err("this node is in an environment, which was formed with another token: ask one of its nodes for a token to join it, with clusterd token new --sql-addr".to_owned());
        }
        let hello: FounderHello = said.decode().map_err(|error| error.to_string())?;
        let reply = match self.founder(&hello.me.public_key) {
            Some(admitted) => MeetReply::Admitted(admitted),
            None => {
                if self.may_log(from, &hello.me.address) {
                    tracing::warn!(address = %hello.me.address, "a node with the token of the founders, but none of their keys, was refused");
                }
                MeetReply::Void(format!(
                    "environment {:032x} was formed with this token by {} nodes, and this one is none of them (or its disk was emptied since): the token is void. \
                     Ask a node of the environment for a new one, with clusterd token new --sql-addr, and leave out --bootstrap-expect",
                    self.environment,
                    self.peers.nodes.len()
                ))
            }
        };
        let said = Authenticated::new(&reply, binding, hash, Role::Answering);
        Ok(Reply::Met(said))
    }

    /// Whether to log why a node at this address is refused.
    fn may_log(&self, from: IpAddr, reason: &str) -> bool {
        self.log_limit.allows(from, reason, self.clock.now())
    }

    /// The admission of the founder with this key. The answer is always the same.
    fn founder(&self, public_key: &[u8]) -> Option<Admitted> {
        let mut nodes = self.peers.nodes.iter();
        let (node, peer) = nodes.find(|(_, peer)| {
            peer.public_key == public_key || Bug::AdmitsEmptiedFounder.is_active()
        })?;
        self.peers.founders.then_some(())?;
        Some(Admitted {
            certificate: peer.certificate.clone()?,
            ..self.admitted(*node)
        })
    }

    fn admitted(&self, node: NodeId) -> Admitted {
        let peers = self.peers.nodes.iter();
        Admitted {
            environment: self.environment,
            generation: self.generation.number,
            recovery: self.generation.nonce,
            node,
            authority: self.authority.clone(),
            certificate: Vec::new(),
            founders: self.peers.founders,
            peers: peers.map(|(node, peer)| (*node, peer.clone())).collect(),
        }
    }

    fn admission(&self) -> Option<Arc<dyn Admission>> {
        let admission = self.admission.read();
        admission.unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn join(
        &self,
        from: IpAddr,
        said: Authenticated,
        binding: Binding,
    ) -> BoxFuture<'static, Result<Bytes, String>> {
        let at_once = |reply: Reply| -> BoxFuture<'static, Result<Bytes, String>> {
            Box::pin(std::future::ready(Ok(wire::encode(&reply).into())))
        };
        let Candidate {
            public_key,
            address,
            wall_us,
        } = match said.decode() {
            Ok(candidate) => candidate,
            Err(error) => return Box::pin(std::future::ready(Err(error.to_string()))),
        };
        // Nobody has proven anything yet.
        if !wire::may_be_address(&address) {
            return Box::pin(std::future::ready(Err("malformed address".to_owned())));
        }
        // Before the token is used up: only a node with a valid key can use it.
        if let Err(error) = ca::check_public_key(&public_key) {
            if self.may_log(from, "key") {
                tracing::warn!(%from, %error, "a node that wants to join was refused");
            }
            return at_once(Reply::Refused(error.to_string()));
        }
        let Some(admission) = self.admission() else {
            let reason = "this node has not found its environment yet";
            return at_once(Reply::Busy(reason.to_owned()));
        };
        if let Some(ahead) = too_far_ahead(wall_us, admission.wall_us()) {
            if self.may_log(from, "clock") {
                tracing::warn!(%from, %address, "a node that wants to join was refused: its clock is {ahead} the environment's");
            }
            return at_once(Reply::Refused(format!(
                "its clock is {ahead} the environment's. Set it right, then start it again; the token stays valid"
            )));
        }
        if !self.admission_pace.admits(from, self.clock.now()) {
            return at_once(too_busy());
        }
        let Ok(place) = self.admissions.clone().try_acquire_owned() else {
            return at_once(too_busy());
        };
        let admit = admission.admit(Applicant {
            public_key,
            address: address.clone(),
            said,
            binding,
        });
        let (log_limit, clock) = (Arc::clone(&self.log_limit), Arc::clone(&self.clock));
        Box::pin(async move {
            let reply = match admit.await {
                Ok(admitted) => {
                    tracing::info!(node = %admitted.node, %address, "admitted a node to the environment");
                    Reply::Admitted(admitted)
                }
                Err(Refused::Never(reason)) => {
                    if log_limit.allows(from, &reason, clock.now()) {
                        tracing::warn!(%from, %address, %reason, "refused a node");
                    }
                    Reply::Refused(reason)
                }
                Err(Refused::Later(reason)) => Reply::Busy(reason),
            };
            drop(place);
            Ok(wire::encode(&reply).into())
        })
    }
}

/// The answer to a node that sends too many requests, or sends one while too many others do.
fn too_busy() -> Reply {
    Reply::Busy("too many join requests; try again".to_owned())
}

impl JoinHandler for MemberJoinHandler {
    fn answer(&self, request: JoinRequest) -> BoxFuture<'static, Result<Bytes, String>> {
        let JoinRequest {
            from,
            binding,
            body,
        } = request;
        let from = from.ip();
        let answer = match wire::decode(&body) {
            Err(error) => Err(error.to_string()),
            Ok(BootstrapRequest::Meet(said)) => self.meet(from, &said, binding),
            Ok(BootstrapRequest::Authority) => Ok(Reply::Authority(self.shown())),
            Ok(BootstrapRequest::Join(said)) => return self.join(from, said, binding),
        };
        let answer = answer.map(|reply| Bytes::from(wire::encode(&reply)));
        Box::pin(std::future::ready(answer))
    }
}
