//! Manifests: the files that name the runs of checkpoints. Each is its encoding, followed by the XXH3 of
//! that in 8 bytes, and is replaced by a rename.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use host::OpenMode;
use parts::{Checksum, Part, Run};
use repr::codec;

use super::ViewFiles;
use crate::files::{PartFiles, TEMPORARY};
use crate::listen::lock;

const SUFFIX: &str = ".checkpoint";
const VERSION: u8 = 1;
const BYTES_MAX: usize = 256 << 20;

pub struct Manifest {
    /// Describes everything that the reader must have in common with the writer.
    pub origin: String,
    /// The meaning of the runs.
    pub description: Vec<u8>,
    pub runs: Vec<Run>,
}

impl Manifest {
    pub(super) fn parts(&self) -> impl Iterator<Item = &Arc<Part>> {
        self.runs.iter().flat_map(Run::parts)
    }
}

impl ViewFiles {
    pub fn manifest(&self, name: &str) -> Option<Arc<Manifest>> {
        lock(&self.shared.manifests).get(name).cloned()
    }

    /// Why the manifest was removed at the start, if it was.
    pub fn manifest_damage(&self, name: &str) -> Option<&str> {
        self.shared.damage.get(name).map(String::as_str)
    }

    pub fn manifest_names(&self) -> Vec<String> {
        lock(&self.shared.manifests).keys().cloned().collect()
    }

    /// Replaces a manifest durably, and only then lets go of the parts of the old one. It blocks.
    pub fn put_manifest(&self, name: &str, manifest: Manifest) -> io::Result<()> {
        let Manifest {
            origin,
            description,
            runs,
        } = &manifest;
        let mut bytes = codec::encode(VERSION, &(origin, description, runs));
        bytes.extend(checksum(&bytes));
        let (disk, dir) = (&self.shared.files.host.disk, &self.shared.files.dir);
        let temporary = dir.join(format!("{name}{SUFFIX}{TEMPORARY}"));
        let _turn = lock(&self.shared.manifest_turn);
        disk.create_dir_all(dir)?;
        let file = disk.open(&temporary, OpenMode::CreateNew)?;
        let written = file.write_at(0, &bytes).and_then(|()| file.sync_data());
        let renamed =
            written.and_then(|()| disk.rename(&temporary, &dir.join(format!("{name}{SUFFIX}"))));
        renamed.inspect_err(|_| drop(disk.remove(&temporary)))?;
        disk.sync_dir(dir)?;
        lock(&self.shared.manifests).insert(name.to_owned(), Arc::new(manifest));
        Ok(())
    }

    /// It blocks. A file that stays after an error is removed at the next start, because it lacks its parts.
    pub fn remove_manifest(&self, name: &str) {
        let (files, _turn) = (&self.shared.files, lock(&self.shared.manifest_turn));
        let _ = files
            .host
            .disk
            .remove(&files.dir.join(format!("{name}{SUFFIX}")));
        lock(&self.shared.manifests).remove(name);
    }
}

/// The manifests that are intact and have all their parts. The others are removed.
pub(super) fn read_all(
    files: &PartFiles,
    damage: &mut BTreeMap<String, String>,
) -> io::Result<BTreeMap<String, Arc<Manifest>>> {
    let mut manifests = BTreeMap::new();
    for file in files.names()? {
        let Some(name) = file.strip_suffix(SUFFIX) else {
            continue;
        };
        match read(files, &file) {
            Ok(manifest) => drop(manifests.insert(name.to_owned(), Arc::new(manifest))),
            Err(error) => {
                damage.insert(name.to_owned(), error.to_string());
                files.host.disk.remove(&files.dir.join(file))?;
            }
        }
    }
    Ok(manifests)
}

fn read(files: &PartFiles, file: &str) -> io::Result<Manifest> {
    let bytes = files.host.disk.read(&files.dir.join(file))?;
    let checked = bytes
        .split_last_chunk()
        .filter(|(body, sum)| checksum(body) == **sum);
    let (body, _) = checked.ok_or_else(|| io::Error::other("its checksum is wrong"))?;
    let (origin, description, runs) =
        codec::decode(VERSION..=VERSION, BYTES_MAX, body).map_err(io::Error::other)?;
    let manifest = Manifest {
        origin,
        description,
        runs,
    };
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
