//! The keys for secrets that a node has. They are in a file of their own, so that log, snapshots
//! and backups can contain secrets.

use crate::error::OpenError;
use crate::files::{read_toml, write_toml};
use crate::hex;
use host::Host;
use mesh::seal::SecretsKey;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The file of a data directory that has the keys for secrets.
pub const SECRETS_KEY: &str = "secrets.key";

/// The keys by their numbers. Earlier ones stay, because backups may need them.
pub struct KeyRing {
    dir: PathBuf,
    host: Host,
    keys: Mutex<BTreeMap<u32, SecretsKey>>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct KeysFile {
    #[serde(default)]
    keys: Vec<KeyRow>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct KeyRow {
    number: u32,
    /// Hexadecimal digits.
    key: String,
}

impl KeyRing {
    /// Reads the keys of a data directory, which may have none yet.
    ///
    /// # Errors
    /// If the file cannot be read or is damaged.
    pub fn open(host: &Host, dir: &Path) -> Result<KeyRing, OpenError> {
        let path = dir.join(SECRETS_KEY);
        let exists = host.disk.exists(&path);
        let exists = exists.map_err(|source| OpenError::Io {
            path: path.clone(),
            source,
        })?;
        let keys = if exists {
            read_keys(host, &path)?
        } else {
            BTreeMap::new()
        };
        Ok(KeyRing {
            dir: dir.to_owned(),
            host: host.clone(),
            keys: Mutex::new(keys),
        })
    }

    pub fn get(&self, number: u32) -> Option<SecretsKey> {
        self.lock().get(&number).cloned()
    }

    /// Whether the ring has the key with this number and hash.
    pub fn has(&self, number: u32, hash: &[u8; 32]) -> bool {
        self.get(number).is_some_and(|key| key.hash() == *hash)
    }

    /// Stores keys, durably.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn add(&self, keys: BTreeMap<u32, SecretsKey>) -> Result<(), OpenError> {
        let mut known = self.lock();
        let mut all = known.clone();
        all.extend(keys);
        let row = |(number, key): (&u32, &SecretsKey)| KeyRow {
            number: *number,
            key: hex::encode(key.bytes()),
        };
        let file = KeysFile {
            keys: all.iter().map(row).collect(),
        };
        write_toml(&self.host, &self.dir, SECRETS_KEY, &file)?;
        *known = all;
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u32, SecretsKey>> {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reads a copy of a node's file with the keys for secrets.
///
/// # Errors
/// If it cannot be read or is damaged.
pub fn read_keys(host: &Host, path: &Path) -> Result<BTreeMap<u32, SecretsKey>, OpenError> {
    let file: KeysFile = read_toml(host, path)?;
    let key = |row: KeyRow| {
        let bytes = hex::decode(&row.key).ok()?;
        let bytes: [u8; 32] = bytes.try_into().ok()?;
        Some((row.number, SecretsKey::from_bytes(bytes)))
    };
    let keys: Option<_> = file.keys.into_iter().map(key).collect();
    keys.ok_or_else(|| OpenError::Damaged {
        path: path.to_owned(),
        offset: 0,
        reason: "a key does not have 64 hexadecimal digits".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[tokio::test]
    async fn keys_stay_and_only_their_owner_reads_them() {
        let (host, dir) = (Host::real(), tempfile::tempdir().unwrap());
        let ring = KeyRing::open(&host, dir.path()).unwrap();
        let [one, two] = [1, 2].map(|_| SecretsKey::random(&*host.rng));
        ring.add(BTreeMap::from([(1, one.clone())])).unwrap();
        ring.add(BTreeMap::from([(2, two.clone())])).unwrap();
        let again = KeyRing::open(&host, dir.path()).unwrap();
        assert_eq!((again.get(1), again.get(3)), (Some(one.clone()), None));
        assert!(again.has(2, &two.hash()) && !again.has(2, &one.hash()));
        let path = dir.path().join(SECRETS_KEY);
        let mode = std::fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        let mut damaged = std::fs::read(&path).unwrap();
        *damaged.last_mut().unwrap() ^= 1;
        std::fs::write(&path, damaged).unwrap();
        let opened = KeyRing::open(&host, dir.path());
        assert!(matches!(opened, Err(OpenError::Damaged { .. })));
    }
}
