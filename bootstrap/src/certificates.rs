//! The node's certificate and the authorities that it trusts, which the environment may replace.

use crate::data_dir::DataDir;
use crate::error::OpenError;
use crate::keys::{AuthorityKey, KeyFiles};
use host::Host;
use mesh::ca::{self, Credentials};
use mesh::{EnvironmentId, NodeName};
use std::path::{Path, PathBuf};

/// The certificates in the folder `mesh/` of a running node.
pub struct Certificates {
    dir: PathBuf,
    name: NodeName,
    host: Host,
}

impl Certificates {
    pub fn of(host: &Host, data_dir: &DataDir) -> Certificates {
        let identity = data_dir.identity();
        Certificates {
            dir: data_dir.path().to_owned(),
            name: NodeName {
                environment: EnvironmentId(identity.environment_id()),
                node: identity.node_id(),
            },
            host: host.clone(),
        }
    }

    fn files(&self) -> Result<KeyFiles, OpenError> {
        KeyFiles::of(&self.host, &self.dir)
    }

    /// The node that they are for.
    pub fn name(&self) -> NodeName {
        self.name
    }

    /// The certificates of trusted authorities (DER).
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn trusted(&self) -> Result<Vec<Vec<u8>>, OpenError> {
        let all = self.files()?.authority_certificate(&self.host)?;
        Ok(ca::split_certificates(&all))
    }

    /// Whether `authority` (DER) has signed the node's certificate.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn is_signed_by(&self, authority: &[u8]) -> Result<bool, OpenError> {
        let own = self.files()?.own_certificate(&self.host)?;
        Ok(ca::verify(&own, authority).is_ok())
    }

    /// Trusts these authorities from the next start on, and no others.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn trust(&self, authorities: &[Vec<u8>]) -> Result<(), OpenError> {
        self.files()?.trust(&self.host, &authorities.concat())
    }

    /// Gets a certificate of `authority` for the node's key, and uses it from the next start on.
    ///
    /// # Errors
    /// If the certificate cannot be made or written.
    pub fn renew(&self, authority: &ca::Authority) -> Result<(), OpenError> {
        let files = self.files()?;
        let key = files.node_key(&self.host)?;
        let certificate = authority.issue(self.name, key.public_key())?;
        files.renew(&self.host, &certificate)
    }

    /// The node's current key and certificate, and the certificate authorities that it trusts.
    ///
    /// # Errors
    /// If a file is missing or damaged.
    pub fn credentials(&self) -> Result<Credentials, OpenError> {
        self.files()?.credentials(&self.host, self.name)
    }

    /// The private key of the authority, on the founder, until ENV has it.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn founding_authority(&self) -> Result<Option<AuthorityKey>, OpenError> {
        self.files()?.authority(&self.host)
    }

    /// Removes that key from this disk.
    ///
    /// # Errors
    /// If the file cannot be removed.
    pub fn forget_founding_authority(&self) -> Result<(), OpenError> {
        self.files()?.forget_authority(&self.host)
    }

    /// The data directory.
    pub fn data_dir(&self) -> &Path {
        &self.dir
    }
}
