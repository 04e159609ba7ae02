//! The messages by which a client of the Postgres protocol proves that it knows a password.

use super::jwt::TOKEN_BYTES_MAX;
use super::scram::{self, Exchange, ScramError};
use super::{Login, Proof};
use crate::adapter::{Adapter, SessionStart};
use repr::error::Result;
use repr::{SqlError, SqlState};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Codes of the server's Authentication messages.
const CLEARTEXT_PASSWORD: i32 = 3;
const SASL: i32 = 10;
const SASL_CONTINUE: i32 = 11;
const SASL_FINAL: i32 = 12;
/// Longest message that a client may send before it is known.
const MESSAGE_BYTES_MAX: usize = 4096;

impl Adapter {
    /// Asks the client of a new connection for its password. `binding`: identifies the server's
    /// certificate, if the connection is encrypted.
    ///
    /// The outer error means that the connection is broken.
    pub async fn ask_for_password(
        &self,
        login: &mut Login,
        start: &SessionStart,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
        binding: Option<&[u8]>,
    ) -> io::Result<Result<()>> {
        let mut mechanisms = vec![];
        let offered = [binding.map(|_| scram::PLUS), Some(scram::PLAIN)];
        for mechanism in offered.into_iter().flatten() {
            mechanisms.extend_from_slice(mechanism.as_bytes());
            mechanisms.push(0);
        }
        mechanisms.push(0);
        send_auth_message(stream, SASL, &mechanisms).await?;
        let first = recv_response(stream, MESSAGE_BYTES_MAX).await?;
        let Some((mechanism, first)) = first.as_deref().and_then(initial_response) else {
            return Ok(Err(self.violation(start, "expected SASLInitialResponse")));
        };
        let keys = self.scram_keys(login, &start.user);
        let begun = Exchange::begin(keys, mechanism, first, binding, &self.nonce());
        let (exchange, answer) = match begun {
            Ok(begun) => begun,
            Err(refused) => return Ok(Err(self.scram_refusal(refused, login, start))),
        };
        send_auth_message(stream, SASL_CONTINUE, answer.as_bytes()).await?;
        let Some(last) = recv_response(stream, MESSAGE_BYTES_MAX).await? else {
            return Ok(Err(self.violation(start, "expected SASLResponse")));
        };
        if let Err(error) = self.failures().turn(start.source(), &start.user).await {
            return Ok(Err(error));
        }
        match exchange.finish(&last) {
            Ok(proof) => {
                self.failures().knows(start.source(), &start.user);
                login.proof = Proof::Role;
                send_auth_message(stream, SASL_FINAL, proof.as_bytes()).await?;
                Ok(Ok(()))
            }
            Err(refused) => Ok(Err(self.scram_refusal(refused, login, start))),
        }
    }

    /// Asks the client for a JWT, which it sends as a password in clear text. The token decides the
    /// role.
    pub async fn ask_for_jwt(
        &self,
        login: &mut Login,
        start: &mut SessionStart,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    ) -> io::Result<Result<()>> {
        send_auth_message(stream, CLEARTEXT_PASSWORD, &[]).await?;
        // The message also has its length and a terminator.
        let Some(body) = recv_response(stream, TOKEN_BYTES_MAX + 5).await? else {
            return Ok(Err(self.violation(
                start,
                &format!("expected a token of at most {TOKEN_BYTES_MAX} bytes as the password"),
            )));
        };
        let checked = self
            .check_jwt(
                login,
                start,
                String::from_utf8_lossy(&body).trim_end_matches('\0'),
            )
            .await;
        // The rule must also match the token's role.
        Ok(checked.and_then(|()| self.needs_password(login, start).map(drop)))
    }

    fn scram_refusal(&self, refused: ScramError, login: &Login, start: &SessionStart) -> SqlError {
        match refused {
            ScramError::Password => self.wrong_password(login, start),
            ScramError::Protocol(why) => self
                .violation(start, "malformed SCRAM message")
                .with_detail(why),
            ScramError::Binding => {
                let message = "SCRAM channel binding check failed";
                self.note_failure(start, message);
                SqlError::fatal(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message)
            }
        }
    }

    fn violation(&self, start: &SessionStart, message: &str) -> SqlError {
        self.note_failure(start, message);
        SqlError::fatal(SqlState::PROTOCOL_VIOLATION, message)
    }
}

/// The mechanism and the message in a SASLInitialResponse.
fn initial_response(body: &[u8]) -> Option<(&str, &[u8])> {
    let end = body.iter().position(|byte| *byte == 0)?;
    let mechanism = std::str::from_utf8(&body[..end]).ok()?;
    let (length, message) = body[end + 1..].split_first_chunk::<4>()?;
    let is_whole = u32::from_be_bytes(*length) as usize == message.len();
    is_whole.then_some((mechanism, message))
}

async fn send_auth_message(
    stream: &mut (impl AsyncWrite + Unpin),
    code: i32,
    body: &[u8],
) -> io::Result<()> {
    let length = u32::try_from(body.len() + 8).expect("a short message");
    let mut message = vec![b'R'];
    message.extend_from_slice(&length.to_be_bytes());
    message.extend_from_slice(&code.to_be_bytes());
    message.extend_from_slice(body);
    stream.write_all(&message).await?;
    stream.flush().await
}

/// The body of the client's next message. `None` if that is no answer to an Authentication message.
async fn recv_response(
    stream: &mut (impl AsyncRead + Unpin),
    bytes_max: usize,
) -> io::Result<Option<Vec<u8>>> {
    let kind = stream.read_u8().await?;
    let length = stream.read_u32().await? as usize;
    if !(4..=bytes_max).contains(&length) {
        return Ok(None);
    }
    // Also of another message: closing a connection with unread bytes may discard the answer.
    let mut body = vec![0; length - 4];
    stream.read_exact(&mut body).await?;
    Ok((kind == b'p').then_some(body))
}
