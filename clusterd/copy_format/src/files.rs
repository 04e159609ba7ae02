//! Files below `--files-dir`.
//!
//! A path is opened part by part, each relative to the open directory before it and without
//! following links. So nobody can redirect it between a check and its use.

use super::store::{Export, Input, Store};
use bytes::Bytes;
use config::Config;
use host::block_in_place;
use host::{BoxFuture, Host};
use planner::plans::CopyOptions;
use planner::statement::CopyPlace;
use repr::error::Result;
use repr::{SqlError, SqlState};
use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, openat, renameat, statat, unlinkat};
use std::ffi::{OsStr, OsString};
use std::fs::{File, Metadata};
use std::io::{self, Write};
use std::ops::Range;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

/// The most entries of a directory that is read, as for a prefix in S3.
const ENTRIES_MAX: usize = 100_000;

pub struct Files {
    root: Arc<Root>,
    host: Host,
}

struct Root {
    /// As it was given, and without links.
    paths: [PathBuf; 2],
    data_dir: PathBuf,
}

impl Files {
    pub fn of(config: &Config, host: &Host) -> Result<Files> {
        let Some(dir) = &config.files_dir else {
            let error = SqlError::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                "this node has no directory for the files of COPY",
            );
            return Err(error.with_hint("Start it with --files-dir, or use psql's \\copy."));
        };
        let failed = |error| failure("open", dir, &error);
        let (given, real) = (std::path::absolute(dir), dir.canonicalize());
        let root = Root {
            paths: [given.map_err(failed)?, real.map_err(failed)?],
            data_dir: config.data_dir.canonicalize().map_err(failed)?,
        };
        Ok(Files {
            root: Arc::new(root),
            host: host.clone(),
        })
    }

    fn inputs(&self, place: &CopyPlace) -> Result<Vec<Box<dyn Input>>> {
        let path = Path::new(&place.address);
        let found = self.root.open(path)?;
        let meta = found.metadata().map_err(|e| failure("open", path, &e))?;
        let paths = if !place.files.is_empty() {
            place.files.iter().map(|name| path.join(name)).collect()
        } else if meta.is_dir() || place.pattern.is_some() {
            list(&found, path, place)?
        } else {
            vec![path.to_owned()]
        };
        let input = |path: PathBuf| {
            let meta = self.root.open(&path)?.metadata();
            let meta = meta.map_err(|e| failure("open", &path, &e))?;
            if !meta.is_file() {
                return Err(not_a_file(&path));
            }
            Ok(Box::new(Selected {
                root: Arc::clone(&self.root),
                name: path.display().to_string(),
                path,
                meta,
            }) as Box<dyn Input>)
        };
        paths.into_iter().map(input).collect()
    }

    fn create(&self, path: &Path) -> Result<Box<dyn Export>> {
        let mut parts = self.root.parts(path)?;
        let name = parts
            .pop()
            .filter(|_| !path.as_os_str().as_bytes().ends_with(b"/"));
        let name = name.ok_or_else(|| not_a_file(path))?;
        let dir = self.root.walk(&parts, path)?;
        match type_of(&dir, name) {
            None | Some(FileType::RegularFile) => {}
            Some(FileType::Symlink) => return Err(link(path)),
            Some(_) => return Err(not_a_file(path)),
        }
        let temporary = format!(".clusterd-{:016x}.tmp", self.host.rng.next_u64());
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let file = openat(&dir, &temporary, flags, Mode::from_raw_mode(0o644));
        Ok(Box::new(NewFile {
            file: file.map_err(|e| failure("create", path, &e.into()))?.into(),
            dir,
            temporary: Some(temporary),
            name: name.to_owned(),
            path: path.to_owned(),
        }))
    }
}

impl Store for Files {
    fn select<'a>(
        &'a self,
        place: &'a CopyPlace,
        _: &'a CopyOptions,
    ) -> BoxFuture<'a, Result<Vec<Box<dyn Input>>>> {
        blocking(move || self.inputs(place))
    }

    fn export<'a>(
        &'a self,
        place: &'a CopyPlace,
        _: &'a CopyOptions,
    ) -> BoxFuture<'a, Result<Box<dyn Export>>> {
        blocking(move || self.create(Path::new(&place.address)))
    }
}

/// The files of a directory that match, in the order of their names. Not hidden ones: exports that
/// are being written are such, and `_SUCCESS` of Spark.
fn list(dir: &File, path: &Path, place: &CopyPlace) -> Result<Vec<PathBuf>> {
    let failed = |error: rustix::io::Errno| failure("list", path, &error.into());
    let mut paths = vec![];
    for (count, entry) in Dir::read_from(dir).map_err(failed)?.enumerate() {
        if count >= ENTRIES_MAX {
            let message = format!("\"{}\" has more than {ENTRIES_MAX} entries", path.display());
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
                .with_hint("Name the files with FILES."));
        }
        let entry = entry.map_err(failed)?;
        let name = OsStr::from_bytes(entry.file_name().to_bytes());
        let text = name.to_string_lossy();
        let matches = place.pattern.iter().all(|pattern| pattern.matches(&text));
        if matches && !connect::is_hidden(&text) && !has_no_rows(dir, name) {
            paths.push(path.join(name));
        }
    }
    paths.sort();
    if paths.is_empty() {
        Err(SqlError::new(
            SqlState::UNDEFINED_FILE,
            format!("no file in \"{}\" matches", path.display()),
        ))
    } else {
        Ok(paths)
    }
}

impl Root {
    fn open(&self, path: &Path) -> Result<File> {
        self.walk(&self.parts(path)?, path)
    }

    /// The names that lead from the root to a path. A relative one begins there.
    fn parts<'p>(&self, path: &'p Path) -> Result<Vec<&'p OsStr>> {
        let outside = || {
            let hint = format!(
                "Give a path below {}, without \"..\".",
                self.paths[0].display()
            );
            denied(path, "is outside of --files-dir").with_hint(hint)
        };
        let mut below = self
            .paths
            .iter()
            .filter_map(|root| path.strip_prefix(root).ok());
        let parts = below.next().unwrap_or(path).components();
        let name = |part| match part {
            Component::Normal(name) => Ok(name),
            _ => Err(outside()),
        };
        parts
            .filter(|part| *part != Component::CurDir)
            .map(name)
            .collect()
    }

    fn walk(&self, parts: &[&OsStr], path: &Path) -> Result<File> {
        let failed = |error: io::Error| failure("open", path, &error);
        let of_data = || denied(path, "is in the node's data directory");
        if self.paths[1].starts_with(&self.data_dir) {
            return Err(of_data());
        }
        // Compared by identity: names may differ in case, or by a mount.
        let data_dir = identity(&self.data_dir.metadata().map_err(failed)?);
        let mut at = File::open(&self.paths[1]).map_err(failed)?;
        // Without NONBLOCK, opening a pipe would wait for its writer.
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let mut parts = parts.iter();
        while identity(&at.metadata().map_err(failed)?) != data_dir {
            let Some(part) = parts.next() else {
                return Ok(at);
            };
            at = match openat(&at, *part, flags, Mode::empty()) {
                Ok(next) => next.into(),
                Err(_) if type_of(&at, part) == Some(FileType::Symlink) => return Err(link(path)),
                Err(error) => return Err(failed(error.into())),
            };
        }
        Err(of_data())
    }
}

/// A selected file, reopened for each read: a directory may have more files than a process can keep
/// open.
struct Selected {
    root: Arc<Root>,
    path: PathBuf,
    name: String,
    meta: Metadata,
}

impl Input for Selected {
    fn name(&self) -> &str {
        &self.name
    }

    fn size(&self) -> u64 {
        self.meta.len()
    }

    fn read(&self, range: Range<u64>) -> BoxFuture<'_, Result<Bytes>> {
        blocking(move || {
            let failed = |error| failure("read", &self.path, &error);
            let file = self.root.open(&self.path)?;
            let mut bytes = vec![0; (range.end - range.start) as usize];
            let read = file.read_exact_at(&mut bytes, range.start);
            let version = |m: &Metadata| (identity(m), m.len(), m.mtime(), m.mtime_nsec());
            if version(&file.metadata().map_err(failed)?) != version(&self.meta) {
                let message = format!("file \"{}\" changed while it was read", self.name);
                return Err(SqlError::new(SqlState::OBJECT_IN_USE, message)
                    .with_hint("Nothing was loaded. Try again when nobody writes to it."));
            }
            read.map(|()| bytes.into()).map_err(failed)
        })
    }
}

/// A file that gets its name when it is complete and durable.
struct NewFile {
    file: File,
    dir: File,
    /// The file's name until it is complete.
    temporary: Option<String>,
    name: OsString,
    path: PathBuf,
}

impl Export for NewFile {
    fn write<'a>(&'a mut self, bytes: &'a [u8]) -> BoxFuture<'a, Result<()>> {
        blocking(move || {
            self.file
                .write_all(bytes)
                .map_err(|e| failure("write", &self.path, &e))
        })
    }

    fn end_file(&mut self) -> BoxFuture<'_, Result<()>> {
        blocking(move || {
            self.file
                .sync_all()
                .map_err(|e| failure("sync", &self.path, &e))
        })
    }

    fn finish(&mut self, _: u64) -> BoxFuture<'_, Result<()>> {
        blocking(move || {
            if let Some(temporary) = &self.temporary {
                let renamed = renameat(&self.dir, temporary, &self.dir, &self.name);
                renamed.map_err(|e| failure("create", &self.path, &e.into()))?;
            }
            self.temporary = None;
            self.dir
                .sync_all()
                .map_err(|e| failure("sync", &self.path, &e))
        })
    }

    fn abandon(self: Box<Self>) -> BoxFuture<'static, ()> {
        blocking(move || drop(self))
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        if let Some(temporary) = &self.temporary
            && let Err(error) = unlinkat(&self.dir, temporary, AtFlags::empty())
        {
            tracing::warn!(%error, temporary, "could not remove the file of a failed COPY");
        }
    }
}

fn blocking<'a, T>(work: impl FnOnce() -> T + Send + 'a) -> BoxFuture<'a, T> {
    Box::pin(async move { block_in_place(work) })
}

fn identity(meta: &Metadata) -> (u64, u64) {
    (meta.dev(), meta.ino())
}

/// Whether an entry is a directory or an empty file, such as the `_SUCCESS` that Spark writes.
fn has_no_rows(dir: &File, name: &OsStr) -> bool {
    statat(dir, name, AtFlags::SYMLINK_NOFOLLOW).is_ok_and(|stat| {
        let kind = FileType::from_raw_mode(stat.st_mode);
        kind == FileType::Directory || kind == FileType::RegularFile && stat.st_size == 0
    })
}

fn type_of(dir: &File, name: &OsStr) -> Option<FileType> {
    let stat = statat(dir, name, AtFlags::SYMLINK_NOFOLLOW).ok()?;
    Some(FileType::from_raw_mode(stat.st_mode))
}

fn denied(path: &Path, why: &str) -> SqlError {
    SqlError::new(
        SqlState::INSUFFICIENT_PRIVILEGE,
        format!("\"{}\" {why}", path.display()),
    )
}

fn link(path: &Path) -> SqlError {
    denied(path, "goes through a symbolic link")
        .with_hint("COPY follows no links below --files-dir.")
}

fn not_a_file(path: &Path) -> SqlError {
    SqlError::new(
        SqlState::WRONG_OBJECT_TYPE,
        format!("\"{}\" is not a regular file", path.display()),
    )
}

fn failure(verb: &str, path: &Path, error: &io::Error) -> SqlError {
    let failure = SqlError::io(&format!("{verb} \"{}\"", path.display()), error);
    let with_state = |sqlstate| SqlError::new(sqlstate, failure.message.clone());
    match error.kind() {
        io::ErrorKind::NotFound => failure.with_hint(
            "COPY uses the files of the session's node. psql's \\copy uses the client's.",
        ),
        io::ErrorKind::PermissionDenied => with_state(SqlState::INSUFFICIENT_PRIVILEGE),
        io::ErrorKind::NotADirectory => with_state(SqlState::WRONG_OBJECT_TYPE),
        _ => failure,
    }
}
