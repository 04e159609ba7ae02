//! `clusterd backup`: runs BACKUP and stores its output in a file.

use super::client::{ServerArgs, in_words};
use anyhow::{Context, Result, bail, ensure};
use bytes::{Bytes, BytesMut};
use clap::Args;
use futures::{Stream, StreamExt};
use host::Host;
use node::backup::format::{Checker, Header, Section};
use node::backup::{size_text, time_text};
use std::fs::{File, OpenOptions};
use std::io::{IsTerminal, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::{Duration, Instant};

/// Interval between progress reports.
const REPORT_EVERY: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Args)]
pub struct BackupArgs {
    #[command(flatten)]
    pub server: ServerArgs,
    /// The file. An existing one is replaced when the backup is complete. - for standard output.
    #[arg(long)]
    pub out: PathBuf,
}

pub async fn run(args: BackupArgs) -> Result<()> {
    let BackupArgs { server, out } = args;
    // If it is a symbolic link, replace the target, not the link.
    let out = out.canonicalize().unwrap_or(out);
    ensure!(
        out.is_file() || !out.exists(),
        "{} is not a regular file: for a pipe or a device, use --out - and redirect that",
        out.display()
    );
    let client = server.connect().await?;
    let stream = client.copy_out("BACKUP TO STDOUT").await;
    let stream = stream.map_err(in_words)?;
    let stream = stream.map(|piece| piece.map_err(in_words));
    if out == Path::new("-") {
        let received = receive(stream, std::io::stdout().lock()).await?;
        eprintln!("{}", received.summary());
        return Ok(());
    }
    let partial = Partial::beside(&out)?;
    let received = tokio::select! {
        biased;
        received = receive(stream, &partial.file) => received?,
        // Dropping `partial` removes the partial file.
        _ = tokio::signal::ctrl_c() => bail!("interrupted: no backup was written"),
    };
    let replaces = out.exists();
    partial.keep_as(&out)?;
    if replaces {
        eprintln!("replaced the existing file {}", out.display());
    }
    println!("{} in {}", received.summary(), out.display());
    Ok(())
}

/// A complete and valid backup.
struct Received {
    header: Header,
    bytes: u64,
}

impl Received {
    fn summary(&self) -> String {
        let Header {
            environment,
            timestamp,
            ..
        } = &self.header;
        let (time, size) = (time_text(*timestamp), size_text(self.bytes));
        format!("environment {environment} as of {time}: {size}")
    }
}

/// Checks a backup while writing it to `out`.
async fn receive(
    stream: impl Stream<Item = Result<Bytes>>,
    mut out: impl Write,
) -> Result<Received> {
    let mut stream = pin!(stream);
    let (mut checker, mut input) = (Checker::default(), BytesMut::new());
    let (mut header, mut bytes) = (None, 0);
    let mut progress = Progress::begin();
    while let Some(piece) = stream.next().await {
        let piece = piece.context("receiving the backup failed")?;
        bytes += piece.len() as u64;
        input.extend_from_slice(&piece);
        while let Some(section) = checker.next(&mut input)? {
            if let Section::Header(found) = section {
                header = Some(found);
            }
        }
        out.write_all(&piece).context("writing the backup")?;
        progress.at(bytes, header.as_ref());
    }
    checker.finish(&input)?;
    out.flush().context("writing the backup")?;
    progress.end();
    let header = header.context("the backup has no header")?;
    Ok(Received { header, bytes })
}

/// A progress line that is rewritten in place; only on a terminal.
struct Progress {
    last_report: Option<Instant>,
    has_reported: bool,
}

impl Progress {
    fn begin() -> Progress {
        let last_report = std::io::stderr().is_terminal().then(Instant::now);
        Progress {
            last_report,
            has_reported: false,
        }
    }

    fn at(&mut self, bytes: u64, header: Option<&Header>) {
        if self
            .last_report
            .is_none_or(|last_report| last_report.elapsed() < REPORT_EVERY)
        {
            return;
        }
        let about = header.map_or(0, |header| header.stored_bytes);
        eprint!("\r{} of about {}  ", size_text(bytes), size_text(about));
        self.last_report = Some(Instant::now());
        self.has_reported = true;
    }

    fn end(&self) {
        if self.has_reported {
            eprintln!();
        }
    }
}

/// An incomplete file. It is removed when dropped, unless it is kept.
struct Partial {
    path: PathBuf,
    file: File,
}

impl Partial {
    /// Creates the file in the same directory, so that it can be renamed, with a name that no other
    /// backup to the same file uses.
    fn beside(out: &Path) -> Result<Partial> {
        let name = out
            .file_name()
            .with_context(|| format!("--out {} is not a regular file", out.display()))?;
        let number = Host::real().rng.next_u64();
        let name = format!("{}.{number:016x}.partial", name.to_string_lossy());
        let path = out.with_file_name(name);
        let mut options = OpenOptions::new();
        // The file contains all users' rows.
        options.write(true).create_new(true).mode(0o600);
        let file = options.open(&path);
        let file = file.with_context(|| format!("creating {}", path.display()))?;
        Ok(Partial { path, file })
    }

    /// Syncs the file and gives it its final name.
    fn keep_as(self, out: &Path) -> Result<()> {
        let keep = || {
            self.file.sync_all()?;
            std::fs::rename(&self.path, out)?;
            let dir = match out.parent() {
                Some(dir) if !dir.as_os_str().is_empty() => dir,
                _ => Path::new("."),
            };
            File::open(dir)?.sync_all()
        };
        keep().with_context(|| format!("writing {}", out.display()))
    }
}

impl Drop for Partial {
    fn drop(&mut self) {
        // After the rename the file no longer exists.
        let _ = std::fs::remove_file(&self.path);
    }
}
