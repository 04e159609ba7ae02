//! The data directory of a new environment that begins with another one's data.

use crate::data_dir::{ClaimedDir, IDENTITY, Identity, LOCK, PARTS};
use crate::error::OpenError;
use crate::keys::{KeyFiles, Peer, Peers};
use crate::member::new_environment;
use host::Host;
use mesh::ca::Authority;
use mesh::{EnvironmentId, Generation, NodeName};
use repr::NodeId;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

const FIRST: NodeId = NodeId(1);
/// A new file system has this at its root.
const LOST_AND_FOUND: &str = "lost+found";

/// The directory of a restore in progress. Until [`RestoredDir::settle`] it has no identity, and is
/// refused as a data directory as soon as there is anything in it.
pub struct RestoredDir {
    dir: ClaimedDir,
    environment: EnvironmentId,
    /// The directory existed before.
    existed: bool,
}

impl RestoredDir {
    /// Checks whether [`RestoredDir::claim`] would accept the directory. Changes nothing.
    ///
    /// # Errors
    /// If it holds anything, or cannot be read.
    pub fn check(host: &Host, path: &Path) -> Result<(), OpenError> {
        let found = || -> io::Result<Vec<String>> {
            if !host.disk.exists(path)? {
                return Ok(vec![]);
            }
            Ok([host.disk.list(path)?, host.disk.list_dirs(path)?].concat())
        };
        let mut found = found().map_err(|source| OpenError::Io {
            path: path.to_owned(),
            source,
        })?;
        found.retain(|name| name != LOCK && name != LOST_AND_FOUND);
        let path = path.to_owned();
        match found.iter().any(|name| name == IDENTITY) {
            true => Err(OpenError::Occupied { path }),
            false if found.is_empty() => Ok(()),
            false => Err(OpenError::Foreign {
                path,
                file: IDENTITY,
            }),
        }
    }

    /// Claims an empty or missing directory for node 1 of a new environment.
    ///
    /// # Errors
    /// If the directory is in use, holds anything, or cannot be written.
    pub fn claim(host: &Host, path: &Path) -> Result<RestoredDir, OpenError> {
        let existed = path.exists();
        RestoredDir::check(host, path)?;
        let dir = ClaimedDir::claim(host, path)?;
        // Again, now with the lock: another process may have been faster.
        RestoredDir::check(host, path)?;
        Ok(RestoredDir {
            dir,
            environment: new_environment(host),
            existed,
        })
    }

    /// Restores the directory to how it was found, as far as possible.
    pub fn abandon(self) {
        let path = self.dir.path().to_owned();
        let Ok(entries) = std::fs::read_dir(&path) else {
            return;
        };
        // Everything else was created since.
        let made = entries
            .flatten()
            .filter(|e| e.file_name() != LOST_AND_FOUND);
        for entry in made {
            let _ = if entry.path().is_dir() {
                std::fs::remove_dir_all(entry.path())
            } else {
                std::fs::remove_file(entry.path())
            };
        }
        if !self.existed {
            let _ = std::fs::remove_dir(&path);
        }
    }

    pub fn environment(&self) -> EnvironmentId {
        self.environment
    }

    pub fn node(&self) -> NodeId {
        FIRST
    }

    pub fn generation(&self) -> Generation {
        Generation::FIRST
    }

    /// Directory for the log.
    pub fn wal(&self) -> PathBuf {
        self.dir.wal()
    }

    /// Directory for the groups' snapshots, each in a directory of its own.
    pub fn snapshots(&self) -> PathBuf {
        self.dir.snapshots()
    }

    /// Directory for the parts of tables.
    pub fn parts(&self) -> PathBuf {
        self.dir.path().join(PARTS)
    }

    /// Creates the environment's authority and the node's certificate, and writes the node's
    /// identity, durably and last. The log and the snapshot of ENV must be complete.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn settle(&mut self, host: &Host) -> Result<(), OpenError> {
        let files = KeyFiles::of(host, self.dir.path())?;
        let key = files.node_key(host)?;
        let authority = Authority::create(self.environment)?;
        let name = NodeName {
            environment: self.environment,
            node: FIRST,
        };
        let certificate = authority.issue(name, key.public_key())?;
        // The node's address is not known before it starts.
        let peer = Peer {
            address: String::new(),
            public_key: key.public_key().to_vec(),
            certificate: Some(certificate.clone()),
        };
        let peers = Peers {
            founders: true,
            nodes: BTreeMap::from([(FIRST, peer)]),
        };
        files.keep_authority(host, &authority)?;
        files.certify(host, authority.certificate(), &certificate, &peers)?;
        let identity = Identity::certified(self.environment.0, FIRST, Generation::FIRST);
        self.dir.settle_with_log(host, identity)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Member;

    #[tokio::test]
    async fn a_directory_is_nobodys_before_it_is_complete() {
        let (host, place) = (Host::real(), tempfile::tempdir().unwrap());
        let path = place.path().join("new");
        let dir = RestoredDir::claim(&host, &path).unwrap();
        let environment = dir.environment();
        std::fs::create_dir(dir.wal()).unwrap();
        drop(dir);
        let foreign = |opened: Result<(), OpenError>| {
            assert!(matches!(opened, Err(OpenError::Foreign { .. })));
        };
        // This is what a crash leaves.
        foreign(Member::open(&host, &path, "").map(drop));
        foreign(RestoredDir::claim(&host, &path).map(drop));

        let other = place.path().join("other");
        let dir = RestoredDir::claim(&host, &other).unwrap();
        std::fs::create_dir(dir.wal()).unwrap();
        dir.abandon();
        assert!(!other.exists());

        std::fs::remove_dir(path.join("wal")).unwrap();
        let mut dir = RestoredDir::claim(&host, &path).unwrap();
        assert_ne!(dir.environment(), environment);
        let environment = dir.environment();
        std::fs::create_dir(dir.wal()).unwrap();
        std::fs::write(dir.wal().join("segment"), "x").unwrap();
        dir.settle(&host).unwrap();
        drop(dir);
        let member = Member::open(&host, &path, "").unwrap();
        let identity = member.data_dir.identity();
        assert_eq!(identity.environment_id(), environment.0);
        // Nothing is founded over the state that is there, and ENV still has to get the authority's
        // key.
        assert!(identity.formed && member.found_with.is_none() && member.authority.is_some());
        drop(member);
        let again = RestoredDir::claim(&host, &path);
        assert!(matches!(again, Err(OpenError::Occupied { .. })));
    }
}
