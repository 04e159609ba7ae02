//! Changes of the environment's keys: see [`crate::keys`].

use super::{Members, Refusal};
use crate::keys::{KeyHash, KeyOp, Keys, NodeKeys, SealedAuthority};
use crate::node::JoinToken;
use catalog::external::Sealed;
use repr::{NodeId, Timestamp};
use std::sync::Arc;

impl Members {
    /// The environment's keys. Empty before feature level 1.
    pub fn keys(&self) -> &Keys {
        &self.keys
    }

    /// The authority that signs the certificates of nodes, by the number and the certificate: the
    /// newest one that all nodes trust.
    pub fn signing_authority(&self) -> Option<(u32, &SealedAuthority)> {
        let keys = self.keys();
        let trusted = |number: u32| self.present().all(|node| keys.of(node.id).trusts >= number);
        let mut newest_first = keys.authorities.iter().rev();
        let trusted = newest_first.find(|(number, _)| trusted(**number));
        let signs = trusted.or(keys.authorities.first_key_value());
        signs.map(|(number, authority)| (*number, authority))
    }

    /// The certificate of the authority by which nodes know each other, once there is one.
    pub fn authority_certificate(&self) -> Option<&[u8]> {
        let sealed = self.signing_authority();
        let sealed = sealed.map(|(_, authority)| &authority.certificate[..]);
        sealed.or_else(|| Some(&self.authority()?.certificate[..]))
    }

    /// The certificates of all authorities that nodes trust, one after the other.
    pub fn trusted_authorities(&self) -> Vec<u8> {
        let keys = self.keys().authorities.values();
        let sealed: Vec<&[u8]> = keys.map(|authority| &authority.certificate[..]).collect();
        match self.authority() {
            Some(open) if sealed.is_empty() => open.certificate.clone(),
            Some(_) | None => sealed.concat(),
        }
    }

    /// Whether the authority should be replaced now. A new authority invalidates join tokens, so
    /// the replacement waits until all tokens are used or expired. It also waits until all nodes
    /// have the newest key for secrets, which shows that no node is down and would stall the
    /// replacement.
    pub fn authority_is_due(&self, now: Timestamp) -> bool {
        let keys = self.keys();
        // A service gets a new token by itself.
        let is_open = |(hash, token): (_, &JoinToken)| {
            token.used_by.is_none() && token.expires_us > now && !self.is_service_token(hash)
        };
        let has_newest = |node: NodeId| keys.of(node).secrets == keys.newest();
        keys.renew_authority
            && !keys.renew_secrets
            && keys.authorities.len() == 1
            && !self.tokens().iter().any(is_open)
            && self.present().all(|node| has_newest(node.id))
    }

    /// Bytes that all nodes have and nobody else.
    pub fn shared_secret(&self) -> &[u8] {
        match (self.keys().secrets.first_key_value(), self.authority()) {
            (Some((_, hash)), _) => hash,
            (None, Some(authority)) => authority.key_pem.as_bytes(),
            (None, None) => &[],
        }
    }

    /// Sets the first key for secrets of a restored environment.
    pub(in crate::state) fn set_first_key(self: &mut Arc<Self>, key: KeyHash) {
        let keys = self.keys_mut();
        keys.secrets.insert(1, key);
        keys.current = 1;
    }

    pub(in crate::state) fn key_op(
        self: &mut Arc<Self>,
        op: &KeyOp,
        now: Timestamp,
    ) -> Result<(), Refusal> {
        match op {
            KeyOp::Add { number, hash, node } => {
                self.present_node(*node)?;
                is_next(*number, self.keys().newest())?;
                let keys = self.keys_mut();
                keys.secrets.insert(*number, *hash);
                keys.nodes.entry(*node).or_default().secrets = *number;
                keys.renew_secrets = false;
            }
            KeyOp::Has { node, keys } => {
                self.present_node(*node)?;
                if self.keys().of(*node) != *keys {
                    self.keys_mut().nodes.insert(*node, *keys);
                }
            }
            KeyOp::Authority { number, authority } => self.add_authority(*number, authority)?,
            KeyOp::DueAuthority { number, authority } => {
                if !self.authority_is_due(now) {
                    return Err("no new authority is due".into());
                }
                self.add_authority(*number, authority)?;
            }
            KeyOp::ServerAuthority { old, authority } => {
                if self.keys().server.as_ref().map(|a| a.key.fingerprint()) == *old {
                    Arc::make_mut(self).server_authority = None;
                    self.keys_mut().server = Some(authority.clone());
                }
            }
            // Secrets are in the catalog, which the caller changes.
            KeyOp::ResealSecret { .. } => {}
            KeyOp::Renew { secrets, authority } => {
                let keys = self.keys_mut();
                keys.renew_secrets |= secrets;
                keys.renew_authority |= authority;
            }
            KeyOp::ResealAuthority { number, old, new } => {
                let is_old = |authority: &SealedAuthority| authority.key == *old;
                if self.keys().authorities.get(number).is_some_and(is_old) {
                    let authority = self.keys_mut().authorities.get_mut(number);
                    authority
                        .into_iter()
                        .for_each(|a| a.key = Sealed::clone(new));
                }
            }
        }
        self.settle_keys();
        Ok(())
    }

    fn add_authority(
        self: &mut Arc<Self>,
        number: u32,
        authority: &SealedAuthority,
    ) -> Result<(), Refusal> {
        is_next(number, self.keys().newest_authority())?;
        if self.keys().authorities.len() > 1 {
            return Err("the authority is being replaced".into());
        }
        // Older log entries contain the private key of an unencrypted authority.
        let was_open = self.authority.is_some();
        let members = Arc::make_mut(self);
        members.authority = None;
        members.keys.authorities.insert(number, authority.clone());
        members.keys.renew_authority = was_open;
        Ok(())
    }

    /// A removed node may keep its copies of all keys. The volume of a pool node is deleted, and new
    /// keys after each resize would make saved copies useless.
    pub(in crate::state) fn forget_keys_of(self: &mut Arc<Self>, node: NodeId) {
        if self.keys().secrets.is_empty() {
            return;
        }
        let is_core = !self.is_pool_node(node);
        let keys = self.keys_mut();
        keys.nodes.remove(&node);
        keys.renew_secrets |= is_core;
        keys.renew_authority |= is_core;
        self.settle_keys();
    }

    /// Takes a new key into use when enough nodes have it, and forgets the earlier authority when
    /// no node needs it any more.
    fn settle_keys(self: &mut Arc<Self>) {
        let keys = self.keys();
        let (newest, authority) = (keys.newest(), keys.newest_authority());
        let nodes: Vec<NodeKeys> = self.present().map(|node| keys.of(node.id)).collect();
        let have_newest = self
            .core_nodes()
            .filter(|node| keys.of(node.id).secrets >= newest)
            .count();
        let is_spread = newest > keys.current && 2 * have_newest > self.core_nodes().count();
        let is_ready = |node: &NodeKeys| node.certificate.min(node.trusts) >= authority;
        let is_replaced = keys.authorities.len() > 1 && nodes.iter().all(is_ready);
        if is_spread {
            self.keys_mut().current = newest;
        }
        if is_replaced {
            self.keys_mut().authorities.retain(|n, _| *n == authority);
        }
    }

    fn keys_mut(self: &mut Arc<Self>) -> &mut Keys {
        &mut Arc::make_mut(self).keys
    }
}

impl Keys {
    /// The keys that a node has last reported.
    pub fn of(&self, node: NodeId) -> NodeKeys {
        self.nodes.get(&node).copied().unwrap_or_default()
    }
}

fn is_next(number: u32, newest: u32) -> Result<(), Refusal> {
    if newest.checked_add(1) == Some(number) {
        Ok(())
    } else {
        Err(format!("the newest key or authority is {newest}"))
    }
}
