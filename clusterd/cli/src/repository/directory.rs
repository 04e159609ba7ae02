//! A repository in a directory.

use super::{BACKUPS, Backend, DATA, LOCK, NewFile, environment_of};
use crate::partial::{Partial, sync_parent};
use anyhow::{Context, Result, bail};
use parts::PartId;
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

pub(super) struct Directory {
    root: PathBuf,
    lock: Option<File>,
}

impl Directory {
    pub fn new(root: &Path) -> Directory {
        Directory {
            root: root.to_owned(),
            lock: None,
        }
    }

    /// Returns the file to lock.
    fn create_layout(&self) -> io::Result<File> {
        for folder in [BACKUPS, DATA] {
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(self.root.join(folder))?;
        }
        let path = self.root.join(LOCK);
        sync_parent(&path)?;
        sync_parent(&self.root)?;
        File::options().create(true).append(true).open(path)
    }
}

impl Backend for Directory {
    fn lock(&mut self) -> Result<()> {
        let lock = self.create_layout().context("creating the repository")?;
        match lock.try_lock() {
            Ok(()) => self.lock = Some(lock),
            Err(TryLockError::WouldBlock) => bail!("another backup is writing to this repository"),
            Err(TryLockError::Error(error)) => return Err(error).context("locking the repository"),
        }
        // A killed backup leaves partial files, and names that are not durable yet.
        let is_ours = |name: &str| PartId::parse(name).is_some() || environment_of(name).is_some();
        for folder in [BACKUPS, DATA] {
            for name in self.list(folder)?.keys() {
                if Partial::final_name(name).is_some_and(is_ours) {
                    self.remove(&format!("{folder}/{name}"))?;
                }
            }
            File::open(self.root.join(folder))?.sync_all()?;
        }
        Ok(())
    }

    fn check_lock(&self) -> Result<()> {
        assert!(
            self.lock.is_some(),
            "a repository is changed without its lock"
        );
        Ok(())
    }

    fn list(&self, folder: &str) -> Result<BTreeMap<String, u64>> {
        let list = || {
            let mut sizes = BTreeMap::new();
            for entry in fs::read_dir(self.root.join(folder))? {
                let entry = entry?;
                let name = entry.file_name().to_string_lossy().into_owned();
                match entry.metadata() {
                    // Readers take no lock.
                    Err(error) if error.kind() == ErrorKind::NotFound => {}
                    metadata => _ = sizes.insert(name, metadata?.len()),
                }
            }
            io::Result::Ok(sizes)
        };
        list().with_context(|| format!("listing the repository's directory {folder:?}"))
    }

    fn open(&self, name: &str) -> Result<Box<dyn Read + '_>> {
        let file = File::open(self.root.join(name));
        Ok(Box::new(file.with_context(|| format!("opening {name}"))?))
    }

    fn create(&self, name: &str) -> Result<Box<dyn NewFile + '_>> {
        Ok(Box::new(Partial::beside(&self.root.join(name))?))
    }

    fn remove(&self, name: &str) -> Result<()> {
        let path = self.root.join(name);
        let removed = fs::remove_file(&path).and_then(|()| sync_parent(&path));
        removed.with_context(|| format!("removing {name}"))
    }
}

impl NewFile for Partial {
    fn append(&mut self, bytes: &[u8]) -> Result<()> {
        self.write(bytes)
    }

    fn finish(self: Box<Self>) -> Result<()> {
        self.keep()
    }
}
