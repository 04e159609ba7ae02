//! The folder `mesh/` of a data directory: the node's key, its certificate, and the peers that it
//! was told of.

use crate::error::OpenError;
use crate::files::{read_pem, read_toml, write_pem, write_toml};
use crate::hex;
use host::Host;
use mesh::NodeName;
use mesh::ca::{self, Authority, Credentials, NodeKey};
use repr::NodeId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

const MESH: &str = "mesh";
const NODE_KEY: &str = "node.key.pem";
const NODE_CERTIFICATE: &str = "node.cert.pem";
const CA_CERTIFICATE: &str = "ca.cert.pem";
const CA_KEY: &str = "ca.key.pem";
const PEERS: &str = "peers.toml";
const RECORD: &str = "joining.toml";

/// Another node, as it was when this one was admitted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// The address of its mesh at that time.
    pub address: String,
    pub public_key: Vec<u8>,
    /// Founders have the certificates (DER) of all founders, so that each can give another its
    /// certificate again.
    pub certificate: Option<Vec<u8>>,
}

/// The nodes of the environment when this one was admitted, itself included.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Peers {
    /// These nodes have founded the environment, this one among them.
    pub founders: bool,
    pub nodes: BTreeMap<NodeId, Peer>,
}

/// The promise that a node made while joining or founding an environment. The file is kept, so that
/// the founders can give each other their certificates again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Record {
    /// Hash of the token's secret, as hexadecimal digits.
    pub token: String,
    pub promise: Promise,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) enum Promise {
    /// To form an environment of exactly the founders with these keys.
    Form(Vec<PromisedFounder>),
    /// To join an environment, which may have admitted this node already.
    Join,
}

/// A founder, as hexadecimal digits and `host:port`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PromisedFounder {
    pub public_key: String,
    pub address: String,
}

/// The private key of the environment's authority, until ENV's state has it.
#[derive(Clone, PartialEq, Eq)]
pub struct AuthorityKey {
    /// DER.
    pub certificate: Vec<u8>,
    pub key_pem: String,
}

/// The folder `mesh/` of a data directory.
pub(crate) struct KeyFiles {
    dir: PathBuf,
}

impl KeyFiles {
    /// Creates the folder if it is missing.
    pub(crate) fn of(host: &Host, data_dir: &Path) -> Result<KeyFiles, OpenError> {
        let dir = data_dir.join(MESH);
        let made = host.disk.create_dir_all(&dir);
        // An earlier process may have died before the names of its files were durable.
        made.and_then(|()| host.disk.sync_dir(&dir))
            .map_err(|source| OpenError::Io {
                path: dir.clone(),
                source,
            })?;
        Ok(KeyFiles { dir })
    }

    /// The node's own key, which is created on first use.
    pub(crate) fn node_key(&self, host: &Host) -> Result<NodeKey, OpenError> {
        if let Some(pem) = read_pem(host, &self.dir.join(NODE_KEY))? {
            return NodeKey::from_pem(&pem).map_err(|error| self.damaged(NODE_KEY, &error));
        }
        let key = NodeKey::generate()?;
        write_pem(host, &self.dir, NODE_KEY, &key.to_pem())?;
        Ok(key)
    }

    /// Stores the authority's private key until ENV has it.
    pub(crate) fn keep_authority(
        &self,
        host: &Host,
        authority: &Authority,
    ) -> Result<(), OpenError> {
        write_pem(host, &self.dir, CA_KEY, &authority.key_pem())
    }

    /// Writes all that a certified node has, except for the authority's private key. The identity
    /// is written after this.
    pub(crate) fn certify(
        &self,
        host: &Host,
        authority: &[u8],
        certificate: &[u8],
        peers: &Peers,
    ) -> Result<(), OpenError> {
        let pem = ca::certificate_to_pem;
        write_pem(host, &self.dir, CA_CERTIFICATE, &pem(authority))?;
        write_pem(host, &self.dir, NODE_CERTIFICATE, &pem(certificate))?;
        write_toml(host, &self.dir, PEERS, &PeersFile::from(peers))
    }

    /// The credentials of the certified node `name`.
    ///
    /// # Errors
    /// If a file is missing or damaged, or is of another node or environment.
    pub(crate) fn credentials(
        &self,
        host: &Host,
        name: NodeName,
    ) -> Result<Credentials, OpenError> {
        let authority = self.certificate(host, CA_CERTIFICATE)?;
        let certificate = self.certificate(host, NODE_CERTIFICATE)?;
        let pem = self.present(host, NODE_KEY)?;
        let key = NodeKey::from_pem(&pem).map_err(|error| self.damaged(NODE_KEY, &error))?;
        let certified = ca::verify(&certificate, &authority)
            .map_err(|error| self.damaged(NODE_CERTIFICATE, &error))?;
        if certified.name != name {
            return Err(OpenError::OtherNode {
                path: self.dir.clone(),
                certified: certified.name,
                identity: name,
            });
        }
        if certified.public_key != key.public_key() {
            let reason = "the certificate is for another key";
            return Err(self.damaged(NODE_KEY, &reason));
        }
        Ok(Credentials::new(&authority, &certificate, &key))
    }

    pub(crate) fn peers(&self, host: &Host) -> Result<Peers, OpenError> {
        let path = self.dir.join(PEERS);
        let file: PeersFile = read_toml(host, &path)?;
        Peers::try_from(file).map_err(|error| self.damaged(PEERS, &error))
    }

    /// The certificates of the authorities that the node trusts (DER), one after the other.
    pub(crate) fn authority_certificate(&self, host: &Host) -> Result<Vec<u8>, OpenError> {
        self.certificate(host, CA_CERTIFICATE)
    }

    /// This node's stored promise, if any.
    pub(crate) fn record(&self, host: &Host) -> Result<Option<Record>, OpenError> {
        let path = self.dir.join(RECORD);
        let exists = host.disk.exists(&path);
        let exists = exists.map_err(|source| OpenError::Io {
            path: path.clone(),
            source,
        })?;
        if exists {
            Ok(Some(read_toml(host, &path)?))
        } else {
            Ok(None)
        }
    }

    pub(crate) fn keep_record(&self, host: &Host, record: &Record) -> Result<(), OpenError> {
        write_toml(host, &self.dir, RECORD, record)
    }

    /// Removes the promise, once no other node relies on it.
    pub(crate) fn forget_record(&self, host: &Host) -> Result<(), OpenError> {
        self.remove(host, RECORD)
    }

    /// The authority's private key, if it is still stored here.
    pub(crate) fn authority(&self, host: &Host) -> Result<Option<AuthorityKey>, OpenError> {
        let Some(key_pem) = read_pem(host, &self.dir.join(CA_KEY))? else {
            return Ok(None);
        };
        let certificate = self.certificate(host, CA_CERTIFICATE)?;
        Ok(Some(AuthorityKey {
            certificate,
            key_pem,
        }))
    }

    /// The node's own certificate (DER).
    pub(crate) fn own_certificate(&self, host: &Host) -> Result<Vec<u8>, OpenError> {
        self.certificate(host, NODE_CERTIFICATE)
    }

    /// Replaces the authorities that the node trusts.
    pub(crate) fn trust(&self, host: &Host, authorities: &[u8]) -> Result<(), OpenError> {
        let pem = ca::certificate_to_pem(authorities);
        write_pem(host, &self.dir, CA_CERTIFICATE, &pem)
    }

    /// Replaces the node's own certificate.
    pub(crate) fn renew(&self, host: &Host, certificate: &[u8]) -> Result<(), OpenError> {
        let pem = ca::certificate_to_pem(certificate);
        write_pem(host, &self.dir, NODE_CERTIFICATE, &pem)
    }

    pub(crate) fn forget_authority(&self, host: &Host) -> Result<(), OpenError> {
        self.remove(host, CA_KEY)
    }

    fn remove(&self, host: &Host, name: &str) -> Result<(), OpenError> {
        let path = self.dir.join(name);
        let remove = || {
            if host.disk.exists(&path)? {
                host.disk.remove(&path)?;
                host.disk.sync_dir(&self.dir)
            } else {
                Ok(())
            }
        };
        remove().map_err(|source| OpenError::Io {
            path: path.clone(),
            source,
        })
    }

    fn certificate(&self, host: &Host, name: &str) -> Result<Vec<u8>, OpenError> {
        let pem = self.present(host, name)?;
        ca::certificate_from_pem(&pem).map_err(|error| self.damaged(name, &error))
    }

    fn present(&self, host: &Host, name: &str) -> Result<String, OpenError> {
        let text = read_pem(host, &self.dir.join(name))?;
        text.ok_or_else(|| self.damaged(name, &"it is missing"))
    }

    fn damaged(&self, name: &str, reason: &dyn std::fmt::Display) -> OpenError {
        OpenError::Damaged {
            path: self.dir.join(name),
            offset: 0,
            reason: reason.to_string(),
        }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct PeersFile {
    founders: bool,
    #[serde(default)]
    nodes: Vec<PeerRow>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct PeerRow {
    node: u64,
    address: String,
    public_key: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    certificate: Option<String>,
}

impl From<&Peers> for PeersFile {
    fn from(peers: &Peers) -> PeersFile {
        let Peers { founders, nodes } = peers;
        let row = |(id, peer): (&NodeId, &Peer)| PeerRow {
            node: id.0,
            address: peer.address.clone(),
            public_key: hex::encode(&peer.public_key),
            certificate: peer.certificate.as_deref().map(hex::encode),
        };
        PeersFile {
            founders: *founders,
            nodes: nodes.iter().map(row).collect(),
        }
    }
}

impl TryFrom<PeersFile> for Peers {
    type Error = hex::NotHex;

    fn try_from(file: PeersFile) -> Result<Peers, hex::NotHex> {
        let PeersFile { founders, nodes } = file;
        let peer = |row: PeerRow| {
            let peer = Peer {
                address: row.address,
                public_key: hex::decode(&row.public_key)?,
                certificate: row.certificate.as_deref().map(hex::decode).transpose()?,
            };
            Ok((NodeId(row.node), peer))
        };
        Ok(Peers {
            founders,
            nodes: nodes.into_iter().map(peer).collect::<Result<_, _>>()?,
        })
    }
}
