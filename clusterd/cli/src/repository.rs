//! A repository: backups that share their parts, in a directory or in S3.
//!
//! ```text
//! backups/<time>-<environment>.backup   a backup file that lists its parts, but contains none
//! data/<id>.part                        a part, as it is in a data directory
//! lock
//! ```
//! A file appears only when it is complete. A backup's file appears after its parts, and is removed
//! before them. So an interrupted backup leaves only whole parts, which the next one need not copy.

mod directory;
#[cfg(feature = "objects")]
mod s3;

use crate::blocking::Waiter;
use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use node::backup::format::{Header, PartFile, Reader, Sections};
use parts::{Checksum, PartId};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Write};
use std::num::NonZeroUsize;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

const BACKUPS: &str = "backups";
/// Not "parts": a data directory that is named by mistake must not lose its files.
const DATA: &str = "data";
const LOCK: &str = "lock";
const PIECE_BYTES: usize = 1 << 20;

#[derive(Clone, Debug, clap::Args)]
pub struct S3Args {
    /// Time limit of one request to S3, which transfers up to 8 MiB.
    // Below the minute after which a node drops a client that does not read.
    #[arg(long, default_value = "45s", value_parser = duration)]
    pub s3_timeout: Duration,
}

pub fn duration(text: &str) -> Result<Duration> {
    let duration = humantime::parse_duration(text)?;
    let allowed = Duration::from_millis(1)..=Duration::from_secs(366 * 86_400);
    ensure!(
        allowed.contains(&duration),
        "it must be between 1ms and a year"
    );
    Ok(duration)
}

/// Where the files are. Their names are relative to the repository.
trait Backend {
    /// Makes this process the only writer.
    fn lock(&mut self) -> Result<()>;
    /// Fails if another writer has taken over.
    fn check_lock(&self) -> Result<()>;
    /// Names and sizes.
    fn list(&self, folder: &str) -> Result<BTreeMap<String, u64>>;
    fn open(&self, name: &str) -> Result<Box<dyn Read + '_>>;
    fn create(&self, name: &str) -> Result<Box<dyn NewFile + '_>>;
    fn remove(&self, name: &str) -> Result<()>;
}

/// Leaves nothing if it is dropped before `finish`.
trait NewFile {
    fn append(&mut self, bytes: &[u8]) -> Result<()>;
    fn finish(self: Box<Self>) -> Result<()>;
}

pub struct Repository(Box<dyn Backend>);

/// The place, if it is a URL and not a path.
pub fn as_url(place: &Path) -> Option<&str> {
    place.to_str().filter(|place| place.contains("://"))
}

impl Repository {
    #[cfg_attr(not(feature = "objects"), allow(unused_variables))]
    pub fn open(place: &Path, args: &S3Args, waiter: &Waiter) -> Result<Repository> {
        Ok(Repository(match as_url(place) {
            None => Box::new(directory::Directory::new(place)),
            #[cfg(feature = "objects")]
            Some(url) => Box::new(s3::S3::open(url, args.s3_timeout, waiter)?),
            #[cfg(not(feature = "objects"))]
            Some(_) => bail!("this binary was built without S3: it needs the feature \"objects\""),
        }))
    }

    /// Must precede all changes. Creates the repository if it is missing.
    pub fn lock(&mut self) -> Result<()> {
        self.0.lock()
    }

    /// The names of the backups, oldest first.
    fn backups(&self) -> Result<Vec<String>> {
        let names = self.0.list(BACKUPS)?.into_keys();
        Ok(names
            .filter(|name| environment_of(name).is_some())
            .collect())
    }

    /// The stored parts, with the sizes of their files.
    pub fn parts(&self) -> Result<BTreeMap<PartId, u64>> {
        let files = self.0.list(DATA)?.into_iter();
        Ok(files
            .filter_map(|(name, bytes)| Some((PartId::parse(&name)?, bytes)))
            .collect())
    }

    /// The file of the backup with this name, or of the newest.
    pub fn open_backup(&self, wanted: Option<&str>) -> Result<Box<dyn Read + '_>> {
        let names = self.backups()?;
        let newest = names.last().context("there is no complete backup")?;
        let is_mixed = names
            .iter()
            .any(|name| environment_of(name) != environment_of(newest));
        let choices = format!("Give --backup with one of:\n{}", names.join("\n"));
        let name = match wanted {
            Some(wanted) if names.iter().any(|name| name == wanted) => wanted,
            Some(wanted) => bail!("there is no backup {wanted:?}. {choices}"),
            None if is_mixed => bail!("there are backups of several environments. {choices}"),
            None => newest,
        };
        self.0.open(&format!("{BACKUPS}/{name}"))
    }

    /// Passes the file of a part to `sink`, and fails in the end if it was damaged.
    pub fn read_part(
        &self,
        part: &PartFile,
        mut sink: impl FnMut(&[u8]) -> Result<()>,
    ) -> Result<()> {
        let name = part_name(part.id);
        let (mut file, mut checksum) = (self.0.open(&name)?, Checksum::new());
        let mut buffer = vec![0; PIECE_BYTES];
        while let count @ 1.. = file
            .read(&mut buffer)
            .with_context(|| format!("reading {name}"))?
        {
            checksum.update(&buffer[..count]);
            sink(&buffer[..count])?;
        }
        ensure!(
            checksum.digest() == part.checksum,
            "{name} is damaged. Delete it, so that the next backup copies it again"
        );
        Ok(())
    }

    /// Stores a backup that may omit the stored parts. Returns its name, and how many parts it had.
    pub fn add(&self, mut backup: Reader<impl Read>) -> Result<(String, usize)> {
        let (name, listed) = (backup_name(backup.header()), backup.unread_parts());
        if let Err(error) = self.write(&name, &listed, &mut backup) {
            // Otherwise a series of failures would pile up parts that have been merged since.
            let _ = self.remove_unused_parts(&listed);
            return Err(error);
        }
        Ok((name, listed.len() - backup.unread_parts().len()))
    }

    fn write(&self, name: &str, listed: &[PartFile], backup: &mut Reader<impl Read>) -> Result<()> {
        let mut file = self.0.create(&format!("{BACKUPS}/{name}"))?;
        let emit = |section: Bytes| file.append(&section).map_err(io::Error::other);
        let mut sections = Sections::begin(backup.header(), listed, emit)?;
        while let Some(piece) = backup.next_piece()? {
            sections.write_all(&piece)?;
        }
        sections.finish()?;
        while let Some(part) = backup.next_part()? {
            let mut copy = self.0.create(&part_name(part.id))?;
            while let Some(piece) = backup.next_piece()? {
                copy.append(&piece)?;
            }
            copy.finish()?;
        }
        self.0.check_lock()?;
        let stored = self.parts()?;
        if let Some(part) = listed
            .iter()
            .find(|part| stored.get(&part.id) != Some(&part.bytes))
        {
            bail!(
                "{} was removed or changed during the backup",
                part_name(part.id)
            );
        }
        file.finish()?;
        // Another process that has taken the lock meanwhile may have removed this backup's parts.
        self.0
            .check_lock()
            .inspect_err(|_| drop(self.0.remove(&format!("{BACKUPS}/{name}"))))
    }

    /// Keeps `newest` and the latest others of its environment, `keep` in all, and removes the parts
    /// that no backup needs.
    pub fn prune(&self, newest: &str, keep: Option<NonZeroUsize>) -> Result<()> {
        let mut others = self.backups()?;
        others.retain(|name| name != newest && environment_of(name) == environment_of(newest));
        for name in others
            .iter()
            .rev()
            .skip(keep.map_or(usize::MAX, |keep| keep.get() - 1))
        {
            self.remove(&format!("{BACKUPS}/{name}"))?;
        }
        self.remove_unused_parts(&[])
    }

    /// Removes nothing unless the lists of all backups can be read.
    fn remove_unused_parts(&self, except: &[PartFile]) -> Result<()> {
        let mut unused: BTreeSet<PartId> = self.parts()?.into_keys().collect();
        except.iter().for_each(|part| _ = unused.remove(&part.id));
        for name in self.backups()? {
            let name = format!("{BACKUPS}/{name}");
            let backup = Reader::open(self.0.open(&name)?).context(name)?;
            for part in backup.unread_parts() {
                unused.remove(&part.id);
            }
        }
        unused
            .into_iter()
            .try_for_each(|id| self.remove(&part_name(id)))
    }

    fn remove(&self, name: &str) -> Result<()> {
        self.0.check_lock()?;
        self.0.remove(name)
    }
}

fn part_name(id: PartId) -> String {
    format!("{DATA}/{id}")
}

/// Names sort by time.
fn backup_name(header: &Header) -> String {
    let time =
        humantime::format_rfc3339_micros(UNIX_EPOCH + Duration::from_micros(header.timestamp));
    let environment = header
        .environment
        .replace(|c: char| !c.is_ascii_hexdigit(), "");
    format!("{}-{environment}.backup", time.to_string().replace(':', ""))
}

/// `None` if this is not the name of a backup.
fn environment_of(name: &str) -> Option<&str> {
    Some(name.strip_suffix(".backup")?.rsplit_once("Z-")?.1)
}
