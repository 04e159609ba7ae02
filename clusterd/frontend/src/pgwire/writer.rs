//! Messages to the client, encoded into one buffer that is flushed as late as the protocol allows.

use crate::pgwire::errors::count_error;
use crate::pgwire::rows::{self, framed};
use crate::pgwire::stream::Socket;
use bytes::{Buf, BufMut, BytesMut};
use copy_format::value::row_too_long;
use host::metrics::{IntCounter, IntGauge, counter, gauge};
use pgwire::messages::PgWireBackendMessage;
use pgwire::messages::response::{EmptyQueryResponse, TransactionStatus};
use pgwire::messages::startup::ParameterStatus;
use plan::scalar::catalog_fns::CatalogFns;
use repr::error::Result;
use repr::{Encoding, FormatCtx, Notice, RelationDesc, Row, SqlError};
use state::lock::Notification;
use tokio::io::AsyncWriteExt;

/// A buffer of this size is flushed without waiting for the end of the request.
const FLUSH_BYTES: usize = 64 * 1024;

/// The sending half of a connection.
pub struct Writer {
    /// The character set of the client.
    pub encoding: Encoding,
    buffer: BytesMut,
    socket: Socket,
    /// Bytes in the full buffers of all connections.
    waiting: IntGauge,
    /// The part of this buffer in `waiting`.
    counted: usize,
    sends: IntCounter,
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.count(0);
    }
}

impl Writer {
    pub fn new(socket: Socket) -> Self {
        Writer {
            encoding: Encoding::utf8(),
            buffer: BytesMut::with_capacity(8 * 1024),
            socket,
            waiting: gauge(
                "clusterd_session_output_bytes",
                "Answers that clients have not read yet; buffers below 64 KiB do not count.",
            ),
            counted: 0,
            sends: counter(
                "clusterd_session_sends_total",
                "Writes to clients' sockets: one for each Query or Sync, unless an answer is long.",
            ),
        }
    }

    fn count(&mut self, bytes: usize) {
        if bytes != self.counted {
            self.waiting.add(bytes as i64 - self.counted as i64);
            self.counted = bytes;
        }
    }

    /// RowDescription of these columns.
    pub fn describe(&mut self, desc: &RelationDesc, formats: &[i16]) {
        rows::describe(desc, formats, self.encoding, &mut self.buffer);
    }

    /// DataRow of a row with these columns and formats; see [`rows::data_row`].
    ///
    /// # Errors
    /// As for [`rows::data_row`].
    pub fn data_row(
        &mut self,
        (row, desc, formats): (&Row, &RelationDesc, &[i16]),
        context: &FormatCtx,
        names: Option<&dyn CatalogFns>,
    ) -> Result<()> {
        let style = copy_format::value::Style {
            context,
            names,
            encoding: self.encoding,
        };
        rows::data_row(desc, row, formats, &style, &mut self.buffer)
    }

    pub fn message(&mut self, message: PgWireBackendMessage) -> std::io::Result<()> {
        message
            .encode(&mut self.buffer)
            .map_err(std::io::Error::other)
    }

    pub fn complete(&mut self, tag: &str) -> std::io::Result<()> {
        framed(b'C', &mut self.buffer, |out| {
            out.put_slice(tag.as_bytes());
            out.put_u8(0);
        });
        Ok(())
    }

    pub fn empty_query(&mut self) -> std::io::Result<()> {
        self.message(PgWireBackendMessage::EmptyQueryResponse(
            EmptyQueryResponse::new(),
        ))
    }

    pub fn ready(&mut self, status: TransactionStatus) -> std::io::Result<()> {
        framed(b'Z', &mut self.buffer, |out| out.put_u8(status as u8));
        Ok(())
    }

    pub fn parameter(&mut self, name: &str, value: &str) -> std::io::Result<()> {
        self.message(PgWireBackendMessage::ParameterStatus(ParameterStatus::new(
            name.to_owned(),
            value.to_owned(),
        )))
    }

    pub fn error(&mut self, error: &SqlError) -> std::io::Result<()> {
        count_error(error);
        let severity = if error.fatal { "FATAL" } else { "ERROR" };
        let mut fields = vec![
            (b'S', severity.to_owned()),
            (b'V', severity.to_owned()),
            (b'C', error.sqlstate.to_string()),
            (b'M', error.message.clone()),
        ];
        let mut optional = |code, value: Option<String>| fields.extend(value.map(|v| (code, v)));
        optional(b'D', error.detail.clone());
        optional(b'H', error.hint.clone());
        optional(b'P', error.position.map(|p| p.to_string()));
        optional(b'W', error.context.clone());
        optional(b'R', error.routine.map(str::to_owned));
        if let Some(violated) = error.violated.clone() {
            optional(b's', Some(violated.schema));
            optional(b't', violated.table);
            optional(b'c', violated.column);
            optional(b'd', violated.datatype);
            optional(b'n', violated.constraint);
        }
        self.fields(b'E', &fields);
        Ok(())
    }

    /// Writes an ErrorResponse or NoticeResponse.
    fn fields(&mut self, kind: u8, fields: &[(u8, String)]) {
        let encoding = self.encoding;
        framed(kind, &mut self.buffer, |out| {
            for (code, text) in fields {
                out.put_u8(*code);
                // A NUL would end the field, and turn the rest of the text into further fields.
                put_text(out, &text.replace('\0', "\\x00"), encoding);
            }
            out.put_u8(0);
        });
    }

    pub fn notice(&mut self, notice: &Notice) -> std::io::Result<()> {
        let mut fields = vec![
            (b'S', notice.severity.to_owned()),
            (b'V', notice.severity.to_owned()),
            (b'C', notice.sqlstate.to_string()),
            (b'M', notice.message.clone()),
        ];
        fields.extend(notice.detail.clone().map(|detail| (b'D', detail)));
        fields.extend(notice.hint.clone().map(|hint| (b'H', hint)));
        self.fields(b'N', &fields);
        Ok(())
    }

    /// NotificationResponse.
    pub fn notification(&mut self, sent: &Notification) {
        let encoding = self.encoding;
        framed(b'A', &mut self.buffer, |out| {
            out.put_i32(sent.pid);
            put_text(out, &sent.channel, encoding);
            put_text(out, &sent.payload, encoding);
        });
    }

    /// One CopyData message with these bytes.
    ///
    /// # Errors
    /// If they are too long for a message.
    pub fn copy_data(&mut self, bytes: &[u8]) -> Result<()> {
        let length = i32::try_from(bytes.len() + 4).map_err(|_| row_too_long())?;
        self.buffer.put_u8(b'd');
        self.buffer.put_i32(length);
        self.buffer.put_slice(bytes);
        Ok(())
    }

    /// The end of the messages so far. It is valid until the next flush.
    pub fn position(&self) -> usize {
        self.buffer.len()
    }

    /// Discards the messages after a [`Writer::position`].
    pub fn truncate(&mut self, position: usize) {
        self.buffer.truncate(position);
    }

    /// Whether the buffer should be flushed before more is encoded (backpressure).
    pub fn is_full(&self) -> bool {
        self.buffer.len() >= FLUSH_BYTES
    }

    /// Sends the buffer. Cancel safe: unsent bytes stay in the buffer, and the next flush sends
    /// them first.
    pub async fn flush(&mut self) -> std::io::Result<()> {
        if self.is_full() {
            self.count(self.buffer.len());
        }
        while !self.buffer.is_empty() {
            self.sends.inc();
            let sent = self.socket.write(&self.buffer).await?;
            if sent == 0 {
                return Err(std::io::ErrorKind::WriteZero.into());
            }
            if sent < self.buffer.len() {
                self.buffer.advance(sent);
            } else {
                self.buffer.clear();
            }
        }
        // TLS has a buffer of its own.
        self.socket.flush().await?;
        self.count(0);
        if self.buffer.capacity() > 4 * FLUSH_BYTES {
            self.buffer = BytesMut::with_capacity(8 * 1024);
        }
        Ok(())
    }
}

/// Characters that the client's character set lacks become question marks.
fn put_text(out: &mut BytesMut, text: &str, encoding: Encoding) {
    match encoding.write(text) {
        Ok(bytes) => out.put_slice(&bytes),
        Err(_) => out.extend(
            text.chars()
                .map(|c| if c.is_ascii() { c as u8 } else { b'?' }),
        ),
    }
    out.put_u8(0);
}
