//! Manifests: the files that name the runs of checkpoints. Each is its encoding, followed by the XXH3 of
//! that in 8 bytes, and gets its name by a rename.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::{fmt, io};

use fault_injection::Bug;
use host::OpenMode;
use parts::{Checksum, Part, Run};
use repr::{ReplicaId, Timestamp, codec};

use super::ViewFiles;
use crate::files::{PartFiles, TEMPORARY};
use crate::listen::lock;

const SUFFIX: &str = ".checkpoint";
const VERSION: u8 = 1;
const BYTES_MAX: usize = 256 << 20;

/// Its text is the name of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ManifestName {
    pub replica: ReplicaId,
    pub checkpoint: u64,
}

impl ManifestName {
    fn parse(file: &str) -> Option<ManifestName> {
        let (replica, checkpoint) = file.strip_suffix(SUFFIX)?.split_once('-')?;
        let name = ManifestName {
            replica: ReplicaId(replica.parse().ok()?),
            checkpoint: u64::from_str_radix(checkpoint, 16).ok()?,
        };
        (name.to_string() == file).then_some(name)
    }
}

impl fmt::Display for ManifestName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:x}{SUFFIX}", self.replica.0, self.checkpoint)
    }
}

#[derive(Clone)]
pub struct Manifest {
    pub time: Timestamp,
    /// Describes everything that the reader must have in common with the writer.
    pub origin: String,
    /// The meaning of the runs.
    pub description: Vec<u8>,
    pub runs: Vec<Run>,
}

impl Manifest {
    pub fn encode(&self) -> Vec<u8> {
        let Manifest {
            time,
            origin,
            description,
            runs,
        } = self;
        let mut bytes = codec::encode(VERSION, &(origin, time, description, runs));
        bytes.extend(checksum(&bytes));
        bytes
    }

    pub fn decode(bytes: &[u8]) -> io::Result<Manifest> {
        let checked = bytes
            .split_last_chunk()
            .filter(|(body, sum)| checksum(body) == **sum);
        let (body, _) = checked.ok_or_else(|| io::Error::other("its checksum is wrong"))?;
        let (origin, time, description, runs) =
            codec::decode(VERSION..=VERSION, BYTES_MAX, body).map_err(io::Error::other)?;
        Ok(Manifest {
            time,
            origin,
            description,
            runs,
        })
    }

    pub fn parts(&self) -> impl Iterator<Item = &Arc<Part>> {
        self.runs.iter().flat_map(Run::parts)
    }
}

impl ViewFiles {
    pub fn manifest(&self, name: ManifestName) -> Option<Arc<Manifest>> {
        lock(&self.shared.manifests).get(&name).cloned()
    }

    /// Why a manifest of the replica was removed at the start, if one was. It is told only once.
    pub fn take_damage(&self, replica: ReplicaId) -> Option<String> {
        lock(&self.shared.damage).remove(&replica)
    }

    pub fn manifest_names(&self) -> Vec<ManifestName> {
        lock(&self.shared.manifests).keys().copied().collect()
    }

    /// The manifests of one replica, with the numbers of their checkpoints.
    pub fn manifests_of(&self, replica: ReplicaId) -> Vec<(u64, Arc<Manifest>)> {
        let all = lock(&self.shared.manifests);
        let own = all.iter().filter(|(name, _)| name.replica == replica);
        own.map(|(name, manifest)| (name.checkpoint, Arc::clone(manifest)))
            .collect()
    }

    /// Writes a manifest durably. It blocks.
    pub fn put_manifest(&self, name: ManifestName, manifest: Manifest) -> io::Result<()> {
        let bytes = manifest.encode();
        let (disk, dir) = (&self.shared.files.host.disk, &self.shared.files.dir);
        let temporary = dir.join(format!("{name}{TEMPORARY}"));
        let _turn = lock(&self.shared.manifest_turn);
        disk.create_dir_all(dir)?;
        let file = disk.open(&temporary, OpenMode::CreateNew)?;
        let written = file.write_at(0, &bytes).and_then(|()| file.sync_data());
        let renamed = written.and_then(|()| disk.rename(&temporary, &dir.join(name.to_string())));
        renamed.inspect_err(|_| drop(disk.remove(&temporary)))?;
        if !Bug::ViewDirectoryUnsynced.is_active() {
            disk.sync_dir(dir)?;
        }
        lock(&self.shared.manifests).insert(name, Arc::new(manifest));
        Ok(())
    }

    /// It blocks. A file that stays after an error is removed at the next start, because it lacks its parts.
    pub fn remove_manifest(&self, name: ManifestName) {
        let (files, _turn) = (&self.shared.files, lock(&self.shared.manifest_turn));
        let _ = files.host.disk.remove(&files.dir.join(name.to_string()));
        lock(&self.shared.manifests).remove(&name);
    }
}

/// The manifests that are intact and have all their parts. The others are removed.
pub(super) fn read_all(
    files: &PartFiles,
    damage: &mut BTreeMap<ReplicaId, String>,
) -> io::Result<BTreeMap<ManifestName, Arc<Manifest>>> {
    let mut manifests = BTreeMap::new();
    for file in files.names()? {
        let Some(name) = ManifestName::parse(&file) else {
            continue;
        };
        match read(files, &file) {
            Ok(manifest) => drop(manifests.insert(name, Arc::new(manifest))),
            Err(error) => {
                damage.insert(name.replica, error.to_string());
                files.host.disk.remove(&files.dir.join(file))?;
            }
        }
    }
    Ok(manifests)
}

fn read(files: &PartFiles, file: &str) -> io::Result<Manifest> {
    let manifest = Manifest::decode(&files.host.disk.read(&files.dir.join(file))?)?;
    for part in manifest.parts() {
        let len = files
            .host
            .disk
            .open(&files.path(part.id), OpenMode::Read)
            .and_then(|file| file.len());
        if len.ok() != Some(part.bytes) {
            return Err(io::Error::other(format!(
                "{} is missing or has another size",
                part.id
            )));
        }
    }
    Ok(manifest)
}

fn checksum(bytes: &[u8]) -> [u8; 8] {
    let mut checksum = Checksum::new();
    checksum.update(bytes);
    checksum.digest().to_le_bytes()
}
