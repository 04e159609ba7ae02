//! The data directory of one node.

use crate::error::OpenError;
use crate::files::{read_toml, write_toml};
use host::{DiskLock, Host};
use mesh::Generation;
use repr::{Level, NodeId};
use serde::{Deserialize, Serialize};
use std::io;
use std::path::{Path, PathBuf};

/// The file of a data directory that is locked by the process that uses the directory.
pub const LOCK: &str = "clusterd.lock";
/// The file that makes a directory the data of a node.
pub const IDENTITY: &str = "identity.toml";
const STARTS: &str = "starts.toml";
const WAL: &str = "wal";
const SNAPSHOTS: &str = "snapshots";
pub(crate) const PARTS: &str = "parts";
/// The format of a new directory. See [`DataDir::mark_level`] for the others.
const FORMAT: u32 = 1;
const FORMAT_NEWEST: u32 = Level::NEWEST.0;

/// The identity of a node. Created once; a node id is never used again for another disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Identity {
    pub format: u32,
    /// 128 random bits as hexadecimal digits.
    pub environment: String,
    pub node: u64,
    /// Counts disaster recoveries of the environment.
    pub generation: u64,
    /// The environment has been formed. From then on writes may have been acknowledged, and a
    /// directory without a log has lost them. Missing in files of older releases.
    #[serde(default)]
    pub formed: bool,
    /// The node's key and certificate are in `mesh/`. Missing in files of releases that knew only
    /// one node.
    #[serde(default)]
    pub certified: bool,
    /// This node was recovered alone after the loss of the others, and has not told ENV yet that
    /// they are gone for good.
    #[serde(default)]
    pub recovered: bool,
    /// Random, from the last disaster recovery: if two nodes were each recovered alone, they are
    /// two environments. 0 before the first recovery, and in files of older releases.
    #[serde(default)]
    pub recovery: u64,
}

impl Identity {
    pub fn generation(&self) -> Generation {
        Generation {
            number: self.generation,
            nonce: self.recovery,
        }
    }

    pub fn environment_id(&self) -> u128 {
        u128::from_str_radix(&self.environment, 16).unwrap_or_default()
    }

    pub fn node_id(&self) -> NodeId {
        NodeId(self.node)
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Starts {
    count: u64,
}

/// A data directory that this process has locked. It may not have an identity yet.
#[derive(Debug)]
pub struct ClaimedDir {
    path: PathBuf,
    identity: Option<Identity>,
    /// The identity was written by this process.
    created: bool,
    lock: DiskLock,
}

impl ClaimedDir {
    /// Locks the directory, which is created if it is missing.
    ///
    /// # Errors
    /// If it cannot be used, is in use, holds something else, or is damaged. Nothing is changed
    /// then.
    pub fn claim(host: &Host, path: &Path) -> Result<ClaimedDir, OpenError> {
        let io = |source| OpenError::Io {
            path: path.to_owned(),
            source,
        };
        host.disk.create_dir_all(path).map_err(io)?;
        let mut files = host.disk.list(path).map_err(io)?;
        files.retain(|name| name != LOCK);
        let known = files.iter().any(|name| name == IDENTITY);
        let temporary = |name: &String| name.ends_with(".tmp");
        if !known && (files.iter().any(|f| !temporary(f)) || has_directories(path)) {
            return Err(OpenError::Foreign {
                path: path.to_owned(),
                file: IDENTITY,
            });
        }
        let lock = host
            .disk
            .lock(&path.join(LOCK))
            .map_err(|source| match source.kind() {
                io::ErrorKind::WouldBlock => OpenError::Locked {
                    path: path.to_owned(),
                },
                _ => io(source),
            })?;
        // A volume may belong to another user, who has decided who gets in.
        if let Err(error) = host.disk.make_private(path) {
            tracing::debug!(path = %path.display(), %error, "the data directory stays open to other users");
        }
        // Another process may have created the identity before this one got the lock.
        let known = known || host.disk.exists(&path.join(IDENTITY)).map_err(io)?;
        let identity = if known {
            Some(read_identity(host, path)?)
        } else {
            None
        };
        let formed = identity.as_ref().is_some_and(|identity| identity.formed);
        if formed && !has_log(host, path).map_err(io)? {
            return Err(OpenError::LogMissing {
                path: path.to_owned(),
                log: WAL,
            });
        }
        Ok(ClaimedDir {
            path: path.to_owned(),
            identity,
            created: false,
            lock,
        })
    }

    /// The node's identity, if it has one yet.
    pub fn identity(&self) -> Option<&Identity> {
        self.identity.as_ref()
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Writes the node's identity, durably.
    ///
    /// # Errors
    /// If it cannot be written.
    pub(crate) fn settle(&mut self, host: &Host, identity: Identity) -> Result<(), OpenError> {
        write_toml(host, &self.path, IDENTITY, &identity)?;
        self.created |= self.identity.is_none();
        self.identity = Some(identity);
        Ok(())
    }

    /// As [`ClaimedDir::settle`], for a directory that already has the environment's log.
    pub(crate) fn settle_with_log(
        &mut self,
        host: &Host,
        identity: Identity,
    ) -> Result<(), OpenError> {
        // First: once an environment has been formed, a directory without a count of starts counts
        // as damaged.
        count_start(host, &self.path, &identity, false)?;
        let formed = Identity {
            formed: true,
            ..identity
        };
        self.settle(host, formed)
    }

    /// Directory of the write-ahead log.
    pub(crate) fn wal(&self) -> PathBuf {
        self.path.join(WAL)
    }

    /// Directory of the groups' snapshots.
    pub(crate) fn snapshots(&self) -> PathBuf {
        self.path.join(SNAPSHOTS)
    }

    /// Counts this start. `None` if the directory has no identity.
    pub(crate) fn open(self, host: &Host) -> Result<Option<DataDir>, OpenError> {
        let Some(identity) = self.identity else {
            return Ok(None);
        };
        let starts = count_start(host, &self.path, &identity, !self.created)?;
        Ok(Some(DataDir {
            path: self.path,
            identity,
            starts,
            created: self.created,
            _lock: self.lock,
        }))
    }
}

impl Identity {
    /// The identity of a node of an environment that is not formed yet. The node's key and
    /// certificate are in place.
    pub(crate) fn certified(environment: u128, node: NodeId, generation: Generation) -> Identity {
        Identity {
            format: FORMAT,
            environment: format!("{environment:032x}"),
            node: node.0,
            generation: generation.number,
            recovery: generation.nonce,
            formed: false,
            certified: true,
            recovered: false,
        }
    }
}

/// An open data directory. The lock is held until it is dropped or the process ends.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    identity: Identity,
    starts: u64,
    created: bool,
    _lock: DiskLock,
}

impl DataDir {
    /// Notes, durably, that the environment has been formed. Must precede the first acknowledged
    /// write: if the directory loses its log afterwards, it is refused instead of being formed
    /// again.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn mark_formed(&mut self, host: &Host) -> Result<(), OpenError> {
        if self.identity.formed {
            return Ok(());
        }
        let formed = Identity {
            formed: true,
            ..self.identity.clone()
        };
        self.replace_identity(host, formed)
    }

    /// Notes, durably, that this node was recovered alone: in a new generation, whose nodes refuse
    /// those of older ones and of every other recovery.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn mark_recovered(&mut self, host: &Host) -> Result<(), OpenError> {
        let recovered = Identity {
            generation: self.identity.generation + 1,
            // The file's format has no more than 63 bits for a number, and 0 is no recovery.
            recovery: (host.rng.next_u64() >> 1).max(1),
            recovered: true,
            ..self.identity.clone()
        };
        self.replace_identity(host, recovered)
    }

    /// Notes, durably, that ENV knows of the recovery.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn forget_recovery(&mut self, host: &Host) -> Result<(), OpenError> {
        let known = Identity {
            recovered: false,
            ..self.identity.clone()
        };
        self.replace_identity(host, known)
    }

    /// Notes, durably, that the log is at this feature level, as the directory's format. Older
    /// releases refuse such a directory. Otherwise they would reject the entry that raised the
    /// level, and misread what follows it.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn mark_level(&mut self, host: &Host, level: Level) -> Result<(), OpenError> {
        if level.0 <= self.identity.format {
            return Ok(());
        }
        let raised = Identity {
            format: level.0,
            ..self.identity.clone()
        };
        self.replace_identity(host, raised)
    }

    fn replace_identity(&mut self, host: &Host, identity: Identity) -> Result<(), OpenError> {
        write_toml(host, &self.path, IDENTITY, &identity)?;
        self.identity = identity;
        Ok(())
    }

    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// How often a process has opened this directory, this time included.
    pub fn starts(&self) -> u64 {
        self.starts
    }

    /// Whether this call created the identity.
    pub fn is_new(&self) -> bool {
        self.created
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Directory of the write-ahead log.
    pub fn wal(&self) -> PathBuf {
        self.path.join(WAL)
    }

    /// Directory of the groups' snapshots, each in a directory of its own.
    pub fn snapshots(&self) -> PathBuf {
        self.path.join(SNAPSHOTS)
    }

    /// The directory of the tables that are not in memory.
    pub fn parts(&self) -> PathBuf {
        self.path().join(PARTS)
    }

    /// The directory for the state of dataflows that is not in memory.
    pub fn views(&self) -> PathBuf {
        self.path().join("views")
    }
}

/// Whether there is a directory of ours: `Disk::list` returns files only.
fn has_directories(path: &Path) -> bool {
    [WAL, SNAPSHOTS].iter().any(|dir| path.join(dir).is_dir())
}

/// Whether there is a file of the log. Crate `raft` checks what is in it.
fn has_log(host: &Host, path: &Path) -> io::Result<bool> {
    let wal = path.join(WAL);
    Ok(wal.is_dir() && !host.disk.list(&wal)?.is_empty())
}

fn read_identity(host: &Host, dir: &Path) -> Result<Identity, OpenError> {
    let path = dir.join(IDENTITY);
    let identity: Identity = read_toml(host, &path)?;
    if !(FORMAT..=FORMAT_NEWEST).contains(&identity.format) {
        return Err(OpenError::Version {
            path,
            found: identity.format,
            known: FORMAT_NEWEST,
        });
    }
    if identity.environment_id() == 0 || identity.node == 0 {
        return Err(OpenError::Damaged {
            path,
            offset: 0,
            reason: "the environment or node id is missing".to_owned(),
        });
    }
    Ok(identity)
}

/// Counts this start, durably: no two starts may have the same number.
fn count_start(
    host: &Host,
    dir: &Path,
    identity: &Identity,
    known: bool,
) -> Result<u64, OpenError> {
    let path = dir.join(STARTS);
    let exists = host.disk.exists(&path).map_err(|source| OpenError::Io {
        path: path.clone(),
        source,
    })?;
    let before = match (known, exists) {
        // Starting from 1 again would make new writes look like repetitions of old ones, whose
        // tokens have the same numbers.
        (true, false) if identity.formed || has_directories(dir) => {
            let reason = "it is missing, but there is a log".to_owned();
            return Err(OpenError::Damaged {
                path,
                offset: 0,
                reason,
            });
        }
        // The identity is written first, so after a crash in between there is no count.
        (_, false) => 0,
        (_, true) => read_toml::<Starts>(host, &path)?.count,
    };
    let count = match before {
        0 => 1,
        // If the disk was set back to an older copy, numbers must not repeat: the tokens of writes
        // carry them, and the other nodes have seen the later ones. So the count keeps up with the
        // clock's seconds. A slow clock does no harm, since there are fewer starts than seconds.
        before => (before + 1).max(host.clock.wall_us() / 1_000_000),
    };
    write_toml(host, dir, STARTS, &Starts { count })?;
    Ok(count)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::Member;
    use std::sync::Arc;

    fn open_dir(host: &Host, path: &Path) -> Result<DataDir, OpenError> {
        Ok(Member::open(host, path, "")?.data_dir)
    }

    fn host() -> Host {
        Host {
            clock: Arc::new(host::RealClock::new()),
            disk: Arc::new(host::RealDisk),
            rng: Arc::new(host::RealRng),
            spawn: Arc::new(host::TokioSpawn::on(tokio::runtime::Handle::current())),
        }
    }

    #[tokio::test]
    async fn identity_stays_and_starts_are_counted() {
        let (host, dir) = (host(), tempfile::tempdir().unwrap());
        let first = open_dir(&host, dir.path()).unwrap();
        assert!(first.is_new());
        let identity = first.identity().clone();
        assert!(matches!(
            open_dir(&host, dir.path()),
            Err(OpenError::Locked { .. })
        ));
        drop(first);
        let second = open_dir(&host, dir.path()).unwrap();
        assert_eq!((second.identity(), second.is_new()), (&identity, false));
        assert!(second.starts() > 1);
    }

    /// Releases 0.1.0 and 0.2.0 open format 1 only.
    #[tokio::test]
    async fn a_directory_is_refused_by_releases_that_lack_its_level() {
        let (host, dir) = (host(), tempfile::tempdir().unwrap());
        let open = || open_dir(&host, dir.path());
        for (level, format) in [(0, 1), (1, 1), (2, 2), (1, 2)] {
            open().unwrap().mark_level(&host, Level(level)).unwrap();
            assert_eq!(open().unwrap().identity().format, format);
        }
        let future = Level(Level::NEWEST.0 + 1);
        open().unwrap().mark_level(&host, future).unwrap();
        assert!(matches!(open(), Err(OpenError::Version { .. })));
    }

    #[tokio::test]
    async fn a_disk_that_was_set_back_uses_no_number_of_a_start_again() {
        let dir = tempfile::tempdir().unwrap();
        let clock = Arc::new(host::sim::SimClock::new(1_700_000_000_000_000));
        let host = Host {
            clock: clock.clone(),
            ..host()
        };
        let start = || open_dir(&host, dir.path()).unwrap().starts();
        assert_eq!(start(), 1);
        let older = std::fs::read(dir.path().join(STARTS)).unwrap();
        let later = [start(), start(), start()];
        assert!(later.is_sorted_by(|a, b| a < b), "{later:?}");
        std::fs::write(dir.path().join(STARTS), older).unwrap();
        clock.set_wall_us(1_700_000_010_000_000);
        assert!(start() > later[2]);
    }

    #[tokio::test]
    async fn recoveries_of_one_environment_differ_and_stay() {
        let (host, dir) = (host(), tempfile::tempdir().unwrap());
        let recovered = |name: &str| {
            let path = dir.path().join(name);
            let mut opened = open_dir(&host, &path).unwrap();
            assert_eq!(opened.identity().generation(), Generation::FIRST);
            opened.mark_recovered(&host).unwrap();
            let generation = opened.identity().generation();
            drop(opened);
            let again = open_dir(&host, &path).unwrap();
            assert_eq!(again.identity().generation(), generation);
            generation
        };
        let (one, two) = (recovered("a"), recovered("b"));
        assert_eq!((one.number, two.number), (2, 2));
        assert_ne!(one.nonce, two.nonce);
    }

    #[tokio::test]
    async fn a_lost_count_of_starts_is_damage_once_there_is_a_log() {
        let (host, dir) = (host(), tempfile::tempdir().unwrap());
        drop(open_dir(&host, dir.path()).unwrap());
        std::fs::remove_file(dir.path().join(STARTS)).unwrap();
        assert_eq!(open_dir(&host, dir.path()).unwrap().starts(), 1);
        std::fs::remove_file(dir.path().join(STARTS)).unwrap();
        std::fs::create_dir(dir.path().join("wal")).unwrap();
        assert!(matches!(
            open_dir(&host, dir.path()),
            Err(OpenError::Damaged { .. })
        ));
    }

    #[tokio::test]
    async fn a_formed_directory_without_its_log_is_refused_and_left_alone() {
        let (host, dir) = (host(), tempfile::tempdir().unwrap());
        // A crash after the identity was made, with or without the first files of a log: nothing
        // was acknowledged.
        drop(open_dir(&host, dir.path()).unwrap());
        let wal = dir.path().join(WAL);
        std::fs::create_dir(&wal).unwrap();
        std::fs::write(wal.join("segment"), "x").unwrap();
        drop(open_dir(&host, dir.path()).unwrap());
        std::fs::remove_dir_all(&wal).unwrap();
        let mut fresh = open_dir(&host, dir.path()).unwrap();
        fresh.mark_formed(&host).unwrap();
        drop(fresh);
        let refused = || {
            let opened = open_dir(&host, dir.path());
            assert!(matches!(opened, Err(OpenError::LogMissing { .. })));
        };
        refused();
        std::fs::create_dir(&wal).unwrap();
        refused();
        std::fs::remove_file(dir.path().join(STARTS)).unwrap();
        refused();
        assert_eq!(std::fs::read_dir(&wal).unwrap().count(), 0);
        std::fs::write(wal.join("segment"), "x").unwrap();
        // The log is back, the count is not.
        assert!(matches!(
            open_dir(&host, dir.path()),
            Err(OpenError::Damaged { .. })
        ));
    }

    #[tokio::test]
    async fn foreign_directories_are_left_alone() {
        let (host, dir) = (host(), tempfile::tempdir().unwrap());
        std::fs::write(dir.path().join("thesis.tex"), "x").unwrap();
        assert!(matches!(
            open_dir(&host, dir.path()),
            Err(OpenError::Foreign { .. })
        ));
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[tokio::test]
    async fn every_changed_byte_of_the_small_files_is_noticed() {
        let (host, dir) = (host(), tempfile::tempdir().unwrap());
        drop(open_dir(&host, dir.path()).unwrap());
        for name in [IDENTITY, STARTS] {
            let path = dir.path().join(name);
            let good = std::fs::read(&path).unwrap();
            for i in 0..good.len() {
                let mut bad = good.clone();
                bad[i] ^= 1;
                std::fs::write(&path, &bad).unwrap();
                let opened = open_dir(&host, dir.path());
                assert!(
                    matches!(opened, Err(OpenError::Damaged { .. })),
                    "{name} byte {i}"
                );
            }
            std::fs::write(&path, &good).unwrap();
        }
        assert!(open_dir(&host, dir.path()).is_ok());
    }
}
