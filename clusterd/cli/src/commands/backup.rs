//! `clusterd backup`: runs BACKUP and stores its output in a file or in a repository.

use super::client::{ServerArgs, in_words};
use crate::blocking::{Waiter, read_pieces};
use crate::partial::Partial;
use crate::repository::{Repository, S3Args, as_url, duration};
use anyhow::{Context, Result, ensure};
use clap::Args;
use futures::TryStreamExt;
use node::backup::format::{Header, Reader};
use node::backup::{OMIT_PARTS, omitted_part, size_text, time_text};
use parts::PartId;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::io::{IsTerminal, Read, Write};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Interval between progress reports.
const REPORT_EVERY: Duration = Duration::from_secs(1);
/// A node that hangs must not stop a schedule. One that works may have to try several copies of a
/// part.
const ANSWER_WITHIN: Duration = Duration::from_secs(600);
/// The longest pause of a schedule after a failure.
const RETRY_AFTER: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, Args)]
pub struct BackupArgs {
    #[command(flatten)]
    pub server: ServerArgs,
    /// The file. An existing one is replaced when the backup is complete. - for standard output.
    #[arg(long, required_unless_present = "to", conflicts_with_all = ["to", "every", "keep"])]
    pub out: Option<PathBuf>,
    /// The repository: a directory or `s3://bucket/prefix`. Only the parts that it lacks are copied.
    #[arg(long)]
    pub to: Option<PathBuf>,
    /// Keep running, and begin a backup at this interval, such as 30m or 6h.
    #[arg(long, value_parser = duration)]
    pub every: Option<Duration>,
    /// After a backup, remove all but so many of this environment from the repository.
    #[arg(long)]
    pub keep: Option<NonZeroUsize>,
    #[command(flatten)]
    pub s3: S3Args,
}

pub fn run(args: &BackupArgs) -> Result<()> {
    let waiter = Waiter::default();
    if let Some(out) = &args.out {
        return to_file(&args.server, out, &waiter);
    }
    let place = args.to.as_ref().context("give --out or --to")?;
    waiter.catch_signals()?;
    let once = || {
        to_repository(args, place, &waiter)
            .with_context(|| format!("backup to {}", place.display()))
    };
    let Some(every) = args.every else {
        return once()?;
    };
    while !waiter.is_stopped() {
        let began = Instant::now();
        let pause = match once() {
            Ok(pruned) => {
                // An early retry would replace the backups that are kept by ones a minute apart.
                if let Err(error) = pruned {
                    eprintln!("clusterd: {}", crate::in_full(&error));
                }
                every.saturating_sub(began.elapsed())
            }
            Err(error) => {
                eprintln!("clusterd: {}", crate::in_full(&error));
                every.min(RETRY_AFTER)
            }
        };
        let _ = waiter.wait(tokio::time::sleep(pause));
    }
    Ok(())
}

fn to_file(server: &ServerArgs, out: &Path, waiter: &Waiter) -> Result<()> {
    let receive = |write: &mut dyn FnMut(&[u8]) -> Result<()>| {
        let progress = Progress::begin();
        let backup = request(server, &BTreeMap::new(), waiter, &progress, write)?;
        let header = backup.header().clone();
        backup.finish()?;
        anyhow::Ok(progress.summary(&header))
    };
    if out == Path::new("-") {
        let mut out = std::io::stdout().lock();
        let summary = receive(&mut |piece| out.write_all(piece).context("writing the backup"))?;
        out.flush().context("writing the backup")?;
        eprintln!("{summary}");
        return Ok(());
    }
    // If it is a symbolic link, replace the target, not the link.
    let out = out.canonicalize().unwrap_or_else(|_| out.to_owned());
    ensure!(
        as_url(&out).is_none() && (out.is_file() || !out.exists()),
        "{} is not a regular file: for a directory or S3, use --to; for a pipe or a device, use --out - and redirect that",
        out.display()
    );
    waiter.catch_signals()?;
    let mut partial = Partial::beside(&out)?;
    let summary = receive(&mut |piece| partial.write(piece)).context("no backup was written")?;
    let replaces = out.exists();
    partial.keep()?;
    if replaces {
        eprintln!("replaced the existing file {}", out.display());
    }
    println!("{summary} in {}", out.display());
    Ok(())
}

/// The inner result is that of removing old files, after a complete backup.
fn to_repository(args: &BackupArgs, place: &Path, waiter: &Waiter) -> Result<Result<()>> {
    let mut repository = Repository::open(place, &args.s3, waiter)?;
    repository.lock()?;
    let (stored, progress) = (repository.parts()?, Progress::begin());
    let backup = request(&args.server, &stored, waiter, &progress, |_| Ok(()))?;
    let (header, parts) = (backup.header().clone(), backup.unread_parts().len());
    let (name, copied) = repository.add(backup)?;
    println!(
        "{} copied, with {copied} of {parts} parts, for {name}",
        progress.summary(&header)
    );
    Ok(repository
        .prune(&name, args.keep)
        .context("the backup is complete, but removing old files failed"))
}

/// Begins a backup without the `stored` parts. All that is read of it also goes to `tee`.
fn request<'a, F: FnMut(&[u8]) -> Result<()>>(
    server: &ServerArgs,
    stored: &BTreeMap<PartId, u64>,
    waiter: &'a Waiter,
    progress: &'a Progress,
    mut tee: F,
) -> Result<Reader<impl Read + use<'a, F>>> {
    let client = waiter.wait(server.connect())??;
    if !stored.is_empty() {
        let omitted: Vec<_> = stored
            .iter()
            .map(|(id, bytes)| omitted_part(*id, *bytes))
            .collect();
        let set = format!("SELECT set_config('{OMIT_PARTS}', $1, false) IS NULL");
        answer(waiter, client.execute(&set, &[&omitted.join(" ")]))?;
    }
    let mut stream = Box::pin(answer(waiter, client.copy_out("BACKUP TO STDOUT"))?);
    let backup = Reader::open(read_pieces(move || {
        let _connected = &client;
        let piece = answer(waiter, stream.try_next()).context("receiving the backup failed")?;
        if let Some(piece) = &piece {
            tee(piece)?;
            progress.add(piece.len() as u64);
        }
        Ok(piece)
    }))?;
    let sent = backup
        .unread_parts()
        .into_iter()
        .filter(|part| !stored.contains_key(&part.id));
    let sizes = sent.map(|part| part.bytes);
    progress
        .expected
        .set(sizes.fold(backup.header().stored_bytes, u64::saturating_add));
    Ok(backup)
}

fn answer<T>(
    waiter: &Waiter,
    request: impl Future<Output = Result<T, tokio_postgres::Error>>,
) -> Result<T> {
    let answer = waiter.wait(tokio::time::timeout(ANSWER_WITHIN, request))?;
    answer
        .context("the node does not answer")?
        .map_err(in_words)
}

/// Counts the received bytes. On a terminal, shows them in a line that is rewritten in place.
#[derive(Default)]
struct Progress {
    bytes: Cell<u64>,
    expected: Cell<u64>,
    last_report: Cell<Option<Instant>>,
    has_reported: Cell<bool>,
}

impl Progress {
    fn begin() -> Progress {
        let last_report = Cell::new(std::io::stderr().is_terminal().then(Instant::now));
        Progress {
            last_report,
            ..Progress::default()
        }
    }

    fn add(&self, bytes: u64) {
        self.bytes.set(self.bytes.get() + bytes);
        if self
            .last_report
            .get()
            .is_some_and(|last| last.elapsed() >= REPORT_EVERY)
        {
            let [bytes, about] = [self.bytes.get(), self.expected.get()].map(size_text);
            eprint!("\r{bytes} of about {about}  ");
            self.last_report.set(Some(Instant::now()));
            self.has_reported.set(true);
        }
    }

    /// Ends the line, and describes the backup.
    fn summary(&self, header: &Header) -> String {
        if self.has_reported.get() {
            eprintln!();
        }
        let (time, size) = (time_text(header.timestamp), size_text(self.bytes.get()));
        format!("environment {} as of {time}: {size}", header.environment)
    }
}
