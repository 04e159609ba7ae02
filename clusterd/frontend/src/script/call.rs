//! A call of a function by name: one transaction, which runs again until it has no conflict.
//!
//! With an idempotency key, the same transaction looks for a stored answer, and otherwise stores its own.
//! Two transactions with one key cannot both commit, so the call takes effect once, on whichever nodes and
//! however often it arrives.

use super::idempotency::AnswerTable;
use super::{end_request, run_in_request, run_with};
use crate::run::commit::finish_pipeline;
use bytes::Bytes;
use executor::transaction::block::begin_pipeline;
use host::BoxFuture;
use repr::error::{ErrorKind, Result};
use repr::{SqlError, SqlState};
use session::Session;
use session::adapter::subscriptions::{Digest, digest};
use session::statement::output::Output;
use std::time::Duration;

const ATTEMPTS_MAX: u32 = 10;
/// The pause before the next attempt is random, and at most this for each earlier one.
const PAUSE_US: u64 = 10_000;
const KEY_BYTES_MAX: usize = 255;
/// About the size of a stored row without its answer.
const ROW_BYTES: usize = 128;

/// The query that calls the function, and its parameters in text format.
#[derive(Clone, Copy)]
pub struct Call<'a> {
    pub text: &'a str,
    pub params: &'a [Option<Bytes>],
}

/// Makes the text that is stored and sent of an output.
pub type Encode<'a> = &'a (dyn Fn(Output) -> Result<String> + Sync);

pub fn run_call<'a>(session: &'a mut Session, call: Call<'a>) -> BoxFuture<'a, Result<Output>> {
    Box::pin(async move {
        let mut retries = Retries::new(session);
        loop {
            match run_with(session, call.text, call.params).await {
                Err(error) if is_conflict(&error) => retries.pause(session, error).await?,
                done => return done,
            }
        }
    })
}

/// Returns the answer of the call, or of an earlier one of the same user with this key.
pub fn run_call_once<'a>(
    session: &'a mut Session,
    call: Call<'a>,
    key: &'a str,
    encode: Encode<'a>,
) -> BoxFuture<'a, Result<String>> {
    Box::pin(async move {
        let values = Vec::from_iter(call.params.iter().map(Option::as_deref));
        let keyed = KeyedCall {
            key: key_of_user(session, key)?,
            request: digest(&(call.text, values)),
            table: AnswerTable::open(session).await?,
            call,
        };
        let (mut retries, mut unknown) = (Retries::new(session), None);
        let error = loop {
            let answer = keyed.attempt(session, encode).await;
            let error = match end_request(session, answer) {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            if error.kind() == ErrorKind::UnknownOutcome {
                unknown = Some(error.clone());
            } else if !is_conflict(&error) {
                break error;
            }
            if let Err(error) = retries.pause(session, error).await {
                break error;
            }
        };
        // The error may be due to the effects of a twin that has committed meanwhile. An attempt whose
        // outcome is unknown may still commit, so no later error may tell the client that nothing has happened.
        let stored = keyed.stored(session).await;
        end_request(session, stored)
            .ok()
            .flatten()
            .ok_or(unknown.unwrap_or(error))
    })
}

struct KeyedCall<'a> {
    call: Call<'a>,
    key: Digest,
    /// Identifies the function and its arguments.
    request: Digest,
    table: AnswerTable,
}

impl KeyedCall<'_> {
    async fn attempt(&self, session: &mut Session, encode: Encode<'_>) -> Result<String> {
        session.request_mut().begin();
        begin_pipeline(&mut session.attempt());
        let answer = match self.stored(session).await? {
            Some(answer) => answer,
            None => {
                let answer =
                    encode(run_in_request(session, self.call.text, self.call.params).await?)?;
                if let Some(subject) = session.subject() {
                    subject.store_answer(ROW_BYTES + answer.len())?;
                }
                self.table
                    .insert(session, self.key, self.request, &answer)
                    .await?;
                answer
            }
        };
        finish_pipeline(session).await?;
        Ok(answer)
    }

    async fn stored(&self, session: &mut Session) -> Result<Option<String>> {
        match self.table.find(session, self.key).await? {
            Some((request, _)) if request != self.request => Err(invalid_key(
                "the idempotency key was used for another call",
            )
            .with_hint("Repeat a call with the same function and arguments, or use a new key.")),
            found => Ok(found.map(|(_, answer)| answer)),
        }
    }
}

/// Each user has keys of their own, so nobody can read or block the call of another.
fn key_of_user(session: &Session, key: &str) -> Result<Digest> {
    if !(1..=KEY_BYTES_MAX).contains(&key.len()) {
        return Err(invalid_key(&format!(
            "an idempotency key must have 1 to {KEY_BYTES_MAX} bytes"
        )));
    }
    let user = session.token_user();
    if session.subject().is_some() && user.is_none() {
        return Err(invalid_key(
            "an idempotency key needs a token with a sub claim",
        ));
    }
    let user = user.as_ref().map(|(issuer, id)| (issuer, &**id));
    Ok(digest(&(session.settings().role(), user, key)))
}

fn invalid_key(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn is_conflict(error: &SqlError) -> bool {
    [SqlState::SERIALIZATION_FAILURE, SqlState::DEADLOCK_DETECTED].contains(&error.sqlstate)
}

/// No attempt begins after the first one's `statement_timeout`.
struct Retries {
    attempts: u32,
    until: Option<host::Instant>,
}

impl Retries {
    fn new(session: &Session) -> Retries {
        let now = session.adapter().host().clock.now();
        Retries {
            attempts: 0,
            until: session
                .settings()
                .statement_timeout()
                .map(|limit| now + limit),
        }
    }

    /// Waits before the next attempt, or returns the error of the last one.
    async fn pause(&mut self, session: &mut Session, error: SqlError) -> Result<()> {
        let host = session.adapter().host();
        self.attempts += 1;
        if self.attempts == ATTEMPTS_MAX
            || self.until.is_some_and(|until| host.clock.now() >= until)
        {
            return Err(error);
        }
        let pause = host.rng.below(PAUSE_US * u64::from(self.attempts));
        host.clock.sleep(Duration::from_micros(pause)).await;
        Ok(())
    }
}
