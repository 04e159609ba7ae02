//! A file that gets its name only when it is complete and durable.

use anyhow::{Context, Result};
use host::Host;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// An unfinished output file. Removed on drop, unless it is kept.
pub struct Partial {
    out: PathBuf,
    path: PathBuf,
    file: File,
}

impl Partial {
    /// Creates the file in the same directory, so that it can be renamed, with a name that no other
    /// backup to the same file uses.
    pub fn beside(out: &Path) -> Result<Partial> {
        let name = out
            .file_name()
            .with_context(|| format!("{} is not a regular file", out.display()))?;
        let number = Host::real().rng.next_u64();
        let name = format!("{}.{number:016x}.partial", name.to_string_lossy());
        let path = out.with_file_name(name);
        let mut options = OpenOptions::new();
        // The file contains all users' rows.
        options.write(true).create_new(true).mode(0o600);
        let file = options.open(&path);
        let file = file.with_context(|| format!("creating {}", path.display()))?;
        Ok(Partial {
            out: out.to_owned(),
            path,
            file,
        })
    }

    /// The name that a partial file with this name was to get.
    pub fn final_name(name: &str) -> Option<&str> {
        Some(name.strip_suffix(".partial")?.rsplit_once('.')?.0)
    }

    pub fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.file
            .write_all(bytes)
            .with_context(|| format!("writing {}", self.out.display()))
    }

    /// Syncs the file and gives it its final name.
    pub fn keep(self) -> Result<()> {
        let keep = || {
            self.file.sync_all()?;
            std::fs::rename(&self.path, &self.out)?;
            sync_parent(&self.out)
        };
        keep().with_context(|| format!("writing {}", self.out.display()))
    }
}

impl Drop for Partial {
    fn drop(&mut self) {
        // After the rename the file no longer exists.
        let _ = std::fs::remove_file(&self.path);
    }
}

/// Makes the creation or removal of `path` durable.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty());
    File::open(dir.unwrap_or(Path::new(".")))?.sync_all()
}
