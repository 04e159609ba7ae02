//! A node with an identity: what opening its data directory gives to the rest of the process.

use crate::data_dir::{ClaimedDir, DataDir, Identity};
use crate::error::OpenError;
use crate::keys::{AuthorityKey, KeyFiles, Peer, Peers};
use crate::wire::Founder;
use host::Host;
use mesh::ca::{Authority, Credentials, NodeKey};
use mesh::{EnvironmentId, Generation, NodeName};
use repr::NodeId;
use std::collections::BTreeMap;
use std::path::Path;

/// A node of an environment, with its data directory open.
pub struct Member {
    pub data_dir: DataDir,
    /// The certificate and key that it shows to its peers.
    pub credentials: Credentials,
    /// The nodes of the environment when it was admitted, itself included. Their current addresses
    /// are in ENV's state.
    pub peers: Peers,
    /// The voters to found ENV with, if this node is one of them and has not noted yet that the
    /// environment is formed. Each of them may found it: they all write the same first entry.
    pub found_with: Option<BTreeMap<NodeId, String>>,
    /// The private key of the environment's authority, if this node still has to give it to ENV.
    /// [`Member::forget_authority`] comes after that.
    pub authority: Option<AuthorityKey>,
}

impl Member {
    /// Opens the directory. If it is empty or missing, the node becomes node 1 of a new
    /// environment; `address` is that of its mesh.
    ///
    /// # Errors
    /// If it cannot be used, is in use, holds something else, or is damaged.
    pub fn open(host: &Host, path: &Path, address: &str) -> Result<Member, OpenError> {
        Member::alone(host, ClaimedDir::claim(host, path)?, address)
    }

    /// The member whose directory this is. Without an identity, it gets an environment of its own.
    pub(crate) fn alone(
        host: &Host,
        mut dir: ClaimedDir,
        address: &str,
    ) -> Result<Member, OpenError> {
        if dir.identity().is_none() {
            if KeyFiles::of(host, dir.path())?.record(host)?.is_some() {
                let path = dir.path().to_owned();
                return Err(OpenError::Joining { path });
            }
            let environment = new_environment(host);
            make_alone(host, &mut dir, environment, NodeId(1), address)?;
        }
        Member::of(host, dir, address)
    }

    /// The member whose directory this is.
    pub(crate) fn of(host: &Host, mut dir: ClaimedDir, address: &str) -> Result<Member, OpenError> {
        let path = dir.path().to_owned();
        let identity = dir.identity().cloned();
        let identity = identity.ok_or_else(|| OpenError::Joining { path: path.clone() })?;
        if !identity.certified {
            certify_old(host, &mut dir, &identity, address)?;
        }
        let files = KeyFiles::of(host, &path)?;
        let name = NodeName {
            environment: EnvironmentId(identity.environment_id()),
            node: identity.node_id(),
        };
        let credentials = files.credentials(host, name)?;
        let peers = files.peers(host)?;
        let authority = files.authority(host)?;
        let data_dir = dir.open(host)?;
        let data_dir = data_dir.ok_or(OpenError::Joining { path })?;
        Ok(Member {
            found_with: found_with(&peers, data_dir.identity()),
            data_dir,
            credentials,
            peers,
            authority,
        })
    }

    /// Removes the authority's private key from this disk, once ENV has it.
    ///
    /// # Errors
    /// If the file cannot be removed.
    pub fn forget_authority(&mut self, host: &Host) -> Result<(), OpenError> {
        KeyFiles::of(host, self.data_dir.path())?.forget_authority(host)?;
        self.authority = None;
        Ok(())
    }
}

/// The number of voters in ENV for this many nodes. It is odd, because one more voter would not
/// help to survive another failure, and five at most.
pub fn env_voters(nodes: usize) -> usize {
    match nodes {
        0..=2 => 1,
        3..=4 => 3,
        _ => 5,
    }
}

/// Writes the data directories of the founders of a new environment in one go, as if they had
/// formed it by themselves. `founders`: directory and mesh address of node 1, of node 2, and so on.
/// For nodes on one machine.
///
/// # Errors
/// If a directory is not empty or cannot be written.
pub fn form_locally(host: &Host, founders: &[(&Path, &str)]) -> Result<EnvironmentId, OpenError> {
    let mut dirs = Vec::new();
    let mut peers = Peers {
        founders: true,
        ..Peers::default()
    };
    for ((path, address), node) in founders.iter().zip(1..) {
        let dir = ClaimedDir::claim(host, path)?;
        if dir.identity().is_some() {
            let path = dir.path().to_owned();
            return Err(OpenError::Occupied { path });
        }
        let key = KeyFiles::of(host, path)?.node_key(host)?;
        let peer = Peer {
            address: (*address).to_owned(),
            public_key: key.public_key().to_vec(),
            certificate: None,
        };
        peers.nodes.insert(NodeId(node), peer);
        dirs.push((NodeId(node), dir, key));
    }
    let environment = new_environment(host);
    let authority = Authority::create(environment)?;
    certify_all(&authority, environment, &mut peers)?;
    for (node, mut dir, key) in dirs {
        let name = (environment, node);
        admit(host, &mut dir, &authority, name, &key, &peers)?;
    }
    Ok(environment)
}

/// Founds an environment with these members; this node is the first.
pub(crate) fn found(
    host: &Host,
    dir: &mut ClaimedDir,
    key: &NodeKey,
    members: &[Founder],
) -> Result<(), OpenError> {
    let environment = new_environment(host);
    let authority = Authority::create(environment)?;
    let peer = |founder: &Founder| Peer {
        address: founder.address.clone(),
        public_key: founder.public_key.clone(),
        certificate: None,
    };
    let mut peers = Peers {
        founders: true,
        nodes: (1..).map(NodeId).zip(members.iter().map(peer)).collect(),
    };
    certify_all(&authority, environment, &mut peers)?;
    let name = (environment, NodeId(1));
    admit(host, dir, &authority, name, key, &peers)
}

fn certify_all(
    authority: &Authority,
    environment: EnvironmentId,
    peers: &mut Peers,
) -> Result<(), OpenError> {
    for (node, peer) in &mut peers.nodes {
        let name = NodeName {
            environment,
            node: *node,
        };
        peer.certificate = Some(authority.issue(name, &peer.public_key)?);
    }
    Ok(())
}

/// A random id.
pub(crate) fn new_environment(host: &Host) -> EnvironmentId {
    let (high, low) = (host.rng.next_u64(), host.rng.next_u64());
    EnvironmentId((u128::from(high) << 64) | u128::from(low))
}

/// Creates an environment with one node, or the certificates for one that has had only this node.
fn make_alone(
    host: &Host,
    dir: &mut ClaimedDir,
    environment: EnvironmentId,
    node: NodeId,
    address: &str,
) -> Result<(), OpenError> {
    let key = KeyFiles::of(host, dir.path())?.node_key(host)?;
    let peer = Peer {
        address: address.to_owned(),
        public_key: key.public_key().to_vec(),
        certificate: None,
    };
    let peers = Peers {
        founders: true,
        nodes: BTreeMap::from([(node, peer)]),
    };
    let authority = Authority::create(environment)?;
    admit(host, dir, &authority, (environment, node), &key, &peers)
}

/// Upgrades the directory of a release that knew only one node.
fn certify_old(
    host: &Host,
    dir: &mut ClaimedDir,
    identity: &Identity,
    address: &str,
) -> Result<(), OpenError> {
    let environment = EnvironmentId(identity.environment_id());
    make_alone(host, dir, environment, identity.node_id(), address)
}

/// Writes a founder's certificate and identity to its disk. Node 1 also gets the authority's
/// private key.
fn admit(
    host: &Host,
    dir: &mut ClaimedDir,
    authority: &Authority,
    (environment, node): (EnvironmentId, NodeId),
    key: &NodeKey,
    peers: &Peers,
) -> Result<(), OpenError> {
    let files = KeyFiles::of(host, dir.path())?;
    let certified = peers.nodes.get(&node).and_then(|p| p.certificate.clone());
    let certificate = match certified {
        Some(certificate) => certificate,
        None => authority.issue(NodeName { environment, node }, key.public_key())?,
    };
    if peers.nodes.keys().next() == Some(&node) {
        files.keep_authority(host, authority)?;
    }
    files.certify(host, authority.certificate(), &certificate, peers)?;
    let before = dir.identity().cloned();
    let identity = match before {
        Some(before) => Identity {
            certified: true,
            ..before
        },
        None => Identity::certified(environment.0, node, Generation::FIRST),
    };
    dir.settle(host, identity)
}

fn found_with(peers: &Peers, identity: &Identity) -> Option<BTreeMap<NodeId, String>> {
    if !peers.founders || identity.formed {
        return None;
    }
    let voters = peers.nodes.iter().take(env_voters(peers.nodes.len()));
    let voters: BTreeMap<_, _> = voters
        .map(|(node, peer)| (*node, peer.address.clone()))
        .collect();
    voters.contains_key(&identity.node_id()).then_some(voters)
}

#[cfg(test)]
mod tests;
