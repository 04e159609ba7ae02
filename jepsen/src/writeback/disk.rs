//! A disk that refuses writes for a while and can lose power: ext4 in an image on a memory file
//! system.
//!
//! The image is written through a loop device, and has all of its pages. To make the disk refuse
//! writes to some of them, they are taken out of the image, and the memory file system may not
//! grow. So exactly those fail: neither the journal nor anything else that was written before.

use std::fs::File;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use tempfile::TempDir;

/// Room of the memory file system beside the image, while the disk works.
const SPARE_BYTES: u64 = 16 << 20;
/// A page of memory, and a block of the file system.
const PAGE_BYTES: usize = 4096;
/// Where administrators' programs are, also for those whose PATH does not say so.
const PATH: &str = "/usr/sbin:/sbin:/usr/local/sbin:/usr/bin:/bin";

/// See the module. Dropping the disk removes everything; processes that use its files must have
/// ended.
pub struct Disk {
    /// The memory file system: the image, and where it is mounted.
    memory: TempDir,
    image_bytes: u64,
}

/// Parts of a file that had never been written when the disk began to refuse them.
pub struct Refused {
    file: PathBuf,
    extents: Vec<Extent>,
}

/// Where a part of a file is on the disk, in bytes.
#[derive(Debug, PartialEq, Eq)]
struct Extent {
    file_at: u64,
    disk_at: u64,
    bytes: usize,
}

impl Disk {
    /// Makes the disk for this thread and the processes that it starts: nobody else sees the
    /// mounts, and they go with the last of these, however it ends.
    ///
    /// # Errors
    /// If the machine does not let this process do so, or a program is missing.
    pub fn make(image_bytes: u64) -> Result<Disk> {
        // SAFETY: unshare(2) takes a plain integer. Nothing that runs on this thread relies on
        // mounts that are made elsewhere later.
        let unshared = unsafe { libc::unshare(libc::CLONE_NEWNS) };
        let error = std::io::Error::last_os_error();
        ensure!(unshared == 0, "cannot make a mount namespace: {error}");
        run("mount", &["--make-rprivate", "/"])?;
        let memory = tempfile::tempdir()?;
        let (place, room) = (
            shown(memory.path()),
            format!("size={}", image_bytes + SPARE_BYTES),
        );
        run("mount", &["-t", "tmpfs", "-o", &room, "tmpfs", &place])?;
        let disk = Disk {
            memory,
            image_bytes,
        };
        std::fs::create_dir(disk.path())?;
        disk.fill()?;
        // Nothing is left for later: it would be written where nothing was before.
        let options = "nodiscard,lazy_itable_init=0,lazy_journal_init=0";
        let (block, image) = (PAGE_BYTES.to_string(), shown(&disk.image()));
        let sizes = ["-q", "-m", "0", "-b", &block];
        run(
            "mkfs.ext4",
            &[&sizes[..], &["-E", options, &image]].concat(),
        )?;
        // mkfs zeroes the journal by punching a hole, and writes there would be refused, too.
        disk.fill()?;
        disk.mount()?;
        Ok(disk)
    }

    /// Where its files are.
    pub fn path(&self) -> PathBuf {
        self.memory.path().join("files")
    }

    fn image(&self) -> PathBuf {
        self.memory.path().join("image")
    }

    /// Gives the image the pages that it does not have.
    fn fill(&self) -> Result<()> {
        let (bytes, image) = (self.image_bytes.to_string(), shown(&self.image()));
        run("fallocate", &["--length", &bytes, &image])
    }

    fn mount(&self) -> Result<()> {
        let (image, path) = (shown(&self.image()), shown(&self.path()));
        run("mount", &["-o", "loop,noatime", &image, &path])?;
        let device = std::fs::metadata(self.path())?.dev();
        let (major, minor) = (libc::major(device), libc::minor(device));
        // The loop device reports a request that was carried out in part as complete. One of a
        // single page cannot be.
        let setting = format!("/sys/dev/block/{major}:{minor}/queue/max_sectors_kb");
        let page = (PAGE_BYTES / 1024).to_string();
        std::fs::write(&setting, page).with_context(|| format!("cannot write {setting}"))
    }

    /// From now on the disk refuses to write what has not been written yet of this file. Nobody may
    /// write to the disk meanwhile.
    pub fn refuse(&self, file: &Path) -> Result<Refused> {
        run("sync", &["--file-system", &shown(&self.path())])?;
        let block = format!("-b{PAGE_BYTES}");
        let listed = output("filefrag", &["-v", &block, &shown(file)])?;
        let extents: Vec<Extent> = listed.lines().filter_map(unwritten).collect();
        ensure!(
            !extents.is_empty(),
            "all of the file was written:\n{listed}"
        );
        let image = self.image();
        for extent in &extents {
            let (at, bytes) = (extent.disk_at.to_string(), extent.bytes.to_string());
            let range = ["--punch-hole", "--offset", &at, "--length", &bytes];
            run("fallocate", &[&range[..], &[&shown(&image)]].concat())?;
        }
        // The image is all that the memory file system holds.
        self.limit(image.metadata()?.blocks() * 512)?;
        Ok(Refused {
            file: file.to_owned(),
            extents,
        })
    }

    /// The disk works again.
    pub fn accept(&self) -> Result<()> {
        self.limit(self.image_bytes + SPARE_BYTES)?;
        self.fill()
    }

    fn limit(&self, bytes: u64) -> Result<()> {
        let options = format!("remount,size={bytes}");
        run("mount", &["-o", &options, &shown(self.memory.path())])
    }

    /// The pages that a reader of the file gets and the disk does not have.
    pub fn only_in_memory(&self, refused: &Refused) -> Result<Vec<u8>> {
        let (file, image) = (File::open(&refused.file)?, File::open(self.image())?);
        let mut pages = Vec::new();
        for extent in &refused.extents {
            let (mut read, mut stored) = (vec![0; extent.bytes], vec![0; extent.bytes]);
            file.read_exact_at(&mut read, extent.file_at)?;
            image.read_exact_at(&mut stored, extent.disk_at)?;
            let both = read.chunks(PAGE_BYTES).zip(stored.chunks(PAGE_BYTES));
            let differ = both.filter(|(read, stored)| read != stored);
            differ.for_each(|(read, _)| pages.extend_from_slice(read));
        }
        Ok(pages)
    }

    /// All that is in memory only is lost. Nobody may use its files any more.
    pub fn lose_power(&self) -> Result<()> {
        /// EXT4_IOC_SHUTDOWN: from now on nothing is written.
        const SHUTDOWN: libc::Ioctl = libc::_IOR::<u32>(b'X' as u32, 125);
        /// EXT4_GOING_FLAGS_NOLOGFLUSH: not even what the journal has in memory.
        const NO_LOG_FLUSH: u32 = 2;
        let root = File::open(self.path())?;
        let flags = NO_LOG_FLUSH;
        // SAFETY: this ioctl reads one u32, which lives until it returns; the descriptor is open.
        let done = unsafe { libc::ioctl(root.as_raw_fd(), SHUTDOWN, &raw const flags) };
        let error = std::io::Error::last_os_error();
        ensure!(done == 0, "cannot shut the file system down: {error}");
        drop(root);
        run("umount", &[&shown(&self.path())])?;
        self.mount()
    }

    /// Copies its files to where they stay; the directory.
    pub fn keep(&self) -> Result<PathBuf> {
        let kept = tempfile::tempdir()?.keep();
        let from = shown(&self.path().join("."));
        run("cp", &["-r", "--sparse=always", &from, &shown(&kept)])?;
        Ok(kept)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let memory = shown(self.memory.path());
        // The loop device ends with its mount.
        if let Err(error) = run("umount", &["--recursive", "--lazy", &memory]) {
            eprintln!("{error:#}");
        }
    }
}

/// Reads a line of `filefrag -v`: an extent that is reserved for the file and was never written.
fn unwritten(line: &str) -> Option<Extent> {
    let columns: Vec<&str> = line.split(':').map(str::trim).collect();
    let [_, file, disk, blocks, .., flags] = columns[..] else {
        return None;
    };
    flags.split(',').find(|flag| *flag == "unwritten")?;
    let bytes = |blocks: &str| Some(blocks.parse::<u64>().ok()? * PAGE_BYTES as u64);
    let first = |range: &str| bytes(range.split_once("..")?.0);
    Some(Extent {
        file_at: first(file)?,
        disk_at: first(disk)?,
        bytes: bytes(blocks)? as usize,
    })
}

fn shown(path: &Path) -> String {
    path.display().to_string()
}

fn run(program: &str, words: &[&str]) -> Result<()> {
    output(program, words).map(drop)
}

fn output(program: &str, words: &[&str]) -> Result<String> {
    let command = format!("{program} {}", words.join(" "));
    let path = std::env::var("PATH").unwrap_or_default();
    let output = Command::new(program)
        .args(words)
        .env("PATH", format!("{path}:{PATH}"))
        .output()
        .with_context(|| format!("cannot run `{command}`"))?;
    if !output.status.success() {
        let reason = String::from_utf8_lossy(&output.stderr);
        bail!("`{command}`: {}", reason.trim());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_never_written_is_found() {
        let listed = "\
Filesystem type is: ef53
File size of /d/fs/seg is 8388608 (2048 blocks of 4096 bytes)
 ext:     logical_offset:        physical_offset: length:   expected: flags:
   0:        0..      24:       2065..      2089:     25:            
   1:       25..    1023:       2090..      3088:    999:             unwritten
   2:     1024..    2047:       9000..     10023:   1024:       3089: last,unwritten,eof
/d/fs/seg: 2 extents found";
        let extent = |file: u64, disk: u64, blocks: usize| Extent {
            file_at: file * 4096,
            disk_at: disk * 4096,
            bytes: blocks * 4096,
        };
        let found: Vec<Extent> = listed.lines().filter_map(unwritten).collect();
        assert_eq!(found, [extent(25, 2090, 999), extent(1024, 9000, 1024)]);
    }
}
