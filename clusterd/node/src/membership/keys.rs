//! The keys and certificates by which nodes trust each other, and the keys for secrets.
//!
//! ENV's state says which there are, and what each node has ([`state::keys`]). Every node follows
//! it: it gets keys for secrets that it lacks from the others, trusts the authorities in the state,
//! has its certificate signed by the newest one that all trust, and reports what it has. ENV's
//! leader also makes a new key for secrets when one is due: in a new environment, after a node was
//! removed, or when a user asks for it. It encrypts the secrets anew with that key, and replaces
//! the authority after a node was removed. Each step follows from the state alone, so it does not
//! matter where an earlier leader has stopped.

use crate::env::Env;
use bootstrap::{Certificates, DataDir, KeyRing, MemberJoinHandler, OpenError};
use bytes::Bytes;
use catalog::external::Sealed;
use futures::future::join_all;
use host::{BoxFuture, Host};
use mesh::ca::{self, CaError};
use mesh::seal::{SecretsKey, Unreadable};
use mesh::{AdmittedKeys, Message, QuicTransport, Refusal, Request, StartError, Transport};
use parking_lot::Mutex;
use protocol::{Kind, Lane, SecretsKeys, SecretsKeysCall};
use repr::{Feature, SqlError};
use state::command::Command;
use state::keys::{KeyOp, NodeKeys, SealedAuthority};
use state::{Authority, Node, NodeStatus, State};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use storage::Storage;
use tls::{TlsError, issue};

/// Interval between looks while something is to be done, or another node has to do it.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// Interval between looks otherwise: a join token that delays a new authority expires without
/// notice.
const SETTLED_LOOK_EVERY: Duration = Duration::from_secs(60);
/// Time for another node to send keys.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// Steps without a pause.
const STEPS_MAX: usize = 32;
/// Keys in one message.
const KEYS_AT_ONCE: usize = 1024;
/// The purpose label under which the private key of the mesh's certificate authority is encrypted.
const FOR_AUTHORITY: &str = "mesh authority";
/// The same for the authority of the certificates that clients see.
const FOR_SERVER_AUTHORITY: &str = "server authority";

/// Why a key could not be made, stored or used.
#[derive(Debug, thiserror::Error)]
pub enum KeysError {
    #[error("this node does not have key {0} for secrets")]
    Missing(u32),
    #[error("it comes from a backup that was restored without its key")]
    NotRestored,
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    #[error("the environment has no certificate authority yet")]
    NoAuthority,
    #[error("the certificate authority is being replaced already, or the environment has none yet")]
    Replacing,
    #[error(transparent)]
    Files(#[from] OpenError),
    #[error(transparent)]
    Certificate(#[from] CaError),
    #[error(transparent)]
    Transport(#[from] StartError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Env(#[from] SqlError),
}

/// Keeps this node's keys and certificates as ENV's state wants them.
pub struct KeyManager {
    env: Arc<Env>,
    host: Host,
    quic: Arc<QuicTransport>,
    join_handler: Arc<MemberJoinHandler>,
    certificates: Certificates,
    /// The authorities that this node trusts, as its disk has them.
    trusted: Mutex<Vec<Vec<u8>>>,
    /// This node's disk still has the private key of the first authority.
    is_founding: AtomicBool,
    ring: KeyRing,
}

impl KeyManager {
    /// # Errors
    /// If the file with the keys cannot be read.
    pub fn new(
        env: Arc<Env>,
        host: Host,
        quic: Arc<QuicTransport>,
        join_handler: Arc<MemberJoinHandler>,
        data_dir: &DataDir,
    ) -> Result<Arc<KeyManager>, KeysError> {
        let certificates = Certificates::of(&host, data_dir);
        Ok(Arc::new(KeyManager {
            ring: KeyRing::open(&host, data_dir.path())?,
            trusted: Mutex::new(certificates.trusted()?),
            is_founding: AtomicBool::new(certificates.founding_authority()?.is_some()),
            certificates,
            env,
            host,
            quic,
            join_handler,
        }))
    }

    /// Gives other nodes the keys for secrets that they ask for. Only members can ask.
    pub fn serve(self: &Arc<Self>, transport: &dyn Transport) {
        let manager = Arc::downgrade(self);
        let answer = move |request: Request| -> BoxFuture<'static, Result<Bytes, Refusal>> {
            let answer = match (manager.upgrade(), SecretsKeysCall::decode(&request.body)) {
                (None, _) => Err(Refusal::Stopping),
                (_, Err(error)) => Err(Refusal::Malformed(error.to_string())),
                (Some(manager), Ok(call)) => Ok(Bytes::from(manager.keys(&call).encode())),
            };
            Box::pin(std::future::ready(answer))
        };
        transport.serve_calls(Lane::Control, Kind::SECRETS_KEYS, Arc::new(answer));
    }

    fn keys(&self, call: &SecretsKeysCall) -> SecretsKeys {
        let numbers = call.numbers.iter().take(KEYS_AT_ONCE);
        let keys = numbers.filter_map(|number| Some((*number, *self.ring.get(*number)?.bytes())));
        SecretsKeys {
            keys: keys.collect(),
        }
    }

    /// Does what is due, for ever.
    pub async fn run(self: Arc<Self>) {
        let storage = self.env.storage();
        let concerns = |changes: &state::Changes| changes.nodes_changed || changes.catalog_changed;
        let (_, mut changes) = storage.listen_for(concerns);
        loop {
            self.work().await;
            let pause = if self.is_settled(&storage.view()) {
                SETTLED_LOOK_EVERY
            } else {
                LOOK_EVERY
            };
            tokio::select! {
                biased;
                () = changes.wait() => drop(changes.drain()),
                () = self.host.clock.sleep(pause) => {}
            }
        }
    }

    /// Does what can be done now.
    pub async fn work(&self) {
        for _ in 0..STEPS_MAX {
            // The view is dropped after each step: it keeps old rows in memory.
            let state = self.env.storage().view();
            if self.is_settled(&state) {
                return;
            }
            match self.step(&state).await {
                Ok(true) => {}
                Ok(false) => return,
                Err(error) => {
                    return tracing::warn!(%error, "renewing keys or certificates failed; trying again");
                }
            }
        }
    }

    /// Whether there is nothing to do, for any node.
    fn is_settled(&self, state: &State) -> bool {
        let keys = state.members().keys();
        let newest = keys.newest();
        let own = NodeKeys {
            secrets: newest,
            trusts: keys.newest_authority(),
            certificate: keys.newest_authority(),
        };
        let is_sealed = |authority: &SealedAuthority| authority.key.key == keys.current;
        newest > 0
            && !self.is_founding.load(Ordering::Relaxed)
            && keys.current == newest
            && !keys.renew_secrets
            && keys.authorities.len() == 1
            && keys.authorities.values().all(is_sealed)
            && keys.server.as_ref().is_some_and(is_sealed)
            && !state.members().authority_is_due(state.last_ts())
            && state.secrets_to_reseal().next().is_none()
            && *self.trusted.lock() == [state.members().trusted_authorities()]
            && keys.of(self.env.node()) == own
            && keys.secrets.iter().all(|(n, hash)| self.ring.has(*n, hash))
    }

    /// Does one thing. False: there is nothing that this node could do now.
    async fn step(&self, state: &State) -> Result<bool, KeysError> {
        if !state.catalog().level.has(Feature::SealedKeys) {
            return self.transfer_openly(state).await;
        }
        Ok(self.fetch(state).await?
            || self.follow_authorities(state)?
            || self.report(state).await?
            || self.transfer(state).await?
            || self.env.group().is_leader() && self.renew(state).await?)
    }

    async fn propose(&self, op: KeyOp) -> Result<bool, KeysError> {
        self.env.propose(&Command::Keys(op)).await?;
        // If another node was faster, the next look shows it.
        Ok(true)
    }

    /// Asks other nodes for keys that this one lacks.
    async fn fetch(&self, state: &State) -> Result<bool, KeysError> {
        let known = &state.members().keys().secrets;
        let missing = known.iter().filter(|(n, hash)| !self.ring.has(**n, hash));
        let numbers: Vec<u32> = missing.map(|(n, _)| *n).take(KEYS_AT_ONCE).collect();
        if numbers.is_empty() {
            return Ok(false);
        }
        let call = Bytes::from(SecretsKeysCall { numbers }.encode());
        let others = present(state).filter(|node| node.id != self.env.node());
        let asked = join_all(others.map(|node| {
            let message = Message::new(Lane::Control, Kind::SECRETS_KEYS, call.clone());
            let transport = self.env.transport();
            transport.call(node.id, message, ANSWER_WITHIN)
        }));
        let mut found = BTreeMap::new();
        for answer in asked.await.into_iter().flatten() {
            let keys = SecretsKeys::decode(&answer).map(|answer| answer.keys);
            for (number, key) in keys.unwrap_or_default() {
                let key = SecretsKey::from_bytes(key);
                if known.get(&number) == Some(&key.hash()) {
                    found.insert(number, key);
                }
            }
        }
        if found.is_empty() {
            return Ok(false);
        }
        tracing::info!(keys = ?found.keys(), "got keys for secrets from other nodes");
        self.ring.add(found)?;
        Ok(true)
    }

    /// Trusts the authorities in the state, and gets a certificate of the one that signs.
    fn follow_authorities(&self, state: &State) -> Result<bool, KeysError> {
        let Some((signs, authority)) = state.members().signing_authority() else {
            return Ok(false);
        };
        let authorities = &state.members().keys().authorities;
        let known = || authorities.values().map(|a| a.certificate.clone());
        let trusted = self.trusted.lock().clone();
        let has = self.has(state)?;
        if known().any(|certificate| !trusted.contains(&certificate)) {
            // Keep the earlier certificate authorities: one may have signed this node's
            // certificate.
            let earlier = trusted
                .into_iter()
                .filter(|old| known().all(|new| new != *old));
            let all: Vec<_> = earlier.chain(known()).collect();
            self.trust(all)?;
        } else if has.certificate < signs {
            self.certificates.renew(&self.signer(state)?)?;
            self.join_handler.show(&authority.certificate);
            tracing::info!(authority = signs, "this node has a new certificate");
        } else if trusted.len() > authorities.len() {
            self.trust(known().collect())?;
        } else {
            return Ok(false);
        }
        self.quic
            .use_credentials(&self.certificates.credentials()?)?;
        Ok(true)
    }

    fn trust(&self, authorities: Vec<Vec<u8>>) -> Result<(), KeysError> {
        self.certificates.trust(&authorities)?;
        *self.trusted.lock() = authorities;
        Ok(())
    }

    /// Which of the keys in the state this node has.
    fn has(&self, state: &State) -> Result<NodeKeys, KeysError> {
        let keys = state.members().keys();
        let mut secrets = keys.secrets.iter().rev();
        let secrets = secrets.find(|(number, hash)| self.ring.has(**number, hash));
        let trusted = self.trusted.lock().clone();
        let mut has = NodeKeys {
            secrets: secrets.map_or(0, |(number, _)| *number),
            ..NodeKeys::default()
        };
        for (number, authority) in &keys.authorities {
            if trusted.contains(&authority.certificate) {
                has.trusts = *number;
            }
            if self.certificates.is_signed_by(&authority.certificate)? {
                has.certificate = *number;
            }
        }
        Ok(has)
    }

    async fn report(&self, state: &State) -> Result<bool, KeysError> {
        let (node, keys) = (self.env.node(), self.has(state)?);
        if state.members().nodes().contains_key(&node) && state.members().keys().of(node) != keys {
            self.propose(KeyOp::Has { node, keys }).await
        } else {
            Ok(false)
        }
    }

    /// Gives ENV the first authority, encrypted: that of the founder, or the one that an earlier
    /// release has stored with its private key.
    async fn transfer(&self, state: &State) -> Result<bool, KeysError> {
        let founding = self.certificates.founding_authority()?;
        if state.members().authority_certificate().is_some() && founding.is_some() {
            self.forget_founding()?;
            return Ok(true);
        }
        let founding = founding.map(|key| (key.certificate, key.key_pem));
        let stored = state
            .members()
            .authority()
            .filter(|_| self.env.group().is_leader());
        let stored = stored.map(|open| (open.certificate.clone(), open.key_pem.clone()));
        let is_due =
            state.members().keys().authorities.is_empty() && state.members().keys().current > 0;
        match founding.or(stored).filter(|_| is_due) {
            Some((certificate, key)) => {
                let (number, authority) = self.sealed_authority(state, certificate, &key)?;
                self.propose(KeyOp::Authority { number, authority }).await
            }
            None => Ok(false),
        }
    }

    /// As releases below feature level 1 do, if one of them has founded the environment with this
    /// node.
    async fn transfer_openly(&self, state: &State) -> Result<bool, KeysError> {
        let Some(founding) = self.certificates.founding_authority()? else {
            return Ok(false);
        };
        if state.members().authority().is_some() {
            self.forget_founding()?;
            return Ok(false);
        }
        let have_started = present(state).all(|node| node.incarnation > 0);
        if !have_started || state.members().level_of_members().has(Feature::SealedKeys) {
            return Ok(false);
        }
        let authority = Authority {
            certificate: founding.certificate,
            key_pem: founding.key_pem,
        };
        self.env.propose(&Command::Authority(authority)).await?;
        Ok(true)
    }

    fn forget_founding(&self) -> Result<(), KeysError> {
        self.certificates.forget_founding_authority()?;
        self.is_founding.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// An authority as the state would have it, with its number there.
    fn sealed_authority(
        &self,
        state: &State,
        certificate: Vec<u8>,
        key_pem: &str,
    ) -> Result<(u32, SealedAuthority), KeysError> {
        let key = self.seal(state, FOR_AUTHORITY, key_pem.as_bytes())?;
        let number = state.members().keys().newest_authority() + 1;
        Ok((number, SealedAuthority { certificate, key }))
    }

    /// Makes new keys if they are due. Only ENV's leader does.
    async fn renew(&self, state: &State) -> Result<bool, KeysError> {
        let keys = state.members().keys();
        let newest = keys.newest();
        let is_held = present(state).any(|node| keys.of(node.id).secrets >= newest);
        if newest == 0 || keys.renew_secrets || !is_held {
            return self.add_key(newest + 1).await;
        }
        if newest != keys.current {
            return Ok(false);
        }
        if self.seal_server_authority(state).await? {
            return Ok(true);
        }
        let mut is_lost = false;
        for (number, authority) in &keys.authorities {
            let old = authority.key.clone();
            if old.key == keys.current {
                continue;
            }
            let Ok(plain) = self.open(FOR_AUTHORITY, &old) else {
                is_lost = true;
                continue;
            };
            let (number, new) = (*number, self.seal(state, FOR_AUTHORITY, &plain)?);
            let reseal = KeyOp::ResealAuthority { number, old, new };
            return self.propose(reseal).await;
        }
        if is_lost && keys.authorities.len() == 1 {
            self.replace_authority().await?;
            return Ok(true);
        }
        if state.members().authority_is_due(state.last_ts()) {
            let (number, authority) = self.next_authority(state)?;
            return self
                .propose(KeyOp::DueAuthority { number, authority })
                .await;
        }
        self.reseal_secret(state).await
    }

    /// Gives the environment its first server authority, or encrypts that with the key that is in
    /// use.
    async fn seal_server_authority(&self, state: &State) -> Result<bool, KeysError> {
        let keys = state.members().keys();
        let authority = match &keys.server {
            Some(sealed) if sealed.key.key == keys.current => None,
            // An unreadable certificate authority stays until a user replaces it: clients would
            // have to be told.
            Some(_) => self.server_authority(state).ok().flatten(),
            None => match state.members().server_authority() {
                Some(unencrypted) => Some(unencrypted.clone()),
                None => Some(issue::authority(state.environment())?),
            },
        };
        match authority {
            Some(authority) => self.put_server_authority(state, authority).await,
            None => Ok(false),
        }
    }

    /// Replaces the authority of the certificates that clients see.
    ///
    /// # Errors
    /// If ENV cannot be reached.
    pub async fn replace_server_authority(&self) -> Result<(), KeysError> {
        let new = issue::authority(self.env.storage().view().environment())?;
        // Retry: the replacement fails while the old key is being re-encrypted.
        loop {
            let state = self.env.storage().view();
            if state
                .members()
                .keys()
                .server
                .as_ref()
                .is_some_and(|a| a.certificate == new.certificate)
            {
                return Ok(());
            }
            self.put_server_authority(&state, new.clone()).await?;
        }
    }

    async fn put_server_authority(&self, state: &State, new: Authority) -> Result<bool, KeysError> {
        let authority = SealedAuthority {
            key: self.seal(state, FOR_SERVER_AUTHORITY, new.key_pem.as_bytes())?,
            certificate: new.certificate,
        };
        let old = state
            .members()
            .keys()
            .server
            .as_ref()
            .map(|old| old.key.fingerprint());
        self.propose(KeyOp::ServerAuthority { old, authority })
            .await
    }

    /// The authority of the certificates that clients see, with its private key, once there is one.
    ///
    /// # Errors
    /// If this node cannot decrypt its key.
    pub fn server_authority(&self, state: &State) -> Result<Option<Authority>, KeysError> {
        let Some(sealed) = &state.members().keys().server else {
            return Ok(None);
        };
        let key = self.open(FOR_SERVER_AUTHORITY, &sealed.key)?;
        Ok(Some(Authority {
            certificate: sealed.certificate.clone(),
            key_pem: String::from_utf8(key).map_err(|_| Unreadable)?,
        }))
    }

    /// Encrypts one more secret with the key that is in use.
    async fn reseal_secret(&self, state: &State) -> Result<bool, KeysError> {
        let readable = state.secrets_to_reseal().find_map(|(secret, old)| {
            let plain = self.open(&secret.purpose(), old).ok()?;
            Some((secret, old.fingerprint(), plain))
        });
        let Some((secret, old, plain)) = readable else {
            return Ok(false);
        };
        let (id, new) = (secret.id, self.seal(state, &secret.purpose(), &plain)?);
        self.propose(KeyOp::ResealSecret { id, old, new }).await
    }

    /// Begins to replace the authority. Both are trusted until each node has a new certificate.
    ///
    /// # Errors
    /// If it is being replaced already, or ENV cannot be reached.
    pub async fn replace_authority(&self) -> Result<(), KeysError> {
        let state = self.env.storage().view();
        if state.members().keys().authorities.len() != 1 {
            return Err(KeysError::Replacing);
        }
        let (number, authority) = self.next_authority(&state)?;
        let added = self.propose(KeyOp::Authority { number, authority }).await;
        added.map(drop)
    }

    fn next_authority(&self, state: &State) -> Result<(u32, SealedAuthority), KeysError> {
        let new = ca::Authority::create(self.certificates.name().environment)?;
        tracing::info!("replacing the authority of the nodes' certificates");
        self.sealed_authority(state, new.certificate().to_vec(), &new.key_pem())
    }

    /// Makes the next key for secrets. It is on this node's disk before anybody hears of it.
    async fn add_key(&self, number: u32) -> Result<bool, KeysError> {
        let key = SecretsKey::random(&*self.host.rng);
        let (node, hash) = (self.env.node(), key.hash());
        self.ring.add(BTreeMap::from([(number, key)]))?;
        tracing::info!(number, "made a new key for secrets");
        self.propose(KeyOp::Add { number, hash, node }).await
    }

    /// Encrypts `plain` with the key that is in use. `purpose` is needed to decrypt it.
    ///
    /// # Errors
    /// If this node has no such key yet.
    pub fn seal(&self, state: &State, purpose: &str, plain: &[u8]) -> Result<Sealed, KeysError> {
        let number = state.members().keys().current;
        let key = self.ring.get(number).ok_or(KeysError::Missing(number))?;
        let bytes = key.seal(&*self.host.rng, purpose, plain)?;
        Ok(Sealed { key: number, bytes })
    }

    /// # Errors
    /// If this node does not have the key, or it was encrypted for another purpose.
    pub fn open(&self, purpose: &str, sealed: &Sealed) -> Result<Vec<u8>, KeysError> {
        if sealed.key == Sealed::LOST {
            return Err(KeysError::NotRestored);
        }
        let key = self.ring.get(sealed.key);
        let key = key.ok_or(KeysError::Missing(sealed.key))?;
        Ok(key.open(purpose, &sealed.bytes)?)
    }

    /// The authority that signs certificates of nodes, with its private key.
    ///
    /// # Errors
    /// If there is none yet, or this node cannot decrypt its key.
    pub fn signer(&self, state: &State) -> Result<ca::Authority, KeysError> {
        let environment = self.certificates.name().environment;
        let (key_pem, certificate) = match (
            state.members().signing_authority(),
            state.members().authority(),
        ) {
            (Some((_, sealed)), _) => {
                let plain = self.open(FOR_AUTHORITY, &sealed.key)?;
                let key_pem = String::from_utf8(plain).map_err(|_| Unreadable)?;
                (key_pem, &sealed.certificate)
            }
            (None, Some(open)) => (open.key_pem.clone(), &open.certificate),
            (None, None) => return Err(KeysError::NoAuthority),
        };
        Ok(ca::Authority::restore(environment, &key_pem, certificate)?)
    }
}

fn present(state: &State) -> impl Iterator<Item = &Arc<Node>> {
    let nodes = state.members().nodes().values();
    nodes.filter(|node| match node.status {
        NodeStatus::Active | NodeStatus::Draining => true,
        NodeStatus::Removed => false,
    })
}

/// Passes the public keys of admitted nodes to the transport, now and whenever nodes change: a node
/// that shows another one is refused. `before`: those that this node was told of when it was
/// admitted itself.
pub async fn follow_admitted(storage: Storage, before: AdmittedKeys, quic: Arc<QuicTransport>) {
    let (_, mut changes) = storage.listen_for(|changes| changes.nodes_changed);
    loop {
        quic.set_admitted(admitted(&storage.view(), &before));
        changes.wait().await;
        drop(changes.drain());
    }
}

fn admitted(state: &State, before: &AdmittedKeys) -> AdmittedKeys {
    let mut keys = before.clone();
    let nodes = state.members().nodes().values();
    keys.extend(nodes.map(|node| (node.id, node.public_key.clone())));
    keys
}
