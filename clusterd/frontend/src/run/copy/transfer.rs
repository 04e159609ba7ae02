//! Moves the data of a COPY from or to files or S3.
//!
//! Decoding and encoding go in steps. Other tasks leave the thread during a step, and a
//! cancellation is noticed between two.

use crate::run::commit::finish_pipeline;
use crate::run::copy::{check_copied, finish_copy, load_copied};
use crate::run::rollback::abandon_pipeline;
use crate::run::statement::run_with_retries;
use connector_config::Options;
use copy_format::encode::RowEncoder;
use copy_format::files::Files;
use copy_format::objects;
use copy_format::store::{Export, FileEncoder, Input, Parquet};
use executor::transaction::block::begin_pipeline;
use host::block_in_place;
use planner::plans::{CopyFormat, CopyOptions};
use planner::statement::CopyPlace;
use repr::error::Result;
use repr::{Row, SqlError};
use session::Attempt;
use session::activity::CopyProgress;
use session::adapter::read_point::ReadPoint;
use session::registry::CancelHandle;
use session::statement::copy::{CopyIn, CopyOut, CopyRows, Remote};
use session::statement::output::{Output, RowSet};
use session::statement::params::Params;
use session::statement::prepared::Prepared;
use session::{Session, limits};
use std::pin::pin;
use std::sync::Arc;
use syntax::ast::{Copy, CopySource};

/// Size of one read. For S3 this is one request.
const READ_BYTES: usize = 8 << 20;
/// Number of bytes that one step decodes or encodes.
const STEP_BYTES: usize = 512 << 10;
/// The same in rows of Parquet.
const STEP_ROWS: usize = 4096;
/// The magic numbers of gzip and Zstandard.
const COMPRESSED: [&[u8]; 2] = [b"\x1f\x8b\x08", b"\x28\xb5\x2f\xfd"];

pub(super) fn remote(
    attempt: &Attempt<'_>,
    place: Option<&CopyPlace>,
    options: &CopyOptions,
    point: &ReadPoint,
) -> Result<Option<Remote>> {
    let Some(place) = place else {
        return Ok(None);
    };
    let parquet = (options.format == CopyFormat::Parquet).then(objects::parquet);
    let (parquet, adapter) = (parquet.transpose()?, attempt.adapter);
    let store = match place.connection {
        None => Box::new(Files::of(adapter.config(), adapter.host())?),
        Some(id) => {
            let state = attempt.txn.snapshot().view(point).0;
            objects::s3(
                Options::by_id(adapter.upstream_context(state), id)?,
                adapter.host(),
            )?
        }
    };
    Ok(Some(Remote {
        store,
        place: place.clone(),
        options: options.clone(),
        parquet,
    }))
}

/// Runs a COPY whose data does not go through the client.
pub(crate) async fn run_copy(
    session: &mut Session,
    copy: &Copy,
    prepared: Arc<Prepared>,
    params: &Params,
) -> Result<Output> {
    // The rows of DELETE ... RETURNING must not be lost with a failed export, so the commit comes
    // after it.
    let commits_last =
        matches!(copy.source, CopySource::Statement(_)) && session.txn().status().is_single();
    if commits_last {
        begin_pipeline(&mut session.attempt());
    }
    let guard = limits::statement_limits(&session.attempt());
    let statement = async {
        // Retries are over when this returns.
        let begun = run_with_retries(session, prepared, params).await?;
        let output = transfer(&mut session.attempt(), begun).await?;
        if commits_last {
            finish_pipeline(session).await?;
        }
        Ok(output)
    };
    let done = guard.run(pin!(statement)).await;
    if commits_last && done.is_err() {
        abandon_pipeline(session);
    }
    done
}

/// Moves the data of a COPY that has begun.
pub(crate) async fn transfer(attempt: &mut Attempt<'_>, begun: Output) -> Result<Output> {
    let count = match begun {
        Output::CopyIn(copy) => load(attempt, *copy).await?,
        Output::CopyOut(copy) => {
            attempt.calls_mut().note_lasting_effect();
            export(attempt.cancel, *copy).await?
        }
        _ => return Err(SqlError::internal("COPY has another result")),
    };
    Ok(Output::Complete(format!("COPY {count}")))
}

async fn load(attempt: &mut Attempt<'_>, mut copy: CopyIn) -> Result<u64> {
    let remote = copy.remote.take().ok_or_else(no_place)?;
    let inputs = remote.store.select(&remote.place, &remote.options).await?;
    for input in &inputs {
        copy.progress.bytes_total.add(input.size());
    }
    for input in inputs {
        let bytes_before = copy.progress.bytes_processed.get();
        copy.decoder.begin_file(input.name());
        let loaded = match remote.parquet {
            Some(parquet) => load_parquet(attempt, &mut copy, parquet, &*input).await,
            None => load_lines(attempt, &mut copy, &*input).await,
        };
        loaded.map_err(|error| copy.decoder.locate_file(error))?;
        // Count the whole file, although for Parquet only the needed columns were read.
        copy.progress
            .bytes_processed
            .set(bytes_before.saturating_add(input.size()));
    }
    finish_copy(attempt, copy).await
}

async fn load_lines(attempt: &mut Attempt<'_>, copy: &mut CopyIn, input: &dyn Input) -> Result<()> {
    for start in (0..input.size()).step_by(READ_BYTES) {
        let end = input.size().min(start.saturating_add(READ_BYTES as u64));
        let bytes = input.read(start..end).await?;
        if start == 0 && COMPRESSED.iter().any(|magic| bytes.starts_with(magic)) {
            let hint = "Decompress it first, or use Parquet.";
            return Err(SqlError::unsupported("COPY from a compressed file", hint));
        }
        for piece in bytes.chunks(STEP_BYTES) {
            decode_step(attempt, copy, |copy| copy.decoder.push(piece)).await?;
            copy.progress.bytes_processed.add(piece.len() as u64);
        }
    }
    decode_step(attempt, copy, |copy| copy.decoder.end()).await
}

async fn load_parquet(
    attempt: &mut Attempt<'_>,
    copy: &mut CopyIn,
    parquet: &dyn Parquet,
    input: &dyn Input,
) -> Result<()> {
    let desc = copy.decoder.desc().clone();
    let file = parquet.open(input, &desc).await?;
    for group in 0..file.groups() {
        let (ranges, mut share, mut chunks) = (file.ranges(group)?, None, vec![]);
        let bytes: u64 = ranges.iter().map(|range| range.end - range.start).sum();
        attempt.memory.hold(&mut share, bytes as usize)?;
        for range in ranges {
            chunks.push(input.read(range).await?);
        }
        let mut rows = file.rows(group, chunks)?;
        let mut step = |copy: &mut CopyIn| {
            for _ in 0..STEP_ROWS {
                match rows.next() {
                    Some(values) => copy.decoder.push_values(values)?,
                    None => return Ok(false),
                }
            }
            Ok(true)
        };
        while decode_step(attempt, copy, &mut step).await? {}
        copy.progress.bytes_processed.add(bytes);
    }
    Ok(())
}

async fn decode_step<T>(
    attempt: &mut Attempt<'_>,
    copy: &mut CopyIn,
    decode: impl FnOnce(&mut CopyIn) -> Result<T>,
) -> Result<T> {
    load_copied(attempt, copy).await?;
    between_steps(attempt.cancel).await?;
    block_in_place(|| {
        let decoded = decode(copy);
        // An error in an earlier line comes first.
        check_copied(attempt.messages, copy).and(decoded)
    })
}

/// Also lets the connection notice that its client has gone.
async fn between_steps(cancel: &Arc<CancelHandle>) -> Result<()> {
    tokio::task::yield_now().await;
    cancel.check()
}

async fn export(cancel: &Arc<CancelHandle>, copy: CopyOut) -> Result<u64> {
    let (Some(remote), CopyRows::Rows(rows)) = (copy.remote, copy.source) else {
        return Err(no_place());
    };
    let mut export = remote.store.export(&remote.place, &remote.options).await?;
    let mut splitter = FileSplitter {
        rows,
        next: None,
        encoder: copy.encoder,
        parquet: remote.parquet,
        file_bytes_max: remote
            .place
            .connection
            .map_or(u64::MAX, |_| remote.place.file_bytes_max),
        file: None,
        file_bytes: 0,
    };
    let done = write_files(cancel, &mut splitter, &mut *export, &copy.progress).await;
    if done.is_err() {
        export.abandon().await;
    }
    done
}

async fn write_files(
    cancel: &Arc<CancelHandle>,
    splitter: &mut FileSplitter,
    export: &mut dyn Export,
    progress: &CopyProgress,
) -> Result<u64> {
    let mut piece = vec![];
    loop {
        piece.clear();
        let after = block_in_place(|| splitter.step(&mut piece))?;
        export.write(&piece).await?;
        progress.bytes_processed.add(piece.len() as u64);
        progress.tuples_processed.set(splitter.rows.sent() as u64);
        if after != PieceEnd::More {
            export.end_file().await?;
        }
        between_steps(cancel).await?;
        if after == PieceEnd::End {
            let count = splitter.rows.sent() as u64;
            return export.finish(count).await.map(|()| count);
        }
    }
}

fn no_place() -> SqlError {
    SqlError::internal("COPY without a file")
}

/// Turns rows into files, piece by piece. Without rows there is one file, which shows the columns.
struct FileSplitter {
    rows: RowSet,
    /// A row that was read ahead, to see whether another file is needed.
    next: Option<Row>,
    encoder: RowEncoder,
    parquet: Option<&'static dyn Parquet>,
    file_bytes_max: u64,
    file: Option<Box<dyn FileEncoder>>,
    /// Bytes of `file` in earlier pieces.
    file_bytes: u64,
}

/// What follows a piece.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PieceEnd {
    More,
    NextFile,
    End,
}

impl FileSplitter {
    fn step(&mut self, piece: &mut Vec<u8>) -> Result<PieceEnd> {
        let mut file = match (self.file.take(), self.parquet) {
            (Some(file), _) => file,
            (None, Some(parquet)) => parquet.create(self.encoder.desc())?,
            (None, None) => Box::new(Lines::begin(&self.encoder, piece)?),
        };
        let (pending, mut is_full) = (file.pending_bytes(), false);
        let after = loop {
            let row = match self.next.take() {
                Some(row) => Some(row),
                None => self.rows.next_row()?,
            };
            match row {
                None => break PieceEnd::End,
                Some(row) if is_full => {
                    self.next = Some(row);
                    break PieceEnd::NextFile;
                }
                Some(row) => file.row(&row, &mut self.encoder, piece)?,
            }
            let bytes = piece.len() + file.pending_bytes();
            is_full = self.file_bytes + bytes as u64 >= self.file_bytes_max;
            if !is_full && (bytes >= pending + STEP_BYTES || piece.len() >= STEP_BYTES) {
                self.file_bytes += piece.len() as u64;
                self.file = Some(file);
                return Ok(PieceEnd::More);
            }
        };
        self.file_bytes = 0;
        file.finish(&self.encoder, piece).map(|()| after)
    }
}

/// The formats that a client can get, too. It has the buffer for one row.
struct Lines(Vec<u8>);

impl Lines {
    fn begin(rows: &RowEncoder, out: &mut Vec<u8>) -> Result<Lines> {
        let mut line = vec![];
        rows.header(&mut line);
        out.extend_from_slice(&rows.in_encoding(&line)?);
        Ok(Lines(line))
    }
}

impl FileEncoder for Lines {
    fn row(&mut self, row: &Row, rows: &mut RowEncoder, out: &mut Vec<u8>) -> Result<()> {
        self.0.clear();
        rows.row(row, &mut self.0)?;
        out.extend_from_slice(&rows.in_encoding(&self.0)?);
        Ok(())
    }

    fn pending_bytes(&self) -> usize {
        0
    }

    fn finish(self: Box<Self>, rows: &RowEncoder, out: &mut Vec<u8>) -> Result<()> {
        rows.trailer(out);
        Ok(())
    }
}
