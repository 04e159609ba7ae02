//! The COPY sub-protocol, and the results of SUBSCRIBE.

use super::frame::{self, Message};
use super::{CloseReason, Connection, Protocol};
use crate::run::copy::{check_copied, finish_copy, load_copied};
use copy_format::encode::RowEncoder;
use executor::transaction::block::end_single_statement;
use executor::transaction::locks;
use introspection::latest_names;
use pgwire::messages::PgWireBackendMessage as Backend;
use pgwire::messages::copy::{CopyDone, CopyInResponse, CopyOutResponse};
use repr::error::{ErrorKind, Result};
use repr::{SqlError, SqlState};
use session::activity::CopyProgress;
use session::limits;
use session::limits::may_still_fail;
use session::statement::copy::{CopyIn, CopyOut, CopyRows};
use session::statement::subscription::Subscription;
use std::pin::pin;
use tokio::io::AsyncReadExt;

/// The next item of a subscription: a row, its end (`None`), or an error.
type Change = Result<Option<repr::Row>>;

impl Connection {
    pub(super) async fn copy_in(
        &mut self,
        mut copy: CopyIn,
    ) -> std::result::Result<Result<()>, CloseReason> {
        let columns = i16::try_from(copy.columns).unwrap_or(i16::MAX);
        self.writer
            .message(Backend::CopyInResponse(CopyInResponse::new(
                copy.format_code as i8,
                columns,
                vec![copy.format_code; copy.columns],
            )))?;
        self.writer.flush().await?;
        // One guard covers everything from the first byte to the commit. Data that the client still
        // sends after a cancel is discarded by the main loop, as the protocol requires.
        let guard = limits::statement_limits(&self.session.attempt());
        let copied = async {
            match self.receive_copy(&mut copy).await {
                Err(ended) => Ok(Err(ended)),
                Ok(received) => {
                    received?;
                    finish_copy(&mut self.session.attempt(), copy).await.map(Ok)
                }
            }
        };
        let copied = guard.run(pin!(copied)).await;
        Ok(match copied {
            Ok(count) => {
                let count = count?;
                locks::settle(&mut self.session.attempt());
                self.writer.complete(&format!("COPY {count}"))?;
                Ok(())
            }
            Err(error) => Err(error),
        })
    }

    /// Passes the client's data to the decoder until its end or an error. An error is reported at
    /// once, and the main loop discards what the client still sends.
    async fn receive_copy(
        &mut self,
        copy: &mut CopyIn,
    ) -> std::result::Result<Result<()>, CloseReason> {
        loop {
            // No idle timeout: the statement is running, even if the client is slow.
            self.await_message(None).await?;
            let Some(message) = self.take_message()? else {
                return Err(CloseReason::Closed);
            };
            match message {
                Message::CopyData(data) => {
                    copy.progress.bytes_processed.add(data.len() as u64);
                    let pushed = copy.decoder.push(&data);
                    // An error in an earlier line comes first.
                    if let Err(error) = check_copied(self.session.messages_mut(), copy).and(pushed)
                    {
                        return Ok(Err(error));
                    }
                    if let Err(error) = load_copied(&mut self.session.attempt(), copy).await {
                        return Ok(Err(error));
                    }
                }
                Message::CopyDone => return Ok(Ok(())),
                Message::CopyFail(reason) => {
                    let failed = format!("COPY from stdin failed: {reason}");
                    return Ok(Err(SqlError::new(SqlState::QUERY_CANCELED, failed)));
                }
                Message::Flush | Message::Sync => {}
                Message::Query(_)
                | Message::Parse { .. }
                | Message::Bind { .. }
                | Message::Describe(..)
                | Message::Execute { .. }
                | Message::Close(..)
                | Message::Password
                | Message::NotText { .. }
                | Message::Terminate => {
                    return Err(CloseReason::Fatal(SqlError::fatal(
                        SqlState::PROTOCOL_VIOLATION,
                        "unexpected message during COPY from stdin",
                    )));
                }
            }
        }
    }

    pub(super) async fn copy_out(
        &mut self,
        mut out: CopyOut,
    ) -> std::result::Result<Result<()>, CloseReason> {
        let columns = i16::try_from(out.columns).unwrap_or(i16::MAX);
        self.writer
            .message(Backend::CopyOutResponse(CopyOutResponse::new(
                out.encoder.format_code() as i8,
                columns,
                vec![out.encoder.format_code(); out.columns],
            )))?;
        // The header line is a message of its own. The header of the binary format comes together
        // with the first row or the trailer: drivers rely on it.
        let mut line = vec![];
        out.encoder.header(&mut line);
        if out.encoder.format_code() == 0
            && let Err(error) = self.copy_line(&out.encoder, &out.progress, &mut line)
        {
            return Ok(Err(error));
        }
        let count = &out.progress.tuples_processed;
        match out.source {
            CopyRows::Rows(mut rows) => {
                let can_cancel = may_still_fail(self.session.txn(), &rows);
                let _running = can_cancel.then(|| limits::mark_sending(&self.session));
                for row in rows.rest() {
                    let encoded = row.and_then(|row| out.encoder.row(&row, &mut line));
                    let sent = encoded
                        .and_then(|()| self.copy_line(&out.encoder, &out.progress, &mut line));
                    if let Err(error) = sent {
                        return Ok(Err(error));
                    }
                    if let Err(error) = self.flush_if_full(can_cancel).await? {
                        return Ok(Err(error));
                    }
                    count.add(1);
                }
            }
            CopyRows::Subscribe(mut subscription) => {
                let _running = self.session.cancel().running(None);
                loop {
                    let change = match self.change_at_hand(&mut subscription).await? {
                        Some(change) => change,
                        None => self.await_change(&mut subscription).await?,
                    };
                    match change {
                        Err(error) => return Ok(Err(error)),
                        Ok(None) => break,
                        Ok(Some(row)) => {
                            // Objects may be created and renamed while it runs.
                            out.encoder.names =
                                latest_names(&self.session.attempt(), &subscription.desc);
                            let encoded = out.encoder.row(&row, &mut line);
                            let sent = encoded.and_then(|()| {
                                self.copy_line(&out.encoder, &out.progress, &mut line)
                            });
                            if let Err(error) = sent {
                                return Ok(Err(error));
                            }
                            count.add(1);
                        }
                    }
                }
            }
        }
        out.encoder.trailer(&mut line);
        if let Err(error) = self.copy_line(&out.encoder, &out.progress, &mut line) {
            return Ok(Err(error));
        }
        self.writer.message(Backend::CopyDone(CopyDone::new()))?;
        self.writer.complete(&format!("COPY {}", count.get()))?;
        Ok(Ok(()))
    }

    /// Sends what has been encoded, if anything, and empties the buffer.
    fn copy_line(
        &mut self,
        encoder: &RowEncoder,
        progress: &CopyProgress,
        line: &mut Vec<u8>,
    ) -> Result<()> {
        if !line.is_empty() {
            let data = encoder.in_encoding(line)?;
            self.writer.copy_data(&data)?;
            progress.bytes_processed.add(data.len() as u64);
            line.clear();
        }
        Ok(())
    }

    /// SUBSCRIBE without COPY: sends rows until the subscription ends or is cancelled, or the
    /// client disconnects.
    ///
    /// In the simple protocol each burst of changes is a separate result, because libpq (and so
    /// psql) returns a result only once it is complete. In the extended protocol there is one
    /// result, and a cancel ends it without an error: libpq would discard the rows if an error
    /// followed them.
    pub(super) async fn subscribe(
        &mut self,
        mut subscription: Subscription,
        formats: &[i16],
        protocol: Protocol,
    ) -> std::result::Result<Result<()>, CloseReason> {
        let context = self.session.format_context();
        let mut count = 0u64;
        let mut described = protocol == Protocol::Extended;
        // Marked as running for the whole subscription: a cancel between two changes would be lost
        // otherwise.
        let _running = self.session.cancel().running(None);
        loop {
            let change = match self.change_at_hand(&mut subscription).await? {
                Some(change) => change,
                None => {
                    let is_burst = count > 0 && subscription.is_between_times();
                    if protocol == Protocol::Simple && is_burst {
                        self.writer.complete(&format!("SUBSCRIBE {count}"))?;
                        // psql shows a result when the next one begins. An empty one makes it show
                        // this one now.
                        self.writer.empty_query()?;
                        (count, described) = (0, false);
                    }
                    self.await_change(&mut subscription).await?
                }
            };
            match change {
                Err(error)
                    if protocol == Protocol::Extended && error.kind() == ErrorKind::Canceled =>
                {
                    break;
                }
                Err(error) => return Ok(Err(error)),
                Ok(None) => break,
                Ok(Some(row)) => {
                    if !std::mem::replace(&mut described, true) {
                        self.writer.describe(&subscription.desc, formats);
                    }
                    // Objects may be created and renamed while it runs.
                    let names = latest_names(&self.session.attempt(), &subscription.desc);
                    let row = (&row, &*subscription.desc, formats);
                    if let Err(error) = self.writer.data_row(row, &context, names.as_deref()) {
                        return Ok(Err(error));
                    }
                    count += 1;
                }
            }
        }
        self.writer.complete(&format!("SUBSCRIBE {count}"))?;
        end_single_statement(&mut self.session.attempt());
        Ok(Ok(()))
    }

    /// Returns the next row of a subscription, or `None` if it has not arrived yet. The caller must
    /// then flush the buffer before it waits.
    async fn change_at_hand(
        &mut self,
        subscription: &mut Subscription,
    ) -> std::result::Result<Option<Change>, CloseReason> {
        if self.writer.is_full()
            && let Err(error) = self.send_changes().await?
        {
            return Ok(Some(Err(error)));
        }
        // Checked first: it must be possible to cancel a subscription that always has a row ready.
        if let Err(error) = self.session.cancel().check() {
            return Ok(Some(Err(error)));
        }
        Ok(subscription.next_at_hand())
    }

    /// Flushes the buffer, then waits for the next row. Ends if the client closes the connection.
    async fn await_change(
        &mut self,
        subscription: &mut Subscription,
    ) -> std::result::Result<Change, CloseReason> {
        if let Err(error) = self.send_changes().await? {
            return Ok(Err(error));
        }
        loop {
            if self.input.len() > frame::MESSAGE_BYTES_MAX {
                return Err(CloseReason::Fatal(SqlError::fatal(
                    SqlState::PROTOCOL_VIOLATION,
                    "too much input during SUBSCRIBE",
                )));
            }
            tokio::select! {
                biased;
                interrupt = self.session.cancel().interrupted() => return Ok(Err(interrupt.into())),
                row = subscription.next() => return Ok(row),
                read = self.reader.read_buf(&mut self.input) => {
                    if read? == 0 {
                        return Err(CloseReason::Closed);
                    }
                }
            }
        }
    }

    /// Flushes the buffer, unless the statement is cancelled meanwhile.
    async fn send_changes(&mut self) -> std::io::Result<Result<()>> {
        tokio::select! {
            biased;
            interrupt = self.session.cancel().interrupted() => Ok(Err(interrupt.into())),
            sent = self.writer.flush() => sent.map(Ok),
        }
    }
}
