//! The answer of POST /sql.
//!
//! The rows are complete and count towards the memory limits until they are sent. Their JSON can be
//! many times larger, so it exists only one chunk at a time. An answer of several chunks is encoded
//! twice, first only for its length: by that, every client and proxy notices a broken answer.

use crate::request::RequestPermits;
use crate::values;
use axum::body::Body;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use frontend::script::no_stream;
use futures::FutureExt;
use futures::stream;
use host::{Host, within};
use repr::SqlError;
use repr::format::FormatCtx;
use serde::Serialize;
use session::statement::output::{Output, RowSet};
use session::subject::paced;
use std::convert::Infallible;
use std::time::Duration;
use tokio::sync::mpsc;

const CHUNK_BYTES: usize = 128 << 10;
/// A long value is escaped in slices of this size.
const SLICE_BYTES: usize = 16 << 10;
/// A client that takes no chunk for so long loses the rest, because other queries need the memory.
const CHUNK_WITHIN: Duration = Duration::from_secs(60);

pub(crate) struct Answer(Vec<StatementResult>);

struct StatementResult {
    tag: String,
    rows: Option<RowSet>,
}

/// The client has left, or does not read.
struct ClientGone;

impl Answer {
    /// The rows of `outputs` must be in memory.
    pub fn new(outputs: Vec<Output>) -> Result<Answer, SqlError> {
        let result = |output| {
            let (tag, rows) = match output {
                Output::Complete(tag) => (tag, None),
                Output::Empty => (String::new(), None),
                Output::Rows(rows) => {
                    assert!(rows.is_in_memory(), "a request gathers its rows");
                    (rows.final_tag(), Some(rows))
                }
                Output::CopyIn(_)
                | Output::CopyOut(_)
                | Output::Backup(_)
                | Output::Subscribe(_) => {
                    return Err(no_stream());
                }
            };
            Ok(StatementResult { tag, rows })
        };
        let results: Result<_, _> = outputs.into_iter().map(result).collect();
        results.map(Answer)
    }

    /// The whole answer; `None` if it has more than `bytes_max`, which is less than a chunk.
    pub fn small_text(&self, bytes_max: usize) -> Option<String> {
        let mut out = ChunkWriter::default();
        // Writing waits only after a chunk.
        self.write(&mut out).now_or_never()?.ok()?;
        let is_small = out.flushed_bytes == 0 && out.chunk.len() <= bytes_max;
        String::from_utf8(out.chunk).ok().filter(|_| is_small)
    }

    /// The request keeps its `permit` until the rows are freed.
    pub async fn respond(self, host: &Host, permit: RequestPermits) -> Response {
        let head = [(CONTENT_TYPE, "application/json")];
        let mut measured = ChunkWriter::default();
        // Without a client, writing cannot fail.
        let _ = self.write(&mut measured).await;
        if measured.flushed_bytes == 0 {
            return (head, measured.chunk).into_response();
        }
        let length = measured.flushed_bytes + measured.chunk.len();
        let (sender, mut chunks) = mpsc::channel(1);
        let mut out = ChunkWriter {
            client: Some((host.clone(), sender)),
            ..ChunkWriter::default()
        };
        let subject = permit.subject.clone();
        // A task of its own frees the rows even if the client reads nothing.
        let send = async move {
            let written = self.write(&mut out).await;
            // The client's next request must find the memory free.
            drop((self, permit));
            if written.is_ok() {
                let _ = out.flush().await;
            }
        };
        drop(
            host.spawn
                .spawn("http-answer", Box::pin(paced(subject, Box::pin(send)))),
        );
        let body = stream::poll_fn(move |context| {
            let chunk = chunks.poll_recv(context);
            chunk.map(|chunk| chunk.map(Ok::<_, Infallible>))
        });
        (head, [(CONTENT_LENGTH, length)], Body::from_stream(body)).into_response()
    }

    async fn write(&self, out: &mut ChunkWriter) -> Result<(), ClientGone> {
        out.raw(r#"{"results":["#);
        for (position, StatementResult { tag, rows }) in self.0.iter().enumerate() {
            out.begin_element(position).await?;
            out.raw("{");
            if let Some(rows) = rows {
                out.raw(r#""columns":"#);
                out.json(&values::columns(&rows.desc));
                out.raw(r#","rows":["#);
                write_rows(rows, out).await?;
                out.raw("],");
            }
            out.raw(r#""tag":"#);
            out.json(tag);
            out.raw("}");
        }
        out.raw("]}");
        Ok(())
    }
}

async fn write_rows(rows: &RowSet, out: &mut ChunkWriter) -> Result<(), ClientGone> {
    let format: FormatCtx = rows.format.as_deref().copied().unwrap_or_default();
    for (position, row) in rows.remaining().iter().enumerate() {
        out.begin_element(position).await?;
        out.raw("[");
        for (position, (datum, column)) in row.iter().zip(&rows.desc.types).enumerate() {
            out.begin_element(position).await?;
            match values::cell(datum, &column.ty, rows.names.as_deref(), &format) {
                Some(text) if text.len() > SLICE_BYTES => out.long_string(&text).await?,
                cell => out.json(&cell),
            }
        }
        out.raw("]");
    }
    Ok(())
}

#[derive(Default)]
struct ChunkWriter {
    chunk: Vec<u8>,
    flushed_bytes: usize,
    /// Without a client, chunks are only counted.
    client: Option<(Host, mpsc::Sender<Vec<u8>>)>,
}

impl ChunkWriter {
    fn raw(&mut self, json: &str) {
        self.chunk.extend_from_slice(json.as_bytes());
    }

    fn json(&mut self, value: &impl Serialize) {
        serde_json::to_writer(&mut self.chunk, value).expect("the value has a form in JSON");
    }

    /// Precedes the element of an array at this position.
    async fn begin_element(&mut self, position: usize) -> Result<(), ClientGone> {
        if position > 0 {
            self.raw(",");
        }
        if self.chunk.len() >= CHUNK_BYTES {
            self.flush().await?;
        }
        Ok(())
    }

    async fn long_string(&mut self, mut text: &str) -> Result<(), ClientGone> {
        self.raw("\"");
        while !text.is_empty() {
            let (slice, rest) = text.split_at(text.floor_char_boundary(SLICE_BYTES));
            let quoted = serde_json::to_string(slice).expect("a string has a form in JSON");
            self.raw(&quoted[1..quoted.len() - 1]);
            if self.chunk.len() >= CHUNK_BYTES {
                self.flush().await?;
            }
            text = rest;
        }
        self.raw("\"");
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), ClientGone> {
        self.flushed_bytes += self.chunk.len();
        let Some((host, sender)) = &self.client else {
            self.chunk.clear();
            tokio::task::yield_now().await;
            return Ok(());
        };
        let sending = sender.send(std::mem::take(&mut self.chunk));
        let sent = within(&*host.clock, CHUNK_WITHIN, sending).await;
        sent.and_then(Result::ok).ok_or(ClientGone)
    }
}
